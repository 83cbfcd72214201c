//! Finds the topics whose export is incomplete, because some of their records are only in the bucket.
use controller::layout;
use controller::tiering::znodes::{self, PartitionZnode, TopicZnode};
use ensemble::Chroot;
use history::Znodes;
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;

/// The topics that have records in the bucket.
pub(crate) fn topics_with_remote_records(tree: &Znodes, chroot: &Chroot) -> BTreeSet<String> {
    let root = chroot.full(znodes::ROOT);
    let topic = |path: &str| {
        let offsets = read::<PartitionZnode>(tree, &format!("{root}/{path}"))?.offsets?;
        let topic: TopicZnode = read(tree, &format!("{root}/{}", path.split_once('/')?.0))?;
        (offsets.start < offsets.end && !topic.deleted).then_some(topic.name)
    };
    tree.below(&root).filter_map(|(path, _)| topic(path)).collect()
}

fn read<T: DeserializeOwned>(tree: &Znodes, path: &str) -> Option<T> {
    layout::decode("metadata", path, tree.data(path)?).ok()
}
