//! A tree that was loaded beside the running server must equal the one that is read after it has stopped.
use crate::apache::{Operation, Server};
use crate::home::{Files, Home};
use base::{SystemDisk, World};
use proptest::prelude::*;
use proptest::sample::Index;
use takeover::zookeeper::Prepared;

fn requests() -> impl Strategy<Value = Vec<Operation>> {
    proptest::collection::vec(any::<Operation>(), 1..40)
}

fn load(home: &Home) -> Prepared {
    Prepared::load(&SystemDisk, &home.directories()).expect("the files are complete")
}

/// Converts these final files, compares the result with an unprepared conversion, and returns whether the copy was used.
fn finish(home: &Home, prepared: Prepared, files: &Files) -> bool {
    std::fs::remove_dir_all(home.path("version-2")).expect("the directory exists");
    home.put(files);
    let report = home
        .directories()
        .take_over_prepared(&World::system(), Some(prepared))
        .expect("the files are complete");
    let unprepared = Home::with(files);
    unprepared.take_over().expect("the files are complete");
    assert!(home.head() == unprepared.head(), "the two conversions differ");
    report.taken.iter().any(|line| line.contains("the logs of the running server"))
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
