//! Filters `__znodes` for one reader, who sees the records whose data `getData` would return, with ACLs as `getACL` would return
//! them.
//!
//! A record is visible if both the ACL under which it was written and the znode's current ACL grant the reader READ. Checking
//! only the first would expose znodes that were restricted later; checking only the second would expose data that was restricted
//! at the time. A reader that loses READ gets a tombstone. The last ACL of a deleted znode still applies to the earlier records
//! of its path.
//!
//! Invariants: a visible record is unchanged, unless it contains digests that the reader may not see; batches keep their offsets,
//! and an empty batch replaces fully hidden ones so that readers advance; a reader at the end of the log has exactly the state
//! that the tree allows it to read; corrupt data never gets a new checksum. Tested in `crates/ensemble/tests/suite/view.rs`.
use crate::log::LastAcls;
use crate::log::records::{AclText, Fields, RecordFault, parse_acl};
use bytes::Bytes;
use log::batch::ParseFault;
use log::header::HeaderFault;
use log::{Batch, BatchBuilder, BatchHeader, RecordHeader, RecordView, Scratch};
use std::collections::HashMap;
use tree::{AclList, AuthId, Options, Perms, RawStat, Tree};

/// The operation in the tombstone for a znode that the reader may no longer read.
const HIDDEN: &[u8] = b"hidden";

/// A reader's permissions under an ACL.
#[derive(Clone, Copy)]
struct Permissions {
    reads: bool,
    administers: bool,
    has_digests: bool,
}

impl Permissions {
    const ALL: Permissions = Permissions { reads: true, administers: true, has_digests: false };

    /// Whether the ACL's digests must be masked for a reader that has the permissions `now` on the live znode.
    fn masks(self, now: Permissions) -> bool {
        self.has_digests && !(self.administers && now.administers)
    }
}

/// The znode that the path of a record has now.
pub(crate) struct CurrentZnode {
    permissions: Permissions,
    stat: RawStat,
    last_offset: i64,
}

/// The reader's identities and cached permissions.
struct Reader<'a> {
    auth: &'a [AuthId],
    options: &'a Options,
    /// Records before this offset may lack their ACL.
    told_from: i64,
    /// The reader's permissions for each ACL seen so far, keyed by the ACL's text.
    permissions: HashMap<String, Permissions>,
}

/// How a record is filtered.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Disposition {
    Keep,
    /// Its digests are masked.
    Mask,
    /// It is replaced by a tombstone.
    Withdraw,
    Hide,
}

/// A record that has been evaluated independently of the rest of its transaction.
struct ClassifiedRecord<'a> {
    record: RecordView<'a>,
    disposition: Disposition,
    /// What the ACLs of its path allow since then.
    now: Permissions,
    /// Whether the record shows that the reader could not read the znode before it. A znode that it creates counts as unreadable
    /// before.
    was_closed: bool,
    /// Whether the reader cannot read the znode as the record leaves it, even if the record deletes it.
    is_closed: bool,
}

/// The result of filtering a batch.
enum FilteredBatch {
    Whole,
    Part(Batch),
    Nothing,
}

/// Filters a range of the topic, one batch at a time.
pub(crate) struct View<'a> {
    reader: Reader<'a>,
    scratch: Scratch,
    /// Whole batches, as stored in the log.
    source: Bytes,
    /// The position up to which `source` has been filtered.
    at: usize,
    /// The start of the current run of unchanged batches.
    kept_from: usize,
    /// The header of the empty batch that replaces the hidden batches before `kept_from`.
    hidden: Option<BatchHeader>,
    shown: Vec<Bytes>,
}

impl<'a> View<'a> {
    /// Starts filtering `chunks` for a reader with the identities `auth`.
    pub(crate) fn new(
        chunks: &[Bytes],
        auth: &'a [AuthId],
        options: &'a Options,
        told_from: i64,
    ) -> View<'a> {
        let source = match chunks {
            [one] => one.clone(),
            several => several.concat().into(),
        };
        View {
            reader: Reader { auth, options, told_from, permissions: HashMap::new() },
            scratch: Scratch::new(),
            source,
            at: 0,
            kept_from: 0,
            hidden: None,
            shown: Vec::new(),
        }
    }

    /// The batch to pass to [`View::advance`] next.
    pub(crate) fn next_batch(&self) -> Result<Option<Batch>, RecordFault> {
        match Batch::parse_one(&self.source.slice(self.at..)) {
            Ok(batch) => Ok(Some(batch)),
            // The log may have been truncated during the read.
            Err(ParseFault::Incomplete { .. } | ParseFault::Header(HeaderFault::Truncated(_))) => Ok(None),
            Err(fault) => Err(RecordFault { offset: -1, what: fault.to_string() }),
        }
    }

    /// The existing znode, if any, for each record of a batch. A later change of the tree has its own record.
    pub(crate) fn look_up(
        &mut self,
        batch: &Batch,
        tree: &Tree,
    ) -> Result<Vec<Option<CurrentZnode>>, RecordFault> {
        let (header, mut found) = (batch.header(), Vec::new());
        for record in batch.records(&mut self.scratch).map_err(|error| fault(header, &error))? {
            let key = record.map_err(|error| fault(header, &error))?.key;
            let node = key.and_then(|key| tree.get(str::from_utf8(key).ok()?));
            found.push(node.map(|node| CurrentZnode {
                permissions: self.reader.permissions_under(node.acl()),
                stat: node.raw_stat(),
                last_offset: node.last_offset(),
            }));
        }
        Ok(found)
    }

    /// Filters the next batch. `living` is the result of [`View::look_up`].
    pub(crate) fn advance(
        &mut self,
        batch: &Batch,
        living: &[Option<CurrentZnode>],
        last_acls: &LastAcls,
    ) -> Result<(), RecordFault> {
        let shown = self.reader.look_at(batch, living, last_acls, &mut self.scratch)?;
        let (from, to) = (self.at, self.at + batch.size());
        self.at = to;
        match shown {
            FilteredBatch::Whole => self.end_hidden()?,
            FilteredBatch::Part(part) => {
                self.end_kept(from, to);
                self.end_hidden()?;
                self.shown.push(part.to_bytes());
            }
            FilteredBatch::Nothing => {
                self.end_kept(from, to);
                self.hide(*batch.header())?;
            }
        }
        Ok(())
    }

    /// Returns the filtered batches, or `None` if nothing was changed.
    pub(crate) fn finish(mut self) -> Result<Option<Vec<Bytes>>, RecordFault> {
        if self.shown.is_empty() && self.hidden.is_none() && self.at == self.source.len() {
            return Ok(None);
        }
        self.end_kept(self.at, self.at);
        self.end_hidden()?;
        Ok(Some(self.shown))
    }

    /// Emits the unchanged batches before `until`, and starts the next run at `next`.
    fn end_kept(&mut self, until: usize, next: usize) {
        if self.kept_from < until {
            self.shown.push(self.source.slice(self.kept_from..until));
        }
        self.kept_from = next;
    }

    /// Adds a batch to the current run of hidden batches.
    fn hide(&mut self, header: BatchHeader) -> Result<(), RecordFault> {
        if let Some(first) = &mut self.hidden {
            // Offset deltas are 32 bits, which limits the range of a batch.
            if let Ok(delta) = i32::try_from(header.last_offset() - first.base_offset) {
                first.last_offset_delta = delta;
                first.max_timestamp = first.max_timestamp.max(header.max_timestamp);
                return Ok(());
            }
            self.end_hidden()?;
        }
        self.hidden = Some(header);
        Ok(())
    }

    fn end_hidden(&mut self) -> Result<(), RecordFault> {
        if let Some(header) = self.hidden.take() {
            let empty = BatchBuilder::in_place_of(&header).build();
            self.shown.push(empty.map_err(|error| fault(&header, &error))?.to_bytes());
        }
        Ok(())
    }
}

impl Reader<'_> {
    fn look_at(
        &mut self,
        batch: &Batch,
        living: &[Option<CurrentZnode>],
        last_acls: &LastAcls,
        scratch: &mut Scratch,
    ) -> Result<FilteredBatch, RecordFault> {
        let header = batch.header();
        if header.is_control() {
            return Ok(FilteredBatch::Whole);
        }
        let mut records = Vec::new();
        for (record, living) in batch.records(scratch).map_err(|error| fault(header, &error))?.zip(living) {
            let record = record.map_err(|error| fault(header, &error))?;
            records.push(self.classify(header.base_offset, record, living.as_ref(), last_acls)?);
        }
        classify_together(&mut records);
        if records.iter().all(|classified| classified.disposition == Disposition::Keep) {
            return Ok(FilteredBatch::Whole);
        }
        if !batch.crc_is_valid() {
            return Err(fault(header, &"the batch has a wrong checksum"));
        }
        if records.iter().all(|classified| classified.disposition == Disposition::Hide) {
            return Ok(FilteredBatch::Nothing);
        }
        let mut builder = BatchBuilder::in_place_of(header);
        for ClassifiedRecord { record, disposition, now, .. } in &records {
            match disposition {
                Disposition::Keep => builder.append_view(record),
                Disposition::Mask => self.append_masked(&mut builder, record, *now)?,
                Disposition::Withdraw => append_tombstone(&mut builder, record),
                Disposition::Hide => Ok(()),
            }
            .map_err(|error| fault(header, &error))?;
        }
        builder.build().map(FilteredBatch::Part).map_err(|error| fault(header, &error))
    }

    /// Evaluates one record of the transaction `zxid` independently of the others.
    fn classify<'r>(
        &mut self,
        zxid: i64,
        record: RecordView<'r>,
        living: Option<&CurrentZnode>,
        last_acls: &LastAcls,
    ) -> Result<ClassifiedRecord<'r>, RecordFault> {
        let fields = &Fields::of(&record)?;
        if !fields.key.starts_with('/') {
            // Nothing in a session's record is secret.
            return Ok(ClassifiedRecord {
                record,
                disposition: Disposition::Keep,
                now: Permissions::ALL,
                was_closed: false,
                is_closed: false,
            });
        }
        let mut now = living.map_or(Permissions::ALL, |node| node.permissions);
        for acl in last_acls.deleted_after(fields.key, fields.offset) {
            let last = self.permissions_by(acl, fields)?;
            now.reads &= last.reads;
            now.administers &= last.administers;
        }
        let carries_acl = matches!(fields.op, "create" | "setacl" | "node");
        let then = match fields.acl {
            Some(text) => Some(self.permissions_by(text, fields)?),
            None if carries_acl || fields.offset >= self.told_from => Some(Permissions::ALL),
            None => None,
        };
        let before = fields.acl_before.map(|text| self.permissions_by(text, fields)).transpose()?;
        let keep = match [then, before].into_iter().flatten().any(|permissions| permissions.masks(now)) {
            true => Disposition::Mask,
            false => Disposition::Keep,
        };
        let reads_then = then.map(|permissions| permissions.reads);
        let disposition = match (fields.op, reads_then) {
            // A reader that could read the znode must see its deletion.
            ("delete", Some(false)) => Disposition::Hide,
            ("delete", _) => keep,
            (_, Some(true)) if now.reads => keep,
            // If the previous ACL was not recorded, any reader may have the old value.
            ("setacl", Some(false)) if before.is_none_or(|before| before.reads) => Disposition::Withdraw,
            // In the head this is the newest record about it.
            ("node", Some(false)) if fields.stat()?.aversion > 0 => Disposition::Withdraw,
            (_, None) if now.reads => {
                // The record has no ACL. The live znode's ACL applies if it has not changed since.
                let is_same = living.is_some_and(|node| {
                    node.last_offset == fields.offset || (node.stat.czxid.0 < zxid && node.stat.aversion <= 0)
                });
                if is_same { keep } else { Disposition::Hide }
            }
            _ => Disposition::Hide,
        };
        let is_closed = reads_then == Some(false);
        let was_closed = match fields.op {
            "create" => true,
            "setacl" => before.is_some_and(|before| !before.reads),
            "node" => false,
            _ => is_closed,
        };
        Ok(ClassifiedRecord { record, disposition, now, was_closed, is_closed })
    }

    fn permissions_under(&self, acl: &AclList) -> Permissions {
        if acl.is_open() {
            return Permissions::ALL;
        }
        let may = |perm| tree::permits(acl, self.auth, perm, self.options);
        Permissions {
            reads: may(Perms::READ),
            administers: may(Perms::ADMIN),
            has_digests: acl.entries().iter().any(|entry| &*entry.id.scheme == "digest"),
        }
    }

    fn permissions_by(&mut self, text: &str, fields: &Fields<'_>) -> Result<Permissions, RecordFault> {
        if let Some(known) = self.permissions.get(text) {
            return Ok(*known);
        }
        let permissions = self.permissions_under(&parse_acl(text).map_err(|what| fields.fault(what))?);
        self.permissions.insert(text.to_owned(), permissions);
        Ok(permissions)
    }

    /// Appends a record, masking the digests that the reader may not see.
    fn append_masked(
        &mut self,
        builder: &mut BatchBuilder,
        record: &RecordView<'_>,
        now: Permissions,
    ) -> Result<Result<(), log::builder::BuildError>, RecordFault> {
        let fields = Fields::of(record)?;
        let masked = |reader: &mut Self, text: Option<&str>| match text {
            Some(text) if reader.permissions_by(text, &fields)?.masks(now) => {
                let acl = parse_acl(text).map_err(|what| fields.fault(what))?;
                Ok(Some(AclText(&tree::masked(&acl)).to_string()))
            }
            _ => Ok(None),
        };
        let acl = masked(self, fields.acl)?;
        let before = masked(self, fields.acl_before)?;
        let headers: Vec<RecordHeader<'_>> = record
            .headers()
            .map(|header| {
                let text = match header.key {
                    b"acl" => &acl,
                    b"acl-before" => &before,
                    _ => &None,
                };
                RecordHeader { value: text.as_ref().map(|text| text.as_bytes()).or(header.value), ..header }
            })
            .collect();
        Ok(builder.append_at(record.offset, record.timestamp, record.key, record.value, &headers))
    }
}

/// The records of one znode within a transaction, from the first up to its deletion or the last.
struct ZnodeLifetime {
    was_closed: bool,
    is_made: bool,
    is_gone: bool,
    /// The last record that leaves the znode unreadable.
    closed_at: Option<usize>,
}

impl ZnodeLifetime {
    /// Whether the reader already had the znode, or could read it throughout the transaction.
    fn is_open_throughout(&self) -> bool {
        self.closed_at.is_none() && (self.is_made || !self.was_closed)
    }
}

/// Evaluates the records of one transaction together, because its intermediate states were never visible. A znode that the
/// transaction later restricts or deletes is not exposed by its earlier records, and a reader is not notified of the removal of a
/// znode that it never saw.
fn classify_together(records: &mut [ClassifiedRecord<'_>]) {
    if records.len() < 2 || !records.iter().any(|it| it.is_closed || (it.was_closed && !is_creation(it))) {
        return;
    }
    let (mut lives, mut current) = (Vec::new(), HashMap::new());
    let mut life_of = Vec::with_capacity(records.len());
    for (at, classified) in records.iter().enumerate() {
        let life = *current.entry(classified.record.key).or_insert_with(|| {
            let (was_closed, is_made) = (classified.was_closed, is_creation(classified));
            lives.push(ZnodeLifetime { was_closed, is_made, is_gone: false, closed_at: None });
            lives.len() - 1
        });
        life_of.push(life);
        if classified.is_closed {
            lives[life].closed_at = Some(at);
        }
        if classified.record.value.is_none() {
            lives[life].is_gone = true;
            current.remove(&classified.record.key);
        }
    }
    for (at, (classified, life)) in records.iter_mut().zip(life_of).enumerate() {
        let life = &lives[life];
        let is_hidden = match classified.disposition {
            Disposition::Hide => true,
            Disposition::Withdraw => life.was_closed,
            Disposition::Keep | Disposition::Mask if classified.record.value.is_none() => {
                life.was_closed && !life.is_open_throughout()
            }
            Disposition::Keep | Disposition::Mask => {
                life.closed_at.is_some_and(|closed_at| at < closed_at)
                    || (life.is_gone && !life.is_open_throughout())
            }
        };
        if is_hidden {
            classified.disposition = Disposition::Hide;
        }
    }
}

fn is_creation(classified: &ClassifiedRecord<'_>) -> bool {
    classified.record.header(b"op") == Some(Some(b"create"))
}

/// Appends a tombstone for a znode that the reader may no longer read. It keeps its index in the transaction, which determines
/// the zxid.
fn append_tombstone(
    builder: &mut BatchBuilder,
    record: &RecordView<'_>,
) -> Result<(), log::builder::BuildError> {
    let mut headers = vec![RecordHeader { key: b"op", value: Some(HIDDEN) }];
    headers.extend(record.headers().filter(|header| header.key == b"index"));
    builder.append_at(record.offset, record.timestamp, record.key, None, &headers)
}

fn fault(header: &BatchHeader, what: &dyn std::fmt::Display) -> RecordFault {
    RecordFault { offset: header.base_offset, what: what.to_string() }
}
