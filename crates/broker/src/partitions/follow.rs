//! Applies the cluster view: which partitions this node hosts, their leaders, and their configuration.
use super::linked::has_link_changed;
use super::log_dirs::{LogDirectory, LogSpec};
use super::{Hosted, MissingLogReason, Partitions, Replica, Topic, log_config};
use crate::partition::{LinkMode, Partition, ReplicaSettings, Role};
use crate::znodes::ZNODES_TOPIC;
use base::Workers;
use controller::ClusterLevel;
use controller::view::{ClusterView, PartitionView, TopicView};
use hashbrown::HashMap;
use log::TopicPartition;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use uuid::Uuid;

/// A change caused by a view, for the components that build on partitions.
#[derive(Clone)]
pub(crate) enum Change {
    /// This node leads the partition, in a new epoch.
    Leads(Arc<Partition>),
    /// This node stopped leading the partition.
    Resigned { topic: Arc<str>, index: i32 },
    /// The leader that the partition fetches from, if any, may have changed.
    Moved(Arc<Partition>),
    /// The topic was deleted.
    TopicGone(Arc<str>),
}

/// A log to be opened.
struct Opening {
    topic: Arc<str>,
    index: i32,
    wanted: LogSpec,
    dir: Arc<LogDirectory>,
    /// Whether it had a directory that is now missing.
    is_lost: bool,
}

impl Partitions {
    /// Applies a view to the partitions and returns the changes. Blocks on disk I/O. `first` marks the view at startup.
    pub(crate) fn follow(&self, view: &Arc<ClusterView>, first: bool) -> Vec<Change> {
        let closed = self.changing.lock();
        if *closed {
            return Vec::new();
        }
        let before = self.view();
        self.peer_brokers.show(view.clone());
        // Until then the node can be rolled back to a release that would not replay the journal.
        if view.level >= ClusterLevel::CURRENT {
            self.dirs.all().iter().for_each(|dir| dir.flusher.journal.enable());
        }
        let mut changes = Vec::new();
        let all = || view.topics.values().map(|topic| &**topic).collect::<Vec<_>>();
        let changed = view.topics.unshared(&before.topics);
        // The state of a partition without a log may depend on more than its own topic.
        let due = if first || self.has_absent.load(Ordering::Relaxed) { all() } else { changed.clone() };
        let has_dropped = self.drop_topics(view, &before, &mut changes);
        let unopened = self.dirs.unopened();
        if first {
            self.compare_tree_position(view);
        }
        self.open_all(view, &due, first);
        self.dirs.made.note(self.dirs_created_through(view, &due));
        self.note_created_partitions(&due);
        if first {
            self.dirs.set_strays_aside(view, |name| {
                matches!(
                    self.hosted(&name.topic, name.partition),
                    Some(Hosted::Offline(MissingLogReason::Lost))
                )
            });
        }
        let has_replaced = self.dirs.unopened() < unopened;
        if first || has_dropped || has_replaced {
            // After a crash, the checkpoints of a deleted log must not apply to a new log with the same name, which would lose
            // its records below the old start offset. Nothing is appended to new logs before this.
            self.checkpoint_all();
        }
        self.update_changed_tiers(view, &before);
        let own = |view: &ClusterView| view.brokers.get(&self.peer_brokers.node_id()).cloned();
        let has_reregistered = own(&before) != own(view);
        let settings_changed = first || !Arc::ptr_eq(&before.broker_config, &view.broker_config);
        let affects_all = settings_changed || has_reregistered || has_link_changed(&before, view);
        for topic in if affects_all { all() } else { changed } {
            self.apply_roles(topic, view, &mut changes);
        }
        self.leave_unopened();
        if before.brokers != view.brokers {
            // A re-registered broker may be able to join the ISR.
            self.each_partition(Partition::reconsider);
        }
        changes
    }

    /// Publishes the view as applied, after all dependent components have been notified of its changes.
    pub(crate) fn publish(&self, view: Arc<ClusterView>) {
        self.applied.send_replace(view);
    }

    /// Removes the partitions that the view no longer assigns to this node, and returns whether there were any.
    fn drop_topics(&self, view: &ClusterView, before: &ClusterView, changes: &mut Vec<Change>) -> bool {
        let earlier = before.topics.unshared(&view.topics);
        let names: BTreeSet<&Arc<str>> =
            earlier.iter().map(|topic| &topic.name).chain(&before.unreadable).collect();
        let mut dropped = Vec::new();
        let mut topics = self.topics.write();
        for name in names.into_iter().filter(|name| !view.unreadable.contains(*name)) {
            // A topic without a local replica may still have offsets committed here.
            let known = topics.get(name).map(|held| held.id).or_else(|| Some(before.topic(name)?.id));
            let Some(id) = known else { continue };
            let wanted = view.topic(name).filter(|wanted| wanted.id == id);
            let leaves = |index: &i32, hosted: &mut Hosted| {
                let Some(wanted) = wanted else { return true };
                // A topic never loses a partition. An assignment that omits one was written by hand and will be repaired.
                let Some(state) = wanted.partition(*index) else { return false };
                let is_open = matches!(hosted, Hosted::Online(_));
                !self.is_ours(state) && (!is_open || self.is_fenced(before.partition(name, *index), state))
            };
            if let Some(held) = topics.get_mut(name) {
                for (index, hosted) in held.partitions.extract_if(leaves) {
                    if matches!(hosted, Hosted::Offline(_)) {
                        // The partition no longer counts as missing.
                        self.dirs.forget_broken(&TopicPartition::new(&**name, index));
                        self.clear_missing(name, index);
                        self.peer_brokers.propose((name.clone(), index));
                    }
                    dropped.push(hosted);
                    changes.push(Change::Resigned { topic: name.clone(), index });
                }
            }
            if wanted.is_none() {
                topics.remove(name);
                changes.push(Change::TopicGone(name.clone()));
            }
        }
        if !dropped.is_empty() {
            *self.listed.lock() = None;
        }
        drop(topics);
        for hosted in &dropped {
            if let Hosted::Online(replica) = hosted {
                self.delete(replica);
                changes.push(Change::Moved(replica.partition.clone()));
            }
        }
        if !dropped.is_empty() {
            // Flush once for all deletions. With thousands of partitions, one flush each would delay all other view changes.
            for dir in self.dirs.all() {
                if let Err(error) = self.dirs.settle(dir) {
                    tracing::error!(%error, "directory fsync failed; deleted partitions may reappear after a crash");
                }
            }
        }
        !dropped.is_empty()
    }

    /// Whether this node has a replica. The stored leader and ISR members keep theirs, regardless of the assignment, until the
    /// stored state changes: they can be elected until then, and may have the only copy of some records.
    pub(super) fn is_ours(&self, partition: &PartitionView) -> bool {
        partition.replicas.contains(&self.peer_brokers.node_id()) || self.is_leader_or_in_isr(partition)
    }

    /// Whether a removed replica may delete its log: it has neither fetched nor reported that log in the current leader epoch, and is
    /// not in the ELR. Until then, it could join the ISR or be elected on the basis of that log if it were assigned again.
    /// [`Partition::proposal`] requests such a state.
    fn is_fenced(&self, applied: Option<&PartitionView>, state: &PartitionView) -> bool {
        applied.is_none_or(|applied| applied.leader_epoch != state.leader_epoch)
            && !state.evidence.elr.contains(&self.peer_brokers.node_id())
    }

    /// Whether this node is the leader or in the ISR, according to the stored state.
    pub(super) fn is_leader_or_in_isr(&self, partition: &PartitionView) -> bool {
        let id = self.peer_brokers.node_id();
        partition.leader == id || partition.isr.contains(&id)
    }

    /// Whether a partition must already have a directory here. One that was created since this node registered has none yet. An
    /// assigned replica outside the ISR may never have had one, and is fetched from the leader.
    fn must_have_log_dir(
        &self,
        view: &ClusterView,
        partition: &PartitionView,
        name: &TopicPartition,
    ) -> bool {
        let registered = view.brokers.get(&self.peer_brokers.node_id()).map(|own| own.epoch);
        self.is_leader_or_in_isr(partition)
            && registered.is_some_and(|epoch| partition.created_zxid < epoch)
            && self.dirs.made.had_log_dir(name, partition.created_zxid)
    }

    /// The transaction up to which every local partition has a directory, after those in `due` were opened.
    fn dirs_created_through(&self, view: &ClusterView, due: &[&TopicView]) -> i64 {
        let partitions = due.iter().flat_map(|topic| &topic.partitions);
        let newest = partitions.map(|partition| partition.created_zxid).max().unwrap_or(-1);
        if !self.has_absent.load(Ordering::Relaxed) {
            return newest;
        }
        let topics = self.topics.read();
        let unmade = topics.iter().flat_map(|(name, topic)| {
            let unmade = topic.partitions.iter();
            let unmade = unmade
                .filter(|(_, hosted)| matches!(hosted, Hosted::Offline(MissingLogReason::CreationFailed)));
            unmade.filter_map(|(index, _)| Some(view.partition(name, *index)?.created_zxid - 1))
        });
        unmade.min().map_or(newest, |before| before.min(newest))
    }

    /// Deletes a replica. Its directory is renamed immediately and removed after `file.delete.delay.ms`.
    pub(super) fn delete(&self, replica: &Replica) {
        let partition = &replica.partition;
        partition.end();
        let log = partition.log();
        log.discard();
        if self.keep_for_operator(replica) {
            return;
        }
        match replica.dir.dir.rename_for_deletion(log.dir(), log.partition()) {
            Ok(to_delete) => {
                tracing::info!(%partition, "deleted");
                replica.dir.forget_cleaned(log.partition());
                let delay = log.config().file_delete_delay_ms.max(0).unsigned_abs();
                remove_later(
                    self.world.workers,
                    replica.dir.clone(),
                    to_delete,
                    Duration::from_millis(delay),
                );
            }
            Err(error) => {
                tracing::error!(%partition, %error, "cannot rename a deleted partition's directory")
            }
        }
    }

    /// Opens the logs of partitions that are new to this node, several at a time.
    pub(super) fn open_all(&self, view: &ClusterView, due: &[&TopicView], first: bool) {
        let mut openings = self.openings(view, due);
        openings.retain(|opening| !self.stays_offline(view, &opening.wanted, first));
        let (lost, openings): (Vec<_>, _) = openings.into_iter().partition(|opening| opening.is_lost);
        if !lost.is_empty() {
            self.note_lost(view, lost);
        }
        if self.has_absent.load(Ordering::Relaxed) {
            self.report_missing(view, due);
        }
        if openings.is_empty() {
            return;
        }
        let begun = self.world.clock.monotonic_ms();
        let count = openings.len();
        let names: Vec<_> = openings.iter().map(|opening| (opening.topic.clone(), opening.index)).collect();
        run_in_parallel(self.workers(view), openings, |opening| self.open(opening));
        for dir in self.dirs.all() {
            if let Err(error) = self.dirs.settle(dir) {
                tracing::error!(%error, "cannot fsync the directories of new partitions");
            }
        }
        let opened = names.iter().filter_map(|(topic, index)| self.get(topic, *index));
        self.marks.write_in_background(self.world.workers, opened);
        if first {
            let took_ms = self.world.clock.monotonic_ms().saturating_sub(begun);
            tracing::info!(partitions = count, took_ms, "partitions loaded");
        }
    }

    /// Takes a replica offline instead of giving it a new log, if its old log still exists and would compete with the new one: it may be
    /// in a directory that has failed, or its I/O hangs.
    fn stays_offline(&self, view: &ClusterView, wanted: &LogSpec, first: bool) -> bool {
        let name = &wanted.partition;
        let had_directory = |state: &PartitionView| self.dirs.made.had_log_dir(name, state.created_zxid);
        let absence = if self.hanging.lock().contains_key(name) {
            MissingLogReason::Hanging
        } else if first
            && !self.failed_dirs.is_empty()
            && !self.dirs.has_found(name, wanted.topic_id)
            && view.partition(&name.topic, name.partition).is_some_and(had_directory)
        {
            MissingLogReason::Unreadable
        } else {
            return false;
        };
        self.host(&name.topic.as_str().into(), name.partition, wanted.topic_id, Hosted::Offline(absence));
        true
    }

    /// `num.recovery.threads.per.data.dir` for each log directory. The simulator opens logs sequentially.
    pub(super) fn workers(&self, view: &ClusterView) -> usize {
        match self.world.workers {
            base::Workers::Tasks => 1,
            base::Workers::Threads => {
                let per_dir =
                    view.broker_config.log.recovery_threads_per_data_dir.max(1).unsigned_abs() as usize;
                per_dir * self.dirs.all().len().max(1)
            }
        }
    }

    /// The logs to open. New partitions are spread evenly across the log directories.
    fn openings(&self, view: &ClusterView, due: &[&TopicView]) -> Vec<Opening> {
        let topics = self.topics.read();
        let mut counted = None;
        let mut openings = Vec::new();
        // Old tools create topics without an ID. The controller assigns one immediately, and a directory needs it.
        let is_ready = |topic: &&&TopicView| &*topic.name != ZNODES_TOPIC && !topic.id.is_nil();
        for topic in due.iter().filter(is_ready) {
            let held = topics.get(&topic.name);
            for (index, partition) in (0..).zip(&topic.partitions) {
                let is_held = match held.and_then(|held| held.partitions.get(&index)) {
                    // Other replicas have the records and this node will fetch them, so it may start empty.
                    Some(Hosted::Offline(MissingLogReason::Lost)) => self.is_leader_or_in_isr(partition),
                    held => held.is_some(),
                };
                let is_ours = self.is_ours(partition);
                let is_in_elr = partition.evidence.elr.contains(&self.peer_brokers.node_id());
                if is_held || !(is_ours || is_in_elr) {
                    continue;
                }
                let name = TopicPartition::new(&*topic.name, index);
                let is_found = self.dirs.has_found(&name, topic.id);
                // A removed replica in the ELR keeps its log until it is fenced, also across a restart. It gets no new log.
                if !is_ours && !is_found {
                    continue;
                }
                let is_lost = !is_found
                    && self.must_have_log_dir(view, partition, &name)
                    && !self.dirs.has_unknown(&name, topic.id);
                let wanted = LogSpec {
                    partition: name,
                    topic_id: topic.id,
                    config: log_config(&topic.name, &topic.config, &view.broker_config),
                };
                let load = counted.get_or_insert_with(|| self.partitions_per_dir(&topics));
                let rank =
                    |position: &usize| (self.dirs.all()[*position].placement_penalty(), load[*position]);
                let Some(least) = (0..load.len()).min_by_key(rank) else { continue };
                if !is_found && !is_lost {
                    load[least] += 1;
                }
                let preferred = if is_found { None } else { self.moves.take_preferred(&wanted.partition) };
                let dir = preferred.unwrap_or_else(|| self.dirs.all()[least].clone());
                openings.push(Opening { topic: topic.name.clone(), index, wanted, dir, is_lost });
            }
        }
        openings
    }

    /// The number of partitions in each log directory. Nothing is counted if there is only one choice.
    fn partitions_per_dir(&self, topics: &HashMap<Arc<str>, Topic>) -> Vec<usize> {
        let count = |dir: &Arc<LogDirectory>| {
            let hosted = topics.values().flat_map(|topic| topic.partitions.values());
            hosted
                .filter(|hosted| matches!(hosted, Hosted::Online(replica) if Arc::ptr_eq(&replica.dir, dir)))
                .count()
        };
        match self.dirs.all() {
            [_] => vec![0],
            dirs => dirs.iter().map(count).collect(),
        }
    }

    fn open(&self, opening: Opening) {
        let Opening { topic, index, wanted, dir, is_lost: _ } = opening;
        let is_found = self.dirs.has_found(&wanted.partition, wanted.topic_id);
        let has_directory = is_found || self.dirs.has_unknown(&wanted.partition, wanted.topic_id);
        let lacks_topic_id = self.dirs.has_found_without_id(&wanted.partition);
        let mut opened = self.dirs.open_log(&wanted, &dir);
        // This may have been the first write to the directory since it failed.
        for other in self.dirs.all().iter().filter(|other| !has_directory && !Arc::ptr_eq(other, &dir)) {
            opened = opened.or_else(|_| self.dirs.open_log(&wanted, other));
        }
        let hosted = match opened {
            Ok(opened) => {
                let log = Arc::new(opened.log);
                let peer_brokers = self.peer_brokers.clone();
                let flusher = opened.dir.flusher.clone();
                let partition =
                    Partition::new(topic.clone(), index, wanted.topic_id, log, peer_brokers, flusher);
                if is_found {
                    // Recovered records may be unflushed, and a single replica should serve them as soon as it leads.
                    if partition.log().acknowledgeable_end() < partition.log().log_end_offset() {
                        partition.sync_segments();
                    }
                    opened.dir.check_against_checkpoints(&partition);
                    // An operator has created this directory in place of a lost one. A new disk has no checkpoint that shows the loss.
                    if lacks_topic_id && partition.log().log_end_offset() == 0 {
                        partition.mark_damaged();
                    }
                }
                Hosted::Online(Arc::new(Replica { partition, dir: opened.dir }))
            }
            Err(error) => {
                tracing::error!(topic = &*topic, partition = index, %error, "a partition cannot be opened; it is offline");
                Hosted::Offline(if has_directory {
                    MissingLogReason::Unreadable
                } else {
                    MissingLogReason::CreationFailed
                })
            }
        };
        self.host(&topic, index, wanted.topic_id, hosted);
    }

    /// Records the local state of a partition, and reports it if it is back online.
    pub(super) fn host(&self, topic: &Arc<str>, index: i32, topic_id: Uuid, hosted: Hosted) {
        if let Hosted::Online(replica) = &hosted {
            let is_enabled = replica.partition.log().config().local_retention.is_some();
            self.update_tier(&replica.partition, &self.peer_brokers.view(), is_enabled);
        }
        let mut topics = self.topics.write();
        *self.listed.lock() = None;
        self.has_absent.fetch_or(matches!(hosted, Hosted::Offline(_)), Ordering::Relaxed);
        let entry =
            topics.entry(topic.clone()).or_insert_with(|| Topic { id: topic_id, partitions: HashMap::new() });
        if entry.partitions.insert(index, hosted).is_some() {
            self.clear_missing(topic, index);
            self.peer_brokers.propose((topic.clone(), index));
        }
    }

    /// Takes partitions offline whose directories are missing. Another ISR member takes over, and this node replicates them
    /// again.
    fn note_lost(&self, view: &ClusterView, lost: Vec<Opening>) {
        let mut elsewhere = 0;
        for Opening { topic, index, wanted, .. } in lost {
            let id = self.peer_brokers.node_id();
            let state = view.partition(&topic, index);
            if let Some(dir) = self.dirs.found_dir(&wanted.partition) {
                tracing::error!(
                    partition = %wanted.partition, directory = %dir.display(), expected = log::id::format_id(wanted.topic_id),
                    "partition.metadata is corrupt or has another topic ID, so the replica is offline. It is fetched again if another \
                     in-sync replica exists. Otherwise, if the directory belongs to this topic, delete that file and restart"
                );
            } else if state.is_some_and(|state| state.isr.iter().any(|other| *other != id)) {
                elsewhere += 1;
            }
            self.host(&topic, index, wanted.topic_id, Hosted::Offline(MissingLogReason::Lost));
        }
        if elsewhere > 0 {
            tracing::warn!(
                partitions = elsewhere,
                "partition directories are missing from log.dirs; replicating them from other brokers"
            );
        }
    }

    /// Applies roles and settings to a topic's partitions.
    pub(super) fn apply_roles(&self, topic: &TopicView, view: &ClusterView, changes: &mut Vec<Change>) {
        let config = Arc::new(log_config(&topic.name, &topic.config, &view.broker_config));
        let node_id = self.peer_brokers.node_id();
        for (index, state) in (0..).zip(&topic.partitions) {
            let Some(partition) = self.get(&topic.name, index).filter(|it| it.until_unblocked()) else {
                continue;
            };
            // A leadership that was given to an earlier incarnation of this broker is void: its records may be lost, and
            // followers must not truncate to what remains. The controller holds a new election.
            let is_inherited = state.leader == node_id
                && view.brokers.get(&node_id).is_some_and(|own| own.epoch > state.state_zxid);
            // Records of a lower epoch must not follow those of a higher one, so the epoch is raised first.
            let is_outdated = self.note_epoch_ahead(&partition, state) && state.leader == node_id;
            let role = Role {
                leader: if is_inherited || is_outdated { -1 } else { state.leader },
                leader_epoch: state.leader_epoch,
                replicas: state.replicas.clone(),
                isr: state.isr.clone(),
                partition_epoch: state.partition_epoch,
                state_zxid: state.state_zxid,
                recovering: state.recovering,
                elr: state.evidence.elr.clone(),
                excluded: [state.excluded_from(&state.isr, topic.config.min_insync_replicas), &state.offline]
                    .concat(),
                deletion: state.evidence.deletion,
            };
            let terms = ReplicaSettings {
                link: LinkMode::of(view, &topic.name),
                allows_unclean: topic.config.unclean_leader_election_enable,
                min_insync: state.min_isr(topic.config.min_insync_replicas),
                move_target: state.move_reason.and(state.adding.first().copied()),
                sends_throttled: topic.config.leader_throttled_replicas.contains(index, node_id),
                copies_throttled: topic.config.follower_throttled_replicas.contains(index, node_id),
            };
            self.validates_schemas.fetch_or(topic.config.validates_schemas(), Ordering::Release);
            self.update_tier(&partition, view, topic.config.is_tiered());
            partition.note_successor(state);
            if role.leader == node_id {
                self.note_cut(&partition, state, view);
            }
            let turn = partition.follow(role, config.clone(), terms);
            self.note_state(&partition, state, view);
            if turn.resigned {
                changes.push(Change::Resigned { topic: topic.name.clone(), index });
            }
            if turn.new_epoch || partition.is_corrupt() {
                changes.push(Change::Moved(partition.clone()));
            }
            if turn.became_leader {
                changes.push(Change::Leads(partition));
            }
        }
    }

    /// Removes the directories of partitions that were deleted before the last shutdown.
    pub(crate) fn remove_deleted(&self) {
        for (dir, path) in self.dirs.to_delete() {
            remove_later(self.world.workers, dir, path, Duration::ZERO);
        }
    }
}

/// Removes a directory after a delay, without blocking the runtime.
pub(super) fn remove_later(workers: Workers, directory: Arc<LogDirectory>, path: PathBuf, delay: Duration) {
    let dir = directory.dir.clone();
    let remove = move || {
        if let Err(error) = dir.remove_partition_dir(&path) {
            tracing::warn!(%error, "cannot remove a deleted partition's directory; retrying at the next start");
        }
    };
    // Without a runtime there is no timer, so the next start removes the directory.
    if let Ok(runtime) = tokio::runtime::Handle::try_current() {
        drop(runtime.spawn(base::boxed(async move {
            match directory.dir.reserve() {
                // A full disk ends the delay.
                Some(reserve) => drop(tokio::time::timeout(delay, reserve.until_full()).await),
                None => tokio::time::sleep(delay).await,
            }
            let _alone = directory.removing.lock().await;
            drop(workers.blocking(remove).await);
        })));
    }
}

/// Runs `work` on all items with this many threads. With one, it uses the calling thread.
pub(crate) fn run_in_parallel<T: Send>(workers: usize, items: Vec<T>, work: impl Fn(T) + Sync) {
    let workers = workers.min(items.len());
    if workers <= 1 {
        return items.into_iter().for_each(work);
    }
    let mut shares: Vec<Vec<T>> = (0..workers).map(|_| Vec::new()).collect();
    for (position, item) in items.into_iter().enumerate() {
        shares[position % workers].push(item);
    }
    std::thread::scope(|scope| {
        for share in shares {
            scope.spawn(|| share.into_iter().for_each(&work));
        }
    });
}
