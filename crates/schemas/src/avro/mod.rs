//! Avro schemas (specification 1.12). Types are stored in one table and refer to each other by index, so recursive types need
//! no special handling.
mod compatibility;
mod decode;
mod encode;
mod parse;
mod print;
mod union;

use crate::json::Json;
use crate::limits::NAME_BYTES_MAX;
use crate::types::Expansion;
use crate::{TimeEncoding, Type};
use std::collections::{BTreeMap, HashSet};

#[derive(Debug)]
pub(crate) struct Avro {
    nodes: Vec<Node>,
    root: usize,
    /// The types that an annotation marks as times, by index.
    times: BTreeMap<usize, TimeEncoding>,
    /// The index of the first type that is not from a dependency.
    first_own: usize,
    source: Json,
    /// The names that `source` uses before it defines them.
    used_early: HashSet<String>,
    /// The invalid names, which only matter for a new schema. At most one more than [`INVALID_NAMES_MAX`] is recorded.
    invalid_names: Vec<String>,
}

/// The number of different invalid names that a new version may keep.
const INVALID_NAMES_MAX: usize = 100;

#[derive(Debug)]
enum Node {
    Null,
    Boolean,
    Int {
        is_date: bool,
    },
    /// A timestamp has the number of its units per millisecond.
    Long {
        per_millisecond: Option<i64>,
        /// Whether it is a timestamp without a time zone.
        is_local: bool,
    },
    Float,
    Double,
    String,
    Bytes(Option<Decimal>),
    Fixed(Box<Name>, usize, Option<Decimal>),
    Enum {
        name: Box<Name>,
        symbols: Vec<String>,
        has_default: bool,
    },
    Array(usize),
    Map(usize),
    Union(Vec<usize>),
    Record(Box<Name>, Vec<Field>),
}

#[derive(Clone, Copy, Debug)]
struct Decimal {
    precision: u16,
    scale: u16,
}

#[derive(Debug)]
struct Name {
    full: String,
    aliases: Vec<String>,
}

#[derive(Debug)]
struct Field {
    name: String,
    aliases: Vec<String>,
    node: usize,
    default: Option<Json>,
}

/// Splits a name into its namespace, which defaults to `space`, and the rest.
fn split_name<'a>(name: &'a str, space: &'a str) -> (&'a str, &'a str) {
    name.rsplit_once('.').unwrap_or((space, name))
}

/// The namespace and the name that a named type declares within the namespace `space`.
fn declared_name<'a>(json: &'a Json, space: &'a str) -> (&'a str, &'a str) {
    split_name(json["name"].as_str().unwrap_or_default(), json["namespace"].as_str().unwrap_or(space))
}

fn full_name((space, name): (&str, &str)) -> String {
    if space.is_empty() { name.to_owned() } else { format!("{space}.{name}") }
}

/// Visits the definitions of named types in the order of the text, each with its full name and the enclosing namespace. `visit`
/// returns whether to visit those within it.
fn visit_definitions<'a>(
    json: &'a Json,
    outer: &'a str,
    visit: &mut dyn FnMut(String, &'a Json, &'a str) -> bool,
) {
    match json["type"].as_str() {
        Some("array") => visit_definitions(&json["items"], outer, visit),
        Some("map") => visit_definitions(&json["values"], outer, visit),
        Some(kind @ ("record" | "error" | "enum" | "fixed")) => {
            let (space, name) = declared_name(json, outer);
            if space.len() + name.len() <= NAME_BYTES_MAX
                && visit(full_name((space, name)), json, outer)
                && matches!(kind, "record" | "error")
            {
                json["fields"].items().iter().for_each(|it| visit_definitions(&it["type"], space, visit));
            }
        }
        _ => json.items().iter().for_each(|it| visit_definitions(it, outer, visit)),
    }
}

impl Node {
    fn name(&self) -> Option<&Name> {
        match self {
            Node::Fixed(name, ..) | Node::Enum { name, .. } | Node::Record(name, _) => Some(name),
            _ => None,
        }
    }

    /// The name that identifies the type within a union.
    fn label(&self) -> &str {
        match self {
            Node::Null => "null",
            Node::Boolean => "boolean",
            Node::Int { .. } => "int",
            Node::Long { .. } => "long",
            Node::Float => "float",
            Node::Double => "double",
            Node::String => "string",
            Node::Bytes(_) => "bytes",
            Node::Array(_) => "array",
            Node::Map(_) => "map",
            Node::Union(_) => "union",
            Node::Fixed(name, ..) | Node::Enum { name, .. } | Node::Record(name, _) => &name.full,
        }
    }
}

impl Avro {
    pub(crate) fn root_name(&self) -> &str {
        self.nodes[self.root].label()
    }

    pub(crate) fn describe(&self) -> Type {
        self.describe_node(self.root, &mut Expansion::new())
    }

    fn describe_node(&self, node: usize, expansion: &mut Expansion<usize>) -> Type {
        expansion.expand(node, |expansion| {
            let mut inner = |node: &usize| self.describe_node(*node, expansion);
            match &self.nodes[node] {
                Node::Null => Type::Any,
                Node::Boolean => Type::Boolean,
                Node::Int { is_date: true } => Type::Date,
                Node::Long { per_millisecond: Some(_), .. } => Type::Timestamp,
                _ if self.times.contains_key(&node) => Type::Encoded(self.times[&node]),
                Node::Int { .. } | Node::Long { .. } => Type::Integer,
                Node::Float | Node::Double => Type::Double,
                Node::String | Node::Enum { .. } => Type::String,
                Node::Bytes(Some(it)) | Node::Fixed(_, _, Some(it)) => {
                    Type::Decimal { precision: it.precision.into(), scale: it.scale.into() }
                }
                Node::Bytes(None) | Node::Fixed(..) => Type::Bytes,
                Node::Array(item) => Type::Array(inner(item).into()),
                Node::Map(value) => Type::Map(inner(value).into()),
                Node::Record(_, fields) => Type::Record(
                    fields
                        .iter()
                        .map(|it| crate::Field {
                            name: it.name.clone(),
                            kind: inner(&it.node),
                            default: self.default_json(it),
                            aliases: it.aliases.clone(),
                        })
                        .collect(),
                ),
                Node::Union(branches) => {
                    let mut values = branches.iter().filter(|it| !matches!(self.nodes[**it], Node::Null));
                    values.next().filter(|_| values.next().is_none()).map_or(Type::Any, inner)
                }
            }
        })
    }
}
