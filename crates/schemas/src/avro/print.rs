//! The stored text of an Avro schema. Unlike Avro's Parsing Canonical Form, it keeps defaults, documentation and properties.
use super::parse::primitive;
use super::{Avro, declared_name, split_name};
use crate::json::Json;

impl Avro {
    pub(crate) fn text(&self, normalize: bool) -> String {
        rewrite(&self.source, "", normalize).text(false)
    }
}

type Members<'a> = Vec<(&'a str, Json)>;

fn rewrite(json: &Json, outer: &str, normalize: bool) -> Json {
    let kind = match json {
        Json::Array(all) => return Json::Array(all.iter().map(|it| rewrite(it, outer, normalize)).collect()),
        Json::String(name) => return relative(name, outer).into(),
        _ => json["type"].as_str().unwrap_or_default(),
    };
    let mut members: Members = vec![("type", kind.into())];
    match kind {
        "record" | "error" | "enum" | "fixed" => return named(json, kind, outer, normalize),
        "array" => members.push(("items", rewrite(&json["items"], outer, normalize))),
        "map" => members.push(("values", rewrite(&json["values"], outer, normalize))),
        _ if primitive(kind, json).is_none() || json.members().len() == 1 => {
            return relative(kind, outer).into();
        }
        _ => {}
    }
    add_properties(&mut members, json, &[], normalize);
    Json::object(members)
}

fn named(json: &Json, kind: &str, outer: &str, normalize: bool) -> Json {
    let (space, name) = declared_name(json, outer);
    let mut members: Members = vec![("type", kind.into()), ("name", name.into())];
    members.extend((space != outer).then(|| ("namespace", space.into())));
    members.extend(json["doc"].as_str().map(|doc| ("doc", doc.into())));
    let copy = |key| json.get(key).map(|value| (key, value.clone()));
    match kind {
        "enum" => members.extend(copy("symbols").into_iter().chain(copy("default"))),
        "fixed" => members.extend(copy("size")),
        _ => {
            let fields = json["fields"].items().iter().map(|it| field(it, space, normalize));
            members.push(("fields", Json::Array(fields.collect())));
        }
    }
    add_properties(&mut members, json, &["namespace", "doc", "aliases"], normalize);
    add_aliases(&mut members, json["aliases"].strings().map(|it| relative(it, space)).collect(), normalize);
    Json::object(members)
}

fn field(json: &Json, space: &str, normalize: bool) -> Json {
    let mut members =
        vec![("name", json["name"].clone()), ("type", rewrite(&json["type"], space, normalize))];
    members.extend(json["doc"].as_str().map(|doc| ("doc", doc.into())));
    members.extend(json.get("default").map(|value| ("default", value.clone())));
    members.extend(json["order"].as_str().filter(|it| *it != "ascending").map(|it| ("order", it.into())));
    add_aliases(&mut members, json["aliases"].strings().collect(), normalize);
    add_properties(&mut members, json, &["doc", "order", "aliases"], normalize);
    Json::object(members)
}

/// Omits the namespace if it is the enclosing one.
fn relative<'a>(name: &'a str, space: &'a str) -> &'a str {
    let (own, short) = split_name(name, space);
    if own == space { short } else { name }
}

fn add_aliases(members: &mut Members, mut aliases: Vec<&str>, normalize: bool) {
    if normalize {
        aliases.sort_unstable();
    }
    if !aliases.is_empty() {
        members.push(("aliases", Json::Array(aliases.into_iter().map(Json::from).collect())));
    }
}

/// Adds the members of `json` that are neither present nor in `except`.
fn add_properties<'a>(members: &mut Members<'a>, json: &'a Json, except: &[&str], normalize: bool) {
    let mut rest = json.ordered(normalize);
    rest.retain(|it| !except.contains(&&*it.key) && members.iter().all(|(key, _)| **key != *it.key));
    members.extend(rest.into_iter().map(|it| (&*it.key, it.value.clone())));
}
