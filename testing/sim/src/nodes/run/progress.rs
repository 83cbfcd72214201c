//! The availability invariant: producers make progress whenever `min.insync.replicas` healthy replicas can reach each other and their leader.
//!
//! It is checked while the fault of an episode is still in effect, and at the end of the fault phase before anything is repaired. Kafka has
//! the same preconditions: only the controller can replace a leader or shrink an ISR, so the replicas must reach the quorum, and only an ISR
//! member can lead without loss, so one must be healthy. `no_quorum` requires progress where the ISR need not change.
//!
//! Invariant: whether a node is healthy follows from the injected faults, and not from what the node says about itself.
use super::super::kafka::TOPIC;
use super::super::node::RESERVE_BYTES;
use super::{Simulation, TIMEOUT_MS};

/// How long the preconditions may be false before the check ends. A crashed node restarts within this time.
const UNHEALTHY_MS: u64 = 1_500;
const CHECK_MS: u64 = 20;

impl Simulation {
    /// Suspends new faults, and requires an acknowledged batch in every partition unless the preconditions do not hold.
    pub(super) fn require_progress(&mut self) -> Result<(), String> {
        let next_fault_ms = std::mem::replace(&mut self.next_fault_ms, u64::MAX);
        // A response that is on its way proves nothing.
        self.wait(CHECK_MS, |_| false)?;
        let count = self.tally.acknowledged_count();
        let (mut was_healthy, mut since_ms) = (false, self.now_ms);
        while !self.agents.is_empty() && !self.tally.has_all_partitions_after(count) {
            let is_healthy = self.can_make_progress();
            if is_healthy != was_healthy {
                (was_healthy, since_ms) = (is_healthy, self.now_ms);
            }
            if !is_healthy && self.now_ms > since_ms + UNHEALTHY_MS {
                self.network.note(format_args!("too few replicas are healthy to require progress"));
                break;
            }
            if self.now_ms > since_ms + TIMEOUT_MS {
                return Err(format!(
                    "producers make no progress although enough replicas are healthy: {}",
                    self.state()
                ));
            }
            self.wait(CHECK_MS, |_| false)?;
        }
        self.next_fault_ms = next_fault_ms.max(self.now_ms);
        Ok(())
    }

    fn can_make_progress(&self) -> bool {
        let nodes = self.machines.len();
        let healthy: Vec<i32> =
            (0..nodes).filter(|node| self.is_healthy(*node)).map(|node| node as i32).collect();
        let count = |ids: &[i32]| ids.iter().filter(|id| healthy.contains(id)).count();
        let are_connected = !self.cuts.iter().any(|(_, from, to)| count(&[*from as i32, *to as i32]) == 2);
        let mut partitions = self.ledger.partitions().filter(|it| it.topic == TOPIC).peekable();
        // A voter that has lost flushed entries does not vote until it has them again.
        let mut voters: Vec<i32> = self.ledger.voters().into_keys().collect();
        let majority = voters.len() / 2 + 1;
        voters.retain(|id| self.damaged_node != Some(*id as usize));
        are_connected
            && (nodes == 1 || count(&voters) >= majority)
            && partitions.peek().is_some()
            && partitions.all(|it| {
                let has_leader = it.state.leader >= 0 && count(&it.state.isr) > 0;
                count(&it.replicas) >= nodes.min(2)
                    && (has_leader || count(&it.replicas) == it.replicas.len())
            })
    }

    fn has_space(&self, node: usize) -> bool {
        self.machines[node].medium.lock().usable() > 2 * RESERVE_BYTES
    }

    /// Whether a node runs, is not cut off, and has a working disk with space.
    fn is_healthy(&self, node: usize) -> bool {
        let machine = &self.machines[node];
        let is_cut = |other: usize| self.cuts.iter().any(|(_, from, to)| (*from, *to) == (node, other));
        let nodes = self.machines.len();
        let is_isolated = nodes > 1 && (0..nodes).all(|other| other == node || is_cut(other));
        machine.paused_until_ms.is_none()
            && !machine.is_blocked()
            && !machine.disk_failed
            && machine.medium.lock().flipped_files().next().is_none()
            && self.has_space(node)
            && machine.process.is_some()
            && machine.quorum_cut_until_ms.is_none()
            && !is_isolated
    }
}
