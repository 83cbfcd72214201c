//! Executes a plan as ordinary transactions, with the client's own permissions.
//!
//! Invariants: all writes to one znode are in one transaction, so old data never appears under the wrong ACL. The
//! transaction that restores a child also raises the sequence counter of its parent, so no committed state has a
//! child whose name the parent would issue. A znode that was modified after the plan becomes a conflict.
//! The exception to the first rule is the final ACL of a large subtree's parent; see `interim_acls`.
//! Tested in `crates/node/tests/it/history`.
use crate::access::Access;
use crate::counters::Counters;
use crate::error::Error;
use crate::interim_acls::FinalAcls;
use crate::plan::{self, COUNTERS, Plan};
use crate::replay::{Node, is_within};
use crate::response::Item;
use crate::znodes::parent_of;
use ensemble::Refusal;
use std::collections::{HashMap, HashSet};
use std::ops::Range;
use tree::{
    ANY_VERSION, AclList, Create, ExtensionOp, Op, Owner, Perms, RawStat, Refused, Stat, TreeError, ZnodePath,
};

/// The znodes and bytes after which a transaction ends. Other writes wait while it is validated and applied.
const BATCH_ZNODES: usize = 512;
const BATCH_BYTES: usize = 256 << 10;
const MODIFIED: &str = "modified by another client in the meantime";
const JAMS_PARENT: &str = "the sequence counter of the parent cannot be raised without ADMIN permission";

/// Items whose write is rejected become conflicts.
pub(crate) async fn apply<F: Future<Output = Result<(), Refusal>>>(
    access: &Access,
    Plan { items, counters, final_acls }: &mut Plan,
    write: impl Fn(Vec<Op>) -> F,
    is_cancelled: impl Fn() -> bool,
) -> Result<(), Error> {
    let (mut next, mut size) = (0, BATCH_ZNODES);
    // The indexes of the items whose znodes have their interim ACL.
    let mut unfinished = Vec::new();
    while next < items.len() {
        let (count, mut batch) = next_batch(access, counters, &mut items[next..], size);
        batch.iter_mut().for_each(|(index, _)| *index += next);
        let remaining =
            add_final_acls(access, final_acls, items, &unfinished, next..next + count, &mut batch);
        let (owners, ops): (Vec<usize>, Vec<Op>) = batch.into_iter().unzip();
        let result = match ops.is_empty() {
            _ if is_cancelled() => Err(Refusal::SessionMoved),
            true => Ok(()),
            false => write(ops).await,
        };
        match result {
            Ok(()) => (next, size, unfinished) = (next + count, (size * 2).min(BATCH_ZNODES), remaining),
            Err(Refusal::Tree(Refused { error, index }))
                if index < owners.len()
                    && !matches!(error, TreeError::SessionExpired | TreeError::SessionMoved) =>
            {
                let item = &mut items[owners[index]];
                match error {
                    // Only the counters of this conflict were to be raised. They are left alone now.
                    _ if !item.kind.is_change() => item.after = None,
                    TreeError::BadVersion | TreeError::NodeExists => item.set_conflict(MODIFIED),
                    error => item.set_conflict(error),
                }
                // Smaller transactions keep a series of conflicts from taking quadratic time.
                size = size.div_ceil(2);
            }
            Err(refusal) => {
                let done = items[..next].iter().filter(|item| item.kind.is_change()).count();
                return Err(Error::Unavailable(format!(
                    "interrupted after at least {done} changes: {refusal}; repeat the request to finish"
                )));
            }
        }
        tokio::task::yield_now().await;
    }
    Ok(())
}

fn writes_content(item: &Item) -> bool {
    item.kind.is_change() && item.detail != COUNTERS
}

/// Ends the transaction of the items `covered` with the ACL of each znode whose subtree it completes. Returns the items whose
/// znodes still have their interim ACL after it.
fn add_final_acls(
    access: &Access,
    final_acls: &FinalAcls,
    items: &mut [Item],
    unfinished: &[usize],
    covered: Range<usize>,
    batch: &mut Vec<(usize, Op)>,
) -> Vec<usize> {
    let mut remaining = Vec::new();
    for index in unfinished.iter().copied().chain(covered.clone()) {
        let item = &items[index];
        let Some(acl) = final_acls.get(&item.path).filter(|_| writes_content(item)) else { continue };
        if items.get(covered.end).is_some_and(|next| is_within(&next.path, &item.path)) {
            remaining.push(index);
            continue;
        }
        let version = match covered.contains(&index) {
            true => Some(ANY_VERSION),
            false => access.ensemble.read(|view| {
                let (live, interim) = view.tree().get(&item.path).zip(item.after.as_ref())?;
                (*live.acl() == interim.acl).then(|| live.raw_stat().aversion)
            }),
        };
        match version {
            Some(version) => {
                batch.push((index, Op::SetAcl { path: (&*item.path).into(), acl: acl.clone(), version }))
            }
            None => items[index].set_conflict(MODIFIED),
        }
    }
    remaining
}

/// The number of items that the next transaction covers, and its operations with the indexes of their items.
fn next_batch(
    access: &Access,
    counters: &Counters,
    items: &mut [Item],
    size: usize,
) -> (usize, Vec<(usize, Op)>) {
    let (mut ops, mut raises, mut bytes, mut count) = (Vec::new(), Vec::new(), 0, 0);
    // The ACLs that the transaction gives to znodes, and the parents whose counters it raises.
    let (mut acls, mut parents) = (HashMap::<Box<str>, AclList>::new(), HashSet::<Box<str>>::new());
    for (index, item) in items.iter_mut().enumerate() {
        count += 1;
        if writes_content(item) && is_modified(access, item) {
            item.set_conflict(MODIFIED);
        }
        if item.kind.is_change()
            && item.before.is_none()
            && let Some(parent) = parent_of(&item.path).filter(|parent| !parents.contains(*parent))
        {
            match raise_parent(access, counters, parent, acls.get(parent)) {
                Ok(op) => {
                    raises.extend(op.map(|op| (index, op)));
                    parents.insert(parent.into());
                }
                Err(reason) => item.set_conflict(reason),
            }
        }
        if writes_content(item) {
            bytes += item.memory();
            ops.extend(item.before.as_ref().map(|current| (index, precondition(&item.path, current))));
            ops.extend(operations(access, item).into_iter().map(|op| (index, op)));
            acls.extend(item.after.as_ref().map(|wanted| (item.path.clone(), wanted.acl.clone())));
        }
        if let Some((op, true)) = plan::raise(access, counters, item) {
            bytes += if writes_content(item) { 0 } else { item.memory() };
            raises.push((index, op));
            parents.insert(item.path.clone());
        }
        // A container or TTL znode gets its first child in the same transaction, so that it cannot expire first.
        let awaits_child =
            item.after.as_ref().is_some_and(|node| node.owner != Owner::Persistent && node.children > 0);
        let is_full = match awaits_child {
            true => count >= 2 * BATCH_ZNODES || bytes >= 2 * BATCH_BYTES,
            false => count >= size || bytes >= BATCH_BYTES,
        };
        if is_full {
            break;
        }
    }
    // Last, because creating children raises the counter too.
    ops.append(&mut raises);
    (count, ops)
}

/// The operation for the parent of a restored child. It is sent even if the counter is high enough now, because another
/// client may recreate the parent meanwhile. `new_acl` is set if the transaction writes the parent.
fn raise_parent(
    access: &Access,
    counters: &Counters,
    path: &str,
    new_acl: Option<&AclList>,
) -> Result<Option<Op>, &'static str> {
    let Some(highest) = counters.get(path) else { return Ok(None) };
    let live = access
        .ensemble
        .read(|view| view.tree().get(path).map(|it| (it.raw_stat().cversion, it.acl().clone())));
    let acl = new_acl.or(live.as_ref().map(|(_, acl)| acl));
    if acl.is_none_or(|acl| access.may_raise_counters(acl, false)) {
        return Ok(Some(highest.raise_parent(path)));
    }
    if live.map_or(0, |(cversion, _)| cversion) < highest.cversion { Err(JAMS_PARENT) } else { Ok(None) }
}

/// Makes the leader reject the transaction if the znode has changed.
fn precondition(path: &str, current: &Node) -> Op {
    let (path, RawStat { czxid, mzxid, version, aversion, .. }) = (path.into(), current.stat);
    let stat = Stat { czxid, mzxid, version, aversion, ..Stat::ANY };
    ExtensionOp::CheckStat { path, version, stat }.into()
}

/// Finds most conflicts in this node's tree, without a rejected transaction.
fn is_modified(access: &Access, item: &Item) -> bool {
    let identity = |stat: RawStat| (stat.czxid, stat.mzxid, stat.aversion);
    let live = access.ensemble.read(|view| view.tree().get(&item.path).map(|node| node.raw_stat()));
    live.map(identity) != item.before.as_ref().map(|node| identity(node.stat))
}

fn operations(access: &Access, item: &Item) -> Vec<Op> {
    let path = || ZnodePath::from(&*item.path);
    match (item.before.as_deref(), item.after.as_deref()) {
        (Some(current), Some(wanted)) if current.owner == wanted.owner || current.children > 0 => {
            let RawStat { version, aversion, .. } = current.stat;
            let data = (current.data != wanted.data).then(|| Op::SetData {
                path: path(),
                data: wanted.data.clone(),
                version,
            });
            let acl = (current.acl != wanted.acl).then(|| Op::SetAcl {
                path: path(),
                acl: wanted.acl.clone(),
                version: aversion,
            });
            let ordered = if access.permits(&current.acl, Perms::WRITE) { [data, acl] } else { [acl, data] };
            ordered.into_iter().flatten().collect()
        }
        (current, wanted) => {
            let delete = current.map(|current| Op::Delete { path: path(), version: current.stat.version });
            delete.into_iter().chain(wanted.map(|wanted| create(path(), wanted))).collect()
        }
    }
}

fn create(path: ZnodePath, node: &Node) -> Op {
    let (mode, ttl_ms) = crate::restore::mode_of(node.owner);
    Op::Create(Create { path, data: node.data.clone(), acl: node.acl.clone(), mode, ttl_ms })
}
