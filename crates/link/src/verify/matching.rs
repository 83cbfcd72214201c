//! Matches the records of two logs, offset by offset. It is a pure function of their digests.
//!
//! Records at the same offset must be equal. In a compacted topic, a record may be missing from one log, but each key must have its
//! latest value at the same offset in both.
//!
//! Memory is bounded. If there are too many keys, those whose values agree so far are forgotten, which can hide only a later tombstone
//! that one log lacks. If that is not enough, the upper half of the keys is left to another pass.
use controller::link::Holder;
use log::{BatchHeader, RecordView, key_hash};
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher as _};

/// The indexes of the two logs.
pub(super) const LOCAL: usize = 0;
pub(super) const SOURCE: usize = 1;

/// What is compared of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Digest {
    pub(super) offset: i64,
    key: Option<u128>,
    content: u64,
    is_tombstone: bool,
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

impl Digest {
    /// A cluster that gets a record through a write-back may set its timestamp, and builds markers itself.
    pub(super) fn of(batch: &BatchHeader, record: &RecordView<'_>, was_written_back: bool) -> Digest {
        let is_stamped = was_written_back && (batch.is_control() || batch.is_log_append_time());
        let value = record.value.filter(|_| !(was_written_back && batch.is_control()));
        let headers = record.headers().fold(0, |sum: u64, it| hash((sum, it.key, it.value)));
        let producer = (batch.producer_id, batch.is_transactional(), batch.is_control());
        let content = hash((record.key, value, headers, producer, (!is_stamped).then_some(record.timestamp)));
        Digest {
            offset: record.offset,
            key: record.key.map(key_hash),
            content,
            is_tombstone: record.value.is_none(),
        }
    }
}

/// A number of records or keys, and the lowest of their offsets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Tally {
    pub(super) count: u64,
    pub(super) first: i64,
}

impl Tally {
    fn add(&mut self, offset: i64) {
        self.first = if self.count == 0 { offset } else { self.first.min(offset) };
        self.count += 1;
    }
}

/// How two logs differ.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Mismatches {
    /// Offsets with different records.
    different: Tally,
    /// For each log, the records that only it has; in a compacted topic, the keys that have a later value in it.
    only_in: [Tally; 2],
}

impl Mismatches {
    pub(super) fn tallies(&self) -> impl Iterator<Item = (Holder, Tally)> {
        let all = [
            (Holder::Both, self.different),
            (Holder::Local, self.only_in[LOCAL]),
            (Holder::Source, self.only_in[SOURCE]),
        ];
        all.into_iter().filter(|(_, tally)| tally.count > 0)
    }
}

/// The state of a comparison.
pub(super) struct Matcher {
    is_compacted: bool,
    keys_max: usize,
    /// The keys of this pass.
    lowest: u128,
    beyond: Option<u128>,
    /// The offset of each key's latest value in each log; -1 if it has none.
    latest: BTreeMap<u128, [i64; 2]>,
    pub(super) found: Mismatches,
}

impl Matcher {
    pub(super) fn new(is_compacted: bool, keys_max: usize) -> Matcher {
        Matcher {
            is_compacted,
            keys_max,
            lowest: 0,
            beyond: None,
            latest: BTreeMap::new(),
            found: Mismatches::default(),
        }
    }

    pub(super) fn is_first_pass(&self) -> bool {
        self.lowest == 0
    }

    /// Adds what the logs have at the next offset.
    pub(super) fn add(&mut self, records: [Option<Digest>; 2]) {
        match records {
            [Some(one), Some(other)] if one != other && self.is_first_pass() => {
                self.found.different.add(one.offset)
            }
            [Some(one), None] if !self.is_compacted => self.found.only_in[LOCAL].add(one.offset),
            [None, Some(one)] if !self.is_compacted => self.found.only_in[SOURCE].add(one.offset),
            _ => {}
        }
        if !self.is_compacted {
            return;
        }
        for (log, record) in records.into_iter().enumerate() {
            if let Some(Digest { key: Some(key), offset, is_tombstone, .. }) = record
                && key >= self.lowest
                && self.beyond.is_none_or(|beyond| key < beyond)
            {
                self.latest.entry(key).or_insert([-1; 2])[log] = if is_tombstone { -1 } else { offset };
            }
        }
        if self.latest.len() > self.keys_max && self.forget_agreeing() > self.keys_max / 2 {
            let median =
                self.latest.keys().nth(self.latest.len() / 2).copied().filter(|it| *it > self.lowest);
            if let Some(median) = median {
                self.latest.split_off(&median);
                self.beyond = Some(median);
            }
        }
    }

    /// Returns the number of the other keys.
    pub(super) fn forget_agreeing(&mut self) -> usize {
        self.latest.retain(|_, [ours, theirs]| ours != theirs);
        self.latest.len()
    }

    /// The records so far have been deleted from one of the logs.
    pub(super) fn forget_all(&mut self) {
        self.latest.clear();
    }

    /// Adds a record after the compared range. Compaction may already have removed the earlier ones of its key.
    pub(super) fn supersede(&mut self, record: &Digest) {
        if let Some(key) = record.key {
            self.latest.remove(&key);
        }
    }

    /// Returns whether another pass is needed.
    pub(super) fn end_pass(&mut self) -> bool {
        self.forget_agreeing();
        for [ours, theirs] in std::mem::take(&mut self.latest).into_values() {
            self.found.only_in[if ours > theirs { LOCAL } else { SOURCE }].add(ours.max(theirs));
        }
        self.beyond.take().map(|next| self.lowest = next).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Log = Vec<Option<Digest>>;

    /// A letter is a value of that key, its capital a tombstone, and `.` a removed record.
    fn log(text: &str) -> Log {
        let digest = |(offset, letter): (i64, char)| Digest {
            offset,
            key: Some(letter.to_ascii_lowercase() as u128),
            content: letter as u64,
            is_tombstone: letter.is_ascii_uppercase(),
        };
        (0..).zip(text.chars()).map(|it| (it.1 != '.').then(|| digest(it))).collect()
    }

    fn compare(local: &str, source: &str, is_compacted: bool, keys_max: usize) -> Mismatches {
        let mut matcher = Matcher::new(is_compacted, keys_max);
        loop {
            log(local).into_iter().zip(log(source)).for_each(|(one, other)| matcher.add([one, other]));
            assert!(matcher.latest.len() <= keys_max);
            if !matcher.end_pass() {
                return matcher.found;
            }
        }
    }

    #[test]
    fn only_compaction_explains_a_missing_record() {
        use Holder::{Both, Local, Source};
        for (local, source, is_compacted, expected) in [
            ("abc", "abc", false, vec![]),
            ("abc", "axc", false, vec![(Both, 1, 1)]),
            ("aba.", ".bac", false, vec![(Local, 1, 0), (Source, 1, 3)]),
            ("aba", ".ba", true, vec![]),
            ("abA", ".b.", true, vec![]),
            ("ab.", ".bA", true, vec![(Local, 1, 0)]),
            ("ab.", "abA", true, vec![(Local, 1, 0)]),
            ("ab.", ".b.", true, vec![(Local, 1, 0)]),
            ("ab.", "aba", true, vec![(Source, 1, 2)]),
        ] {
            let found = compare(local, source, is_compacted, 100);
            let found: Vec<_> = found.tallies().map(|(holder, it)| (holder, it.count, it.first)).collect();
            assert_eq!(found, expected, "{local} and {source}");
        }
    }

    #[test]
    fn further_passes_find_the_keys_that_do_not_fit() {
        let found = compare("hgfedcbaz", "........z", true, 2);
        assert_eq!(found.only_in, [Tally { count: 8, first: 0 }, Tally::default()]);
    }

    #[test]
    fn a_copy_lacks_a_value_only_if_the_source_has_not_replaced_or_deleted_it() {
        for (local, source, expected) in [
            // The source has missed the tombstone, which the copy has or has removed too.
            (".bA", "ab.", true),
            (".b.", "ab.", true),
            (".b.", "abA", false),
            (".ba", "aba", false),
            ("ab.", ".b.", false),
        ] {
            assert_eq!(
                compare(local, source, true, 100).only_in[SOURCE].count > 0,
                expected,
                "{local} and {source}"
            );
        }
    }

    /// The log after a cleaning of its first `end` records, which may also remove their tombstones.
    fn cleaned(history: &str, end: usize, removes_tombstones: bool) -> String {
        let clean = |(offset, letter): (usize, char)| {
            let is_superseded =
                || history[offset + 1..end].chars().any(|it| it.eq_ignore_ascii_case(&letter));
            let is_removed =
                offset < end && (is_superseded() || (removes_tombstones && letter.is_ascii_uppercase()));
            if is_removed { '.' } else { letter }
        };
        history.char_indices().map(clean).collect()
    }

    #[test]
    fn all_small_histories_match_their_cleanings_and_show_exactly_the_missed_deletions() {
        for number in 0..256_usize {
            let history: String =
                (0..4).map(|place| ['a', 'A', 'b', 'B'][number >> (2 * place) & 3]).collect();
            let cleanings: Vec<_> = (0..10).map(|it| cleaned(&history, it / 2, it % 2 == 1)).collect();
            for source in &cleanings {
                for local in &cleanings {
                    assert_eq!(
                        compare(local, source, true, 2),
                        Mismatches::default(),
                        "{local} and {source}"
                    );
                }
                // The copy got the first records before the cleaning, and the others after it.
                for copied in 0..4 {
                    let local = format!("{}{}", &history[..copied], &source[copied..]);
                    let has_value = |log: &str, key: char| {
                        log.chars().rfind(|it| it.eq_ignore_ascii_case(&key)) == Some(key)
                    };
                    let expected = ['a', 'b']
                        .into_iter()
                        .filter(|key| has_value(&local, *key) && !has_value(&history, *key));
                    let found = compare(&local, source, true, 2).only_in[LOCAL];
                    assert_eq!(found.count as usize, expected.count(), "{local} and {source}");
                }
            }
        }
    }
}
