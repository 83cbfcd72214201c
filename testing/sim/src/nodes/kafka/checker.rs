//! Checks Kafka's invariants: an acknowledged record exists exactly once, at its offset and in order, and no
//! record exists twice.
use super::Tally;
use bytes::Bytes;
use std::collections::BTreeMap;

/// Validates the recorded history once every consumer has read everything.
pub(in crate::nodes) fn check(tally: &Tally, has_groups: bool) -> Result<(), String> {
    if has_groups {
        tally.shares.check(tally.shown.keys())?;
    }
    let mut places: BTreeMap<&Bytes, (i32, i64)> = BTreeMap::new();
    for ((partition, offset), data) in &tally.shown {
        if let Some((first, at)) = places.insert(data, (*partition, *offset)) {
            return Err(format!("{data:?} is at {first}/{at} and again at {partition}/{offset}"));
        }
    }
    for (partition, base, records) in &tally.acknowledged {
        let begin = base.or_else(|| places.get(records.first()?).map(|(_, offset)| *offset));
        for (record, offset) in records.iter().zip(begin.unwrap_or_default()..) {
            let place = places.get(record);
            if place != Some(&(*partition, offset)) {
                return Err(format!(
                    "{record:?} was acknowledged at {partition}/{offset}, but is at {place:?}"
                ));
            }
        }
    }
    tally.transactions.check(tally.shown.values())
}
