//! Whether a reader's JSON Schema accepts every value that a writer's accepts.
//!
//! A schema is a conjunction of terms: its own constraints, each `oneOf` or `anyOf`, and the terms of `$ref` and `allOf`. Every
//! term of the reader must follow from one term of the writer. A pair that is being compared is assumed to be compatible, which
//! ends cycles of `$ref`. A pair is never compared as text, because equal texts can refer to different definitions.
use super::keywords::{self, ARRAY, DEPENDENCIES, Evaluator, FRACTION, NUMBER, OBJECT, SIZES, STRING};
use super::{ACCEPT_ALL, JsonSchema, Node};
use crate::Incompatibility;
use crate::json::Json;
use std::borrow::Cow;
use std::collections::{BTreeSet, HashSet};

type Outcome<T = ()> = Result<T, Box<Incompatibility>>;

impl From<crate::Error> for Box<Incompatibility> {
    fn from(error: crate::Error) -> Self {
        Box::new(error.into())
    }
}

/// The pairs that one check can assume: this many, and one more for every [`BYTES_PER_PAIR`] of the two schemas.
const PAIRS_MIN: usize = 20_000;
const BYTES_PER_PAIR: usize = 20;
/// Stands for all properties or items.
const EVERYTHING: (&str, Cow<str>) = ("", Cow::Borrowed("*"));
/// Keywords that are not among the own constraints of a schema.
const STRUCTURAL: [&str; 8] =
    ["$ref", "$dynamicRef", "$recursiveRef", "allOf", "oneOf", "anyOf", "definitions", "$defs"];

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum View {
    Whole,
    /// The own constraints, for values of these types.
    Own(u8),
    OneOf,
    AnyOf,
}

type Term<'a> = (Node<'a>, View);
/// A reader and a writer, and [`Check::is_selector`].
type Pair = ([(*const Json, View); 2], bool);

#[derive(Default)]
struct Check {
    evaluator: Evaluator,
    assumed: HashSet<Pair>,
    /// `assumed` in the order of insertion. A failure retracts the pairs that may have relied on it.
    trail: Vec<Pair>,
    pairs_max: usize,
    depth: usize,
    /// Whether the schemas select values, as within `if` and `not`, instead of describing them.
    is_selector: bool,
}

impl JsonSchema {
    /// `bytes` is the size of both schemas.
    pub(crate) fn incompatibility(&self, writer: &JsonSchema, bytes: usize) -> Option<Incompatibility> {
        let mut check = Check { pairs_max: PAIRS_MIN + bytes / BYTES_PER_PAIR, ..Check::default() };
        check.schemas(self.root(), writer.root()).err().map(|it| *it)
    }
}

fn fail(rule: &'static str, detail: impl Into<String>) -> Outcome {
    Err(Incompatibility::new(rule, "", detail).into())
}

fn added(keyword: &str) -> Outcome {
    fail("CONSTRAINT_ADDED", format!("the reader adds or changes `{keyword}`"))
}

/// Prefixes the location of a failure.
fn at(step: &str, outcome: Outcome) -> Outcome {
    outcome.map_err(|mut failure| {
        failure.location = format!("/{step:.100}{}", failure.location);
        failure
    })
}

fn branches<'a>((node, view): Term<'a>) -> &'a [Json] {
    match view {
        View::OneOf => node.json["oneOf"].items(),
        View::AnyOf => node.json["anyOf"].items(),
        _ => &[],
    }
}

impl Check {
    fn spend(&mut self, steps: usize) -> Outcome {
        Ok(self.evaluator.budget.spend(steps)?)
    }

    fn identity(&mut self, value: &Json) -> Outcome<String> {
        let text = keywords::identity(value);
        self.spend(1 + text.len() / 8).map(|()| text)
    }

    fn terms<'a>(&mut self, (node, view): Term<'a>) -> Outcome<Vec<Term<'a>>> {
        if view != View::Whole {
            return Ok(vec![(node, view)]);
        }
        let (mut terms, mut pending, mut seen) = (Vec::new(), vec![node], HashSet::new());
        while let Some(node) = pending.pop() {
            let json = node.json;
            self.spend(2 + json.members().len() + json["enum"].items().len() + json["type"].items().len())?;
            if !seen.insert(std::ptr::from_ref(json)) {
                continue;
            }
            let budget = &mut self.evaluator.budget;
            let target = node.target(budget)?;
            if node.is_only_ref() {
                pending.extend(target);
                continue;
            }
            let mut own = json.members().iter().filter(|it| !STRUCTURAL.contains(&&*it.key));
            if matches!(json, Json::Bool(false))
                || own.any(|it| keywords::shape(&it.key, &it.value).is_some())
            {
                terms.push((node, View::Own(keywords::types(json))));
            }
            terms.extend(
                [(node, View::OneOf), (node, View::AnyOf)].into_iter().filter(|it| !branches(*it).is_empty()),
            );
            // The dynamic scope always begins with the root, which is where extensions of a schema put their anchors.
            pending.extend(node.children("allOf").chain(target).chain(node.dynamic_target(&[0], budget)?));
        }
        Ok(terms)
    }

    fn schemas(&mut self, reader: Node, writer: Node) -> Outcome {
        self.conjunctions((reader, View::Whole), (writer, View::Whole))
    }

    fn conjunctions(&mut self, reader: Term, writer: Term) -> Outcome {
        let mut given = self.terms(writer)?;
        if given.is_empty() {
            given.push((writer.0.with(&ACCEPT_ALL), View::Own(keywords::types(&ACCEPT_ALL))));
        }
        for (index, term) in self.terms(reader)?.into_iter().enumerate() {
            // A branch of the reader may need several terms of the writer together.
            let whole = (given.len() > 1 && !branches(term).is_empty()).then_some(writer);
            self.any(given.len() + whole.iter().len(), index, &mut |check, index| {
                check.pair(term, given.get(index).copied().unwrap_or(writer))
            })?;
        }
        Ok(())
    }

    /// Tries `count` alternatives, beginning with `first`. If all fail, returns the most specific failure.
    fn any(
        &mut self,
        count: usize,
        first: usize,
        attempt: &mut dyn FnMut(&mut Check, usize) -> Outcome,
    ) -> Outcome {
        let rank = |it: &Incompatibility| (!it.location.is_empty(), it.rule != "TYPE_NARROWED");
        let mut best: Outcome = Ok(());
        for index in 0..count {
            let Err(failure) = attempt(self, (first + index) % count) else { return Ok(()) };
            self.spend(1 + failure.location.len() / 64)?;
            if best.as_ref().err().is_none_or(|best| rank(&failure) > rank(best)) {
                best = Err(failure);
            }
        }
        best
    }

    fn pair(&mut self, reader: Term, writer: Term) -> Outcome {
        self.evaluator.budget.descend(self.depth)?;
        self.spend(if self.trail.len() < self.pairs_max { 8 } else { usize::MAX })?;
        let pair =
            ([reader, writer].map(|(node, view)| (std::ptr::from_ref(node.json), view)), self.is_selector);
        if !self.assumed.insert(pair) {
            return Ok(());
        }
        let mark = self.trail.len();
        self.trail.push(pair);
        self.depth += 1;
        let outcome = match (reader.1, writer.1) {
            (_, View::Own(0)) => Ok(()),
            (View::Own(allowed), View::Own(types)) => self.own(reader.0, allowed, writer.0, types),
            _ => self.choices(reader, writer),
        };
        self.depth -= 1;
        if outcome.is_err() {
            self.trail.drain(mark..).for_each(|pair| _ = self.assumed.remove(&pair));
        }
        outcome
    }

    fn choices(&mut self, reader: Term, writer: Term) -> Outcome {
        let (offered, written) = (branches(reader), branches(writer));
        if (reader.1, writer.1) == (View::OneOf, View::AnyOf) && written.len() > 1 {
            return fail(
                "COMBINED_TYPE_CHANGED",
                "`oneOf` rejects values that match several branches of `anyOf`",
            );
        }
        let any_branch = |check: &mut Check, first, writer: Term| {
            check.any(offered.len(), first, &mut |check, index| {
                check.conjunctions((reader.0.with(&offered[index]), View::Whole), writer)
            })
        };
        match writer.1 {
            View::Whole => any_branch(self, 0, writer)?,
            View::Own(types) => {
                for single in (0..7).map(|bit| 1 << bit).filter(|it| types & it != 0) {
                    any_branch(self, 0, (writer.0, View::Own(single)))?;
                }
            }
            View::OneOf | View::AnyOf => {
                for (index, json) in written.iter().enumerate() {
                    let branch = (writer.0.with(json), View::Whole);
                    // Starting at the same position keeps long unchanged lists linear.
                    if offered.is_empty() || any_branch(self, index, branch).is_err() {
                        self.conjunctions(reader, branch)?;
                    }
                }
            }
        }
        Ok(())
    }

    fn own(&mut self, reader: Node, allowed: u8, writer: Node, types: u8) -> Outcome {
        if types & !allowed != 0 {
            return fail(
                "TYPE_NARROWED",
                format!("the reader rejects the type {}", keywords::type_name(types & !allowed)),
            );
        }
        self.values(reader.json, writer.json, types)?;
        limits(reader.json, writer.json, types)?;
        if reader.json.get("not").is_some()
            && (writer.json.get("not").is_none()
                || !self.is_same_or_wider(writer.child("not"), reader.child("not"))?)
        {
            return fail("NOT_EXTENDED", "the reader's `not` excludes more values");
        }
        self.conditions(reader, writer)?;
        if types & ARRAY != 0 {
            self.contains(reader, writer)?;
            self.unevaluated("unevaluatedItems", reader, writer)?;
            for index in 0..=reader.tuple().0.len().max(writer.tuple().0.len()) {
                at(&index.to_string(), self.schemas(reader.item(index), writer.item(index)))?;
            }
        }
        if types & OBJECT != 0 {
            self.properties(reader, writer)?;
            self.other_properties(reader, writer)?;
            self.requirements(reader, writer)?;
            self.unevaluated("unevaluatedProperties", reader, writer)?;
        }
        Ok(())
    }

    fn values(&mut self, reader: &Json, writer: &Json, types: u8) -> Outcome {
        if let Some(allowed) = keywords::values(reader) {
            let Some(written) = keywords::values(writer) else {
                return fail("ENUM_NARROWED", "only the reader restricts the values with `enum` or `const`");
            };
            let allowed = allowed.iter().map(|it| self.identity(it)).collect::<Outcome<HashSet<_>>>()?;
            for value in written {
                if !allowed.contains(&self.identity(value)?) && keywords::type_of(value) & types != 0 {
                    return fail(
                        "ENUM_NARROWED",
                        format!("the reader rejects the value {}", value.summary()),
                    );
                }
            }
        }
        if types & STRING != 0
            && let Some(pattern) = reader.get("pattern")
            && self.identity(pattern)? != self.identity(&writer["pattern"])?
        {
            return added("pattern");
        }
        Ok(())
    }

    /// Whether `wider` accepts all values of `narrower`. Only running out of steps is an error.
    fn includes(&mut self, wider: Node, narrower: Node) -> Outcome<bool> {
        let is_included = self.schemas(wider, narrower).is_ok();
        self.spend(1).map(|()| is_included)
    }

    /// Each branch of the reader must accept the values that reach it.
    fn conditions(&mut self, reader: Node, writer: Node) -> Outcome {
        if reader.json.get("if").is_none() {
            return Ok(());
        }
        let (read, written) = (reader.child("if"), writer.child("if"));
        for (branch, wider, narrower) in [("then", written, read), ("else", read, written)] {
            if self.includes(reader.child(branch), writer.with(&ACCEPT_ALL))? {
                continue;
            }
            // The values that take this branch in the reader must have taken it in the writer.
            if writer.json.get("if").is_none() || !self.is_same_or_wider(wider, narrower)? {
                return added("if");
            }
            at(branch, self.schemas(reader.child(branch), writer.child(branch)))?;
        }
        Ok(())
    }

    /// Like [`Check::includes`], for a schema that selects values. There, a default does not replace a required property.
    fn is_same_or_wider(&mut self, wider: Node, narrower: Node) -> Outcome<bool> {
        let outer = std::mem::replace(&mut self.is_selector, true);
        let is_included = self.includes(wider, narrower);
        self.is_selector = outer;
        is_included
    }

    fn contains(&mut self, reader: Node, writer: Node) -> Outcome {
        if reader.json.get("contains").is_none() {
            return Ok(());
        }
        let range = |it: Node| match it.json.get("contains") {
            Some(_) => (
                it.json["minContains"].number().unwrap_or(1.0),
                it.json["maxContains"].number().unwrap_or(f64::INFINITY),
            ),
            None => (0.0, f64::INFINITY),
        };
        let ((min, max), (written_min, written_max)) = (range(reader), range(writer));
        let (read, written) = (reader.child("contains"), writer.child("contains"));
        if min > written_min
            || max < written_max
            || (max.is_finite() && !self.is_same_or_wider(written, read)?)
        {
            return added("contains");
        }
        if min > 0.0 { at("contains", self.schemas(read, written)) } else { Ok(()) }
    }

    /// The reader must evaluate what the writer evaluates, and accept what the writer accepts of the rest.
    fn unevaluated(&mut self, keyword: &str, reader: Node, writer: Node) -> Outcome {
        if self.includes(reader.child(keyword), writer.with(&ACCEPT_ALL))? {
            return Ok(());
        }
        if writer.json.get(keyword).is_none() {
            return added(keyword);
        }
        let (read, written) = (self.evaluated(keyword, reader)?, self.evaluated(keyword, writer)?);
        match written.difference(&read).next().filter(|_| !read.contains(&EVERYTHING)) {
            Some((_, name)) => at(
                name,
                fail(
                    "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
                    format!("the reader leaves this to `{keyword}`"),
                ),
            ),
            None => at(keyword, self.schemas(reader.child(keyword), writer.child(keyword))),
        }
    }

    /// What a schema and those that apply in its place evaluate: pairs of a keyword and a name, or [`EVERYTHING`].
    fn evaluated<'a>(
        &mut self,
        keyword: &str,
        node: Node<'a>,
    ) -> Outcome<BTreeSet<(&'static str, Cow<'a, str>)>> {
        let (mut found, mut pending, mut seen) = (BTreeSet::new(), vec![node], HashSet::new());
        while let Some(part) = pending.pop() {
            let (json, budget) = (part.json, &mut self.evaluator.budget);
            if !seen.insert(std::ptr::from_ref(json)) {
                continue;
            }
            let before = found.len();
            let rest = if keyword == "unevaluatedItems" {
                found.extend((0..part.tuple().0.len()).map(|it| ("prefixItems", it.to_string().into())));
                found.extend(json.get("contains").map(|_| ("contains", "contains".into())));
                if matches!(json["items"], Json::Array(_)) { "additionalItems" } else { "items" }
            } else {
                for keyword in ["properties", "patternProperties"] {
                    found.extend(json[keyword].members().iter().map(|it| (keyword, Cow::from(&*it.key))));
                }
                "additionalProperties"
            };
            let own = json.get(keyword).filter(|_| seen.len() > 1);
            if json.get(rest).or(own).is_some_and(|it| !matches!(it, Json::Bool(false))) {
                found.insert(EVERYTHING);
            }
            let before = before + pending.len();
            pending.extend(part.target(budget)?.into_iter().chain(part.dynamic_target(&[0], budget)?));
            pending.extend(["allOf", "anyOf", "oneOf"].into_iter().flat_map(|it| part.children(it)));
            let dependent = DEPENDENCIES.into_iter().flat_map(|it| json[it].members()).map(|it| &it.value);
            pending.extend(
                ["if", "then", "else"]
                    .into_iter()
                    .filter_map(|it| json.get(it))
                    .chain(dependent)
                    .map(|it| part.with(it)),
            );
            self.spend(8 + found.len() + pending.len() - before)?;
        }
        Ok(found)
    }

    /// The schemas that constrain a property that is not in the writer's `properties`.
    fn written_property<'a>(&mut self, writer: Node<'a>, name: &str) -> Outcome<Vec<Node<'a>>> {
        let mut given = self.evaluator.property(writer, name)?;
        if writer.json.get("unevaluatedProperties").is_some() {
            let mut is_evaluated = false;
            for (keyword, key) in self.evaluated("unevaluatedProperties", writer)? {
                is_evaluated |= match keyword {
                    "properties" => key == name,
                    "patternProperties" => self.evaluator.is_match(&key, name)?,
                    _ => true,
                };
            }
            given.extend((!is_evaluated).then(|| writer.child("unevaluatedProperties")));
        }
        Ok(given)
    }

    fn properties(&mut self, reader: Node, writer: Node) -> Outcome {
        let (read, written) = (&reader.json["properties"], &writer.json["properties"]);
        for member in read.members() {
            self.spend(member.key.len() / 16)?;
            let given = match written.get(&member.key) {
                Some(json) => vec![writer.with(json)],
                None => self.written_property(writer, &member.key)?,
            };
            let mut outcome = self.any(given.len(), 0, &mut |check, index| {
                check.schemas(reader.with(&member.value), given[index])
            });
            if outcome.is_err() && written.get(&member.key).is_none() && given[0].json.is_true() {
                outcome = fail(
                    "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
                    "the writer allows any value for this property, because its `additionalProperties` is not false",
                );
            }
            at(&member.key, outcome)?;
        }
        for member in written.members().iter().filter(|it| read.get(&it.key).is_none()) {
            for schema in self.evaluator.property(reader, &member.key)? {
                let mut outcome = self.schemas(schema, writer.with(&member.value));
                if outcome.is_err() && matches!(schema.json, Json::Bool(false)) {
                    outcome = fail(
                        "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
                        "the reader lacks this property and allows no additional ones",
                    );
                }
                at(&member.key, outcome)?;
            }
        }
        Ok(())
    }

    fn other_properties(&mut self, reader: Node, writer: Node) -> Outcome {
        for member in [reader, writer].iter().flat_map(|it| it.json["patternProperties"].members()) {
            self.spend(member.key.len() / 16)?;
            let [read, written] = [reader, writer].map(|node| {
                node.json["patternProperties"]
                    .get(&member.key)
                    .map_or(node.child("additionalProperties"), |it| node.with(it))
            });
            at(&member.key, self.schemas(read, written))?;
            if writer.json["patternProperties"].get(&member.key).is_none() {
                for property in writer.json["properties"].members() {
                    if self.evaluator.is_match(&member.key, &property.key)? {
                        at(&property.key, self.schemas(read, writer.with(&property.value)))?;
                    }
                }
            }
        }
        for keyword in ["additionalProperties", "propertyNames"] {
            at(keyword, self.schemas(reader.child(keyword), writer.child(keyword)))?;
        }
        Ok(())
    }

    /// The names in the array `reader` that are not in the array `writer`.
    fn added<'a>(&mut self, reader: &'a Json, writer: &Json) -> Outcome<Vec<&'a str>> {
        self.spend(
            reader
                .items()
                .iter()
                .chain(writer.items())
                .map(|it| 1 + it.as_str().map_or(0, str::len) / 16)
                .sum(),
        )?;
        let known: HashSet<_> = writer.strings().collect();
        Ok(reader.strings().filter(|name| !known.contains(name)).collect())
    }

    fn requirements(&mut self, reader: Node, writer: Node) -> Outcome {
        for name in self.added(&reader.json["required"], &writer.json["required"])? {
            if self.is_selector || reader.json["properties"][name].get("default").is_none() {
                return at(
                    name,
                    fail(
                        "REQUIRED_PROPERTY_ADDED",
                        "only the reader requires this property, and it has no default",
                    ),
                );
            }
        }
        for keyword in DEPENDENCIES {
            for member in reader.json[keyword].members() {
                let written = writer.child(keyword).child(&member.key);
                if let Some(name) = self.added(&member.value, written.json)?.first() {
                    return at(
                        &member.key,
                        fail(
                            "DEPENDENCY_ADDED",
                            format!("the reader requires {name:.100} with this property"),
                        ),
                    );
                }
                at(&member.key, self.schemas(reader.with(&member.value), written))?;
            }
        }
        Ok(())
    }
}

fn limits(reader: &Json, writer: &Json, types: u8) -> Outcome {
    let narrowed = |keyword| fail("LIMIT_NARROWED", format!("the reader's `{keyword}` is stricter"));
    for (_, min, max) in SIZES.into_iter().filter(|it| it.0 & types != 0) {
        if reader[min].number().unwrap_or(0.0) > writer[min].number().unwrap_or(0.0) {
            return narrowed(min);
        }
        if reader[max].number().unwrap_or(f64::INFINITY) < writer[max].number().unwrap_or(f64::INFINITY) {
            return narrowed(max);
        }
    }
    if types & NUMBER != 0 {
        let (read, written) = (keywords::bounds(reader), keywords::bounds(writer));
        if let Some(side) = (0..2).find(|side| read[*side] > written[*side]) {
            return narrowed(["minimum", "maximum"][side]);
        }
        let step = writer["multipleOf"].number().or((types & FRACTION == 0).then_some(1.0));
        if reader["multipleOf"]
            .number()
            .is_some_and(|divisor| step.is_none_or(|it| !keywords::is_multiple(it, divisor)))
        {
            return narrowed("multipleOf");
        }
    }
    if types & ARRAY != 0 && reader["uniqueItems"].is_true() && !writer["uniqueItems"].is_true() {
        return fail("CONSTRAINT_ADDED", "the reader adds `uniqueItems`");
    }
    Ok(())
}
