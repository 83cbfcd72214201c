//! Counters of disagreements between two logs that this broker has found, usually after a power loss.
use super::exposition::{Exposition, Kind};
use coordinators::Coordinators;

pub(super) fn put(out: &mut Exposition, coordinators: &Coordinators) {
    let (aborted, committed) = coordinators.transactions().hanging_ended();
    for (name, count) in [
        ("zoolog_hanging_transactions_aborted_total", aborted),
        ("zoolog_hanging_transactions_committed_total", committed),
        ("zoolog_group_offsets_beyond_log_end_total", coordinators.groups().offsets_beyond_log_end()),
        ("zoolog_share_states_inconsistent_total", coordinators.groups().inconsistent_share_states()),
    ] {
        out.one(Kind::Counter, name, count);
    }
}
