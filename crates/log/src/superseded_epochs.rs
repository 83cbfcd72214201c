//! Distinguishes a batch of a superseded leader epoch from a batch whose epoch a flipped bit has raised.
//!
//! In a log from an early release, a lower epoch can follow a higher one, as after a forced quorum or a restore of older znodes. The
//! checkpoint has then dropped the higher epochs. Their batches are intact, and come last in the range of the preceding entry.
//!
//! Invariant: the batches of such a log are not reported as corrupt, although it has no writer spans.
//! Tested in `crates/log/tests/suite/leader_epochs.rs`.
use crate::epoch_recovery::differ_in_one_bit;
use crate::header::BatchHeader;
use crate::partition_log::Log;
use crate::scan::Step;

/// A partition does not plausibly pass through this many epochs between two batches, and then go back.
const IMPLAUSIBLE_INCREASE: i32 = 1 << 10;

impl Log {
    /// Whether a batch for which the checkpoint has the epoch `expected` is from a superseded epoch. `following` is the next batch
    /// in its segment. If one flipped bit explains a large increase, a writer span or an adjacent batch must show that epochs were superseded.
    pub(crate) fn is_superseded_epoch(
        &self,
        header: &BatchHeader,
        expected: i32,
        following: Option<BatchHeader>,
    ) -> bool {
        let (epoch, offset) = (header.partition_leader_epoch, header.base_offset);
        let has_span = |epoch: i32| self.writers.read().at(offset, epoch).is_some();
        let next = self.epochs.read().entries().iter().map(|entry| entry.epoch).find(|next| *next > expected);
        if next.is_none_or(|next| epoch < next) || has_span(expected) {
            return false;
        }
        let following = following.or_else(|| self.first_header_from(header.next_offset()));
        if following.is_some_and(|it| it.partition_leader_epoch == expected) {
            return false;
        }
        let exceeds_checkpoint = |other: BatchHeader| {
            self.epoch_at(other.base_offset).is_some_and(|listed| other.partition_leader_epoch > listed)
        };
        epoch.saturating_sub(expected) < IMPLAUSIBLE_INCREASE
            || !differ_in_one_bit(epoch, expected)
            || has_span(epoch)
            || following.is_some_and(exceeds_checkpoint)
            || self.last_header_before(offset).is_some_and(exceeds_checkpoint)
    }

    /// The unverified header of the first batch that ends at or after `offset`, if it is readable.
    pub(crate) fn first_header_from(&self, offset: i64) -> Option<BatchHeader> {
        let found = self.segments_from(offset).iter().find_map(|it| it.locate(offset).transpose());
        Some(found?.ok()?.header)
    }

    /// The unverified header of the last readable batch that starts before `offset`.
    pub(crate) fn last_header_before(&self, offset: i64) -> Option<BatchHeader> {
        let segments = self.segments_from(self.log_start_offset());
        segments.iter().rev().filter(|segment| segment.base_offset < offset).find_map(|segment| {
            let mut scan = segment.headers_from(offset - 1).ok()?;
            let mut last = None;
            while let Ok(Step::Found(found)) = scan.step()
                && found.header.base_offset < offset
            {
                last = Some(found.header);
            }
            last
        })
    }
}
