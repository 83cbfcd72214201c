//! Any subset of the nodes returns to an earlier state or to an empty disk, with or without a new timeline, while the voters change.
//!
//! Acknowledged writes can be lost here, so the ledger and the usual clients do not apply. Invariants, once all nodes run again:
//! they converge to equal trees and logs without an operator; an acknowledged znode or record that was still on a disk is served or
//! in a file that was set aside; and its loss is reported, for a znode if that disk showed it as committed. [`RevertedRecord`] has
//! the exact rule for records. An operator acts only if a node advises an unclean election for a log that the revert has removed.
use super::super::damage::{self, ZNODES};
use super::super::disk::Medium;
use super::super::kafka::{PARTITIONS, TOPIC};
use super::super::node::DATA;
use super::super::process::Process;
use super::super::reverted_record::RevertedRecord;
use super::super::writer::{self, Acknowledged, DIGITS, RECORD, ZNODE};
use super::{Simulation, TIMEOUT_MS, log_of};
use base::Mutex;
use log::{Checkpoint, Notice};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The time between two writes.
const WRITE_INTERVAL_MS: u64 = 30;

/// The state of the scenario.
#[derive(Default)]
struct Rollback {
    acknowledged: Arc<Mutex<Acknowledged>>,
    /// How many writes were sent.
    sent: u64,
    /// Oldest first.
    backups: Vec<Backup>,
    /// The acknowledged records that the partitions lacked after the previous revert.
    lost_records: BTreeSet<String>,
    /// Each node and partition without a log on the disk directly after the last revert.
    absent_logs: Vec<(usize, i32)>,
}

/// Copies of all disks at one time.
struct Backup {
    disks: Vec<Medium>,
    /// How many records had been acknowledged.
    records: usize,
}

/// What a revert has done.
struct Revert {
    /// The node on which a timeline begins, if any.
    first: Option<usize>,
    /// How many records had been acknowledged at the time of the newest disk that remains.
    records: usize,
}

/// What the disks contained after a revert.
#[derive(Default)]
struct Evidence {
    /// The acknowledged znodes that were on a disk.
    stored: BTreeSet<String>,
    /// Those that a disk showed as committed.
    committed: BTreeSet<String>,
    /// The acknowledged records that were in a partition's segments.
    records: BTreeSet<String>,
    /// The records that a disk had below its checkpointed high watermark.
    committed_records: BTreeSet<String>,
    /// The records that were acknowledged after the time of every disk. It is empty if a timeline announces the revert.
    records_after_backups: BTreeSet<String>,
    /// How many znodes and records had been acknowledged.
    counts: (usize, usize),
}

impl Simulation {
    pub(super) fn run_rollback(&mut self) -> Result<(), String> {
        let mut run = Rollback::default();
        self.next_fault_ms = u64::MAX;
        self.converge(&mut run)?;
        for _ in 0..self.rng.between(1, 2) {
            self.make_history(&mut run)?;
            self.stop_all()?;
            let revert = self.revert_disks(&run);
            let evidence = self.evidence(&run, &revert);
            run.absent_logs = self.absent_logs();
            self.start_after_revert(&mut run, revert.first)?;
            self.converge(&mut run)?;
            self.check_losses(&run, &evidence)?;
            run.lost_records = self.lost_records(&run);
            self.acknowledge_losses()?;
        }
        self.writes = run.acknowledged.lock().znodes.len() as u64;
        Ok(())
    }

    /// Writes and changes the voters for this long.
    fn work(&mut self, run: &mut Rollback, ms: u64) -> Result<(), String> {
        for _ in 0..ms.div_ceil(WRITE_INTERVAL_MS) {
            let node = self.rng.index(self.machines.len());
            run.sent += 1;
            let machine = &self.machines[node];
            if let Some(process) =
                machine.process.as_ref().filter(|it| it.serves() && machine.paused_until_ms.is_none())
                && let Some((ensemble, frontend)) = process.ensemble().zip(process.kafka())
            {
                process.spawn(writer::create_znode(ensemble.clone(), run.sent, run.acknowledged.clone()));
                process.spawn(writer::produce(frontend, self.plan.nodes, run.sent, run.acknowledged.clone()));
                let directories = |node: usize| self.machines[node].directory;
                let voters = ensemble
                    .voter_ids()
                    .into_iter()
                    .map(|id| (id, directories(id as usize).unwrap_or_default()));
                self.operator.tick(self.now_ms, &[voters.collect::<BTreeMap<_, _>>()], true, directories);
            }
            self.wait(WRITE_INTERVAL_MS, |_| false)?;
        }
        Ok(())
    }

    /// Writes and takes backups, with or without the plan's faults.
    fn make_history(&mut self, run: &mut Rollback) -> Result<(), String> {
        if self.rng.chance(700) {
            self.schedule_fault();
        }
        for _ in 0..3 {
            let disks = self.machines.iter().map(|machine| machine.medium.lock().clone()).collect();
            let records = run.acknowledged.lock().records.len();
            run.backups.push(Backup { disks, records });
            // Elections make it likely that both histories use the same epoch.
            if let Some((_, Some(leader))) =
                self.leader_terms.last().copied().filter(|_| self.rng.chance(500))
            {
                self.end(leader, false);
            }
            let ms = self.rng.between(100, 1_000);
            self.work(run, ms)?;
        }
        self.next_fault_ms = u64::MAX;
        Ok(())
    }

    fn stop_all(&mut self) -> Result<(), String> {
        let is_clean = self.rng.chance(500);
        for machine in &mut self.machines {
            machine.stays_down = true;
            machine.process.iter().filter(|_| is_clean).for_each(Process::stop);
        }
        self.wait(if is_clean { 2_000 } else { 0 }, |it| it.machines.iter().all(|it| it.process.is_none()))?;
        (0..self.machines.len()).for_each(|node| self.end(node, false));
        self.network.heal();
        self.cuts.clear();
        Ok(())
    }

    /// Reverts or empties disks.
    fn revert_disks(&mut self, run: &Rollback) -> Revert {
        let (nodes, common) = (self.machines.len(), self.rng.index(run.backups.len()));
        // One of the first voters keeps some data.
        let survivor = self.rng.index(self.plan.settings.voters);
        let (all_records, mut records) = (run.acknowledged.lock().records.len(), 0);
        for node in 0..nodes {
            let age = if self.rng.chance(600) { common } else { self.rng.index(run.backups.len()) };
            let (machine, backup) = (&mut self.machines[node], &run.backups[age].disks[node]);
            let mut medium = machine.medium.lock();
            let (what, records_of_disk) = match self.rng.below(10) {
                0..5 => {
                    medium.restore_medium(backup.clone());
                    ("an older disk", run.backups[age].records)
                }
                5 if is_same_disk(&medium, backup) => {
                    medium.copy_directory(backup, &znodes_dir());
                    ("an older znode log", all_records)
                }
                6 if node != survivor => {
                    medium.replace();
                    ("an empty disk", 0)
                }
                _ => ("its current disk", all_records),
            };
            records = records_of_disk.max(records);
            *medium.pending_faults() = Default::default();
            (machine.directory, machine.dies_with_power) = (None, false);
            self.network.note(format_args!("node {node} gets {what}; backup {age}"));
        }
        let announced = self.rng.chance(400).then_some(survivor);
        let first = announced.inspect(|node| self.machines[*node].begins_timeline = true);
        Revert { first, records }
    }

    fn evidence(&self, run: &Rollback, revert: &Revert) -> Evidence {
        let acknowledged = run.acknowledged.lock();
        let counts = (acknowledged.znodes.len(), acknowledged.records.len());
        let mut evidence = Evidence { counts, ..Evidence::default() };
        if revert.first.is_none() {
            let values = acknowledged.records[revert.records..].iter().map(|(value, _)| value);
            evidence.records_after_backups.extend(values.cloned());
        }
        for machine in &self.machines {
            let medium = machine.medium.lock();
            let logs: Vec<Vec<u8>> = (0..PARTITIONS).filter_map(|it| log_of(&medium, it)).collect();
            let records = names_in(logs.iter().map(Vec::as_slice), RECORD);
            let values = acknowledged.records.iter().map(|(value, _)| value);
            evidence.records.extend(values.filter(|value| records.contains(*value)).cloned());
            evidence.committed_records.extend((0..PARTITIONS).flat_map(|it| committed_records(&medium, it)));
            let committed_end = damage::committed_end(&medium).max(damage::snapshot_end(&medium));
            let files = damage::files(&medium, ZNODES, "log").into_iter().chain(damage::files(
                &medium,
                ZNODES,
                "checkpoint",
            ));
            let stored = names_in(files.map(|(_, content)| content), ZNODE);
            for (path, zxid) in acknowledged.znodes.iter().filter(|(path, _)| stored.contains(path)) {
                evidence.stored.insert(path.clone());
                evidence.committed.extend((*zxid < committed_end).then(|| path.clone()));
            }
        }
        evidence
    }

    /// Starts the nodes in any order. Some crash in the middle of a disk operation soon after.
    fn start_after_revert(&mut self, run: &mut Rollback, first: Option<usize>) -> Result<(), String> {
        let mut order = self.shuffled_nodes();
        if self.rng.chance(700) {
            order.sort_by_key(|node| Some(*node) != first);
        }
        for node in order {
            let machine = &mut self.machines[node];
            (machine.stays_down, machine.starts_at_ms) = (false, self.now_ms);
            machine.medium.lock().pending_faults().dies_after =
                self.rng.chance(300).then(|| self.rng.below(80));
            if self.rng.chance(300) {
                self.operator.choose_change();
            }
            let ms = *self.rng.pick(&[10, 400, 2_000]);
            self.work(run, ms)?;
        }
        Ok(())
    }

    /// Requires that znodes and all partitions accept writes, and that all replicas then become equal.
    fn converge(&mut self, run: &mut Rollback) -> Result<(), String> {
        let deadline_ms = self.now_ms + TIMEOUT_MS;
        let records = run.acknowledged.lock().records.len();
        let accepts_writes = |run: &Rollback| {
            let written: BTreeSet<i32> =
                run.acknowledged.lock().records[records..].iter().map(|it| it.1).collect();
            written.len() == PARTITIONS as usize
        };
        while !accepts_writes(run)
            || !self.machines.iter().all(|it| it.process.as_ref().is_some_and(Process::serves))
        {
            if self.now_ms > deadline_ms {
                return Err(format!(
                    "the cluster does not accept writes on all nodes after a revert: {}",
                    self.state()
                ));
            }
            if self.now_ms + TIMEOUT_MS / 2 > deadline_ms {
                self.elect_as_advised(run);
            }
            self.work(run, 100)?;
        }
        let deadline_ms = self.now_ms + TIMEOUT_MS;
        loop {
            self.wait(200, |_| false)?;
            match self.difference() {
                None => return Ok(()),
                Some(what) if self.now_ms > deadline_ms => {
                    return Err(format!("{what} after a revert: {}", self.state()));
                }
                Some(_) => {}
            }
        }
    }

    fn absent_logs(&self) -> Vec<(usize, i32)> {
        let all = (0..self.machines.len()).flat_map(|node| (0..PARTITIONS).map(move |it| (node, it)));
        all.filter(|(node, it)| log_of(&self.machines[*node].medium.lock(), *it).is_none()).collect()
    }

    /// Requests an unclean election for each offline partition whose ISR member has lost its log in the revert and advises one.
    fn elect_as_advised(&self, run: &Rollback) {
        for &(node, partition) in &run.absent_logs {
            let name = format!("{TOPIC}-{partition}");
            let mut problems = self.ensemble(node).into_iter().flat_map(|it| it.world().problems.list());
            if !problems.any(|it| {
                it.kind == "partition_directory_missing"
                    && it.subject == name
                    && it.message.contains("`zoolog partition elect --unclean`")
            }) {
                continue;
            }
            self.network.note(format_args!("the operator requests an unclean election for {name}"));
            for process in self.machines.iter().filter_map(|it| it.process.as_ref()) {
                if let Some(frontend) = process.kafka() {
                    process.spawn(writer::elect_uncleanly(frontend, partition));
                }
            }
        }
    }

    /// What differs between the nodes.
    fn difference(&self) -> Option<&'static str> {
        let tree = |node: usize| {
            let ensemble = self.machines[node].process.as_ref().filter(|it| it.serves())?.ensemble()?;
            Some(ensemble.read(|view| (view.last_zxid(), view.tree().digest())))
        };
        if tree(0).is_none() || (1..self.machines.len()).any(|node| tree(node) != tree(0)) {
            return Some("the trees differ");
        }
        let mut batches = BTreeMap::new();
        for machine in &self.machines {
            for (offset, batch) in damage::flushed_batches(&machine.medium.lock(), ZNODES) {
                if *batches.entry(offset).or_insert_with(|| batch.clone()) != batch {
                    return Some("the znode logs differ");
                }
            }
        }
        self.ends_of_partitions().is_none().then_some("the replicas of a partition differ")
    }

    fn check_losses(&self, run: &Rollback, evidence: &Evidence) -> Result<(), String> {
        let acknowledged = run.acknowledged.lock();
        let on_disks = |prefix: &str| -> BTreeSet<String> {
            let names =
                |medium: &Medium| names_in(medium.list(Path::new(DATA)).into_iter().map(|it| it.1), prefix);
            self.machines.iter().flat_map(|machine| names(&machine.medium.lock())).collect()
        };
        let ensemble = self.ensemble(0).ok_or("node 0 is down")?;
        let is_lost = |path: &&String| ensemble.read(|view| view.tree().get(path).is_none());
        let later = acknowledged.znodes[evidence.counts.0..].iter().map(|(path, _)| path);
        let kept = on_disks(ZNODE);
        if let Some(path) = evidence.stored.iter().chain(later).filter(is_lost).find(|it| !kept.contains(*it))
        {
            return Err(format!("the acknowledged znode {path} was discarded without being set aside"));
        }
        let is_reported =
            self.notices().iter().any(|(_, path)| *path == Notice::RecordsSetAside.path(&znodes_dir()));
        if let Some(path) = evidence.committed.iter().find(is_lost).filter(|_| !is_reported) {
            return Err(format!("the committed znode {path} is lost, and no node reports it"));
        }
        let (in_logs, copies) = (self.records_in_logs(), on_disks(RECORD));
        let is_reported = !self.notices().is_empty();
        let later = acknowledged.records[evidence.counts.1..].iter().map(|(value, _)| value);
        for value in evidence.records.iter().chain(later) {
            let record = RevertedRecord {
                was_lost_earlier: run.lost_records.contains(value),
                was_acknowledged_after_backups: evidence.records_after_backups.contains(value),
                was_committed_on_disk: evidence.committed_records.contains(value),
                is_in_log: in_logs.contains(value),
                is_on_disk: copies.contains(value),
            };
            if let Some(violation) = record.violation(is_reported) {
                return Err(format!("the acknowledged {value} {violation}"));
            }
        }
        Ok(())
    }

    /// The records of all partitions. Their replicas must be equal.
    fn records_in_logs(&self) -> BTreeSet<String> {
        let log = |partition| self.machines.iter().find_map(|it| log_of(&it.medium.lock(), partition));
        let logs: Vec<Vec<u8>> = (0..PARTITIONS).filter_map(log).collect();
        names_in(logs.iter().map(Vec::as_slice), RECORD)
    }

    /// The acknowledged records that the partitions lack.
    fn lost_records(&self, run: &Rollback) -> BTreeSet<String> {
        let (in_logs, acknowledged) = (self.records_in_logs(), run.acknowledged.lock());
        let values = acknowledged.records.iter().map(|(value, _)| value);
        values.filter(|value| !in_logs.contains(*value)).cloned().collect()
    }

    /// The node and the file of each loss that is reported.
    fn notices(&self) -> Vec<(usize, PathBuf)> {
        let problems =
            |node: usize| self.ensemble(node).into_iter().flat_map(|it| it.world().problems.list());
        let losses = (0..self.machines.len()).flat_map(|node| problems(node).map(move |it| (node, it)));
        let losses = losses.filter(|(_, it)| it.kind.starts_with("records_"));
        losses.map(|(node, it)| (node, Path::new(&it.subject).join(format!("{}.txt", it.kind)))).collect()
    }

    fn acknowledge_losses(&mut self) -> Result<(), String> {
        self.machines.iter().for_each(|machine| machine.medium.lock().pending_faults().dies_after = None);
        for (node, path) in self.notices() {
            let ensemble = self.ensemble(node).ok_or("a node is down")?;
            ensemble
                .world()
                .disk
                .remove_file(&path)
                .map_err(|error| format!("{}: {error}", path.display()))?;
        }
        self.until(self.now_ms, "the acknowledged losses are no longer reported", |it| {
            it.notices().is_empty()
        })
    }
}

/// Whether a backup has the same directory ID as a disk.
fn is_same_disk(medium: &Medium, backup: &Medium) -> bool {
    let identity = Path::new(DATA).join("meta.properties");
    medium.list(&identity) == backup.list(&identity)
}

/// The records of a partition that a disk has below its checkpointed high watermark.
fn committed_records(medium: &Medium, partition: i32) -> BTreeSet<String> {
    let high_watermark = checkpointed_high_watermark(medium, partition).unwrap_or(0);
    let mut committed = Vec::new();
    for (path, content) in damage::files(medium, &format!("{TOPIC}-{partition}"), "log") {
        let (batches, _) = damage::batches(&path, content);
        let below = batches.iter().filter(|batch| batch.end_offset <= high_watermark);
        committed.extend(below.map(|batch| &content[batch.at..batch.at + batch.size]));
    }
    names_in(committed, RECORD)
}

fn checkpointed_high_watermark(medium: &Medium, partition: i32) -> Option<i64> {
    let (_, content) = medium.list(&Path::new(DATA).join(Checkpoint::HighWatermark.file_name())).pop()?;
    let prefix = format!("{TOPIC} {partition} ");
    std::str::from_utf8(content).ok()?.lines().find_map(|line| line.strip_prefix(&prefix))?.parse().ok()
}

fn znodes_dir() -> PathBuf {
    Path::new(DATA).join(ZNODES)
}

/// The names of the writes in these files.
fn names_in<'a>(files: impl IntoIterator<Item = &'a [u8]>, prefix: &str) -> BTreeSet<String> {
    let length = prefix.len() + DIGITS;
    let windows = files.into_iter().flat_map(|content| content.windows(length));
    let names =
        windows.filter(|window| window[0] == prefix.as_bytes()[0] && window.starts_with(prefix.as_bytes()));
    names.map(|name| String::from_utf8_lossy(name).into_owned()).collect()
}
