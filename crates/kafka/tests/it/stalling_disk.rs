//! A disk on which the opens, reads or writes of one partition's segments hang until the test releases them.
use base::test_disk::{Call, Faults, Operation, TestDisk};
use base::{Mutex, World, page_cache};
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Condvar};
use std::time::Duration;

/// Ends a test whose only thread is stalled.
const STALL_MAX: Duration = Duration::from_secs(120);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stall {
    /// Reads miss the page cache and hang.
    Reads,
    Writes,
    Fsyncs,
    Opens,
    /// Reads miss the page cache every time, but do not hang.
    Uncached,
}

#[derive(Default)]
struct Gate {
    /// What stalls, and in which partition directory.
    stall: Mutex<Option<(Stall, &'static str)>>,
    released: Condvar,
    stalled: AtomicUsize,
}

impl Gate {
    fn pass(&self, call: Stall, path: &Path) -> io::Result<()> {
        let stall = self.stall.lock();
        let Some((kind, partition)) = *stall else { return Ok(()) };
        if path.extension().is_none_or(|it| it != "log") || !path.parent().unwrap().ends_with(partition) {
            return Ok(());
        }
        if call == Stall::Reads && matches!(kind, Stall::Reads | Stall::Uncached) {
            page_cache::miss()?;
        }
        if call == kind {
            self.stalled.fetch_add(1, Ordering::SeqCst);
            let waited = self.released.wait_timeout_while(stall, STALL_MAX, |it| it.is_some()).unwrap().1;
            assert!(!waited.timed_out(), "the test did not release the disk");
        }
        Ok(())
    }
}

/// Controls the disk. Dropping it releases all calls.
#[derive(Default)]
pub(crate) struct Stalls(Arc<Gate>);

impl Stalls {
    pub(crate) fn world(&self) -> World {
        World { disk: Arc::new(TestDisk(self.0.clone())), ..World::system() }
    }

    pub(crate) fn stall(&self, kind: Stall, partition: &'static str) {
        *self.0.stall.lock() = Some((kind, partition));
    }

    /// How many calls have stalled so far.
    pub(crate) fn stalled(&self) -> usize {
        self.0.stalled.load(Ordering::SeqCst)
    }

    pub(crate) fn release(&self) {
        *self.0.stall.lock() = None;
        self.0.released.notify_all();
    }
}

impl Drop for Stalls {
    fn drop(&mut self) {
        self.release();
    }
}

impl Faults for Gate {
    fn intercept(&self, call: Call<'_>) -> io::Result<()> {
        match call.operation {
            Operation::Read => self.pass(Stall::Reads, call.path)?,
            Operation::Write { .. } => self.pass(Stall::Writes, call.path)?,
            Operation::SyncData => self.pass(Stall::Fsyncs, call.path)?,
            Operation::Open(_) => self.pass(Stall::Opens, call.path)?,
            _ => {}
        }
        call.perform()
    }
}
