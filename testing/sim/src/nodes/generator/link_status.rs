//! `zoolog link status --wait` and `zoolog link verify`. What they claim is compared with what both clusters contain.
use super::audit::CONFIRMATION_MS;
use super::client::entries;
use super::execute::{Outcome, skipped};
use super::judge::Occasion;
use super::links::{Reply, TIMEOUT_MS};
use super::model::{Check, Finding};
use super::simulation::{CLUSTER_NAMES, Ended, Simulation};
use bytes::Bytes;
use controller::link::{DifferenceKind, LinkState, LinkStatus, VerifyReport};
use serde_json::json;
use std::path::Path;

/// How old everything but the exact lag may be: topics are polled every 2 s, and a response of the source counts for 2 s.
const STATUS_AGE_MS: u64 = 4_500;
/// What `zoolog link status --wait` adds to the exact lag.
const MARGIN_MS: u64 = 250;
pub(super) const NO_LAG: &str = "no lag";
/// The differences that a link without lag cannot have.
const DATA_DIFFERENCES: [DifferenceKind; 6] = [
    DifferenceKind::EndOffset,
    DifferenceKind::Lag,
    DifferenceKind::Records,
    DifferenceKind::GroupOffset,
    DifferenceKind::Znode,
    DifferenceKind::Unreadable,
];

/// Whether the status names something that only the operator can resolve.
pub(super) fn waits_for_operator(status: &LinkStatus) -> bool {
    let mut partitions = status.partitions.iter();
    !status.held_topics.is_empty()
        || status.tree.as_ref().is_some_and(|it| it.stopped.is_some())
        || partitions.any(|it| it.stopped.is_some() || it.write_back_lost.is_some() || it.has_stray_write)
}

/// The partitions whose copy starts later than the original, according to the status.
fn later_starts(status: &LinkStatus) -> Vec<(&str, usize)> {
    let warning = status.warnings.iter().find(|it| it.starts_with("the source has deleted records"));
    let later = status.partitions.iter().filter(|it| {
        it.earlier_source_start_offset.is_some()
            || warning.is_some_and(|text| text.contains(&format!(" {}-{}: ", it.topic, it.partition)))
    });
    later.map(|it| (it.topic.as_str(), it.partition as usize)).collect()
}

fn claims_no_lag(status: &LinkStatus) -> bool {
    let has_tree =
        |it: &controller::link::TreeStatus| it.is_complete && it.lag_records == Some(0) && it.lag_ms < 1_000;
    status.lag_records == Some(0)
        && status.lag_ms < 1_000
        && status.errors.is_empty()
        && !status.warnings.iter().any(|it| it.starts_with("it is unknown whether the source lacks"))
        && !status.link.is_paused
        && !waits_for_operator(status)
        && (status.link.state == LinkState::Promoted || status.tree.as_ref().is_none_or(has_tree))
}

impl Simulation {
    /// The cluster whose link copies records or writes them back.
    pub(super) fn linked_cluster(&self) -> Option<usize> {
        match (self.standby(), self.clusters[self.active].link) {
            (Some(_), _) => Some(1 - self.active),
            (None, Some(LinkState::Promoted)) if self.link.writes_back => Some(self.active),
            _ => None,
        }
    }

    /// Executes `work` for the linked cluster while no application writes.
    fn without_writes(&mut self, work: impl FnOnce(&mut Simulation, usize) -> Outcome) -> Outcome {
        let Some(cluster) = self.linked_cluster() else { return skipped() };
        self.producer = None;
        self.with_paused_applications(|simulation| work(simulation, cluster))
    }

    /// Without faults the link must catch up or name an obstacle, and a claim of no lag must be true.
    pub(super) fn await_link(&mut self) -> Outcome {
        self.await_link_status(false)
    }

    /// With `at_once`, only the status's exact lag decides whether it covers the last change.
    pub(super) fn await_link_status(&mut self, at_once: bool) -> Outcome {
        self.without_writes(|simulation, cluster| simulation.await_copy(cluster, at_once))
    }

    fn await_copy(&mut self, cluster: usize, at_once: bool) -> Outcome {
        let as_of_ms = self.changed_ms.max(self.faults_ended_ms()) + 1;
        if !at_once {
            self.wait((as_of_ms + STATUS_AGE_MS).saturating_sub(self.hosts.now_ms))?;
        }
        let must_catch_up = self.is_all_calm() && !self.link.is_paused && !self.link.is_throttled;
        let began_ms = self.hosts.now_ms;
        let (mut end_ms, mut has_released) = (began_ms + TIMEOUT_MS, false);
        let status = loop {
            if self.awaits_lost_request(cluster, began_ms) {
                end_ms = self.hosts.now_ms + TIMEOUT_MS;
            }
            let waited_ms = self.hosts.now_ms.saturating_sub(as_of_ms);
            let status = self.link_status(cluster)?.flatten();
            let is_within =
                |lag_ms: Option<i64>| lag_ms.is_some_and(|ms| ms.unsigned_abs() + MARGIN_MS <= waited_ms);
            let is_confirmed =
                |it: &LinkStatus| is_within(it.exact_lag_ms) && is_within(it.exact_metadata_lag_ms);
            let is_waiting = status.as_ref().is_some_and(waits_for_operator);
            // The status can show a deletion only if the link has read the source's metadata since then.
            if is_waiting || status.as_ref().is_some_and(|it| is_within(it.exact_metadata_lag_ms)) {
                self.link.has_accident = is_waiting;
            }
            let errors: &[String] = status.as_ref().map_or(&[], |it| &it.errors);
            if errors.iter().any(|it| self.awaits_killed_member(cluster, began_ms, it)) {
                end_ms = self.hosts.now_ms + TIMEOUT_MS;
            }
            self.end_drains_for_link(errors)?;
            if let Some(status) = status.as_ref().filter(|_| must_catch_up && !has_released)
                && self.release_stopped_copies(cluster, status)?
            {
                has_released = true;
                continue;
            }
            match status {
                Some(status) if claims_no_lag(&status) && is_confirmed(&status) => break status,
                _ if waited_ms < STATUS_AGE_MS => self.wait(MARGIN_MS)?,
                _ if is_waiting => return Ok("the link waits for the operator".to_owned()),
                _ if !must_catch_up => return Ok("the link is behind".to_owned()),
                status if self.hosts.now_ms > end_ms => {
                    let shown = status.map(|it| (it.lag_records, it.lag_ms, it.errors, it.warnings, it.tree));
                    return Err(self.fail(
                        Check::NoRecovery,
                        format!("without any fault, the link stays behind: {shown:?}"),
                    ));
                }
                _ => self.wait(1_000)?,
            }
        };
        let incomplete = if self.link.is_of_one_history { Vec::new() } else { later_starts(&status) };
        self.link.has_accident |= !incomplete.is_empty();
        // A request for the source's topics takes longer to time out than the status takes to age.
        if self.is_all_calm() {
            self.check_complete_copy(as_of_ms, true, &incomplete)?;
            if status.link.state.is_mirror() && incomplete.is_empty() {
                self.link.is_of_one_history = true;
                self.link.offsets_copied_ms = if status.link.copies_coordinators { as_of_ms } else { 0 };
                self.check_set_aside(cluster);
                self.check_local_group(cluster, true)?;
            }
        }
        Ok(if incomplete.is_empty() { NO_LAG } else { "the copy lacks earlier records" }.to_owned())
    }

    /// The passive cluster has everything that was acknowledged before this time, except in the `incomplete` partitions.
    fn check_complete_copy(
        &mut self,
        as_of_ms: u64,
        compares_markers: bool,
        incomplete: &[(&str, usize)],
    ) -> Result<(), Ended> {
        let (passive, is_standby) = (1 - self.active, self.standby() == Some(LinkState::Following));
        let mut client = self.client(passive, TIMEOUT_MS / 10);
        let copy = self.complete(client.observe_with_settings(&[]))?;
        let copy = copy
            .map_err(|error| self.fail(Check::StatusUntrue, format!("the copy is complete, but {error}")))?;
        let mut findings: Vec<Finding> = self.model.borrow().judge_complete_copy(
            &copy,
            is_standby,
            incomplete,
            as_of_ms,
            self.hosts.now_ms,
        );
        if compares_markers {
            let mut client = self.client(self.active, TIMEOUT_MS / 10);
            let original = self.complete(client.observe(&[]))?;
            findings.extend(original.iter().flat_map(|it| self.model.borrow().judge_agreement(it, &copy)));
        }
        if self.standby().is_some() {
            findings.extend(self.judge_copied_znodes(passive)?);
            findings.extend(self.await_deletions(copy)?);
        }
        findings
            .into_iter()
            .for_each(|(check, text)| self.report(check, format!("at {}, {text}", CLUSTER_NAMES[passive])));
        Ok(())
    }

    /// One node of a standby must have the znodes at once. The others can lag, as after a fetch that a past fault has lost.
    fn judge_copied_znodes(&mut self, standby: usize) -> Result<Vec<Finding>, Ended> {
        let findings = self.judge_znodes(standby, &Occasion::Steady);
        if findings.is_empty() || findings.len() >= self.setup.nodes {
            return Ok(findings);
        }
        self.wait(CONFIRMATION_MS)?;
        Ok(self.judge_znodes(standby, &Occasion::Steady))
    }

    /// After a fail-back, the old cluster has kept in files what the failover had lost.
    fn check_set_aside(&self, cluster: usize) {
        let deleted = self.completed_deletions();
        let mut model = self.model.borrow_mut();
        let (mut records, mut znodes) =
            (std::mem::take(&mut model.lost_records), std::mem::take(&mut model.lost_znodes));
        records.retain(|id, expiry_ms| {
            let name = model.history.topics.get(&model.writes[id].topic).map(|it| it.name);
            // A topic that has been deleted since stays as it is on the old cluster.
            let is_current = name.is_some_and(|it| {
                model.history.current.get(&it) == Some(&model.writes[id].topic) && !deleted.contains(&it)
            });
            *expiry_ms > self.hosts.now_ms && is_current && name != model.unlinked
        });
        drop(model);
        for host in &self.hosts.all[self.hosts.nodes_of(cluster)] {
            for (path, content) in host.medium.lock().list(Path::new("/")) {
                if path.extension().is_some_and(|it| it == "set-aside") {
                    let kept = entries(Bytes::copy_from_slice(content)).into_iter().filter_map(|it| it.id());
                    kept.for_each(|id| _ = records.remove(&id));
                } else if path.extension().is_some_and(|it| it == "zk") {
                    znodes.retain(|znode| !String::from_utf8_lossy(content).contains(znode));
                }
            }
        }
        if !records.is_empty() || !znodes.is_empty() {
            let records = Vec::from_iter(records.into_keys());
            self.report(
                Check::NotSetAside,
                format!("no file has the records {records:?} and the znodes {znodes:?}"),
            );
        }
    }

    /// The report of `zoolog link verify`, or why there is none.
    fn verify(&mut self, cluster: usize, full: bool) -> Result<Result<VerifyReport, String>, Ended> {
        let request =
            json!({"action": "verify", "id": self.hosts.now_ms, "full": full, "catch_up_ms": 3_000});
        loop {
            let report: VerifyReport = match self.send_link_request(cluster, &request)? {
                Reply::Done(json) => serde_json::from_value(json).expect("the response is a report"),
                Reply::Refused(message) => return Ok(Err(message)),
                Reply::NotSent | Reply::Unknown => return Ok(Err("no response".to_owned())),
            };
            if report.is_done {
                return Ok(Ok(report));
            }
        }
    }

    /// A verification without differences must be true, and a link without lag must pass it.
    pub(super) fn run_verification(&mut self, full: bool) -> Outcome {
        self.without_writes(|simulation, cluster| {
            let began_ms = simulation.hosts.now_ms;
            let first = simulation.verify(cluster, full)?;
            let outcome =
                first.as_ref().map_or_else(Clone::clone, |it| format!("{} differences", it.difference_count));
            if !simulation.is_all_calm() {
                return Ok(outcome);
            }
            if first.is_ok_and(|it| it.difference_count == 0) {
                simulation.check_complete_copy(began_ms, full, &[])?;
            } else if simulation.await_copy(cluster, false)? == NO_LAG && !simulation.link.is_throttled {
                let difference = simulation.verify(cluster, full)?.map_or_else(Some, |report| {
                    let mut differences =
                        report.differences.into_iter().filter(|it| !simulation.may_differ_by_compaction(it));
                    differences.find(|it| DATA_DIFFERENCES.contains(&it.kind)).map(|it| it.message)
                });
                if let Some(text) = difference {
                    simulation.report(
                        Check::FalseAlarm,
                        format!("the link has no lag, but a verification says: {text}"),
                    );
                }
            }
            Ok(outcome)
        })
    }
}
