//! Tracks the range of a file that was written since its last flush, so that a large flush can be written back in pieces.
//!
//! Flushing hundreds of megabytes at once fills the device queue. A small fsync of another file, such as a log needs for every
//! write that it acknowledges, would wait for all of it.
//!
//! The range is only a hint: data outside it is still flushed, though not in pieces.
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

/// The size of a piece. Another file's fsync waits for about this much.
const PIECE_BYTES: u64 = 1 << 20;
/// Up to this size a flush is not split: it delays other files only briefly, and pieces cost system calls.
const WHOLE_BYTES_MAX: u64 = 4 * PIECE_BYTES;

/// The range that covers all writes since the last flush.
#[derive(Debug)]
pub(crate) struct Unflushed {
    from: AtomicU64,
    to: AtomicU64,
}

impl Default for Unflushed {
    fn default() -> Unflushed {
        Unflushed { from: AtomicU64::new(u64::MAX), to: AtomicU64::new(0) }
    }
}

impl Unflushed {
    /// Records a write.
    pub(crate) fn note(&self, offset: u64, length: usize) {
        self.from.fetch_min(offset, Ordering::Relaxed);
        self.to.fetch_max(offset.saturating_add(length as u64), Ordering::Relaxed);
    }

    /// Returns the pieces to write back, none if the range is small, and resets the range.
    pub(crate) fn take(&self) -> impl Iterator<Item = Range<u64>> + use<> {
        let from = self.from.swap(u64::MAX, Ordering::Relaxed);
        let to = self.to.swap(0, Ordering::Relaxed);
        let is_large = to.saturating_sub(from) > WHOLE_BYTES_MAX;
        let starts = if is_large { from..to } else { 0..0 };
        starts
            .step_by(PIECE_BYTES as usize)
            .map(move |start| start..to.min(start.saturating_add(PIECE_BYTES)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_cover_the_written_range_without_overlap() {
        let unflushed = Unflushed::default();
        unflushed.note(9 * PIECE_BYTES, 5);
        unflushed.note(700, 100);
        let pieces: Vec<Range<u64>> = unflushed.take().collect();
        assert_eq!((pieces[0].start, pieces[pieces.len() - 1].end), (700, 9 * PIECE_BYTES + 5));
        assert!(pieces.windows(2).all(|pair| pair[0].end == pair[1].start));
        assert!(pieces.iter().all(|piece| piece.end - piece.start <= PIECE_BYTES));
        assert_eq!(unflushed.take().count(), 0, "it was taken");
    }

    #[test]
    fn a_small_range_is_flushed_at_once() {
        let unflushed = Unflushed::default();
        assert_eq!(unflushed.take().count(), 0);
        unflushed.note(1 << 40, WHOLE_BYTES_MAX as usize);
        assert_eq!(unflushed.take().count(), 0);
    }
}
