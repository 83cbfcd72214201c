//! Disk use and partition sizes as the brokers report them. They are measured on demand and never stored.
//!
//! A size that was not reported is unknown, not zero.
use super::PartitionId;
use crate::view::{ClusterView, TopicView};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// Balancing fills a disk to this many percentage points below the threshold, so that replicas do not move back.
const HYSTERESIS_PERCENT: u64 = 10;
/// Drains and repairs may fill a disk to this percentage, or to the threshold if that is higher.
const REPAIR_PERCENT: u64 = 90;

/// The space of all log directories of a broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskUsage {
    /// The capacity in bytes; 0 if no log directory is online.
    pub total: u64,
    /// The bytes in use, by any program.
    pub used: u64,
}

impl DiskUsage {
    /// A percentage of the capacity, in bytes.
    pub(crate) fn share(self, percent: u64) -> u64 {
        (self.total / 100).saturating_mul(percent)
    }

    /// Whether more than a percentage of the capacity is in use.
    pub(crate) fn exceeds(self, percent: u64) -> bool {
        self.total == 0 || self.used > self.share(percent)
    }
}

/// The limits of disk use, in percent.
#[derive(Clone, Copy)]
pub(crate) struct DiskLimits {
    /// Balancing fills a node up to this.
    pub(crate) fill: u64,
    /// Above this, replicas move away.
    pub(crate) threshold: u64,
    /// Drains and repairs fill a node up to this.
    pub(crate) repair: u64,
}

impl ClusterView {
    /// Whether the replicas of a topic need the bucket.
    pub(crate) fn is_tiered(&self, topic: &TopicView) -> bool {
        let partition = |index| remote::PartitionId { topic_id: topic.id, index };
        topic.config.remote_storage_enable
            || (0..).take(topic.partitions.len()).any(|index| {
                self.remote.logs.get(&partition(index)).is_some_and(|it| !it.segments.is_empty())
            })
    }

    /// Whether the replicas of any topic need the bucket.
    pub fn has_tiered_topics(&self) -> bool {
        self.topics.values().any(|topic| topic.config.remote_storage_enable)
            || self.remote.logs.values().any(|it| !it.segments.is_empty())
    }

    pub(crate) fn disk_limits(&self) -> DiskLimits {
        let threshold = u64::from(self.broker_config.balancer.disk_threshold_percent.unsigned_abs());
        // At 100 no replica ever moves for disk space, so none can move back.
        let fill = if threshold < 100 { threshold.saturating_sub(HYSTERESIS_PERCENT) } else { threshold };
        DiskLimits { fill, threshold, repair: threshold.max(REPAIR_PERCENT) }
    }
}

/// The report of one broker.
#[derive(Clone, Debug, Default)]
pub struct BrokerUsage {
    /// Its disk space.
    pub disk: DiskUsage,
    /// The size of each replica, in bytes.
    pub replicas: Vec<(PartitionId, u64)>,
    /// Why it cannot use the bucket of tiered storage.
    pub bucket_error: Option<String>,
    /// Why one of its new replicas cannot load its first state from the bucket.
    pub bootstrap_error: Option<String>,
}

/// The reports of all brokers that responded.
#[derive(Clone, Debug, Default)]
pub struct Usage {
    pub(crate) disks: BTreeMap<i32, DiskUsage>,
    /// Only brokers that have the error are listed.
    pub(crate) bucket_errors: BTreeMap<i32, String>,
    pub(crate) bootstrap_errors: BTreeMap<i32, String>,
    /// The bytes of removed replicas that each broker has yet to delete.
    pub(crate) pending_deletion: BTreeMap<i32, u64>,
    /// The size of each partition's largest in-sync replica.
    pub(super) sizes: HashMap<Arc<str>, Vec<Option<u64>>>,
    /// The sizes of the replicas that reassignments are adding.
    copied: BTreeMap<(PartitionId, i32), u64>,
}

impl Usage {
    /// Adds a broker's report. Partitions that are not in the view are ignored.
    pub fn add(&mut self, view: &ClusterView, broker: i32, report: BrokerUsage) {
        self.disks.insert(broker, report.disk);
        self.bucket_errors.extend(report.bucket_error.map(|error| (broker, error)));
        self.bootstrap_errors.extend(report.bootstrap_error.map(|error| (broker, error)));
        for ((name, index), bytes) in report.replicas {
            let Some(topic) = view.topic(&name) else { continue };
            let Some(partition) = topic.partition(index) else { continue };
            if partition.adding.contains(&broker) {
                self.copied.insert(((name, index), broker), bytes);
            }
            if partition.isr.contains(&broker) {
                let sizes = self.sizes.entry(topic.name.clone()).or_default();
                sizes.resize(topic.partitions.len(), None);
                sizes[index as usize] = sizes[index as usize].max(Some(bytes));
            }
        }
    }

    /// The size of a partition.
    pub(crate) fn size(&self, (topic, index): &PartitionId) -> Option<u64> {
        *self.sizes.get(topic)?.get(usize::try_from(*index).ok()?)?
    }

    /// Whether a new replica has copied nothing, on a broker that cannot use the bucket.
    pub(crate) fn waits_for_bucket(&self, view: &ClusterView, partition: &PartitionId, broker: i32) -> bool {
        self.bucket_errors.contains_key(&broker)
            && view.topic(&partition.0).is_some_and(|topic| view.is_tiered(topic))
            && self.copied.get(&(partition.clone(), broker)).is_none_or(|bytes| *bytes == 0)
    }

    /// The bytes that a new replica still has to copy.
    pub(crate) fn bytes_left(&self, partition: &PartitionId, broker: i32) -> Option<u64> {
        let copied = self.copied.get(&(partition.clone(), broker)).copied().unwrap_or(0);
        Some(self.size(partition)?.saturating_sub(copied))
    }
}
