//! How the records of a topic map to rows: their format, their fields, and the columns that every record has.
//!
//! Invariant: the JSON form of these types is stored in znodes, so it may only be extended.
use arrow::datatypes::{self, DataType, Fields, Schema, TimeUnit};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The column of a record's partition.
pub const PARTITION: &str = "_partition";
/// The column of a record's offset.
pub const OFFSET: &str = "_offset";
/// The column of a record's timestamp.
pub const TIMESTAMP: &str = "_timestamp";
/// The column of a record's key.
pub const KEY: &str = "_key";
/// The column of a record's whole value.
pub const VALUE: &str = "_value";
/// The column of a record's headers.
pub const HEADERS: &str = "_headers";
/// The columns that every record has. No field has one of these names.
pub const OF_RECORD: [&str; 6] = [PARTITION, OFFSET, TIMESTAMP, KEY, VALUE, HEADERS];

/// The hidden struct field that holds the original text of an inferred object.
pub const ORIGINAL: &str = "$json";
/// The hidden column that holds the fields for which an inferred schema has no column.
pub const REST: &str = "$rest";
/// The time zone of TIMESTAMPTZ values.
pub const UTC: &str = "+00:00";

/// The unit of a time that is written as a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Epoch {
    /// Seconds since 1970.
    Seconds,
    /// Milliseconds since the Unix epoch.
    Milliseconds,
    /// Microseconds since 1970.
    Microseconds,
    /// Nanoseconds since 1970.
    Nanoseconds,
}

/// The type of a column.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// True or false.
    Boolean,
    /// A 64-bit integer.
    Bigint,
    /// A 64-bit floating-point number.
    Double,
    /// UTF-8. Any JSON value is accepted, as its source text.
    Text,
    /// A time with millisecond precision: record timestamps, window bounds, and the columns of older declarations.
    Timestamp,
    /// A time with microsecond precision.
    Instant {
        /// The unit of numeric input.
        epoch: Epoch,
        /// Whether it is TIMESTAMPTZ.
        zoned: bool,
    },
    /// A date. Numeric input counts days since 1970.
    Date,
    /// An exact number with a precision and a scale.
    Decimal(u8, i8),
    /// Any JSON value.
    Json,
    /// A JSON value that is only copied, so it keeps its exact text.
    Verbatim,
    /// Text keys with values of one type.
    Map(Box<Kind>),
    /// An inferred struct. It also keeps its original text, and so the fields that are not listed.
    Object(Vec<Field>),
    /// Values of one type.
    Array(Box<Kind>),
    /// Fields.
    Struct(Vec<Field>),
}

/// A field of a value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Field {
    pub name: String,
    /// Its type.
    #[serde(rename = "type")]
    pub kind: Kind,
    /// The JSON value for records that lack the field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default: Option<String>,
    /// The names that it has in other versions of an Avro schema.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub aliases: Vec<String>,
}

/// The encoding of a key that is neither text nor bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum KeyFormat {
    /// A big-endian integer of 2, 4 or 8 bytes, as Kafka's serializers write it.
    Integer,
    /// A big-endian floating-point number of 4 or 8 bytes.
    Double,
    /// JSON text.
    Json(Kind),
    /// Encoded with a schema of the registry.
    Registry(Kind),
}

impl KeyFormat {
    pub(crate) fn kind(&self) -> &Kind {
        match self {
            KeyFormat::Integer => &Kind::Bigint,
            KeyFormat::Double => &Kind::Double,
            KeyFormat::Json(kind) | KeyFormat::Registry(kind) => kind,
        }
    }
}

/// The encoding of values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Format {
    /// A JSON object.
    Json,
    /// One line of fields, with this delimiter.
    Csv(u8),
    /// Like `Framed`, in older declarations: times are milliseconds, dates are day counts, and floats are widened.
    Avro(Option<String>),
    /// Avro, Protobuf or JSON Schema with a schema ID.
    Framed {
        name: String,
        /// The Avro schema of all records, instead of those in the registry.
        declared: Option<String>,
    },
    /// UTF-8 without fields.
    Text,
    /// Arbitrary bytes, without fields.
    Bytes,
}

/// How the records of a topic map to rows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    /// The encoding of values.
    pub format: Format,
    /// The fields of a value.
    pub fields: Vec<Field>,
    /// Whether keys are bytes, not text.
    #[serde(default)]
    pub binary_keys: bool,
    /// How keys are decoded, if they have a type.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<KeyFormat>,
    /// Whether the fields come from a sample, so that records may have others.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub inferred: bool,
    /// Whether the time types of Kafka Connect and Debezium are times. Older declarations and jobs read the stored numbers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub converts_times: bool,
    /// With a declared Avro schema: whether values start with a schema ID, if the sample showed that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub has_schema_ids: Option<bool>,
}

impl Layout {
    /// A layout with text keys and exactly these fields.
    pub fn new(format: Format, fields: Vec<Field>) -> Layout {
        Layout {
            format,
            fields,
            binary_keys: false,
            key: None,
            inferred: false,
            converts_times: false,
            has_schema_ids: None,
        }
    }

    /// Whether values are bytes, not text.
    pub fn has_binary_values(&self) -> bool {
        matches!(self.format, Format::Avro(_) | Format::Framed { .. } | Format::Bytes)
    }

    /// All columns: the record's position and key, the fields, the whole value and the headers.
    pub fn schema(&self) -> Schema {
        let blob = |is_binary| if is_binary { DataType::Binary } else { DataType::Utf8 };
        let column = datatypes::Field::new;
        let mut columns = vec![
            column(PARTITION, DataType::Int64, false),
            column(OFFSET, DataType::Int64, false),
            column(TIMESTAMP, Kind::Timestamp.data_type(), false),
            column(KEY, self.key.as_ref().map_or(blob(self.binary_keys), |it| it.kind().data_type()), true),
        ];
        columns.extend(self.fields.iter().map(Field::column));
        columns.push(column(VALUE, blob(self.has_binary_values()), true));
        columns.push(column(HEADERS, Layout::headers_type(), true));
        Schema::new(columns)
    }

    /// The type of the headers: a list, because names can repeat.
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
    /// A field without a default.
    pub fn new(name: &str, kind: Kind) -> Field {
        Field { name: name.to_owned(), kind, default: None, aliases: Vec::new() }
    }

    fn has_aliases(&self) -> bool {
        !self.aliases.is_empty() || self.kind.has_aliases()
    }

    /// Whether the two are the same field, possibly renamed.
    pub fn corresponds_to(&self, other: &Field) -> bool {
        self.name == other.name || self.aliases.contains(&other.name) || other.aliases.contains(&self.name)
    }

    pub(crate) fn column(&self) -> datatypes::Field {
        datatypes::Field::new(&self.name, self.kind.data_type(), true)
    }

    /// The field that reads back a column that was written as JSON.
    pub fn of(column: &datatypes::Field) -> Field {
        Field::new(column.name(), Kind::of(column.data_type()))
    }
}

pub(crate) fn map_entry(value: DataType) -> Fields {
    vec![datatypes::Field::new("key", DataType::Utf8, false), datatypes::Field::new("value", value, true)]
        .into()
}

impl Kind {
    /// Whether a field within it has aliases.
    pub fn has_aliases(&self) -> bool {
        match self {
            Kind::Array(item) | Kind::Map(item) => item.has_aliases(),
            Kind::Object(fields) | Kind::Struct(fields) => fields.iter().any(Field::has_aliases),
            _ => false,
        }
    }

    /// The type of its columns.
    pub fn data_type(&self) -> DataType {
        match self {
            Kind::Boolean => DataType::Boolean,
            Kind::Bigint => DataType::Int64,
            Kind::Double => DataType::Float64,
            Kind::Text => DataType::Utf8,
            Kind::Timestamp => DataType::Timestamp(TimeUnit::Millisecond, None),
            Kind::Instant { zoned, .. } => {
                DataType::Timestamp(TimeUnit::Microsecond, zoned.then(|| UTC.into()))
            }
            Kind::Date => DataType::Date32,
            Kind::Decimal(precision, scale) => DataType::Decimal128(*precision, *scale),
            Kind::Json | Kind::Verbatim => crate::variant::JSON,
            Kind::Map(value) => DataType::Map(
                datatypes::Field::new_struct("entries", map_entry(value.data_type()), false).into(),
                false,
            ),
            Kind::Object(fields) => DataType::Struct(
                fields.iter().chain([&Field::new(ORIGINAL, Kind::Verbatim)]).map(Field::column).collect(),
            ),
            Kind::Array(item) => DataType::new_list(item.data_type(), true),
            Kind::Struct(fields) => DataType::Struct(fields.iter().map(Field::column).collect()),
        }
    }

    /// The nearest type to that of a column.
    pub fn of(data_type: &DataType) -> Kind {
        match data_type {
            DataType::Boolean => Kind::Boolean,
            DataType::Timestamp(TimeUnit::Millisecond, None) => Kind::Timestamp,
            DataType::Timestamp(_, zone) => {
                Kind::Instant { epoch: Epoch::Milliseconds, zoned: zone.is_some() }
            }
            DataType::Date32 => Kind::Date,
            DataType::Decimal128(precision, scale) => Kind::Decimal(*precision, *scale),
            DataType::LargeBinary | DataType::Decimal256(..) => Kind::Json,
            DataType::Map(entry, _) => match entry.data_type() {
                DataType::Struct(parts) => Kind::Map(Kind::of(parts[1].data_type()).into()),
                _ => Kind::Json,
            },
            DataType::Struct(fields) if fields.find(ORIGINAL).is_some() => Kind::Object(
                fields.iter().filter(|it| it.name() != ORIGINAL).map(|it| Field::of(it)).collect(),
            ),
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

/// Formats the type as in a declaration.
impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Kind::Boolean => f.write_str("BOOLEAN"),
            Kind::Bigint => f.write_str("BIGINT"),
            Kind::Double => f.write_str("DOUBLE"),
            Kind::Text => f.write_str("TEXT"),
            Kind::Timestamp | Kind::Instant { zoned: false, .. } => f.write_str("TIMESTAMP"),
            Kind::Instant { .. } => f.write_str("TIMESTAMPTZ"),
            Kind::Date => f.write_str("DATE"),
            Kind::Decimal(precision, scale) => write!(f, "DECIMAL({precision}, {scale})"),
            Kind::Json | Kind::Verbatim => f.write_str("JSON"),
            Kind::Map(value) => write!(f, "MAP<TEXT, {value}>"),
            Kind::Array(item) => write!(f, "ARRAY<{item}>"),
            Kind::Struct(fields) | Kind::Object(fields) => {
                let fields: Vec<_> = fields.iter().map(|it| format!("{} {}", it.name, it.kind)).collect();
                write!(f, "STRUCT<{}>", fields.join(", "))
            }
        }
    }
}
