//! A log on a disk that is full or nearly so, and data directories that are new or contain symbolic links.
use crate::common::{Bench, NOW, batch, contents, sequenced};
use base::reserve::{Reserve, ReserveSizes};
use log::{AppendOrigin, Batch, BatchBuilder, CleanupPolicy, Log, LogConfig, LogDir, Marker};
use std::sync::atomic::Ordering::Relaxed;

const MIB: u64 = 1 << 20;

fn bench(segment_bytes: u64) -> Bench {
    let base = Bench::without_tail();
    Bench { config: LogConfig { segment_bytes, ..base.config.clone() }, ..base }
}

/// Gives the disk a reserve of 8 MiB, for logs that are opened afterwards, and sets its free space.
fn set_usable(bench: &Bench, bytes: u64) {
    bench.faults.usable_bytes.store(bytes, Relaxed);
    let sizes = ReserveSizes { reserve_bytes: None, ballast_bytes: Some(0) };
    let create =
        || Reserve::for_directories(&bench.world.disk, &[bench.dir.path().to_owned()], sizes).remove(0);
    bench.faults.reserve.get_or_init(create).refresh().unwrap();
}

fn append(log: &Log, value: &str) {
    let end = log.append(batch(&[value]), 0, AppendOrigin::Client).unwrap().log_end_offset;
    log.advance_high_watermark(end);
}

fn values(log: &Log) -> Vec<String> {
    contents(log, log.log_start_offset()).into_iter().map(|(_, value)| value).collect()
}

#[test]
fn a_write_without_space_is_undone_and_the_log_stays_online() {
    let bench = bench(MIB);
    let log = bench.open();
    append(&log, "first");
    let size = log.size();
    let mut run = [sequenced(7, 0, 0, 1), sequenced(7, 0, 1, 1), sequenced(7, 0, 2, 1)];
    // Two whole batches and a part of the third reach the file.
    bench.faults.torn_bytes.store(2 * run[0].size() as u64 + 10, Relaxed);
    bench.faults.appends_find_no_space.store(true, Relaxed);
    assert!(log.append_run(&mut run, 5, None).unwrap_err().is_out_of_space());
    assert_eq!((log.offline_reason(), log.latest_epoch()), (None, Some(0)));
    assert_eq!(values(&log), ["first"]);
    assert_eq!(std::fs::metadata(bench.log_path().join(format!("{:020}.log", 0))).unwrap().len(), size);
    bench.faults.appends_find_no_space.store(false, Relaxed);
    let retried = log.append_run(&mut run[..1], 5, None).unwrap();
    assert!(!retried.duplicate && retried.first_offset == 1);
    drop(log);
    assert_eq!(values(&bench.open()), ["first", "v"]);
    base::marks::assert_reached("log.append_is_undone");
}

#[test]
fn a_roll_without_space_leaves_no_segment_that_the_active_one_could_overlap() {
    let bench = bench(300);
    let log = bench.open();
    append(&log, "first");
    let files = bench.files();
    bench.faults.rolls_find_no_space.store(true, Relaxed);
    assert!(log.append(batch(&[&"x".repeat(200)]), 0, AppendOrigin::Client).unwrap_err().is_out_of_space());
    assert_eq!(bench.files(), files);
    append(&log, "second");
    drop(log);
    assert_eq!(values(&bench.open()), ["first", "second"]);
    base::marks::assert_reached("log.roll_is_undone");
}

#[test]
fn a_run_that_fits_in_part_reports_that_part() {
    let size = batch(&["a"]).size() as u64;
    let bench = bench(2 * size);
    let log = bench.open();
    bench.faults.rolls_find_no_space.store(true, Relaxed);
    let mut run = ["a", "b", "c"].map(|value| batch(&[value]));
    let info = log.append_run(&mut run, 0, None).unwrap();
    assert_eq!((info.batches, info.last_offset), (2, 1));
    assert!(log.append_run(&mut run[2..], 0, None).unwrap_err().is_out_of_space());
    assert_eq!(values(&log), ["a", "b"]);
}

#[test]
fn indexes_and_epochs_without_space_are_written_by_a_later_flush() {
    let bench = bench(MIB);
    let log = bench.open();
    bench.faults.is_full.store(true, Relaxed);
    // More entries than the index buffers.
    (0..600).for_each(|_| append(&log, &"x".repeat(200)));
    assert!(log.flush().unwrap_err().is_out_of_space());
    assert_eq!((log.offline_reason(), log.flushed_offset(), contents(&log, 590).len()), (None, 0, 10));
    bench.faults.is_full.store(false, Relaxed);
    assert_eq!(log.flush().unwrap(), 600);
    drop(log);
    bench.faults.is_full.store(true, Relaxed);
    let log = bench.open();
    assert_eq!(contents(&log, 590).len(), 10, "recovery needs no space for the indexes");
    bench.faults.is_full.store(false, Relaxed);
    log.close().unwrap();
    assert!(std::fs::metadata(bench.log_path().join(format!("{:020}.index", 0))).unwrap().len() >= 599 * 8);
}

#[test]
fn an_fsync_without_space_takes_the_log_offline() {
    let bench = bench(MIB);
    let log = bench.open();
    append(&log, "first");
    log.flush().unwrap();
    append(&log, "second");
    bench.faults.syncs_find_no_space.store(true, Relaxed);
    assert!(log.flush().is_err() && log.offline_reason().is_some());
}

#[test]
fn within_the_reserve_only_markers_and_coordinator_records_are_appended() {
    let bench = bench(MIB);
    set_usable(&bench, 20 * MIB);
    let log = bench.open();
    log.append(sequenced(7, 0, 0, 1), 0, AppendOrigin::Client).unwrap();
    set_usable(&bench, 7 * MIB);
    assert!(log.append(batch(&["rejected"]), 0, AppendOrigin::Client).unwrap_err().is_out_of_space());
    assert!(log.append(sequenced(7, 0, 0, 1), 0, AppendOrigin::Client).unwrap().duplicate);
    let marker = Marker {
        producer_id: 8,
        producer_epoch: 0,
        coordinator_epoch: 0,
        commits: true,
        is_v2: false,
        decision_time_ms: None,
    };
    log.append_marker(marker, 0).unwrap();
    log.append(batch(&["offset"]), 0, AppendOrigin::Coordinator).unwrap();
    set_usable(&bench, MIB);
    assert!(log.append(batch(&["offset"]), 0, AppendOrigin::Coordinator).unwrap_err().is_out_of_space());
    set_usable(&bench, 20 * MIB);
    append(&log, "resumed");
    assert_eq!(log.log_end_offset(), 4);
}

#[test]
fn deleting_all_records_on_a_full_disk_frees_the_only_segment_without_delay() {
    let bench = bench(MIB);
    set_usable(&bench, 20 * MIB);
    let log = bench.open();
    append(&log, "first");
    set_usable(&bench, 7 * MIB);
    assert_eq!(log.delete_records_before(1).unwrap(), 1);
    log.remove_deleted_files().unwrap();
    assert_eq!((log.size(), log.segment_offsets()), (0, vec![1]));
    assert!(!bench.files().iter().any(|name| name.ends_with(".deleted")), "{:?}", bench.files());
}

#[test]
fn compaction_does_not_use_the_reserve() {
    let keyed = |key: u8| -> Batch {
        let mut builder = BatchBuilder::new(0);
        builder.append(NOW, Some(&[key]), Some(b"value"), &[]).unwrap();
        builder.build().unwrap()
    };
    let mut bench = bench(150);
    bench.config.cleanup = CleanupPolicy { delete: false, compact: true };
    set_usable(&bench, 20 * MIB);
    let log = bench.open();
    for round in 0..12 {
        log.advance_high_watermark(
            log.append(keyed(round % 3), 0, AppendOrigin::Client).unwrap().log_end_offset,
        );
    }
    let clean = || log.clean(&log.cleanable(None).unwrap(), MIB);
    set_usable(&bench, 7 * MIB);
    assert!(clean().unwrap_err().is_out_of_space() && log.offline_reason().is_none());
    assert!(!bench.files().iter().any(|name| name.ends_with(".cleaned")));
    set_usable(&bench, 20 * MIB);
    clean().unwrap();
    assert!(values(&log).len() < 12);
}

#[test]
fn the_parents_of_a_new_data_directory_are_flushed() {
    let bench = Bench::new();
    let _dir = LogDir::open(bench.world.clone(), &bench.dir.path().join("new/data")).unwrap();
    let synced = bench.faults.synced_dirs.lock();
    assert!(synced.contains(&bench.dir.path().join("new")) && synced.contains(&bench.dir.path().to_owned()));
}

#[test]
fn a_partition_behind_a_symbolic_link_is_found_and_deleted() {
    let (bench, elsewhere) = (Bench::new(), tempfile::tempdir().unwrap());
    append(&bench.open(), "first");
    let target = elsewhere.path().join("moved");
    std::fs::rename(bench.log_path(), &target).unwrap();
    std::os::unix::fs::symlink(&target, bench.log_path()).unwrap();
    let dir = LogDir::open(bench.world.clone(), bench.dir.path()).unwrap();
    let found = dir.logs().unwrap().remove(0);
    assert_eq!(values(&bench.open()), ["first"]);
    let deleted = dir.rename_for_deletion(&found.dir, &found.partition).unwrap();
    assert_eq!(dir.dirs_pending_deletion().unwrap(), std::slice::from_ref(&deleted));
    dir.remove_partition_dir(&deleted).unwrap();
    assert!(!target.exists() && std::fs::symlink_metadata(&deleted).is_err());
}
