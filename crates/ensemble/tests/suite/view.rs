//! The topic as clients see it: exactly what `getData` returns to them, regardless of earlier or later ACL changes and deletions.
//!
//! Invariant of the generated histories: every value is written once, so a client that has a value must have read that write.
use crate::network::eventually;
use base::World;
use bytes::Bytes;
use ensemble::{
    Ensemble, EnsembleConfig, HistoryRetention, RunningEnsemble, ZnodeProduceError, ZnodeTopic,
    address_identity,
};
use log::{Batch, BatchBuilder, RecordHeader, Scratch};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use tree::{
    Acl, AclList, AuthId, Create, CreateMode, Id, Op, Options, Perms, Request, TreeError, digest_id, permits,
};

fn config(dir: &Path) -> EnsembleConfig {
    EnsembleConfig::new(dir.to_owned(), 1, uuid::Uuid::from_u128(7))
}

async fn start(config: EnsembleConfig) -> RunningEnsemble {
    let node = RunningEnsemble::start(World::system(), config, None).expect("the node starts");
    node.ensemble().serving().await.expect("the node is serving requests");
    node
}

fn acl(entries: &[(&str, &str, &str)]) -> AclList {
    let entry = |(scheme, id, perms): &(&str, &str, &str)| {
        Acl::new(perms.parse::<Perms>().expect("permissions"), scheme, id)
    };
    AclList::from(entries.iter().map(entry).collect::<Vec<_>>())
}

fn create(path: &str, data: &str, acl: AclList) -> Op {
    let data = Some(Bytes::from(data.to_owned()));
    Op::Create(Create { path: path.into(), data, acl, mode: CreateMode::Persistent, ttl_ms: None })
}

fn set(path: &str, data: &str) -> Op {
    Op::SetData { path: path.into(), data: Some(Bytes::from(data.to_owned())), version: -1 }
}

fn set_acl(path: &str, acl: AclList) -> Op {
    Op::SetAcl { path: path.into(), acl, version: -1 }
}

fn delete(path: &str) -> Op {
    Op::Delete { path: path.into(), version: -1 }
}

async fn run(ensemble: &Ensemble, ops: Vec<Op>) -> bool {
    ensemble.write(None, &[Id::superuser()], Request::Multi(ops)).await.is_ok()
}

fn may_read(acl: &AclList, auth: &[AuthId]) -> bool {
    permits(acl, auth, Perms::READ, &Options::default())
}

/// A seeded random number generator (SplitMix64).
struct Rng(u64);

impl Rng {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % end as u64) as usize
    }

    fn one_of<'a, T>(&mut self, all: &'a [T]) -> &'a T {
        &all[self.below(all.len())]
    }
}

/// The state that a client built from the records that it read.
#[derive(Clone, Default)]
struct Mirror {
    position: i64,
    znodes: BTreeMap<String, Vec<u8>>,
}

impl Mirror {
    /// Reads once and returns the records; `None` at the end of the topic.
    fn read(&mut self, topic: &ZnodeTopic, auth: &[AuthId], max_bytes: usize) -> Option<Vec<ReceivedRecord>> {
        let read = topic.read_as(auth, self.position, max_bytes, true).expect("the topic can be read");
        if read.chunks.is_empty() {
            return None;
        }
        let (from, mut got) = (self.position, Vec::new());
        for batch in Batch::iter(read.chunks.concat().into()) {
            let batch = batch.expect("whole batches");
            assert!(batch.crc_is_valid() && batch.header().next_offset() > self.position, "readers move on");
            self.position = batch.header().next_offset();
            if batch.header().is_control() {
                continue;
            }
            for record in batch.records(&mut Scratch::new()).expect("records") {
                let record = record.expect("a record");
                let key = String::from_utf8(record.key.expect("a key").to_vec()).expect("text");
                if record.offset < from || !key.starts_with('/') {
                    continue;
                }
                let value = record.value.map(<[u8]>::to_vec);
                match &value {
                    Some(value) => self.znodes.insert(key.clone(), value.clone()),
                    None => self.znodes.remove(&key),
                };
                let text =
                    |value: Option<&[u8]>| String::from_utf8_lossy(value.unwrap_or_default()).into_owned();
                let headers = record.headers().map(|it| (text(Some(it.key)), text(it.value)));
                got.push(ReceivedRecord { offset: record.offset, key, value, headers: headers.collect() });
            }
        }
        Some(got)
    }

    fn read_all(&mut self, topic: &ZnodeTopic, auth: &[AuthId]) -> Vec<ReceivedRecord> {
        std::iter::from_fn(|| self.read(topic, auth, 1 << 20)).flatten().collect()
    }
}

/// A record that a client received.
#[derive(Debug)]
struct ReceivedRecord {
    offset: i64,
    key: String,
    value: Option<Vec<u8>>,
    headers: BTreeMap<String, String>,
}

/// Every znode that `getData` would return, with its data.
fn readable(ensemble: &Ensemble, auth: &[AuthId]) -> BTreeMap<String, Vec<u8>> {
    ensemble.read(|view| {
        let mut found = BTreeMap::new();
        let mut open = vec!["/".to_owned()];
        while let Some(path) = open.pop() {
            let node = view.tree().get(&path).expect("it is there");
            for child in node.children() {
                open.push(if path == "/" { format!("/{child}") } else { format!("{path}/{child}") });
            }
            if may_read(node.acl(), auth) {
                found.insert(path, node.data().unwrap_or_default().to_vec());
            }
        }
        found
    })
}

/// The znodes of the histories.
const PATHS: [&str; 7] = ["/a", "/a/b", "/a/b/c", "/d", "/q", "/q/x", "/q/y"];

/// A client that reads the topic several times, and everything that it was allowed to read from the tree at some point.
struct TestUser {
    auth: Vec<AuthId>,
    mirrors: Vec<Mirror>,
    paths: BTreeSet<String>,
    values: BTreeSet<Vec<u8>>,
}

impl TestUser {
    fn new(auth: &[AuthId]) -> TestUser {
        let (paths, values) = (BTreeSet::new(), BTreeSet::new());
        TestUser { auth: auth.to_vec(), mirrors: vec![Mirror::default(); 3], paths, values }
    }

    fn look_at(&mut self, ensemble: &Ensemble) {
        for (path, value) in readable(ensemble, &self.auth) {
            self.paths.insert(path);
            self.values.insert(value);
        }
    }

    /// Records the values that a transaction wrote and then overwrote. They are also visible to a client that could read the
    /// znode throughout. `acls` are the ACLs before the transaction.
    fn note_passing(&mut self, ops: &[Op], acls: &BTreeMap<String, AclList>) {
        let acl_of = |op: &Op, path: &str| match op {
            Op::Create(create) if *create.path == *path => Some(create.acl.clone()),
            Op::SetAcl { path: of, acl, .. } if **of == *path => Some(acl.clone()),
            _ => None,
        };
        for (at, op) in ops.iter().enumerate() {
            let (path, data) = match op {
                Op::Create(Create { path, data, .. }) | Op::SetData { path, data, .. } => (path, data),
                _ => continue,
            };
            let then = ops[..=at].iter().rev().find_map(|op| acl_of(op, path));
            let then = then.or_else(|| acls.get(&**path).cloned()).expect("it was accepted");
            let later = ops[at + 1..].iter().filter_map(|op| acl_of(op, path));
            if [then].into_iter().chain(later).all(|acl| may_read(&acl, &self.auth)) {
                self.paths.insert(path.to_string());
                self.values.extend(data.as_ref().map(|data| data.to_vec()));
            }
        }
    }

    /// `knows_names` is whether the client may see deletions of znodes that it could never read.
    fn check(&self, ensemble: &Ensemble, got: &[ReceivedRecord], knows_names: bool) {
        for record in got {
            let is_closed = |acl: &AclList| !may_read(acl, &self.auth);
            let is_closed = ensemble
                .read(|view| view.tree().get(&record.key).is_some_and(|living| is_closed(living.acl())));
            assert!(record.value.is_none() || !is_closed, "{record:?} is closed by now");
            assert!(
                knows_names || self.paths.contains(&record.key),
                "{record:?} was never readable by this client"
            );
            assert!(
                record.value.as_ref().is_none_or(|value| self.values.contains(value)),
                "{record:?} was never his"
            );
        }
    }
}

/// A history of random changes, with several clients reading at random points.
struct History {
    rng: Rng,
    values: u64,
    acls: Vec<AclList>,
    readers: Vec<TestUser>,
}

impl History {
    fn new(seed: u64) -> History {
        let (ann, near) = (digest_id(b"ann:1"), ("ip", "10.0.0.0/8", "r"));
        let owner = ("digest", &*ann.id, "cdrwa");
        let at = |address: [u8; 4]| address_identity(address.into())[0].clone();
        let readers = [
            vec![at([192, 168, 0, 9])],
            vec![at([10, 1, 2, 3])],
            vec![at([192, 168, 0, 9]), ann.clone()],
            vec![at([192, 168, 0, 9]), Id::superuser()],
        ];
        History {
            rng: Rng(seed),
            values: 0,
            acls: vec![
                AclList::open(),
                AclList::open(),
                AclList::read_only(),
                acl(&[owner]),
                acl(&[owner, near]),
                acl(&[("world", "anyone", "cdwa"), near]),
                acl(&[owner, ("world", "anyone", "r")]),
            ],
            readers: readers.iter().map(|auth| TestUser::new(auth)).collect(),
        }
    }

    fn op(&mut self) -> Op {
        let path = *self.rng.one_of(&PATHS);
        self.values += 1;
        let (value, acl) = (format!("value {}", self.values), self.rng.one_of(&self.acls).clone());
        match self.rng.below(10) {
            0..=3 => create(path, &value, acl),
            4..=5 => set(path, &value),
            6..=7 => set_acl(path, acl),
            _ => delete(path),
        }
    }

    /// Runs one transaction. Many are rejected, which is also a valid step.
    async fn change(&mut self, ensemble: &Ensemble) {
        let ops: Vec<Op> = (0..1 + self.rng.below(3)).map(|_| self.op()).collect();
        let acls = ensemble.read(|view| {
            let acl_of = |path: &&str| Some(((*path).to_owned(), view.tree().get(path)?.acl().clone()));
            PATHS.iter().filter_map(acl_of).collect()
        });
        if run(ensemble, ops.clone()).await {
            self.readers.iter_mut().for_each(|reader| reader.note_passing(&ops, &acls));
        }
        self.readers.iter_mut().for_each(|reader| reader.look_at(ensemble));
    }

    /// Makes this many changes, and occasionally lets the readers advance.
    async fn run_steps(&mut self, ensemble: &Ensemble, steps: usize, knows_names: bool) {
        let topic = ZnodeTopic::new(ensemble);
        for _ in 0..steps {
            self.change(ensemble).await;
            let reader = self.rng.below(self.readers.len());
            let (mirror, max_bytes) = (self.rng.below(3), 1 << self.rng.below(14));
            let TestUser { auth, mirrors, .. } = &mut self.readers[reader];
            let got = mirrors[mirror].read(&topic, auth, max_bytes).unwrap_or_default();
            self.readers[reader].check(ensemble, &got, knows_names);
        }
        for reader in &mut self.readers {
            let expected = readable(ensemble, &reader.auth);
            for at in 0..=reader.mirrors.len() {
                // Also check a reader that starts only now.
                let mut mirror = reader.mirrors.get(at).cloned().unwrap_or_default();
                let got = mirror.read_all(&topic, &reader.auth);
                reader.check(ensemble, &got, knows_names);
                assert_eq!(mirror.znodes, expected, "{:?} after {} values", reader.auth, self.values);
                if let Some(place) = reader.mirrors.get_mut(at) {
                    *place = mirror;
                }
            }
        }
    }
}

async fn begin(ensemble: &Ensemble) {
    // A client that may not read the quota usage must not see its updates either.
    let (quota, private) = ("/zookeeper/quota/q", acl(&[("digest", &digest_id(b"ann:1").id, "cdrwa")]));
    let limits = create(&format!("{quota}/zookeeper_limits"), "count=100", AclList::open());
    let stats = create(&format!("{quota}/zookeeper_stats"), "", private);
    assert!(run(ensemble, vec![create(quota, "", AclList::open()), limits, stats]).await);
}

/// The log is never trimmed, so every mirror may lag arbitrarily. Snapshots are still written, for restarts.
fn whole(dir: &Path) -> EnsembleConfig {
    EnsembleConfig { snapshot_every: 60, ..config(dir) }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_view_matches_get_data_for_the_same_reader() {
    for seed in 0..6 {
        let dir = tempfile::tempdir().unwrap();
        let mut history = History::new(seed);
        let node = start(whole(dir.path())).await;
        begin(node.ensemble()).await;
        history.run_steps(node.ensemble(), 150, false).await;
        node.stop().await.unwrap();
        let node = start(whole(dir.path())).await;
        history.run_steps(node.ensemble(), 50, false).await;
        node.stop().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_compacted_end_of_a_view_is_the_readable_tree() {
    for seed in 100..103 {
        let dir = tempfile::tempdir().unwrap();
        let small = || EnsembleConfig {
            snapshot_every: 40,
            snapshots_kept: 1,
            segment_bytes: 4 << 10,
            // The snapshot is followed by no history, or by a part of it.
            history: HistoryRetention {
                bytes: Some((seed - 100) * (12 << 10)),
                ..HistoryRetention::default()
            },
            ..config(dir.path())
        };
        let mut history = History::new(seed);
        let node = start(small()).await;
        begin(node.ensemble()).await;
        node.stop().await.unwrap();
        let (mut rounds, mut has_head) = (0, false);
        while rounds < 8 || !has_head {
            rounds += 1;
            assert!(rounds < 100, "the log never lets go of its beginning");
            let node = start(small()).await;
            for _ in 0..40 {
                history.change(node.ensemble()).await;
            }
            node.stop().await.unwrap();
            // Disable new snapshots, which are so frequent here that one could be deleted while it is read. A reader that lags
            // this far misses deletions, so all readers start from the beginning.
            let node = start(EnsembleConfig { snapshot_every: u64::MAX, ..small() }).await;
            for reader in &history.readers {
                let mut mirror = Mirror::default();
                let got = mirror.read_all(&ZnodeTopic::new(node.ensemble()), &reader.auth);
                has_head |= got.iter().any(|record| record.headers["op"] == "node");
                reader.check(node.ensemble(), &got, true);
                assert_eq!(mirror.znodes, readable(node.ensemble(), &reader.auth), "{:?}", reader.auth);
            }
            node.stop().await.unwrap();
        }
    }
}

/// Removes everything that version 0.1.0 did not write from the files in the `__znodes` directory.
fn age(dir: &Path) {
    for file in std::fs::read_dir(dir.join("__znodes-0")).unwrap() {
        let path = file.unwrap().path();
        let ending = path.extension().unwrap_or_default().to_string_lossy().into_owned();
        if matches!(&*ending, "index" | "timeindex") {
            std::fs::remove_file(path).unwrap();
            continue;
        }
        if !matches!(&*ending, "log" | "checkpoint") {
            continue;
        }
        let content = Bytes::from(std::fs::read(&path).unwrap());
        // The last batch of a log may be followed by preallocated space.
        let old = Batch::iter(content).map_while(Result::ok).flat_map(|batch| {
            let mut builder = BatchBuilder::in_place_of(batch.header());
            for record in batch.records(&mut Scratch::new()).unwrap() {
                let record = record.unwrap();
                let carries_acl = matches!(record.header(b"op"), Some(Some(b"create" | b"setacl" | b"node")));
                let is_old = |header: &RecordHeader<'_>| match header.key {
                    b"acl" => carries_acl,
                    b"acl-before" | b"secrecy" => false,
                    _ => true,
                };
                let headers: Vec<_> = record.headers().filter(is_old).collect();
                builder
                    .append_at(record.offset, record.timestamp, record.key, record.value, &headers)
                    .unwrap();
            }
            builder.build().unwrap().to_bytes()
        });
        let old: Vec<u8> = old.collect();
        std::fs::write(path, old).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_from_the_first_release_is_filtered_too() {
    for seed in 200..206 {
        let dir = tempfile::tempdir().unwrap();
        let mut history = History::new(seed);
        let node = start(whole(dir.path())).await;
        begin(node.ensemble()).await;
        history.run_steps(node.ensemble(), 150, false).await;
        // Part of it is still unread when the node is upgraded.
        for _ in 0..30 {
            history.change(node.ensemble()).await;
        }
        node.stop().await.unwrap();
        age(dir.path());
        let node = start(whole(dir.path())).await;
        history.run_steps(node.ensemble(), 50, true).await;
        node.stop().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn world_readable_records_are_served_unchanged_from_the_log() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(config(dir.path())).await;
    let (ensemble, topic) = (node.ensemble(), ZnodeTopic::new(node.ensemble()));
    assert!(run(ensemble, vec![create("/a", "1", AclList::open())]).await);
    let addresses = |chunks: Vec<Bytes>| chunks.iter().map(|it| (it.as_ptr(), it.len())).collect::<Vec<_>>();
    let is_same = |from| {
        let own = || topic.read(from, 1 << 20, true).unwrap().chunks;
        let shown = topic.read_as(&[], from, 1 << 20, true).unwrap().chunks;
        // Cached batches share memory between readers. After a while they are read from disk each time.
        let is_in_memory = addresses(own()) == addresses(own());
        !shown.is_empty() && own() == shown && (!is_in_memory || addresses(own()) == addresses(shown))
    };
    assert!(is_same(0));
    let private = acl(&[("digest", "ann:hash", "cdrwa")]);
    assert!(run(ensemble, vec![create("/private", "2", private)]).await);
    assert!(!is_same(0));
    let behind = topic.high_watermark();
    assert!(run(ensemble, vec![set("/a", "3")]).await);
    assert!(is_same(behind), "a private znode elsewhere changes nothing");
    assert!(run(ensemble, vec![delete("/private")]).await);
    let behind = topic.high_watermark();
    assert!(run(ensemble, vec![set("/a", "4")]).await);
    assert!(is_same(behind) && !is_same(0), "what was private stays so");
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_loses_access_gets_a_tombstone_and_others_get_the_data() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(config(dir.path())).await;
    let (ensemble, topic) = (node.ensemble(), ZnodeTopic::new(node.ensemble()));
    let (ann, anonymous) = (digest_id(b"ann:1"), Vec::new());
    let owned = acl(&[("digest", &ann.id, "cdrwa")]);
    let shared = acl(&[("digest", &ann.id, "cdrwa"), ("world", "anyone", "r")]);
    assert!(run(ensemble, vec![create("/a", "1", AclList::open()), create("/b", "2", shared)]).await);
    let mut mirror = Mirror::default();
    let got = mirror.read_all(&topic, &anonymous);
    let shown = got.iter().find(|record| record.key == "/b").expect("it is world-readable");
    assert_eq!(shown.headers["acl"], "digest:ann:x:cdrwa,world:anyone:r", "as getACL shows it");
    let from = topic.high_watermark();
    let ops = vec![set("/b", "3"), set_acl("/a", owned.clone()), create("/a/c", "4", owned), set("/b", "5")];
    assert!(run(ensemble, ops).await);
    assert!(run(ensemble, vec![set("/a", "6")]).await && run(ensemble, vec![set("/a/c", "7")]).await);
    let got = mirror.read_all(&topic, &anonymous);
    let brief: Vec<_> = got.iter().map(|it| (it.offset - from, &*it.key, it.value.as_deref())).collect();
    assert_eq!(brief, [(0, "/b", Some(&b"3"[..])), (1, "/a", None), (3, "/b", Some(b"5"))]);
    let (op, index) = (&got[1].headers["op"], &got[1].headers["index"]);
    assert_eq!((&**op, &**index, got[1].headers.len()), ("hidden", "1", 2));
    let batches = |auth: &[AuthId]| {
        let chunks = topic.read_as(auth, from, 1 << 20, true).unwrap().chunks.concat();
        Batch::iter(chunks.into()).map(|batch| batch.expect("a batch")).collect::<Vec<_>>()
    };
    let own = batches(&[ann]);
    let own: Vec<_> = own.iter().map(|it| (it.header().base_offset, it.header().record_count)).collect();
    assert_eq!(own, [(from, 4), (from + 4, 1), (from + 5, 1)]);
    let seen = batches(&anonymous);
    let seen: Vec<_> = seen.iter().map(|it| it.header()).collect();
    assert_eq!(seen.iter().map(|it| it.record_count).collect::<Vec<_>>(), [3, 0], "two hidden ones are one");
    assert_eq!(seen.iter().map(|it| it.next_offset()).collect::<Vec<_>>(), [from + 4, from + 6]);
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_scans_a_bounded_number_of_bytes() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(config(dir.path())).await;
    let (ensemble, topic) = (node.ensemble(), ZnodeTopic::new(node.ensemble()));
    let private = acl(&[("digest", "ann:hash", "cdrwa")]);
    assert!(run(ensemble, vec![create("/private", "", private)]).await);
    let from = topic.high_watermark();
    for _ in 0..40 {
        assert!(run(ensemble, vec![set("/private", &"x".repeat(100 << 10))]).await);
    }
    let mut mirror = Mirror { position: from, ..Mirror::default() };
    let mut reads = 0;
    while mirror.read(&topic, &[], usize::MAX).is_some_and(|got| got.is_empty()) {
        reads += 1;
    }
    assert_eq!(mirror.position, topic.high_watermark());
    assert!(reads >= 4, "4 MiB were looked through in {reads} reads");
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn producers_have_the_permissions_of_their_address() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(config(dir.path())).await;
    let (ensemble, topic) = (node.ensemble(), ZnodeTopic::new(node.ensemble()));
    let near = acl(&[("ip", "10.0.0.0/8", "cdrwa")]);
    assert!(run(ensemble, vec![create("/near", "1", near)]).await);
    let record = || vec![("/near".into(), Some(Bytes::from_static(b"2")))];
    let from = |address: [u8; 4]| address_identity(address.into());
    let refused = topic.produce(record(), &from([192, 168, 0, 9])).await;
    assert_eq!(refused, Err(ZnodeProduceError::Refused { index: 0, error: TreeError::NoAuth }));
    assert!(topic.produce(record(), &from([10, 1, 2, 3])).await.is_ok());
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_acl_of_a_deleted_znode_hides_its_earlier_records() {
    let dir = tempfile::tempdir().unwrap();
    let ann = [digest_id(b"ann:1")];
    let private = || acl(&[("digest", &ann[0].id, "cdrwa")]);
    let values = |node: &RunningEnsemble, auth: &[AuthId]| -> Vec<String> {
        let got = Mirror::default().read_all(&ZnodeTopic::new(node.ensemble()), auth);
        got.into_iter()
            .filter_map(|it| String::from_utf8(it.value?).ok())
            .filter(|it| !it.is_empty())
            .collect()
    };
    let node = start(config(dir.path())).await;
    for op in [create("/a", "first", AclList::open()), set_acl("/a", private()), delete("/a")] {
        assert!(run(node.ensemble(), vec![op]).await);
    }
    assert_eq!(values(&node, &[]), [""; 0]);
    // The second znode is restricted from its creation, and hides the first one's records like any later ACL.
    let later = [
        create("/b", "second", AclList::open()),
        delete("/b"),
        create("/b", "third", private()),
        delete("/b"),
    ];
    for op in later.into_iter().chain([create("/a", "open", AclList::open())]) {
        assert!(run(node.ensemble(), vec![op]).await);
    }
    assert_eq!(values(&node, &[]), ["open"]);
    node.stop().await.unwrap();
    let node = start(config(dir.path())).await;
    assert_eq!(values(&node, &[]), ["open"]);
    assert_eq!(values(&node, &ann), ["first", "first", "second", "third", "open"]);
    node.stop().await.unwrap();
}

const HOUR_MS: i64 = 3_600_000;

/// The system clock, with a wall-clock time that a test moves forward.
struct ShiftedClock(base::SystemClock, AtomicI64);

impl base::Clock for ShiftedClock {
    fn wall_ms(&self) -> i64 {
        self.0.wall_ms() + self.1.load(Ordering::Relaxed)
    }
    fn monotonic_ms(&self) -> u64 {
        self.0.monotonic_ms()
    }
    fn monotonic_us(&self) -> u64 {
        self.0.monotonic_us()
    }
}

/// A node that keeps one snapshot and writes them often.
struct BusyNode {
    dir: tempfile::TempDir,
    clock: Arc<ShiftedClock>,
    world: World,
}

impl BusyNode {
    fn new() -> BusyNode {
        let clock = Arc::new(ShiftedClock(base::SystemClock::new(), AtomicI64::new(0)));
        let world = World { clock: clock.clone(), ..World::system() };
        BusyNode { dir: tempfile::tempdir().unwrap(), clock, world }
    }

    async fn start(&self) -> RunningEnsemble {
        let config = EnsembleConfig {
            snapshot_every: 20,
            snapshots_kept: 1,
            segment_bytes: 8 << 10,
            ..config(self.dir.path())
        };
        let node = RunningEnsemble::start(self.world.clone(), config, None).expect("the node starts");
        node.ensemble().serving().await.expect("the node is serving requests");
        eventually(|| node.ensemble().history_status().is_some()).await;
        node
    }

    fn files(&self, suffix: &str) -> BTreeSet<String> {
        let files = std::fs::read_dir(self.dir.path().join("__znodes-0")).unwrap();
        let names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
        names.filter(|name| name.ends_with(suffix)).collect()
    }

    /// Writes until everything that was written before is archived.
    async fn archive(&self, ensemble: &Ensemble) {
        let end = format!("{:020}.log", ZnodeTopic::new(ensemble).high_watermark());
        run(ensemble, vec![create("/busy", "", AclList::open())]).await;
        while self.files(".log").first().is_none_or(|first| *first <= end) {
            assert!(run(ensemble, vec![set("/busy", &"x".repeat(500))]).await);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_that_is_less_than_a_day_behind_misses_no_deletion() {
    let busy = BusyNode::new();
    let node = busy.start().await;
    let open = |path| create(path, "data", AclList::open());
    assert!(run(node.ensemble(), ["/old", "/expired", "/deleted", "/secret"].map(open).into()).await);
    assert!(run(node.ensemble(), vec![delete("/expired")]).await);
    busy.archive(node.ensemble()).await;
    busy.clock.1.fetch_add(30 * HOUR_MS, Ordering::Relaxed);
    busy.archive(node.ensemble()).await;
    let mut paused = Mirror::default();
    paused.read_all(&ZnodeTopic::new(node.ensemble()), &[]);
    assert!(paused.znodes.contains_key("/deleted"));
    let paused_ms = busy.world.clock.wall_ms();
    assert!(run(node.ensemble(), vec![set("/secret", "hunter2")]).await);
    let private = acl(&[("digest", "ann:hash", "cdrwa")]);
    assert!(
        run(node.ensemble(), vec![set_acl("/secret", private), delete("/secret"), delete("/deleted")]).await
    );
    busy.archive(node.ensemble()).await;
    let check = |ensemble: &Ensemble| {
        let topic = ZnodeTopic::new(ensemble);
        for max_bytes in [1, 1 << 20] {
            let mut resumed = paused.clone();
            let got: Vec<_> = std::iter::from_fn(|| resumed.read(&topic, &[], max_bytes)).flatten().collect();
            assert_eq!(resumed.znodes, readable(ensemble, &[]));
            assert!(got.iter().all(|record| record.value.as_deref() != Some(b"hunter2")));
        }
        let got = paused.clone().read_all(&topic, &[Id::superuser()]);
        assert!(got.iter().zip(paused.position..).take(6).all(|(record, offset)| record.offset == offset));
        let (found, _) = topic.offset_for_timestamp(paused_ms).unwrap().expect("there are later records");
        assert!((10..=paused.position).contains(&found), "{found} skips changes, or is a day early");
    };
    check(node.ensemble());
    node.stop().await.unwrap();

    busy.clock.1.fetch_add(23 * HOUR_MS, Ordering::Relaxed);
    let node = busy.start().await;
    check(node.ensemble());
    // A new consumer gets older changes from the snapshot.
    let mut new = Mirror::default();
    let got = new.read_all(&ZnodeTopic::new(node.ensemble()), &[]);
    assert_eq!(new.znodes, readable(node.ensemble(), &[]));
    let operations =
        |key: &str| Vec::from_iter(got.iter().filter(|it| it.key == key).map(|it| &*it.headers["op"]));
    assert_eq!(["/old", "/expired", "/deleted"].map(operations), [vec!["node"], vec![], vec!["delete"]]);
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_corrupt_history_file_is_an_error_until_it_is_deleted() {
    let busy = BusyNode::new();
    let node = busy.start().await;
    busy.archive(node.ensemble()).await;
    let name = busy.files(".log.history").pop_first().expect("an archived segment");
    let path = busy.dir.path().join("__znodes-0").join(name);
    let intact = std::fs::read(&path).unwrap();
    let first_batch = Batch::parse_one(&intact.clone().into()).unwrap();
    let (second, size) = (first_batch.header().next_offset(), first_batch.size());
    let flipped = |at: usize| [&intact[..at], &[intact[at] ^ 1], &intact[at + 1..]].concat();
    // The base offset, which no CRC covers; a record; a truncation between two batches.
    for corrupt in [flipped(size + 6), flipped(size + 70), intact[..size].to_vec()] {
        std::fs::write(&path, corrupt).unwrap();
        ZnodeTopic::new(node.ensemble())
            .read_as(&[Id::superuser()], second, 1, true)
            .expect_err("it is corrupt");
    }
    std::fs::remove_file(path).unwrap();
    let topic = ZnodeTopic::new(node.ensemble());
    busy.archive(node.ensemble()).await;
    eventually(|| topic.read_as(&[], second, 1, true).is_ok()).await;
    let mut new = Mirror::default();
    new.read_all(&topic, &[]);
    assert_eq!(new.znodes, readable(node.ensemble(), &[]));
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_acl_index_beyond_the_memory_budget_gives_up_changes_instead_of_revealing_them() {
    let mut busy = BusyNode::new();
    busy.world.memory = base::MemoryBudget::new(4 << 10);
    let node = busy.start().await;
    for number in 0..100 {
        let (path, private) = (format!("/secret{number}"), acl(&[("digest", "ann:hash", "cdrwa")]));
        assert!(run(node.ensemble(), vec![create(&path, "hunter2", AclList::open())]).await);
        assert!(run(node.ensemble(), vec![set_acl(&path, private), delete(&path)]).await);
    }
    busy.archive(node.ensemble()).await;
    let topic = ZnodeTopic::new(node.ensemble());
    let mut new = Mirror::default();
    let got = new.read_all(&topic, &[]);
    assert!(got.iter().all(|record| record.value.as_deref() != Some(b"hunter2")));
    assert!(got.iter().any(|record| record.headers["op"] == "node"), "the index was cut");
    assert_eq!(new.znodes, readable(node.ensemble(), &[]));
    let all = Mirror::default().read_all(&topic, &[Id::superuser()]);
    assert_eq!(all.iter().filter(|record| record.headers["op"] == "delete").count(), 100);
    node.stop().await.unwrap();
}
