//! Validates a value against a JSON Schema. `format` and the `content` keywords are annotations and are not checked.
//!
//! The `jsonschema` crate is not used, because it has no limit on the steps or the depth of an evaluation (a small schema can
//! take exponential time), it works on numbers that are already rounded, and it would add 17 crates to every build. The
//! compatibility check needs our own model of references and patterns in any case.
use super::keywords::{self, DEPENDENCIES, Evaluator, SIZES, identity};
use super::{JsonSchema, Node};
use crate::json::Json;
use crate::limits::Budget;
use crate::{Error, Result, ensure, error, exact};
use std::collections::{BTreeSet, HashSet};

/// The positions of the items or members that a schema has evaluated, for `unevaluatedItems` and `unevaluatedProperties`.
type Evaluated = BTreeSet<usize>;

struct Validator {
    evaluator: Evaluator,
    /// The resource of each schema that is being evaluated, outermost first.
    scope: Vec<usize>,
    /// An error of the schema, such as an invalid pattern. Unlike a mismatch, it fails the value even within `not` or `anyOf`.
    fault: Option<Error>,
}

impl JsonSchema {
    pub(crate) fn accepts(&self, value: &Json, budget: Budget) -> Result<()> {
        let mut validator = Validator { evaluator: Evaluator::new(budget), scope: Vec::new(), fault: None };
        validator.validate(self.root(), value).map(drop)
    }
}

impl Validator {
    /// Runs a step that fails only because of the schema.
    fn checked<T>(&mut self, step: impl FnOnce(&mut Evaluator, &[usize]) -> Result<T>) -> Result<T> {
        step(&mut self.evaluator, &self.scope).inspect_err(|error| self.fault = Some(error.clone()))
    }

    fn spend(&mut self, steps: usize) -> Result<()> {
        self.checked(|it, _| it.budget.spend(steps))
    }

    fn validate(&mut self, node: Node, value: &Json) -> Result<Evaluated> {
        self.checked(|it, scope| it.budget.descend(scope.len()))?;
        self.scope.push(node.resource);
        let evaluated = self.validate_keywords(node, value);
        self.scope.pop();
        evaluated
    }

    /// Returns `None` if the value does not match.
    fn attempt(&mut self, node: Node, value: &Json) -> Result<Option<Evaluated>> {
        let evaluated = self.validate(node, value).ok();
        self.fault.clone().map_or(Ok(evaluated), Err)
    }

    fn validate_keywords(&mut self, node: Node, value: &Json) -> Result<Evaluated> {
        let target = self.checked(|it, _| node.target(&mut it.budget))?;
        if let Some(target) = target.filter(|_| node.is_only_ref()) {
            return self.validate(target, value);
        }
        self.validate_constraints(node.json, value)?;
        let mut evaluated = Evaluated::new();
        let dynamic = self.checked(|it, scope| node.dynamic_target(scope, &mut it.budget))?;
        for part in target.into_iter().chain(dynamic).chain(node.children("allOf")) {
            evaluated.extend(self.validate(part, value)?);
        }
        self.validate_alternatives(node, value, &mut evaluated)?;
        match value {
            Json::Array(items) => self.validate_array(node, items, &mut evaluated)?,
            Json::Object(_) => self.validate_object(node, value, &mut evaluated)?,
            _ => {}
        }
        Ok(evaluated)
    }

    fn validate_constraints(&mut self, schema: &Json, value: &Json) -> Result<()> {
        let kind = keywords::type_of(value);
        ensure!(!matches!(schema, Json::Bool(false)), "the schema allows no value here");
        for values in [schema.get("const").map(std::slice::from_ref), schema.get("enum").map(Json::items)]
            .into_iter()
            .flatten()
        {
            let wanted = identity(value);
            self.spend(values.len() + wanted.len() / 16)?;
            ensure!(
                values.iter().any(|it| identity(it) == wanted),
                "{} is not an allowed value",
                value.summary()
            );
        }
        ensure!(
            keywords::types(schema) & kind != 0,
            "expected {}, found {}",
            schema["type"].text(false),
            value.summary()
        );
        validate_number(schema, value)?;
        if let Some(&(_, min, max)) = SIZES.iter().find(|it| it.0 == kind) {
            let size = || {
                value.as_str().map_or(value.items().len() + value.members().len(), |it| it.chars().count())
            };
            ensure!(
                count(schema, min).is_none_or(|min| size() >= min),
                "the size {} is below `{min}`",
                size()
            );
            ensure!(
                count(schema, max).is_none_or(|max| size() <= max),
                "the size {} exceeds `{max}`",
                size()
            );
        }
        if let Some((pattern, text)) = schema["pattern"].as_str().zip(value.as_str()) {
            let is_match = self.checked(|it, _| it.is_match(pattern, text))?;
            ensure!(is_match, "{} does not match {pattern:.200}", value.summary());
        }
        Ok(())
    }

    fn validate_alternatives(&mut self, node: Node, value: &Json, evaluated: &mut Evaluated) -> Result<()> {
        for (keyword, allowed) in [("anyOf", 1..=usize::MAX), ("oneOf", 1..=1)] {
            let mut count = 0;
            for branch in node.children(keyword) {
                if let Some(more) = self.attempt(branch, value)? {
                    evaluated.extend(more);
                    count += 1;
                }
            }
            ensure!(
                node.json.get(keyword).is_none() || allowed.contains(&count),
                "the value matches {count} branches of `{keyword}`"
            );
        }
        if node.json.get("not").is_some() {
            ensure!(self.attempt(node.child("not"), value)?.is_none(), "the value violates `not`");
        }
        if node.json.get("if").is_some() {
            let condition = self.attempt(node.child("if"), value)?;
            let branch = if condition.is_some() { "then" } else { "else" };
            evaluated
                .extend(condition.into_iter().flatten().chain(self.validate(node.child(branch), value)?));
        }
        Ok(())
    }

    fn validate_array(&mut self, node: Node, items: &[Json], evaluated: &mut Evaluated) -> Result<()> {
        let (mut seen, mut contained) = (HashSet::new(), 0);
        let has_contains = node.json.get("contains").is_some();
        let rest = if matches!(node.json["items"], Json::Array(_)) { "additionalItems" } else { "items" };
        for (index, item) in items.iter().enumerate() {
            let located = |error: Error| error.at(&index.to_string());
            self.validate(node.item(index), item).map_err(located)?;
            if node.json["uniqueItems"].is_true() {
                let text = identity(item);
                self.spend(text.len() / 16)?;
                ensure!(seen.insert(text), "item {index} is a duplicate");
            }
            let is_contained = has_contains && self.attempt(node.child("contains"), item)?.is_some();
            contained += usize::from(is_contained);
            if is_contained || index < node.tuple().0.len() || node.json.get(rest).is_some() {
                evaluated.insert(index);
            } else if node.json.get("unevaluatedItems").is_some() && evaluated.insert(index) {
                self.validate(node.child("unevaluatedItems"), item).map_err(located)?;
            }
        }
        let allowed = count(node.json, "minContains").unwrap_or(1)
            ..=count(node.json, "maxContains").unwrap_or(usize::MAX);
        ensure!(!has_contains || allowed.contains(&contained), "{contained} items match `contains`");
        Ok(())
    }

    fn validate_object(&mut self, node: Node, object: &Json, evaluated: &mut Evaluated) -> Result<()> {
        let require = |names: &Json| {
            let missing = names.strings().find(|name| object.get(name).is_none());
            missing.map_or(Ok(()), |name| Err(error!("the property is required").at(name)))
        };
        require(&node.json["required"])?;
        for (index, member) in object.members().iter().enumerate() {
            let name = &*member.key;
            self.validate(node.child("propertyNames"), &name.into())?;
            let mut schemas = self.checked(|it, _| it.declared_property(node, name))?;
            if schemas.is_empty() {
                schemas.extend(node.json.get("additionalProperties").map(|it| node.with(it)));
            }
            for schema in schemas {
                self.validate(schema, &member.value).map_err(|error| error.at(name))?;
                evaluated.insert(index);
            }
            for dependency in DEPENDENCIES.into_iter().filter_map(|keyword| node.json[keyword].get(name)) {
                require(dependency)?;
                evaluated.extend(self.validate(node.with(dependency), object)?);
            }
        }
        if let Some(schema) = node.json.get("unevaluatedProperties") {
            for (_, member) in object.members().iter().enumerate().filter(|it| evaluated.insert(it.0)) {
                self.validate(node.with(schema), &member.value).map_err(|error| error.at(&member.key))?;
            }
        }
        Ok(())
    }
}

fn integer<I: TryFrom<i128>>(json: &Json) -> Option<I> {
    if let Json::Number(text) = json { exact::integer(text) } else { None }
}

fn count(schema: &Json, keyword: &str) -> Option<usize> {
    integer(&schema[keyword])
}

/// Integers are compared exactly, because 64-bit IDs and limits exceed the precision of a float.
fn validate_number(schema: &Json, value: &Json) -> Result<()> {
    let Some(number) = value.number::<f64>() else { return Ok(()) };
    let integers =
        |keyword| integer::<i128>(&schema[keyword]).and_then(|limit| Some((integer::<i128>(value)?, limit)));
    for (inclusive, exclusive, allowed) in [
        ("minimum", "exclusiveMinimum", std::cmp::Ordering::Greater),
        ("maximum", "exclusiveMaximum", std::cmp::Ordering::Less),
    ] {
        for (keyword, is_exclusive) in [(inclusive, schema[exclusive].is_true()), (exclusive, true)] {
            let order = integers(keyword)
                .map(|(a, b)| a.cmp(&b))
                .or_else(|| number.partial_cmp(&schema[keyword].number()?));
            ensure!(
                order.is_none_or(|it| it == allowed || (it.is_eq() && !is_exclusive)),
                "{} is out of range",
                value.summary()
            );
        }
    }
    let remainder = integers("multipleOf").and_then(|(a, b)| a.checked_rem(b));
    let is_multiple = remainder
        .map(|it| it == 0)
        .or(schema["multipleOf"].number().map(|it| keywords::is_multiple(number, it)));
    ensure!(is_multiple.unwrap_or(true), "{} violates `multipleOf`", value.summary());
    Ok(())
}
