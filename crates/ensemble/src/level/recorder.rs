//! Raises the cluster level on the quorum leader, once all members have reported that they support it.
//!
//! The members are the voters, the observers in `/zookeeper/config`, the brokers that have not been removed, and any other observer
//! while it runs. Every Envelope carries its sender's level. The leader records the levels in `/zookeeper/levels`, so that a member
//! that is down keeps its last known level across elections and restarts.
//!
//! Invariant: the level and its copy rise in one transaction. Tested in `crates/node/tests/it/cluster_level.rs`.
use super::stored::{LEVELS_ZNODE, LevelsRecord, Stored};
use super::{ClusterLevel, Levels, voters};
use crate::core::Core;
use crate::members::Members;
use crate::state::Shared;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tree::{AclList, AuthId, Create, CreateMode, Op, Request, Tree};

/// How many ticks any other observer remains a member after its last request.
const UNLISTED_OBSERVER_TICKS: u64 = 5;
/// How many nodes the leader tracks.
const REPORTS_MAX: usize = 10_000;

pub(super) struct Report {
    level: ClusterLevel,
    epoch: i32,
    received_ms: u64,
}

impl Levels {
    /// Stores the level in a request to the leader of `epoch`.
    pub(crate) fn report(&self, node: i32, level: i16, epoch: i32, received_ms: u64) {
        let (level, mut reports) = (ClusterLevel(level), self.reports.lock());
        if reports.len() >= REPORTS_MAX && !reports.contains_key(&node) {
            return;
        }
        let previous = reports.insert(node, Report { level, epoch, received_ms });
        if previous.is_none_or(|previous| (previous.level, previous.epoch) != (level, epoch)) {
            self.changed.notify_one();
        }
    }
}

/// Updates the znodes while this node leads, and stops the node if its cluster has a level that it does not support.
pub(crate) async fn record_levels(core: Arc<Core>) {
    let (mut leading, mut serving) = (core.order.subscribe_leading(), core.order.service().subscribe());
    let mut membership = core.state.subscribe_membership();
    let (mut led_epoch, mut logged) = (None, None);
    while !core.stopped() {
        let (epoch, is_serving) = (*leading.borrow_and_update(), *serving.borrow_and_update());
        if is_serving {
            let level = core.level_in(&core.state.read());
            if let Err(reason) = level.check_supported(core.config.supported_level) {
                return core.fail(reason);
            }
            let mut awaited = Vec::new();
            if let Some(epoch) = epoch {
                if led_epoch.replace(epoch) != Some(epoch) {
                    load_reports(&core, epoch);
                }
                awaited = update(&core, epoch).await;
            }
            log_level(&core, awaited, &mut logged);
        }
        let has_refusals = core.expire_refusals();
        // The senders live in `core`, so waiting cannot fail.
        tokio::select! {
            biased;
            _ = leading.changed() => {}
            _ = serving.changed() => {}
            _ = membership.changed() => {}
            () = core.levels.changed.notified() => {}
            () = tokio::time::sleep(Duration::from_millis(core.config.tick_ms)), if is_serving || has_refusals => {}
        }
    }
}

fn log_level(core: &Core, awaited: Vec<i32>, logged: &mut Option<(ClusterLevel, Vec<i32>)>) {
    let level = core.level_in(&core.state.read());
    let state = Some((level, awaited.clone()));
    if level < ClusterLevel::PREVIOUS || *logged == state {
        return;
    }
    *logged = state;
    match awaited.is_empty() {
        true => tracing::info!("the cluster level is {level}"),
        false => tracing::info!(
            "the cluster level is {level}; it rises once the nodes {awaited:?} have started with a newer version. If one of them \
             will not return, run `zoolog node remove ID`"
        ),
    }
}

/// Replaces the reports of earlier epochs with the recorded levels, which are newer.
fn load_reports(core: &Core, epoch: i32) {
    let record = Stored::read(&core.state.read().tree, None).record;
    let received_ms = core.world.clock.monotonic_ms();
    let mut reports = core.levels.reports.lock();
    reports.retain(|_, report| report.epoch >= epoch);
    for (node, level) in record.into_iter().flat_map(|record| record.nodes) {
        reports.entry(node).or_insert(Report { level, epoch, received_ms });
    }
}

/// Writes what has changed. Returns the members that keep the level from rising.
async fn update(core: &Arc<Core>, epoch: i32) -> Vec<i32> {
    let (ops, awaited) = plan_update(core, &core.state.read());
    if !ops.is_empty()
        && core.order.leading() == Some(epoch)
        && let Err(error) = core.write(None, &[AuthId::superuser()], Request::Multi(ops)).await
    {
        tracing::debug!(%error, "the cluster level was not recorded");
    }
    awaited
}

/// The writes that update the znodes, and the members that keep the level from rising.
fn plan_update(core: &Core, shared: &Shared) -> (Vec<Op>, Vec<i32>) {
    let (tree, own, supported) = (&shared.tree, core.config.node_id, core.config.supported_level);
    let (stored, current) = (Stored::read(tree, core.config.brokers), core.level_in(shared));
    let mut members = BTreeSet::from([own]);
    let mut nodes = BTreeMap::new();
    if !core.replica.is_standalone() {
        let (listed, _) = Members::read(tree.get(tree::CONFIG).and_then(|it| it.data()).unwrap_or_default());
        members.extend(
            voters(shared).chain(listed.iter().map(|(id, _)| id)).chain(stored.brokers.iter().copied()),
        );
        let expired_ms =
            core.world.clock.monotonic_ms().saturating_sub(UNLISTED_OBSERVER_TICKS * core.config.tick_ms);
        let mut reports = core.levels.reports.lock();
        reports.retain(|id, report| members.contains(id) || report.received_ms >= expired_ms);
        nodes.extend(reports.iter().map(|(id, report)| (*id, report.level)));
    }
    nodes.insert(own, supported);
    members.extend(nodes.keys());
    // At any other level, older nodes are refused.
    let is_awaited =
        |id: &i32| current == ClusterLevel::PREVIOUS && nodes.get(id).unwrap_or(&current) < &supported;
    let awaited: Vec<i32> = members.iter().copied().filter(is_awaited).collect();
    let level = if awaited.is_empty() { supported } else { current };

    let mut ops = Vec::new();
    let record = LevelsRecord { level, nodes };
    if stored.record.as_ref() != Some(&record) && (members.len() > 1 || tree.get(LEVELS_ZNODE).is_some()) {
        ops = write_record(tree, &record);
    }
    // The first broker creates the copy, with the ACL of Kafka's metadata.
    if let Some(path) = stored.copy_path.filter(|path| stored.copy < Some(level) && tree.get(path).is_some())
    {
        ops.push(Op::SetData {
            path: path.as_str().into(),
            data: Some(level.encode_copy()),
            version: tree::ANY_VERSION,
        });
    }
    (ops, awaited)
}

fn write_record(tree: &Tree, record: &LevelsRecord) -> Vec<Op> {
    let (path, acl) = (|| LEVELS_ZNODE.into(), AclList::read_only());
    let data = serde_json::to_vec(record).ok().map(Into::into);
    let Some(znode) = tree.get(LEVELS_ZNODE) else {
        return vec![Op::Create(Create {
            path: path(),
            data,
            acl,
            mode: CreateMode::Persistent,
            ttl_ms: None,
        })];
    };
    let mut ops = vec![Op::SetData { path: path(), data, version: znode.stat().version }];
    if *znode.acl() != acl {
        ops.push(Op::SetAcl { path: path(), acl, version: tree::ANY_VERSION });
    }
    ops
}
