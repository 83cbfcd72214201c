//! Locks, elections and memberships: znodes with ephemeral children, interpreted according to the ZooKeeper client recipes.
//!
//! Children with a sequence number are a queue, in which the first holds the lock or leads, and readers hold it together up to the first writer.
//! Children without one are not part of the queue.
use super::RequestContext;
use super::blob;
use super::paging::Paging;
use super::problem::CallResult;
use super::sessions::{self, EPHEMERALS_MAX, id_text};
use super::znodes::{child_of, smallest};
use serde_json::{Value, json};
use std::collections::{BTreeSet, HashMap};
use tree::{Owner, SessionId};
use zookeeper::{AuthorizedView, Client};

/// How many children of one znode are shown.
const SHOWN_MAX: usize = 20;
/// How much of their data is shown. It often identifies the holder.
const DATA_BYTES_MAX: usize = 200;
/// The digits of a sequence number.
const DIGITS: usize = 10;
/// The markers that kazoo and Curator put in the names of read locks.
const READERS: [&str; 2] = ["__rlock__", "__READ__"];

/// The sequence number in a name. Digits that the parent's counter has not reached, such as a Unix time, are not one.
fn sequence(name: &str, counter: i32) -> Option<i32> {
    let digits = name.get(name.len().checked_sub(DIGITS)?..)?;
    digits
        .bytes()
        .all(|digit| digit.is_ascii_digit())
        .then(|| digits.parse().ok())?
        .filter(|number| *number < counter)
}

/// How many at the head of a queue hold it, if it is not empty.
fn holders<'a>(queue: impl Iterator<Item = &'a str>) -> usize {
    queue.take_while(|name| READERS.iter().any(|mark| name.contains(mark))).count().max(1)
}

pub(super) async fn list(context: &RequestContext<'_>, paging: Paging) -> CallResult {
    let internal_client = context.tree()?;
    let owners: Vec<_> =
        internal_client.read(|view| view.sessions().filter(|(_, _, count)| *count > 0).collect());
    let (mut parents, mut left, mut is_cut) = (BTreeSet::new(), EPHEMERALS_MAX, false);
    for (session, _, count) in owners {
        is_cut |= count > left;
        let Some(rest) = left.checked_sub(count) else { continue };
        left = rest;
        for path in
            internal_client.read(|view| view.ephemerals(session)).iter().filter(|path| paging.finds(path))
        {
            parents.insert(path[..path.rfind('/').unwrap_or(0).max(1)].to_owned());
        }
    }
    let parents: Vec<String> = parents.into_iter().collect();
    let clients = sessions::clients(context, internal_client).unwrap_or_default();
    let rows = paging
        .of(&parents)
        .iter()
        .filter_map(|parent| internal_client.read(|view| show(view, parent, &clients)));
    Ok(json!({ "total": parents.len(), "rows": rows.collect::<Vec<_>>(), "is_cut": is_cut }))
}

fn show(view: AuthorizedView<'_>, parent: &str, clients: &HashMap<SessionId, Client>) -> Option<Value> {
    let node = view.node(parent).ok()?;
    let children = node.children().take(EPHEMERALS_MAX + 1);
    // The head of a queue is unknown unless all children are read.
    let counter = if children.len() <= EPHEMERALS_MAX { node.raw_stat().cversion } else { 0 };
    // An unreadable child still has its position in the queue.
    let takes_part = |(number, name): &(Option<i32>, &str)| match view.node(&child_of(parent, name)) {
        Ok(child) => child.owner().is_ephemeral(),
        Err(_) => number.is_some(),
    };
    let all = children.map(|name| (sequence(name, counter), name)).filter(takes_part);
    let (mut queue, others): (Vec<_>, Vec<_>) = all.partition(|(number, _)| number.is_some());
    queue.sort_unstable();
    let (total, holding) = (queue.len() + others.len(), holders(queue.iter().map(|(_, name)| *name)));
    let others = smallest(others.into_iter(), SHOWN_MAX);
    let entries = queue.iter().chain(&others).take(SHOWN_MAX).enumerate().map(|(place, (number, name))| {
        let child = view.node(&child_of(parent, name)).ok();
        let session =
            child.and_then(|child| if let Owner::Session(id) = child.owner() { Some(id) } else { None });
        json!({
            "name": name,
            "holds": number.map(|_| place < holding),
            "session": session.map(|id| id_text(id.0)),
            "address": session.and_then(|id| clients.get(&id)).map(|client| client.remote.to_string()),
            "since": child.map(|child| child.stat().ctime_ms),
            "data": blob::show(child.and_then(|child| child.data()), DATA_BYTES_MAX),
        })
    });
    Some(
        json!({ "path": parent, "waiting": queue.len().checked_sub(holding), "total": total, "entries": entries.collect::<Vec<_>>() }),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_holds_and_readers_hold_together() {
        assert_eq!(holders(["a__lock__", "b__rlock__"].into_iter()), 1);
        assert_eq!(holders(["a__READ__", "b__READ__", "c__WRIT__", "d__READ__"].into_iter()), 2);
        assert_eq!(
            ["x-0000000012", "12", "ä000000012", "+000000012", "x-0000000013"].map(|name| sequence(name, 13)),
            [Some(12), None, None, None, None]
        );
    }
}
