//! Converts JSON to Avro's binary encoding. A default value is valid if it can be encoded.
use super::{Avro, Decimal, Field, Node};
use crate::binary::put_zigzag;
use crate::json::Json;
use crate::limits::Budget;
use crate::output::Output;
use crate::{Result, Style, decimal, error};
use base64::prelude::{BASE64_STANDARD, Engine as _};

/// The number of string bytes that cost one step.
const BYTES_PER_STEP: usize = 16;

struct Encoder<'a> {
    nodes: &'a [Node],
    out: Vec<u8>,
    budget: Budget,
    /// Whether the value is a default, which has one character per byte instead of Base64.
    is_default: bool,
}

impl Avro {
    fn encoder(&self, is_default: bool) -> Encoder<'_> {
        Encoder { nodes: &self.nodes, out: Vec::new(), budget: Budget::default(), is_default }
    }

    pub(crate) fn encode(&self, json: &Json) -> Result<Vec<u8>> {
        let mut encoder = self.encoder(false);
        if let Node::Bytes(decimal) = self.nodes[self.root] {
            return encoder
                .bytes(json, decimal)
                .ok_or_else(|| error!("expected bytes, found {}", json.summary()));
        }
        encoder.value(self.root, json, 0)?;
        Ok(encoder.out)
    }

    /// A field's default as a decoded value, unless it is null, invalid or very large.
    pub(super) fn default_json(&self, field: &Field) -> Option<String> {
        let (mut encoder, mut json) = (self.encoder(true), Vec::new());
        encoder.value(field.node, field.default.as_ref()?, 0).ok()?;
        let mut output = Output { json: &mut json, style: Style::Exact, bytes_max: 64 << 10 };
        self.value(field.node, &mut &encoder.out[..], &mut output, 0)?;
        String::from_utf8(json).ok().filter(|it| it != "null")
    }

    pub(crate) fn validate(&self) -> Result<()> {
        self.invalid_name.clone().map_or(Ok(()), Err)?;
        let mut encoder = self.encoder(true);
        for node in &self.nodes[self.first_own..] {
            let Node::Record(record, fields) = node else { continue };
            for Field { name, node, default, .. } in fields {
                let encoded = default.as_ref().map_or(Ok(()), |default| encoder.value(*node, default, 0));
                encoded.map_err(|error| error!("invalid default for {}.{name}: {error}", record.full))?;
                encoder.out.clear();
            }
        }
        Ok(())
    }
}

impl Encoder<'_> {
    fn value(&mut self, node: usize, json: &Json, depth: usize) -> Result<()> {
        self.budget.descend(depth)?;
        self.budget.spend(json.as_str().map_or(0, str::len) / BYTES_PER_STEP)?;
        match (&self.nodes[node], json) {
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
            (node, _) => self
                .scalar(node, json)
                .ok_or_else(|| error!("expected {}, found {}", expected(node), json.summary()))?,
        }
        Ok(())
    }

    fn scalar(&mut self, node: &Node, json: &Json) -> Option<()> {
        let double = || {
            json.number::<f64>().or_else(|| json.as_str()?.parse().ok().filter(|it: &f64| !it.is_finite()))
        };
        match (node, json) {
            (Node::Null, Json::Null) => {}
            (Node::Boolean, Json::Bool(value)) => self.out.push((*value).into()),
            (Node::Int { .. }, _) => put_zigzag(&mut self.out, json.number::<i32>()?.into()),
            (Node::Long { .. }, _) => put_zigzag(&mut self.out, json.number()?),
            (Node::Float, _) => self.out.extend((double()? as f32).to_le_bytes()),
            (Node::Double, _) => self.out.extend(double()?.to_le_bytes()),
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

    /// Takes the first branch that fits. Otherwise `{"TYPE": value}` selects a branch, as in Avro's JSON encoding.
    fn union(&mut self, branches: &[usize], json: &Json, depth: usize) -> Result<()> {
        let (nodes, start) = (self.nodes, self.out.len());
        let is_wrapped = !self.is_default && json.members().len() == 1;
        let plain = (0..branches.len()).map(|index| (index, json));
        let wrapped = (0..branches.len())
            .filter(|_| is_wrapped)
            .filter_map(|index| Some((index, json.get(nodes[branches[index]].label())?)));
        let mut failure = None;
        for (index, json) in plain.chain(wrapped) {
            self.count(index);
            let Err(error) = self.value(branches[index], json, depth) else { return Ok(()) };
            self.budget.spend(1 + error.0.len() / BYTES_PER_STEP)?;
            self.out.truncate(start);
            if !matches!(nodes[branches[index]], Node::Null) {
                failure = Some(error);
            }
        }
        Err(failure.unwrap_or_else(|| error!("no branch of the union accepts {}", json.summary())))
    }

    fn record(&mut self, fields: &[Field], json: &Json, depth: usize) -> Result<()> {
        let (is_default, mut used) = (self.is_default, 0);
        for field in fields {
            let given = json.get(&field.name);
            used += usize::from(given.is_some());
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
        if !is_default
            && used < json.members().len()
            && let Some(unknown) =
                json.members().iter().find(|it| fields.iter().all(|field| *field.name != *it.key))
        {
            return Err(error!("the schema has no such field").at(&unknown.key));
        }
        Ok(())
    }

    fn count(&mut self, count: usize) {
        put_zigzag(&mut self.out, count as i64);
    }

    fn sized(&mut self, bytes: &[u8]) {
        self.count(bytes.len());
        self.out.extend_from_slice(bytes);
    }
}

fn expected(node: &Node) -> String {
    match node {
        Node::Bytes(Some(it)) | Node::Fixed(_, _, Some(it)) => {
            format!("decimal({}, {})", it.precision, it.scale)
        }
        Node::Fixed(_, size, None) => format!("{size} bytes"),
        Node::Enum { name, .. } => format!("a symbol of {}", name.full),
        _ => node.label().to_owned(),
    }
}
