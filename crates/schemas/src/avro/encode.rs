//! Converts JSON to Avro's binary encoding. A default value is valid if it can be encoded.
use super::{Avro, Decimal, Field, INVALID_NAMES_MAX, Node};
use crate::binary::put_zigzag;
use crate::json::Json;
use crate::limits::Budget;
use crate::output::Output;
use crate::{Encoded, Error, Result, Rounding, Style, TimeEncoding, decimal, error, exact};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use std::collections::HashMap;
use std::collections::HashSet;

/// The number of string bytes that cost one step.
pub(super) const BYTES_PER_STEP: usize = 16;
const DAY_NANOSECONDS: i64 = 86_400_000_000_000;

pub(super) struct Encoder<'a> {
    pub(super) avro: &'a Avro,
    pub(super) out: Vec<u8>,
    pub(super) budget: Budget,
    /// Whether the value is a default, which has one character per byte instead of Base64.
    pub(super) is_default: bool,
    /// Whether any string is a value of an enum, `bytes` or `fixed`, as in the check of defaults in the Java implementation.
    accepts_any_string: bool,
    /// The first number that was rounded.
    pub(super) rounding: Option<Rounding>,
}

impl Avro {
    pub(super) fn encoder(&self, is_default: bool, budget: Budget) -> Encoder<'_> {
        Encoder { avro: self, out: Vec::new(), budget, is_default, accepts_any_string: false, rounding: None }
    }

    pub(crate) fn encode(&self, json: &Json, budget: Budget) -> Result<Encoded> {
        let mut encoder = self.encoder(false, budget);
        if let Node::Bytes(decimal) = self.nodes[self.root] {
            return encoder
                .bytes(json, decimal)
                .map(Encoded::from)
                .ok_or_else(|| error!("expected bytes, found {}", json.summary()));
        }
        encoder.value(self.root, json, 0)?;
        Ok(Encoded { payload: encoder.out, rounding: encoder.rounding })
    }

    /// A field's default as a decoded value, unless it is null, invalid or very large.
    pub(super) fn default_json(&self, field: &Field) -> Option<String> {
        let (mut encoder, mut json) = (self.encoder(true, Budget::default()), Vec::new());
        encoder.value(field.node, field.default.as_ref()?, 0).ok()?;
        let mut output = Output::new(&mut json, Style::Exact, 64 << 10, Budget::default());
        self.value(field.node, &mut &encoder.out[..], &mut output, 0)?;
        String::from_utf8(json).ok().filter(|it| it != "null")
    }

    /// Checks the names and the defaults. Those that `previous` has too may be invalid, because older parsers accepted them.
    pub(crate) fn validate(&self, previous: Option<&Avro>) -> Result<()> {
        let may_keep = previous.filter(|_| self.invalid_names.len() <= INVALID_NAMES_MAX);
        let is_kept = |name: &String| may_keep.is_some_and(|it| it.invalid_names.contains(name));
        if let Some(name) = self.invalid_names.iter().find(|name| !is_kept(name)) {
            return Err(error!("invalid name {name:?}; use letters, digits and underscores"));
        }
        let kept: HashMap<_, _> = previous
            .iter()
            .flat_map(|it| it.invalid_defaults())
            .map(|(field, default, _)| (field, default))
            .collect();
        let is_kept =
            |field, default: &Json| kept.get(&field).is_some_and(|it| it.text(true) == default.text(true));
        match self.invalid_defaults().find(|(field, default, _)| !is_kept(*field, default)) {
            Some(((record, name), _, error)) => Err(error!("invalid default for {record}.{name}: {error}")),
            None => Ok(()),
        }
    }

    /// The names of the record and the field of each invalid default, the default, and why it is invalid.
    fn invalid_defaults(&self) -> impl Iterator<Item = ((&str, &str), &Json, Error)> {
        let mut encoder = Encoder { accepts_any_string: true, ..self.encoder(true, Budget::default()) };
        let records = self.nodes[self.first_own..].iter().filter_map(|node| match node {
            Node::Record(record, fields) => Some(fields.iter().map(move |field| (record, field))),
            _ => None,
        });
        records.flatten().filter_map(move |(record, field)| {
            let default = field.default.as_ref()?;
            encoder.out.clear();
            let error = encoder.value(field.node, default, 0).err()?;
            Some(((&*record.full, &*field.name), default, error))
        })
    }
}

impl Encoder<'_> {
    pub(super) fn value(&mut self, node: usize, json: &Json, depth: usize) -> Result<()> {
        self.budget.descend(depth)?;
        // Defaults can refer to each other, so each byte that they produce costs a step.
        let bytes = json.as_str().map_or(0, str::len);
        self.budget.spend(if self.is_default { 4 + bytes } else { bytes / BYTES_PER_STEP })?;
        let time = self.annotated_time(node, json);
        let json = time.as_ref().unwrap_or(json);
        match (&self.avro.nodes[node], json) {
            (Node::Union(branches), _) => self.union(branches, json, depth + 1)?,
            (Node::Record(_, fields), Json::Object(_)) => self.record(fields, json, depth + 1)?,
            (Node::Array(item), Json::Array(items)) => {
                self.count(items.len());
                for json in items {
                    self.value(*item, json, depth + 1)?;
                }
                self.out.extend(items.first().map(|_| 0));
            }
            (Node::Map(item), Json::Object(members)) => {
                self.budget.spend(members.iter().map(|it| 1 + it.key.len() / BYTES_PER_STEP).sum())?;
                self.count(members.len());
                for member in json.ordered(false) {
                    self.sized(member.key.as_bytes());
                    self.value(*item, &member.value, depth + 1).map_err(|error| error.at(&member.key))?;
                }
                self.out.extend(members.first().map(|_| 0));
            }
            (node, _) => self.scalar(node, json).ok_or_else(|| mismatch(node, json))?,
        }
        Ok(())
    }

    /// The stored number of a time in text, for an integer that an annotation such as Debezium's marks as a time.
    fn annotated_time(&self, node: usize, json: &Json) -> Option<Json> {
        let is_integer = matches!(
            self.avro.nodes[node],
            Node::Int { is_date: false } | Node::Long { per_millisecond: None, .. }
        );
        let text = json.as_str().filter(|_| is_integer && !self.is_default)?;
        let number = match self.avro.times.get(&node)? {
            TimeEncoding::Days => exact::since_epoch(text, DAY_NANOSECONDS),
            TimeEncoding::SinceEpoch(per_second) => exact::since_epoch(text, 1_000_000_000 / per_second),
            TimeEncoding::SinceMidnight(per_second) => {
                exact::since_epoch(&format!("1970-01-01T{text}Z"), 1_000_000_000 / per_second)
            }
            TimeEncoding::Text => None,
        };
        Some(Json::Number(number?.to_string().into()))
    }

    fn scalar(&mut self, node: &Node, json: &Json) -> Option<()> {
        let float = match json {
            Json::Number(text) => Some(&**text),
            _ => json.as_str().filter(|it| exact::is_name(it) || self.accepts_any_string),
        };
        match (node, json) {
            (Node::Enum { .. } | Node::Bytes(_) | Node::Fixed(..), Json::String(_))
                if self.accepts_any_string => {}
            (Node::Null, Json::Null) => {}
            (Node::Boolean, Json::Bool(value)) => self.out.push((*value).into()),
            (Node::Int { is_date: true }, Json::String(text)) if !self.is_default => {
                put_zigzag(
                    &mut self.out,
                    i32::try_from(exact::since_epoch(text, DAY_NANOSECONDS)?).ok()?.into(),
                );
            }
            (Node::Long { per_millisecond: Some(units), is_local }, Json::String(text))
                if !self.is_default =>
            {
                let has_offset = text.get("2000-01-01".len()..)?.contains(['+', '-']);
                let time =
                    exact::since_epoch(text, 1_000_000 / units).filter(|_| !(*is_local && has_offset))?;
                put_zigzag(&mut self.out, time);
            }
            (Node::Int { .. }, _) => put_zigzag(&mut self.out, json.number::<i32>()?.into()),
            (Node::Long { .. }, _) => put_zigzag(&mut self.out, json.number()?),
            (Node::Float, _) if self.is_default => {
                self.out.extend((float?.parse::<f64>().ok()? as f32).to_le_bytes())
            }
            (Node::Double, _) if self.is_default => {
                self.out.extend(float?.parse::<f64>().ok()?.to_le_bytes())
            }
            (Node::Float, _) => {
                self.out.extend(exact::float::<f32>(float?, &mut self.rounding)?.to_le_bytes())
            }
            (Node::Double, _) => {
                self.out.extend(exact::float::<f64>(float?, &mut self.rounding)?.to_le_bytes())
            }
            (Node::String, Json::String(text)) => self.sized(text.as_bytes()),
            (Node::Enum { symbols, .. }, Json::String(text)) => {
                self.budget.spend(symbols.len() / BYTES_PER_STEP).ok()?;
                self.count(symbols.iter().position(|symbol| **symbol == **text)?);
            }
            (Node::Bytes(decimal), _) => self.sized(&self.bytes(json, *decimal)?),
            (Node::Fixed(_, size, decimal), _) => {
                let bytes = self.bytes(json, *decimal)?;
                let may_pad = self.is_default || decimal.is_some();
                let padding = size.checked_sub(bytes.len()).filter(|it| *it == 0 || may_pad)?;
                self.budget.spend(padding).ok()?;
                let sign = if bytes.first().is_some_and(|first| *first >= 0x80) { 0xff } else { 0 };
                self.out.extend(std::iter::repeat_n(sign, padding).chain(bytes));
            }
            _ => return None,
        }
        Some(())
    }

    fn bytes(&self, json: &Json, decimal: Option<Decimal>) -> Option<Vec<u8>> {
        match (json, decimal) {
            _ if self.is_default => json.as_str()?.chars().map(|it| u8::try_from(it).ok()).collect(),
            (Json::Number(text) | Json::String(text), Some(Decimal { precision, scale })) => {
                decimal::Decimal::parse(text)?.unscaled(precision.into(), scale.into())
            }
            _ => BASE64_STANDARD.decode(json.as_str()?).ok(),
        }
    }

    fn record(&mut self, fields: &[Field], json: &Json, depth: usize) -> Result<()> {
        let is_default = self.is_default;
        // This check comes first, so that a union rejects the wrong records without descending into them.
        self.budget.spend(fields.len() / BYTES_PER_STEP)?;
        if !is_default
            && fields.iter().filter(|it| json.get(&it.name).is_some()).count() < json.members().len()
        {
            let names: HashSet<_> = fields.iter().map(|it| it.name.as_str()).collect();
            let unknown = json.members().iter().find(|it| !names.contains(&*it.key));
            return Err(error!("the schema has no such field").at(unknown.map_or("", |it| &it.key)));
        }
        for field in fields {
            let given = json.get(&field.name);
            self.is_default |= given.is_none();
            let encoded = match given.or(field.default.as_ref()) {
                Some(value) => self.value(field.node, value, depth),
                None => {
                    self.value(field.node, &Json::Null, depth).map_err(|_| error!("the field is missing"))
                }
            };
            self.is_default = is_default;
            encoded.map_err(|error| error.at(&field.name))?;
        }
        Ok(())
    }

    pub(super) fn count(&mut self, count: usize) {
        put_zigzag(&mut self.out, count as i64);
    }

    fn sized(&mut self, bytes: &[u8]) {
        self.count(bytes.len());
        self.out.extend_from_slice(bytes);
    }
}

fn mismatch(node: &Node, json: &Json) -> Error {
    let expected = match node {
        Node::Bytes(Some(it)) | Node::Fixed(_, _, Some(it)) => {
            format!("decimal({}, {})", it.precision, it.scale)
        }
        Node::Fixed(_, size, None) => format!("{size} bytes"),
        Node::Enum { name, .. } => format!("a symbol of {}", name.full),
        Node::Int { is_date: true } => "int or a date".to_owned(),
        Node::Long { per_millisecond: Some(units), is_local } => format!(
            "long or an RFC 3339 time with at most {} fractional digits{}",
            3 + units.ilog10(),
            if *is_local { " and no offset" } else { "" }
        ),
        _ => node.label().to_owned(),
    };
    let overflow = match (node, json) {
        (Node::Float, Json::Number(text)) => exact::overflow::<f32>(text),
        (Node::Double, Json::Number(text)) => exact::overflow::<f64>(text),
        _ => String::new(),
    };
    error!("expected {expected}, found {}{overflow}", json.summary())
}
