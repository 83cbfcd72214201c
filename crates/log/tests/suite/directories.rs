//! Data directories: lock, checkpoints, names, deletion.
use crate::common::{Bench, batch, contents};
use log::{AppendOrigin, Checkpoint, LogDir, LogDirError, TopicPartition};

#[test]
fn a_data_directory_is_locked_exclusively() {
    let bench = Bench::new();
    let dir = LogDir::open(bench.world.clone(), bench.dir.path()).expect("the directory opens");
    let second = LogDir::open(bench.world.clone(), bench.dir.path()).expect_err("it is in use");
    assert!(matches!(second, LogDirError::Locked { .. }));
    assert!(second.to_string().contains("in use by another process"), "{second}");
    drop(dir);
    LogDir::open(bench.world.clone(), bench.dir.path()).expect("the directory is free again");
}

#[test]
fn the_clean_shutdown_marker_applies_once() {
    let bench = Bench::new();
    let dir = LogDir::open(bench.world.clone(), bench.dir.path()).expect("opens");
    assert!(!dir.was_clean());
    dir.mark_clean(None).expect("marked");
    drop(dir);
    let dir = LogDir::open(bench.world.clone(), bench.dir.path()).expect("opens");
    assert!(dir.was_clean());
    drop(dir);
    let dir = LogDir::open(bench.world.clone(), bench.dir.path()).expect("opens");
    assert!(dir.was_clean(), "no log was opened since");
    dir.begin_changes().expect("taken away");
    assert!(dir.was_clean(), "what is opened now needs no recovery");
    drop(dir);
    assert!(!LogDir::open(bench.world.clone(), bench.dir.path()).expect("opens").was_clean());
}

#[test]
fn checkpoints_have_the_format_of_kafka() {
    let bench = Bench::new();
    let dir = LogDir::open(bench.world.clone(), bench.dir.path()).expect("opens");
    assert!(dir.read_checkpoint(Checkpoint::Cleaner).expect("missing").is_empty());
    let offsets = [(TopicPartition::new("b", 10), 7), (TopicPartition::new("a.b_c-d", 2), 1 << 40)].into();
    dir.write_checkpoint(Checkpoint::HighWatermark, &offsets).expect("written");
    let path = bench.dir.path().join("replication-offset-checkpoint");
    assert_eq!(std::fs::read_to_string(&path).expect("the file"), "0\n2\na.b_c-d 2 1099511627776\nb 10 7\n");
    assert_eq!(dir.read_checkpoint(Checkpoint::HighWatermark).expect("read"), offsets);
    for bad in ["1\n0\n", "0\n2\na 0 1\n", "0\n1\na b c\n", "0\n1\na 0 1 2\n", "x"] {
        std::fs::write(&path, bad).expect("written");
        assert!(dir.read_checkpoint(Checkpoint::HighWatermark).is_err(), "{bad:?}");
    }
    std::fs::write(&path, "").expect("written");
    assert!(dir.read_checkpoint(Checkpoint::HighWatermark).expect("empty, as Kafka creates it").is_empty());
}

#[test]
fn partition_directories_are_found_by_name() {
    let bench = Bench::new();
    let dir = LogDir::open(bench.world.clone(), bench.dir.path()).expect("opens");
    for name in [
        "events-0",
        "with-dash.and_dot-12",
        "events-0.0123456789abcdef0123456789abcdef-delete",
        "snapshot",
        "x-",
        "-1",
        "a-1x",
    ] {
        std::fs::create_dir(bench.dir.path().join(name)).expect("a directory");
    }
    std::fs::write(bench.dir.path().join("file-0"), b"").expect("a file");
    let id = uuid::Uuid::from_u128(0x1234);
    let log = bench.open();
    log.belongs_to(id);
    log.write_partition_metadata().expect("metadata");
    let logs = dir.logs().expect("scanned");
    let names: Vec<_> = logs.iter().map(|found| (found.partition.to_string(), found.topic_id)).collect();
    assert_eq!(names, [("events-0".to_owned(), Some(id)), ("with-dash.and_dot-12".to_owned(), None)]);
    assert_eq!(dir.dirs_pending_deletion().expect("scanned").len(), 1);
    let text = std::fs::read_to_string(bench.log_path().join("partition.metadata")).expect("the file");
    assert_eq!(text, "version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAASNA");
}

#[test]
fn partition_metadata_is_written_before_the_first_batch() {
    let bench = Bench::new();
    let (log, id) = (bench.open(), uuid::Uuid::from_u128(0x1234));
    log.belongs_to(id);
    let marked = || {
        LogDir::open(bench.world.clone(), bench.dir.path()).expect("opens").logs().expect("scanned")[0]
            .topic_id
    };
    assert_eq!(marked(), None, "a new topic doesn't wait for that");
    log.append(batch(&["a"]), 0, AppendOrigin::Client).expect("append");
    assert_eq!(marked(), Some(id));
}

#[test]
fn a_deleted_topic_does_not_come_back() {
    let bench = Bench::new();
    let dir = LogDir::open(bench.world.clone(), bench.dir.path()).expect("opens");
    let log = bench.open();
    log.append(batch(&["a"]), 0, AppendOrigin::Client).expect("append");
    log.close().expect("close");
    let to_delete = dir.rename_for_deletion(log.dir(), log.partition()).expect("renamed");
    assert!(dir.logs().expect("scanned").is_empty());
    assert_eq!(dir.dirs_pending_deletion().expect("scanned"), std::slice::from_ref(&to_delete));
    // The topic may be created again at once.
    let log = bench.open();
    assert!(contents(&log, 0).is_empty());
    dir.remove_partition_dir(&to_delete).expect("removed");
    dir.remove_partition_dir(&to_delete).expect("gone already");
    assert!(dir.dirs_pending_deletion().expect("scanned").is_empty());
    let long = TopicPartition::new("t".repeat(249), 7);
    std::fs::create_dir(dir.partition_dir(&long)).expect("a directory");
    let to_delete = dir.rename_for_deletion(&dir.partition_dir(&long), &long).expect("renamed");
    assert_eq!(to_delete.file_name().map(|name| name.len()), Some(255));
}
