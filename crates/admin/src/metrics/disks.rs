//! Free space of the data directories, and what this broker has found corrupt or has truncated.
use super::exposition::{Exposition, Kind};
use base::Disk;
use base::reserve::{Priority, ReserveStatus};
use broker::PartitionMetrics;

pub(super) fn put_space(out: &mut Exposition, disk: &dyn Disk) {
    let reserves = disk.reserves().iter();
    let dirs: Vec<_> =
        reserves.filter_map(|reserve| Some((reserve.dir().to_string_lossy(), reserve.status()?))).collect();
    let mut put = |name: &str, value: fn(&ReserveStatus) -> u64| {
        let samples = dirs.iter().map(|(dir, status)| ([("directory", &**dir)], value(status)));
        out.family(Kind::Gauge, name, samples);
    };
    put("zoolog_disk_size_bytes", |status| status.space.total);
    put("zoolog_disk_free_bytes", |status| status.space.usable);
    put("zoolog_disk_reserved_bytes", |status| status.reserve_bytes);
    put("zoolog_disk_full", |status| status.is_stopped(Priority::Low).into());
}

pub(super) fn put_integrity(out: &mut Exposition, partitions: &[PartitionMetrics]) {
    let mut put = |kind: Kind, name: &str, value: fn(&PartitionMetrics) -> u64| {
        out.one(kind, name, partitions.iter().map(value).sum::<u64>());
    };
    put(Kind::Gauge, "zoolog_corrupt_replicas", |one| one.integrity.is_corrupt.into());
    put(Kind::Counter, "zoolog_log_corruptions_total", |one| one.integrity.corruptions);
    put(Kind::Counter, "zoolog_log_truncations_below_high_watermark_total", |one| {
        one.integrity.committed_truncations
    });
    put(Kind::Counter, "zoolog_log_scrubbed_bytes_total", |one| one.integrity.scrubbed_bytes);
}
