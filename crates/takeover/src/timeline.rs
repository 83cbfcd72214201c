//! Advances Kafka's metadata when a timeline begins: in a stopped node's tree, or in a tree that a restore builds.
//!
//! Invariant: an invalid znode does not prevent a timeline. An invalid counter is replaced. Any other stays as it is, as in a
//! running cluster.
use crate::KAFKA_CHROOT_ZNODE;
use crate::kafka::layout::TreeWriter;
use crate::source::{Converted, Position};
use base::World;
use bytes::Bytes;
use controller::layout::{self, PartitionState, TopicAssignment};
use controller::link::LinkRecord;
use controller::timeline::{advanced_producer_ids, advanced_state};
use ensemble::{Chroot, LEVELS_ZNODE, TIMELINE_ZNODE, Timeline, TimelineCause, Used, ZNODES_TOPIC};
use history::Znodes;
use tree::{AclList, SessionId, Tree, Zxid};

/// The two forms of a tree.
trait ReadZnodes {
    /// A znode's data, which is empty for null, and its mzxid.
    fn read(&self, path: &str) -> Option<(&[u8], Zxid)>;

    /// The sorted names of a znode's children.
    fn child_names(&self, path: &str) -> Vec<&str>;

    /// Where this cluster's Kafka metadata is, if it has any.
    fn kafka_chroot(&self) -> Option<Chroot> {
        match self.read(&layout::topic_path(ZNODES_TOPIC)) {
            Some(_) => Some(Chroot::default()),
            None => Chroot::parse(std::str::from_utf8(self.read(KAFKA_CHROOT_ZNODE)?.0).ok()?),
        }
    }
}

impl ReadZnodes for Tree {
    fn read(&self, path: &str) -> Option<(&[u8], Zxid)> {
        self.get(path).map(|node| (node.data().unwrap_or_default(), node.raw_stat().mzxid))
    }

    fn child_names(&self, path: &str) -> Vec<&str> {
        let mut names: Vec<&str> = self.get(path).into_iter().flat_map(|node| node.children()).collect();
        names.sort_unstable();
        names
    }
}

impl ReadZnodes for Znodes {
    fn read(&self, path: &str) -> Option<(&[u8], Zxid)> {
        self.nodes.get(path).map(|node| (node.data.as_deref().unwrap_or_default(), node.stat.mzxid))
    }

    fn child_names(&self, path: &str) -> Vec<&str> {
        self.below(path).map(|(name, _)| name).filter(|name| !name.contains('/')).collect()
    }
}

/// The [`ensemble::TimelineChanges`] of every node.
pub fn timeline_changes(tree: &Tree, timeline: &Timeline) -> Vec<(String, Bytes)> {
    changes(tree, timeline)
}

/// The controller epoch, the producer ID counter, the cluster link and the partition states in a new timeline.
fn changes(znodes: &dyn ReadZnodes, timeline: &Timeline) -> Vec<(String, Bytes)> {
    let Some(chroot) = znodes.kafka_chroot() else { return Vec::new() };
    let read = |path: &str| znodes.read(&chroot.full(path));
    let mut changes = Vec::new();
    let mut change = |path: &str, data: Bytes| changes.push((chroot.full(path).into_owned(), data));
    if let Some((data, _)) = read(layout::CONTROLLER_EPOCH) {
        let used = std::str::from_utf8(data).ok().and_then(|text| text.trim().parse().ok());
        change(layout::CONTROLLER_EPOCH, timeline.epoch_after(used.unwrap_or(0)).to_string().into());
    }
    if let Some((data, _)) = read(layout::PRODUCER_ID_BLOCK) {
        change(layout::PRODUCER_ID_BLOCK, advanced_producer_ids(data, timeline.time_ms));
    }
    if let Some(Ok(link)) =
        read(layout::LINK).map(|(data, _)| layout::decode::<LinkRecord>("link", layout::LINK, data))
    {
        change(layout::LINK, layout::encode(&link.restored()));
    }
    for topic in znodes.child_names(&chroot.full(layout::TOPICS)) {
        let path = layout::topic_path(topic);
        let assignment =
            read(&path).and_then(|(data, _)| layout::decode::<TopicAssignment>("topic", &path, data).ok());
        for (index, replicas) in assignment.into_iter().flat_map(|it| it.partitions) {
            let path = layout::state_path(topic, index);
            let Some((data, zxid)) = read(&path) else { continue };
            let Ok(state) = layout::decode::<PartitionState>("state", &path, data) else { continue };
            let epoch = timeline.epoch_after(state.leader_epoch);
            change(&path, layout::encode(&advanced_state(topic, &replicas, state, zxid.0, epoch)));
        }
    }
    changes
}

/// When a tree was last changed, according to its znodes.
pub fn written_ms(znodes: &Znodes) -> i64 {
    znodes.nodes.values().map(|node| node.stat.mtime_ms).max().unwrap_or_default()
}

/// Begins a timeline in a restored tree, as `ensemble` does in a node's log.
pub fn begin(tree: &mut TreeWriter, timeline: &Timeline) -> Result<(), String> {
    let is_of_a_node = |id: i64| ensemble::is_of_a_node(SessionId(id));
    tree.znodes.sessions.retain(|id, _| !is_of_a_node(*id));
    tree.znodes.nodes.retain(|_, node| !node.session().is_some_and(is_of_a_node));
    // The restored nodes replace no servers of Apache ZooKeeper, and the migration may have been finalized after the backup.
    tree.znodes.remove_all(ensemble::MIGRATION_ZNODE);
    tree.last = Zxid(timeline.zxid - 1);
    let mut changes = changes(&tree.znodes, timeline);
    changes.push((TIMELINE_ZNODE.to_owned(), timeline.encode()));
    for (path, data) in changes {
        let version = tree.znodes.nodes.get(&*path).map_or(0, |node| node.stat.version.saturating_add(1));
        tree.put(&path, Some(&data), version)?;
    }
    if let Some(node) = tree.znodes.nodes.get_mut(TIMELINE_ZNODE) {
        node.acl = Some(AclList::read_only());
    }
    Ok(())
}

/// Begins a timeline if a snapshot file was saved from a Zoolog cluster, which may have continued after it. Exports have none of the znodes
/// that show this.
pub(crate) fn continue_own_snapshot(world: &World, converted: Converted) -> Result<Converted, String> {
    let Converted { znodes, position, mut report, ensemble_config } = converted;
    let has = |path: &str| znodes.read(path).is_some();
    if znodes.kafka_chroot().is_none() && !has(LEVELS_ZNODE) && !has(TIMELINE_ZNODE) {
        return Ok(Converted { znodes, position, report, ensemble_config });
    }
    let previous = znodes.data(TIMELINE_ZNODE).and_then(Timeline::decode);
    let epoch = previous.map_or(position.epoch, |it| it.epoch);
    let used = Used { epoch, end: position.last + 1, written_ms: written_ms(&znodes) };
    let timeline =
        Timeline::next(world, used, TimelineCause::SnapshotFile).map_err(|error| error.to_string())?;
    let mut tree = TreeWriter { znodes, last: Zxid(position.last), time_ms: timeline.time_ms };
    begin(&mut tree, &timeline)?;
    report
        .taken
        .push(format!("a new timeline begins at offset {} of epoch {}", timeline.zxid, timeline.epoch));
    let position = Position { end: tree.last.0 + 1, epoch: timeline.epoch, last: position.last };
    Ok(Converted { znodes: tree.znodes, position, report, ensemble_config })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_znodes_do_not_prevent_a_timeline() {
        let mut tree = TreeWriter { znodes: Znodes::new_tree(), last: Zxid(1), time_ms: 0 };
        tree.put(&layout::topic_path(ZNODES_TOPIC), Some(br#"{"version":1,"partitions":{"0":[1]}}"#), 0)
            .unwrap();
        let kept = [layout::state_path(ZNODES_TOPIC, 0), layout::topic_path("t"), layout::LINK.to_owned()];
        let counters = [layout::CONTROLLER_EPOCH, layout::PRODUCER_ID_BLOCK];
        for path in kept.iter().map(String::as_str).chain(counters) {
            tree.put(path, Some(b"invalid"), 0).unwrap();
        }
        let cause = TimelineCause::BucketImport;
        let timeline =
            Timeline { zxid: 100, epoch: 100, epoch_margin: 100, parent_end: 50, time_ms: 0, cause };
        begin(&mut tree, &timeline).unwrap();
        let is_invalid = |path: &str| tree.znodes.data(path) == Some(b"invalid".as_slice());
        assert!(kept.iter().all(|path| is_invalid(path)));
        assert!(!counters.into_iter().any(is_invalid));
    }
}
