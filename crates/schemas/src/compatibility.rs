//! Compatibility levels, and the result of a compatibility check. Each format has its own rules.
use crate::{Error, Schema, error};
use std::fmt;
use std::str::FromStr;

/// The number of violations after which a check stops reporting.
pub(crate) const VIOLATIONS_MAX: usize = 20;

/// A reason why a reader schema cannot read the data of a writer schema.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incompatibility {
    /// The name of the violated rule.
    pub rule: &'static str,
    /// The field or type.
    pub location: String,
    /// An explanation.
    pub detail: String,
}

impl Incompatibility {
    pub(crate) fn new(rule: &'static str, location: &str, detail: impl Into<String>) -> Incompatibility {
        Incompatibility { rule, location: location.to_owned(), detail: detail.into() }
    }
}

/// A check that exceeds its budget fails.
impl From<Error> for Incompatibility {
    fn from(error: Error) -> Incompatibility {
        Incompatibility::new("TOO_COMPLEX", "", error.0)
    }
}

impl fmt::Display for Incompatibility {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let location = if self.location.is_empty() { "the top level" } else { &self.location };
        write!(f, "{} at {location}: {}", self.rule, self.detail)
    }
}

/// A compatibility level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compatibility(&'static str);

const LEVELS: [&str; 7] =
    ["BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE", "NONE"];

impl Default for Compatibility {
    fn default() -> Compatibility {
        Compatibility("BACKWARD")
    }
}

impl FromStr for Compatibility {
    type Err = Error;

    fn from_str(name: &str) -> Result<Compatibility, Error> {
        let level = LEVELS.into_iter().find(|level| level.eq_ignore_ascii_case(name));
        level
            .map(Compatibility)
            .ok_or_else(|| error!("invalid compatibility level; use one of {}", LEVELS.join(", ")))
    }
}

impl Compatibility {
    /// The name in the REST API.
    pub fn name(self) -> &'static str {
        self.0
    }

    /// How many of the latest versions a new schema is checked against.
    pub fn versions_checked(self) -> usize {
        if self.0.ends_with("TRANSITIVE") { usize::MAX } else { usize::from(self.0 != "NONE") }
    }

    /// The reasons why `new` may not follow `old`, which is the given version.
    pub fn check(self, new: &Schema, old: &Schema, version: i32) -> Vec<String> {
        let old_name = format!("version {version}");
        let (new, old) = ((new, "the new schema"), (old, old_name.as_str()));
        let mut messages = Vec::new();
        for (direction, reader, writer) in [("BACKWARD", new, old), ("FORWARD", old, new)] {
            if self.0.starts_with(direction) || self.0.starts_with("FULL") {
                let found = reader.0.incompatibilities(writer.0).into_iter();
                messages.extend(found.map(|it| format!("{it} (reader: {}, writer: {})", reader.1, writer.1)));
            }
        }
        messages
    }
}
