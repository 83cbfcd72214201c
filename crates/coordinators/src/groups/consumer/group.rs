//! The state of a consumer group, and the validation of its offset requests.
use super::TopicId;
use super::record::{ConsumerRecord, Epoch, Matches, Profile};
use crate::groups::modern::{Assignments, Recorded, SourceIds, Tally, Timers, put, topics_hash};
use controller::ClusterView;
use controller::view::TopicView;
use kafka_wire::ErrorCode;
use kafka_wire::Str;
use kafka_wire::messages::consumer_group_records::ClassicMemberMetadata;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Debug, Default)]
pub(crate) struct ConsumerGroup {
    pub(super) epoch: Option<Epoch>,
    pub(super) has_obsolete_record: bool,
    pub(super) members: BTreeMap<Str, Arc<Profile>>,
    pub(super) patterns: BTreeMap<Str, Arc<Matches>>,
    pub(super) assignments: Assignments<TopicId>,
    pub(super) index: Index,
    pub(super) timers: Timers,
    /// When the subscribed topics are next compared with the cluster's, in monotonic milliseconds.
    pub(super) topics_due: u64,
    /// When each regular expression was last matched here.
    pub(super) pattern_refreshes: BTreeMap<Str, PatternRefresh>,
}

/// State derived from the members and the regular expressions.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Index {
    /// Subscribed topics, whether they exist or not.
    pub(super) topics: Tally<Str>,
    pub(super) patterns: Tally<Str>,
    pub(super) assignors: Tally<Str>,
    /// Instance id and member id of static members.
    instances: BTreeSet<(Str, Str)>,
    pub(super) classic_members: usize,
    /// The strategies that classic members support.
    pub(super) strategies: Tally<Str>,
}

/// The last evaluation of a regular expression. Times are monotonic milliseconds.
#[derive(Debug)]
pub(super) struct PatternRefresh {
    /// The matching topics. The evaluation is valid only if the group has the same matches, because the append may have failed.
    pub(super) matches: Arc<Matches>,
    pub(super) matched_at: u64,
    /// The hash of all topics of the cluster then.
    pub(super) all_topics: i64,
    /// When that hash is next compared.
    pub(super) compare_at: u64,
}

/// The regular expression that a member subscribes to.
pub(super) fn pattern_of(profile: &Profile) -> Option<&Str> {
    profile.subscribed_topic_regex.as_ref().filter(|pattern| !pattern.is_empty())
}

/// The additional metadata of a member that uses the classic protocol.
pub(super) fn classic(profile: &Profile) -> Option<&ClassicMemberMetadata> {
    profile.classic_member_metadata.0.as_ref()
}

/// A topic that can be assigned.
pub(super) fn assignable<'a>(view: &'a ClusterView, name: &str) -> Option<&'a TopicView> {
    view.topic(name).map(|topic| &**topic).filter(|topic| !topic.id.is_nil())
}

impl Index {
    fn count(&mut self, id: &Str, profile: &Profile, comes: bool) {
        self.topics.count(profile.subscribed_topic_names.iter().cloned(), comes);
        self.patterns.count(pattern_of(profile).cloned(), comes);
        self.assignors.count(profile.server_assignor.clone(), comes);
        if let Some(classic) = classic(profile) {
            self.classic_members = if comes { self.classic_members + 1 } else { self.classic_members - 1 };
            let names: BTreeSet<_> = classic.supported_protocols.iter().map(|it| it.name.clone()).collect();
            self.strategies.count(names, comes);
        }
        if let Some(entry) = profile.instance_id.clone().map(|instance| (instance, id.clone())) {
            if comes {
                self.instances.insert(entry);
            } else {
                self.instances.remove(&entry);
            }
        }
    }
}

impl Recorded for ConsumerGroup {
    type Record = ConsumerRecord;

    fn apply(&mut self, record: ConsumerRecord) -> ConsumerRecord {
        match record {
            ConsumerRecord::Epoch(epoch) => ConsumerRecord::Epoch(std::mem::replace(&mut self.epoch, epoch)),
            ConsumerRecord::Obsolete(is_there) => {
                ConsumerRecord::Obsolete(std::mem::replace(&mut self.has_obsolete_record, is_there))
            }
            ConsumerRecord::Member(id, profile) => {
                let before = put(&mut self.members, &id, profile.clone());
                before.iter().for_each(|before| self.index.count(&id, before, false));
                profile.iter().for_each(|profile| self.index.count(&id, profile, true));
                self.timers.note(&id);
                ConsumerRecord::Member(id, before)
            }
            ConsumerRecord::Pattern(pattern, matches) => {
                let before = put(&mut self.patterns, &pattern, matches.clone());
                self.index.topics.count(before.iter().flat_map(|it| it.topics.iter().cloned()), false);
                self.index.topics.count(matches.iter().flat_map(|it| it.topics.iter().cloned()), true);
                ConsumerRecord::Pattern(pattern, before)
            }
            ConsumerRecord::Assignment(change) => self.assignments.apply(change).into(),
        }
    }
}

/// Groups are equal if their persistent state is.
impl PartialEq for ConsumerGroup {
    fn eq(&self, other: &ConsumerGroup) -> bool {
        (&self.epoch, self.has_obsolete_record) == (&other.epoch, other.has_obsolete_record)
            && (&self.members, &self.patterns) == (&other.members, &other.patterns)
            && (&self.assignments, &self.index) == (&other.assignments, &other.index)
    }
}

impl ConsumerGroup {
    /// Whether no record of it is left.
    pub(crate) fn is_vacant(&self) -> bool {
        self.epoch.is_none()
            && !self.has_obsolete_record
            && self.members.is_empty()
            && self.patterns.is_empty()
            && self.assignments.is_vacant()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub(super) fn epoch(&self) -> i32 {
        self.epoch.as_ref().map_or_else(|| self.assignments.highest_epoch(), |epoch| epoch.epoch)
    }

    /// The state that clients see.
    pub(crate) fn state(&self) -> &'static str {
        if self.is_empty() { "Empty" } else { self.assignments.state(self.epoch(), self.members.len()) }
    }

    pub(super) fn is_settled(&self) -> bool {
        self.assignments.is_settled(self.epoch(), self.members.len())
    }

    pub(crate) fn deadline(&self) -> Option<u64> {
        self.timers.deadline()
    }

    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        self.index.topics.of(topic) > 0
    }

    /// The tombstones of all its records, in the order that Kafka expects.
    pub(crate) fn tombstones(&self) -> Vec<ConsumerRecord> {
        let members = self.members.keys().map(|id| ConsumerRecord::Member(id.clone(), None));
        let patterns = self.patterns.keys().map(|pattern| ConsumerRecord::Pattern(pattern.clone(), None));
        let obsolete = self.has_obsolete_record.then_some(ConsumerRecord::Obsolete(false));
        let assignments = self.assignments.tombstones().map(ConsumerRecord::from);
        assignments
            .chain(members)
            .chain(patterns)
            .chain(obsolete)
            .chain([ConsumerRecord::Epoch(None)])
            .collect()
    }

    /// The member with an instance id.
    pub(super) fn static_member(&self, instance: &str) -> Option<&Str> {
        let first = self.index.instances.range((Str::from(instance), Str::default())..).next();
        first.filter(|(found, _)| found == instance).map(|(_, member)| member)
    }

    /// Looks up the member of a request: `UNKNOWN_MEMBER_ID` for a non-member, `FENCED_INSTANCE_ID` for a replaced static member.
    pub(super) fn identify(
        &self,
        id: &str,
        instance: Option<&str>,
    ) -> Result<(Str, Arc<Profile>), ErrorCode> {
        match instance.map(|instance| self.static_member(instance)) {
            Some(None) => return Err(ErrorCode::UNKNOWN_MEMBER_ID),
            Some(Some(holder)) if holder != id => return Err(ErrorCode::FENCED_INSTANCE_ID),
            _ => {}
        }
        let (id, profile) = self.members.get_key_value(id).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
        Ok((id.clone(), profile.clone()))
    }

    /// The two sorted lists of a member's topics: those that it names, and those that its regular expression matches.
    pub(super) fn subscription<'a>(&'a self, profile: &'a Profile) -> [&'a [Str]; 2] {
        let matches = pattern_of(profile).and_then(|pattern| self.patterns.get(pattern));
        [&profile.subscribed_topic_names, matches.map_or(&[], |matches| &matches.topics)]
    }

    pub(super) fn topics_hash(&self, view: &ClusterView) -> i64 {
        topics_hash(self.index.topics.keys().filter_map(|name| assignable(view, name)))
    }

    /// The records that replace the topic IDs of a link's source with this cluster's, without a new epoch.
    pub(crate) fn translate_topic_ids(&self, ids: &SourceIds, view: &ClusterView) -> Vec<ConsumerRecord> {
        let topics: Vec<_> = self.index.topics.keys().filter_map(|name| assignable(view, name)).collect();
        let epoch = self.epoch.as_ref().and_then(|old| {
            let metadata_hash = ids.local_hash(old.metadata_hash, &topics)?;
            Some(ConsumerRecord::Epoch(Some(Epoch { epoch: old.epoch, metadata_hash })))
        });
        let assignments = self.assignments.replace_keys(|id| ids.local_id(*id));
        // The hash comes last: if only some of the records are written, the next heartbeat computes a new target.
        assignments.into_iter().map(ConsumerRecord::from).chain(epoch).collect()
    }

    /// Whether this is a member of the consumer protocol.
    pub(crate) fn has_modern_member(&self, id: &str) -> bool {
        self.members.get(id).is_some_and(|profile| classic(profile).is_none())
    }

    /// Whether these partitions may be committed.
    pub(crate) fn check_commit<'a>(
        &self,
        (member_id, epoch): (&str, i32),
        partitions: impl Iterator<Item = (&'a str, i32)>,
        view: &ClusterView,
    ) -> Result<(), ErrorCode> {
        if epoch < 0 && self.is_empty() {
            return Ok(());
        }
        let (id, profile) = self.identify(member_id, None)?;
        let units = partitions.map(|(topic, index)| Some((view.topic(topic)?.id, index)));
        if self.assignments.holding(&id).may_commit(epoch, units) { Ok(()) } else { Err(stale(&profile)) }
    }

    /// Validates the member id and epoch of an OffsetFetch.
    pub(crate) fn check_fetch(&self, member_id: &str, epoch: i32) -> Result<(), ErrorCode> {
        let (id, profile) = self.identify(member_id, None)?;
        if self.assignments.holding(&id).epoch == epoch { Ok(()) } else { Err(stale(&profile)) }
    }
}

/// The error for a request with the wrong member epoch.
fn stale(profile: &Profile) -> ErrorCode {
    if classic(profile).is_some() { ErrorCode::ILLEGAL_GENERATION } else { ErrorCode::STALE_MEMBER_EPOCH }
}
