//! The rules that turn facts into findings.
use crate::Severity::{Error, Notice, Warning};
use crate::{
    Facts, Finding, Member, Metadata, NodeReport, NodeState, Server, ServerState, Survey, addresses, cause,
    counted, listed,
};
use std::collections::BTreeSet;

/// The most messages for one kind of problem on one node.
const MESSAGES_MAX: usize = 5;
/// The problem for which a node admits no clients although it has a leader.
const SECOND_ENSEMBLE: &str = "second_ensemble";

impl Facts {
    /// Everything that is wrong, the most likely cause first.
    pub fn diagnose(&self) -> Vec<Finding> {
        let mut findings = Vec::from_iter(self.lost_quorum());
        let has_quorum = findings.is_empty();
        let (fenced, failed): (Vec<_>, Vec<_>) = (self.node_ids().into_iter())
            .filter_map(|id| self.failed_node(id))
            .partition(|it| it.cause == cause::BROKER_FENCED);
        // The errors of this client would only repeat these findings.
        let is_explained = !has_quorum && !failed.is_empty();
        let stopped = self.node_ids().into_iter().filter(|id| self.is_unavailable(*id)).count();
        if self.is_current() {
            findings.extend(addresses::diagnose(self));
        }
        findings.extend(failed);
        findings.extend(self.reports.iter().flat_map(|(id, report)| own_problems(*id, report)));
        findings.extend(self.reports.iter().flat_map(|(id, report)| storage(*id, report)));
        let survey = self.survey.as_ref().filter(|_| has_quorum);
        findings.extend(survey.and_then(not_ready).into_iter().chain(fenced));
        findings.extend(survey.into_iter().flat_map(missing_voters));
        if !is_explained {
            findings.extend(self.errors.iter().map(|error| Finding::new(cause::UNREACHABLE, Error, error)));
            // A ZooKeeper address does not identify its node, so only the numbers can be compared.
            let is_failed = |server: &Server| matches!(server.state, ServerState::Failed(_));
            let are_stopped = self.servers.iter().filter(|it| is_failed(it)).count() <= stopped;
            findings.extend(self.servers.iter().filter_map(|server| {
                Some(Finding {
                    implied: are_stopped && is_failed(server),
                    ..failed_server(server, has_quorum)?
                })
            }));
        }
        findings.extend(self.current_metadata().into_iter().flat_map(|metadata| self.replication(metadata)));
        findings.extend(survey.into_iter().flat_map(operator_states));
        findings.extend(survey.into_iter().flat_map(|survey| survey.durability.findings()));
        findings.sort_by_key(|finding| finding.severity == Notice);
        findings
    }

    /// Whether a node works, if anything is known about it.
    pub fn state_of(&self, id: i32) -> Option<NodeState> {
        let member = self.survey.as_ref().and_then(|survey| survey.member(id));
        let is_listed = self.current_metadata().map(|metadata| metadata.brokers.contains(&id));
        let is_fenced = member.is_some_and(|it| it.is_fenced && self.is_current())
            || (is_listed == Some(false) && self.out_of_sync(id) > 0);
        match member.and_then(|member| member.state) {
            Some(NodeState::Up) if is_fenced => Some(NodeState::Fenced),
            None if is_fenced => Some(NodeState::Down),
            None if self.error_of(id).is_some() => Some(NodeState::Unresponsive),
            None => (is_listed == Some(true)).then_some(NodeState::Up),
            probed => probed,
        }
    }

    /// The state that an operator has set for a broker, if it is known.
    pub fn desired_state_of(&self, id: i32) -> Option<&str> {
        self.survey.as_ref()?.member(id)?.desired_state.as_deref()
    }

    /// Whether a request to a node is known to be futile.
    pub fn is_unavailable(&self, id: i32) -> bool {
        matches!(self.state_of(id), Some(NodeState::Down | NodeState::Unresponsive))
    }

    /// The IDs of all nodes that any fact mentions.
    pub fn node_ids(&self) -> BTreeSet<i32> {
        let mut ids = BTreeSet::new();
        ids.extend(self.survey.iter().flat_map(|survey| &survey.members).map(|member| member.id));
        ids.extend(
            self.metadata.iter().flat_map(|it| it.brokers.iter().chain(it.partitions.out_of_sync.keys())),
        );
        ids.extend(self.reports.keys());
        ids
    }

    /// Whether the metadata can be trusted.
    pub fn is_current(&self) -> bool {
        self.survey.as_ref().map_or_else(|| self.lost_quorum().is_none(), Survey::is_current)
    }

    fn current_metadata(&self) -> Option<&Metadata> {
        self.metadata.as_ref().filter(|_| self.is_current())
    }

    fn out_of_sync(&self, id: i32) -> usize {
        self.current_metadata().and_then(|it| it.partitions.out_of_sync.get(&id).copied()).unwrap_or(0)
    }

    fn error_of(&self, id: i32) -> Option<&String> {
        self.reports.get(&id)?.error.as_ref()
    }

    fn lost_quorum(&self) -> Option<Finding> {
        if let Some(survey) = &self.survey {
            return (!survey.has_quorum()).then(|| no_quorum(survey));
        }
        if self.reports.values().flat_map(|it| &it.problems).any(|it| it.kind == SECOND_ENSEMBLE) {
            return None;
        }
        let running = || self.servers.iter().filter(|it| !matches!(it.state, ServerState::Failed(_)));
        running().next()?;
        running().all(|it| matches!(it.state, ServerState::NoLeader | ServerState::ReadOnly)).then(|| {
            let addresses = listed(running().map(|server| &server.address));
            Finding::new(cause::NO_QUORUM, Error, format!("no quorum: there is no leader for {addresses}"))
                .advise("leave those running, and start the other voters or check the network between them")
        })
    }

    fn failed_node(&self, id: i32) -> Option<Finding> {
        let member = self.survey.as_ref().and_then(|survey| survey.member(id));
        let (cause, state, advice) = match (self.state_of(id)?, self.error_of(id)) {
            (NodeState::Up, None) => return None,
            (NodeState::Up | NodeState::Unresponsive, Some(error)) => {
                let finding =
                    Finding::new(cause::UNREACHABLE, Error, format!("node {id} does not respond: {error}"));
                return Some(
                    finding.on(id).advise("check its process, and its address in advertised.listeners"),
                );
            }
            (NodeState::Down, _) => {
                (cause::NODE_DOWN, "down", "start it, and read its log if it stops again")
            }
            (NodeState::Unresponsive, None) => (
                cause::NODE_UNRESPONSIVE,
                "unresponsive",
                "check its host and the network, and restart it if its process is frozen",
            ),
            (NodeState::Disconnected, _) => (
                cause::NODE_DISCONNECTED,
                "disconnected",
                "it runs but does not fetch from the quorum leader, so check its log and the network",
            ),
            (NodeState::Fenced, _) => (
                cause::BROKER_FENCED,
                "fenced",
                "its broker is not registered, so check its log unless it is restarting",
            ),
        };
        let replicas = self.out_of_sync(id);
        let is_unused = replicas == 0
            && member.is_some_and(|it| !it.is_voter && !it.should_vote)
            && self.current_metadata().is_some_and(|it| !it.brokers.contains(&id));
        let effect = (replicas > 0).then(|| format!(", with {}", counted(replicas, "replica")));
        let summary = format!("node {id} is {state}{}", effect.unwrap_or_default());
        // This replaces the line for the drained node.
        let advice = match member.filter(|it| is_drained_and_down(it)) {
            Some(it) if it.is_voter => {
                "it is drained but still votes, so start it, and remove it from the voters before you stop it"
                    .to_owned()
            }
            Some(_) => format!("it is drained, so run `zoolog node remove {id}`"),
            None => advice.to_owned(),
        };
        // This replaces the line for the missing voter.
        let is_missing =
            member.is_some_and(|it| it.is_voter && it.is_caught_up == Some(false) && has_failed(it));
        let advice = match is_missing && self.is_current() {
            true => format!("{advice}; do not stop another voter until it is back"),
            false => advice,
        };
        Some(Finding::new(cause, if is_unused { Notice } else { Error }, summary).on(id).advise(advice))
    }

    fn replication(&self, Metadata { has_controller, partitions, .. }: &Metadata) -> Vec<Finding> {
        let mut findings = Vec::from_iter((!has_controller).then(|| {
            Finding::new(cause::NO_CONTROLLER, Error, "the cluster has no controller")
                .advise("check the logs of the brokers if this lasts longer than a broker session")
        }));
        let running =
            partitions.out_of_sync.iter().filter(|(id, _)| self.state_of(**id) == Some(NodeState::Up));
        findings.extend(running.map(|(id, count)| {
            let summary = format!("node {id} has {} out of sync", counted(count, "replica"));
            let advice = "check its log, its disk and the replication throttle if it does not catch up";
            Finding::new(cause::REPLICAS_OUT_OF_SYNC, Warning, summary).on(*id).advise(advice)
        }));
        let named = |cause, severity, state: &str, names: &[String]| {
            let (internal, own): (Vec<_>, Vec<_>) = names.iter().partition(|name| name.starts_with("__"));
            let summary =
                format!("{state} partitions: {} ({})", names.len(), listed(own.iter().chain(&internal)));
            let advice = format!("see `zoolog partition list --{state}`");
            (!names.is_empty()).then(|| Finding::new(cause, severity, summary).advise(advice))
        };
        findings.extend(named(cause::PARTITIONS_OFFLINE, Error, "offline", &partitions.offline));
        findings.extend((partitions.under_min_isr > 0).then(|| {
            let summary = format!("partitions under min ISR: {}", partitions.under_min_isr);
            Finding::new(cause::PARTITIONS_UNDER_MIN_ISR, Error, summary)
                .advise("they reject writes with acks=all until their replicas are back in sync")
        }));
        let names = &partitions.under_replicated;
        findings.extend(named(cause::PARTITIONS_UNDER_REPLICATED, Warning, "under-replicated", names));
        findings.extend((partitions.filling > 0).then(|| {
            let summary = format!("reassignments are filling {}", counted(partitions.filling, "new replica"));
            Finding::new(cause::REPLICAS_MOVING, Notice, summary)
                .advise("follow them with `zoolog balance --status`")
        }));
        findings
    }
}

fn no_quorum(survey: &Survey) -> Finding {
    let with =
        |state| survey.voters().filter(|it| it.state == Some(state)).map(|it| it.id).collect::<Vec<_>>();
    let (own, down, silent) = (survey.node, with(NodeState::Down), with(NodeState::Unresponsive));
    let voters = survey.voters().count();
    let (reached, needed) = (voters - down.len() - silent.len(), voters / 2 + 1);
    let reason = match voters {
        0 => format!("node {own} is running, but has no leader"),
        _ if survey.needs_all_voters && reached < voters => {
            format!(
                "node {own} reaches {reached} of {voters} voters, and the first start of a cluster needs all of them"
            )
        }
        _ if reached < needed => {
            format!("node {own} reaches {reached} of {voters} voters, and a leader needs {needed}")
        }
        _ => format!("node {own} reaches {reached} of {voters} voters, but they have not elected a leader"),
    };
    let step = |verb: &str, ids: &[i32]| {
        (!ids.is_empty())
            .then(|| format!("{verb} node{} {}", if ids.len() == 1 { "" } else { "s" }, listed(ids)))
    };
    let steps: Vec<_> =
        step("start", &down).into_iter().chain(step("check the host and network of", &silent)).collect();
    Finding::new(cause::NO_QUORUM, Error, format!("no quorum: {reason}")).advise(match steps.is_empty() {
        true => format!("if this lasts, check the other voters and the log of node {own}"),
        false if reached >= needed && !survey.needs_all_voters => format!(
            "leave node {own} running, and {}: a voter that has a new disk or has never caught up counts only if all voters take part",
            steps.join(" and ")
        ),
        false => format!("leave node {own} running, and {}", steps.join(" and ")),
    })
}

fn not_ready(survey: &Survey) -> Option<Finding> {
    let summary = format!("node {} is not ready: {}", survey.node, survey.readiness.reasons().first()?);
    Some(
        Finding::new(cause::NODE_NOT_READY, Error, summary)
            .on(survey.node)
            .advise("its log shows what it waits for"),
    )
}

fn missing_voters(survey: &Survey) -> impl Iterator<Item = Finding> {
    survey.members.iter().filter_map(|member| {
        let id = member.id;
        let (summary, until) = match (member.is_voter, member.is_caught_up?) {
            (true, false) => (format!("voter {id} is missing"), "back"),
            (false, true) if member.should_vote => {
                (format!("node {id} should be a voter but is only an observer"), "promoted")
            }
            _ => return None,
        };
        let advice = format!("do not stop another voter until it is {until}");
        let finding = Finding::new(cause::VOTER_MISSING, Warning, summary).on(id).advise(advice);
        Some(Finding { implied: member.is_voter && has_failed(member), ..finding })
    })
}

fn has_failed(member: &Member) -> bool {
    matches!(member.state, Some(NodeState::Down | NodeState::Unresponsive | NodeState::Disconnected))
}

fn is_drained_and_down(member: &Member) -> bool {
    member.desired_state.as_deref() == Some("drained") && member.state == Some(NodeState::Down)
}

/// The states that last until an operator ends them.
fn operator_states(survey: &Survey) -> Vec<Finding> {
    let nodes = survey.members.iter().filter_map(|member| {
        let (id, resume) = (member.id, format!("`zoolog node resume {}`", member.id));
        let (cause, state, advice) = match member.desired_state.as_deref()? {
            "maintenance" => (
                cause::NODE_MAINTENANCE,
                "in maintenance",
                format!("it gives up its leaderships until you run {resume}"),
            ),
            "draining" => (
                cause::NODE_DRAINING,
                "draining",
                format!("follow it with `zoolog balance --status`, or run {resume}"),
            ),
            "drained" if member.is_voter => (
                cause::NODE_DRAINING,
                "drained",
                format!("it still votes, so remove it from the voters before you stop it, or run {resume}"),
            ),
            "drained" => (
                cause::NODE_DRAINING,
                "drained",
                format!("stop it and run `zoolog node remove {id}`, or run {resume}"),
            ),
            _ => return None,
        };
        let finding = Finding::new(cause, Notice, format!("node {id} is {state}")).on(id).advise(advice);
        Some(Finding { implied: is_drained_and_down(member), ..finding })
    });
    let link = [
        (survey.link.is_read_only, cause::LINK_READ_ONLY, "this cluster is a read-only copy of another"),
        (survey.link.is_paused, cause::LINK_PAUSED, "the cluster link is paused"),
    ];
    let link = link.into_iter().filter(|(applies, ..)| *applies);
    let link = link
        .map(|(_, cause, summary)| Finding::new(cause, Notice, summary).advise("see `zoolog link status`"));
    nodes.chain(link).collect()
}

fn own_problems(id: i32, report: &NodeReport) -> Vec<Finding> {
    let mut findings = Vec::new();
    for problems in report.problems.chunk_by(|one, next| one.kind == next.kind) {
        let kind = &problems[0].kind;
        let finding = |summary: String| Finding::new(kind, Error, summary).on(id);
        findings.extend(problems.iter().take(MESSAGES_MAX).map(|problem| {
            match &problem.message {
                Some(message) => finding(format!("node {id}: {message}")),
                None if kind == SECOND_ENSEMBLE => finding(format!("node {id} reports the problem {kind}")).advise(
                    "its log names both ensembles; stop all nodes of the one to discard, and start them with empty data directories",
                ),
                None => finding(format!("node {id} reports the problem {kind}"))
                    .advise("its log and its console have the details"),
            }
        }));
        if let more @ 1.. = problems.len().saturating_sub(MESSAGES_MAX) {
            let summary = format!("node {id}: {more} more of the kind {kind}");
            findings.push(finding(summary).advise(match kind.starts_with("records_") {
                true => "`zoolog loss list` lists them, and `zoolog loss acknowledge` acknowledges them",
                false => "`zoolog status -o json` lists them",
            }));
        }
    }
    findings
}

fn storage(id: i32, report: &NodeReport) -> impl Iterator<Item = Finding> {
    let disks = report.disks.iter().filter(|disk| disk.is_full || disk.is_low()).map(move |disk| {
        let (cause, severity, state) = match disk.is_full {
            true => (cause::DISK_FULL, Error, "full"),
            false => (cause::DISK_SPACE_LOW, Notice, "almost full"),
        };
        Finding::new(cause, severity, format!("the disk of node {id} is {state} ({})", disk.path))
            .advise("delete topics or records, lower retention, or enlarge the disk")
    });
    let stalled = &report.stalled_uploads;
    let uploads = (!stalled.is_empty()).then(|| {
        let summary = format!("uploads of {} are stalled on node {id}", counted(stalled.len(), "partition"));
        let topics = listed(stalled.chunk_by(String::eq).map(|same| &same[0]));
        Finding::new(cause::UPLOADS_STALLED, Notice, summary)
            .advise(format!("segments of {topics} stay on the disk, so check the bucket and the node's log"))
    });
    disks.chain(uploads).map(move |finding| finding.on(id))
}

fn failed_server(Server { address, state }: &Server, has_quorum: bool) -> Option<Finding> {
    let disconnected = |summary| {
        Finding::new(cause::NODE_DISCONNECTED, Error, summary).advise("check its log and the network")
    };
    match state {
        ServerState::Failed(error) => Some(Finding::new(cause::UNREACHABLE, Error, error)),
        ServerState::ReadOnly => {
            Some(disconnected(format!("{address} has lost contact with the quorum and is read-only")))
        }
        ServerState::NoLeader if has_quorum => {
            Some(disconnected(format!("{address} is not serving requests: it has no leader")))
        }
        ServerState::Leading { voters, in_sync } if in_sync < voters => {
            let summary =
                format!("voters are missing: only {in_sync} of {voters} are in sync with {address}");
            Some(Finding::new(cause::VOTER_MISSING, Warning, summary).advise("do not stop another voter"))
        }
        _ => None,
    }
}
