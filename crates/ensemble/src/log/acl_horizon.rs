//! The offsets below which records of `__znodes` need an ACL check. They are derived from the log, so every
//! replica has the same.
//!
//! Invariant: a record at or after both offsets was readable by all clients when it was written, unless it
//! carries an ACL.
use quorum::LogOffset;
use std::fmt;

/// How far back not everything is for everybody.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct AclHorizon {
    /// Everybody may see every record from here on: none is about a znode that was private then or has become so, or names passwords.
    pub(crate) secret_below: i64,
    /// Records from here on tell the ACL that they were written under; version 0.1.0 left it out.
    pub(crate) told_from: i64,
}

impl AclHorizon {
    /// What is known of a log of which nobody took note up to here.
    pub(crate) fn unknown(end: LogOffset) -> AclHorizon {
        AclHorizon { secret_below: end.offset, told_from: end.offset }
    }

    /// Reads what [`fmt::Display`] writes.
    pub(crate) fn parse(text: &str) -> Option<AclHorizon> {
        let (secret, told) = text.split_once(',')?;
        let secret_below = secret.strip_prefix("secret-below=")?.parse().ok()?;
        Some(AclHorizon { secret_below, told_from: told.strip_prefix("told-from=")?.parse().ok()? })
    }
}

impl fmt::Display for AclHorizon {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "secret-below={},told-from={}", self.secret_below, self.told_from)
    }
}
