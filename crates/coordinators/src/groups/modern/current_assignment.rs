//! A member's current assignment and its reconciliation with the target (Kafka's `CurrentAssignmentBuilder`).
//!
//! ```text
//!            must revoke                      has revoked                 all of its target is free
//!   Stable ---------------> Unrevoked --------------------> Unreleased ----------------------------> Stable
//!                           (in its old epoch)              (in the target's epoch)
//! ```
//!
//! Invariant: a member is assigned only what no other member owns or is still revoking.
//! Tested in `crates/coordinators/src/groups/tests/random.rs`.
use super::{JOINING, Refusal, STATIC_LEAVE_EPOCH};
use kafka_wire::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};

/// The unit of assignment: a partition of a topic, or a task of a subtopology.
pub(crate) type Unit<K> = (K, i32);

/// A member's reconciliation state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Progress {
    /// It has all of its epoch's target.
    #[default]
    Stable,
    /// It must revoke some units.
    Unrevoked,
    /// It waits for another member to release units.
    Unreleased,
}

impl Progress {
    /// Decodes the stored number. An unknown one, written by a later Kafka, causes the member to be reconciled again.
    pub(crate) fn from_number(number: i8) -> Progress {
        match number {
            0 => Progress::Stable,
            1 => Progress::Unrevoked,
            _ => Progress::Unreleased,
        }
    }
}

/// A member's current assignment, each unit with the epoch in which it was assigned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CurrentAssignment<K> {
    pub(crate) epoch: i32,
    pub(crate) previous_epoch: i32,
    pub(crate) progress: Progress,
    pub(crate) assigned: BTreeMap<Unit<K>, i32>,
    pub(crate) revoking: BTreeMap<Unit<K>, i32>,
}

impl<K> Default for CurrentAssignment<K> {
    fn default() -> Self {
        CurrentAssignment {
            epoch: JOINING,
            previous_epoch: JOINING,
            progress: Progress::Stable,
            assigned: BTreeMap::new(),
            revoking: BTreeMap::new(),
        }
    }
}

impl<K: Ord + Clone> CurrentAssignment<K> {
    pub(crate) fn units(&self) -> impl Iterator<Item = &Unit<K>> {
        self.assigned.keys().chain(self.revoking.keys())
    }

    pub(crate) fn is_settled_in(&self, epoch: i32) -> bool {
        self.progress == Progress::Stable && self.epoch == epoch
    }

    /// Fences a member that sends another epoch. The previous epoch is accepted if the member owns no other units, because a
    /// response may have been lost.
    pub(crate) fn check_epoch(&self, epoch: i32, owned: Option<&BTreeSet<Unit<K>>>) -> Result<(), Refusal> {
        let owns_nothing_else =
            || owned.is_some_and(|owned| owned.iter().all(|unit| self.assigned.contains_key(unit)));
        let has_missed_one = epoch < self.epoch && epoch == self.previous_epoch;
        if epoch == JOINING || epoch == self.epoch || (has_missed_one && owns_nothing_else()) {
            return Ok(());
        }
        let message = format!(
            "The member epoch {epoch} does not match the current epoch {}. The member must abandon its assignment and rejoin.",
            self.epoch
        );
        Err(Refusal::new(ErrorCode::FENCED_MEMBER_EPOCH, message))
    }

    /// Whether a commit in this epoch is valid: it is the member's epoch, or the member has owned all these units since then
    /// (KIP-1251).
    pub(crate) fn may_commit(&self, epoch: i32, mut units: impl Iterator<Item = Option<Unit<K>>>) -> bool {
        let since = |unit: Unit<K>| self.assigned.get(&unit).or(self.revoking.get(&unit)).copied();
        epoch == self.epoch
            || (epoch < self.epoch
                && units.all(|unit| unit.and_then(since).is_some_and(|since| since <= epoch)))
    }

    /// What a static member leaves to its successor.
    pub(crate) fn left_behind(&self) -> CurrentAssignment<K> {
        let assigned = self.assigned.keys().map(|unit| (unit.clone(), JOINING)).collect();
        CurrentAssignment { epoch: STATIC_LEAVE_EPOCH, assigned, ..CurrentAssignment::default() }
    }

    /// The next step towards a target. `owned` is what the member reports that it owns, if anything. `is_allowed` checks whether
    /// it may own a unit at all, and `is_free` whether the other members have released it.
    pub(crate) fn next(
        &self,
        (target_epoch, target): (i32, &BTreeSet<Unit<K>>),
        owned: Option<&BTreeSet<Unit<K>>>,
        is_allowed: impl Fn(&Unit<K>) -> bool,
        is_free: impl Fn(&Unit<K>) -> bool,
    ) -> CurrentAssignment<K> {
        let owns_any = |units: &BTreeMap<Unit<K>, i32>| {
            !units.is_empty() && owned.is_none_or(|owned| units.keys().any(|unit| owned.contains(unit)))
        };
        // While one revocation is in progress, no other starts, unless the member's own subscription change requires it.
        let is_busy = owns_any(&self.revoking);
        let mut assigned = self.assigned.clone();
        let is_revoked = |unit: &Unit<K>| !is_allowed(unit) || !(is_busy || target.contains(unit));
        let mut revoking: BTreeMap<_, _> = assigned.extract_if(.., |unit, _| is_revoked(unit)).collect();
        if is_busy {
            revoking.extend(self.revoking.clone());
        }
        if owns_any(&revoking) {
            return CurrentAssignment { progress: Progress::Unrevoked, assigned, revoking, ..*self };
        }
        let mut progress = Progress::Stable;
        for unit in target.iter().filter(|unit| !self.assigned.contains_key(unit) && is_allowed(unit)) {
            if is_free(unit) {
                assigned.insert(unit.clone(), target_epoch);
            } else {
                progress = Progress::Unreleased;
            }
        }
        let previous_epoch = if self.epoch == target_epoch { self.previous_epoch } else { self.epoch };
        CurrentAssignment {
            epoch: target_epoch,
            previous_epoch,
            progress,
            assigned,
            revoking: BTreeMap::new(),
        }
    }
}

/// Sorted units as lists of numbers under their keys.
pub(crate) fn by_key<'a, K: PartialEq + Clone + 'a>(
    units: impl IntoIterator<Item = &'a Unit<K>>,
) -> impl Iterator<Item = (K, Vec<i32>)> {
    let mut lists: Vec<(K, Vec<i32>)> = Vec::new();
    for (key, number) in units {
        match lists.last_mut() {
            Some((last, numbers)) if last == key => numbers.push(*number),
            _ => lists.push((key.clone(), vec![*number])),
        }
    }
    lists.into_iter()
}

/// The units of a stored list. Before Kafka 4.3 they had no epochs of their own, and count as given in the member's.
pub(crate) fn with_epochs<K: Clone>(
    key: K,
    numbers: Vec<i32>,
    epochs: Option<Vec<i32>>,
    member_epoch: i32,
) -> impl Iterator<Item = (Unit<K>, i32)> {
    let epochs = epochs.into_iter().flatten().chain(std::iter::repeat(member_epoch.max(JOINING)));
    numbers.into_iter().map(move |number| (key.clone(), number)).zip(epochs)
}
