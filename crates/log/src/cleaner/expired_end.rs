//! The *expired end* of a log: the offset after the last tombstone or marker that compaction has removed from it, or from the log
//! that it copies. A replica that ends before this offset may need one of them.
//!
//! The offset is in the name of the empty file `.zoolog_expired_<offset>`. Invariant: it is raised durably before the removal.
//! Tested in `crates/log/tests/suite/compaction.rs`.
use crate::error::LogError;
use crate::partition_log::{Log, Writer};
use base::OpenMode;
use std::sync::atomic::Ordering;

const PREFIX: &str = ".zoolog_expired_";
/// How long [`Log::hold_expiry`] applies.
const HOLD_MS: u64 = 10_000;

/// The expired end that a file name states, if any.
pub(crate) fn parse_expired_end(file_name: &str) -> Option<i64> {
    file_name.strip_prefix(PREFIX)?.parse().ok().filter(|offset| *offset > 0)
}

impl Log {
    /// The offset after the last tombstone or marker that has expired; 0 if none has. It is beyond the log end in an unfinished copy.
    #[inline]
    pub fn expired_end(&self) -> i64 {
        self.expired_end.load(Ordering::Acquire)
    }

    /// Keeps all tombstones and markers for the next seconds, so that a copy in another cluster can complete. Returns the expired end.
    ///
    /// The hold is not stored, because the copy's safety depends only on the expired end.
    pub fn hold_expiry(&self) -> i64 {
        let until_ms = self.world.clock.monotonic_ms() + HOLD_MS;
        self.expiry_held_until_ms.store(until_ms.cast_signed(), Ordering::Release);
        self.expired_end()
    }

    pub(crate) fn is_expiry_held(&self) -> bool {
        self.world.clock.monotonic_ms().cast_signed() < self.expiry_held_until_ms.load(Ordering::Acquire)
    }

    /// Durably sets the expired end, for a copy that adopts that of its origin.
    pub fn set_expired_end(&self, offset: i64) -> Result<(), LogError> {
        if offset == self.expired_end() {
            return Ok(());
        }
        let mut writer = self.writer.lock();
        self.check_open()?;
        self.change_expired_end(&mut writer, |_| offset)
    }

    pub(crate) fn change_expired_end(
        &self,
        _writer: &mut Writer,
        change: impl FnOnce(i64) -> i64,
    ) -> Result<(), LogError> {
        let before = self.expired_end();
        let after = change(before);
        if after == before {
            return Ok(());
        }
        let [old, new] = [before, after].map(|offset| self.dir.join(format!("{PREFIX}{offset}")));
        if after <= 0 {
            self.remove_file(&old).map_err(|error| self.fail(error))?;
        } else if before <= 0 || self.world.disk.rename(&old, &new).is_err() {
            // An operator may have deleted the old file.
            let created = self.world.disk.open(&new, OpenMode::ReadWrite);
            created.map_err(|error| self.fail_unless_out_of_space(LogError::io("creating", &new, error)))?;
            self.remove_file(&old).map_err(|error| self.fail(error))?;
        }
        self.sync_dir().map_err(|error| self.fail(error))?;
        self.expired_end.store(after, Ordering::Release);
        Ok(())
    }

    /// Empties a replica that has missed an expired tombstone or marker, so that it is fetched again. The segments are set aside,
    /// unless they are an unfinished copy.
    pub fn truncate_for_expired_records(&self) -> Result<(), LogError> {
        let is_unfinished_copy = self.expired_end() > self.log_end_offset();
        let aside_ms = (!is_unfinished_copy).then(|| self.world.clock.wall_ms());
        self.truncate(self.log_start_offset(), aside_ms).map(drop)
    }
}
