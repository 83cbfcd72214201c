//! The topic as one reader may see it: the records of which `getData` would give him the value, with their ACLs as `getACL` would show them.
//!
//! A record is shown if the ACL that it was written under and that of the living znode both let the reader READ: the first alone would tell
//! everybody what was closed since, the second alone what was closed then. Who loses READ gets a tombstone. The last ACL of a deleted znode
//! keeps applying to the earlier records of its path.
//!
//! Invariants: a record that is shown keeps its bytes, unless it names digests that the reader may not see; a batch keeps its offsets, and an
//! empty one stands for those without anything to show, so that readers move on; whoever has read up to the end has what the tree lets him
//! read, and nothing else; nothing that the disk has damaged gets a new checksum.
use crate::log::LastAcls;
use crate::log::records::{AclText, Fields, RecordFault, parse_acl};
use bytes::Bytes;
use log::batch::ParseFault;
use log::header::HeaderFault;
use log::{Batch, BatchBuilder, BatchHeader, RecordHeader, RecordView, Scratch};
use std::collections::HashMap;
use tree::{AclList, AuthId, Options, Perms, RawStat, Tree};

/// What happened to a znode that a reader may not read any more.
const HIDDEN: &[u8] = b"hidden";

/// What a reader may do under an ACL.
#[derive(Clone, Copy)]
struct Rights {
    reads: bool,
    administers: bool,
    has_digests: bool,
}

impl Rights {
    const ALL: Rights = Rights { reads: true, administers: true, has_digests: false };

    /// Whether the ACL's digests are to be masked for somebody who may do `now` with the living znode.
    fn masks(self, now: Rights) -> bool {
        self.has_digests && !(self.administers && now.administers)
    }
}

/// The znode that the path of a record has now.
pub(crate) struct Living {
    rights: Rights,
    stat: RawStat,
    last_offset: i64,
}

/// Who reads.
struct Reader<'a> {
    auth: &'a [AuthId],
    options: &'a Options,
    /// Records before that don't tell every ACL.
    told_from: i64,
    /// What he may do under the ACLs that records have named so far, by their text.
    rights: HashMap<String, Rights>,
}

/// What becomes of a record.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    Keep,
    /// Its digests are masked.
    Mask,
    /// A tombstone takes its place.
    Withdraw,
    Hide,
}

/// A record that was judged by itself.
struct Judged<'a> {
    record: RecordView<'a>,
    fate: Fate,
    /// What the ACLs of its path allow since then.
    now: Rights,
    /// Whether the reader could not read the znode before the record, as far as it tells; nor can anybody what it creates.
    was_closed: bool,
    /// The same for the znode as the record left it, be it that it is gone.
    is_closed: bool,
}

/// What a reader gets of a batch.
enum Shown {
    Whole,
    Part(Batch),
    Nothing,
}

/// A piece of the topic while it is looked through, a batch at a time.
pub(crate) struct View<'a> {
    reader: Reader<'a>,
    scratch: Scratch,
    /// Whole batches, as they lie in the log.
    source: Bytes,
    /// Up to where they were looked at.
    at: usize,
    /// From where on those that were looked at last go out as they are.
    kept_from: usize,
    /// The head of the batch that stands for those before `kept_from` that show nothing.
    hidden: Option<BatchHeader>,
    shown: Vec<Bytes>,
}

impl<'a> View<'a> {
    /// Begins to look through `chunks` for somebody who has proven `auth`.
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
            reader: Reader { auth, options, told_from, rights: HashMap::new() },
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
    pub(crate) fn look_up(&mut self, batch: &Batch, tree: &Tree) -> Result<Vec<Option<Living>>, RecordFault> {
        let (header, mut found) = (batch.header(), Vec::new());
        for record in batch.records(&mut self.scratch).map_err(|error| fault(header, &error))? {
            let key = record.map_err(|error| fault(header, &error))?.key;
            let node = key.and_then(|key| tree.get(str::from_utf8(key).ok()?));
            found.push(node.map(|node| Living {
                rights: self.reader.rights_under(node.acl()),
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
        living: &[Option<Living>],
        last_acls: &LastAcls,
    ) -> Result<(), RecordFault> {
        let shown = self.reader.look_at(batch, living, last_acls, &mut self.scratch)?;
        let (from, to) = (self.at, self.at + batch.size());
        self.at = to;
        match shown {
            Shown::Whole => self.end_hidden()?,
            Shown::Part(part) => {
                self.end_kept(from, to);
                self.end_hidden()?;
                self.shown.push(part.to_bytes());
            }
            Shown::Nothing => {
                self.end_kept(from, to);
                self.hide(*batch.header())?;
            }
        }
        Ok(())
    }

    /// What the reader gets; `None` if that is all of it, as it is.
    pub(crate) fn finish(mut self) -> Result<Option<Vec<Bytes>>, RecordFault> {
        if self.shown.is_empty() && self.hidden.is_none() && self.at == self.source.len() {
            return Ok(None);
        }
        self.end_kept(self.at, self.at);
        self.end_hidden()?;
        Ok(Some(self.shown))
    }

    /// Passes on what went before `until` as it is; what may follow begins at `next`.
    fn end_kept(&mut self, until: usize, next: usize) {
        if self.kept_from < until {
            self.shown.push(self.source.slice(self.kept_from..until));
        }
        self.kept_from = next;
    }

    /// Adds a batch to those that show nothing.
    fn hide(&mut self, header: BatchHeader) -> Result<(), RecordFault> {
        if let Some(first) = &mut self.hidden {
            // A batch can't span more offsets than its deltas can count.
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
        living: &[Option<Living>],
        last_acls: &LastAcls,
        scratch: &mut Scratch,
    ) -> Result<Shown, RecordFault> {
        let header = batch.header();
        if header.is_control() {
            return Ok(Shown::Whole);
        }
        let mut records = Vec::new();
        for (record, living) in batch.records(scratch).map_err(|error| fault(header, &error))?.zip(living) {
            let record = record.map_err(|error| fault(header, &error))?;
            records.push(self.judge(header.base_offset, record, living.as_ref(), last_acls)?);
        }
        judge_together(&mut records);
        if records.iter().all(|judged| judged.fate == Fate::Keep) {
            return Ok(Shown::Whole);
        }
        if !batch.crc_is_valid() {
            return Err(fault(header, &"the batch has a wrong checksum"));
        }
        if records.iter().all(|judged| judged.fate == Fate::Hide) {
            return Ok(Shown::Nothing);
        }
        let mut builder = BatchBuilder::in_place_of(header);
        for Judged { record, fate, now, .. } in &records {
            match fate {
                Fate::Keep => builder.append_view(record),
                Fate::Mask => self.append_masked(&mut builder, record, *now)?,
                Fate::Withdraw => append_tombstone(&mut builder, record),
                Fate::Hide => Ok(()),
            }
            .map_err(|error| fault(header, &error))?;
        }
        builder.build().map(Shown::Part).map_err(|error| fault(header, &error))
    }

    /// What becomes of a record of the transaction `zxid` by itself.
    fn judge<'r>(
        &mut self,
        zxid: i64,
        record: RecordView<'r>,
        living: Option<&Living>,
        last_acls: &LastAcls,
    ) -> Result<Judged<'r>, RecordFault> {
        let fields = &Fields::of(&record)?;
        if !fields.key.starts_with('/') {
            // Nothing in a session's record is secret.
            return Ok(Judged {
                record,
                fate: Fate::Keep,
                now: Rights::ALL,
                was_closed: false,
                is_closed: false,
            });
        }
        let mut now = living.map_or(Rights::ALL, |node| node.rights);
        for acl in last_acls.deleted_after(fields.key, fields.offset) {
            let last = self.rights_by(acl, fields)?;
            now.reads &= last.reads;
            now.administers &= last.administers;
        }
        let carries_acl = matches!(fields.op, "create" | "setacl" | "node");
        let then = match fields.acl {
            Some(text) => Some(self.rights_by(text, fields)?),
            None if carries_acl || fields.offset >= self.told_from => Some(Rights::ALL),
            None => None,
        };
        let before = fields.acl_before.map(|text| self.rights_by(text, fields)).transpose()?;
        let keep = match [then, before].into_iter().flatten().any(|rights| rights.masks(now)) {
            true => Fate::Mask,
            false => Fate::Keep,
        };
        let reads_then = then.map(|rights| rights.reads);
        let fate = match (fields.op, reads_then) {
            // Who could read it has to hear that it went.
            ("delete", Some(false)) => Fate::Hide,
            ("delete", _) => keep,
            (_, Some(true)) if now.reads => keep,
            // Without a word about who could read it before, everybody may have its old value.
            ("setacl", Some(false)) if before.is_none_or(|before| before.reads) => Fate::Withdraw,
            // In the head this is the newest record about it.
            ("node", Some(false)) if fields.stat()?.aversion > 0 => Fate::Withdraw,
            (_, None) if now.reads => {
                // Nobody wrote down who could read this: the living znode tells it, if its ACL is still that of then.
                let is_same = living.is_some_and(|node| {
                    node.last_offset == fields.offset || (node.stat.czxid.0 < zxid && node.stat.aversion <= 0)
                });
                if is_same { keep } else { Fate::Hide }
            }
            _ => Fate::Hide,
        };
        let is_closed = reads_then == Some(false);
        let was_closed = match fields.op {
            "create" => true,
            "setacl" => before.is_some_and(|before| !before.reads),
            "node" => false,
            _ => is_closed,
        };
        Ok(Judged { record, fate, now, was_closed, is_closed })
    }

    fn rights_under(&self, acl: &AclList) -> Rights {
        if acl.is_open() {
            return Rights::ALL;
        }
        let may = |perm| tree::permits(acl, self.auth, perm, self.options);
        Rights {
            reads: may(Perms::READ),
            administers: may(Perms::ADMIN),
            has_digests: acl.entries().iter().any(|entry| &*entry.id.scheme == "digest"),
        }
    }

    fn rights_by(&mut self, text: &str, fields: &Fields<'_>) -> Result<Rights, RecordFault> {
        if let Some(known) = self.rights.get(text) {
            return Ok(*known);
        }
        let rights = self.rights_under(&parse_acl(text).map_err(|what| fields.fault(what))?);
        self.rights.insert(text.to_owned(), rights);
        Ok(rights)
    }

    /// Appends a record with those digests masked that the reader may not see.
    fn append_masked(
        &mut self,
        builder: &mut BatchBuilder,
        record: &RecordView<'_>,
        now: Rights,
    ) -> Result<Result<(), log::builder::BuildError>, RecordFault> {
        let fields = Fields::of(record)?;
        let masked = |reader: &mut Self, text: Option<&str>| match text {
            Some(text) if reader.rights_by(text, &fields)?.masks(now) => {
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

/// What the records of one transaction say of one znode, from the first to its deletion or the last.
struct Life {
    was_closed: bool,
    is_made: bool,
    is_gone: bool,
    /// The last record that leaves it closed.
    closed_at: Option<usize>,
}

impl Life {
    /// Whether the reader had it, or could have seen all of it.
    fn is_open_throughout(&self) -> bool {
        self.closed_at.is_none() && (self.is_made || !self.was_closed)
    }
}

/// Judges the records of one transaction together, because nobody ever saw the tree between two of them: what is closed or deleted further on
/// was not opened before that, and nobody has to hear of the end of what he never saw.
fn judge_together(records: &mut [Judged<'_>]) {
    if records.len() < 2 || !records.iter().any(|it| it.is_closed || (it.was_closed && !is_creation(it))) {
        return;
    }
    let (mut lives, mut current) = (Vec::new(), HashMap::new());
    let mut life_of = Vec::with_capacity(records.len());
    for (at, judged) in records.iter().enumerate() {
        let life = *current.entry(judged.record.key).or_insert_with(|| {
            let (was_closed, is_made) = (judged.was_closed, is_creation(judged));
            lives.push(Life { was_closed, is_made, is_gone: false, closed_at: None });
            lives.len() - 1
        });
        life_of.push(life);
        if judged.is_closed {
            lives[life].closed_at = Some(at);
        }
        if judged.record.value.is_none() {
            lives[life].is_gone = true;
            current.remove(&judged.record.key);
        }
    }
    for (at, (judged, life)) in records.iter_mut().zip(life_of).enumerate() {
        let life = &lives[life];
        let is_hidden = match judged.fate {
            Fate::Hide => true,
            Fate::Withdraw => life.was_closed,
            Fate::Keep | Fate::Mask if judged.record.value.is_none() => {
                life.was_closed && !life.is_open_throughout()
            }
            Fate::Keep | Fate::Mask => {
                life.closed_at.is_some_and(|closed_at| at < closed_at)
                    || (life.is_gone && !life.is_open_throughout())
            }
        };
        if is_hidden {
            judged.fate = Fate::Hide;
        }
    }
}

fn is_creation(judged: &Judged<'_>) -> bool {
    judged.record.header(b"op") == Some(Some(b"create"))
}

/// Appends the word that a znode is not the reader's any more; its place in the transaction stays, because it tells the zxid.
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
