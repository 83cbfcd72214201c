//! The steps that take a cluster or its bucket back in time, or copy it.
use super::client::entries;
use super::execute::{Outcome, done, skipped};
use super::judge::Occasion;
use super::model::{History, Number, WriteId};
use super::simulation::{Ended, Simulation};
use super::steps::{RecoveredNodes, TopicName};
use crate::nodes::bucket::{Objects, SEGMENTS};
use crate::nodes::damage::ZNODES;
use crate::nodes::disk::Medium;
use crate::nodes::node::DATA;
use crate::nodes::process::{Process, Start};
use base::Mutex;
use controller::ClusterLevel;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

/// How long a node may take to notice that it is a copy, or behind.
const DETECTION_MS: u64 = 3_000;
/// How long after its last request to the bucket a replica may still delete a segment.
const DELETION_MS: u64 = 100;

/// A copy of all disks of a cluster, and what was acknowledged at that time.
#[derive(Clone)]
pub(super) struct Backup {
    cluster: usize,
    disks: Vec<Medium>,
    history: History,
}

impl Simulation {
    /// Older levels have no timelines, and recognize no copy.
    pub(super) fn has_timelines(&self) -> bool {
        self.setup.level.is_none_or(|it| ClusterLevel(it) >= ClusterLevel::TIMELINES)
    }

    /// Whether the steps apply that copy a node or change its bucket.
    pub(super) fn can_go_back(&self) -> bool {
        self.has_timelines() && !self.setup.two_clusters
    }

    /// Takes a snapshot of all disks of a cluster at one moment.
    pub(super) fn back_up(&mut self, cluster: usize) -> Outcome {
        if !self.has_timelines() || (cluster != self.active && self.standby().is_none()) {
            return skipped();
        }
        self.check()?;
        self.settle(cluster)?;
        let hosts = &self.hosts.all[self.hosts.nodes_of(cluster)];
        let disks = hosts.iter().map(|host| host.medium.lock().clone()).collect();
        self.backup = Some(Backup { cluster, disks, history: self.model.borrow().history.clone() });
        done(cluster)
    }

    pub(super) fn restore(&mut self, only_znodes: bool, recover: RecoveredNodes) -> Outcome {
        let Some(Backup { cluster, disks, history }) = self.backup.clone() else { return skipped() };
        let (nodes, identity) = (self.hosts.nodes_of(cluster), Path::new(DATA).join("meta.properties"));
        let mut pairs = self.hosts.all[nodes.clone()].iter().zip(&disks);
        let has_new_disk =
            pairs.any(|(host, disk)| host.medium.lock().list(&identity) != disk.list(&identity));
        if only_znodes && (has_new_disk || self.setup.two_clusters) {
            return skipped();
        }
        self.check()?;
        self.settle(cluster)?;
        self.stop_cluster(cluster, true)?;
        for (host, disk) in self.hosts.all[nodes].iter().zip(disks) {
            match only_znodes {
                true => host.medium.lock().copy_directory(&disk, &Path::new(DATA).join(ZNODES)),
                false => host.medium.lock().restore_medium(disk),
            }
        }
        if cluster == self.active {
            self.rewind_model(history, only_znodes, recover);
        }
        self.model.borrow_mut().forget_copies();
        (self.link.is_of_one_history, self.link.offsets_copied_ms) = (false, 0);
        self.may_need_operator = only_znodes;
        self.start_after_recovery(cluster, recover)?;
        self.audit(if only_znodes { Occasion::RevertedTree(Vec::new()) } else { Occasion::Switch })?;
        self.may_need_operator = false;
        done(cluster)
    }

    fn rewind_model(&mut self, earlier: History, only_znodes: bool, recover: RecoveredNodes) {
        let (model, now_ms) = (&mut *self.model.borrow_mut(), self.hosts.now_ms);
        // The bucket is not restored, so what was deleted from it on request stays deleted.
        let mut deleted = Vec::new();
        for (incarnation, topic) in model.history.topics.iter().filter(|(_, it)| it.name == TopicName::Tiered)
        {
            let exists = model.history.current.get(&topic.name) == Some(incarnation);
            for partition in &topic.partitions {
                let records = partition.records.iter();
                let gone = records.filter(|(offset, _)| {
                    !exists || model.may_be_deleted(topic, partition, **offset, now_ms)
                });
                deleted.extend(gone.map(|(_, id)| *id));
            }
        }
        model.destroyed.extend(deleted);
        match only_znodes {
            true => model.history.znodes = earlier.znodes,
            false => model.history = earlier,
        }
        // As the manual says, versions and sequence numbers continue from the backup, and without a new timeline all numbers do.
        model.numbers.retain(|kind, _| {
            recover != RecoveredNodes::None && matches!(kind, Number::Zxid | Number::ProducerId)
        });
        model.producer_ids.retain(|_| recover != RecoveredNodes::None);
    }

    /// Forces a new quorum although no data is lost.
    pub(super) fn recover(&mut self, cluster: usize, on: RecoveredNodes) -> Outcome {
        if !self.has_timelines() || on == RecoveredNodes::None {
            return skipped();
        }
        self.check()?;
        self.settle(cluster)?;
        self.stop_cluster(cluster, true)?;
        self.start_after_recovery(cluster, on)?;
        self.check()?;
        self.may_need_operator = false;
        done(cluster)
    }

    fn start_after_recovery(&mut self, cluster: usize, recover: RecoveredNodes) -> Result<(), Ended> {
        let (known, nodes) = (&mut self.clusters[cluster], Vec::from_iter(self.hosts.nodes_of(cluster)));
        (known.may_report_losses, known.may_need_take_over) = (true, self.setup.bucket);
        self.clone = None;
        self.problems_seen.clear();
        let recovered = match recover {
            RecoveredNodes::None => &[][..],
            RecoveredNodes::One => &nodes[..1],
            RecoveredNodes::All => &nodes[..],
        };
        self.may_need_operator |= recovered.len() > 1;
        recovered.iter().for_each(|node| self.hosts.all[*node].begins_timeline = true);
        self.start_nodes(recovered)?;
        self.start_nodes(&nodes)?;
        self.wait(DETECTION_MS)?;
        self.settle(cluster)?;
        self.read_link_state(cluster, self.hosts.now_ms).map(drop)
    }

    /// Starts a volume snapshot of a running standalone node, in another network.
    pub(super) fn start_clone(&mut self, has_same_address: bool) -> Outcome {
        if !self.can_go_back() || self.setup.nodes > 1 || !self.setup.bucket {
            return skipped();
        }
        self.settle(0)?;
        let medium = Arc::new(Mutex::new(self.hosts.all[0].medium.lock().clone()));
        medium.lock().process_ended();
        let (mut settings, hosts) = (self.hosts.plan.settings.clone(), &mut self.hosts);
        settings.overrides.extend((!has_same_address).then_some(("listeners", "PLAINTEXT://clone:9092")));
        self.clone = Some(Process::start(Start {
            node: 0,
            number: 0,
            nodes: 1,
            settings: &settings,
            network: &hosts.network,
            medium: &medium,
            bucket: &hosts.buckets[0],
            has_broker: true,
            level: hosts.all[0].level,
            begins_timeline: false,
            mutant: hosts.network.mutant(),
            rng: hosts.rng.fork(),
            now_ms: hosts.now_ms,
        }));
        self.wait(DETECTION_MS)?;
        done(0)
    }

    pub(super) fn delete_topic_on_clone(&mut self, name: TopicName) -> Outcome {
        let Some((clone, controller)) = self.clone.as_ref().and_then(|it| Some((it, it.controller()?)))
        else {
            return skipped();
        };
        clone.spawn(async move { drop(controller.delete_topic(name.as_str(), None, DETECTION_MS).await) });
        self.wait(DETECTION_MS).map(|()| "done at the clone".to_owned())
    }

    pub(super) fn back_up_bucket(&mut self) -> Outcome {
        if !self.can_go_back() || !self.setup.bucket {
            return skipped();
        }
        self.bucket_backup = Some(self.hosts.buckets[0].objects());
        done(0)
    }

    pub(super) fn restore_bucket(&mut self) -> Outcome {
        let Some(objects) = self.bucket_backup.clone() else { return skipped() };
        self.clone = None;
        self.replace_objects(objects)
    }

    /// Deletes the objects of a segment, as a lifecycle rule or a person does. `age` counts from the newest.
    pub(super) fn lose_segment(&mut self, age: usize) -> Outcome {
        let mut segments = self.hosts.buckets[0].segment_keys();
        segments.retain(|(key, _)| key.ends_with(".log"));
        segments.sort_by_key(|(_, written_ms)| std::cmp::Reverse(*written_ms));
        if segments.is_empty() || !self.can_go_back() {
            return skipped();
        }
        let (stem, mut objects) =
            (segments[age % segments.len()].0.trim_end_matches("log"), self.hosts.buckets[0].objects());
        objects.retain(|key, _| !key.starts_with(stem));
        self.replace_objects(objects)
    }

    /// A record of a removed object is destroyed unless a disk still has it.
    fn replace_objects(&mut self, remaining: Objects) -> Outcome {
        let before = self.hosts.buckets[0].objects();
        let removed =
            before.iter().filter(|(key, _)| key.starts_with(SEGMENTS) && !remaining.contains_key(*key));
        let records = removed.flat_map(|(_, (bytes, _))| entries(bytes.clone())).filter_map(|it| it.id());
        let mut destroyed: BTreeSet<WriteId> = records.collect();
        self.hosts.buckets[0].set_objects(remaining);
        self.disturb(0);
        self.clusters[0].may_need_take_over = true;
        self.wait(DELETION_MS)?;
        // A restore would bring back disks without these records.
        self.backup.take_if(|_| !destroyed.is_empty());
        let disks: Vec<_> =
            self.hosts.nodes_of(0).map(|node| self.records_on_disk(node, TopicName::Tiered)).collect();
        let count = destroyed.len();
        destroyed.retain(|id| !disks.iter().all(|disk| disk.contains(id)));
        let text = format!(
            "{count} records leave the bucket, and {} of them are not on every disk",
            destroyed.len()
        );
        self.model.borrow_mut().destroyed.extend(destroyed);
        Ok(text)
    }
}
