//! Converts the source's transactions, and the difference between two trees, to the operations of a [`tree::Request::Link`].
use bytes::Bytes;
use history::Znodes;
use history::link::Scope;
use history::znodes::{QUOTA, QUOTA_STATS, Znode, parent_of};
use std::collections::BTreeSet;
use tree::{ANY_VERSION, AclList, Change, Create, CreateMode, Op, Owner, RawStat, Tree, Txn, ZnodePath};

/// The approximate size of a record without its path, data and ACL.
const RECORD_BYTES: usize = 128;

/// The operations that repeat a transaction of the source.
pub(super) fn of_transaction(scope: &Scope, txn: Txn) -> Vec<Op> {
    let convert = |change: Change| match change {
        Change::Create { path, owner, .. }
            if matches!(owner, Owner::Session(_)) || !scope.includes(&path) =>
        {
            let (acl, mode) = (AclList::open(), CreateMode::Ephemeral);
            scope.includes_counter_for(&path).then_some(Op::Create(Create {
                path,
                data: None,
                acl,
                mode,
                ttl_ms: None,
            }))
        }
        _ if !change.path().is_some_and(|path| scope.includes(path)) => None,
        Change::Create { path, data, acl, owner } => Some(creation(path, data, acl, owner)),
        Change::SetData { path, data, .. } => Some(Op::SetData { path, data, version: ANY_VERSION }),
        Change::SetAcl { path, acl, aversion, .. } => Some(Op::SetAcl { path, acl, version: aversion }),
        Change::SetCounters { path, version, cversion, .. } => Some(counters(path, version, cversion)),
        Change::Delete { path } => Some(Op::Remove { path }),
        // Each cluster counts the usage of its quotas itself.
        Change::SetUsage { .. } | Change::OpenSession { .. } | Change::CloseSession { .. } => None,
    };
    txn.changes.into_iter().filter_map(convert).collect()
}

pub(super) fn counters(path: ZnodePath, version: i32, cversion: i32) -> Op {
    Op::RaiseCounters { path, version, cversion, aversion: 0 }
}

fn creation(path: ZnodePath, data: Option<Bytes>, acl: AclList, owner: Owner) -> Op {
    let (mode, ttl_ms) = history::mode_of(owner);
    Op::Create(Create { path, data, acl, mode, ttl_ms })
}

/// About how many bytes an operation adds to the log. Some records repeat the data of a znode.
pub(super) fn logged_bytes(tree: &Tree, op: &Op) -> usize {
    let repeated = match op {
        Op::Create(create) if create.mode.is_ephemeral() => parent_of(&create.path),
        Op::SetAcl { path, .. } | Op::RaiseCounters { path, .. } => Some(&**path),
        _ => None,
    };
    RECORD_BYTES + op.size() + repeated.and_then(|path| tree.get(path)?.data()).map_or(0, <[u8]>::len)
}

/// The operations that give `live` the znodes, ACLs and versions of `wanted`. No sequence counter decreases.
pub(super) fn difference(live: &Znodes, wanted: &Znodes) -> Vec<Op> {
    let mut removed = BTreeSet::new();
    for (path, node) in &live.nodes {
        let stays = wanted.nodes.get(path).is_some_and(|it| it.owner == node.owner);
        if !stays || parent_of(path).is_some_and(|parent| removed.contains(parent)) {
            removed.insert(&**path);
        }
    }
    let mut ops: Vec<Op> = removed.iter().rev().map(|path| Op::Remove { path: (*path).into() }).collect();
    let mut last = Vec::new();
    for (name, node) in &wanted.nodes {
        let kept = live.nodes.get(name).filter(|_| !removed.contains(&**name));
        let stat = update(name, kept.map(|it| &**it), node, &mut ops);
        if stat.version != node.stat.version || stat.cversion < node.stat.cversion {
            last.push(counters((&**name).into(), node.stat.version, node.stat.cversion));
        }
    }
    // The counters come last, because creating children raises them too.
    ops.extend(last);
    ops
}

/// Adds the operations for the data and the ACL of one znode. Returns its counters after them.
fn update(name: &str, live: Option<&Znode>, wanted: &Znode, ops: &mut Vec<Op>) -> RawStat {
    let data = || wanted.data.as_deref().map(Bytes::copy_from_slice);
    let acl = || wanted.acl.clone().unwrap_or_else(AclList::closed);
    let is_usage = name.starts_with(QUOTA) && name.ends_with(QUOTA_STATS);
    let mut stat = live.map(|it| it.stat).unwrap_or_default();
    match live {
        None => ops.push(creation(name.into(), data(), acl(), Owner::from_raw(wanted.owner))),
        Some(live) if live.data != wanted.data && !is_usage => {
            ops.push(Op::SetData { path: name.into(), data: data(), version: ANY_VERSION });
            stat.version = tree::next_version(stat.version);
        }
        Some(_) => {}
    }
    if stat.aversion != wanted.stat.aversion || live.is_some_and(|it| it.acl != wanted.acl) {
        ops.push(Op::SetAcl { path: name.into(), acl: acl(), version: wanted.stat.aversion });
    }
    stat
}
