//! Abstractions of the operating system: clock, disk, random numbers, threads, locks, counters and backoff.
//!
//! Invariants: this crate has no domain concepts. The other server crates read clocks, open files and draw
//! random numbers only through [`World`], so a simulator that replaces it controls everything that could
//! differ between runs.
mod backoff;
pub mod clock;
mod contention;
mod descriptors;
pub mod disk;
mod fd_cache;
mod file_lock;
mod histogram;
pub mod lock;
pub mod marks;
mod memory_budget;
mod memory_limit;
mod meters;
mod name_service;
pub mod page_cache;
mod pipeline;
mod problems;
pub mod properties;
pub mod random;
pub mod read_buffers;
mod removal;
pub mod reserve;
mod sysctl;
mod task;
pub mod test_disk;
mod unflushed;
mod whole_file;
pub mod worker;

use std::sync::Arc;

pub use backoff::Backoff;
pub use clock::{Clock, SystemClock};
pub use contention::BlockingBudget;
pub use descriptors::Descriptors;
pub use disk::{Disk, File, OpenMode, Space, SystemDisk};
pub use fd_cache::FdCacheDisk;
pub use histogram::Histogram;
pub use lock::{Mutex, RwLock};
pub use memory_budget::{Account, Charge, MemoryBudget, OverBudget, Threshold};
pub use meters::{Counter, Sizes, Tally};
pub use name_service::use_built_in_name_services;
pub use problems::{Problem, Problems};
pub use random::{Random, SystemRandom};
pub use task::{boxed, spawn};
pub use worker::Workers;

/// A node's interface to its environment. Cheap to clone; every part is shared.
#[derive(Clone)]
pub struct World {
    /// Wall and monotonic time.
    pub clock: Arc<dyn Clock>,
    /// Files and directories.
    pub disk: Arc<dyn Disk>,
    /// Unpredictable bytes, for ids and passwords.
    pub random: Arc<dyn Random>,
    /// Dedicated threads, for work that blocks on the disk.
    pub workers: Workers,
    /// The conditions that the node reports to its operator.
    pub problems: Problems,
    /// The memory for queued requests, responses and watch events.
    pub memory: MemoryBudget,
}

impl World {
    /// The real environment of the process.
    pub fn system() -> World {
        World {
            clock: Arc::new(SystemClock::new()),
            disk: Arc::new(SystemDisk),
            random: Arc::new(SystemRandom),
            workers: Workers::Threads,
            problems: Problems::default(),
            memory: MemoryBudget::new(MemoryBudget::bytes_of_process()),
        }
    }
}

impl std::fmt::Debug for World {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("World").field("workers", &self.workers).finish_non_exhaustive()
    }
}
