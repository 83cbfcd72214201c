//! Avro's binary encoding (specification 1.12), read by the schema that wrote it and written again as JSON. Fields are then found by
//! their names, as in JSON, so that records of older and newer schemas are rows of one table.
//!
//! Invariant: no count in a record is believed; the depth of a value and the length of its JSON are bounded.
use crate::layout::{Field, Kind};
use serde_json::Value;
use std::collections::HashMap;
use std::io::Write as _;

/// How deep values may lie in each other.
const DEPTH_MAX: usize = 64;
/// How long the JSON of one value may be.
const JSON_BYTES_MAX: usize = 64 << 20;
/// How many columns, inner ones too, a schema is unfolded into. What lies beyond is text.
const COLUMNS_MAX: usize = 10_000;

/// The id of the schema and the datum of a value in Confluent's framing.
pub fn unframed(value: &[u8]) -> Option<(u32, &[u8])> {
    let (id, datum) = value.strip_prefix(&[0])?.split_first_chunk()?;
    Some((u32::from_be_bytes(*id), datum))
}

/// A schema whose outermost type is a record. Types refer to each other by their places, the outermost being the first.
#[derive(Clone, Debug)]
pub struct Schema(Vec<Type>);

#[derive(Clone, Debug)]
enum Type {
    Null,
    Boolean,
    Long,
    /// With how many of its units are a millisecond.
    Timestamp(i64),
    Float,
    Double,
    Text,
    /// Of a fixed size or not, and a decimal of this scale or not.
    Bytes(Option<usize>, Option<u8>),
    Enum(Vec<String>),
    Array(usize),
    Map(usize),
    Union(Vec<usize>),
    Record(Vec<(String, usize)>),
}

#[derive(Default)]
struct Parser {
    types: Vec<Type>,
    named: HashMap<String, usize>,
}

impl Parser {
    fn add(&mut self, json: &Value, space: &str) -> Result<usize, String> {
        if let Some(name) = json.as_str().or(json["type"].as_str())
            && let Some(place) = self.named.get(&format!("{space}.{name}")).or(self.named.get(name))
        {
            return Ok(*place);
        }
        let place = self.types.len();
        self.types.push(Type::Null);
        self.types[place] = self.read(json, space, place)?;
        Ok(place)
    }

    fn read(&mut self, json: &Value, space: &str, place: usize) -> Result<Type, String> {
        if let Some(branches) = json.as_array() {
            return Ok(Type::Union(branches.iter().map(|it| self.add(it, space)).collect::<Result<_, _>>()?));
        }
        let unfit = || format!("invalid Avro type {json}");
        let list = |key| json[key].as_array().ok_or_else(unfit);
        let text = |json: &Value| json.as_str().map(str::to_owned).ok_or_else(unfit);
        let logical = json["logicalType"].as_str().unwrap_or_default().trim_start_matches("local-");
        let scale = u8::try_from(json["scale"].as_u64().unwrap_or(0)).ok().filter(|_| logical == "decimal");
        let space = &self.name(json, space, place);
        Ok(match (json.as_str().or(json["type"].as_str()).ok_or_else(unfit)?, logical) {
            ("null", _) => Type::Null,
            ("boolean", _) => Type::Boolean,
            ("long", "timestamp-millis") => Type::Timestamp(1),
            ("long", "timestamp-micros") => Type::Timestamp(1_000),
            ("long", "timestamp-nanos") => Type::Timestamp(1_000_000),
            ("int" | "long", _) => Type::Long,
            ("float", _) => Type::Float,
            ("double", _) => Type::Double,
            ("string", _) => Type::Text,
            ("bytes", _) => Type::Bytes(None, scale),
            ("fixed", _) => Type::Bytes(Some(json["size"].as_u64().ok_or_else(unfit)? as usize), scale),
            ("enum", _) => Type::Enum(list("symbols")?.iter().map(text).collect::<Result<_, _>>()?),
            ("array", _) => Type::Array(self.add(&json["items"], space)?),
            ("map", _) => Type::Map(self.add(&json["values"], space)?),
            ("record", _) => {
                let field = |it: &Value| Ok((text(&it["name"])?, self.add(&it["type"], space)?));
                Type::Record(list("fields")?.iter().map(field).collect::<Result<_, String>>()?)
            }
            _ => return Err(unfit()),
        })
    }

    /// Notes the name of a type, if it has one, and gives the namespace of what lies in it.
    fn name(&mut self, json: &Value, space: &str, place: usize) -> String {
        let Some(name) = json["name"].as_str() else { return space.to_owned() };
        let (space, name) =
            name.rsplit_once('.').unwrap_or((json["namespace"].as_str().unwrap_or(space), name));
        self.named.insert(format!("{space}.{name}"), place);
        space.to_owned()
    }
}

impl Schema {
    /// Reads a schema.
    ///
    /// # Errors
    /// It is none, or not that of a record.
    pub fn parse(text: &str) -> Result<Schema, String> {
        let json = serde_json::from_str(text)
            .map_err(|error| format!("the Avro schema is not valid JSON: {error}"))?;
        let mut parser = Parser::default();
        parser.add(&json, "")?;
        match parser.types.first() {
            Some(Type::Record(_)) => Ok(Schema(parser.types)),
            _ => Err("the Avro schema must have the type record".to_owned()),
        }
    }

    /// The fields of its records.
    pub fn fields(&self) -> Vec<Field> {
        match self.kind(0, &mut Vec::new(), &mut 0) {
            Kind::Struct(fields) => fields,
            _ => Vec::new(),
        }
    }

    /// Maps, real unions and types that hold themselves are text, which is their JSON.
    fn kind(&self, place: usize, within: &mut Vec<usize>, count: &mut usize) -> Kind {
        *count += 1;
        if within.contains(&place) || within.len() > DEPTH_MAX / 4 || *count > COLUMNS_MAX {
            return Kind::Text;
        }
        within.push(place);
        let mut inner = |place: &usize| self.kind(*place, within, count);
        let kind = match &self.0[place] {
            Type::Boolean => Kind::Boolean,
            Type::Long => Kind::Bigint,
            Type::Timestamp(_) => Kind::Timestamp,
            Type::Float | Type::Double | Type::Bytes(_, Some(_)) => Kind::Double,
            Type::Array(item) => Kind::Array(inner(item).into()),
            Type::Record(fields) => Kind::Struct(
                fields.iter().map(|(name, it)| Field { name: name.clone(), kind: inner(it) }).collect(),
            ),
            Type::Union(branches) => {
                match branches.iter().filter(|it| !matches!(self.0[**it], Type::Null)).collect::<Vec<_>>()[..]
                {
                    [only] => inner(only),
                    _ => Kind::Text,
                }
            }
            Type::Null | Type::Text | Type::Bytes(..) | Type::Enum(_) | Type::Map(_) => Kind::Text,
        };
        within.pop();
        kind
    }

    /// Replaces `json` by a datum; `None` if that is none of this schema.
    pub(crate) fn write_json(&self, datum: &[u8], json: &mut Vec<u8>) -> Option<()> {
        json.clear();
        let mut copy = Transcript { schema: self, rest: datum, json };
        copy.value(0, 0)?;
        copy.rest.is_empty().then_some(())
    }
}

/// A datum on its way into JSON.
struct Transcript<'a> {
    schema: &'a Schema,
    rest: &'a [u8],
    json: &'a mut Vec<u8>,
}

impl<'a> Transcript<'a> {
    fn value(&mut self, place: usize, depth: usize) -> Option<()> {
        (depth < DEPTH_MAX && self.json.len() < JSON_BYTES_MAX).then_some(())?;
        match &self.schema.0[place] {
            Type::Null => self.put(&()),
            Type::Boolean => self.take(1).and_then(|byte| self.put(&(byte != [0]))),
            Type::Long => self.long().and_then(|number| self.put(&number)),
            Type::Timestamp(unit) => self.long().and_then(|time| self.put(&time.div_euclid(*unit))),
            Type::Float => {
                self.take(4).and_then(|it| self.float(f32::from_le_bytes(it.try_into().ok()?).into()))
            }
            Type::Double => self.take(8).and_then(|it| self.float(f64::from_le_bytes(it.try_into().ok()?))),
            Type::Text => self.text(),
            Type::Bytes(size, scale) => self.bytes(*size, *scale),
            Type::Enum(symbols) => self.count().and_then(|index| self.put(symbols.get(index)?)),
            Type::Union(branches) => {
                self.count().and_then(|index| self.value(*branches.get(index)?, depth + 1))
            }
            Type::Array(item) => self.blocks(*b"[]", |copy| copy.value(*item, depth + 1)),
            Type::Map(item) => self.blocks(*b"{}", |copy| {
                copy.text()?;
                copy.json.push(b':');
                copy.value(*item, depth + 1)
            }),
            Type::Record(fields) => {
                self.json.push(b'{');
                for (name, field) in fields {
                    self.put(name)?;
                    self.json.push(b':');
                    self.value(*field, depth + 1)?;
                    self.json.push(b',');
                }
                self.close(b'}')
            }
        }
    }

    /// Items come in blocks, each with its count; a negative one is followed by the block's size.
    fn blocks(&mut self, [open, close]: [u8; 2], item: impl Fn(&mut Self) -> Option<()>) -> Option<()> {
        self.json.push(open);
        loop {
            let count = self.long()?;
            match count {
                0 => return self.close(close),
                ..0 => drop(self.long()?),
                _ => {}
            }
            for _ in 0..count.unsigned_abs() {
                item(self)?;
                self.json.push(b',');
            }
        }
    }

    fn close(&mut self, bracket: u8) -> Option<()> {
        self.json.pop_if(|last| *last == b',');
        self.json.write_all(&[bracket]).ok()
    }

    /// Bytes are written as hexadecimal digits, a decimal as the number that it is.
    fn bytes(&mut self, size: Option<usize>, scale: Option<u8>) -> Option<()> {
        let size = size.or_else(|| self.count())?;
        let bytes = self.take(size)?;
        let Some(scale) = scale else {
            return self.put(&bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>());
        };
        let sign = if bytes.first().is_some_and(|first| *first >= 0x80) { -1 } else { 0 };
        let digits = bytes
            .iter()
            .try_fold(sign, |sum: i128, byte| sum.checked_mul(256)?.checked_add((*byte).into()))?;
        write!(self.json, "{digits}e-{scale}").ok()
    }

    /// JSON has no numbers for what is not finite, but a column reads them from strings.
    fn float(&mut self, number: f64) -> Option<()> {
        if number.is_finite() { self.put(&number) } else { self.put(&number.to_string()) }
    }

    fn text(&mut self) -> Option<()> {
        let size = self.count()?;
        let text = str::from_utf8(self.take(size)?).ok()?;
        self.put(&text)
    }

    fn put(&mut self, value: &impl serde::Serialize) -> Option<()> {
        serde_json::to_writer(&mut *self.json, value).ok()
    }

    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        self.rest.split_off(..count)
    }

    fn count(&mut self) -> Option<usize> {
        self.long()?.try_into().ok()
    }

    /// Seven bits a byte, lowest first, with the sign in the lowest bit of all.
    fn long(&mut self) -> Option<i64> {
        let mut bits = 0_u64;
        for shift in (0..64).step_by(7) {
            let byte = *self.rest.split_off_first()?;
            bits |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some((bits >> 1) as i64 ^ -((bits & 1) as i64));
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(field: &str) -> Schema {
        Schema::parse(&format!(
            r#"{{"type": "record", "name": "r", "fields": [{{"name": "a", "type": {field}}}]}}"#
        ))
        .expect("a schema")
    }

    #[test]
    fn a_type_that_holds_itself_is_text_and_its_depth_is_bounded() {
        let (schema, mut json) = (record(r#"["null", "r"]"#), Vec::new());
        assert_eq!(schema.fields()[0].kind, Kind::Text);
        assert_eq!(schema.write_json(&[2, 0], &mut json), Some(()));
        assert_eq!(json, br#"{"a":{"a":null}}"#);
        assert_eq!(schema.write_json(&[2; 100_000], &mut json), None);
    }

    #[test]
    fn counts_in_a_record_are_not_believed() {
        let huge = [0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f, 0];
        for field in [r#""string""#, r#"{"type": "array", "items": "null"}"#, r#"["null"]"#] {
            assert_eq!(record(field).write_json(&huge, &mut Vec::new()), None, "{field}");
        }
    }
}
