//! The durable role of a tree in a cluster link.
//!
//! Invariant: every write of a link also replaces the state by compare-and-set. The position therefore always matches the copied
//! znodes, and a task of a former controller cannot apply anything twice. Tested in `crates/ensemble/tests/suite/link.rs`.
use super::{Position, Promotion};
use crate::{DatedZxid, Ensemble, Refusal};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tree::{Acl, AclList, Create, CreateMode, Id, NodeRef, Op, Perms, READ_ONLY, Request, Tree, Zxid};

/// The znode that holds the [`TreeState`].
pub const STATE_ZNODE: &str = "/zookeeper/link";

/// The content of [`STATE_ZNODE`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TreeState {
    /// Set while the tree is a copy.
    pub following: Option<Following>,
    /// The last promotion of a standby of this cluster.
    pub fence: Option<Fence>,
    /// The same for a standby that does not copy the znodes. Only the source can keep a second standby from being promoted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub claim: Option<Fence>,
    /// What the tree had copied when it last became writable.
    pub origin: Option<Origin>,
    /// The jump of the zxids that was furthest ahead of the clock, in this cluster or in one that it has copied.
    pub furthest_jump: Option<DatedZxid>,
}

impl TreeState {
    /// Keeps a jump if it is further ahead of the clock than the known one.
    pub fn record_jump(&mut self, jump: Option<DatedZxid>, now_ms: i64) {
        self.furthest_jump = DatedZxid::furthest_ahead(self.furthest_jump, jump, now_ms);
    }
}

/// The progress of a copy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Following {
    /// The source's cluster ID.
    pub cluster_id: String,
    /// `None` until a full copy is complete.
    pub position: Option<Position>,
    /// The highest known end offset of the source.
    pub source_end: i64,
    /// The same at the start of the link and before each full copy, which may have followed another history.
    pub highest_end: i64,
    /// The promotion for which the source was read-only at its last response.
    pub fenced_by: Option<Promotion>,
    /// When nothing was last known to be missing, in milliseconds since 1970.
    pub synced_ms: i64,
    /// Whether the znodes may have changes that the source lacks, and must be saved before they are replaced.
    pub has_own_changes: bool,
    /// Whether the source has lost copied transactions, so that the copy waits for an operator.
    pub is_diverged: bool,
    /// Where replaced znodes were saved.
    pub set_aside: Option<String>,
}

/// A standby's request to make this tree read-only.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fence {
    /// The latest attempt.
    pub promotion: Promotion,
    /// Whether the tree has been read-only ever since.
    pub is_active: bool,
}

/// The part of another cluster's history that a tree continues.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    pub cluster_id: String,
    /// Its first offset that was not copied.
    pub offset: i64,
    /// Whether that cluster was fenced before this offset.
    pub is_complete: bool,
}

/// The state as one node has read it. Change it, then [commit](StoredState::commit) it.
#[derive(Clone, Debug)]
pub struct StoredState {
    /// The content.
    pub state: TreeState,
    /// The version of the znode, if a node has created it.
    version: Option<i32>,
}

impl StoredState {
    /// Reads this node's tree, which may be behind.
    pub fn of(tree: &Tree) -> StoredState {
        let znode = own_znode(tree, STATE_ZNODE);
        let mut state: TreeState =
            znode.and_then(|it| serde_json::from_slice(it.data()?).ok()).unwrap_or_default();
        if let Some(fence) = &mut state.fence {
            // An operator can remove the fence.
            fence.is_active &= own_znode(tree, READ_ONLY).is_some();
        }
        StoredState { state, version: znode.map(|it| it.raw_stat().version) }
    }

    /// Reads the state after this node has applied all earlier writes.
    pub async fn latest(ensemble: &Ensemble) -> Result<StoredState, Refusal> {
        ensemble.write(None, &[], Request::Multi(Vec::new())).await?;
        Ok(ensemble.read(|view| StoredState::of(view.tree())))
    }

    /// Writes the state and `ops` as one [`Request::Link`] with a zxid above `after`, unless the state has changed since it was read.
    /// The index in an error counts from the first of `ops`.
    pub async fn commit(
        &mut self,
        ensemble: &Ensemble,
        mut ops: Vec<Op>,
        after: Zxid,
    ) -> Result<Zxid, Refusal> {
        let data =
            Bytes::from(serde_json::to_vec(&self.state).expect("the state consists of numbers and strings"));
        match self.version {
            Some(version) => ops.extend([
                Op::Check { path: STATE_ZNODE.into(), version },
                Op::SetData { path: STATE_ZNODE.into(), data: Some(data), version },
            ]),
            None => ops.push(creation(STATE_ZNODE, data)),
        }
        let (zxid, _) = ensemble.write(None, &[Id::superuser()], Request::Link { ops, after }).await?;
        self.version = Some(self.version.map_or(0, tree::next_version));
        Ok(zxid)
    }

    /// The operations that let clients write only below these paths, or with `None` everywhere.
    pub fn restrict_writes(writable: Option<&[String]>) -> Vec<Op> {
        let marker = writable.map(|paths| creation(READ_ONLY, paths.join("\n").into()));
        [Op::Remove { path: READ_ONLY.into() }].into_iter().chain(marker).collect()
    }
}

/// The znode at a path, unless a client has created it.
fn own_znode<'t>(tree: &'t Tree, path: &str) -> Option<NodeRef<'t>> {
    tree.get(path).filter(|znode| znode.acl().entries().iter().any(|acl| acl.id == Id::superuser()))
}

fn creation(path: &str, data: Bytes) -> Op {
    let acl = AclList::from(vec![
        Acl::new(Perms::READ, "world", "anyone"),
        Acl { perms: Perms::ALL, id: Id::superuser() },
    ]);
    Op::Create(Create {
        path: path.into(),
        data: Some(data),
        acl,
        mode: CreateMode::Persistent,
        ttl_ms: None,
    })
}
