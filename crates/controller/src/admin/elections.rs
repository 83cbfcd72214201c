//! Elections on request (KIP-460), from any node.
use super::AdminError;
use crate::controller::Controller;
use crate::election::{ElectionContext, NextState, NoElection};
use crate::executor::set;
use crate::fenced_writes::{Done, FencedSession};
use crate::recovery::Recovery;
use crate::view::ClusterView;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// How long one attempt waits for the view to show a conflicting write, in milliseconds.
const ATTEMPT_WAIT_MS: u64 = 200;
/// The maximum time for which an unclean election waits for log reports, in milliseconds.
const REPORT_WAIT_MAX_MS: u64 = 10_000;

/// Which leader is wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ElectionKind {
    /// The first replica of the assignment.
    Preferred,
    /// The live replica with the longest log, in sync or not, for partitions without a leader.
    Unclean,
}

/// The outcome for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ElectionResult {
    pub topic: Arc<str>,
    pub partition: i32,
    /// Whether it is led by a new leader now.
    pub result: Result<(), AdminError>,
}

impl Controller {
    /// Elects leaders for these partitions, or with `None` for all; then those that need no election are left out of the results.
    /// An unclean election uses up to half of the timeout to wait for the log reports of live replicas.
    pub async fn elect_leaders(
        &self,
        kind: ElectionKind,
        partitions: Option<Vec<(Arc<str>, Vec<i32>)>>,
        timeout_ms: u64,
    ) -> Result<Vec<ElectionResult>, AdminError> {
        let is_for_all = partitions.is_none();
        let mut open: BTreeSet<(Arc<str>, i32)> = match partitions {
            Some(named) => named
                .into_iter()
                .flat_map(|(topic, indexes)| indexes.into_iter().map(move |index| (topic.clone(), index)))
                .collect(),
            None => all_partitions(&self.view()),
        };
        let mut results: BTreeMap<(Arc<str>, i32), Result<(), AdminError>> = BTreeMap::new();
        let mut written: BTreeMap<(Arc<str>, i32), i32> = BTreeMap::new();
        let mut unclean = BTreeMap::new();
        let clock = &self.shared.options.world.clock;
        let deadline = clock.monotonic_ms().saturating_add(timeout_ms);
        let report_deadline = clock.monotonic_ms().saturating_add(REPORT_WAIT_MAX_MS.min(timeout_ms / 2));
        // The last report can let the controller elect a leader first. That also fulfills the request.
        let mut awaited: BTreeSet<(Arc<str>, i32)> = BTreeSet::new();
        loop {
            let mut view = self.view();
            if kind == ElectionKind::Unclean {
                awaited.extend(open.iter().filter(|key| !pending_reports(&view, key).is_empty()).cloned());
                view = self.view_with_reports(&open, report_deadline).await;
            }
            let mut states = Vec::new();
            for key in std::mem::take(&mut open) {
                match validate(&view, kind, &key) {
                    Ok(state) => states.push(state),
                    // An election that an earlier attempt wrote is a success, not `ELECTION_NOT_NEEDED`.
                    Err(AdminError::ElectionNotNeeded)
                        if written.contains_key(&key) || awaited.contains(&key) =>
                    {
                        results.insert(key, Ok(()));
                    }
                    Err(error) => {
                        results.insert(key, Err(error));
                    }
                }
            }
            if states.is_empty() {
                break;
            }
            self.write_elections(&view, &states).await?;
            for next in states {
                let key = (next.topic.clone(), next.partition);
                written.insert(key.clone(), next.state.leader_epoch);
                if next.is_unclean_election(&view) {
                    warn_of_pending_reports(&view, &key);
                    unclean.insert(key.clone(), next);
                }
                open.insert(key);
            }
            // Wait until the view shows the new epoch, whether this election or another write caused it.
            let shows = |view: &Arc<ClusterView>| {
                open.iter().all(|key| match (view.partition(&key.0, key.1), written.get(key)) {
                    (Some(partition), Some(epoch)) => partition.leader_epoch >= *epoch,
                    _ => true,
                })
            };
            match self.wait_until(timeout_ms.min(ATTEMPT_WAIT_MS), shows).await {
                Ok(()) | Err(AdminError::RequestTimedOut(_)) => {}
                Err(error) => return Err(error),
            }
            if clock.monotonic_ms() >= deadline {
                let late = open.iter().map(|key| (key.clone(), Err(AdminError::RequestTimedOut(timeout_ms))));
                results.extend(late);
                break;
            }
        }
        self.shared.record_unclean_elections(unclean.values(), &self.view());
        let unneeded = |result: &Result<(), AdminError>| *result == Err(AdminError::ElectionNotNeeded);
        Ok(results
            .into_iter()
            .filter(|(_, result)| !(is_for_all && unneeded(result)))
            .map(|((topic, partition), result)| ElectionResult { topic, partition, result })
            .collect())
    }

    /// The first view in which none of these partitions has pending log reports, or else the view at the deadline.
    async fn view_with_reports(
        &self,
        partitions: &BTreeSet<(Arc<str>, i32)>,
        deadline_ms: u64,
    ) -> Arc<ClusterView> {
        let left_ms = deadline_ms.saturating_sub(self.shared.options.world.clock.monotonic_ms());
        let has_reports =
            |view: &Arc<ClusterView>| partitions.iter().all(|key| pending_reports(view, key).is_empty());
        let mut views = self.subscribe();
        let waited = tokio::time::timeout(Duration::from_millis(left_ms), views.wait_for(has_reports)).await;
        waited.ok().and_then(Result::ok).map_or_else(|| self.view(), |view| view.clone())
    }

    pub(super) async fn write_elections(
        &self,
        view: &ClusterView,
        states: &[NextState],
    ) -> Result<Done, AdminError> {
        let none = || AdminError::Unavailable("the cluster has no controller yet".to_owned());
        let guarded = FencedSession::under_current_controller(self.coordinator()?).await?.ok_or_else(none)?;
        Ok(guarded.as_of(view).each(states.iter().map(set).collect()).await?)
    }
}

fn all_partitions(view: &ClusterView) -> BTreeSet<(Arc<str>, i32)> {
    let topics = view.topics.values().filter(|topic| !view.deleting.contains(&topic.name));
    topics
        .flat_map(|topic| (0..).zip(&topic.partitions).map(|(index, _)| (topic.name.clone(), index)))
        .collect()
}

/// The live replicas of a partition without a leader that have yet to report their logs. After a reassignment of its only replica,
/// they do so once the controller has written a state that waits for reports.
fn pending_reports(view: &ClusterView, (topic, index): &(Arc<str>, i32)) -> Vec<i32> {
    let leaderless = view.partition(topic, *index).filter(|partition| partition.leader == -1);
    leaderless.map_or_else(Vec::new, |partition| Recovery::new(view, partition).pending_reports())
}

fn warn_of_pending_reports(view: &ClusterView, key: &(Arc<str>, i32)) {
    let ((topic, partition), brokers) = (key, pending_reports(view, key));
    if !brokers.is_empty() {
        tracing::warn!(
            %topic,
            partition,
            ?brokers,
            "these brokers have not reported their logs in time, so the unclean election may not choose the longest log"
        );
    }
}

fn validate(view: &ClusterView, kind: ElectionKind, key: &(Arc<str>, i32)) -> Result<NextState, AdminError> {
    let (name, index) = key;
    let topic = view.topic(name).ok_or_else(|| AdminError::UnknownTopic(name.to_string()))?;
    let partition =
        topic.partition(*index).ok_or_else(|| AdminError::UnknownPartition(name.to_string(), *index))?;
    let leaving = BTreeSet::new();
    let electorate = ElectionContext { view, leaving: &leaving };
    let elected = match kind {
        ElectionKind::Preferred => electorate.preferred(topic, partition),
        ElectionKind::Unclean => {
            electorate.unclean(topic, partition).map(|state| electorate.with_cut(topic, *index, state))
        }
    };
    let state = elected.map_err(|error| match (error, kind) {
        (NoElection::NotNeeded, _) => AdminError::ElectionNotNeeded,
        (NoElection::NoCandidate, ElectionKind::Preferred) => AdminError::PreferredLeaderNotAvailable,
        (NoElection::NoCandidate, ElectionKind::Unclean) => AdminError::EligibleLeadersNotAvailable,
    })?;
    if partition.partition_epoch < 0 {
        return Err(AdminError::EligibleLeadersNotAvailable);
    }
    Ok(NextState { topic: topic.name.clone(), partition: *index, version: partition.partition_epoch, state })
}
