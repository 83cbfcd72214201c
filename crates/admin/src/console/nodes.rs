//! The cluster at a glance, its nodes, and who was elected when.
use super::Asker;
use super::brokers::{Brokers, Place};
use super::paging::Nothing;
use super::problem::{Answer, Problem, about};
use super::scan;
use super::topics::{is_offline, lacks_copies};
use crate::health;
use ensemble::{Mode, ZNODES_TOPIC, ZnodeTopic};
use kafka_wire::messages::control_records::LeaderChangeMessage;
use kafka_wire::{Bytes, Decoder, Message};
use log::{Batch, Scratch};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// How many elections are shown.
const ELECTIONS_MAX: usize = 12;
/// The type of the control record with which a leader begins.
const LEADER_CHANGE: [u8; 2] = 2_i16.to_be_bytes();

/// Refuses somebody whom neither door has let in.
fn check_internal_client(asker: &Asker<'_>) -> Result<(), Problem> {
    match asker.internal_clients.kafka.is_some() || asker.internal_clients.zookeeper.is_some() {
        true => Ok(()),
        false => Err(asker.kept_out("ZooKeeper or Kafka", true)),
    }
}

/// Numbers of both worlds. Those that only grow come with the time, so that the page can make rates of them.
pub(super) async fn overview(asker: &Asker<'_>, _: Nothing) -> Answer {
    check_internal_client(asker)?;
    let sources = &asker.shown.sources;
    let status = sources.ensemble.status();
    let tree = asker.internal_clients.zookeeper.as_ref().map(|_| {
        json!({
            "znodes": status.znodes,
            "ephemerals": status.ephemerals,
            "bytes": status.data_bytes,
            "sessions": status.sessions + status.local_sessions,
            "watches": status.watches,
            "zxid": status.last_zxid.0,
            "transactions": status.applied,
        })
    });
    let kafka = match asker.brokers() {
        Ok(brokers) => partitions(asker, brokers).await.ok(),
        Err(_) => None,
    };
    Ok(json!({
        "now": sources.world.clock.monotonic_ms(),
        "uptime": sources.world.clock.monotonic_ms() - asker.shown.begun_ms,
        "leader": sources.ensemble.leader(),
        "voters": status.voters,
        "missing": health::missing(asker.shown),
        "tree": tree,
        "kafka": kafka,
    }))
}

async fn partitions(asker: &Asker<'_>, brokers: Brokers<'_>) -> Answer {
    let metadata = brokers.metadata(None).await?;
    let all = || metadata.topics.iter().flat_map(|topic| &topic.partitions);
    let own = || metadata.topics.iter().filter(|topic| !topic.is_internal);
    let broker = asker.shown.kafka.lock().clone().filter(|_| brokers.internal_client.may_describe_cluster());
    let numbers = broker.map(|node| node.broker.numbers());
    let of_users = |one: &&broker::PartitionMetrics| !controller::view::is_internal_topic(&one.topic);
    let sum = |part: fn(&broker::PartitionMetrics) -> u64| {
        numbers.as_ref().map(|all| all.iter().filter(of_users).map(part).sum::<u64>())
    };
    Ok(json!({
        "cluster": metadata.id.as_deref(),
        "brokers": metadata.brokers.len(),
        "topics": own().count(),
        "partitions": own().map(|topic| topic.partitions.len()).sum::<usize>(),
        "offline": all().filter(|partition| is_offline(partition)).count(),
        "lagging": all().filter(|partition| lacks_copies(partition)).count(),
        "records_in": sum(|one| one.traffic.messages_in),
        "bytes_in": sum(|one| one.traffic.bytes_in),
        "bytes_out": sum(|one| one.traffic.bytes_out),
    }))
}

/// What is known of each node, by its number.
type Rows = BTreeMap<i32, Value>;

fn row(rows: &mut Rows, id: i32) -> &mut Value {
    rows.entry(id).or_insert_with(|| json!({ "id": id }))
}

pub(super) async fn list(asker: &Asker<'_>, _: Nothing) -> Answer {
    check_internal_client(asker)?;
    let ensemble = &asker.shown.sources.ensemble;
    let (mut rows, mut elections) = (Rows::new(), None);
    row(&mut rows, ensemble.config().node_id)["votes"] = (ensemble.standing().0 != Mode::Observer).into();
    if let Ok(internal_client) = asker.tree() {
        let config = internal_client.read(|sight| sight.node(tree::CONFIG).ok()?.data().map(<[u8]>::to_vec));
        add_members(&mut rows, &String::from_utf8_lossy(&config.unwrap_or_default()));
    }
    if let Ok(brokers) = asker.brokers() {
        // A node without a leader still shows what it knows itself.
        let _told = add_brokers(&mut rows, brokers).await;
        if brokers.internal_client.may_describe_cluster() {
            let _told = add_quorum(&mut rows, brokers).await;
            elections = past_elections(&ZnodeTopic::new(ensemble), brokers).await.ok();
        }
    }
    Ok(json!({
        "leader": ensemble.leader(),
        "epoch": ensemble.status().epoch,
        "now": ensemble.world().clock.wall_ms(),
        "rows": rows.into_values().collect::<Vec<_>>(),
        "elections": elections,
    }))
}

/// Reads the lines `server.1=host:2888:3888:participant;0.0.0.0:2181`.
fn add_members(rows: &mut Rows, config: &str) {
    for (id, line) in config.lines().filter_map(|line| line.strip_prefix("server.")?.split_once('=')) {
        let Ok(id) = id.parse() else { continue };
        let (member, clients) =
            line.split_once(';').map_or((line, None), |(member, clients)| (member, Some(clients)));
        let row = row(rows, id);
        row["votes"] = (!member.ends_with(":observer")).into();
        row["zookeeper"] = clients.into();
    }
}

async fn add_brokers(rows: &mut Rows, brokers: Brokers<'_>) -> Result<(), Problem> {
    let metadata = brokers.metadata(None).await?;
    let mut counts: BTreeMap<i32, (usize, usize)> = BTreeMap::new();
    for partition in
        metadata.topics.iter().filter(|topic| !topic.is_internal).flat_map(|topic| &topic.partitions)
    {
        counts.entry(partition.leader).or_default().0 += 1;
        partition.replicas.iter().for_each(|node| counts.entry(*node).or_default().1 += 1);
    }
    for broker in &metadata.brokers {
        let (leads, copies) = counts.get(&broker.id).copied().unwrap_or_default();
        row(rows, broker.id)["broker"] = json!({
            "address": format!("{}:{}", broker.address.host, broker.address.port),
            "rack": broker.rack.as_deref(),
            "controls": broker.id == metadata.controller,
            "leads": leads,
            "copies": copies,
        });
    }
    Ok(())
}

async fn add_quorum(rows: &mut Rows, brokers: Brokers<'_>) -> Result<(), Problem> {
    // Voters come first. In reverse order they take precedence over an observer with the same ID.
    for replica in brokers.local().quorum().await.map_err(about("Quorum"))?.replicas.iter().rev() {
        let row = row(rows, replica.id);
        row["votes"] = replica.is_voter.into();
        row["behind"] = replica.lag.into();
        row["heard"] = replica.last_fetch_ms.into();
    }
    Ok(())
}

/// Every leader begins its epoch with a record in the znode log. The newest come first, as far back as the log has them.
async fn past_elections(log: &ZnodeTopic, brokers: Brokers<'_>) -> Result<Vec<Value>, Problem> {
    let place = Place { topic: ZNODES_TOPIC, partition: 0, node: brokers.own };
    let (mut elections, mut epoch) = (Vec::new(), log.end_offset_for_epoch(log.leader_epoch()).0);
    for _ in 0..ELECTIONS_MAX {
        let (before, begin) = log.end_offset_for_epoch(epoch - 1);
        let batches = scan::fetch(brokers, place, begin.max(log.log_start()), 1).await?;
        elections.extend(election(batches, epoch));
        if before <= 0 || before >= epoch {
            break;
        }
        epoch = before;
    }
    Ok(elections)
}

fn election(batches: Bytes, epoch: i32) -> Option<Value> {
    let batch = Batch::iter(batches).next()?.ok()?;
    if !batch.header().is_control() || batch.header().partition_leader_epoch != epoch {
        return None;
    }
    let mut scratch = Scratch::new();
    let mut records = batch.records(&mut scratch).ok()?.map_while(Result::ok);
    let record = records.find(|record| record.key.is_some_and(|key| key.ends_with(&LEADER_CHANGE)))?;
    let change =
        LeaderChangeMessage::decode(&mut Decoder::new(Bytes::copy_from_slice(record.value?)), 0).ok()?;
    let votes: Vec<i32> = change.granting_voters.iter().map(|voter| voter.voter_id).collect();
    Some(
        json!({ "epoch": epoch, "leader": change.leader_id, "votes": votes, "time": record.timestamp, "zxid": record.offset }),
    )
}
