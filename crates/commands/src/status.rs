//! `status`: whether both protocols are served, every voter is present, and every partition has a leader and a full ISR.
use crate::failure::{Failure, explained};
use crate::members::look_at_members;
use crate::output::{Output, note};
use crate::progress::Progress;
use crate::target::{Context, SECONDS_MAX};
use client::kafka::{Cluster, Kafka, Partition};
use client::zookeeper::four_letters;
use client::{Access, ZooKeeperLogin};
use net::Address;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::Instant;

/// How long a server that is well takes at most.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The pause between two looks.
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

/// What one look has found.
struct Findings {
    facts: Value,
    problems: Vec<String>,
}

impl Status {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        let begun = Instant::now();
        let mut progress = Progress::new(true);
        let Findings { mut facts, problems } = loop {
            let findings = look(context).await?;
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
        }
        let shown = out.show(&facts).and_then(|()| out.flush());
        problems.iter().for_each(|problem| note(problem));
        if problems.is_empty() { shown } else { Err(Failure::Told(1)) }
    }
}

async fn look(context: &mut Context) -> Result<Findings, Failure> {
    let mut findings = Findings { facts: json!({"status": null}), problems: Vec::new() };
    let (names_kafka, names_zookeeper) = (context.target.kafka.is_some(), context.target.zk.is_some());
    if (names_kafka || !names_zookeeper)
        && let Err(error) = look_at_kafka(&context.new_kafka(TIMEOUT)?, &mut findings).await
    {
        findings.problems.push(explained(&error));
    }
    if names_zookeeper || !names_kafka {
        let (ensemble, access) = context.ensemble(TIMEOUT)?;
        let mut servers = Vec::new();
        for server in &ensemble.servers {
            match look_at_server(server, &access).await {
                Ok(facts) => {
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
    Ok(findings)
}

async fn look_at_kafka(kafka: &Kafka, findings: &mut Findings) -> Result<(), client::Error> {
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
    for (count, state) in [(offline, "offline"), (short, "under-replicated")] {
        if count > 0 {
            problems
                .push(format!("{state} partitions: {count}; `zoolog topic list` shows the affected topics"));
        }
    }
    problems.extend(look_at_members(kafka, &cluster, facts).await);
    look_at_disks(kafka, &cluster, findings).await;
    Ok(())
}

/// Adds the field `disks`, and a problem for each full one.
async fn look_at_disks(kafka: &Kafka, cluster: &Cluster, findings: &mut Findings) {
    let mut rows = Vec::new();
    for broker in &cluster.brokers {
        // A broker that is down shows as a missing voter or replica.
        for dir in kafka.data_directories(&broker.address).await.unwrap_or_default() {
            let (node, path) = (broker.id, &*dir.path);
            if dir.is_full {
                findings.problems.push(format!(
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
    findings.facts["disks"] = rows.into();
}

/// The problem that a leader's `mntr` shows if voters are missing. Without `mntr` in `4lw.commands.whitelist` it shows nothing.
async fn missing_followers(leader: &Address, access: &Access<ZooKeeperLogin>) -> Option<String> {
    let said = four_letters(leader, access, "mntr").await.ok()?;
    let number =
        |name: &str| said.lines().find_map(|line| line.strip_prefix(name)?.trim().parse::<u64>().ok());
    let (voters, present) = (number("zk_quorum_size")?, number("zk_synced_followers")?.saturating_add(1));
    (present < voters)
        .then(|| format!("voters are missing: only {present} of {voters} are in sync with {leader}"))
}

/// What a ZooKeeper server says of itself, or why it is unwell.
async fn look_at_server(server: &Address, access: &Access<ZooKeeperLogin>) -> Result<Value, String> {
    let said = four_letters(server, access, "srvr").await.map_err(|error| explained(&error))?;
    let fact = |name: &str| said.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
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
        })),
        None if said.contains("not currently serving") => {
            Err(format!("{server} is not serving requests: it has no leader"))
        }
        None => Err(format!(
            "{server} did not send a ZooKeeper response; check the port, and whether it requires --tls"
        )),
    }
}
