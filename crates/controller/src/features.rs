//! The levels of the features that the whole cluster has agreed on (KIP-584), and their znode `/feature`.
//!
//! A cluster without the znode has the highest levels. In the znode, as in Kafka, a feature that isn't named has level 0.
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The supported features, by name, with their highest levels. The lowest level is 0.
pub const SUPPORTED: [(&str, i16); 4] =
    [("group.version", 1), ("share.version", 1), ("streams.version", 1), ("transaction.version", 2)];

/// The `metadata.version` that operators and consoles are shown: 4.3-IV0, of the Kafka release whose APIs are served. It is fixed, because
/// the cluster level governs the formats.
pub const METADATA_VERSION: (&str, i16) = ("metadata.version", 30);

/// The effective feature levels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Features {
    /// 1: consumer groups of KIP-848.
    pub group_version: i16,
    /// 1: share groups.
    pub share_version: i16,
    /// 1: streams groups.
    pub streams_version: i16,
    /// 1: records of transactions with tagged fields. 2: an epoch for each transaction (KIP-890).
    pub transaction_version: i16,
    /// Grows with every change: the zxid that wrote the znode, or 0 without one.
    pub epoch: i64,
}

impl Default for Features {
    fn default() -> Features {
        Features::of(SUPPORTED.map(|(_, highest)| highest), 0)
    }
}

impl Features {
    fn of(
        [group_version, share_version, streams_version, transaction_version]: [i16; 4],
        epoch: i64,
    ) -> Features {
        Features { group_version, share_version, streams_version, transaction_version, epoch }
    }

    /// Each feature's name and level.
    pub fn levels(&self) -> impl Iterator<Item = (&'static str, i16)> + use<> {
        let levels = [self.group_version, self.share_version, self.streams_version, self.transaction_version];
        SUPPORTED.into_iter().map(|(name, _)| name).zip(levels)
    }
}

/// `/feature`, version 2.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FeatureLevels {
    version: i32,
    /// 1 if the levels are in effect, 0 if not.
    status: i32,
    features: BTreeMap<String, Level>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Level {
    max_version_level: i16,
}

impl Default for FeatureLevels {
    /// The levels that apply without the znode.
    fn default() -> FeatureLevels {
        let features =
            SUPPORTED.map(|(name, max_version_level)| (name.to_owned(), Level { max_version_level }));
        FeatureLevels { version: 2, status: 1, features: features.into() }
    }
}

impl FeatureLevels {
    pub(crate) fn level(&self, name: &str) -> i16 {
        self.features.get(name).filter(|_| self.status != 0).map_or(0, |level| level.max_version_level)
    }

    pub(crate) fn set(&mut self, name: &str, max_version_level: i16) {
        if self.status == 0 {
            self.features.clear();
        }
        (self.version, self.status) = (2, 1);
        match max_version_level {
            0 => self.features.remove(name),
            _ => self.features.insert(name.to_owned(), Level { max_version_level }),
        };
    }

    /// The effective levels on this node. An unsupported level is clamped to the nearest supported one.
    pub(crate) fn features(&self, epoch: i64) -> Features {
        let levels = SUPPORTED.map(|(name, highest)| {
            let level = self.level(name);
            if !(0..=highest).contains(&level) {
                tracing::warn!(
                    "the znode /feature sets {name} to level {level}, but this node supports only 0 to {highest}"
                );
            }
            level.clamp(0, highest)
        });
        Features::of(levels, epoch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout;

    fn levels(text: &str) -> Vec<i16> {
        let znode: FeatureLevels =
            layout::decode("features", layout::FEATURES, text.as_bytes()).expect("readable");
        znode.features(7).levels().map(|(_, level)| level).collect()
    }

    #[test]
    fn what_kafka_3_9_writes_is_read() {
        assert_eq!(levels(r#"{"features":{},"version":2,"status":1}"#), [0, 0, 0, 0]);
        let named = r#"{"version":1,"status":1,"features":{"other":{"max_version_level":3},
            "transaction.version":{"min_version_level":1,"max_version_level":9}}}"#;
        assert_eq!(levels(named), [0, 0, 0, 2]);
        assert_eq!(levels(&named.replace(r#""status":1"#, r#""status":0"#)), [0, 0, 0, 0]);
    }

    #[test]
    fn level_0_is_written_by_leaving_the_feature_out() {
        let mut znode = FeatureLevels::default();
        ["group.version", "share.version", "streams.version"].iter().for_each(|name| znode.set(name, 0));
        let expected =
            r#"{"version":2,"status":1,"features":{"transaction.version":{"max_version_level":2}}}"#;
        assert_eq!(layout::encode(&znode), expected);
    }
}
