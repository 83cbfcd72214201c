//! Tests of a single node: writes survive, in order, every kind of shutdown.
use crate::seen::Seen;
use base::World;
use bytes::Bytes;
use ensemble::{
    Closed, ConfiguredVoter, ConnectError, ConnectParams, Connected, Coordinator, CoordinatorError,
    EmbeddedClient, Ensemble, EnsembleConfig, Outcome, ReadView, RunningEnsemble, WatchKind, Write, Written,
    ZnodeProduceError, ZnodeTopic,
};
use kafka_wire::Response;
use kafka_wire::messages::VoteRequest;
use kafka_wire::messages::vote::{VoteRequestPartitionData, VoteRequestTopicData};
use log::{Batch, Scratch};
use net::Address;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tree::{CreateMode, Op, Request, SessionId, TreeError, Zxid};

fn config(dir: &Path) -> EnsembleConfig {
    let mut config = EnsembleConfig::new(dir.to_owned(), 1, uuid::Uuid::from_u128(7));
    config.tick_ms = 50;
    config.session_timeout_min_ms = 100;
    config
}

async fn start(config: EnsembleConfig) -> RunningEnsemble {
    let node = RunningEnsemble::start(World::system(), config, None).expect("the node starts");
    node.ensemble().serving().await.expect("the node is serving requests");
    node
}

fn new_session(timeout_ms: i32) -> ConnectParams {
    ConnectParams { session: SessionId(0), password: vec![0; 16], timeout_ms, last_zxid_seen: Zxid(0) }
}

async fn connect(ensemble: &Ensemble, timeout_ms: i32) -> (Connected, Arc<Seen>) {
    let seen = Arc::new(Seen::default());
    let connected = ensemble.connect(new_session(timeout_ms), seen.clone()).await.expect("a session opens");
    (connected, seen)
}

fn create(path: &str, data: &str, mode: CreateMode) -> Write {
    Write::Create { path: path.to_owned(), data: Some(Bytes::from(data.to_owned())), mode, acl: None }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_may_be_larger_than_a_segment() {
    let dir = tempfile::tempdir().unwrap();
    let small = || EnsembleConfig { segment_bytes: 16 << 10, ..config(dir.path()) };
    let node = start(small()).await;
    let client = EmbeddedClient::connect(node.ensemble(), 10_000).await.unwrap();
    let large = "x".repeat(40 << 10);
    client.multi(vec![create("/large", &large, CreateMode::Persistent)]).await.expect("it is written");
    client.multi(vec![create("/next", "", CreateMode::Persistent)]).await.expect("the node keeps serving");
    node.abandon().await;
    let node = start(small()).await;
    let client = EmbeddedClient::connect(node.ensemble(), 10_000).await.unwrap();
    let (data, _) = client.get("/large").await.unwrap().expect("it is there");
    assert_eq!(data.as_deref(), Some(large.as_bytes()));
    assert!(client.get("/next").await.unwrap().is_some());
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_timestamp_before_the_log_is_found_in_the_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let config = EnsembleConfig {
        snapshot_every: 50,
        snapshots_kept: 1,
        segment_bytes: 4 << 10,
        ..config(dir.path())
    };
    let node = start(config).await;
    let client = EmbeddedClient::connect(node.ensemble(), 10_000).await.unwrap();
    client.multi(vec![create("/old", "", CreateMode::Persistent)]).await.unwrap();
    client.multi(vec![create("/busy", "", CreateMode::Persistent)]).await.unwrap();
    let (_, old) = client.get("/old").await.unwrap().expect("it is there");
    let tail_start = || {
        let files = std::fs::read_dir(dir.path().join("__znodes-0")).unwrap();
        let names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
        names.filter_map(|name| name.strip_suffix(".log")?.parse::<i64>().ok()).min().unwrap()
    };
    let mut written = 0;
    while tail_start() <= old.mzxid.0 {
        let data = Some(Bytes::from_static(b"x"));
        client.multi(vec![Write::Set { path: "/busy".into(), data, version: -1 }]).await.unwrap();
        written += 1;
        assert!(written < 100_000, "the log doesn't let go of /old");
    }
    let found = ZnodeTopic::new(node.ensemble()).offset_for_timestamp(old.mtime_ms).unwrap();
    let (offset, _) = found.expect("there are newer records");
    assert!(offset <= old.mzxid.0, "a consumer that begins at {offset} never sees /old");
    let (_, busy) = client.get("/busy").await.unwrap().expect("it is there");
    let found = ZnodeTopic::new(node.ensemble()).offset_for_timestamp(busy.mtime_ms).unwrap();
    let (offset, _) = found.expect("it is in the log");
    assert!(offset > old.mzxid.0, "{offset} is older than the requested time");
    node.stop().await.unwrap();
}

/// All live keys of the topic with the offset of their last record, as seen by a consumer that reads from the beginning.
fn feed(topic: &ZnodeTopic) -> BTreeMap<String, (i64, Vec<u8>)> {
    let mut live = BTreeMap::new();
    let mut offset = topic.log_start();
    let mut scratch = Scratch::new();
    let mut last_seen = -1;
    loop {
        let read = topic.read(offset, 1 << 20, true).expect("the topic can be read");
        if read.chunks.is_empty() {
            return live;
        }
        for chunk in read.chunks {
            for batch in Batch::iter(chunk) {
                let batch = batch.expect("whole batches");
                assert!(batch.header().base_offset > last_seen, "offsets rise from batch to batch");
                last_seen = batch.header().last_offset();
                offset = batch.header().next_offset();
                if batch.header().is_control() {
                    continue;
                }
                for record in batch.records(&mut scratch).expect("records") {
                    let record = record.expect("a record");
                    let key = String::from_utf8(record.key.expect("a key").to_vec()).expect("text");
                    match record.value {
                        Some(value) => live.insert(key, (record.offset, value.to_vec())),
                        None => live.remove(&key),
                    };
                }
            }
        }
    }
}

fn tree_paths(ensemble: &Ensemble) -> BTreeMap<String, (i64, Vec<u8>)> {
    ensemble.read(|view| {
        let mut found = BTreeMap::new();
        let mut open = vec!["/".to_owned()];
        while let Some(path) = open.pop() {
            let node = view.tree().get(&path).expect("it is there");
            for child in node.children() {
                open.push(if path == "/" { format!("/{child}") } else { format!("{path}/{child}") });
            }
            found.insert(path, (node.last_offset(), node.data().unwrap_or_default().to_vec()));
        }
        found
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_from_the_beginning_ends_with_the_live_tree() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(config(dir.path())).await;
    let client = EmbeddedClient::connect(node.ensemble(), 10_000).await.unwrap();
    client.multi(vec![create("/a", "1", CreateMode::Persistent)]).await.unwrap();
    let (zxid, written) = client
        .multi(vec![
            create("/a/b", "2", CreateMode::Persistent),
            create("/a/c", "3", CreateMode::Ephemeral),
            Write::Set { path: "/a".into(), data: None, version: 0 },
        ])
        .await
        .unwrap();
    let Written::Created(path, stat) = &written[0] else { panic!("created") };
    assert_eq!((&**path, stat.mzxid), ("/a/b", zxid));
    client.multi(vec![Write::Delete { path: "/a/b".into(), version: -1 }]).await.unwrap();
    let topic = ZnodeTopic::new(node.ensemble());
    let mut live = feed(&topic);
    live.retain(|key, _| key.starts_with('/'));
    assert_eq!(live, tree_paths(node.ensemble()));
    assert_eq!(live["/a/c"].0 - 1, client.get("/a/c").await.unwrap().unwrap().1.mzxid.0);
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn restart_loads_the_snapshot_and_then_the_log_with_or_without_a_clean_stop() {
    let dir = tempfile::tempdir().unwrap();
    for round in 0..4 {
        let mut config = config(dir.path());
        config.snapshot_every = 50;
        config.segment_bytes = 1 << 20;
        let node = start(config).await;
        let client = EmbeddedClient::connect(node.ensemble(), 10_000).await.unwrap();
        if round > 0 {
            let data = client.get("/n/99").await.unwrap().expect("it survived").0.expect("data");
            assert_eq!(data, Bytes::from(format!("{}", round - 1)));
            assert!(client.get("/e").await.unwrap().is_none(), "the earlier run's ephemeral is gone");
        } else {
            client.multi(vec![create("/n", "", CreateMode::Persistent)]).await.unwrap();
            for i in 0..100 {
                client.multi(vec![create(&format!("/n/{i}"), "", CreateMode::Persistent)]).await.unwrap();
            }
        }
        client.multi(vec![create("/e", "", CreateMode::Ephemeral)]).await.unwrap();
        for i in 0..100 {
            let data = Some(Bytes::from(format!("{round}")));
            client.multi(vec![Write::Set { path: format!("/n/{i}"), data, version: -1 }]).await.unwrap();
        }
        let topic = ZnodeTopic::new(node.ensemble());
        let mut live = feed(&topic);
        live.retain(|key, _| key.starts_with('/'));
        assert_eq!(live, tree_paths(node.ensemble()));
        if round % 2 == 0 {
            node.stop().await.unwrap();
        } else {
            node.abandon().await;
        }
    }
    let snapshots = std::fs::read_dir(dir.path().join("__znodes-0"))
        .unwrap()
        .filter(|entry| entry.as_ref().unwrap().file_name().to_string_lossy().ends_with(".checkpoint"))
        .count();
    assert!((1..=3).contains(&snapshots), "{snapshots} snapshots are kept");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tail_larger_than_one_read_is_followed_to_its_end() {
    let dir = tempfile::tempdir().unwrap();
    let large = "x".repeat(700_001);
    let node = start(config(dir.path())).await;
    let client = EmbeddedClient::connect(node.ensemble(), 10_000).await.unwrap();
    for i in 0..20 {
        client.multi(vec![create(&format!("/n{i}"), &large, CreateMode::Persistent)]).await.unwrap();
    }
    let before = tree_paths(node.ensemble());
    node.abandon().await;
    let node = start(config(dir.path())).await;
    assert_eq!(tree_paths(node.ensemble()), before);
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_ends_after_its_timeout_with_its_ephemerals_in_one_batch() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(config(dir.path())).await;
    let client = EmbeddedClient::connect(node.ensemble(), 10_000).await.unwrap();
    // The timeout must leave time to set the watch below, even on a busy host.
    let (connected, seen) = connect(node.ensemble(), 3_000).await;
    let id = connected.session.id();
    for path in ["/x", "/y"] {
        let request = Request::Op(tree::Op::Create(tree::Create {
            path: path.into(),
            data: None,
            acl: tree::AclList::open(),
            mode: CreateMode::Ephemeral,
            ttl_ms: None,
        }));
        node.ensemble().write(Some(id), &[], request).await.unwrap();
    }
    let mut events = client.watch("/").await.unwrap();
    let (mut zxids, mut paths) = (Vec::new(), Vec::new());
    for _ in 0..2 {
        let event = events.recv().await.unwrap();
        zxids.push(event.zxid);
        paths.push(event.path.to_string());
    }
    paths.sort();
    assert_eq!(paths, ["/x", "/y"]);
    assert_eq!(zxids[0], zxids[1]);
    client.sync().await.unwrap();
    assert_eq!(seen.closed.lock().unwrap().as_slice(), [Closed::SessionEnded]);
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn zk_3_18_and_3_19_attach_moves_a_session_and_requires_its_password() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(config(dir.path())).await;
    let (first, seen_first) = connect(node.ensemble(), 10_000).await;
    let mut again = new_session(10_000);
    again.session = first.session.id();
    again.password = vec![1; 16];
    let refused = node.ensemble().connect(again.clone(), Arc::new(Seen::default())).await;
    assert_eq!(refused.err(), Some(ConnectError::Expired));
    again.password = first.password.to_vec();
    let second = node.ensemble().connect(again, Arc::new(Seen::default())).await.unwrap();
    assert_eq!(second.session.id(), first.session.id());
    assert_eq!(seen_first.closed.lock().unwrap().as_slice(), [Closed::Moved]);
    let (send, response) = tokio::sync::oneshot::channel();
    first.session.submit_multi(&[], Vec::new(), Box::new(move |outcome, _| drop(send.send(outcome))));
    assert_eq!(response.await.unwrap().result, Err(ensemble::Refusal::SessionMoved));
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn zk_3_17_a_client_that_is_ahead_of_the_server_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(config(dir.path())).await;
    let mut params = new_session(10_000);
    params.last_zxid_seen = Zxid(1_000_000);
    let refused = node.ensemble().connect(params, Arc::new(Seen::default())).await;
    assert_eq!(refused.err(), Some(ConnectError::AheadOfServer));
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn zk_3_7_events_precede_the_response_to_the_write_that_caused_them() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(config(dir.path())).await;
    let (connected, seen) = connect(node.ensemble(), 10_000).await;
    let watcher = connected.session.watcher();
    node.ensemble().read(|view| view.watch(watcher, "/w", WatchKind::Data));
    let observed = seen.clone();
    let (send, response) = tokio::sync::oneshot::channel();
    let request = Request::Op(tree::Op::Create(tree::Create {
        path: "/w".into(),
        data: None,
        acl: tree::AclList::open(),
        mode: CreateMode::Persistent,
        ttl_ms: None,
    }));
    connected.session.submit(
        &[],
        request,
        Box::new(move |outcome, _| drop(send.send((outcome.zxid, observed.events.lock().unwrap().clone())))),
    );
    let (zxid, events) = response.await.unwrap();
    assert_eq!(events.len(), 1);
    assert_eq!(events[0].zxid, Some(zxid));
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn producing_to_the_topic_writes_znodes_or_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(config(dir.path())).await;
    let client = EmbeddedClient::connect(node.ensemble(), 10_000).await.unwrap();
    let topic = ZnodeTopic::new(node.ensemble());
    let records =
        vec![("/p".into(), Some(Bytes::from_static(b"1"))), ("/p/q".into(), Some(Bytes::from_static(b"2")))];
    let produced = topic.produce(records, &[]).await.unwrap();
    let (data, stat) = client.get("/p/q").await.unwrap().unwrap();
    assert_eq!((data.as_deref(), stat.mzxid.0), (Some(&b"2"[..]), produced.base_offset));
    let refused = topic.produce(vec![("/r".into(), Some(Bytes::new())), ("/p".into(), None)], &[]).await;
    assert_eq!(refused, Err(ZnodeProduceError::Refused { index: 1, error: TreeError::NotEmpty }));
    assert!(client.get("/r").await.unwrap().is_none());
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rejected_multi_reports_the_path_that_failed() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(config(dir.path())).await;
    let client = EmbeddedClient::connect(node.ensemble(), 10_000).await.unwrap();
    let refused = client
        .multi(vec![
            create("/ok", "", CreateMode::Persistent),
            create("/no/parent", "", CreateMode::Persistent),
        ])
        .await;
    let expected =
        CoordinatorError::Refused { path: "/no/parent".into(), index: 1, error: TreeError::NoNode };
    assert_eq!(refused, Err(expected));
    assert!(client.get("/ok").await.unwrap().is_none());
    node.stop().await.unwrap();
}

#[tokio::test]
async fn all_rejections_are_delivered_when_they_exceed_one_round() {
    const REFUSED: usize = 1_000;
    let dir = tempfile::tempdir().expect("a directory");
    let node = start(config(dir.path())).await;
    // Use a long timeout: the session's expiry would be another transaction, which would release the rejections anyway.
    let (connected, _) = connect(node.ensemble(), 40_000).await;
    // The rejections wait for this in-flight write, which is slow to write. Nothing is written after it.
    let large = (0..32).map(|number| Op::Put {
        path: format!("/large-{number}").into(),
        data: Some(vec![1; 1_000_000].into()),
    });
    let large = Request::Multi(large.collect());
    let (send, mut refused) = tokio::sync::mpsc::unbounded_channel();
    connected.session.submit(&[], large, Box::new(|_, _| {}));
    for _ in 0..REFUSED {
        let send = send.clone();
        let missing = Op::Delete { path: "/missing".into(), version: -1 };
        let done = Box::new(move |outcome: Outcome, _: &ReadView<'_>| {
            send.send(outcome.result.is_err()).expect("the receiver is alive");
        });
        connected.session.submit(&[], Request::Op(missing), done);
    }
    for count in 0..REFUSED {
        let next = tokio::time::timeout(Duration::from_secs(30), refused.recv()).await;
        assert_eq!(next.ok().flatten(), Some(true), "after {count} of them");
    }
    node.stop().await.expect("a clean stop");
}

/// The system clock, with a jump that simulates a process pause.
struct Skipping {
    clock: base::SystemClock,
    skipped_ms: std::sync::atomic::AtomicU64,
}

impl base::Clock for Skipping {
    fn wall_ms(&self) -> i64 {
        self.clock.wall_ms()
    }
    fn monotonic_ms(&self) -> u64 {
        self.clock.monotonic_ms() + self.skipped_ms.load(std::sync::atomic::Ordering::Relaxed)
    }
    fn monotonic_us(&self) -> u64 {
        self.monotonic_ms() * 1_000
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sessions_survive_a_pause_of_the_node() {
    let dir = tempfile::tempdir().unwrap();
    let clock = Arc::new(Skipping { clock: base::SystemClock::new(), skipped_ms: 0.into() });
    let world = World { clock: clock.clone(), ..World::system() };
    let node = RunningEnsemble::start(world, config(dir.path()), None).expect("the node starts");
    node.ensemble().serving().await.expect("the node is serving requests");
    let (connected, seen) = connect(node.ensemble(), 10_000).await;
    clock.skipped_ms.store(30_000, std::sync::atomic::Ordering::Relaxed);
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert!(seen.closed.lock().unwrap().is_empty(), "no heartbeat could arrive during the pause");
    drop(connected);
    node.stop().await.unwrap();
}

/// A clock that starts at the same wall-clock time on every boot.
struct ResettingClock(base::SystemClock);

impl base::Clock for ResettingClock {
    fn wall_ms(&self) -> i64 {
        946_684_800_000
    }
    fn monotonic_ms(&self) -> u64 {
        self.0.monotonic_ms()
    }
    fn monotonic_us(&self) -> u64 {
        self.0.monotonic_us()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clock_that_was_set_back_gives_no_client_the_session_of_another() {
    let dir = tempfile::tempdir().unwrap();
    let mut ids = std::collections::BTreeSet::new();
    for run in 1..=3 {
        let clock = Arc::new(ResettingClock(base::SystemClock::new()));
        let world = World { clock, ..World::system() };
        let node = RunningEnsemble::start(world, config(dir.path()), None).expect("the node starts");
        node.ensemble().serving().await.expect("the node is serving requests");
        for _ in 0..3 {
            let (connected, _) = connect(node.ensemble(), 40_000).await;
            assert!(ids.insert(connected.session.id()), "run {run}");
        }
        let open = node.ensemble().read(|view| view.tree().sessions().count());
        assert_eq!(open, ids.len(), "all of them live");
        node.abandon().await;
    }
}

/// Whether a server without data votes for another server without data.
async fn votes_without_data(begins_empty: bool) -> bool {
    let dir = tempfile::tempdir().unwrap();
    let voter = |id| ConfiguredVoter { id, address: Address { host: "nowhere".to_owned(), port: 1 } };
    let mut config = config(dir.path());
    config.begins_empty = begins_empty;
    config.cluster.voters = vec![voter(1), voter(2)];
    let node = RunningEnsemble::start(World::system(), config, None).expect("the node starts");
    let requested = VoteRequestPartitionData {
        replica_epoch: 1,
        replica_id: 2,
        replica_directory_id: uuid::Uuid::from_u128(8),
        pre_vote: true,
        ..Default::default()
    };
    let topic = VoteRequestTopicData { topic_name: "__cluster_metadata".into(), partitions: vec![requested] };
    let request = VoteRequest {
        voter_id: 1,
        topics: vec![topic],
        supported_level: ensemble::ClusterLevel::CURRENT.0,
        ..Default::default()
    };
    let Response::Vote(response) = node.ensemble().serve_peer(request.into(), 2).await else {
        panic!("a vote")
    };
    node.stop().await.unwrap();
    response.topics[0].partitions[0].vote_granted
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_expects_data_does_not_vote_for_an_empty_server() {
    assert!(votes_without_data(true).await);
    assert!(!votes_without_data(false).await);
    let dir = tempfile::tempdir().unwrap();
    let alone = EnsembleConfig { begins_empty: false, ..config(dir.path()) };
    let refused = RunningEnsemble::start(World::system(), alone.clone(), None).err().expect("it is refused");
    assert!(refused.to_string().contains("db.autocreate"), "{refused}");
    assert!(!dir.path().join("__znodes-0").exists(), "nothing is created");
    start(EnsembleConfig { begins_empty: true, ..alone.clone() }).await.stop().await.unwrap();
    start(alone).await.stop().await.unwrap();
}
