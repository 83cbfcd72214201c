//! `__znodes` on the disk: what a transaction looks like as records, the log of them, the snapshots that stand for its beginning.
//!
//! [`ZnodeLog`] is all that the other folders use: it is appended to, flushed, cut and read. `records` and `control` say what the bytes
//! mean, `snapshot` is the head of the topic, and [`ApplyQueue`] reads what the tree is to apply next. Nothing here knows a tree that runs, a
//! session's connection, or another node; no other lock is taken under one of this folder. `view` is what a client gets to see of it all.
mod abandoned;
mod acl_horizon;
mod apply_queue;
mod archive;
mod chunks;
mod committed;
mod control;
mod corruption;
mod epoch_history;
mod fetched;
mod last_acls;
mod lineage;
mod origin;
mod records;
mod snapshot;
mod text;
mod view;
mod znode_log;

pub(crate) use abandoned::{Diverged, delete_previous_timelines};
pub(crate) use acl_horizon::AclHorizon;
pub(crate) use apply_queue::{ApplyQueue, Content, Logged};
pub(crate) use archive::{Base, Catalog, segment_path};
pub(crate) use chunks::Chunks;
pub(crate) use epoch_history::{Divergence, EpochHistory, EpochStart, LogIdentity};
pub(crate) use last_acls::LastAcls;
pub(crate) use origin::Origin;
pub(crate) use records::{
    DecodeMemory, EncodeMemory, Entry, RecordFault, decode_snapshot_record, decode_txn, encode_txn,
};
pub(crate) use snapshot::{SnapshotFile, SnapshotReceiver, SnapshotWriter, Summary};
pub(crate) use view::View;
pub(crate) use znode_log::{DIR, ZnodeLog};

/// The name of the topic.
pub const ZNODES_TOPIC: &str = "__znodes";
