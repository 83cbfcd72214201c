//! Fences the directories of Apache's servers while a node uses their data, so that an old service cannot start on outdated files.
//!
//! Invariants: the fence is written before a client is admitted. It is removed at a shutdown only if the node's log has no change that
//! Apache ZooKeeper's files lack. An acknowledged write is in the logs of a majority, so that majority stays fenced.
use crate::migration::directories_of;
use crate::settings::Settings;
use controller::layout;
use ensemble::{Chroot, Ensemble, WayBack};
use tree::{Change, Txn};

/// The kind of the problem that a fence cannot be written.
const PROBLEM: &str = "old_server_not_fenced";

/// Writes the fences. The node serves without them, because its own data is not affected.
pub(crate) fn fence(ensemble: &Ensemble, settings: &Settings) {
    let world = ensemble.world();
    // A rolling migration maintains its own fence.
    if ensemble.is_migrating() {
        return;
    }
    let Err(error) = directories_of(settings).fence_converted_files(&*world.disk) else { return };
    let message = format!(
        "Apache's server could start on its outdated files: {error}. Make that directory writable or move the old files away, and \
         restart this node"
    );
    tracing::warn!("{message}");
    // An operator may have made the old files read-only on purpose.
    let is_denied = matches!(&error, takeover::TakeoverError::Io { source, .. }
        if matches!(source.kind(), std::io::ErrorKind::PermissionDenied | std::io::ErrorKind::ReadOnlyFilesystem));
    if !is_denied {
        world.problems.raise(PROBLEM, "", message);
    }
}

/// Removes the fence of Apache ZooKeeper after a trial in which clients have only read. The ensemble has stopped.
pub(crate) fn unfence_if_unchanged(ensemble: &Ensemble, settings: &Settings) {
    let (disk, directories) = (&*ensemble.world().disk, directories_of(settings));
    if !directories.has_fenced_conversion(disk)
        || ensemble.read(|view| WayBack::of(view.tree())) != WayBack::Unrecorded
    {
        return;
    }
    let Ok(chroot) = crate::kafka_chroot::current_chroot(ensemble) else { return };
    let converted = takeover::zookeeper::KnownZxids::read(disk, &directories.znodes).converted;
    // If Kafka's metadata was converted too, its changes count.
    let own_kafka = chroot.filter(|chroot| {
        let path = chroot.full(layout::CLUSTER_ID);
        ensemble.read(|view| view.tree().get(&path).is_none_or(|it| it.stat().czxid.0 > converted))
    });
    if ensemble.all_since_conversion(|txn| is_maintenance(txn, own_kafka.as_ref())) {
        match directories.unfence_converted_files(disk) {
            Ok(()) => tracing::info!(
                "no client has changed a znode, so Apache ZooKeeper can start on version-2 again"
            ),
            Err(error) => tracing::warn!(%error, "the fence of Apache ZooKeeper cannot be removed"),
        }
    }
}

/// Whether a transaction only concerns sessions, the server's own znodes, or the Kafka metadata that this cluster has created.
fn is_maintenance(txn: &Txn, own_kafka: Option<&Chroot>) -> bool {
    let is_within = |path: &str, root: &str| {
        path.strip_prefix(root).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    let is_kafka = |path: &str, chroot: &Chroot| {
        let mut roots =
            layout::PROTECTED_ROOTS.iter().chain(&layout::PERSISTENT_PATHS).map(|it| chroot.full(it));
        roots.any(|root| is_within(path, &root) || is_within(&root, path))
    };
    let is_own = |path: &str| {
        !txn.session.is_some_and(ensemble::is_of_a_client)
            && ((is_within(path, "/zookeeper") && !is_within(path, "/zookeeper/quota"))
                || own_kafka.is_some_and(|chroot| is_kafka(path, chroot)))
    };
    txn.changes.iter().any(|change| matches!(change, Change::CloseSession { .. }))
        || txn.changes.iter().filter_map(Change::path).all(|path| is_own(path))
}
