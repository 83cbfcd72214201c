//! Infers the layout of a topic from a sample of its records.
//!
//! Invariant: the inferred types hold every JSON object of the sample without loss. A field without one such type is JSON.
use crate::decoder::{Halt, each_record};
use crate::layout::{Epoch, Field, Format, Kind, Layout, OF_RECORD, ORIGINAL, REST};
use crate::{Number, framed, json, parse_time};
use log::Batch;
use schemas::{Part, SchemaId};
use std::borrow::Cow;
use std::ops::Range;

/// How many fields of one object become columns.
const FIELDS_MAX: usize = 500;
/// Below this depth, objects and arrays are JSON.
const DEPTH_MAX: usize = 8;
/// How many schemas, the newest, contribute columns.
const SCHEMAS_MAX: usize = 16;
/// The type of integers that exceed BIGINT.
const HUGE: Kind = Kind::Decimal(38, 0);

/// Statistics of the sampled records.
#[derive(Debug, Default)]
pub struct Sample {
    /// The number of records.
    pub records: usize,
    /// Their keys.
    pub keys: Payloads,
    /// Their values.
    pub values: Payloads,
}

/// Statistics of keys or values.
#[derive(Debug, Default)]
pub struct Payloads {
    /// How many are neither null nor blank.
    pub count: usize,
    texts: usize,
    /// The texts without control characters other than white space and escapes. Short binary values are often valid UTF-8.
    printable: usize,
    objects: usize,
    framed: usize,
    /// Their schema IDs, oldest first, each with one payload.
    pub schemas: Vec<(SchemaId, Vec<u8>)>,
    fields: Vec<(String, Shape)>,
}

/// The values of a field so far.
#[derive(Debug, PartialEq)]
enum Shape {
    Unseen,
    /// Integers that both BIGINT and DOUBLE hold exactly.
    SmallInteger,
    Plain(Kind),
    Array(Box<Shape>),
    Object(Vec<(String, Shape)>),
}

impl Sample {
    /// Adds the records within `offsets`.
    pub fn add(&mut self, batches: &[Batch], offsets: &Range<i64>) -> Result<(), Halt> {
        each_record(batches, offsets, |record| {
            self.records += 1;
            self.keys.see(record.key.unwrap_or_default(), framed::unframe(record, Part::Key));
            self.values.see(record.value.unwrap_or_default(), framed::unframe(record, Part::Value));
            Ok(())
        })
    }
}

impl Payloads {
    fn see(&mut self, bytes: &[u8], frame: Option<(SchemaId, Cow<'_, [u8]>)>) {
        // No registry assigns the ID 0, with which small 64-bit integers start.
        let frame = frame.filter(|it| it.0 != SchemaId::Id(0));
        if frame.is_none() && bytes.trim_ascii().is_empty() {
            return;
        }
        self.count += 1;
        if let Some((id, payload)) = frame {
            self.framed += 1;
            if self.schemas.iter().all(|it| it.0 != id) {
                self.schemas.push((id, payload.into_owned()));
                self.schemas.sort_by_key(|it| if let SchemaId::Id(id) = it.0 { id } else { i32::MAX });
                self.schemas.drain(..self.schemas.len().saturating_sub(SCHEMAS_MAX));
            }
        } else if let Ok(text) = str::from_utf8(bytes)
            && !bytes.contains(&0)
        {
            self.texts += 1;
            self.printable += usize::from(bytes.iter().all(|it| *it >= b' ' || b"\t\n\r\x1b".contains(it)));
            let text = json::without_bom(text);
            let is_object = see_fields(&mut self.fields, text, 0)
                || json::replace_non_finite(text, |_| "0.5".to_owned())
                    .is_some_and(|it| see_fields(&mut self.fields, &it, 0));
            self.objects += usize::from(is_object);
        }
    }

    /// Whether they are text, apart from some in another encoding.
    fn are_text(&self) -> bool {
        self.texts == self.count || self.printable * 2 >= self.count
    }

    /// Whether most start with a schema ID.
    pub fn are_framed(&self) -> bool {
        self.framed * 2 > self.count
    }

    /// The fields of the JSON objects among them.
    pub fn fields(&self) -> Vec<Field> {
        let mut fields = fields_of(&self.fields);
        fields.retain(|field| !OF_RECORD.contains(&&*field.name));
        fields
    }
}

/// The layout of most values of a sample. If they have schema IDs, the caller gets the fields from the registry.
pub fn guess(Sample { keys, values, .. }: &Sample) -> Layout {
    let layout = match values {
        _ if values.objects * 2 >= values.count => {
            Layout { inferred: true, ..Layout::new(Format::Json, values.fields()) }
        }
        _ if values.are_text() => Layout::new(Format::Text, Vec::new()),
        _ => Layout::new(Format::Bytes, Vec::new()),
    };
    Layout { binary_keys: !keys.are_text(), ..layout }
}

/// Returns false if the text is not an object.
fn see_fields(fields: &mut Vec<(String, Shape)>, text: &str, depth: usize) -> bool {
    let is_reserved = |name: &[u8]| name == ORIGINAL.as_bytes() || name == REST.as_bytes();
    let Some(members) = json::members_except(text, is_reserved) else { return false };
    for (name, value) in members {
        let index = fields.iter().position(|(known, _)| *known == name).unwrap_or(fields.len());
        if index == fields.len() && index < FIELDS_MAX {
            fields.push((name, Shape::Unseen));
        }
        if let Some((_, shape)) = fields.get_mut(index) {
            shape.see(value, depth + 1);
        }
    }
    true
}

fn fields_of(fields: &[(String, Shape)]) -> Vec<Field> {
    fields.iter().map(|(name, shape)| Field::new(name, shape.kind())).collect()
}

fn string_kind(text: &str) -> Kind {
    match text.get(19..).filter(|_| parse_time(text).is_some()) {
        Some(suffix) => Kind::Instant {
            epoch: Epoch::Milliseconds,
            zoned: suffix.bytes().any(|it| !b".,".contains(&it) && !it.is_ascii_digit()),
        },
        None => Kind::Text,
    }
}

impl Shape {
    fn of(value: &str, depth: usize) -> Shape {
        Shape::Plain(match (value.as_bytes().first(), value.parse::<i128>().map(i128::unsigned_abs)) {
            (Some(b'n'), _) => return Shape::Unseen,
            (Some(b'['), _) if depth < DEPTH_MAX => return Shape::Array(Shape::Unseen.into()),
            (Some(b'{'), _) if depth < DEPTH_MAX => return Shape::Object(Vec::new()),
            (Some(b't' | b'f'), _) => Kind::Boolean,
            (Some(b'"'), _) => json::unquoted(value).map_or(Kind::Json, |text| string_kind(&text)),
            (_, Ok(magnitude)) if magnitude <= 1 << 53 => return Shape::SmallInteger,
            _ if value.parse::<i64>().is_ok() => Kind::Bigint,
            (_, Ok(magnitude)) if magnitude < 10_u128.pow(38) => HUGE,
            _ if value.contains(['.', 'e', 'E'])
                && Number::parse(value).is_some_and(|it| it.fits_double()) =>
            {
                Kind::Double
            }
            _ => Kind::Json,
        })
    }

    fn see(&mut self, value: &str, depth: usize) {
        let new = Shape::of(value, depth);
        if !self.holds(&new) {
            *self = if new.holds(self) { new } else { Shape::Plain(Kind::Json) };
        }
        match self {
            Shape::Array(item) => {
                json::items(value).into_iter().flatten().for_each(|it| item.see(it.get(), depth + 1))
            }
            Shape::Object(fields) => drop(see_fields(fields, value, depth)),
            _ => {}
        }
    }

    /// Whether its type also holds the values of another shape.
    fn holds(&self, other: &Shape) -> bool {
        use Shape::{Array, Object, Plain, SmallInteger, Unseen};
        self == other
            || matches!(
                (self, other),
                (_, Unseen)
                    | (Array(_), Array(_))
                    | (Object(_), Object(_))
                    | (Plain(Kind::Bigint | Kind::Double | Kind::Decimal(..)), SmallInteger)
                    | (Plain(Kind::Decimal(..)), Plain(Kind::Bigint))
                    | (Plain(Kind::Text | Kind::Instant { zoned: true, .. }), Plain(Kind::Instant { .. }))
            )
    }

    fn kind(&self) -> Kind {
        match self {
            Shape::SmallInteger => Kind::Bigint,
            Shape::Plain(kind) => kind.clone(),
            Shape::Array(item) => Kind::Array(item.kind().into()),
            Shape::Object(fields) if (1..FIELDS_MAX).contains(&fields.len()) => {
                Kind::Object(fields_of(fields))
            }
            Shape::Unseen | Shape::Object(_) => Kind::Json,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(values: &[&[u8]]) -> Layout {
        let mut sample = Sample::default();
        values.iter().for_each(|value| sample.values.see(value, SchemaId::unframe(value, None)));
        guess(&sample)
    }

    #[test]
    fn fields_are_united_numbers_widen_and_conflicts_are_json() {
        let layout = of(&[
            br#"{"a": 1, "b": 1, "c": [], "_key": 1}"#,
            br#"{"a": 1.5, "b": true, "c": [{"d": 1}], "e": null}"#,
            br#"{"a": 2}"#,
            b"oops",
        ]);
        assert_eq!(
            Kind::Struct(layout.fields).to_string(),
            "STRUCT<a DOUBLE, b JSON, c ARRAY<STRUCT<d BIGINT>>, e JSON>"
        );
    }

    #[test]
    fn other_values_are_text_or_bytes() {
        assert_eq!(of(&[b"{}", b"hello", b"world"]).format, Format::Text);
        assert_eq!(of(&[b"\0\0\0\0\x01\x02"]).format, Format::Bytes);
        assert_eq!(of(&[b"hello", b"caf\xe9"]).format, Format::Text);
        assert_eq!(of(&[b"\x08\x01", b"\x08\x02", b"\x08\xff\x01"]).format, Format::Bytes);
    }
}
