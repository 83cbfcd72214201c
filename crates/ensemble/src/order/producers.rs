//! The leader's record of the idempotent producers of `__znodes`, by which it recognizes a retry through any node.
//!
//! The batch of a produced transaction has its producer's ID, epoch and sequence number in its header, so a new leader takes this state
//! from its log.
//!
//! Invariant: a batch that the log or the queue already has is never validated again. Tested in `crates/kafka/tests/it/znode_producers.rs`.
use log::producer::{BATCHES_KEPT, ProducerEntry};
use std::collections::{HashMap, VecDeque};
use tree::ProducerSequence;

/// How long an idle producer is remembered: the default of `producer.id.expiration.ms`, which the log applies too.
const EXPIRATION_MS: i64 = 24 * 3_600_000;
/// How often idle producers are removed.
const EXPIRY_INTERVAL_MS: i64 = 600_000;

struct Producer {
    epoch: i16,
    /// The first sequence numbers of its newest batches.
    sequences: VecDeque<i32>,
    written_ms: i64,
}

/// The producers that have written recently, by ID.
#[derive(Default)]
pub(super) struct Producers {
    by_id: HashMap<i64, Producer>,
    next_expiry_ms: i64,
}

impl Producers {
    /// The state at the end of a log.
    pub(super) fn of_log(entries: Vec<(i64, ProducerEntry)>) -> Producers {
        let producer = |entry: ProducerEntry| Producer {
            epoch: entry.epoch,
            sequences: entry.batches.iter().map(|batch| batch.first_sequence()).collect(),
            written_ms: entry.last_timestamp,
        };
        let by_id = entries.into_iter().map(|(id, entry)| (id, producer(entry))).collect();
        Producers { by_id, next_expiry_ms: 0 }
    }

    /// Whether a batch was written before, or is too old to rule that out. A rejected batch leaves a gap in the sequence, so gaps
    /// are allowed.
    pub(super) fn may_be_duplicate(&self, batch: ProducerSequence) -> bool {
        self.by_id.get(&batch.id).is_some_and(|producer| {
            let sequences = &producer.sequences;
            batch.epoch < producer.epoch
                || (batch.epoch == producer.epoch
                    && (sequences.contains(&batch.sequence)
                        || sequences.iter().all(|kept| batch.precedes(*kept))))
        })
    }

    /// Records that a batch is queued for the log.
    pub(super) fn add(&mut self, batch: ProducerSequence, now_ms: i64) {
        if now_ms >= self.next_expiry_ms {
            self.by_id.retain(|_, producer| now_ms.saturating_sub(producer.written_ms) < EXPIRATION_MS);
            self.next_expiry_ms = now_ms.saturating_add(EXPIRY_INTERVAL_MS);
        }
        let new = || Producer { epoch: batch.epoch, sequences: VecDeque::new(), written_ms: now_ms };
        let producer = self.by_id.entry(batch.id).or_insert_with(new);
        if producer.epoch != batch.epoch {
            *producer = new();
        }
        if producer.sequences.len() == BATCHES_KEPT {
            producer.sequences.pop_front();
        }
        producer.sequences.push_back(batch.sequence);
        producer.written_ms = now_ms;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(epoch: i16, sequence: i32) -> ProducerSequence {
        ProducerSequence { id: 7, epoch, sequence }
    }

    #[test]
    fn written_and_older_batches_are_duplicates_but_gaps_and_later_ones_are_not() {
        let mut producers = Producers::default();
        let written = [i32::MAX - 9, i32::MAX - 5, i32::MAX, 1, 2, 4];
        written.into_iter().for_each(|sequence| producers.add(batch(1, sequence), 0));
        assert!(written.into_iter().all(|sequence| producers.may_be_duplicate(batch(1, sequence))));
        let others = [batch(0, 5), batch(1, 3), batch(1, 5), batch(2, 4)];
        assert_eq!(others.map(|it| producers.may_be_duplicate(it)), [true, false, false, false]);
    }

    #[test]
    fn a_new_epoch_starts_again_and_an_idle_producer_expires() {
        let mut producers = Producers::default();
        producers.add(batch(0, 1), 0);
        producers.add(batch(1, 0), 0);
        assert!(producers.may_be_duplicate(batch(1, 0)) && !producers.may_be_duplicate(batch(1, 1)));
        producers.add(ProducerSequence { id: 8, ..batch(0, 0) }, EXPIRATION_MS);
        assert!(!producers.may_be_duplicate(batch(1, 0)));
    }
}
