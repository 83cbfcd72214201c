//! Decides whether this node may write to the bucket and delete from it, and keeps the bucket's mark current.
//!
//! Invariants: a process writes only after a mark that is newer than its broker registration, and
//! deletes only after a mark that is newer than the decision, which it has just verified. A process that no mark covers
//! yet advances the mark only if it runs where the owner ran, and only after the owner's heartbeat has stopped. An owner that
//! has moved deletes nothing until the move is confirmed.
//! Tested in `compat/tiered/test_history.py` and `compat/tiered/test_slips.py`.
use super::Tiering;
use super::heartbeat::{HeartbeatWatch, Verdict};
use super::location::Evidence;
use crate::partitions::millis;
use base::Mutex;
use controller::ClusterView;
use controller::tiering::znodes::Location;
use controller::tiering::{MarkWriter, Ownership, TAKE_OVER_ADVICE, TieringError};
use ensemble::{TreeStream, ZNODES_TOPIC};
use log::TopicPartition;
use remote::{Owner, Store};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::Notify;

/// The kind of problem while this cluster may not write.
const PROBLEM: &str = "bucket_not_owned";
/// The kind of problem while an owner that has moved deletes nothing.
const MOVED_PROBLEM: &str = "bucket_owner_moved";
/// After this time a move counts as confirmed.
const MOVE_CONFIRMATION_MS: i64 = 7 * 24 * 3_600_000;
/// The longest time without a new mark. Commits of group offsets change the backups, but not the tree.
const MARK_AGE_MS_MAX: u64 = 3_600_000;
/// The longest pause before the next check while this node waits for a mark, and while it may not write.
const RETRY_MS: i64 = 1_000;
const FENCED_RETRY_MS: i64 = 5_000;
/// How long a take-over waits for the next mark, and how often it checks.
const PERMIT_WAIT_MS: u64 = 30_000;
const PERMIT_RETRY_MS: i64 = 200;
/// For how many task intervals, and at least how long, a controller must be inactive before another broker advances the mark.
const SILENT_INTERVALS: u64 = 3;
const SILENCE_MS_MIN: u64 = 1_000;

/// What this process knows about the ownership of the bucket.
#[derive(Default)]
pub(super) struct OwnershipState {
    /// The last successful check, and until when it is relied on.
    checked: tokio::sync::Mutex<Option<(u64, Arc<Ownership>)>>,
    /// Held while this node advances the mark or takes the bucket over.
    pub(super) advancing: tokio::sync::Mutex<()>,
    /// Whether this process is known to be part of the owner, and not of a copy.
    pub(super) is_original: AtomicBool,
    /// Whether it runs at another location than the owner did, and the tree does not show that yet.
    pub(super) has_moved: AtomicBool,
    /// Why the cluster may not write, as of the last periodic check.
    pub(super) refusal: Mutex<Option<String>>,
    /// Starts the next periodic check.
    pub(super) recheck: Notify,
}

/// What the periodic check remembers.
#[derive(Default)]
struct Observations {
    advanced_ms: u64,
    heartbeat: HeartbeatWatch,
    /// The zxid of the root znode while a mark was due, and since when.
    due: Option<(i64, u64)>,
}

impl Tiering {
    /// Whether this node is configured never to write to the bucket.
    pub fn is_read_only(&self) -> bool {
        self.setting(|it| it.is_read_only)
    }

    /// Whether uploaded segments must stay on the disk, because the bucket may lose them or has lost them.
    pub(crate) fn distrusts_bucket(&self) -> bool {
        self.ownership.refusal.lock().is_some()
    }

    /// The bucket, for a write. Call this again before each.
    pub async fn owned_store(&self) -> Result<&Store, TieringError> {
        self.permit().await.map(|_| &self.store)
    }

    /// The ownership under which this node may write for the next few seconds.
    pub async fn permit(&self) -> Result<Arc<Ownership>, TieringError> {
        let mut checked = self.ownership.checked.lock().await;
        let now_ms = self.now_ms();
        if let Some((_, ownership)) = checked.as_ref().filter(|(until_ms, _)| now_ms < *until_ms) {
            return Ok(ownership.clone());
        }
        let ownership = Arc::new(self.verify().await?);
        let valid_ms = Owner::VALID_MS.min(self.setting(|it| it.task_interval_ms).unsigned_abs());
        *checked = Some((self.now_ms() + valid_ms, ownership.clone()));
        Ok(ownership)
    }

    /// Waits until this node may write. After a take-over, that needs the next mark.
    pub(super) async fn wait_for_permit(&self) -> Result<(), TieringError> {
        let deadline_ms = self.now_ms() + PERMIT_WAIT_MS;
        loop {
            match self.permit().await {
                Err(TieringError::Outdated | TieringError::NotOwner(_)) if self.now_ms() < deadline_ms => {}
                result => return result.map(drop),
            }
            tokio::time::sleep(millis(PERMIT_RETRY_MS)).await;
        }
    }

    /// Makes the next write check the ownership again.
    pub async fn forget_permit(&self) {
        *self.ownership.checked.lock().await = None;
    }

    /// Checks now that this node may write.
    pub(super) async fn verify(&self) -> Result<Ownership, TieringError> {
        self.require_writable()?;
        let (ownership, view) =
            (self.controller.verify_ownership(&self.store).await?, self.controller.view());
        if !covers_broker(&ownership, &view, self.controller.node_id()) {
            return Err(self
                .ownership
                .refusal
                .lock()
                .clone()
                .map_or(TieringError::Outdated, TieringError::NotOwner));
        }
        Ok(ownership)
    }

    pub(super) fn require_writable(&self) -> Result<(), TieringError> {
        match self.is_read_only() {
            true => Err(TieringError::NotOwner("this node has remote.log.storage.read.only=true".to_owned())),
            false => Ok(()),
        }
    }

    /// Deletes objects because of a state of the tree at or before `decided_zxid`, which is of `history`.
    pub async fn delete_objects(
        &self,
        keys: &[String],
        history: u16,
        decided_zxid: i64,
    ) -> Result<(), TieringError> {
        let advancing = self.ownership.advancing.lock().await;
        let mut ownership = self.verify().await?;
        if ownership.znode.moved_ms.is_some() {
            base::mark!("broker.moved_owner_holds_deletion");
            return Err(TieringError::Outdated);
        }
        // The first round may only complete a mark that was pending before the decision.
        while !ownership.covers(decided_zxid) {
            ownership = self.advance(ownership).await?;
        }
        drop(advancing);
        if ownership.znode.history() != history {
            return Err(TieringError::Outdated);
        }
        Ok(self.store.delete(keys).await?)
    }

    pub(super) fn last_zxid(&self) -> i64 {
        self.ensemble.read(|view| view.last_zxid().0)
    }

    /// The ID of the tree's timeline; 0 for the original one.
    pub(super) fn timeline(&self) -> i64 {
        self.ensemble.timeline().map_or(0, |timeline| timeline.zxid)
    }

    pub(super) fn location(&self) -> Location {
        let view = self.controller.view();
        let addresses = addresses_of(&view, self.controller.node_id());
        let directory = self.ensemble.config().dir.join(TopicPartition::new(ZNODES_TOPIC, 0).to_string());
        let directory_id = Some(log::id::format_id(self.ensemble.config().directory_id));
        Location { addresses, directory: self.world.disk.file_id(&directory), directory_id }
    }

    pub(super) async fn advance(&self, current: Ownership) -> Result<Ownership, TieringError> {
        let is_new_mark = current.znode.pending_mark.is_none();
        let view = self.controller.view();
        let writer = MarkWriter {
            location: self.location(),
            broker_addresses: view.brokers.keys().map(|id| (*id, addresses_of(&view, *id))).collect(),
            timeline: self.timeline(),
            heartbeat_interval_ms: self.setting(|it| it.task_interval_ms).unsigned_abs(),
            moved_ms: self.ownership.has_moved.load(Ordering::Acquire).then(|| self.world.clock.wall_ms()),
        };
        let advanced = self.controller.advance_mark(&self.store, current, writer).await?;
        self.ownership.has_moved.fetch_and(!is_new_mark, Ordering::AcqRel);
        Ok(advanced)
    }

    /// Reports a move on the controller's node, and confirms it after a long time.
    async fn check_move(&self, ownership: Ownership) -> Result<Ownership, TieringError> {
        let Some(moved_ms) = ownership.znode.moved_ms.filter(|_| self.controller.is_active()) else {
            self.world.problems.clear(MOVED_PROBLEM, "");
            return Ok(ownership);
        };
        let is_expired = self.world.clock.expiry_ms().saturating_sub(moved_ms) >= MOVE_CONFIRMATION_MS;
        if is_expired && ownership.znode.pending_mark.is_none() {
            tracing::info!(
                "no other owner of the bucket has appeared since this cluster moved; deleting objects again"
            );
            return self.controller.confirm_move(&ownership).await;
        }
        let message = "the bucket's owner now runs at other addresses or on other directories, so this cluster may be a copy. \
                       It uploads and backs up, but deletes no objects for seven days. If it replaces the previous owner, run \
                       `zoolog bucket take-over`. If it is a copy, set remote.log.storage.read.only=true, and run that command \
                       on the original";
        if self.world.problems.raise(MOVED_PROBLEM, "", message.to_owned()) {
            tracing::warn!("{message}");
        }
        Ok(ownership)
    }

    pub(super) async fn run_ownership(&self) {
        if !self.store.is_configured() {
            return;
        }
        if self.is_read_only() {
            tracing::warn!(
                "remote.log.storage.read.only is true: this node uploads, backs up and deletes nothing"
            );
            return;
        }
        let mut seen = Observations { advanced_ms: self.now_ms(), ..Observations::default() };
        let (mut views, members) =
            (self.controller.subscribe(), |view: &ClusterView| (view.registrations, view.controller));
        loop {
            let before = members(&self.controller.view());
            let mut pause_ms = self.setting(|it| it.task_interval_ms);
            match self.check_ownership(&mut seen).await {
                Ok(()) => self.set_refusal(None),
                Err(TieringError::Outdated) => pause_ms = pause_ms.min(RETRY_MS),
                Err(TieringError::NotOwner(reason)) => {
                    self.set_refusal(Some(reason));
                    self.world.problems.clear(MOVED_PROBLEM, "");
                    self.forget_permit().await;
                    pause_ms = pause_ms.min(FENCED_RETRY_MS);
                }
                Err(error) => {
                    self.warn("verify the owner of", &"the bucket", &error);
                    pause_ms = pause_ms.min(FENCED_RETRY_MS);
                }
            }
            let has_changed = async { views.wait_for(|view| members(view) != before).await.is_ok() };
            tokio::select! {
                biased;
                () = tokio::time::sleep(millis(pause_ms)) => {}
                () = self.ownership.recheck.notified() => {}
                true = has_changed => {}
            }
        }
    }

    pub(super) fn set_refusal(&self, reason: Option<String>) {
        let mut refusal = self.ownership.refusal.lock();
        match &reason {
            _ if *refusal == reason => {}
            Some(reason) => {
                tracing::error!("{reason}");
                self.world.problems.raise(PROBLEM, "", reason.clone());
            }
            None => {
                tracing::info!("this cluster owns the bucket; writing to it again");
                self.world.problems.clear(PROBLEM, "");
            }
        }
        *refusal = reason;
    }

    /// The controller advances the mark. Another broker does so if no mark covers the controller, or if a mark is
    /// overdue, as when the controller's node cannot reach the bucket.
    async fn check_ownership(&self, seen: &mut Observations) -> Result<(), TieringError> {
        let _advancing = self.ownership.advancing.lock().await;
        let ownership = self.controller.verify_ownership(&self.store).await?;
        let (view, own) = (self.controller.view(), self.controller.node_id());
        let ownership = self.check_move(ownership).await?;
        let (is_covered, controller) =
            (covers_broker(&ownership, &view, own), view.controller.ok_or(TieringError::Outdated)?);
        // A take-over records only its own node's location, and its mark covers no broker.
        let is_member =
            is_covered || view.brokers.get(&own).is_some_and(|it| ownership.was_taken_over_after(it.epoch));
        let is_original = self.ownership.is_original.fetch_or(is_member, Ordering::AcqRel) || is_member;
        let is_due = self.last_zxid() > ownership.zxid || !covers_epochs(&ownership, &view);
        let unchanged = seen.due.filter(|(zxid, _)| *zxid == ownership.zxid);
        seen.due = is_due.then(|| unchanged.unwrap_or((ownership.zxid, self.now_ms())));
        let is_overdue = seen.due.is_some_and(|(_, since_ms)| self.now_ms() - since_ms >= self.silence_ms());
        if controller != own
            && !is_overdue
            && (ownership.znode.mark.is_none() || covers_broker(&ownership, &view, controller))
        {
            return match is_covered {
                true => self.controller.record_location(&ownership, self.location()).await,
                false => Err(TieringError::Outdated),
            };
        }
        if !is_original {
            self.check_backups(&ownership, &view).await?;
            self.check_location(&ownership, seen).await?;
            self.ownership.is_original.store(true, Ordering::Release);
        }
        let is_old = self.now_ms() >= seen.advanced_ms + MARK_AGE_MS_MAX;
        if !is_old && !is_due {
            return Ok(self.store.put_heartbeat(self.world.random.u64()).await?);
        }
        let advanced = self.advance(ownership).await?;
        seen.advanced_ms = self.now_ms();
        self.forget_permit().await;
        let advanced = self.check_move(advanced).await?;
        covers_broker(&advanced, &view, own).then_some(()).ok_or(TieringError::Outdated)
    }

    /// A bucket can have backups but no mark. Before the first mark, only the newest backup of the tree shows that the tree is behind.
    async fn check_backups(&self, ownership: &Ownership, view: &ClusterView) -> Result<(), TieringError> {
        if ownership.znode.mark.is_some() || ownership.znode.pending_mark.is_some() {
            return Ok(());
        }
        let chains = self.store.backup_chains(&TopicPartition::new(ZNODES_TOPIC, 0)).await?;
        let Some(newest) = chains.last() else { return Ok(()) };
        let end_offset = TreeStream::new(&self.ensemble, Some(0)).end_offset();
        // This process writes no backup before the first mark.
        let is_of_own_past = newest.id.epoch < view.controller_epoch;
        if is_of_own_past && newest.objects.iter().all(|object| object.end_offset <= end_offset) {
            return Ok(());
        }
        Err(TieringError::NotOwner(format!(
            "this cluster is behind the bucket's newest backup, so it is a copy or was restored from an older state; \
             {TAKE_OVER_ADVICE}"
        )))
    }

    /// A copy that has the newest mark differs from its original only in where it runs, and a volume snapshot with the same
    /// addresses not even in that. Only the heartbeat shows that the original is running.
    async fn check_location(
        &self,
        ownership: &Ownership,
        seen: &mut Observations,
    ) -> Result<(), TieringError> {
        let known = &ownership.znode.locations;
        if known.is_empty() {
            return Ok(());
        }
        let evidence = Evidence::of(known, self.controller.node_id(), &self.location());
        if evidence == Evidence::Foreign {
            return Err(TieringError::NotOwner(format!(
                "this cluster has other addresses and other directories than the bucket's owner had, so it is a copy or \
                 was moved; {TAKE_OVER_ADVICE}"
            )));
        }
        let owner_silence_ms = silence_ms(ownership.znode.heartbeat_interval_ms.unwrap_or(0));
        let (timeout_ms, timeouts) =
            (self.silence_ms().max(owner_silence_ms), evidence.timeouts(known.len()));
        match seen.heartbeat.observe(self.store.heartbeat().await?, self.now_ms(), timeout_ms, timeouts) {
            Verdict::Unknown => Err(TieringError::Outdated),
            Verdict::Running => Err(TieringError::NotOwner(format!(
                "the bucket's owner is running elsewhere, so this cluster is a copy; {TAKE_OVER_ADVICE}"
            ))),
            Verdict::Stopped if evidence == Evidence::Unrecorded => Err(TieringError::NotOwner(format!(
                "no running broker is at a recorded location of the bucket's owner, so this cluster may be a copy. If a \
                 broker is down, start it. Meanwhile {TAKE_OVER_ADVICE}"
            ))),
            Verdict::Stopped => {
                let has_moved = matches!(evidence, Evidence::Moved | Evidence::NewDisk);
                self.ownership.has_moved.store(has_moved, Ordering::Release);
                Ok(())
            }
        }
    }

    fn silence_ms(&self) -> u64 {
        silence_ms(self.setting(|it| it.task_interval_ms).unsigned_abs())
    }
}

fn silence_ms(interval_ms: u64) -> u64 {
    interval_ms.saturating_mul(SILENT_INTERVALS).max(SILENCE_MS_MIN)
}

/// The advertised addresses of a registered broker, as in a [`Location`].
fn addresses_of(view: &ClusterView, id: i32) -> String {
    let endpoints = view.brokers.get(&id).into_iter().flat_map(|it| &it.endpoints);
    endpoints.map(|it| format!("{}:{}", it.host, it.port)).collect::<Vec<_>>().join(",")
}

fn covers_broker(ownership: &Ownership, view: &ClusterView, id: i32) -> bool {
    view.brokers.get(&id).is_some_and(|broker| ownership.covers(broker.epoch))
}

/// Whether no write waits for the next mark.
fn covers_epochs(ownership: &Ownership, view: &ClusterView) -> bool {
    let may_upload = view.topics.values().filter(|topic| topic.config.is_tiered());
    let with_segments =
        view.remote.logs.keys().filter_map(|id| view.topic_by_id(id.topic_id)?.partition(id.index));
    let states = may_upload.flat_map(|topic| topic.partitions.iter().map(|it| it.state_zxid));
    let registrations = view.brokers.values().map(|broker| broker.epoch);
    ownership.znode.pending_mark.is_none()
        && states
            .chain(with_segments.map(|it| it.state_zxid))
            .chain(registrations)
            .all(|it| ownership.covers(it))
}
