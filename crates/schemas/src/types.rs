//! A format-neutral description of the JSON that [`crate::Style::Columns`] produces. Every value may also be null or absent.

/// The nesting beyond which a type is described as [`Type::Any`].
const DEPTH_MAX: usize = 32;
/// The number of types beyond which the remaining ones are described as [`Type::Any`].
const TYPES_MAX: usize = 10_000;

/// The type of a decoded value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Type {
    /// `true` or `false`.
    Boolean,
    /// A signed integer of at most 64 bits.
    Integer,
    /// A floating-point number, or one of the strings `NaN`, `inf` and `-inf`.
    Double,
    /// An exact number. An unsigned 64-bit integer has precision 20 and scale 0.
    Decimal {
        /// The number of digits.
        precision: u32,
        /// The number of digits after the decimal point.
        scale: u32,
    },
    /// Milliseconds since the epoch, or in JSON Schema an RFC 3339 string.
    Timestamp,
    /// Days since the epoch.
    Date,
    /// A time that is decoded as it is stored, because only an annotation says what it means.
    Encoded(TimeEncoding),
    /// A string or an enum symbol.
    String,
    /// A string of hexadecimal digits.
    Bytes,
    /// An array with items of this type.
    Array(Box<Type>),
    /// An object with arbitrary keys and values of this type.
    Map(Box<Type>),
    /// An object with these fields.
    Record(Vec<Field>),
    /// Any JSON: a union of several types, a recursive type or an unconstrained value.
    Any,
}

/// The representation of a [`Type::Encoded`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeEncoding {
    /// A date, in days since the epoch.
    Days,
    /// A timestamp without a time zone, with this many units per second.
    SinceEpoch(i64),
    /// A time of day, with this many units per second.
    SinceMidnight(i64),
    /// A timestamp with an offset, as ISO 8601 text.
    Text,
}

impl TimeEncoding {
    /// The encoding of a semantic type of Kafka Connect or Debezium, or of Avro's logical types for a time of day.
    pub(crate) fn named(name: &str) -> Option<TimeEncoding> {
        let packages = ["io.debezium.time.", "org.apache.kafka.connect.data."];
        let class = packages.into_iter().find_map(|package| name.strip_prefix(package));
        Some(match (class, name) {
            (Some("Date"), _) => TimeEncoding::Days,
            (Some("Timestamp"), _) => TimeEncoding::SinceEpoch(1_000),
            (Some("MicroTimestamp"), _) => TimeEncoding::SinceEpoch(1_000_000),
            (Some("NanoTimestamp"), _) => TimeEncoding::SinceEpoch(1_000_000_000),
            (Some("ZonedTimestamp" | "IsoTimestamp"), _) => TimeEncoding::Text,
            (Some("Time"), _) | (_, "time-millis") => TimeEncoding::SinceMidnight(1_000),
            (Some("MicroTime"), _) | (_, "time-micros") => TimeEncoding::SinceMidnight(1_000_000),
            (Some("NanoTime"), _) => TimeEncoding::SinceMidnight(1_000_000_000),
            _ => return None,
        })
    }
}

/// A field of a [`Type::Record`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Field {
    /// The key in the JSON object.
    pub name: String,
    /// The type of its value.
    pub kind: Type,
    /// The value, in [`crate::Style::Exact`], for records whose schema lacks the field. Only Avro has one.
    pub default: Option<String>,
    /// The names that the field has in other versions of the schema. Only Avro has them.
    pub aliases: Vec<String>,
}

/// Bounds the expansion of named types, identified by `K`, into a tree.
pub(crate) struct Expansion<K> {
    ancestors: Vec<K>,
    count: usize,
}

impl<K: PartialEq> Expansion<K> {
    pub(crate) fn new() -> Self {
        Expansion { ancestors: Vec::new(), count: 0 }
    }

    pub(crate) fn expand(&mut self, key: K, describe: impl FnOnce(&mut Self) -> Type) -> Type {
        self.count += 1;
        if self.count > TYPES_MAX || self.ancestors.len() > DEPTH_MAX || self.ancestors.contains(&key) {
            return Type::Any;
        }
        self.ancestors.push(key);
        let described = describe(self);
        self.ancestors.pop();
        described
    }
}
