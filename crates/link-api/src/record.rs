//! The states of a cluster link and the payloads of its znodes. They contain no secrets.
use super::{FailoverReport, TopicCheck};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// How far the start of a link, a demotion and a failover each raise the leader epochs above all known ones of both clusters.
pub const EPOCH_GAP: i32 = 1 << 20;

/// The index of the range of [`EPOCH_GAP`] leader epochs that contains this one. That of a failover is at least two above that of every
/// earlier failover of either cluster, even if the link has copied nothing.
pub fn epoch_range(leader_epoch: i32) -> i32 {
    leader_epoch.max(0) / EPOCH_GAP
}

/// The state of a link.
///
/// ```text
/// starting -> following <-> forwarding <-> draining -> switching -> promoted -> finalizing
///                 |             ^------------- demoting <--------------'           ^
///                 '-> detaching -> failing-over -> failed-over --------------------'
/// ```
///
/// A promotion can also start from `following`, and returns to its first state if it fails.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LinkState {
    /// Local writes to linked topics are refused. Nothing is copied or truncated yet.
    #[default]
    Starting,
    /// The source is copied. Clients can only read.
    Following,
    /// The source is copied, and writes are forwarded to it.
    Forwarding,
    /// Like `Forwarding`, but new transactions wait, so that the open ones can end.
    Draining,
    /// Writes wait while the copy reaches the source's end offsets.
    Switching,
    /// This cluster orders the writes, and writes them back to the source if that is enabled.
    Promoted,
    /// Writes wait while the write-back reaches this cluster's end offsets.
    Demoting,
    /// The first step of a failover: copying stops, and nothing is written.
    Detaching,
    /// Leaders and coordinators resolve transactions and group offsets. Clients cannot write yet.
    FailingOver,
    /// This cluster orders the writes and does not contact the source.
    FailedOver,
    /// The link has no effect, and its znodes are being deleted.
    Finalizing,
}

impl LinkState {
    /// The name in JSON, metrics and messages.
    pub fn as_str(self) -> &'static str {
        match self {
            LinkState::Starting => "starting",
            LinkState::Following => "following",
            LinkState::Forwarding => "forwarding",
            LinkState::Draining => "draining",
            LinkState::Switching => "switching",
            LinkState::Promoted => "promoted",
            LinkState::Demoting => "demoting",
            LinkState::Detaching => "detaching",
            LinkState::FailingOver => "failing-over",
            LinkState::FailedOver => "failed-over",
            LinkState::Finalizing => "finalizing",
        }
    }

    /// Whether records are fetched from the source, unless the link is paused.
    pub fn copies(self) -> bool {
        matches!(self, Self::Following | Self::Forwarding | Self::Draining | Self::Switching)
    }

    /// Whether linked partitions contain only the source's batches, and start no leader epoch in their logs.
    pub fn is_mirror(self) -> bool {
        self.copies() || matches!(self, Self::Starting | Self::Detaching)
    }

    /// Whether the writes of clients are sent to the source.
    pub fn forwards(self) -> bool {
        matches!(self, Self::Forwarding | Self::Draining)
    }

    /// Whether the writes of clients wait for the next state, and get a retriable error if that takes too long.
    pub fn holds_writes(self) -> bool {
        matches!(self, Self::Switching | Self::Demoting | Self::Detaching | Self::FailingOver)
    }

    /// Whether clients write to this cluster as if it had no link.
    pub fn accepts_writes(self) -> bool {
        matches!(self, Self::Promoted | Self::FailedOver | Self::Finalizing)
    }
}

/// What the source is, which decides how clients return to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LinkKind {
    /// The coordinators' topics are always copied. The way back is a fail-back.
    Zoolog,
    /// Group offsets are copied or polled. The way back is the write-back and a demotion.
    Foreign,
}

/// `/cluster/link`, version 1.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkRecord {
    /// 1.
    pub version: i32,
    pub state: LinkState,
    /// See [`LinkRecord::kind`]. It is stored because a failover must know it without the source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kind: Option<LinkKind>,
    /// When the state was entered, in milliseconds since the Unix epoch.
    pub state_since_ms: i64,
    /// When the link was created, in milliseconds since the Unix epoch.
    pub started_ms: i64,
    /// How long a standby keeps the records that the source has deleted.
    pub delete_delay_ms: u64,
    /// The source's bootstrap servers: `HOST:PORT`, separated by commas.
    pub source: String,
    /// The source's last known brokers, which serve as further bootstrap servers.
    #[serde(default)]
    pub source_brokers: Vec<String>,
    /// The copy has everything that the source had at this time, in milliseconds since the Unix epoch. It is stored at intervals.
    #[serde(default)]
    pub complete_ms: Option<i64>,
    /// The last stored time at which no selected topic was missing, held or in its first copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub complete_copy: Option<CompleteCopy>,
    /// The last stored check of the topics that are not held.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic_check: Option<TopicCheck>,
    /// Topics that the link still has to create or to extend. The status has the controller's current list.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub missing_topics: MissingTopics,
    /// The source's cluster ID. A cluster with another ID at the same address is not the source.
    pub source_cluster_id: String,
    /// The path, on every node, of the client properties for the source.
    pub command_config: Option<String>,
    /// A regular expression that matches the whole name of each topic to copy; `None` selects all.
    pub topic_filter: Option<String>,
    /// Whether an operator has paused copying.
    pub is_paused: bool,
    /// Whether it was paused because this cluster was restored.
    #[serde(default)]
    pub is_restored: bool,
    /// The most bytes per second that each node copies.
    pub throttle_bytes_per_second: Option<u64>,
    /// Whether `__consumer_offsets` and `__transaction_state` are copied. Otherwise group offsets are polled.
    pub copies_coordinators: bool,
    /// A regular expression that matches the whole ID of each group that belongs to this cluster and not to the source.
    #[serde(default)]
    pub local_groups: Option<String>,
    /// Whether the source's znodes are copied.
    pub follows_tree: bool,
    /// Whether an operator has allowed local data that diverges from the source to be set aside.
    pub is_failback: bool,
    /// The lowest leader epoch of linked partitions in the metadata. It is far above the source's epochs.
    pub leader_epoch_floor: i32,
    /// Whether records are written back to the source while the link is promoted.
    pub writes_back: bool,
    /// How often the link was demoted. Each time, the coordinators' topics are copied again.
    pub demotions: u32,
    /// When it was last demoted, in milliseconds since the Unix epoch. A record of 0.3.0 lacks the field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub demoted_ms: Option<i64>,
    /// The state to which an unfinished promotion returns.
    pub fallback_state: Option<LinkState>,
    /// What was changed at the source so that it refuses the writes of other clients.
    pub fence: Option<SourceFence>,
    /// The previous cluster-wide values of the source's broker settings that were changed for the write-back.
    #[serde(default)]
    pub replaced_settings: BTreeMap<String, Option<String>>,
    /// Why transactions may not be written back.
    pub write_back_warning: Option<String>,
    /// The result of the failover.
    pub failover: Option<FailoverReport>,
}

impl LinkRecord {
    /// A link of the previous release has no stored kind. Unless it copies znodes or is a fail-back, it treats its source as foreign.
    pub fn kind(&self) -> LinkKind {
        let implied =
            if self.follows_tree || self.is_failback { LinkKind::Zoolog } else { LinkKind::Foreign };
        self.kind.unwrap_or(implied)
    }

    /// The bootstrap servers and the other known brokers, separated by commas.
    pub fn servers(&self) -> String {
        let others =
            self.source_brokers.iter().filter(|it| !self.source.split(',').any(|known| known == *it));
        others.fold(self.source.clone(), |servers, broker| format!("{servers},{broker}"))
    }

    /// The leader epoch of this link's failover, or 0 if it has none.
    pub fn failover_epoch(&self) -> i32 {
        if self.failover.is_some() { self.leader_epoch_floor } else { 0 }
    }

    /// Whether a mirror can have records that one cluster has written back to the other, under this link or an earlier one. Their
    /// markers, append times and compression can differ between the clusters.
    pub fn may_mirror_written_back_records(&self) -> bool {
        self.demotions > 0 || self.is_failback
    }

    /// Whether both records reach the source with the same addresses and credentials.
    pub fn has_same_connection(&self, other: &LinkRecord) -> bool {
        self.source == other.source && self.command_config == other.command_config
    }

    /// The record in a restored tree. The link may have had later states, and the original cluster may still run, so it changes
    /// nothing at the source until an operator resumes it.
    pub fn restored(self) -> LinkRecord {
        let state = match self.state {
            LinkState::Promoted | LinkState::Demoting => LinkState::Promoted,
            LinkState::Starting => LinkState::Starting,
            state if state.copies() => LinkState::Following,
            _ => return self,
        };
        LinkRecord { state, is_paused: true, is_restored: true, complete_copy: None, ..self }
    }
}

/// Evidence that this cluster had all records of all selected topics. Unlike [`LinkRecord::complete_ms`], it includes no estimate.
/// It is removed before anything that can make older records missing, such as a release or another selection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompleteCopy {
    /// In milliseconds since the Unix epoch.
    pub time_ms: i64,
    /// The generation of the link whose topics were complete.
    pub generation: i64,
}

impl CompleteCopy {
    /// Whether the topic was already linked. A later one can have records of any age.
    pub fn covers(self, topic: &LinkedTopic) -> bool {
        topic.linked_generation <= self.generation
    }
}

/// A selected topic of the source that this cluster lacks, or has with fewer partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MissingTopic {
    /// The number of partitions at the source; 0 if the source has not listed them.
    pub source_partitions: usize,
    /// Why the last attempt to create them has failed; `None` until one has.
    pub error: Option<String>,
    /// Whether that was because of the topic's name, so that no later attempt succeeds by itself.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_name_rejected: bool,
}

/// The missing topics by name.
pub type MissingTopics = BTreeMap<String, MissingTopic>;

/// How the source is kept from accepting the writes of other clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SourceFence {
    /// ACLs deny writing to everyone except super users.
    Acls,
    /// The linked topics have `max.message.bytes=0`.
    MessageSize,
}

/// `/cluster/link/topics/T`: a topic that is copied from the source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LinkedTopic {
    /// The topic's ID at the source, base64 without padding; `None` if the source has no topic IDs.
    pub source_id: Option<String>,
    /// Its ID in this cluster while records are written back, by which a recreated topic is recognized.
    pub local_id: Option<String>,
    /// Why the topic is kept unchanged until an operator releases it.
    pub hold: Option<super::Hold>,
    /// When the hold began, in milliseconds since the Unix epoch, if that is known.
    pub held_ms: Option<i64>,
    /// The last check before the hold.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic_check: Option<TopicCheck>,
    /// The generation of the link in which the copy was created; 0 if it is older than the link.
    pub linked_generation: i64,
    /// Whether diverging records may be set aside. It is set by a release, a fail-back or a demotion, and cleared when all
    /// partitions follow the source again.
    pub is_released: bool,
    /// Whether it was a fail-back that released the topic. No operator has then approved the source's deletions.
    pub is_failback: bool,
    /// Whether the release also sets aside the partitions that seem to match the source, and copies them again. It is stored
    /// because a leader may apply it after the command has returned.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_recopied: bool,
    /// Whether either cluster may have compacted the topic, although this cluster's `cleanup.policy` does not show that.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub was_compacted: bool,
    /// Whether the copy keeps more records than the source, because a shorter retention or another `cleanup.policy` waits for the
    /// delete delay.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_delayed_retention: bool,
    /// Each partition at the source when an operator last released the topic. It outlasts the release, so that every leader
    /// applies the approved deletions. Empty if a fail-back, a demotion or Zoolog 0.3.0 released the topic.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub released_logs: Vec<ReleasedLog>,
    /// The end offset of each partition at the last promotion or demotion.
    pub cut: Vec<i64>,
}

impl LinkedTopic {
    /// Whether all of the source's deletions apply at once, because the release does not say which ones it approves.
    pub fn skips_delete_delay(&self) -> bool {
        self.is_released && !self.is_failback && self.released_logs.is_empty()
    }

    /// The offset below which an operator has approved the source's deletions in a partition.
    pub fn released_start(&self, partition: i32) -> i64 {
        self.released_log(partition).map_or(0, |it| it.start_offset)
    }

    /// Whether the source may have lost further records of a partition since the release. A leader loses none within its epoch,
    /// but a restored source can repeat an epoch.
    pub fn is_release_outdated(&self, partition: i32, leader_epoch: i32, end_offset: i64) -> bool {
        let is_current =
            |it: &ReleasedLog| it.leader_epoch == leader_epoch && it.high_watermark <= end_offset;
        !self.released_logs.is_empty() && !self.released_log(partition).is_some_and(is_current)
    }

    fn released_log(&self, partition: i32) -> Option<&ReleasedLog> {
        self.released_logs.get(usize::try_from(partition).ok()?)
    }
}

/// A partition at the source at the time of a release. It is stored as an array, because a topic can have thousands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "(i32, i64, i64)", into = "(i32, i64, i64)")]
pub struct ReleasedLog {
    /// -1 if the source has no leader epochs, or did not list the partition.
    pub leader_epoch: i32,
    /// 0 if it could not be read.
    pub start_offset: i64,
    /// 0 if it could not be read.
    pub high_watermark: i64,
}

impl From<(i32, i64, i64)> for ReleasedLog {
    fn from((leader_epoch, start_offset, high_watermark): (i32, i64, i64)) -> ReleasedLog {
        ReleasedLog { leader_epoch, start_offset, high_watermark }
    }
}

impl From<ReleasedLog> for (i32, i64, i64) {
    fn from(log: ReleasedLog) -> (i32, i64, i64) {
        (log.leader_epoch, log.start_offset, log.high_watermark)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic(json: &str) -> LinkedTopic {
        serde_json::from_str(json).unwrap()
    }

    #[test]
    fn a_release_covers_only_what_the_source_had_done_by_then() {
        let released = topic(r#"{"is_released":true,"released_logs":[[3,10,20]]}"#);
        assert_eq!(topic(&serde_json::to_string(&released).unwrap()), released);
        assert!(!released.skips_delete_delay());
        assert_eq!([0, 1].map(|partition| released.released_start(partition)), [10, 0]);
        for (partition, leader_epoch, end_offset, is_outdated) in
            [(0, 3, 20, false), (0, 3, 25, false), (0, 3, 19, true), (0, 4, 25, true), (1, 3, 20, true)]
        {
            assert_eq!(released.is_release_outdated(partition, leader_epoch, end_offset), is_outdated);
        }
    }

    #[test]
    fn a_release_by_an_older_controller_covers_everything() {
        let released = topic(r#"{"is_released":true}"#);
        assert!(released.skips_delete_delay() && !released.is_release_outdated(0, 4, 0));
    }
}
