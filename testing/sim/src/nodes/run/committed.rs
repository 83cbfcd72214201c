//! Reads the committed entries of `__znodes` from a node's disk into the ledger, after each step of the node.
//!
//! Invariant: the ledger gets every committed entry, even if the node commits it, writes a snapshot, and archives and deletes its
//! segment within one step.
use super::super::damage::ZNODES;
use super::super::disk::Medium;
use super::super::node::DATA;
use super::{Simulation, segments};
use std::path::Path;

impl Simulation {
    /// Reads the entries that the node reports as committed.
    pub(super) fn follow(&mut self, node: usize) -> Result<(), String> {
        let machine = &mut self.machines[node];
        let Some(process) = &mut machine.process else { return Ok(()) };
        let Some(topic) = process.topic().filter(|_| self.plan.scenario.has_one_history()) else {
            return Ok(());
        };
        if process.followed.is_some_and(|followed| followed >= topic.high_watermark()) {
            return Ok(());
        }
        let medium = machine.medium.lock();
        let from = process.followed.unwrap_or(0);
        let end = topic.high_watermark();
        machine.committed_end = end;
        let known = self.ledger.end();
        let listed = medium.list(&Path::new(DATA).join(ZNODES));
        let (live, archived) = (segments(&listed), medium.archived_segments());
        let followed = self.ledger.follow(node, &live, &archived, from, end, self.now_ms);
        if self.ledger.end() > known && live.keys().next().is_some_and(|start| *start > known) {
            self.network.note(format_args!("read offset {known} from an archived segment of node {node}"));
        }
        for (zxid, path, data) in self.ledger.kafka_changes(known) {
            self.network.note(format_args!("{zxid} {path} = {}", String::from_utf8_lossy(data)));
        }
        let followed = match followed {
            // The other nodes have the data that this disk has lost.
            Err(_) if machine.disk_failed => return Ok(()),
            followed => followed.map_err(|what| format!("{what}; its files: {}", files(&medium)))?,
        };
        process.followed = Some(followed);
        Ok(())
    }
}

/// A human-readable list of the files of a node's znode log, with their sizes.
fn files(medium: &Medium) -> String {
    let files = medium.list(&Path::new(DATA).join(ZNODES)).into_iter();
    let shown: Vec<String> =
        files.map(|(path, content)| format!("{} ({})", path.display(), content.len())).collect();
    shown.join(", ")
}
