//! Reports a partition that is offline because the directory of an in-sync replica is missing, with the least harmful way to get it
//! back.
//!
//! Every view is checked: if all ISR members have lost the directory, none of them knows that at startup.
//! Tested in `crates/broker/src/tests/lost.rs`.
use super::log_dirs::stray_affixes;
use super::{Hosted, MissingLogReason, Partitions};
use base::Mutex;
use controller::view::{ClusterView, TopicView};
use log::TopicPartition;
use std::collections::BTreeMap;
use std::path::PathBuf;
use uuid::Uuid;

/// The kind of the problem. Its subject is the partition.
const PROBLEM: &str = "partition_directory_missing";

/// The reported partitions, each with whether its message says that another replica can be elected.
pub(super) type ReportedPartitions = Mutex<BTreeMap<TopicPartition, bool>>;

impl Partitions {
    /// Reports the missing directories of these topics that no other ISR member can replace.
    pub(super) fn report_missing(&self, view: &ClusterView, topics: &[&TopicView]) {
        let node_id = self.peer_brokers.node_id();
        for topic in topics {
            for (index, state) in (0..).zip(&topic.partitions) {
                // A broker that is down may have the records. The controller reports that the election waits for it.
                let may_have_log = |id: &i32| *id != node_id && !state.offline.contains(id);
                // The election does not choose a log that has lost records while this replica is offline.
                let is_damaged = |id: &i32| {
                    let report = view.brokers.get(id).and_then(|it| state.evidence.report(*id, it.epoch));
                    report.is_some_and(|report| report.is_damaged)
                };
                let can_replace = |id: &i32| may_have_log(id) && !is_damaged(id);
                if !self.is_leader_or_in_isr(state) || state.isr.iter().any(can_replace) {
                    continue;
                }
                if !matches!(self.hosted(&topic.name, index), Some(Hosted::Offline(MissingLogReason::Lost))) {
                    continue;
                }
                let partition = TopicPartition::new(&*topic.name, index);
                // A directory with another topic ID is not missing, and has its own message.
                if self.dirs.found_dir(&partition).is_some() {
                    continue;
                }
                let has_other_replicas = state.replicas.iter().any(may_have_log);
                let reported = self.missing.lock().insert(partition.clone(), has_other_replicas);
                if reported != Some(has_other_replicas) {
                    self.raise_missing(&partition, topic.id, has_other_replicas);
                }
            }
        }
    }

    fn raise_missing(&self, partition: &TopicPartition, topic_id: Uuid, has_other_replicas: bool) {
        let Some(directory) = self.dirs.all().iter().min_by_key(|it| it.placement_penalty()) else { return };
        let place = directory.dir.partition_dir(partition);
        let place = place.display();
        let stray = self.newest_stray(partition, topic_id).map_or(String::new(), |stray| {
            format!(
                ". {} has records of this partition, but may be outdated. To use them, rename it to {partition} and restart",
                stray.display()
            )
        });
        let last_resort = match has_other_replicas {
            true => {
                "run `zoolog partition elect --unclean` to continue with an out-of-sync replica".to_owned()
            }
            false => {
                format!("create the empty directory {place} and restart to accept the loss of its records")
            }
        };
        let message = format!(
            "a partition's directory is missing from log.dirs and no other in-sync replica is available, so {partition} is \
             offline. If `zoolog loss list` shows records_stray for this partition on any node, follow only that advice. Otherwise, \
             mount this node's volume and restart{stray}. Only if the data is gone, {last_resort}. If a restore of the \
             znodes has brought back a deleted topic, delete that topic again"
        );
        tracing::error!(%partition, "{message}");
        self.world.problems.raise(PROBLEM, &partition.to_string(), message);
    }

    /// The replica is open again, or no longer assigned to this node.
    pub(super) fn clear_missing(&self, topic: &str, index: i32) {
        let partition = TopicPartition::new(topic, index);
        self.missing.lock().remove(&partition);
        self.world.problems.clear(PROBLEM, &partition.to_string());
    }

    /// The last modified `-stray` directory with the partition's topic ID.
    fn newest_stray(&self, partition: &TopicPartition, topic_id: Uuid) -> Option<PathBuf> {
        let (disk, (prefix, suffix)) = (&*self.world.disk, stray_affixes(partition));
        let entries = self.dirs.all().iter().flat_map(|it| disk.read_dir(it.dir.path()).unwrap_or_default());
        let is_stray = |path: &PathBuf| {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            name.starts_with(&prefix)
                && name.ends_with(suffix)
                && log::topic_id_in(disk, path) == Some(topic_id)
        };
        entries.map(|entry| entry.path).filter(is_stray).max_by_key(|path| disk.modified_ms(path).ok())
    }
}
