//! The progress of a Kafka import.

/// The progress of a copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// How many partitions the source has.
    pub partitions: usize,
    /// The number of partitions whose end offset is currently unknown.
    pub unknown: usize,
    /// The total lag of the other partitions, in offsets.
    pub behind: i64,
    /// How many offsets this run has copied.
    pub offsets: i64,
    /// How many bytes those were.
    pub bytes: u64,
}

impl Progress {
    /// Whether the copy had caught up at the last check.
    pub fn is_equal(&self) -> bool {
        self.behind == 0 && self.unknown == 0
    }
}
