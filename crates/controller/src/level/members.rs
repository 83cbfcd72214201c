//! Computes the cluster level from what is known about each member.
//!
//! The members are the brokers that are registered, or were and have not been unregistered, whether they are drained or not.
//! A member counts with
//!
//! | member | level |
//! |---|---|
//! | registered, reports a level | that level |
//! | registered, reports none | the level that its ApiVersions response showed; until then as if it were down, but at most 2 |
//! | down | its last known level |
//! | down, never seen | the recorded level; at least 2 if there is evidence that the cluster ran the second release |
//!
//! Invariant: pure. The result depends on the view alone, so all nodes agree, whichever version the controller has.
//! Tested in `crates/controller/tests/brokers/levels.rs`.
use super::{ClusterLevel, UNREPORTED_VERSION};
use crate::layout::BrokerRegistration;
use crate::view::ClusterView;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Topics that only nodes of level 2 and above create.
const LEVEL_2_TOPICS: [&str; 2] = ["__transaction_state", "__share_group_state"];

/// `/cluster/level`, version 1.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LevelRecord {
    /// 1.
    pub version: i32,
    pub level: ClusterLevel,
    /// The last known level of each member.
    #[serde(default)]
    pub nodes: BTreeMap<i32, MemberLevel>,
}

/// What a member supports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberLevel {
    /// The highest level.
    pub level: ClusterLevel,
    /// The version of its program.
    pub version: String,
    /// For a broker that reports no level: the broker epoch in which its ApiVersions response showed the level.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub probed_epoch: Option<i64>,
}

impl MemberLevel {
    /// What a registration reports; `None` for the releases that report nothing.
    pub(crate) fn reported(registration: &BrokerRegistration) -> Option<MemberLevel> {
        let (level, version) = (registration.supported_level?, registration.software_version.clone()?);
        Some(MemberLevel { level, version, probed_epoch: None })
    }

    /// A broker that reports nothing.
    pub(super) fn unreported(level: ClusterLevel, probed_epoch: Option<i64>) -> MemberLevel {
        MemberLevel { level, version: UNREPORTED_VERSION.to_owned(), probed_epoch }
    }
}

/// The members' levels as recorded in the tree.
#[derive(Clone, Debug, Default)]
pub struct MemberLevels {
    /// What each broker's last registration reported.
    pub(crate) reported: BTreeMap<i32, MemberLevel>,
    /// The contents of `/cluster/level`, if it exists and is valid.
    pub(crate) record: Option<LevelRecord>,
    /// The version of that znode, if it exists.
    pub(crate) znode_version: Option<i32>,
}

impl MemberLevels {
    /// Replaces what a broker reports.
    pub(crate) fn set_reported(&mut self, id: i32, reported: Option<MemberLevel>) {
        match reported {
            Some(reported) => self.reported.insert(id, reported),
            None => self.reported.remove(&id),
        };
    }

    fn recorded(&self, id: i32) -> Option<&MemberLevel> {
        self.record.as_ref()?.nodes.get(&id)
    }
}

impl ClusterView {
    /// The level that each member counts with, and its version.
    pub fn member_levels(&self) -> BTreeMap<i32, MemberLevel> {
        self.member_levels_with(&BTreeMap::new())
    }

    /// The registered brokers that report no level and whose ApiVersions response has not been recorded yet, with their epochs.
    pub fn unprobed_brokers(&self) -> impl Iterator<Item = (i32, i64)> {
        let brokers = self.brokers.values().map(|broker| (broker.id, broker.epoch));
        brokers.filter(|(id, epoch)| {
            !self.members.reported.contains_key(id)
                && self.members.recorded(*id).is_none_or(|known| known.probed_epoch != Some(*epoch))
        })
    }

    /// The level that a node may use: a lower member counts at once, a higher level once it is recorded.
    pub(crate) fn usable_level(&self, supported: ClusterLevel) -> ClusterLevel {
        let members = self.member_levels().into_values().map(|member| member.level);
        let recorded = self.members.record.as_ref().map(|record| record.level);
        members.chain(recorded).fold(supported, Ord::min).max(ClusterLevel::BASE)
    }

    /// What `/cluster/level` should contain, given the results of this node's probes. `None` while there is no record and a probe is
    /// outstanding: the first recorded level is not a guess.
    pub(super) fn wanted_record(&self, probed: &BTreeMap<i32, MemberLevel>) -> Option<LevelRecord> {
        let is_probed = |(id, epoch)| probed.get(&id).is_some_and(|it| it.probed_epoch == Some(epoch));
        if self.members.record.is_none() && !self.unprobed_brokers().all(is_probed) {
            return None;
        }
        let mut nodes = self.member_levels_with(probed);
        let level = nodes.values().map(|member| member.level).min()?;
        // An assumed level is not recorded, so that later evidence can raise it.
        nodes.retain(|id, _| self.known_level(*id, probed).is_some());
        Some(LevelRecord { version: 1, level, nodes })
    }

    fn member_levels_with(&self, probed: &BTreeMap<i32, MemberLevel>) -> BTreeMap<i32, MemberLevel> {
        let ids: Vec<i32> = self.broker_ids().into_iter().filter(|id| self.knows_broker(*id)).collect();
        let mut members: BTreeMap<i32, MemberLevel> =
            ids.iter().filter_map(|id| Some((*id, self.known_level(*id, probed)?))).collect();
        let ran_second_release = members.values().any(|member| member.level == ClusterLevel::TRANSACTIONS)
            || LEVEL_2_TOPICS.iter().any(|topic| self.topic(topic).is_some());
        let evident = if ran_second_release { ClusterLevel::TRANSACTIONS } else { ClusterLevel::BASE };
        let assumed = self.members.record.as_ref().map_or(evident, |record| record.level.max(evident));
        for id in ids {
            members.entry(id).or_insert_with(|| match self.brokers.contains_key(&id) {
                true => MemberLevel::unreported(assumed.min(ClusterLevel::TRANSACTIONS), None),
                false if assumed <= ClusterLevel::TRANSACTIONS => MemberLevel::unreported(assumed, None),
                false => MemberLevel { level: assumed, version: "unknown".to_owned(), probed_epoch: None },
            });
        }
        members
    }

    fn known_level(&self, id: i32, probed: &BTreeMap<i32, MemberLevel>) -> Option<MemberLevel> {
        let recorded = self.members.recorded(id);
        let Some(broker) = self.brokers.get(&id) else { return recorded.cloned() };
        if let Some(reported) = self.members.reported.get(&id) {
            return Some(reported.clone());
        }
        let mut results = recorded.into_iter().chain(probed.get(&id));
        let current = results.find(|result| result.probed_epoch == Some(broker.epoch)).cloned();
        current.or_else(|| match recorded? {
            last if last.level <= ClusterLevel::TRANSACTIONS => Some(last.clone()),
            _ => Some(MemberLevel::unreported(ClusterLevel::TRANSACTIONS, None)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::placement::NodeState;
    use std::sync::Arc;

    #[test]
    fn a_drained_broker_that_is_down_counts_in_every_state_until_it_is_unregistered() {
        let member =
            |level| MemberLevel { level: ClusterLevel(level), version: String::new(), probed_epoch: None };
        let level = |view: &ClusterView| view.wanted_record(&BTreeMap::new()).map(|record| record.level.0);
        // Version 0.3.0 removes such a broker from the record.
        for nodes in [BTreeMap::from([(1, member(4)), (2, member(5))]), BTreeMap::from([(2, member(5))])] {
            let mut view = ClusterView::default();
            Arc::make_mut(&mut view.members).record =
                Some(LevelRecord { version: 1, level: ClusterLevel(4), nodes });
            for state in NodeState::ALL {
                Arc::make_mut(&mut view.placement).states.extend([(1, state), (2, NodeState::Draining)]);
                assert_eq!(level(&view), Some(4), "{state:?}");
                assert!(view.member_levels().keys().eq(&[1, 2]), "{state:?}");
            }
            Arc::make_mut(&mut view.placement).states.remove(&1);
            assert_eq!(level(&view), Some(5));
        }
    }
}
