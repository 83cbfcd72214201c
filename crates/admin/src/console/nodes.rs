//! The cluster overview, its nodes, and the election history.
use super::RequestContext;
use super::brokers::{Brokers, PartitionTarget};
use super::paging::NoParameters;
use super::partitions::{Health, State};
use super::problem::{CallResult, Problem};
use super::scan;
use crate::facts;
use client::kafka::Cluster;
use ensemble::{ZNODES_TOPIC, ZnodeTopic};
use futures_util::future::join_all;
use health::{Facts, NodeReport, NodeState};
use kafka::survey::TIMEOUT;
use kafka_wire::messages::control_records::LeaderChangeMessage;
use kafka_wire::{Bytes, Decoder, Message};
use log::{Batch, Scratch};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use tokio::time::timeout;

/// How many elections are shown.
const ELECTIONS_MAX: usize = 12;
/// How many topics with stalled uploads are named for each node.
const STALLED_TOPICS_MAX: usize = 5;
/// How many of its own problems are shown for each node.
const PROBLEMS_MAX: usize = 10;
/// The type of the control record with which a leader begins.
const LEADER_CHANGE: [u8; 2] = 2_i16.to_be_bytes();

/// Rejects a caller that neither front end has admitted.
fn check_internal_client(context: &RequestContext<'_>) -> Result<(), Problem> {
    match context.internal_clients.kafka.is_some() || context.internal_clients.zookeeper.is_some() {
        true => Ok(()),
        false => Err(context.access_denied("ZooKeeper or Kafka", true)),
    }
}

/// Counts, charts and the state of each node.
pub(super) async fn overview(context: &RequestContext<'_>, _: NoParameters) -> CallResult {
    check_internal_client(context)?;
    let sources = &context.state.sources;
    let metadata = metadata(context).await;
    let (nodes, facts) = rows(context, metadata.as_ref()).await;
    let findings = facts.diagnose();
    let (status, now_ms) = (sources.ensemble.status(), sources.world.clock.monotonic_ms());
    let tree = context.internal_clients.zookeeper.as_ref().map(|_| {
        json!({
            "znodes": status.znodes,
            "ephemerals": status.ephemerals,
            "bytes": status.data_bytes,
            "sessions": status.sessions + status.local_sessions,
            "watches": status.watches,
            "zxid": status.last_zxid.0,
            "transactions": status.applied,
            "transaction_history": context.console.timeline.series(now_ms, |it| it.transaction_rate),
        })
    });
    let kafka = metadata.map(|metadata| partitions(context, &metadata, facts.is_current(), now_ms));
    Ok(json!({
        "now": now_ms,
        "uptime": now_ms - context.state.begun_ms,
        "has_quorum": has_quorum(&facts),
        "is_current": facts.is_current(),
        "healthy": health::is_healthy(&findings),
        "findings": findings,
        "nodes": nodes,
        "leader": sources.ensemble.leader(),
        "voters": status.voters,
        "missing": facts::missing(context.state),
        "tree": tree,
        "kafka": kafka,
    }))
}

/// Whether this node is part of a quorum.
fn has_quorum(facts: &Facts) -> bool {
    facts.survey.as_ref().is_some_and(|survey| survey.has_quorum() && !survey.readiness.lacks_leader)
}

async fn metadata(context: &RequestContext<'_>) -> Option<Cluster> {
    timeout(TIMEOUT, context.brokers().ok()?.metadata(None)).await.ok()?.ok()
}

/// The brokers, if the user has DESCRIBE on the cluster.
fn describable<'a>(context: &'a RequestContext<'_>) -> Option<Brokers<'a>> {
    context.brokers().ok().filter(|brokers| brokers.internal_client.may_describe_cluster())
}

fn partitions(context: &RequestContext<'_>, metadata: &Cluster, is_current: bool, now_ms: u64) -> Value {
    let (health, timeline) = (Health::new(context), &context.console.timeline);
    let count = |state| {
        is_current.then(|| metadata.topics.iter().map(|topic| health.count(state, topic)).sum::<usize>())
    };
    let history = describable(context).map(|_| {
        json!({
            "records": timeline.series(now_ms, |it| it.record_rate),
            "lag": timeline.series(now_ms, |it| it.total_lag),
            "under_replicated": timeline.series(now_ms, |it| it.under_replicated),
        })
    });
    let own = || metadata.topics.iter().filter(|topic| !topic.is_internal);
    let broker = context.state.kafka.lock().clone().filter(|_| history.is_some());
    let numbers = broker.map(|node| node.broker.numbers());
    let of_users = |one: &&broker::PartitionMetrics| !controller::view::is_internal_topic(&one.topic);
    let sum = |part: fn(&broker::PartitionMetrics) -> u64| {
        numbers.as_ref().map(|all| all.iter().filter(of_users).map(part).sum::<u64>())
    };
    json!({
        "cluster": metadata.id.as_deref(),
        "brokers": metadata.brokers.len(),
        "topics": own().count(),
        "partitions": own().map(|topic| topic.partitions.len()).sum::<usize>(),
        "all_topics": metadata.topics.len(),
        "all_partitions": metadata.topics.iter().map(|topic| topic.partitions.len()).sum::<usize>(),
        "offline": count(State::Offline),
        "lagging": count(State::UnderReplicated),
        "under_min_isr": count(State::UnderMinIsr),
        "history": history,
        "records_in": sum(|one| one.traffic.messages_in),
        "bytes_in": sum(|one| one.traffic.bytes_in),
        "bytes_out": sum(|one| one.traffic.bytes_out),
    })
}

/// The information about each node, by node ID.
type Rows = BTreeMap<i32, Value>;

fn row(rows: &mut Rows, id: i32) -> &mut Value {
    rows.entry(id).or_insert_with(|| json!({ "id": id }))
}

pub(super) async fn list(context: &RequestContext<'_>, _: NoParameters) -> CallResult {
    check_internal_client(context)?;
    let ensemble = &context.state.sources.ensemble;
    let (rows, facts) = rows(context, metadata(context).await.as_ref()).await;
    let elections = match describable(context) {
        Some(brokers) => timeout(TIMEOUT, past_elections(&ZnodeTopic::new(ensemble), brokers))
            .await
            .ok()
            .and_then(Result::ok),
        None => None,
    };
    Ok(json!({
        "leader": ensemble.leader(),
        "has_quorum": has_quorum(&facts),
        "is_current": facts.is_current(),
        "epoch": ensemble.status().epoch,
        "now": ensemble.world().clock.wall_ms(),
        "rows": rows,
        "elections": elections,
    }))
}

/// One row for each member, running or not, and the facts behind the rows. A source that fails or times out leaves its fields out.
async fn rows(context: &RequestContext<'_>, metadata: Option<&Cluster>) -> (Vec<Value>, Facts) {
    let (sources, mut rows) = (&context.state.sources, Rows::new());
    let (own, brokers) = (sources.ensemble.config().node_id, describable(context));
    let quorum = async { timeout(TIMEOUT, brokers?.local().quorum()).await.ok()?.ok() };
    let (facts, quorum) = tokio::join!(collect(context, metadata), quorum);
    for member in facts.survey.iter().flat_map(|survey| &survey.members) {
        row(&mut rows, member.id)["votes"] = member.is_voter.into();
        row(&mut rows, member.id)["desired_state"] = json!(member.desired_state);
    }
    if let Ok(internal_client) = context.tree() {
        let config =
            internal_client.read(|tree_view| tree_view.node(tree::CONFIG).ok()?.data().map(<[u8]>::to_vec));
        add_members(&mut rows, &String::from_utf8_lossy(&config.unwrap_or_default()));
    }
    if let Some((metadata, view)) = metadata.zip(context.view()) {
        add_brokers(&mut rows, metadata);
        if facts.is_current() {
            add_replica_counts(&mut rows, metadata);
        }
        view.fenced_brokers().for_each(|id| row(&mut rows, id)["fenced"] = true.into());
        for (id, member) in view.member_levels().into_iter().filter(|_| brokers.is_some()) {
            row(&mut rows, id)["version"] = json!(member.version);
        }
    }
    row(&mut rows, own)["version"] = env!("CARGO_PKG_VERSION").into();
    facts.reports.iter().for_each(|(id, report)| add_report(row(&mut rows, *id), report));
    for (id, state) in facts.node_ids().into_iter().filter_map(|id| Some((id, facts.state_of(id)?))) {
        // The released field `state` does not have the value `fenced`.
        row(&mut rows, id)["state"] = json!(if state == NodeState::Fenced { NodeState::Up } else { state });
        row(&mut rows, id)["failure"] = json!((state != NodeState::Up).then_some(state));
    }
    // Voters come first. In reverse order they take precedence over an observer with the same ID.
    for replica in quorum.iter().flat_map(|quorum| quorum.replicas.iter().rev()) {
        let row = row(&mut rows, replica.id);
        row["votes"] = replica.is_voter.into();
        row["behind"] = replica.lag.into();
        row["heard"] = replica.last_fetch_ms.into();
    }
    (rows.into_values().collect(), facts)
}

/// The facts that the user may see.
async fn collect(context: &RequestContext<'_>, metadata: Option<&Cluster>) -> Facts {
    let (sources, health) = (&context.state.sources, Health::new(context));
    let own = sources.ensemble.config().node_id;
    let mut facts = Facts {
        survey: Some(facts::probe(context.state).await),
        metadata: metadata.map(|cluster| cluster.health_facts(|topic| health.min_isr(topic))),
        ..Facts::default()
    };
    // The console does not connect to advertised addresses, so it diagnoses those of all listeners if the user may see them.
    match (describable(context), &mut facts.metadata, &mut facts.survey) {
        (Some(_), Some(metadata), _) => metadata.addresses.clear(),
        (None, _, Some(survey)) => survey.members.iter_mut().for_each(|member| member.advertised.clear()),
        _ => {}
    }
    let timed_out =
        || NodeReport { error: Some(format!("no response within {TIMEOUT:?}")), ..NodeReport::default() };
    if sources.internal_connector.is_none() {
        let disk = sources.world.disk.clone();
        let disks = context.console.disks.clone().run(sources.world.workers, move || facts::disks(&*disk));
        let (disks, problems) = (disks.await.unwrap_or_default(), facts::problems(&sources.world));
        facts.reports.insert(own, NodeReport { disks, problems, ..NodeReport::default() });
    } else if let Some((brokers, metadata)) = describable(context).zip(metadata) {
        let mut requests = Vec::new();
        for id in metadata.brokers.iter().map(|broker| broker.id).filter(|id| !facts.is_unavailable(*id)) {
            requests.push(async move {
                (id, timeout(TIMEOUT, brokers.at(id).node_report()).await.unwrap_or_else(|_| timed_out()))
            });
        }
        facts.reports.extend(join_all(requests).await);
    } else if metadata.is_none() && context.brokers().is_ok() && facts.is_current() {
        facts.reports.insert(own, timed_out());
    }
    facts
}

fn add_report(row: &mut Value, report: &NodeReport) {
    let disks = report.disks.iter().map(|it| {
        json!({ "path": it.path, "size": it.size_bytes, "free": it.free_bytes, "full": it.is_full, "low": it.is_low() })
    });
    let topics = report.stalled_uploads.chunk_by(String::eq).take(STALLED_TOPICS_MAX);
    let topics: Value = topics.map(|same| &*same[0]).collect();
    row["disks"] = disks.collect();
    row["stalled_uploads"] = json!({ "partitions": report.stalled_uploads.len(), "topics": topics });
    row["problems"] = report.problems.iter().take(PROBLEMS_MAX).map(|it| json!(it)).collect();
}

/// Parses server entries such as `server.1=host:2888:3888:participant;0.0.0.0:2181`.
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

fn add_brokers(rows: &mut Rows, metadata: &Cluster) {
    for broker in &metadata.brokers {
        row(rows, broker.id)["broker"] = json!({
            "address": format!("{}:{}", broker.address.host, broker.address.port),
            "rack": broker.rack.as_deref(),
            "controls": broker.id == metadata.controller,
            "leads": null,
            "copies": null,
        });
    }
}

fn add_replica_counts(rows: &mut Rows, metadata: &Cluster) {
    let mut totals: BTreeMap<i32, [usize; 3]> = BTreeMap::new();
    for partition in metadata.topics.iter().flat_map(|topic| &topic.partitions) {
        for &node in &partition.replicas {
            let [replicas, leaders, out_of_sync] = totals.entry(node).or_default();
            *replicas += 1;
            *leaders += usize::from(partition.leader == node);
            *out_of_sync += usize::from(partition.replication(0).is_out_of_sync(node));
        }
    }
    for (id, counts) in totals {
        for (name, count) in ["replicas", "leaders", "out_of_sync"].into_iter().zip(counts) {
            row(rows, id)[name] = count.into();
        }
    }
    // The released fields `leads` and `copies` exclude internal topics.
    let mut counts: BTreeMap<i32, (usize, usize)> = BTreeMap::new();
    for partition in
        metadata.topics.iter().filter(|topic| !topic.is_internal).flat_map(|topic| &topic.partitions)
    {
        counts.entry(partition.leader).or_default().0 += 1;
        partition.replicas.iter().for_each(|node| counts.entry(*node).or_default().1 += 1);
    }
    for broker in &metadata.brokers {
        let (leads, copies) = counts.get(&broker.id).copied().unwrap_or_default();
        let fields = &mut row(rows, broker.id)["broker"];
        fields["leads"] = leads.into();
        fields["copies"] = copies.into();
    }
}

/// Every leader begins its epoch with a record in the znode log. The newest come first, as far back as the log has them.
async fn past_elections(log: &ZnodeTopic, brokers: Brokers<'_>) -> Result<Vec<Value>, Problem> {
    let place = PartitionTarget { topic: ZNODES_TOPIC, partition: 0, node: brokers.own };
    let (mut elections, mut epoch) = (Vec::new(), log.end_offset_for_epoch(log.leader_epoch()).0);
    for _ in 0..ELECTIONS_MAX {
        let (before, begin) = log.end_offset_for_epoch(epoch - 1);
        let batches = scan::fetch(brokers, place, begin.max(log.log_start()), 1).await?;
        let first = log::CheckedBatches::new(batches).next().transpose();
        let first = first
            .map_err(|error| Problem::unavailable(format!("{ZNODES_TOPIC} cannot be read: {error}.")))?;
        elections.extend(first.and_then(|batch| election(&batch, epoch)));
        if before <= 0 || before >= epoch {
            break;
        }
        epoch = before;
    }
    Ok(elections)
}

fn election(batch: &Batch, epoch: i32) -> Option<Value> {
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
