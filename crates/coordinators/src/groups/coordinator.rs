//! The group coordinator: routes requests to the state machine of their group.
//!
//! Invariants: a response is sent only after the request's records are committed. Retained strings and bytes
//! are copied, so a group never keeps a network buffer alive. Tested in `crates/coordinators/src/tests/groups.rs`.
use super::api::{
    CommitRequest, DescribedGroup, FetchedOffset, HeartbeatRequest, JoinReply, JoinRequest, LeaveReply,
    LeavingMember, ListedGroup, OffsetFetchRequest, SyncReply, SyncRequest,
};
use super::classic::State;
use super::entry::Entry;
use super::members::Reply;
use super::modern::SourceIds;
use crate::effects::Effects;
use crate::internal_topics::InternalTopics;
use crate::machine::Context;
use crate::shard::{Shard, Sweep, TaskRunner};
use crate::shards::Shards;
use crate::share::Persister;
use base::{Counter, World};
use broker::Partition;
use broker::Partitions;
use bytes::Bytes;
use kafka_wire::ErrorCode;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

pub use controller::view::OFFSETS_TOPIC;

/// The group coordinator of this node.
pub struct Groups {
    pub(super) world: World,
    pub(super) partitions: Arc<Partitions>,
    pub(super) shards: Shards<Entry>,
    pub(super) share_store: Arc<Persister>,
    /// Committed offsets that were found beyond the end of their partition.
    pub(super) beyond_log_end: Arc<Counter>,
}

impl Groups {
    pub(crate) fn new(
        world: World,
        partitions: Arc<Partitions>,
        topics: Arc<dyn InternalTopics>,
        share_store: Arc<Persister>,
    ) -> Arc<Groups> {
        let store = share_store.clone();
        let task_runner: TaskRunner<Entry> = Arc::new(move |shard, id, state_tasks| {
            Box::pin(super::share::run_state_tasks(shard, store.clone(), id, state_tasks))
        });
        let shards = Shards::new(world.clone(), partitions.clone(), topics, task_runner);
        Arc::new(Groups { world, partitions, shards, share_store, beyond_log_end: Arc::default() })
    }

    /// A coordinator of other groups, whose records are in `topic`.
    pub(crate) fn beside(&self, topic: &'static str) -> Arc<Groups> {
        Arc::new(Groups {
            world: self.world.clone(),
            partitions: self.partitions.clone(),
            shards: self.shards.beside(topic),
            share_store: self.share_store.clone(),
            beyond_log_end: Arc::default(),
        })
    }

    /// This node leads a partition of `__consumer_offsets`: its groups are loaded in the background.
    pub(crate) fn lead(&self, partition: Arc<Partition>) {
        base::spawn(self.install(partition).run());
    }

    /// Replaces the partition's shard with a new one that is not yet loaded.
    pub(crate) fn install(&self, partition: Arc<Partition>) -> Arc<Shard<Entry>> {
        let shard = self.shards.install(partition);
        // Topics may have been deleted while the partition had no leader. Their offsets must not apply to a later topic of the
        // same name.
        let forget: Sweep<Entry> = Arc::new(|entry, context, effects| {
            let view = context.view;
            entry.forget_topics(
                |topic| view.topic(topic).is_none() && !view.unreadable.contains(topic),
                effects,
            );
        });
        shard.sweep(&forget);
        shard.sweep(&(Arc::new(Entry::check_topic_identities) as Sweep<Entry>));
        shard.sweep(&(Arc::new(self.storing_cuts()) as Sweep<Entry>));
        let may_have_other_epochs =
            shard.partition().view().link.as_ref().is_some_and(|link| link.may_mirror_written_back_records());
        if may_have_other_epochs && self.shards.topic() == OFFSETS_TOPIC {
            shard.sweep(&(Arc::new(Entry::forget_source_epochs) as Sweep<Entry>));
        }
        if let Some(ids) = SourceIds::of(&shard.partition().view()) {
            let translate: Sweep<Entry> = Arc::new(move |entry, context, effects| {
                effects.records.extend(entry.kind.translate_topic_ids(&entry.id, &ids, context.view));
            });
            shard.sweep(&translate);
        }
        shard
    }

    /// This node does not lead the partition any more.
    pub(crate) fn resign(&self, index: i32) {
        self.shards.resign(index);
    }

    /// Stops the coordinator. All waiting requests are redirected to another one.
    pub(crate) fn close(&self) {
        self.shards.close();
    }

    /// The partition of `__consumer_offsets` that a group belongs to.
    pub fn partition_of(&self, group_id: &str) -> i32 {
        self.shards.partition_of(group_id)
    }

    /// The broker that coordinates a group (FindCoordinator); the first call creates `__consumer_offsets`.
    ///
    /// # Errors
    /// `COORDINATOR_NOT_AVAILABLE` while there is none.
    pub async fn find(&self, group_id: &str) -> Result<i32, ErrorCode> {
        self.shards.find(group_id).await
    }

    /// JoinGroup. Returns when the join phase completes, or at once if no rebalance is needed.
    pub async fn join(&self, request: JoinRequest) -> JoinReply {
        let requested_member_id = request.member_id.clone();
        self.try_join(request).await.unwrap_or_else(|error| JoinReply::refused(requested_member_id, error))
    }

    async fn try_join(&self, mut request: JoinRequest) -> Result<JoinReply, ErrorCode> {
        let group_id = named(&request.group_id)?.clone();
        for protocol in &mut request.protocols {
            protocol.metadata = Bytes::copy_from_slice(&protocol.metadata);
        }
        let checked = self.shards.step(&group_id, |entry, context, effects| {
            let groups = &context.view.broker_config.groups;
            let allowed = groups.min_session_timeout_ms..=groups.max_session_timeout_ms;
            if !allowed.contains(&request.session_timeout_ms) {
                return Err(ErrorCode::INVALID_SESSION_TIMEOUT);
            }
            entry.delete_for_classic_join(effects);
            Ok(())
        });
        checked?.at_once()?;
        let fresh_id = self.fresh_member_id(&request);
        self.reply(&group_id, |entry, context, effects| entry.join(request, fresh_id, context, effects)).await
    }

    /// Passes a JoinGroup or SyncGroup to a group and waits for the reply.
    async fn reply<T>(
        &self,
        group_id: &Arc<str>,
        decide: impl FnOnce(&mut Entry, &Context<'_>, &mut Effects<Entry>) -> Result<Reply<T>, ErrorCode>,
    ) -> Result<T, ErrorCode> {
        let mut is_decided = false;
        let response = self.shards.step(group_id, |entry, context, effects| {
            decide(entry, context, effects).inspect(|reply| is_decided = matches!(reply, Reply::Decided(_)))
        })?;
        match if is_decided { response.committed().await?? } else { response.at_once()? } {
            Reply::Decided(reply) => Ok(reply),
            Reply::Parked(reply) => reply.await.map_err(|_| ErrorCode::NOT_COORDINATOR),
        }
    }

    /// The id of a new member: its instance or client id and a random part, as Kafka makes it.
    fn fresh_member_id(&self, request: &JoinRequest) -> Arc<str> {
        let unique = uuid::Builder::from_random_bytes(self.world.random.bytes16()).into_uuid();
        let name = request.instance_id.as_ref().unwrap_or(&request.client_id);
        Arc::from(format!("{name}-{unique}"))
    }

    /// SyncGroup. Returns when the leader's assignment is committed. While the groups are loading, the member is made to rejoin:
    /// its rebalance is lost, and Java consumers treat COORDINATOR_LOAD_IN_PROGRESS as fatal here.
    pub async fn sync(&self, request: SyncRequest) -> SyncReply {
        match self.try_sync(request).await {
            Ok(reply) => reply,
            Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS) => {
                SyncReply::refused(ErrorCode::REBALANCE_IN_PROGRESS)
            }
            Err(error) => SyncReply::refused(error),
        }
    }

    async fn try_sync(&self, mut request: SyncRequest) -> Result<SyncReply, ErrorCode> {
        let group_id = named(&request.group_id)?.clone();
        for (_, assignment) in &mut request.assignments {
            *assignment = Bytes::copy_from_slice(assignment);
        }
        self.reply(&group_id, |entry, context, effects| entry.sync(request, context, effects)).await
    }

    /// Heartbeat. While the groups are being loaded every member is taken to be alive.
    pub fn heartbeat(&self, request: &HeartbeatRequest) -> ErrorCode {
        let result = named(&request.group_id).and_then(|group_id| {
            self.shards.step(group_id, |entry, context, _| entry.heartbeat(request, context))
        });
        match result {
            Ok(response) => response.at_once(),
            Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS) => ErrorCode::NONE,
            Err(error) => error,
        }
    }

    /// LeaveGroup of one or more members.
    pub async fn leave(&self, group_id: Arc<str>, leaving_members: Vec<LeavingMember>) -> LeaveReply {
        let left = async {
            self.shards
                .execute(named(&group_id)?, |entry, context, effects| {
                    entry.leave(leaving_members, context, effects)
                })
                .await
        };
        match left.await {
            Ok(members) => LeaveReply { error: ErrorCode::NONE, members },
            Err(error) => LeaveReply { error, members: Vec::new() },
        }
    }

    /// OffsetCommit: a result for each offset, in order.
    pub async fn commit(&self, request: CommitRequest) -> Vec<ErrorCode> {
        let (group_id, count) = (request.group_id.clone(), request.offsets.len());
        let committed =
            self.shards.execute(&group_id, |entry, context, effects| entry.commit(request, context, effects));
        committed.await.unwrap_or_else(|error| vec![error; count])
    }

    /// OffsetFetch for one group. Requested offsets are returned in request order.
    ///
    /// # Errors
    /// `NOT_COORDINATOR` and `COORDINATOR_LOAD_IN_PROGRESS` for the whole group.
    pub async fn fetch_offsets(&self, request: OffsetFetchRequest) -> Result<Vec<FetchedOffset>, ErrorCode> {
        self.fetch_offsets_as(None, request).await
    }

    /// OffsetFetch with an optional member id and epoch (v9 on).
    ///
    /// # Errors
    /// Also `UNKNOWN_MEMBER_ID` and `STALE_MEMBER_EPOCH` if those are not the group's.
    pub async fn fetch_offsets_as(
        &self,
        member: Option<(&str, i32)>,
        request: OffsetFetchRequest,
    ) -> Result<Vec<FetchedOffset>, ErrorCode> {
        // After a restart, a consumer can be faster than the leaders on this broker that record their cuts.
        self.partitions.await_cuts().await;
        let group_id = request.group_id.clone();
        let fetched = self.shards.execute(&group_id, |entry, context, _| {
            member.map_or(Ok(()), |(id, epoch)| entry.kind.admit_fetch(id, epoch))?;
            Ok(entry.fetch_offsets(request, context.view))
        });
        match fetched.await {
            // Java consumers before 3.9 treat COORDINATOR_NOT_AVAILABLE as fatal in OffsetFetch.
            Err(ErrorCode::COORDINATOR_NOT_AVAILABLE) => Err(ErrorCode::NOT_COORDINATOR),
            fetched => fetched,
        }
    }

    /// OffsetDelete: a result for each partition, in order.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND` for an unknown group, `NON_EMPTY_GROUP` for one that is in use by something else
    /// than consumers, and the coordinator's own.
    pub async fn delete_offsets(
        &self,
        group_id: Arc<str>,
        partitions: Vec<(Arc<str>, i32)>,
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        self.shards
            .execute(named(&group_id)?, |entry, context, effects| {
                entry.delete_offsets(&partitions, context.view, effects)
            })
            .await
    }

    pub fn describe(&self, group_ids: &[Arc<str>]) -> Vec<DescribedGroup> {
        group_ids.iter().map(|id| self.describe_one(id)).collect()
    }

    pub fn describe_one(&self, group_id: &Arc<str>) -> DescribedGroup {
        let described = self.shards.step(group_id, |entry, _, _| {
            entry.check_exists(ErrorCode::GROUP_ID_NOT_FOUND)?;
            entry.kind.describe()
        });
        described.and_then(|response| response.at_once()).unwrap_or_else(|error| DescribedGroup {
            group_id: group_id.clone(),
            error,
            state: if error == ErrorCode::GROUP_ID_NOT_FOUND { State::Dead.name() } else { "" },
            protocol_type: Arc::from(""),
            protocol: Arc::from(""),
            members: Vec::new(),
        })
    }

    /// ListGroups: the groups that this node coordinates, of the given states and types (all if none are given). Names
    /// are compared without regard to case.
    ///
    /// # Errors
    /// `COORDINATOR_LOAD_IN_PROGRESS` while any group is still being loaded.
    pub fn list(&self, states: &[String], types: &[String]) -> Result<Vec<ListedGroup>, ErrorCode> {
        let passes = |filter: &[String], own: &str| {
            filter.is_empty() || filter.iter().any(|name| name.eq_ignore_ascii_case(own))
        };
        let mut listed = Vec::new();
        self.shards.visit(|entry| listed.push(entry.kind.list(&entry.id)))?;
        listed.retain(|group| passes(states, group.state) && passes(types, group.group_type));
        listed.sort_by(|left, right| left.group_id.cmp(&right.group_id));
        Ok(listed)
    }

    /// Every group of this node with its offsets, for monitoring. It waits for no commit, so an offset may not be replicated yet.
    ///
    /// # Errors
    /// Those of [`Groups::list`].
    pub fn list_with_offsets(&self) -> Result<Vec<(ListedGroup, Vec<FetchedOffset>)>, ErrorCode> {
        let (view, mut listed) = (self.partitions.view(), Vec::new());
        self.shards.visit(|entry| {
            let all =
                OffsetFetchRequest { group_id: entry.id.clone(), partitions: None, require_stable: false };
            listed.push((entry.kind.list(&entry.id), entry.fetch_offsets(all, &view)));
        })?;
        listed.sort_by(|(left, _), (right, _)| left.group_id.cmp(&right.group_id));
        Ok(listed)
    }

    /// DeleteGroups: a result for each group, in order.
    pub async fn delete(&self, group_ids: &[Arc<str>]) -> Vec<ErrorCode> {
        let delete = |group_id| self.shards.step(group_id, |entry, _, effects| entry.delete(effects));
        let mut started = Vec::with_capacity(group_ids.len());
        for group_id in group_ids {
            started.push(self.delete_share_states(group_id).await.and_then(|()| delete(group_id)));
        }
        let mut errors = Vec::with_capacity(started.len());
        for response in started {
            let deleted = async { response?.committed().await? };
            errors.push(deleted.await.err().unwrap_or(ErrorCode::NONE));
        }
        errors
    }

    /// Removes the offsets of topics that were deleted. Their successors may have offsets already, which stay.
    pub(crate) fn topics_gone(&self, topics: &[Arc<str>]) {
        let gone: HashSet<Arc<str>> = topics.iter().cloned().collect();
        self.shards
            .sweep(move |entry, context, effects| entry.forget_deleted_topics(&gone, context.view, effects));
    }

    /// Looks for expired offsets at `offsets.retention.check.interval.ms`, until the future is dropped.
    pub(crate) async fn expire_offsets(self: Arc<Groups>) {
        loop {
            let interval = self.partitions.view().broker_config.offsets.retention_check_interval_ms;
            tokio::time::sleep(Duration::from_millis(interval.max(1).unsigned_abs())).await;
            let groups = self.clone();
            if let Err(error) = self.world.workers.blocking(move || groups.expire_now()).await {
                tracing::error!(%error, "offset expiration failed");
            }
        }
    }

    pub(crate) fn expire_now(&self) {
        // The check at the load skips the partitions of open transactions, and its records may have been rejected.
        self.shards.sweep(Entry::check_topic_identities);
        self.shards.sweep(self.storing_cuts());
        self.shards.sweep_expired(|entry, context, effects| entry.expire(context, effects));
    }
}

/// Rejects the empty group id, which is valid only for offsets.
fn named(group_id: &Arc<str>) -> Result<&Arc<str>, ErrorCode> {
    if group_id.is_empty() { Err(ErrorCode::INVALID_GROUP_ID) } else { Ok(group_id) }
}
