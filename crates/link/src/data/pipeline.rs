//! Orders the requests that write batches and markers back without waiting for each other's responses. It is a pure function.
//!
//! If the source rejected one request and accepted the next, the next would get a wrong offset. Invariants: a pipeline has different
//! kinds of batches for a partition only if the source has accepted each kind there, because they need different permissions. A
//! batch after a marker uses `acks=all`, so that an ISR that is too small rejects both.
use std::collections::BTreeMap;

/// The maximum number of pipelined requests.
pub(super) const REQUESTS_MAX: usize = 256;

/// A transaction marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Marker {
    pub(super) id: i64,
    pub(super) epoch: i16,
    pub(super) commits: bool,
    pub(super) coordinator_epoch: i32,
}

/// A batch in a partition's queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Item {
    /// Records, with the producer ID and epoch if they are transactional.
    Batch(Option<(i64, i16)>),
    Marker(Marker),
}

/// A set of the three kinds of batches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Accepted([bool; 3]);

impl Accepted {
    pub(super) fn add(&mut self, is_transactional: bool, is_marker: bool) {
        self.0[if is_marker { 2 } else { usize::from(is_transactional) }] = true;
    }
}

impl Item {
    fn kind(self) -> usize {
        match self {
            Item::Batch(producer) => usize::from(producer.is_some()),
            Item::Marker(_) => 2,
        }
    }
}

/// A request, with the indexes of its queues in ascending order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Request {
    /// The batch at `depth` of each queue. Transactional batches have the same producer.
    Produce { depth: usize, is_transactional: bool, follows_marker: bool, queues: Vec<usize> },
    /// Each marker has another producer, because Kafka combines the results of a producer's markers.
    Markers(Vec<(Marker, Vec<usize>)>),
}

impl Request {
    pub(super) fn queues(&self) -> impl Iterator<Item = usize> + use<> {
        match self {
            Request::Produce { queues, .. } => queues.clone(),
            Request::Markers(markers) => markers.iter().flat_map(|(_, queues)| queues.clone()).collect(),
        }
        .into_iter()
    }
}

/// How many items of a queue can be sent together.
fn length(items: &[Item], accepted: Accepted) -> usize {
    match items.first() {
        Some(first) if accepted.0[first.kind()] => {
            items.iter().take_while(|it| accepted.0[it.kind()]).count()
        }
        Some(Item::Marker(_)) => 1,
        first => items.iter().take_while(|it| Some(it.kind()) == first.map(|it| it.kind())).count(),
    }
}

/// The requests for the first items of the queues.
pub(super) fn plan(queues: &[(Vec<Item>, Accepted)]) -> Vec<Request> {
    let queues: Vec<&[Item]> =
        queues.iter().map(|(items, accepted)| &items[..length(items, *accepted)]).collect();
    let (mut requests, mut has_marker) = (Vec::new(), vec![false; queues.len()]);
    for depth in 0..queues.iter().map(|it| it.len()).max().unwrap_or(0) {
        let mut batches: BTreeMap<_, Vec<usize>> = BTreeMap::new();
        let mut by_producer: BTreeMap<i64, Vec<(Marker, Vec<usize>)>> = BTreeMap::new();
        for (index, item) in
            queues.iter().enumerate().filter_map(|(index, it)| Some((index, *it.get(depth)?)))
        {
            match item {
                Item::Batch(producer) => {
                    batches.entry((producer, has_marker[index])).or_default().push(index)
                }
                Item::Marker(marker) => {
                    has_marker[index] = true;
                    let markers = by_producer.entry(marker.id).or_default();
                    match markers.iter_mut().find(|(other, _)| *other == marker) {
                        Some((_, queues)) => queues.push(index),
                        None => markers.push((marker, vec![index])),
                    }
                }
            }
        }
        requests.extend(batches.into_iter().map(|((producer, follows_marker), queues)| Request::Produce {
            depth,
            is_transactional: producer.is_some(),
            follows_marker,
            queues,
        }));
        while !by_producer.is_empty() {
            requests.push(Request::Markers(by_producer.values_mut().filter_map(Vec::pop).collect()));
            by_producer.retain(|_, markers| !markers.is_empty());
        }
        if requests.len() >= REQUESTS_MAX {
            break;
        }
    }
    requests.truncate(REQUESTS_MAX);
    requests
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: Accepted = Accepted([true; 3]);

    fn marker(id: i64, commits: bool) -> Marker {
        Marker { id, epoch: 0, commits, coordinator_epoch: 0 }
    }

    fn transactions(count: i64) -> Vec<Item> {
        (0..count).flat_map(|id| [Item::Batch(Some((id, 0))), Item::Marker(marker(id, true))]).collect()
    }

    #[test]
    fn the_transactions_of_one_partition_take_one_round_trip() {
        let requests = plan(&[(transactions(100), ALL)]);
        assert_eq!(requests.len(), 200);
        for (index, request) in requests.into_iter().enumerate() {
            let expected = match index % 2 {
                0 => Request::Produce {
                    depth: index,
                    is_transactional: true,
                    follows_marker: index > 0,
                    queues: vec![0],
                },
                _ => Request::Markers(vec![(marker(index as i64 / 2, true), vec![0])]),
            };
            assert_eq!(request, expected);
        }
        assert_eq!(plan(&[(transactions(200), ALL)]).len(), REQUESTS_MAX);
    }

    #[test]
    fn a_kind_that_the_source_may_reject_is_not_mixed_with_others() {
        let (plain, batch, end) =
            (Item::Batch(None), Item::Batch(Some((1, 0))), Item::Marker(marker(1, true)));
        for (items, accepted, expected) in [
            (vec![batch, batch, end, batch], [false; 3], 2),
            (vec![batch, batch, end, batch], [true, true, false], 2),
            (vec![end, end, batch], [true, true, false], 1),
            (vec![batch, end, batch, plain, batch], [false, true, true], 3),
            (vec![plain, plain, batch], [false, true, true], 2),
            (vec![], [true; 3], 0),
        ] {
            assert_eq!(length(&items, Accepted(accepted)), expected, "{items:?} after {accepted:?}");
        }
    }

    #[test]
    fn a_request_has_one_marker_per_producer() {
        let markers = [marker(1, true), marker(2, true), marker(1, false), marker(1, true)];
        let queues = markers.map(|it| (vec![Item::Marker(it)], ALL));
        let expected = [
            Request::Markers(vec![(markers[2], vec![2]), (markers[1], vec![1])]),
            Request::Markers(vec![(markers[0], vec![0, 3])]),
        ];
        assert_eq!(plan(&queues), expected);
    }
}
