//! Plans the moves that correct violations: replicas on lost or draining nodes, shared racks and full disks.
use super::model::{Model, Status};
use super::{MoveReason, Rank, StuckReason};
use std::cmp::Reverse;

impl Model<'_> {
    /// Moves all replicas off lost and draining nodes, starting with the partitions that are most at risk.
    pub(super) fn evacuate(&mut self) {
        let mut leaving = Vec::new();
        for partition in 0..self.partitions.len() {
            for node in self.replicas(partition) {
                if let Status::Leaving(reason) = self.nodes[*node].status {
                    let priority =
                        (self.nodes[*node].is_reachable, self.partitions[partition].view.isr.len());
                    leaving.push((priority, partition, *node, reason));
                }
            }
        }
        leaving.sort_by_key(|(priority, ..)| *priority);
        for (_, partition, from, reason) in leaving {
            match self.replacement(partition, from) {
                Ok(to) => self.add_move(partition, from, to, reason),
                Err(reason) => self.add_stuck(partition, from, reason),
            }
        }
    }

    fn replacement(&self, partition: usize, from: usize) -> Result<usize, StuckReason> {
        self.partitions[partition].obstacle.map_or(Ok(()), Err)?;
        let (replicas, bytes) = (self.replicas(partition), self.partitions[partition].bytes);
        let candidates = self.available.iter().copied().filter(|node| !replicas.contains(node));
        let has_bucket = candidates.clone().any(|node| self.can_serve(partition, node));
        // A lost replica is replaced even so: the new one may find all records on the leader's disk.
        let is_urgent = !has_bucket && self.nodes[from].status == Status::Leaving(MoveReason::LostNode);
        let accepts = |to: usize| {
            self.nodes[to].has_space_to_repair(bytes) && (is_urgent || self.can_serve(partition, to))
        };
        let Some(to) = self.best_target(partition, from, accepts) else {
            return Err(match candidates.count() {
                0 => StuckReason::NoTarget,
                _ if has_bucket || is_urgent => StuckReason::NoSpace,
                _ => StuckReason::NoBucket,
            });
        };
        // A working replica can wait for a node in the right rack. A missing one cannot.
        let is_better = |node: usize| {
            !matches!(self.nodes[node].status, Status::Leaving(_))
                && !self.is_lost(node)
                && !replicas.contains(&node)
                && self.keeps_racks(partition, from, node)
        };
        let waits = self.nodes[from].is_reachable
            && !self.keeps_racks(partition, from, to)
            && (0..self.nodes.len()).any(is_better);
        match waits {
            false => Ok(to),
            true if (0..self.nodes.len()).any(|it| is_better(it) && self.can_serve(partition, it)) => {
                Err(StuckReason::NoRack)
            }
            true => Err(StuckReason::NoBucket),
        }
    }

    /// Moves replicas that share a rack to racks without one.
    pub(super) fn repair_racks(&mut self) {
        for partition in 0..self.partitions.len() {
            if !self.partitions[partition].is_balanceable || !self.has_unused_rack(partition) {
                continue;
            }
            let sources = self.replicas(partition).iter().copied().filter(|node| {
                self.nodes[*node].status == Status::Available && self.shares_rack(partition, *node)
            });
            let load = |node: &usize| (self.topic_replicas(partition, *node), self.nodes[*node].replicas);
            let Some(from) = sources.max_by_key(load) else { continue };
            let accepts = |to: usize| {
                !self.uses_rack(partition, from, self.nodes[to].rack)
                    && self.can_serve(partition, to)
                    && self.nodes[to].has_space_to_repair(self.partitions[partition].bytes)
            };
            match self.best_target(partition, from, accepts) {
                Some(to) => self.add_move(partition, from, to, MoveReason::Rack),
                None => self.add_stuck(partition, from, StuckReason::NoRack),
            }
        }
    }

    /// Moves the largest replicas that fit elsewhere off the nodes above the disk threshold. Those of recently moved
    /// partitions go last.
    pub(super) fn relieve_disks(&mut self) {
        let is_full = |node: &usize| self.nodes[*node].is_above_threshold();
        if !self.available.iter().any(is_full) {
            return;
        }
        let mut candidates = Vec::new();
        for (index, partition) in self.partitions.iter().enumerate() {
            if partition.is_movable && partition.bytes > 0 {
                let sources = self.replicas(index).iter().filter(|node| is_full(node));
                candidates.extend(
                    sources.map(|node| (!partition.is_balanceable, Reverse(partition.bytes), index, *node)),
                );
            }
        }
        candidates.sort_unstable();
        for (_, Reverse(bytes), partition, from) in candidates {
            let accepts = |to: usize| {
                self.nodes[to].has_space_to_balance(bytes)
                    && self.keeps_racks(partition, from, to)
                    && self.can_serve(partition, to)
            };
            if self.nodes[from].status == Status::Available
                && self.nodes[from].is_above_threshold()
                && let Some(to) = self.best_target(partition, from, accepts)
            {
                self.add_move(partition, from, to, MoveReason::Disk);
            }
        }
    }

    fn best_target(&self, partition: usize, from: usize, accepts: impl Fn(usize) -> bool) -> Option<usize> {
        let replicas = self.replicas(partition);
        let candidates = self.available.iter().copied().filter(|to| accepts(*to) && !replicas.contains(to));
        candidates.min_by_key(|to| Rank {
            shares_rack: self.uses_rack(partition, from, self.nodes[*to].rack),
            is_disk_full: !self.nodes[*to].has_space_to_balance(self.partitions[partition].bytes),
            topic_replicas: self.topic_replicas(partition, *to),
            total_replicas: self.nodes[*to].replicas,
        })
    }
}
