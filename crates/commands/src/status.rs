//! `status`: whether both protocols are served, every voter is present, and every partition has a leader and a full ISR.
use crate::failure::{Failure, explained};
use crate::members::check_members;
use crate::migration::Guidance;
use crate::node_problems::NodeProblems;
use crate::output::{Output, counted, listed, note};
use crate::partition::{self, Health};
use crate::progress::Progress;
use crate::target::{Context, SECONDS_MAX};
use client::kafka::{Cluster, Kafka, Partition};
use client::zookeeper::four_letter_command;
use client::{Access, ZooKeeperLogin};
use futures_util::future::join_all;
use net::Address;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// The maximum response time of a healthy server.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(5);
/// The most unhealthy partitions in the table. JSON has all of them.
const PARTITION_ROWS_MAX: usize = 50;
/// The pause between two checks.
const PAUSE: Duration = Duration::from_millis(100);

/// The arguments of `status`.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "If only --kafka or only --zk is given, only that protocol is checked.")]
pub(crate) struct Status {
    /// Waits until the cluster is healthy, for at most SECONDS (60 if omitted)
    #[arg(long, value_name = "SECONDS", num_args = 0..=1, default_missing_value = "60")]
    #[arg(value_parser = clap::value_parser!(u64).range(..=SECONDS_MAX))]
    wait: Option<u64>,
}

/// The result of one check.
pub(crate) struct Findings {
    pub(crate) facts: Value,
    pub(crate) problems: Vec<String>,
}

impl Status {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        let begun = Instant::now();
        let mut progress = Progress::new(true);
        let Findings { mut facts, problems } = loop {
            let findings = collect_findings(context).await?;
            if findings.problems.is_empty() || begun.elapsed().as_secs() >= self.wait.unwrap_or(0) {
                break findings;
            }
            progress.show(|| format!("waiting for the cluster, {} s", begun.elapsed().as_secs()));
            tokio::time::sleep(PAUSE).await;
        };
        drop(progress);
        facts["status"] = if problems.is_empty() { "healthy" } else { "unhealthy" }.into();
        if out.is_json {
            // Scripts depend on the released values of `status`.
            facts["status"] = if problems.is_empty() { "well" } else { "unwell" }.into();
            facts["healthy"] = problems.is_empty().into();
            facts["problems"] = json!(problems);
        } else if let Some(fields) = facts.as_object_mut() {
            // The lines on stderr have the same content.
            fields.shift_remove("node_problems");
        }
        if let Some(ids) = facts["brokers"].as_array().filter(|_| !out.is_json) {
            facts["brokers"] =
                format!("{} (ID{} {})", ids.len(), if ids.len() == 1 { "" } else { "s" }, listed(ids)).into();
            if let Some(rows) = facts["unhealthy_partitions"].as_array_mut() {
                rows.truncate(PARTITION_ROWS_MAX);
            }
        }
        let shown = out.show(&facts).and_then(|()| out.flush());
        problems.iter().for_each(|problem| note(problem));
        if problems.is_empty() { shown } else { Err(Failure::Reported(1)) }
    }
}

pub(crate) async fn collect_findings(context: &mut Context) -> Result<Findings, Failure> {
    let mut findings = Findings { facts: json!({"status": null}), problems: Vec::new() };
    let (names_kafka, names_zookeeper) = (context.target.kafka.is_some(), context.target.zk.is_some());
    if !names_kafka && !names_zookeeper && context.target.has_address() {
        return Err(Failure::Usage("specify the cluster with --kafka or --zk".to_owned()));
    }
    let mut reported = NodeProblems::default();
    if (names_kafka || !names_zookeeper)
        && let Err(error) = check_kafka(&context.new_kafka(TIMEOUT)?, &mut findings, &mut reported).await
    {
        findings.problems.push(explained(&error));
    }
    if names_zookeeper || !names_kafka {
        let (ensemble, access) = context.ensemble(TIMEOUT)?;
        let mut servers = Vec::new();
        let responses = join_all(ensemble.servers.iter().map(|server| check_server(server, &access))).await;
        let texts = responses.iter().map(|(_, response)| response.as_str());
        if let Some(guidance) = Guidance::of(&ensemble.servers.iter().zip(texts).collect::<Vec<_>>()) {
            guidance.add_to(&mut findings.facts);
        }
        for (server, (row, response)) in ensemble.servers.iter().zip(responses) {
            match row {
                Ok(facts) => {
                    reported.add_kinds(&response);
                    if facts["mode"] == "leader" && findings.facts["nodes"].is_null() {
                        findings.problems.extend(missing_followers(server, &access).await);
                    }
                    servers.push(facts);
                }
                Err(problem) => findings.problems.push(problem),
            }
        }
        findings.facts["zookeeper"] = servers.into();
    }
    // These name causes, and the other problems are often their effects.
    findings.problems.splice(..0, reported.lines());
    findings.facts["node_problems"] = reported.rows();
    Ok(findings)
}

async fn check_kafka(
    kafka: &Kafka,
    findings: &mut Findings,
    reported: &mut NodeProblems,
) -> Result<(), client::Error> {
    let cluster = kafka.cluster().await?;
    let count = |is_so: fn(&Partition) -> bool| {
        cluster.topics.iter().flat_map(|topic| &topic.partitions).filter(|partition| is_so(partition)).count()
    };
    let (offline, short) = (count(|it| it.leader < 0), count(|it| it.in_sync.len() < it.replicas.len()));
    let Findings { facts, problems } = findings;
    facts["cluster"] = json!(cluster.id);
    facts["brokers"] = cluster.brokers.iter().map(|broker| broker.id).collect();
    facts["topics"] = cluster.topics.len().into();
    facts["partitions"] = count(|_| true).into();
    facts["offline"] = offline.into();
    facts["under_replicated"] = short.into();
    if cluster.address_of(cluster.controller).is_none() {
        problems.push("the cluster has no controller; `zoolog node list` shows the running nodes".to_owned());
    }
    let all =
        cluster.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (&*topic.name, it)));
    let mut unhealthy: Vec<_> = all.filter(|(_, it)| Health::UNHEALTHY.matches(it)).collect();
    unhealthy.sort_by_key(|(topic, it)| (it.leader >= 0, topic.starts_with("__")));
    problems.extend(replica_problems(&cluster, &unhealthy));
    let (members, (disks, of_disks, backup_ages)) =
        tokio::join!(check_members(kafka, &cluster, facts), check_disks(kafka, &cluster, reported));
    problems.extend(members.into_iter().chain(of_disks));
    if !backup_ages.is_empty() {
        // Each broker backs up a part of the cluster, so the oldest part counts.
        let ages: Option<Vec<u64>> = backup_ages.into_iter().collect();
        facts["backup_age_seconds"] = json!(ages.and_then(|ages| ages.into_iter().max()));
    }
    facts["disks"] = disks.into();
    facts["unhealthy_partitions"] = unhealthy.iter().map(|(topic, it)| partition::row(topic, it)).collect();
    Ok(())
}

/// Names the nodes whose replicas are out of sync, and the affected partitions.
fn replica_problems(cluster: &Cluster, unhealthy: &[(&str, &Partition)]) -> Vec<String> {
    let (mut nodes, mut offline, mut short) = (BTreeMap::<i32, usize>::new(), Vec::new(), Vec::new());
    for (topic, Partition { index, leader, replicas, in_sync }) in unhealthy {
        for id in replicas.iter().filter(|id| !in_sync.contains(id) || cluster.address_of(**id).is_none()) {
            *nodes.entry(*id).or_default() += 1;
        }
        offline.extend((*leader < 0).then(|| format!("{topic}-{index}")));
        short.extend((in_sync.len() < replicas.len()).then(|| format!("{topic}-{index}")));
    }
    let nodes = nodes.into_iter().map(|(id, count)| match cluster.address_of(id) {
        None => format!("node {id} is down, with {}", counted(count, "replica")),
        Some(address) => format!("node {id} ({address}) has {} outside the ISR", counted(count, "replica")),
    });
    let states = [("offline", offline), ("under-replicated", short)]
        .into_iter()
        .filter(|(_, names)| !names.is_empty());
    let states = states.map(|(state, names)| {
        format!(
            "{state} partitions: {} ({}); see `zoolog partition list --{state}`",
            names.len(),
            listed(&names)
        )
    });
    nodes.chain(states).collect()
}

/// Returns a row for each disk, and a problem for each full disk and each broker that does not respond. Adds the brokers'
/// own problems to `reported`. Also returns the age in seconds of each broker's last backup, if it has had one since its start.
async fn check_disks(
    kafka: &Kafka,
    cluster: &Cluster,
    reported: &mut NodeProblems,
) -> (Vec<Value>, Vec<String>, Vec<Option<u64>>) {
    let (mut rows, mut problems, mut backup_ages) = (Vec::new(), Vec::new(), Vec::new());
    let responses =
        join_all(cluster.brokers.iter().map(|broker| kafka.storage_health(&broker.address))).await;
    for (broker, response) in cluster.brokers.iter().zip(responses) {
        if let Some(error) = response.as_ref().err().filter(|error| error.is_retriable()) {
            problems.push(format!("node {} does not respond: {error}", broker.id));
        }
        let response = response.unwrap_or_default();
        backup_ages.extend(
            response.has_backups.then(|| u64::try_from(response.backup_age_ms).ok().map(|ms| ms / 1000)),
        );
        reported.add_details(broker.id, response.problems);
        for dir in response.data_directories {
            let (node, path) = (broker.id, &*dir.path);
            if dir.is_full {
                problems.push(format!(
                    "the disk of node {node} is full ({path}); delete topics or records, lower retention, or enlarge the disk"
));
            }
            rows.push(json!({
                "node": node,
                "directory": path,
                "size_bytes": dir.total_bytes,
                "free_bytes": dir.usable_bytes,
                "full": dir.is_full,
            }));
        }
    }
    (rows, problems, backup_ages)
}

/// The problem that a leader's `mntr` shows if voters are missing. Without `mntr` in `4lw.commands.whitelist` it shows nothing.
async fn missing_followers(leader: &Address, access: &Access<ZooKeeperLogin>) -> Option<String> {
    let output = four_letter_command(leader, access, "mntr").await.ok()?;
    let number =
        |name: &str| output.lines().find_map(|line| line.strip_prefix(name)?.trim().parse::<u64>().ok());
    let (voters, present) = (number("zk_quorum_size")?, number("zk_synced_followers")?.saturating_add(1));
    (present < voters)
        .then(|| format!("voters are missing: only {present} of {voters} are in sync with {leader}"))
}

/// A ZooKeeper server's row or why it is unhealthy, and its response to `srvr`.
async fn check_server(server: &Address, access: &Access<ZooKeeperLogin>) -> (Result<Value, String>, String) {
    match four_letter_command(server, access, "srvr").await {
        Ok(response) => (server_row(server, access, &response).await, response),
        Err(error) => (Err(explained(&error)), String::new()),
    }
}

async fn server_row(
    server: &Address,
    access: &Access<ZooKeeperLogin>,
    output: &str,
) -> Result<Value, String> {
    let fact = |name: &str| output.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
    let number = |name| fact(name).and_then(|text| text.trim().parse::<u64>().ok());
    match fact("Mode") {
        Some("read-only") => Err(format!("{server} has lost contact with the quorum and is read-only")),
        Some(mode) => Ok(json!({
            "server": server.to_string(),
            "mode": mode,
            "znodes": number("Node count"),
            "connections": number("Connections"),
            "zxid": fact("Zxid"),
            "version": fact("Zookeeper version").and_then(|text| text.split([',', ' ']).next()),
            "history_since": crate::history::oldest_time(server, access, fact("Zookeeper version")).await,
        })),
        None if output.contains("not currently serving") => {
            Err(format!("{server} is not serving requests: it has no leader"))
        }
        None => Err(format!(
            "{server} did not send a ZooKeeper response; check the port, and whether it requires --tls"
        )),
    }
}
