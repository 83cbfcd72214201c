//! How the records of a topic are rows: their format, their fields, and the columns that every record has.
//!
//! Invariant: the JSON form of these types stands in znodes, so it only ever grows.
use arrow::datatypes::{self, DataType, Fields, Schema, TimeUnit};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The column of a record's partition.
pub const PARTITION: &str = "_partition";
/// That of its offset.
pub const OFFSET: &str = "_offset";
/// That of its time.
pub const TIMESTAMP: &str = "_timestamp";
/// That of its key.
pub const KEY: &str = "_key";
/// That of its whole value.
pub const VALUE: &str = "_value";
/// That of its headers.
pub const HEADERS: &str = "_headers";
/// The columns that every record has. No field has one of these names.
pub const OF_RECORD: [&str; 6] = [PARTITION, OFFSET, TIMESTAMP, KEY, VALUE, HEADERS];

/// The type of a column.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// True or false.
    Boolean,
    /// A whole number of 64 bits.
    Bigint,
    /// A floating-point number of 64 bits.
    Double,
    /// UTF-8. Any JSON fits, as it is written.
    Text,
    /// Milliseconds since 1970, in UTC.
    Timestamp,
    /// Values of one type.
    Array(Box<Kind>),
    /// Fields.
    Struct(Vec<Field>),
}

/// A field of a value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Field {
    /// Its name.
    pub name: String,
    /// Its type.
    #[serde(rename = "type")]
    pub kind: Kind,
}

/// How values are written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Format {
    /// A JSON object.
    Json,
    /// One line of fields, with this byte between them.
    Csv(u8),
    /// Avro behind a zero and the id of its schema. The schema is this one, or else the registry's.
    Avro(Option<String>),
    /// UTF-8 without fields.
    Text,
    /// Anything, without fields.
    Bytes,
}

/// How the records of a topic are rows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    /// How values are written.
    pub format: Format,
    /// What they hold.
    pub fields: Vec<Field>,
    /// Whether keys are bytes, not text.
    #[serde(default)]
    pub binary_keys: bool,
}

impl Layout {
    /// Whether values are bytes, not text.
    pub fn has_binary_values(&self) -> bool {
        matches!(self.format, Format::Avro(_) | Format::Bytes)
    }

    /// All columns: where the record is and its key, the fields, the whole value and the headers.
    pub fn schema(&self) -> Schema {
        let blob = |is_binary| if is_binary { DataType::Binary } else { DataType::Utf8 };
        let column = datatypes::Field::new;
        let mut columns = vec![
            column(PARTITION, DataType::Int64, false),
            column(OFFSET, DataType::Int64, false),
            column(TIMESTAMP, Kind::Timestamp.data_type(), false),
            column(KEY, blob(self.binary_keys), true),
        ];
        columns.extend(self.fields.iter().map(Field::column));
        columns.push(column(VALUE, blob(self.has_binary_values()), true));
        columns.push(column(HEADERS, Layout::headers_type(), true));
        Schema::new(columns)
    }

    /// The type of the headers: a list, because names repeat.
    pub fn headers_type() -> DataType {
        DataType::new_list(DataType::Struct(header_fields()), true)
    }
}

/// A header has its value as text if it is UTF-8, and else as bytes.
pub(crate) fn header_fields() -> Fields {
    let types = [("name", DataType::Utf8), ("value", DataType::Utf8), ("bytes", DataType::Binary)];
    types.into_iter().map(|(name, kind)| datatypes::Field::new(name, kind, true)).collect()
}

impl Field {
    pub(crate) fn column(&self) -> datatypes::Field {
        datatypes::Field::new(&self.name, self.kind.data_type(), true)
    }

    /// The field that reads back what was written of a column as JSON.
    pub fn of(column: &datatypes::Field) -> Field {
        Field { name: column.name().clone(), kind: Kind::of(column.data_type()) }
    }
}

impl Kind {
    /// The type of its columns.
    pub fn data_type(&self) -> DataType {
        match self {
            Kind::Boolean => DataType::Boolean,
            Kind::Bigint => DataType::Int64,
            Kind::Double => DataType::Float64,
            Kind::Text => DataType::Utf8,
            Kind::Timestamp => DataType::Timestamp(TimeUnit::Millisecond, None),
            Kind::Array(item) => DataType::new_list(item.data_type(), true),
            Kind::Struct(fields) => DataType::Struct(fields.iter().map(Field::column).collect()),
        }
    }

    /// The nearest type to that of a column.
    pub fn of(data_type: &DataType) -> Kind {
        match data_type {
            DataType::Boolean => Kind::Boolean,
            DataType::Timestamp(..) => Kind::Timestamp,
            DataType::List(item) | DataType::LargeList(item) => {
                Kind::Array(Kind::of(item.data_type()).into())
            }
            DataType::Struct(fields) => Kind::Struct(fields.iter().map(|it| Field::of(it)).collect()),
            other if other.is_integer() => Kind::Bigint,
            other if other.is_numeric() => Kind::Double,
            _ => Kind::Text,
        }
    }
}

/// As it is declared.
impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Kind::Boolean => f.write_str("BOOLEAN"),
            Kind::Bigint => f.write_str("BIGINT"),
            Kind::Double => f.write_str("DOUBLE"),
            Kind::Text => f.write_str("TEXT"),
            Kind::Timestamp => f.write_str("TIMESTAMP"),
            Kind::Array(item) => write!(f, "ARRAY<{item}>"),
            Kind::Struct(fields) => {
                let fields: Vec<_> = fields.iter().map(|it| format!("{} {}", it.name, it.kind)).collect();
                write!(f, "STRUCT<{}>", fields.join(", "))
            }
        }
    }
}
