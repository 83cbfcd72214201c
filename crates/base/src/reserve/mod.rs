//! Keeps part of a directory's file system free, so that bulk writes stop while small and important ones still fit.
//!
//! Bulk writers request [admission](Reserve::admit) first, and each [`Priority`] stops at its own level of free space. That
//! protects against this process. Against other processes there is a ballast file, which is [released](Reserve::release_ballast)
//! when a write fails.
//!
//! Invariant: the bytes admitted since the last measurement, including writes that were still in progress then, never exceed what that
//! measurement left for their priority. So no writer is fast enough to overrun the reserve. The counters are shared by all directories,
//! because several may be on one file system.
mod ballast;
mod disk;
#[cfg(test)]
mod tests;

use crate::disk::{Disk, Space};
use crate::lock::Mutex;
use ballast::Ballast;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::watch;

pub use disk::ReservedDisk;

/// The name of the ballast file in each directory.
pub const BALLAST_FILE: &str = ".zoolog_ballast";
/// By default, the reserve and the ballast together hold this much for the internal topics, whose segments have 100 MiB,
const DEFAULT_BASE_BYTES: u64 = 128 << 20;
/// plus this many snapshots of the znodes,
const DEFAULT_SNAPSHOTS: u64 = 3;
/// but at most this fraction of the file system.
const DEFAULT_FRACTION: u64 = 8;
/// The default ballast: this fraction of the file system, up to this size.
const DEFAULT_BALLAST: (u64, u64) = (16, 32 << 20);
/// Stopped writes resume when a quarter of the reserve is available to them, within these bounds, so that they do not stop again at once.
const RESUME_BYTES: (u64, u64) = (1 << 20, 64 << 20);
/// Released in addition to the size of a failed write, for partly used blocks and the file system's metadata.
const RELEASE_EXTRA_BYTES: u64 = 64 << 10;
/// Restoring the ballast leaves this much free, so that it is not released again for the next small write.
const RESTORE_LEAVES_BYTES: u64 = 512 << 10;

/// How much of the reserve a write may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Priority {
    /// None of it.
    Low,
    /// A quarter.
    Medium,
    /// Three quarters.
    High,
}

impl Priority {
    const ALL: [Priority; 3] = [Priority::Low, Priority::Medium, Priority::High];
}

/// How much of the ballast may be released for a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BallastShare {
    /// Until half of it is left.
    Half,
    /// All of it.
    All,
}

/// The configured sizes. `None` derives a size from those of the file system and of the newest snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReserveSizes {
    /// The free space below which writes of [`Priority::Low`] stop.
    pub reserve_bytes: Option<u64>,
    /// The size of the ballast file.
    pub ballast_bytes: Option<u64>,
}

/// The result of a measurement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReserveStatus {
    /// The file system.
    pub space: Space,
    /// The size of the reserve.
    pub reserve_bytes: u64,
    /// The size that the ballast file has.
    pub ballast_bytes: u64,
    /// The size that it should have.
    pub ballast_target_bytes: u64,
    stopped: [bool; 3],
}

impl ReserveStatus {
    /// Whether writes of this priority are rejected until space is freed.
    pub fn is_stopped(&self, priority: Priority) -> bool {
        self.stopped[priority as usize]
    }

    /// The free space at which stopped writes of this priority resume.
    pub fn resumes_at(&self, priority: Priority) -> u64 {
        self.floor(priority).saturating_add(self.resume_margin())
    }

    /// The free space that writes of this priority must leave. Restoring the ballast comes before all of them.
    fn floor(&self, priority: Priority) -> u64 {
        let reserved = match priority {
            Priority::Low => self.reserve_bytes,
            Priority::Medium => self.reserve_bytes / 4 * 3,
            Priority::High => self.reserve_bytes / 4,
        };
        reserved.saturating_add(self.ballast_target_bytes.saturating_sub(self.ballast_bytes))
    }

    fn available(&self, priority: Priority) -> u64 {
        self.space.usable.saturating_sub(self.floor(priority))
    }

    fn resume_margin(&self) -> u64 {
        (self.reserve_bytes / 4).clamp(RESUME_BYTES.0, RESUME_BYTES.1)
    }
}

/// Running totals of the bytes for which admission was requested.
#[derive(Default)]
struct Totals {
    requested: AtomicU64,
    /// Written or rejected.
    finished: AtomicU64,
}

/// Permission for one write. Drop it when the write has ended.
#[must_use]
pub struct Admission<'a> {
    totals: &'a Totals,
    bytes: u64,
}

impl Drop for Admission<'_> {
    #[inline]
    fn drop(&mut self) {
        self.totals.finished.fetch_add(self.bytes, Ordering::Release);
    }
}

/// The reserve of one directory.
pub struct Reserve {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    sizes: ReserveSizes,
    totals: Arc<Totals>,
    /// The size of the newest snapshot. It is shared by all directories, like the totals.
    snapshot_bytes: Arc<AtomicU64>,
    /// For each priority, the total of requested bytes up to which no new measurement is needed.
    limits: [AtomicU64; 3],
    /// Locked during a measurement.
    status: Mutex<Option<ReserveStatus>>,
    is_full: watch::Sender<bool>,
    ballast: Ballast,
}

impl Reserve {
    /// One reserve for each of a process's directories, which need not exist yet. Nothing is written before [`Reserve::refresh`].
    pub fn for_directories(disk: &Arc<dyn Disk>, dirs: &[PathBuf], sizes: ReserveSizes) -> Vec<Arc<Reserve>> {
        let (totals, snapshot_bytes) = (Arc::new(Totals::default()), Arc::new(AtomicU64::new(0)));
        let reserve = |dir: &PathBuf| Reserve {
            disk: disk.clone(),
            dir: dir.clone(),
            sizes,
            totals: totals.clone(),
            snapshot_bytes: snapshot_bytes.clone(),
            limits: Default::default(),
            status: Mutex::default(),
            is_full: watch::Sender::new(false),
            ballast: Ballast::new(disk.clone(), dir.join(BALLAST_FILE)),
        };
        dirs.iter().map(reserve).map(Arc::new).collect()
    }

    /// The reserve of the innermost directory that contains `path`.
    pub fn innermost(reserves: &[Arc<Reserve>], path: &Path) -> Option<Arc<Reserve>> {
        let above = reserves.iter().filter(|reserve| path.starts_with(&reserve.dir));
        above.max_by_key(|reserve| reserve.dir.as_os_str().len()).cloned()
    }

    /// The directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Sets the size of the newest snapshot. From the next measurement on, the default reserve of every directory has room for several.
    pub fn set_snapshot_bytes(&self, bytes: u64) {
        self.snapshot_bytes.store(bytes, Ordering::Relaxed);
    }

    /// The last measurement; `None` before the first, and if the file system does not report its size.
    pub fn status(&self) -> Option<ReserveStatus> {
        *self.status.lock()
    }

    /// Whether writes of this priority are rejected until space is freed. While they are not, this costs one atomic load.
    #[inline]
    pub fn is_stopped(&self, priority: Priority) -> bool {
        self.limits[priority as usize].load(Ordering::Relaxed) == 0
            && self.status().is_some_and(|status| status.is_stopped(priority))
    }

    /// Whether writes of [`Priority::Low`] are stopped.
    #[inline]
    pub fn is_full(&self) -> bool {
        self.is_stopped(Priority::Low)
    }

    /// Waits until [`Reserve::is_full`] is true.
    pub async fn until_full(&self) {
        // The sender lives in `self`, so the channel cannot close.
        let _is_open = self.is_full.subscribe().wait_for(|is_full| *is_full).await.is_ok();
    }

    /// Requests permission to write `bytes`. It costs two atomic additions, and a statvfs whenever half of the available space was admitted.
    #[inline]
    pub fn admit(&self, priority: Priority, bytes: u64) -> Option<Admission<'_>> {
        let requested = self.totals.requested.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let admission = Admission { totals: &self.totals, bytes };
        let is_within_limit = requested <= self.limits[priority as usize].load(Ordering::Relaxed);
        (is_within_limit || self.fits_after_measuring(priority)).then_some(admission)
    }

    #[cold]
    fn fits_after_measuring(&self, priority: Priority) -> bool {
        let mut last = self.status.lock();
        if last.is_some_and(|status| status.is_stopped(priority)) {
            return false;
        }
        let finished = self.measure(&mut last);
        let Some(status) = &mut *last else { return true };
        let in_progress = self.totals.requested.load(Ordering::Relaxed).saturating_sub(finished);
        if in_progress <= status.available(priority) {
            return true;
        }
        // One write that is too large must not stop all the others.
        if status.available(priority) < status.resume_margin() {
            status.stopped[priority as usize] = true;
            self.publish(Some(status), finished);
        }
        false
    }

    /// Restores the ballast as far as there is space, and measures. Stopped writes resume only through this, so call it periodically.
    ///
    /// # Errors
    /// The ballast file cannot be written. The measurement is valid nevertheless.
    pub fn refresh(&self) -> io::Result<()> {
        let Some(status) = self.measured() else { return Ok(()) };
        let growth_max = status.space.usable.saturating_sub(RESTORE_LEAVES_BYTES);
        let restored = self.ballast.restore(status.ballast_target_bytes, growth_max);
        if self.ballast.length() != status.ballast_bytes {
            self.measured();
        }
        restored
    }

    /// Frees space for a write of `bytes` that found none. False if its share of the ballast is used up.
    pub fn release_ballast(&self, bytes: u64, share: BallastShare) -> bool {
        // Measuring first stops the writers that would take the released space.
        let target = self.measured().map_or(0, |status| status.ballast_target_bytes);
        let floor = match share {
            BallastShare::Half => target / 2,
            BallastShare::All => 0,
        };
        self.ballast.release(bytes.saturating_add(RELEASE_EXTRA_BYTES), floor).unwrap_or_else(|error| {
            tracing::warn!(directory = %self.dir.display(), %error, "the ballast file cannot be truncated");
            false
        })
    }

    fn measured(&self) -> Option<ReserveStatus> {
        let mut last = self.status.lock();
        self.measure(&mut last);
        *last
    }

    /// Returns the total of the writes that had finished before, which the measurement therefore includes.
    fn measure(&self, last: &mut Option<ReserveStatus>) -> u64 {
        let finished = self.totals.finished.load(Ordering::Acquire);
        // Some network and FUSE file systems report a size of 0.
        let space = self.disk.space(&self.dir).ok().filter(|space| space.total > 0);
        *last = space.map(|space| {
            let default_ballast = (space.total / DEFAULT_BALLAST.0).min(DEFAULT_BALLAST.1);
            let ballast_target_bytes = self.sizes.ballast_bytes.unwrap_or(default_ballast);
            let snapshots = self.snapshot_bytes.load(Ordering::Relaxed).saturating_mul(DEFAULT_SNAPSHOTS);
            let protected = snapshots.saturating_add(DEFAULT_BASE_BYTES).min(space.total / DEFAULT_FRACTION);
            // A larger ballast does not shrink the reserve further, because offset commits cannot use it.
            let default_reserve = protected.saturating_sub(ballast_target_bytes.min(default_ballast));
            let mut status = ReserveStatus {
                space,
                reserve_bytes: self.sizes.reserve_bytes.unwrap_or(default_reserve),
                ballast_bytes: self.ballast.length(),
                ballast_target_bytes,
                stopped: [false; 3],
            };
            status.stopped = Priority::ALL.map(|priority| {
                let was_stopped = last.is_some_and(|last| last.is_stopped(priority));
                status.available(priority) < if was_stopped { status.resume_margin() } else { 1 }
            });
            status
        });
        self.publish(last.as_ref(), finished);
        finished
    }

    fn publish(&self, status: Option<&ReserveStatus>, finished: u64) {
        for priority in Priority::ALL {
            let limit = match status {
                None => u64::MAX,
                Some(status) if status.is_stopped(priority) => 0,
                // The other half allows for indexes, partly used blocks and other processes.
                Some(status) => finished.saturating_add(status.available(priority) / 2),
            };
            self.limits[priority as usize].store(limit, Ordering::Relaxed);
        }
        let is_full = status.is_some_and(|status| status.is_stopped(Priority::Low));
        self.is_full.send_if_modified(|before| std::mem::replace(before, is_full) != is_full);
    }
}
