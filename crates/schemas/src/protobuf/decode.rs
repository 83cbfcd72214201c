//! Converts Protobuf messages to JSON, and describes the result.
//!
//! It follows the ProtoJSON mapping, with the declared field names, 64-bit integers as numbers, and default values included.
//! The serializer of `prost-reflect` is not used, because it bounds neither its memory nor the nesting of `Any`.
use super::wire::{self, Entry};
use super::{Protobuf, print};
use crate::binary::{count, fixed, varint, zigzag};
use crate::output::Output;
use crate::types::Expansion;
use crate::{Field, Style, Type};
use prost_reflect::prost::Message as _;
use prost_reflect::prost::encoding::WireType;
use prost_reflect::prost_types::{Duration, Timestamp};
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor, Value};

pub(super) const DECIMAL: &str = "confluent.type.Decimal";
/// The seconds from the year 1 to the year 9999.
const TIMESTAMP_SECONDS: std::ops::Range<i64> = -62_135_596_800..253_402_300_800;

impl Protobuf {
    /// Reads the message indexes at the start of a payload.
    fn select(&self, payload: &mut &[u8]) -> Option<MessageDescriptor> {
        let length = count(payload)?;
        let outermost = self.file.messages().nth(if length == 0 { 0 } else { count(payload)? })?;
        (1..length).try_fold(outermost, |outer, _| {
            let index = count(payload)?;
            // Some serializers do not count map entries.
            let counted = outer.child_messages().nth(index).filter(|it| !it.is_map_entry());
            counted.or_else(|| outer.child_messages().filter(|it| !it.is_map_entry()).nth(index))
        })
    }

    pub(crate) fn decode(&self, mut payload: &[u8], out: &mut Output) -> Option<()> {
        let kind = self.select(&mut payload)?;
        message(&kind, &[payload], out, 0)
    }

    pub(crate) fn describe(&self, mut payload: &[u8]) -> Type {
        self.select(&mut payload).map_or(Type::Any, |it| describe_message(&it, &mut Expansion::new()))
    }
}

/// The message types that have their own JSON form.
#[derive(PartialEq)]
enum Special {
    Timestamp,
    Duration,
    FieldMask,
    Any,
    Value,
    Decimal,
    /// Written as the value of field 1.
    Wrapper,
}

fn special(kind: &MessageDescriptor) -> Option<Special> {
    Some(match kind.full_name().strip_prefix("google.protobuf.") {
        Some("Timestamp") => Special::Timestamp,
        Some("Duration") => Special::Duration,
        Some("FieldMask") => Special::FieldMask,
        Some("Any") => Special::Any,
        Some("Value") => Special::Value,
        Some(name) if (name == "Struct" || name.ends_with("Value")) && kind.fields().len() == 1 => {
            Special::Wrapper
        }
        _ => return (kind.full_name() == DECIMAL).then_some(Special::Decimal),
    })
}

/// The fields of a message in the order of their numbers.
struct Entries<'a>(Vec<Entry<'a>>);

impl<'a> Entries<'a> {
    /// A message that occurs several times is the concatenation of its `pieces`.
    fn read(pieces: &[&'a [u8]], out: &Output) -> Option<Entries<'a>> {
        let mut entries = Vec::new();
        for mut piece in pieces.iter().copied() {
            while !piece.is_empty() {
                entries.push(wire::next(&mut piece).filter(|_| entries.len() < out.bytes_max / 2)?);
            }
        }
        entries.sort_by_key(|it| it.number);
        Some(Entries(entries))
    }

    fn of(&self, number: u32) -> &[Entry<'a>] {
        let rest = &self.0[self.0.partition_point(|it| it.number < number)..];
        &rest[..rest.partition_point(|it| it.number == number)]
    }

    fn last(&self, number: u32) -> &'a [u8] {
        self.of(number).last().map_or(&[], |it| it.bytes)
    }
}

fn message(kind: &MessageDescriptor, pieces: &[&[u8]], out: &mut Output, depth: usize) -> Option<()> {
    out.check_limits(depth)?;
    let entries = Entries::read(pieces, out)?;
    let mut only = |number| field(&kind.get_field(number)?, entries.of(number), out, depth);
    match special(kind) {
        Some(Special::Wrapper) => only(1),
        Some(Special::Value) => only(entries.0.last().map_or(1, |it| it.number)),
        Some(Special::Decimal) => {
            out.decimal(entries.last(1), varint(&mut entries.last(3)).unwrap_or(0) as i32)
        }
        Some(Special::Duration) => {
            let duration =
                Duration::decode(&pieces.concat()[..]).ok().filter(|it| it.seconds > i64::MIN / 2)?;
            out.put(duration.to_string().as_str())
        }
        Some(Special::Timestamp) => {
            let time = Timestamp::decode(&pieces.concat()[..])
                .ok()
                .filter(|it| TIMESTAMP_SECONDS.contains(&it.seconds))?;
            match out.style {
                Style::Lossless | Style::Exact => out.put(time.to_string().as_str()),
                Style::Columns => out.put(time.seconds * 1_000 + i64::from(time.nanos).div_euclid(1_000_000)),
            }
        }
        Some(Special::FieldMask) => {
            let paths = entries.of(1).iter().map(|it| str::from_utf8(it.bytes).ok().map(print::camel_case));
            out.put(paths.collect::<Option<Vec<_>>>()?.join(",").as_str())
        }
        Some(Special::Any) => any(kind, &entries, out, depth + 1),
        None => {
            out.push(b'{');
            members(kind, &entries, out, depth)?;
            out.close(b'}')
        }
    }
}

fn any(kind: &MessageDescriptor, entries: &Entries, out: &mut Output, depth: usize) -> Option<()> {
    let (url, content) = (str::from_utf8(entries.last(1)).ok()?, entries.last(2));
    out.push(b'{');
    out.key("@type")?;
    out.put(url)?;
    out.push(b',');
    match kind.parent_pool().get_message_by_name(url.rsplit('/').next()?) {
        Some(inner) if special(&inner).is_none() => {
            members(&inner, &Entries::read(&[content], out)?, out, depth)?
        }
        Some(inner) => out.key("value").and_then(|()| message(&inner, &[content], out, depth))?,
        None => out.key("value").and_then(|()| out.bytes(content))?,
    }
    out.close(b'}')
}

/// A field that can be absent is written as null, which also keeps the time proportional to the output.
fn members(kind: &MessageDescriptor, entries: &Entries, out: &mut Output, depth: usize) -> Option<()> {
    for it in kind.fields() {
        out.key(it.name())?;
        match entries.of(it.number()) {
            [] if it.supports_presence() => out.put(())?,
            found => field(&it, found, out, depth)?,
        }
        out.push(b',');
    }
    Some(())
}

fn field(it: &FieldDescriptor, entries: &[Entry], out: &mut Output, depth: usize) -> Option<()> {
    out.check_limits(depth)?;
    let (kind, depth) = (it.kind(), depth + 1);
    let wire_type = if it.is_group() { WireType::StartGroup } else { kind.wire_type() };
    let is_packed = |entry: &Entry| it.is_list() && entry.wire_type == WireType::LengthDelimited;
    entries.iter().all(|entry| entry.wire_type == wire_type || is_packed(entry)).then_some(())?;
    match &kind {
        Kind::Message(entry) if it.is_map() => map(entry, entries, out, depth),
        _ if it.is_list() => {
            out.push(b'[');
            for &Entry { wire_type: found, mut bytes, .. } in entries {
                let mut item = |bytes| value(&kind, bytes, out, depth).map(|()| out.push(b','));
                if found == wire_type {
                    item(std::mem::take(&mut bytes))?;
                }
                while !bytes.is_empty() {
                    item(wire::value(&mut bytes, wire_type)?)?;
                }
            }
            out.close(b']')
        }
        Kind::Message(inner) => {
            message(inner, &Vec::from_iter(entries.iter().map(|it| it.bytes)), out, depth)
        }
        Kind::String | Kind::Bytes => value(&kind, entries.last().map_or(&[], |it| it.bytes), out, depth),
        _ => value(&kind, entries.last().map_or(&[0; 8], |it| it.bytes), out, depth),
    }
}

fn map(kind: &MessageDescriptor, entries: &[Entry], out: &mut Output, depth: usize) -> Option<()> {
    let (key, value) = (kind.get_field(1)?, kind.get_field(2)?);
    let quote = (key.kind() != Kind::String).then_some(b'"');
    out.push(b'{');
    for entry in entries {
        let pair = Entries::read(&[entry.bytes], out)?;
        out.json.extend(quote);
        field(&key, pair.of(1), out, depth)?;
        out.json.extend(quote);
        out.push(b':');
        field(&value, pair.of(2), out, depth)?;
        out.push(b',');
    }
    out.close(b'}')
}

fn value(kind: &Kind, mut bytes: &[u8], out: &mut Output, depth: usize) -> Option<()> {
    out.check_limits(depth)?;
    let input = &mut bytes;
    match kind {
        Kind::Double => out.double(f64::from_le_bytes(fixed(input)?)),
        Kind::Float => out.float(f32::from_le_bytes(fixed(input)?)),
        Kind::Int32 => out.put(varint(input)? as i32),
        Kind::Int64 => out.put(varint(input)? as i64),
        Kind::Uint32 => out.put(varint(input)? as u32),
        Kind::Uint64 => out.put(varint(input)?),
        Kind::Sint32 | Kind::Sint64 => out.put(zigzag(input)?),
        Kind::Fixed32 => out.put(u32::from_le_bytes(fixed(input)?)),
        Kind::Fixed64 => out.put(u64::from_le_bytes(fixed(input)?)),
        Kind::Sfixed32 => out.put(i32::from_le_bytes(fixed(input)?)),
        Kind::Sfixed64 => out.put(i64::from_le_bytes(fixed(input)?)),
        Kind::Bool => out.put(varint(input)? != 0),
        Kind::String => out.put(str::from_utf8(bytes).ok()?),
        Kind::Bytes => out.bytes(bytes),
        Kind::Enum(it) if it.full_name() == "google.protobuf.NullValue" => out.put(()),
        Kind::Enum(it) => {
            let number = varint(input)? as i32;
            match it.get_value(number) {
                Some(symbol) => out.put(symbol.name()),
                None if out.style != Style::Lossless => out.put(number.to_string().as_str()),
                None => out.put(number),
            }
        }
        Kind::Message(inner) => message(inner, &[bytes], out, depth),
    }
}

fn describe_message(kind: &MessageDescriptor, expansion: &mut Expansion<String>) -> Type {
    expansion.expand(kind.full_name().to_owned(), |expansion| match special(kind) {
        Some(Special::Timestamp) => Type::Timestamp,
        Some(Special::Duration | Special::FieldMask) => Type::String,
        Some(Special::Any | Special::Value) => Type::Any,
        Some(Special::Decimal) => Type::Double,
        Some(Special::Wrapper) => kind.get_field(1).map_or(Type::Any, |it| describe_field(&it, expansion)),
        None => Type::Record(
            kind.fields()
                .map(|it| Field {
                    name: it.name().to_owned(),
                    kind: describe_field(&it, expansion),
                    default: None,
                    aliases: Vec::new(),
                })
                .collect(),
        ),
    })
}

fn describe_field(field: &FieldDescriptor, expansion: &mut Expansion<String>) -> Type {
    let item = expansion.expand(field.full_name().to_owned(), |expansion| match field.kind() {
        Kind::Message(entry) if field.is_map() => {
            Type::Map(describe_field(&entry.map_entry_value_field(), expansion).into())
        }
        Kind::Message(inner) if inner.full_name() == DECIMAL => {
            declared_decimal(field).unwrap_or(Type::Double)
        }
        Kind::Message(inner) => describe_message(&inner, expansion),
        Kind::Double | Kind::Float => Type::Double,
        Kind::Uint64 | Kind::Fixed64 => Type::Decimal { precision: 20, scale: 0 },
        Kind::Bool => Type::Boolean,
        Kind::String | Kind::Enum(_) => Type::String,
        Kind::Bytes => Type::Bytes,
        _ => Type::Integer,
    });
    if field.is_list() { Type::Array(item.into()) } else { item }
}

/// Every decimal value has its own scale, unless the field declares one in `confluent.field_meta`.
fn declared_decimal(field: &FieldDescriptor) -> Option<Type> {
    let options = field.options();
    let (_, meta) = options.extensions().find(|it| it.0.full_name() == "confluent.field_meta")?;
    let parameters = meta.as_message()?.get_field_by_name("params")?;
    let number = |name: &str| {
        parameters.as_map()?.get(&Value::String(name.into()).into_map_key()?)?.as_str()?.parse().ok()
    };
    Some(Type::Decimal { precision: number("precision")?, scale: number("scale")? })
}
