//! Executes a plan as ordinary transactions, with the client's own permissions.
//!
//! Invariants: all writes to one znode are in one transaction, so old data never appears under the wrong ACL, and
//! a recreated parent never repeats a sequence number. A znode that was modified after the plan becomes a conflict.
use crate::access::Access;
use crate::error::Error;
use crate::plan::needs_counters;
use crate::replay::Node;
use crate::response::Item;
use ensemble::{ClusterLevel, Refusal};
use tree::{Create, ExtensionOp, Op, Owner, Perms, RawStat, Refused, Stat, TreeError, ZnodePath, Zxid};

/// The znodes and bytes after which a transaction ends. Other writes wait while it is validated and applied.
const BATCH_ZNODES: usize = 512;
const BATCH_BYTES: usize = 256 << 10;
const MODIFIED: &str = "modified by another client in the meantime";

/// Items whose write is rejected become conflicts.
pub(crate) async fn apply<F: Future<Output = Result<(), Refusal>>>(
    access: &Access,
    items: &mut [Item],
    write: impl Fn(Vec<Op>) -> F,
    is_cancelled: impl Fn() -> bool,
) -> Result<(), Error> {
    let (mut next, mut size) = (0, BATCH_ZNODES);
    while next < items.len() {
        let (count, batch) = next_batch(access, &mut items[next..], size);
        let (owners, ops): (Vec<usize>, Vec<Op>) = batch.into_iter().unzip();
        let result = match ops.is_empty() {
            _ if is_cancelled() => Err(Refusal::SessionMoved),
            true => Ok(()),
            false => write(ops).await,
        };
        match result {
            Ok(()) => (next, size) = (next + count, (size * 2).min(BATCH_ZNODES)),
            Err(Refusal::Tree(Refused { error, index }))
                if index < owners.len()
                    && !matches!(error, TreeError::SessionExpired | TreeError::SessionMoved) =>
            {
                let item = &mut items[next + owners[index]];
                match error {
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

/// The number of items that the next transaction covers, and its operations with the indexes of their items.
fn next_batch(access: &Access, items: &mut [Item], size: usize) -> (usize, Vec<(usize, Op)>) {
    let (mut ops, mut counters, mut bytes, mut count) = (Vec::new(), Vec::new(), 0, 0);
    let level = access.ensemble.ensemble_level();
    for (index, item) in items.iter_mut().enumerate() {
        count += 1;
        if item.kind.is_change() && is_modified(access, item) {
            item.set_conflict(MODIFIED);
        }
        if item.kind.is_change() {
            bytes += item.memory();
            ops.extend(item.before.as_ref().map(|current| (index, precondition(&item.path, current, level))));
            ops.extend(operations(access, item).into_iter().map(|op| (index, op)));
            if let Some(wanted) = &item.after
                && needs_counters(item.before.as_deref(), wanted)
                && access.permits(&wanted.acl, Perms::ADMIN)
            {
                let RawStat { version, cversion, .. } = wanted.stat;
                counters.push((index, Op::RaiseCounters { path: (*item.path).into(), version, cversion }));
            }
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
    ops.append(&mut counters);
    (count, ops)
}

/// Makes the leader reject the transaction if the znode has changed. Older leaders can compare only the version.
fn precondition(path: &str, current: &Node, level: ClusterLevel) -> Op {
    let (path, RawStat { czxid, mzxid, version, aversion, .. }) = (path.into(), current.stat);
    if level < ClusterLevel::KEEPER_EXTENSIONS {
        return Op::Check { path, version };
    }
    // Fields that are -1 are not compared.
    let stat = Stat {
        czxid,
        mzxid,
        version,
        aversion,
        ctime_ms: -1,
        mtime_ms: -1,
        cversion: -1,
        ephemeral_owner: -1,
        data_length: -1,
        num_children: -1,
        pzxid: Zxid(-1),
    };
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
