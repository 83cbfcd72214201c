//! A tree that was loaded beside the running server must equal the one that is read after it has stopped.
use crate::apache::{Operation, Server};
use crate::home::{Files, Home, files_in, state_of};
use base::{SystemDisk, World};
use ensemble::{EnsembleConfig, Preloaded, RunningEnsemble};
use proptest::prelude::*;
use proptest::sample::Index;
use takeover::zookeeper::Prepared;

fn requests() -> impl Strategy<Value = Vec<Operation>> {
    proptest::collection::vec(any::<Operation>(), 1..40)
}

fn load(home: &Home) -> Prepared {
    Prepared::load(&World::system(), &home.directories()).expect("the files are complete")
}

/// Converts these final files, compares the result with an unprepared conversion, and returns whether the copy was used.
fn finish(home: &Home, prepared: Prepared, files: &Files) -> bool {
    std::fs::remove_dir_all(home.path("version-2")).expect("the directory exists");
    home.put(files);
    let (_, preloaded) = home
        .directories()
        .take_over_prepared(&World::system(), Some(prepared))
        .expect("the files are complete");
    let unprepared = Home::with(files);
    unprepared.take_over().expect("the files are complete");
    let is_used = preloaded.is_some();
    assert_eq!(offsets_after_election(home, preloaded), offsets_after_election(&unprepared, None));
    assert!(home.head() == unprepared.head(), "the two conversions differ");
    let segments = files_in(&home.path("__znodes-0")).into_keys().filter(|name| name.ends_with(".log"));
    assert_eq!(segments.count(), 1, "the patches are deleted");
    is_used
}

/// Runs a node, and returns the offset of each record in its tree.
#[tokio::main]
async fn offsets_after_election(home: &Home, preloaded: Option<Preloaded>) -> Vec<(String, i64)> {
    let config = EnsembleConfig::new(home.path(""), 1, uuid::Uuid::from_u128(1));
    let node = RunningEnsemble::start_preloaded(World::system(), config, None, preloaded).expect("it starts");
    node.ensemble().serving().await.expect("it is elected");
    let mut offsets = Vec::new();
    let copied = node.ensemble().copy_tree(|record| match record {
        tree::View::Node(node) if node.path.starts_with("/zookeeper") => {}
        tree::View::Node(node) => offsets.push((node.path.to_owned(), node.last_offset)),
        tree::View::Session(session) => offsets.push((session.id.to_string(), session.last_offset)),
    });
    copied.expect("the patches are compacted");
    node.stop().await.expect("it stops");
    offsets
}

#[test]
fn the_stop_of_the_server_writes_no_snapshot_and_survives_a_crash_at_any_step() {
    for steps in 0.. {
        let mut server = Server::used();
        let home = Home::with(&server.files());
        let prepared = load(&home);
        let before = files_in(&home.path(".zoolog_prepared"));
        server.serve(&[(3, 1, 1), (5, 2, 2), (0, 0, 1)]);
        home.put(&server.files());
        let is_done = home
            .directories()
            .take_over_prepared(&crate::crashes::dying_after(steps), Some(prepared))
            .is_ok();
        if !home.path("__znodes-0").exists() {
            home.take_over().unwrap();
        }
        assert_eq!(state_of(&home.tree()), server.state);
        assert!(!home.path(".zoolog_prepared").exists());
        if is_done {
            let (name, content) = home.head();
            return assert!(before.get(&name) == Some(&content));
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn partial_entries_and_new_logs_are_followed(before in requests(), during in requests(), after in requests(), cut: Index, is_modern: bool) {
        let mut server = Server::new(is_modern);
        server.serve(&before);
        let home = Home::with(&server.files());
        let prepared = load(&home);

        let start = server.history.last().expect("a transaction").0;
        server.serve(&during);
        let mut files = server.files();
        let log = files.get_mut(server.log_name()).expect("the log");
        let visible = start + cut.index(log.len() - start);
        log[visible..].fill(0);
        home.put(&files);
        let prepared = prepared.update(&SystemDisk, &home.directories()).expect("the log continues the copy");

        server.snapshot(&after, 3);
        prop_assert!(finish(&home, prepared, &server.files()));
    }

    /// Without digests, nothing else would reveal the uncommitted transactions.
    #[test]
    fn a_truncated_log_discards_the_copy(committed in requests(), uncommitted in requests(), later in requests()) {
        let (mut deposed, mut truncated) = (Server::new(false), Server::new(false));
        deposed.serve(&[committed.clone(), uncommitted].concat());
        let home = Home::with(&deposed.files());
        let prepared = load(&home);
        truncated.serve(&committed);
        truncated.elect();
        truncated.serve(&later);
        prop_assert!(!finish(&home, prepared, &truncated.files()));
    }

    #[test]
    fn a_snapshot_from_the_leader_discards_the_copy(shared in requests(), missed in requests(), later in requests()) {
        let (mut lagging, mut leader) = (Server::new(false), Server::new(false));
        lagging.serve(&shared);
        let home = Home::with(&lagging.files());
        let prepared = load(&home);
        leader.serve(&[shared, missed].concat());
        leader.snapshot(&[], 0);
        leader.elect();
        leader.serve(&later);
        let mut files = leader.files();
        files.extend(lagging.files());
        prop_assert!(!finish(&home, prepared, &files));
    }
}
