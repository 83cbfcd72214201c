//! The in-flight state: every znode and session that a prepared but unapplied transaction changes.
//!
//! Invariants: the newest step of a znode or session has its state after all such transactions, so that the tree overlaid with
//! these steps is the future tree. Steps are in zxid order. They are removed from the front when applied, and from the back when
//! rejected.

use std::collections::VecDeque;
use std::hash::BuildHasher;

use bytes::Bytes;
use hashbrown::hash_table::Entry;
use hashbrown::{DefaultHashBuilder, HashMap, HashTable};

use crate::acl::AclList;
use crate::ids::{SessionId, Zxid};
use crate::owner::Owner;
use crate::path;
use crate::stat::{RawStat, Stat};
use crate::tree::{NodeRef, Tree};
use crate::znode_path::ZnodePath;

/// The state of a znode that `prepare` needs.
#[derive(Clone, Debug)]
pub(crate) struct NodeState {
    pub(crate) acl: AclList,
    pub(crate) owner: Owner,
    pub(crate) version: i32,
    pub(crate) cversion: i32,
    pub(crate) aversion: i32,
    pub(crate) children: usize,
    pub(crate) mtime_ms: i64,
    pub(crate) mzxid: Zxid,
    pub(crate) ctime_ms: i64,
    pub(crate) czxid: Zxid,
    pub(crate) pzxid: Zxid,
    pub(crate) data: DataState,
}

/// The data of a znode, from the tree or from an in-flight transaction.
#[derive(Clone, Debug)]
pub(crate) enum DataState {
    /// The data is in the tree and has this length.
    Applied(usize),
    InFlight(Option<Bytes>),
}

impl NodeState {
    fn of(node: NodeRef<'_>) -> NodeState {
        let stat = node.raw_stat();
        NodeState {
            acl: node.acl().clone(),
            owner: node.owner(),
            version: stat.version,
            cversion: stat.cversion,
            aversion: stat.aversion,
            children: node.stored_children().len(),
            mtime_ms: stat.mtime_ms,
            mzxid: stat.mzxid,
            ctime_ms: stat.ctime_ms,
            czxid: stat.czxid,
            pzxid: stat.pzxid,
            data: DataState::Applied(node.data().map_or(0, <[u8]>::len)),
        }
    }

    /// The stat that clients will see.
    pub(crate) fn stat(&self) -> Stat {
        let NodeState { czxid, mzxid, pzxid, ctime_ms, mtime_ms, version, cversion, aversion, .. } = *self;
        let raw = RawStat { czxid, mzxid, pzxid, ctime_ms, mtime_ms, version, cversion, aversion };
        raw.for_client(self.owner, self.data_length(), self.children)
    }

    pub(crate) fn data_length(&self) -> usize {
        match &self.data {
            DataState::Applied(length) => *length,
            DataState::InFlight(data) => data.as_ref().map_or(0, Bytes::len),
        }
    }
}

/// An in-flight transaction's effect on a znode.
#[derive(Debug)]
struct NodeStep {
    zxid: Zxid,
    path: ZnodePath,
    hash: u64,
    /// None if it deletes the znode.
    state: Option<NodeState>,
    /// The number of the znode's previous step.
    replaces: Option<u64>,
}

/// The steps of znodes. They are numbered, so that the index can find and remove the newest step of a path without storing a copy
/// of the path.
#[derive(Debug, Default)]
struct NodeSteps {
    steps: VecDeque<NodeStep>,
    /// The number of the oldest.
    first: u64,
    /// The number of each znode's newest step.
    newest: HashTable<u64>,
    hasher: DefaultHashBuilder,
}

impl NodeSteps {
    fn numbered(&self, number: u64) -> &NodeStep {
        &self.steps[(number - self.first) as usize]
    }

    fn get(&self, path: &str) -> Option<&NodeStep> {
        let number =
            self.newest.find(self.hasher.hash_one(path), |number| *self.numbered(*number).path == *path);
        number.map(|number| self.numbered(*number))
    }

    fn push(&mut self, zxid: Zxid, path: ZnodePath, state: Option<NodeState>) {
        let NodeSteps { steps, first, newest, hasher } = self;
        let (hash, number) = (hasher.hash_one(&*path), *first + steps.len() as u64);
        let step = |number: &u64| &steps[(number - *first) as usize];
        let replaces = match newest.entry(hash, |it| step(it).path == path, |it| step(it).hash) {
            Entry::Occupied(mut known) => Some(std::mem::replace(known.get_mut(), number)),
            Entry::Vacant(free) => {
                free.insert(number);
                None
            }
        };
        debug_assert!(steps.back().is_none_or(|last| last.zxid <= zxid), "the steps are not in zxid order");
        steps.push_back(NodeStep { zxid, path, hash, state, replaces });
    }

    fn drop_through(&mut self, last: Zxid) {
        let count = self.steps.partition_point(|step| step.zxid <= last);
        for (number, step) in (self.first..).zip(self.steps.range(..count)) {
            if let Ok(newest) = self.newest.find_entry(step.hash, |it| *it == number) {
                newest.remove();
            }
        }
        self.steps.drain(..count);
        self.first += count as u64;
    }

    /// Undoes the steps of the newest transaction. Neither they nor the steps that they replace may have been dropped yet.
    fn undo_transaction(&mut self, zxid: Zxid) {
        while let Some(step) = self.steps.pop_back_if(|step| step.zxid == zxid) {
            let number = self.first + self.steps.len() as u64;
            match (self.newest.find_entry(step.hash, |it| *it == number), step.replaces) {
                (Ok(mut newest), Some(before)) => *newest.get_mut() = before,
                (Ok(newest), None) => drop(newest.remove()),
                (Err(_), _) => {}
            }
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct SessionEntry {
    zxid: Zxid,
    open: bool,
}

/// What an in-flight transaction has changed besides znodes.
#[derive(Debug)]
enum Touched {
    Session(SessionId),
    /// It created an ephemeral node of this session.
    Ephemeral(SessionId),
}

/// How to undo a step.
#[derive(Debug)]
enum Undo {
    Session(SessionId, Option<SessionEntry>),
    Ephemeral(SessionId),
}

/// The changes that are prepared and not yet applied.
#[derive(Debug, Default)]
pub struct Pending {
    nodes: NodeSteps,
    sessions: HashMap<SessionId, SessionEntry>,
    /// Per session, the paths of the ephemeral nodes created in flight, oldest first. Some may have been deleted again.
    ephemerals: HashMap<SessionId, VecDeque<ZnodePath>>,
    queue: VecDeque<(Zxid, Touched)>,
    /// The steps of sessions in the transaction being prepared; empty between transactions.
    undo: Vec<Undo>,
    /// Whether an in-flight transaction may set a quota, which the tree does not show yet.
    quota_in_flight: bool,
    /// Whether an in-flight transaction may make the tree read-only.
    link_write_in_flight: bool,
}

impl Pending {
    /// An empty overlay.
    pub fn new() -> Pending {
        Pending::default()
    }

    /// Whether nothing is in flight.
    pub fn is_empty(&self) -> bool {
        self.nodes.steps.is_empty() && self.queue.is_empty()
    }

    /// Drops everything up to and including transaction `last`, which the tree now contains.
    pub fn applied_through(&mut self, last: Zxid) {
        debug_assert!(self.undo.is_empty(), "a request was neither accepted nor rejected");
        self.nodes.drop_through(last);
        while let Some((zxid, touched)) = self.queue.pop_front_if(|(zxid, _)| *zxid <= last) {
            self.drop_applied(zxid, &touched);
        }
        if self.is_empty() {
            debug_assert!(
                self.nodes.newest.is_empty() && self.sessions.is_empty() && self.ephemerals.is_empty(),
                "an applied or rejected request has left a trace"
            );
            (self.quota_in_flight, self.link_write_in_flight) = (false, false);
        }
    }

    fn drop_applied(&mut self, zxid: Zxid, touched: &Touched) {
        match touched {
            Touched::Session(id) => {
                if self.sessions.get(id).is_some_and(|entry| entry.zxid <= zxid) {
                    self.sessions.remove(id);
                }
            }
            Touched::Ephemeral(id) => {
                if let Some(paths) = self.ephemerals.get_mut(id) {
                    paths.pop_front();
                    if paths.is_empty() {
                        self.ephemerals.remove(id);
                    }
                }
            }
        }
    }

    /// Drops everything, because none of it will be applied.
    pub fn clear(&mut self) {
        *self = Pending::new();
    }

    /// Whether a session is open once everything in flight is applied.
    pub fn session_open(&self, tree: &Tree, id: SessionId) -> bool {
        match self.sessions.get(&id) {
            Some(entry) => entry.open,
            None => tree.session(id).is_some(),
        }
    }

    /// A znode's future state; `None` if it will not exist.
    pub(crate) fn node(&self, tree: &Tree, path: &str) -> Option<NodeState> {
        match self.nodes.get(canonical(path)) {
            Some(step) => step.state.clone(),
            None => tree.get(path).map(NodeState::of),
        }
    }

    /// Inspects a znode's future state. Returns `None` if it will not exist.
    pub(crate) fn inspect<R>(
        &self,
        tree: &Tree,
        path: &str,
        look: impl FnOnce(&NodeState) -> R,
    ) -> Option<R> {
        match self.nodes.get(canonical(path)) {
            Some(step) => step.state.as_ref().map(look),
            None => tree.get(path).map(|node| look(&NodeState::of(node))),
        }
    }

    /// Whether a znode will exist.
    pub(crate) fn exists(&self, tree: &Tree, path: &str) -> bool {
        match self.nodes.get(canonical(path)) {
            Some(step) => step.state.is_some(),
            None => tree.find(path).is_some(),
        }
    }

    /// Whether any quota may be set.
    pub(crate) fn may_have_quota(&self, tree: &Tree) -> bool {
        tree.limits() > 0 || self.quota_in_flight
    }

    pub(crate) fn may_be_read_only(&self, tree: &Tree) -> bool {
        tree.has_read_only_marker | self.link_write_in_flight
    }

    pub(crate) fn note_link_write(&mut self) {
        self.link_write_in_flight = true;
    }

    pub(crate) fn note_quota(&mut self) {
        self.quota_in_flight = true;
    }

    /// The znodes in flight at or below a path.
    pub(crate) fn nodes_within(&self, top: &str) -> impl Iterator<Item = (&ZnodePath, Option<&NodeState>)> {
        let newest = self.nodes.newest.iter().map(|number| self.nodes.numbered(*number));
        newest
            .filter(move |step| path::is_within(&step.path, top))
            .map(|step| (&step.path, step.state.as_ref()))
    }

    /// The paths of the ephemeral nodes that a session will own, sorted.
    pub(crate) fn ephemerals(&self, tree: &Tree, id: SessionId) -> Vec<ZnodePath> {
        let mut paths = tree.ephemerals(id, "");
        if let Some(in_flight) = self.ephemerals.get(&id) {
            paths.extend(in_flight.iter().cloned());
            paths.sort_unstable();
            paths.dedup();
        }
        paths.retain(|path| match self.nodes.get(path) {
            Some(step) => step.state.as_ref().is_some_and(|state| state.owner == Owner::Session(id)),
            None => true,
        });
        paths
    }

    /// Sets the state of a znode as a step of transaction `zxid`.
    pub(crate) fn put_node(&mut self, zxid: Zxid, path: ZnodePath, state: Option<NodeState>) {
        self.nodes.push(zxid, path, state);
    }

    /// Opens or closes a session as a step of transaction `zxid`.
    pub(crate) fn put_session(&mut self, zxid: Zxid, id: SessionId, open: bool) {
        let previous = self.sessions.insert(id, SessionEntry { zxid, open });
        self.undo.push(Undo::Session(id, previous));
    }

    /// Records a new ephemeral node.
    pub(crate) fn add_ephemeral(&mut self, id: SessionId, path: ZnodePath) {
        self.ephemerals.entry(id).or_default().push_back(path);
        self.undo.push(Undo::Ephemeral(id));
    }

    /// Turns the steps since the last commit or rollback into one in-flight transaction.
    pub(crate) fn commit(&mut self, zxid: Zxid) {
        debug_assert!(
            self.queue.back().is_none_or(|(last, _)| *last <= zxid),
            "the sessions are not in zxid order"
        );
        for step in self.undo.drain(..) {
            let touched = match step {
                Undo::Session(id, _) => Touched::Session(id),
                Undo::Ephemeral(id) => Touched::Ephemeral(id),
            };
            self.queue.push_back((zxid, touched));
        }
    }

    /// Undoes the steps since the last commit or rollback, which belong to transaction `zxid`.
    pub(crate) fn roll_back(&mut self, zxid: Zxid) {
        self.nodes.undo_transaction(zxid);
        while let Some(step) = self.undo.pop() {
            match step {
                Undo::Session(id, Some(entry)) => {
                    self.sessions.insert(id, entry);
                }
                Undo::Session(id, None) => {
                    self.sessions.remove(&id);
                }
                Undo::Ephemeral(id) => {
                    if let Some(paths) = self.ephemerals.get_mut(&id) {
                        paths.pop_back();
                        if paths.is_empty() {
                            self.ephemerals.remove(&id);
                        }
                    }
                }
            }
        }
    }
}

/// Normalizes the two spellings of the root.
fn canonical(path: &str) -> &str {
    if path.is_empty() { path::ROOT } else { path }
}
