//! Visits the records of a batch together with their transactions, for readers that rebuild state from a log.
use crate::batch::Batch;
use crate::marker::commits;
use crate::records::{RecordFault, RecordView, Scratch};

/// What a log has at an offset.
pub enum LogEntry<'a> {
    /// A data record.
    Record {
        record: RecordView<'a>,
        /// Set if the record is part of a transaction. The next marker of this producer decides its outcome.
        producer_id: Option<i64>,
    },
    /// The end of a transaction.
    Marker {
        /// The offset of the marker.
        offset: i64,
        /// The producer whose transaction ends.
        producer_id: i64,
        /// Whether the transaction is committed; otherwise it is aborted.
        commits: bool,
    },
}

impl Batch {
    /// Visits the data records and transaction markers from offset `from` on. Other control records are skipped.
    pub fn walk(
        &self,
        from: i64,
        scratch: &mut Scratch,
        mut visit: impl FnMut(LogEntry<'_>),
    ) -> Result<(), RecordFault> {
        let header = self.header();
        for record in self.records(scratch)? {
            let record = record?;
            if record.offset < from {
                continue;
            }
            if !header.is_control() {
                visit(LogEntry::Record {
                    record,
                    producer_id: header.is_transactional().then_some(header.producer_id),
                });
            } else if let Some(commits) = record.key.and_then(commits) {
                visit(LogEntry::Marker { offset: record.offset, producer_id: header.producer_id, commits });
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::builder::BatchBuilder;
    use crate::marker::Marker;

    /// The offset, the producer ID and, for a marker, whether it commits.
    fn entries(batch: &Batch, from: i64) -> Vec<(i64, Option<i64>, Option<bool>)> {
        let mut found = Vec::new();
        let walked = batch.walk(from, &mut Scratch::new(), |entry| {
            found.push(match entry {
                LogEntry::Record { record, producer_id } => (record.offset, producer_id, None),
                LogEntry::Marker { offset, producer_id, commits } => {
                    (offset, Some(producer_id), Some(commits))
                }
            });
        });
        walked.unwrap();
        found
    }

    fn with_two_records(mut builder: BatchBuilder, key: &[u8]) -> Batch {
        for _ in 0..2 {
            builder.append(0, Some(key), None, &[]).unwrap();
        }
        builder.build().unwrap()
    }

    #[test]
    fn only_transactional_records_have_a_producer_id() {
        let idempotent = || BatchBuilder::new(4).producer(7, 0, 0);
        assert_eq!(entries(&with_two_records(idempotent(), b"k"), 0), [(4, None, None), (5, None, None)]);
        assert_eq!(entries(&with_two_records(idempotent().transactional(), b"k"), 5), [(5, Some(7), None)]);
    }

    #[test]
    fn markers_are_resolved_and_other_control_records_are_skipped() {
        for commits in [false, true] {
            let marker = Marker {
                producer_id: 7,
                producer_epoch: 0,
                coordinator_epoch: 0,
                commits,
                is_v2: false,
                decision_time_ms: None,
            };
            assert_eq!(entries(&marker.batch(0), 0), [(0, Some(7), Some(commits))]);
        }
        assert!(entries(&with_two_records(BatchBuilder::new(0).control(), &[0, 0, 0, 2]), 0).is_empty());
    }
}
