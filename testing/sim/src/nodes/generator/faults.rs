//! The faults of nodes, networks, clocks and buckets. Each lasts until a later step ends it.
//!
//! Invariant: none of them destroys the last copy of anything.
use super::execute::{Outcome, done, skipped};
use super::model::Check;
use super::simulation::{Ended, Simulation};
use super::steps::{Action, BucketFault};
use crate::nodes::bucket::Health;
use crate::nodes::node::RESERVE_BYTES;
use crate::nodes::process::Process;
use controller::ClusterLevel;

const HOUR_MS: u64 = 3_600_000;
/// How long a clean shutdown may take before the node is killed, as a service manager does.
const SHUTDOWN_MS: u64 = 5_000;
/// How long the operator waits for a node that is starting.
const START_MS: u64 = 5_000;

impl Simulation {
    pub(super) fn disturb(&mut self, cluster: usize) {
        self.clusters[cluster].calm_since_ms = None;
        self.clusters[cluster].balancing.has_had_fault = true;
    }

    pub(super) fn inject_at_node(&mut self, action: Action, node: usize) -> Outcome {
        let (cluster, now_ms) = (node / self.setup.nodes, self.hosts.now_ms);
        let host = &mut self.hosts.all[node];
        match action {
            Action::Kill { .. } => self.hosts.kill(node),
            Action::Stop { .. } => self.stop_nodes(&[node], true)?,
            Action::Start { .. } if host.stays_down => self.start_nodes(&[node])?,
            Action::Upgrade { .. } if host.level < ClusterLevel::CURRENT => {
                host.level = ClusterLevel::CURRENT;
                self.stop_nodes(&[node], true)?;
                self.start_nodes(&[node])?;
            }
            Action::Pause { ms, .. } => host.paused_until_ms = host.process.as_ref().map(|_| now_ms + ms),
            Action::Isolate { .. } => self.hosts.separate(node, self.hosts.nodes_of(cluster), u64::MAX),
            Action::FillDisk { .. } => host.medium.lock().set_usable(Some(RESERVE_BYTES / 2)),
            // A majority of wrong clocks would make data expire.
            Action::SetClock { days, .. } if self.wrong_clock.is_none() && self.setup.nodes >= 3 => {
                let by_ms = days * 24 * HOUR_MS as i64;
                self.move_clock(node, by_ms);
                (self.wrong_clock, self.has_had_wrong_clock) = (Some((node, by_ms)), true);
                // It could not know which node to blame.
                self.producer = None;
            }
            _ => return skipped(),
        }
        self.disturb(cluster);
        done(cluster)
    }

    fn move_clock(&mut self, node: usize, by_ms: i64) {
        self.hosts.plan.settings.wall_skew_ms[node] += by_ms;
        self.hosts.all[node].process.iter().for_each(|process| process.jump_wall(by_ms));
    }

    pub(super) fn stop_nodes(&mut self, nodes: &[usize], is_clean: bool) -> Result<(), Ended> {
        for node in nodes {
            self.hosts.all[*node].stays_down = true;
            self.hosts.all[*node].process.iter().filter(|_| is_clean).for_each(Process::stop);
        }
        let end_ms = self.hosts.now_ms + if is_clean { SHUTDOWN_MS } else { 0 };
        while self.hosts.now_ms < end_ms && nodes.iter().any(|node| self.hosts.all[*node].process.is_some()) {
            self.wait(20)?;
        }
        nodes.iter().for_each(|node| self.hosts.kill(*node));
        Ok(())
    }

    pub(super) fn start_nodes(&mut self, nodes: &[usize]) -> Result<(), Ended> {
        for node in nodes {
            (self.hosts.all[*node].stays_down, self.hosts.all[*node].starts_at_ms) = (false, 0);
        }
        let end_ms = self.hosts.now_ms + START_MS;
        while self.hosts.now_ms < end_ms && nodes.iter().any(|node| self.serving(*node).is_none()) {
            self.wait(20)?;
        }
        Ok(())
    }

    pub(super) fn stop_cluster(&mut self, cluster: usize, is_clean: bool) -> Result<(), Ended> {
        self.disturb(cluster);
        self.stop_nodes(&Vec::from_iter(self.hosts.nodes_of(cluster)), is_clean)
    }

    /// Stops the running nodes all at once, and starts them again. One may be left out of the start.
    pub(super) fn restart_cluster(
        &mut self,
        cluster: usize,
        is_clean: bool,
        except: Option<usize>,
    ) -> Outcome {
        let mut nodes: Vec<usize> =
            self.hosts.nodes_of(cluster).filter(|it| !self.hosts.all[*it].stays_down).collect();
        self.disturb(cluster);
        self.stop_nodes(&nodes, is_clean)?;
        nodes.retain(|node| Some(*node) != except);
        self.start_nodes(&nodes)?;
        done(cluster)
    }

    /// Cuts one node of a cluster, or all of them, off from the other cluster.
    pub(super) fn cut_link(&mut self, node: Option<usize>, cluster: usize) -> Outcome {
        if !self.setup.two_clusters {
            return skipped();
        }
        for node in node.map_or(self.hosts.nodes_of(cluster), |node| node..node + 1) {
            self.hosts.separate(node, self.hosts.nodes_of(1 - cluster), u64::MAX);
        }
        self.is_link_cut = true;
        done(cluster)
    }

    pub(super) fn break_bucket(&mut self, cluster: usize, fault: BucketFault) -> Outcome {
        if !self.setup.bucket {
            return skipped();
        }
        self.disturb(cluster);
        self.hosts.buckets[cluster].set_health(match fault {
            BucketFault::Slow => Health::Slow,
            BucketFault::Unreliable => Health::Unreliable,
            BucketFault::Down => Health::Down,
            BucketFault::Hanging => Health::Hanging,
        });
        done(cluster)
    }

    pub(super) fn begin_random_faults(&mut self, ms: u64) -> Outcome {
        (0..2).for_each(|cluster| self.disturb(cluster));
        self.hosts.faults_until_ms = self.hosts.now_ms + ms;
        Ok("they continue during the next steps".to_owned())
    }

    /// All nodes are down for hours, which costs no CPU time.
    pub(super) fn pass_downtime(&mut self, hours: u64) -> Outcome {
        (self.producer, self.clone, self.hosts.faults_until_ms) = (None, None, 0);
        (0..self.cluster_count()).try_for_each(|cluster| self.stop_cluster(cluster, true))?;
        self.hosts.advance(hours * HOUR_MS).map_err(|panic| self.fail(Check::Crash, panic))?;
        self.downtime_ms += hours * HOUR_MS;
        // Set-aside files expire.
        self.model.borrow_mut().forget_losses();
        self.heal_all().map(|()| "all nodes run again".to_owned())
    }

    /// Ends the faults within a cluster. A cut of the link stays.
    pub(super) fn end_faults(&mut self, cluster: usize) {
        let (nodes, now_ms) = (self.hosts.nodes_of(cluster), self.hosts.now_ms);
        self.hosts.faults_until_ms = 0;
        for (until_ms, from, to) in &mut self.hosts.cuts {
            if *until_ms != u64::MAX || (nodes.contains(from) && nodes.contains(to)) {
                *until_ms = 0;
            }
        }
        if let Some((node, by_ms)) = self.wrong_clock.take_if(|(node, _)| nodes.contains(node)) {
            self.move_clock(node, -by_ms);
        }
        self.hosts.buckets[cluster].set_health(Health::Healthy);
        self.restart_after_disk_errors(cluster);
        for host in &mut self.hosts.all[nodes] {
            (host.stays_down, host.starts_at_ms) = (false, 0);
            host.paused_until_ms = host.paused_until_ms.map(|_| now_ms);
            let mut medium = host.medium.lock();
            medium.set_usable(None);
            *medium.pending_faults() = Default::default();
        }
    }
}
