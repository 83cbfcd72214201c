//! Collects the evidence for the comparison of copies with their source, in two round trips.
use super::decision::Evidence;
use super::may_be_written_back;
use super::requests::{Connection, Results, Target};
use client::Error;
use client::kafka::list_offsets::EARLIEST;
use ensemble::Timeline;
use futures_util::future::try_join3;
use log::epochs::LeaderEpochs;
use log::{BatchHeader, Log, may_be_same_batch};
use std::ops::Range;

/// A copy at one moment, or the part of it below an offset.
pub struct CopyLog<'a> {
    /// The partition at the source.
    pub target: Target,
    /// The local log.
    pub log: &'a Log,
    /// Its offsets, including those that are only in a bucket.
    pub offsets: Range<i64>,
    /// Its leader epochs, including those that are only in a bucket.
    pub epochs: LeaderEpochs,
    /// The leader epoch of its last record.
    pub last_epoch: Option<i32>,
    /// The batch with its last offset, unless that was deleted or compacted.
    pub last_batch: Option<BatchHeader>,
    /// Whether the source got the last records from this log, and so has them under other leader epochs.
    pub is_written_back: bool,
    /// The source's leader epoch in the last comparison that found no difference, or an estimate of it.
    pub matched_epoch: Option<i32>,
}

impl CopyLog<'_> {
    /// The offset up to which both logs can be equal, given the source's latest epoch up to the copy's last one, and its end offset.
    fn common_end(&self, (epoch, source_end): (i32, i64)) -> i64 {
        match self.epochs.end_offset_for(epoch, self.offsets.end) {
            (_, own_end @ 0..) => source_end.min(own_end),
            _ => source_end,
        }
    }

    /// Whether the source's leader epoch has risen as in a new timeline since the logs were last known to match.
    fn has_epoch_jumped(&self) -> bool {
        let known = self.last_epoch.max(self.matched_epoch);
        known.is_some_and(|it| self.target.leader_epoch.saturating_sub(it) >= Timeline::EPOCH_JUMP_MIN)
    }
}

impl Connection {
    /// The evidence about each copy.
    pub async fn examine(&self, copies: &[CopyLog<'_>]) -> Result<Results<Evidence>, Error> {
        let targets: Vec<Target> = copies.iter().map(|it| it.target.clone()).collect();
        let epochs: Vec<i32> =
            copies.iter().map(|it| it.last_epoch.unwrap_or(-1).min(it.target.leader_epoch)).collect();
        let (starts, ends, epoch_ends) = try_join3(
            self.offsets(&targets, EARLIEST),
            self.ends(&targets),
            self.epoch_ends(&targets, &epochs),
        )
        .await?;
        let evidence_of = |(index, copy): (usize, &CopyLog<'_>)| {
            let (high_watermark, end) = ends[index]?;
            let epoch_end = epoch_ends[index]?.filter(|_| !copy.is_written_back);
            Ok(Evidence {
                copy: copy.offsets.clone(),
                // The two offsets come from different requests.
                source: starts[index]?.min(end)..end,
                high_watermark,
                epoch_end: epoch_end.map(|it| copy.common_end(it)),
                differing_writer: None,
                is_suspect: false,
                may_be_replaced: copy.has_epoch_jumped()
                    && epoch_end.is_some_and(|(_, end)| end <= copy.offsets.end),
            })
        };
        let mut results: Results<Evidence> = copies.iter().enumerate().map(evidence_of).collect();
        let (mut indexes, mut last_batches) = (Vec::new(), Vec::new());
        for (index, copy) in copies.iter().enumerate() {
            if let Some(last) = copy.last_batch
                && results[index].as_ref().is_ok_and(Evidence::needs_last_batch)
            {
                indexes.push(index);
                last_batches.push((copy.target.clone(), last));
            }
        }
        let headers = self.headers(&last_batches).await?;
        for ((index, (_, last)), header) in indexes.into_iter().zip(&last_batches).zip(headers) {
            let copy = &copies[index];
            let is_same = if copy.is_written_back { may_be_written_back } else { may_be_same_batch };
            match (header, &mut results[index]) {
                (Err(code), result) => *result = Err(code),
                (Ok(Some(header)), Ok(evidence)) if !is_same(last, &header) => {
                    evidence.differing_writer = Some(copy.log.writer_start(last.base_offset));
                }
                _ => {}
            }
        }
        Ok(results)
    }
}
