//! Rebuilds producer state from a snapshot and the batches after it.
use crate::aborted::Aborted;
use crate::batch::Batch;
use crate::error::LogError;
use crate::examine::Examined;
use crate::partition_log::LogOptions;
use crate::producer::{ProducerEntry, Producers};
use crate::producer_snapshot;
use crate::scan::Step;
use crate::segment::{FileKind, Segment};
use base::Disk;
use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;

/// The largest producer snapshot that is read: over 6 million producers.
const SNAPSHOT_BYTES_MAX: u64 = 256 << 20;

/// The producer state at `offset`, or why the snapshot is unusable.
pub(crate) fn read_snapshot(
    disk: &dyn Disk,
    dir: &Path,
    offset: i64,
) -> Result<Vec<(i64, ProducerEntry)>, String> {
    let content = disk.read_file(&FileKind::Producers.path(dir, offset), SNAPSHOT_BYTES_MAX);
    producer_snapshot::decode(&content.map_err(|error| error.to_string())?)
}

/// Replays the batches of a segment, starting with the one that contains `from`.
pub(crate) fn replay(
    segment: &Segment,
    from: i64,
    producers: &mut Producers,
    high_watermark: i64,
    visit: impl FnMut(Aborted),
) -> Result<(), LogError> {
    replay_range(segment, from..i64::MAX, producers, high_watermark, visit)
}

/// Like [`replay`], but ends before the first batch that is not entirely below the end of the range.
pub(crate) fn replay_range(
    segment: &Segment,
    Range { start: from, end }: Range<i64>,
    producers: &mut Producers,
    high_watermark: i64,
    mut visit: impl FnMut(Aborted),
) -> Result<(), LogError> {
    let mut scan = segment.headers_from(from.max(segment.base_offset))?;
    while let Step::Found(found) = scan.step().map_err(|error| segment.io("reading", error))? {
        if found.header.last_offset() >= end {
            break;
        }
        if found.header.last_offset() < from || !found.header.has_producer_id() {
            continue;
        }
        if !found.header.is_control() {
            // The header is enough for a data batch; only markers need their body read.
            producers.add_batch(&found.header);
            continue;
        }
        let bytes = segment.read(found.position, found.header.size())?;
        let batch = Batch::parse_one(&bytes);
        let batch = batch.map_err(|fault| LogError::corrupt(segment.path(), found.position, fault))?;
        producers.apply(&batch).into_iter().for_each(&mut visit);
        producers.settle(high_watermark);
    }
    Ok(())
}

impl Examined {
    /// Rebuilds the transaction indexes of the untrusted segments. `aborting` are those that contain an abort marker; only they
    /// require reading.
    pub(crate) fn rebuild_aborted(
        &self,
        checked: &BTreeSet<i64>,
        aborting: &BTreeSet<i64>,
    ) -> Result<(), LogError> {
        let LogOptions { world, dir, .. } = &self.options;
        for segment in checked.difference(aborting).filter_map(|base| self.segments.get(base)) {
            segment.aborted.replace(&*world.disk, &[])?;
        }
        let (Some(first), Some(last)) = (aborting.first(), aborting.last()) else { return Ok(()) };
        let start = self.segments.first_key_value().map_or(*first, |(base, _)| *base);
        let mut usable = self.snapshots.range(start..=*first).rev();
        let (from, entries) = usable
            .find_map(|offset| Some((*offset, read_snapshot(&*world.disk, dir, *offset).ok()?)))
            .unwrap_or((start, Vec::new()));
        let mut producers = Producers::default();
        entries.into_iter().for_each(|(id, entry)| producers.restore(id, entry));
        let floor = self.segments.range(..=from).next_back().map_or(from, |(base, _)| *base);
        for (base, segment) in self.segments.range(floor..=*last) {
            let mut found = Vec::new();
            replay(segment, from, &mut producers, i64::MAX, |aborted| found.push(aborted))?;
            if aborting.contains(base) {
                segment.aborted.replace(&*world.disk, &found)?;
            }
        }
        Ok(())
    }
}
