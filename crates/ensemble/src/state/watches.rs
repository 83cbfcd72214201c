//! The watch table of one node: which connection watches which path.
//!
//! Invariants: a watch belongs to a connection and is never logged. The two indexes (path to watchers, watcher to paths) always
//! agree. A one-shot watch is consumed by the first matching event, even if the event is suppressed for lack of READ permission.
//! Tested in `crates/zookeeper/tests/it/watches.rs`.
use super::watch_filter::WatchFilter;
use super::watched::Watched;
use super::watchers::Watchers;
use crate::state::subscriber::{Subscriber, WatchEvent};
use base::Tally;
use hashbrown::{HashMap, HashSet};
use std::sync::Arc;
use tree::{DenseMap, EventKind, Zxid};

/// Identifies a watcher: one connection, or one in-process client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct WatcherId(pub u64);

/// The kind of a watch. `Data` also covers a watch that `exists` sets on a missing znode.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum WatchKind {
    /// One-shot: created, data changed, deleted.
    Data,
    /// One-shot: children changed, deleted.
    Children,
    /// All of the above, until removed (ZOOKEEPER-1416).
    Persistent,
    /// As `Persistent` for the whole subtree, without children-changed events (ZOOKEEPER-1416).
    Recursive,
}

impl WatchKind {
    const fn bit(self) -> u8 {
        match self {
            WatchKind::Data => DATA,
            WatchKind::Children => CHILDREN,
            WatchKind::Persistent => PERSISTENT,
            WatchKind::Recursive => RECURSIVE,
        }
    }
}

/// The watches that removeWatches and checkWatches select (codes of `Watcher.WatcherType`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WatcherType {
    /// Children watches.
    Children = 1,
    /// Data and exists watches.
    Data = 2,
    /// Any kind.
    Any = 3,
    /// Persistent ones.
    Persistent = 4,
    /// Persistent recursive ones.
    Recursive = 5,
}

impl WatcherType {
    const fn bits(self) -> u8 {
        match self {
            WatcherType::Children => CHILDREN,
            WatcherType::Data => DATA,
            WatcherType::Any => DATA | CHILDREN | PERSISTENT | RECURSIVE,
            WatcherType::Persistent => PERSISTENT,
            WatcherType::Recursive => RECURSIVE,
        }
    }
}

const DATA: u8 = 1;
const CHILDREN: u8 = 2;
const PERSISTENT: u8 = 4;
const RECURSIVE: u8 = 8;
const ONE_SHOT: u8 = DATA | CHILDREN;

/// ZooKeeper keeps watches in a data table and a child table, and a persistent watch in both. The four-letter commands show the
/// data table.
const DATA_TABLE: u8 = DATA | PERSISTENT | RECURSIVE;
/// The kinds in ZooKeeper's child table.
const CHILD_TABLE: u8 = CHILDREN | PERSISTENT;

/// The number of ZooKeeper's tables that would contain a (path, watcher) pair.
fn tables(bits: u8) -> usize {
    usize::from(bits & DATA_TABLE != 0) + usize::from(bits & CHILD_TABLE != 0)
}

struct Watcher {
    subscriber: Arc<dyn Subscriber>,
    paths: Watched,
}

/// The watch table. The caller holds the tree lock, so that the table and the tree change together.
#[derive(Default)]
pub struct Watches {
    by_path: HashMap<Arc<str>, Watchers>,
    /// The keys of `by_path`.
    watch_filter: WatchFilter,
    by_watcher: DenseMap<WatcherId, Watcher>,
    next: u64,
    /// The [top](top_of) of each recursive watch. Every broker has some, and most writes are below none of them.
    recursive: WatchFilter,
    /// The total number of entries that ZooKeeper's tables would have, as `mntr` counts them.
    count: usize,
    /// Watchers that are not clients. There are only a few.
    disregarded: Vec<WatcherId>,
    /// How many clients each event notified, by event type.
    notified: [Tally; 4],
}

/// The summary of client watches that `wchs` prints.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WatchesSummary {
    /// How many connections watch something.
    pub watchers: usize,
    /// How many paths are watched.
    pub paths: usize,
    /// How many watches there are.
    pub watches: usize,
}

impl Watches {
    /// Removes all watchers. Their IDs are not reused, because their connections release them later.
    pub(crate) fn start_over(&mut self) {
        *self = Watches { next: self.next, ..Watches::default() };
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Registers a watcher without watches.
    pub fn register(&mut self, subscriber: Arc<dyn Subscriber>) -> WatcherId {
        self.next += 1;
        let id = WatcherId(self.next);
        self.by_watcher.insert(id, Watcher { subscriber, paths: Watched::NOTHING });
        id
    }

    /// Excludes a watcher from the client statistics.
    pub(crate) fn disregard(&mut self, id: WatcherId) {
        self.disregarded.push(id);
    }

    /// Removes a watcher and all its watches.
    pub fn forget(&mut self, id: WatcherId) {
        let Some(watcher) = self.by_watcher.remove(&id) else { return };
        self.disregarded.retain(|other| *other != id);
        for path in watcher.paths.iter() {
            self.take_bits(path, id, !0);
        }
    }

    /// Adds a watch. This is idempotent. An unknown watcher, whose connection has just closed, is ignored.
    pub fn add(&mut self, id: WatcherId, path: &str, kind: WatchKind) {
        let Some(watcher) = self.by_watcher.get_mut(&id) else { return };
        let key: Arc<str> = match self.by_path.get_key_value(path) {
            Some((key, _)) => key.clone(),
            None => {
                self.watch_filter.add(path);
                Arc::from(path)
            }
        };
        watcher.paths.insert(key.clone());
        let before = self.by_path.entry(key).or_default().add(id, kind.bit());
        self.count += tables(before | kind.bit()) - tables(before);
        if kind.bit() & !before == RECURSIVE {
            self.recursive.add(top_of(path));
        }
    }

    /// Whether the watcher has a watch of that type on exactly that path.
    pub fn contains(&self, id: WatcherId, path: &str, of: WatcherType) -> bool {
        self.bits(path, id) & of.bits() != 0
    }

    /// Removes the watcher's watches of that type on that path; false if there was none.
    pub fn remove(&mut self, id: WatcherId, path: &str, of: WatcherType) -> bool {
        let found = self.take_bits(path, id, of.bits());
        self.drop_path_if_unused(id, path);
        found
    }

    /// Delivers an event on `path` to all matching watchers. `may_read` checks a subscriber's permission.
    pub fn fire(
        &mut self,
        kind: EventKind,
        path: &str,
        zxid: Zxid,
        may_read: &dyn Fn(&dyn Subscriber) -> bool,
    ) {
        if self.count == 0 {
            return;
        }
        let exact = match kind {
            EventKind::Created | EventKind::DataChanged => DATA | PERSISTENT | RECURSIVE,
            EventKind::Deleted => DATA | CHILDREN | PERSISTENT | RECURSIVE,
            EventKind::ChildrenChanged => CHILDREN | PERSISTENT,
        };
        let mut targets = Vec::new();
        if !self.watch_filter.rules_out(path) {
            self.collect(path, exact, &mut targets);
        }
        if kind != EventKind::ChildrenChanged && self.may_be_watched_from_above(path) {
            for ancestor in ancestors_of(path) {
                if !self.watch_filter.rules_out(ancestor) {
                    self.collect(ancestor, RECURSIVE, &mut targets);
                }
            }
        }
        if targets.is_empty() {
            return;
        }
        // A watcher with several matching watches gets the event once.
        targets.sort_unstable();
        targets.dedup();
        let event = WatchEvent { kind, path: path.into(), zxid: Some(zxid) };
        let clients = targets.iter().filter(|id| !self.disregarded.contains(id)).count();
        if clients > 0 {
            self.notified[kind as usize - 1].add(clients as u64);
        }
        for id in targets {
            if let Some(watcher) = self.by_watcher.get(&id)
                && may_read(watcher.subscriber.as_ref())
            {
                watcher.subscriber.event(&event);
            }
        }
    }

    /// The number of client watches that each event triggered, under the names of ZooKeeper's metrics.
    pub fn triggered(&self) -> impl Iterator<Item = (&'static str, &Tally)> {
        [
            "node_created_watch_count",
            "node_deleted_watch_count",
            "node_changed_watch_count",
            "node_children_watch_count",
        ]
        .into_iter()
        .zip(&self.notified)
    }

    /// The number of client watches, as ZooKeeper counts them: a persistent watch counts twice, because it also covers children.
    pub fn of_clients(&self) -> usize {
        let of = |id: &WatcherId| -> usize {
            let paths = self.by_watcher.get(id).into_iter().flat_map(|watcher| watcher.paths.iter());
            paths.map(|path| tables(self.bits(path, *id))).sum()
        };
        self.count - self.disregarded.iter().map(of).sum::<usize>()
    }

    /// The summary for `wchs`. Scans the whole table.
    pub fn summary(&self) -> WatchesSummary {
        let (mut summary, mut watchers) = (WatchesSummary::default(), HashSet::new());
        for (_, of_path) in self.paths() {
            summary.paths += 1;
            summary.watches += of_path.len();
            watchers.extend(of_path);
        }
        WatchesSummary { watchers: watchers.len(), ..summary }
    }

    /// Every path that clients watch, with its watchers (`wchp`), excluding child watches. Scans the whole table.
    pub fn paths(&self) -> impl Iterator<Item = (&str, Vec<WatcherId>)> {
        self.by_path.iter().filter_map(|(path, audience)| {
            let mut shown = Vec::new();
            audience.list(DATA_TABLE, &mut shown);
            shown.retain(|id| !self.disregarded.contains(id));
            shown.sort_unstable();
            shown.dedup();
            (!shown.is_empty()).then_some((path.as_ref(), shown))
        })
    }

    /// The paths on which a watcher has any watch, in any order.
    pub fn paths_of(&self, id: WatcherId) -> impl Iterator<Item = &str> {
        self.by_watcher.get(&id).into_iter().flat_map(|watcher| watcher.paths.iter()).map(|path| &**path)
    }

    fn bits(&self, path: &str, id: WatcherId) -> u8 {
        self.by_path.get(path).map_or(0, |audience| audience.bits(id))
    }

    fn may_be_watched_from_above(&self, path: &str) -> bool {
        !self.recursive.rules_out(top_of(path)) || !self.recursive.rules_out("/")
    }

    /// Appends the watchers of `path` that have one of the `wanted` kinds, and consumes the one-shot watches among them.
    fn collect(&mut self, path: &str, wanted: u8, targets: &mut Vec<WatcherId>) {
        let Some(audience) = self.by_path.get_mut(path) else { return };
        audience.list(wanted, targets);
        audience.take_from_all(wanted & ONE_SHOT, |id, before, after| {
            self.count -= tables(before) - tables(after);
            if after == 0
                && let Some(watcher) = self.by_watcher.get_mut(&id)
            {
                watcher.paths.remove(path);
            }
        });
        if audience.is_empty() {
            self.by_path.remove(path);
            self.watch_filter.remove(path);
        }
    }

    /// Clears bits of one (path, watcher) pair and updates the counts. The caller updates the reverse index.
    fn take_bits(&mut self, path: &str, id: WatcherId, bits: u8) -> bool {
        let Some(audience) = self.by_path.get_mut(path) else { return false };
        let before = audience.take(id, bits);
        self.count -= tables(before) - tables(before & !bits);
        if before & bits & RECURSIVE != 0 {
            self.recursive.remove(top_of(path));
        }
        if audience.is_empty() {
            self.by_path.remove(path);
            self.watch_filter.remove(path);
        }
        before & bits != 0
    }

    fn drop_path_if_unused(&mut self, id: WatcherId, path: &str) {
        if self.bits(path, id) == 0
            && let Some(watcher) = self.by_watcher.get_mut(&id)
        {
            watcher.paths.remove(path);
        }
    }
}

/// The prefix of a path up to the end of its first component.
fn top_of(path: &str) -> &str {
    path.bytes().skip(1).position(|byte| byte == b'/').map_or(path, |length| &path[..=length])
}

/// The paths of a znode's ancestors, starting at the root.
fn ancestors_of(path: &str) -> impl Iterator<Item = &str> {
    let slashes = path.bytes().enumerate().filter(|(at, byte)| *byte == b'/' && at + 1 < path.len());
    slashes.map(|(at, _)| &path[..at.max(1)])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::subscriber::{Closed, Identities};
    use std::sync::Mutex;

    #[derive(Default)]
    struct Seen(Mutex<Vec<(EventKind, String)>>);

    impl Subscriber for Seen {
        fn identities(&self) -> Identities {
            Identities::default()
        }

        fn event(&self, event: &WatchEvent) {
            self.0.lock().unwrap().push((event.kind, event.path.to_string()));
        }

        fn closed(&self, _: Closed) {}
    }

    fn table() -> (Watches, WatcherId, Arc<Seen>) {
        let mut watches = Watches::default();
        let seen = Arc::new(Seen::default());
        let id = watches.register(seen.clone());
        (watches, id, seen)
    }

    fn fire(watches: &mut Watches, kind: EventKind, path: &str) {
        watches.fire(kind, path, Zxid(1), &|_| true);
    }

    fn taken(seen: &Seen) -> Vec<(EventKind, String)> {
        std::mem::take(&mut seen.0.lock().unwrap())
    }

    #[test]
    fn a_connection_from_before_a_reset_cannot_remove_new_watches() {
        let (mut watches, old, _) = table();
        watches.start_over();
        let seen = Arc::new(Seen::default());
        let new = watches.register(seen.clone());
        watches.add(new, "/a", WatchKind::Data);
        watches.forget(old);
        fire(&mut watches, EventKind::DataChanged, "/a");
        assert_eq!(taken(&seen).len(), 1);
    }

    #[test]
    fn one_shot_watches_fire_once() {
        let (mut watches, id, seen) = table();
        watches.add(id, "/a", WatchKind::Data);
        watches.add(id, "/a", WatchKind::Data);
        assert_eq!(watches.count, 1);
        fire(&mut watches, EventKind::ChildrenChanged, "/a");
        fire(&mut watches, EventKind::DataChanged, "/a");
        fire(&mut watches, EventKind::DataChanged, "/a");
        assert_eq!(taken(&seen), [(EventKind::DataChanged, "/a".to_owned())]);
        assert!(watches.count == 0 && watches.summary() == WatchesSummary::default());
    }

    #[test]
    fn zk_3_10_a_delete_is_one_event_for_data_and_child_watches() {
        let (mut watches, id, seen) = table();
        watches.add(id, "/a", WatchKind::Data);
        watches.add(id, "/a", WatchKind::Children);
        watches.add(id, "/a", WatchKind::Persistent);
        fire(&mut watches, EventKind::Deleted, "/a");
        assert_eq!(taken(&seen).len(), 1);
        assert_eq!(watches.bits("/a", id), PERSISTENT, "the persistent one stays");
    }

    #[test]
    fn zk_3_11_recursive_watches_cover_the_subtree_without_children_changed_events() {
        let (mut watches, id, seen) = table();
        watches.add(id, "/a", WatchKind::Recursive);
        fire(&mut watches, EventKind::Created, "/a/b/c");
        fire(&mut watches, EventKind::ChildrenChanged, "/a/b");
        fire(&mut watches, EventKind::ChildrenChanged, "/a");
        fire(&mut watches, EventKind::DataChanged, "/ab");
        assert_eq!(taken(&seen), [(EventKind::Created, "/a/b/c".to_owned())]);
        watches.add(id, "/", WatchKind::Recursive);
        fire(&mut watches, EventKind::DataChanged, "/a");
        assert_eq!(taken(&seen).len(), 1, "one event although two watches match");
    }

    #[test]
    fn zk_3_12_a_filtered_one_shot_watch_is_consumed() {
        let (mut watches, id, seen) = table();
        watches.add(id, "/a", WatchKind::Data);
        watches.fire(EventKind::DataChanged, "/a", Zxid(1), &|_| false);
        fire(&mut watches, EventKind::DataChanged, "/a");
        assert!(taken(&seen).is_empty());
    }

    #[test]
    fn removal_and_the_end_of_a_connection_leave_nothing() {
        let (mut watches, id, seen) = table();
        for kind in [WatchKind::Data, WatchKind::Children, WatchKind::Persistent, WatchKind::Recursive] {
            watches.add(id, "/a", kind);
            watches.add(id, "/b", kind);
        }
        assert_eq!(watches.count, 4);
        assert!(watches.remove(id, "/a", WatcherType::Data));
        assert!(!watches.remove(id, "/a", WatcherType::Data));
        assert!(!watches.contains(id, "/a", WatcherType::Data));
        assert!(watches.contains(id, "/a", WatcherType::Any));
        assert!(watches.remove(id, "/a", WatcherType::Any));
        assert_eq!(watches.paths().collect::<Vec<_>>(), [("/b", vec![id])]);
        watches.forget(id);
        fire(&mut watches, EventKind::Deleted, "/b");
        assert!(taken(&seen).is_empty());
        assert_eq!((watches.count, watches.by_path.len()), (0, 0));
        assert!(!watches.may_be_watched_from_above("/a/b"));
    }

    /// The numbers are those of ZooKeeper 3.9.5.
    #[test]
    fn zk_3_44_watches_are_shown_and_counted_as_in_zookeeper() {
        let (mut watches, client, _) = table();
        let own = watches.register(Arc::new(Seen::default()));
        watches.disregard(own);
        watches.add(own, "/brokers", WatchKind::Recursive);
        watches.add(own, "/p", WatchKind::Persistent);
        assert_eq!((watches.of_clients(), watches.summary()), (0, WatchesSummary::default()));
        for (path, kind) in [
            ("/e", WatchKind::Data),
            ("/", WatchKind::Children),
            ("/p", WatchKind::Persistent),
            ("/r", WatchKind::Recursive),
        ] {
            watches.add(client, path, kind);
        }
        assert_eq!(watches.of_clients(), 5);
        assert_eq!(watches.summary(), WatchesSummary { watchers: 1, paths: 3, watches: 3 });
        watches.forget(own);
        assert_eq!((watches.of_clients(), watches.disregarded.len()), (5, 0));
    }

    #[test]
    fn a_recursive_watch_at_any_depth_survives_removal_of_others_in_its_branch() {
        for watched in ["/", "/ü", "/ü/b", "/ü/b/c"] {
            let (mut watches, id, seen) = table();
            for path in [watched, "/ü/other", "/ü/other"] {
                watches.add(id, path, WatchKind::Recursive);
            }
            watches.remove(id, "/ü/other", WatcherType::Any);
            fire(&mut watches, EventKind::Created, "/ü/b/c");
            assert_eq!(taken(&seen).len(), 1, "{watched}");
            watches.forget(id);
            assert!(!watches.may_be_watched_from_above("/ü/b/c"));
        }
    }

    #[test]
    fn each_of_many_watchers_with_several_watches_gets_one_delete_event() {
        let (mut watches, _, seen) = table();
        let crowd: Vec<WatcherId> = (0..100).map(|_| watches.register(seen.clone())).collect();
        for id in &crowd {
            watches.add(*id, "/a", WatchKind::Data);
            watches.add(*id, "/a", WatchKind::Children);
        }
        watches.add(crowd[0], "/a", WatchKind::Persistent);
        watches.forget(crowd[1]);
        assert_eq!(watches.summary(), WatchesSummary { watchers: 99, paths: 1, watches: 99 });
        fire(&mut watches, EventKind::Deleted, "/a");
        assert_eq!((taken(&seen).len(), watches.of_clients()), (99, 2));
        assert_eq!(crowd.iter().flat_map(|id| watches.paths_of(*id)).count(), 1);
    }
}
