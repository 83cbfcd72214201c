//! What a node needs of the outside world, behind narrow traits: clock, disk, randomness, dedicated threads, locks and running numbers.
//!
//! Invariant: no domain noun (znode, topic, session, batch) appears in this crate, and no other crate of the server
//! reads a clock, opens a file or draws a random number except through [`World`]. A simulator replaces `World` and
//! owns everything that could differ between two runs.
pub mod clock;
mod descriptors;
pub mod disk;
mod fd_cache;
mod file_lock;
mod histogram;
pub mod lock;
mod meters;
pub mod page_cache;
pub mod properties;
pub mod random;
mod removal;
pub mod reserve;
mod unflushed;
mod whole_file;
pub mod worker;

use std::sync::Arc;

pub use clock::{Clock, SystemClock};
pub use descriptors::Descriptors;
pub use disk::{Disk, File, OpenMode, Space, SystemDisk};
pub use fd_cache::FdCacheDisk;
pub use histogram::Histogram;
pub use lock::{Mutex, RwLock};
pub use meters::{Counter, Sizes, Tally};
pub use random::{Random, SystemRandom};
pub use worker::Workers;

/// The outside world of one node. Cheap to clone; every part is shared.
#[derive(Clone)]
pub struct World {
    /// Wall and monotonic time.
    pub clock: Arc<dyn Clock>,
    /// Files and folders.
    pub disk: Arc<dyn Disk>,
    /// Unpredictable bytes, for ids and passwords.
    pub random: Arc<dyn Random>,
    /// Dedicated threads, for work that blocks on the disk.
    pub workers: Workers,
}

impl World {
    /// The machine that the process runs on.
    pub fn system() -> World {
        World {
            clock: Arc::new(SystemClock::new()),
            disk: Arc::new(SystemDisk),
            random: Arc::new(SystemRandom),
            workers: Workers::Threads,
        }
    }
}

impl std::fmt::Debug for World {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("World").field("workers", &self.workers).finish_non_exhaustive()
    }
}
