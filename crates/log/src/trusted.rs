//! The parts of a segment that a fetch may send without verifying them: what this process has just written, and what
//! a prefetch or another fetch has just verified.
//!
//! Invariant: trust always expires, and reading a trusted range does not prolong it. That a page is cached proves nothing: the
//! kernel's read-ahead or another process may have loaded it from the disk again since it was verified.
//! Tested in `crates/log/tests/suite/corruption.rs`.
use std::ops::Range;

/// How long written bytes are trusted at most.
const WRITTEN_MS: u64 = 5 * 60_000;
/// How long verified bytes are trusted at most. Pages that were read this recently are the last to be evicted.
const VERIFIED_MS: u64 = 2_000;
/// The number of verified ranges of a segment. Each sequential reader needs one or two.
const VERIFIED_RANGES_MAX: usize = 8;

/// File positions that are trusted until a monotonic time.
#[derive(Clone, Debug)]
struct TrustedRange {
    positions: Range<u64>,
    expires_ms: u64,
}

impl TrustedRange {
    /// Whatever is appended from now on to a file of this size.
    fn after(size: u64, now_ms: u64) -> TrustedRange {
        TrustedRange { positions: size..u64::MAX, expires_ms: now_ms + WRITTEN_MS }
    }
}

/// The trusted ranges of one segment. Reads maintain them, so they cost an append nothing.
#[derive(Debug)]
pub(crate) struct Trusted {
    /// Two overlapping periods of appends, the newer one last.
    written: [TrustedRange; 2],
    verified: Vec<TrustedRange>,
}

impl Trusted {
    pub(crate) fn new(size: u64, now_ms: u64) -> Trusted {
        Trusted { written: [(); 2].map(|()| TrustedRange::after(size, now_ms)), verified: Vec::new() }
    }

    /// Whether all of `positions` is trusted, in a segment that now has `size` bytes.
    pub(crate) fn contains(&mut self, positions: Range<u64>, size: u64, now_ms: u64) -> bool {
        if self.written[1].expires_ms <= now_ms + WRITTEN_MS / 2 {
            self.written = [self.written[1].clone(), TrustedRange::after(size, now_ms)];
        }
        self.written.iter().chain(&self.verified).any(|it| {
            now_ms < it.expires_ms
                && it.positions.start <= positions.start
                && positions.end <= it.positions.end
        })
    }

    pub(crate) fn add_verified(&mut self, positions: Range<u64>, now_ms: u64) {
        self.verified.retain(|it| now_ms < it.expires_ms);
        // An extended range keeps its expiry, so only a young one is extended.
        let previous = self.verified.iter_mut().find(|it| {
            it.expires_ms > now_ms + VERIFIED_MS / 2
                && (it.positions.start..=it.positions.end).contains(&positions.start)
        });
        if let Some(previous) = previous {
            previous.positions.end = previous.positions.end.max(positions.end);
            return;
        }
        if self.verified.len() == VERIFIED_RANGES_MAX {
            self.verified.remove(0);
        }
        self.verified.push(TrustedRange { positions, expires_ms: now_ms + VERIFIED_MS });
    }
}
