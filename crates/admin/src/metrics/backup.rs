//! The age and errors of this broker's backups to the bucket.
use super::exposition::{Exposition, Kind};
use broker::BackupMetrics;

pub(super) fn put(out: &mut Exposition, backup: BackupMetrics) {
    out.one(Kind::Gauge, "zoolog_backup_age_seconds", backup.age_ms as f64 / 1_000.0);
    out.one(Kind::Gauge, "zoolog_backup_interval_seconds", backup.interval_ms as f64 / 1_000.0);
    out.one(Kind::Counter, "zoolog_backup_errors_total", backup.errors);
    out.one(Kind::Counter, "zoolog_backup_bytes_total", backup.bytes);
}
