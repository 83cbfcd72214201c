//! Compares where a broker runs with the locations that the tree records for the bucket's owner.
use controller::tiering::znodes::Location;
use std::collections::BTreeMap;

/// What a broker's location shows about its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Evidence {
    /// The owner ran at these addresses and on this directory.
    Same,
    /// It had either these addresses or this directory.
    Moved,
    /// It had these addresses, and the directory was never recorded.
    SameAddresses,
    /// It had these addresses, and this broker has since started on an empty disk. That is a move only if no other broker knows better.
    NewDisk,
    /// It had neither, and this broker had recorded both.
    Foreign,
    /// It had neither, but this broker's record is missing or incomplete.
    Unrecorded,
}

impl Evidence {
    pub(super) fn of(known: &BTreeMap<i32, Location>, id: i32, own: &Location) -> Evidence {
        let mut all = known.values();
        let had_other_disk = |it: &Location| {
            it.addresses == own.addresses && it.directory_id.is_some() && it.directory_id != own.directory_id
        };
        if all.clone().any(|it| it.addresses == own.addresses && it.directory == own.directory) {
            Evidence::Same
        } else if all.clone().any(|it| it.addresses == own.addresses && it.directory.is_none()) {
            Evidence::SameAddresses
        } else if known.get(&id).is_some_and(had_other_disk) {
            Evidence::NewDisk
        } else if all.any(|it| it.addresses == own.addresses || it.directory == own.directory) {
            Evidence::Moved
        } else if known.get(&id).is_some_and(|it| it.directory.is_some()) {
            Evidence::Foreign
        } else {
            Evidence::Unrecorded
        }
    }

    /// The multiple of the heartbeat timeout after which the broker decides, so that better evidence goes first. A copy at
    /// another location thus waits longer than its original. Brokers other than the controller begin to wait one timeout later.
    pub(super) fn timeouts(self, known_locations: usize) -> u64 {
        match self {
            Evidence::Same | Evidence::Foreign => 1,
            Evidence::NewDisk if known_locations > 1 => 5,
            Evidence::Moved | Evidence::NewDisk => 2,
            Evidence::SameAddresses => 4,
            Evidence::Unrecorded => 6,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_record_shows_a_move_or_a_copy() {
        let at = |addresses: &str, directory: Option<&str>| Location {
            addresses: addresses.to_owned(),
            directory: directory.map(str::to_owned),
            directory_id: None,
        };
        let known = BTreeMap::from([(1, at("a", Some("x"))), (2, at("b", None))]);
        let evidence = |id, addresses, directory| Evidence::of(&known, id, &at(addresses, Some(directory)));
        assert_eq!(evidence(1, "a", "x"), Evidence::Same);
        assert_eq!(evidence(1, "a", "y"), Evidence::Moved);
        assert_eq!(evidence(1, "c", "x"), Evidence::Moved);
        assert_eq!(evidence(1, "c", "y"), Evidence::Foreign);
        assert_eq!(evidence(2, "b", "y"), Evidence::SameAddresses);
        assert_eq!(evidence(2, "c", "y"), Evidence::Unrecorded);
        assert_eq!(evidence(3, "c", "y"), Evidence::Unrecorded);
    }

    #[test]
    fn a_broker_on_an_empty_disk_decides_after_those_that_kept_theirs() {
        let at = |addresses: &str, directory: &str, id: Option<&str>| Location {
            addresses: addresses.to_owned(),
            directory: Some(directory.to_owned()),
            directory_id: id.map(str::to_owned),
        };
        let known = BTreeMap::from([(1, at("a", "x", Some("old"))), (2, at("b", "y", None))]);
        let evidence =
            |node, addresses, directory, id| Evidence::of(&known, node, &at(addresses, directory, Some(id)));
        assert_eq!(evidence(1, "a", "z", "new"), Evidence::NewDisk);
        assert_eq!(evidence(1, "a", "z", "old"), Evidence::Moved);
        assert_eq!(evidence(1, "c", "z", "new"), Evidence::Foreign);
        assert_eq!(evidence(2, "b", "y", "new"), Evidence::Same);
        assert_eq!(evidence(2, "b", "z", "new"), Evidence::Moved);
        let order = [
            Evidence::Same,
            Evidence::Moved,
            Evidence::SameAddresses,
            Evidence::NewDisk,
            Evidence::Unrecorded,
        ];
        assert!(order.windows(2).all(|pair| pair[0].timeouts(3) < pair[1].timeouts(3)));
    }

    #[test]
    fn a_copy_of_a_standalone_node_decides_after_its_restarted_original() {
        for copy in [Evidence::Moved, Evidence::NewDisk] {
            assert_eq!(copy.timeouts(1), 2 * Evidence::Same.timeouts(1));
        }
    }
}
