//! Rebuilds producer state from a snapshot and the batches after it.
use crate::aborted::Aborted;
use crate::batch::Batch;
use crate::error::LogError;
use crate::examine::Examined;
use crate::header::BatchHeader;
use crate::partition_log::LogOptions;
use crate::producer::{ProducerEntry, Producers};
use crate::producer_snapshot;
use crate::scan::{Located, Step};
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

/// Replays the batches of a segment, from the one that contains the start of the range to the last one that is entirely below its
/// end. `end_offset` is the base offset of the next segment, or the log end offset.
pub(crate) fn replay(
    segment: &Segment,
    Range { start: from, end }: Range<i64>,
    end_offset: i64,
    producers: &mut Producers,
    high_watermark: i64,
    mut visit: impl FnMut(Aborted),
) -> Result<(), LogError> {
    let mut scan = segment.headers_from(from.max(segment.base_offset))?;
    let mut expected = (scan.position() == 0).then_some(segment.base_offset);
    let mut step = || match scan.step() {
        Ok(Step::Found(found)) => Ok(Some(found)),
        Ok(Step::End | Step::Broken(_)) => Ok(None),
        Err(error) => Err(segment.io("reading", error)),
    };
    let mut following = step()?;
    while let Some(Located { position, header }) = following {
        following = step()?;
        let following_offset = following.map_or(end_offset, |found| found.header.base_offset.min(end_offset));
        let lowest = expected.unwrap_or(header.base_offset);
        let header = correct_base_offset(header, lowest..following_offset);
        if header.base_offset < lowest || header.last_offset_delta < 0 || header.next_offset() > end_offset {
            producers.note_corrupt_offsets();
        }
        expected = Some(header.next_offset());
        if header.last_offset() >= end {
            break;
        }
        if header.last_offset() < from || !header.has_producer_id() {
            continue;
        }
        if !header.is_control() {
            // The header is enough for a data batch; only markers need their body read.
            producers.add_batch(&header);
            continue;
        }
        let bytes = segment.read(position, header.size())?;
        let batch = Batch::parse_one(&bytes);
        let mut batch = batch.map_err(|fault| LogError::corrupt(segment.path(), position, fault))?;
        batch.set_base_offset(header.base_offset);
        producers.apply(&batch).into_iter().for_each(&mut visit);
        producers.settle(high_watermark);
    }
    Ok(())
}

/// Replaces a corrupt base offset, which would give a transaction the wrong range and the log a wrong last stable offset. `between`
/// is the range between the neighbouring batches. If the batch is too long for that range, another field is corrupt, and nothing changes.
fn correct_base_offset(header: BatchHeader, between: Range<i64>) -> BatchHeader {
    let fits = |it: &BatchHeader| between.start <= it.base_offset && it.next_offset() <= between.end;
    let corrected = BatchHeader { base_offset: between.start, ..header };
    if !fits(&header) && fits(&corrected) { corrected } else { header }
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
            let next = self.segments.range(base.saturating_add(1)..).next();
            let end_offset = next.map_or(i64::MAX, |(next, _)| *next);
            replay(segment, from..i64::MAX, end_offset, &mut producers, i64::MAX, |it| found.push(it))?;
            if aborting.contains(base) {
                segment.aborted.replace(&*world.disk, &found)?;
            }
        }
        Ok(())
    }
}
