//! Avro's schema resolution: whether every value of a writer schema can be read with a reader schema.
//!
//! Pairs of types are checked from a queue, once each, so long chains of named types use no stack.
use super::{Avro, Field, Name, Node, split_name};
use crate::compatibility::VIOLATIONS_MAX;
use crate::limits::Budget;
use crate::{Incompatibility, Result};
use std::collections::{HashMap, HashSet, VecDeque};
use std::mem::discriminant;

/// The reader's record and field, unless it is the top level.
type Location<'a> = Option<(&'a str, &'a str)>;

/// The cost of queueing a pair, in steps.
const PAIR_STEPS: usize = 8;
/// The pairs of one check in addition to one for each type of the two schemas. It bounds the memory.
const EXTRA_PAIRS_MAX: usize = 100_000;

struct Check<'a> {
    reader: &'a [Node],
    writer: &'a [Node],
    queue: VecDeque<(usize, usize, Location<'a>)>,
    pairs_left: usize,
    budget: Budget,
    found: Vec<Incompatibility>,
}

impl Avro {
    pub(crate) fn incompatibilities(&self, writer: &Avro) -> Vec<Incompatibility> {
        let queue = [(self.root, writer.root, None)].into();
        let mut check = Check {
            reader: &self.nodes,
            writer: &writer.nodes,
            queue,
            pairs_left: EXTRA_PAIRS_MAX + self.nodes.len() + writer.nodes.len(),
            budget: Budget::default(),
            found: Vec::new(),
        };
        let mut seen = HashSet::new();
        while let Some((reader, writer, location)) = check.queue.pop_front() {
            if seen.insert((reader, writer))
                && let Err(error) = check.pair(reader, writer, location)
            {
                return vec![error.into()];
            }
        }
        check.found
    }
}

impl<'a> Check<'a> {
    fn report(&mut self, rule: &'static str, location: Location, detail: std::fmt::Arguments) {
        if self.found.len() < VIOLATIONS_MAX {
            let location = location.map(|(record, field)| format!("{record}.{field}")).unwrap_or_default();
            self.found.push(Incompatibility::new(rule, &location, detail.to_string()));
        }
    }

    fn enqueue(&mut self, reader: usize, writer: usize, at: Location<'a>) -> Result<()> {
        self.queue.push_back((reader, writer, at));
        self.pairs_left = self.pairs_left.saturating_sub(1);
        self.budget.spend(if self.pairs_left > 0 { PAIR_STEPS } else { usize::MAX })
    }

    fn pair(&mut self, reader_index: usize, writer_index: usize, at: Location<'a>) -> Result<()> {
        let (reader, writer) = (&self.reader[reader_index], &self.writer[writer_index]);
        let (read, written) = (reader.label(), writer.label());
        let cost = |node: &Node| 1 + node.name().map_or(0, |name| name.aliases.len());
        self.budget.spend(cost(reader))?;
        match (reader, writer) {
            (_, Node::Union(all)) => all.iter().try_for_each(|it| self.enqueue(reader_index, *it, at))?,
            (Node::Union(all), _) => {
                self.budget.spend(all.iter().map(|it| cost(&self.reader[*it])).sum())?;
                let candidates = all.iter().filter(|it| is_match(&self.reader[**it], writer));
                match candidates.min_by_key(|it| self.reader[**it].label() != written) {
                    Some(branch) => self.enqueue(*branch, writer_index, at)?,
                    None => self.report(
                        "MISSING_UNION_BRANCH",
                        at,
                        format_args!("the reader's union lacks {written}"),
                    ),
                }
            }
            _ if !is_match(reader, writer) => {
                let rule = if discriminant(reader) == discriminant(writer) {
                    "NAME_MISMATCH"
                } else {
                    "TYPE_MISMATCH"
                };
                self.report(rule, at, format_args!("{written} cannot be read as {read}"));
            }
            (Node::Array(a), Node::Array(b)) | (Node::Map(a), Node::Map(b)) => self.enqueue(*a, *b, at)?,
            (Node::Fixed(_, a, _), Node::Fixed(_, b, _)) if a != b => {
                self.report(
                    "FIXED_SIZE_MISMATCH",
                    at,
                    format_args!("{read} has size {a} in the reader and {b} in the writer"),
                );
            }
            (Node::Enum { symbols: known, has_default: false, .. }, Node::Enum { symbols, .. }) => {
                self.budget.spend(known.len() + symbols.len())?;
                let known: HashSet<_> = known.iter().collect();
                for symbol in symbols.iter().filter(|it| !known.contains(it)) {
                    self.report(
                        "MISSING_ENUM_SYMBOLS",
                        at,
                        format_args!("the reader's {read} lacks {symbol} and has no default"),
                    );
                }
            }
            (Node::Record(_, fields), Node::Record(_, written)) => self.fields(read, fields, written)?,
            _ => {}
        }
        Ok(())
    }

    fn fields(&mut self, record: &'a str, fields: &'a [Field], written: &[Field]) -> Result<()> {
        self.budget.spend(written.len())?;
        let written: HashMap<_, _> = written.iter().map(|it| (&it.name, it.node)).collect();
        for field in fields {
            self.budget.spend(1 + field.aliases.len())?;
            let at = Some((record, field.name.as_str()));
            match [&field.name].into_iter().chain(&field.aliases).find_map(|name| written.get(name)) {
                Some(node) => self.enqueue(field.node, *node, at)?,
                None if field.default.is_some() => {}
                None => self.report(
                    "READER_FIELD_MISSING_DEFAULT_VALUE",
                    at,
                    format_args!("the writer lacks this field, so the reader needs a default for it"),
                ),
            }
        }
        Ok(())
    }
}

/// Whether the types match or can be promoted, without regard to their contents.
fn is_match(reader: &Node, writer: &Node) -> bool {
    match (reader, writer) {
        (Node::Long { .. } | Node::Float | Node::Double, Node::Int { .. } | Node::Long { .. })
        | (Node::Double, Node::Float)
        | (Node::String | Node::Bytes(_), Node::String | Node::Bytes(_)) => true,
        _ => {
            discriminant(reader) == discriminant(writer)
                && reader.name().zip(writer.name()).is_none_or(is_same_name)
        }
    }
}

fn is_same_name((reader, writer): (&Name, &Name)) -> bool {
    let ((space, name), written) = (split_name(&reader.full, ""), split_name(&writer.full, ""));
    name == written.1 || reader.aliases.iter().any(|alias| split_name(alias, space) == written)
}
