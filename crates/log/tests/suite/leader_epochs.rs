//! Flipped bits in the leader epochs of batches and of `leader-epoch-checkpoint`, which no checksum covers.
use crate::common::{Bench, batch};
use crate::corruption::scrub;
use crate::damage::{EPOCH, log_file};
use log::{AppendOrigin, EpochStart, Log, LogOptions, WriterSpan};
use std::os::unix::fs::FileExt;

const CHECKPOINT: &str = "leader-epoch-checkpoint";

/// A log with one unflushed record for each of `epochs`.
fn written(bench: &Bench, epochs: &[i32], has_spans: bool) -> Log {
    let log = bench.open();
    for &epoch in epochs {
        log.add_writers(has_spans.then_some(WriterSpan { start_offset: 0, epoch, writer_id: 1 }));
        log.append(batch(&["a"]), epoch, AppendOrigin::Client).unwrap();
    }
    log
}

/// The directory of a process that crashed, in which the batch at `offset` has the epoch `wrong`.
fn crashed(epochs: &[i32], has_spans: bool, offset: i64, wrong: i32) -> Bench {
    let bench = Bench::new();
    drop(written(&bench, epochs, has_spans));
    let file = std::fs::OpenOptions::new().write(true).open(bench.log_path().join(log_file(0))).unwrap();
    let position = offset as usize * batch(&["a"]).size() + EPOCH.start;
    file.write_all_at(&wrong.to_be_bytes(), position as u64).unwrap();
    bench
}

#[test]
fn recovery_finds_an_epoch_that_the_next_batch_or_a_span_contradicts() {
    let epochs = [2, 2, 2, 3, 3, 6];
    let expected = written(&Bench::new(), &epochs, true).leader_epochs();
    let raised = [(0, 2050), (1, 3), (2, 6), (3, 7), (4, 11)];
    let lowered = [(0, 0), (0, i32::MIN + 2), (3, 2), (5, 4)];
    for (offset, wrong) in raised.into_iter().chain(lowered) {
        let log = crashed(&epochs, true, offset, wrong).open();
        assert_eq!(log.corrupt_offset(), Some(offset), "{wrong} at {offset}");
        assert_eq!(log.leader_epochs(), expected, "{wrong} at {offset}");
    }
    let log = crashed(&epochs, false, 1, 2050).open();
    assert_eq!((log.corrupt_offset(), log.leader_epochs()), (Some(1), expected));
}

#[test]
fn the_scrub_finds_a_negative_epoch_in_the_first_batch_of_a_log_without_spans() {
    let bench = crashed(&[0, 0, 0], false, 0, i32::MIN);
    let log = bench.open();
    assert!(scrub(&log).is_err());
    assert_eq!(log.corrupt_offset(), Some(0));
}

/// A log without spans that has one record for each of `epochs`. Its second segment starts at the offset `roll_at`.
fn in_two_segments(bench: &Bench, epochs: &[i32], roll_at: usize) -> Log {
    let log = written(bench, &epochs[..roll_at], false);
    log.roll().unwrap();
    for &epoch in &epochs[roll_at..] {
        log.append(batch(&["a"]), epoch, AppendOrigin::Client).unwrap();
    }
    log
}

#[test]
fn without_spans_the_scrub_finds_a_flipped_bit_in_the_last_batch_of_a_segment_or_an_epoch() {
    let epochs = [3, 3, 3, 6, 8, 9];
    // The last batch of a segment, of an epoch, and of both; and the only batch of an epoch.
    for (roll_at, offset) in [(2, 1), (4, 2), (3, 2), (5, 3)] {
        // At the end of an epoch, a small increase can be a superseded epoch.
        let is_within_epoch = epochs[offset] == epochs[offset + 1];
        for bit in [2, 3, 10, 17].into_iter().filter(|bit| is_within_epoch || *bit >= 10) {
            let bench = Bench::new();
            let log = in_two_segments(&bench, &epochs, roll_at);
            log.close().unwrap();
            let log = bench.open_with(true, 6);
            let path = bench.log_path().join(log_file(0));
            let file = std::fs::OpenOptions::new().write(true).open(path).unwrap();
            let position = offset * batch(&["a"]).size() + EPOCH.start;
            let wrong: i32 = epochs[offset] ^ (1 << bit);
            file.write_all_at(&wrong.to_be_bytes(), position as u64).unwrap();
            assert!(scrub(&log).is_err(), "{wrong} at {offset}, second segment at {roll_at}");
            assert_eq!(log.corrupt_offset(), Some(offset as i64));
        }
    }
}

#[test]
fn superseded_epochs_are_not_corruption() {
    for epochs in [&[0, 4, 2][..], &[0, 1024, 1024, 2][..], &[0, 1024, 2048, 2][..], &[0, 1025, 2][..]] {
        for roll_at in 1..epochs.len() {
            let bench = Bench::new();
            let log = in_two_segments(&bench, epochs, roll_at);
            assert!(scrub(&log).is_ok(), "{epochs:?}, second segment at {roll_at}");
        }
    }
    let bench = Bench::new();
    scrub(&written(&bench, &[0, 1024, 2], true)).unwrap();
}

#[test]
fn an_epoch_is_unconfirmed_only_if_a_single_batch_shows_it() {
    for (epochs, has_spans, is_confirmed) in
        [(&[2, 2, 3][..], true, true), (&[2, 2, 3, 3][..], false, true), (&[2, 2, 3][..], false, false)]
    {
        let bench = Bench::new();
        drop(written(&bench, epochs, has_spans));
        let log = bench.open();
        assert_eq!((log.corrupt_offset(), log.latest_epoch()), (None, Some(3)));
        assert_eq!(log.check_unconfirmed_epochs(|_| true).is_ok(), is_confirmed, "{epochs:?}");
    }
}

#[test]
fn no_restart_confirms_a_wrong_epoch() {
    let bench = crashed(&[2, 2], true, 1, 2050);
    drop(bench.open());
    let log = bench.open();
    assert!(log.check_unconfirmed_epochs(|it| it == EpochStart { epoch: 2050, start_offset: 1 }).is_err());
    log.close().unwrap();
    let log = bench.open_with(true, 2);
    assert_eq!((log.corrupt_offset(), log.latest_epoch()), (Some(1), Some(2)));
}

#[test]
fn a_checkpoint_that_contradicts_both_the_batches_and_their_spans_is_rebuilt() {
    let bench = Bench::new();
    let log = written(&bench, &[1, 1, 2, 2, 2, 4, 4], true);
    log.close().unwrap();
    let path = bench.log_path().join(CHECKPOINT);
    let intact = std::fs::read_to_string(&path).unwrap();
    for (entry, wrong) in [("1 0", "0 0"), ("2 2", "6 2"), ("2 2", "2 3"), ("4 5", "4 4"), ("4 5", "4 7")] {
        std::fs::write(&path, intact.replace(entry, wrong)).unwrap();
        let opened = bench.open_with(true, 7);
        assert_eq!((opened.corrupt_offset(), opened.leader_epochs()), (None, log.leader_epochs()), "{wrong}");
        assert_eq!(std::fs::read_to_string(&path).unwrap(), intact);
    }
}

#[test]
fn a_first_entry_that_leaves_batches_without_an_epoch_is_corrected() {
    let cases = [(&[1, 1, 1][..], "1 2"), (&[1, 1, 1][..], "1 8"), (&[1, 1, 2][..], "1 1")];
    let dropped = [(&[1, 1, 2][..], "1 4"), (&[1, 1, 2][..], "3 0")];
    for ((epochs, wrong), has_spans) in
        cases.into_iter().chain(dropped).flat_map(|it| [(it, false), (it, true)])
    {
        let bench = Bench::new();
        let log = written(&bench, epochs, has_spans);
        log.close().unwrap();
        let path = bench.log_path().join(CHECKPOINT);
        let intact = std::fs::read_to_string(&path).unwrap();
        std::fs::write(&path, intact.replace("1 0", wrong)).unwrap();
        let opened = bench.open_with(true, 3);
        assert_eq!((opened.corrupt_offset(), opened.leader_epochs()), (None, log.leader_epochs()), "{wrong}");
        assert_eq!(std::fs::read_to_string(&path).unwrap(), intact);
    }
}

#[test]
fn without_spans_a_repair_includes_all_batches_of_an_epoch_that_the_checkpoint_lacks() {
    let bench = Bench::new();
    written(&bench, &[1, 2, 2, 2, 4], false).close().unwrap();
    std::fs::write(bench.log_path().join(CHECKPOINT), "0\n3\n1 0\n6 1\n4 4\n").unwrap();
    assert_eq!(bench.open_with(true, 5).corrupt_offset(), Some(0));
}

#[test]
fn the_repair_of_a_log_without_records_removes_its_wrong_epoch() {
    let bench = Bench::new();
    let log = written(&bench, &[6], false);
    log.advance_high_watermark(1);
    log.delete_records_before(1).unwrap();
    log.check_leader_epochs(2);
    log.set_corrupt_segments_aside(log.refetch_offset().unwrap()).unwrap();
    assert_eq!((log.corrupt_offset(), log.latest_epoch()), (None, None));
}

#[test]
fn a_future_epoch_is_reported_as_a_loss_unless_the_batches_contradict_it() {
    let reports_loss = |bench: &Bench, log: Log| {
        log.check_leader_epochs(1);
        log.set_corrupt_segments_aside(log.refetch_offset().unwrap()).unwrap();
        assert_eq!(log.latest_epoch(), None);
        bench.world.problems.list().iter().any(|it| it.kind == "records_set_aside")
    };
    for (epochs, checkpoint, is_reported) in [
        (&[0, 0][..], "0\n1\n8 0\n", false),
        (&[0, 1, 1][..], "0\n2\n0 0\n9 1\n", false),
        (&[0, 9, 9][..], "0\n2\n0 0\n9 1\n", true),
    ] {
        let bench = Bench::new();
        written(&bench, epochs, false).close().unwrap();
        std::fs::write(bench.log_path().join(CHECKPOINT), checkpoint).unwrap();
        let log = bench.open_with(true, epochs.len() as i64);
        assert_eq!(reports_loss(&bench, log), is_reported, "{epochs:?}");
    }
    // No batch contradicts an epoch without records.
    let bench = Bench::new();
    let log = written(&bench, &[0, 0], false);
    log.start_epoch(9).unwrap();
    assert!(reports_loss(&bench, log));
}

#[test]
fn a_lower_epoch_after_deleted_records_survives_a_crash() {
    // The stored log start offset can be outdated after a crash.
    for (forgets_epoch, log_start_offset) in [(true, 2), (true, 0), (false, 2), (false, 0)] {
        let bench = Bench::new();
        let log = written(&bench, &[6, 6], false);
        log.flush().unwrap();
        log.advance_high_watermark(2);
        log.delete_records_before(2).unwrap();
        if forgets_epoch {
            log.truncate_to(2).unwrap();
        }
        log.append(batch(&["a"]), 1, AppendOrigin::Client).unwrap();
        drop(log);
        let log = Log::open(LogOptions { log_start_offset, ..bench.options(false, 2) }).unwrap();
        assert_eq!(log.corrupt_offset(), None, "{forgets_epoch}, {log_start_offset}");
        assert_eq!(log.leader_epochs(), [EpochStart { epoch: 1, start_offset: 2 }]);
    }
}

#[test]
fn an_epoch_without_records_does_not_return_after_an_append() {
    for (restarts, epoch) in [(true, 1), (true, 2), (false, 1), (false, 2)] {
        let bench = Bench::new();
        let mut log = written(&bench, &[1], false);
        log.start_epoch(6).unwrap();
        log.flush().unwrap();
        if restarts {
            drop(log);
            log = bench.open();
        }
        log.append(batch(&["a"]), epoch, AppendOrigin::Client).unwrap();
        drop(log);
        let log = bench.open();
        assert_eq!((log.corrupt_offset(), log.latest_epoch()), (None, Some(epoch)), "{restarts}");
    }
}
