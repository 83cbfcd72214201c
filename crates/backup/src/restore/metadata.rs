//! Reads Kafka's metadata from a restored tree, and rewrites it for a cluster of one node.
//!
//! Invariant: an invalid znode does not prevent a restore. It stays as it is, as in a running cluster.
use base::Random;
use controller::layout::{self, ConfigEntity, PartitionState, TopicAssignment};
use controller::tiering::znodes::{
    self, OwnerZnode, PartitionZnode, RemoteOffsets, SegmentZnode, TopicZnode,
};
use ensemble::{Chroot, Timeline, ZNODES_TOPIC};
use history::Znodes;
use log::TopicPartition;
use log::id::random_id;
use remote::{Mark, Owner, PartitionId, RemoteSegment, SegmentId};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use std::ops::Range;
use takeover::kafka::TreeWriter;

/// The znodes that describe the lost nodes, or request work of them.
const OBSOLETE: [&str; 6] = [
    layout::CLUSTER_LEVEL,
    layout::INCARNATIONS,
    layout::NODE_STATES,
    layout::BALANCE_REQUEST,
    layout::REASSIGN_PARTITIONS,
    layout::PREFERRED_ELECTION,
];

/// A partition as of the tree's backup.
pub(super) struct StoredPartition {
    pub(super) name: TopicPartition,
    pub(super) id: PartitionId,
    pub(super) replication_factor: usize,
    pub(super) leader_epoch: i32,
    pub(super) is_tiered: bool,
    /// Whether the topic's configuration allows remote segments, even if it does not upload any.
    pub(super) may_have_segments: bool,
    pub(super) remote: PartitionZnode,
    /// The readable segments, oldest first.
    pub(super) segments: Vec<RemoteSegment>,
    /// The segments that await their deletion.
    pub(super) expired: BTreeSet<SegmentId>,
}

impl StoredPartition {
    pub(super) fn remote_offsets(&self) -> Range<i64> {
        self.remote.offsets.map_or(0..0, |offsets| offsets.start..offsets.end)
    }
}

/// A tree with Kafka's chroot.
pub(super) struct Metadata {
    pub(super) tree: TreeWriter,
    pub(super) chroot: Chroot,
}

fn read<T: DeserializeOwned>(tree: &Znodes, path: &str) -> Option<T> {
    layout::decode("metadata", path, tree.data(path)?).ok()
}

/// The history of the bucket that a tree was writing.
pub(super) fn history_of(tree: &tree::Tree) -> u16 {
    let chroot = takeover::recorded_kafka_chroot(tree).ok().flatten();
    let root = chroot.and_then(|chroot| read::<OwnerZnode>(&Znodes::of(tree), &chroot.full(znodes::ROOT)));
    root.map_or(0, |root| root.history())
}

impl Metadata {
    pub(super) fn get<T: DeserializeOwned>(&self, path: &str) -> Option<T> {
        read(&self.tree.znodes, &self.chroot.full(path))
    }

    fn children(&self, path: &str) -> impl Iterator<Item = &str> + use<'_> {
        self.tree
            .znodes
            .below(&self.chroot.full(path))
            .map(|(name, _)| name)
            .filter(|name| !name.contains('/'))
    }

    fn put(&mut self, path: &str, payload: &impl Serialize) -> Result<(), String> {
        let path = self.chroot.full(path);
        let version =
            self.tree.znodes.nodes.get(&*path).map_or(0, |node| node.stat.version.saturating_add(1));
        self.tree.put(&path, Some(&layout::encode(payload)), version)
    }

    fn remove(&mut self, path: &str) {
        self.tree.znodes.remove_all(&self.chroot.full(path));
    }

    /// All partitions in order, including that of `__znodes`.
    pub(super) fn partitions(&self, random: &dyn Random, lost: &mut Vec<String>) -> Vec<StoredPartition> {
        let mut partitions = Vec::new();
        for topic in self.children(layout::TOPICS) {
            let assignment = self.get::<TopicAssignment>(&layout::topic_path(topic));
            let Some(assignment) = assignment.filter(|it| it.partitions.keys().all(|index| *index >= 0))
            else {
                lost.push(format!("topic {topic}: its znode is invalid"));
                continue;
            };
            let topic_id = assignment.id().unwrap_or_else(|| random_id(random));
            let config = self.get::<ConfigEntity>(&layout::config_path(&format!("topics/{topic}")));
            let setting = |key| config.as_ref().and_then(|it| it.config.get(key));
            let is_set = |key| setting(key).is_some_and(|it| it.trim().eq_ignore_ascii_case("true"));
            let is_tiered = topic != ZNODES_TOPIC && is_set("remote.storage.enable");
            let is_compacted = setting("cleanup.policy").is_some_and(|it| it.contains("compact"));
            for (&index, replicas) in &assignment.partitions {
                let id = PartitionId { topic_id, index };
                let removing = assignment.removing_replicas.get(&index).map_or(0, Vec::len);
                partitions.push(
                    self.with_segments(StoredPartition {
                        name: TopicPartition::new(topic, index),
                        id,
                        replication_factor: replicas.len().saturating_sub(removing),
                        leader_epoch: self
                            .get::<PartitionState>(&layout::state_path(topic, index))
                            .map_or(0, |it| it.leader_epoch),
                        is_tiered,
                        may_have_segments: is_tiered
                            || !(is_compacted || is_set("remote.log.delete.on.disable")),
                        remote: self.get(&znodes::partition_path(id)).unwrap_or_default(),
                        segments: Vec::new(),
                        expired: BTreeSet::new(),
                    }),
                );
            }
        }
        partitions
    }

    fn with_segments(&self, mut partition: StoredPartition) -> StoredPartition {
        for id in self.children(&znodes::partition_path(partition.id)).filter_map(SegmentId::parse) {
            let Some(SegmentZnode { generation, segment }) =
                self.get(&znodes::segment_path(partition.id, id))
            else {
                continue;
            };
            if generation == partition.remote.generation && id.end_offset > partition.remote_offsets().start {
                partition.segments.push(segment);
            } else {
                partition.expired.insert(id);
            }
        }
        partition
    }

    /// Forgets the lost nodes and begins the timeline at the owner's position. Call it before other changes.
    pub(super) fn begin_cluster(&mut self, owner: &Owner, timeline: Timeline) -> Result<(), String> {
        self.tree.znodes.remove_all(ensemble::LEVELS_ZNODE);
        OBSOLETE.iter().for_each(|path| self.remove(path));
        let (zxid, epoch, parent_end) = (owner.restore.zxid, owner.restore.epoch, self.tree.last.0 + 1);
        takeover::timeline::begin(&mut self.tree, &Timeline { zxid, epoch, parent_end, ..timeline })?;
        let Owner { owner_id, prefix_id, .. } = owner.clone();
        self.put(
            znodes::ROOT,
            &OwnerZnode { owner_id: Some(owner_id), prefix_id: Some(prefix_id), ..OwnerZnode::default() },
        )
    }

    /// Begins a new history of the bucket. Call it after [`Metadata::begin_cluster`].
    pub(super) fn begin_history(&mut self, mark: &Mark) -> Result<(), String> {
        let root = self.get(znodes::ROOT).unwrap_or_default();
        self.put(znodes::ROOT, &OwnerZnode { mark: Some(mark.clone()), ..root })
    }

    /// Makes a node the only replica of all partitions of a topic. The topic regains its replicas as brokers join.
    pub(super) fn assign(
        &mut self,
        topic: &[StoredPartition],
        node_id: i32,
        epoch: i32,
    ) -> Result<(), String> {
        let Some(StoredPartition { name, id, .. }) = topic.first() else { return Ok(()) };
        let replicas = topic.iter().map(|partition| (partition.id.index, vec![node_id])).collect();
        let path = layout::topic_path(&name.topic);
        let stored = self.get::<TopicAssignment>(&path);
        let factors = topic.iter().map(|partition| partition.replication_factor);
        let factor = factors.chain(stored.as_ref().and_then(|it| it.target_replication_factor)).max();
        let assignment = TopicAssignment {
            failback_ms: stored.and_then(|it| it.failback_ms),
            target_replication_factor: factor.filter(|it| *it > 1 && name.topic != ZNODES_TOPIC),
            ..TopicAssignment::new(id.topic_id, replicas)
        };
        self.put(&path, &assignment)?;
        let state = PartitionState {
            controller_epoch: epoch,
            leader: -1,
            version: 1,
            leader_epoch: epoch,
            isr: vec![node_id],
            leader_recovery_state: 0,
            evidence: Default::default(),
        };
        topic
            .iter()
            .try_for_each(|partition| self.put(&layout::state_path(&name.topic, partition.id.index), &state))
    }

    /// Replaces the readable segments of a partition.
    pub(super) fn set_segments(
        &mut self,
        stored: &StoredPartition,
        segments: &[RemoteSegment],
        offsets: Range<i64>,
    ) -> Result<(), String> {
        if stored.segments == segments && stored.remote_offsets() == offsets {
            return Ok(());
        }
        let (id, generation, Range { start, end }) = (stored.id, stored.remote.generation, offsets);
        self.put(
            &znodes::topic_path(id.topic_id),
            &TopicZnode { name: stored.name.topic.clone(), deleted: false },
        )?;
        let first = stored.remote.offsets.map_or(start, |offsets| offsets.first);
        self.put(
            &znodes::partition_path(id),
            &PartitionZnode {
                generation,
                offsets: Some(RemoteOffsets { first, start, end }),
                backfill: None,
            },
        )?;
        stored.segments.iter().for_each(|segment| self.remove(&znodes::segment_path(id, segment.id)));
        for segment in segments.iter().cloned() {
            self.put(&znodes::segment_path(id, segment.id), &SegmentZnode { generation, segment })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_with_an_invalid_znode_is_reported_and_the_others_are_restored() {
        let mut tree = TreeWriter { znodes: Znodes::new_tree(), last: tree::Zxid(1), time_ms: 0 };
        tree.put(&layout::topic_path("good"), Some(br#"{"version":1,"partitions":{"0":[1]}}"#), 0).unwrap();
        for path in
            [layout::topic_path("bad"), layout::state_path("good", 0), layout::config_path("topics/good")]
        {
            tree.put(&path, Some(b"invalid"), 0).unwrap();
        }
        let (metadata, mut lost) = (Metadata { tree, chroot: Chroot::default() }, Vec::new());
        let partitions = metadata.partitions(&*base::World::system().random, &mut lost);
        assert_eq!(partitions.iter().map(|it| it.name.to_string()).collect::<Vec<_>>(), ["good-0"]);
        assert_eq!(lost, ["topic bad: its znode is invalid"]);
    }

    #[test]
    fn a_restored_topic_keeps_what_relates_committed_offsets_to_it() {
        let mut tree = TreeWriter { znodes: Znodes::new_tree(), last: tree::Zxid(1), time_ms: 0 };
        let (path, id) = (layout::topic_path("t"), uuid::Uuid::from_u128(7));
        let on_node = |node_id: i32| TopicAssignment {
            failback_ms: Some(5),
            ..TopicAssignment::new(id, [(0, vec![node_id])].into())
        };
        tree.put(&path, Some(&layout::encode(&on_node(2))), 0).unwrap();
        let mut metadata = Metadata { tree, chroot: Chroot::default() };
        let partitions = metadata.partitions(&*base::World::system().random, &mut Vec::new());
        metadata.assign(&partitions, 1, 9).unwrap();
        assert_eq!(metadata.get::<TopicAssignment>(&path), Some(on_node(1)));

        metadata.put(&path, &TopicAssignment::new(id, [(0, vec![1, 2, 3])].into())).unwrap();
        let partitions = metadata.partitions(&*base::World::system().random, &mut Vec::new());
        metadata.assign(&partitions, 1, 9).unwrap();
        assert_eq!(metadata.get::<TopicAssignment>(&path).unwrap().target_replication_factor, Some(3));
    }
}
