//! Export to Apache ZooKeeper: a `dataDir` with one snapshot, which is all that its server needs.
use super::data_dir::DIR;
use super::snapshot::{Entry, write_snapshot};
use crate::error::{Result, absolute, failed};
use crate::files;
use crate::report::{Report, counted, examples};
use base::Disk;
use controller::layout;
use ensemble::{Chroot, ZNODES_TOPIC, apache_password};
use history::znodes::{ROOT, ZOOKEEPER, Znode, Znodes};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::path::Path;
use tree::{Owner, SessionId, Tree, Zxid};

/// Writes a tree into a new `dataDir` of server `node_id`, as a snapshot at zxid `last`.
/// `kafka` is where the tree has this cluster's metadata: it stays, for a Kafka up to 3.9,
/// but for what only Zoolog has a use for.
///
/// # Errors
/// The directory is not empty, or the disk fails. No `version-2` is created then.
pub fn export_zookeeper(
    disk: &dyn Disk,
    tree: &Tree,
    last: Zxid,
    kafka: Option<&Chroot>,
    node_id: i32,
    target: &Path,
) -> Result<Report> {
    files::require_empty(disk, target)?;
    let mut znodes = client_znodes(tree);
    if let Some(place) = kafka {
        znodes.remove_all(crate::KAFKA_CHROOT_ZNODE);
        znodes.remove_all(&place.full(&layout::topic_path(ZNODES_TOPIC)));
        znodes.remove_all(&place.full(&layout::config_path(&format!("topics/{ZNODES_TOPIC}"))));
    }
    files::create_directory(disk, &target.join(DIR), |dir| {
        files::write(disk, &dir.join(format!("snapshot.{:x}", last.0)), |out| {
            write_snapshot(out, &znodes, last)
        })
    })?;
    let myid = target.join("myid");
    disk.write_file_atomic(&myid, format!("{node_id}\n").as_bytes()).map_err(failed("writing", &myid))?;
    let (nodes, sessions) =
        (counted(znodes.node_count(), "znode"), counted(znodes.sessions.len(), "session"));
    let what = format!(
        "a dataDir for Apache ZooKeeper in {}: {nodes}, {sessions}, up to zxid {last}",
        absolute(target).display()
    );
    let tiered = kafka.map(|place| crate::remote_topics::topics_with_remote_records(&znodes, place));
    let tiered = tiered.filter(|topics| !topics.is_empty()).map(|topics| {
        format!("the records of {} in the bucket, which Apache Kafka cannot read", examples(topics))
    });
    let extended = znodes.nodes.values().filter(|node| is_extended(Owner::from_raw(node.owner))).count();
    let required = (extended > 0).then(|| {
        format!(
            "{} that ZooKeeper 3.4 would delete: use 3.5 or later",
            counted(extended, "container or TTL znode")
        )
    });
    Ok(Report {
        taken: [what].into_iter().chain(required).collect(),
        left: lost_passwords(tree).into_iter().chain(lost_types(tree)).chain(tiered).collect(),
    })
}

/// A tree without the sessions and znodes that only nodes use.
fn client_znodes(tree: &Tree) -> Znodes {
    let mut znodes = Znodes { sessions: client_sessions(tree), ..Znodes::default() };
    for Entry { path, data, acl, owner, stat } in client_entries(tree) {
        znodes.nodes.insert(
            path.into(),
            Box::new(Znode { data: data.map(Box::from), acl: acl.cloned(), owner, stat }),
        );
    }
    if let Ok(Some(chroot)) = crate::recorded_kafka_chroot(tree)
        && tree.get(&chroot.full(controller::layout::LINK_TOPICS)).is_some()
    {
        znodes.remove_all(&chroot.full(controller::layout::LINK));
    }
    znodes
}

/// The timeouts of the clients' sessions.
pub(super) fn client_sessions(tree: &Tree) -> BTreeMap<i64, i32> {
    let of_clients = tree.sessions().filter(|(id, _)| ensemble::is_of_a_client(*id));
    of_clients.map(|(id, session)| (id.0, session.timeout_ms)).collect()
}

/// All znodes except those that only nodes use, parents first.
pub(super) fn client_entries(tree: &Tree) -> impl Iterator<Item = Entry<'_>> {
    const INTERNAL: [&str; 5] = [
        ensemble::LEVELS_ZNODE,
        ensemble::TIMELINE_ZNODE,
        ensemble::MIGRATION_ZNODE,
        ensemble::link::STATE_ZNODE,
        tree::READ_ONLY,
    ];
    let mut stack = Vec::from_iter(tree.get(ROOT).map(|root| (ROOT.to_owned(), root)));
    let all = std::iter::from_fn(move || {
        let (path, node) = stack.pop()?;
        let below = |name: &str| [path.trim_end_matches('/'), "/", name].concat();
        if path == ZOOKEEPER {
            let paths = node.stored_children().map(below).filter(|path| !INTERNAL.contains(&path.as_str()));
            stack.extend(paths.filter_map(|path| tree.get(&path).map(|child| (path, child))));
        } else {
            stack.extend(node.child_nodes().map(|child| (below(child.name()), child)));
        }
        Some((path, node))
    });
    let has_types = has_extended_types(tree);
    all.filter(|(_, node)| !matches!(node.owner(), Owner::Session(id) if ensemble::is_of_a_node(id))).map(
        move |(path, node)| Entry {
            path: path.into(),
            data: node.data(),
            acl: Some(node.acl()),
            owner: if has_types || !is_extended(node.owner()) { node.owner().to_raw() } else { 0 },
            stat: node.raw_stat(),
        },
    )
}

fn is_extended(owner: Owner) -> bool {
    matches!(owner, Owner::Container | Owner::Ttl(_))
}

/// False if the way back leads to ZooKeeper 3.4. It takes container and TTL znodes for ephemerals without a session, and deletes them.
fn has_extended_types(tree: &Tree) -> bool {
    !ensemble::migrated_release(tree).is_some_and(|release| release.starts_with("3.4."))
}

/// Describes the znodes that are exported as persistent ones, if there are any.
pub(super) fn lost_types(tree: &Tree) -> Option<String> {
    if has_extended_types(tree) {
        return None;
    }
    let is_changed = |entry: &Entry<'_>| tree.get(&entry.path).is_some_and(|node| is_extended(node.owner()));
    let paths: Vec<_> = client_entries(tree).filter(is_changed).map(|entry| entry.path).collect();
    (!paths.is_empty()).then(|| {
        let count = counted(paths.len(), "container or TTL znode");
        format!(
            "the type of {count}, which become persistent because ZooKeeper 3.4 has no such types: {}",
            examples(paths)
        )
    })
}

/// Describes the sessions that cannot continue on Apache ZooKeeper, if there are any.
pub(super) fn lost_passwords(tree: &Tree) -> Option<String> {
    let has_own_password = |(id, session): &(SessionId, &tree::Session)| {
        ensemble::is_of_a_client(*id)
            && session.password_sha256[..] != Sha256::digest(apache_password(id.0))[..]
    };
    let own = tree.sessions().filter(has_own_password).count();
    (own > 0).then(|| {
        format!(
            "the passwords of {} that Zoolog opened: their clients get new sessions, and their ephemeral znodes are deleted after the session timeout",
            counted(own, "session")
        )
    })
}
