//! A jump is the only gap that a log without gaps accepts.
use crate::common::{Bench, NOW, batch};
use log::{AppendOrigin, Batch, Log, Trust};

const FAR: i64 = 1 << 50;

/// A log with this many records before its jump.
fn jumped(records: i64) -> Bench {
    let bench = Bench::without_tail();
    let log = bench.open();
    for _ in 0..records {
        log.append(batch(&["before"]), 1, AppendOrigin::Client).unwrap();
    }
    log.append_with_offsets(&[Batch::jump(records, FAR, 1, NOW).unwrap()]).unwrap();
    log.flush().unwrap();
    bench
}

fn reopen(bench: &Bench) -> Log {
    Log::examine(bench.options(false, 0), Trust::Nothing { needed_from: 0 }).unwrap().open().unwrap()
}

#[test]
fn a_jump_survives_a_restart_and_can_be_truncated() {
    for records in [0, 2] {
        let bench = jumped(records);
        let log = reopen(&bench);
        assert_eq!((log.log_start_offset(), log.log_end_offset()), (0, FAR + 1));
        let limits = log::ReadLimits { max_bytes: 1, at_least_one: true, until: i64::MAX };
        let read = Batch::parse_one(&log.read(records, limits).unwrap().into_bytes()).unwrap();
        assert_eq!((read.start_offset(), read.header().base_offset), (records, FAR));
        assert_eq!(log.truncate_to(records).unwrap(), records);
    }
}

#[test]
fn a_jump_hides_no_lost_batch() {
    for (emptied, end) in [(0, 0), (FAR, 2)] {
        let bench = jumped(2);
        std::fs::write(bench.log_path().join(format!("{emptied:020}.log")), b"").unwrap();
        assert_eq!(reopen(&bench).log_end_offset(), end);
    }
}
