//! A partition's traffic counters, since this node opened it.
//!
//! An update is a few relaxed atomic additions, without a lock.
use crate::partition::Appended;
use base::Counter;

/// The live counters of one partition.
#[derive(Debug, Default)]
pub struct Traffic {
    batches_in: Counter,
    messages_in: Counter,
    bytes_in: Counter,
    refused_in: Counter,
    fetches: Counter,
    bytes_out: Counter,
    refused_out: Counter,
    isr_shrinks: Counter,
    isr_expands: Counter,
}

impl Traffic {
    /// Counts an appended batch.
    pub(crate) fn record_produced(&self, appended: &Appended, bytes: usize) {
        self.batches_in.add(1);
        self.messages_in.add((appended.last_offset - appended.base_offset + 1).unsigned_abs());
        self.bytes_in.add(bytes as u64);
    }

    /// Counts a rejected batch.
    pub(crate) fn refused_batch(&self) {
        self.refused_in.add(1);
    }

    /// Counts a consumer fetch that returned this many bytes.
    pub fn record_fetched(&self, bytes: usize) {
        self.fetches.add(1);
        if bytes > 0 {
            self.bytes_out.add(bytes as u64);
        }
    }

    /// Counts a failed consumer fetch.
    pub(crate) fn refused_fetch(&self) {
        self.refused_out.add(1);
    }

    /// Counts a change of the ISR size.
    pub(crate) fn isr_changed(&self, before: usize, after: usize) {
        match before.cmp(&after) {
            std::cmp::Ordering::Less => self.isr_expands.add(1),
            std::cmp::Ordering::Greater => self.isr_shrinks.add(1),
            std::cmp::Ordering::Equal => {}
        }
    }

    /// The current values.
    pub(crate) fn numbers(&self) -> TrafficMetrics {
        let (batches, refused_in) = (self.batches_in.count(), self.refused_in.count());
        let (fetches, refused_out) = (self.fetches.count(), self.refused_out.count());
        TrafficMetrics {
            produces: batches + refused_in,
            failed_produces: refused_in,
            messages_in: self.messages_in.count(),
            bytes_in: self.bytes_in.count(),
            fetches: fetches + refused_out,
            failed_fetches: refused_out,
            bytes_out: self.bytes_out.count(),
            isr_shrinks: self.isr_shrinks.count(),
            isr_expands: self.isr_expands.count(),
        }
    }
}

/// The traffic of one or more partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TrafficMetrics {
    /// Batches that producers sent.
    pub produces: u64,
    /// Batches that were rejected.
    pub failed_produces: u64,
    /// Records that producers wrote.
    pub messages_in: u64,
    /// Their size in bytes, as received.
    pub bytes_in: u64,
    /// Consumer fetches.
    pub fetches: u64,
    /// Consumer fetches that failed.
    pub failed_fetches: u64,
    /// Bytes returned to consumers.
    pub bytes_out: u64,
    /// How often the ISR shrank.
    pub isr_shrinks: u64,
    /// How often the ISR expanded.
    pub isr_expands: u64,
}

impl std::ops::AddAssign for TrafficMetrics {
    fn add_assign(&mut self, other: TrafficMetrics) {
        self.produces += other.produces;
        self.failed_produces += other.failed_produces;
        self.messages_in += other.messages_in;
        self.bytes_in += other.bytes_in;
        self.fetches += other.fetches;
        self.failed_fetches += other.failed_fetches;
        self.bytes_out += other.bytes_out;
        self.isr_shrinks += other.isr_shrinks;
        self.isr_expands += other.isr_expands;
    }
}

/// One partition of this node, for monitoring.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionMetrics {
    pub topic: std::sync::Arc<str>,
    pub partition: i32,
    /// The size on disk in bytes.
    pub size: u64,
    /// The first offset.
    pub log_start_offset: i64,
    /// The offset after the last record.
    pub log_end_offset: i64,
    /// The offset up to which records are committed.
    pub high_watermark: i64,
    pub traffic: TrafficMetrics,
    /// Corruption and truncations of its log.
    pub integrity: log::IntegrityMetrics,
    /// Tiered storage, if the replica uses or has used it.
    pub remote: Option<crate::RemoteMetrics>,
}
