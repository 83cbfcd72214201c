//! The scenario `balancing`: a node is added, one is drained, one is lost and a disk fills up, each under faults.
//!
//! In every stage the controller, the source or the target of a running move is killed. When the faults end, the
//! stage's goal must be reached. No partition's replication factor may change at any step.
use super::super::bucket::Health;
use super::super::kafka::TOPIC;
use super::super::node::rack;
use super::super::process::Process;
use super::{Machine, Simulation, TIMEOUT_MS};
use controller::admin::NewTopic;
use controller::placement::NodeState;
use controller::view::{PartitionView, TopicView};
use controller::{ClusterView, Controller};
use std::collections::BTreeSet;
use std::sync::Arc;

const REPLICATION_FACTOR: usize = 3;
/// An empty topic that gives every node some replicas.
const WIDE: &str = "wide";
/// The free space of a disk that is about 85 % full.
const FULL_DISK_USABLE: u64 = 150 << 30;
/// At least a third of the throttle reduces the backlog; the rest copies what the workload writes meanwhile.
const THROTTLE_SHARE: u64 = 3;
/// How often goals are checked, and how often an operator's request is repeated.
const CHECK_MS: u64 = 10;
const RETRY_MS: u64 = 500;
/// How long a bucket request or a balancer round that began during a fault can take to complete after it.
const IN_FLIGHT_MS: u64 = 1_000;

impl Simulation {
    pub(super) fn run_balancing(&mut self) -> Result<(), String> {
        let added = self.machines.len() - 1;
        self.machines[added].stays_down = true;
        self.until_clients_have_begun()?;
        let partitions = 2 * added as i32;
        self.request(
            "the wide topic exists",
            |view| view.topic(WIDE).is_some(),
            move |controller| async move {
                let topic = NewTopic {
                    name: WIDE.to_owned(),
                    partitions,
                    replication_factor: REPLICATION_FACTOR as i16,
                    ..NewTopic::default()
                };
                controller.create_topic(&topic, false, TIMEOUT_MS).await
            },
        )?;

        self.machines[added].stays_down = false;
        self.stage("the added node has its share", Simulation::is_balanced)?;

        let drained = self.node_with_records()?;
        self.set_state(drained, NodeState::Draining)?;
        self.stage("the drained node holds and leads nothing", |it, view| {
            let mut partitions = view.topics.values().flat_map(|topic| &topic.partitions);
            let leads_quorum =
                it.leader_terms.last().is_some_and(|(_, leader)| *leader == Some(drained as usize));
            partitions.all(|it| !it.replicas.contains(&drained))
                && view.controller != Some(drained)
                && !leads_quorum
        })?;
        self.set_state(drained, NodeState::Active)?;
        self.settle("the resumed node has its share", Simulation::is_balanced)?;

        self.lose_node()?;

        let full = self.node_with_records()?;
        self.machines[full as usize].medium.lock().set_usable(Some(FULL_DISK_USABLE));
        self.stage("the full disk has no records", |_, view| {
            view.topic(TOPIC).is_some_and(|topic| count(topic, full) == 0)
        })?;
        self.machines[full as usize].medium.lock().set_usable(None);
        self.end_bucket_faults()?;
        self.require_stable_balance()
    }

    fn lose_node(&mut self) -> Result<(), String> {
        const REPLACED: &str = "the replicas of the lost node are replaced";
        let lost = self.node_with_records()?;
        self.machines[lost as usize].stays_down = true;
        self.end(lost as usize, false);
        self.degrade(lost as usize);
        self.step_with_faults()?;
        self.require_progress()?;
        let is_replaced = |view: &ClusterView| partitions(view).all(|it| !it.replicas.contains(&lost));
        if let Err(timeout) = self.stage(REPLACED, |_, view| is_replaced(view)) {
            // If the other ISR members have crashed too, the election waits for the lost node until an operator unregisters it.
            let is_awaited = |view: &ClusterView| {
                partitions(view).any(|it| it.leader < 0 && it.evidence.former_isr.contains_key(&lost))
            };
            if !timeout.starts_with("timed out")
                || !self.controller_view().is_some_and(|view| is_awaited(&view))
            {
                return Err(timeout);
            }
            self.request(
                "the lost node is unregistered",
                |view| !is_awaited(view),
                |controller| async move {
                    controller.unregister_broker(lost, TIMEOUT_MS, |_| true).await.map(drop)
                },
            )?;
            self.settle(REPLACED, |_, view| is_replaced(view))?;
        }
        self.machines[lost as usize].stays_down = false;
        self.settle("the returned node has its share", Simulation::is_balanced)
    }

    /// Waits until every node can use the bucket, and the moves off the full disk are complete.
    ///
    /// A requested run skips a node that cannot use the bucket, and a partition whose cooldown starts after the request.
    fn end_bucket_faults(&mut self) -> Result<(), String> {
        self.hold_bucket(Health::Healthy);
        self.wait(IN_FLIGHT_MS, |_| false)?;
        let has_bucket = |machine: &Machine| {
            machine.with_broker(|broker| Some(broker.bucket_status().error.is_none())).unwrap_or(false)
        };
        self.settle("every node can receive replicas", |it, _| {
            it.plan.settings.tiering.is_none() || it.machines.iter().all(has_bucket)
        })
    }

    /// Requests a run, which ends the cooldown of the partitions that left the full disk. The run must leave the
    /// cluster balanced. Afterwards no replica or preferred leader may change, even if the bucket fails again.
    fn require_stable_balance(&mut self) -> Result<(), String> {
        let is_requested = |view: &ClusterView| view.placement.is_balance_requested();
        self.request("a run is requested", is_requested, |controller| async move {
            controller.request_balance(true, TIMEOUT_MS).await
        })?;
        self.until_view("the run is finished", |_, view| !is_requested(view))?;
        let view = self.controller_view().ok_or("there is no controller")?;
        let assignment =
            |view: &ClusterView| partitions(view).map(|it| it.replicas.clone()).collect::<Vec<_>>();
        let before = assignment(&view);
        if !self.is_balanced(&view) {
            return Err(format!("the requested run left the cluster unbalanced: {before:?}"));
        }
        self.tiering.next_fault_ms = self.now_ms;
        match self.wait(1_000, |it| it.controller_view().is_some_and(|view| assignment(&view) != before))? {
            true => Err("a balanced cluster changed an assignment".to_owned()),
            false => Ok(()),
        }
    }

    /// Interrupts a move, injects random faults, and then requires the goal.
    fn stage(
        &mut self,
        goal: &str,
        is_reached: impl Fn(&Simulation, &ClusterView) -> bool,
    ) -> Result<(), String> {
        let participants = |view: &ClusterView| {
            let moving = partitions(view).find(|it| it.move_reason.is_some())?;
            Some([view.controller?, moving.removing[0], moving.adding[0]])
        };
        self.until_view("a move is running", |it, view| {
            participants(view).is_some() || is_reached(it, view)
        })?;
        if let Some(nodes) = self.controller_view().and_then(|view| participants(&view)) {
            let (victim, loses_power) = (*self.rng.pick(&nodes), self.rng.chance(300));
            self.network.note(format_args!("node {victim} is killed during a move"));
            self.end(victim as usize, loses_power);
        }
        self.step_with_faults()?;
        self.settle(goal, is_reached)
    }

    fn step_with_faults(&mut self) -> Result<(), String> {
        self.schedule_fault();
        let end_ms = self.now_ms + self.plan.fault_phase_ms;
        while self.now_ms < end_ms {
            self.checked_step()?;
        }
        self.next_fault_ms = u64::MAX;
        self.machines.iter().for_each(|machine| machine.medium.lock().pending_faults().dies_after = None);
        Ok(())
    }

    /// Waits for a goal, with no paused or cut-off node, no move running and every replica in the ISR. Bucket faults continue.
    fn settle(
        &mut self,
        goal: &str,
        is_reached: impl Fn(&Simulation, &ClusterView) -> bool,
    ) -> Result<(), String> {
        self.until_view(goal, |it, view| {
            let mut running = it.machines.iter().enumerate().filter(|(_, machine)| !machine.stays_down);
            it.cuts.is_empty()
                && partitions(view).all(|it| !it.is_reassigning())
                && is_reached(it, view)
                && running.all(|(node, machine)| {
                    machine.paused_until_ms.is_none()
                        && machine.degraded_in_run.is_none()
                        && it.is_in_sync(node)
                })
        })
    }

    fn until_view(
        &mut self,
        goal: &str,
        is_reached: impl Fn(&Simulation, &ClusterView) -> bool,
    ) -> Result<(), String> {
        let (deadline_ms, mut copy_ms) = (self.now_ms + TIMEOUT_MS, 0);
        while !self.controller_view().is_some_and(|view| is_reached(self, &view)) {
            if self.now_ms <= deadline_ms {
                copy_ms = copy_ms.max(self.copy_ms());
            } else if self.now_ms > deadline_ms + copy_ms {
                let progress =
                    self.active_controller().map(|it| (it.balance_progress(), it.view().placement.clone()));
                return Err(format!("timed out waiting until {goal}: {progress:?}; {}", self.state()));
            }
            self.checked_step()?;
        }
        self.network.note(format_args!("{goal}"));
        Ok(())
    }

    /// The time that the throttle allows for the remaining bytes. Its highest value before a timeout extends that once, because
    /// throttled moves can use up the time that the last one needs for bucket faults. A move that has stopped still times out.
    fn copy_ms(&self) -> u64 {
        let bytes = self.active_controller().map_or(0, |it| it.balance_progress().bytes_left);
        self.plan.settings.balancer_throttle.map_or(0, |rate| bytes * 1_000 * THROTTLE_SHARE / rate)
    }

    fn checked_step(&mut self) -> Result<(), String> {
        self.wait(CHECK_MS, |_| false)?;
        let Some(view) = self.controller_view() else { return Ok(()) };
        let changed =
            partitions(&view).find(|it| it.replicas.len() - it.removing.len() != REPLICATION_FACTOR);
        changed.map_or(Ok(()), |it| Err(format!("the replication factor has changed: {it:?}")))
    }

    /// Sends an operator's request to the controller until it has taken effect.
    pub(super) fn request<F: Future<Output: Send> + Send + 'static>(
        &mut self,
        goal: &str,
        is_reached: impl Fn(&ClusterView) -> bool,
        send: impl Fn(Controller) -> F,
    ) -> Result<(), String> {
        for _ in 0..TIMEOUT_MS / RETRY_MS {
            if let Some(controller) = self.active_controller()
                && let Some(process) = &self.machines[controller.node_id() as usize].process
            {
                process.look(|| drop(tokio::spawn(send(controller))));
            }
            if self.wait(RETRY_MS, |it| it.controller_view().is_some_and(|view| is_reached(&view)))? {
                return Ok(());
            }
        }
        Err(format!("timed out waiting until {goal}: {}", self.state()))
    }

    fn set_state(&mut self, id: i32, state: NodeState) -> Result<(), String> {
        self.network.note(format_args!("node {id} is set to {state:?}"));
        self.request(
            "the state is set",
            |view| view.node_state(id) == state,
            |controller| async move { controller.set_node_state(id, state, TIMEOUT_MS).await },
        )
    }

    pub(super) fn active_controller(&self) -> Option<Controller> {
        let controllers =
            self.machines.iter().filter_map(|machine| machine.process.as_ref().and_then(Process::controller));
        controllers.filter(Controller::is_active).max_by_key(|controller| controller.view().controller_epoch)
    }

    pub(super) fn controller_view(&self) -> Option<Arc<ClusterView>> {
        self.active_controller().map(|controller| controller.view())
    }

    fn node_with_records(&mut self) -> Result<i32, String> {
        let view = self.controller_view().ok_or("there is no controller")?;
        Ok(*self.rng.pick(&view.partition(TOPIC, 0).ok_or("the topic is missing")?.replicas))
    }

    /// Whether no replicas share a rack, and the counts of any two nodes of a rack differ by at most one.
    fn is_balanced(&self, view: &ClusterView) -> bool {
        let nodes = self.machines.len();
        let rack = |id: i32| rack(id as usize, nodes);
        let is_even = |count: &dyn Fn(i32) -> usize| {
            let counts: Vec<_> = (0..nodes as i32).map(|id| (rack(id), count(id))).collect();
            counts.iter().all(|high| counts.iter().all(|low| high.0 != low.0 || high.1 <= low.1 + 1))
        };
        let racks =
            |it: &PartitionView| it.replicas.iter().filter_map(|id| rack(*id)).collect::<BTreeSet<_>>().len();
        is_even(&|id| topics(view).map(|topic| count(topic, id)).sum())
            && topics(view).all(|topic| is_even(&|id| count(topic, id)))
            && partitions(view).all(|it| matches!(racks(it), 0 | REPLICATION_FACTOR))
    }
}

fn topics(view: &ClusterView) -> impl Iterator<Item = &Arc<TopicView>> {
    view.topics.values().filter(|topic| &*topic.name != ensemble::ZNODES_TOPIC)
}

fn partitions(view: &ClusterView) -> impl Iterator<Item = &PartitionView> {
    topics(view).flat_map(|topic| &topic.partitions)
}

fn count(topic: &TopicView, id: i32) -> usize {
    topic.partitions.iter().filter(|it| it.replicas.contains(&id)).count()
}
