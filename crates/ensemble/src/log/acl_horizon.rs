//! The offsets below which records of `__znodes` need an ACL check. They are derived from the log, so every
//! replica has the same.
//!
//! Invariant: a record at or after both offsets was readable by all clients when it was written, unless it
//! carries an ACL. Tested in `crates/ensemble/tests/suite/view.rs`.
use quorum::LogOffset;
use std::fmt;

/// The offsets below which records need ACL filtering.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct AclHorizon {
    /// Records from this offset on are public: none concerns a znode that was or later became private, and none contains password
    /// digests.
    pub(crate) secret_below: i64,
    /// Records from this offset on include the ACL under which they were written. Version 0.1.0 omitted it.
    pub(crate) told_from: i64,
}

impl AclHorizon {
    /// The conservative horizon for a log that was not tracked up to `end`.
    pub(crate) fn unknown(end: LogOffset) -> AclHorizon {
        AclHorizon { secret_below: end.offset, told_from: end.offset }
    }

    /// Parses the output of [`fmt::Display`].
    pub(crate) fn parse(text: &str) -> Option<AclHorizon> {
        let (secret, logged) = text.split_once(',')?;
        let secret_below = secret.strip_prefix("secret-below=")?.parse().ok()?;
        Some(AclHorizon { secret_below, told_from: logged.strip_prefix("told-from=")?.parse().ok()? })
    }
}

impl fmt::Display for AclHorizon {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "secret-below={},told-from={}", self.secret_below, self.told_from)
    }
}
