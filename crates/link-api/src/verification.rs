//! The request and the report of `zoolog link verify`. The report's JSON is the command's output with `-o json`.
use serde::{Deserialize, Serialize};

/// The options of a verification. Requests with equal options refer to the same one.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct VerifyOptions {
    /// A number that the client chooses at random.
    pub id: u64,
    /// Compares every record.
    pub full: bool,
    /// The most bytes per second that are read from the source for that.
    pub throttle_bytes_per_second: Option<u64>,
    /// How long a copy may take to get what the other cluster had at the start.
    pub catch_up_ms: u64,
    /// Set by the front end, never by the client.
    #[serde(skip)]
    pub znode_paths: ZnodePaths,
}

/// Which differing znodes a report may name. It counts the others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum ZnodePaths {
    #[default]
    None,
    /// Those whose ancestors every client can list.
    Open,
    /// All.
    All,
}

/// The progress or the result of a verification.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerifyReport {
    /// Whether this is the result.
    pub is_done: bool,
    /// The number of topics that are compared.
    pub topics: usize,
    /// The number of their partitions.
    pub partitions: usize,
    /// How many offsets are compared record by record.
    pub total_offsets: u64,
    /// How many of them are done.
    pub compared_offsets: u64,
    /// The size of the source's records that were read for that.
    pub compared_bytes: u64,
    /// The number of differences, which can exceed the length of the list.
    pub difference_count: usize,
    /// The first differences.
    pub differences: Vec<Difference>,
    /// The number of partitions whose copy lacks earlier records that retention may have deleted. They are not in `difference_count`.
    pub tolerated_count: usize,
    /// The first of them.
    pub tolerated: Vec<Difference>,
    /// What the link does not keep equal in its current state, or the source does not reveal.
    pub not_compared: Vec<String>,
    /// The commands that make a standby equal to its source again.
    #[serde(default)]
    pub remedies: Vec<String>,
}

/// Something in which the two clusters differ.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Difference {
    pub kind: DifferenceKind,
    /// The name of the topic, group, ACL, quota entity or znode.
    pub resource: String,
    /// The partition, if it concerns one.
    pub partition: Option<i32>,
    /// Which cluster has data that the other lacks.
    pub only_in: Option<Holder>,
    /// A complete sentence.
    pub message: String,
}

/// The kind of a [`Difference`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DifferenceKind {
    /// Only one cluster has a topic, or they have different numbers of partitions.
    Topic,
    /// Topics with the same name are different topics.
    TopicId,
    /// One log has earlier records.
    StartOffset,
    /// The copy ends after the original.
    EndOffset,
    /// The copy has not caught up in time.
    Lag,
    /// Records at the same offset differ, or one log lacks some.
    Records,
    /// Committed offsets.
    GroupOffset,
    /// The configuration of a topic or group, or a replication factor.
    Setting,
    Acl,
    /// A client quota.
    Quota,
    /// The tree.
    Znode,
    /// Something could not be read, and so may differ.
    Unreadable,
}

/// One of the linked clusters, or both.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Holder {
    /// This cluster.
    Local,
    Source,
    /// Each has something that the other lacks.
    Both,
}
