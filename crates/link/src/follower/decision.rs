//! Compares a copy with its source's log, and decides what happens to the copy. It is a pure function.
//!
//! Leader epochs show where the logs diverge. The last batch is compared too, because a source can lack real epochs or repeat one
//! after a restore. Invariant: records are removed from a copy only with a release, or as the source's deletion.
//! Tested in `crates/link/src/follower/decision/tests.rs`.
use std::ops::Range;

/// What the two logs say about each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Evidence {
    /// The copy's log start and end offsets.
    pub copy: Range<i64>,
    pub source: Range<i64>,
    /// The source's high watermark.
    pub high_watermark: i64,
    /// Where the latest leader epoch that both logs can have ends in the shorter one, if the source knows that.
    pub epoch_end: Option<i64>,
    /// If the source has another batch in place of the copy's last one: where the writer of that batch began.
    pub differing_writer: Option<i64>,
    /// Whether something other than the records indicates that the source has replaced the copy's, such as a new timeline.
    pub may_be_replaced: bool,
    /// Whether a release must copy the partition again even if the logs do not diverge.
    pub is_suspect: bool,
}

/// Who has allowed the source to replace records of the copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Release {
    /// The topic is not released.
    None,
    /// An operator, who has also accepted the source's deletions up to the release.
    Operator,
    /// A fail-back. The source may never have had the records below its log start offset.
    FailBack,
}

/// The next step for a copy. After any other than [`Action::Fetch`], the logs are compared again.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    /// The copy does not contradict the source, and continues at its end.
    Fetch {
        /// The offsets that must first be copied to `.set-aside` files. They stay in the log until the source's deletion applies.
        save: Range<i64>,
    },
    /// The logs differ from this offset on, and the copy waits for a release.
    Stop {
        /// The first offset that may differ.
        from: i64,
    },
    /// The copy may lack tombstones or markers, and waits for a release.
    StopAtGap,
    /// The copy's records from this offset on are set aside.
    SetAside {
        /// The first offset.
        from: i64,
    },
    /// The source has deleted the next records, or all that could show whether it had replaced the copy's. The copy waits
    /// until that deletion has removed its own.
    AwaitDeletion,
    /// The source has deleted the next records of a copy that has never been complete, which deletes its own at once.
    Delete,
    /// The copy continues at the source's log start offset, without its records. It is empty, or the source has them all.
    Restart,
}

impl Evidence {
    /// The offset up to which the end offsets and leader epochs allow both logs to be equal.
    fn common_end(&self) -> i64 {
        self.copy.end.min(self.source.end).min(self.epoch_end.unwrap_or(i64::MAX))
    }

    /// Whether the source should have the copy's last batch, which must then be compared.
    pub(super) fn needs_last_batch(&self) -> bool {
        self.common_end() == self.copy.end && self.source.start < self.copy.end
    }

    /// Where the records end that [`Action::SetAside`] would keep. They can differ too, which only their own comparison shows.
    pub(crate) fn unconfirmed_end(&self, release: Release) -> Option<i64> {
        match self.decide(release) {
            Action::SetAside { from } if from > self.copy.start => Some(from),
            _ => None,
        }
    }

    /// The next step.
    pub fn decide(&self, release: Release) -> Action {
        let Evidence { copy, source, .. } = self;
        let diverges = Some(self.common_end()).filter(|end| *end < copy.end).or(self.differing_writer);
        match (diverges, release) {
            (Some(from), Release::None) => Action::Stop { from },
            (Some(from), _) => Action::SetAside { from },
            // No record is in both logs, so nothing shows that the source ever had the copy's.
            (None, Release::FailBack) if !copy.is_empty() && source.start >= copy.end => {
                Action::SetAside { from: copy.start }
            }
            _ if source.start > copy.end && copy.is_empty() => Action::Restart,
            _ if source.start > copy.end => Action::AwaitDeletion,
            _ if source.start == copy.end && !copy.is_empty() && self.may_be_replaced => {
                Action::AwaitDeletion
            }
            (None, Release::Operator | Release::FailBack) if source.start < copy.start => Action::Restart,
            (None, Release::FailBack) => Action::Fetch { save: copy.start..source.start },
            _ => Action::Fetch { save: 0..0 },
        }
    }
}

#[cfg(test)]
mod tests;
