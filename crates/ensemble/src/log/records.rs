//! Encodes transactions and snapshot znodes as records of `__znodes`. docs/using/znodes-topic.md lists the headers.
//!
//! Invariants: encoding and decoding round-trip; everything except znode data is readable text; a key is a znode path if and only
//! if it begins with `/`.
use crate::log::origin::{Origin, OriginText};
use crate::log::text;
use bytes::{Bytes, BytesMut};
use log::builder::BuildError;
use log::{Batch, BatchBuilder, Codec, EncodedHeaders, RecordView, Scratch};
use std::borrow::Cow;
use std::fmt::Write;
use tree::{
    Acl, AclList, Change, Changes, Image, NodeImage, NodeView, Owner, PasswordDigest, Perms,
    ProducerSequence, RawStat, SessionId, SessionImage, Txn, ZnodePath, Zxid,
};

/// Keys of session records begin with this.
const SESSION_KEY: &str = "session:";
/// The approximate size of a record without its key and value: lengths and the usual headers.
const RECORD_FRAME_BYTES: usize = 96;
/// The bodies of small batches share blocks of this size. A block is freed when the last of its batches has been written.
const BLOCK_BYTES: usize = 64 << 10;
/// The maximum number of changes to preallocate when decoding a transaction.
const CHANGES_AHEAD_MAX: i32 = 1_024;
/// Buffer capacity above this is released after a large transaction.
const RECORDS_KEPT_MAX: usize = 1 << 20;
/// The approximate size of a session's key and value.
const SESSION_BYTES: usize = 120;

/// A record of `__znodes` that cannot be decoded, because the log is corrupt or was written by other software.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("record at offset {offset} of __znodes: {what}")]
pub(crate) struct RecordFault {
    pub(crate) offset: i64,
    /// What is wrong with it.
    pub(crate) what: String,
}

/// A transaction of the log.
pub(crate) struct Entry {
    pub(crate) txn: Txn,
    /// The forwarded request that caused it; `None` if it was submitted on the leader.
    pub(crate) origin: Option<Origin>,
    /// The number of private znodes whose ACL is recorded although it is not needed to apply the transaction.
    pub(crate) acls_logged: usize,
}

/// Reusable encoding buffers. Transactions are encoded on one thread and freed on another, which would cost the allocator more
/// than the encoding itself.
#[derive(Default)]
pub(crate) struct EncodeMemory {
    headers: HeaderText,
    /// The session of the last transaction that had one, and its text.
    session: (Option<SessionId>, String),
    origin: OriginText,
    records: Vec<u8>,
    /// The unused part of the block from which batch bodies are allocated.
    block: BytesMut,
}

/// Encodes a transaction as one batch, including the ACLs that its changes do not contain ([`tree::Prepared::acls`]).
pub(crate) fn encode_txn(
    txn: &Txn,
    acls: &[(usize, AclList)],
    epoch: i32,
    origin: Option<Origin>,
    producer: Option<&ProducerSequence>,
    memory: &mut EncodeMemory,
) -> Result<Batch, BuildError> {
    let EncodeMemory { headers, session, origin: origin_text, records, block } = memory;
    let content: usize = txn.changes.iter().map(content_bytes).sum();
    let mut builder = BatchBuilder::new(txn.zxid.0).leader_epoch(epoch).with_memory(std::mem::take(records));
    if let Some(producer) = producer {
        builder = builder.producer(producer.id, producer.epoch, producer.sequence);
    }
    builder.reserve(content + RECORD_FRAME_BYTES * txn.changes.len());
    if let Some(id) = txn.session.filter(|id| session.0 != Some(*id)) {
        session.0 = Some(id);
        session.1.clear();
        write!(session.1, "{id}").expect("writing to a string cannot fail");
    }
    let mut acls = acls.iter().peekable();
    for (index, change) in txn.changes.iter().enumerate() {
        headers.clear();
        let (key, value) = describe(change, headers);
        if let Some((_, acl)) = acls.next_if(|(at, _)| *at == index) {
            let name = if matches!(change, Change::SetAcl { .. }) { "acl-before" } else { "acl" };
            headers.add(name, format_args!("{}", AclText(acl)));
        }
        if index > 0 {
            headers.add_number("index", index);
        } else if let Some(origin) = origin {
            headers.add_text("from", origin_text.write(origin));
        }
        if txn.session.is_some() {
            headers.add_text("session", &session.1);
        }
        let offset = builder.next_offset();
        let (key, value) = (key.as_bytes(), value.as_deref());
        builder.append_encoded(offset, txn.time_ms, Some(key), value, &headers.encoded)?;
    }
    let (batch, used) = builder.build_in(block, BLOCK_BYTES)?;
    if used.capacity() <= RECORDS_KEPT_MAX {
        *records = used;
    }
    Ok(batch)
}

/// Bytes of a change's path and data.
fn content_bytes(change: &Change) -> usize {
    let length = |data: &Option<Bytes>| data.as_ref().map_or(0, Bytes::len);
    match change {
        Change::Create { path, data, .. }
        | Change::SetData { path, data, .. }
        | Change::SetCounters { path, data, .. }
        | Change::SetAcl { path, data, .. } => path.len() + length(data),
        Change::SetUsage { path, data, .. } => path.len() + data.len(),
        Change::Delete { path } => path.len(),
        Change::OpenSession { .. } | Change::CloseSession { .. } => SESSION_BYTES,
    }
}

/// Returns a change's key and value, and adds its headers.
fn describe<'a>(change: &'a Change, headers: &mut HeaderText) -> (Cow<'a, str>, Option<Cow<'a, [u8]>>) {
    match change {
        Change::Create { path, data, acl, owner } => {
            headers.add_text("op", "create");
            add_owner(headers, *owner);
            add_acl(headers, acl);
            ((&**path).into(), Some(value_of(data, headers)))
        }
        Change::SetData { path, data, version } => {
            headers.add_text("op", "set");
            headers.add_number("version", *version);
            ((&**path).into(), Some(value_of(data, headers)))
        }
        Change::SetAcl { path, acl, aversion, data, mzxid } => {
            headers.add_text("op", "setacl");
            headers.add_number("version", *aversion);
            headers.add("acl", format_args!("{}", AclText(acl)));
            headers.add_stat(&[("mzxid=", mzxid.0)]);
            ((&**path).into(), Some(value_of(data, headers)))
        }
        Change::SetUsage { path, data, mzxid } => {
            headers.add_text("op", "usage");
            headers.add_stat(&[("mzxid=", mzxid.0)]);
            ((&**path).into(), Some((&**data).into()))
        }
        Change::SetCounters { path, version, cversion, data, mzxid } => {
            headers.add_text("op", "counters");
            headers.add_stat(&[
                ("mzxid=", mzxid.0),
                (",version=", i64::from(*version)),
                (",cversion=", i64::from(*cversion)),
            ]);
            ((&**path).into(), Some(value_of(data, headers)))
        }
        Change::Delete { path } => {
            headers.add_text("op", "delete");
            ((&**path).into(), None)
        }
        Change::OpenSession { id, timeout_ms, password_sha256 } => {
            headers.add_text("op", "open");
            (session_key(*id).into(), Some(session_value(*timeout_ms, password_sha256).into_bytes().into()))
        }
        Change::CloseSession { id } => {
            headers.add_text("op", "close");
            (session_key(*id).into(), None)
        }
    }
}

/// Appends a live znode to a batch of a snapshot, at the offset of its last change.
pub(crate) fn append_node(
    builder: &mut BatchBuilder,
    headers: &mut HeaderText,
    node: &NodeView<'_>,
) -> Result<(), BuildError> {
    headers.clear();
    headers.add_text("op", "node");
    add_owner(headers, node.owner);
    add_acl(headers, node.acl);
    let s = &node.stat;
    headers.add_stat(&[
        ("czxid=", s.czxid.0),
        (",mzxid=", s.mzxid.0),
        (",pzxid=", s.pzxid.0),
        (",ctime=", s.ctime_ms),
        (",mtime=", s.mtime_ms),
        (",version=", i64::from(s.version)),
        (",cversion=", i64::from(s.cversion)),
        (",aversion=", i64::from(s.aversion)),
    ]);
    if node.data.is_none() {
        headers.add_text("data", "null");
    }
    let value = node.data.unwrap_or_default();
    let key = Some(node.path.as_bytes());
    builder.append_encoded(node.last_offset, s.mtime_ms, key, Some(value), &headers.encoded)
}

/// Appends an open session to a batch of a snapshot, at the offset where it opened.
pub(crate) fn append_session(
    builder: &mut BatchBuilder,
    headers: &mut HeaderText,
    session: &SessionImage,
    time_ms: i64,
) -> Result<(), BuildError> {
    headers.clear();
    headers.add_text("op", "open");
    let key = session_key(session.id);
    let value = session_value(session.timeout_ms, &session.password_sha256);
    let (key, value) = (Some(key.as_bytes()), Some(value.as_bytes()));
    builder.append_encoded(session.last_offset, time_ms, key, value, &headers.encoded)
}

/// Decodes a record of a snapshot. The data refers to `shared`, the buffer that contains the record, or else is copied.
#[inline]
pub(crate) fn decode_snapshot_record(
    record: &RecordView<'_>,
    shared: Option<&Bytes>,
) -> Result<Image, RecordFault> {
    let mut fields = Fields::of(record)?;
    fields.shared = shared;
    if fields.op == "open" {
        let (timeout_ms, password_sha256) = fields.session_value()?;
        let id = fields.session_id()?;
        return Ok(Image::Session(SessionImage {
            id,
            timeout_ms,
            password_sha256,
            last_offset: record.offset,
        }));
    }
    if fields.op != "node" {
        return Err(fields.fault(format!("invalid snapshot operation {:?}", fields.op)));
    }
    Ok(Image::Node(NodeImage {
        path: fields.path()?,
        data: fields.data(),
        acl: fields.acl()?,
        owner: fields.owner()?,
        stat: fields.stat()?,
        last_offset: record.offset,
    }))
}

/// Reusable decoding buffers.
#[derive(Default)]
pub(crate) struct DecodeMemory {
    scratch: Scratch,
    origin: OriginText,
}

/// Decodes a batch of the tail; `None` for a control batch.
#[inline(always)]
pub(crate) fn decode_txn(batch: &Batch, memory: &mut DecodeMemory) -> Result<Option<Entry>, RecordFault> {
    let DecodeMemory { scratch, origin: origin_text } = memory;
    let header = batch.header();
    if header.is_control() {
        return Ok(None);
    }
    let unreadable =
        |fault: log::RecordFault| RecordFault { offset: header.base_offset, what: fault.to_string() };
    let mut txn = Txn {
        zxid: Zxid(header.base_offset),
        time_ms: header.base_timestamp,
        session: None,
        changes: Changes::with_capacity(header.record_count.clamp(0, CHANGES_AHEAD_MAX) as usize),
    };
    let (mut origin, mut acls_logged) = (None, 0);
    // Decompressed records are in the scratch buffer, which is reused, so they cannot be shared.
    let shared = (header.codec() == Some(Codec::None)).then_some(batch.body());
    for record in batch.records(scratch).map_err(unreadable)? {
        let record = record.map_err(unreadable)?;
        let mut fields = Fields::of(&record)?;
        fields.shared = shared;
        if txn.changes.is_empty() {
            txn.session = fields.session.map(parse_session).transpose().map_err(|what| fields.fault(what))?;
            let unnamed = |text| {
                fields.fault(format!("invalid forwarded request ID {:?}", String::from_utf8_lossy(text)))
            };
            origin =
                fields.from.map(|text| origin_text.read(text).ok_or_else(|| unnamed(text))).transpose()?;
        }
        let change = fields.change()?;
        let carries_acl = matches!(change, Change::Create { .. } | Change::SetAcl { .. });
        acls_logged += usize::from(fields.acl.is_some() && !carries_acl);
        txn.changes.push(change);
    }
    Ok(Some(Entry { txn, origin, acls_logged }))
}

/// A reusable buffer for building the headers of one record.
#[derive(Default)]
pub(crate) struct HeaderText {
    encoded: EncodedHeaders,
    /// A buffer for values that are assembled from several parts.
    text: String,
}

impl HeaderText {
    fn clear(&mut self) {
        self.encoded.clear();
    }

    fn add(&mut self, name: &'static str, value: std::fmt::Arguments<'_>) {
        self.text.clear();
        self.text.write_fmt(value).expect("writing to a string cannot fail");
        self.encoded.add(name, &self.text);
    }

    #[inline(always)]
    fn add_text(&mut self, name: &'static str, value: &str) {
        self.encoded.add(name, value);
    }

    #[inline(always)]
    fn add_number(&mut self, name: &'static str, value: impl itoa::Integer) {
        self.encoded.add(name, itoa::Buffer::new().format(value));
    }

    /// Adds the `stat` header, in which each number follows its field name.
    #[inline]
    fn add_stat(&mut self, fields: &[(&str, i64)]) {
        self.text.clear();
        let mut buffer = itoa::Buffer::new();
        let (mut number, mut digits) = (0, "0");
        for (name, value) in fields {
            // Most fields of a stat equal the previous field.
            if *value != number {
                (number, digits) = (*value, buffer.format(*value));
            }
            self.text.push_str(name);
            self.text.push_str(digits);
        }
        self.encoded.add("stat", &self.text);
    }
}

fn add_owner(headers: &mut HeaderText, owner: Owner) {
    match owner {
        Owner::Persistent => {}
        Owner::Session(id) => headers.add("owner", format_args!("{id}")),
        Owner::Container => headers.add_text("owner", "container"),
        Owner::Ttl(ttl_ms) => headers.add("owner", format_args!("ttl:{ttl_ms}")),
    }
}

fn add_acl(headers: &mut HeaderText, acl: &AclList) {
    if !acl.is_open() {
        headers.add("acl", format_args!("{}", AclText(acl)));
    }
}

/// The record's value for a znode's data: a null value would be a tombstone, so null data is an empty value and a header.
fn value_of<'a>(data: &'a Option<Bytes>, headers: &mut HeaderText) -> Cow<'a, [u8]> {
    if data.is_none() {
        headers.add_text("data", "null");
    }
    Cow::Borrowed(data.as_deref().unwrap_or_default())
}

fn session_key(id: SessionId) -> String {
    format!("{SESSION_KEY}{id}")
}

fn session_value(timeout_ms: i32, digest: &PasswordDigest) -> String {
    format!("timeout={timeout_ms},password-sha256={}", hex::encode(digest))
}

fn parse_session(text: &[u8]) -> Result<SessionId, String> {
    let digits = text.strip_prefix(b"0x").filter(|digits| (1..=16).contains(&digits.len()));
    const VALUES: [i8; 256] = {
        let (mut values, mut byte) = ([-1; 256], 0);
        while byte < values.len() {
            if let Some(value) = (byte as u8 as char).to_digit(16) {
                values[byte] = value as i8;
            }
            byte += 1;
        }
        values
    };
    let add = |id: i64, digit: &u8| {
        let value = VALUES[usize::from(*digit)];
        (value >= 0).then_some(id << 4 | i64::from(value))
    };
    let id = digits.and_then(|digits| digits.iter().try_fold(0, add));
    id.map(SessionId).ok_or_else(|| format!("invalid session ID {:?}", String::from_utf8_lossy(text)))
}

/// Formats an ACL as comma-separated `scheme:id:perms` entries. `,` and `\` in an ID are escaped with `\`.
pub(super) struct AclText<'a>(pub(super) &'a AclList);

impl std::fmt::Display for AclText<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        for (index, acl) in self.0.entries().iter().enumerate() {
            if index > 0 {
                f.write_char(',')?;
            }
            write!(f, "{}:", acl.id.scheme)?;
            for letter in acl.id.id.chars() {
                if matches!(letter, ',' | '\\') {
                    f.write_char('\\')?;
                }
                f.write_char(letter)?;
            }
            write!(f, ":{}", acl.perms)?;
        }
        Ok(())
    }
}

pub(super) fn parse_acl(text: &str) -> Result<AclList, String> {
    let mut entries = Vec::new();
    let mut entry = String::new();
    let mut letters = text.chars();
    loop {
        match letters.next() {
            Some('\\') => entry.extend(letters.next()),
            Some(',') => entries.push(parse_acl_entry(&std::mem::take(&mut entry))?),
            Some(letter) => entry.push(letter),
            None => {
                entries.push(parse_acl_entry(&entry)?);
                return Ok(AclList::from(entries));
            }
        }
    }
}

fn parse_acl_entry(text: &str) -> Result<Acl, String> {
    let parts = text.split_once(':').and_then(|(scheme, rest)| Some((scheme, rest.rsplit_once(':')?)));
    let (scheme, (id, perms)) = parts.ok_or_else(|| format!("invalid ACL entry {text:?}"))?;
    let perms: Perms = perms.parse().map_err(|error| format!("invalid ACL entry {text:?}: {error}"))?;
    Ok(Acl::new(perms, scheme, id))
}

/// The fields of a record, with textual fields validated as UTF-8.
pub(super) struct Fields<'a> {
    pub(super) offset: i64,
    pub(super) key: &'a str,
    value: Option<&'a [u8]>,
    pub(super) op: &'a str,
    session: Option<&'a [u8]>,
    from: Option<&'a [u8]>,
    pub(super) acl: Option<&'a str>,
    pub(super) acl_before: Option<&'a str>,
    owner: Option<&'a str>,
    version: Option<&'a [u8]>,
    stat: Option<&'a str>,
    null_data: bool,
    /// A shareable buffer that contains the value.
    shared: Option<&'a Bytes>,
}

impl<'a> Fields<'a> {
    #[inline(always)]
    pub(super) fn of(record: &RecordView<'a>) -> Result<Fields<'a>, RecordFault> {
        let fault = |what: &str| cold_fault(record.offset, what);
        let text = |bytes: &'a [u8]| text::utf8(bytes).ok_or_else(|| fault("a string is not valid UTF-8"));
        let mut fields = Fields {
            offset: record.offset,
            key: text(record.key.ok_or_else(|| fault("the key is missing"))?)?,
            value: record.value,
            op: "",
            session: None,
            from: None,
            acl: None,
            acl_before: None,
            owner: None,
            version: None,
            stat: None,
            null_data: false,
            shared: None,
        };
        for header in record.headers() {
            let value = header.value.unwrap_or_default();
            match header.key {
                b"op" => fields.op = text(value)?,
                b"session" => fields.session = Some(value),
                b"from" => fields.from = Some(value),
                b"acl" => fields.acl = Some(text(value)?),
                b"acl-before" => fields.acl_before = Some(text(value)?),
                b"owner" => fields.owner = Some(text(value)?),
                b"version" => fields.version = Some(value),
                b"stat" => fields.stat = Some(text(value)?),
                b"data" => fields.null_data = value == b"null",
                // Newer versions may add headers, which must not be required to apply the change.
                _ => {}
            }
        }
        Ok(fields)
    }

    pub(super) fn fault(&self, what: String) -> RecordFault {
        RecordFault { offset: self.offset, what }
    }

    #[inline(always)]
    fn change(&self) -> Result<Change, RecordFault> {
        Ok(match self.op {
            "create" => Change::Create {
                path: self.path()?,
                data: self.data(),
                acl: self.acl()?,
                owner: self.owner()?,
            },
            "set" => Change::SetData { path: self.path()?, data: self.data(), version: self.version()? },
            "setacl" => Change::SetAcl {
                path: self.path()?,
                acl: self.acl()?,
                aversion: self.version()?,
                data: self.data(),
                mzxid: self.stat()?.mzxid,
            },
            "usage" => Change::SetUsage {
                path: self.path()?,
                data: self.data().unwrap_or_default(),
                mzxid: self.stat()?.mzxid,
            },
            "counters" => {
                let RawStat { version, cversion, mzxid, .. } = self.stat()?;
                Change::SetCounters { path: self.path()?, version, cversion, data: self.data(), mzxid }
            }
            "delete" => Change::Delete { path: self.path()? },
            "open" => {
                let (timeout_ms, password_sha256) = self.session_value()?;
                Change::OpenSession { id: self.session_id()?, timeout_ms, password_sha256 }
            }
            "close" => Change::CloseSession { id: self.session_id()? },
            other => return Err(self.fault(format!("unknown operation {other:?}"))),
        })
    }

    #[inline(always)]
    fn path(&self) -> Result<ZnodePath, RecordFault> {
        if !self.key.starts_with('/') {
            return Err(self.fault(format!("invalid path {:?}", self.key)));
        }
        Ok(ZnodePath::from(self.key))
    }

    #[inline(always)]
    fn data(&self) -> Option<Bytes> {
        let value = self.value.filter(|_| !self.null_data)?;
        Some(match self.shared {
            Some(shared) => shared.slice_ref(value),
            None => Bytes::copy_from_slice(value),
        })
    }

    fn acl(&self) -> Result<AclList, RecordFault> {
        match self.acl {
            None => Ok(AclList::open()),
            Some(text) => parse_acl(text).map_err(|what| self.fault(what)),
        }
    }

    fn owner(&self) -> Result<Owner, RecordFault> {
        match self.owner {
            None => Ok(Owner::Persistent),
            Some("container") => Ok(Owner::Container),
            Some(text) => match text.strip_prefix("ttl:") {
                Some(ttl) => {
                    ttl.parse().map(Owner::Ttl).map_err(|_| self.fault(format!("invalid TTL {text:?}")))
                }
                None => parse_session(text.as_bytes()).map(Owner::Session).map_err(|what| self.fault(what)),
            },
        }
    }

    fn version(&self) -> Result<i32, RecordFault> {
        let version = self.version.and_then(text::decimal).and_then(|number| i32::try_from(number).ok());
        version.ok_or_else(|| self.fault("the version header is missing or not a number".to_owned()))
    }

    pub(super) fn stat(&self) -> Result<RawStat, RecordFault> {
        let text = self.stat.ok_or_else(|| self.fault("the stat header is missing".to_owned()))?;
        if let Some(stat) = text::full_stat(text.as_bytes()) {
            return Ok(stat);
        }
        let mut stat = RawStat::default();
        for part in text.split(',') {
            let pair =
                part.split_once('=').and_then(|(name, value)| Some((name, value.parse::<i64>().ok()?)));
            let (name, value) = pair.ok_or_else(|| self.fault(format!("invalid stat field {part:?}")))?;
            match name {
                "czxid" => stat.czxid = Zxid(value),
                "mzxid" => stat.mzxid = Zxid(value),
                "pzxid" => stat.pzxid = Zxid(value),
                "ctime" => stat.ctime_ms = value,
                "mtime" => stat.mtime_ms = value,
                "version" => stat.version = value as i32,
                "cversion" => stat.cversion = value as i32,
                "aversion" => stat.aversion = value as i32,
                _ => return Err(self.fault(format!("unknown stat field {name:?}"))),
            }
        }
        Ok(stat)
    }

    fn session_id(&self) -> Result<SessionId, RecordFault> {
        let text = self.key.strip_prefix(SESSION_KEY).unwrap_or_default();
        parse_session(text.as_bytes()).map_err(|what| self.fault(what))
    }

    fn session_value(&self) -> Result<(i32, PasswordDigest), RecordFault> {
        let value = self.value.and_then(|value| std::str::from_utf8(value).ok()).unwrap_or_default();
        parse_session_value(value).ok_or_else(|| self.fault(format!("invalid session record {value:?}")))
    }
}

#[cold]
fn cold_fault(offset: i64, what: &str) -> RecordFault {
    RecordFault { offset, what: what.to_owned() }
}

fn parse_session_value(value: &str) -> Option<(i32, PasswordDigest)> {
    let (timeout, digest) = value.strip_prefix("timeout=")?.split_once(",password-sha256=")?;
    Some((timeout.parse().ok()?, hex::FromHex::from_hex(digest).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn round_trip(changes: Vec<Change>) {
        let session = Some(SessionId(0x0100_0000_0000_0007));
        let txn = Txn { zxid: Zxid(41), time_ms: 1_700_000_000_123, session, changes: changes.into() };
        let origin = Some(Origin { node: 2, incarnation: 0x9f_3a21, number: 17 });
        let private = AclList::from(vec![Acl::new(Perms::ALL, "digest", "a:1")]);
        let carries_acl =
            |at: &usize| matches!(txn.changes[*at], Change::Create { .. } | Change::SetAcl { .. });
        let without: Vec<usize> = (0..txn.changes.len()).filter(|at| !carries_acl(at)).collect();
        let acls: Vec<_> = without.iter().map(|at| (*at, private.clone())).collect();
        let batch = encode_txn(&txn, &acls, 3, origin, None, &mut EncodeMemory::default())
            .expect("it can be encoded");
        assert_eq!(batch.header().base_offset, 41);
        assert_eq!(batch.header().last_offset(), txn.last_offset());
        assert_eq!(batch.header().partition_leader_epoch, 3);
        let bytes = batch.to_bytes();
        let batch = Batch::parse_one(&bytes).expect("a batch");
        let read = decode_txn(&batch, &mut DecodeMemory::default())
            .expect("it can be read")
            .expect("it is no control batch");
        assert_eq!((read.txn, read.origin, read.acls_logged), (txn, origin, without.len()));
    }

    #[test]
    fn every_change_round_trips() {
        let path: ZnodePath = "/a/ü".into();
        let strange = AclList::from(vec![
            Acl::new(Perms::READ, "digest", r"us,er\:ha=sh"),
            Acl::new(Perms::ALL, "ip", "10.0.0.0/8"),
            Acl::new(Perms(0), "world", "anyone"),
        ]);
        let owners = [
            Owner::Persistent,
            Owner::Session(SessionId(i64::MIN + 5)),
            Owner::Container,
            Owner::Ttl(60_000),
        ];
        let mut changes: Vec<Change> = owners
            .into_iter()
            .map(|owner| Change::Create { path: path.clone(), data: None, acl: strange.clone(), owner })
            .collect();
        changes.extend([
            Change::Create {
                path: path.clone(),
                data: Some(Bytes::new()),
                acl: AclList::open(),
                owner: Owner::Persistent,
            },
            Change::SetData {
                path: path.clone(),
                data: Some(Bytes::from_static(b"\0\xff")),
                version: i32::MIN,
            },
            Change::SetData { path: path.clone(), data: None, version: 7 },
            Change::SetAcl { path: path.clone(), acl: strange, aversion: 2, data: None, mzxid: Zxid(3) },
            Change::SetCounters { path: "/a".into(), version: 7, cversion: 9, data: None, mzxid: Zxid(3) },
            Change::SetUsage {
                path: path.clone(),
                data: Bytes::from_static(b"count=1,bytes=2"),
                mzxid: Zxid(3),
            },
            Change::Delete { path },
            Change::OpenSession { id: SessionId(-2), timeout_ms: 4000, password_sha256: [0xab; 32] },
            Change::CloseSession { id: SessionId(-2) },
        ]);
        round_trip(changes);
    }

    #[test]
    fn a_malformed_record_is_an_error_not_a_panic() {
        for (key, headers) in [
            (None, vec![]),
            (Some(&b"/a"[..]), vec![]),
            (Some(b"invalid path"), vec![("op", "create")]),
            (Some(b"/a"), vec![("op", "set")]),
            (Some(b"/a"), vec![("op", "set"), ("version", "x")]),
            (Some(b"/a"), vec![("op", "create"), ("acl", "nonsense")]),
            (Some(b"/a"), vec![("op", "create"), ("owner", "ttl:x")]),
            (Some(b"session:0xzz"), vec![("op", "close")]),
            (Some(b"session:0x1"), vec![("op", "open")]),
            (Some(b"\xff"), vec![("op", "delete")]),
        ] {
            let headers: Vec<_> = headers
                .iter()
                .map(|(key, value)| log::RecordHeader { key: key.as_bytes(), value: Some(value.as_bytes()) })
                .collect();
            let mut builder = BatchBuilder::new(5);
            builder.append(0, key, Some(b""), &headers).expect("it can be built");
            let batch = builder.build().expect("it can be built");
            let fault = decode_txn(&batch, &mut DecodeMemory::default()).err().expect("it makes no sense");
            assert_eq!(fault.offset, 5);
        }
    }
}
