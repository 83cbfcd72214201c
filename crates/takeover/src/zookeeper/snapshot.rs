//! Apache ZooKeeper's snapshot (`FileSnap`), as its files have it and as its AdminServer sends and takes it.
//!
//! ```text
//! "ZKSN" 2 -1 | sessions | table of ACLs | znodes, parents first | "/" | seal | from 3.6: zxid and digest, seal | from 3.9: last zxid, seal
//! ```
//!
//! A seal is the Adler-32 of everything before it, and the text "/". Invariant: nothing is returned unless all seals are valid.
//! Tested in `crates/takeover/tests/suite/zookeeper.rs`.
use super::digest::{self, DIGEST_VERSION};
use super::input::{FormatError, Input, Parsed, damaged};
use adler2::Adler32;
use history::znodes::{ROOT, Znode, Znodes};
use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};
use std::io::{self, BufWriter, Read, Write};
use tree::{AclList, RawStat, Zxid};

const MAGIC: &[u8; 4] = b"ZKSN";
/// The number of `world:anyone:cdrwa`, which no table holds.
const OPEN_ACL: i64 = -1;
const SEAL_BYTES: usize = 13;
/// The text "/" with its length.
const SEAL_END: [u8; 5] = *b"\0\0\0\x01/";
/// What follows the first seal, each with its own: a zxid with the version and the value of its digest, and the last zxid.
const DIGEST_BYTES: usize = 20 + SEAL_BYTES;
const LAST_ZXID_BYTES: usize = 8 + SEAL_BYTES;
const TRAILER_BYTES: usize = DIGEST_BYTES + LAST_ZXID_BYTES;

/// The content of a snapshot. The tree was modified while it was written, so the znodes may reflect only some transactions of
/// that period.
#[derive(Debug)]
pub struct ApacheSnapshot {
    /// The znodes and sessions.
    pub znodes: Znodes,
    /// The last transaction when the snapshot was completed, if recorded (from 3.6 on).
    pub last_zxid: Option<Zxid>,
    /// A transaction and the digest of the tree after it.
    pub(super) digest: Option<(Zxid, u64)>,
}

/// A stream with a running checksum.
struct Summed<S> {
    stream: S,
    sum: Adler32,
}

impl<R: Read> Read for Summed<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.stream.read(buffer)?;
        self.sum.write_slice(&buffer[..count]);
        Ok(count)
    }
}

/// Reads a snapshot that isn't compressed, to the end of the stream. It reads in small pieces, so give it a buffered one.
pub fn read_snapshot(stream: impl Read) -> Result<ApacheSnapshot, FormatError> {
    let mut input = Input(Summed { stream, sum: Adler32::new() });
    input.file_header(MAGIC)?;
    let znodes = read_znodes(&mut input, &mut |_| {})?;
    check_seal(&mut input)?;
    let Summed { stream, sum } = input.0;
    let mut trailer = Vec::new();
    stream.take(TRAILER_BYTES as u64 + 1).read_to_end(&mut trailer)?;
    let mut snapshot = ApacheSnapshot { znodes, last_zxid: None, digest: None };
    match read_trailer(Input(Summed { stream: &trailer[..], sum }), &mut snapshot) {
        Ok(()) => Ok(snapshot),
        // The beginning of a digest can have the length of a whole last zxid.
        Err(_) if trailer.len() < DIGEST_BYTES => Err(FormatError::Cut),
        Err(error) => Err(error),
    }
}

/// Reads sessions, ACLs and znodes, the part that a file shares with the tree that a leader sends. `count` receives the number of
/// znodes so far.
pub fn read_znodes(input: &mut Input<impl Read>, count: &mut dyn FnMut(usize)) -> Parsed<Znodes> {
    let mut znodes = Znodes::default();
    for _ in 0..input.count()? {
        znodes.sessions.insert(input.long()?, input.int()?);
    }
    let mut acls = HashMap::from([(OPEN_ACL, AclList::open())]);
    for _ in 0..input.count()? {
        acls.insert(input.long()?, input.acl()?);
    }
    loop {
        let path = match input.text()? {
            end if &*end == "/" => return Ok(znodes),
            root if root.is_empty() && znodes.nodes.is_empty() => ROOT.into(),
            // A server that drops its tree meanwhile seals what it has without an end, and a seal begins with zeros.
            seal if seal.is_empty() => return Err(FormatError::Cut),
            path => path,
        };
        let (data, acl) = (input.buffer()?, acls.get(&input.long()?).cloned());
        let (stat, owner) = read_stat(&input.array::<STAT_BYTES>()?)?;
        znodes.nodes.insert(path, Box::new(Znode { data, acl, owner, stat }));
        count(znodes.node_count());
    }
}

/// The length of a `StatPersisted`.
const STAT_BYTES: usize = 60;

/// A stat and the owner.
fn read_stat(bytes: &[u8]) -> Parsed<(RawStat, i64)> {
    let mut input = Input(bytes);
    let (czxid, mzxid) = (Zxid(input.long()?), Zxid(input.long()?));
    let (ctime_ms, mtime_ms) = (input.long()?, input.long()?);
    let (version, cversion, aversion) = (input.int()?, input.int()?, input.int()?);
    let (owner, pzxid) = (input.long()?, Zxid(input.long()?));
    Ok((RawStat { czxid, mzxid, pzxid, ctime_ms, mtime_ms, version, cversion, aversion }, owner))
}

fn check_seal(input: &mut Input<Summed<impl Read>>) -> Parsed<()> {
    let sum = i64::from(input.0.sum.checksum());
    match input.long()? == sum && input.array()? == SEAL_END {
        true => Ok(()),
        false => Err(damaged("its checksum is wrong")),
    }
}

/// Reads the trailer. Either part can be disabled, so the length determines which are present.
fn read_trailer(mut input: Input<Summed<&[u8]>>, snapshot: &mut ApacheSnapshot) -> Parsed<()> {
    if input.0.stream.len() >= DIGEST_BYTES {
        let (zxid, version, digest) = (Zxid(input.long()?), input.int()?, input.long()? as u64);
        check_seal(&mut input)?;
        // Zeros mean that the server has seen no transaction since its start.
        snapshot.last_zxid = Some(zxid).filter(|zxid| zxid.0 > 0);
        snapshot.digest = snapshot.last_zxid.filter(|_| version == DIGEST_VERSION).map(|zxid| (zxid, digest));
    }
    if !input.0.stream.is_empty() {
        snapshot.last_zxid = snapshot.last_zxid.max(Some(Zxid(input.long()?)));
        check_seal(&mut input)?;
    }
    match input.0.stream.is_empty() {
        true => Ok(()),
        false => Err(damaged("it has trailing data")),
    }
}

/// Writes znodes as the snapshot of a server whose last transaction is `last_zxid`, with their digest. Servers from 3.4 on read it.
pub fn write_snapshot(stream: impl Write, znodes: &Znodes, last_zxid: Zxid) -> io::Result<()> {
    let entries = || {
        znodes.nodes.iter().map(|(path, node)| Entry {
            path: Cow::Borrowed(path),
            data: node.data.as_deref(),
            acl: node.acl.as_ref(),
            owner: node.owner,
            stat: node.stat,
        })
    };
    write_entries(stream, &znodes.sessions, entries, last_zxid).map(drop)
}

/// A znode to write.
pub(super) struct Entry<'a> {
    pub(super) path: Cow<'a, str>,
    pub(super) data: Option<&'a [u8]>,
    pub(super) acl: Option<&'a AclList>,
    pub(super) owner: i64,
    pub(super) stat: RawStat,
}

/// Like [`write_snapshot`], for znodes in any order that has parents first. Returns their number.
pub(super) fn write_entries<'a, I: Iterator<Item = Entry<'a>>>(
    stream: impl Write,
    sessions: &BTreeMap<i64, i32>,
    entries: impl Fn() -> I,
    last_zxid: Zxid,
) -> io::Result<usize> {
    let mut out = Output(BufWriter::new(Summed { stream, sum: Adler32::new() }));
    out.put(MAGIC)?;
    out.int(2)?;
    out.long(-1)?;
    out.count(sessions.len())?;
    for (id, timeout_ms) in sessions {
        out.long(*id)?;
        out.int(*timeout_ms)?;
    }
    let numbers = out.acl_table(entries().filter_map(|node| node.acl))?;
    let (mut count, mut sum) = (0, 0_u64);
    for node in entries() {
        count += 1;
        sum = sum.wrapping_add(digest::of_znode(&node.path, node.data, node.stat, node.owner));
        out.buffer(Some(if node.path == ROOT { b"" } else { node.path.as_bytes() }))?;
        out.buffer(node.data)?;
        // Number 0 is in no table, so an unknown ACL stays unknown and does not become open.
        out.long(node.acl.map_or(0, |acl| numbers.get(acl).copied().unwrap_or(OPEN_ACL)))?;
        let RawStat { czxid, mzxid, pzxid, ctime_ms, mtime_ms, version, cversion, aversion } = node.stat;
        [czxid.0, mzxid.0, ctime_ms, mtime_ms].into_iter().try_for_each(|long| out.long(long))?;
        [version, cversion, aversion].into_iter().try_for_each(|int| out.int(int))?;
        [node.owner, pzxid.0].into_iter().try_for_each(|long| out.long(long))?;
    }
    out.buffer(Some(b"/"))?;
    out.seal()?;
    out.long(last_zxid.0)?;
    out.int(DIGEST_VERSION)?;
    out.long(sum as i64)?;
    out.seal()?;
    out.long(last_zxid.0)?;
    out.seal()?;
    out.0.flush().map(|()| count)
}

impl<W: Write> Write for Summed<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.stream.write(bytes)?;
        self.sum.write_slice(&bytes[..count]);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}

/// The buffer precedes the checksum, which is slow on short slices.
struct Output<W: Write>(BufWriter<Summed<W>>);

impl<W: Write> Output<W> {
    fn put(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all(bytes)
    }

    fn int(&mut self, value: i32) -> io::Result<()> {
        self.put(&value.to_be_bytes())
    }

    fn long(&mut self, value: i64) -> io::Result<()> {
        self.put(&value.to_be_bytes())
    }

    fn count(&mut self, count: usize) -> io::Result<()> {
        self.int(i32::try_from(count).map_err(io::Error::other)?)
    }

    fn buffer(&mut self, bytes: Option<&[u8]>) -> io::Result<()> {
        let Some(bytes) = bytes else { return self.int(-1) };
        self.count(bytes.len())?;
        self.put(bytes)
    }

    fn seal(&mut self) -> io::Result<()> {
        self.0.flush()?;
        self.long(i64::from(self.0.get_ref().sum.checksum()))?;
        self.buffer(Some(b"/"))
    }

    /// Writes every ACL but the open one once, and returns their numbers.
    fn acl_table<'a>(
        &mut self,
        acls: impl Iterator<Item = &'a AclList>,
    ) -> io::Result<HashMap<&'a AclList, i64>> {
        let (mut numbers, mut lists) = (HashMap::new(), Vec::new());
        for acl in acls.filter(|acl| !acl.is_open()) {
            numbers.entry(acl).or_insert_with(|| {
                lists.push(acl);
                lists.len() as i64
            });
        }
        self.count(lists.len())?;
        for (number, list) in (1..).zip(lists) {
            self.long(number)?;
            self.count(list.entries().len())?;
            for entry in list.entries() {
                self.int(entry.perms.0)?;
                self.buffer(Some(entry.id.scheme.as_bytes()))?;
                self.buffer(Some(entry.id.id.as_bytes()))?;
            }
        }
        Ok(numbers)
    }
}
