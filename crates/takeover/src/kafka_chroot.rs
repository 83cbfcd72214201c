//! Finds the chroot of this cluster's Kafka metadata in a tree.
use controller::layout;
use ensemble::{Chroot, ZNODES_TOPIC};
use tree::Tree;

/// The znode that records Kafka's chroot, unless that is the root.
pub const KAFKA_CHROOT_ZNODE: &str = "/zookeeper/kafka";

/// Kafka's chroot according to the tree; `None` until a broker has established it.
///
/// # Errors
/// A message for the user if the znode is invalid.
pub fn recorded_kafka_chroot(tree: &Tree) -> Result<Option<Chroot>, String> {
    if is_kafka_at_root(tree) {
        return Ok(Some(Chroot::default()));
    }
    let Some(note) = tree.get(KAFKA_CHROOT_ZNODE) else { return Ok(None) };
    let text = String::from_utf8_lossy(note.data().unwrap_or_default());
    let place = Chroot::parse(&text).ok_or_else(|| {
        format!("the znode {KAFKA_CHROOT_ZNODE} must contain the Kafka chroot, but contains {text:?}; recreate it with the correct path")
    });
    place.map(Some)
}

/// Whether this cluster's metadata is at the root. It is recognized by the topic of the znode log, which no other Kafka cluster
/// has.
pub fn is_kafka_at_root(tree: &Tree) -> bool {
    tree.get(&layout::topic_path(ZNODES_TOPIC)).is_some()
}
