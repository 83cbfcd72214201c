//! The ZooKeeper applications: a compare-and-set, and a lock whose sequence number and zxid are fencing tokens.
//!
//! Invariant: the transaction that takes a lock gives the parent the same value, so a tree shows whether it has whole transactions.
use super::execute::{ATTEMPT_MS, Outcome, PROGRESS_MS, done, skipped};
use super::judge::Occasion;
use super::model::{Check, Finding, Number, WriteId, Znode};
use super::simulation::{Ended, Simulation, run_in};
use bytes::Bytes;
use controller::link::LinkState;
use ensemble::{Identities, OpResult, ZNODES_TOPIC, address_identity};
use futures_util::future::LocalBoxFuture;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use tree::{AclList, Create, CreateMode, NodeRef, Op, Request, Tree};

pub(super) const CONFIG: &str = "/app-config";
pub(in crate::nodes) const LOCKS: &str = "/app-locks";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ZnodeWrite {
    CompareAndSet,
    Lock,
}

/// The values of the applications' znodes.
pub(super) type Values = BTreeMap<String, WriteId>;

fn value_of(node: NodeRef<'_>) -> Option<(String, WriteId)> {
    Some((node.path().to_string(), std::str::from_utf8(node.data()?).ok()?.parse().ok()?))
}

fn locks(tree: &Tree) -> Values {
    tree.get(LOCKS).into_iter().flat_map(|parent| parent.child_nodes()).filter_map(value_of).collect()
}

pub(super) fn identities() -> Identities {
    address_identity(Ipv4Addr::LOCALHOST.into())
}

pub(super) fn creation(path: &str, data: Option<Bytes>, mode: CreateMode) -> Op {
    Op::Create(Create { path: path.into(), data, acl: AclList::open(), mode, ttl_ms: None })
}

impl Simulation {
    /// Whether the znodes move with the writes.
    pub(super) fn has_znodes(&self) -> bool {
        self.setup.copies_tree()
    }

    /// Whether the passive cluster must refuse znode writes.
    pub(super) fn is_fenced(&self) -> bool {
        self.standby().is_some() || self.clusters[self.active].link == Some(LinkState::Promoted)
    }

    pub(super) fn use_znodes(&mut self, write: ZnodeWrite, node: usize) -> Outcome {
        let cluster = node / self.setup.nodes;
        if !self.has_znodes() || (cluster != self.active && !self.is_fenced()) {
            return skipped();
        }
        self.changed_ms = self.hosts.now_ms;
        if cluster != self.active {
            if self.try_write_znode(write, node)? {
                self.report(
                    Check::StandbyAcceptsWrite,
                    format!("node {node} of the passive cluster accepts a znode write"),
                );
            }
            return done(cluster);
        }
        let end_ms = self.hosts.now_ms + if self.is_calm(cluster) { PROGRESS_MS } else { ATTEMPT_MS };
        while !self.try_write_znode(write, node)? {
            if self.hosts.now_ms > end_ms {
                if self.is_calm(cluster) {
                    self.report(
                        Check::NoProgress,
                        format!("without any fault, node {node} accepts no znode write"),
                    );
                }
                return Ok(format!("node {node} does not accept it"));
            }
            self.wait(200)?;
        }
        done(cluster)
    }

    /// One attempt. Returns whether it was acknowledged.
    pub(super) fn try_write_znode(&mut self, write: ZnodeWrite, node: usize) -> Result<bool, Ended> {
        self.begin_znode_write(write, node).map_or(Ok(false), |attempt| self.complete(attempt))
    }

    pub(super) fn begin_znode_write(
        &self,
        write: ZnodeWrite,
        node: usize,
    ) -> Option<LocalBoxFuture<'static, bool>> {
        let (process, model) = (self.serving(node)?, self.model.clone());
        let (ensemble, value, sent_ms) =
            (process.ensemble()?, model.borrow_mut().next_id(), self.hosts.now_ms);
        let data = Some(Bytes::from(value.to_string()));
        let ops = match (write, ensemble.read(|view| view.tree().get(CONFIG).map(|it| it.stat().version))) {
            (ZnodeWrite::Lock, _) => vec![
                Op::Put { path: LOCKS.into(), data: data.clone() },
                creation(&format!("{LOCKS}/"), data, CreateMode::PersistentSequential),
            ],
            (_, None) => vec![creation(CONFIG, data, CreateMode::Persistent)],
            (_, Some(version)) => vec![Op::SetData { path: CONFIG.into(), data, version }],
        };
        let kind = if write == ZnodeWrite::Lock { Number::Sequence } else { Number::ZnodeVersion };
        let [above, zxid_above] = [kind, Number::Zxid].map(|kind| model.borrow().highest(kind));
        let response = run_in(process, ATTEMPT_MS, async move {
            ensemble.write(None, &identities(), Request::Multi(ops)).await
        });
        Some(Box::pin(async move {
            let Some(Ok((zxid, results))) = response.await else { return false };
            let (path, number) = match results.last() {
                Some(OpResult::Created(path, _)) if write == ZnodeWrite::Lock => {
                    let path = path.to_string();
                    let number = path[LOCKS.len() + 1..].parse().expect("the name is a sequence number");
                    (path, number)
                }
                Some(OpResult::Created(_, stat) | OpResult::Set(stat)) => {
                    (CONFIG.to_owned(), stat.version.into())
                }
                other => unreachable!("{other:?}"),
            };
            let (mut model, znode) = (model.borrow_mut(), Znode { value, zxid: zxid.0, sent_ms });
            model.issue(kind, number, above);
            model.issue(Number::Zxid, zxid.0, zxid_above);
            let previous = model.history.znodes.insert(path.clone(), znode);
            model.replaced_locks.extend(previous.filter(|_| write == ZnodeWrite::Lock).map(|it| (path, it)));
            model.config_values.extend((write == ZnodeWrite::CompareAndSet).then_some(znode));
            true
        }))
    }

    fn read_tree<T>(&self, node: usize, read: impl FnOnce(&Tree) -> T) -> Option<T> {
        Some(self.serving(node)?.ensemble()?.read(|view| read(view.tree())))
    }

    /// Whether a switch whose result is not known yet has made a node's znodes read-only.
    pub(super) fn is_fenced_by_switch(&self, node: usize) -> bool {
        self.link.is_switching && self.read_tree(node, |it| it.get(tree::READ_ONLY).is_some()) == Some(true)
    }

    pub(super) fn values_at(&self, node: usize) -> Values {
        let values =
            |tree: &Tree| locks(tree).into_iter().chain(tree.get(CONFIG).and_then(value_of)).collect();
        self.read_tree(node, values).unwrap_or_default()
    }

    /// At any moment, a node has whole transactions, and a standby has a prefix of those of its source.
    pub(super) fn check_whole_transactions(&self, node: usize) {
        let read = |tree: &Tree| (locks(tree), tree.get(LOCKS).and_then(value_of).map(|(_, value)| value));
        let Some((locks, parent)) = self.read_tree(node, read) else { return };
        let newest = locks.last_key_value();
        if newest.map(|(_, value)| *value) != parent {
            self.report(
                Check::ZnodeLost,
                format!("on node {node}, {LOCKS} is {parent:?}, and its last child {newest:?}"),
            );
        }
        let is_copy =
            node / self.setup.nodes != self.active && self.standby().is_some() && self.link.is_of_one_history;
        let Some((newest, _)) = newest.filter(|_| is_copy) else { return };
        let model = self.model.borrow();
        let mut earlier = model.history.znodes.range(LOCKS.to_owned()..newest.clone());
        let gap = earlier.find(|(path, znode)| locks.get(*path) != Some(&znode.value)).map(|it| it.0.clone());
        drop(model);
        if let Some(path) = gap {
            self.report(Check::ZnodeLost, format!("node {node} has {newest}, but not {path}"));
        }
    }

    /// Every node of a cluster has every acknowledged znode, except those whose loss the operator was told of.
    pub(super) fn judge_znodes(&self, cluster: usize, occasion: &Occasion) -> Vec<Finding> {
        let may_be_lost = |znode: &Znode| match occasion {
            Occasion::Failover(failover) => failover.report.tree.as_ref().is_none_or(|tree| {
                // After a restore of the source, its zxids say nothing about what was copied.
                let is_recent = znode.sent_ms as i64 >= failover.began_ms as i64 - tree.lag_ms;
                let is_in_doubt = tree.stopped.is_some() || is_recent || failover.covers(znode.sent_ms);
                !tree.is_complete
                    || znode.zxid >= tree.source_offset
                    || (!failover.is_of_one_history && is_in_doubt)
            }),
            Occasion::Loss { backup_ms, .. } => znode.sent_ms >= *backup_ms && occasion.reports(ZNODES_TOPIC),
            Occasion::Steady | Occasion::Switch => false,
        };
        let model = self.model.borrow();
        let lost_at = |node: usize| {
            let values = self.values_at(node);
            let mut required = model.history.znodes.iter().filter(|(_, znode)| !may_be_lost(znode));
            let (path, znode) = required.find(|(path, znode)| !has(&values, path, znode))?;
            let text = format!("on node {node}, {path} is {:?} instead of {}", values.get(path), znode.value);
            Some((Check::ZnodeLost, text))
        };
        let replaced = model.replaced_locks.iter().find(|(_, znode)| !may_be_lost(znode));
        let replaced = replaced.map(|(path, znode)| {
            (Check::ZnodeLost, format!("{path} was created again, although it had the value {}", znode.value))
        });
        self.hosts.nodes_of(cluster).filter_map(lost_at).chain(replaced).collect()
    }

    /// If a failover precedes the copy of the locks' parent, their sequence numbers start again. The model must know that before a
    /// health check takes a lock, because that creates the parent before [`Self::adopt_znodes`] can find it absent.
    pub(super) fn forget_uncopied_sequence_numbers(&self, occasion: &Occasion) {
        let lacks_parent = |node: usize| self.read_tree(node, |tree| tree.get(LOCKS).is_none()) == Some(true);
        if matches!(occasion, Occasion::Failover(_)) && self.hosts.nodes_of(self.active).all(lacks_parent) {
            self.model.borrow_mut().numbers.remove(&Number::Sequence);
        }
    }

    /// Gives up the znodes that the active cluster lacks. A znode of which it has never heard starts its counters again.
    pub(super) fn adopt_znodes(&self, occasion: &Occasion) {
        let values = self.values_at(self.hosts.nodes_of(self.active).start);
        let model = &mut *self.model.borrow_mut();
        model.replaced_locks.clear();
        let lost = model.history.znodes.extract_if(.., |path, znode| !has(&values, path, znode));
        let lost: Vec<String> = lost.map(|(path, _)| path).filter(|path| path != CONFIG).collect();
        if matches!(occasion, Occasion::Failover(it) if it.is_of_one_history) {
            model.lost_znodes = lost.into_iter().collect();
        }
        for (prefix, kind) in [(CONFIG, Number::ZnodeVersion), (LOCKS, Number::Sequence)] {
            if !values.keys().any(|path| path.starts_with(prefix)) {
                model.numbers.remove(&kind);
            }
        }
    }
}

/// A compare-and-set that got no response may have set a later value.
fn has(values: &Values, path: &str, znode: &Znode) -> bool {
    values.get(path).is_some_and(|found| *found == znode.value || (path == CONFIG && *found > znode.value))
}
