//! The disks and configurations of three nodes that have just converted the directories of an Apache ZooKeeper ensemble.
//!
//! The old ensemble committed two transactions in epoch 1, and node 1 lacks the second. A converted log is modelled as entries without a
//! voter set, so that the invariants can compare it with other logs.

use quorum::{Conversion, ReplicaId};

use super::bounds::{Begin, Bounds};
use crate::invariants::History;
use crate::log::Payload;
use crate::mutant::Mutant;
use crate::node::{self, Disk};

/// Clients' entries in the search have lower numbers.
const FIRST_TRANSACTION: u64 = 1_000;

/// The epochs of a node's transactions, and the highest epoch that its server had accepted. `None` if it converted nothing.
fn directory(begin: Begin, id: i32) -> Option<(&'static [i32], i32)> {
    match (begin, id) {
        (Begin::Converted, 1) => Some((&[1], 2)),
        (Begin::Converted, 3) => Some((&[1, 1, 2], 2)),
        (Begin::ConvertedAndEmpty, 1) => Some((&[1], 1)),
        (Begin::Converted | Begin::ConvertedAndEmpty, 2) => Some((&[1, 1], 1)),
        _ => None,
    }
}

/// What a node finds at its first start.
pub(super) fn disk(begin: Begin, id: i32) -> Disk {
    let mut disk = Disk::default();
    for (number, epoch) in
        (FIRST_TRANSACTION..).zip(directory(begin, id).map_or(&[][..], |(epochs, _)| epochs))
    {
        disk.log.append(*epoch, Payload::Data(number));
    }
    disk.log.flush();
    disk
}

/// The conversion in a node's configuration.
pub(super) fn conversion(bounds: &Bounds, id: i32) -> Option<Conversion> {
    let (_, accepted) = directory(bounds.begin, id)?;
    let epoch = if bounds.mutant == Some(Mutant::AcceptedEpochIgnored) { 0 } else { accepted };
    Some(Conversion::new(1..=bounds.voters, epoch))
}

/// What was committed before the first start.
pub(super) fn history(begin: Begin) -> History {
    History::with_committed(&disk(begin, 2).log.entries)
}

/// The replicas that have lost committed entries.
pub(super) fn lossy(begin: Begin) -> Vec<ReplicaId> {
    (begin == Begin::ConvertedAndEmpty).then(|| node::replica(3)).into_iter().collect()
}
