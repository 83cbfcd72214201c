//! Reads the directory `__cluster_metadata-0`: KRaft's latest snapshot, and the log after it.
//!
//! Invariants: nothing is written. A cluster is returned only if every checksum holds and no offset is missing; only the very last batch may be torn.
//! Tested in `crates/takeover/src/kafka/tests.rs`.
use super::records::Replay;
use crate::error::{Result, TakeoverError, absolute, failed, refused};
use crate::files::{self, name_of};
use crate::report::{Report, counted};
use crate::source::{Converted, Position};
use base::Disk;
use bytes::Bytes;
use log::header::{HEADER_SIZE, LENGTH_OVERHEAD};
use log::{Batch, BatchHeader, MetaProperties, Scratch};
use std::io::Read;
use std::path::{Path, PathBuf};

/// Its name, in `metadata.log.dir` or the first of `log.dirs`.
pub(crate) const DIR: &str = "__cluster_metadata-0";
/// KRaft's batches have at most 8 MiB.
const BATCH_BYTES_MAX: usize = 64 << 20;
/// The keys of the control records with which a snapshot begins and ends.
pub(super) const SNAPSHOT_HEADER: [u8; 4] = [0, 0, 0, 3];
pub(super) const SNAPSHOT_FOOTER: [u8; 4] = [0, 0, 0, 4];
/// The first offset of our log has the epoch above this many bits and KRaft's offset below them, so that it increases with both.
const OFFSET_BITS: u32 = 36;
const EPOCH_MAX: i32 = 1 << 24;

const DAMAGED: &str = "Restore the directory from a backup, or copy it from a stopped controller.";
const UNKNOWN: &str =
    "Metadata of Kafka 3.3 to 4.3 is supported. Migrate a newer cluster with zoolog import --from-kafka.";

/// The files of the directory.
pub(crate) struct MetadataLog {
    pub(crate) path: PathBuf,
    /// The first offset that is not in it, the epoch before that, and the file.
    snapshot: Option<(i64, i32, PathBuf)>,
    /// By their first offsets.
    segments: Vec<(i64, PathBuf)>,
}

/// The state of reading a log.
#[derive(Default)]
struct Reading {
    replay: Replay,
    scratch: Scratch,
    /// Everything before this offset is applied.
    end: i64,
    epoch: i32,
    time_ms: i64,
    records: usize,
}

impl MetadataLog {
    /// Finds the metadata log in one of these directories.
    pub(crate) fn find(disk: &dyn Disk, dirs: &[PathBuf]) -> Result<Option<MetadataLog>> {
        let mut found = dirs.iter().map(|dir| absolute(&dir.join(DIR))).filter(|path| disk.exists(path));
        let Some(path) = found.next() else { return Ok(None) };
        if let Some(other) = found.next() {
            let what = format!("{} also exists", path.display());
            return Err(refused(&other, what, "Move the directory that Kafka did not use elsewhere."));
        }
        let mut log = MetadataLog { path, snapshot: None, segments: Vec::new() };
        for (name, file) in files::named(disk, &log.path)? {
            let numbers = name.strip_suffix(".checkpoint").and_then(|stem| stem.split_once('-'));
            let snapshot =
                numbers.and_then(|(end, epoch)| Some((end.parse().ok()?, epoch.parse().ok()?, file.clone())));
            // The snapshot that kafka-storage.sh writes at offset 0 is repeated in the log.
            log.snapshot = log.snapshot.max(snapshot.filter(|(end, ..)| *end > 0));
            log.segments.extend(name.strip_suffix(".log").and_then(|base| Some((base.parse().ok()?, file))));
        }
        Ok((log.snapshot.is_some() || !log.segments.is_empty()).then_some(log))
    }

    /// The files that are read.
    pub(crate) fn files(&self) -> impl Iterator<Item = &Path> {
        let snapshot = self.snapshot.iter().map(|(.., path)| path.as_path());
        snapshot.chain(self.segments.iter().map(|(_, path)| path.as_path()))
    }

    /// Reads the metadata and makes a tree of it.
    pub(crate) fn convert(&self, disk: &dyn Disk) -> Result<Converted> {
        let dir = self.path.parent().unwrap_or(&self.path);
        let id = MetaProperties::read(disk, dir)?.and_then(|meta| meta.cluster_id);
        let id = id.ok_or_else(|| {
            refused(&MetaProperties::path(dir), "it is missing, or has no cluster.id", DAMAGED)
        })?;
        let Reading { replay, end, epoch, time_ms, records, .. } = self.read(disk)?;
        if records == 0 && end > 0 && self.snapshot.is_none() {
            let advice = "If this is the result of `zoolog export`, use the node's own directories, or start Kafka on it first.";
            return Err(refused(&self.path, "it contains no metadata yet", advice));
        }
        if replay.is_migrating {
            return Err(refused(
                &self.path,
                "this Kafka cluster is migrating from ZooKeeper to KRaft",
                "Finish or roll back that migration first.",
            ));
        }
        if !(0..EPOCH_MAX).contains(&epoch) || end >> OFFSET_BITS != 0 {
            return Err(refused(
                &self.path,
                format!("it ends at offset {end} of epoch {epoch}, which is out of range"),
                DAMAGED,
            ));
        }
        let cluster = replay.finish();
        let znodes = cluster
            .to_znodes(&id, time_ms)
            .map_err(|what| refused(&self.path, what, "Remove that with Kafka's tools first."))?;
        let snapshot = self.snapshot.as_ref().map_or("no snapshot".to_owned(), |(.., path)| name_of(path));
        let taken = format!(
            "Apache Kafka's cluster {id} in {}: {cluster}; read from {snapshot} and {} up to offset {end}",
            self.path.display(),
            counted(records, "record"),
        );
        let position =
            Position { end: (i64::from(epoch + 1) << OFFSET_BITS) | end, epoch: epoch + 1, last: end };
        let report = Report { taken: vec![taken], left: Vec::new() };
        Ok(Converted { znodes, position, report, ensemble_config: Box::default() })
    }

    fn read(&self, disk: &dyn Disk) -> Result<Reading> {
        let mut reading = Reading::default();
        if let Some((end, epoch, path)) = &self.snapshot {
            let mut is_ended = false;
            each_batch(disk, path, false, |batch| {
                is_ended = batch.header().is_control() && reading.first_key(batch) == Some(SNAPSHOT_FOOTER);
                reading.apply(batch, path, 0)
            })?;
            if !is_ended {
                return Err(damaged(path, "its terminator is missing"));
            }
            (reading.end, reading.epoch, reading.records) = (*end, *epoch, 0);
        }
        let first = self.segments.iter().rposition(|(base, _)| *base <= reading.end).unwrap_or(0);
        for (index, (base, path)) in self.segments.iter().enumerate().skip(first) {
            let mut next = reading.end.min(*base);
            if *base > reading.end {
                return Err(damaged(
                    path,
                    format!("the offsets from {next} to {base} are missing before it"),
                ));
            }
            each_batch(disk, path, index + 1 == self.segments.len(), |batch| {
                let header = batch.header();
                if header.base_offset != next || header.last_offset_delta < 0 {
                    return Err(damaged(
                        path,
                        format!("a batch has offset {}, expected {next}", header.base_offset),
                    ));
                }
                next = header.next_offset();
                if next > reading.end {
                    reading.apply(batch, path, reading.end)?;
                    (reading.end, reading.epoch) = (next, header.partition_leader_epoch);
                }
                Ok(())
            })?;
        }
        Ok(reading)
    }
}

impl Reading {
    /// Applies the records of a batch from an offset on.
    fn apply(&mut self, batch: &Batch, path: &Path, from: i64) -> Result<()> {
        if batch.header().is_control() {
            return Ok(());
        }
        for record in batch.records(&mut self.scratch).map_err(|fault| damaged(path, fault))? {
            let record = record.map_err(|fault| damaged(path, fault))?;
            if record.offset >= from {
                let unknown =
                    |what| refused(path, format!("the record at offset {}: {what}", record.offset), UNKNOWN);
                self.replay.apply(record.value.unwrap_or_default()).map_err(unknown)?;
                self.records += 1;
            }
        }
        self.time_ms = batch.header().max_timestamp;
        Ok(())
    }

    fn first_key(&mut self, batch: &Batch) -> Option<[u8; 4]> {
        batch.records(&mut self.scratch).ok()?.next()?.ok()?.key?.try_into().ok()
    }
}

/// Visits the batches of a file.
fn each_batch(
    disk: &dyn Disk,
    path: &Path,
    may_be_torn: bool,
    mut visit: impl FnMut(&Batch) -> Result<()>,
) -> Result<()> {
    let mut stream = files::reader(disk, path).map_err(failed("reading", path))?;
    let mut more = |bytes: &mut Vec<u8>, count: usize| {
        let read = stream.by_ref().take(count as u64).read_to_end(bytes).map_err(failed("reading", path))?;
        Ok::<_, TakeoverError>(read == count)
    };
    let mut position = 0;
    loop {
        let at = |what: &dyn std::fmt::Display| damaged(path, format!("at byte {position}: {what}"));
        let mut bytes = Vec::new();
        if !more(&mut bytes, HEADER_SIZE)? {
            return if bytes.is_empty() || may_be_torn { Ok(()) } else { Err(at(&"it ends within a batch")) };
        }
        let header = BatchHeader::parse(&bytes).map_err(|fault| at(&fault))?;
        if header.size() > BATCH_BYTES_MAX {
            return Err(at(&format!("a batch claims {} bytes", header.size())));
        }
        if !more(&mut bytes, header.size() - HEADER_SIZE)? {
            return if may_be_torn && is_torn(&header, bytes) {
                Ok(())
            } else {
                Err(at(&"a batch extends past the end of the file"))
            };
        }
        let batch = Batch::parse_one(&bytes.into()).map_err(|fault| at(&fault))?;
        if !batch.crc_is_valid() {
            return Err(at(&"the checksum of a batch is wrong"));
        }
        visit(&batch)?;
        position += header.size();
    }
}

/// Whether the rest of a file is a torn last batch, as opposed to whole batches of which the first has a corrupt length.
fn is_torn(header: &BatchHeader, mut rest: Vec<u8>) -> bool {
    let next = header.base_offset.wrapping_add(i64::from(header.last_offset_delta) + 1);
    let is_next = |head: &[u8]| {
        BatchHeader::parse(head).is_ok_and(|found| {
            found.base_offset == next && found.partition_leader_epoch >= header.partition_leader_epoch
        })
    };
    if rest[HEADER_SIZE..].windows(HEADER_SIZE).any(is_next) {
        return false;
    }
    let shortened = BatchHeader { batch_length: (rest.len() - LENGTH_OVERHEAD) as i32, ..*header };
    rest[..HEADER_SIZE].copy_from_slice(&shortened.encode());
    !Batch::parse_one(&Bytes::from(rest)).is_ok_and(|batch| batch.crc_is_valid())
}

fn damaged(path: &Path, what: impl std::fmt::Display) -> TakeoverError {
    refused(path, format!("this Kafka metadata file is corrupt: {what}"), DAMAGED)
}
