//! JSON Schema, drafts 4 to 2020-12. A `$ref` resolves only within the schema and its registered references.
mod compatibility;
mod keywords;
mod validation;

use crate::json::Json;
use crate::limits::{Budget, NAME_BYTES_MAX};
use crate::subject::percent_decode;
use crate::types::Expansion;
use crate::{Dependency, Field, Result, Type, ensure};
use keywords::{ARRAY, BOOLEAN, INTEGER, NULL, NUMBER, OBJECT, STRING};
use std::collections::HashMap;

/// The number of `$id` and `$anchor` keywords in a schema and its references.
const IDENTIFIERS_MAX: usize = 20_000;

#[derive(Debug)]
pub(crate) struct JsonSchema {
    /// The schema, followed by its dependencies.
    documents: Vec<Json>,
    /// The document and the child indexes that lead to each reference name, `$id` and anchor.
    identified: HashMap<String, (usize, Vec<u32>)>,
}

/// A subschema.
#[derive(Clone, Copy)]
pub(crate) struct Node<'a> {
    schema: &'a JsonSchema,
    document: usize,
    pub(crate) json: &'a Json,
}

static ACCEPT_ALL: Json = Json::Bool(true);

impl JsonSchema {
    pub(crate) fn parse(text: &str, dependencies: &[Dependency]) -> Result<JsonSchema> {
        let mut documents = vec![Json::parse(text)?];
        ensure!(keywords::is_schema(&documents[0]), "a JSON Schema must be an object or a Boolean");
        let mut names = Vec::new();
        for Dependency { name, text } in dependencies {
            names.push((name.clone(), (documents.len(), Vec::new())));
            documents.push(Json::parse(text).map_err(|error| error.at(name))?);
        }
        for (document, json) in documents.iter().enumerate() {
            keywords::walk(json, &mut Vec::new(), &mut |json, path| {
                let id = json["$id"].as_str().or(json["id"].as_str());
                let anchor = json["$anchor"].as_str().or_else(|| id?.strip_prefix('#'));
                let id = id.filter(|id| !id.starts_with('#')).map(|id| id.trim_end_matches('#').to_owned());
                let found = id.into_iter().chain(anchor.map(|anchor| format!("{document}#{anchor}")));
                names.extend(found.map(|name| (name, (document, path.to_vec()))));
                ensure!(
                    names.len() <= IDENTIFIERS_MAX,
                    "the schema has more than {IDENTIFIERS_MAX} identifiers"
                );
                Ok(())
            })?;
        }
        // The first use of a name wins, and a full name wins over the last segment of another.
        let short = names.iter().rev().map(|(name, target)| (last_segment(name).to_owned(), target.clone()));
        let mut identified: HashMap<_, _> = short.collect();
        identified.extend(names.into_iter().rev());
        Ok(JsonSchema { documents, identified })
    }

    pub(crate) fn root(&self) -> Node<'_> {
        Node { schema: self, document: 0, json: &self.documents[0] }
    }

    pub(crate) fn validate(&self) -> Result<()> {
        let mut budget = Budget::default();
        keywords::walk(self.root().json, &mut Vec::new(), &mut |json, _| {
            keywords::check(json)?;
            self.root().with(json).target(&mut budget).map(drop)
        })
    }

    pub(crate) fn describe(&self) -> Type {
        self.root().describe(&mut Expansion::new())
    }

    fn find(&self, name: &str) -> Option<Node<'_>> {
        let (document, path) = self.identified.get(name)?;
        let json = path.iter().try_fold(&self.documents[*document], |json, index| {
            json.members().get(*index as usize).map(|it| &it.value).or(json.items().get(*index as usize))
        })?;
        Some(Node { schema: self, document: *document, json })
    }
}

fn last_segment(url: &str) -> &str {
    url.rsplit('/').next().unwrap_or(url)
}

impl<'a> Node<'a> {
    fn with(self, json: &'a Json) -> Node<'a> {
        Node { json, ..self }
    }

    /// The subschema of a keyword. A missing one accepts everything.
    fn child(self, keyword: &str) -> Node<'a> {
        self.with(self.json.get(keyword).unwrap_or(&ACCEPT_ALL))
    }

    fn children(self, keyword: &str) -> impl Iterator<Item = Node<'a>> + Clone + use<'a> {
        self.json[keyword].items().iter().map(move |json| self.with(json))
    }

    /// The schemas of the leading items of an array, and the schema of the remaining ones.
    fn tuple(self) -> (&'a [Json], Node<'a>) {
        match &self.json["items"] {
            Json::Array(items) => (items, self.child("additionalItems")),
            _ => (self.json["prefixItems"].items(), self.child("items")),
        }
    }

    fn item(self, index: usize) -> Node<'a> {
        let (leading, rest) = self.tuple();
        leading.get(index).map_or(rest, |json| self.with(json))
    }

    /// The target of `$ref`, if there is one.
    fn target(self, budget: &mut Budget) -> Result<Option<Node<'a>>> {
        let Some(url) = self.json["$ref"].as_str() else { return Ok(None) };
        budget.spend(1 + url.len() / 16)?;
        let target = Some(url).filter(|url| url.len() <= NAME_BYTES_MAX).and_then(|url| self.resolve(url));
        ensure!(target.is_some(), "$ref {url:.200} is neither in the schema nor among its references");
        Ok(target)
    }

    fn resolve(self, url: &str) -> Option<Node<'a>> {
        let (name, fragment) = url.split_once('#').unwrap_or((url, ""));
        let base = match name {
            "" => self.with(&self.schema.documents[self.document]),
            _ if name.contains("://json-schema.org/") => return Some(self.with(&ACCEPT_ALL)),
            _ => self.schema.find(name).or_else(|| self.schema.find(last_segment(name)))?,
        };
        if !fragment.is_empty() && !fragment.starts_with('/') {
            return self.schema.find(&format!("{}#{fragment}", base.document));
        }
        let json = percent_decode(fragment)?.split('/').skip(1).try_fold(base.json, |json, step| {
            json.get(&step.replace("~1", "/").replace("~0", "~"))
                .or_else(|| json.items().get(step.parse::<usize>().ok()?))
        })?;
        Some(base.with(json))
    }

    fn describe(self, expansion: &mut Expansion<*const Json>) -> Type {
        expansion.expand(self.json, |expansion| {
            let choices = self.children("oneOf").chain(self.children("anyOf"));
            let mut choices = choices.filter(|it| keywords::types(it.json) != NULL);
            let only_choice = choices.next().filter(|_| choices.next().is_none());
            let target = self.target(&mut Budget::default()).ok().flatten();
            let own = self.describe_own(expansion);
            target.into_iter().chain(only_choice).chain(self.children("allOf")).fold(own, |own, part| match (
                own,
                part.describe(expansion),
            ) {
                (Type::Record(mut fields), Type::Record(mut more)) => {
                    more.retain(|it| fields.iter().all(|field| field.name != it.name));
                    fields.append(&mut more);
                    Type::Record(fields)
                }
                (Type::Any, described) | (described, _) => described,
            })
        })
    }

    fn describe_own(self, expansion: &mut Expansion<*const Json>) -> Type {
        let json = self.json;
        let properties = json["properties"].ordered(false);
        // Kafka Connect's converter writes the name of a semantic type as the title.
        if let Some(encoding) = json["title"].as_str().and_then(crate::TimeEncoding::named) {
            return Type::Encoded(encoding);
        }
        match keywords::types(json) & !NULL {
            BOOLEAN => Type::Boolean,
            INTEGER => Type::Integer,
            NUMBER | keywords::FRACTION => Type::Double,
            STRING if json["format"].as_str() == Some("date-time") => Type::Timestamp,
            STRING => Type::String,
            ARRAY if self.tuple().0.is_empty() => Type::Array(self.item(0).describe(expansion).into()),
            types if !properties.is_empty() && (types == OBJECT || json.get("type").is_none()) => {
                Type::Record(
                    properties
                        .iter()
                        .map(|it| Field {
                            name: it.key.to_string(),
                            kind: self.with(&it.value).describe(expansion),
                            default: None,
                            aliases: Vec::new(),
                        })
                        .collect(),
                )
            }
            OBJECT if matches!(json["additionalProperties"], Json::Object(_)) => {
                Type::Map(self.child("additionalProperties").describe(expansion).into())
            }
            _ => Type::Any,
        }
    }
}
