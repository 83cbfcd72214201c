//! The user-facing report of a migration, a dry run or an export.
use crate::zookeeper::RequiredSettings;

/// How many examples a line names.
const EXAMPLES_MAX: usize = 3;

/// The findings, as lines of text.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// What is migrated.
    pub taken: Vec<String>,
    /// What is not migrated, or needs attention.
    pub left: Vec<String>,
}

/// The result of a dry run.
#[derive(Clone, Debug)]
pub struct DryRun {
    /// What would be migrated.
    pub report: Report,
    /// Whether the data is Apache ZooKeeper's.
    pub is_zookeeper: bool,
    /// The shortest timeout of its sessions, if it has any.
    pub shortest_session_ms: Option<u32>,
    /// The offset at which the converted log would end.
    pub end: i64,
    /// The settings that the znodes depend on.
    pub required_settings: RequiredSettings,
    /// The data of `/zookeeper/config`; empty if the files have none.
    pub ensemble_config: Box<[u8]>,
}

/// `1 znode`, `2 znodes`.
pub fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// The first few of a list, and how many more there are.
pub fn examples(all: impl IntoIterator<Item = impl ToString>) -> String {
    let mut all = all.into_iter();
    let first: Vec<String> = all.by_ref().take(EXAMPLES_MAX).map(|one| one.to_string()).collect();
    match all.count() {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}
