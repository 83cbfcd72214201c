//! A parsed schema of any format.
use crate::avro::Avro;
use crate::json::Json;
use crate::json_schema::JsonSchema;
use crate::limits::{Budget, REFERENCES_MAX, SCHEMA_BYTES_MAX, TOTAL_BYTES_MAX};
use crate::output::Output;
use crate::protobuf::Protobuf;
use crate::{Dependency, Format, Incompatibility, Result, Rounding, Style, Type, ensure, error};
use std::any::Any;

/// A parsed schema with its dependencies.
#[derive(Debug)]
pub struct Schema {
    parsed: Parsed,
    source_bytes: usize,
    /// See [`Schema::hold`].
    reservation: Option<Box<dyn Any + Send + Sync>>,
}

#[derive(Debug)]
enum Parsed {
    Avro(Avro),
    Protobuf(Box<Protobuf>),
    Json(JsonSchema),
}

/// An encoded value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Encoded {
    /// The payload for [`crate::SchemaId::frame`].
    pub payload: Vec<u8>,
    /// The first floating-point number that was rounded.
    pub rounding: Option<Rounding>,
}

impl From<Vec<u8>> for Encoded {
    fn from(payload: Vec<u8>) -> Encoded {
        Encoded { payload, rounding: None }
    }
}

impl Schema {
    /// Parses a schema. It accepts faults that do not affect decoding, because other registries have stored such schemas.
    pub fn parse(format: Format, text: &str, dependencies: &[Dependency]) -> Result<Schema> {
        ensure!(text.len() <= SCHEMA_BYTES_MAX, "the schema exceeds {SCHEMA_BYTES_MAX} bytes");
        ensure!(!text.trim().is_empty(), "the schema is empty");
        let total = text.len() + dependencies.iter().map(|it| it.text.len()).sum::<usize>();
        ensure!(
            total <= TOTAL_BYTES_MAX && dependencies.len() <= REFERENCES_MAX,
            "the references exceed {TOTAL_BYTES_MAX} bytes or {REFERENCES_MAX} schemas"
        );
        let parsed = match format {
            Format::Avro => Parsed::Avro(Avro::parse(text, dependencies)?),
            Format::Protobuf => Parsed::Protobuf(Protobuf::parse(text, dependencies)?.into()),
            Format::Json => Parsed::Json(JsonSchema::parse(text, dependencies)?),
        };
        Ok(Schema { parsed, source_bytes: total, reservation: None })
    }

    /// Keeps the caller's reservation of memory until the schema is dropped. See [`crate::MemoryEstimate`].
    pub fn hold(&mut self, reservation: Box<dyn Any + Send + Sync>) {
        self.reservation = Some(reservation);
    }

    /// The size of the texts that were parsed, for callers that bound a cache.
    pub fn source_bytes(&self) -> usize {
        self.source_bytes
    }

    pub fn format(&self) -> Format {
        match self.parsed {
            Parsed::Avro(_) => Format::Avro,
            Parsed::Protobuf(_) => Format::Protobuf,
            Parsed::Json(_) => Format::Json,
        }
    }

    /// Applies the stricter checks for a new schema. It may keep what is irregular in `previous`, the latest version of the
    /// subject: an invalid Avro name or default, or a `$ref` that resolves only in the lenient way of earlier releases.
    ///
    /// # Errors
    /// A name, default value or keyword is invalid, or a `$ref` does not resolve.
    pub fn validate(&self, previous: Option<&Schema>) -> Result<()> {
        match &self.parsed {
            Parsed::Avro(schema) => schema.validate(match previous {
                Some(Schema { parsed: Parsed::Avro(previous), .. }) => Some(previous),
                _ => None,
            }),
            Parsed::Protobuf(_) => Ok(()),
            Parsed::Json(schema) => schema.validate(match previous {
                Some(Schema { parsed: Parsed::Json(previous), .. }) => Some(previous),
                _ => None,
            }),
        }
    }

    /// The text that a registry stores.
    pub fn text(&self, normalize: bool) -> String {
        match &self.parsed {
            Parsed::Avro(schema) => schema.text(normalize),
            Parsed::Protobuf(schema) => schema.text(normalize),
            Parsed::Json(schema) => schema.root().json.text(normalize),
        }
    }

    /// A text that is the same for all spellings of a schema. It is only for comparisons: unlike the normalized text, it does
    /// not depend on how Protobuf options are written, and it may change between releases.
    pub fn canonical_text(&self) -> String {
        match &self.parsed {
            Parsed::Protobuf(schema) => schema.canonical_text(),
            _ => self.text(true),
        }
    }

    /// The `FileDescriptorProto` of a Protobuf schema in Base64.
    pub fn serialized(&self) -> Option<String> {
        match &self.parsed {
            Parsed::Protobuf(schema) => Some(schema.serialized()),
            _ => None,
        }
    }

    /// The reasons why this schema cannot read data that was written with `writer`.
    pub fn incompatibilities(&self, writer: &Schema) -> Vec<Incompatibility> {
        let bytes = self.source_bytes + writer.source_bytes;
        match (&self.parsed, &writer.parsed) {
            (Parsed::Avro(reader), Parsed::Avro(writer)) => reader.incompatibilities(writer),
            (Parsed::Protobuf(reader), Parsed::Protobuf(writer)) => reader.incompatibilities(writer),
            (Parsed::Json(reader), Parsed::Json(writer)) => {
                Vec::from_iter(reader.incompatibility(writer, bytes))
            }
            _ => vec![Incompatibility::new("SCHEMA_TYPE_CHANGED", "", "the schemas have different types")],
        }
    }

    /// The fully qualified names of the records that it can encode, as the record name strategies use them.
    pub fn record_names(&self) -> Vec<String> {
        match &self.parsed {
            Parsed::Avro(schema) => vec![schema.root_name().to_owned()],
            Parsed::Protobuf(schema) => schema.messages().map(|it| it.full_name().to_owned()).collect(),
            Parsed::Json(schema) => Vec::from_iter(schema.root().json["title"].as_str().map(str::to_owned)),
        }
    }

    /// The type of decoded values. A sample `payload` selects the Protobuf message; the default is the first in the file.
    pub fn describe(&self, payload: Option<&[u8]>) -> Type {
        match &self.parsed {
            Parsed::Avro(schema) => schema.describe(),
            Parsed::Protobuf(schema) => schema.describe(payload.unwrap_or(&[0])),
            Parsed::Json(schema) => schema.describe(),
        }
    }

    /// Replaces the content of `json` with a payload from [`crate::SchemaId::unframe`], as one line of JSON.
    ///
    /// # Errors
    /// The payload does not match the schema, or its JSON would exceed `bytes_max`.
    pub fn decode(&self, payload: &[u8], style: Style, bytes_max: usize, json: &mut Vec<u8>) -> Result<()> {
        self.decode_into(payload, &mut Output::new(json, style, bytes_max, Budget::for_value(payload.len())))
    }

    /// Decodes in [`Style::Lossless`], but without the names of union branches unless `names_branches` is set. Returns whether
    /// the JSON has such a name.
    ///
    /// # Errors
    /// Those of [`Schema::decode`].
    pub fn display(
        &self,
        payload: &[u8],
        names_branches: bool,
        bytes_max: usize,
        json: &mut Vec<u8>,
    ) -> Result<bool> {
        let budget = Budget::for_value(payload.len());
        let mut output = Output { names_branches, ..Output::new(json, Style::Lossless, bytes_max, budget) };
        self.decode_into(payload, &mut output).map(|()| output.has_named_branch)
    }

    fn decode_into(&self, payload: &[u8], output: &mut Output) -> Result<()> {
        let decoded = match &self.parsed {
            Parsed::Avro(schema) => schema.decode(payload, output),
            Parsed::Protobuf(schema) => schema.decode(payload, output),
            Parsed::Json(_) => output.document(payload),
        };
        ensure!(
            output.json.len() <= output.bytes_max,
            "the decoded value exceeds {} bytes",
            output.bytes_max
        );
        decoded.ok_or_else(|| error!("the data does not match its schema"))
    }

    /// Encodes JSON in [`Style::Lossless`]. `message` names the Protobuf message; the default is the first in the file.
    ///
    /// # Errors
    /// The JSON does not match the schema, is ambiguous, or has a value that its type cannot hold. Only floating-point
    /// numbers are rounded.
    pub fn encode(&self, json: &str, message: Option<&str>) -> Result<Encoded> {
        let (value, budget) = (Json::parse_value(json)?, Budget::for_value(json.len()));
        match &self.parsed {
            Parsed::Protobuf(schema) => schema.encode(&value, message),
            _ if message.is_some() => Err(error!("only a Protobuf schema has messages")),
            Parsed::Avro(schema) => schema.encode(&value, budget),
            Parsed::Json(schema) => {
                schema.accepts(&value, budget).map(|()| value.text(false).into_bytes().into())
            }
        }
    }
}
