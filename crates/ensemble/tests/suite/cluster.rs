//! Tests of several nodes in one process, connected by in-memory queues. A write accepted by one node reaches all, across leader
//! changes.
use crate::network::{Cluster, eventually};
use crate::seen::Seen;
use bytes::Bytes;
use ensemble::{
    Closed, ConnectError, ConnectParams, Connected, Coordinator, EmbeddedClient, Ensemble, EnsembleConfig,
    Identities, Mode, OpResult, Outcome, Reachability, Refusal, Session, Subscriber, WatchEvent, WatchKind,
    Write, ZnodeTopic,
};
use kafka_wire::messages::EnvelopeRequest;
use kafka_wire::messages::forwarded::{ForwardedResults, ForwardedWrite, ForwardedWrites};
use kafka_wire::{ErrorCode, Response};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::oneshot;
use tree::{AclList, Create, CreateMode, Op, Request, SessionId, TreeError, Zxid};

async fn try_connect(
    node: &Ensemble,
    session: SessionId,
    password: [u8; 16],
    last_zxid_seen: Zxid,
) -> Result<(Connected, Arc<Seen>), ConnectError> {
    let seen = Arc::new(Seen::default());
    let params = ConnectParams { session, password: password.to_vec(), timeout_ms: 60_000, last_zxid_seen };
    node.connect(params, seen.clone()).await.map(|connected| (connected, seen))
}

/// Opens a session, retrying like a client while there is no leader.
pub(crate) async fn connect(node: &Ensemble) -> (Connected, Arc<Seen>) {
    for _ in 0..600 {
        match try_connect(node, SessionId(0), [0; 16], Zxid(0)).await {
            Err(ConnectError::NotServing) => tokio::time::sleep(std::time::Duration::from_millis(50)).await,
            opened => return opened.expect("a session opens"),
        }
    }
    panic!("it never serves");
}

fn create(path: &str, data: &str, mode: CreateMode) -> Request {
    let data = Some(Bytes::from(data.to_owned()));
    let path = path.into();
    Request::Op(Op::Create(Create { path, data, acl: AclList::open(), mode, ttl_ms: None }))
}

fn set(path: &str, data: &str) -> Request {
    Request::Op(Op::SetData { path: path.into(), data: Some(Bytes::from(data.to_owned())), version: -1 })
}

fn submit(session: &Session, request: Request) -> oneshot::Receiver<Outcome> {
    let (send, receiver) = oneshot::channel();
    let done = Box::new(move |outcome, _: &ensemble::ReadView<'_>| {
        let _ = send.send(outcome);
    });
    session.submit(&[], request, done);
    receiver
}

async fn write(session: &Session, request: Request) -> Result<(Zxid, Vec<OpResult>), Refusal> {
    let outcome = submit(session, request).await.expect("every request completes");
    outcome.result.map(|results| (outcome.zxid, results))
}

pub(crate) async fn sync(session: &Session) {
    let (send, synced) = oneshot::channel();
    session.sync(Box::new(move |outcome, _| {
        let _ = send.send(outcome);
    }));
    synced.await.expect("it completes").result.expect("there is a leader");
}

pub(crate) fn data(node: &Ensemble, path: &str) -> Option<String> {
    node.read(|view| {
        let data = view.tree().get(path)?.data()?.to_vec();
        Some(String::from_utf8(data).expect("the test wrote text"))
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_accepts_and_serves_writes() {
    let cluster = Cluster::start(3).await;
    assert_all_serve_writes(&cluster).await;
    cluster.stop().await;
}

/// The optimizations that avoid thread wakeups must not be needed for correctness.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_accepts_writes_without_shortcuts() {
    let mut cluster = Cluster::start_with(3, |config| config.shortcuts = false).await;
    assert_all_serve_writes(&cluster).await;
    let leader = cluster.leader();
    cluster.kill(leader).await;
    let (connected, _) = connect(cluster.nodes().next().unwrap()).await;
    write(&connected.session, create("/after", "", CreateMode::Persistent)).await.unwrap();
    cluster.stop().await;
}

async fn assert_all_serve_writes(cluster: &Cluster) {
    let modes: Vec<Mode> = cluster.nodes().map(|node| node.status().mode).collect();
    assert_eq!(modes.iter().filter(|mode| **mode == Mode::Leader).count(), 1);
    assert_eq!(modes.iter().filter(|mode| **mode == Mode::Follower).count(), 2);
    for (index, node) in cluster.nodes().enumerate() {
        let (connected, _) = connect(node).await;
        let path = format!("/n{index}");
        let (zxid, results) =
            write(&connected.session, create(&path, "x", CreateMode::Persistent)).await.unwrap();
        let OpResult::Created(created, stat) = &results[0] else { panic!("{results:?}") };
        assert_eq!((&**created, stat.czxid), (path.as_str(), zxid));
        assert_eq!(
            data(node, &path).as_deref(),
            Some("x"),
            "an answered write is visible where it was asked"
        );
        let refused =
            write(&connected.session, create(&path, "y", CreateMode::Persistent)).await.unwrap_err();
        assert!(matches!(refused, Refusal::Tree(refused) if refused.error == TreeError::NodeExists));
    }
    for node in cluster.nodes() {
        let (connected, _) = connect(node).await;
        sync(&connected.session).await;
        for index in 0..3 {
            assert_eq!(data(node, &format!("/n{index}")).as_deref(), Some("x"));
        }
    }
    let (connected, _) = connect(&cluster.follower()).await;
    let large = "x".repeat(900_000);
    write(&connected.session, set("/n0", &large)).await.unwrap();
    for node in cluster.nodes() {
        eventually(|| data(node, "/n0").as_deref() == Some(&*large)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_records_replication_metrics() {
    let cluster = Cluster::start(3).await;
    let (leader, follower) = (cluster.leader_node(), cluster.follower());
    let (measures, of_follower) = (leader.measures(), follower.measures());
    eventually(|| measures.caught_up_by_log.count() >= 2).await;
    assert!(of_follower.searches.count() > 0 && of_follower.election_ms.tally().count() > 0);
    let (connected, _) = connect(&follower).await;
    write(&connected.session, create("/a", "x", CreateMode::Persistent)).await.unwrap();
    assert!(of_follower.flush_ms.tally().count() > 0);
    // The leader may update its metrics after its followers have applied the write.
    eventually(|| measures.commits.count() >= 2 && measures.flush_ms.tally().count() > 0).await;
    assert_eq!((of_follower.commits.count(), of_follower.proposal_bytes.last_min_max()), (0, (-1, -1, -1)));
    let (last, min, max) = measures.proposal_bytes.last_min_max();
    assert!(0 < min && min <= last && last <= max, "{min} {last} {max}");
    for latency in [
        &measures.quorum_ack_ms,
        &of_follower.proposal_ms,
        &of_follower.ack_creation_ms,
        &of_follower.commit_propagation_ms,
    ] {
        eventually(|| latency.tally().count() > 0).await;
    }
    eventually(|| {
        let mut followers = 0;
        measures.for_each_ack_latency(|_, tally| followers += tally.count().min(1));
        followers == 2
    })
    .await;
    assert_eq!(of_follower.startup_transactions.count(), 1);
    assert!(of_follower.sync_ms.count() > 0 && of_follower.commits_received() >= 2);
    assert!(of_follower.proposals_received.count() >= 2);
    eventually(|| of_follower.flushed_transactions.sum() >= of_follower.proposals_received.count()).await;
    assert_eq!(measures.revalidations.count(), 0);
    try_connect(&follower, connected.session.id(), connected.password, Zxid(0)).await.expect("it is open");
    assert_eq!((measures.revalidations.count(), leader.pending_syncs()), (1, 0));
    measures.reset();
    assert_eq!((measures.commits.count(), measures.proposal_bytes.last_min_max()), (0, (-1, -1, -1)));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_find_each_other_by_configuration_after_all_addresses_change() {
    let mut cluster = Cluster::start(3).await;
    for index in 0..3 {
        cluster.kill(index).await;
    }
    cluster.restart_elsewhere().await;
    let (connected, _) = connect(&cluster.follower()).await;
    write(&connected.session, create("/after", "x", CreateMode::Persistent)).await.unwrap();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_followers_clients_may_use_names_that_are_longer_than_kafkas_strings() {
    let cluster = Cluster::start(3).await;
    let (connected, _) = connect(&cluster.follower()).await;
    let path = format!("/{}", "x".repeat(40_000));
    write(&connected.session, create(&path, "x", CreateMode::Persistent)).await.unwrap();
    for node in cluster.nodes() {
        eventually(|| data(node, &path).as_deref() == Some("x")).await;
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forwarded_requests_after_a_gap_wait_for_the_missing_ones() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader_node();
    let (node_id, incarnation, leader_epoch) = (77, 5, leader.status().epoch);
    let forward = async |first_seq, after_seq| {
        let sync = ForwardedWrite { kind: 4, ..Default::default() };
        let requests = ForwardedWrites {
            supported_level: ensemble::ClusterLevel::CURRENT.0,
            node_id,
            incarnation,
            leader_epoch,
            first_seq,
            after_seq,
            requests: vec![sync],
            ..Default::default()
        };
        let request_data = kafka_wire::encode_prefixed(&requests, 0).unwrap();
        let envelope = EnvelopeRequest { request_data, ..Default::default() };
        let Response::Envelope(response) = leader.serve_peer(envelope.into(), 0).await else { panic!() };
        let decisions = response.response_data.ok_or(response.error_code)?;
        let (_, decisions) = kafka_wire::decode_prefixed::<ForwardedResults>(decisions).unwrap();
        Ok(decisions.decisions[0].kind)
    };
    const REPLY: i8 = 1;
    assert_eq!(forward(2, 1).await, Err(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER));
    assert_eq!(forward(1, 0).await, Ok(REPLY), "it doesn't count as seen");
    assert_eq!(forward(2, 1).await, Ok(REPLY));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_completes_a_pipeline_in_order_with_each_response_right_after_its_write() {
    let cluster = Cluster::start(3).await;
    let follower = cluster.follower();
    let (connected, seen) = connect(&follower).await;
    write(&connected.session, create("/p", "0", CreateMode::Persistent)).await.unwrap();
    follower.read(|view| view.watch(connected.session.watcher(), "/p", WatchKind::Recursive));
    let (send, mut responses) = tokio::sync::mpsc::unbounded_channel();
    for n in 1..=500 {
        let send = send.clone();
        let request = if n % 5 == 0 {
            create("/p", "refused", CreateMode::Persistent)
        } else {
            set("/p", &n.to_string())
        };
        let done = Box::new(move |outcome: Outcome, view: &ensemble::ReadView<'_>| {
            let shown = view.tree().get("/p").and_then(|node| node.data().map(<[u8]>::to_vec));
            let _ = send.send((n, outcome.result.is_ok(), String::from_utf8(shown.unwrap()).unwrap()));
        });
        connected.session.submit(&[], request, done);
    }
    for n in 1..=500 {
        let (response, ok, shown) = responses.recv().await.unwrap();
        assert_eq!((response, ok), (n, n % 5 != 0));
        let last_set = if n % 5 == 0 { n - 1 } else { n };
        assert_eq!(shown, last_set.to_string(), "the response immediately follows the transaction");
    }
    assert_eq!(seen.events.lock().unwrap().len(), 400);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_crash_loses_no_acknowledged_write() {
    let mut cluster = Cluster::start(3).await;
    let follower = cluster.follower();
    let (connected, seen) = connect(&follower).await;
    write(&connected.session, create("/a", "", CreateMode::Persistent)).await.unwrap();
    write(&connected.session, create("/a/eph", "", CreateMode::Ephemeral)).await.unwrap();
    let session = Arc::new(connected.session);
    let writer = tokio::spawn({
        let session = session.clone();
        async move {
            let mut acknowledged = Vec::new();
            for n in 0..2_000 {
                let path = format!("/a/{n}");
                // The ZooKeeper front end does this for each request.
                session.touch();
                match write(&session, create(&path, "", CreateMode::Persistent)).await {
                    Ok(_) => acknowledged.push(path),
                    Err(Refusal::Tree(refused)) => assert_eq!(refused.error, TreeError::NodeExists),
                    Err(_) => {}
                }
            }
            acknowledged
        }
    });
    let leader = cluster.leader();
    tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    cluster.kill(leader).await;
    let acknowledged = writer.await.unwrap();
    assert!(
        acknowledged.len() > 1_900,
        "{} of 2,000: the writes waited for the next leader",
        acknowledged.len()
    );
    assert!(seen.closed.lock().unwrap().is_empty(), "the client was not let go");
    for node in cluster.nodes() {
        let (connected, _) = connect(node).await;
        sync(&connected.session).await;
        let missing: Vec<&String> = acknowledged.iter().filter(|path| data(node, path).is_none()).collect();
        assert!(missing.is_empty(), "{missing:?}");
        assert!(node.read(|view| view.tree().get("/a/eph").is_some()), "its session lives on");
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn zk_3_19_a_session_moves_between_nodes() {
    let cluster = Cluster::start(3).await;
    let nodes: Vec<Ensemble> = cluster.nodes().cloned().collect();
    let (first, seen) = connect(&nodes[0]).await;
    let id = first.session.id();
    write(&first.session, create("/e", "", CreateMode::Ephemeral)).await.unwrap();
    let mut before = first;
    let mut before_seen = seen;
    for node in [1, 2, 0, 2, 1] {
        let zxid = nodes[node].status().last_zxid;
        let (moved, moved_seen) = try_connect(&nodes[node], id, before.password, zxid).await.unwrap();
        let refused = write(&before.session, set("/e", "stale")).await.unwrap_err();
        assert_eq!(refused, Refusal::SessionMoved, "the connection before must not write any more");
        write(&moved.session, set("/e", "x")).await.unwrap();
        drop(before);
        before = moved;
        before_seen = moved_seen;
    }
    assert!(before_seen.closed.lock().unwrap().is_empty());
    let wrong = try_connect(&nodes[0], id, [7; 16], Zxid(0)).await.err();
    assert_eq!(wrong, Some(ConnectError::Expired), "a wrong password");
    write(&before.session, set("/e", "still here")).await.unwrap();
    // The same holds if it has seen a later zxid, as a client of another ensemble may have.
    let stranger =
        try_connect(&cluster.follower(), SessionId(0x0300_0000_0012_3456), [0; 16], Zxid(1 << 40)).await;
    assert_eq!(stranger.err(), Some(ConnectError::Expired));
    let unknown = try_connect(&nodes[0], SessionId(0x0300_0000_0012_3456), [0; 16], Zxid(0)).await.err();
    assert_eq!(unknown, Some(ConnectError::Expired));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn zk_3_36_a_local_session_stays_on_its_node_until_it_is_upgraded() {
    let cluster = Cluster::start_with(3, |config| {
        config.local_sessions = true;
        config.upgrades_local_sessions = true;
    })
    .await;
    for (home, other) in
        [(cluster.follower(), cluster.leader_node()), (cluster.leader_node(), cluster.follower())]
    {
        let (connected, seen) = connect(&home).await;
        let (id, password) = (connected.session.id(), connected.password);
        let path = |name: &str| format!("/{name}{id}");
        write(&connected.session, create(&path("p"), "", CreateMode::Persistent)).await.unwrap();
        assert!(home.read(|view| view.tree().session(id).is_none()), "the log doesn't know it");
        assert_eq!(try_connect(&other, id, password, Zxid(0)).await.err(), Some(ConnectError::Expired));
        write(&connected.session, set(&path("p"), "still its node's")).await.unwrap();
        write(&connected.session, create(&path("e"), "", CreateMode::Ephemeral)).await.unwrap();
        assert_eq!((home.status().local_sessions, home.status().sessions > 0), (0, true));
        let (moved, _) = try_connect(&other, id, password, Zxid(0)).await.expect("all know it now");
        let refused = write(&connected.session, set(&path("e"), "")).await;
        assert_eq!(refused.unwrap_err(), Refusal::SessionMoved);
        write(&moved.session, set(&path("e"), "from elsewhere")).await.unwrap();
        let (send, closed) = oneshot::channel();
        moved.session.close(Box::new(move |outcome, _| drop(send.send(outcome))));
        assert!(closed.await.unwrap().result.is_ok());
        eventually(|| home.read(|view| view.tree().get(&path("e")).is_none())).await;
        drop(seen);
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_expire_by_the_leaders_clock_and_are_kept_alive_through_any_node() {
    let cluster = Cluster::start_with(3, |config| {
        config.tick_ms = 100;
        // The quorum and lease timeouts are derived from it.
        config.session_timeout_min_ms = 3_000;
        config.session_timeout_max_ms = 60_000;
    })
    .await;
    let follower = cluster.follower();
    let params = |timeout_ms| ConnectParams {
        session: SessionId(0),
        password: vec![0; 16],
        timeout_ms,
        last_zxid_seen: Zxid(0),
    };
    let silent = follower.connect(params(3_000), Arc::new(Seen::default())).await.unwrap();
    let alive = follower.connect(params(3_000), Arc::new(Seen::default())).await.unwrap();
    write(&silent.session, create("/silent", "", CreateMode::Ephemeral)).await.unwrap();
    write(&alive.session, create("/alive", "", CreateMode::Ephemeral)).await.unwrap();
    let leader = cluster.leader_node();
    for _ in 0..80 {
        alive.session.touch();
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    eventually(|| leader.read(|view| view.tree().get("/silent").is_none())).await;
    assert!(leader.read(|view| view.tree().get("/alive").is_some()));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_was_offline_catches_up_by_log_or_by_snapshot() {
    let mut cluster = Cluster::start_with(3, |config| {
        config.snapshot_every = 500;
        config.snapshots_kept = 1;
        config.segment_bytes = 32 << 10;
        config.far_behind = 50;
    })
    .await;
    let follower = cluster.follower_index();
    cluster.kill(follower).await;
    let leader = cluster.leader_node();
    let (connected, _) = connect(&leader).await;
    for n in 0..3_000 {
        let request = create(&format!("/n{n}"), "some data to fill the log with", CreateMode::Persistent);
        let response = submit(&connected.session, request);
        if n % 100 == 99 {
            response.await.unwrap().result.unwrap();
        }
    }
    eventually(|| leader.read(|view| view.tree().get("/n2999").is_some())).await;
    cluster.restart(follower).await;
    let node = cluster.node(follower).clone();
    eventually(|| node.read(|view| view.tree().get("/n2999").is_some())).await;
    let digest = |node: &Ensemble| node.read(|view| (view.tree().node_count(), view.tree().data_size()));
    eventually(|| digest(&node) == digest(&leader)).await;
    let (connected, _) = connect(&node).await;
    write(&connected.session, set("/n7", "from the one that came back")).await.unwrap();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_an_emptied_disk_comes_back_as_another_replica() {
    let mut cluster = Cluster::start(3).await;
    let (connected, _) = connect(&cluster.leader_node()).await;
    write(&connected.session, create("/kept", "x", CreateMode::Persistent)).await.unwrap();
    let follower = cluster.follower_index();
    cluster.kill(follower).await;
    cluster.wipe(follower);
    cluster.restart(follower).await;
    let node = cluster.node(follower).clone();
    eventually(|| data(&node, "/kept").is_some()).await;
    eventually(|| node.status().mode == Mode::Follower).await;
    // It counts towards the majority again, so the other follower may stop.
    let other = (0..3).find(|index| *index != follower && *index != cluster.leader()).unwrap();
    cluster.kill(other).await;
    let (connected, _) = connect(&cluster.leader_node()).await;
    write(&connected.session, create("/more", "", CreateMode::Persistent)).await.unwrap();
    cluster.stop().await;
}

/// Every record of `__znodes` from `from` on as this node serves it: offset, key, and whether it is a deletion.
fn feed(node: &Ensemble, from: i64) -> Vec<(i64, String, bool)> {
    let topic = ZnodeTopic::new(node);
    let mut scratch = log::Scratch::new();
    let mut records = Vec::new();
    let mut next = from;
    while next < topic.high_watermark() {
        let chunks = topic.read(next, 1 << 20, true).unwrap().chunks;
        for batch in log::Batch::iter(Bytes::from(chunks.concat())).map(Result::unwrap) {
            next = batch.header().next_offset();
            if batch.header().is_control() {
                continue;
            }
            for record in batch.records(&mut scratch).unwrap().map(Result::unwrap) {
                let key = String::from_utf8(record.key.unwrap().to_vec()).unwrap();
                records.push((record.offset, key, record.value.is_none()));
            }
        }
    }
    records.retain(|(offset, ..)| *offset >= from);
    records
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_installs_a_snapshot_serves_the_same_part_of_the_change_feed() {
    let mut cluster = Cluster::start_with(3, |config| {
        config.snapshot_every = 500;
        config.segment_bytes = 16 << 10;
    })
    .await;
    let leader = cluster.leader_node();
    let (connected, _) = connect(&leader).await;
    let session = &connected.session;
    for n in 0..2_000 {
        let path = format!("/n{n}");
        drop(submit(session, create(&path, "some data to fill the log with", CreateMode::Persistent)));
        let deleted = submit(session, Request::Op(Op::Delete { path: path.into(), version: -1 }));
        if n % 100 == 99 {
            deleted.await.unwrap().result.unwrap();
        }
    }
    let topic = ZnodeTopic::new(&leader);
    let from = topic.high_watermark();
    // A node that installed this newest snapshot would lack the records after `from`.
    for n in 0.. {
        let path = format!("/more{n}");
        drop(submit(session, create(&path, "some data to fill the log with", CreateMode::Persistent)));
        write(session, Request::Op(Op::Delete { path: path.into(), version: -1 })).await.unwrap();
        if cluster.newest_snapshot(cluster.leader()) > from {
            break;
        }
    }
    let end = topic.high_watermark();
    let follower = cluster.follower_index();
    cluster.kill(follower).await;
    cluster.wipe(follower);
    cluster.restart(follower).await;
    let node = cluster.node(follower).clone();
    eventually(|| ZnodeTopic::new(&node).high_watermark() >= end).await;
    let (theirs, ours) = (feed(&node, from), feed(&leader, from));
    assert!(ours.iter().any(|(_, _, deleted)| *deleted), "a snapshot contains no deletions");
    assert_eq!(theirs[..], ours[..theirs.len()]);
    assert!(theirs.last().unwrap().0 >= end - 1);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_resyncs_soon_after_the_first_snapshot_serves_the_records_before_it() {
    let mut cluster = Cluster::start_with(3, |config| config.snapshot_every = 500).await;
    let leader = cluster.leader_node();
    let (connected, _) = connect(&leader).await;
    for n in 0..500 {
        let path = format!("/n{n}");
        write(&connected.session, create(&path, "", CreateMode::Persistent)).await.unwrap();
        write(&connected.session, Request::Op(Op::Delete { path: path.into(), version: -1 })).await.unwrap();
        if cluster.newest_snapshot(cluster.leader()) > 0 {
            break;
        }
    }
    let end = ZnodeTopic::new(&leader).high_watermark();
    assert!(end < 1_000, "there is one snapshot, and less of the log behind it than between two");
    let follower = cluster.follower_index();
    cluster.kill(follower).await;
    cluster.wipe(follower);
    cluster.restart(follower).await;
    let node = cluster.node(follower).clone();
    eventually(|| ZnodeTopic::new(&node).high_watermark() >= end).await;
    let (theirs, ours) = (feed(&node, 100), feed(&leader, 100));
    assert_eq!(theirs[..], ours[..theirs.len()]);
    assert!(theirs.last().unwrap().0 >= end - 1);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_that_arrives_corrupt_is_fetched_again() {
    let mut cluster = Cluster::start_with(3, |config| {
        config.snapshot_every = 100;
        config.snapshots_kept = 100;
    })
    .await;
    let leader = cluster.leader_node();
    let (connected, _) = connect(&leader).await;
    // An empty node gets a snapshot only if `snapshot_every` offsets follow it.
    let mut first = 0;
    for n in 0.. {
        write(&connected.session, create(&format!("/n{n}"), "x", CreateMode::Persistent)).await.unwrap();
        let newest = cluster.newest_snapshot(cluster.leader());
        if first == 0 {
            first = newest;
        } else if newest >= first + 100 {
            break;
        }
    }
    let follower = cluster.follower_index();
    cluster.kill(follower).await;
    cluster.wipe(follower);
    cluster.corrupt_next_snapshot();
    cluster.restart(follower).await;
    let digest = |node: &Ensemble| node.read(|view| view.tree().digest());
    eventually(|| digest(cluster.node(follower)) == digest(&leader)).await;
    // The snapshot fits into one piece.
    assert!(cluster.snapshot_pieces() >= 2, "it was not fetched again");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopping_leader_hands_over() {
    let mut cluster = Cluster::start(3).await;
    let follower = cluster.follower();
    let (connected, seen) = connect(&follower).await;
    let leader = cluster.leader();
    cluster.stop_node(leader).await;
    write(&connected.session, create("/after", "", CreateMode::Persistent)).await.unwrap();
    assert!(seen.closed.lock().unwrap().is_empty());
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partitioned_node_disconnects_its_clients_in_time() {
    let cluster = Cluster::start_with(3, |config| {
        config.tick_ms = 100;
        config.session_timeout_min_ms = 1_000;
    })
    .await;
    let follower = cluster.follower_index();
    let (_connected, seen) = connect(cluster.node(follower)).await;
    cluster.cut_off(follower);
    eventually(|| seen.closed.lock().unwrap().contains(&Closed::NodeStopping)).await;
    assert_eq!(
        try_connect(cluster.node(follower), SessionId(0), [0; 16], Zxid(0)).await.err(),
        Some(ConnectError::NotServing)
    );
    cluster.heal(follower);
    let node = cluster.node(follower).clone();
    tokio::time::timeout(std::time::Duration::from_secs(20), node.serving()).await.unwrap().unwrap();
    let (connected, _) = connect(&node).await;
    write(&connected.session, create("/healed", "", CreateMode::Persistent)).await.unwrap();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_starts_without_a_quorum_serves_only_committed_data() {
    // With shortcuts, a leader that is cut off between two fetches may never append the write.
    let mut cluster = Cluster::start_with(3, |config| config.shortcuts = false).await;
    let leader = cluster.leader();
    let (client, _) = connect(cluster.node(leader)).await;
    write(&client.session, create("/kept", "by a majority", CreateMode::Persistent)).await.unwrap();
    cluster.cut_off(leader);
    drop(submit(&client.session, create("/unsure", "on one disk", CreateMode::Persistent)));
    eventually(|| cluster.has_in_its_log(leader, "/unsure")).await;
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    for other in others {
        cluster.kill(other).await;
    }
    cluster.stop_node(leader).await;
    cluster.heal(leader);
    cluster.launch(leader);
    let node = cluster.node(leader).clone();
    assert!(
        data(&node, "/kept").is_none() && node.cut_off_for_ms().is_none(),
        "it has had no contact with a quorum"
    );
    assert!(node.recall().await);
    assert_eq!(data(&node, "/kept").as_deref(), Some("by a majority"));
    assert_eq!(data(&node, "/unsure"), None, "the others may continue without it");
    for other in others {
        cluster.restart(other).await;
    }
    let (client, _) = connect(&node).await;
    write(&client.session, set("/kept", "and goes on")).await.unwrap();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_node_has_nothing_to_serve() {
    let mut cluster = Cluster::start(2).await;
    cluster.kill(0).await;
    cluster.kill(1).await;
    cluster.wipe(0);
    cluster.launch(0);
    assert!(!cluster.node(0).recall().await);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn zk_3_36_a_local_session_needs_no_quorum_to_read() {
    let mut cluster = Cluster::start_with(3, |config| config.local_sessions = true).await;
    let (home, others) = (cluster.node(0).clone(), [1, 2]);
    let (before, _) = connect(&home).await;
    for other in others {
        cluster.kill(other).await;
    }
    let visit = |session, password: [u8; 16]| {
        let (password, last_zxid_seen) = (password.to_vec(), Zxid(0));
        let params = ConnectParams { session, password, timeout_ms: 60_000, last_zxid_seen };
        home.visit(params, Arc::new(Seen::default()))
    };
    let again = visit(before.session.id(), before.password).expect("it is known here");
    let new = visit(SessionId(0), [0; 16]).expect("it needs no other node");
    assert_eq!(visit(before.session.id(), [1; 16]).err(), Some(ConnectError::Expired), "a wrong password");
    for other in others {
        cluster.restart(other).await;
    }
    tokio::time::timeout(std::time::Duration::from_secs(20), home.serving()).await.unwrap().unwrap();
    for visitor in [again, new] {
        let id = visitor.session.id();
        let (session, _) = try_connect(&home, id, visitor.password, Zxid(0)).await.expect("it lives on");
        write(&session.session, create(&format!("/{id}"), "", CreateMode::Persistent)).await.unwrap();
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_disk_lost_flushed_entries_fetches_them_again() {
    let mut cluster = Cluster::start(3).await;
    let follower = cluster.follower_index();
    let (connected, _) = connect(&cluster.leader_node()).await;
    for n in 0..100 {
        write(&connected.session, create(&format!("/n{n}"), "x", CreateMode::Persistent)).await.unwrap();
    }
    let node = cluster.node(follower).clone();
    eventually(|| node.read(|view| view.tree().get("/n99").is_some())).await;
    cluster.flip_a_bit_of_the_log(follower).await;
    cluster.restart(follower).await;
    let node = cluster.node(follower).clone();
    eventually(|| node.read(|view| view.tree().get("/n99").is_some())).await;
    eventually(|| !cluster.is_marked_as_damaged(follower)).await;
    assert!(cluster.has_set_aside(follower), "nothing that was flushed is destroyed");
    cluster.stop().await;
}

/// A node whose log starts after a corrupt range still has older snapshots, which are not contiguous with its log.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_log_starts_after_corruption_can_bring_others_up_to_date() {
    let mut cluster = Cluster::start_with(3, |config| config.snapshot_every = 100).await;
    let damaged = cluster.follower_index();
    let (connected, _) = connect(&cluster.leader_node()).await;
    write(&connected.session, create("/n", "", CreateMode::Persistent)).await.unwrap();
    for n in 0..450 {
        write(&connected.session, set("/n", &n.to_string())).await.unwrap();
    }
    let is_complete = |node: &Ensemble| data(node, "/n").is_some_and(|data| data == "449");
    let node = cluster.node(damaged).clone();
    eventually(|| is_complete(&node)).await;
    eventually(|| cluster.newest_snapshot(damaged) > 400).await;
    cluster.flip_a_bit_of_the_log(damaged).await;
    cluster.restart(damaged).await;
    let node = cluster.node(damaged).clone();
    eventually(|| is_complete(&node)).await;
    eventually(|| !cluster.is_marked_as_damaged(damaged)).await;
    while cluster.leader() != damaged {
        let leader = cluster.leader();
        cluster.stop_node(leader).await;
        cluster.restart(leader).await;
        eventually(|| {
            cluster.nodes().all(|node| matches!(node.status().mode, Mode::Leader | Mode::Follower))
        })
        .await;
    }
    let emptied = cluster.follower_index();
    cluster.kill(emptied).await;
    cluster.wipe(emptied);
    cluster.restart(emptied).await;
    let node = cluster.node(emptied).clone();
    eventually(|| is_complete(&node)).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_process_loses_its_internal_sessions_at_once_and_its_clients_keep_theirs() {
    let mut cluster = Cluster::start_with(3, |config| config.session_timeout_max_ms = 600_000).await;
    for victim in [cluster.follower_index(), cluster.leader()] {
        let other = (0..3).find(|index| *index != victim).unwrap();
        let (connected, _) = connect(cluster.node(victim)).await;
        write(&connected.session, create("/client", "", CreateMode::Ephemeral)).await.unwrap();
        let own = EmbeddedClient::connect(cluster.node(victim), 600_000).await.unwrap();
        let mode = CreateMode::Ephemeral;
        own.multi(vec![Write::Create { path: "/broker".to_owned(), data: None, mode, acl: None }])
            .await
            .unwrap();
        let node = cluster.node(other).clone();
        eventually(|| node.read(|view| view.tree().get("/broker").is_some())).await;
        cluster.kill(victim).await;
        eventually(|| node.read(|view| view.tree().get("/broker").is_none())).await;
        assert!(node.read(|view| view.tree().get("/client").is_some()));
        let id = connected.session.id();
        let (moved, _) = try_connect(&node, id, connected.password, Zxid(0)).await.unwrap();
        write(&moved.session, Request::CloseSession { id }).await.unwrap();
        cluster.restart(victim).await;
    }
    cluster.stop().await;
}

/// Node IDs that collide if only their lowest or highest byte is used.
const NUMBERS: [i32; 3] = [1, 257, 0x0100_0001];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_of_nodes_with_large_ids_are_distinct() {
    let renumber = |config: &mut EnsembleConfig| {
        let number = |id: i32| NUMBERS[usize::try_from(id).unwrap() - 1];
        config.node_id = number(config.node_id);
        config.cluster.voters.iter_mut().for_each(|voter| voter.id = number(voter.id));
        config.session_timeout_max_ms = 600_000;
    };
    let mut cluster = Cluster::start_with(3, renumber).await;
    let (mut own, mut ids) = (Vec::new(), BTreeSet::new());
    for (node, number) in cluster.nodes().zip(NUMBERS) {
        let (connected, _) = connect(node).await;
        assert!(connected.session.id().0 > 0 && ids.insert(connected.session.id()));
        let client = EmbeddedClient::connect(node, 600_000).await.unwrap();
        assert!(client.session().0 > 0 && ids.insert(client.session()));
        let (path, mode) = (format!("/broker{number}"), CreateMode::Ephemeral);
        client.multi(vec![Write::Create { path, data: None, mode, acl: None }]).await.unwrap();
        own.push(client);
    }
    let victim = cluster.follower_index();
    cluster.kill(victim).await;
    let survivor = cluster.leader_node();
    let brokers = || {
        let is_there =
            |number: &i32| survivor.read(|view| view.tree().get(&format!("/broker{number}")).is_some());
        NUMBERS.iter().copied().filter(is_there).collect::<Vec<i32>>()
    };
    let living: Vec<i32> = NUMBERS.iter().copied().filter(|number| *number != NUMBERS[victim]).collect();
    eventually(|| brokers() == living).await;
    cluster.restart(victim).await;
    let again = EmbeddedClient::connect(cluster.node(victim), 600_000).await.unwrap();
    assert!(again.get(&format!("/broker{}", living[0])).await.unwrap().is_some(), "it ends only its own");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_only_the_leader_cannot_reach_keeps_its_internal_sessions() {
    let cluster = Cluster::start_with(3, |config| config.session_timeout_max_ms = 600_000).await;
    let follower = cluster.follower_index();
    let first = EmbeddedClient::connect(cluster.node(follower), 600_000).await.unwrap();
    cluster.refuse(cluster.leader(), follower);
    first.closed().await;
    let second = EmbeddedClient::connect(cluster.node(follower), 600_000).await.unwrap();
    let ended = tokio::time::timeout(std::time::Duration::from_secs(2), second.closed()).await;
    assert!(ended.is_err(), "it lives, and is taken for gone again and again");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_process_that_dies_again_after_a_restart_loses_its_internal_sessions_at_once() {
    let mut cluster = Cluster::start_with(3, |config| config.session_timeout_max_ms = 600_000).await;
    let (victim, node) = (cluster.follower_index(), cluster.leader_node());
    for _ in 0..4 {
        let own = EmbeddedClient::connect(cluster.node(victim), 600_000).await.unwrap();
        let mode = CreateMode::Ephemeral;
        let write = Write::Create { path: "/broker".to_owned(), data: None, mode, acl: None };
        own.multi(vec![write]).await.unwrap();
        eventually(|| node.read(|view| view.tree().get("/broker").is_some())).await;
        cluster.kill(victim).await;
        eventually(|| node.read(|view| view.tree().get("/broker").is_none())).await;
        cluster.restart(victim).await;
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unresponsive_leader_only_delays_the_clients_of_other_nodes() {
    let cluster = Cluster::start_with(3, |config| {
        config.cluster.request_timeout_ms = 6_000;
        config.session_timeout_min_ms = 20_000;
    })
    .await;
    let silent = cluster.leader();
    let mut clients = Vec::new();
    for index in (0..3).filter(|index| *index != silent) {
        clients.push(connect(cluster.node(index)).await);
    }
    for (connected, _) in &clients {
        sync(&connected.session).await;
    }
    cluster.cut_off(silent);
    let responses: Vec<_> = clients
        .iter()
        .enumerate()
        .map(|(n, (it, _))| submit(&it.session, create(&format!("/n{n}"), "", CreateMode::Persistent)))
        .collect();
    for response in responses {
        response.await.unwrap().result.expect("it waited for the next leader");
    }
    assert!(clients.iter().all(|(_, seen)| seen.closed.lock().unwrap().is_empty()));
    cluster.heal(silent);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_consumer_may_be_a_moment_ahead_of_a_nodes_tree() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader();
    let (connected, _) = connect(cluster.node(leader)).await;
    write(&connected.session, create("/seen", "", CreateMode::Persistent)).await.unwrap();
    let topic = ZnodeTopic::new(cluster.node(leader));
    cluster.cut_off(leader);
    let end = topic.high_watermark();
    // The write is appended but not committed.
    let _waiting = submit(&connected.session, create("/next", "", CreateMode::Persistent));
    eventually(|| topic.read(end + 1, 1 << 20, true).is_ok_and(|read| read.chunks.is_empty())).await;
    assert!(topic.read(end + 100, 1 << 20, true).is_err());
    cluster.heal(leader);
    cluster.stop().await;
}

/// A client that is disconnected at its first lost response, as the front end does.
#[derive(Default)]
struct ClosingSubscriber(AtomicBool);

impl Subscriber for ClosingSubscriber {
    fn identities(&self) -> Identities {
        Identities::default()
    }
    fn is_served(&self) -> bool {
        !self.0.load(Ordering::SeqCst)
    }
    fn event(&self, _: &WatchEvent) {}
    fn closed(&self, _: Closed) {}
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn zk_3_6_nothing_sent_after_a_lost_write_is_executed() {
    let cluster = Cluster::start_with(3, |config| {
        config.cluster.fetch_timeout_ms = 500;
        config.session_timeout_min_ms = 20_000;
    })
    .await;
    let old = cluster.leader();
    let node = cluster.node(old).clone();
    let (other, _) = connect(&node).await;
    write(&other.session, create("/s", "", CreateMode::Persistent)).await.unwrap();
    let client = Arc::new(ClosingSubscriber::default());
    let params = ConnectParams {
        session: SessionId(0),
        password: vec![0; 16],
        timeout_ms: 60_000,
        last_zxid_seen: Zxid(0),
    };
    let connected = node.connect(params, client.clone()).await.unwrap();
    cluster.cut_off(old);
    // These are failed first, so that the client learns of its loss slightly after the node does.
    for _ in 0..5_000 {
        other.session.submit(&[], set("/s", ""), Box::new(|_, _| {}));
    }
    let mut sent = 0;
    while client.is_served() {
        let observed = client.clone();
        let done = Box::new(move |outcome: Outcome, _: &ensemble::ReadView<'_>| {
            observed.0.fetch_or(outcome.result.is_err(), Ordering::SeqCst);
        });
        connected.session.submit(&[], create(&format!("/s/{sent:07}"), "", CreateMode::Persistent), done);
        sent += 1;
        tokio::task::yield_now().await;
    }
    let others: Vec<Ensemble> =
        (0..3).filter(|index| *index != old).map(|index| cluster.node(index).clone()).collect();
    eventually(|| others.iter().any(|node| node.status().mode == Mode::Leader)).await;
    cluster.heal(old);
    let (after, _) = connect(&node).await;
    sync(&after.session).await;
    let mut executed: Vec<String> =
        node.read(|view| view.tree().get("/s").expect("it is there").children().map(str::to_owned).collect());
    executed.sort();
    let expected: Vec<String> = (0..executed.len()).map(|n| format!("{n:07}")).collect();
    assert_eq!(executed, expected, "what was sent before these is lost");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partitioned_leader_returns_no_results_from_its_stale_tree() {
    let cluster = Cluster::start(3).await;
    let old = cluster.leader();
    let (client, _) = connect(cluster.node(old)).await;
    let refused = write(&client.session, set("/later", "")).await;
    assert!(matches!(refused, Err(Refusal::Tree(_))), "{refused:?}");
    cluster.cut_off(old);
    let others: Vec<Ensemble> =
        (0..3).filter(|index| *index != old).map(|index| cluster.node(index).clone()).collect();
    eventually(|| others.iter().any(|node| node.status().mode == Mode::Leader)).await;
    let next = others.into_iter().find(|node| node.status().mode == Mode::Leader).unwrap();
    let (other, _) = connect(&next).await;
    write(&other.session, create("/later", "", CreateMode::Persistent)).await.unwrap();
    let (send, synced) = oneshot::channel();
    client.session.sync(Box::new(move |outcome, _| drop(send.send(outcome))));
    let refused = submit(&client.session, set("/later", ""));
    assert_eq!(synced.await.unwrap().result, Err(Refusal::NotServing));
    assert_eq!(refused.await.unwrap().result, Err(Refusal::NotServing));
    cluster.heal(old);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_a_majority_reports_the_missing_voters() {
    let mut cluster = Cluster::start(3).await;
    let last = cluster.follower_index();
    let others: Vec<usize> = (0..3).filter(|index| *index != last).collect();
    for index in &others {
        cluster.kill(*index).await;
    }
    let missing = |node: &Ensemble| {
        let others = node.election_status().others.into_iter();
        others
            .filter(|voter| voter.reachability == Reachability::Silent)
            .map(|voter| voter.id)
            .collect::<Vec<_>>()
    };
    let ids: Vec<i32> = others.iter().map(|index| *index as i32 + 1).collect();
    eventually(|| missing(cluster.node(last)) == ids).await;
    let election_status = cluster.node(last).election_status();
    assert!(
        election_status.has_data && !election_status.needs_all_voters && !election_status.lacks_data,
        "{election_status:?}"
    );
    cluster.restart(others[0]).await;
    eventually(|| missing(cluster.node(last)) == ids[1..]).await;
    cluster.stop().await;
}
