//! A share group member. It accepts most records, releases some, and lets a few locks expire.
//!
//! Invariant: it acknowledges a record once, in its next request to the node that delivered it. Without a
//! response, the record may or may not be delivered again.
use super::agent::VersionedRequest;
use super::shares::Place;
use super::{PARTITIONS, TOPIC, Tally};
use crate::nodes::random::SeededRandom;
use bytes::Bytes;
use kafka_wire::messages::describe_share_group_offsets::DescribeShareGroupOffsetsRequestGroup;
use kafka_wire::messages::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use kafka_wire::messages::share_fetch::{AcknowledgementBatch, FetchPartition, FetchTopic, PartitionData};
use kafka_wire::messages::{
    DescribeShareGroupOffsetsRequest, FindCoordinatorRequest, IncrementalAlterConfigsRequest,
    ShareFetchRequest, ShareFetchResponse, ShareGroupHeartbeatRequest,
};
use kafka_wire::{ErrorCode, Request, Response, Str, Uuid};
use log::{Batch, Scratch};
use std::collections::BTreeMap;

const GROUP: &str = "sharers";
/// The acknowledgement types.
pub(in crate::nodes) const ACCEPT: i8 = 1;
pub(in crate::nodes) const RELEASE: i8 = 2;

/// The member.
pub(super) struct ShareConsumer {
    member: String,
    coordinator: Option<usize>,
    is_configured: bool,
    /// Known once the group has a state in every partition.
    topic_id: Option<Uuid>,
    /// The next epoch of its session with each node.
    sessions: BTreeMap<usize, i32>,
    /// The node of the last fetch, and the logical time of that fetch.
    last_fetch: (usize, usize),
    /// The records acquired from that node.
    held: Vec<Place>,
    /// The acknowledgements in the in-flight request, and the logical time at which their records were fetched.
    acknowledged: (Vec<(Place, i8)>, usize),
    /// The group's start offsets, as reported by the coordinator.
    starts: BTreeMap<i32, i64>,
    is_idle: bool,
    confirmed: u64,
}

impl ShareConsumer {
    pub(super) fn new(id: usize) -> ShareConsumer {
        ShareConsumer {
            member: format!("member{id}"),
            coordinator: None,
            is_configured: false,
            topic_id: None,
            sessions: BTreeMap::new(),
            last_fetch: (0, 0),
            held: Vec::new(),
            acknowledged: (Vec::new(), 0),
            starts: BTreeMap::new(),
            is_idle: false,
            confirmed: 0,
        }
    }

    pub(super) fn become_idle(&mut self) {
        self.is_idle = true;
    }

    /// Whether the group's reported start offsets have reached these end offsets.
    pub(super) fn is_at(&self, ends: &BTreeMap<i32, i64>) -> bool {
        ends.iter().all(|(partition, end)| self.starts.get(partition) == Some(end))
    }

    pub(super) fn confirmed(&self) -> u64 {
        self.confirmed
    }

    /// Joins the group again, which the coordinator may have lost.
    pub(super) fn rejoin(&mut self) {
        self.topic_id = None;
        self.held.clear();
    }

    /// The connection broke.
    pub(super) fn forget_nodes(&mut self) {
        self.coordinator = None;
        self.sessions.clear();
    }

    pub(super) fn next(
        &mut self,
        rng: &mut SeededRandom,
        leaders: &BTreeMap<i32, usize>,
        tally: &mut Tally,
    ) -> Option<(Option<usize>, VersionedRequest)> {
        let talks_to_coordinator = self.held.is_empty() && rng.chance(if self.is_idle { 400 } else { 50 });
        if let Some(topic_id) = self.topic_id.filter(|_| !talks_to_coordinator) {
            let any = *leaders.get(&(rng.index(PARTITIONS as usize) as i32))?;
            let node = if self.held.is_empty() { any } else { self.last_fetch.0 };
            let led = leaders.iter().filter(|(_, leader)| **leader == node).map(|(partition, _)| *partition);
            return Some((Some(node), (self.fetch(node, topic_id, led, rng, tally), 2)));
        }
        let group_id = Str::from(GROUP);
        let request = match self.coordinator {
            None => (FindCoordinatorRequest { key: group_id, ..Default::default() }.into(), 2),
            Some(_) if self.is_idle && self.topic_id.is_some() => {
                let groups = vec![DescribeShareGroupOffsetsRequestGroup { group_id, topics: None }];
                (DescribeShareGroupOffsetsRequest { groups }.into(), 1)
            }
            Some(_) if !self.is_configured => (configuration(), 1),
            Some(_) => {
                let (member_id, subscribed_topic_names) =
                    (self.member.as_str().into(), Some(vec![TOPIC.into()]));
                (
                    ShareGroupHeartbeatRequest {
                        group_id,
                        member_id,
                        subscribed_topic_names,
                        ..Default::default()
                    }
                    .into(),
                    1,
                )
            }
        };
        Some((self.coordinator, request))
    }

    fn fetch(
        &mut self,
        node: usize,
        topic_id: Uuid,
        led: impl Iterator<Item = i32>,
        rng: &mut SeededRandom,
        tally: &mut Tally,
    ) -> Request {
        let epoch = self.sessions.get(&node).copied().unwrap_or(0);
        self.sessions.insert(node, epoch + 1);
        let mut held = std::mem::take(&mut self.held);
        // The request that opens a session carries no acknowledgements.
        if epoch == 0 || (!self.is_idle && rng.chance(20)) {
            held.clear();
        }
        let verdict = |place| (place, if !self.is_idle && rng.chance(50) { RELEASE } else { ACCEPT });
        self.acknowledged = (held.into_iter().map(verdict).collect(), self.last_fetch.1);
        self.last_fetch = (node, tally.shares.moment());
        let mut partitions: BTreeMap<i32, Vec<AcknowledgementBatch>> =
            led.map(|partition| (partition, Vec::new())).collect();
        for &(place @ (partition, offset), verdict) in &self.acknowledged.0 {
            let batch = AcknowledgementBatch {
                first_offset: offset,
                last_offset: offset,
                acknowledge_types: vec![verdict],
            };
            partitions.entry(partition).or_default().push(batch);
            if verdict == ACCEPT {
                tally.shares.accept(place);
            }
        }
        let partition = |(partition_index, acknowledgement_batches)| FetchPartition {
            partition_index,
            acknowledgement_batches,
        };
        let request = ShareFetchRequest {
            group_id: Some(GROUP.into()),
            member_id: Some(self.member.as_str().into()),
            share_session_epoch: epoch,
            max_wait_ms: 50,
            max_records: 1 + rng.below(200) as i32,
            share_acquire_mode: rng.chance(500).into(),
            topics: vec![FetchTopic {
                topic_id,
                partitions: partitions.into_iter().map(partition).collect(),
            }],
            ..Default::default()
        };
        request.into()
    }

    /// Handles a response. Returns false if the metadata must be refreshed after a backoff.
    pub(super) fn receive(&mut self, response: Response, tally: &mut Tally) -> Result<bool, String> {
        let error = match response {
            Response::ShareFetch(fetched) => return self.take(fetched, tally),
            Response::FindCoordinator(found) => {
                self.coordinator = usize::try_from(found.node_id).ok();
                found.error_code
            }
            Response::IncrementalAlterConfigs(altered) => {
                self.is_configured = altered.responses.iter().all(|one| one.error_code == ErrorCode::NONE);
                return Ok(self.is_configured);
            }
            Response::ShareGroupHeartbeat(beaten) => {
                // All partitions are initialized together unless a fault intervenes; the leaders then return errors for the rest.
                let assigned = beaten
                    .assignment
                    .and_then(|assignment| Some(assignment.topic_partitions.first()?.topic_id));
                self.topic_id = self.topic_id.or(assigned);
                beaten.error_code
            }
            Response::DescribeShareGroupOffsets(described) => {
                let partitions = described
                    .groups
                    .iter()
                    .flat_map(|group| &group.topics)
                    .flat_map(|topic| &topic.partitions);
                self.starts
                    .extend(partitions.map(|partition| (partition.partition_index, partition.start_offset)));
                described.groups.first().map_or(ErrorCode::NONE, |group| group.error_code)
            }
            response => return Err(format!("{} got {response:?}", self.member)),
        };
        if error.is_error() {
            self.coordinator = None;
        }
        Ok(!error.is_error() && self.topic_id.is_some())
    }

    fn take(&mut self, fetched: ShareFetchResponse, tally: &mut Tally) -> Result<bool, String> {
        let mut succeeded = !fetched.error_code.is_error();
        for partition in fetched.responses.iter().flat_map(|topic| &topic.partitions) {
            succeeded &= !partition.error_code.is_error();
            let acknowledged =
                self.acknowledged.0.iter().filter(|((index, _), _)| *index == partition.partition_index);
            for (place, verdict) in acknowledged.filter(|_| !partition.acknowledge_error_code.is_error()) {
                tally.shares.confirm(*place, *verdict == ACCEPT, self.acknowledged.1)?;
                self.confirmed += 1;
            }
            self.hold(partition, tally)?;
        }
        if !succeeded {
            self.sessions.remove(&self.last_fetch.0);
        }
        Ok(succeeded)
    }

    /// Stores the acquired records. Each must be in the response and match what consumers read at that offset.
    fn hold(&mut self, fetched: &PartitionData, tally: &mut Tally) -> Result<(), String> {
        let (mut values, mut scratch) = (BTreeMap::new(), Scratch::new());
        for batch in Batch::iter(fetched.records.to_bytes()) {
            let batch = batch.map_err(|fault| format!("a shared batch: {fault:?}"))?;
            for record in batch.records(&mut scratch).map_err(|fault| format!("a shared batch: {fault}"))? {
                let record = record.map_err(|fault| format!("a shared record: {fault}"))?;
                values.insert(record.offset, Bytes::copy_from_slice(record.value.unwrap_or_default()));
            }
        }
        let partition = fetched.partition_index;
        for offset in fetched.acquired_records.iter().flat_map(|range| range.first_offset..=range.last_offset)
        {
            let value = values
                .remove(&offset)
                .ok_or_else(|| format!("{partition}/{offset} is acquired and was not sent"))?;
            tally.show(partition, offset, value)?;
            self.held.push((partition, offset));
        }
        Ok(())
    }
}

/// The group starts at the first record, and has a high delivery limit so that faults don't make it discard records.
pub(in crate::nodes) fn configuration() -> Request {
    let config = |(name, value): (&str, &str)| AlterableConfig {
        name: name.into(),
        config_operation: 0,
        value: Some(value.into()),
    };
    let configs =
        [("share.auto.offset.reset", "earliest"), ("share.delivery.count.limit", "25")].map(config).into();
    let resources = vec![AlterConfigsResource { resource_type: 32, resource_name: GROUP.into(), configs }];
    IncrementalAlterConfigsRequest { resources, validate_only: false }.into()
}

/// Overwrites all acknowledgements in a request with one type.
pub(in crate::nodes) fn mutate_acknowledgements(request: &mut ShareFetchRequest, verdict: i8) {
    let partitions = request.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    for batch in partitions.flat_map(|partition| &mut partition.acknowledgement_batches) {
        batch.acknowledge_types.fill(verdict);
    }
}
