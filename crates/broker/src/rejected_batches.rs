//! Keeps a new producer's second batch from overtaking its first one, which was rejected with an error that the producer retries.
//!
//! A log accepts any sequence number from a producer that it does not know. It would therefore store the second batch and reject the retry
//! of the first, which librdkafka nevertheless reports as delivered.
//!
//! Invariant: only a batch of a producer that the log does not know is rejected here. Tested in `compat/librdkafka/test_first_batch.py`.
use crate::requests::{ProducePartition, TopicKey};
use base::Mutex;
use log::{BatchHeader, Log};
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};

/// The batches that follow a rejected one are already on their way, so they arrive within this time.
const KEPT_MS: u64 = 60_000;
const ENTRIES_MAX: usize = 10_000;

/// A partition with a producer's ID and epoch.
type Key = (TopicKey, i32, i64, i16);

#[derive(Default)]
pub(crate) struct RejectedBatches {
    has_entries: AtomicBool,
    entries: Mutex<Entries>,
}

#[derive(Default)]
struct Entries {
    /// The lowest sequence number that waits for its retry.
    sequences: HashMap<Key, i32>,
    last_added_ms: u64,
}

fn key(wanted: &ProducePartition, header: &BatchHeader) -> Key {
    (wanted.topic.clone(), wanted.partition, header.producer_id, header.producer_epoch)
}

impl RejectedBatches {
    /// Notes a batch that was not appended, and that its producer will send again.
    #[cold]
    pub(crate) fn add(&self, wanted: &ProducePartition, now_ms: u64) {
        let Some(header) = BatchHeader::parse(&wanted.records).ok().filter(BatchHeader::has_producer_id)
        else {
            return;
        };
        let mut entries = self.entries.lock();
        if entries.sequences.len() == ENTRIES_MAX {
            entries.sequences.clear();
        }
        let lowest = entries.sequences.entry(key(wanted, &header)).or_insert(header.base_sequence);
        *lowest = header.base_sequence.min(*lowest);
        entries.last_added_ms = now_ms;
        self.has_entries.store(true, Ordering::Release);
    }

    /// Whether a batch must wait for the retry of an earlier one.
    #[inline]
    pub(crate) fn is_premature(
        &self,
        wanted: &ProducePartition,
        log: &Log,
        now_ms: impl FnOnce() -> u64,
    ) -> bool {
        self.has_entries.load(Ordering::Acquire) && self.check(wanted, log, now_ms())
    }

    fn check(&self, wanted: &ProducePartition, log: &Log, now_ms: u64) -> bool {
        let Ok(header) = BatchHeader::parse(&wanted.records) else { return false };
        let (key, mut entries) = (key(wanted, &header), self.entries.lock());
        if now_ms.saturating_sub(entries.last_added_ms) > KEPT_MS {
            entries.sequences = HashMap::new();
        }
        let is_later = entries.sequences.get(&key).is_some_and(|lowest| header.base_sequence > *lowest);
        if !is_later {
            entries.sequences.remove(&key);
        }
        self.has_entries.store(!entries.sequences.is_empty(), Ordering::Release);
        drop(entries);
        is_later && log.producer(header.producer_id).is_none()
    }
}
