//! Settings, warnings and errors, each with the file or variable that it comes from.
use std::fmt;
use std::sync::Arc;

/// A warning or an error, with its location.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Diagnostic {
    pub(crate) origin: Option<Origin>,
    pub(crate) text: String,
}

impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.origin {
            Some(origin) => write!(f, "{origin}: {}", self.text),
            None => f.write_str(&self.text),
        }
    }
}

/// Where a setting came from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    File { path: Arc<str>, lines: Vec<u32> },
    Variable(Arc<str>),
    CommandLine,
}

impl Origin {
    pub(crate) fn same_file(one: Option<&Origin>, other: Option<&Origin>) -> bool {
        match (one, other) {
            (Some(Origin::File { path: one, .. }), Some(Origin::File { path: other, .. })) => one == other,
            (one, other) => one == other,
        }
    }

    /// Adds the line numbers of another location in the same file.
    pub(crate) fn and(&mut self, other: Origin) {
        if let (Origin::File { lines, .. }, Origin::File { lines: more, .. }) = (self, other) {
            lines.extend(more);
            lines.sort_unstable();
        }
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Origin::File { path, lines } => {
                let lines: Vec<String> = lines.iter().map(u32::to_string).collect();
                write!(f, "{path}:{}", lines.join(","))
            }
            Origin::Variable(name) => f.write_str(name),
            Origin::CommandLine => f.write_str("--override"),
        }
    }
}

/// One setting as it was given.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) key: String,
    pub(crate) value: String,
    pub(crate) origin: Origin,
    /// Whether it is from a file with more ZooKeeper keys than Kafka keys.
    pub(crate) in_zoo_cfg: bool,
}
