//! Compares the copied znodes with the source's, while clients change them.
//!
//! The local tree is read first and the source's second. A znode that differs is ignored if the source's log changes it in between.
use super::source::{Source, invalid};
use super::{blocking, changes, full_copy};
use client::kafka::Kafka;
use controller::link::{Holder, ZnodePaths};
use ensemble::Ensemble;
use ensemble::link::{Position, ReadStart, Rejection, StoredState, transaction_of};
use history::Znodes;
use history::link::Scope;
use history::znodes::{QUOTA, QUOTA_STATS, parent_of};
use log::CheckedBatches;
use std::collections::BTreeMap;
use tree::Op;

fn copied_position(ensemble: &Ensemble) -> Option<Position> {
    ensemble.read(|view| StoredState::of(view.tree())).state.following?.position
}

/// The end of the source's log.
pub(crate) async fn source_end(source: &Kafka) -> Result<i64, Rejection> {
    Ok(Source::new(source).read(ReadStart::Start).await?.0.end)
}

/// Whether the copy has every change below this offset of the source's log.
pub(crate) async fn has_reached(ensemble: &Ensemble, source: &Kafka, end: i64) -> Result<bool, Rejection> {
    let Some(position) = copied_position(ensemble) else { return Ok(false) };
    let mut is_reached = true;
    match visit_changes(ensemble, &mut Source::new(source), position, end, |_| is_reached = false).await {
        Err(Rejection::OutOfRange) => Ok(false),
        outcome => outcome.map(|()| is_reached),
    }
}

/// Who has each differing znode, and its path if the client may see that. `None` while there is no complete copy that the source's log continues.
pub(crate) async fn compare(
    ensemble: &Ensemble,
    source: &Kafka,
    paths: ZnodePaths,
) -> Result<Option<Vec<(Holder, Option<String>)>>, Rejection> {
    let Some(position) = copied_position(ensemble) else { return Ok(None) };
    let ours = blocking(ensemble, |it| it.read(|view| Scope::of(view.tree())).znodes(it)).await?;
    let mut source = Source::new(source);
    let (replay, end, _) = full_copy::download(ensemble, &mut source).await?;
    let mut differing = blocking(ensemble, move |_| {
        let tree = replay.tree().ok_or("the source's snapshot is incomplete")?;
        let (scope, mut theirs) = (Scope::of(tree), Znodes::of(tree));
        theirs.nodes.retain(|path, node| scope.includes(path) && node.session().is_none());
        Ok(differences(&ours, &theirs, paths))
    })
    .await?;
    if !differing.is_empty() {
        // The copy may have advanced while it was read, and beyond the node of the source that served the download.
        let until = end.offset.max(copied_position(ensemble).map_or(0, |it| it.offset));
        match visit_changes(ensemble, &mut source, position, until, |path| _ = differing.remove(path)).await {
            Err(Rejection::OutOfRange) => return Ok(None),
            outcome => outcome?,
        }
    }
    Ok(Some(
        differing.into_iter().map(|(path, (holder, is_named))| (holder, is_named.then_some(path))).collect(),
    ))
}

/// Who has each differing znode, and whether it may be named. Versions are not compared, because a copy's can be higher.
fn differences(ours: &Znodes, theirs: &Znodes, paths: ZnodePaths) -> BTreeMap<String, (Holder, bool)> {
    let is_open = |path: &str| {
        let mut nodes = [ours, theirs].into_iter().filter_map(|it| it.nodes.get(path));
        nodes.all(|node| node.acl.as_ref().is_some_and(|acl| acl.is_open()))
    };
    let is_named = |path: &str| match paths {
        ZnodePaths::None => false,
        ZnodePaths::Open => std::iter::successors(parent_of(path), |path| parent_of(path)).all(is_open),
        ZnodePaths::All => true,
    };
    let mut found = BTreeMap::new();
    for path in ours.nodes.keys().chain(theirs.nodes.keys()) {
        // Each cluster counts the usage of its quotas itself.
        let is_usage = path.starts_with(QUOTA) && path.ends_with(QUOTA_STATS);
        let holder = match (ours.nodes.get(path), theirs.nodes.get(path)) {
            (Some(one), Some(other))
                if (one.data == other.data || is_usage)
                    && (&one.acl, one.owner) == (&other.acl, other.owner) =>
            {
                continue;
            }
            (Some(_), Some(_)) => Holder::Both,
            (Some(_), None) => Holder::Local,
            (None, _) => Holder::Source,
        };
        found.insert(path.to_string(), (holder, is_named(path)));
    }
    found
}

/// Visits the paths of the copied znodes that the source's log changes from a position up to an offset.
async fn visit_changes(
    ensemble: &Ensemble,
    source: &mut Source<'_>,
    mut from: Position,
    until: i64,
    mut visit: impl FnMut(&str),
) -> Result<(), Rejection> {
    let scope = ensemble.read(|view| Scope::of(view.tree()));
    while from.offset < until {
        let (chunk, next) = source.read(ReadStart::Log(from)).await?;
        for batch in CheckedBatches::new(chunk.batches) {
            let batch = batch.map_err(invalid)?;
            let txn = transaction_of(&batch).map_err(invalid)?.filter(|_| batch.header().base_offset < until);
            let ops = txn.into_iter().flat_map(|txn| changes::of_transaction(&scope, txn));
            ops.filter(|op| !matches!(op, Op::Create(create) if create.mode.is_ephemeral()))
                .for_each(|op| visit(op.path()));
        }
        match next {
            ReadStart::Log(next) if next.offset > from.offset => from = next,
            _ => return Err(Rejection::Unavailable("a node of the source is behind".to_owned())),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::znodes::Znode;
    use tree::AclList;

    fn znodes(all: &[(&str, &str)]) -> Znodes {
        let nodes = all.iter().map(|(path, data)| ((*path).into(), Znode::plain(Some(data.as_bytes()))));
        let mut znodes = Znodes { nodes: nodes.collect(), ..Znodes::default() };
        znodes.nodes.get_mut("/secret").unwrap().acl = Some(AclList::closed());
        znodes
    }

    #[test]
    fn a_znode_is_named_only_for_a_client_that_could_list_it() {
        let ours =
            znodes(&[("/", ""), ("/same", "1"), ("/other", "1"), ("/secret", ""), ("/secret/ours", "")]);
        let theirs = znodes(&[("/", ""), ("/same", "1"), ("/other", "2"), ("/secret", ""), ("/theirs", "")]);
        for (paths, [open, closed]) in
            [(ZnodePaths::None, [false; 2]), (ZnodePaths::Open, [true, false]), (ZnodePaths::All, [true; 2])]
        {
            let expected = [
                ("/other".to_owned(), (Holder::Both, open)),
                ("/secret/ours".to_owned(), (Holder::Local, closed)),
                ("/theirs".to_owned(), (Holder::Source, open)),
            ];
            assert_eq!(differences(&ours, &theirs, paths), BTreeMap::from(expected));
        }
    }
}
