//! Turns the znodes of Apache ZooKeeper into a valid tree, and writes it as the start of a znode log.
use crate::report::{counted, examples};
use ensemble::{Head, MIGRATION_ZNODE, TIMELINE_ZNODE, Timeline, apache_password};
use history::znodes::{QUOTA, QUOTA_STATS, ROOT, Znode, Znodes, parent_of};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use tree::{AclList, NodeView, Owner, RawStat, SessionId, SessionImage, View, Zxid};

const QUOTA_LIMITS: &str = "/zookeeper_limits";
/// The ACL schemes that are supported here.
const KNOWN_SCHEMES: [&str; 7] = ["world", "auth", "digest", "ip", "sasl", "x509", "super"];

/// Why the znodes do not form a tree.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the znode {path} {what}")]
pub struct Incomplete {
    path: String,
    what: &'static str,
}

/// Does what Apache's server does at startup, and removes what differs between servers with the same history. Ephemerals without
/// a session are deleted, quotas are recounted, and the member list is cleared for the next leader to write. Returns notices for
/// the user.
pub fn settle(znodes: &mut Znodes) -> Result<Vec<String>, Incomplete> {
    let sessions = &znodes.sessions;
    let is_orphan = |node: &Znode| node.session().is_some_and(|id| !sessions.contains_key(&id));
    let orphans: Vec<Box<str>> =
        znodes.nodes.extract_if(.., |_, node| is_orphan(node)).map(|(path, _)| path).collect();
    check(znodes)?;
    for (path, node) in Znodes::new_tree().nodes {
        znodes.nodes.entry(path).or_insert(node);
    }
    let acl = znodes.nodes.get(tree::CONFIG).map_or(Some(AclList::read_only()), |node| node.acl.clone());
    let stat = RawStat { aversion: -1, ..RawStat::default() };
    znodes
        .nodes
        .insert(tree::CONFIG.into(), Box::new(Znode { data: Some(Box::default()), acl, owner: 0, stat }));
    count_quotas(znodes);
    let mut warnings = Vec::new();
    // Any client of Apache ZooKeeper can create it, and the nodes could then not record the migration.
    if znodes.nodes.contains_key(MIGRATION_ZNODE) {
        znodes.remove_all(MIGRATION_ZNODE);
        warnings.push(format!("{MIGRATION_ZNODE} and its children: Zoolog reserves that path"));
    }
    if !orphans.is_empty() {
        let (count, paths) = (counted(orphans.len(), "ephemeral znode"), examples(&orphans));
        warnings
            .push(format!("{count} without a session, as Apache's server would delete them too: {paths}"));
    }
    warnings.extend(unknown_schemes(znodes));
    Ok(warnings)
}

pub(crate) fn check(znodes: &Znodes) -> Result<(), Incomplete> {
    let incomplete = |path: &str, what| Err(Incomplete { path: path.to_owned(), what });
    if !znodes.nodes.contains_key(ROOT) {
        return incomplete(ROOT, "is missing");
    }
    let mut known = ROOT;
    for (path, node) in &znodes.nodes {
        let parent = parent_of(path).unwrap_or(ROOT);
        if &**path != ROOT && (!path.starts_with('/') || path.ends_with('/') || path.contains("//")) {
            return incomplete(path, "has an invalid path");
        }
        if parent != known && !znodes.nodes.contains_key(parent) {
            return incomplete(path, "has no parent");
        }
        known = parent;
        if node.acl.is_none() {
            return incomplete(path, "refers to an ACL that is missing from the files");
        }
        if node.session().is_some() && !Owner::from_raw(node.owner).is_ephemeral() {
            return incomplete(path, "belongs to a session whose ID starts with 0xff; stop its client first");
        }
    }
    Ok(())
}

/// Recounts quota usage. Apache does not log the counts, and recomputes them at each start (`DataTree.setupQuota`).
/// Returns the number of znodes and of bytes under each path that has a quota.
pub(crate) fn count_quotas(znodes: &mut Znodes) -> BTreeMap<String, (usize, usize)> {
    let limited = znodes.below(QUOTA).filter_map(|(rest, _)| rest.strip_suffix(QUOTA_LIMITS));
    let mut quotas = BTreeMap::new();
    for top in limited.map(|rest| format!("/{rest}")).collect::<Vec<_>>() {
        let own = znodes.nodes.get(&*top).map(|node| &**node);
        let all = own.into_iter().chain(znodes.below(&top).map(|(_, node)| node));
        let usage = all.fold((0, 0), |(count, bytes), node| (count + 1, bytes + data_length(node)));
        set_usage(znodes, &top, usage);
        quotas.insert(top, usage);
    }
    quotas
}

pub(crate) fn data_length(node: &Znode) -> usize {
    node.data.as_ref().map_or(0, |data| data.len())
}

/// Writes the usage of the quota on `top`, and returns the path of the znode that holds it.
pub(crate) fn set_usage(znodes: &mut Znodes, top: &str, (count, bytes): (usize, usize)) -> Option<String> {
    let path = format!("{QUOTA}{top}{QUOTA_STATS}");
    znodes.nodes.get_mut(&*path)?.data = Some(format!("count={count},bytes={bytes}").into_bytes().into());
    Some(path)
}

fn unknown_schemes(znodes: &Znodes) -> Option<String> {
    let entries = znodes.nodes.values().flat_map(|node| &node.acl).flat_map(AclList::entries);
    let unknown: BTreeSet<&str> =
        entries.map(|acl| &*acl.id.scheme).filter(|scheme| !KNOWN_SCHEMES.contains(scheme)).collect();
    (!unknown.is_empty()).then(|| {
        format!(
            "authentication for the ACL schemes {}: the entries are kept, but match no client",
            examples(unknown)
        )
    })
}

/// Creates a znode log with these znodes in an empty directory.
pub fn write_log(znodes: &Znodes, disk: &dyn base::Disk, dir: &Path, end: i64, epoch: i32) -> io::Result<()> {
    let sessions = session_images(znodes);
    let (nodes, closed) = (in_order(znodes, sessions.len()), AclList::closed());
    if nodes.last().is_some_and(|(offset, ..)| *offset >= end) {
        return Err(io::Error::other(format!("the znodes have zxids beyond {}", Zxid(end))));
    }
    let time_ms = nodes.iter().map(|(.., node)| node.stat.mtime_ms).max().unwrap_or_default();
    let record = |index: usize| match index.checked_sub(sessions.len()).map(|index| nodes[index]) {
        Some((offset, path, node)) => view(offset, path, node, &closed),
        None => View::Session(&sessions[index]),
    };
    let timeline = znodes.data(TIMELINE_ZNODE).and_then(Timeline::decode).filter(|it| it.epoch == epoch);
    Head { end, epoch, time_ms, timeline }.write(disk, dir, (0..sessions.len() + nodes.len()).map(record))
}

fn session_images(znodes: &Znodes) -> Vec<SessionImage> {
    (1..)
        .zip(&znodes.sessions)
        .map(|(offset, (id, timeout_ms))| session_image(offset, *id, *timeout_ms))
        .collect()
}

pub(crate) fn session_image(last_offset: i64, id: i64, timeout_ms: i32) -> SessionImage {
    let password_sha256 = Sha256::digest(apache_password(id)).into();
    SessionImage { id: SessionId(id), timeout_ms, password_sha256, last_offset }
}

/// Assigns offsets to the znodes, after `others` other records. Each gets its mzxid if that is free; znodes of one multi share an
/// mzxid. [`tree::Tree::assign_converted_offsets`] must give the same result.
fn in_order(znodes: &Znodes, others: usize) -> Vec<(i64, &str, &Znode)> {
    let mut all: Vec<_> =
        znodes.nodes.iter().map(|(path, node)| (node.stat.mzxid.0, &**path, &**node)).collect();
    all.sort_unstable_by_key(|(mzxid, path, _)| (*mzxid, *path));
    let mut previous = others as i64;
    for (offset, ..) in &mut all {
        previous = previous.saturating_add(1).max(*offset);
        *offset = previous;
    }
    all
}

pub(crate) fn view<'a>(
    last_offset: i64,
    path: &'a str,
    node: &'a Znode,
    unknown_acl: &'a AclList,
) -> View<'a> {
    let (data, acl) = (node.data.as_deref(), node.acl.as_ref().unwrap_or(unknown_acl));
    View::Node(NodeView { path, data, acl, owner: Owner::from_raw(node.owner), stat: node.stat, last_offset })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::layout::TreeWriter;
    use ensemble::TimelineCause;

    fn migrating_tree() -> TreeWriter {
        let mut tree = TreeWriter { znodes: Znodes::new_tree(), last: Zxid(1), time_ms: 0 };
        tree.put(MIGRATION_ZNODE, Some(b"1,2,3"), 0).unwrap();
        tree.put("/zookeeper/migration/open", None, 0).unwrap();
        tree
    }

    fn has_migration(znodes: &Znodes) -> bool {
        znodes.nodes.keys().any(|path| path.starts_with(MIGRATION_ZNODE))
    }

    #[test]
    fn a_conversion_removes_and_reports_the_migration_znodes() {
        let mut znodes = migrating_tree().znodes;
        let warnings = settle(&mut znodes).unwrap();
        assert!(!has_migration(&znodes) && warnings[0].starts_with(MIGRATION_ZNODE), "{warnings:?}");
    }

    #[test]
    fn a_restored_backup_does_not_reopen_the_migration() {
        let (mut tree, cause) = (migrating_tree(), TimelineCause::BucketImport);
        let timeline =
            Timeline { zxid: 100, epoch: 100, epoch_margin: 100, parent_end: 4, time_ms: 0, cause };
        crate::timeline::begin(&mut tree, &timeline).unwrap();
        assert!(!has_migration(&tree.znodes));
    }
}
