//! Shared test helpers: a `World` with a manual clock and a fault-injecting disk, and small batches.

use base::reserve::Reserve;
use base::test_disk::{self, Call, Operation, TestDisk};
use base::{Clock, Mutex, OpenMode, Space, World};
use log::{
    Batch, BatchBuilder, Compression, Log, LogConfig, LogOptions, Scratch, TailBudget, TopicPartition,
};
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, OnceLock};

/// A clock that advances only when the test sets it.
pub(crate) struct ManualClock {
    now_ms: AtomicI64,
    /// Added to the wall clock only.
    wall_offset_ms: AtomicI64,
}

impl Clock for ManualClock {
    fn wall_ms(&self) -> i64 {
        self.now_ms.load(Ordering::Relaxed) + self.wall_offset_ms.load(Ordering::Relaxed)
    }

    fn monotonic_ms(&self) -> u64 {
        self.now_ms.load(Ordering::Relaxed) as u64
    }

    fn monotonic_us(&self) -> u64 {
        self.monotonic_ms() * 1000
    }
}

/// The faults to inject into a disk, and counters of its operations.
#[derive(Default)]
pub(crate) struct Faults {
    pub(crate) fail_writes: AtomicBool,
    pub(crate) fail_syncs: AtomicBool,
    /// Let this many bytes of the next failing write through.
    pub(crate) torn_bytes: AtomicU64,
    /// Fail all changes to file lengths and names after this many, to simulate a crash. Unlimited if never set.
    pub(crate) dies_after: OnceLock<AtomicI64>,
    pub(crate) vectored_writes: AtomicU64,
    pub(crate) syncs: AtomicU64,
    pub(crate) reads: AtomicU64,
    /// Bytes evicted from the page cache.
    pub(crate) forgotten: AtomicU64,
    /// Removals of files.
    pub(crate) removals: Gate,
    /// Creation of compaction output files.
    pub(crate) compactions: Gate,
    /// Reads.
    pub(crate) reading: Gate,
    /// Simulate a full disk: new files accept no data.
    pub(crate) is_full: AtomicBool,
    /// Fail appends with ENOSPC, after `torn_bytes`.
    pub(crate) appends_find_no_space: AtomicBool,
    /// Fail the creation of time indexes, the last file of a new segment, with ENOSPC.
    pub(crate) rolls_find_no_space: AtomicBool,
    /// Fail fsync with ENOSPC.
    pub(crate) syncs_find_no_space: AtomicBool,
    /// What `space` reports as free, of 64 MiB.
    pub(crate) usable_bytes: AtomicU64,
    pub(crate) reserve: OnceLock<Arc<Reserve>>,
    pub(crate) synced_dirs: Mutex<Vec<PathBuf>>,
}

/// A point at which one disk operation can be blocked.
#[derive(Default)]
pub(crate) struct Gate(Mutex<Option<Receiver<()>>>);

impl Gate {
    /// Blocks the next operation until the returned sender is used or dropped.
    pub(crate) fn hold(&self) -> Sender<()> {
        let (release, held) = channel();
        *self.0.lock() = Some(held);
        release
    }

    /// Whether an operation has reached the gate.
    pub(crate) fn is_reached(&self) -> bool {
        self.0.lock().is_none()
    }

    fn pass(&self) {
        let held = self.0.lock().take();
        // An error means that the sender was dropped, which also releases the gate.
        let _released = held.map(|held| held.recv());
    }
}

impl Faults {
    /// Changes a file's length or name, unless the simulated crash has happened.
    fn change(&self, does: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        match self.dies_after.get().is_some_and(|left| left.fetch_sub(1, Ordering::Relaxed) <= 0) {
            true => Err(refused()),
            false => does(),
        }
    }
}

fn refused() -> io::Error {
    io::Error::other("injected fault")
}

impl test_disk::Faults for Faults {
    fn intercept(&self, call: Call<'_>) -> io::Result<()> {
        let is_set = |flag: &AtomicBool| flag.load(Ordering::Relaxed);
        let count = |counter: &AtomicU64, amount| counter.fetch_add(amount, Ordering::Relaxed);
        let no_space = || io::Error::from(io::ErrorKind::StorageFull);
        let fails_writes = is_set(&self.fail_writes);
        match call.operation {
            Operation::Read => {
                self.reading.pass();
                count(&self.reads, 1);
            }
            Operation::Write { is_vectored: true, .. } => {
                count(&self.vectored_writes, 1);
                let is_full = is_set(&self.appends_find_no_space);
                if is_full || fails_writes {
                    let bytes = self.torn_bytes.load(Ordering::Relaxed) as usize;
                    return call.tear(bytes, if is_full { no_space() } else { refused() });
                }
            }
            Operation::Write { .. } if is_set(&self.is_full) => return Err(no_space()),
            Operation::Write { .. }
            | Operation::Open(OpenMode::ReadWrite | OpenMode::Truncate)
            | Operation::Rename
                if fails_writes =>
            {
                return Err(refused());
            }
            Operation::SyncData => {
                count(&self.syncs, 1);
                if is_set(&self.syncs_find_no_space) {
                    return Err(no_space());
                }
                if is_set(&self.fail_syncs) {
                    return Err(refused());
                }
            }
            Operation::Forget(length) => {
                count(&self.forgotten, length);
            }
            Operation::Open(mode) => {
                let is_time_index = call.path.extension().is_some_and(|extension| extension == "timeindex");
                if mode == OpenMode::Truncate && is_time_index && is_set(&self.rolls_find_no_space) {
                    return Err(no_space());
                }
                if call.path.to_string_lossy().ends_with(".log.cleaned") {
                    self.compactions.pass();
                }
            }
            Operation::SetLen | Operation::Rename => return self.change(|| call.perform()),
            Operation::RemoveFile => {
                self.removals.pass();
                return self.change(|| call.perform());
            }
            Operation::SyncDir => self.synced_dirs.lock().push(call.path.to_owned()),
            Operation::Write { .. } | Operation::CreateDir | Operation::RemoveDir => {}
        }
        call.perform()
    }

    fn space(&self) -> io::Result<Space> {
        Ok(Space { total: 64 << 20, usable: self.usable_bytes.load(Ordering::Relaxed) })
    }

    fn reserves(&self) -> &[Arc<Reserve>] {
        self.reserve.get().map_or(&[], std::slice::from_ref)
    }
}

/// A test fixture: a temporary directory, a manual clock and a fault-injecting disk.
pub(crate) struct Bench {
    pub(crate) dir: tempfile::TempDir,
    pub(crate) world: World,
    pub(crate) clock: Arc<ManualClock>,
    pub(crate) faults: Arc<Faults>,
    pub(crate) config: LogConfig,
    pub(crate) tail: Arc<TailBudget>,
}

/// The time at which every test starts.
pub(crate) const NOW: i64 = 1_700_000_000_000;

impl Bench {
    pub(crate) fn new() -> Bench {
        let clock = Arc::new(ManualClock { now_ms: AtomicI64::new(NOW), wall_offset_ms: AtomicI64::new(0) });
        let faults = Arc::new(Faults::default());
        let world =
            World { clock: clock.clone(), disk: Arc::new(TestDisk(faults.clone())), ..World::system() };
        let config =
            LogConfig { index_interval_bytes: 200, file_delete_delay_ms: 1000, ..LogConfig::default() };
        let dir = tempfile::tempdir().expect("a temporary directory");
        Bench { dir, world, clock, faults, config, tail: TailBudget::new(1 << 20, 1 << 20) }
    }

    /// No batch is served from memory.
    pub(crate) fn without_tail() -> Bench {
        Bench { tail: TailBudget::new(0, 0), ..Bench::new() }
    }

    pub(crate) fn log_path(&self) -> PathBuf {
        self.dir.path().join("events-0")
    }

    pub(crate) fn open_with(&self, clean_shutdown: bool, recovery_point: i64) -> Log {
        self.try_open(clean_shutdown, recovery_point).expect("the log opens")
    }

    pub(crate) fn try_open(&self, clean_shutdown: bool, recovery_point: i64) -> Result<Log, log::LogError> {
        Log::open(self.options(clean_shutdown, recovery_point))
    }

    /// Opens the log as a broker does.
    pub(crate) fn open_replica(&self, clean_shutdown: bool, recovery_point: i64) -> Log {
        let log =
            Log::open_replica(self.options(clean_shutdown, recovery_point), true).expect("the log opens");
        log.advance_high_watermark(log.log_end_offset());
        log
    }

    pub(crate) fn options(&self, clean_shutdown: bool, recovery_point: i64) -> LogOptions {
        LogOptions {
            world: self.world.clone(),
            dir: self.log_path(),
            partition: TopicPartition::new("events", 0),
            config: self.config.clone(),
            clean_shutdown,
            recovery_point,
            log_start_offset: 0,
            high_watermark: 0,
            tail: self.tail.clone(),
        }
    }

    pub(crate) fn open(&self) -> Log {
        self.open_with(false, 0)
    }

    pub(crate) fn advance(&self, ms: i64) {
        self.clock.now_ms.fetch_add(ms, Ordering::Relaxed);
    }

    /// Moves the wall clock, but not the monotonic clock.
    pub(crate) fn move_wall_clock(&self, ms: i64) {
        self.clock.wall_offset_ms.fetch_add(ms, Ordering::Relaxed);
    }

    pub(crate) fn files(&self) -> Vec<String> {
        let names = std::fs::read_dir(self.log_path()).expect("the directory");
        let mut names: Vec<String> =
            names.map(|entry| entry.expect("an entry").file_name().to_string_lossy().into_owned()).collect();
        names.sort();
        names
    }
}

/// A batch as a producer sends it: base offset 0, one record per value.
pub(crate) fn batch(values: &[&str]) -> Batch {
    batch_at(NOW, values)
}

pub(crate) fn batch_at(timestamp: i64, values: &[&str]) -> Batch {
    let mut builder = BatchBuilder::new(0);
    for (index, value) in values.iter().enumerate() {
        let key = format!("k{index}");
        builder.append(timestamp, Some(key.as_bytes()), Some(value.as_bytes()), &[]).expect("a record");
    }
    builder.build().expect("a batch")
}

pub(crate) fn compressed(compression: Compression, values: &[&str]) -> Batch {
    let mut builder = BatchBuilder::new(0).compression(compression);
    for value in values {
        builder.append(NOW, Some(b"key"), Some(value.as_bytes()), &[]).expect("a record");
    }
    builder.build().expect("a batch")
}

/// A batch of a producer.
pub(crate) fn sequenced(producer_id: i64, epoch: i16, sequence: i32, count: usize) -> Batch {
    let mut builder = BatchBuilder::new(0).producer(producer_id, epoch, sequence);
    for _ in 0..count {
        builder.append(NOW, Some(b"k"), Some(b"v"), &[]).expect("a record");
    }
    builder.build().expect("a batch")
}

/// Every record of a log from an offset on, as (offset, value).
pub(crate) fn contents(log: &Log, from: i64) -> Vec<(i64, String)> {
    let mut found = Vec::new();
    let mut offset = from;
    while offset < log.log_end_offset() {
        let limits = log::ReadLimits { max_bytes: 1 << 20, at_least_one: true, until: i64::MAX };
        let data = log.read(offset, limits).expect("a read");
        let mut progress = false;
        for batch in Batch::iter(data.into_bytes()) {
            let Ok(batch) = batch else { break };
            let mut scratch = Scratch::new();
            for record in batch.records(&mut scratch).expect("records") {
                let record = record.expect("a record");
                if record.offset >= offset {
                    let value = String::from_utf8_lossy(record.value.unwrap_or(b"(null)")).into_owned();
                    found.push((record.offset, value));
                }
            }
            offset = batch.header().next_offset();
            progress = true;
        }
        if !progress {
            break;
        }
    }
    found
}
