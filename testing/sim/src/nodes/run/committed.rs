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

#[cfg(test)]
mod tests {
    use super::super::super::disk::SimDisk;
    use super::super::super::zk::Ledger;
    use super::*;
    use base::{Disk, Mutex};
    use log::{BatchBuilder, RecordHeader};
    use std::sync::Arc;

    fn control_batch(offset: i64) -> Vec<u8> {
        let (mut builder, no_headers) = (BatchBuilder::new(offset).control(), [] as [RecordHeader<'_>; 0]);
        builder.append(0, Some(&[0, 0, 0, 2]), None, &no_headers).unwrap();
        builder.build().unwrap().to_bytes().to_vec()
    }

    #[test]
    fn the_ledger_reads_entries_that_are_archived_and_deleted_in_the_step_of_their_commit() {
        let (medium, dir) = (Arc::new(Mutex::new(Medium::default())), Path::new(DATA).join(ZNODES));
        let disk = SimDisk::mount(&medium);
        let path = |base: i64, suffix: &str| dir.join(format!("{base:020}.{suffix}"));
        disk.create_dir_all(&dir).unwrap();
        disk.write_file_atomic(&path(0, "log"), &[control_batch(0), control_batch(1)].concat()).unwrap();
        disk.write_file_atomic(&path(2, "log"), &control_batch(2)).unwrap();
        disk.rename(&path(0, "log"), &path(0, "log.history")).unwrap();
        disk.remove_file(&path(0, "log.history")).unwrap();

        let medium = medium.lock();
        let live = segments(&medium.list(&dir));
        let gap = Ledger::default().follow(0, &live, &[], 0, 3, 0).unwrap_err();
        assert_eq!(gap, "node 0 goes from 0 to 2 in __znodes");
        let mut ledger = Ledger::default();
        assert_eq!(ledger.follow(0, &live, &medium.archived_segments(), 0, 3, 0), Ok(3));
        assert_eq!(ledger.end(), 3);
    }
}
