//! `__znodes` on disk: the record format of transactions, the log, and the snapshots that replace its oldest part.
//!
//! Other components use only [`ZnodeLog`], to append, flush, truncate and read. `records` and `control` define the encoding,
//! `snapshot` is the head of the topic, [`ApplyQueue`] decodes the next batches to apply, and `view` filters records for a
//! client. This module does not depend on the live tree, connections or peers, and takes no other lock while it holds one of its
//! own.
mod abandoned;
mod acl_horizon;
mod apply_queue;
mod archive;
pub(crate) mod caught_up;
mod chunks;
mod committed;
mod control;
mod corruption;
mod duplicated;
mod epoch_history;
mod fetched;
mod last_acls;
mod lineage;
mod origin;
pub(crate) mod patches;
mod recent_archive;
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
pub(crate) use lineage::SnapshotComparison;
pub(crate) use origin::Origin;
pub(crate) use records::{
    DecodeMemory, EncodeMemory, Entry, RecordFault, decode_snapshot_record, decode_txn, encode_txn,
};
pub use snapshot::Preloaded;
pub(crate) use snapshot::{SnapshotFile, SnapshotReceiver, SnapshotWriter, Summary};
pub(crate) use view::View;
pub(crate) use znode_log::{DIR, ZnodeLog};

/// The name of the topic.
pub const ZNODES_TOPIC: &str = "__znodes";
