//! Finds the chroot of this cluster's Kafka metadata in a tree.
use controller::layout;
use ensemble::{Chroot, ZNODES_TOPIC};
use tree::Tree;

/// The znode that names the place, unless that is the root.
pub const KAFKA_CHROOT_ZNODE: &str = "/zookeeper/kafka";

/// The place, as a tree shows it; `None` before a broker has settled it.
///
/// # Errors
/// What is wrong with the note, for the user.
pub fn kafka_place(tree: &Tree) -> Result<Option<Chroot>, String> {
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

/// Whether the metadata of this cluster is at the root. Each has the topic of the znode log, and no other Kafka's has it.
pub fn is_kafka_at_root(tree: &Tree) -> bool {
    tree.get(&layout::topic_path(ZNODES_TOPIC)).is_some()
}
