//! The laws of share groups: no record is lost, and none is worked on again once its accept was confirmed.
//!
//! A leader that is deposed and has not heard of it may still hand out such a record. Nothing that a member says of it then is confirmed.
use std::collections::{BTreeMap, BTreeSet};

/// A partition and an offset.
pub(super) type Place = (i32, i64);

/// What the members of the share group have said and were told.
#[derive(Default)]
pub(super) struct Shares {
    /// Records that somebody has accepted, whether he was answered or not.
    accepted: BTreeSet<Place>,
    /// Those whose accept was confirmed, with how many were before them.
    confirmed: BTreeMap<Place, usize>,
}

impl Shares {
    /// The moment, for [`Shares::confirm`].
    pub(super) fn moment(&self) -> usize {
        self.confirmed.len()
    }

    pub(super) fn forget_confirmations(&mut self) {
        self.confirmed.values_mut().for_each(|moment| *moment = usize::MAX);
    }

    pub(super) fn accept(&mut self, place: Place) {
        self.accepted.insert(place);
    }

    /// What a member has said of a record is confirmed; he had asked for it at `fetched`.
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

    /// Judges once the group is said to be done with every record.
    pub(super) fn judge<'a>(&self, mut records: impl Iterator<Item = &'a Place>) -> Result<(), String> {
        match records.find(|place| !self.accepted.contains(place)) {
            Some((partition, offset)) => {
                Err(format!("the share group is done with {partition}/{offset}, which nobody has accepted"))
            }
            None => Ok(()),
        }
    }
}
