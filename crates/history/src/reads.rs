//! Reads a subtree at one point, and compares it at two points.
use crate::error::Error;
use crate::query::Query;
use crate::replay::State;
use crate::response::{Item, ResponseBuilder};
use jute::history::EntryKind;

pub(crate) fn read(query: &Query<'_>, out: &mut ResponseBuilder) -> Result<(), Error> {
    let states = [State::at(&query.log, &query.scope, query.to, out.data_bytes_max)?];
    states[0].get(query.root).ok_or(Error::NoNode(query.to))?;
    let describe = |path: &str| {
        Some(Item { after: states[0].get(path).cloned(), ..Item::note(EntryKind::Present, path, "") })
    };
    query.walk(&states, &[query.to], describe, |item| {
        out.push(&item);
    })
}

pub(crate) fn diff(query: &Query<'_>, out: &mut ResponseBuilder) -> Result<(), Error> {
    let states = State::at_both(&query.log, &query.scope, query.from, query.to)?;
    let [before, after] = &states;
    before.get(query.root).or(after.get(query.root)).ok_or(Error::NoNode(query.from))?;
    let describe = |path: &str| {
        Item::change(path, before.get(path), after.get(path)).filter(|item| !item.is_unchanged())
    };
    query.walk(&states, &[query.from, query.to], describe, |item| {
        out.push(&item);
    })
}
