//! The session and rebalance timers of a group. A member whose timer expires is removed.
//!
//! Records are applied without a clock, so they only mark members as added or removed. An immediate tick then
//! updates the timers.
use kafka_wire::Str;
use std::collections::{BTreeMap, BTreeSet};

/// What the coordinator expects from a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Wait {
    /// Any heartbeat.
    Heartbeat,
    /// The confirmation of a revocation; from a classic member, a JoinGroup.
    Rebalance,
    /// A classic member's SyncGroup.
    Sync,
}

impl Wait {
    /// Describes what the member failed to do before the timer expired.
    pub(crate) fn missed(self) -> &'static str {
        match self {
            Wait::Heartbeat => "it sent no heartbeat within its session timeout",
            Wait::Rebalance => "it did not complete a rebalance within its max.poll.interval.ms",
            Wait::Sync => "it did not fetch its assignment within its max.poll.interval.ms",
        }
    }
}

const WAITS: [Wait; 3] = [Wait::Heartbeat, Wait::Rebalance, Wait::Sync];

/// The timers of one group, in monotonic milliseconds.
#[derive(Debug, Default)]
pub(crate) struct Timers {
    by_member: BTreeMap<Str, [Option<u64>; WAITS.len()]>,
    by_time: BTreeSet<(u64, Str, Wait)>,
    noted: BTreeSet<Str>,
}

impl Timers {
    /// Restarts or stops a timer.
    pub(crate) fn set(&mut self, member: &Str, wait: Wait, at: Option<u64>) {
        let times = self.by_member.entry(member.clone()).or_default();
        if let Some(before) = std::mem::replace(&mut times[wait as usize], at) {
            self.by_time.remove(&(before, member.clone(), wait));
        }
        if times.iter().all(Option::is_none) {
            self.by_member.remove(member);
        }
        self.by_time.extend(at.map(|at| (at, member.clone(), wait)));
    }

    /// Starts a timer unless it is already running.
    pub(crate) fn ensure(&mut self, member: &Str, wait: Wait, at: u64) {
        if self.by_member.get(member).is_none_or(|times| times[wait as usize].is_none()) {
            self.set(member, wait, Some(at));
        }
    }

    /// Stops all timers of a member.
    pub(crate) fn forget(&mut self, member: &Str) {
        WAITS.into_iter().for_each(|wait| self.set(member, wait, None));
    }

    /// Records that a member joined or left.
    pub(crate) fn note(&mut self, member: &Str) {
        self.noted.insert(member.clone());
    }

    pub(crate) fn take_changed(&mut self) -> BTreeSet<Str> {
        std::mem::take(&mut self.noted)
    }

    /// Removes and returns the next expired timer.
    pub(crate) fn take_expired(&mut self, now: u64) -> Option<(Str, Wait)> {
        let (_, member, wait) = self.by_time.first().filter(|(at, ..)| *at <= now)?.clone();
        self.forget(&member);
        Some((member, wait))
    }

    pub(crate) fn deadline(&self) -> Option<u64> {
        if self.noted.is_empty() { self.by_time.first().map(|(at, ..)| *at) } else { Some(0) }
    }
}
