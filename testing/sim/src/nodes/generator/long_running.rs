//! Applications that continue beside the later steps: an idempotent producer, transactional producers of both versions, a KIP-848
//! member, and a client that takes locks at both clusters.
//!
//! Invariants: they repeat each request until it has a response, and any error that an application would see is a violation, as is a
//! rebalance. They stop before a step after which the manual allows that, and pause between two rounds while the judge reads.
use super::client::{Client, Failure, Target};
use super::execute::{Outcome, SKIPPED, done, skipped};
use super::link_status::waits_for_operator;
use super::model::{Check, Incarnation, Position};
use super::producers::Producer;
use super::simulation::{Ended, Simulation};
use super::steps::{Action, Group, Placement, TopicName};
use super::znodes::ZnodeWrite;
use crate::nodes::random::SeededRandom;
use controller::link::LinkState;
use futures_util::future::LocalBoxFuture;
use kafka_wire::Response;
use kafka_wire::messages::ConsumerGroupHeartbeatRequest;
use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

const ZNODE_INTERVAL_MS: u64 = 100;
/// How long the applications get before the faults are ended, and before they count as stuck.
const FAULTS_MS: u64 = 4_000;
const TIMEOUT_MS: u64 = 60_000;
/// A member whose heartbeats have failed for this long may have lost its session.
const SESSION_MS: u64 = 50_000;
/// The session timeout of a member in a setup with `long-sessions`.
const LONG_SESSION_MS: u64 = 60_000;
/// The transactional ID for each transaction version.
const TRANSACTIONAL_IDS: [&str; 2] = ["long-v1", "long-v2"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Idempotent,
    TransactionsV1,
    TransactionsV2,
    Member,
}

const ROLES: [Role; 4] = [Role::Idempotent, Role::TransactionsV1, Role::TransactionsV2, Role::Member];

/// What the applications and the simulation share.
pub(super) struct Control {
    rng: RefCell<SeededRandom>,
    /// The nodes of each cluster that they use.
    clusters: RefCell<Vec<Range<usize>>>,
    is_paused: Cell<bool>,
    is_stopping: Cell<bool>,
    /// Whether members must join again and transactional producers restart, as in a demotion.
    may_restart: Cell<bool>,
    /// How many rounds each has completed.
    rounds: [Cell<u64>; ROLES.len()],
    /// How many wait for the end of the pause.
    idle: Cell<usize>,
}

pub(super) struct Applications {
    control: Rc<Control>,
    topic: TopicName,
    placement: Placement,
    tasks: Vec<LocalBoxFuture<'static, ()>>,
    znode_write: Option<LocalBoxFuture<'static, bool>>,
    next_znode_ms: u64,
}

impl Control {
    pub(super) fn pick_cluster(&self) -> Range<usize> {
        self.rng.borrow_mut().pick(&self.clusters.borrow()).clone()
    }

    fn below(&self, end: u64) -> u64 {
        self.rng.borrow_mut().below(end)
    }

    async fn sleep(&self, most_ms: u64) {
        tokio::time::sleep(Duration::from_millis(most_ms / 4 + self.below(most_ms * 3 / 4))).await;
    }

    /// Counts a round, and returns whether another one follows.
    async fn continues(&self, role: Role) -> bool {
        self.rounds[role as usize].update(|rounds| rounds + 1);
        self.idle.update(|idle| idle + 1);
        self.sleep(300).await;
        while self.is_paused.get() && !self.is_stopping.get() {
            self.sleep(100).await;
        }
        self.idle.update(|idle| idle - 1);
        !self.is_stopping.get()
    }
}

impl Client {
    async fn run(mut self, control: Rc<Control>, role: Role, topic: (Incarnation, usize)) {
        loop {
            let result = match role {
                Role::Idempotent => self.keep_producing(&control, topic).await,
                Role::Member => self.keep_consuming(&control, topic).await,
                _ => self.keep_transacting(&control, role, topic).await,
            };
            let Err(failure) = result else { return };
            if role == Role::Idempotent || !control.may_restart.get() {
                self.model.borrow_mut().report(Check::ClientDisrupted, format!("{role:?}: {failure}"));
            }
            control.sleep(200).await;
        }
    }

    async fn keep_producing(
        &mut self,
        control: &Control,
        (incarnation, partitions): (Incarnation, usize),
    ) -> Result<(), Failure> {
        let mut producer = self.init_idempotent().await?;
        loop {
            self.write(&mut producer, incarnation, control.below(partitions as u64) as usize, false).await?;
            if !control.continues(Role::Idempotent).await {
                return Ok(());
            }
        }
    }

    /// A delayed InitProducerId would fence the producer, also without a link. This waits until none is left.
    async fn init_without_duplicate(&mut self, version: u8) -> Result<Producer, Failure> {
        loop {
            let unknown_outcomes = self.unknown_outcomes;
            let producer =
                self.init_transactional(TRANSACTIONAL_IDS[usize::from(version) - 1], version).await?;
            if self.unknown_outcomes == unknown_outcomes {
                return Ok(producer);
            }
            tokio::time::sleep(self.timeout).await;
        }
    }

    async fn keep_transacting(
        &mut self,
        control: &Control,
        role: Role,
        (incarnation, partitions): (Incarnation, usize),
    ) -> Result<(), Failure> {
        let version = if role == Role::TransactionsV1 { 1 } else { 2 };
        let mut producer = self.init_without_duplicate(version).await?;
        loop {
            self.begin(&mut producer, None);
            for index in 0..partitions {
                self.write(&mut producer, incarnation, index, false).await?;
                control.sleep(100).await;
            }
            let unknown_outcomes = self.unknown_outcomes;
            self.end(&mut producer, control.below(4) > 0).await?;
            // In version 1, a delayed EndTxn would end the next transaction.
            if version == 1 && self.unknown_outcomes > unknown_outcomes {
                producer = self.init_without_duplicate(version).await?;
            }
            if !control.continues(role).await {
                return Ok(());
            }
        }
    }

    /// The only member of its group. Its epoch must not change once it has its partitions.
    async fn keep_consuming(
        &mut self,
        control: &Control,
        (incarnation, partitions): (Incarnation, usize),
    ) -> Result<(), Failure> {
        let (group, name) = (Group::Member, self.model.borrow_mut().topic(incarnation).name);
        let join = ConsumerGroupHeartbeatRequest {
            group_id: group.as_str().into(),
            member_id: "member".into(),
            rebalance_timeout_ms: 600_000,
            subscribed_topic_names: Some(vec![name.as_str().into()]),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };
        let (mut heartbeat, mut alive_ms) = (join.clone(), self.now_ms());
        loop {
            let sent_ms = self.now_ms();
            let result = self
                .consume_as_member(&mut heartbeat, incarnation, control.below(partitions as u64) as usize)
                .await;
            match result {
                Err(_) if self.now_ms() > alive_ms + SESSION_MS => heartbeat = join.clone(),
                result => result?,
            }
            alive_ms = sent_ms;
            if !control.continues(Role::Member).await {
                heartbeat.member_epoch = -1;
                // A repeated request finds that the member has already left.
                let _left = self.send(Target::Group(group), heartbeat, 1).await;
                return Ok(());
            }
        }
    }

    async fn consume_as_member(
        &mut self,
        heartbeat: &mut ConsumerGroupHeartbeatRequest,
        incarnation: Incarnation,
        index: usize,
    ) -> Result<(), Failure> {
        let (group, name) = (Group::Member, self.model.borrow_mut().topic(incarnation).name);
        let Response::ConsumerGroupHeartbeat(response) =
            self.send(Target::Group(group), heartbeat.clone(), 1).await?
        else {
            unreachable!()
        };
        let is_assigned = heartbeat.topic_partitions.as_ref().is_some_and(|owned| !owned.is_empty());
        if is_assigned && response.member_epoch != heartbeat.member_epoch {
            let what = format!(
                "a heartbeat that led from epoch {} to {}",
                heartbeat.member_epoch, response.member_epoch
            );
            return Err(Failure::new(what, Some(response.error_code)));
        }
        heartbeat.member_epoch = response.member_epoch;
        let assigned = response.assignment.map(|it| it.topic_partitions);
        heartbeat.topic_partitions = assigned.or(heartbeat.topic_partitions.take());

        let found = self.committed_offset(group, name.as_str(), index, true).await?;
        let known = self.model.borrow_mut().partition(incarnation, index).groups.get(&group).cloned();
        let is_lowered = |position: &Position| {
            let model = self.model.borrow();
            model.is_lowered(&model.history.topics[&incarnation].partitions[index], position, found, false)
        };
        if let Some(known) =
            known.filter(|it| it.committed != found && !it.pending.contains(&found) && !is_lowered(it))
        {
            let text = format!(
                "{group:?} has offset {found} in {name}-{index}, but has committed {}",
                known.committed
            );
            self.model.borrow_mut().report(Check::OffsetLost, text);
        }
        let Some(position @ (topic, offset)) = self.poll(group, name, index, usize::MAX).await? else {
            return Ok(());
        };
        let retries = self.retries;
        self.commit(group, (heartbeat.member_id.clone(), heartbeat.member_epoch), position, index).await?;
        // A standby responds with a retriable error if a forwarded commit times out, and that may still arrive.
        if self.retries > retries {
            self.before_commit(group, topic, index, offset);
        }
        Ok(())
    }
}

impl Simulation {
    pub(super) fn start_applications(&mut self, name: TopicName) -> Outcome {
        let usable = self.model.borrow().usable(name).filter(|_| self.model.borrow().unlinked != Some(name));
        let can_start = self.setup.long_sessions && self.applications.is_none() && self.wrong_clock.is_none();
        let Some(topic) = usable.filter(|_| can_start && self.setup.two_clusters) else { return skipped() };
        if self.standby_has_own_topic(name)? {
            return skipped();
        }
        let control = Rc::new(Control {
            rng: RefCell::new(self.hosts.rng.fork()),
            clusters: RefCell::default(),
            is_paused: Cell::new(false),
            is_stopping: Cell::new(false),
            may_restart: Cell::new(false),
            rounds: Default::default(),
            idle: Cell::new(0),
        });
        let tasks = ROLES.map(|role| -> LocalBoxFuture<'static, ()> {
            let client =
                Client { control: Some(control.clone()), ..self.client(self.active, u64::from(u32::MAX)) };
            Box::pin(client.run(control.clone(), role, topic))
        });
        let (placement, tasks) = (Placement::Source, tasks.into());
        self.applications = Some(Applications {
            control,
            topic: name,
            placement,
            tasks,
            znode_write: None,
            next_znode_ms: 0,
        });
        self.route_applications();
        self.await_rounds()?;
        done(self.active)
    }

    /// Runs them for one step of the simulation.
    pub(super) fn poll_applications(&mut self) {
        let Some(mut applications) = self.applications.take() else { return };
        applications.tasks.retain_mut(|task| self.poll(task.as_mut()).is_pending());
        applications.znode_write.take_if(|write| self.poll(write.as_mut()).is_ready());
        let (control, now_ms) = (&applications.control, self.hosts.now_ms);
        let is_active = !control.is_paused.get() && !control.is_stopping.get();
        if is_active
            && self.has_znodes()
            && applications.znode_write.is_none()
            && now_ms >= applications.next_znode_ms
        {
            let node = control.below(self.hosts.all.len() as u64) as usize;
            self.check_whole_transactions(node);
            // If the passive cluster accepts it, the active one will lack it.
            if self.is_fenced() || node / self.setup.nodes == self.active {
                applications.znode_write = self.begin_znode_write(ZnodeWrite::Lock, node);
            }
            applications.next_znode_ms = now_ms + ZNODE_INTERVAL_MS;
        }
        self.applications = Some(applications);
    }

    fn route_applications(&self) {
        let Some(Applications { control, placement, .. }) = &self.applications else { return };
        let is_forwarded = self.standby() == Some(LinkState::Forwarding) && !control.is_paused.get();
        let clusters = match placement {
            Placement::Standby if is_forwarded => vec![1 - self.active],
            Placement::Both if is_forwarded => vec![0, 1],
            _ => vec![self.active],
        };
        control.clusters.replace(clusters.into_iter().map(|it| self.hosts.nodes_of(it)).collect());
    }

    /// Waits for a state of the applications. If that takes a while, it ends all faults.
    fn await_applications(
        &mut self,
        what: &str,
        is_done: impl Fn(&Applications) -> bool,
    ) -> Result<(), Ended> {
        let began_ms = self.hosts.now_ms;
        while self.applications.as_ref().is_some_and(|it| !is_done(it)) {
            self.wait_for_progress(began_ms, what, 20)?;
        }
        Ok(())
    }

    /// One interval of a wait that began at `began_ms`. A long wait ends all faults, and finally the run.
    fn wait_for_progress(&mut self, began_ms: u64, what: &str, interval_ms: u64) -> Result<(), Ended> {
        if self.hosts.now_ms > began_ms + TIMEOUT_MS {
            return Err(
                self.fail(Check::NoProgress, format!("without any fault, the applications do not {what}"))
            );
        }
        if self.hosts.now_ms > began_ms + FAULTS_MS && !self.is_all_calm() {
            self.heal_all()?;
        }
        self.wait(interval_ms)
    }

    /// Waits until each has begun and completed a round.
    fn await_rounds(&mut self) -> Result<(), Ended> {
        self.applications.iter().flat_map(|it| &it.control.rounds).for_each(|rounds| rounds.set(0));
        self.await_applications("continue", |it| it.control.rounds.iter().all(|rounds| rounds.get() >= 2))
    }

    /// Executes `work` while they have no request in flight and no open transaction.
    pub(super) fn with_paused_applications<T>(
        &mut self,
        work: impl FnOnce(&mut Simulation) -> Result<T, Ended>,
    ) -> Result<T, Ended> {
        let control = self.applications.as_ref().map(|it| it.control.clone());
        let Some(control) = control.filter(|it| !it.is_paused.replace(true)) else { return work(self) };
        self.route_applications();
        self.await_applications("pause", |it| {
            it.control.idle.get() == ROLES.len() && it.znode_write.is_none()
        })?;
        self.changed_ms = self.hosts.now_ms;
        let result = work(self);
        control.is_paused.set(false);
        self.route_applications();
        result
    }

    pub(super) fn stop_applications(&mut self) -> Outcome {
        let Some(applications) = &self.applications else { return skipped() };
        applications.control.is_stopping.set(true);
        self.await_applications("stop", |it| it.tasks.is_empty() && it.znode_write.is_none())?;
        (self.applications, self.changed_ms) = (None, self.hosts.now_ms);
        done(self.active)
    }

    /// Ends the transactions that they have left open.
    pub(super) fn abort_abandoned_transactions(&mut self) -> Result<(), Ended> {
        if std::mem::take(&mut self.has_abandoned_transactions) && self.applications.is_none() {
            let mut client = self.client(self.active, TIMEOUT_MS);
            for name in TRANSACTIONAL_IDS {
                // The judge finds a transaction that stays open.
                let _aborted = self.complete(client.init_transactional(name, 1))?;
            }
        }
        Ok(())
    }

    /// Whether an error of a fail-back names the member that a failover has killed, and its session may still last.
    /// `began_ms` is when the operator began to wait.
    pub(super) fn awaits_killed_member(&self, cluster: usize, began_ms: u64, error: &str) -> bool {
        !self.clusters[cluster].abandoned_topics.is_empty()
            && self.hosts.now_ms < began_ms + LONG_SESSION_MS
            && error.contains(&format!("group {} also has members", Group::Member.as_str()))
    }

    /// Moves them once the status permits it. During faults, a status can get no response, or show a partition or the tree as stopped.
    pub(super) fn move_applications_until_done(&mut self, to: Placement) -> Outcome {
        let began_ms = self.hosts.now_ms;
        loop {
            let outcome = self.move_applications(to)?;
            if outcome != SKIPPED || self.applications.is_none() || !self.forwards_without_accident() {
                return Ok(outcome);
            }
            self.wait_for_progress(began_ms, "move to the standby", 100)?;
        }
    }

    fn forwards_without_accident(&self) -> bool {
        self.standby() == Some(LinkState::Forwarding) && !self.link.has_accident
    }

    /// Whether the standby forwards the requests for their topic.
    fn can_move_applications(&mut self) -> Result<bool, Ended> {
        let Some(name) = self.applications.as_ref().map(|it| it.topic.as_str()) else { return Ok(false) };
        if !self.forwards_without_accident() {
            return Ok(false);
        }
        let status = self.link_status(1 - self.active)?.flatten();
        Ok(status
            .is_some_and(|it| !waits_for_operator(&it) && it.partitions.iter().any(|it| it.topic == name)))
    }

    pub(super) fn move_applications(&mut self, to: Placement) -> Outcome {
        let is_there = self.applications.as_ref().is_some_and(|it| it.placement == to);
        if self.applications.is_none()
            || !(is_there || to == Placement::Source || self.can_move_applications()?)
        {
            return skipped();
        }
        self.applications.iter_mut().for_each(|it| it.placement = to);
        self.route_applications();
        self.await_rounds().map(|()| "done".to_owned())
    }

    /// Stops them before a step that may give them errors or a rebalance.
    pub(super) fn stop_applications_before(&mut self, action: Action) -> Result<(), Ended> {
        use Action::*;
        let Some(own) = self.applications.as_ref().map(|it| it.topic) else { return Ok(()) };
        let must_stop = match action {
            GrowTopic { topic } | DeleteTopic { topic } | RecreateTopic { topic } => topic == own,
            LinkStart { except, .. } | LinkUpdate { except, .. } => except == Some(own),
            Restore { .. } | Recover { .. } | Downtime { .. } | SetClock { .. } | FlipBits { .. } => true,
            _ => false,
        };
        if must_stop { self.stop_applications().map(drop) } else { Ok(()) }
    }

    /// Does what the manual requires before a link command at this cluster.
    pub(super) fn prepare_applications(&mut self, action: Action, cluster: usize) -> Result<(), Ended> {
        use Action::*;
        let Some(Applications { control, placement, topic, .. }) = &self.applications else { return Ok(()) };
        let is_at_standby = cluster != self.active && self.standby().is_some();
        match action {
            LinkFollow {} if is_at_standby => drop(self.move_applications(Placement::Source)?),
            LinkPromote { .. } if is_at_standby => {
                control.may_restart.set(self.setup.polls_offsets());
                if *placement != Placement::Standby && self.move_applications(Placement::Standby)? == SKIPPED
                {
                    self.stop_applications()?;
                }
            }
            LinkDemote { .. } => control.may_restart.set(true),
            // They may be in the middle of a transaction.
            LinkFailover { dry_run } if is_at_standby && dry_run != Some(true) => {
                self.clusters[self.active].abandoned_topics.insert(*topic);
                (self.applications, self.has_abandoned_transactions) = (None, true);
                self.changed_ms = self.hosts.now_ms;
            }
            _ => {}
        }
        Ok(())
    }

    /// They stay with the cluster that has changed its role.
    pub(super) fn follow_switch(&mut self) {
        let is_forwarded = self.standby() == Some(LinkState::Forwarding);
        let placement = if is_forwarded { Placement::Standby } else { Placement::Source };
        self.applications.iter_mut().for_each(|it| it.placement = placement);
        self.route_applications();
    }

    /// Waits until they have restarted after a link command that requires it.
    pub(super) fn await_restart(&mut self) -> Result<(), Ended> {
        let control = self.applications.as_ref().map(|it| it.control.clone());
        let Some(control) = control.filter(|it| it.may_restart.get()) else { return Ok(()) };
        self.await_rounds()?;
        control.may_restart.set(false);
        Ok(())
    }
}
