//! The choice of a leader after all ISR members have been away, from the logs that the replicas report (KIP-966).
//!
//! A replica that is known to be complete is elected at once. Otherwise the choice waits for every replica that can hold committed records
//! that the others lack, and takes the longest log.
//!
//! Invariant: pure. Without an unclean election, no replica is elected while one that may have more committed records has not reported.
//! Tested in `crates/controller/src/reconcile/tests/recovery.rs`.
use crate::evidence::{LogExtent, LogReport};
use crate::view::{ClusterView, PartitionView};

/// A partition that waits for reports, with the reports that count.
pub(crate) struct Recovery<'a> {
    view: &'a ClusterView,
    partition: &'a PartitionView,
    /// In the order of the assignment, so that the preferred leader wins among equals.
    reports: Vec<(i32, &'a LogReport)>,
}

/// The outcome of an election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Choice {
    pub(crate) leader: i32,
    /// The leader and the replicas that are known to have its committed records.
    pub(crate) isr: Vec<i32>,
}

/// What keeps a partition from electing a leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Obstacle {
    /// These brokers are registered and have not reported yet.
    Reports(Vec<i32>),
    /// These brokers are not registered and can hold committed records that the others lack.
    Brokers(Vec<i32>),
    /// These brokers had all committed records and cannot open their logs.
    Logs(Vec<i32>),
}

impl<'a> Recovery<'a> {
    pub(crate) fn new(view: &'a ClusterView, partition: &'a PartitionView) -> Recovery<'a> {
        let report = |id: i32| {
            let broker = view.brokers.get(&id).filter(|_| !partition.offline.contains(&id))?;
            Some((id, partition.evidence.report(id, broker.epoch)?))
        };
        Recovery { view, partition, reports: holders(partition).filter_map(report).collect() }
    }

    /// The leader that can be elected without losing a committed record that any replica on record still has.
    pub(crate) fn choose(&self) -> Result<Choice, Obstacle> {
        let complete = || self.eligible().filter(|(_, report)| report.is_complete);
        if let Some((leader, _)) = longest(complete()) {
            let isr: Vec<i32> = complete().map(|(id, _)| id).collect();
            return Ok(Choice { leader, isr });
        }
        let pending = self.pending_reports();
        if !pending.is_empty() {
            return Err(Obstacle::Reports(pending));
        }
        let is_absent = |id: &i32| !self.view.brokers.contains_key(id) && self.may_hold_more(*id);
        let absent: Vec<i32> = holders(self.partition).filter(is_absent).collect();
        if !absent.is_empty() {
            base::mark!("controller.election_waits_for_absent_replica");
            return Err(Obstacle::Brokers(absent));
        }
        let elr = self.partition.evidence.elr.iter().copied();
        let unread: Vec<i32> = elr.filter(|id| self.report(*id).is_none()).collect();
        // A volume that is not mounted may hold what every readable replica is known to lack.
        let is_last_resort = !unread.is_empty() && self.eligible().all(|(_, report)| report.is_damaged);
        let best = self.best_among(self.eligible()).filter(|_| !is_last_resort);
        let (leader, best) = best.ok_or(Obstacle::Logs(unread))?;
        base::mark!("controller.election_compares_logs");
        let equals = self.reports.iter().filter(|(_, report)| report.log.position() == best.log.position());
        let isr: Vec<i32> = equals.map(|(id, _)| *id).collect();
        Ok(Choice { leader, isr })
    }

    /// The live replicas that have not reported yet.
    pub(crate) fn pending_reports(&self) -> Vec<i32> {
        holders(self.partition).filter(|id| self.is_live(*id) && self.report(*id).is_none()).collect()
    }

    /// The log of a replica that is elected, unless it is known to have every committed record. With `is_fsynced`, an intact member
    /// of the last ISR or the ELR has them all, even after a crash.
    pub(crate) fn unproven_log(&self, leader: i32, is_fsynced: bool) -> Option<&'a LogExtent> {
        let proves = |it: &LogReport| it.is_complete || (is_fsynced && !it.is_damaged && !it.is_corrupt);
        let log = &self.report(leader)?.log;
        let covers = |other: &LogExtent| log.position() == other.position() || log.extends(other);
        let is_proven = self.eligible().any(|(_, it)| proves(it) && covers(&it.log));
        (!is_proven).then_some(log)
    }

    /// The replica with the longest log of those that have reported, for an unclean election.
    pub(crate) fn longest_reported(&self) -> Option<i32> {
        let best = self.best_among(self.eligible()).or_else(|| self.best_among(self.reports.iter().copied()));
        best.map(|(id, _)| id)
    }

    /// The longest of these logs, or a log of any replica that continues it. A former leader can have a higher last epoch than the ISR
    /// although its records of that epoch were never committed, so the position alone does not let it win.
    fn best_among(&self, first: impl Iterator<Item = (i32, &'a LogReport)>) -> Option<(i32, &'a LogReport)> {
        let (id, report) = self.longest_usable(first)?;
        let longer = self.reports.iter().copied().filter(|(_, other)| other.log.extends(&report.log));
        self.longest_usable(longer).or(Some((id, report)))
    }

    /// The longest of these logs. A corrupt one counts only if no eligible log is intact.
    fn longest_usable(
        &self,
        reports: impl Iterator<Item = (i32, &'a LogReport)>,
    ) -> Option<(i32, &'a LogReport)> {
        let has_intact = self.eligible().any(|(_, report)| !report.is_corrupt && !report.is_damaged);
        longest(reports.filter(|(_, report)| !(report.is_corrupt && has_intact)))
    }

    /// Whether a replica can hold committed records that none of the reported logs has.
    fn may_hold_more(&self, id: i32) -> bool {
        let evidence = &self.partition.evidence;
        let left_at = |id: &i32| evidence.former_isr.get(id);
        let is_covered =
            self.reports.iter().any(|(other, report)| report.is_flushed && left_at(other) > left_at(&id));
        evidence.elr.contains(&id) || (left_at(&id).is_some() && !is_covered)
    }

    /// The reports of the last ISR and the ELR.
    fn eligible(&self) -> impl Iterator<Item = (i32, &'a LogReport)> {
        self.reports.iter().copied().filter(|(id, _)| self.partition.evidence.elr.contains(id))
    }

    fn report(&self, id: i32) -> Option<&'a LogReport> {
        self.reports.iter().find(|(other, _)| *other == id).map(|(_, report)| *report)
    }

    fn is_live(&self, id: i32) -> bool {
        self.view.brokers.contains_key(&id) && !self.partition.offline.contains(&id)
    }
}

/// The brokers that keep a log of the partition: those that are assigned, then ISR members that no longer are.
fn holders(partition: &PartitionView) -> impl Iterator<Item = i32> {
    let unassigned = partition.isr.iter().filter(|id| !partition.replicas.contains(id));
    partition.replicas.iter().chain(unassigned).copied()
}

/// The first of the reports with the highest leader epoch and log end offset.
fn longest<'a>(reports: impl Iterator<Item = (i32, &'a LogReport)>) -> Option<(i32, &'a LogReport)> {
    reports.min_by_key(|(_, report)| std::cmp::Reverse(report.log.position()))
}
