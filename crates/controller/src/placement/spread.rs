//! Equalizes the numbers of replicas and preferred leaders: first within each topic, then over all topics.
//!
//! Invariant: no step makes a topic less even or leaves a partition in fewer racks.
//! Tested in `crates/controller/src/placement/tests/properties.rs`.
use super::MoveReason;
use super::model::{Model, Status};
use std::ops::Range;

/// The replicas that each node can give up, smallest first. Reused between topics.
struct Candidates {
    /// By source node: the partitions that may move within its rack.
    same_rack: Vec<Vec<usize>>,
    /// By source node: those that may also move to another rack.
    other_rack: Vec<Vec<usize>>,
    /// By target and source node: how many candidates have been examined, so that none is examined twice.
    examined: Vec<Vec<usize>>,
}

impl Model<'_> {
    /// Makes one pass over all topics. A pass that plans nothing proves that no single move improves the counts.
    pub(super) fn spread_replicas(&mut self) {
        let lists = vec![Vec::new(); self.nodes.len()];
        let mut candidates =
            Candidates { same_rack: lists.clone(), other_rack: lists.clone(), examined: lists };
        let mut counts = vec![0; self.nodes.len()];
        for topic in 0..self.topics.len() {
            let partitions = self.topics[topic].partitions.clone();
            if partitions.len() > 1 {
                counts.fill(0);
                self.topic_slots(topic).iter().for_each(|node| counts[*node] += 1);
                self.equalize(partitions, &mut counts, &mut candidates);
            }
        }
        let mut totals: Vec<u32> = self.nodes.iter().map(|node| node.replicas).collect();
        self.equalize(0..self.partitions.len(), &mut totals, &mut candidates);
    }

    /// Moves replicas of `partitions` between nodes whose `counts` differ by two or more.
    fn equalize(&mut self, partitions: Range<usize>, counts: &mut [u32], candidates: &mut Candidates) {
        let targets = self.available.iter().filter(|node| self.nodes[**node].has_space_to_balance(0));
        let Some(lowest) = targets.map(|node| counts[*node]).min() else { return };
        if self.available.iter().all(|node| counts[*node] < lowest + 2) {
            return;
        }
        self.collect_candidates(partitions, candidates);
        let entry =
            |model: &Model<'_>, counts: &[u32], node: usize| (counts[node], model.nodes[node].replicas, node);
        let mut order: Vec<_> = self.available.iter().map(|node| entry(self, counts, *node)).collect();
        order.sort_unstable();
        while let Some((partition, from, to)) = self.next_move(&order, candidates) {
            self.add_move(partition, from, to, MoveReason::Count);
            counts[from] -= 1;
            counts[to] += 1;
            order.retain(|(.., node)| *node != from && *node != to);
            for changed in [entry(self, counts, from), entry(self, counts, to)] {
                order.insert(order.partition_point(|other| *other < changed), changed);
            }
        }
    }

    fn collect_candidates(&self, partitions: Range<usize>, candidates: &mut Candidates) {
        let Candidates { same_rack, other_rack, examined } = candidates;
        same_rack.iter_mut().chain(other_rack.iter_mut()).chain(examined).for_each(Vec::clear);
        let movable = partitions.filter(|partition| self.partitions[*partition].is_balanceable);
        let mut by_size: Vec<(u64, usize)> = movable.map(|it| (self.partitions[it].bytes, it)).collect();
        by_size.sort_unstable();
        for (_, partition) in by_size {
            let has_unused_rack = self.has_unused_rack(partition);
            for node in self.replicas(partition) {
                same_rack[*node].push(partition);
                if has_unused_rack || self.shares_rack(partition, *node) {
                    other_rack[*node].push(partition);
                }
            }
        }
    }

    /// The partition, source and target of a move to the emptiest possible node from the fullest possible one.
    fn next_move(
        &self,
        order: &[(u32, u32, usize)],
        candidates: &mut Candidates,
    ) -> Option<(usize, usize, usize)> {
        for &(low, _, to) in order {
            for &(.., from) in order.iter().rev().take_while(|(high, ..)| *high >= low + 2) {
                let list = match self.nodes[from].rack == self.nodes[to].rack {
                    true => &candidates.same_rack[from],
                    false => &candidates.other_rack[from],
                };
                if list.is_empty() {
                    continue;
                }
                candidates.examined[to].resize(self.nodes.len(), 0);
                let examined = &mut candidates.examined[to][from];
                while let Some(&partition) = list.get(*examined)
                    && self.nodes[to].has_space_to_balance(self.partitions[partition].bytes)
                {
                    *examined += 1;
                    let replicas = self.replicas(partition);
                    if replicas.contains(&from)
                        && !replicas.contains(&to)
                        && self.can_serve(partition, to)
                        && self.topic_replicas(partition, from) > self.topic_replicas(partition, to)
                        && self.keeps_racks(partition, from, to)
                    {
                        return Some((partition, from, to));
                    }
                }
            }
        }
        None
    }

    /// Changes preferred leaders by reordering replicas, which copies no data.
    pub(super) fn spread_leaders(&mut self) {
        let (mut totals, mut counts) = (vec![0; self.nodes.len()], vec![0; self.nodes.len()]);
        self.count_leaders(0..self.partitions.len(), &mut totals);
        let mut is_changed = true;
        while std::mem::take(&mut is_changed) {
            for topic in 0..self.topics.len() {
                let partitions = self.topics[topic].partitions.clone();
                self.count_leaders(partitions.clone(), &mut counts);
                for partition in partitions {
                    is_changed |= self.improve_leader(partition, &mut counts, &mut totals);
                }
            }
        }
        for (index, partition) in self.partitions.iter().enumerate().filter(|(_, it)| it.is_balanceable) {
            let leader = self.replicas(index).first().map(|node| self.nodes[*node].id);
            if let Some(leader) = leader.filter(|id| partition.view.replicas.first() != Some(id)) {
                self.plan.leaders.push((self.id(index), leader));
            }
        }
    }

    fn count_leaders(&self, partitions: Range<usize>, counts: &mut [u32]) {
        counts.fill(0);
        partitions
            .filter_map(|partition| self.replicas(partition).first())
            .for_each(|node| counts[*node] += 1);
    }

    fn improve_leader(&mut self, partition: usize, counts: &mut [u32], totals: &mut [u32]) -> bool {
        let partition = &self.partitions[partition];
        let Some((leader, followers)) = self.slots[partition.slots.clone()].split_first_mut() else {
            return false;
        };
        let eligible = followers.iter_mut().filter(|node| {
            let node = &self.nodes[**node];
            node.status == Status::Available && (node.has_bucket || !partition.is_tiered)
        });
        let Some(best) = eligible.min_by_key(|node| (counts[**node], totals[**node])) else { return false };
        let improves = partition.is_balanceable
            && (counts[*best] + 1, totals[*best] + 1) < (counts[*leader], totals[*leader]);
        if improves {
            for counts in [counts, totals] {
                counts[*leader] -= 1;
                counts[*best] += 1;
            }
            std::mem::swap(leader, best);
        }
        improves
    }
}
