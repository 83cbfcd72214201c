//! The ZooKeeper applications: a compare-and-set, and a lock whose sequence number and zxid are fencing tokens.
use super::execute::{ATTEMPT_MS, Outcome, PROGRESS_MS, done, skipped};
use super::judge::Occasion;
use super::model::{Check, Finding, Number, WriteId};
use super::simulation::{Ended, Simulation};
use bytes::Bytes;
use controller::link::LinkState;
use ensemble::OpResult;
use std::collections::BTreeMap;
use std::time::Duration;
use tree::{AclList, AuthId, Create, CreateMode, Op, Request, Tree};

const CONFIG: &str = "/app-config";
const LOCKS: &str = "/app-locks";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ZnodeWrite {
    CompareAndSet,
    Lock,
}

/// The values of the applications' znodes.
type Values = BTreeMap<String, WriteId>;

fn values(tree: &Tree) -> Values {
    let locks = tree.get(LOCKS).into_iter().flat_map(|parent| parent.child_nodes());
    let value = |node: tree::NodeRef<'_>| {
        Some((node.path().to_string(), std::str::from_utf8(node.data()?).ok()?.parse().ok()?))
    };
    locks.chain(tree.get(CONFIG)).filter_map(value).collect()
}

impl Simulation {
    /// Whether the znodes move with the writes.
    pub(super) fn has_znodes(&self) -> bool {
        !self.setup.no_tree
    }

    pub(super) fn use_znodes(&mut self, write: ZnodeWrite, node: usize) -> Outcome {
        let cluster = node / self.setup.nodes;
        let is_fenced =
            self.standby().is_some() || self.clusters[self.active].link == Some(LinkState::Promoted);
        if !self.has_znodes() || (cluster != self.active && !is_fenced) {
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
        let Some((process, ensemble)) = self.serving(node).and_then(|it| Some((it, it.ensemble()?))) else {
            return Ok(false);
        };
        let id = self.model.borrow_mut().next_id();
        let data = Some(Bytes::from(id.to_string()));
        let create = |path: &str, mode| {
            Op::Create(Create {
                path: path.into(),
                data: data.clone(),
                acl: AclList::open(),
                mode,
                ttl_ms: None,
            })
        };
        let ops = match (write, ensemble.read(|view| view.tree().get(CONFIG).map(|it| it.stat().version))) {
            (ZnodeWrite::Lock, _) => vec![
                Op::Put { path: LOCKS.into(), data: None },
                create(&format!("{LOCKS}/"), CreateMode::PersistentSequential),
            ],
            (_, None) => vec![create(CONFIG, CreateMode::Persistent)],
            (_, Some(version)) => vec![Op::SetData { path: CONFIG.into(), data: data.clone(), version }],
        };
        let (sender, receiver) = tokio::sync::oneshot::channel();
        process.spawn(async move {
            let result = ensemble.write(None, &[AuthId::new("ip", "127.0.0.1")], Request::Multi(ops)).await;
            // The client may have given up.
            let _gone = sender.send(result);
        });
        let response =
            self.complete(async { tokio::time::timeout(Duration::from_millis(ATTEMPT_MS), receiver).await })?;
        let Ok(Ok(Ok((zxid, results)))) = response else { return Ok(false) };
        let (path, kind, number) = match results.last() {
            Some(OpResult::Created(path, _)) if write == ZnodeWrite::Lock => {
                let path = path.to_string();
                let number = path[LOCKS.len() + 1..].parse().expect("the name is a sequence number");
                (path, Number::Sequence, number)
            }
            Some(OpResult::Created(_, stat) | OpResult::Set(stat)) => {
                (CONFIG.to_owned(), Number::ZnodeVersion, stat.version.into())
            }
            other => unreachable!("{other:?}"),
        };
        let mut model = self.model.borrow_mut();
        model.issue(kind, number);
        model.issue(Number::Zxid, zxid.0);
        model.history.znodes.insert(path, (id, zxid.0));
        Ok(true)
    }

    fn values_at(&self, node: usize) -> Values {
        let ensemble = self.serving(node).and_then(|process| process.ensemble());
        ensemble.map(|it| it.read(|view| values(view.tree()))).unwrap_or_default()
    }

    /// Every node of a cluster has every acknowledged znode, except those whose loss the occasion allows.
    pub(super) fn judge_znodes(&self, cluster: usize, occasion: &Occasion) -> Vec<Finding> {
        let may_be_lost = |zxid: i64| match occasion {
            Occasion::Failover(failover) => {
                let tree = failover.report.tree.as_ref();
                !failover.is_of_one_history
                    || tree.is_none_or(|it| !it.is_complete || zxid >= it.source_offset)
            }
            _ => false,
        };
        let model = self.model.borrow();
        let lost_at = |node: usize| {
            let values = self.values_at(node);
            let mut required = model.history.znodes.iter().filter(|(_, (_, zxid))| !may_be_lost(*zxid));
            let (path, (id, _)) =
                required.find(|(path, (id, _))| values.get(*path).is_none_or(|found| found < id))?;
            Some((
                Check::ZnodeLost,
                format!("on node {node}, {path} is {:?} instead of {id}", values.get(path)),
            ))
        };
        self.hosts.nodes_of(cluster).filter_map(lost_at).collect()
    }

    /// Gives up the znodes that the active cluster lacks. A znode of which it has never heard starts its counters again.
    pub(super) fn adopt_znodes(&self) {
        let values = self.values_at(self.hosts.nodes_of(self.active).start);
        let mut model = self.model.borrow_mut();
        model.history.znodes.retain(|path, (id, _)| values.get(path).is_some_and(|found| found >= id));
        for (prefix, kind) in [(CONFIG, Number::ZnodeVersion), (LOCKS, Number::Sequence)] {
            if !values.keys().any(|path| path.starts_with(prefix)) {
                model.numbers.remove(&kind);
            }
        }
    }
}
