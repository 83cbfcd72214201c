//! Elections among replicas that converted the data directories of an Apache ZooKeeper ensemble.
//!
//! A converted log names no voters, so its first election would need all of them. A majority is enough if each of its members converted a
//! voter's directory under the same membership: one of them has every committed transaction, and the old ensemble cannot commit without them.
//!
//! Invariants: the first leader's epoch exceeds that of every converted log, including the logs that are converted later. A replica helps
//! to elect no log that ends before a transaction that it has seen the old ensemble commit. Tested in `testing/quorum-sim`.

use crate::LogOffset;
use crate::log_view::LogView;
use crate::quorum::Quorum;

/// Describes a replica that continues a member of an Apache ZooKeeper ensemble, whose server cannot run any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Conversion {
    /// Identifies the voters of that ensemble. It is never 0.
    pub ensemble: u64,
    /// The highest epoch that a converted log can have according to this replica's directory. The replica votes only in later ones.
    pub epoch: i32,
}

impl Conversion {
    /// The conversion of a member of the ensemble with these voters, in ascending order.
    pub fn new(voters: impl IntoIterator<Item = i32>, epoch: i32) -> Conversion {
        // FNV-1a. Nodes of different versions compare the result.
        let bytes = voters.into_iter().flat_map(i32::to_be_bytes);
        let hash = bytes.fold(0xCBF2_9CE4_8422_2325, |hash: u64, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01B3)
        });
        Conversion { ensemble: hash | 1, epoch }
    }
}

impl Quorum {
    /// The ensemble whose converted majority this replica can be part of. It must still have its data, and list the same voters.
    pub(crate) fn converted_ensemble(&self, log: &dyn LogView) -> Option<u64> {
        let ensemble = self.config.conversion?.ensemble;
        let listed = Conversion::new(self.config.voters.iter().map(|voter| voter.replica.id), 0).ensemble;
        (ensemble == listed && !self.damaged && log.end().offset > 0).then_some(ensemble)
    }

    /// Whether a log lacks transactions that the old ensemble has committed. In a majority of intact directories, at least one has them.
    pub(crate) fn lacks_source_entries(&self, end: LogOffset) -> bool {
        end.offset < self.source_committed
    }

    /// Whether a converted log may already use this epoch.
    pub(crate) fn is_converted_epoch(&self, epoch: i32) -> bool {
        self.config.conversion.is_some_and(|conversion| epoch <= conversion.epoch)
    }
}
