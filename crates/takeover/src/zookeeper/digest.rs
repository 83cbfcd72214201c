//! The digest of a tree that Apache's server writes after each transaction from 3.6 on (`DigestCalculator`): the sum of one CRC-32 per znode
//! outside of `/zookeeper/`, over its path, data and stat. ACLs and sessions are not in it.
use flate2::Crc;
use history::znodes::{ROOT, Znode, Znodes};
use tree::RawStat;

/// The version of the digest algorithm.
pub(super) const DIGEST_VERSION: i32 = 2;

/// The digests that a server can have for one tree. It takes paths in the default encoding of its JVM, which before Java 18 is ASCII in
/// a container without a locale.
#[derive(Default)]
pub(super) struct Digests {
    utf8: u64,
    ascii: u64,
}

impl Digests {
    pub(super) fn of(znodes: &Znodes) -> Digests {
        let mut digests = Digests::default();
        znodes.nodes.iter().for_each(|(path, node)| digests.add(path, node));
        digests
    }

    pub(super) fn contains(&self, digest: u64) -> bool {
        [self.utf8, self.ascii].contains(&digest)
    }

    pub(super) fn add(&mut self, path: &str, node: &Znode) {
        self.combine(path, node, u64::wrapping_add);
    }

    pub(super) fn remove(&mut self, path: &str, node: &Znode) {
        self.combine(path, node, u64::wrapping_sub);
    }

    fn combine(&mut self, path: &str, node: &Znode, operation: fn(u64, u64) -> u64) {
        let term = |path: &str| of_znode(path, node.data.as_deref(), node.stat, node.owner);
        let utf8 = term(path);
        let ascii = if path.is_ascii() { utf8 } else { term(&path.replace(|it: char| !it.is_ascii(), "?")) };
        (self.utf8, self.ascii) = (operation(self.utf8, utf8), operation(self.ascii, ascii));
    }
}

/// Whether a server with this tree could have this digest.
pub fn matches(znodes: &Znodes, digest: u64) -> bool {
    Digests::of(znodes).contains(digest)
}

/// One term of the sum.
pub(super) fn of_znode(path: &str, data: Option<&[u8]>, stat: RawStat, owner: i64) -> u64 {
    if path.starts_with("/zookeeper/") {
        return 0;
    }
    let RawStat { czxid, mzxid, pzxid, ctime_ms, mtime_ms, version, cversion, aversion } = stat;
    let mut crc = Crc::new();
    crc.update(if path == ROOT { b"" } else { path.as_bytes() });
    crc.update(data.unwrap_or_default());
    crc.update([czxid.0, mzxid.0, pzxid.0, ctime_ms, mtime_ms].map(i64::to_be_bytes).as_flattened());
    crc.update([version, cversion, aversion].map(i32::to_be_bytes).as_flattened());
    crc.update(&owner.to_be_bytes());
    crc.sum().into()
}
