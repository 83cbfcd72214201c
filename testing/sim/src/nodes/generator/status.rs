//! `zoolog status` and `zoolog loss`, with the command line's own client and diagnosis.
use super::execute::Outcome;
use super::model::Check;
use super::simulation::{CLUSTER_NAMES, Ended, Simulation};
use crate::nodes::network::{SimPeers, address};
use crate::nodes::node::RESERVE_BYTES;
use client::kafka::{Kafka, SourceConnector, SourceSpec};
use controller::link::LinkState;
use health::{Facts, Finding, LossAction};
use kafka_wire::Request;
use net::{Address, Lane, PendingCall, Transport};
use std::sync::Arc;
use std::time::Duration;

/// The request timeout of `zoolog status`.
const TIMEOUT: Duration = Duration::from_secs(5);
/// How long a fault may last before the status must show it.
const DETECTION_MS: u64 = 15_000;
/// How many connections to one node a command can have.
const LANES: u32 = 1 << 16;

/// The connections of one command. A request that an earlier one has left unfinished does not delay them.
struct CommandPeers {
    peers: SimPeers,
    first_lane: u32,
}

impl Transport for CommandPeers {
    fn call(
        &self,
        to: &Address,
        lane: Lane,
        version: i16,
        request: Request,
        timeout: Duration,
    ) -> PendingCall {
        let lane = if let Lane::Link(number) = lane { Lane::Link(self.first_lane + number) } else { lane };
        self.peers.call(to, lane, version, request, timeout)
    }
}

async fn collect_facts(kafka: &Kafka, facts: &mut Facts) -> Result<(), client::Error> {
    facts.survey = kafka.survey().await?;
    if facts.survey.as_ref().is_some_and(|survey| survey.readiness.lacks_broker) {
        return Ok(());
    }
    let mut cluster = kafka.cluster().await?;
    kafka.find_new_replicas(&mut cluster).await;
    let mut metadata = cluster.health_facts(|_| 0);
    metadata.partitions.under_min_isr = facts.survey.as_ref().map_or(0, |survey| survey.under_min_isr);
    facts.metadata = Some(metadata);
    for broker in &cluster.brokers {
        if !facts.is_unavailable(broker.id) {
            facts.reports.insert(broker.id, kafka.verified_report(&cluster, broker).await);
        }
    }
    Ok(())
}

impl Simulation {
    /// The client of the command line, on the simulated network.
    pub(super) fn command_client(&mut self, cluster: usize) -> Kafka {
        let client = self.client(cluster, 0);
        let transport = CommandPeers { peers: client.peers, first_lane: client.id * LANES };
        let spec = SourceSpec {
            servers: client.nodes.map(address).collect(),
            command_config: None,
            cluster_id: None,
        };
        SourceConnector::with_transport(Arc::new(transport)).open(spec).kafka().with_timeout(TIMEOUT)
    }

    /// What `zoolog status` finds.
    pub(super) fn diagnose(&mut self, cluster: usize) -> Result<Vec<Finding>, Ended> {
        let (kafka, mut facts) = (self.command_client(cluster), Facts::default());
        let collected = self.complete(collect_facts(&kafka, &mut facts))?;
        facts.errors.extend(collected.err().map(|error| error.to_string()));
        Ok(facts.diagnose())
    }

    /// A fault that lasts until a step ends it, and with which a cluster is not healthy.
    fn lasting_fault(&self, cluster: usize) -> Option<String> {
        let nodes = self.hosts.nodes_of(cluster);
        let is_cut = |from: usize, to: usize| self.hosts.cuts.contains(&(u64::MAX, from, to));
        // An observer or a removed node may have no replica.
        let voters = nodes.clone().take(self.hosts.plan.settings.voters);
        let known = &self.clusters[cluster];
        let is_removed = |node: &usize| {
            known.balancing.removed_nodes.contains(node) || known.removed_voters.contains(node)
        };
        let of_node = voters.filter(|node| !is_removed(node)).find_map(|node| {
            let host = &self.hosts.all[node];
            let state = match () {
                () if host.stays_down => "is down",
                () if nodes.len() > 1 && nodes.clone().all(|other| other == node || is_cut(node, other)) => {
                    "is isolated"
                }
                () if host.medium.lock().usable() < RESERVE_BYTES => "has a full disk",
                () if self.wrong_clock.is_some_and(|(wrong, _)| wrong == node) => "has a wrong clock",
                () => return None,
            };
            Some(format!("node {node} {state}"))
        });
        let copies = self.clusters[cluster].link.is_some_and(LinkState::copies) && !self.link.is_paused;
        let is_cut_off =
            || nodes.clone().all(|node| self.hosts.nodes_of(1 - cluster).all(|other| is_cut(node, other)));
        of_node.or_else(|| (copies && is_cut_off()).then(|| "its link is cut".to_owned()))
    }

    pub(super) fn run_status(&mut self, cluster: usize) -> Outcome {
        let end_ms = self.hosts.now_ms + DETECTION_MS;
        loop {
            let findings = self.diagnose(cluster)?;
            if !health::is_healthy(&findings) {
                return Ok(format!("{}: {}", CLUSTER_NAMES[cluster], findings[0].cause));
            }
            match self.lasting_fault(cluster) {
                Some(_) if self.hosts.now_ms < end_ms => self.wait(1_000)?,
                fault => {
                    let text = format!("{} is healthy", CLUSTER_NAMES[cluster]);
                    fault
                        .iter()
                        .for_each(|fault| self.report(Check::StatusUntrue, format!("{text}, but {fault}")));
                    return Ok(text);
                }
            }
        }
    }

    /// `zoolog loss acknowledge --node`. If it fails, the problems remain.
    pub(super) fn acknowledge_losses(&mut self, node: usize) -> Result<(), Ended> {
        let kafka = self.command_client(node / self.setup.nodes);
        let listed = self.complete(async {
            let broker = kafka.at(address(node));
            let losses = broker.losses().await.ok()?.losses;
            broker
                .resolve_losses(&LossAction::Acknowledge { losses: losses.clone() })
                .await
                .ok()
                .map(|_| losses)
        })?;
        let seen =
            listed.into_iter().flatten().map(|it| format!("{}: {} {:?}", it.kind, it.partition, it.events));
        self.problems_seen.extend(seen);
        Ok(())
    }
}
