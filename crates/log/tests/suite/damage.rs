//! Corruption below the flushed offset: what remains readable, what is set aside, and that scanning modifies nothing.
use crate::common::{Bench, NOW, batch, batch_at, contents};
use base::World;
use log::{AppendOrigin, Batch, Log, LogConfig, LogOptions, ReadLimits, TopicPartition, Trust};
use std::collections::BTreeMap;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// The position of the leader epoch in a batch, which reads do not check.
pub(crate) const EPOCH: std::ops::Range<usize> = 12..16;

/// A fixture whose log has `count` flushed batches of two records each, in segments of `segment_bytes`.
pub(crate) fn filled(count: i64, segment_bytes: u64) -> (Bench, Vec<(i64, String)>) {
    let mut bench = Bench::without_tail();
    bench.config = LogConfig { segment_bytes, ..bench.config };
    let log = bench.open();
    for value in 0..count {
        let batch = batch_at(NOW + value, &[&format!("value {value}"), "x"]);
        let epoch = (value / 7) as i32;
        log.add_writers([log::WriterSpan { start_offset: 0, epoch, writer_id: 1 }]);
        log.append(batch, epoch, AppendOrigin::Client).expect("append");
    }
    log.flush().expect("flush");
    let before = contents(&log, 0);
    (bench, before)
}

/// Every file of a directory with its content.
pub(crate) fn files(dir: &Path) -> BTreeMap<String, Vec<u8>> {
    let entries = std::fs::read_dir(dir).expect("the directory").map(|entry| entry.expect("an entry"));
    entries
        .map(|entry| {
            (entry.file_name().to_string_lossy().into_owned(), std::fs::read(entry.path()).expect("a file"))
        })
        .collect()
}

pub(crate) fn log_file(base: i64) -> String {
    format!("{base:020}.log")
}

/// Flips a bit in place, because the file system would flush a file that is rewritten.
pub(crate) fn flip(path: &Path, position: usize) {
    let file = std::fs::OpenOptions::new().read(true).write(true).open(path).expect("the file");
    let mut byte = [0];
    file.read_exact_at(&mut byte, position as u64).expect("read");
    file.write_all_at(&[byte[0] ^ 4], position as u64).expect("damaged");
}

fn options(bench: &Bench) -> LogOptions {
    LogOptions {
        world: bench.world.clone(),
        dir: bench.log_path(),
        partition: TopicPartition::new("events", 0),
        config: bench.config.clone(),
        clean_shutdown: false,
        recovery_point: i64::MAX,
        log_start_offset: 0,
        high_watermark: 0,
        tail: bench.tail.clone(),
    }
}

#[test]
fn flushed_data_is_set_aside_and_can_be_restored() {
    let (bench, before) = filled(40, 600);
    let whole = files(&bench.log_path());
    let log = bench.open();
    let (bases, epochs) = (log.segment_offsets(), log.leader_epochs());
    drop(log);
    let victim = bench.log_path().join(log_file(bases[2]));
    let last = whole[&log_file(bases[2])].len() - 1;
    flip(&victim, last);
    let damaged = std::fs::read(&victim).expect("the file");
    // The recovery point is within the third segment, which is therefore scanned again.
    let log = bench.open_with(false, bases[3] - 1);
    let after = contents(&log, 0);
    assert!(after.len() < before.len() && after == before[..after.len()], "a prefix is served");
    log.close().expect("closed");
    drop(log);
    let found = files(&bench.log_path());
    assert_eq!(found[&format!("{}.damaged", log_file(bases[2]))], damaged);
    for base in &bases[3..] {
        assert_eq!(found[&format!("{}.damaged", log_file(*base))], whole[&log_file(*base)], "segment {base}");
    }
    // An operator repairs the bit and restores the files, as docs/operating/corruption.md describes.
    for (name, content) in found {
        if let Some(name) = name.strip_suffix(".damaged") {
            std::fs::write(bench.log_path().join(name), content).expect("put back");
        }
    }
    flip(&victim, last);
    std::fs::remove_file(victim.with_extension("index")).expect("removed");
    let log = bench.open_with(true, 0);
    assert_eq!((contents(&log, 0), log.leader_epochs()), (before, epochs));
}

#[test]
fn a_second_corruption_preserves_the_files_set_aside_by_the_first() {
    let (bench, _) = filled(10, 100_000);
    let victim = bench.log_path().join(log_file(0));
    for _ in 0..2 {
        flip(&victim, 300);
        let log = bench.open_with(false, 20);
        log.append(batch(&["and on"]), 9, AppendOrigin::Client).expect("append");
        log.append(batch(&["and on"]), 9, AppendOrigin::Client).expect("append");
        log.flush().expect("flush");
    }
    let found = files(&bench.log_path());
    let aside: Vec<_> = found.keys().filter(|name| name.contains(".damaged")).collect();
    assert_eq!(aside, ["00000000000000000000.log.damaged", "00000000000000000000.log.damaged-2"]);
}

#[test]
fn an_unflushed_torn_tail_is_not_set_aside() {
    let (bench, _) = filled(10, 100_000);
    flip(&bench.log_path().join(log_file(0)), 300);
    let log = bench.open_with(false, 2);
    assert!(log.log_end_offset() < 20);
    assert_eq!(bench.files().into_iter().find(|name| name.contains("damaged")), None);
}

/// Crashes after each file change in turn. Every segment must still exist unchanged, either in place or set aside.
#[test]
fn a_crash_while_files_are_set_aside_loses_nothing() {
    for changes in 0.. {
        let (bench, before) = filled(24, 600);
        let bases = bench.open().segment_offsets();
        flip(&bench.log_path().join(log_file(bases[1])), 150);
        let damaged = files(&bench.log_path());
        bench.faults.dies_after.set(changes.into()).expect("set once");
        let done = bench.try_open(false, bases[2] - 1).is_ok();
        let healthy = Bench { world: World::system(), ..bench };
        let after = contents(&healthy.open_with(false, bases[2] - 1), 0);
        assert!(!after.is_empty() && after == before[..after.len()], "after {changes} changes");
        let found = files(&healthy.log_path());
        for base in &bases {
            let name = log_file(*base);
            let is_kept = |(found, content): (&String, &Vec<u8>)| {
                found.starts_with(&name) && *content == damaged[&name]
            };
            assert!(found.iter().any(is_kept), "segment {base} after {changes} changes");
        }
        if done {
            assert!(changes > 5);
            return;
        }
    }
}

#[test]
fn scanning_modifies_nothing() {
    let (bench, _) = filled(40, 600);
    let bases = bench.open().segment_offsets();
    let path = bench.log_path();
    flip(&path.join(log_file(bases[3])), 150);
    std::fs::remove_file(path.join(format!("{:020}.index", bases[1]))).expect("an index");
    std::fs::write(path.join(format!("{}.deleted", log_file(bases[4]))), b"x").expect("a leftover");
    let before = files(&path);
    for trust in [Trust::Flushed, Trust::Nothing { needed_from: 0 }] {
        let examined = Log::examine(options(&bench), trust).expect("it can be read");
        let mut seen = 0;
        let behind = examined.read_after_damage(|_| seen += 1).expect("it can be read");
        assert_eq!(behind.batches, seen);
        if trust != Trust::Flushed {
            let damage = examined.damage().expect("it is found");
            assert_eq!((examined.end_offset(), behind.next_offset), (damage.offset, 80));
            let mut read = 0;
            examined.read_before(5, |batch| read += batch.header().record_count).expect("it can be read");
            assert_eq!(i64::from(read), damage.offset - 4, "from the batch that holds offset 5 on");
        }
        drop(examined);
        assert_eq!(files(&path), before);
    }
}

/// Whichever bit is flipped below the first needed offset, everything from that offset on is served, and nothing corrupt is.
#[test]
fn corruption_below_the_needed_offset_advances_the_log_start() {
    let (bench, before) = filled(24, 900);
    let needed_from = 30;
    let whole = files(&bench.log_path());
    let bases = bench.open().segment_offsets();
    for base in bases.iter().filter(|base| **base < needed_from) {
        let name = log_file(*base);
        let mut start = 0;
        for batch in Batch::iter(whole[&name].clone().into()).map(|batch| batch.expect("whole")) {
            let (from, size) = (start, batch.size());
            start += size;
            if batch.header().next_offset() > needed_from {
                break;
            }
            for at in (0..size).step_by(3).filter(|at| !EPOCH.contains(at)) {
                flip(&bench.log_path().join(&name), from + at);
                let examined =
                    Log::examine(options(&bench), Trust::Nothing { needed_from }).expect("it can be read");
                assert!(
                    examined.damage().is_none(),
                    "byte {at} of {:?}: {:?}",
                    batch.header(),
                    examined.damage()
                );
                let log = examined.open().expect("it opens");
                let begins = log.log_start_offset();
                assert_eq!(begins, batch.header().next_offset(), "byte {at}");
                assert_eq!(contents(&log, begins), before[begins as usize..], "byte {at}");
                drop(log);
                flip(&bench.log_path().join(&name), from + at);
            }
        }
    }
    let log =
        Log::examine(options(&bench), Trust::Nothing { needed_from }).expect("read").open().expect("opened");
    assert_eq!(contents(&log, 0), before, "the repaired log is complete");
}

#[test]
fn a_missing_segment_is_corruption_in_a_gapless_log() {
    let (bench, _) = filled(40, 600);
    let bases = bench.open().segment_offsets();
    std::fs::remove_file(bench.log_path().join(log_file(bases[2]))).expect("removed");
    let examined = Log::examine(options(&bench), Trust::Nothing { needed_from: 0 }).expect("it can be read");
    assert_eq!(examined.damage().map(|damage| damage.offset), Some(bases[2]));
    let examined =
        Log::examine(options(&bench), Trust::Nothing { needed_from: bases[3] }).expect("it can be read");
    assert_eq!((examined.damage(), examined.start_offset()), (None, bases[3]));
    base::marks::assert_reached("log.recovery_finds_gap_between_segments");
}

/// An index only provides a starting position, so no bit flip in it may change the result of a read.
#[test]
fn no_bit_of_an_index_changes_what_is_served() {
    let (bench, before) = filled(60, 2500);
    bench.open().close().expect("closed");
    let whole = files(&bench.log_path());
    let one_batch = ReadLimits { max_bytes: 1, at_least_one: true, until: i64::MAX };
    let times = |log: &Log| -> Vec<_> {
        (0..61)
            .step_by(5)
            .map(|ms| log.offset_for_timestamp(NOW + ms).expect("by time").map(|found| found.offset))
            .collect()
    };
    let expected = times(&bench.open_with(true, 0));
    for (name, content) in whole.iter().filter(|(name, _)| name.ends_with("index")) {
        for at in (0..content.len()).step_by(3) {
            flip(&bench.log_path().join(name), at);
            let log = bench.open_with(true, i64::MAX);
            assert_eq!(log.log_end_offset(), 120, "byte {at} of {name}");
            assert_eq!(contents(&log, 0), before, "byte {at} of {name}");
            for offset in (0..120).step_by(7) {
                let data = log.read(offset, one_batch).expect("a read");
                assert_eq!(data.base_offset(), Some(offset - offset % 2), "byte {at} of {name}");
            }
            assert_eq!(times(&log), expected, "byte {at} of {name}");
            let newest = log.max_timestamp_offset().expect("by time").expect("found");
            assert_eq!((newest.timestamp, newest.offset), (NOW + 59, 118), "byte {at} of {name}");
            drop(log);
            for (name, content) in &whole {
                std::fs::write(bench.log_path().join(name), content).expect("mended");
            }
        }
    }
}

#[test]
fn a_wrong_leader_epoch_is_found_in_the_checkpoint_and_in_a_batch() {
    let bench = Bench::new();
    let (log, one) = (bench.open(), crate::common::batch(&["v"]));
    for _ in 0..4 {
        log.append(one.clone(), 1, log::AppendOrigin::Client).expect("append");
    }
    log.close().expect("close");
    assert_eq!(bench.open_with(true, 4).corrupt_offset(), None);
    let examine =
        || Log::examine(options(&bench), Trust::Nothing { needed_from: 0 }).expect("it can be read");

    std::fs::write(bench.log_path().join("leader-epoch-checkpoint"), "0\n1\n3 0\n").expect("write");
    assert_eq!(bench.open_with(true, 4).corrupt_offset(), Some(0));
    assert_eq!(examine().open().expect("it opens").epoch_at(3), Some(1));

    flip(&bench.log_path().join(log_file(0)), 2 * one.size() + 14);
    assert_eq!(examine().damage().map(|damage| damage.offset), Some(2));
}
