//! Validates a value against a JSON Schema. `format`, `$dynamicRef` and the `unevaluated` keywords are not evaluated.
use super::keywords::{self, DEPENDENCIES, Evaluator, SIZES, identity};
use super::{JsonSchema, Node};
use crate::json::Json;
use crate::{Result, ensure};
use std::collections::HashSet;

impl JsonSchema {
    pub(crate) fn accepts(&self, value: &Json) -> Result<()> {
        Evaluator::default().validate(self.root(), value, 0)
    }
}

impl Evaluator {
    fn validate(&mut self, node: Node, value: &Json, depth: usize) -> Result<()> {
        self.budget.descend(depth)?;
        self.validate_constraints(node.json, value)?;
        self.validate_combinations(node, value, depth + 1)?;
        match value {
            Json::Array(items) => self.validate_array(node, items, depth + 1),
            Json::Object(_) => self.validate_object(node, value, depth + 1),
            _ => Ok(()),
        }
    }

    fn is_valid(&mut self, node: Node, value: &Json, depth: usize) -> Result<bool> {
        let is_valid = self.validate(node, value, depth).is_ok();
        self.budget.spend(1).map(|()| is_valid)
    }

    fn validate_constraints(&mut self, schema: &Json, value: &Json) -> Result<()> {
        let kind = keywords::type_of(value);
        ensure!(!matches!(schema, Json::Bool(false)), "the schema allows no value here");
        if let Some(values) = keywords::values(schema) {
            self.budget.spend(values.len())?;
            let wanted = identity(value);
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
        if let Some(number) = value.number::<f64>() {
            let [lower, upper] = keywords::bounds(schema);
            let is_in_range = (number, false) >= lower && (-number, false) >= upper;
            ensure!(is_in_range, "{number} is out of range");
            ensure!(
                schema["multipleOf"].number().is_none_or(|it| keywords::is_multiple(number, it)),
                "{number} violates `multipleOf`"
            );
        }
        if let Some(&(_, min, max)) = SIZES.iter().find(|it| it.0 == kind) {
            let size =
                value.as_str().map_or(value.items().len() + value.members().len(), |it| it.chars().count());
            ensure!(schema[min].number().is_none_or(|min| size >= min), "the size {size} is below `{min}`");
            ensure!(schema[max].number().is_none_or(|max| size <= max), "the size {size} exceeds `{max}`");
        }
        if let Some((pattern, text)) = schema["pattern"].as_str().zip(value.as_str()) {
            ensure!(self.is_match(pattern, text)?, "{} does not match {pattern:.200}", value.summary());
        }
        Ok(())
    }

    fn validate_combinations(&mut self, node: Node, value: &Json, depth: usize) -> Result<()> {
        for part in node.target(&mut self.budget)?.into_iter().chain(node.children("allOf")) {
            self.validate(part, value, depth)?;
        }
        for (keyword, allowed) in [("anyOf", 1..=usize::MAX), ("oneOf", 1..=1)] {
            let mut count = 0;
            for branch in node.children(keyword) {
                count += usize::from(self.is_valid(branch, value, depth)?);
            }
            ensure!(
                node.json.get(keyword).is_none() || allowed.contains(&count),
                "the value matches {count} branches of `{keyword}`"
            );
        }
        if node.json.get("not").is_some() {
            ensure!(!self.is_valid(node.child("not"), value, depth)?, "the value violates `not`");
        }
        if node.json.get("if").is_some() {
            let branch = if self.is_valid(node.child("if"), value, depth)? { "then" } else { "else" };
            self.validate(node.child(branch), value, depth)?;
        }
        Ok(())
    }

    fn validate_array(&mut self, node: Node, items: &[Json], depth: usize) -> Result<()> {
        let (mut seen, mut contained) = (HashSet::new(), 0);
        let has_contains = node.json.get("contains").is_some();
        for (index, item) in items.iter().enumerate() {
            self.validate(node.item(index), item, depth).map_err(|error| error.at(&index.to_string()))?;
            ensure!(
                !node.json["uniqueItems"].is_true() || seen.insert(identity(item)),
                "item {index} is a duplicate"
            );
            contained += usize::from(has_contains && self.is_valid(node.child("contains"), item, depth)?);
        }
        let allowed = node.json["minContains"].number().unwrap_or(1)
            ..=node.json["maxContains"].number().unwrap_or(usize::MAX);
        ensure!(!has_contains || allowed.contains(&contained), "{contained} items match `contains`");
        Ok(())
    }

    fn validate_object(&mut self, node: Node, object: &Json, depth: usize) -> Result<()> {
        let require = |names: &Json| {
            names.strings().try_for_each(|name| -> Result<()> {
                ensure!(object.get(name).is_some(), "{name:.200}: the property is required");
                Ok(())
            })
        };
        require(&node.json["required"])?;
        for member in object.members() {
            let name = &*member.key;
            self.validate(node.child("propertyNames"), &name.into(), depth)?;
            for schema in self.property(node, name)? {
                self.validate(schema, &member.value, depth).map_err(|error| error.at(name))?;
            }
            for dependency in DEPENDENCIES.into_iter().filter_map(|keyword| node.json[keyword].get(name)) {
                require(dependency)?;
                self.validate(node.with(dependency), object, depth)?;
            }
        }
        Ok(())
    }
}
