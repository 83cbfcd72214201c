//! Avro and Protobuf output: a schema that is derived from the columns, and the columns in the form that it describes.
//!
//! Invariant: the schema depends only on the names and types of the columns, so every worker registers the same one.
use crate::layout::{Field, Kind, ORIGINAL};
use crate::variant;
use arrow::array::{Array as _, ArrayRef, AsArray as _, ListArray, MapArray, StringArray, StructArray};
use arrow::compute::cast;
use arrow::datatypes::{self, DataType};
use arrow::error::ArrowError;
use schemas::{Format, Schema};
use serde_json::{Value, json};
use std::sync::Arc;

/// The schema of a job's output.
#[derive(Debug)]
pub struct Encoding {
    /// Its source text.
    pub text: String,
    /// The parsed schema.
    pub schema: Schema,
}

impl Encoding {
    /// The schema of rows with these fields, which [`stored`] has mapped.
    pub(crate) fn new(format: Format, fields: &[Field]) -> Result<Encoding, String> {
        let text = match format {
            Format::Protobuf => {
                let body = message("Row", fields, "")?;
                let import = if body.contains(TIMESTAMP) {
                    "import \"google/protobuf/timestamp.proto\";\n"
                } else {
                    ""
                };
                format!("syntax = \"proto3\";\n{import}{body}")
            }
            _ => record(fields, &mut 0)?.to_string(),
        };
        let schema = Schema::parse(format, &text, &[])
            .map_err(|error| format!("the columns have no schema: {error}"))?;
        Ok(Encoding { text, schema })
    }
}

/// A field as it is read back: JSON is text, and an inferred object has only its known members.
pub(crate) fn stored(field: &Field) -> Field {
    fn of(kind: &Kind) -> Kind {
        match kind {
            Kind::Json | Kind::Verbatim => Kind::Text,
            Kind::Array(item) => Kind::Array(of(item).into()),
            Kind::Map(item) => Kind::Map(of(item).into()),
            Kind::Object(fields) | Kind::Struct(fields) => Kind::Struct(fields.iter().map(stored).collect()),
            other => other.clone(),
        }
    }
    Field::new(&field.name, of(&field.kind))
}

fn name(field: &Field) -> Result<&str, String> {
    let name = field.name.as_str();
    let is_valid = name.starts_with(|it: char| !it.is_ascii_digit())
        && name.chars().all(|it| it.is_ascii_alphanumeric() || it == '_');
    is_valid
        .then_some(name)
        .ok_or_else(|| format!("a schema cannot have a field named {name}; rename it with AS"))
}

/// An Avro record whose fields are all optional. `count` numbers the nested records.
fn record(fields: &[Field], count: &mut usize) -> Result<Value, String> {
    let own = if *count == 0 { "Row".to_owned() } else { format!("Row{count}") };
    *count += 1;
    let field =
        |it: &Field| Ok(json!({ "name": name(it)?, "type": avro(&it.kind, count)?, "default": null }));
    let fields: Vec<Value> = fields.iter().map(field).collect::<Result<_, String>>()?;
    Ok(json!({ "type": "record", "name": own, "fields": fields }))
}

fn avro(kind: &Kind, count: &mut usize) -> Result<Value, String> {
    let own = match kind {
        Kind::Boolean => json!("boolean"),
        Kind::Bigint => json!("long"),
        Kind::Double => json!("double"),
        Kind::Text | Kind::Json | Kind::Verbatim => json!("string"),
        Kind::Timestamp => json!({ "type": "long", "logicalType": "timestamp-millis" }),
        Kind::Instant { .. } => json!({ "type": "long", "logicalType": "timestamp-micros" }),
        Kind::Date => json!({ "type": "int", "logicalType": "date" }),
        Kind::Decimal(precision, scale) => {
            json!({ "type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale })
        }
        Kind::Array(item) => json!({ "type": "array", "items": avro(item, count)? }),
        Kind::Map(item) => json!({ "type": "map", "values": avro(item, count)? }),
        Kind::Object(fields) | Kind::Struct(fields) => record(fields, count)?,
    };
    Ok(json!(["null", own]))
}

const TIMESTAMP: &str = ".google.protobuf.Timestamp";

/// A Protobuf message whose fields are numbered in order.
fn message(own: &str, fields: &[Field], indent: &str) -> Result<String, String> {
    let (mut text, inner) = (format!("{indent}message {own} {{\n"), format!("{indent}  "));
    for (number, field) in (1..).zip(fields) {
        let name = name(field)?;
        let element =
            if let Kind::Array(item) | Kind::Map(item) = &field.kind { &**item } else { &field.kind };
        let element = match element {
            Kind::Boolean => "bool".to_owned(),
            Kind::Bigint => "int64".to_owned(),
            Kind::Double => "double".to_owned(),
            Kind::Timestamp | Kind::Instant { .. } => TIMESTAMP.to_owned(),
            Kind::Text | Kind::Json | Kind::Verbatim | Kind::Date | Kind::Decimal(..) => "string".to_owned(),
            Kind::Object(members) | Kind::Struct(members) => {
                let nested = format!("Field{number}");
                text += &message(&nested, members, &inner)?;
                nested
            }
            Kind::Array(_) | Kind::Map(_) => {
                return Err(format!(
                    "Protobuf cannot nest the arrays or maps of {name}; use to_json, or Avro"
                ));
            }
        };
        text += &match field.kind {
            Kind::Array(_) => format!("{inner}repeated {element} {name} = {number};\n"),
            Kind::Map(_) => format!("{inner}map<string, {element}> {name} = {number};\n"),
            _ => format!("{inner}optional {element} {name} = {number};\n"),
        };
    }
    Ok(text + indent + "}\n")
}

/// Converts a column so that its JSON matches the schema.
pub(crate) fn conform(column: &ArrayRef, format: Format) -> Result<ArrayRef, ArrowError> {
    let retyped = |field: &datatypes::Field, to: &ArrayRef| {
        Arc::new(field.clone().with_data_type(to.data_type().clone()))
    };
    Ok(match column.data_type() {
        DataType::LargeBinary => Arc::new(
            column.as_binary::<i64>().iter().map(|it| it.map(variant::to_text)).collect::<StringArray>(),
        ),
        DataType::Decimal256(..) => cast(column, &DataType::Utf8)?,
        DataType::Decimal128(..) | DataType::Date32 if format == Format::Protobuf => {
            cast(column, &DataType::Utf8)?
        }
        DataType::List(item) => {
            let (list, nulls) = (column.as_list::<i32>(), column.nulls().cloned());
            let values = conform(list.values(), format)?;
            Arc::new(ListArray::try_new(retyped(item, &values), list.offsets().clone(), values, nulls)?)
        }
        DataType::Map(entry, is_sorted) => {
            let (map, nulls) = (column.as_map(), column.nulls().cloned());
            let entries = conform(&(Arc::new(map.entries().clone()) as ArrayRef), format)?;
            let entry = retyped(entry, &entries);
            Arc::new(MapArray::try_new(
                entry,
                map.offsets().clone(),
                entries.as_struct().clone(),
                nulls,
                *is_sorted,
            )?)
        }
        DataType::Struct(fields) => {
            let (mut kept, mut members) = (Vec::new(), Vec::new());
            for (field, member) in
                fields.iter().zip(column.as_struct().columns()).filter(|it| it.0.name() != ORIGINAL)
            {
                let member = conform(member, format)?;
                kept.push(retyped(field, &member));
                members.push(member);
            }
            Arc::new(StructArray::try_new_with_length(
                kept.into(),
                members,
                column.nulls().cloned(),
                column.len(),
            )?)
        }
        _ => column.clone(),
    })
}
