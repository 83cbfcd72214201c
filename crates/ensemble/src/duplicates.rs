//! The leader's check for two running processes with the same node ID and directory.
//!
//! A starting node looks for a running original itself. This check covers the remaining cases, such as an original that was
//! paused, or a simultaneous start. Invariant: a restart, and delayed requests of the previous process, are no duplicate.
use base::Mutex;
use std::collections::BTreeMap;

/// For how long two processes must both send heartbeats.
const OVERLAP_MS: u64 = 5_000;
/// How many nodes are tracked.
const NODES_MAX: usize = 10_000;

struct Processes {
    /// The incarnation that this leader heard first, and the time of its last heartbeat.
    first: (i64, u64),
    /// Another incarnation, and the time of its first heartbeat.
    second: Option<(i64, u64)>,
}

/// The processes that have sent heartbeats, by node ID.
#[derive(Default)]
pub(crate) struct Duplicates(Mutex<BTreeMap<i32, Processes>>);

impl Duplicates {
    /// Records a heartbeat. Returns whether its sender must stop, because another process had the node ID first and still runs.
    pub(crate) fn is_duplicate(&self, node: i32, incarnation: i64, now_ms: u64) -> bool {
        let mut nodes = self.0.lock();
        let is_running = |known: &Processes| known.first.1 + OVERLAP_MS >= now_ms;
        let Some(known) = nodes.get_mut(&node).filter(|known| is_running(known)) else {
            if nodes.len() >= NODES_MAX {
                nodes.clear();
            }
            nodes.insert(node, Processes { first: (incarnation, now_ms), second: None });
            return false;
        };
        match known.second {
            _ if known.first.0 == incarnation => known.first.1 = now_ms,
            Some((second, since_ms)) if second == incarnation => {
                return known.first.1 > since_ms + OVERLAP_MS;
            }
            _ => known.second = Some((incarnation, now_ms)),
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_later_of_two_running_processes_is_a_duplicate() {
        let duplicates = Duplicates::default();
        let rejected_at = (0..20_000).step_by(500).find(|now_ms| {
            assert!(!duplicates.is_duplicate(1, 7, *now_ms));
            duplicates.is_duplicate(1, 8, *now_ms)
        });
        assert_eq!(rejected_at, Some(OVERLAP_MS + 500));
    }

    #[test]
    fn a_restart_is_no_duplicate_even_if_a_late_heartbeat_arrives_first_or_in_between() {
        for late_ms in [0, 3_000, 12_000] {
            let duplicates = Duplicates::default();
            for now_ms in (0..30_000).step_by(500) {
                assert!(now_ms != late_ms || !duplicates.is_duplicate(1, 7, now_ms));
                assert!(!duplicates.is_duplicate(1, 8, now_ms), "{late_ms}, {now_ms}");
            }
        }
    }
}
