//! The operator of a cluster link. It sends only the requests of `zoolog link`, in any state and at times to the wrong cluster.
//!
//! Invariant: after a command the operator waits for a lasting state, and a cluster that has taken over the writes is judged at once.
use super::client::Target;
use super::execute::{ATTEMPT_MS, Outcome, PROGRESS_MS, skipped};
use super::judge::{Failover, Occasion};
use super::model::Check;
use super::simulation::{CLUSTER_NAMES, Ended, KnownLink, Simulation};
use super::steps::{Action, Group, Step, TopicName};
use crate::nodes::network::address;
use controller::link::{Doubt, LinkRecord, LinkState, LinkStatus};
use ensemble::ZNODES_TOPIC;
use kafka_wire::Response;
use kafka_wire::messages::AlterPartitionReassignmentsRequest;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);
const PAUSE_TIMEOUT_MS: u64 = 3_000;
/// How long a command whose response was lost may still run.
const UNKNOWN_COMMAND_MS: u64 = 12_000;
/// After this time in a transitional state, the operator ends all faults.
const TRANSITION_MS: u64 = 4_000;
pub(super) const TIMEOUT_MS: u64 = 60_000;
/// How often the operator tries a command during faults, and in all.
const ATTEMPTS_WITH_FAULTS: u32 = 3;
const ATTEMPTS: u32 = 10;
/// How long the operator waits for a lost request of the write-back. A pipeline with markers has a timeout of 120 s.
const LOST_REQUEST_MS: u64 = 180_000;
const UNKNOWN_OUTCOME: &str = "its outcome is unknown";

pub(super) enum Reply {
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

/// The value of `--topics` that selects all but one.
fn topic_filter(except: TopicName) -> String {
    TopicName::ALL.iter().filter(|it| **it != except).map(|it| it.as_str()).collect::<Vec<_>>().join("|")
}

impl Simulation {
    pub(super) fn send_link_request(&mut self, cluster: usize, request: &Value) -> Result<Reply, Ended> {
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
    pub(super) fn link_status(&mut self, cluster: usize) -> Result<Option<Option<LinkStatus>>, Ended> {
        let Reply::Done(json) = self.send_link_request(cluster, &json!({"action": "status"}))? else {
            return Ok(None);
        };
        Ok(Some(serde_json::from_value(json).expect("the response is a status")))
    }

    fn link_request(&self, action: Action, cluster: usize) -> Value {
        let sources = self.hosts.nodes_of(1 - cluster);
        let local_group = |is_named: bool| if is_named { Group::LOCAL[cluster].as_str() } else { "" };
        match action {
            Action::LinkStart { delete_delay_ms, throttle, except, local_groups } => json!({
                "action": "start",
                "source": sources.map(|it| address(it).to_string()).collect::<Vec<_>>().join(","),
                "delete_delay_ms": delete_delay_ms,
                "throttle_bytes_per_second": throttle,
                "topic_filter": except.map(topic_filter),
                "local_groups": local_groups.filter(|it| *it).map(local_group),
                "no_tree": self.setup.no_tree,
            "foreign": self.setup.foreign,
                "poll_offsets": self.setup.polls_offsets(),
                "failback": self.clusters[cluster].was_active,
            }),
            Action::LinkUpdate { delete_delay_ms, from, except, all_topics, local_groups } => json!({
                "action": "update",
                "delete_delay_ms": delete_delay_ms,
                "source": from.map(|it| address(sources.start + it % sources.len()).to_string()),
                "topic_filter": except.map(topic_filter).or(all_topics.filter(|it| *it).map(|_| String::new())),
                "local_groups": local_groups.map(local_group),
            }),
            Action::LinkThrottle { bytes_per_second } => {
                json!({"action": "throttle", "bytes_per_second": bytes_per_second})
            }
            Action::LinkRelease { topic } => json!({"action": "release", "topic": topic}),
            Action::LinkPromote { write_back, .. } => json!({
                "action": "promote",
                "quiet_ms": 300,
                "pause_timeout_ms": PAUSE_TIMEOUT_MS,
                "no_write_back": !write_back,
            }),
            Action::LinkDemote { .. } => json!({"action": "demote", "pause_timeout_ms": PAUSE_TIMEOUT_MS}),
            Action::LinkFailover { dry_run } => {
                json!({"action": "failover", "dry_run": dry_run == Some(true)})
            }
            Action::LinkPause {} => json!({"action": "pause"}),
            Action::LinkResume {} => json!({"action": "resume"}),
            Action::LinkForward {} => json!({"action": "forward"}),
            Action::LinkFollow {} => json!({"action": "follow"}),
            Action::LinkFinalize { .. } => json!({"action": "finalize"}),
            _ => unreachable!("{action:?} is no command of a link"),
        }
    }

    pub(super) fn run_link_command(&mut self, step: Step) -> Outcome {
        let Step { action, is_at_other_cluster, is_repeated } = step;
        let is_start = matches!(action, Action::LinkStart { .. });
        if !self.setup.two_clusters
            || (is_start
                && self.setup.foreign
                && self.clusters[1 - self.active].was_active
                && self.standby().is_none())
        {
            return skipped();
        }
        if is_start && is_at_other_cluster {
            return self.fail_back_at_wrong_cluster(action);
        }
        let is_for_active = match action {
            Action::LinkDemote { .. } | Action::LinkFinalize { .. } => true,
            Action::LinkStart { .. } | Action::LinkPromote { .. } | Action::LinkFailover { .. } => false,
            _ => self.standby().is_none(),
        };
        let cluster = self.active ^ usize::from(is_for_active == is_at_other_cluster);
        let (mut attempt, began_ms) = (0, self.hosts.now_ms);
        loop {
            attempt += 1;
            let outcome = self.try_link_command(action, cluster)?;
            if !is_repeated || self.has_effect(action, cluster) {
                return Ok(outcome);
            }
            if let Some(status) = self.link_status(cluster)?.flatten() {
                self.release_stopped_copies(cluster, &status)?;
            }
            let awaits_timeout = self.awaits_lost_request(cluster, began_ms)
                || self.awaits_killed_member(cluster, began_ms, &outcome);
            match attempt {
                _ if attempt > ATTEMPTS_WITH_FAULTS && awaits_timeout => {
                    attempt -= 1;
                    self.wait(500)?
                }
                ATTEMPTS => return Err(self.fail(Check::NoProgress, format!("without any fault, {outcome}"))),
                ATTEMPTS_WITH_FAULTS => self.heal_all()?,
                _ => self.wait(500)?,
            }
        }
    }

    /// The operator types the fail-back on the cluster that has failed over, which must refuse it.
    fn fail_back_at_wrong_cluster(&mut self, action: Action) -> Outcome {
        let cluster = self.active;
        if self.clusters[cluster].link != Some(LinkState::FailedOver) {
            return skipped();
        }
        match self.send_link_request(cluster, &self.link_request(action, cluster))? {
            Reply::Done(_) => Err(self
                .fail(Check::StatusUntrue, "the cluster with the later failover has failed back".to_owned())),
            _ => Ok("refused".to_owned()),
        }
    }

    /// Copies the partitions again that have stopped at a gap, as the status advises.
    pub(super) fn release_stopped_copies(
        &mut self,
        cluster: usize,
        status: &LinkStatus,
    ) -> Result<bool, Ended> {
        let stopped = status.partitions.iter().filter(|it| it.doubt == Some(Doubt::MissedDeletions));
        let names = BTreeSet::from_iter(stopped.map(|it| it.topic.as_str()));
        for name in &names {
            if let Some(topic) = TopicName::ALL.into_iter().find(|it| it.as_str() == *name) {
                self.try_link_command(Action::LinkRelease { topic }, cluster)?;
            } else {
                self.clusters[cluster].may_report_losses = true;
                self.send_link_request(cluster, &json!({"action": "release", "topic": name}))?;
            }
        }
        Ok(!names.is_empty())
    }

    /// Whether a promoted cluster still waits for the timeout of a request that a fault has lost. Its write-back cannot repeat the
    /// request earlier, because the source may still execute it. `began_ms` is when the operator began to wait.
    pub(super) fn awaits_lost_request(&self, cluster: usize, began_ms: u64) -> bool {
        self.clusters[cluster].link == Some(LinkState::Promoted)
            && self.link.writes_back
            && self.hosts.now_ms < began_ms + LOST_REQUEST_MS
            && self.hosts.network.has_lost_link_call()
    }

    fn has_effect(&self, action: Action, cluster: usize) -> bool {
        let state = self.clusters[cluster].link;
        match action {
            Action::LinkStart { .. } | Action::LinkFollow {} => state == Some(LinkState::Following),
            Action::LinkForward {} | Action::LinkDemote { .. } => state == Some(LinkState::Forwarding),
            Action::LinkPromote { .. } => state == Some(LinkState::Promoted),
            Action::LinkFailover { dry_run } => dry_run == Some(true) || state == Some(LinkState::FailedOver),
            Action::LinkFinalize { .. } => state.is_none(),
            Action::LinkPause {} => self.link.is_paused,
            Action::LinkResume {} => !self.link.is_paused,
            _ => true,
        }
    }

    /// Does what the manual requires before a command, and notes what the command permits.
    fn prepare_link_command(&mut self, action: Action, cluster: usize) -> Result<(), Ended> {
        use Action::*;
        self.prepare_applications(action, cluster)?;
        if matches!(action, LinkStart { .. } | LinkUpdate { .. }) {
            self.check_left_behind()?;
        }
        self.remember_completed_deletions();
        let active = self.active;
        self.producer.take_if(|(at, _)| match action {
            LinkPromote { .. } => *at == active,
            _ => matches!(action, LinkFailover { .. }),
        });
        if matches!(action, LinkStart { .. } | LinkPromote { .. } | LinkFailover { .. }) {
            self.sessions.iter_mut().for_each(|session| session.since_ms = None);
        }
        if let LinkRelease { topic } = action {
            self.note_release(cluster, topic);
            self.model.borrow_mut().left_behind[cluster].take_if(|it| it.name == topic);
        }
        let (known, mut model) = (&mut self.clusters[cluster], self.model.borrow_mut());
        self.link.late_topics.extend(match action {
            LinkRelease { topic } => Some(topic),
            LinkUpdate { except: Some(_), .. } | LinkUpdate { all_topics: Some(true), .. } => model.unlinked,
            _ => None,
        });
        let is_released = |name: TopicName| match action {
            LinkStart { .. } => !known.link.is_some_and(LinkState::is_mirror),
            LinkRelease { topic } => topic == name,
            _ => false,
        };
        let local = &mut model.local_groups[cluster];
        let released = local.committed.iter().filter(|((name, _), _)| is_released(*name));
        local.committed_at_release.extend(released.map(|(_, (_, id))| *id));
        match action {
            LinkStart { .. } => {
                known.may_report_losses |= known.was_active;
                model.forget_copies();
            }
            LinkRelease { .. } | LinkDemote { .. } => {
                known.may_report_losses = true;
                model.forget_copies();
                model.forget_losses();
            }
            LinkUpdate { delete_delay_ms: Some(_), .. } | LinkForward {} | LinkPromote { .. } => {
                model.end_delete_delay()
            }
            _ => {}
        }
        Ok(())
    }

    fn try_link_command(&mut self, action: Action, cluster: usize) -> Outcome {
        use Action::*;
        self.prepare_link_command(action, cluster)?;
        let (mut request, began_ms) = (self.link_request(action, cluster), self.hosts.now_ms);
        let (mut reply, before) = (self.send_link_request(cluster, &request)?, self.clusters[cluster].link);
        let mut accepted_loss = None;
        if let Reply::Refused(message) = &reply {
            let accepts = match action {
                // A fail-back loses only what the active cluster no longer has.
                LinkStart { .. } => message.contains("--accept-data-loss"),
                LinkPromote { accept_data_loss, .. }
                | LinkDemote { accept_data_loss }
                | LinkFinalize { accept_data_loss } => {
                    accept_data_loss == Some(true) && message.contains("would lose data")
                }
                _ => false,
            };
            if accepts {
                (accepted_loss, request["accept_data_loss"]) = (Some(message.clone()), true.into());
                self.clusters
                    .iter_mut()
                    .for_each(|it| it.may_report_losses |= !matches!(action, LinkStart { .. }));
                reply = self.send_link_request(cluster, &request)?;
            }
        }
        let changes_topics =
            matches!(action, LinkUpdate { except: Some(_), .. } | LinkUpdate { all_topics: Some(true), .. });
        if changes_topics || matches!(action, LinkStart { .. } | LinkPromote { .. } | LinkDemote { .. }) {
            self.note_warnings(&reply);
        }
        self.link.is_switching =
            matches!(action, LinkPromote { .. } | LinkDemote { .. }) && !matches!(reply, Reply::NotSent);
        let text = match reply {
            Reply::NotSent => {
                self.await_restart()?;
                return Ok(format!("{} is unreachable", CLUSTER_NAMES[cluster]));
            }
            Reply::Done(_) if accepted_loss.is_some() => "done with --accept-data-loss".to_owned(),
            Reply::Done(_) => "done".to_owned(),
            Reply::Refused(message) if !message.contains(UNKNOWN_OUTCOME) => {
                format!("refused: {}", message.chars().take(160).collect::<String>())
            }
            Reply::Refused(_) | Reply::Unknown => {
                self.heal_all()?;
                self.wait(UNKNOWN_COMMAND_MS)?;
                "the outcome is unknown".to_owned()
            }
        };
        let state = self.read_link_state(cluster, began_ms, accepted_loss)?;
        if action == (LinkFailover { dry_run: Some(true) }) && self.clusters[cluster].link != before {
            self.report(super::Check::StandbyAcceptsWrite, format!("a dry run has made the link {state}"));
        }
        self.await_restart()?;
        Ok(format!("{} is {state}; {text}", CLUSTER_NAMES[cluster]))
    }

    fn note_warnings(&self, reply: &Reply) {
        let warnings = &mut self.model.borrow_mut().link_warnings;
        match (reply, &mut *warnings) {
            (Reply::Done(json), Some(seen)) => {
                let listed = json["warnings"].as_array().into_iter().flatten();
                seen.extend(listed.filter_map(Value::as_str).map(str::to_owned));
            }
            (Reply::Unknown, _) => *warnings = None,
            (Reply::Refused(message), _) if message.contains(UNKNOWN_OUTCOME) => *warnings = None,
            (Reply::Refused(message), Some(seen)) => {
                seen.extend(message.split("; warning: ").skip(1).map(str::to_owned))
            }
            _ => {}
        }
    }

    /// Waits for the result of a command that began at this time, and returns the name of the state. `accepted_loss` is the refusal
    /// that the operator has overridden.
    pub(super) fn read_link_state(
        &mut self,
        cluster: usize,
        began_ms: u64,
        accepted_loss: Option<String>,
    ) -> Result<&'static str, Ended> {
        let status = self.lasting_status(cluster)?;
        self.link.is_switching = false;
        let state = status.as_ref().map_or("without a link", |it| it.link.state.as_str());
        self.follow_change(cluster, status, began_ms, accepted_loss).map(|()| state)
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
        accepted_loss: Option<String>,
    ) -> Result<(), Ended> {
        let (record, warnings) = status.map(|it| (it.link, it.warnings)).unzip();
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
            self.note_settings(cluster, &record);
        }
        if record.state.is_mirror() && !was_mirror {
            self.note_own_topics(cluster);
        }
        if record.state.is_mirror() == was_mirror || (!was_mirror && cluster != self.active) {
            return Ok(());
        }
        if cluster == self.active {
            self.model.borrow_mut().allow_offsets_from_before(self.clusters[cluster].activated_ms);
        }
        self.note_completed_deletions();
        self.active = 1 - self.active;
        let was_active = std::mem::replace(&mut self.clusters[self.active].was_active, true);
        self.clusters[self.active].activated_ms = self.hosts.now_ms;
        self.changed_ms = self.hosts.now_ms;
        self.follow_switch();
        {
            let mut model = self.model.borrow_mut();
            let unlinked = model.unlinked;
            // Each cluster has its own records and cleanup policy in a topic that the link does not select.
            let topics = model.history.topics.values_mut();
            topics.filter(|it| Some(it.name) == unlinked).for_each(|it| it.uncompacted_from = None);
            model.leave_unlinked_topic(1 - self.active);
            if was_active {
                model.forget_unlinked_tombstones(self.clusters[1 - self.active].activated_ms);
            }
        }
        self.link.is_of_one_history &= accepted_loss.is_none();
        let KnownLink { is_of_one_history, offsets_copied_ms, .. } = self.link;
        let has_failed_over = record.state == LinkState::FailedOver;
        self.has_abandoned_transactions &= !has_failed_over;
        let report = record.failover.filter(|_| has_failed_over);
        let lowered_offsets = report.as_ref().map(|it| it.lowered_offsets.clone()).unwrap_or_default();
        let occasion = match (report, accepted_loss) {
            (Some(report), _) => Occasion::Failover(Box::new(Failover {
                report,
                began_ms,
                is_of_one_history,
                offsets_copied_ms,
                late_topics: self.link.late_topics.clone(),
            })),
            (None, Some(message)) => {
                self.problems_seen = vec![message.replace("/app-", ZNODES_TOPIC)];
                Occasion::Loss {
                    reports: Vec::new(),
                    backup_ms: 0,
                    backup_topics: BTreeSet::new(),
                    listed_partitions: BTreeMap::new(),
                    intact_topics: None,
                }
            }
            (None, None) => Occasion::Switch,
        };
        self.audit(occasion)?;
        self.model.borrow_mut().lower_local_offsets(self.active, &lowered_offsets);
        self.model.borrow_mut().forget_copies();
        self.model.borrow_mut().link_warnings = Some(Vec::new());
        self.model.borrow_mut().is_write_back_restored = false;
        self.remove_reported_fences(&warnings.unwrap_or_default())?;
        self.check_local_groups()?;
        if has_failed_over { self.check_fencing() } else { Ok(()) }
    }

    /// Precedes a switch. The other cluster can still have an outdated copy of such a topic, as after an acknowledged deletion.
    fn note_completed_deletions(&self) {
        let deleted = self.completed_deletions();
        self.model.borrow_mut().history.current.retain(|name, _| !deleted.contains(name));
    }

    /// Precedes a link command. A demotion copies a deleted topic again with the source's ID, which the deleted copy also had.
    fn remember_completed_deletions(&self) {
        let (deleted, mut model) = (self.completed_deletions(), self.model.borrow_mut());
        for name in deleted {
            let incarnation = model.history.current[&name];
            model.topic(incarnation).was_seen_deleted = true;
        }
    }

    /// The topics whose DeleteTopics has an unknown outcome, and has taken effect because the active cluster no longer has them.
    /// This compares IDs, because the write-back may already have created a topic again.
    pub(super) fn completed_deletions(&self) -> Vec<TopicName> {
        let controllers = self.hosts.nodes_of(self.active).filter_map(|it| self.serving(it)?.controller());
        let views: Vec<_> = controllers.map(|it| it.view()).collect();
        let model = self.model.borrow();
        let (topics, topic_ids) = (&model.history.topics, &model.topic_ids);
        let deleted = model.history.current.iter().filter(|(name, incarnation)| {
            let incarnation = **incarnation;
            // A topic whose creation has an unknown outcome has no known ID.
            let may_be_deleted =
                topics[&incarnation].may_be_absent && topic_ids.values().any(|it| *it == incarnation);
            let mut found = views.iter().filter_map(|view| view.topic(name.as_str()));
            let may_exist = views.is_empty() || found.any(|it| topic_ids.get(&it.id) == Some(&incarnation));
            may_be_deleted && (topics[&incarnation].was_seen_deleted || !may_exist)
        });
        deleted.map(|(name, _)| *name).collect()
    }

    /// A topic that the link has left out is an outdated copy, and keeps an earlier promotion's fence. The operator raises its limit,
    /// as the status advises.
    fn remove_reported_fences(&mut self, warnings: &[String]) -> Result<(), Ended> {
        let is_named = |name: TopicName| {
            warnings.iter().any(|it| it.contains("earlier promotion's fence") && it.contains(name.as_str()))
        };
        let current = self.model.borrow().history.current.clone();
        for (name, incarnation) in current.into_iter().filter(|(name, _)| is_named(*name)) {
            let mut client = self.client(self.active, PROGRESS_MS);
            if let Err(failure) =
                self.complete(client.configure(incarnation, "max.message.bytes", 1 << 20))?
            {
                self.report(Check::NoProgress, format!("{name} keeps its fence: {failure}"));
            }
        }
        Ok(())
    }

    fn note_own_topics(&mut self, cluster: usize) {
        let may_have = |name: &TopicName| {
            self.hosts.nodes_of(cluster).any(|node| {
                let controller = self.serving(node).and_then(|it| it.controller());
                controller.is_none_or(|it| it.view().topic(name.as_str()).is_some())
            })
        };
        self.link.own_topics = TopicName::ALL.into_iter().filter(may_have).collect();
        let (deleted, model) = (self.completed_deletions(), &mut *self.model.borrow_mut());
        for (incarnation, topic) in &mut model.history.topics {
            if model.history.current.get(&topic.name) != Some(incarnation) || deleted.contains(&topic.name) {
                // The standby can still have this topic, but the source has no offsets for it.
                for partition in &mut topic.partitions {
                    partition.share_since_ms = None;
                    partition.groups.values_mut().for_each(|position| position.since_ms = None);
                }
            } else if !topic.may_be_absent && model.unlinked != Some(topic.name) {
                self.link.own_topics.retain(|name| *name != topic.name);
            }
        }
    }

    /// Whether a former source may have another topic of this name, which the link does not hold yet. That topic is not a copy, and
    /// accepts writes.
    pub(super) fn standby_has_own_topic(&mut self, name: TopicName) -> Result<bool, Ended> {
        let cluster = 1 - self.active;
        if self.standby().is_none()
            || !self.clusters[cluster].was_active
            || !self.link.own_topics.contains(&name)
        {
            return Ok(false);
        }
        let mut client = self.client(cluster, 0);
        let Some(metadata) = self.complete(client.metadata(None))? else { return Ok(true) };
        let Some(found) = metadata.topics.iter().find(|it| it.name.as_deref() == Some(name.as_str())) else {
            return Ok(false);
        };
        let is_copy = {
            let model = self.model.borrow();
            model
                .topic_ids
                .get(&found.topic_id)
                .is_some_and(|it| model.history.current.get(&name) == Some(it))
        };
        let is_linked = |status: LinkStatus| status.partitions.iter().any(|it| it.topic == name.as_str());
        Ok(!is_copy && !self.link_status(cluster)?.flatten().is_some_and(is_linked))
    }

    fn note_settings(&mut self, cluster: usize, record: &LinkRecord) {
        let (link, mut model) = (&mut self.link, self.model.borrow_mut());
        (link.is_paused, link.writes_back) = (record.is_paused, record.writes_back);
        (link.is_throttled, link.delete_delay_ms) =
            (record.throttle_bytes_per_second.is_some(), record.delete_delay_ms);
        let had_local_groups = std::mem::replace(&mut link.has_local_groups, record.local_groups.is_some());
        // The copy of the source's offsets replaces those of any other group.
        if record.state.is_mirror()
            && !link.has_local_groups
            && (had_local_groups || self.clusters[cluster].was_active)
        {
            model.local_groups[cluster].committed.clear();
        }
        let unlinked = TopicName::ALL.into_iter().find(|it| record.topic_filter == Some(topic_filter(*it)));
        if std::mem::replace(&mut model.unlinked, unlinked) != unlinked {
            (link.has_accident, model.unlinked_since_ms) = (true, None);
            model.left_behind = [None, None];
        }
    }

    /// No transactional producer of the old cluster can write after a failover.
    fn check_fencing(&mut self) -> Result<(), Ended> {
        let Some(incarnation) = self.model.borrow().history.current.values().next().copied() else {
            return Ok(());
        };
        let mut client = self.client(self.active, ATTEMPT_MS);
        if let Some(name) = self.complete(client.find_unfenced_producer(incarnation))? {
            self.report(
                Check::TransactionBroken,
                format!("the failover has not fenced the producer of {name}"),
            );
        }
        Ok(())
    }
}
