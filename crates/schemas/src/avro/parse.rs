//! Builds the type table of an Avro schema. The recursion is bounded by the nesting limit of JSON.
use super::{
    Avro, Decimal, Field, INVALID_NAMES_MAX, Name, Node, declared_name, full_name, split_name,
    visit_definitions,
};
use crate::decimal::DIGITS_MAX;
use crate::json::Json;
use crate::limits::NAME_BYTES_MAX;
use crate::{Dependency, Result, TimeEncoding, ensure, error};
use std::collections::{BTreeMap, HashMap, HashSet};

#[derive(Default)]
struct Parser {
    nodes: Vec<Node>,
    named: HashMap<String, usize>,
    times: BTreeMap<usize, TimeEncoding>,
    /// The index of the first type of the current document. Documents may repeat each other's types.
    first_own: usize,
    invalid_names: Vec<String>,
    /// The types that the current document defines further on, each with its index once it is used.
    upcoming: HashMap<String, Option<usize>>,
    /// Those that it has used before their definitions.
    used_early: HashSet<String>,
    /// Its definitions that repeat an earlier one.
    repeated: HashSet<*const Json>,
}

impl Avro {
    pub(crate) fn parse(text: &str, dependencies: &[Dependency]) -> Result<Avro> {
        let mut parser = Parser::default();
        for Dependency { name, text } in dependencies {
            Json::parse_with_comments(text)
                .and_then(|json| parser.add_document(&json))
                .map_err(|error| error.at(name))?;
            (parser.first_own, parser.invalid_names) = (parser.nodes.len(), Vec::new());
        }
        let source = Json::parse_with_comments(text)?;
        let root = parser.add_document(&source)?;
        let Parser { nodes, times, first_own, invalid_names, used_early, .. } = parser;
        Ok(Avro { nodes, root, times, first_own, source, used_early, invalid_names })
    }
}

impl Parser {
    /// As in the Java implementation, a type may be used before its definition, and an identical definition may be repeated.
    fn add_document(&mut self, json: &Json) -> Result<usize> {
        let mut definitions = HashMap::new();
        visit_definitions(json, "", &mut |name, json, _| {
            let first = *definitions.entry(name).or_insert(json);
            let is_repeated = !std::ptr::eq(first, json) && first == json;
            self.repeated.extend(is_repeated.then_some(std::ptr::from_ref(json)));
            !is_repeated
        });
        self.upcoming = definitions.into_keys().map(|name| (name, None)).collect();
        self.used_early.clear();
        let root = self.add(json, "");
        self.repeated.clear();
        root
    }

    fn find(&mut self, name: &str, space: &str) -> Result<usize> {
        let full = full_name(split_name(name, space));
        if let Some(index) = self.named.get(&full).or(self.named.get(name)) {
            return Ok(*index);
        }
        let index = self.upcoming.get_mut(&full).ok_or_else(|| error!("undefined type {name:.200}"))?;
        Ok(*index.get_or_insert_with(|| {
            self.used_early.insert(full.clone());
            // The definition replaces this node.
            self.nodes.push(Node::Record(Box::new(Name { full, aliases: Vec::new() }), Vec::new()));
            self.nodes.len() - 1
        }))
    }

    fn add(&mut self, json: &Json, space: &str) -> Result<usize> {
        let node = match (json, json.as_str().or(json["type"].as_str())) {
            (Json::Array(branches), _) => self.union(branches, space)?,
            (Json::Object(_), Some("array")) => Node::Array(self.add(required(json, "items")?, space)?),
            (Json::Object(_), Some("map")) => Node::Map(self.add(required(json, "values")?, space)?),
            (Json::Object(_), Some(kind @ ("record" | "error" | "enum" | "fixed"))) => {
                return self.define(kind, json, space);
            }
            (_, Some(name)) => match primitive(name, json) {
                Some(node) => node,
                None => return self.find(name, space),
            },
            (_, None) => {
                return Err(error!(
                    "expected a type name, found {}",
                    json.get("type").unwrap_or(json).summary()
                ));
            }
        };
        let time = ["connect.name", "logicalType"]
            .into_iter()
            .find_map(|key| TimeEncoding::named(json[key].as_str()?));
        self.times.extend(time.map(|it| (self.nodes.len(), it)));
        self.nodes.push(node);
        Ok(self.nodes.len() - 1)
    }

    fn union(&mut self, branches: &[Json], space: &str) -> Result<Node> {
        let branches = branches.iter().map(|it| self.add(it, space)).collect::<Result<Vec<_>>>()?;
        let nodes = branches.iter().map(|it| &self.nodes[*it]);
        ensure!(!nodes.clone().any(|it| matches!(it, Node::Union(_))), "a union cannot contain a union");
        unique("union branch", nodes.map(Node::label))?;
        Ok(Node::Union(branches))
    }

    fn define(&mut self, kind: &str, json: &Json, space: &str) -> Result<usize> {
        let (space, short) = declared_name(json, space);
        let full = full_name((space, short));
        if self.repeated.contains(&std::ptr::from_ref(json)) {
            return self.find(&full, "");
        }
        ensure!(!short.is_empty(), "a type `{kind}` requires `name`");
        ensure!(full.len() <= NAME_BYTES_MAX, "a name exceeds {NAME_BYTES_MAX} bytes");
        ensure!(primitive(&full, &Json::Null).is_none(), "the primitive type {full} cannot be redefined");
        full.split('.').try_for_each(|part| self.check_name(part))?;
        let index = self.upcoming.remove(&full).flatten().unwrap_or_else(|| {
            self.nodes.push(Node::Null);
            self.nodes.len() - 1
        });
        let previous = self.named.insert(full.clone(), index);
        ensure!(previous.is_none_or(|it| it < self.first_own), "the type {full} is defined twice");
        let name = Box::new(Name { full, aliases: aliases(json)? });
        self.nodes[index] = match kind {
            "enum" => self.enumeration(name, json).map_err(|error| error.at(short))?,
            "fixed" => {
                let size = json["size"].number::<u32>().ok_or_else(|| error!("{short}: invalid `size`"))?;
                Node::Fixed(name, size as usize, decimal(json))
            }
            _ => {
                self.nodes[index] = Node::Record(name, Vec::new());
                let parsed = self.fields(json, space).map_err(|error| error.at(short))?;
                if let Node::Record(_, fields) = &mut self.nodes[index] {
                    *fields = parsed;
                }
                return Ok(index);
            }
        };
        Ok(index)
    }

    fn enumeration(&mut self, name: Box<Name>, json: &Json) -> Result<Node> {
        let symbols = names(required(json, "symbols")?)?;
        symbols.iter().try_for_each(|symbol| self.check_name(symbol))?;
        unique("symbol", symbols.iter().map(String::as_str))?;
        let default = json["default"].as_str();
        ensure!(
            default.is_none_or(|it| symbols.iter().any(|symbol| symbol == it)),
            "the default is not a symbol"
        );
        Ok(Node::Enum { name, symbols, has_default: default.is_some() })
    }

    fn fields(&mut self, record: &Json, space: &str) -> Result<Vec<Field>> {
        ensure!(matches!(record["fields"], Json::Array(_)), "a record requires an array `fields`");
        let mut fields = Vec::new();
        for json in record["fields"].items() {
            let name = json["name"].as_str().ok_or_else(|| error!("a field requires `name`"))?;
            self.check_name(name)?;
            let node =
                required(json, "type").and_then(|it| self.add(it, space)).map_err(|error| error.at(name))?;
            let default = json.get("default").cloned();
            fields.push(Field { name: name.to_owned(), aliases: aliases(json)?, node, default });
        }
        unique("field", fields.iter().map(|field| field.name.as_str()))?;
        Ok(fields)
    }

    /// Letters outside ASCII are valid, as in the Java implementation.
    fn check_name(&mut self, name: &str) -> Result<()> {
        ensure!(name.len() <= NAME_BYTES_MAX, "a name exceeds {NAME_BYTES_MAX} bytes");
        let is_valid = name.starts_with(|it: char| !it.is_numeric())
            && name.chars().all(|it| it.is_alphanumeric() || it == '_');
        let known = &mut self.invalid_names;
        if !is_valid && known.len() <= INVALID_NAMES_MAX && known.iter().all(|it| it != name) {
            known.push(name.to_owned());
        }
        Ok(())
    }
}

pub(super) fn primitive(name: &str, json: &Json) -> Option<Node> {
    let logical = json["logicalType"].as_str().unwrap_or_default();
    Some(match name {
        "null" => Node::Null,
        "boolean" => Node::Boolean,
        "int" => Node::Int { is_date: logical == "date" },
        "long" => Node::Long {
            per_millisecond: match logical.trim_start_matches("local-") {
                "timestamp-millis" => Some(1),
                "timestamp-micros" => Some(1_000),
                "timestamp-nanos" => Some(1_000_000),
                _ => None,
            },
            is_local: logical.starts_with("local-"),
        },
        "float" => Node::Float,
        "double" => Node::Double,
        "string" => Node::String,
        "bytes" => Node::Bytes(decimal(json)),
        _ => return None,
    })
}

/// An invalid logical type is ignored, as the specification requires.
fn decimal(json: &Json) -> Option<Decimal> {
    let precision = json["precision"].number().unwrap_or(u16::MAX).min(DIGITS_MAX as u16);
    let scale = json.get("scale").map_or(Some(0), Json::number)?;
    (json["logicalType"].as_str() == Some("decimal") && scale <= precision)
        .then_some(Decimal { precision, scale })
}

fn required<'a>(json: &'a Json, key: &str) -> Result<&'a Json> {
    json.get(key).ok_or_else(|| error!("`{key}` is missing"))
}

fn aliases(json: &Json) -> Result<Vec<String>> {
    json.get("aliases").filter(|it| **it != Json::Null).map_or(Ok(Vec::new()), names)
}

fn names(json: &Json) -> Result<Vec<String>> {
    let names: Vec<_> = json.strings().filter(|it| it.len() <= NAME_BYTES_MAX).map(str::to_owned).collect();
    ensure!(
        matches!(json, Json::Array(all) if all.len() == names.len()),
        "symbols and aliases must be arrays of names"
    );
    Ok(names)
}

fn unique<'a>(what: &str, mut names: impl Iterator<Item = &'a str>) -> Result<()> {
    let mut seen = HashSet::new();
    names.find(|name| !seen.insert(*name)).map_or(Ok(()), |name| Err(error!("duplicate {what} {name}")))
}
