//! The requests of a standby to its source, and the responses. They are JSON in a tagged field of DescribeCluster.
//!
//! A consumer's Fetch of `__znodes` would not do: it omits unreadable znodes silently, continues in a snapshot without the deletions
//! that it has missed, and does not notice that the source was restored.
use super::Origin;
use crate::DatedZxid;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The end of a prefix of the source's log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// The next offset.
    pub offset: i64,
    /// The epoch before that offset and its ID, which identify the history.
    pub epoch: Option<(i32, u32)>,
}

/// Where a read starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReadStart {
    /// At the newest snapshot, or at the start of a log without one.
    Start,
    /// Within a snapshot of the same node.
    Snapshot {
        /// The end offset of the snapshot.
        end: i64,
        /// The next offset in it.
        offset: i64,
    },
    /// In the log, which is the same on all nodes.
    Log(Position),
}

/// One attempt to promote a standby.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Promotion {
    /// The standby's cluster ID.
    pub cluster_id: String,
    /// The generation of its link, which orders delayed requests.
    pub generation: i64,
}

/// A request to the source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TreeRequest {
    /// Reads committed batches. At the end of the log it waits briefly for more.
    Read(ReadStart),
    /// Makes the tree read-only. The response has the end offset of the clients' writes.
    Fence(Promotion),
    /// Ends the sessions that own ephemeral znodes in the fenced tree.
    EndSessions(Promotion),
    /// Records the promotion of a standby that does not copy the znodes, and leaves them writable.
    Claim(Promotion),
    /// Cancels this and all earlier attempts.
    Unfence(Promotion),
}

/// The response to a successful request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chunk {
    /// Whole batches. They follow the JSON.
    #[serde(skip)]
    pub batches: Bytes,
    /// How many records about the source's own link were removed from them.
    pub omitted: u64,
    /// Where the next read starts.
    pub next: Option<ReadStart>,
    /// The source's high watermark.
    pub end: i64,
    /// The path below which the source has its Kafka metadata.
    pub kafka_chroot: String,
    /// The promotion for which the source is read-only.
    pub fenced_by: Option<Promotion>,
    /// What the source had copied when it was last promoted.
    pub origin: Option<Origin>,
    /// The jump of the source's zxids that was furthest ahead of the clock, if there was one.
    pub furthest_jump: Option<DatedZxid>,
}

/// Why the source rejects a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum Rejection {
    /// The reader must start again.
    #[error("the source no longer has this part of its znode log")]
    OutOfRange,
    /// The reader has transactions that the source lacks.
    #[error("the source has lost znode transactions that this cluster has copied")]
    Diverged,
    /// An operator must change something.
    #[error("{0}")]
    Refused(String),
    /// Another node or a later attempt may succeed.
    #[error("{0}")]
    Unavailable(String),
}

impl From<crate::Refusal> for Rejection {
    fn from(refusal: crate::Refusal) -> Rejection {
        Rejection::Unavailable(format!("a znode write failed: {refusal}"))
    }
}

impl TreeRequest {
    /// The content of the tagged field.
    pub fn encode(&self) -> Bytes {
        serde_json::to_vec(self).expect("a request consists of numbers and strings").into()
    }

    /// Reads the tagged field.
    pub fn decode(bytes: &[u8]) -> Result<TreeRequest, Rejection> {
        serde_json::from_slice(bytes)
            .map_err(|error| Rejection::Refused(format!("invalid znode request: {error}")))
    }
}

/// A response of the source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TreeResponse(pub Result<Chunk, Rejection>);

impl TreeResponse {
    /// The content of the tagged field: one line of JSON, and the batches.
    pub fn encode(&self) -> Bytes {
        let json = serde_json::to_vec(self).expect("a response consists of numbers and strings");
        [&json[..], b"\n", self.0.as_ref().map_or(&[], |chunk| &chunk.batches)].concat().into()
    }

    /// Reads the tagged field; `None` if it is invalid.
    pub fn decode(bytes: &Bytes) -> Option<TreeResponse> {
        let length = bytes.iter().position(|byte| *byte == b'\n')?;
        let TreeResponse(result) = serde_json::from_slice(&bytes[..length]).ok()?;
        Some(TreeResponse(result.map(|chunk| Chunk { batches: bytes.slice(length + 1..), ..chunk })))
    }
}
