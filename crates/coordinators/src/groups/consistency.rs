//! Checks the groups of this coordinator against the other logs that they refer to, after those have changed leaders.
//!
//! `__consumer_offsets`, `__share_group_state` and the topics reach the disk at different times, so a power loss can leave them in disagreement:
//!
//! - A committed offset is beyond the end of its partition, and the group would skip the records that get those offsets next. It is lowered if
//!   a cut has followed the commit. Otherwise it is logged and counted but not changed, because clients may commit any offset.
//! - A share group lists a partition as initialized whose state is gone, and would never get records from it. The state is initialized again.
use super::coordinator::{Groups, OFFSETS_TOPIC};
use super::kind::Kind;
use crate::epoch_ends::epoch_ends;
use crate::share::{PartitionId, STATE_TOPIC};
use broker::{EpochEndRequest, LinkMode};
use controller::view::{ClusterView, TopicView};
use kafka_wire::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The time between a leader change and the check, and between two attempts.
const DELAY: Duration = Duration::from_secs(1);
/// The maximum number of attempts while leaders don't respond. A later leader change restarts the check.
const ATTEMPTS_MAX: u32 = 10;
/// How many offsets one check logs; the rest are only counted.
const WARNINGS_MAX: usize = 100;
/// How many reported offsets are remembered, so that they are not reported again.
const REPORTED_MAX: usize = 10_000;
/// How many partitions one request names.
const QUERIES_MAX: usize = 10_000;

/// A committed offset: group, topic, partition, offset.
type Commit = (Arc<str>, Arc<str>, i32, i64);

/// Commits by the leader of their partition and by the topic, the partition and the leader epoch whose end bounds them.
type EpochQueries = BTreeMap<i32, BTreeMap<(Arc<str>, i32, i32), Vec<Commit>>>;

impl Groups {
    /// How many committed offsets this broker has found beyond the end of their partition.
    pub fn offsets_beyond_log_end(&self) -> u64 {
        self.beyond_log_end.count()
    }

    /// How many share states this broker has found in disagreement with their partition or their group.
    pub fn inconsistent_share_states(&self) -> u64 {
        self.share_store.inconsistent.count()
    }

    /// Runs the checks after every leader change and every added partition, until the future is dropped. The `local` groups of a
    /// cluster link only need their cuts stored.
    pub(crate) async fn check_consistency(self: Arc<Groups>, local: Arc<Groups>) {
        let mut views = self.partitions.applied();
        views.mark_changed();
        let (mut checked, mut reported) = (None::<Arc<ClusterView>>, BTreeSet::new());
        let mut attempts = 0;
        while attempts > 0 || views.changed().await.is_ok() {
            tokio::time::sleep(DELAY).await;
            let view = views.borrow_and_update().clone();
            let changed = changed_topics(checked.as_deref(), &view);
            let may_lack_states = changed.contains(STATE_TOPIC)
                || changed.contains(OFFSETS_TOPIC)
                || checked.as_deref().is_some_and(|before| has_added_partitions(before, &view));
            let shares = match may_lack_states {
                true => self.check_share_states().await,
                false => Ok(()),
            };
            let outcome = self.check_offsets(&local, &view, changed, &mut reported).await.and(shares);
            attempts = if outcome.is_ok() { 0 } else { (attempts + 1) % ATTEMPTS_MAX };
            if attempts == 0 {
                if let Err(error) = outcome {
                    tracing::info!(%error, "some groups could not be checked against their partitions");
                }
                checked = Some(view);
            }
        }
    }

    async fn check_offsets(
        self: &Arc<Self>,
        local: &Arc<Groups>,
        view: &Arc<ClusterView>,
        changed: BTreeSet<Arc<str>>,
        reported: &mut BTreeSet<Commit>,
    ) -> Result<(), ErrorCode> {
        if changed.is_empty() || view.topic(OFFSETS_TOPIC).is_none() {
            return Ok(());
        }
        let (groups, local, view) = (self.clone(), local.clone(), view.clone());
        let collected = self.world.workers.blocking(move || {
            let mut partitions =
                changed.iter().filter_map(|name| view.topic(name)).flat_map(|it| &it.partitions);
            if partitions.any(|it| !it.evidence.cuts.is_empty()) {
                groups.shards.sweep(groups.storing_cuts());
                local.shards.sweep(local.storing_cuts());
            }
            groups.epoch_queries(&view, &changed)
        });
        let collected = collected.await;
        let (mut outcome, mut found) = (Ok(()), 0);
        for (leader, questions) in collected.map_err(|_| ErrorCode::UNKNOWN_SERVER_ERROR)?? {
            let question =
                |((topic, partition, leader_epoch), commits): ((Arc<str>, i32, i32), Vec<Commit>)| {
                    (EpochEndRequest { topic, partition, current_leader_epoch: -1, leader_epoch }, commits)
                };
            let (wanted, commits): (Vec<_>, Vec<_>) = questions.into_iter().map(question).unzip();
            let mut ends = Vec::with_capacity(wanted.len());
            for chunk in wanted.chunks(QUERIES_MAX) {
                ends.extend(epoch_ends(&self.partitions, &self.share_store.brokers, leader, chunk).await);
            }
            for (end, commits) in ends.into_iter().zip(commits) {
                outcome = outcome.and(end.map(drop));
                let Ok(log_end @ 0..) = end else { continue };
                for commit in commits.into_iter().filter(|(.., offset)| *offset > log_end) {
                    if reported.len() >= REPORTED_MAX {
                        reported.clear();
                    }
                    if !reported.insert(commit.clone()) {
                        continue;
                    }
                    self.beyond_log_end.add(1);
                    found += 1;
                    let (group, topic, partition, committed) = commit;
                    if found <= WARNINGS_MAX {
                        tracing::warn!(
                            group = &*group,
                            topic = &*topic,
                            partition,
                            committed,
                            log_end,
                            "a committed offset is beyond the log end offset, so the group may skip new \
                             records; reset it to log_end with kafka-consumer-groups.sh --reset-offsets"
                        );
                    }
                }
            }
        }
        outcome
    }

    /// The commits to be checked: those in changed topics, or all if groups have changed coordinators.
    fn epoch_queries(
        &self,
        view: &ClusterView,
        changed: &BTreeSet<Arc<str>>,
    ) -> Result<EpochQueries, ErrorCode> {
        let checks_all = changed.contains(OFFSETS_TOPIC);
        let mut questions = EpochQueries::new();
        self.shards.visit(|entry| {
            for (topic, index, value) in entry.valid_offsets(view) {
                // A mirror can be behind the offsets that were polled from its source.
                let is_due = value.offset > 0
                    && LinkMode::of(view, topic).is_writable()
                    && (checks_all || changed.contains(topic));
                let state = view.partition(topic, index).filter(|state| is_due && state.leader >= 0);
                let Some(state) = state.filter(|_| &**topic != ensemble::ZNODES_TOPIC) else { continue };
                // With its own epoch an offset is recognized even if the log has grown past it again.
                let is_known = (0..=state.leader_epoch).contains(&value.leader_epoch);
                let epoch = if is_known { value.leader_epoch } else { state.leader_epoch };
                let commits = questions.entry(state.leader).or_default().entry((topic.clone(), index, epoch));
                commits.or_default().push((entry.id.clone(), topic.clone(), index, value.offset));
            }
        })?;
        Ok(questions)
    }

    async fn check_share_states(&self) -> Result<(), ErrorCode> {
        let mut ids = Vec::new();
        self.shards
            .visit(|entry| ids.extend(matches!(entry.kind, Kind::Share(_)).then(|| entry.id.clone())))?;
        ids.sort();
        let mut outcome = Ok(());
        for id in ids {
            outcome = outcome.and(self.check_share_group(&id).await);
        }
        outcome
    }

    async fn check_share_group(&self, id: &Arc<str>) -> Result<(), ErrorCode> {
        let mut missing = self.share_store.missing(id, self.initialized(id)?).await?;
        // An administrator may have deleted them meanwhile.
        let still: BTreeSet<PartitionId> = self.initialized(id)?.into_iter().collect();
        missing.retain(|partition| still.contains(partition));
        self.share_store.initialize_missing(id, missing).await
    }

    fn initialized(&self, id: &Arc<str>) -> Result<Vec<PartitionId>, ErrorCode> {
        let listed = self.shards.step(id, |entry, _, _| match &entry.kind {
            Kind::Share(group) => group.partitions(),
            _ => Vec::new(),
        });
        Ok(listed?.at_once())
    }
}

/// Whether a topic has more partitions than `before`. A share group that a cluster link has copied can already list them as initialized.
fn has_added_partitions(before: &ClusterView, now: &ClusterView) -> bool {
    now.topics
        .values()
        .any(|new| before.topic(&new.name).is_some_and(|old| old.partitions.len() < new.partitions.len()))
}

/// The topics in which a partition has another leader epoch or other cuts than `before`; all if there is no such view.
fn changed_topics(before: Option<&ClusterView>, now: &ClusterView) -> BTreeSet<Arc<str>> {
    let has_same_epochs = |old: &Arc<TopicView>, new: &Arc<TopicView>| {
        let mut pairs = old.partitions.iter().zip(&new.partitions);
        Arc::ptr_eq(old, new)
            || pairs.all(|(old, new)| {
                old.leader_epoch == new.leader_epoch && old.evidence.cuts == new.evidence.cuts
            })
    };
    let is_changed = |topic: &&Arc<TopicView>| match before {
        // A topic that was created since has lost nothing.
        Some(before) => before.topic(&topic.name).is_some_and(|old| !has_same_epochs(old, topic)),
        None => true,
    };
    now.topics.values().filter(is_changed).map(|topic| topic.name.clone()).collect()
}
