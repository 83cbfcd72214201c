//! The losses that a broker reports, and what an operator can do about them. They are sent as JSON, so new fields need defaults.
use serde::{Deserialize, Serialize};

/// What one broker has on its disks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LossReport {
    /// The losses that are not acknowledged.
    pub losses: Vec<Loss>,
    /// The directories that can be served again, acknowledged or not.
    pub stray_partitions: Vec<StrayPartition>,
}

/// The losses of one kind in one directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct Loss {
    /// The kind of the problem.
    pub kind: String,
    /// The partition, as `TOPIC-INDEX`.
    pub partition: String,
    pub directory: String,
    /// What happened, oldest first.
    pub events: Vec<String>,
}

/// The directory of a partition that the znodes no longer know.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StrayPartition {
    /// The name that the topic had.
    pub topic: String,
    /// Its ID; `None` if the directory never had a record.
    pub topic_id: Option<String>,
    /// The partition's index.
    pub partition: i32,
    pub directory: String,
}

/// A request to a broker. The response is its [`LossReport`] after the action.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "action", rename_all = "snake_case")]
pub enum LossAction {
    /// Acknowledges losses of this broker.
    Acknowledge {
        /// The losses as they were listed. One that has had another event since then stays.
        losses: Vec<Loss>,
    },
    /// Serves the stray partitions of a topic again, on all brokers.
    Restore(TopicRestore),
}

/// The stray partitions of one topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicRestore {
    /// The name that the topic gets.
    pub topic: String,
    /// The ID in its directories.
    pub topic_id: Option<String>,
    /// The partition and the broker of each directory.
    pub replicas: Vec<(i32, i32)>,
    /// The topic's settings.
    pub configs: Vec<(String, String)>,
    /// Whether a partition without a directory is created empty.
    pub allow_missing: bool,
}
