//! The restores of znodes in a running cluster: `zoolog restore` of a subtree, and `zoolog snapshot restore`.
//!
//! Invariant: the selected znodes of applications get exactly their saved values. Nothing else may change, and no counter goes back.
use super::execute::{Outcome, PROGRESS_MS, done, skipped};
use super::model::{Check, Znode};
use super::simulation::{Ended, Simulation, run_in};
use super::steps::Subtree;
use super::undo::request;
use super::znodes::{CONFIG, LOCKS, Values};
use ensemble::Ensemble;
use history::{Restore, Znodes};
use jute::history::{HistoryRequest, Operation, Point};
use tree::{AuthId, Owner, Request, View, Zxid};

/// The result of `zoolog snapshot save`.
#[derive(Clone)]
pub(super) struct Snapshot {
    file: Vec<u8>,
    values: Values,
}

/// What `/commands/snapshot` does after the authorization.
fn save(ensemble: &Ensemble) -> Result<(Vec<u8>, Zxid), String> {
    let (mut znodes, mut file) = (Znodes::default(), Vec::new());
    let last = ensemble.copy_tree(|view| {
        let session = match view {
            View::Session(session) => Some(session.id),
            View::Node(node) => {
                if let Owner::Session(id) = node.owner {
                    Some(id)
                } else {
                    None
                }
            }
        };
        if session.is_none_or(ensemble::is_of_a_client) {
            znodes.add(view);
        }
    })?;
    takeover::write_snapshot(&mut file, &znodes, last).map_err(|error| error.to_string())?;
    Ok((file, last))
}

/// What `/commands/restore` does after the authorization.
async fn restore(ensemble: Ensemble, file: Vec<u8>) -> Result<(), String> {
    let mut wanted = takeover::read_snapshot(&file[..]).map_err(|error| error.to_string())?.znodes;
    takeover::settle(&mut wanted).map_err(|error| error.to_string())?;
    let kafka = ensemble.read(|view| takeover::recorded_kafka_chroot(view.tree()));
    let (kafka, mut live) = (kafka.map_err(|error| error.to_string())?, Znodes::default());
    ensemble.copy_tree(|view| live.add(view))?;
    let mut restore = Restore::new(live, kafka.as_ref(), wanted);
    restore.read_history(&ensemble)?;
    for (ops, _) in restore.transactions(usize::MAX, usize::MAX) {
        let written = ensemble.write(None, &[AuthId::superuser()], Request::Multi(ops)).await;
        written.map_err(|refusal| format!("{refusal:?}"))?;
    }
    match restore.conflicts() {
        [] => Ok(()),
        conflicts => Err(format!("conflicts at {conflicts:?}")),
    }
}

impl Simulation {
    fn can_restore_at(&self, node: usize) -> bool {
        node / self.setup.nodes == self.active && self.has_znodes()
    }

    /// Saves a snapshot, and notes its zxid as the point of later restores of subtrees.
    pub(super) fn save_snapshot(&mut self, node: usize) -> Outcome {
        if !self.can_restore_at(node) {
            return skipped();
        }
        self.settle(self.active)?;
        let Some((process, ensemble)) = self.serving(node).and_then(|it| Some((it, it.ensemble()?))) else {
            return skipped();
        };
        let (file, zxid) = process.look(|| save(&ensemble)).map_err(|error| {
            self.fail(Check::NoProgress, format!("without any fault, a snapshot fails: {error}"))
        })?;
        self.snapshot = Some(Snapshot { file, values: self.values_at(node) });
        self.model.borrow_mut().restore_point = Some(zxid.0);
        done(self.active)
    }

    /// `zoolog restore PATH --at ZXID`: a preview, and then its writes.
    pub(super) fn restore_subtree(&mut self, node: usize, subtree: Subtree) -> Outcome {
        let point = self.model.borrow().restore_point.filter(|_| self.can_restore_at(node));
        let Some((zxid, snapshot)) = point.zip(self.snapshot.clone()) else { return skipped() };
        let path = match subtree {
            Subtree::Locks => LOCKS,
            Subtree::Config => CONFIG,
            Subtree::Root => "/",
        };
        // The command refuses a path that did not exist then.
        let existed = subtree == Subtree::Root || snapshot.values.keys().any(|it| it.starts_with(path));
        self.restore_values(node, path, &snapshot.values, |simulation| {
            let preview = HistoryRequest { from: Point::Zxid(zxid), ..request(Operation::Restore, path) };
            let mut response = simulation.call_history(node, preview.clone())?;
            if let Some(it) = response.as_ref().filter(|it| it.err == 0 && it.changes > 0) {
                let (from, to) = (Point::Zxid(it.from_zxid), Point::Zxid(it.to_zxid));
                response =
                    simulation.call_history(node, HistoryRequest { from, to, apply: true, ..preview })?;
            }
            match response {
                Some(it) if it.err == 0 && it.failures == 0 => Ok(None),
                Some(it) if it.err != 0 && (!existed || simulation.history_starts_after(node, zxid)) => {
                    Ok(Some(format!("refused: {}", it.message)))
                }
                _ => Err(simulation
                    .fail(Check::NoProgress, format!("without any fault, a restore gets {response:?}"))),
            }
        })
    }

    /// The history of a node starts at its last snapshot from the leader, and at a new timeline.
    fn history_starts_after(&self, node: usize, zxid: i64) -> bool {
        let Some((process, ensemble)) = self.serving(node).and_then(|it| Some((it, it.ensemble()?))) else {
            return false;
        };
        process.look(|| ensemble.retained_log(&|| Ok(())).is_ok_and(|log| log.oldest_zxid().0 > zxid))
    }

    /// In one cluster, the snapshot can be from before a restore of the disks or an import.
    pub(super) fn restore_snapshot(&mut self, node: usize) -> Outcome {
        let is_usable = !self.setup.two_clusters || self.model.borrow().restore_point.is_some();
        let snapshot = self.snapshot.clone().filter(|_| is_usable && self.can_restore_at(node));
        let Some(Snapshot { file, values }) = snapshot else { return skipped() };
        self.restore_values(node, "/", &values, |simulation| {
            let process = simulation.serving(node);
            let call = process.and_then(|it| Some(run_in(it, PROGRESS_MS, restore(it.ensemble()?, file))));
            match call.map(|call| simulation.complete(call)).transpose()?.flatten() {
                Some(Ok(())) => Ok(None),
                result => Err(simulation.fail(
                    Check::NoProgress,
                    format!("without any fault, a snapshot restore gets {result:?}"),
                )),
            }
        })
    }

    /// Runs a command that must return the znodes below `path` to their `saved` values, or change nothing and return its refusal.
    fn restore_values(
        &mut self,
        node: usize,
        path: &str,
        saved: &Values,
        command: impl FnOnce(&mut Simulation) -> Result<Option<String>, Ended>,
    ) -> Outcome {
        self.with_paused_applications(|simulation| {
            simulation.check()?;
            let before = simulation.values_at(node);
            let refusal = command(simulation)?;
            let is_restored = |it: &str| refusal.is_none() && it.starts_with(path);
            let kept = before.iter().filter(|(it, _)| !is_restored(it));
            let restored = saved.iter().filter(|(it, _)| is_restored(it));
            let expected: Values = kept.chain(restored).map(|(path, value)| (path.clone(), *value)).collect();
            let changes = simulation.record_restored_values(node, &before, &expected);
            simulation.check()?;
            simulation.require_values(&expected)?;
            Ok(refusal.unwrap_or(format!("{}; znodes changed: {changes}", done(simulation.active)?)))
        })
    }

    /// Returns how many znodes have changed. A failover before the restore was copied can undo these changes.
    fn record_restored_values(&mut self, node: usize, before: &Values, after: &Values) -> usize {
        let ensemble = self.serving(node).and_then(|it| it.ensemble());
        let (zxid, sent_ms) =
            (ensemble.map_or(0, |it| it.read(|view| view.last_zxid().0)), self.hosts.now_ms);
        let znodes = &mut self.model.borrow_mut().history.znodes;
        let deleted = Vec::from_iter(before.keys().filter(|path| !after.contains_key(*path)));
        let written = Vec::from_iter(after.iter().filter(|(path, value)| before.get(*path) != Some(value)));
        znodes.retain(|path, _| !deleted.contains(&path));
        znodes.extend(written.iter().map(|&(path, &value)| (path.clone(), Znode { value, zxid, sent_ms })));
        self.changed_ms = sent_ms;
        deleted.len() + written.len()
    }

    /// Other checks accept additional znodes and later values, because writes can have unknown outcomes.
    fn require_values(&mut self, expected: &Values) -> Result<(), Ended> {
        let began_ms = self.hosts.now_ms;
        for node in self.hosts.nodes_of(self.active) {
            while self.values_at(node) != *expected {
                let found = self.values_at(node);
                let text = format!("after a restore, node {node} has {found:?} instead of {expected:?}");
                self.require_in_time(began_ms, Check::ZnodeLost, text)?;
                self.wait(200)?;
            }
        }
        Ok(())
    }
}
