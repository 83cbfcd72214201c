//! The invariants of share groups: no record is lost, and none is processed again after its accept was confirmed.
//!
//! A deposed leader that is unaware of it may still deliver such a record, but no acknowledgement of that delivery is confirmed.
use std::collections::{BTreeMap, BTreeSet};

/// A partition and an offset.
pub(super) type Place = (i32, i64);

/// The acknowledgements of the share group's members, and their confirmations.
#[derive(Default)]
pub(super) struct Shares {
    /// Records for which a member has sent an accept, with or without a response.
    accepted: BTreeSet<Place>,
    /// Records whose accept was confirmed, with the number of earlier confirmations.
    confirmed: BTreeMap<Place, usize>,
}

impl Shares {
    /// The logical time, for [`Shares::confirm`].
    pub(super) fn moment(&self) -> usize {
        self.confirmed.len()
    }

    pub(super) fn forget_confirmations(&mut self) {
        self.confirmed.values_mut().for_each(|moment| *moment = usize::MAX);
    }

    pub(super) fn accept(&mut self, place: Place) {
        self.accepted.insert(place);
    }

    /// Records that an acknowledgement was confirmed. The member fetched the record at logical time `fetched`.
    pub(super) fn confirm(&mut self, place: Place, is_accept: bool, fetched: usize) -> Result<(), String> {
        let moment = self.moment();
        if self.confirmed.get(&place).is_some_and(|confirmed| *confirmed < fetched) {
            return Err(format!(
                "{}/{} was delivered to the share group after its accept was confirmed",
                place.0, place.1
            ));
        }
        if is_accept {
            self.confirmed.entry(place).or_insert(moment);
        }
        Ok(())
    }

    /// Checks the invariants once the group's start offsets have passed every record.
    pub(super) fn check<'a>(&self, mut records: impl Iterator<Item = &'a Place>) -> Result<(), String> {
        match records.find(|place| !self.accepted.contains(place)) {
            Some((partition, offset)) => {
                Err(format!("the share group is done with {partition}/{offset}, which nobody has accepted"))
            }
            None => Ok(()),
        }
    }
}
