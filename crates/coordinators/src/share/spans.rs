//! Values for ranges of offsets. Time and memory grow with the number of ranges, not with their lengths.
//!
//! Invariants: ranges don't overlap, and neighbours with equal values are one range, so that equal contents are equal `Spans`. Offsets are below
//! `i64::MAX`.
use std::collections::BTreeMap;

/// The offsets from `first` to `last`, both included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Span<T> {
    pub(crate) first: i64,
    pub(crate) last: i64,
    pub(crate) value: T,
}

impl<T> Span<T> {
    /// How many offsets it has.
    pub(crate) fn offsets(&self) -> i64 {
        self.last - self.first + 1
    }

    /// The same offsets with another value.
    pub(crate) fn with<U>(&self, value: U) -> Span<U> {
        Span { first: self.first, last: self.last, value }
    }
}

/// Ranges by their first offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Spans<T>(BTreeMap<i64, Span<T>>);

impl<T> Default for Spans<T> {
    fn default() -> Self {
        Spans(BTreeMap::new())
    }
}

impl<T: Clone + PartialEq> Spans<T> {
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &Span<T>> {
        self.0.values()
    }

    /// All offsets from `first` to `last` in ranges, those without a value too.
    pub(crate) fn cover(&self, first: i64, last: i64) -> Vec<Span<Option<T>>> {
        let mut covered = Vec::new();
        if first > last {
            return covered;
        }
        let from = self.holding(first).map_or(first, |span| span.first);
        let mut next = first;
        for span in self.0.range(from..=last).map(|(_, span)| span) {
            if span.first > next {
                covered.push(Span { first: next, last: span.first - 1, value: None });
            }
            let value = Some(span.value.clone());
            covered.push(Span { first: span.first.max(first), last: span.last.min(last), value });
            next = span.last + 1;
        }
        if next <= last {
            covered.push(Span { first: next, last, value: None });
        }
        covered
    }

    /// Gives these offsets this value.
    pub(crate) fn set(&mut self, mut new: Span<T>) {
        self.split(new.first);
        self.split(new.last + 1);
        while let Some(covered) = self.0.range(new.first..=new.last).next().map(|(first, _)| *first) {
            self.0.remove(&covered);
        }
        if let Some(before) = self.holding(new.first - 1).filter(|before| before.value == new.value) {
            new.first = before.first;
        }
        let behind = new.last + 1;
        if let Some(same) = self.0.get(&behind).filter(|span| span.value == new.value) {
            new.last = same.last;
            self.0.remove(&behind);
        }
        debug_assert!(
            new.first <= new.last
                && self.0.range(new.first + 1..).next().is_none_or(|(next, _)| *next > new.last),
            "a range is empty or overlaps the next one"
        );
        self.0.insert(new.first, new);
    }

    /// Gives each range for which `change` has one its new value; whether there was any.
    pub(crate) fn change(&mut self, mut change: impl FnMut(&Span<T>) -> Option<T>) -> bool {
        let changed: Vec<Span<T>> = self.iter().filter_map(|span| Some(span.with(change(span)?))).collect();
        let is_any = !changed.is_empty();
        changed.into_iter().for_each(|span| self.set(span));
        is_any
    }

    /// Forgets the offsets before `start`.
    pub(crate) fn cut_before(&mut self, start: i64) {
        self.split(start);
        while let Some(first) = self.0.first_entry().filter(|first| *first.key() < start) {
            first.remove();
        }
    }

    fn holding(&self, offset: i64) -> Option<&Span<T>> {
        self.0.range(..=offset).next_back().map(|(_, span)| span).filter(|span| span.last >= offset)
    }

    /// Splits the range that contains `offset`, if any, so that a range starts there.
    fn split(&mut self, offset: i64) {
        let Some((_, span)) = self.0.range_mut(..offset).next_back() else { return };
        if span.last >= offset {
            let behind = Span { first: offset, ..span.clone() };
            span.last = offset - 1;
            self.0.insert(offset, behind);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn spans_behave_like_an_array(steps in prop::collection::vec((0..30usize, 0..10usize, 0..4u8), 0..30)) {
            let (mut spans, mut array) = (Spans::default(), [None; 40]);
            for (first, more, value) in steps {
                if value == 0 {
                    spans.cut_before(more as i64);
                    array[..more].fill(None);
                } else {
                    spans.set(Span { first: first as i64, last: (first + more) as i64, value });
                    array[first..=first + more].fill(Some(value));
                }
                let covered = spans.cover(3, 36);
                let shown: Vec<_> = covered.iter().flat_map(|span| vec![span.value; span.offsets() as usize]).collect();
                prop_assert_eq!(&shown[..], &array[3..=36]);
                prop_assert!(covered.windows(2).all(|pair| pair[0].value != pair[1].value));
            }
        }
    }
}
