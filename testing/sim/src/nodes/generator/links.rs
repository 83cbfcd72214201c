//! The operator of a cluster link. It sends only the requests of `zoolog link`, in any state and at times to the wrong cluster.
//!
//! Invariant: after a command the operator waits for a lasting state, and a cluster that has taken over the writes is judged at once.
use super::client::Target;
use super::execute::{Outcome, skipped};
use super::judge::{Failover, Occasion};
use super::model::Check;
use super::simulation::{CLUSTER_NAMES, Ended, KnownLink, Simulation};
use super::steps::Action;
use crate::nodes::network::address;
use controller::link::{LinkState, LinkStatus};
use kafka_wire::Response;
use kafka_wire::messages::AlterPartitionReassignmentsRequest;
use serde_json::{Value, json};
use std::time::Duration;

const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);
const PAUSE_TIMEOUT_MS: u64 = 3_000;
/// How long a command whose response was lost may still run.
const UNKNOWN_COMMAND_MS: u64 = 12_000;
/// After this time in a transitional state, the operator ends all faults.
const TRANSITION_MS: u64 = 4_000;
const TIMEOUT_MS: u64 = 60_000;
/// How old the status may be: topics are polled every 2 s, and a response of the source counts for 2 s.
const STATUS_AGE_MS: u64 = 4_500;

enum Reply {
    Done(Value),
    Refused(String),
    NotSent,
    Unknown,
}

fn is_lasting(state: LinkState) -> bool {
    matches!(
        state,
        LinkState::Following | LinkState::Forwarding | LinkState::Promoted | LinkState::FailedOver
    )
}

/// Whether the status names something that only the operator can resolve.
fn waits_for_operator(status: &LinkStatus) -> bool {
    let mut partitions = status.partitions.iter();
    !status.held_topics.is_empty()
        || status.tree.as_ref().is_some_and(|it| it.stopped.is_some())
        || partitions.any(|it| it.stopped.is_some() || it.write_back_lost.is_some() || it.has_stray_write)
}

fn claims_no_lag(status: &LinkStatus) -> bool {
    let has_tree =
        |it: &controller::link::TreeStatus| it.is_complete && it.lag_records == Some(0) && it.lag_ms < 1_000;
    status.lag_records == Some(0)
        && status.lag_ms < 1_000
        && status.errors.is_empty()
        && !status.link.is_paused
        && !waits_for_operator(status)
        && (status.link.state == LinkState::Promoted || status.tree.as_ref().is_none_or(has_tree))
}

impl Simulation {
    fn send_link_request(&mut self, cluster: usize, request: &Value) -> Result<Reply, Ended> {
        let sent = AlterPartitionReassignmentsRequest {
            link_request_json: request.to_string().into(),
            ..Default::default()
        };
        let mut client = self.client(cluster, 0);
        client.timeout = COMMAND_TIMEOUT;
        let reply = match self.complete(client.try_send(Target::Controller, sent.into(), 0))? {
            _ if client.unknown_outcomes > 0 => Reply::Unknown,
            Some(Response::AlterPartitionReassignments(it)) if it.error_code.is_error() => {
                Reply::Refused(it.error_message.as_deref().unwrap_or_default().to_owned())
            }
            Some(Response::AlterPartitionReassignments(it)) => {
                Reply::Done(serde_json::from_slice(&it.report_json).expect("the response is JSON"))
            }
            _ => Reply::NotSent,
        };
        if let Reply::Done(json) = &reply {
            self.hosts
                .network
                .note(format_args!("operator: {request} at {}: {json}", CLUSTER_NAMES[cluster]));
        }
        Ok(reply)
    }

    /// The outer `None` means that there was no response, and the inner one that there is no link.
    fn link_status(&mut self, cluster: usize) -> Result<Option<Option<LinkStatus>>, Ended> {
        let Reply::Done(json) = self.send_link_request(cluster, &json!({"action": "status"}))? else {
            return Ok(None);
        };
        Ok(Some(serde_json::from_value(json).expect("the response is a status")))
    }

    fn link_request(&self, action: Action) -> Value {
        match action {
            Action::LinkStart { delete_delay_ms, throttle } => {
                let servers: Vec<String> =
                    self.hosts.nodes_of(self.active).map(|it| address(it).to_string()).collect();
                json!({
                    "action": "start",
                    "source": servers.join(","),
                    "delete_delay_ms": delete_delay_ms,
                    "throttle_bytes_per_second": throttle,
                    "no_tree": self.setup.no_tree,
                    "poll_offsets": self.setup.poll_offsets,
                    "failback": self.clusters[1 - self.active].was_active,
                })
            }
            Action::LinkThrottle { bytes_per_second } => {
                json!({"action": "throttle", "bytes_per_second": bytes_per_second})
            }
            Action::LinkRelease { topic } => json!({"action": "release", "topic": topic}),
            Action::LinkPromote { write_back } => json!({
                "action": "promote",
                "quiet_ms": 300,
                "pause_timeout_ms": PAUSE_TIMEOUT_MS,
                "no_write_back": !write_back,
            }),
            Action::LinkDemote {} => json!({"action": "demote", "pause_timeout_ms": PAUSE_TIMEOUT_MS}),
            Action::LinkFailover {} => json!({"action": "failover", "dry_run": false}),
            Action::LinkPause {} => json!({"action": "pause"}),
            Action::LinkResume {} => json!({"action": "resume"}),
            Action::LinkForward {} => json!({"action": "forward"}),
            Action::LinkFollow {} => json!({"action": "follow"}),
            Action::LinkFinalize {} => json!({"action": "finalize"}),
            _ => unreachable!("{action:?} is no command of a link"),
        }
    }

    pub(super) fn run_link_command(&mut self, action: Action, is_at_wrong_cluster: bool) -> Outcome {
        let is_start = matches!(action, Action::LinkStart { .. });
        if !self.setup.two_clusters || (is_start && is_at_wrong_cluster) {
            return skipped();
        }
        let is_for_active = match action {
            Action::LinkDemote {} | Action::LinkFinalize {} => true,
            Action::LinkStart { .. } | Action::LinkPromote { .. } | Action::LinkFailover {} => false,
            _ => self.standby().is_none(),
        };
        let cluster = self.active ^ usize::from(is_for_active == is_at_wrong_cluster);
        // The manual has the operator move the source's clients first.
        let active = self.active;
        self.producer.take_if(|(at, _)| match action {
            Action::LinkPromote { .. } => *at == active,
            _ => action == Action::LinkFailover {},
        });
        if is_start || matches!(action, Action::LinkRelease { .. } | Action::LinkDemote {}) {
            self.clusters[cluster].may_report_losses |= self.clusters[cluster].was_active || !is_start;
            self.model.borrow_mut().forget_copies();
        }
        let (mut request, began_ms) = (self.link_request(action), self.hosts.now_ms);
        let mut reply = self.send_link_request(cluster, &request)?;
        // A fail-back loses only what the active cluster no longer has, so the operator accepts that.
        if is_start && matches!(&reply, Reply::Refused(message) if message.contains("--accept-data-loss")) {
            request["accept_data_loss"] = true.into();
            reply = self.send_link_request(cluster, &request)?;
        }
        let text = match reply {
            Reply::NotSent => return Ok(format!("{} is unreachable", CLUSTER_NAMES[cluster])),
            Reply::Done(_) => "done".to_owned(),
            Reply::Refused(message) => format!("refused: {}", message.chars().take(160).collect::<String>()),
            Reply::Unknown => {
                self.heal_all()?;
                self.wait(UNKNOWN_COMMAND_MS)?;
                "no response".to_owned()
            }
        };
        let state = self.read_link_state(cluster, began_ms)?;
        Ok(format!("{} is {state}; {text}", CLUSTER_NAMES[cluster]))
    }

    /// Waits for the result of a command that began at this time, and returns the name of the state.
    pub(super) fn read_link_state(&mut self, cluster: usize, began_ms: u64) -> Result<&'static str, Ended> {
        let status = self.lasting_status(cluster)?;
        let state = status.as_ref().map_or("without a link", |it| it.link.state.as_str());
        self.follow_change(cluster, status, began_ms).map(|()| state)
    }

    fn lasting_status(&mut self, cluster: usize) -> Result<Option<LinkStatus>, Ended> {
        let began_ms = self.hosts.now_ms;
        loop {
            let state = match self.link_status(cluster)? {
                Some(status) if status.as_ref().is_none_or(|it| is_lasting(it.link.state)) => {
                    return Ok(status);
                }
                other => other.flatten().map(|it| (it.link.state, it.errors)),
            };
            if self.hosts.now_ms > began_ms + 2 * TIMEOUT_MS {
                return Err(
                    self.fail(Check::NoRecovery, format!("without any fault, the link stays {state:?}"))
                );
            }
            if self.hosts.now_ms > began_ms + TRANSITION_MS && !self.is_all_calm() {
                self.heal_all()?;
            }
            self.wait(500)?;
        }
    }

    /// Moves the applications if the link's new state requires that.
    fn follow_change(
        &mut self,
        cluster: usize,
        status: Option<LinkStatus>,
        began_ms: u64,
    ) -> Result<(), Ended> {
        let record = status.map(|it| it.link);
        let before = std::mem::replace(&mut self.clusters[cluster].link, record.as_ref().map(|it| it.state));
        let role = |state: Option<LinkState>| state.map(LinkState::is_mirror);
        self.backup.take_if(|_| role(before) != role(self.clusters[cluster].link));
        let Some(record) = record else { return Ok(()) };
        let was_mirror = before.is_some_and(LinkState::is_mirror);
        if record.state.is_mirror() && !was_mirror {
            self.link = KnownLink {
                is_of_one_history: cluster == self.active || !record.is_failback,
                ..KnownLink::default()
            };
        }
        if record.state != LinkState::FailedOver {
            (self.link.is_paused, self.link.writes_back) = (record.is_paused, record.writes_back);
            self.link.is_throttled = record.throttle_bytes_per_second.is_some();
        }
        if record.state.is_mirror() == was_mirror || (!was_mirror && cluster != self.active) {
            return Ok(());
        }
        self.active = 1 - self.active;
        self.clusters[self.active].was_active = true;
        self.changed_ms = self.hosts.now_ms;
        self.model.borrow_mut().forget_copies();
        let KnownLink { is_of_one_history, offsets_copied_ms, .. } = self.link;
        self.audit(match record.failover.filter(|_| record.state == LinkState::FailedOver) {
            Some(report) => Occasion::Failover(Box::new(Failover {
                report,
                began_ms,
                is_of_one_history,
                offsets_copied_ms,
            })),
            None => Occasion::Switch,
        })
    }

    /// `zoolog link status --wait`. Without faults the link must catch up or name an obstacle, and a claim of no lag must be true.
    pub(super) fn await_link(&mut self) -> Outcome {
        let passive = 1 - self.active;
        let cluster = match (self.standby(), self.clusters[self.active].link) {
            (Some(_), _) => passive,
            (None, Some(LinkState::Promoted)) if self.link.writes_back => self.active,
            _ => return skipped(),
        };
        if self.producer.take().is_some() {
            self.changed_ms = self.hosts.now_ms;
        }
        let calm_ms = self.clusters.iter().filter_map(|it| it.calm_since_ms).max().unwrap_or(0);
        let as_of_ms = self.changed_ms.max(calm_ms).max(self.link_restored_ms) + 1;
        self.wait((as_of_ms + STATUS_AGE_MS).saturating_sub(self.hosts.now_ms))?;
        let must_catch_up = self.is_all_calm() && !self.link.is_paused && !self.link.is_throttled;
        let end_ms = self.hosts.now_ms + TIMEOUT_MS;
        let status = loop {
            let status = self.link_status(cluster)?.flatten();
            let is_waiting = status.as_ref().is_some_and(waits_for_operator);
            self.link.has_accident = is_waiting;
            match status {
                Some(status) if claims_no_lag(&status) => break status,
                _ if is_waiting => return Ok("the link waits for the operator".to_owned()),
                _ if !must_catch_up => return Ok("the link is behind".to_owned()),
                status if self.hosts.now_ms > end_ms => {
                    let shown = status.map(|it| (it.lag_records, it.lag_ms, it.errors, it.tree));
                    return Err(self.fail(
                        Check::NoRecovery,
                        format!("without any fault, the link stays behind: {shown:?}"),
                    ));
                }
                _ => self.wait(1_000)?,
            }
        };
        // A request for the source's topics takes longer to time out than the status takes to age.
        if !self.is_all_calm() {
            return Ok("no lag".to_owned());
        }
        let mut client = self.client(passive, TIMEOUT_MS / 10);
        let observation = self.complete(client.observe(&[]))?;
        let observation = observation
            .map_err(|error| self.fail(Check::StatusUntrue, format!("there is no lag, but {error}")))?;
        let mut findings = self.model.borrow().judge_complete_copy(&observation, as_of_ms, self.hosts.now_ms);
        if status.link.state.is_mirror() {
            findings.extend(self.judge_znodes(passive, &Occasion::Steady));
            self.link.is_of_one_history = true;
            self.link.offsets_copied_ms = if status.link.copies_coordinators { as_of_ms } else { 0 };
        }
        findings
            .into_iter()
            .for_each(|(check, text)| self.report(check, format!("at {}, {text}", CLUSTER_NAMES[passive])));
        Ok("no lag".to_owned())
    }
}
