//! Finds the layout of a topic in some of its records.
//!
//! Invariant: with the layout that was guessed, no JSON object of the sample is a bad record.
use crate::avro;
use crate::decoder::{Halt, each_record};
use crate::layout::{Field, Format, Kind, Layout, OF_RECORD};
use log::Batch;
use serde_json::{Map, Value};
use std::collections::BTreeSet;
use std::ops::Range;

/// How many fields of one object become columns. An inner one with more is a map, and stays text.
const FIELDS_MAX: usize = 500;
/// Below this depth, objects and arrays stay text.
const DEPTH_MAX: usize = 8;

/// What some records have in common.
#[derive(Debug, Default)]
pub struct Sample {
    /// How many records were seen.
    pub records: usize,
    values: usize,
    texts: usize,
    objects: usize,
    framed: usize,
    /// The ids of Avro's schemas, if values begin with one.
    pub schema_ids: BTreeSet<u32>,
    binary_keys: bool,
    fields: Vec<(String, Shape)>,
}

/// What a field has been so far.
#[derive(Debug, PartialEq)]
enum Shape {
    Unseen,
    Plain(Kind),
    Array(Box<Shape>),
    Object(Vec<(String, Shape)>),
}

impl Sample {
    /// Adds the records within `offsets`.
    ///
    /// # Errors
    /// A batch is damaged.
    pub fn add(&mut self, batches: &[Batch], offsets: &Range<i64>) -> Result<(), Halt> {
        each_record(batches, offsets, |record| {
            self.see(record.key, record.value);
            Ok(())
        })
    }

    fn see(&mut self, key: Option<&[u8]>, value: Option<&[u8]>) {
        self.records += 1;
        self.binary_keys |= key.is_some_and(|key| str::from_utf8(key).is_err() || key.contains(&0));
        let Some(value) = value else { return };
        self.values += 1;
        if let Some((id, _)) = avro::unframed(value) {
            self.framed += 1;
            self.schema_ids.insert(id);
        } else if str::from_utf8(value).is_ok() {
            self.texts += 1;
            if let Ok(object) = serde_json::from_slice(value) {
                self.objects += 1;
                see_fields(&mut self.fields, &object, 0);
            }
        }
    }

    /// The fields of the JSON objects among them.
    pub fn fields(&self) -> Vec<Field> {
        let mut fields = fields_of(&self.fields);
        fields.retain(|field| !OF_RECORD.contains(&&*field.name));
        fields
    }
}

/// The layout that most values of a sample have. That of Avro has no fields yet; they are the registry's to tell.
pub fn guess(sample: &Sample) -> Layout {
    let (format, fields) = match sample {
        _ if sample.objects * 2 > sample.values => (Format::Json, sample.fields()),
        _ if sample.framed * 2 > sample.values => (Format::Avro(None), Vec::new()),
        _ if sample.texts == sample.values => (Format::Text, Vec::new()),
        _ => (Format::Bytes, Vec::new()),
    };
    Layout { format, fields, binary_keys: sample.binary_keys }
}

fn see_fields(fields: &mut Vec<(String, Shape)>, object: &Map<String, Value>, depth: usize) {
    for (name, value) in object {
        let place = fields.iter().position(|(known, _)| known == name).unwrap_or(fields.len());
        if place == fields.len() && place < FIELDS_MAX {
            fields.push((name.clone(), Shape::Unseen));
        }
        if let Some((_, shape)) = fields.get_mut(place) {
            shape.see(value, depth + 1);
        }
    }
}

fn fields_of(fields: &[(String, Shape)]) -> Vec<Field> {
    fields.iter().map(|(name, shape)| Field { name: name.clone(), kind: shape.kind() }).collect()
}

impl Shape {
    fn of(value: &Value, depth: usize) -> Shape {
        match value {
            Value::Null => Shape::Unseen,
            Value::Bool(_) => Shape::Plain(Kind::Boolean),
            Value::Number(number) if number.is_i64() => Shape::Plain(Kind::Bigint),
            Value::Number(_) => Shape::Plain(Kind::Double),
            Value::Array(_) if depth < DEPTH_MAX => Shape::Array(Shape::Unseen.into()),
            Value::Object(_) if depth < DEPTH_MAX => Shape::Object(Vec::new()),
            _ => Shape::Plain(Kind::Text),
        }
    }

    fn see(&mut self, value: &Value, depth: usize) {
        if *self == Shape::Unseen {
            *self = Shape::of(value, depth);
        }
        match (&mut *self, value) {
            (_, Value::Null) | (Shape::Plain(Kind::Double), Value::Number(_)) => {}
            (Shape::Plain(Kind::Boolean), Value::Bool(_)) => {}
            (Shape::Plain(Kind::Bigint), Value::Number(_)) => *self = Shape::of(value, depth),
            (Shape::Array(item), Value::Array(items)) => items.iter().for_each(|it| item.see(it, depth + 1)),
            (Shape::Object(fields), Value::Object(object)) => see_fields(fields, object, depth),
            _ => *self = Shape::Plain(Kind::Text),
        }
    }

    fn kind(&self) -> Kind {
        match self {
            Shape::Plain(kind) => kind.clone(),
            Shape::Array(item) => Kind::Array(item.kind().into()),
            Shape::Object(fields) if (1..FIELDS_MAX).contains(&fields.len()) => {
                Kind::Struct(fields_of(fields))
            }
            Shape::Unseen | Shape::Object(_) => Kind::Text,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(values: &[&[u8]]) -> Layout {
        let mut sample = Sample::default();
        values.iter().for_each(|value| sample.see(None, Some(value)));
        guess(&sample)
    }

    #[test]
    fn fields_are_united_numbers_widen_and_conflicts_are_text() {
        let layout = of(&[
            br#"{"a": 1, "b": 1, "c": [], "_key": 1}"#,
            br#"{"a": 1.5, "b": true, "c": [{"d": 1}], "e": null}"#,
            br#"{"a": 2}"#,
            b"oops",
        ]);
        assert_eq!(
            Kind::Struct(layout.fields).to_string(),
            "STRUCT<a DOUBLE, b TEXT, c ARRAY<STRUCT<d BIGINT>>, e TEXT>"
        );
    }

    #[test]
    fn what_is_no_json_is_text_avro_or_bytes() {
        assert_eq!(of(&[b"{}", b"hello"]).format, Format::Text);
        assert_eq!(of(&[b"\0\0\0\0\x01\x02"]).format, Format::Avro(None));
        assert_eq!(of(&[b"hello", b"\xff"]).format, Format::Bytes);
    }
}
