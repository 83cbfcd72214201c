//! The record, kept in a partition's state, of which replicas outside the ISR can hold committed records (KIP-966), and of
//! the last DeleteRecords, which they may have missed.
//!
//! Invariants: a replica that leaves the ISR stays on record until it rejoins or is no longer assigned. A leader does not advance the high
//! watermark while the ELR has members, so each member has every committed record unless it lost data since it left the ISR. Only the
//! leader, or an election that proves nothing about them, removes such members from the ELR.
//! Tested in `crates/controller/src/reconcile/tests/recovery.rs`.
use crate::cuts::Cuts;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The field `evidence` of a partition's state. Kafka's tools ignore it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evidence {
    /// The eligible leader replicas. While logs are compared, they include the last ISR.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub elr: Vec<i32>,
    /// The members of the ELR whose brokers have crashed. They are elected only by comparing logs.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub last_known_elr: Vec<i32>,
    /// The replicas that have left the ISR, each with the zxid of the last state that had it there.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", default)]
    pub former_isr: BTreeMap<i32, i64>,
    /// The reports so far, by broker. Present only while the partition has no leader because all ISR members have been away.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub log_reports: Option<BTreeMap<i32, LogReport>>,
    /// The last DeleteRecords. Every leader applies it before it serves.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub deletion: Option<RecordedDeletion>,
    /// Where the log may have lost records that consumers had read.
    #[serde(skip_serializing_if = "Cuts::is_empty", default)]
    pub cuts: Cuts,
}

/// A deletion of records, with what distinguishes its records from others at the same offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordedDeletion {
    /// The records below this offset are deleted.
    pub offset: i64,
    /// The leader epoch at that time, or a later one. No deleted record has a higher one.
    pub leader_epoch: i32,
    /// The process that appended the last deleted record, if that is known.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub writer_id: Option<i64>,
    /// A DeleteRecords request had this offset. Otherwise it is a replica's log start offset, and earlier records may be in a bucket.
    #[serde(default)]
    pub is_requested: bool,
}

impl RecordedDeletion {
    /// Of two deletions, the state keeps the one for which this is greater.
    pub fn precedence(&self) -> (i64, bool) {
        (self.offset, self.is_requested)
    }
}

/// What a replica found in its log after the partition lost its leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogReport {
    /// The report counts only while the broker is registered with this epoch.
    pub broker_epoch: i64,
    /// Where the log begins and ends.
    pub log: LogExtent,
    /// The replica is in the ELR, and its broker has not crashed since the replica left the ISR.
    pub is_complete: bool,
    /// The replica was the leader and ran fsync after the earlier ISR members had left, so it has what they had.
    pub is_flushed: bool,
    /// The replica is known to have lost records.
    pub is_damaged: bool,
    /// The log is known to be corrupt, so its epochs and offsets may be wrong.
    #[serde(default)]
    pub is_corrupt: bool,
}

/// The offsets and leader epochs that a log covers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogExtent {
    pub start_offset: i64,
    pub end_offset: i64,
    /// The last leader epochs that have records, newest first, each with the offset after its last record.
    pub epochs: Vec<(i32, i64)>,
}

impl LogExtent {
    /// The most leader epochs that a report lists.
    pub const EPOCHS_MAX: usize = 8;

    /// The leader epoch of the last record, or -1, and the log end offset.
    pub(crate) fn position(&self) -> (i32, i64) {
        (self.epochs.first().map_or(-1, |(epoch, _)| *epoch), self.end_offset)
    }

    /// Whether this log is longer than `other` and does not diverge from it.
    pub(crate) fn extends(&self, other: &LogExtent) -> bool {
        let (last_epoch, end_offset) = other.position();
        let has_same_records = match self.epochs.iter().find(|(epoch, _)| *epoch <= last_epoch) {
            Some((epoch, end)) => *epoch == last_epoch && *end >= end_offset,
            // The other log has no records, or they are older than the epochs that this report lists.
            None => last_epoch < 0 || self.epochs.len() >= LogExtent::EPOCHS_MAX,
        };
        // A log start offset never passes the high watermark, so everything before it was committed.
        self.end_offset > end_offset && (has_same_records || self.start_offset >= end_offset)
    }
}

/// A change of the ISR, as far as the record is concerned.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IsrTransition<'a> {
    /// The ISR of the present state.
    pub(crate) from: &'a [i32],
    /// The zxid of the present state.
    pub(crate) zxid: i64,
    /// The next ISR.
    pub(crate) to: &'a [i32],
}

impl Evidence {
    /// Whether there is nothing on record.
    pub fn is_empty(&self) -> bool {
        *self == Evidence::default()
    }

    /// Whether the partition waits for its replicas to report their logs.
    pub fn awaits_reports(&self) -> bool {
        self.log_reports.is_some()
    }

    /// The report of a broker, if it was made under this broker epoch.
    pub fn report(&self, broker: i32, broker_epoch: i64) -> Option<&LogReport> {
        self.log_reports.as_ref()?.get(&broker).filter(|report| report.broker_epoch == broker_epoch)
    }

    /// Whether a replica is in the ELR and has not reported that it may have lost records.
    pub fn is_eligible(&self, broker: i32) -> bool {
        let report = self.log_reports.as_ref().and_then(|reports| reports.get(&broker));
        self.elr.contains(&broker)
            && !self.last_known_elr.contains(&broker)
            && report.is_none_or(|report| report.is_complete)
    }

    /// Whether a leader's fsync under the state `flushed_zxid` came after every replica had left the ISR that had left it by the
    /// state `state_zxid`. Other state writes in between, such as those of DeleteRecords, do not matter.
    pub fn is_covered_by_fsync(&self, flushed_zxid: i64, state_zxid: i64) -> bool {
        // A later zxid is from before a restore of the znodes.
        (0..=state_zxid).contains(&flushed_zxid)
            && !self.former_isr.values().any(|left_at| (flushed_zxid..state_zxid).contains(left_at))
    }

    /// The record of a partition that has lost its last ISR member. `zxid` is that of the state with this ISR.
    pub(crate) fn awaiting_reports(&self, isr: &[i32], zxid: i64) -> Evidence {
        let mut next = self.clone();
        if !self.awaits_reports() {
            next.former_isr.extend(isr.iter().map(|id| (*id, zxid)));
            next.elr.extend(isr.iter().filter(|id| !self.elr.contains(id)));
            next.log_reports = Some(BTreeMap::new());
        }
        next
    }

    /// The record that goes with the next ISR. `stays_eligible` selects who may be in the ELR.
    pub(crate) fn after(
        &self,
        transition: IsrTransition<'_>,
        stays_eligible: impl Fn(i32) -> bool,
    ) -> Evidence {
        let all = self.awaiting_reports(transition.from, transition.zxid);
        let is_outside = |id: &i32| !transition.to.contains(id);
        let is_damaged = |id: &i32| {
            all.log_reports.as_ref().and_then(|reports| reports.get(id)).is_some_and(|it| it.is_damaged)
        };
        let stays = |id: &i32| is_outside(id) && !is_damaged(id) && stays_eligible(*id);
        let elr: Vec<i32> = all.elr.iter().copied().filter(stays).collect();
        Evidence {
            last_known_elr: elr.iter().copied().filter(|id| !all.is_eligible(*id)).collect(),
            elr,
            former_isr: all.former_isr.into_iter().filter(|(id, _)| is_outside(id)).collect(),
            log_reports: None,
            deletion: self.deletion,
            cuts: all.cuts,
        }
    }

    /// The record of a partition that has no logs to compare.
    pub(crate) fn without_replicas(&self) -> Evidence {
        Evidence { deletion: self.deletion, cuts: self.cuts.clone(), ..Evidence::default() }
    }

    /// Removes the replicas that `keeps` rejects from the record.
    pub(crate) fn retain(&mut self, keeps: impl Fn(i32) -> bool) {
        self.elr.retain(|id| keeps(*id));
        self.last_known_elr.retain(|id| keeps(*id));
        self.former_isr.retain(|id, _| keeps(*id));
        if let Some(reports) = &mut self.log_reports {
            reports.retain(|id, _| keeps(*id));
        }
    }

    /// Puts `successor` in the place of `former`, whose logs it has.
    pub(crate) fn rename(&mut self, former: i32, successor: i32) {
        if let Some(zxid) = self.former_isr.get(&former).copied() {
            self.former_isr.insert(successor, zxid);
        }
        if self.elr.contains(&former) && !self.elr.contains(&successor) {
            self.elr.push(successor);
        }
        self.retain(|id| id != former);
    }
}
