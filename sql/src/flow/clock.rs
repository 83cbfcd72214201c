//! The time of the records, by which windows close: the watermark.
//!
//! It is the delay before the newest time of the partition that is furthest behind. A partition that is read to its end and has been
//! silent for a while holds nothing back. Invariants: the watermark never goes back, not after a restart either; a record is late only if
//! one that is newer by more than the delay was written before it.
use super::chain::Compiled;
use super::feed::Feed;
use anyhow::Result;
use datafusion::arrow::array::{AsArray as _, RecordBatch};
use datafusion::arrow::compute::{cast, max};
use datafusion::arrow::datatypes::{DataType, Int64Type, Schema};
use datafusion::arrow::temporal_conversions::timestamp_ms_to_datetime;
use datafusion::common::DFSchema;
use datafusion::execution::SessionState;
use datafusion::functions::expr_fn::to_timestamp_millis;
use datafusion::logical_expr::ident;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// How long a partition may be silent before it is left out.
const SILENCE: Duration = Duration::from_secs(5);

/// What of the clock is state.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Hands {
    watermark: i64,
    /// Of all partitions.
    newest: i64,
}

pub(super) struct Clock {
    time: Compiled,
    delay_ms: i64,
    hands: Hands,
    stored: Hands,
    begun: Instant,
    /// Of each partition that has had a record: its newest time, and when it had the last.
    seen: BTreeMap<i32, (i64, Instant)>,
}

impl Clock {
    /// A clock that goes by a column of rows with this schema.
    pub(super) fn new(column: &str, schema: Schema, delay_ms: i64, state: &SessionState) -> Result<Clock> {
        let time = state
            .create_physical_expr(to_timestamp_millis(vec![ident(column)]), &DFSchema::try_from(schema)?)?;
        let hands = Hands { watermark: i64::MIN, newest: i64::MIN };
        Ok(Clock { time, delay_ms, hands, stored: hands, begun: Instant::now(), seen: BTreeMap::new() })
    }

    pub(super) fn restore(&mut self, value: &[u8]) -> Result<(), String> {
        self.hands = serde_json::from_slice(value).map_err(|error| format!("invalid watermark: {error}"))?;
        self.stored = self.hands;
        Ok(())
    }

    pub(super) fn watermark(&self) -> i64 {
        self.hands.watermark
    }

    pub(super) fn newest_of(&self, rows: &RecordBatch) -> Result<Option<i64>> {
        let times = cast(&self.time.evaluate(rows)?.into_array(rows.num_rows())?, &DataType::Int64)?;
        Ok(max(times.as_primitive::<Int64Type>()))
    }

    pub(super) fn see(&mut self, partition: i32, time: i64) {
        let newest = self.seen.get(&partition).map_or(time, |(newest, _)| time.max(*newest));
        self.seen.insert(partition, (newest, Instant::now()));
        self.hands.newest = self.hands.newest.max(time);
    }

    /// The partition that is furthest behind among those that count, with its newest time.
    fn last(&self, feed: &Feed) -> Option<(i64, i32)> {
        let each = feed.positions().keys().map(|partition| {
            (*partition, self.seen.get(partition).copied().unwrap_or((i64::MIN, self.begun)))
        });
        let counting =
            each.filter(|(partition, (_, heard))| heard.elapsed() < SILENCE || !feed.is_at_end(*partition));
        counting.map(|(partition, (newest, _))| (newest, partition)).min()
    }

    /// Moves the watermark. Gives the record to restore from, if that has changed.
    pub(super) fn advance(&mut self, feed: &Feed) -> Option<Vec<u8>> {
        let time = self.last(feed).map_or(self.hands.newest, |(newest, _)| newest);
        self.hands.watermark = self.hands.watermark.max(time.saturating_sub(self.delay_ms));
        let has_changed = std::mem::replace(&mut self.stored, self.hands) != self.hands;
        serde_json::to_vec(&self.hands).ok().filter(|_| has_changed)
    }

    /// What a window that ends at a time waits for.
    pub(super) fn awaited(&self, end: i64, feed: &Feed) -> String {
        let needed = end.saturating_add(self.delay_ms);
        let needed =
            timestamp_ms_to_datetime(needed).map_or_else(|| needed.to_string(), |it| format!("{it:?}Z"));
        match self.last(feed) {
            Some((_, partition)) => format!(
                "a record at {needed} or later in partition {partition}, or its idle timeout, to close a window"
            ),
            None => format!("a record at {needed} or later to close a window; all partitions are idle"),
        }
    }
}
