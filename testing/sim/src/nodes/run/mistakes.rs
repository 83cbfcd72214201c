//! Scenarios of operator mistakes on one or two machines: a clone, swapped disks, changed partition files and a wrong clock.
//!
//! Invariant: no other fault occurs during them, so the rest of the cluster must not notice the mistake.
use super::super::disk::{Medium, SimDisk};
use super::super::kafka::{PARTITIONS, TOPIC};
use super::super::mutant::Mutant;
use super::super::network::Run;
use super::super::node::DATA;
use super::super::process::{Process, Start};
use super::{STEP_MS, Simulation, TIMEOUT_MS, segments};
use base::{Disk, Mutex};
use bytes::Bytes;
use log::CheckedBatches;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The number of a clone's run, which no original reaches.
const CLONE_RUN: u64 = u64::MAX;
const YEAR_MS: i64 = 365 * 86_400_000;
/// How many segments each replica has before files are changed.
const SEGMENTS_MIN: usize = 3;

impl Simulation {
    /// A copy of a running node's disk is started on another machine: first a follower's, then the quorum leader's.
    pub(super) fn run_clones(&mut self) -> Result<(), String> {
        self.until_clients_have_begun()?;
        self.until_in_sync(self.now_ms)?;
        let leader = self.leader_terms.last().and_then(|(_, leader)| *leader).unwrap_or(0);
        let follower = (leader + 1 + self.rng.index(self.machines.len() - 1)) % self.machines.len();
        self.run_clone(follower, CLONE_RUN - 1)?;
        self.run_clone(leader, CLONE_RUN)
    }

    fn run_clone(&mut self, node: usize, number: u64) -> Result<(), String> {
        let mut copy = self.machines[node].medium.lock().clone();
        copy.process_ended();
        self.pass_time(&[10, 500])?;
        self.network.note(format_args!("a clone of node {node} starts"));
        self.network.admit_clone(Some(Run { node, number }));
        let mut clone = Process::start(Start {
            node,
            number,
            nodes: self.plan.nodes,
            settings: &self.plan.settings,
            network: &self.network,
            medium: &Arc::new(Mutex::new(copy)),
            bucket: &self.tiering.bucket,
            has_broker: true,
            level: self.machines[node].level,
            begins_timeline: false,
            mutant: self.mutant,
            rng: self.rng.fork(),
            now_ms: self.now_ms,
        });
        let registration = format!("/brokers/ids/{node}");
        let (before, begun_ms) = ((self.newest_epoch, self.ledger.created_at(&registration)), self.now_ms);
        while clone.ended().is_none() {
            self.step()?;
            clone.advance(self.now_ms);
            let is_any_out_of_sync =
                self.ledger.partitions().any(|it| it.state.isr.len() < it.replicas.len());
            if is_any_out_of_sync || before != (self.newest_epoch, self.ledger.created_at(&registration)) {
                return Err(format!("a clone of node {node} changed the quorum, a session or an ISR"));
            }
            if clone.ensemble().is_some() || self.now_ms > begun_ms + TIMEOUT_MS {
                return Err(format!("a clone of node {node} was not refused"));
            }
        }
        self.network.admit_clone(None);
        Ok(())
    }

    /// Two nodes start with each other's disks, and then with their own.
    pub(super) fn run_swapped_disks(&mut self) -> Result<(), String> {
        self.until_clients_have_begun()?;
        self.until_in_sync(self.now_ms)?;
        let one = self.rng.index(self.machines.len());
        let pair = [one, (one + 1 + self.rng.index(self.machines.len() - 1)) % self.machines.len()];
        pair.iter().try_for_each(|node| self.stop_or_kill(*node))?;
        self.swap_disks(pair);
        for node in pair {
            let before = files_of(&self.machines[node].medium.lock());
            self.start(node);
            // The process may end by itself.
            self.machines[node].disk_failed = true;
            let has_ended = self
                .wait(TIMEOUT_MS, |it| it.machines[node].process.is_none() || it.ensemble(node).is_some())?;
            if !has_ended || self.ensemble(node).is_some() {
                return Err(format!("node {node} did not refuse another member's disk"));
            }
            if files_of(&self.machines[node].medium.lock()) != before {
                return Err(format!("node {node} changed another member's disk"));
            }
        }
        self.swap_disks(pair);
        pair.iter().for_each(|node| self.machines[*node].stays_down = false);
        Ok(())
    }

    fn swap_disks(&mut self, [one, other]: [usize; 2]) {
        self.network.note(format_args!("nodes {one} and {other} swap their disks"));
        let medium = self.machines[one].medium.clone();
        self.machines[one].medium = std::mem::replace(&mut self.machines[other].medium, medium);
    }

    /// A stopped replica loses a segment, goes back to an earlier state, or gets other records at the same offsets and epochs.
    pub(super) fn run_changed_logs(&mut self) -> Result<(), String> {
        self.until_clients_have_begun()?;
        let partition = self.rng.index(PARTITIONS as usize) as i32;
        let dir = Path::new(DATA).join(format!("{TOPIC}-{partition}"));
        let earlier: Vec<Medium> =
            self.machines.iter().map(|machine| machine.medium.lock().clone()).collect();
        let bases_on = |it: &Simulation, node: usize| -> Vec<i64> {
            segments(&it.machines[node].medium.lock().list(&dir)).into_keys().collect()
        };
        let replicas: Vec<usize> =
            (0..earlier.len()).filter(|node| !bases_on(self, *node).is_empty()).collect();
        self.eventually("each replica has several segments", |it| {
            replicas.iter().all(|node| bases_on(it, *node).len() >= SEGMENTS_MIN)
        })?;
        for round in 0..3 {
            self.until_in_sync(self.now_ms)?;
            let node = *self.rng.pick(&replicas);
            self.stop_or_kill(node)?;
            self.degrade(node);
            let bases = bases_on(self, node);
            let medium = self.machines[node].medium.clone();
            let base = *self.rng.pick(&bases);
            self.network
                .note(format_args!("node {node} gets change {round} of {}, segment {base}", dir.display()));
            let changed = match round {
                0 => delete_segment(&medium, &dir, base, self.mutant == Some(Mutant::GapsUnchecked)),
                1 => rewrite_from(&medium, &dir, base),
                _ => {
                    medium.lock().copy_directory(&earlier[node], &dir);
                    if self.rng.chance(500) { rewrite_from(&medium, &dir, 0) } else { Ok(()) }
                }
            };
            changed.map_err(|error| format!("changing {}: {error}", dir.display()))?;
            self.machines[node].stays_down = false;
            self.until_in_sync(self.now_ms)?;
            self.eventually("the replicas have the same records", |it| {
                let mut logs: Vec<Vec<u8>> =
                    it.machines.iter().filter_map(|it| super::log_of(&it.medium.lock(), partition)).collect();
                logs.sort_by_key(Vec::len);
                logs.windows(2).all(|pair| pair[1].starts_with(&pair[0])) && it.is_in_sync(node)
            })?;
        }
        Ok(())
    }

    /// The clock of one node after another is wrong by years, while retention and expiry run.
    pub(super) fn run_clock_jumps(&mut self) -> Result<(), String> {
        self.until_clients_have_begun()?;
        for node in 0..self.machines.len() {
            self.until_in_sync(self.now_ms)?;
            let by_ms = self.rng.pick(&[-30, 1, 1, 10]) * YEAR_MS;
            self.network.note(format_args!("the clock of node {node} jumps by {by_ms} ms"));
            self.jump_clock(node, by_ms);
            self.pass_time(&[1_000, 4_000])?;
            if self.rng.chance(400) {
                self.end(node, false);
                self.until_in_sync(self.now_ms)?;
                self.pass_time(&[1_000])?;
            }
            self.jump_clock(node, -by_ms);
            let mut starts = (0..PARTITIONS)
                .flat_map(|partition| self.machines.iter().filter_map(move |it| it.local_offsets(partition)));
            if self.plan.settings.tiering.is_none() && starts.any(|offsets| offsets.start > 0) {
                return Err(format!("retention deleted records while the clock of node {node} was wrong"));
            }
        }
        Ok(())
    }

    fn jump_clock(&mut self, node: usize, by_ms: i64) {
        self.plan.settings.wall_skew_ms[node] += by_ms;
        self.machines[node].process.iter().for_each(|process| process.jump_wall(by_ms));
    }

    /// Ends the process of a node, and keeps the node down.
    fn stop_or_kill(&mut self, node: usize) -> Result<(), String> {
        self.machines[node].stays_down = true;
        if self.rng.chance(500) {
            self.machines[node].process.iter().for_each(Process::stop);
            self.wait(TIMEOUT_MS, |it| it.machines[node].process.is_none())?;
        }
        self.end(node, false);
        self.wait(STEP_MS, |_| false).map(drop)
    }
}

fn files_of(medium: &Medium) -> Vec<(PathBuf, Vec<u8>)> {
    medium.list(Path::new(DATA)).into_iter().map(|(path, content)| (path, content.to_vec())).collect()
}

/// Deletes all files of a segment, and the extent file if `with_extent`.
fn delete_segment(
    medium: &Arc<Mutex<Medium>>,
    dir: &Path,
    base: i64,
    with_extent: bool,
) -> std::io::Result<()> {
    let disk = SimDisk::mount(medium);
    for entry in disk.read_dir(dir)? {
        let name = entry.path.file_name().unwrap_or_default().to_string_lossy();
        if name.starts_with(&format!("{base:020}.")) || (with_extent && name.starts_with(".zoolog_extent_")) {
            disk.remove_file(&entry.path)?;
        }
    }
    disk.sync_dir(dir)
}

/// Replaces the batches from a segment on with valid ones that have the same offsets and epochs, but other timestamps.
fn rewrite_from(medium: &Arc<Mutex<Medium>>, dir: &Path, base: i64) -> std::io::Result<()> {
    let disk = SimDisk::mount(medium);
    let bases: Vec<i64> = segments(&medium.lock().list(dir)).into_keys().collect();
    for path in bases.iter().filter(|other| **other >= base).map(|base| dir.join(format!("{base:020}.log"))) {
        let mut content = Vec::new();
        for batch in CheckedBatches::without_crc(Bytes::from(disk.read_file(&path, u64::MAX)?)) {
            // A crash can leave a torn batch at the end of the file.
            let Ok(mut batch) = batch else { break };
            batch.set_create_time(batch.header().max_timestamp - 1);
            content.extend(batch.to_bytes());
        }
        disk.write_file_atomic(&path, &content)?;
    }
    Ok(())
}
