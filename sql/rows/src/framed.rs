//! Keys and values that have a schema. They are decoded to JSON, so records of all schema versions are rows of one table.
use crate::decoder::each_record;
use crate::resolution::Resolution;
use crate::{Epoch, Field, Halt, Kind, Layout};
use log::{Batch, RecordView};
use schemas::{Part, Schema, SchemaId, Style, TimeEncoding, Type};
use std::borrow::Cow;
use std::collections::HashMap;

/// The size of the JSON of one value.
const JSON_BYTES_MAX: usize = 64 << 20;
/// The column of a value that is not a record.
const SCALAR: &str = "value";

/// The schemas of one topic, or the reason why one is unusable. Keys and values have their own subjects, and so perhaps other contexts.
pub type Schemas = HashMap<(Part, SchemaId), Result<Schema, String>>;

/// The schema ID and payload of a key or value.
pub(crate) fn unframe<'a>(record: &RecordView<'a>, part: Part) -> Option<(SchemaId, Cow<'a, [u8]>)> {
    let header =
        record.headers().filter(|it| it.key == part.header().as_bytes()).last().and_then(|it| it.value);
    SchemaId::unframe(if part == Part::Key { record.key? } else { record.value? }, header)
}

/// Decodes the keys and values of some records to JSON that has the names and types of a layout.
pub(crate) struct Reader<'a> {
    layout: &'a Layout,
    /// The schema of all values, if the layout has one.
    declared: Option<&'a Schema>,
    schemas: &'a Schemas,
    /// By part and schema ID; the declared schema has none.
    resolutions: HashMap<(Part, Option<SchemaId>), Option<Resolution>, foldhash::fast::RandomState>,
    /// The result of the last call.
    pub(crate) json: Vec<u8>,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(layout: &'a Layout, declared: Option<&'a Schema>, schemas: &'a Schemas) -> Reader<'a> {
        Reader { layout, declared, schemas, resolutions: HashMap::default(), json: Vec::new() }
    }

    /// Replaces `self.json` with a decoded key or value. The inner error is the record's fault.
    pub(crate) fn decode(
        &mut self,
        record: &RecordView<'_>,
        part: Part,
        style: Style,
    ) -> Result<Result<(), String>, Halt> {
        let (layout, json) = (self.layout, &mut self.json);
        let (id, decoded) = match (self.declared.filter(|_| part == Part::Value), unframe(record, part)) {
            (Some(schema), _) => {
                (None, decode_declared(schema, record, layout.has_schema_ids, style, json).map(|()| schema))
            }
            (None, None) => return Ok(Err(format!("its {} has no schema ID", part.name()))),
            (None, Some((id, payload))) => {
                let schema = self
                    .schemas
                    .get(&(part, id))
                    .ok_or(Halt::Schema(part, id))?
                    .as_ref()
                    .map_err(Clone::clone);
                let decode = |schema: &'a Schema| match schema.decode(&payload, style, JSON_BYTES_MAX, json) {
                    Ok(()) => Ok(schema),
                    Err(error) => Err(format!("schema {id}: {error}")),
                };
                (Some(id), schema.and_then(decode))
            }
        };
        Ok(decoded.map(|schema| {
            let resolution =
                self.resolutions.entry((part, id)).or_insert_with(|| resolution(schema, layout, part));
            if let Some(resolved) = resolution.as_ref().and_then(|it| it.apply(str::from_utf8(json).ok()?)) {
                *json = resolved.into_bytes();
            }
            if part == Part::Value && style == Style::Exact && !json.trim_ascii_start().starts_with(b"{") {
                *json = [b"{\"", SCALAR.as_bytes(), b"\":", json, b"}"].concat();
            }
        }))
    }
}

fn resolution(schema: &Schema, layout: &Layout, part: Part) -> Option<Resolution> {
    let written = (schema.format() != schemas::Format::Protobuf).then(|| schema.describe(None))?;
    let read = match (part, &written) {
        (Part::Key, _) => layout.key.as_ref()?.kind(),
        (_, Type::Record(fields)) => {
            return Resolution::of_record(fields, &layout.fields, layout.converts_times);
        }
        _ => layout.fields.iter().find(|it| it.name == SCALAR).map_or(&Kind::Json, |it| &it.kind),
    };
    Resolution::new(&written, read, layout.converts_times)
}

/// The value without its five-byte prefix, if it may have one, and the whole value.
fn candidates<'a>(record: &RecordView<'a>) -> [Option<&'a [u8]>; 2] {
    let value = record.value.unwrap_or_default();
    let has_header = record.headers().any(|it| it.key == Part::Value.header().as_bytes());
    [SchemaId::split(value).filter(|_| !has_header).map(|it| it.1), Some(value)]
}

/// Decodes a value with or without a schema ID. Plain Avro can look as if it had one, so `has_ids` decides which is tried first.
fn decode_declared(
    schema: &Schema,
    record: &RecordView<'_>,
    has_ids: Option<bool>,
    style: Style,
    json: &mut Vec<u8>,
) -> Result<(), String> {
    let [framed, plain] = candidates(record);
    let [first, second] = if has_ids == Some(false) { [plain, framed] } else { [framed, plain] };
    let decodes = |payload: Option<&[u8]>, json: &mut Vec<u8>| {
        payload.is_some_and(|it| schema.decode(it, style, JSON_BYTES_MAX, json).is_ok())
    };
    if !decodes(first, json) {
        return decodes(second, json)
            .then_some(())
            .ok_or_else(|| "its value does not match avro_schema".to_owned());
    }
    if has_ids.is_none() && decodes(second, &mut Vec::new()) {
        crate::warnings::warn("prefix", "", || {
            "a value matches avro_schema both with and without a schema ID, and is read with one; declare the stream again \
             now that its topic has records"
                .to_owned()
        });
    }
    Ok(())
}

/// How many more values match a schema only with a schema ID than only without one.
pub fn evidence_of_ids(schema: &Schema, batches: &[Batch]) -> Result<i64, Halt> {
    let (mut balance, mut json) = (0, Vec::new());
    each_record(batches, &(0..i64::MAX), |record| {
        let [framed, plain] = candidates(record).map(|payload| {
            payload.is_some_and(|it| schema.decode(it, Style::Exact, JSON_BYTES_MAX, &mut json).is_ok())
        });
        balance += i64::from(record.value.is_some()) * (i64::from(framed) - i64::from(plain));
        Ok(())
    })?;
    Ok(balance)
}

/// Whether a type contains times that [`Layout::converts_times`] affects.
pub fn has_encoded_times(described: &Type) -> bool {
    Resolution::new(described, &Kind::Json, true).is_some()
}

/// Merges information from another version of a schema into these fields: their former names, and the digits of their decimals.
pub fn unite(fields: &mut [Field], others: &[Field]) {
    for field in fields {
        let same = others.iter().find(|it| it.name == field.name);
        let Some(other) = same.or_else(|| others.iter().find(|it| it.corresponds_to(field))) else {
            continue;
        };
        for name in other.aliases.iter().chain([&other.name]) {
            if *name != field.name && !field.aliases.contains(name) {
                field.aliases.push(name.clone());
            }
        }
        widen(&mut field.kind, &other.kind, unite);
    }
}

/// Widens the decimals among these fields, so that they hold the values of another version of a schema too.
pub fn widen_decimals(fields: &mut [Field], others: &[Field]) {
    for field in fields {
        if let Some(other) = others.iter().find(|it| it.corresponds_to(field)) {
            widen(&mut field.kind, &other.kind, widen_decimals);
        }
    }
}

fn widen(kind: &mut Kind, other: &Kind, of_records: fn(&mut [Field], &[Field])) {
    match (&mut *kind, other) {
        (Kind::Decimal(precision, scale), Kind::Decimal(other_precision, other_scale)) => {
            let digits = (*precision as i8 - *scale).max(*other_precision as i8 - other_scale);
            let scale = (*scale).max(*other_scale);
            *kind =
                if digits + scale <= 38 { Kind::Decimal((digits + scale) as u8, scale) } else { Kind::Json };
        }
        (Kind::Array(item), Kind::Array(other)) | (Kind::Map(item), Kind::Map(other)) => {
            widen(item, other, of_records)
        }
        (Kind::Object(fields), Kind::Object(others)) => of_records(fields, others),
        _ => {}
    }
}

/// The columns of values of a type.
pub fn fields_of(described: &Type) -> Vec<Field> {
    match kind_of(described) {
        Kind::Object(fields) => fields,
        Kind::Map(_) | Kind::Json => Vec::new(),
        kind => vec![Field::new(SCALAR, kind)],
    }
}

/// The SQL type of a schema's type.
pub fn kind_of(described: &Type) -> Kind {
    match described {
        Type::Boolean => Kind::Boolean,
        Type::Integer => Kind::Bigint,
        Type::Double => Kind::Double,
        Type::Decimal { precision: precision @ 1..=38, scale } if scale <= precision => {
            Kind::Decimal(*precision as u8, *scale as i8)
        }
        Type::Timestamp | Type::Encoded(TimeEncoding::Text) => {
            Kind::Instant { epoch: Epoch::Milliseconds, zoned: true }
        }
        Type::Encoded(TimeEncoding::SinceEpoch(per_second)) => {
            let epoch = match per_second {
                1_000 => Epoch::Milliseconds,
                1_000_000 => Epoch::Microseconds,
                _ => Epoch::Nanoseconds,
            };
            Kind::Instant { epoch, zoned: false }
        }
        Type::Date | Type::Encoded(TimeEncoding::Days) => Kind::Date,
        Type::String | Type::Bytes | Type::Encoded(TimeEncoding::SinceMidnight(_)) => Kind::Text,
        Type::Array(item) => Kind::Array(kind_of(item).into()),
        Type::Map(value) => Kind::Map(kind_of(value).into()),
        Type::Record(fields) => {
            let field = |it: &schemas::Field| Field {
                default: it.default.as_ref().map(|value| {
                    let times = Resolution::new(&it.kind, &Kind::Json, true);
                    times.and_then(|it| it.apply(value)).unwrap_or_else(|| value.clone())
                }),
                aliases: it.aliases.clone(),
                ..Field::new(&it.name, kind_of(&it.kind))
            };
            Kind::Object(
                fields
                    .iter()
                    .filter(|it| it.name != crate::ORIGINAL && it.name != crate::REST)
                    .map(field)
                    .collect(),
            )
        }
        Type::Decimal { .. } | Type::Any => Kind::Json,
    }
}
