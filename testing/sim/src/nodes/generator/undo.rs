//! The history of the znodes: a read of an earlier state, and the undo of a deletion.
use super::execute::{Outcome, PROGRESS_MS, done, skipped};
use super::model::Check;
use super::simulation::{Ended, Simulation, run_in};
use super::znodes::{CONFIG, LOCKS, identities};
use history::History;
use jute::history::{Accident, AccidentKind, HistoryRequest, HistoryResponse, Operation, Point};
use tree::{ANY_VERSION, Op, Request};

pub(super) fn request(operation: Operation, path: &str) -> HistoryRequest {
    let (depth, limit, data_bytes_max) = (-1, i32::MAX, i32::MAX);
    HistoryRequest { operation, path: path.into(), depth, limit, data_bytes_max, ..Default::default() }
}

impl Simulation {
    pub(super) fn call_history(
        &mut self,
        node: usize,
        request: HistoryRequest,
    ) -> Result<Option<HistoryResponse>, Ended> {
        let Some((process, ensemble)) = self.serving(node).and_then(|it| Some((it, it.ensemble()?))) else {
            return Ok(None);
        };
        let call = run_in(process, PROGRESS_MS / 4, async move {
            let auth = identities();
            let write = |ops| async { ensemble.write(None, &auth, Request::Multi(ops)).await.map(drop) };
            History::new(ensemble.clone()).execute(auth.clone(), request, write, || false).await
        });
        self.complete(call)
    }

    /// Reads the znode of the compare-and-set as it was after one of its writes. `age` counts from the newest.
    pub(super) fn read_history(&mut self, node: usize, age: usize) -> Outcome {
        let values = self.model.borrow().config_values.clone();
        let value = values.iter().rev().cycle().nth(age).filter(|_| node / self.setup.nodes == self.active);
        let Some(written) = value else { return skipped() };
        let request = HistoryRequest { to: Point::Zxid(written.zxid), ..request(Operation::Read, CONFIG) };
        let Some(response) = self.call_history(node, request)? else { return Ok("no response".to_owned()) };
        // The history of a node starts at its last snapshot from the leader, and at a new timeline.
        if response.err != 0 {
            return Ok(format!("refused: {}", response.message));
        }
        let found = response.entries.first().and_then(|it| it.after.as_ref()?.data.clone());
        if found != Some(written.value.to_string().into()) {
            let text = format!("the history of node {node} has {found:?} in {CONFIG} instead of {written:?}");
            self.report(Check::ZnodeLost, text);
        }
        done(self.active)
    }

    /// Deletes all locks with their parent, and undoes that on another node. The judge then requires the same values, and new
    /// sequence numbers.
    pub(super) fn delete_and_undo(&mut self, node: usize, undo_at: usize) -> Outcome {
        let cluster = node / self.setup.nodes;
        if cluster != self.active || !self.has_znodes() {
            return skipped();
        }
        self.with_paused_applications(|simulation| {
            simulation.check()?;
            if !simulation.delete_locks(node)? {
                return skipped();
            }
            let accident = Accident {
                kind: AccidentKind::Delete,
                path: LOCKS.into(),
                recursive: false,
                until: Point::Now,
            };
            let undo = HistoryRequest {
                from: Point::Oldest,
                apply: true,
                accident: Some(accident),
                ..request(Operation::UndoLast, LOCKS)
            };
            let response = simulation.call_history(undo_at, undo)?;
            if !response.as_ref().is_some_and(|it| it.err == 0 && it.failures == 0) {
                return Err(simulation
                    .fail(Check::NoProgress, format!("without any fault, an undo gets {response:?}")));
            }
            // A failover before the undo was copied loses them again.
            let ensemble = simulation.serving(undo_at).and_then(|it| it.ensemble());
            let (zxid, now_ms) =
                (ensemble.map_or(0, |it| it.read(|view| view.last_zxid().0)), simulation.hosts.now_ms);
            for (_, znode) in
                simulation.model.borrow_mut().history.znodes.iter_mut().filter(|it| it.0.starts_with(LOCKS))
            {
                (znode.zxid, znode.sent_ms) = (zxid, now_ms);
            }
            simulation.changed_ms = now_ms;
            simulation.check()?;
            done(cluster)
        })
    }

    /// Returns whether there were any.
    fn delete_locks(&mut self, node: usize) -> Result<bool, Ended> {
        let locks = self.values_at(node).into_keys().filter(|path| path.starts_with(LOCKS));
        let mut ops: Vec<Op> =
            locks.map(|path| Op::Delete { path: path.into(), version: ANY_VERSION }).collect();
        let found = self.serving(node).and_then(|it| Some((it, it.ensemble()?)));
        let Some((process, ensemble)) = found.filter(|_| !ops.is_empty()) else { return Ok(false) };
        ops.push(Op::Delete { path: LOCKS.into(), version: ANY_VERSION });
        let deletion = async move { ensemble.write(None, &identities(), Request::Multi(ops)).await.is_ok() };
        let deletion = run_in(process, PROGRESS_MS, deletion);
        Ok(self.complete(deletion)? == Some(true))
    }
}
