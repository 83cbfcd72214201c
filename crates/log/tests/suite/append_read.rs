//! Tests of the public log API: append, read, roll, reopen.

use crate::common::{Bench, NOW, batch, batch_at, contents};
use log::{AppendOrigin, LogConfig, LogError, ReadLimits};
use std::sync::atomic::Ordering;

const ALL: ReadLimits = ReadLimits { max_bytes: 1 << 20, at_least_one: true, until: i64::MAX };

#[test]
fn appended_batches_are_read_back_with_their_offsets() {
    for bench in [Bench::new(), Bench::without_tail()] {
        let log = bench.open();
        let first = log.append(batch(&["a", "b"]), 3, AppendOrigin::Client).expect("append");
        assert_eq!((first.first_offset, first.last_offset), (0, 1));
        let second = log.append(batch(&["c"]), 3, AppendOrigin::Client).expect("append");
        assert_eq!((second.first_offset, second.last_offset), (2, 2));
        let expected = [(0, "a"), (1, "b"), (2, "c")].map(|(offset, value)| (offset, value.to_owned()));
        assert_eq!(contents(&log, 0), expected);
        assert_eq!(log.latest_epoch(), Some(3));
    }
}

#[test]
fn a_batch_for_one_offset_is_rejected_after_another_append() {
    let bench = Bench::new();
    let log = bench.open();
    log.append(batch(&["a"]), 3, AppendOrigin::Client).expect("append");
    let late = log.append_at(batch(&["b"]), 3, 0);
    assert!(matches!(late, Err(LogError::UnexpectedOffset { offset: 0, end: 1 })));
    assert_eq!(log.append_at(batch(&["c"]), 3, 1).expect("append").first_offset, 1);
}

#[test]
fn a_group_of_batches_is_one_write() {
    let bench = Bench::new();
    let log = bench.open();
    let mut group = Vec::new();
    for offset in 0..50 {
        let mut batch = batch(&["value"]);
        batch.set_base_offset(offset);
        batch.set_leader_epoch(1);
        group.push(batch);
    }
    log.append_with_offsets(&group).expect("append");
    assert_eq!(bench.faults.vectored_writes.load(Ordering::Relaxed), 1);
    assert_eq!(log.log_end_offset(), 50);
    assert_eq!(contents(&log, 0).len(), 50);
    let back = log.append_with_offsets(&group[..1]);
    assert!(matches!(back, Err(LogError::UnexpectedOffset { offset: 0, end: 50 })));
}

#[test]
fn the_tail_is_read_from_memory() {
    let bench = Bench::new();
    let log = bench.open();
    log.append(batch(&["a"]), 0, AppendOrigin::Client).expect("append");
    let before = bench.faults.reads.load(Ordering::Relaxed);
    assert!(log.read(0, ALL).expect("read").size > 0);
    assert_eq!(bench.faults.reads.load(Ordering::Relaxed), before);
}

#[test]
fn kafka_2_10_the_first_batch_may_exceed_max_bytes() {
    for bench in [Bench::new(), Bench::without_tail()] {
        let log = bench.open();
        let size = log
            .append(batch(&["a", "b", "c"]), 0, AppendOrigin::Client)
            .map(|_| batch(&["a", "b", "c"]).size());
        let size = size.expect("append");
        log.append(batch(&["d"]), 0, AppendOrigin::Client).expect("append");
        let one = log.read(2, ReadLimits { max_bytes: 1, ..ALL }).expect("read");
        assert_eq!((one.size, one.base_offset()), (size, Some(0)), "the whole batch that holds offset 2");
        let none = log.read(2, ReadLimits { max_bytes: 1, at_least_one: false, ..ALL }).expect("read");
        assert_eq!(none.size, 0);
    }
}

#[test]
fn kafka_2_30_a_read_stays_in_its_segment() {
    for mut bench in [Bench::new(), Bench::without_tail()] {
        bench.config = LogConfig { segment_bytes: 200, ..bench.config };
        let log = bench.open();
        for value in 0..10 {
            log.append(batch(&[&format!("value-{value}")]), 0, AppendOrigin::Client).expect("append");
        }
        assert!(log.segment_offsets().len() > 2);
        let second = log.segment_offsets()[1];
        let data = log.read(0, ALL).expect("read").into_bytes();
        let last = log::Batch::iter(data).last().expect("a batch").expect("whole");
        assert_eq!(last.header().next_offset(), second);
        assert_eq!(contents(&log, 0).len(), 10);
    }
}

#[test]
fn reads_stop_below_the_bound() {
    for bench in [Bench::new(), Bench::without_tail()] {
        let log = bench.open();
        for value in ["a", "b", "c"] {
            log.append(batch(&[value]), 0, AppendOrigin::Client).expect("append");
        }
        let bounded = |until| log.read(0, ReadLimits { until, ..ALL }).expect("read").into_bytes();
        let count = |until| log::Batch::iter(bounded(until)).count();
        assert_eq!((count(0), count(1), count(2), count(3), count(9)), (0, 1, 2, 3, 3));
        assert!(log.read(3, ALL).expect("read at the end").chunks.is_empty());
        assert!(matches!(log.read(4, ALL), Err(LogError::OffsetOutOfRange { offset: 4, start: 0, end: 3 })));
        assert!(matches!(log.read(-1, ALL), Err(LogError::OffsetOutOfRange { .. })));
    }
}

#[test]
fn log_end_high_watermark_and_flushed_offset_are_independent() {
    let bench = Bench::new();
    let log = bench.open();
    log.append(batch(&["a", "b"]), 0, AppendOrigin::Client).expect("append");
    assert_eq!((log.log_end_offset(), log.flushed_offset(), log.high_watermark()), (2, 0, 0));
    assert_eq!(log.flush().expect("flush"), 2);
    assert_eq!((log.flushed_offset(), log.high_watermark()), (2, 0));
    assert_eq!(log.advance_high_watermark(7), 2);
    assert_eq!(log.advance_high_watermark(1), 2);
}

#[test]
fn flush_messages_withholds_records_and_flush_ms_flushes_them() {
    let mut bench = Bench::new();
    bench.config = LogConfig { flush_messages: 2, flush_ms: 500, ..bench.config };
    let log = bench.open();
    log.append(batch(&["a"]), 0, AppendOrigin::Client).expect("append");
    assert_eq!(log.acknowledgeable_end(), 1);
    log.append(batch(&["b"]), 0, AppendOrigin::Client).expect("append");
    assert_eq!(log.acknowledgeable_end(), 0);
    log.sync_records().expect("fsync");
    assert_eq!(log.acknowledgeable_end(), 2);
    log.append(batch(&["c"]), 0, AppendOrigin::Client).expect("append");
    log.flush_if_due().expect("not due");
    assert_eq!(log.durable_offset(), 2);
    bench.advance(500);
    log.flush_if_due().expect("flush");
    assert_eq!(log.flushed_offset(), 3);
}

#[test]
fn only_old_flushed_data_is_evicted_from_the_page_cache() {
    const MIB: u64 = 1 << 20;
    for (cached, expected) in [(MIB, 8 * MIB), (u64::MAX, 0)] {
        let mut bench = Bench::without_tail();
        bench.config = LogConfig { page_cache_bytes: cached, ..bench.config };
        let log = bench.open();
        let value = "x".repeat(MIB as usize);
        for _ in 0..10 {
            log.append(batch(&[&value]), 0, AppendOrigin::Client).expect("append");
        }
        assert_eq!(bench.faults.forgotten.load(Ordering::Relaxed), 0);
        log.flush().expect("flush");
        assert_eq!(bench.faults.forgotten.load(Ordering::Relaxed), expected);
        log.flush().expect("there is nothing to flush");
        assert_eq!(bench.faults.forgotten.load(Ordering::Relaxed), expected);
        assert!(contents(&log, 0).iter().all(|(_, content)| *content == value));
    }
}

#[test]
fn earlier_segments_are_fully_evicted_from_the_page_cache() {
    let mut bench = Bench::without_tail();
    let one = batch(&[&"x".repeat(1000)]);
    let size = one.size() as u64;
    bench.config = LogConfig { page_cache_bytes: 2 * size, segment_bytes: size, ..bench.config };
    let log = bench.open();
    for count in 1..10_u64 {
        log.append(one.clone(), 0, AppendOrigin::Client).expect("append");
        log.flush().expect("flush");
        assert_eq!(bench.faults.forgotten.load(Ordering::Relaxed), count.saturating_sub(2) * size);
    }
}

#[test]
fn segments_roll_by_record_time() {
    let mut bench = Bench::new();
    bench.config = LogConfig { segment_ms: 1000, ..bench.config };
    let log = bench.open();
    log.append(batch_at(NOW, &["a"]), 0, AppendOrigin::Client).expect("append");
    log.append(batch_at(NOW + 1000, &["b"]), 0, AppendOrigin::Client).expect("append");
    assert_eq!(log.segment_offsets(), [0]);
    let info = log.append(batch_at(NOW + 1001, &["c"]), 0, AppendOrigin::Client).expect("append");
    assert!(info.rolled);
    assert_eq!(log.segment_offsets(), [0, 2]);
    assert_eq!(log.flush_rolled().expect("flush"), 2);
}

#[test]
fn segments_without_timestamps_roll_by_the_monotonic_clock() {
    for change_ms in [-60_000, 60_000] {
        let mut bench = Bench::new();
        bench.config = LogConfig { segment_ms: 1000, ..bench.config };
        let log = bench.open();
        let append = || log.append(batch_at(-1, &["a"]), 0, AppendOrigin::Client).expect("append");
        append();
        bench.move_wall_clock(change_ms);
        for (elapsed_ms, rolls) in [(1000, false), (1, true)] {
            bench.advance(elapsed_ms);
            assert_eq!(append().rolled, rolls, "{change_ms}");
        }
    }
}

#[test]
fn a_batch_must_fit_a_segment() {
    let mut bench = Bench::new();
    bench.config = LogConfig { segment_bytes: 100, ..bench.config };
    let log = bench.open();
    let long = "x".repeat(100);
    let error = log.append(batch(&[&long]), 0, AppendOrigin::Client).expect_err("too large");
    assert!(matches!(error, LogError::TooLarge { limit: 100, .. }));
    log.append(batch(&["x"]), 0, AppendOrigin::Client).expect("a refusal leaves the log as it was");
}

#[test]
fn a_clean_shutdown_is_trusted_and_a_crash_recovers() {
    for clean in [true, false] {
        let mut bench = Bench::without_tail();
        bench.config = LogConfig { segment_bytes: 1000, ..bench.config };
        let log = bench.open();
        for value in 0..100 {
            log.append(batch(&[&value.to_string()]), value / 40, AppendOrigin::Client).expect("append");
        }
        let (before, epochs, segments) = (contents(&log, 0), log.leader_epochs(), log.segment_offsets());
        if clean {
            log.close().expect("close");
            assert!(matches!(
                log.append(batch(&["x"]), 0, AppendOrigin::Client),
                Err(LogError::Closed { .. })
            ));
        }
        drop(log);
        let log = bench.open_with(clean, 0);
        assert_eq!(contents(&log, 0), before);
        assert_eq!((log.leader_epochs(), log.segment_offsets()), (epochs, segments));
        assert_eq!(log.append(batch(&["next"]), 3, AppendOrigin::Client).expect("append").first_offset, 100);
    }
}

#[test]
fn appends_reads_and_maintenance_run_concurrently() {
    let mut bench = Bench::new();
    bench.config =
        LogConfig { segment_bytes: 2000, retention_bytes: 8000, file_delete_delay_ms: 0, ..bench.config };
    bench.tail = log::TailBudget::new(3000, 3000);
    let log = bench.open();
    const EACH: i64 = 300;
    std::thread::scope(|scope| {
        let appenders: Vec<_> = (0..3)
            .map(|_| {
                scope.spawn(|| {
                    for value in 0..EACH {
                        let info = log
                            .append(batch(&[&value.to_string()]), 0, AppendOrigin::Client)
                            .expect("append");
                        assert_eq!(info.first_offset, info.last_offset);
                        log.advance_high_watermark(info.log_end_offset);
                    }
                })
            })
            .collect();
        let maintainer = scope.spawn(|| {
            while log.log_end_offset() < 3 * EACH {
                log.flush().expect("flush");
                log.enforce_retention().expect("retention");
                log.remove_deleted_files().expect("removal");
            }
        });
        let reader = scope.spawn(|| {
            let mut offset = 0;
            while offset < 3 * EACH {
                match log.read(offset, ReadLimits { until: log.high_watermark(), ..ALL }) {
                    Ok(data) => {
                        for batch in log::Batch::iter(data.into_bytes()) {
                            let batch = batch.expect("whole batches, all below one megabyte");
                            assert_eq!(batch.header().base_offset, offset);
                            assert!(batch.crc_is_valid());
                            offset = batch.header().next_offset();
                        }
                    }
                    Err(LogError::OffsetOutOfRange { start, .. }) => offset = start,
                    Err(error) => panic!("{error}"),
                }
            }
        });
        for thread in appenders.into_iter().chain([maintainer, reader]) {
            thread.join().expect("no panic");
        }
    });
    assert_eq!(log.log_end_offset(), 3 * EACH);
    let left = contents(&log, log.log_start_offset());
    drop(log);
    let log = bench.open();
    assert_eq!(contents(&log, log.log_start_offset()), left);
}

#[test]
fn batches_that_were_appended_together_are_read_from_memory_as_from_the_file() {
    // Small batches that are joined, a large one between them, more than fit into one piece, and a segment boundary.
    let groups: [&[usize]; 5] = [&[1], &[1, 20, 5], &[9, 3000, 9, 9], &[1900; 20], &[7, 7]];
    let benches = [Bench::new(), Bench::without_tail()]
        .map(|bench| Bench { config: LogConfig { segment_bytes: 40_000, ..bench.config.clone() }, ..bench });
    let logs = benches.each_ref().map(|bench| {
        let log = bench.open();
        for sizes in groups {
            let mut batches: Vec<_> = sizes.iter().map(|size| batch(&["a", &"b".repeat(*size)])).collect();
            assert_eq!(log.append_run(&mut batches, 1, None).expect("append").batches, sizes.len());
        }
        log
    });
    assert!(benches[0].tail.used() > 38_000 && logs[0].segment_offsets().len() == 2);
    let end = logs[0].log_end_offset();
    for (offset, until) in (0..end).flat_map(|offset| [1, 2, 5, 40, end].map(|more| (offset, offset + more)))
    {
        for (max_bytes, at_least_one) in [(0, false), (0, true), (200, false), (4000, true), (1 << 20, false)]
        {
            let limits = ReadLimits { max_bytes, at_least_one, until };
            let [cached, read] = logs.each_ref().map(|log| log.read(offset, limits).expect("a read"));
            let of = |data: log::FetchData| (data.size, data.next_offset, data.into_bytes());
            assert_eq!(of(cached), of(read), "from {offset} with {limits:?}");
        }
    }
}

#[test]
fn read_count_of_a_lagging_reader_is_independent_of_segment_size() {
    let [short, long] = [500, 20_000].map(|count| {
        let base = Bench::without_tail();
        let bench = Bench { config: LogConfig { index_interval_bytes: 0, ..base.config.clone() }, ..base };
        let log = bench.open();
        log.append_run(&mut vec![batch(&["a"]); count], 0, None).expect("append");
        log.roll().expect("its index is written");
        let limits = ReadLimits { max_bytes: 1000, at_least_one: true, until: i64::MAX };
        let next = log.read(100, limits).expect("a read").next_offset.expect("whole batches");
        let before = bench.faults.reads.load(Ordering::Relaxed);
        assert_eq!(log.read(next, limits).expect("a read").base_offset(), Some(next));
        bench.faults.reads.load(Ordering::Relaxed) - before
    });
    assert_eq!(long, short);
}
