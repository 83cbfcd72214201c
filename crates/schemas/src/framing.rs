//! How a record names its schema: by a prefix of its key or value, or by a header.
use std::borrow::Cow;
use std::fmt;

/// The key or the value of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Part {
    Key,
    Value,
}

impl Part {
    /// `key` or `value`.
    pub fn name(self) -> &'static str {
        match self {
            Part::Key => "key",
            Part::Value => "value",
        }
    }

    /// The record header that can hold the schema ID instead of the prefix.
    pub fn header(self) -> &'static str {
        match self {
            Part::Key => "__key_schema_id",
            Part::Value => "__value_schema_id",
        }
    }

    /// The subject of this part under the default naming strategy.
    pub fn subject(self, topic: &str) -> String {
        format!("{topic}-{}", self.name())
    }
}

/// The hash that identifies a schema in every context and registry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Guid(pub [u8; 16]);

impl Guid {
    /// Parses the UUID notation.
    pub fn parse(text: &str) -> Option<Guid> {
        let digits = text.replace('-', "");
        let number = u128::from_str_radix(&digits, 16).ok().filter(|_| digits.len() == 32)?;
        Some(Guid(number.to_be_bytes()))
    }
}

impl fmt::Display for Guid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hex = format!("{:032x}", u128::from_be_bytes(self.0));
        write!(f, "{}-{}-{}-{}-{}", &hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..])
    }
}

/// The identifier of a schema in a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SchemaId {
    /// The numeric ID, after the magic byte 0.
    Id(i32),
    /// The GUID, after the magic byte 1.
    Guid(Guid),
}

impl SchemaId {
    /// Splits a framed key or value into its identifier and the payload for [`crate::Schema::decode`]. `header` is the value of
    /// the record's last [`Part::header`]. Returns `None` if the data is not framed.
    pub fn unframe<'a>(data: &'a [u8], header: Option<&[u8]>) -> Option<(SchemaId, Cow<'a, [u8]>)> {
        let Some(header) = header else {
            return SchemaId::split(data).map(|(id, payload)| (id, payload.into()));
        };
        let (id, indexes) = SchemaId::split(header)?;
        Some((id, if indexes.is_empty() { data.into() } else { [indexes, data].concat().into() }))
    }

    /// The identifier at the start of `bytes`, and the remainder.
    pub fn split(bytes: &[u8]) -> Option<(SchemaId, &[u8])> {
        match bytes.split_first()? {
            (0, rest) => {
                rest.split_first_chunk().map(|(id, rest)| (SchemaId::Id(i32::from_be_bytes(*id)), rest))
            }
            (1, rest) => rest.split_first_chunk().map(|(guid, rest)| (SchemaId::Guid(Guid(*guid)), rest)),
            _ => None,
        }
    }

    /// Prefixes a payload with this identifier.
    pub fn frame(self, payload: &[u8]) -> Vec<u8> {
        match self {
            SchemaId::Id(id) => [&[0][..], &id.to_be_bytes(), payload].concat(),
            SchemaId::Guid(guid) => [&[1][..], &guid.0, payload].concat(),
        }
    }
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SchemaId::Id(id) => id.fmt(f),
            SchemaId::Guid(guid) => guid.fmt(f),
        }
    }
}
