//! Snapshots: the compacted head of `__znodes` as of an offset, a file of ordinary record batches.
//!
//! Invariants: a file with its final name is complete (it is written under a temporary name, flushed, then renamed), and its
//! first batch contains the record count; records are in offset order, so that the file can be served as the head of the topic;
//! each znode or session occurs once, at the offset of its last change. The first batch has a checksum of the offsets and epochs
//! of all batches, which their CRCs do not cover. Only verified batches are served.
//! Tested in `crates/ensemble/tests/suite/damage.rs`.
use crate::log::chunks::Chunks;
use crate::log::control;
use crate::log::records::{HeaderText, append_node, append_session, decode_snapshot_record};
use crate::log::{AclHorizon, EpochHistory};
use base::{Disk, File, OpenMode, World};
use bytes::{Bytes, BytesMut};
use log::builder::BuildError;
use log::header::HEADER_SIZE;
use log::{Batch, BatchBuilder, BatchHeader, Codec, RecordHeader, Scratch};
use quorum::{ControlRecord, LogOffset, VoterSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tree::{Image, TreeBuilder, View, Zxid};

/// The suffix of snapshot files, as in KRaft.
const SUFFIX: &str = ".checkpoint";
/// The suffix of a snapshot that is being written.
const PART_SUFFIX: &str = ".checkpoint.part";
/// The suffix that is appended to the name of a corrupt snapshot.
const DAMAGED_SUFFIX: &str = ".damaged";
/// A snapshot batch is closed at this size, which is also the granularity of reads from the head.
const BATCH_BYTES: usize = 64 << 10;
/// Extra capacity for the record that exceeds the batch size, unless that record is large.
const BATCH_ROOM_BYTES: usize = 2 << 10;
/// No record is smaller; this bounds the number that a header can make the tree reserve memory for.
const RECORD_BYTES_MIN: u64 = 80;
/// Control record type of the first batch (`SnapshotHeader`).
const SNAPSHOT_HEADER: i16 = 3;

/// The location of a batch in the file.
#[derive(Clone, Copy, Debug)]
struct Place {
    last_offset: i64,
    position: u64,
    size: u32,
    /// The [`offsets_checksum`] of this batch alone.
    checksum: u64,
}

impl Place {
    fn of(batch: &Batch, position: u64) -> Place {
        let (header, size) = (batch.header(), batch.size() as u32);
        Place { last_offset: header.last_offset(), position, size, checksum: offsets_checksum(0, header) }
    }

    fn end(&self) -> u64 {
        self.position + u64::from(self.size)
    }

    /// Whether this is the batch that was written here.
    fn holds(&self, batch: &Batch) -> bool {
        batch.size() == self.size as usize
            && offsets_checksum(0, batch.header()) == self.checksum
            && batch.crc_is_valid()
    }
}

/// The metadata in the first batch of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Summary {
    /// How many znodes and sessions there are.
    pub(crate) records: u64,
    /// The last transaction that is in it.
    pub(crate) last_zxid: Zxid,
    /// When the snapshot was started, in milliseconds since 1970.
    pub(crate) time_ms: i64,
    /// The voter set at the snapshot's end and the offset of its record, if the log had one.
    pub(crate) voters: Option<(i64, VoterSet)>,
    /// Which records before the snapshot's end need ACL filtering.
    pub(crate) secrecy: AclHorizon,
    /// The recent epochs up to its end. Version 0.2.0 records none.
    pub(crate) epochs: EpochHistory,
}

/// A snapshot that was complete and intact when it was written or loaded.
pub(crate) struct SnapshotFile {
    /// The first offset that is not included, and the epoch of the previous entry.
    pub(crate) end: LogOffset,
    pub(crate) path: PathBuf,
    /// The last transaction that is in it.
    pub(crate) last_zxid: Zxid,
    /// When it was started, in milliseconds since 1970.
    pub(crate) time_ms: i64,
    /// The voter set as of its end, with the offset of its record.
    pub(crate) voters: Option<(i64, VoterSet)>,
    /// Which records before the snapshot's end need ACL filtering.
    pub(crate) secrecy: AclHorizon,
    /// The recent epochs up to its end.
    pub(crate) epochs: EpochHistory,
    /// Its size in bytes.
    pub(crate) size: u64,
    file: Arc<dyn File>,
    places: Vec<Place>,
    /// When a peer or consumer last read it, in milliseconds; 0 if never.
    read_ms: AtomicU64,
    /// Set once a read has found the file corrupt, unreadable or missing.
    is_unusable: AtomicBool,
}

/// A snapshot that was read before the node starts.
pub struct Preloaded {
    file: SnapshotFile,
    tree: TreeBuilder,
}

impl Preloaded {
    /// Reads the newest snapshot in a directory that will become the log directory.
    pub fn load(world: &World, dir: &Path) -> io::Result<Preloaded> {
        let (paths, mut tree) = (list(&*world.disk, dir)?, TreeBuilder::new());
        let file = SnapshotFile::load(world, paths.first().ok_or(io::ErrorKind::NotFound)?, Some(&mut tree))?;
        Ok(Preloaded { file, tree })
    }

    /// Has the effect of loading `path`, if that is the same snapshot.
    pub(super) fn take_as(self, path: &Path, tree: &mut TreeBuilder) -> Option<SnapshotFile> {
        (end_of(path) == Some(self.file.end)).then(|| {
            *tree = self.tree;
            SnapshotFile { path: path.to_owned(), ..self.file }
        })
    }
}

/// The decoded content of one chunk of the file.
#[derive(Default)]
struct Decoded {
    /// The number of records in the snapshot, if the chunk contains its header.
    declared: u64,
    images: Vec<Image>,
}

/// Verifies the batches of a snapshot in order and records their positions.
struct Scan {
    chunks: Chunks,
    end: LogOffset,
    decodes_records: bool,
    position: u64,
    places: Vec<Place>,
    summary: Option<Summary>,
    records: u64,
    /// The [`offsets_checksum`] of the batches so far.
    checksum: u64,
    /// The one in the first batch. Version 0.2.0 writes none.
    declared_checksum: Option<u64>,
}

impl Scan {
    /// Reads the next chunk, and returns whether more follow.
    fn read(&mut self, decoded: &mut Decoded) -> io::Result<bool> {
        decoded.declared = 0;
        decoded.images.clear();
        let mut scratch = Scratch::new();
        for batch in Batch::iter(self.chunks.next()?.unwrap_or_default()) {
            let batch = batch.map_err(corrupt)?;
            let (header, position) = (batch.header(), self.position);
            if !batch.crc_is_valid() {
                return Err(corrupt(format!("the batch at byte {position} has a wrong CRC")));
            }
            self.places.push(Place::of(&batch, position));
            self.position += batch.size() as u64;
            self.checksum = offsets_checksum(self.checksum, header);
            if header.is_control() {
                self.declared_checksum = declared_checksum(&batch, &mut scratch);
                let summary = declared_summary(&batch, self.end, &mut scratch);
                decoded.declared =
                    self.summary.insert(summary.ok_or_else(|| corrupt("its header is corrupt"))?).records;
                continue;
            }
            self.records += u64::try_from(header.record_count).map_err(corrupt)?;
            if self.decodes_records {
                let shared = (header.codec() == Some(Codec::None)).then_some(batch.body());
                for record in batch.records(&mut scratch).map_err(corrupt)? {
                    decoded
                        .images
                        .push(decode_snapshot_record(&record.map_err(corrupt)?, shared).map_err(corrupt)?);
                }
            }
        }
        Ok(self.chunks.has_more())
    }
}

impl SnapshotFile {
    /// Opens a snapshot and verifies its CRCs and record count. Records are decoded only if there is a `tree` to add them to.
    pub(crate) fn load(
        world: &World,
        path: &Path,
        tree: Option<&mut TreeBuilder>,
    ) -> io::Result<SnapshotFile> {
        let end = end_of(path).ok_or_else(|| invalid(path, "invalid snapshot file name"))?;
        SnapshotFile::load_as(world, path, end, tree)
    }

    /// Loads a snapshot whose end offset is given by the caller instead of the file name.
    fn load_as(
        world: &World,
        path: &Path,
        end: LogOffset,
        mut tree: Option<&mut TreeBuilder>,
    ) -> io::Result<SnapshotFile> {
        let file = world.disk.open(path, OpenMode::Read)?;
        let size = file.length()?;
        let mut scan = Scan {
            chunks: Chunks::new(file.clone())?,
            end,
            decodes_records: tree.is_some(),
            position: 0,
            places: Vec::new(),
            summary: None,
            records: 0,
            checksum: 0,
            declared_checksum: None,
        };
        let build = |decoded: &mut Decoded| {
            if let Some(tree) = &mut tree {
                tree.reserve(decoded.declared.min(size / RECORD_BYTES_MIN) as usize);
                decoded.images.iter().try_for_each(|image| tree.add(image)).map_err(corrupt)?;
            }
            Ok(true)
        };
        world.workers.pipeline(|decoded| scan.read(decoded), build).map_err(|error| match error.kind() {
            io::ErrorKind::InvalidData => invalid(path, &error.to_string()),
            _ => error,
        })?;
        if scan.declared_checksum.is_some_and(|declared| declared != scan.checksum) {
            return Err(invalid(path, "a batch is missing, or has a wrong base offset or leader epoch"));
        }
        match scan.summary {
            Some(Summary { records, last_zxid, time_ms, voters, secrecy, epochs })
                if records == scan.records =>
            {
                let (path, places, read_ms) = (path.to_owned(), scan.places, AtomicU64::new(0));
                Ok(SnapshotFile {
                    end,
                    path,
                    last_zxid,
                    time_ms,
                    voters,
                    secrecy,
                    epochs,
                    size,
                    file,
                    places,
                    read_ms,
                    is_unusable: AtomicBool::new(false),
                })
            }
            declared => Err(invalid(
                path,
                &format!("it contains {} records, but its header declares {declared:?}", scan.records),
            )),
        }
    }

    /// The first record, in the order of offsets, at or after a time: (offset, timestamp).
    pub(crate) fn offset_for_timestamp(&self, timestamp_ms: i64) -> io::Result<Option<(i64, i64)>> {
        let damaged = |fault: &dyn std::fmt::Display| invalid(&self.path, &fault.to_string());
        let mut scratch = Scratch::new();
        // Session records have the snapshot's timestamp instead of their own, so a session matches only if the next znode does.
        let mut opened = None;
        // The first batch is the snapshot header.
        for place in self.places.iter().skip(1) {
            let mut head = [0; HEADER_SIZE];
            self.file.read_exact_at(&mut head, place.position)?;
            let header = BatchHeader::parse_head(&head).map_err(|fault| damaged(&fault))?;
            if header.max_timestamp < timestamp_ms {
                opened = None;
                continue;
            }
            let mut content = BytesMut::zeroed(place.size as usize);
            self.file.read_exact_at(&mut content, place.position)?;
            let batch = Batch::parse_one(&content.freeze()).map_err(|fault| damaged(&fault))?;
            for record in batch.records(&mut scratch).map_err(|fault| damaged(&fault))? {
                let record = record.map_err(|fault| damaged(&fault))?;
                if !record.key.is_some_and(|key| key.starts_with(b"/")) {
                    opened = opened.or(Some(record.offset));
                } else if record.timestamp >= timestamp_ms {
                    return Ok(Some((opened.unwrap_or(record.offset), record.timestamp)));
                } else {
                    opened = None;
                }
            }
        }
        Ok(None)
    }

    /// What the first batch of a snapshot declares; none for any other batch.
    pub(crate) fn summary(header: &Batch) -> Option<Summary> {
        declared_summary(header, LogOffset::default(), &mut Scratch::new())
    }

    /// Whether the snapshot was read within the last `span_ms`.
    pub(crate) fn was_read_within(&self, span_ms: u64, now_ms: u64) -> bool {
        let read_ms = self.read_ms.load(Ordering::Relaxed);
        read_ms > 0 && now_ms.saturating_sub(read_ms) <= span_ms
    }

    /// Whether a read has failed, so that the snapshot must be replaced.
    pub(super) fn is_unusable(&self) -> bool {
        self.is_unusable.load(Ordering::Acquire)
    }

    /// Returns false if that was already known.
    pub(super) fn mark_unusable(&self) -> bool {
        !self.is_unusable.swap(true, Ordering::AcqRel)
    }

    /// Reads a chunk of the file, and verifies every batch that it overlaps.
    pub(super) fn piece(&self, position: u64, bytes: u32, now_ms: u64) -> io::Result<Bytes> {
        self.read_ms.store(now_ms.max(1), Ordering::Relaxed);
        let end = position.saturating_add(u64::from(bytes)).min(self.size);
        let rest = &self.places[self.places.partition_point(|place| place.end() <= position)..];
        let places = &rest[..rest.partition_point(|place| place.position < end)];
        let Some(first) = places.first() else { return Ok(Bytes::new()) };
        let range = (position - first.position) as usize..(end - first.position) as usize;
        Ok(self.read_verified(places)?.slice(range))
    }

    /// Reads consecutive batches.
    fn read_verified(&self, places: &[Place]) -> io::Result<Bytes> {
        let Some((first, last)) = places.first().zip(places.last()) else { return Ok(Bytes::new()) };
        let mut content = BytesMut::zeroed((last.end() - first.position) as usize);
        self.file.read_exact_at(&mut content, first.position)?;
        let content = content.freeze();
        let mut batches = Batch::iter(content.clone());
        for place in places {
            if !matches!(batches.next(), Some(Ok(batch)) if place.holds(&batch)) {
                return Err(invalid(&self.path, &format!("the batch at byte {} is corrupt", place.position)));
            }
        }
        Ok(content)
    }

    /// Reads whole batches, starting with the one that holds the first record at or after `offset`. Returns `None` at the end of
    /// the head.
    pub(super) fn read(
        &self,
        offset: i64,
        max_bytes: usize,
        at_least_one: bool,
        now_ms: u64,
    ) -> io::Result<Option<Bytes>> {
        self.read_ms.store(now_ms.max(1), Ordering::Relaxed);
        let first = self.places.partition_point(|place| place.last_offset < offset);
        let rest = &self.places[first..];
        let Some(start) = rest.first() else { return Ok(None) };
        let count = rest.partition_point(|place| place.end() - start.position <= max_bytes as u64);
        self.read_verified(&rest[..count.max(usize::from(at_least_one))]).map(Some)
    }
}

/// An incomplete snapshot file. It is deleted on drop unless it was completed, so that a failed snapshot does not leave the disk
/// full.
struct Part<'a> {
    disk: &'a dyn Disk,
    path: PathBuf,
    is_whole: bool,
}

impl Drop for Part<'_> {
    fn drop(&mut self) {
        if self.is_whole {
            return;
        }
        if let Err(error) = self.disk.remove_file(&self.path) {
            tracing::warn!(file = %self.path.display(), %error, "cannot delete an incomplete snapshot; retrying at the next start");
        }
    }
}

/// Writes one snapshot.
pub(crate) struct SnapshotWriter<'a> {
    disk: &'a dyn Disk,
    end: LogOffset,
    path: PathBuf,
    part: Part<'a>,
    file: Arc<dyn File>,
    position: u64,
    places: Vec<Place>,
    builder: Option<(i64, BatchBuilder)>,
    /// A header buffer that is reused for all records.
    headers: HeaderText,
    summary: Summary,
    /// The [`offsets_checksum`] of the batches so far.
    checksum: u64,
}

impl<'a> SnapshotWriter<'a> {
    /// Begins a snapshot in `dir`, as of `end`.
    pub(crate) fn create(
        disk: &'a dyn Disk,
        dir: &Path,
        end: LogOffset,
        summary: &Summary,
    ) -> io::Result<SnapshotWriter<'a>> {
        let stem = format!("{:020}-{:010}", end.offset, end.epoch);
        let part = dir.join(format!("{stem}{PART_SUFFIX}"));
        let file = disk.open(&part, OpenMode::Truncate)?;
        let part = Part { disk, path: part, is_whole: false };
        let path = dir.join(format!("{stem}{SUFFIX}"));
        let mut writer = SnapshotWriter {
            disk,
            end,
            path,
            part,
            file,
            position: 0,
            places: Vec::new(),
            builder: None,
            headers: HeaderText::default(),
            summary: summary.clone(),
            checksum: 0,
        };
        writer.write(writer.header()?)?;
        Ok(writer)
    }

    /// The first batch: offset 0 is never a znode's, because a log begins with its first leader's control batch. Its size does not
    /// depend on the checksum, so it can be overwritten at the end.
    fn header(&self) -> io::Result<BatchBuilder> {
        let Summary { records, last_zxid, time_ms, voters, secrecy, epochs } = self.summary.clone();
        let (epochs, checksum) = (epochs.to_string(), format!("{:016x}", self.checksum));
        let (records, last_zxid, secrecy) = (records.to_string(), last_zxid.to_string(), secrecy.to_string());
        let at = voters.as_ref().map(|(offset, _)| offset.to_string());
        let mut headers = vec![
            RecordHeader { key: b"records", value: Some(records.as_bytes()) },
            RecordHeader { key: b"zxid", value: Some(last_zxid.as_bytes()) },
            RecordHeader { key: b"secrecy", value: Some(secrecy.as_bytes()) },
            RecordHeader { key: b"epochs", value: Some(epochs.as_bytes()) },
            RecordHeader { key: b"offsets", value: Some(checksum.as_bytes()) },
        ];
        headers.extend(at.as_ref().map(|at| RecordHeader { key: b"voters", value: Some(at.as_bytes()) }));
        let mut key = [0; 4];
        key[2..].copy_from_slice(&SNAPSHOT_HEADER.to_be_bytes());
        // SnapshotHeaderRecord version 0: its version, the last contained timestamp, no tagged fields.
        let mut value = [0; 11];
        value[2..10].copy_from_slice(&time_ms.to_be_bytes());
        let mut builder = BatchBuilder::new(0).leader_epoch(self.end.epoch).control();
        builder.append(time_ms, Some(&key), Some(&value), &headers).map_err(io::Error::other)?;
        if let Some((_, voters)) = voters {
            let (key, value) = control::encode(&ControlRecord::Voters(voters));
            let no_headers: [RecordHeader<'_>; 0] = [];
            builder.append(time_ms, Some(&key), Some(&value), &no_headers).map_err(io::Error::other)?;
        }
        Ok(builder)
    }

    /// Adds a record to the current batch; offsets must increase. Returns false if the batch is full, in which case the caller
    /// must call [`SnapshotWriter::write_batch`] first.
    pub(crate) fn add(&mut self, view: View<'_>) -> Result<bool, BuildError> {
        let offset = match view {
            View::Node(node) => node.last_offset,
            View::Session(session) => session.last_offset,
        };
        let epoch = self.end.epoch;
        let (base, builder) = self.builder.get_or_insert_with(|| {
            let mut builder = BatchBuilder::new(offset).leader_epoch(epoch);
            builder.reserve(BATCH_BYTES + BATCH_ROOM_BYTES);
            (offset, builder)
        });
        // Offset deltas are 32 bits, which limits the range of a batch.
        if builder.size() >= BATCH_BYTES || offset - *base > i64::from(i32::MAX) {
            return Ok(false);
        }
        match view {
            View::Node(node) => append_node(builder, &mut self.headers, &node)?,
            View::Session(session) => {
                append_session(builder, &mut self.headers, session, self.summary.time_ms)?;
            }
        }
        Ok(true)
    }

    /// Writes the current batch.
    pub(crate) fn write_batch(&mut self) -> io::Result<()> {
        match self.builder.take() {
            Some((_, builder)) => self.write(builder),
            None => Ok(()),
        }
    }

    fn write(&mut self, builder: BatchBuilder) -> io::Result<()> {
        let batch = builder.build().map_err(io::Error::other)?;
        let slices = [io::IoSlice::new(batch.head()), io::IoSlice::new(batch.body())];
        self.file.write_all_vectored_at(&slices, self.position)?;
        self.places.push(Place::of(&batch, self.position));
        self.position += batch.size() as u64;
        self.checksum = offsets_checksum(self.checksum, batch.header());
        Ok(())
    }

    /// Completes the snapshot, flushes it and gives it its final name.
    pub(crate) fn finish(mut self) -> io::Result<SnapshotFile> {
        self.write_batch()?;
        let header = self.header()?.build().map_err(io::Error::other)?;
        self.file
            .write_all_vectored_at(&[io::IoSlice::new(header.head()), io::IoSlice::new(header.body())], 0)?;
        self.file.sync_data()?;
        self.disk.rename(&self.part.path, &self.path)?;
        self.part.is_whole = true;
        if let Some(parent) = self.path.parent() {
            self.disk.sync_dir(parent)?;
        }
        Ok(SnapshotFile {
            end: self.end,
            path: self.path,
            last_zxid: self.summary.last_zxid,
            time_ms: self.summary.time_ms,
            voters: self.summary.voters,
            secrecy: self.summary.secrecy,
            epochs: self.summary.epochs,
            size: self.position,
            file: self.file,
            places: self.places,
            read_ms: AtomicU64::new(0),
            is_unusable: AtomicBool::new(false),
        })
    }
}

/// A snapshot that is being fetched from another node in chunks.
pub(crate) struct SnapshotReceiver {
    pub(crate) id: LogOffset,
    path: PathBuf,
    part: PathBuf,
    file: Arc<dyn File>,
}

impl SnapshotReceiver {
    /// Begins to receive a snapshot into `dir`.
    pub(crate) fn begin(disk: &dyn Disk, dir: &Path, id: LogOffset) -> io::Result<SnapshotReceiver> {
        let stem = format!("{:020}-{:010}", id.offset, id.epoch);
        let part = dir.join(format!("{stem}{PART_SUFFIX}"));
        let file = disk.open(&part, OpenMode::Truncate)?;
        Ok(SnapshotReceiver { id, path: dir.join(format!("{stem}{SUFFIX}")), part, file })
    }

    /// Writes a chunk.
    pub(crate) fn write(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.file.write_all_vectored_at(&[io::IoSlice::new(bytes)], position)
    }

    /// Flushes the chunks. The file keeps its temporary name, because its content is not yet validated.
    pub(crate) fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    /// Verifies the file and adds its records to `tree`.
    pub(crate) fn load(&self, world: &World, tree: &mut TreeBuilder) -> io::Result<SnapshotFile> {
        SnapshotFile::load_as(world, &self.part, self.id, Some(tree))
    }

    /// Durably renames the validated snapshot to its final name.
    pub(super) fn keep(&self, disk: &dyn Disk, loaded: SnapshotFile) -> io::Result<SnapshotFile> {
        disk.rename(&self.part, &self.path)?;
        if let Some(parent) = self.path.parent() {
            disk.sync_dir(parent)?;
        }
        Ok(SnapshotFile { path: self.path.clone(), ..loaded })
    }

    /// Removes what was received.
    pub(crate) fn discard(&self, disk: &dyn Disk) -> io::Result<()> {
        // Truncate first: the quorum may be waiting, and `remove_file` deletes a large file in steps with pauses.
        self.file.set_len(0)?;
        disk.remove_file(&self.part)
    }
}

/// Lists the complete snapshots in a directory, newest first.
pub(crate) fn list(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<PathBuf>> {
    let paths = disk.read_dir(dir)?.into_iter().map(|entry| entry.path);
    let mut found: Vec<PathBuf> = paths.filter(|path| end_of(path).is_some()).collect();
    found.reverse();
    Ok(found)
}

/// Deletes incomplete snapshots left by an earlier process.
pub(crate) fn remove_unfinished(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let is_part = |path: &PathBuf| path.to_string_lossy().ends_with(PART_SUFFIX);
    let parts = disk.read_dir(dir)?.into_iter().map(|entry| entry.path).filter(is_part);
    parts.into_iter().try_for_each(|path| disk.remove_file(&path))
}

/// Renames a corrupt snapshot so that it is ignored but can still be inspected.
pub(crate) fn set_aside(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    let mut name = path.as_os_str().to_owned();
    name.push(DAMAGED_SUFFIX);
    disk.rename(path, Path::new(&name))?;
    path.parent().map_or(Ok(()), |parent| disk.sync_dir(parent))
}

/// Parses a snapshot's end offset and epoch from its file name.
pub(crate) fn end_of(path: &Path) -> Option<LogOffset> {
    let stem = path.file_name()?.to_str()?.strip_suffix(SUFFIX)?;
    let (offset, epoch) = stem.split_once('-')?;
    if offset.len() != 20 || epoch.len() != 10 {
        return None;
    }
    Some(LogOffset::new(offset.parse().ok()?, epoch.parse().ok()?))
}

/// Parses the first batch of the snapshot that ends at `end`.
fn declared_summary(batch: &Batch, end: LogOffset, scratch: &mut Scratch) -> Option<Summary> {
    let record = batch.records(scratch).ok()?.next()?.ok()?;
    let records = std::str::from_utf8(record.header(b"records")??).ok()?.parse().ok()?;
    let zxid = std::str::from_utf8(record.header(b"zxid")??).ok()?.strip_prefix("0x")?;
    let last_zxid = Zxid(i64::from_str_radix(zxid, 16).ok()?);
    let at = match record.header(b"voters") {
        Some(at) => Some(std::str::from_utf8(at?).ok()?.parse().ok()?),
        None => None,
    };
    // Version 0.1.0 did not write this header.
    let secrecy = match record.header(b"secrecy") {
        Some(text) => AclHorizon::parse(std::str::from_utf8(text?).ok()?)?,
        None => AclHorizon::unknown(end),
    };
    let time_ms = record.timestamp;
    let voters = at.and_then(|at| Some((at, control::voters(batch)?.1)));
    let epochs = match record.header(b"epochs") {
        Some(text) => EpochHistory::parse(std::str::from_utf8(text?).ok()?)?,
        None => EpochHistory::default(),
    };
    Some(Summary { records, last_zxid, time_ms, voters, secrecy, epochs })
}

/// Extends a checksum with the fields of a batch that its CRC does not cover. A change of any one of them changes the result.
fn offsets_checksum(checksum: u64, header: &BatchHeader) -> u64 {
    const FNV_PRIME: u64 = 0x100_0000_01b3;
    let fields = [header.base_offset, i64::from(header.partition_leader_epoch)];
    fields
        .into_iter()
        .fold(checksum, |sum, field| (sum ^ field.cast_unsigned()).wrapping_mul(FNV_PRIME).rotate_left(32))
}

fn declared_checksum(batch: &Batch, scratch: &mut Scratch) -> Option<u64> {
    let record = batch.records(scratch).ok()?.next()?.ok()?;
    u64::from_str_radix(std::str::from_utf8(record.header(b"offsets")??).ok()?, 16).ok()
}

fn corrupt(cause: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, cause.to_string())
}

fn invalid(path: &Path, what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("snapshot {}: {what}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::SystemDisk;
    use tree::{AclList, NodeView, Owner, RawStat};

    #[test]
    fn large_znodes_are_split_into_small_batches_to_bound_memory() {
        let dir = tempfile::tempdir().expect("a directory");
        let secrecy = AclHorizon { secret_below: 5, told_from: 2 };
        let summary = Summary {
            records: 3,
            last_zxid: Zxid(9),
            time_ms: 7,
            voters: None,
            secrecy,
            epochs: EpochHistory::default(),
        };
        let mut writer = SnapshotWriter::create(&SystemDisk, dir.path(), LogOffset::new(10, 1), &summary)
            .expect("a new snapshot");
        let (data, acl) = (vec![b'x'; BATCH_BYTES / 2], AclList::open());
        let view = |path, last_offset| {
            let stat = RawStat { czxid: Zxid(last_offset), ..RawStat::default() };
            let data = Some(&data[..]);
            View::Node(NodeView { path, data, acl: &acl, owner: Owner::Persistent, stat, last_offset })
        };
        let mut add = |path, offset| writer.add(view(path, offset)).expect("it can be encoded");
        assert_eq!([add("/", 1), add("/b", 2), add("/c", 3)], [true, true, false]);
        writer.write_batch().expect("written");
        assert!(writer.add(view("/c", 3)).expect("it can be encoded"));
        let written = writer.finish().expect("whole");
        assert_eq!(written.places.len(), 3, "the header and two batches");
        let mut builder = TreeBuilder::new();
        let loaded = SnapshotFile::load(&World::system(), &written.path, Some(&mut builder));
        let loaded = loaded.expect("it can be read");
        assert_eq!((loaded.size, loaded.secrecy), (written.size, secrecy));
        let tree = builder.finish(loaded.last_zxid).unwrap();
        assert_eq!(["/", "/b", "/c"].map(|path| tree.get(path).unwrap().last_offset()), [1, 2, 3]);

        // The base offset and the leader epoch are outside a batch's CRC.
        let content = std::fs::read(&written.path).unwrap();
        let pieces = (0..written.size).step_by(9_000).map(|at| written.piece(at, 9_000, 0).unwrap());
        assert!(pieces.collect::<Vec<_>>().concat() == content);
        for (place, byte) in written.places.iter().flat_map(|place| [3, 7, 15].map(|byte| (place, byte))) {
            let mut changed = content.clone();
            changed[place.position as usize + byte] ^= 4;
            std::fs::write(&written.path, changed).unwrap();
            assert!(written.piece(place.end() - 1, 1, 0).is_err(), "{place:?}, byte {byte}");
            assert!(written.read(place.last_offset, 1, true, 0).is_err(), "{place:?}, byte {byte}");
            assert!(
                SnapshotFile::load(&World::system(), &written.path, None).is_err(),
                "{place:?}, byte {byte}"
            );
        }
    }

    #[test]
    fn corruption_in_any_chunk_is_detected_with_and_without_decoding() {
        let dir = tempfile::tempdir().unwrap();
        let (data, acl) = (vec![b'x'; 500_000], AclList::open());
        let summary = Summary {
            records: 12,
            last_zxid: Zxid(12),
            time_ms: 7,
            voters: None,
            secrecy: AclHorizon::default(),
            epochs: EpochHistory::default(),
        };
        let mut writer =
            SnapshotWriter::create(&SystemDisk, dir.path(), LogOffset::new(13, 1), &summary).unwrap();
        for last_offset in 1..=12 {
            // The root comes last, and every fourth batch is larger than a chunk.
            let path = if last_offset == 12 { "/".to_owned() } else { format!("/{last_offset}") };
            let data = Some(if last_offset % 4 == 0 { &data[..] } else { &data[..BATCH_BYTES] });
            let node = NodeView {
                path: &path,
                data,
                acl: &acl,
                owner: Owner::Persistent,
                stat: RawStat::default(),
                last_offset,
            };
            assert!(writer.add(View::Node(node)).unwrap());
            writer.write_batch().unwrap();
        }
        let (written, world, mut builder) = (writer.finish().unwrap(), World::system(), TreeBuilder::new());
        let loaded = SnapshotFile::load(&world, &written.path, Some(&mut builder)).unwrap();
        assert_eq!(loaded.read(9, 1, true, 0).unwrap(), written.read(9, 1, true, 0).unwrap());
        assert_eq!(builder.finish(Zxid(12)).unwrap().node_count(), 12);
        let intact = std::fs::read(&written.path).unwrap();
        for start in written.places.iter().map(|place| place.position as usize) {
            let mut flipped = intact.clone();
            flipped[start + 80] ^= 1;
            for content in [&flipped[..], &intact[..start], &intact[..start + 30], &intact[..start + 80]] {
                std::fs::remove_file(&written.path).unwrap();
                std::fs::write(&written.path, content).unwrap();
                for tree in [None, Some(&mut TreeBuilder::new())] {
                    let error = SnapshotFile::load(&world, &written.path, tree).err().unwrap();
                    assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{error}");
                }
            }
        }
    }
}
