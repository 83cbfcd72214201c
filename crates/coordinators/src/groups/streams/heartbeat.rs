//! StreamsGroupHeartbeat: joining, leaving, task assignment and status.
use super::group::StreamsGroup;
use super::plan::{Plan, status};
use super::record::{Epoch, Profile, StreamsRecord, Topology, listed, tasks};
use super::sticky::{Worker, assign};
use super::topology::{check, sorted};
use super::{Role, TaskKey};
use crate::groups::modern::{
    Assignments, Change, Client, Draft, JOINING, LEAVING, Progress, Refusal, Target, Unit, Wait, detached,
    require, require_name, shortened_interval_ms,
};
use crate::machine::Context;
use kafka_wire::ErrorCode;
use kafka_wire::Str;
use kafka_wire::messages::streams_group_heartbeat::{KeyValue, Status, TopicInfo};
use kafka_wire::messages::{
    StreamsGroupHeartbeatRequest as Request, StreamsGroupHeartbeatResponse as Response,
};
use std::sync::Arc;

const STALE_TOPOLOGY: i8 = 0;
const SHUTDOWN_APPLICATION: i8 = 4;
const ASSIGNMENT_DELAYED: i8 = 5;

/// The result of a heartbeat.
#[derive(Debug, Default)]
pub struct StreamsReply {
    /// The response. If topics are missing, its last status reports them.
    pub response: Response,
    /// The internal topics that the application waits for. They must be created with the member's permissions.
    pub missing: Vec<TopicInfo>,
}

/// Performs the validation that does not depend on the group's state, and rejects features that Kafka 4.3 does not support
/// either.
pub(crate) fn validate(request: &Request) -> Result<(), Refusal> {
    require(request.instance_id.is_none(), "Static membership is not yet supported.")?;
    require(request.task_offsets.is_none(), "TaskOffsets are not supported yet.")?;
    require(request.task_end_offsets.is_none(), "TaskEndOffsets are not supported yet.")?;
    require(request.warmup_tasks.as_ref().is_none_or(Vec::is_empty), "WarmupTasks are not supported yet.")?;
    require_name("MemberId", Some(&request.member_id))?;
    require_name("GroupId", Some(&request.group_id))?;
    require_name("RackId", request.rack_id.as_deref())?;
    require(request.member_epoch >= LEAVING, "MemberEpoch is invalid.")?;
    let owned = [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks];
    let all_or_none = owned.iter().all(|tasks| tasks.is_some() == request.active_tasks.is_some());
    require(all_or_none, "If one task-type is non-null, all must be non-null.")?;
    let is_joining = request.member_epoch == JOINING;
    require(
        is_joining == request.topology.is_some(),
        "Topology must be provided when (re-)joining, and only then.",
    )?;
    let Some(topology) = &request.topology else { return Ok(()) };
    require(request.rebalance_timeout_ms != -1, "RebalanceTimeoutMs must be provided in first request.")?;
    let owns_nothing = owned.iter().all(|tasks| tasks.as_ref().is_some_and(Vec::is_empty));
    require(owns_nothing, "The lists of tasks must be empty when (re-)joining.")?;
    check(topology.epoch, &topology.subtopologies)
}

impl Draft<'_, StreamsGroup> {
    /// Processes a validated heartbeat.
    pub(crate) fn heartbeat(
        &mut self,
        request: &Request,
        client: Client<'_>,
        context: &Context<'_>,
    ) -> Result<StreamsReply, Refusal> {
        let id = self.sender(request, context)?;
        if request.member_epoch == LEAVING {
            return Ok(self.leave(id, request.shutdown_application));
        }
        let owned = request.active_tasks.as_deref().zip(request.standby_tasks.as_deref());
        let owned = owned.map(|(active, standby)| tasks(active, standby));
        let before = self.assignments.holding(&id);
        before.check_epoch(request.member_epoch, owned.as_ref())?;
        self.take_topology(request)?;
        let has_changed = self.describe_member(&id, request, client)?;
        if request.shutdown_application {
            self.shutdown_by.get_or_insert_with(|| id.clone());
        }

        let plan = self.update_epoch(&request.group_id, has_changed, context);
        let delay = self.update_target(&request.group_id, &plan, context);
        self.reconcile(&id, owned.as_ref());
        let settings = context.view.group_config(&request.group_id);
        self.timers.set(&id, Wait::Heartbeat, Some(context.now.plus(settings.streams_session_timeout_ms)));
        self.watch_revocation(&id, context);

        let holding = self.assignments.holding(&id);
        let is_news = request.member_epoch != before.epoch
            || request.member_epoch == JOINING
            || !holding.assigned.keys().eq(before.assigned.keys())
            || owned.is_some_and(|owned| !holding.assigned.keys().eq(&owned));
        // Members count their timeout for missing topics in heartbeats, so the interval must not be shortened then.
        let is_stable =
            plan.obstacle.is_some() || self.assignments.is_settled(self.epoch(), self.members.len());
        let interval_ms = settings.streams_heartbeat_interval_ms;
        let mut response = Response {
            member_epoch: holding.epoch,
            heartbeat_interval_ms: if is_stable {
                interval_ms
            } else {
                shortened_interval_ms(interval_ms, self.members.len())
            },
            status: Some(self.statuses(&id).chain(delay).chain(plan.obstacle.clone()).collect()),
            active_tasks: is_news.then(|| listed(Role::Active, holding.assigned.keys())),
            standby_tasks: is_news.then(|| listed(Role::Standby, holding.assigned.keys())),
            warmup_tasks: is_news.then(Vec::new),
            member_id: id,
            ..Default::default()
        };
        let directory = self.directory(&plan);
        response.endpoint_information_epoch = directory.epoch;
        if directory.epoch != request.endpoint_information_epoch {
            response.partitions_by_user_endpoint = Some(directory.entries.clone());
        }
        Ok(StreamsReply { response, missing: plan.missing.clone() })
    }

    /// The id of the request's sender, which must be a member or be allowed to join.
    fn sender(&self, request: &Request, context: &Context<'_>) -> Result<Str, Refusal> {
        let size_max = context.view.broker_config.groups.streams_max_size.unsigned_abs() as usize;
        match self.members.get_key_value(&request.member_id) {
            Some((id, _)) => Ok(id.clone()),
            None if request.member_epoch != JOINING => {
                Err(Refusal::unknown_member(&request.group_id, &request.member_id))
            }
            None if self.members.len() >= size_max => {
                Err(Refusal::full("group.streams.max.size", self.members.len()))
            }
            None => Ok(request.member_id.detached()),
        }
    }

    fn leave(&mut self, id: Str, shuts_down: bool) -> StreamsReply {
        self.remove(&id);
        self.raise_epoch();
        if shuts_down {
            self.shutdown_by.get_or_insert_with(|| id.clone());
        }
        let response =
            Response { member_id: id, member_epoch: LEAVING, status: Some(Vec::new()), ..Default::default() };
        StreamsReply { response, missing: Vec::new() }
    }

    /// The first member's topology becomes the group's. Later members must have the same one, or an older topology epoch.
    fn take_topology(&mut self, request: &Request) -> Result<(), Refusal> {
        let Some(received) = &request.topology else { return Ok(()) };
        let received =
            sorted(Topology { epoch: received.epoch, subtopologies: received.subtopologies.clone() });
        match &self.topology {
            None => self.write(StreamsRecord::Topology(Some(Arc::new(detached(&received)?)))),
            Some(known) if known.epoch > received.epoch || **known == received => {}
            Some(_) => {
                let message = "Topology updates are not supported yet. Use another application.id, or delete the group.";
                return Err(Refusal::new(ErrorCode::INVALID_REQUEST, message));
            }
        }
        Ok(())
    }

    /// Writes a member's profile. Omitted fields keep their values. Returns true if anything changed.
    fn describe_member(&mut self, id: &Str, request: &Request, client: Client<'_>) -> Result<bool, Refusal> {
        let before = self.members.get(id).cloned();
        let known = before.as_deref().cloned().unwrap_or_default();
        let profile = Profile {
            instance_id: None,
            rack_id: request.rack_id.clone().or(known.rack_id),
            client_id: client.id.into(),
            client_host: client.host.into(),
            rebalance_timeout_ms: match request.rebalance_timeout_ms {
                -1 => known.rebalance_timeout_ms,
                given => given,
            },
            topology_epoch: request.topology.as_ref().map_or(known.topology_epoch, |topology| topology.epoch),
            process_id: request.process_id.clone().unwrap_or(known.process_id),
            user_endpoint: request.user_endpoint.clone().or(known.user_endpoint),
            client_tags: request.client_tags.clone().unwrap_or(known.client_tags),
        };
        let is_new = before.as_deref() != Some(&profile);
        if is_new {
            self.write(StreamsRecord::Member(id.clone(), Some(Arc::new(detached(&profile)?))));
        }
        Ok(is_new)
    }

    /// Begins the next epoch if members, topics or settings have changed; returns the plan of the epoch.
    fn update_epoch(&mut self, group_id: &str, has_changed: bool, context: &Context<'_>) -> Arc<Plan> {
        let (metadata_hash, plan) = self.plan(context.view);
        let validated = self.topology.as_ref().filter(|_| plan.obstacle.is_none());
        let standbys = context.view.group_config(group_id).streams_num_standby_replicas;
        let standbys =
            KeyValue { key: Str::from_static("num.standby.replicas"), value: standbys.to_string().into() };
        let epoch = Epoch {
            epoch: self.epoch(),
            metadata_hash,
            validated_topology_epoch: validated.map_or(-1, |topology| topology.epoch),
            last_assignment_configs: Some(vec![standbys]),
        };
        if has_changed || self.epoch.as_ref() != Some(&epoch) {
            self.write(StreamsRecord::Epoch(Some(Epoch { epoch: epoch.epoch.saturating_add(1), ..epoch })));
        }
        plan
    }

    /// Computes the target of the epoch, or returns why it is delayed.
    fn update_target(&mut self, group_id: &str, plan: &Plan, context: &Context<'_>) -> Option<Status> {
        let settings = context.view.group_config(group_id);
        if self.epoch() <= self.assignments.epoch() {
            return None;
        }
        if self.is_gathering(group_id, context) {
            return Some(status(
                ASSIGNMENT_DELAYED,
                "Assignment delayed due to the configured initial rebalance delay.",
            ));
        }
        if !self.assignments.has_interval_elapsed(context.now, settings.streams_assignment_interval_ms) {
            return Some(status(
                ASSIGNMENT_DELAYED,
                "Assignment delayed due to the configured assignment interval.",
            ));
        }
        let worker = |(id, profile): (&Str, &Arc<Profile>)| Worker {
            process: profile.process_id.clone(),
            before: self.assignments.target(id),
        };
        let workers: Vec<Worker> = self.members.iter().map(worker).collect();
        let targets =
            assign(&plan.tasks, &workers, settings.streams_num_standby_replicas.unsigned_abs() as usize);
        self.write_all(self.assignments.retarget(
            self.epoch(),
            context.now,
            self.members.keys().cloned().zip(targets),
        ));
        None
    }

    /// Brings a member one step nearer to its target.
    fn reconcile(&mut self, id: &Str, owned: Option<&Target<TaskKey>>) {
        let (holding, epoch) = (self.assignments.holding(id), self.assignments.epoch());
        if holding.is_settled_in(epoch) {
            return;
        }
        let next = holding.next(
            (epoch, &self.assignments.target(id)),
            owned,
            |_| true,
            |task| self.is_free(task, id),
        );
        if next != *holding {
            self.write(Change::Holding(id.clone(), Some(Arc::new(next))));
            self.timers.set(id, Wait::Rebalance, None);
        }
    }

    /// Whether a task can be assigned. It is active on only one member, and a process has only one state directory for it.
    fn is_free(&self, ((role, subtopology), index): &Unit<TaskKey>, id: &Str) -> bool {
        let process = |member: &Str| self.members.get(member).map(|profile| &profile.process_id);
        [Role::Active, Role::Standby].into_iter().all(|held_as| {
            let unit = ((held_as, subtopology.clone()), *index);
            let both_run = (*role, held_as) == (Role::Active, Role::Active);
            self.assignments
                .other_holders(&unit, id)
                .all(|holder| !both_run && process(holder) != process(id))
        })
    }

    /// Keeps a member's rebalance timer running while it has tasks to revoke.
    fn watch_revocation(&mut self, id: &Str, context: &Context<'_>) {
        let is_revoking = self.assignments.holding(id).progress == Progress::Unrevoked;
        match self.members.get(id).filter(|_| is_revoking).map(|profile| profile.rebalance_timeout_ms) {
            Some(timeout_ms) => self.timers.ensure(id, Wait::Rebalance, context.now.plus(timeout_ms)),
            None => self.timers.set(id, Wait::Rebalance, None),
        }
    }

    /// The statuses that inform a member about the other members.
    fn statuses(&self, id: &Str) -> impl Iterator<Item = Status> + use<> {
        let epochs = self
            .members
            .get(id)
            .zip(self.topology.as_ref())
            .map(|(own, all)| (own.topology_epoch, all.epoch));
        let stale = epochs.filter(|(own, all)| own < all).map(|(own, all)| {
            status(
                STALE_TOPOLOGY,
                format!("The member's topology epoch {own} is behind the group's topology epoch {all}."),
            )
        });
        let shutdown = self.shutdown_by.as_ref().map(|member| {
            status(
                SHUTDOWN_APPLICATION,
                format!(
                    "Member {member} encountered a fatal error and requested a shutdown of the application."
                ),
            )
        });
        stale.into_iter().chain(shutdown)
    }

    /// Removes a member. The caller bumps the epoch.
    fn remove(&mut self, id: &Str) {
        self.write_all(Assignments::removal(id));
        self.write(StreamsRecord::Member(id.clone(), None));
    }

    fn raise_epoch(&mut self) {
        let epoch = Epoch { epoch: self.epoch().saturating_add(1), ..self.epoch.clone().unwrap_or_default() };
        self.write(StreamsRecord::Epoch(Some(epoch)));
    }

    /// Frees the tasks of members whose record is lost. No timer would.
    pub(crate) fn remove_lost_members(&mut self) {
        let lost = self.assignments.holders_without_member(&self.members);
        lost.iter().for_each(|id| self.remove(id));
        if !lost.is_empty() {
            self.raise_epoch();
        }
    }

    /// Starts the timers of members that have none, and removes the members whose timers have expired.
    pub(crate) fn tick(&mut self, group_id: &str, context: &Context<'_>) {
        self.is_gathering(group_id, context);
        let session_end = context.now.plus(context.view.group_config(group_id).streams_session_timeout_ms);
        for id in self.timers.take_changed() {
            if self.members.contains_key(&id) {
                self.timers.ensure(&id, Wait::Heartbeat, session_end);
                self.watch_revocation(&id, context);
            } else {
                self.timers.forget(&id);
            }
        }
        let before = self.members.len();
        while let Some((id, wait)) = self.timers.take_expired(context.now.monotonic) {
            tracing::info!(group = group_id, member = %id, "removed a group member: {}", wait.missed());
            self.remove(&id);
        }
        if self.members.len() < before {
            self.raise_epoch();
        }
    }
}
