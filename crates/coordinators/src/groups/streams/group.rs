//! The state of a streams group, and the validation of its offset requests.
use super::endpoints::Directory;
use super::plan::Plan;
use super::record::{Epoch, Profile, StreamsRecord, Topology};
use super::topology::{inputs, topics};
use super::{Role, TaskKey};
use crate::groups::modern::{Assignments, Recorded, SourceIds, Timers, put, topics_hash};
use crate::machine::Context;
use controller::ClusterView;
use kafka_wire::ErrorCode;
use kafka_wire::Str;
use kafka_wire::messages::streams_group_heartbeat::Subtopology;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Debug, Default)]
pub(crate) struct StreamsGroup {
    pub(super) epoch: Option<Epoch>,
    pub(super) topology: Option<Arc<Topology>>,
    pub(super) members: BTreeMap<Str, Arc<Profile>>,
    pub(super) assignments: Assignments<TaskKey>,
    /// The subtopology that reads each topic.
    readers: BTreeMap<Str, Str>,
    /// How many members can be queried.
    pub(super) endpoints: usize,
    pub(super) timers: Timers,
    gathering: Gathering,
    /// The last plan, with the hash of the topics that it was computed for.
    plan: Option<(i64, Arc<Plan>)>,
    /// None when it must be rebuilt.
    pub(super) directory: Option<Directory>,
    /// The member that requested an application shutdown. The request stands until all members have left.
    pub(super) shutdown_by: Option<Str>,
}

/// The initial rebalance delay, which starts when the first member joins.
#[derive(Clone, Copy, Debug, Default)]
enum Gathering {
    #[default]
    Over,
    Begun,
    Until(u64),
}

impl Recorded for StreamsGroup {
    type Record = StreamsRecord;

    fn apply(&mut self, record: StreamsRecord) -> StreamsRecord {
        self.directory = None;
        match record {
            StreamsRecord::Epoch(epoch) => StreamsRecord::Epoch(std::mem::replace(&mut self.epoch, epoch)),
            StreamsRecord::Topology(topology) => {
                let before = std::mem::replace(&mut self.topology, topology);
                let read = self.subtopologies().iter().flat_map(|reader| {
                    inputs(reader).map(|topic| (topic.clone(), reader.subtopology_id.clone()))
                });
                self.readers = read.collect();
                self.plan = None;
                StreamsRecord::Topology(before)
            }
            StreamsRecord::Member(id, profile) => {
                if self.is_empty() {
                    self.gathering = Gathering::Begun;
                    self.shutdown_by = None;
                }
                let has_endpoint =
                    |it: &Option<Arc<Profile>>| it.as_ref().is_some_and(|it| it.user_endpoint.is_some());
                self.endpoints += usize::from(has_endpoint(&profile));
                let before = put(&mut self.members, &id, profile);
                self.endpoints -= usize::from(has_endpoint(&before));
                self.timers.note(&id);
                StreamsRecord::Member(id, before)
            }
            StreamsRecord::Assignment(change) => self.assignments.apply(change).into(),
        }
    }
}

/// Groups are equal if their persistent state is.
impl PartialEq for StreamsGroup {
    fn eq(&self, other: &StreamsGroup) -> bool {
        (&self.epoch, &self.topology, &self.members) == (&other.epoch, &other.topology, &other.members)
            && (&self.assignments, &self.readers) == (&other.assignments, &other.readers)
            && self.endpoints == other.endpoints
    }
}

impl StreamsGroup {
    /// Whether no record of it is left.
    pub(crate) fn is_vacant(&self) -> bool {
        self.epoch.is_none() && self.topology.is_none() && self.is_empty() && self.assignments.is_vacant()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub(super) fn epoch(&self) -> i32 {
        self.epoch.as_ref().map_or_else(|| self.assignments.highest_epoch(), |epoch| epoch.epoch)
    }

    pub(super) fn subtopologies(&self) -> &[Subtopology] {
        self.topology.as_ref().map_or(&[], |topology| &topology.subtopologies)
    }

    /// The state that clients see.
    pub(crate) fn state(&self) -> &'static str {
        let validated = self.epoch.as_ref().map(|epoch| epoch.validated_topology_epoch);
        match self.topology.as_ref().map(|topology| topology.epoch) {
            _ if self.is_empty() => "Empty",
            Some(epoch) if validated == Some(epoch) => {
                self.assignments.state(self.epoch(), self.members.len())
            }
            _ => "NotReady",
        }
    }

    pub(crate) fn deadline(&self) -> Option<u64> {
        self.timers.deadline()
    }

    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        !self.is_empty() && self.readers.contains_key(topic)
    }

    /// The tombstones of all its records, in the order that Kafka expects.
    pub(crate) fn tombstones(&self) -> Vec<StreamsRecord> {
        let members = self.members.keys().map(|id| StreamsRecord::Member(id.clone(), None));
        let last = [StreamsRecord::Topology(None), StreamsRecord::Epoch(None)];
        self.assignments.tombstones().map(StreamsRecord::from).chain(members).chain(last).collect()
    }

    /// Skips the initial rebalance delay, because the members of a loaded group joined earlier.
    pub(crate) fn loaded(&mut self) {
        self.gathering = Gathering::Over;
    }

    /// Whether the first assignment still waits for more members.
    pub(super) fn is_gathering(&mut self, group_id: &str, context: &Context<'_>) -> bool {
        if matches!(self.gathering, Gathering::Begun) {
            let delay_ms = context.view.group_config(group_id).streams_initial_rebalance_delay_ms;
            self.gathering = Gathering::Until(context.now.monotonic + u64::from(delay_ms.unsigned_abs()));
        }
        matches!(self.gathering, Gathering::Until(end) if context.now.monotonic < end)
    }

    /// The plan for the current cluster metadata, with the hash of the relevant topics.
    pub(super) fn plan(&mut self, view: &ClusterView) -> (i64, Arc<Plan>) {
        let hash = topics_hash(
            topics(self.subtopologies()).filter_map(|name| view.topic(name)).map(|topic| &**topic),
        );
        let known = self.plan.take().filter(|(of, _)| *of == hash);
        let plan = known.unwrap_or_else(|| {
            self.directory = None;
            let existing = |name: &str| i32::try_from(view.topic(name)?.partitions.len()).ok();
            (hash, Arc::new(Plan::new(self.subtopologies(), existing)))
        });
        self.plan.insert(plan).clone()
    }

    /// The record that replaces the topic hash of a link's source with this cluster's, without a new epoch. Tasks have no topic IDs.
    pub(crate) fn translate_topic_ids(&self, ids: &SourceIds, view: &ClusterView) -> Option<StreamsRecord> {
        let old = self.epoch.as_ref()?;
        let existing: Vec<_> =
            topics(self.subtopologies()).filter_map(|name| view.topic(name)).map(|topic| &**topic).collect();
        let metadata_hash = ids.local_hash(old.metadata_hash, &existing)?;
        Some(StreamsRecord::Epoch(Some(Epoch { metadata_hash, ..old.clone() })))
    }

    pub(crate) fn has_member(&self, id: &str) -> bool {
        self.members.contains_key(id)
    }

    /// Whether these partitions may be committed.
    pub(crate) fn check_commit<'a>(
        &self,
        (member_id, epoch): (&str, i32),
        partitions: impl Iterator<Item = (&'a str, i32)>,
    ) -> Result<(), ErrorCode> {
        if epoch < 0 && self.is_empty() {
            return Ok(());
        }
        self.members.get(member_id).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
        let tasks =
            partitions.map(|(topic, index)| Some(((Role::Active, self.readers.get(topic)?.clone()), index)));
        let is_current = self.assignments.holding(member_id).may_commit(epoch, tasks);
        is_current.then_some(()).ok_or(ErrorCode::STALE_MEMBER_EPOCH)
    }

    /// Validates the member id and epoch of an OffsetFetch.
    pub(crate) fn check_fetch(&self, member_id: &str, epoch: i32) -> Result<(), ErrorCode> {
        self.members.get(member_id).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
        (self.assignments.holding(member_id).epoch == epoch)
            .then_some(())
            .ok_or(ErrorCode::STALE_MEMBER_EPOCH)
    }
}
