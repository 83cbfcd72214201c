//! The files that list the members of an ensemble.
use ensemble::Members;
use std::collections::BTreeSet;
use std::path::PathBuf;

/// The version of a new ensemble's configuration in ZooKeeper: the first zxid of epoch 1.
const FIRST_VERSION: i64 = 1 << 32;

/// Where the `server.N` entries come from.
#[derive(Clone, Debug, Default)]
pub struct MemberFiles {
    /// The file that has `dynamicConfigFile`, or else all entries.
    pub static_file: Option<PathBuf>,
    /// The value of `dynamicConfigFile`.
    pub dynamic_file: Option<PathBuf>,
    /// The content of a `.dynamic.next` file.
    pub pending: Option<PendingReconfig>,
}

/// A reconfig that Apache ZooKeeper had proposed when it stopped.
#[derive(Clone, Debug)]
pub struct PendingReconfig {
    /// The `.dynamic.next` file.
    pub file: PathBuf,
    /// The proposed members.
    pub members: Members,
    /// The proposed configuration version.
    pub version: i64,
    pub(crate) previous_voters: BTreeSet<i32>,
}

impl PendingReconfig {
    /// Whether an ensemble with these members has neither completed nor superseded this reconfig.
    pub fn applies_to(&self, current: &Members) -> bool {
        let voters = current.voters();
        current.to_string() != self.members.to_string()
            && voters.is_superset(&self.previous_voters)
            && voters.is_subset(&(&self.previous_voters | &self.members.voters()))
    }
}

impl MemberFiles {
    /// Whether servers rewrite the entries after each reconfig.
    pub(super) fn is_maintained(&self, is_reconfig_enabled: bool) -> bool {
        is_reconfig_enabled && self.dynamic_file.is_some()
    }

    /// The version that a new ensemble starts with.
    pub(super) fn first_version(&self) -> i64 {
        self.version().unwrap_or(FIRST_VERSION)
    }

    /// The version in the name of the dynamic file. Only a running ensemble writes such a file.
    pub(super) fn version(&self) -> Option<i64> {
        let (_, digits) = self.dynamic_file.as_ref()?.to_str()?.rsplit_once(".dynamic.")?;
        i64::from_str_radix(digits, 16).ok()
    }
}
