//! Migration tests on generated KRaft directories, intact and corrupt. `compat/moving` tests those of the real servers.
use super::cluster::{Cluster, Partition, Topic};
use super::export::write_snapshot;
use super::fields::Writer;
use super::records::{Replay, encode};
use crate::Directories;
use base::{SystemDisk, World};
use controller::tokens::DelegationToken;
use ensemble::{Chroot, EnsembleConfig};
use history::Znodes;
use log::{BatchBuilder, LogDir};
use proptest::prelude::*;
use proptest::sample::Index;
use security::Principal;
use security::authorizer::{
    AccessControlEntry, AclBinding, AclOperation, AclPermissionType, PatternType, ResourcePattern,
    ResourceType,
};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tree::{AclList, Tree};
use uuid::Uuid;

const ORDERS: Uuid = Uuid::from_u128(0x1234_5678_9abc);
const SEGMENT: &str = "d1/__cluster_metadata-0/00000000000000000000.log";

fn cluster() -> Cluster {
    let partition = |isr: Vec<i32>| Partition {
        replicas: vec![1, 2, 3],
        adding: vec![3],
        isr,
        leader: -1,
        ..Partition::default()
    };
    let orders =
        Topic { id: Some(ORDERS), partitions: [(0, partition(vec![1, 2])), (1, partition(vec![1]))].into() };
    let mut cluster = Cluster {
        topics: [("orders".to_owned(), orders)].into(),
        next_producer_id: 3_000,
        ..Cluster::default()
    };
    for (entity, key, value) in [
        ("topics/orders", "retention.ms", "5"),
        ("brokers/<default>", "min.insync.replicas", "2"),
        ("brokers/1", "log.cleaner.threads", "2"),
        ("client-metrics/all", "interval.ms", "1000"),
        ("groups/a%2Fb", "consumer.session.timeout.ms", "50000"),
        ("users/CN%3Dann", "SCRAM-SHA-512", "salt=AQ==,stored_key=Ag==,server_key=Aw==,iterations=4096"),
        ("users/CN%3Dann/clients/<default>", "request_percentage", "12.5"),
        ("users/<default>", "producer_byte_rate", "1000000"),
        ("clients/app", "consumer_byte_rate", "7"),
        ("ips/10.0.0.1", "connection_creation_rate", "5"),
    ] {
        cluster.set(entity.to_owned(), key.to_owned(), Some(value.to_owned()));
    }
    cluster.acls = vec![deny("g"), deny("shop/billing")];
    let principals = [Principal::user("ann"), Principal::user("bob")];
    cluster.tokens.insert(
        "id".to_owned(),
        DelegationToken::new("id".to_owned(), principals, vec![Principal::user("c")], [1, 2, 3]),
    );
    cluster
}

fn deny(group: &str) -> AclBinding {
    let pattern = ResourcePattern {
        resource_type: ResourceType::Group,
        pattern_type: PatternType::Prefixed,
        name: group.to_owned(),
    };
    let (operation, permission_type) = (AclOperation::Read, AclPermissionType::Deny);
    AclBinding {
        pattern,
        entry: AccessControlEntry {
            principal: Principal::user("bob"),
            host: "*".to_owned(),
            operation,
            permission_type,
        },
    }
}

/// The same with the epochs that an export gives it, as text.
fn exported(mut cluster: Cluster) -> String {
    for partition in cluster.topics.values_mut().flat_map(|topic| topic.partitions.values_mut()) {
        partition.leader_epoch += 1;
        partition.partition_epoch += 1;
    }
    format!("{cluster:?}")
}

fn replayed(records: &[Vec<u8>]) -> Cluster {
    let mut replay = Replay::default();
    records.iter().for_each(|record| replay.apply(record).expect("it is known"));
    replay.finish()
}

fn records() -> Vec<Vec<u8>> {
    encode(&cluster()).expect("it makes sense")
}

/// A change of partition 0, with tagged fields.
fn change(fields: &[(usize, &[u8])]) -> Vec<u8> {
    let begun = Writer::new(5).int(0).fixed(ORDERS).varint(fields.len());
    let mut record = fields
        .iter()
        .fold(begun, |out, (tag, value)| out.varint(*tag).varint(value.len()).fixed(value))
        .finish();
    record.pop();
    record
}

/// A batch for each record, with offsets from `first` on.
fn batches(first: usize, records: &[Vec<u8>]) -> Vec<Vec<u8>> {
    let batch = |(offset, record): (usize, &Vec<u8>)| {
        let mut builder = BatchBuilder::new(offset as i64).leader_epoch(3);
        builder.append(1_000, None, Some(record), &[]).expect("it is small");
        builder.build().expect("it is small").to_bytes().to_vec()
    };
    (first..).zip(records).map(batch).collect()
}

/// Broker 1 with two log dirs.
struct Broker(tempfile::TempDir);

impl Broker {
    fn with(records: &[Vec<u8>]) -> Broker {
        let broker = Broker(tempfile::tempdir().expect("a directory"));
        for (dir, partition) in [("d1", 0), ("d2", 1)] {
            broker.write(&format!("{dir}/meta.properties"), b"version=1\nnode.id=1\ncluster.id=one\n");
            broker.write(
                &format!("{dir}/orders-{partition}/00000000000000000000.log"),
                &batches(0, &[b"order".to_vec()]).concat(),
            );
        }
        broker.write(SEGMENT, &batches(0, records).concat());
        broker
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn write(&self, name: &str, content: &[u8]) {
        let path = self.path(name);
        fs::create_dir_all(path.parent().expect("a directory"))
            .and_then(|()| fs::write(&path, content))
            .expect("a file");
    }

    fn directories(&self) -> Directories {
        let log_dirs = vec![self.path("d1"), self.path("d2")];
        Directories {
            znodes: self.path("d1"),
            data_dir: None,
            log_dirs,
            chroot: Chroot::default(),
            is_standalone: true,
        }
    }

    /// The cluster that a node would have, or its startup error. Nothing that was there may change.
    fn take_over(&self) -> Result<String, String> {
        let before = files_below(self.0.path());
        let outcome = self.directories().take_over(&World::system()).map_err(|error| error.to_string());
        let after = files_below(self.0.path());
        assert!(before.iter().all(|(path, content)| after.get(path) == Some(content)));
        assert_eq!(self.path("d1/__znodes-0").exists(), outcome.is_ok());
        outcome.map(|_| {
            format!(
                "{:?}",
                Cluster::from_znodes(&Znodes::of(&self.tree()), &Chroot::default()).expect("it makes sense")
            )
        })
    }

    fn tree(&self) -> Tree {
        ensemble::stored_tree(World::system(), &EnsembleConfig::new(self.path("d1"), 1, Uuid::nil()))
            .expect("a node can read it")
    }

    fn assert_refused(&self, reason: &str) {
        let refusal = self.take_over().expect_err("it is refused");
        assert!(refusal.contains(reason), "{refusal}");
    }
}

fn files_below(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(dir).expect("a directory").map(|entry| entry.expect("an entry").path());
    let files = |path: PathBuf| {
        if path.is_dir() {
            files_below(&path)
        } else {
            [(path.clone(), fs::read(path).expect("a file"))].into()
        }
    };
    paths.flat_map(files).collect()
}

#[test]
fn all_metadata_survives_records_and_znodes_and_secrets_are_protected() {
    let broker = Broker::with(&records());
    assert_eq!(broker.take_over(), Ok(exported(cluster())));
    let tree = broker.tree();
    let acl = |path: &str| tree.get(path).expect("it is there").acl().clone();
    assert_eq!(
        ["/config/users/CN%3Dann", "/delegation_token/tokens/id"].map(acl),
        [AclList::closed(), AclList::closed()]
    );
    assert!(acl("/config/topics/orders").is_open());
}

#[test]
fn the_last_isr_members_stay_in_sync_and_epochs_advance_as_in_kafka() {
    let (empty, one, two) = (&[1][..], &[2, 0, 0, 0, 1][..], &[2, 0, 0, 0, 2][..]);
    let after = |changes: &[Vec<u8>]| {
        let partition = replayed(&[&records(), changes].concat()).topics["orders"].partitions[&0].clone();
        (partition.isr, partition.leader, partition.leader_epoch, partition.partition_epoch)
    };
    assert_eq!(
        after(&[change(&[(0, two), (1, &[0, 0, 0, 2])]), change(&[(1, &(-2_i32).to_be_bytes())])]),
        (vec![2], 2, 2, 3)
    );
    assert_eq!(after(&[change(&[(0, empty), (1, &[255; 4]), (6, two), (7, one)])]), (vec![2], -1, 2, 2));
    assert_eq!(after(&[change(&[(0, empty), (6, two)]), change(&[(6, empty), (7, one)])]).0, [1]);
}

#[test]
fn a_metadata_transaction_takes_effect_when_it_ends() {
    let [begin, end, abort] = [23, 24, 25].map(|kind| Writer::new(kind).finish());
    let removal = Writer::new(9).fixed(ORDERS).finish();
    for (last, is_removed) in
        [(vec![end.clone()], true), (vec![abort, begin.clone(), end], false), (vec![], false)]
    {
        let cluster = replayed(&[records(), vec![begin.clone(), removal.clone()], last].concat());
        assert_eq!(
            (cluster.topics.is_empty(), !cluster.configs.contains_key("topics/orders")),
            (is_removed, is_removed)
        );
    }
}

#[test]
fn the_log_continues_where_the_snapshot_ends() {
    let (all, shrink) = (records(), change(&[(0, &[2, 0, 0, 0, 1])]));
    let with_log_from = |first: usize| {
        let broker = Broker::with(&[]);
        fs::remove_file(broker.path(SEGMENT)).expect("it is there");
        let mut snapshot = Vec::new();
        write_snapshot(&mut snapshot, &all, 1).expect("memory");
        broker.write("d1/__cluster_metadata-0/00000000000000000050-0000000002.checkpoint", &snapshot);
        broker.write(
            &format!("d1/__cluster_metadata-0/{first:020}.log"),
            &batches(first, &vec![shrink.clone(); 3]).concat(),
        );
        (broker, snapshot)
    };
    assert_eq!(
        with_log_from(48).0.take_over(),
        Ok(format!("{:?}", replayed(&[all.clone(), vec![shrink.clone()]].concat())))
    );
    with_log_from(51).0.assert_refused("the offsets from 50 to 51 are missing");
    let (broker, snapshot) = with_log_from(50);
    let footer =
        log::Batch::iter(snapshot.clone().into()).last().expect("a batch").expect("it is whole").size();
    broker.write(
        "d1/__cluster_metadata-0/00000000000000000050-0000000002.checkpoint",
        &snapshot[..snapshot.len() - footer],
    );
    broker.assert_refused("its terminator is missing");
}

#[test]
fn what_a_node_would_lose_or_serve_wrongly_is_refused() {
    let with = |record: Vec<u8>| Broker::with(&[records(), vec![record]].concat());
    with(Writer::new(99).finish()).assert_refused("type 99");
    with(vec![1, 3, 9]).assert_refused("type 3 in version 9");
    with(Writer::new(21).byte(1).finish()).assert_refused("migrating from ZooKeeper to KRaft");
    let tiered = Writer::new(4).byte(2).bytes("orders").bytes("remote.storage.enable").bytes("true");
    with(tiered.finish()).assert_refused("older records of orders are in remote storage");
    let changed = |name: &str, content: &[u8]| {
        let broker = Broker::with(&records());
        broker.write(name, content);
        broker
    };
    changed("d2/orders-1/00000000000000000000.log", &[1; 40])
        .assert_refused("00000000000000000000.log: it contains messages in format 1");
    changed("d2/orders-0/00000000000000000000.log", b"").assert_refused("orders-0 also exists");
    changed("d2/meta.properties", b"version=1\nnode.id=1\ncluster.id=two\n")
        .assert_refused("broker ID or cluster ID differs");
    changed("d1/version-2/snapshot.0", b"").assert_refused("this Kafka cluster uses KRaft");
    let unmounted = Broker::with(&records());
    fs::remove_dir_all(unmounted.path("d2")).expect("it is there");
    unmounted.assert_refused("in the ISR of orders-1, but no log directory");
}

#[test]
fn zookeeper_mode_kafka_needs_its_own_metadata_at_the_configured_chroot() {
    let with_zookeeper = |id: &str, configured_chroot: &str| {
        let broker = Broker::with(&[]);
        fs::remove_dir_all(broker.path("d1/__cluster_metadata-0")).expect("it is there");
        let mut snapshot = Vec::new();
        crate::write_snapshot(&mut snapshot, &cluster().to_znodes(id, 0).expect("a tree"), tree::Zxid(0x999))
            .expect("memory");
        broker.write("zk/version-2/snapshot.999", &snapshot);
        let dirs = Directories {
            data_dir: Some(broker.path("zk")),
            chroot: Chroot::parse(configured_chroot).expect("a path"),
            ..broker.directories()
        };
        dirs.take_over(&World::system())
            .map(|report| report.taken[2].clone())
            .map_err(|error| error.to_string())
    };
    assert!(with_zookeeper("one", "/").expect("they fit").starts_with("2 partitions in"));
    assert!(
        with_zookeeper("one", "/kafka")
            .expect_err("another place")
            .contains("Set the chroot in zookeeper.connect to /.")
    );
    assert!(
        with_zookeeper("two", "/")
            .expect_err("another cluster")
            .contains("cluster one, which has no metadata in the tree")
    );
}

#[test]
fn an_export_has_the_partitions_and_all_the_metadata() {
    let broker = Broker::with(&records());
    broker.write("d2/gone-0/00000000000000000000.log", b"");
    broker.write("d2/log-start-offset-checkpoint", b"0\n2\norders 1 1\ngone 0 5\n");
    broker.take_over().expect("it is whole");
    let world = World::system();
    let dirs =
        ["d1", "d2"].map(|dir| Arc::new(LogDir::open(world.clone(), &broker.path(dir)).expect("it is free")));
    let report = crate::export_kafka(
        &world,
        &broker.tree(),
        &Chroot::default(),
        &dirs,
        1,
        false,
        &broker.path("back"),
    )
    .expect("a new directory");
    assert!(report.left[0].ends_with("gone-0"), "{report:?}");
    let read = |name: &str| fs::read(broker.path(name)).expect("a file");
    assert_eq!(read("back/orders-1/00000000000000000000.log"), read("d2/orders-1/00000000000000000000.log"));
    assert_eq!(read("back/log-start-offset-checkpoint"), b"0\n1\norders 1 1\n");
    assert_eq!(
        log::partition_of(&SystemDisk, &broker.path("back/orders-0"))
            .expect("a directory")
            .and_then(|(_, id)| id),
        Some(ORDERS)
    );
    let again = Broker::with(&[]);
    again.write(
        "d1/__cluster_metadata-0/00000000000000000001-0000000000.checkpoint",
        &read("back/bootstrap.checkpoint"),
    );
    assert_eq!(again.take_over(), Ok(exported(replayed(&records()))));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn a_torn_log_gives_every_whole_batch(at: Index) {
        let (all, broker) = (records(), Broker::with(&[]));
        let batches = batches(0, &all);
        let cut = at.index(batches.concat().len());
        broker.write(SEGMENT, &batches.concat()[..cut]);
        let whole = (0..all.len()).rfind(|count| batches[..*count].concat().len() <= cut).unwrap_or(0);
        match broker.take_over() {
            Ok(cluster) => prop_assert_eq!(cluster, format!("{:?}", replayed(&all[..whole]))),
            Err(reason) => prop_assert!(false, "{reason}"),
        }
    }

    #[test]
    fn a_flipped_bit_is_reported_or_harmless(at: Index, bit in 0..8) {
        let broker = Broker::with(&[]);
        let mut log = batches(0, &records()).concat();
        let at = at.index(log.len());
        log[at] ^= 1_u8 << bit;
        broker.write(SEGMENT, &log);
        match broker.take_over() {
            Ok(found) => prop_assert_eq!(found, exported(cluster())),
            Err(reason) => prop_assert!(reason.contains("__cluster_metadata-0"), "{reason}"),
        }
    }

    #[test]
    fn no_record_makes_the_reader_panic(kind in 0..30_u8, version in 0..3_u8, rest: Vec<u8>) {
        let mut replay = Replay::default();
        records().iter().for_each(|record| replay.apply(record).expect("it is known"));
        let is_refused = replay.apply(&[&[1, kind, version], &rest[..]].concat()).is_err();
        prop_assert!(is_refused || ![6, 13, 16, 29].contains(&kind));
    }
}
