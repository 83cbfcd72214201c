//! A tree on its way in or out: znodes by path and sessions by id, as Apache's server keeps them.
//!
//! Unlike a [`Tree`] it may be incomplete for a while, as a snapshot is that was written while the tree changed. Invariant: paths are sorted,
//! so that a znode comes before those below it.
use crate::report::{counted, examples};
use ensemble::Head;
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Bound;
use std::path::Path;
use tree::{AclList, Image, NodeView, Owner, RawStat, SessionId, SessionImage, Tree, View, Zxid};

pub(crate) const ROOT: &str = "/";
pub(crate) const ZOOKEEPER: &str = "/zookeeper";
pub(crate) const QUOTA: &str = "/zookeeper/quota";
const QUOTA_LIMITS: &str = "/zookeeper_limits";
pub(crate) const QUOTA_STATS: &str = "/zookeeper_stats";
/// The schemes of ACLs in which clients can prove something here.
const KNOWN_SCHEMES: [&str; 7] = ["world", "auth", "digest", "ip", "sasl", "x509", "super"];

/// One znode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Znode {
    /// None is null, which is not empty.
    pub(crate) data: Option<Box<[u8]>>,
    /// None while a snapshot has named a list that it doesn't hold; the log behind it tells.
    pub(crate) acl: Option<AclList>,
    /// `ephemeralOwner` as Apache stores it.
    pub(crate) owner: i64,
    pub(crate) stat: RawStat,
}

impl Znode {
    /// A persistent znode that is open to all and was never changed.
    pub(crate) fn plain(data: Option<&[u8]>) -> Box<Znode> {
        let (data, acl) = (data.map(Box::from), Some(AclList::open()));
        Box::new(Znode { data, acl, owner: 0, stat: RawStat::default() })
    }

    /// The session that it dies with. Up to 3.4.5 ids could begin with 0xff, as a time to live does, which has zeros behind that.
    pub(crate) fn session(&self) -> Option<i64> {
        let is_ttl = self.owner >> 40 == Owner::Ttl(0).to_raw() >> 40;
        (!is_ttl && self.owner != 0 && self.owner != Owner::Container.to_raw()).then_some(self.owner)
    }
}

/// Why znodes make no tree.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the znode {path} {what}")]
pub struct Incomplete {
    path: String,
    what: &'static str,
}

/// Znodes and sessions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Znodes {
    /// Boxed, because the map's blocks are half empty when paths come in order.
    pub(crate) nodes: BTreeMap<Box<str>, Box<Znode>>,
    /// Timeouts in milliseconds.
    pub(crate) sessions: BTreeMap<i64, i32>,
}

/// The path of a znode's parent; none for the root.
pub(crate) fn parent_of(path: &str) -> Option<&str> {
    match path.rsplit_once('/')? {
        ("", "") => None,
        ("", _) => Some(ROOT),
        (parent, _) => Some(parent),
    }
}

impl Znodes {
    /// What every tree begins with.
    pub(crate) fn new_tree() -> Znodes {
        let nodes = [ROOT, ZOOKEEPER, QUOTA].map(|path| (path.into(), Znode::plain(Some(b""))));
        Znodes { nodes: nodes.into(), sessions: BTreeMap::new() }
    }

    /// A copy of a tree.
    pub fn of(tree: &Tree) -> Znodes {
        let mut znodes = Znodes::default();
        znodes.sessions.extend(tree.sessions().map(|(id, session)| (id.0, session.timeout_ms)));
        let mut open = vec![ROOT.to_owned()];
        while let Some(path) = open.pop() {
            let Some(node) = tree.get(&path) else { continue };
            open.extend(node.children().map(|name| format!("{}/{name}", path.trim_end_matches('/'))));
            let (data, acl, owner, stat) = (node.data(), node.acl(), node.owner(), node.raw_stat());
            znodes.add(View::Node(NodeView { path: &path, data, acl, owner, stat, last_offset: 0 }));
        }
        znodes
    }

    /// Adds a piece of a tree's snapshot; they may come in any order.
    pub fn add(&mut self, view: View<'_>) {
        match view {
            View::Node(NodeView { path, data, acl, owner, stat, .. }) => {
                let node =
                    Znode { data: data.map(Box::from), acl: Some(acl.clone()), owner: owner.to_raw(), stat };
                self.nodes.insert(path.into(), Box::new(node));
            }
            View::Session(session) => {
                self.sessions.insert(session.id.0, session.timeout_ms);
            }
        }
    }

    /// How many znodes there are.
    pub fn node_count(&self) -> usize {
        self.nodes.len()
    }

    /// The data of a znode that has any.
    pub(crate) fn data(&self, path: &str) -> Option<&[u8]> {
        self.nodes.get(path)?.data.as_deref()
    }

    /// Everything below a znode other than the root, with the rest of each path.
    pub(crate) fn below<'a>(&'a self, path: &str) -> impl Iterator<Item = (&'a str, &'a Znode)> + use<'a> {
        // '0' follows '/'.
        let (from, to) = (format!("{path}/"), format!("{path}0"));
        let found = self.nodes.range::<str, _>((Bound::Included(&*from), Bound::Excluded(&*to)));
        let skipped = from.len();
        found.map(move |(path, node)| (&path[skipped..], &**node))
    }

    /// Removes a znode other than the root, with everything below it.
    pub(crate) fn remove_all(&mut self, path: &str) {
        let below: Vec<String> = self.below(path).map(|(rest, _)| format!("{path}/{rest}")).collect();
        for path in below.iter().map(String::as_str).chain([path]) {
            self.nodes.remove(path);
        }
    }

    /// The highest zxid in any stat, but for the list of members: each server writes that by itself.
    pub fn highest_zxid(&self) -> Zxid {
        let stats =
            self.nodes.iter().filter(|(path, _)| &***path != tree::CONFIG).map(|(_, node)| &node.stat);
        stats.map(|stat| stat.czxid.max(stat.mzxid).max(stat.pzxid)).max().unwrap_or_default()
    }

    /// Does what Apache's server does at its start, and leaves out what differs between servers with the same history: ephemerals without a
    /// session go, quotas are counted anew, the list of members is emptied for the next leader to write. Returns what people should know.
    ///
    /// # Errors
    /// A znode that no tree can have.
    pub fn settle(&mut self) -> Result<Vec<String>, Incomplete> {
        let sessions = &self.sessions;
        let is_orphan = |node: &Znode| node.session().is_some_and(|id| !sessions.contains_key(&id));
        let orphans: Vec<Box<str>> =
            self.nodes.extract_if(.., |_, node| is_orphan(node)).map(|(path, _)| path).collect();
        self.check()?;
        for (path, node) in Znodes::new_tree().nodes {
            self.nodes.entry(path).or_insert(node);
        }
        let acl = self.nodes.get(tree::CONFIG).map_or(Some(AclList::read_only()), |node| node.acl.clone());
        let stat = RawStat { aversion: -1, ..RawStat::default() };
        self.nodes
            .insert(tree::CONFIG.into(), Box::new(Znode { data: Some(Box::default()), acl, owner: 0, stat }));
        self.count_quotas();
        let mut remarks = Vec::new();
        if !orphans.is_empty() {
            let (count, paths) = (counted(orphans.len(), "ephemeral znode"), examples(&orphans));
            remarks.push(format!(
                "{count} without a session, as Apache's server would delete them too: {paths}"
            ));
        }
        remarks.extend(self.unknown_schemes());
        Ok(remarks)
    }

    fn check(&self) -> Result<(), Incomplete> {
        let incomplete = |path: &str, what| Err(Incomplete { path: path.to_owned(), what });
        if !self.nodes.contains_key(ROOT) {
            return incomplete(ROOT, "is missing");
        }
        let mut known = ROOT;
        for (path, node) in &self.nodes {
            let parent = parent_of(path).unwrap_or(ROOT);
            if &**path != ROOT && (!path.starts_with('/') || path.ends_with('/') || path.contains("//")) {
                return incomplete(path, "has an invalid path");
            }
            if parent != known && !self.nodes.contains_key(parent) {
                return incomplete(path, "has no parent");
            }
            known = parent;
            if node.acl.is_none() {
                return incomplete(path, "refers to an ACL that is missing from the files");
            }
            if node.session().is_some() && !Owner::from_raw(node.owner).is_ephemeral() {
                return incomplete(
                    path,
                    "belongs to a session whose ID starts with 0xff; stop its client first",
                );
            }
        }
        Ok(())
    }

    /// Apache keeps the counts out of its log, and takes them anew at each start (`DataTree.setupQuota`).
    fn count_quotas(&mut self) {
        let limited = self.below(QUOTA).filter_map(|(rest, _)| rest.strip_suffix(QUOTA_LIMITS));
        for top in limited.map(|rest| format!("/{rest}")).collect::<Vec<_>>() {
            let own = self.nodes.get(&*top).map(|node| &**node);
            let all = own.into_iter().chain(self.below(&top).map(|(_, node)| node));
            let length = |node: &Znode| node.data.as_ref().map_or(0, |data| data.len());
            let (count, bytes) = all.fold((0, 0), |(count, bytes), node| (count + 1, bytes + length(node)));
            if let Some(stats) = self.nodes.get_mut(&*format!("{QUOTA}{top}{QUOTA_STATS}")) {
                stats.data = Some(format!("count={count},bytes={bytes}").into_bytes().into());
            }
        }
    }

    fn unknown_schemes(&self) -> Option<String> {
        let entries = self.nodes.values().flat_map(|node| &node.acl).flat_map(AclList::entries);
        let unknown: BTreeSet<&str> =
            entries.map(|acl| &*acl.id.scheme).filter(|scheme| !KNOWN_SCHEMES.contains(scheme)).collect();
        (!unknown.is_empty()).then(|| {
            format!(
                "authentication for the ACL schemes {}: the entries are kept, but match no client",
                examples(unknown)
            )
        })
    }

    /// Everything as the pieces of a tree's snapshot, sessions first. Each session has the password that Apache's server gave it. For znodes
    /// that are [settled](Znodes::settle).
    pub fn images(&self) -> impl Iterator<Item = Image> {
        let sessions = self.session_images();
        let (first, closed) = (sessions.len(), AclList::closed());
        let nodes = self.in_order(first).into_iter();
        let nodes = nodes.map(move |(offset, path, node)| Image::from(view(offset, path, node, &closed)));
        sessions.into_iter().map(Image::Session).chain(nodes)
    }

    /// Begins a log of znodes with these, in an empty folder.
    pub(crate) fn write_log(
        &self,
        disk: &dyn base::Disk,
        folder: &Path,
        end: i64,
        epoch: i32,
    ) -> io::Result<()> {
        let sessions = self.session_images();
        let (nodes, closed) = (self.in_order(sessions.len()), AclList::closed());
        if nodes.last().is_some_and(|(offset, ..)| *offset >= end) {
            return Err(io::Error::other(format!("the znodes have zxids beyond {}", Zxid(end))));
        }
        let time_ms = nodes.iter().map(|(.., node)| node.stat.mtime_ms).max().unwrap_or_default();
        let record = |index: usize| match index.checked_sub(sessions.len()).map(|index| nodes[index]) {
            Some((offset, path, node)) => view(offset, path, node, &closed),
            None => View::Session(&sessions[index]),
        };
        Head { end, epoch, time_ms }.write(disk, folder, (0..sessions.len() + nodes.len()).map(record))
    }

    fn session_images(&self) -> Vec<SessionImage> {
        let image = |(last_offset, (id, timeout_ms)): (i64, (&i64, &i32))| SessionImage {
            id: SessionId(*id),
            timeout_ms: *timeout_ms,
            password_sha256: Sha256::digest(apache_password(*id)).into(),
            last_offset,
        };
        (1..).zip(&self.sessions).map(image).collect()
    }

    /// The znodes with their offsets, behind so many other records. Each lies at its mzxid if that is free: those of one multi share theirs.
    fn in_order(&self, others: usize) -> Vec<(i64, &str, &Znode)> {
        let mut all: Vec<_> =
            self.nodes.iter().map(|(path, node)| (node.stat.mzxid.0, &**path, &**node)).collect();
        all.sort_unstable_by_key(|(mzxid, path, _)| (*mzxid, *path));
        let mut previous = others as i64;
        for (offset, ..) in &mut all {
            previous = previous.saturating_add(1).max(*offset);
            *offset = previous;
        }
        all
    }
}

fn view<'a>(last_offset: i64, path: &'a str, node: &'a Znode, unknown_acl: &'a AclList) -> View<'a> {
    let (data, acl) = (node.data.as_deref(), node.acl.as_ref().unwrap_or(unknown_acl));
    View::Node(NodeView { path, data, acl, owner: Owner::from_raw(node.owner), stat: node.stat, last_offset })
}

/// The password of a session at Apache's server, which stores none: 16 bytes of `java.util.Random`, seeded by the id
/// (`ZooKeeperServer.generatePasswd`).
pub(crate) fn apache_password(session: i64) -> [u8; 16] {
    const SECRET: u64 = 0xB341_5C00;
    const MULTIPLIER: u64 = 0x5_DEEC_E66D;
    const MASK: u64 = (1 << 48) - 1;
    let mut seed = (session as u64 ^ SECRET ^ MULTIPLIER) & MASK;
    let mut password = [0; 16];
    for four in password.chunks_exact_mut(4) {
        seed = seed.wrapping_mul(MULTIPLIER).wrapping_add(0xB) & MASK;
        four.copy_from_slice(&((seed >> 16) as u32).to_le_bytes());
    }
    password
}
