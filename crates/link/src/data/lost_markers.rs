//! Stops a copy before a gap in the source's log, if it would give a transaction another outcome than the source does.
//!
//! A source that has lost an object keeps the outcomes of earlier records in the indexes of their segments. A copy derives an outcome
//! from the producer's next marker, which is that of a later transaction if the right one was in the lost object.
//!
//! Invariant: a copy stops at a lost object only if the source still has a record of the transaction, and so knows its outcome. Nothing
//! is stored, because the copy ends at the gap and each attempt finds the same transactions.
//! Tested in `compat/links/test_lost_markers.py` .

use super::replica::{Assigned, Problem};
use crate::follower::{Connection, Fetched, Target};
use client::Error;

use kafka_wire::ErrorCode;
use log::{Batch, MarkerOutcome};

/// Fails if the fetched batches must not be appended. Only a gap before the first batch is checked, because a read from the bucket
/// ends with its segment.
pub(super) async fn check_gap(
    connection: &Connection,
    assigned: &Assigned,
    fetched: &Fetched,
) -> Result<(), Problem> {
    let Some(gap_end) = fetched.batches.first().map(|it| it.header().base_offset) else { return Ok(()) };
    let (partition, target) = (&assigned.partition, assigned.target());
    if gap_end <= fetched.offset {
        return Ok(());
    }
    // Both logs have these offsets, and their transactions have ended at the source.
    let decided = partition.log_start_offset().max(fetched.log_start_offset)..fetched.last_stable_offset;
    for (producer_id, producer) in partition.log().producers() {
        let Some(first) = producer.transaction_first_offset else { continue };
        let last = producer.batches.back().map_or(first, |it| it.last_offset.max(first));
        // The last batch is deleted last, but it may have been in the lost object.
        let offsets: Vec<i64> = [last, first].into_iter().filter(|it| decided.contains(it)).collect();
        let transaction = Transaction { connection, target: &target, producer_id, last };
        let Some(offset) = transaction.first_at_source(&offsets).await? else { continue };
        let is_aborted = transaction.is_listed_at(offset).await?;
        let differs = match next_marker(&fetched.batches, producer_id) {
            Some(marker) => marker.commits == is_aborted,
            // The source lists an aborted transaction up to its marker.
            None => is_aborted && !transaction.is_listed_at(gap_end).await?,
        };
        if differs {
            base::mark!("link.marker_lost_at_source");
            return Err(Problem::Stopped(format!(
                "the source has lost offsets {} to {}, and with them the marker of the transaction that producer {producer_id} began \
                 at offset {first}; the copy could not show it as {}. To continue without the earlier records, delete those below \
                 offset {gap_end} at the source with `kafka-delete-records.sh`, and then run `zoolog link release {}`",
                fetched.offset,
                gap_end - 1,
                if is_aborted { "aborted" } else { "committed" },
                target.topic
            )));
        }
    }
    Ok(())
}

fn next_marker(batches: &[Batch], producer_id: i64) -> Option<MarkerOutcome> {
    batches.iter().filter(|it| it.header().producer_id == producer_id).find_map(MarkerOutcome::of)
}

fn transient(error: &Error) -> Problem {
    Problem::Transient(format!("cannot read the outcome of a transaction from the source: {error}"))
}

/// A transaction that is open in the copy.
struct Transaction<'a> {
    connection: &'a Connection,
    target: &'a Target,
    producer_id: i64,
    /// Its last offset in the copy.
    last: i64,
}

impl Transaction<'_> {
    /// The first of these offsets at which the source has a batch with records of the transaction.
    async fn first_at_source(&self, offsets: &[i64]) -> Result<Option<i64>, Problem> {
        for &offset in offsets {
            let queries = [(self.target.clone(), offset, 1)];
            let mut headers = self.connection.next_headers(&queries).await.map_err(|it| transient(&it))?;
            let header = headers.pop().unwrap_or(Err(ErrorCode::OFFSET_NOT_AVAILABLE))?;
            if header.is_some_and(|it| {
                it.base_offset <= offset && it.producer_id == self.producer_id && it.record_count > 0
            }) {
                return Ok(Some(offset));
            }
        }
        Ok(None)
    }

    /// Whether the source lists the transaction as aborted in a fetch at this offset.
    async fn is_listed_at(&self, offset: i64) -> Result<bool, Problem> {
        let aborted =
            self.connection.aborted_at(self.target, offset).await.map_err(|it| transient(&it))??;
        Ok(aborted.iter().any(|it| it.producer_id == self.producer_id && it.first_offset <= self.last))
    }
}
