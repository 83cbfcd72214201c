//! The tree received from a leader so far, and the file that keeps it between runs of the import.
//!
//! Invariant: no node treats that file as a snapshot, so an old tree cannot be mistaken for the final one.
//! Tested in `compat/moving/test_new_hosts.py`.
use base::Disk;
use history::znodes::Znodes;
use std::path::Path;
use takeover::zookeeper::{Parsed, Replay, Txn, damaged, digest};
use takeover::{Result, failed, files, read_snapshot, write_snapshot};
use tree::Zxid;

/// A leader's tree.
pub(super) struct Followed {
    replay: Replay,
    /// The epoch of the last leader; 0 until one has responded in this run.
    pub(super) epoch: i64,
    /// The epoch of the last leader that has reported this tree as up to date.
    pub(super) synced_epoch: i64,
    pub(super) last: Zxid,
    /// The leader's digest of its tree after `last`.
    pub(super) digest: Option<u64>,
    /// No client has written after this transaction.
    pub(super) last_client_write: Zxid,
}

impl Followed {
    pub(super) fn new(znodes: Znodes, last: Zxid) -> Followed {
        Followed {
            replay: Replay::new(znodes),
            epoch: 0,
            synced_epoch: 0,
            last,
            digest: None,
            last_client_write: last,
        }
    }

    /// The tree of a server that has nothing, to which a leader sends its whole tree.
    pub(super) fn empty() -> Followed {
        Followed::new(Znodes::new_tree(), Zxid(0))
    }

    /// What an earlier run has saved, or else the empty tree.
    pub(super) fn load(disk: &dyn Disk, file: &Path) -> Followed {
        let saved = files::reader(disk, file).ok().and_then(|stream| read_snapshot(stream).ok());
        match saved.and_then(|saved| Some((saved.last_zxid?, saved.znodes))) {
            Some((last, znodes)) => Followed::new(znodes, last),
            None => Followed::empty(),
        }
    }

    pub(super) fn save(&self, disk: &dyn Disk, file: &Path) -> Result<()> {
        let part = file.with_extension("part");
        files::write(disk, &part, |out| write_snapshot(out, self.znodes(), self.last))?;
        disk.rename(&part, file).map_err(failed("renaming", &part))
    }

    pub(super) fn znodes(&self) -> &Znodes {
        self.replay.znodes()
    }

    /// The tree contains every committed transaction up to this zxid.
    pub(super) fn complete_up_to(&self) -> Zxid {
        self.last.max(Zxid(self.synced_epoch << 32))
    }

    pub(super) fn into_znodes(self) -> Znodes {
        self.replay.finish()
    }

    /// Whether the tree agrees with the leader's last zxid and, if there is one, its digest.
    pub(super) fn matches_leader(&self) -> bool {
        let znodes = self.znodes();
        znodes.highest_zxid() <= self.last && self.digest.is_none_or(|digest| digest::matches(znodes, digest))
    }

    pub(super) fn apply(&mut self, txn: Txn) -> Parsed<()> {
        if txn.zxid <= self.last {
            return Ok(());
        }
        if !txn.follows(self.last) {
            return Err(damaged(format!(
                "the transactions between {} and {} are missing",
                self.last, txn.zxid
            )));
        }
        self.digest = txn.digest.or(self.digest.filter(|_| txn.is_empty()));
        self.last = txn.zxid;
        if txn.is_client_write() {
            self.last_client_write = txn.zxid;
        }
        self.replay.apply(txn);
        Ok(())
    }
}
