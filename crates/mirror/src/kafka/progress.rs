//! The progress of a Kafka import.

/// How far a copy is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// How many partitions the source has.
    pub partitions: usize,
    /// Of how many the end is not known at the moment.
    pub unknown: usize,
    /// How many offsets the others lack.
    pub behind: i64,
    /// How many offsets this run has copied.
    pub offsets: i64,
    /// How many bytes those were.
    pub bytes: u64,
}

impl Progress {
    /// Whether both ends were equal at the last look.
    pub fn is_equal(&self) -> bool {
        self.behind == 0 && self.unknown == 0
    }
}
