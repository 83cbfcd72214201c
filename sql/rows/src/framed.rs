//! Keys and values that carry a schema ID. They are decoded to JSON, so records of all schema versions are rows of one table.
use crate::{Epoch, Field, Halt, Kind};
use log::RecordView;
use schemas::{Part, Schema, SchemaId, Style, Type};
use std::borrow::Cow;
use std::collections::HashMap;

/// The size of the JSON of one value.
const JSON_BYTES_MAX: usize = 64 << 20;
/// The column of a value that is not a record.
const SCALAR: &str = "value";

/// Schemas by ID, or the reason why one is unusable.
pub type Schemas = HashMap<SchemaId, Result<Schema, String>>;

/// The schema ID and payload of a key or value.
pub(crate) fn unframe<'a>(record: &RecordView<'a>, part: Part) -> Option<(SchemaId, Cow<'a, [u8]>)> {
    let header =
        record.headers().filter(|it| it.key == part.header().as_bytes()).last().and_then(|it| it.value);
    SchemaId::unframe(if part == Part::Key { record.key? } else { record.value? }, header)
}

/// Replaces `json` with a decoded key or value. The inner error is the record's fault.
pub(crate) fn decode(
    record: &RecordView<'_>,
    part: Part,
    style: Style,
    declared: Option<&Schema>,
    schemas: &Schemas,
    json: &mut Vec<u8>,
) -> Result<Result<(), String>, Halt> {
    let Some((id, payload)) = unframe(record, part) else {
        return Ok(Err(format!("its {} has no schema ID", part.name())));
    };
    let schema = match declared {
        Some(schema) => Ok(schema),
        None => schemas.get(&id).ok_or(Halt::Schema(id))?.as_ref(),
    };
    Ok(schema.map_err(Clone::clone).and_then(|schema| {
        schema
            .decode(&payload, style, JSON_BYTES_MAX, json)
            .map_err(|error| format!("schema {id}: {error}"))?;
        if part == Part::Value && style == Style::Exact && !json.trim_ascii_start().starts_with(b"{") {
            *json = [b"{\"", SCALAR.as_bytes(), b"\":", json, b"}"].concat();
        }
        Ok(())
    }))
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
        Type::Timestamp => Kind::Instant { epoch: Epoch::Milliseconds, zoned: true },
        Type::Date => Kind::Date,
        Type::String | Type::Bytes => Kind::Text,
        Type::Array(item) => Kind::Array(kind_of(item).into()),
        Type::Map(value) => Kind::Map(kind_of(value).into()),
        Type::Record(fields) => {
            let field = |it: &schemas::Field| Field {
                default: it.default.clone(),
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
