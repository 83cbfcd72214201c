//! Two clusters with a link between them, under faults on both sides and in between.
//!
//! `client`, `workload` and `znodes` are the applications, `records` checks the logs, and `scenarios` has the
//! operator's procedures. This file has the steps of which those consist.
//!
//! Invariant: the operator uses only the requests that `zoolog link` sends, and repeats one until it has taken effect.
mod client;
pub(super) mod mutants;
mod records;
mod scenarios;
mod workload;
mod znodes;

use super::hosts::Hosts;
use super::network::{Network, Run, SimPeers};
use super::plan::Plan;
use super::random::SeededRandom;
use super::run::Clean;
use super::scenario::Scenario;
use base::Mutex;
use client::{Client, Target};
use controller::link::{LinkRequest, LinkState, LinkStatus};
use kafka_wire::Response;
use kafka_wire::messages::AlterPartitionReassignmentsRequest;
use records::{Log, Records};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;
use workload::Role;
use znodes::{Items, Written};

/// How long one step of a procedure may take.
const TIMEOUT_MS: u64 = 60_000;
const ZNODE_INTERVAL_MS: u64 = 50;

struct Simulation {
    hosts: Hosts,
    records: Arc<Mutex<Records>>,
    applications: Vec<JoinHandle<()>>,
    clients: u32,
    /// The clusters to which znodes are written.
    znode_clusters: &'static [usize],
    written: Arc<Mutex<Vec<Written>>>,
    /// The last response to the operator.
    last_response: String,
}

pub(super) fn run(plan: Plan, rng: SeededRandom, network: &Arc<Network>) -> Result<Clean, String> {
    let mut simulation = Simulation {
        hosts: Hosts::new(plan, rng, network.clone()),
        records: Arc::default(),
        applications: Vec::new(),
        clients: 0,
        znode_clusters: &[],
        written: Arc::default(),
        last_response: String::new(),
    };
    match simulation.hosts.plan.scenario {
        Scenario::Standby => simulation.run_standby()?,
        _ => simulation.run_migration()?,
    }
    let ((trace, events), writes) = (network.trace(), simulation.records.lock().values);
    Ok(Clean { trace, events, writes })
}

impl Simulation {
    fn step(&mut self) -> Result<(), String> {
        let hosts = &mut self.hosts;
        hosts.step()?;
        let node = hosts.rng.index(hosts.all.len());
        if hosts.now_ms.is_multiple_of(ZNODE_INTERVAL_MS)
            && let Some(process) = hosts.all[node].process.as_ref().filter(|it| it.serves())
            && let Some(ensemble) = process.ensemble()
        {
            ensemble
                .read(|view| znodes::items(view.tree()))
                .map_err(|what| format!("on node {node}, {what}"))?;
            if self.znode_clusters.contains(&(node / hosts.plan.nodes)) {
                process.spawn(znodes::write(ensemble, hosts.now_ms, self.written.clone()));
            }
        }
        self.records.lock().failure.take().map_or(Ok(()), Err)
    }

    fn wait(&mut self, ms: u64) -> Result<(), String> {
        let end_ms = self.hosts.now_ms + ms;
        while self.hosts.now_ms < end_ms {
            self.step()?;
        }
        Ok(())
    }

    /// Repeats an attempt until it has a result.
    fn poll<T>(
        &mut self,
        what: &str,
        every_ms: u64,
        mut attempt: impl FnMut(&mut Simulation) -> Result<Option<T>, String>,
    ) -> Result<T, String> {
        let end_ms = self.hosts.now_ms + TIMEOUT_MS;
        while self.hosts.now_ms < end_ms {
            if let Some(result) = attempt(self)? {
                return Ok(result);
            }
            self.wait(every_ms)?;
        }
        Err(format!("timed out until {what}; the last response was {}", self.last_response))
    }

    fn until(
        &mut self,
        what: &str,
        mut holds: impl FnMut(&mut Simulation) -> Result<bool, String>,
    ) -> Result<(), String> {
        self.poll(what, 100, |simulation| Ok(holds(simulation)?.then_some(())))?;
        self.hosts.network.note(format_args!("reached: {what}"));
        Ok(())
    }

    fn client(&mut self, cluster: Option<usize>) -> Client {
        let (network, nodes) = (self.hosts.network.clone(), self.hosts.all.len());
        self.clients += 1;
        Client {
            id: self.clients,
            peers: SimPeers { network, run: Run { node: nodes, number: 0 }, nodes },
            rng: self.hosts.rng.fork(),
            records: self.records.clone(),
            cluster,
            timeout: Duration::from_millis(2_500),
            timestamp_ms: super::process::WALL_MS + self.hosts.plan.settings.wall_skew_ms[0],
            routes: BTreeMap::new(),
            retries: 0,
            timeouts: 0,
        }
    }

    /// Runs the simulation until a new client of a cluster has done its work.
    fn with_client<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &mut self,
        cluster: usize,
        work: impl FnOnce(Client) -> F,
    ) -> Result<T, String> {
        let (work, (sender, mut receiver)) =
            (work(self.client(Some(cluster))), tokio::sync::oneshot::channel());
        drop(self.hosts.clients.handle().spawn(async move { sender.send(work.await).is_ok() }));
        self.poll(&format!("client {} has a response", self.clients), 1, |_| Ok(receiver.try_recv().ok()))
    }

    /// Sends a request of `zoolog link` once. Returns the JSON of a successful response.
    fn request(&mut self, cluster: usize, request: &LinkRequest) -> Result<Option<String>, String> {
        let link_request_json = serde_json::to_vec(request).map_err(|error| error.to_string())?.into();
        let sent = AlterPartitionReassignmentsRequest { link_request_json, ..Default::default() };
        let response = self.with_client(cluster, |mut client| async move {
            client.timeout = Duration::from_secs(15);
            client.try_send(Target::Controller, sent.into(), 0).await
        })?;
        let Some(Response::AlterPartitionReassignments(response)) = response else { return Ok(None) };
        let json = String::from_utf8_lossy(&response.report_json).into_owned();
        self.last_response = format!("{:?} {json}", response.error_message);
        self.hosts
            .network
            .note(format_args!("operator: {request:?} at cluster {cluster}: {}", self.last_response));
        Ok((!response.error_code.is_error()).then_some(json))
    }

    fn status(&mut self, cluster: usize) -> Result<Option<LinkStatus>, String> {
        let json = self.poll("the link has a status", 100, |it| it.request(cluster, &LinkRequest::Status))?;
        serde_json::from_str(&json).map_err(|error| format!("{json}: {error}"))
    }

    /// Repeats a request, at first under faults, until the link has a state. `None` means that there is no link.
    fn change(
        &mut self,
        cluster: usize,
        request: &LinkRequest,
        state: Option<LinkState>,
    ) -> Result<(), String> {
        self.begin_faults();
        self.until(&format!("the link of cluster {cluster} is {state:?}"), |simulation| {
            let mut request = request.clone();
            // The short timeout lets faults cancel a promotion. On the slowest networks it is too short even without faults.
            if let LinkRequest::Promote(options) = &mut request
                && simulation.hosts.now_ms >= simulation.hosts.faults_until_ms
            {
                options.pause_timeout_ms *= 2;
            }
            let is_done = simulation.request(cluster, &request)?.is_some();
            let response = simulation.last_response.clone();
            let found = simulation.status(cluster)?.map(|status| status.link.state);
            simulation.last_response = format!("{response}, with the status {}", simulation.last_response);
            // The state alone cannot show that a request which keeps it has taken effect.
            Ok(found == state && (is_done || !matches!(request, LinkRequest::Pause | LinkRequest::Resume)))
        })
    }

    fn begin_faults(&mut self) {
        self.hosts.faults_until_ms = self.hosts.now_ms + self.hosts.plan.fault_phase_ms;
    }

    fn start_applications(&mut self, clusters: &'static [usize]) -> Result<(), String> {
        self.records.lock().is_stopping = false;
        for role in Role::ALL {
            let client = self.client(None);
            self.records.lock().rounds.insert(client.id, 0);
            self.applications.push(self.hosts.clients.handle().spawn(client.run(role)));
        }
        self.use_clusters(clusters)
    }

    /// Moves the applications, and waits until each has begun and completed a round there.
    fn use_clusters(&mut self, clusters: &'static [usize]) -> Result<(), String> {
        self.records.lock().clusters = clusters;
        self.records.lock().rounds.values_mut().for_each(|rounds| *rounds = 0);
        self.until(&format!("all applications make progress at {clusters:?}"), |it| {
            Ok(it.records.lock().rounds.values().all(|rounds| *rounds >= 2))
        })
    }

    fn stop_applications(&mut self) -> Result<(), String> {
        self.records.lock().is_stopping = true;
        self.until("the applications have stopped", |it| Ok(it.records.lock().rounds.is_empty()))
    }

    fn logs(&mut self, cluster: usize) -> Result<Vec<Log>, String> {
        self.with_client(cluster, |mut client| async move { client.read_logs().await })?
    }

    /// Waits until a cluster has all known records and no open transaction, and checks its logs.
    fn check_logs(&mut self, cluster: usize) -> Result<Vec<Log>, String> {
        let logs = self.poll(
            &format!("cluster {cluster} has every known offset and no open transaction"),
            200,
            |simulation| {
                let logs = simulation.logs(cluster)?;
                let has_all = simulation
                    .records
                    .lock()
                    .known
                    .keys()
                    .all(|(partition, offset)| *offset < logs[*partition].records.len());
                Ok((has_all && logs.iter().all(|log| log.is_stable)).then_some(logs))
            },
        )?;
        self.records.lock().check(&logs).map_err(|what| format!("in cluster {cluster}, {what}"))?;
        Ok(logs)
    }

    /// The znodes of the workload, as soon as all nodes of a cluster run and agree.
    fn items(&mut self, cluster: usize) -> Result<Items, String> {
        self.poll(&format!("the nodes of cluster {cluster} have the same znodes"), 14, |simulation| {
            let hosts = simulation.hosts.all[simulation.hosts.nodes_of(cluster)].iter();
            let trees = hosts.map(|host| {
                host.process
                    .as_ref()
                    .filter(|it| it.serves())?
                    .ensemble()?
                    .read(|view| znodes::items(view.tree()).ok())
            });
            let mut trees: Vec<Option<Items>> = trees.collect();
            trees.dedup();
            Ok(trees.pop().flatten().filter(|_| trees.is_empty()))
        })
    }
}
