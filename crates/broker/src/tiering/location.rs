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
    /// It had neither, and this broker had recorded both.
    Foreign,
    /// It had neither, but this broker's record is missing or incomplete.
    Unrecorded,
}

impl Evidence {
    pub(super) fn of(known: &BTreeMap<i32, Location>, id: i32, own: &Location) -> Evidence {
        let mut all = known.values();
        if all.clone().any(|it| it == own) {
            Evidence::Same
        } else if all.clone().any(|it| it.addresses == own.addresses && it.directory.is_none()) {
            Evidence::SameAddresses
        } else if all.any(|it| it.addresses == own.addresses || it.directory == own.directory) {
            Evidence::Moved
        } else if known.get(&id).is_some_and(|it| it.directory.is_some()) {
            Evidence::Foreign
        } else {
            Evidence::Unrecorded
        }
    }

    /// The multiple of the heartbeat timeout after which the broker decides, so that better evidence goes first. Brokers other
    /// than the controller begin to wait one timeout later.
    pub(super) fn timeouts(self, known_locations: usize) -> u64 {
        match self {
            Evidence::Moved if known_locations > 1 => 2,
            Evidence::Same | Evidence::Moved | Evidence::Foreign => 1,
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
}
