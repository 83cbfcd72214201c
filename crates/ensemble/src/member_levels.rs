//! The ensemble level: the lowest cluster level among the voters and observers, with or without a broker.
//!
//! Every Envelope request and response carries its sender's level. The leader records the levels in
//! `/zookeeper/levels`, so that a member that is down keeps its last known level across elections and restarts.
//!
//! Invariant: the level rises only after it is recorded, and never exceeds the last reported level of the leader.
//! Tested in `crates/node/tests/it/ensemble_level.rs`.
use crate::core::Core;
use crate::ensemble::Ensemble;
use crate::level::ClusterLevel;
use crate::members::Members;
use crate::state::Shared;
use base::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicI16, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::Notify;
use tree::{AclList, AuthId, Create, CreateMode, Op, Request, Tree, Zxid};

/// The znode with the levels. A node that has never had other members does not create it.
pub const LEVELS_ZNODE: &str = "/zookeeper/levels";
/// The level of a node that reports none. Only brokers can be older, and the controller detects those.
const UNREPORTED: ClusterLevel = ClusterLevel::TRANSACTIONS;
/// How many ticks an observer that `/zookeeper/config` does not list remains a member after its last request.
const UNLISTED_OBSERVER_TICKS: u64 = 5;
/// How many nodes the leader tracks.
const REPORTS_MAX: usize = 10_000;
/// How long a starting node waits for the first report of a voter.
const START_TIMEOUT: Duration = Duration::from_secs(1);

/// The content of [`LEVELS_ZNODE`].
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct LevelsRecord {
    level: ClusterLevel,
    nodes: BTreeMap<i32, ClusterLevel>,
}

impl LevelsRecord {
    fn read(tree: &Tree) -> Option<LevelsRecord> {
        serde_json::from_slice(tree.get(LEVELS_ZNODE)?.data()?).ok()
    }
}

struct Report {
    level: ClusterLevel,
    epoch: i32,
    received_ms: u64,
}

/// The levels that other nodes have reported to this one.
pub(crate) struct MemberLevels {
    reports: Mutex<BTreeMap<i32, Report>>,
    changed: Notify,
    /// The level in the last response of a leader.
    leader: AtomicI16,
    /// The recorded level and the mzxid that it was parsed at.
    cached: Mutex<Option<(Zxid, ClusterLevel)>>,
}

impl MemberLevels {
    pub(crate) fn new() -> MemberLevels {
        let leader = AtomicI16::new(ClusterLevel::LATEST.0);
        MemberLevels { reports: Mutex::default(), changed: Notify::new(), leader, cached: Mutex::default() }
    }

    /// Stores the level in a request to the leader of `epoch`.
    pub(crate) fn report(&self, node: i32, level: i16, epoch: i32, received_ms: u64) {
        let level = ClusterLevel(level).max(UNREPORTED);
        let mut reports = self.reports.lock();
        if reports.len() >= REPORTS_MAX && !reports.contains_key(&node) {
            return;
        }
        let previous = reports.insert(node, Report { level, epoch, received_ms });
        if previous.is_none_or(|previous| (previous.level, previous.epoch) != (level, epoch)) {
            self.changed.notify_one();
        }
    }

    /// Stores the level in a response of the leader. An old leader does not update the znode.
    pub(crate) fn report_leader(&self, level: i16) {
        self.leader.store(level, Relaxed);
    }

    fn recorded(&self, tree: &Tree) -> Option<ClusterLevel> {
        let mzxid = tree.get(LEVELS_ZNODE)?.raw_stat().mzxid;
        let mut cached = self.cached.lock();
        cached.take_if(|(parsed_at, _)| *parsed_at != mzxid);
        let parse = || (mzxid, LevelsRecord::read(tree).map_or(UNREPORTED, |record| record.level));
        Some(cached.get_or_insert_with(parse).1)
    }
}

impl Core {
    /// See [`Ensemble::ensemble_level`].
    pub(crate) fn ensemble_level(&self) -> ClusterLevel {
        let shared = self.state.read();
        let level = match self.levels.recorded(&shared.tree) {
            _ if self.replica.is_standalone() => ClusterLevel::LATEST,
            Some(recorded) => recorded,
            None if voters(&shared).eq([self.config.node_id]) => ClusterLevel::LATEST,
            None => UNREPORTED,
        };
        level.max(UNREPORTED).min(self.level_limit())
    }

    /// The voters whose recorded level is lower than `level`, or that have none.
    pub(crate) fn voters_below(&self, level: ClusterLevel) -> Vec<i32> {
        let shared = self.state.read();
        let mut nodes = LevelsRecord::read(&shared.tree).map(|record| record.nodes).unwrap_or_default();
        nodes.insert(self.config.node_id, self.config.supported_level);
        voters(&shared).filter(|id| nodes.get(id).is_none_or(|supported| *supported < level)).collect()
    }

    /// The lower of this node's level and its leader's.
    fn level_limit(&self) -> ClusterLevel {
        ClusterLevel(self.levels.leader.load(Relaxed)).max(UNREPORTED).min(self.config.supported_level)
    }
}

impl Ensemble {
    /// The lowest level among the voters and observers. Takes the tree's read lock.
    pub fn ensemble_level(&self) -> ClusterLevel {
        self.core.ensemble_level()
    }

    /// Waits for a limited time until every voter's level is recorded. Clients detect features once per session, so
    /// a new ensemble should not admit them earlier.
    pub async fn until_levels_recorded(&self) {
        let is_known = || {
            let shared = self.core.state.read();
            let nodes = LevelsRecord::read(&shared.tree).map(|record| record.nodes).unwrap_or_default();
            voters(&shared).all(|id| nodes.contains_key(&id))
        };
        let mut applied = self.core.state.subscribe();
        let known = async {
            while self.ensemble_level() < self.core.level_limit()
                && !is_known()
                && applied.changed().await.is_ok()
            {}
        };
        // A voter that is down must not prevent the start.
        let _in_time = tokio::time::timeout(START_TIMEOUT, known).await;
    }
}

fn voters(shared: &Shared) -> impl Iterator<Item = i32> {
    shared.voters.iter().flat_map(|(_, voters)| voters.iter()).map(|voter| voter.replica.id)
}

/// Updates the znode while this node leads.
pub(crate) async fn record_levels(core: Arc<Core>) {
    let (mut leading, mut serving) = (core.order.subscribe_leading(), core.order.service().subscribe());
    let mut membership = core.state.subscribe_membership();
    let mut led_epoch = None;
    while !core.stopped() {
        let epoch = (*leading.borrow_and_update()).filter(|_| *serving.borrow_and_update());
        if let Some(epoch) = epoch {
            if led_epoch.replace(epoch) != Some(epoch) {
                load_reports(&core, epoch);
            }
            if update_record(&core).await {
                core.levels.report_leader(core.config.supported_level.0);
            }
        }
        // The senders live in `core`, so waiting cannot fail.
        tokio::select! {
            biased;
            _ = leading.changed() => {}
            _ = serving.changed() => {}
            _ = membership.changed() => {}
            () = core.levels.changed.notified() => {}
            () = tokio::time::sleep(Duration::from_millis(core.config.tick_ms)), if epoch.is_some() => {}
        }
    }
}

/// Replaces the reports of earlier epochs with the recorded levels, which are newer.
fn load_reports(core: &Core, epoch: i32) {
    let record = LevelsRecord::read(&core.state.read().tree);
    let received_ms = core.world.clock.monotonic_ms();
    let mut reports = core.levels.reports.lock();
    reports.retain(|_, report| report.epoch >= epoch);
    for (node, level) in record.into_iter().flat_map(|record| record.nodes) {
        reports.entry(node).or_insert(Report { level, epoch, received_ms });
    }
}

/// Returns whether the znode is up to date.
async fn update_record(core: &Arc<Core>) -> bool {
    let Some((ops, level, lowest)) = plan_update(core) else { return true };
    let is_written = core.write(None, &[AuthId::superuser()], Request::Multi(ops)).await.is_ok();
    if is_written && level < core.config.supported_level {
        tracing::info!(
            "the ensemble level is {level}; it rises once the nodes {lowest:?} report a newer version or are removed"
        );
    } else if is_written {
        tracing::info!("the ensemble level is {level}");
    }
    is_written
}

/// The writes that update the znode, the new level, and the members at that level. `None` if nothing has changed.
fn plan_update(core: &Core) -> Option<(Vec<Op>, ClusterLevel, Vec<i32>)> {
    let shared = core.state.read();
    let (listed, _) = Members::read(shared.tree.get(tree::CONFIG)?.data().unwrap_or_default());
    let mut members: BTreeSet<i32> = voters(&shared).chain(listed.iter().map(|(id, _)| id)).collect();
    let expired_ms =
        core.world.clock.monotonic_ms().saturating_sub(UNLISTED_OBSERVER_TICKS * core.config.tick_ms);
    let mut reports = core.levels.reports.lock();
    reports.retain(|id, report| members.contains(id) || report.received_ms >= expired_ms);
    let mut nodes: BTreeMap<_, _> = reports.iter().map(|(id, report)| (*id, report.level)).collect();
    nodes.insert(core.config.node_id, core.config.supported_level);
    members.extend(nodes.keys());

    let (znode, recorded) = (shared.tree.get(LEVELS_ZNODE), LevelsRecord::read(&shared.tree));
    // A member that has never reported neither raises nor lowers the level.
    let assumed = recorded.as_ref().map_or(UNREPORTED, |record| record.level);
    let level_of = |id: &i32| nodes.get(id).copied().unwrap_or(assumed);
    let level = members.iter().map(level_of).min()?;
    let lowest = members.iter().copied().filter(|id| level_of(id) == level).collect();
    let record = LevelsRecord { level, nodes };
    if recorded.as_ref() == Some(&record) || (znode.is_none() && members.len() == 1) {
        return None;
    }
    let (path, acl) = (|| LEVELS_ZNODE.into(), AclList::read_only());
    let data = Some(serde_json::to_vec(&record).ok()?.into());
    let Some(znode) = znode else {
        let create = Create { path: path(), data, acl, mode: CreateMode::Persistent, ttl_ms: None };
        return Some((vec![Op::Create(create)], level, lowest));
    };
    let mut ops = vec![Op::SetData { path: path(), data, version: znode.stat().version }];
    if *znode.acl() != acl {
        ops.push(Op::SetAcl { path: path(), acl, version: tree::ANY_VERSION });
    }
    Some((ops, level, lowest))
}
