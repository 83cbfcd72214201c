//! The znode workload of two linked clusters. It writes to both at all times, and only the active one may accept.
//!
//! Each transaction creates a sequential child of [`ITEMS`] and sets [`LAST`] to the same unique value, so a tree shows whether it has
//! a prefix of whole transactions.
use base::Mutex;
use bytes::Bytes;
use ensemble::{Ensemble, OpResult};
use std::collections::BTreeMap;
use std::sync::Arc;
use tree::{AclList, AuthId, Create, CreateMode, Op, Request, Tree};

const ITEMS: &str = "/items";
const LAST: &str = "/last";
/// A failover raises versions by a multiple of this.
const FAILOVER_JUMP: usize = 1_000_000;

/// The values by path.
pub(super) type Items = BTreeMap<String, String>;

/// An acknowledged transaction.
#[derive(Clone, Debug)]
pub(super) struct Written {
    pub(super) path: String,
    pub(super) value: String,
    pub(super) zxid: i64,
}

pub(super) async fn write(ensemble: Ensemble, number: u64, written: Arc<Mutex<Vec<Written>>>) {
    let value = format!("znode-{number:07}");
    let data = Some(Bytes::from(value.clone()));
    let (path, mode) = (format!("{ITEMS}/").into(), CreateMode::PersistentSequential);
    let ops = vec![
        Op::Put { path: ITEMS.into(), data: None },
        Op::Create(Create { path, data: data.clone(), acl: AclList::open(), mode, ttl_ms: None }),
        Op::Put { path: LAST.into(), data },
    ];
    if let Ok((zxid, results)) =
        ensemble.write(None, &[AuthId::new("ip", "127.0.0.1")], Request::Multi(ops)).await
        && let OpResult::Created(path, _) = &results[1]
    {
        written.lock().push(Written { path: path.to_string(), value, zxid: zxid.0 });
    }
}

/// The items of a tree, which must consist of whole transactions.
pub(super) fn items(tree: &Tree) -> Result<Items, String> {
    let text =
        |node: tree::NodeRef<'_>| String::from_utf8_lossy(node.data().unwrap_or_default()).into_owned();
    let children = tree.get(ITEMS).into_iter().flat_map(|parent| parent.child_nodes());
    let items: Items = children.map(|child| (child.path().to_string(), text(child))).collect();
    let last = tree.get(LAST).map(|node| (text(node), node.stat().version as usize % FAILOVER_JUMP + 1));
    let expected = items.values().next_back().map(|value| (value.clone(), items.len()));
    if last == expected {
        Ok(items)
    } else {
        Err(format!("{LAST} has {last:?}, but the children of {ITEMS} end with {expected:?}"))
    }
}

/// Checks that sequence numbers and zxids rise together through all switches, and that none was issued twice.
pub(super) fn check_order(mut written: Vec<Written>) -> Result<(), String> {
    written.sort_by_key(|it| it.zxid);
    let wrong = written.windows(2).find(|pair| pair[0].zxid == pair[1].zxid || pair[0].path >= pair[1].path);
    wrong.map_or(Ok(()), |pair| Err(format!("zxids or sequence numbers went back: {pair:?}")))
}
