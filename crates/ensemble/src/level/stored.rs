//! Reads the cluster level from `/zookeeper/levels` and its copy `/cluster/level`, in the formats of every release.
//!
//! Up to 0.4.0, the brokers computed the second znode by themselves, so such a tree has the lower of the two levels.
use super::ClusterLevel;
use crate::chroot::Chroot;
use crate::log::{ApplyQueue, Content, ZnodeLog};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use tree::{Change, Tree};

/// The znode with the levels. A node that has never had other members does not create it.
pub const LEVELS_ZNODE: &str = "/zookeeper/levels";
/// The copy of the level, below the chroot of Kafka's metadata.
const COPY_ZNODE: &str = "/cluster/level";
/// The level of a tree that has neither znode: a new one, or one of 0.1.0.
pub(super) const UNRECORDED: ClusterLevel = ClusterLevel(1);

/// The part of Kafka's metadata that concerns the level.
pub struct Brokers {
    /// Where the metadata is.
    pub chroot: Chroot,
    /// The nodes that have run a broker and have not been removed.
    pub ids: BTreeSet<i32>,
}

/// Finds the [`Brokers`] of a tree that has Kafka's metadata.
pub type FindBrokers = fn(&Tree) -> Option<Brokers>;

/// The content of [`LEVELS_ZNODE`].
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LevelsRecord {
    pub(super) level: ClusterLevel,
    /// The last reported level of each member.
    pub(super) nodes: BTreeMap<i32, ClusterLevel>,
}

impl ClusterLevel {
    /// The content of `/cluster/level`.
    pub fn encode_copy(self) -> Bytes {
        format!(r#"{{"version":1,"level":{self}}}"#).into()
    }

    /// The level in the content of `/cluster/level`, if that is valid.
    pub fn decode_copy(data: &[u8]) -> Option<ClusterLevel> {
        #[derive(Deserialize)]
        struct Content {
            level: ClusterLevel,
        }
        serde_json::from_slice::<Content>(data).ok().map(|content| content.level)
    }
}

/// The valid contents of the two znodes.
#[derive(Default)]
pub(super) struct Stored {
    pub(super) record: Option<LevelsRecord>,
    pub(super) copy: Option<ClusterLevel>,
    /// The path of the copy, if the tree has Kafka's metadata.
    pub(super) copy_path: Option<String>,
    /// See [`Brokers::ids`].
    pub(super) brokers: BTreeSet<i32>,
}

impl Stored {
    pub(super) fn read(tree: &Tree, find_brokers: Option<FindBrokers>) -> Stored {
        let data = |path: &str| tree.get(path)?.data();
        let brokers = find_brokers.and_then(|find| find(tree));
        let copy_path = brokers.as_ref().map(|it| it.chroot.full(COPY_ZNODE).into_owned());
        Stored {
            record: data(LEVELS_ZNODE).and_then(|data| serde_json::from_slice(data).ok()),
            copy: copy_path.as_deref().and_then(data).and_then(ClusterLevel::decode_copy),
            copy_path,
            brokers: brokers.map(|it| it.ids).unwrap_or_default(),
        }
    }

    /// Applies the changes of the two znodes in the log from `next` on, committed or not, until the level is `supported`.
    pub(super) fn follow(
        &mut self,
        log: &ZnodeLog,
        mut next: i64,
        supported: ClusterLevel,
    ) -> Result<(), String> {
        let mut upcoming = ApplyQueue::default();
        while next < log.end() && self.level(supported) < Some(supported) {
            if upcoming.is_applied() {
                upcoming.read(log, next, log.end())?;
            }
            let logged =
                upcoming.at(next).ok_or_else(|| format!("__znodes has no entry at offset {next}"))?;
            if let Content::Entry(entry) = &logged.content {
                entry.txn.changes.iter().for_each(|change| self.apply(change));
            }
            next = logged.end;
            upcoming.advance();
        }
        Ok(())
    }

    fn apply(&mut self, change: &Change) {
        let (Change::Create { path, data: Some(data), .. } | Change::SetData { path, data: Some(data), .. }) =
            change
        else {
            return;
        };
        let path: &str = path;
        if path == LEVELS_ZNODE {
            self.record = serde_json::from_slice(data).ok();
        } else if self.copy_path.as_deref().map_or_else(|| path.ends_with(COPY_ZNODE), |copy| path == copy) {
            self.copy = ClusterLevel::decode_copy(data).or(self.copy);
        }
    }

    /// The level, unless both znodes are absent. Clients may be able to write the copy, so it counts for at most `supported`.
    pub(super) fn level(&self, supported: ClusterLevel) -> Option<ClusterLevel> {
        let recorded = self.record.as_ref().map(|record| {
            // Up to 0.4.0, a member that had never started kept the recorded level at 2.
            let reported = record.nodes.values().copied().min().unwrap_or(record.level);
            record.level.max(reported.min(ClusterLevel::PREVIOUS))
        });
        let copy =
            self.copy.filter(|_| recorded < Some(ClusterLevel::CURRENT)).map(|copy| copy.min(supported));
        recorded.into_iter().chain(copy).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_copy_only_lowers_the_level_of_an_earlier_release() {
        for (record, copy, expected) in [
            ("", None, None),
            ("", Some(4), Some(4)),
            ("", Some(99), Some(6)),
            (r#"{"level":5,"nodes":{"1":5}}"#, Some(4), Some(4)),
            (r#"{"level":4,"nodes":{"1":5,"2":4}}"#, Some(5), Some(4)),
            (r#"{"level":2,"nodes":{"1":5,"2":5}}"#, None, Some(5)),
            (r#"{"level":5,"nodes":{"1":6,"2":6}}"#, Some(6), Some(5)),
            (r#"{"level":6,"nodes":{"1":6}}"#, Some(1), Some(6)),
            (r#"{"level":7,"nodes":{"1":7}}"#, Some(7), Some(7)),
        ] {
            let stored = Stored {
                record: serde_json::from_str(record).ok(),
                copy: copy.map(ClusterLevel),
                ..Stored::default()
            };
            assert_eq!(stored.level(ClusterLevel::CURRENT), expected.map(ClusterLevel), "{record} {copy:?}");
        }
    }
}
