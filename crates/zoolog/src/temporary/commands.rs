//! The commands with which a test causes failures. Each is one line of JSON.
//!
//! Invariant: a command that succeeds has taken effect when it returns.
use super::error_responses;
use super::nodes::Nodes;
use super::proxy::{Effect, Fault};
use client::Access;
use client::kafka::{Kafka, Partition};
use kafka_wire::{ApiKey, ErrorCode};
use net::Address;
use serde::Deserialize;
use serde_json::{Value, json};
use std::num::NonZeroU64;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);
/// A frozen controller is replaced within this time, so a request to it is not awaited for longer.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

#[derive(Deserialize)]
#[serde(tag = "command", rename_all = "kebab-case", deny_unknown_fields)]
enum Command {
    Kill { node: i32 },
    Restart { node: i32 },
    Freeze { node: i32 },
    Thaw { node: i32 },
    MoveLeader { topic: String, partition: i32, node: Option<i32> },
    ExpireSession { session: String },
    Fail { api: String, error: Option<String>, count: Option<NonZeroU64>, node: Option<i32> },
    Delay { api: String, ms: u32, count: Option<NonZeroU64>, node: Option<i32> },
}

/// Executes a line, and returns the response or the reason for the failure.
pub(super) async fn execute(nodes: &mut Nodes, line: &[u8]) -> Result<Value, String> {
    let command = serde_json::from_slice(line).map_err(|error| format!("invalid command: {error}"))?;
    let late = |_| {
        format!(
            "the command did not finish within {TIMEOUT:?}; check that a majority of the nodes is running"
        )
    };
    tokio::time::timeout(TIMEOUT, run(nodes, command)).await.map_err(late)?
}

async fn run(nodes: &mut Nodes, command: Command) -> Result<Value, String> {
    match command {
        Command::Kill { node } => nodes.get(node)?.kill().await?,
        Command::Restart { node } => {
            nodes.get(node)?.kill().await?;
            nodes.start(node)?;
            nodes.wait_until_ready().await?;
        }
        Command::Freeze { node } => nodes.get(node)?.set_frozen(true)?,
        Command::Thaw { node } => nodes.get(node)?.set_frozen(false)?,
        Command::MoveLeader { topic, partition, node } => {
            return Ok(json!({ "leader": move_leader(nodes, &topic, partition, node).await? }));
        }
        Command::ExpireSession { session } => {
            let id = session.strip_prefix("0x").and_then(|digits| u64::from_str_radix(digits, 16).ok());
            let id = id.ok_or_else(|| format!("{session} is not a session ID such as 0x1a2b"))?;
            let node = nodes.all().iter().find(|it| it.is_running()).ok_or("no node is running")?;
            let expired = nodes.proxy.expire_session(id.cast_signed(), node.ports.zookeeper).await;
            expired.map_err(|error| format!("cannot expire the session {session}: {error}"))?;
        }
        Command::Fail { api, error, count, node } => {
            let api = api_named(&api)?;
            let effect =
                error.map_or(Ok(Effect::Disconnect), |name| error_named(api, &name).map(Effect::Error))?;
            add_fault(nodes, api, node, count, effect)?;
        }
        Command::Delay { api, ms, count, node } => {
            add_fault(nodes, api_named(&api)?, node, count, Effect::Delay(Duration::from_millis(ms.into())))?;
        }
    }
    Ok(json!({}))
}

fn add_fault(
    nodes: &mut Nodes,
    api: ApiKey,
    node: Option<i32>,
    count: Option<NonZeroU64>,
    effect: Effect,
) -> Result<(), String> {
    node.map(|id| nodes.get(id)).transpose()?;
    nodes.proxy.add(Fault { api, node, count: count.map_or(1, u64::from), effect })
}

fn api_named(name: &str) -> Result<ApiKey, String> {
    let api = ApiKey::ALL.iter().find(|api| api.name().eq_ignore_ascii_case(name));
    api.copied()
        .ok_or_else(|| format!("{name} is not a Kafka API; use a name such as Produce or OffsetCommit"))
}

fn error_named(api: ApiKey, name: &str) -> Result<ErrorCode, String> {
    if !error_responses::APIS.contains(&api) {
        let names = Vec::from_iter(error_responses::APIS.iter().map(|it| it.name())).join(", ");
        return Err(format!(
            "omit the error to fail {} by closing the connection; only these APIs can get an error: {names}",
            api.name()
        ));
    }
    let code = ErrorCode::ALL.iter().find(|code| code.is_error() && code.name().eq_ignore_ascii_case(name));
    code.copied()
        .ok_or_else(|| format!("{name} is not a Kafka error; use a name such as NOT_LEADER_OR_FOLLOWER"))
}

/// Makes a node the preferred replica and elects it. It replaces the first replica if it has none.
async fn move_leader(nodes: &mut Nodes, topic: &str, index: i32, to: Option<i32>) -> Result<i32, String> {
    if let Some(id) = to
        && !nodes.get(id)?.is_running()
    {
        return Err(format!("node {id} is not running"));
    }
    let (ids, addresses): (Vec<i32>, Vec<Address>) = (nodes.all().iter().filter(|it| it.is_running()))
        .map(|it| {
            (it.id, Address { host: it.ports.internal.ip().to_string(), port: it.ports.internal.port() })
        })
        .unzip();
    let kafka = Kafka::new(addresses.clone(), Access { timeout: REQUEST_TIMEOUT, ..Access::default() });
    let failed = |error: client::Error| format!("cannot move the leader of {topic}-{index}: {error}");
    let state = async |at: &Address| -> Result<Partition, String> {
        let described = kafka.with_retries(|| async { kafka.at(at.clone()).topic(topic).await }).await;
        let partition = described.map_err(failed)?.partitions.into_iter().find(|it| it.index == index);
        partition.ok_or_else(|| format!("the topic {topic} has no partition {index}"))
    };
    let first = addresses.first().ok_or("no node is running")?;
    let Partition { leader, mut replicas, in_sync, .. } = state(first).await?;
    let mut others = in_sync.iter().chain(&ids).filter(|id| **id != leader && ids.contains(id));
    let to =
        to.or(others.next().copied()).ok_or("no other node is running; start the cluster with --nodes 3")?;
    match replicas.iter().position(|id| *id == to) {
        Some(position) => replicas[..=position].rotate_right(1),
        None => drop(replicas.splice(..replicas.len().min(1), [to])),
    }
    let targets = [(index, Some(replicas))].into();
    kafka.on_controller(async |it| it.reassign(topic, &targets).await).await.map_err(failed)?;
    // A client that asks any node must get the new leader.
    for address in &addresses {
        while state(address).await?.leader != to {
            // The election fails until the replica is in sync.
            kafka
                .on_controller(async |it| it.elect_leaders(topic, &[index], false).await)
                .await
                .map_err(failed)?;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    Ok(to)
}
