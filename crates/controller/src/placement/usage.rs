//! Disk use and partition sizes as the brokers report them. They are measured on demand and never stored.
//!
//! Invariant: a size that was not reported is unknown, not zero.
use super::PartitionId;
use crate::view::ClusterView;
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
}

/// The reports of all brokers that responded.
#[derive(Clone, Debug, Default)]
pub struct Usage {
    pub(crate) disks: BTreeMap<i32, DiskUsage>,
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

    /// The bytes that a new replica still has to copy.
    pub(crate) fn bytes_left(&self, partition: &PartitionId, broker: i32) -> Option<u64> {
        let copied = self.copied.get(&(partition.clone(), broker)).copied().unwrap_or(0);
        Some(self.size(partition)?.saturating_sub(copied))
    }
}
