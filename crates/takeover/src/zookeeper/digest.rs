//! The digest of a tree that Apache's server writes after each transaction from 3.6 on (`DigestCalculator`): the sum of one CRC-32 per znode
//! outside of `/zookeeper/`, over its path, data and stat. ACLs and sessions are not in it.
use flate2::Crc;
use history::znodes::{ROOT, Znode, Znodes};
use std::borrow::Cow;
use tree::RawStat;

/// The version of the digest algorithm.
pub(super) const DIGEST_VERSION: i32 = 2;

/// The digest of a tree.
pub(super) fn of(znodes: &Znodes) -> u64 {
    sum(znodes, |path| Cow::Borrowed(path))
}

/// Whether a server with this tree could have this digest. It takes paths in the default encoding of its JVM, which before Java 18 is ASCII in
/// a container without a locale.
pub fn matches(znodes: &Znodes, digest: u64) -> bool {
    fn ascii(path: &str) -> Cow<'_, str> {
        path.chars().map(|letter| if letter.is_ascii() { letter } else { '?' }).collect()
    }
    of(znodes) == digest || sum(znodes, ascii) == digest
}

fn sum(znodes: &Znodes, encoded: impl Fn(&str) -> Cow<'_, str>) -> u64 {
    let mut crc = Crc::new();
    let counted = znodes.nodes.iter().filter(|(path, _)| !path.starts_with("/zookeeper/"));
    counted.fold(0, |sum, (path, node)| {
        let path = if &**path == ROOT { "" } else { &**path };
        sum.wrapping_add(of_znode(&mut crc, &encoded(path), node).into())
    })
}

fn of_znode(crc: &mut Crc, path: &str, node: &Znode) -> u32 {
    let RawStat { czxid, mzxid, pzxid, ctime_ms, mtime_ms, version, cversion, aversion } = node.stat;
    crc.reset();
    crc.update(path.as_bytes());
    crc.update(node.data.as_deref().unwrap_or_default());
    crc.update([czxid.0, mzxid.0, pzxid.0, ctime_ms, mtime_ms].map(i64::to_be_bytes).as_flattened());
    crc.update([version, cversion, aversion].map(i32::to_be_bytes).as_flattened());
    crc.update(&node.owner.to_be_bytes());
    crc.sum()
}
