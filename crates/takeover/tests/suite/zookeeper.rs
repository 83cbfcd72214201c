//! Tests that migrating ZooKeeper's files yields either Apache's tree or an error that names a file.
use crate::apache::{Operation, Server, entry};
use crate::home::{Files, Home, files_in, state_of};
use base::SystemDisk;
use history::Znodes;
use proptest::prelude::*;
use proptest::sample::Index;
use sha2::{Digest, Sha256};
use std::io::Write;
use std::time::{Duration, SystemTime};
use takeover::{read_snapshot, write_snapshot};
use tree::{AclList, NodeView, Owner, RawStat, SessionId, SessionImage, View, Zxid};

fn operations() -> impl Strategy<Value = Vec<Operation>> {
    proptest::collection::vec(any::<Operation>(), 1..60)
}

fn newest_snapshot(files: &Files) -> String {
    let zxid = |name: &&String| i64::from_str_radix(name.strip_prefix("snapshot.")?, 16).ok();
    files.keys().max_by_key(zxid).expect("a snapshot").clone()
}

fn refusal(files: &Files) -> String {
    Home::with(files).take_over().expect_err("it is refused")
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn servers_with_one_history_get_one_tree_whenever_they_wrote_snapshots(
        before in operations(), meanwhile in operations(), after in operations(), pace in 0..20_usize, is_modern: bool,
    ) {
        let (mut fuzzy, mut plain) = (Server::new(is_modern), Server::new(is_modern));
        fuzzy.serve(&before);
        fuzzy.snapshot(&meanwhile, pace);
        fuzzy.serve(&after);
        plain.serve(&[before, meanwhile, after].concat());
        let homes = [&fuzzy, &plain].map(|server| Home::with(&server.files()));
        prop_assert_eq!(homes[0].take_over(), Ok(plain.state.clone()));
        prop_assert_eq!(homes[1].take_over(), Ok(plain.state));
        prop_assert!(homes[0].head() == homes[1].head());
    }

    #[test]
    fn a_torn_log_gives_every_whole_transaction(all in operations(), at: Index, is_padded: bool) {
        let mut server = Server::new(true);
        let empty = server.state.clone();
        server.serve(&all);
        let mut files = server.files();
        let log = files.get_mut(server.log_name()).expect("the log");
        let (length, cut) = (log.len(), at.index(log.len()));
        // The header is written at one go, before the file is padded.
        log.truncate(cut);
        log.resize(if is_padded && cut >= 16 { length } else { cut }, 0);
        let whole = server.history.iter().rfind(|(end, _)| *end <= cut).map_or(empty, |(_, state)| state.clone());
        prop_assert_eq!(Home::with(&files).take_over(), Ok(whole));
    }

    #[test]
    fn a_flipped_bit_is_reported_or_harmless(file: Index, at: Index, bit in 0..8) {
        let server = Server::used();
        let mut files = server.files();
        let count = files.len();
        let (name, content) = files.iter_mut().nth(file.index(count)).expect("a file");
        let (name, at) = (name.clone(), at.index(content.len()));
        content[at] ^= 1_u8 << bit;
        match Home::with(&files).take_over() {
            Ok(state) => prop_assert_eq!(state, server.state),
            Err(reason) => prop_assert!(reason.contains(&format!("{name}:")), "{reason}"),
        }
    }

    #[test]
    fn a_truncated_snapshot_falls_back_to_the_previous_one(at: Index) {
        let server = Server::used();
        let mut files = server.files();
        let snapshot = files.get_mut(&newest_snapshot(&files)).expect("it is there");
        snapshot.truncate(at.index(snapshot.len()));
        prop_assert_eq!(Home::with(&files).take_over(), Ok(server.state));
    }

    #[test]
    fn files_of_another_server_are_noticed(own in operations(), other in operations(), after in operations()) {
        let count = own.len().min(other.len());
        let servers = [own, other].map(|before| {
            let mut server = Server::new(true);
            server.serve(&before[..count]);
            server.snapshot(&[], 0);
            server.serve(&after);
            // A session that begins or ends has a digest.
            server.serve(&[(0, 0, 0)]);
            server
        });
        let (mut files, name) = (servers[0].files(), newest_snapshot(&servers[0].files()));
        files.insert(name.clone(), servers[1].files()[&name].clone());
        // What the digest covers; the log may have overwritten all that differed. Sessions are not in it, and their ephemerals go with them.
        let covered = |mut state: crate::apache::State| {
            state.nodes.retain(|_, node| node.owner <= 0);
            state.nodes.values_mut().for_each(|node| node.user = None);
            state.nodes
        };
        if let Ok(state) = Home::with(&files).take_over() {
            prop_assert_eq!(covered(state), covered(servers[0].state.clone()));
        }
    }
}

#[test]
fn every_bit_of_the_lengths_in_the_last_log_is_guarded() {
    let mut server = Server::new(false);
    server.serve(&[(3, 0, 1), (3, 0, 1), (3, 1, 1)]);
    for start in [16, server.history[0].0, server.history[1].0] {
        for bit in 0..32 {
            let mut files = server.files();
            files.get_mut("log.1").expect("the log")[start + 8 + bit / 8] ^= 1 << (bit % 8);
            let reason = refusal(&files);
            assert!(
                reason.contains(&format!("log.1: this Apache ZooKeeper file is corrupt: at byte {start}")),
                "{reason}"
            );
        }
    }
}

#[test]
fn logs_that_are_missing_are_refused() {
    let mut server = Server::new(false);
    server.serve(&[(3, 0, 1); 4]);
    server.snapshot(&[(3, 1, 1), (4, 1, 1)], 2);
    let without =
        |names: &[&str]| server.files().into_iter().filter(|(name, _)| !names.contains(&&**name)).collect();
    assert!(
        refusal(&without(&["snapshot.4", "log.1"]))
            .contains("log.5: the transactions between 0x0 and 0x5 are missing")
    );
    assert!(refusal(&without(&["log.5"])).contains("refers to transaction 0x6, but the logs end at 0x4"));
    assert!(refusal(&without(&["snapshot.0", "snapshot.4", "log.1"])).contains("no snapshot"));
    let mut cut: Files = without(&["log.1", "log.5"]);
    cut.insert("snapshot.4".to_owned(), b"ZKSN".to_vec());
    assert!(refusal(&cut).contains("snapshot.4: it refers to transaction 0x4"));
    // A standalone 3.4 server starts without a snapshot.
    assert_eq!(Home::with(&without(&["snapshot.0", "snapshot.4"])).take_over(), Ok(server.state.clone()));
}

#[test]
fn a_prematurely_sealed_snapshot_falls_back_to_the_previous_one() {
    let server = Server::used();
    let mut files = server.files();
    let snapshot = files.get_mut(&newest_snapshot(&files)).expect("it is there");
    // The end mark, the first seal, and the two parts after it.
    snapshot.truncate(snapshot.len() - 5 - 13 - 54);
    let sum = u64::from(adler2::adler32_slice(snapshot));
    snapshot.extend([&sum.to_be_bytes()[..], b"\0\0\0\x01/"].concat());
    assert_eq!(Home::with(&files).take_over(), Ok(server.state));
}

#[test]
fn what_is_unknown_is_refused_by_name() {
    let mut server = Server::new(true);
    server.serve(&[(3, 0, 1)]);
    for name in ["snapshot.9.zst", "log.1.fixed", "log.old"] {
        let mut files = server.files();
        files.insert(name.to_owned(), Vec::new());
        assert!(refusal(&files).contains(&format!("{name}: it is not a recognized Apache ZooKeeper file")));
    }
    let mut files = server.files();
    let log = files.get_mut("log.1").expect("the log");
    log.truncate(server.history[0].0);
    log.extend(entry(&[&[0; 12][..], &2_i64.to_be_bytes(), &[0; 8], &77_i32.to_be_bytes()].concat()));
    assert!(refusal(&files).contains("type 77"));
}

#[test]
fn compressed_snapshots_are_read() {
    let mut server = Server::used();
    server.snapshot(&[], 0);
    let name = newest_snapshot(&server.files());
    let plain = &server.files()[&name];
    let mut gz = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gz.write_all(plain).expect("memory");
    let mut snappy = b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01".to_vec();
    for block in plain.chunks(100).map(|piece| snap::raw::Encoder::new().compress_vec(piece).expect("memory"))
    {
        snappy.extend([&(block.len() as u32).to_be_bytes()[..], &block].concat());
    }
    for (ending, content) in [("gz", gz.finish().expect("memory")), ("snappy", snappy)] {
        let file = |content: &[u8]| Files::from([(format!("{name}.{ending}"), content.to_vec())]);
        assert_eq!(Home::with(&file(&content)).take_over(), Ok(server.state.clone()), "{ending}");
        assert!(refusal(&file(&content[..content.len() / 2])).contains("truncated"), "{ending}");
    }
}

#[test]
fn servers_are_ranked_as_zab_ranks_them_and_are_ahead_of_every_client() {
    let ranked = [(3, 1), (4, 1), (2, 2), (3, 2), (2, 7)].map(|(count, current_epoch): (usize, i64)| {
        let mut server = Server::new(true);
        server.elect();
        server.serve(&vec![(3, 0, 1); count]);
        let mut files = server.files();
        files.insert("currentEpoch".to_owned(), current_epoch.to_string().into());
        let home = Home::with(&files);
        home.take_over().expect("it is whole");
        assert!(home.tree().last_zxid().0 >= server.last.max(current_epoch << 32));
        home.head().0
    });
    assert!(ranked.is_sorted_by(|one, next| one < next && one[20..] <= next[20..]), "{ranked:?}");
}

#[test]
fn what_apache_writes_after_a_takeover_stops_the_next_start() {
    let mut server = Server::used();
    let home = Home::with(&server.files());
    home.take_over().expect("it is whole");
    let touch = |server: &Server, seconds| {
        home.put(&server.files());
        let log = std::fs::File::options().write(true).open(home.path("version-2").join(server.log_name()));
        log.and_then(|log| log.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)))
            .expect("a time");
        home.directories().require_one_history(&SystemDisk).map_err(|error| error.to_string())
    };
    assert!(!home.directories().is_takeover_due(&SystemDisk).expect("it can be read"));
    assert_eq!(touch(&server, 8_000_000_000), Ok(()), "a copy of the same files");
    server.serve(&[(3, 0, 1)]);
    assert!(
        touch(&server, 9_000_000_000)
            .expect_err("two histories")
            .contains("has written to this directory since")
    );
}

#[test]
fn a_dry_run_writes_nothing() {
    let home = Home::with(&Server::used().files());
    let report = takeover::check_import(&SystemDisk, &[home.path("version-2")]).expect("it is whole").report;
    assert!(report.taken[1].ends_with("the tree's digest equals Apache's"), "{report:?}");
    assert_eq!(std::fs::read_dir(home.path("")).expect("a directory").count(), 1);
}

#[test]
fn an_export_is_taken_over_again_and_never_overwrites() {
    let server = Server::used();
    let home = Home::with(&server.files());
    home.take_over().expect("it is whole");
    let export = || {
        takeover::export_zookeeper(
            &SystemDisk,
            &home.tree(),
            home.tree().last_zxid(),
            None,
            3,
            &home.path("back"),
        )
    };
    assert_eq!(export().expect("a new folder").left, [""; 0], "sessions of Apache's keep their passwords");
    assert!(export().expect_err("it is in use").to_string().contains("Specify a new or empty directory"));
    assert_eq!(std::fs::read(home.path("back/myid")).expect("a file"), b"3\n");
    let again = Home::with(&files_in(&home.path("back/version-2")));
    assert_eq!(again.take_over(), Ok(server.state));
    assert!(again.tree().last_zxid() > home.tree().last_zxid());
}

#[test]
fn quotas_are_recounted_and_only_ephemerals_with_a_session_stay() {
    const SESSION: SessionId = SessionId(0x0100_0025_02b3_0000);
    let mut znodes = Znodes::default();
    znodes.add(View::Session(&SessionImage {
        id: SESSION,
        timeout_ms: 9,
        password_sha256: [0; 32],
        last_offset: 0,
    }));
    let quota =
        ["", "/q", "/q/zookeeper_limits", "/q/zookeeper_stats"].map(|rest| format!("/zookeeper/quota{rest}"));
    let persistent = ["/", "/zookeeper", "/q", "/q2"].into_iter().chain(quota.iter().map(String::as_str));
    let owned = [("/q/live", Owner::Session(SESSION)), ("/q/orphan", Owner::Session(SessionId(5 << 56)))];
    for (path, owner) in persistent.map(|path| (path, Owner::Persistent)).chain(owned) {
        let (acl, stat) = (&AclList::open(), RawStat::default());
        znodes.add(View::Node(NodeView { path, data: Some(b"123"), acl, owner, stat, last_offset: 0 }));
    }
    let mut file = Vec::new();
    write_snapshot(&mut file, &znodes, Zxid(9)).expect("memory");
    let read = read_snapshot(&file[..]).expect("it is whole");
    assert_eq!((read.znodes, read.last_zxid), (znodes, Some(Zxid(9))));
    let home = Home::with(&Files::from([("snapshot.9".to_owned(), file)]));
    home.take_over().expect("it is whole");
    let tree = home.tree();
    assert_eq!(state_of(&tree).nodes.keys().collect::<Vec<_>>(), ["/", "/q", "/q/live", "/q2"]);
    assert_eq!(tree.get(&quota[3]).and_then(|node| node.data()), Some(&b"count=2,bytes=6"[..]));
    // What java.util.Random gives for this id.
    let password = 0x0f4e_c4eb_f0e7_1f85_052d_38f2_b9f1_9b06_u128.to_be_bytes();
    assert_eq!(tree.session(SESSION).expect("it is open").password_sha256[..], Sha256::digest(password)[..]);
}

#[test]
fn damage_is_accepted_only_if_other_files_prove_the_whole_history() {
    let mut server = Server::new(false);
    server.serve(&[(3, 0, 1); 4]);
    server.snapshot(&[], 0);
    server.serve(&[(3, 1, 1); 2]);
    let mut files = server.files();
    files.get_mut("snapshot.4").expect("the snapshot")[0] ^= 1;
    assert_eq!(Home::with(&files).take_over(), Ok(server.state.clone()));
    files.get_mut("log.1").expect("the log").extend([0xff; 40]);
    assert_eq!(Home::with(&files).take_over(), Ok(server.state.clone()));
    let mut last_log_damaged = server.files();
    last_log_damaged.get_mut("log.5").expect("the log").extend([0xff; 40]);
    assert!(refusal(&last_log_damaged).contains("log.5:"));
    files.get_mut("log.1").expect("the log")[30] ^= 1;
    assert!(refusal(&files).contains("snapshot.4:"));
    files.retain(|name, _| !name.starts_with("log."));
    assert!(refusal(&files).contains("snapshot.4:"));
}
