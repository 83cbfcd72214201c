//! Copies the znodes of a Zoolog source, and makes them writable at a promotion or a failover.
//!
//! `source` sends the requests, `follower` applies the log, `full_copy` replaces the tree, and `changes` computes the operations.
//!
//! Invariants: every step can be repeated on another node after a crash. Clients can write only after the zxids have passed the source's.
//! Tested in `compat/links/test_tree.py` and `compat/links/test_transitions.py`.
mod changes;
mod follower;
mod full_copy;
mod source;
pub(crate) mod verification;

use base::{Backoff, Mutex};
use client::kafka::Kafka;
use controller::layout;
use controller::link::{LinkRecord, LinkState, TreeStatus, epoch_range};
use ensemble::link::{Following, Origin, Promotion, ReadStart, Rejection, StoredState, TreeRequest};
use ensemble::{DatedZxid, Ensemble};
use follower::Follower;
use history::link::{Scope, kafka_chroot};
use log::Batch;
use source::Source;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tree::{Op, Owner, Tree, View, Zxid};

/// The first and the longest backoff after an error.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(2));
/// How far a failover raises versions and sequence counters. They have 31 bits, so the time cannot bound them as it does the zxids.
const COUNTER_JUMP: i32 = 1_000_000;

/// What the two trees show before a fail-back.
#[derive(Default)]
pub struct TreeAssessment {
    /// How many local znodes the source lacks, or has with other data or ACLs. 0 if the tree has been fenced since the source copied it.
    pub differing_znodes: usize,
    /// Whether the source's tree continues this one.
    pub is_origin: bool,
    /// Whether this cluster was promoted in place of the source.
    pub has_fenced_source: bool,
}

/// The tree's part of a link. Clones share the progress.
#[derive(Clone)]
pub struct TreeLink {
    ensemble: Ensemble,
    last_step: Arc<Mutex<LastStep>>,
    stepped: Arc<Notify>,
}

/// What [`TreeLink::follow`] knows beyond the stored state.
#[derive(Default)]
struct LastStep {
    progress: Option<Following>,
    error: Option<String>,
    /// When the last step began that reached the end of the source's log, in monotonic milliseconds.
    complete_ms: Option<u64>,
}

fn text(error: impl ToString) -> String {
    error.to_string()
}

impl TreeLink {
    /// It does nothing until it is called.
    pub fn new(ensemble: Ensemble) -> TreeLink {
        TreeLink { ensemble, last_step: Arc::default(), stepped: Arc::default() }
    }

    /// Whether the source offers its znodes. It is an error if it does, but they cannot be copied.
    pub async fn probe(&self, source: &Kafka) -> Result<bool, String> {
        let chunk = Source::new(source).try_call(&TreeRequest::Read(ReadStart::Start)).await.map_err(text)?;
        chunk.map_or(Ok(false), |chunk| check_chroot(&self.ensemble, &chunk.kafka_chroot).map(|()| true))
    }

    /// Whether applications have created znodes, which a copy would replace.
    pub fn has_own_znodes(&self) -> bool {
        self.ensemble.read(|view| has_own_znodes(view.tree()))
    }

    /// Compares the trees without changing either.
    pub async fn assess_failback(&self, source: &Kafka, source_id: &str) -> Result<TreeAssessment, String> {
        let (ensemble, own_id) = (&self.ensemble, cluster_id(&self.ensemble).map_err(text)?);
        let (replay, _, last) =
            full_copy::download(ensemble, &mut Source::new(source)).await.map_err(text)?;
        let origin = last.origin.filter(|it| it.cluster_id == own_id);
        let stored = StoredState::latest(ensemble).await.map_err(text)?;
        let count = move |ensemble: &Ensemble| {
            full_copy::count_replaced(ensemble, replay.tree().ok_or("the source's snapshot is incomplete")?)
        };
        let is_lossless = full_copy::is_lossless(&stored, source_id, origin.as_ref());
        Ok(TreeAssessment {
            differing_znodes: if is_lossless { 0 } else { blocking(ensemble, count).await.map_err(text)? },
            is_origin: origin.is_some(),
            has_fenced_source: last.fenced_by.is_some_and(|it| it.cluster_id == own_id),
        })
    }

    /// Records a promotion at a source whose znodes are not copied. The previous release cannot do that.
    pub async fn claim(&self, source: &Kafka, generation: i64) -> Result<(), String> {
        let levels = source.levels(&source.cluster_with(&[]).await.map_err(text)?).await;
        if levels.is_some_and(|it| it.level < controller::ClusterLevel::CURRENT.0) {
            return Ok(());
        }
        let claimed = Source::new(source).call(&TreeRequest::Claim(self.promotion(generation)?)).await;
        claimed.map(drop).map_err(|error| format!("{error} (--no-fence skips this check)"))
    }

    /// A source that refuses this has also refused the claim.
    pub async fn cancel_claim(&self, source: &Kafka, generation: i64) -> Result<(), String> {
        match Source::new(source).call(&TreeRequest::Unfence(self.promotion(generation)?)).await {
            Ok(_) | Err(Rejection::Refused(_)) => Ok(()),
            Err(error) => Err(text(error)),
        }
    }

    /// A cluster that becomes a standby has no successor.
    pub async fn end_claim(&self) -> Result<(), String> {
        if self.ensemble.read(|view| StoredState::of(view.tree())).state.claim.is_none_or(|it| !it.is_active)
        {
            return Ok(());
        }
        let mut stored = StoredState::latest(&self.ensemble).await.map_err(text)?;
        stored.state.claim.iter_mut().for_each(|it| it.is_active = false);
        stored.commit(&self.ensemble, Vec::new(), Zxid::NONE).await.map(drop).map_err(text)
    }

    /// Makes the tree read-only for clients, and records the source's zxids, because a failover can precede the first copy.
    pub async fn begin(&self, source: &Kafka, source_cluster_id: &str) -> Result<(), String> {
        let ensemble = &self.ensemble;
        let mut stored = StoredState::latest(ensemble).await.map_err(text)?;
        if stored.state.following.as_ref().is_none_or(|it| it.cluster_id != source_cluster_id) {
            let (chunk, _) = Source::new(source).read(ReadStart::Start).await.map_err(text)?;
            *self.last_step.lock() = LastStep::default();
            let (cluster_id, synced_ms) = (source_cluster_id.to_owned(), ensemble.world().clock.wall_ms());
            stored.state.record_jump(chunk.furthest_jump, synced_ms);
            let progress = Following {
                cluster_id,
                highest_end: chunk.end,
                synced_ms,
                has_own_changes: true,
                ..Following::default()
            };
            let mut follower = Follower { ensemble, stored, progress };
            let mut ops = StoredState::restrict_writes(Some(follower.scope().kafka_subtrees()));
            ops.push(self.check_link(LinkState::is_mirror)?);
            follower.commit(ops).await.map_err(text)?;
        }
        history::link::end_sessions(ensemble).await.map_err(text)
    }

    /// Copies until the future is dropped.
    pub async fn follow(&self, source: &Kafka) {
        let (mut source, mut backoff) = (Source::new(source), Backoff::new(BACKOFF.0, BACKOFF.1));
        loop {
            let Err(error) = self.follow_until_error(&mut source).await;
            let previous = self.last_step.lock().error.replace(error.clone());
            if previous.as_ref() != Some(&error) {
                tracing::warn!(%error, "cannot copy the source's znodes");
            }
            if previous.is_none() {
                backoff.reset();
            }
            backoff.wait().await;
        }
    }

    async fn follow_until_error(&self, source: &mut Source<'_>) -> Result<Infallible, String> {
        let mut follower =
            Follower::load(&self.ensemble).await.map_err(text)?.ok_or("the znodes are not linked")?;
        loop {
            let stored = self.ensemble.read(|view| StoredState::of(view.tree())).state.following;
            if follower.progress.position.is_some() && stored.is_some_and(|it| it.position.is_none()) {
                // An operator has released the tree.
                follower =
                    Follower::load(&self.ensemble).await.map_err(text)?.ok_or("the znodes are not linked")?;
            }
            let before = follower.progress.position;
            let began_ms = self.ensemble.world().clock.monotonic_ms();
            follower.step(source).await.map_err(text)?;
            let progress = follower.progress.clone();
            let is_complete = progress.position.is_some_and(|it| it.offset >= progress.source_end);
            let complete_ms = if is_complete { Some(began_ms) } else { self.last_step.lock().complete_ms };
            *self.last_step.lock() = LastStep { progress: Some(progress), error: None, complete_ms };
            self.stepped.notify_waiters();
            if follower.progress.position == before {
                // A faulty source may respond without waiting.
                tokio::time::sleep(BACKOFF.0).await;
            }
        }
    }

    /// Fences the source's tree, waits until [`TreeLink::follow`] has copied all of it, and ends the sessions that hold locks there.
    /// The caller limits the time.
    pub async fn cut(&self, source: &Kafka, generation: i64) -> Result<(), String> {
        if self.progress().is_none_or(|it| it.is_diverged || it.position.is_none()) {
            return Err(self.status().stopped.unwrap_or_else(|| "the znodes are not copied yet".to_owned()));
        }
        let (mut source, promotion) = (Source::new(source), self.promotion(generation)?);
        let end = source.call(&TreeRequest::Fence(promotion.clone())).await.map_err(text)?.end;
        loop {
            let stepped = self.stepped.notified();
            // A restored source can be behind the copy, so only a step that has seen the fence counts.
            let progress =
                self.last_step.lock().progress.clone().filter(|it| it.fenced_by.as_ref() == Some(&promotion));
            if progress.and_then(|it| it.position).is_some_and(|it| it.offset >= end) {
                break;
            }
            stepped.await;
        }
        source.call(&TreeRequest::EndSessions(promotion)).await.map(drop).map_err(text)
    }

    /// Makes the source's tree writable after a promotion of this or an earlier generation has failed.
    pub async fn cancel_cut(&self, source: &Kafka, generation: i64) -> Result<(), String> {
        Source::new(source)
            .call(&TreeRequest::Unfence(self.promotion(generation)?))
            .await
            .map(drop)
            .map_err(text)
    }

    fn promotion(&self, generation: i64) -> Result<Promotion, String> {
        Ok(Promotion { cluster_id: cluster_id(&self.ensemble).map_err(text)?, generation })
    }

    /// Moves the zxids past the source's and makes the tree writable. A failover passes the link's leader epoch floor, and also
    /// raises the versions and sequence counters.
    pub async fn release(&self, failover_epoch: Option<i32>) -> Result<(), String> {
        let ensemble = &self.ensemble;
        let Some(mut follower) = Follower::load(ensemble).await.map_err(text)? else { return Ok(()) };
        let check = self.check_link(|state| !state.copies() && state != LinkState::Starting)?;
        // An incomplete copy can still have this cluster's own counters, which the source has passed in its own failover.
        let jump = if follower.progress.position.is_some() { COUNTER_JUMP } else { 2 * COUNTER_JUMP };
        let raises = match failover_epoch.map(counter_floor) {
            Some(floor) => {
                blocking(ensemble, move |it| counter_jumps(it, jump, floor)).await.map_err(text)?
            }
            None => Vec::new(),
        };
        let mut ops = follower.commit_all_but_last(raises).await.map_err(text)?;
        ops.extend(StoredState::restrict_writes(None).into_iter().chain([check]));
        let Follower { mut stored, progress, .. } = follower;
        let progress = self.progress().unwrap_or(progress);
        let now_ms = ensemble.world().clock.wall_ms();
        let known =
            DatedZxid { zxid: progress.source_end.max(progress.highest_end), time_ms: progress.synced_ms };
        let after = match failover_epoch {
            Some(_) => known.after_failover(stored.state.furthest_jump, now_ms),
            None => known.after_promotion(now_ms),
        };
        // The log skips at least this many offsets, so the new zxids can be well above `after`.
        let lowest = ensemble.read(|view| view.tree().last_zxid().0).saturating_add(Batch::JUMP_MIN);
        stored.state.record_jump(Some(DatedZxid { zxid: after.max(lowest), time_ms: now_ms }), now_ms);
        let offset = progress.position.map_or(0, |it| it.offset);
        stored.state.following = None;
        stored.state.origin =
            Some(Origin { cluster_id: progress.cluster_id, offset, is_complete: failover_epoch.is_none() });
        let zxid = stored.commit(ensemble, ops, Zxid(after)).await.map_err(text)?;
        tracing::info!(%zxid, source_offset = offset, "the znodes are writable");
        Ok(())
    }

    /// Copies the source's znodes again. The copy is saved first if it differs.
    pub async fn accept_source(&self) -> Result<(), String> {
        let Some(mut follower) = Follower::load(&self.ensemble).await.map_err(text)? else { return Ok(()) };
        follower.progress =
            Following { position: None, is_diverged: false, has_own_changes: true, ..follower.progress };
        follower.commit(Vec::new()).await.map_err(text)
    }

    /// The progress of the copy. It performs no I/O.
    pub fn status(&self) -> TreeStatus {
        let Some(progress) = self.progress() else {
            let origin = self.ensemble.read(|view| StoredState::of(view.tree())).state.origin;
            let source_offset = origin.map_or(0, |it| it.offset);
            return TreeStatus {
                source_offset,
                lag_records: Some(0),
                is_complete: source_offset > 0,
                ..TreeStatus::default()
            };
        };
        let advice = "`zoolog link failover` keeps them, and `zoolog link release __znodes` sets them aside";
        let diverged = progress.is_diverged.then(|| format!("{}; {advice}", Rejection::Diverged));
        let complete_ms = self.last_step.lock().complete_ms;
        let now_ms = self.ensemble.world().clock.monotonic_ms();
        TreeStatus {
            source_offset: progress.position.map_or(0, |it| it.offset),
            lag_records: progress.position.map(|it| (progress.source_end - it.offset).max(0)),
            lag_ms: (self.ensemble.world().clock.wall_ms() - progress.synced_ms).max(0),
            exact_lag_ms: complete_ms.map(|ms| now_ms.saturating_sub(ms).cast_signed()),
            stopped: diverged.or_else(|| self.last_step.lock().error.clone()),
            is_complete: progress.position.is_some(),
            set_aside: progress.set_aside,
        }
    }

    /// The stored progress, or that of the last step if it is newer.
    fn progress(&self) -> Option<Following> {
        let stored = self.ensemble.read(|view| StoredState::of(view.tree())).state.following?;
        let is_newer = |last: &Following| {
            !stored.is_diverged && stored.position.is_some() && last.synced_ms > stored.synced_ms
        };
        Some(self.last_step.lock().progress.clone().filter(is_newer).unwrap_or(stored))
    }

    /// An operation that fails unless the link is in an expected state, because the caller may be a former controller.
    fn check_link(&self, is_expected: impl Fn(LinkState) -> bool) -> Result<Op, String> {
        let check = self.ensemble.read(|view| {
            let path = kafka_path(view.tree(), layout::LINK);
            let znode = view.tree().get(&path)?;
            let record: LinkRecord = layout::decode("cluster link", &path, znode.data()?).ok()?;
            is_expected(record.state)
                .then(|| Op::Check { path: path.into(), version: znode.raw_stat().version })
        });
        check.ok_or_else(|| "the state of the link has changed".to_owned())
    }
}

async fn blocking<T: Send + Unpin + 'static>(
    ensemble: &Ensemble,
    work: impl FnOnce(&Ensemble) -> Result<T, String> + Send + 'static,
) -> Result<T, Rejection> {
    let node = ensemble.clone();
    ensemble
        .world()
        .workers
        .blocking(move || work(&node))
        .await
        .map_err(text)
        .flatten()
        .map_err(Rejection::Unavailable)
}

fn kafka_path(tree: &Tree, path: &str) -> String {
    format!("{}{path}", kafka_chroot(tree).trim_end_matches('/'))
}

fn cluster_id(ensemble: &Ensemble) -> Result<String, Rejection> {
    let found = ensemble.read(|view| {
        let path = kafka_path(view.tree(), layout::CLUSTER_ID);
        layout::decode::<layout::ClusterId>("cluster ID", &path, view.tree().get(&path)?.data()?).ok()
    });
    found.map(|it| it.id).ok_or_else(|| Rejection::Unavailable("this cluster has no ID".to_owned()))
}

/// With different chroots, the znodes of the source's applications could collide with this cluster's metadata.
fn check_chroot(ensemble: &Ensemble, source: &str) -> Result<(), String> {
    let own = ensemble.read(|view| kafka_chroot(view.tree()));
    if own == source {
        return Ok(());
    }
    Err(format!(
        "the source has its Kafka metadata under {source}, and this cluster under {own}; to copy znodes, create this cluster with \
         the source's chroot in zookeeper.connect"
    ))
}

fn has_own_znodes(tree: &Tree) -> bool {
    let (scope, consumers) = (Scope::of(tree), kafka_path(tree, "/consumers/"));
    let mut parents: Vec<_> = tree.get("/").into_iter().collect();
    while let Some(parent) = parents.pop() {
        for child in parent.child_nodes() {
            let path = child.path();
            let is_standard = consumers.starts_with(&format!("{path}/"))
                || &*path == history::znodes::QUOTA
                || history::is_of_sql_worker(&path);
            if scope.includes(&path) && !is_standard {
                return true;
            }
            parents.extend(scope.kafka_subtrees().iter().all(|root| **root != *path).then_some(child));
        }
    }
    false
}

/// The operations that raise the version, the ACL version and the sequence counter of each copied znode. The source may have used
/// the next values of any of them.
fn counter_jumps(ensemble: &Ensemble, jump: i32, floor: i32) -> Result<Vec<Op>, String> {
    let (scope, mut ops) = (ensemble.read(|view| Scope::of(view.tree())), Vec::new());
    ensemble.copy_tree(|view| {
        if let View::Node(node) = view
            && scope.includes(node.path)
            && !matches!(node.owner, Owner::Session(_))
        {
            let stat = node.stat;
            // With a raised counter, a container that has never had a child would be deleted.
            let is_unused_container = matches!(node.owner, Owner::Container) && stat.cversion == 0;
            let cversion = if is_unused_container { 0 } else { raised(stat.cversion, jump, floor) };
            let version = raised(stat.aversion, jump, floor);
            ops.push(Op::SetAcl { path: node.path.into(), acl: node.acl.clone(), version });
            ops.push(changes::counters(node.path.into(), raised(stat.version, jump, floor), cversion));
        }
    })?;
    Ok(ops)
}

/// The lowest counter after the failover of a link with this epoch floor. It is above the jumps of earlier failovers that were not copied.
fn counter_floor(leader_epoch: i32) -> i32 {
    epoch_range(leader_epoch).saturating_mul(COUNTER_JUMP)
}

/// Raises a counter by `jump` and at least to `floor`, as far as there is room. As an expected version, -1 means any, so it is skipped.
fn raised(counter: i32, jump: i32, floor: i32) -> i32 {
    // A negative counter has overflowed, so it has passed the floor.
    let jump = if counter < 0 { jump } else { jump.max(floor.saturating_sub(counter)) };
    match counter + jump.min(i32::MAX.saturating_sub(counter) / 2) {
        -1 => 0,
        raised => raised,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use controller::link::EPOCH_GAP;

    #[test]
    fn counters_pass_those_of_earlier_failovers_that_were_not_copied() {
        let after = |counter, jump, range: i32| raised(counter, jump, counter_floor(range * EPOCH_GAP + 3));
        assert_eq!(after(7, COUNTER_JUMP, 1), 1_000_007);
        // Neither cluster completes a copy, so each raises a counter that has missed all earlier jumps.
        assert_eq!(
            [3, 5, 7].map(|range| after(7, 2 * COUNTER_JUMP, range)),
            [3_000_000, 5_000_000, 7_000_000]
        );
        assert_eq!(after(9_000_000, COUNTER_JUMP, 3), 10_000_000);
        assert_eq!(after(-5_000_000, COUNTER_JUMP, 3), -4_000_000);
    }
}
