//! What a restore reports to the operator.
use crate::error::Result;
use remote::RemoteError;
use std::fmt;

/// The outcome of a restore, as lines for the operator.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestoreReport {
    /// What the new node has.
    pub restored: Vec<String>,
    /// What it lacks.
    pub lost: Vec<String>,
    /// Objects that should be readable and are not.
    pub damage: Vec<String>,
    /// The commands that restore the replication factors.
    pub commands: Vec<String>,
}

impl fmt::Display for RestoreReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (heading, lines) in [
            ("restored", &self.restored),
            ("lost", &self.lost),
            ("missing or corrupt objects", &self.damage),
            ("after the other nodes have joined, restore the replication factors", &self.commands),
        ] {
            if !lines.is_empty() {
                writeln!(f, "{heading}\n  {}", lines.join("\n  "))?;
            }
        }
        Ok(())
    }
}

/// Adds a missing or corrupt object to `damage`. An unavailable bucket or a missing key remains an error.
pub(super) fn unless_damaged<T>(
    result: std::result::Result<T, RemoteError>,
    damage: &mut Vec<String>,
) -> Result<Option<T>> {
    match result {
        Err(error @ (RemoteError::Unavailable(_) | RemoteError::Encryption(_))) => Err(error.into()),
        result => Ok(result.inspect_err(|error| damage.push(error.to_string())).ok()),
    }
}
