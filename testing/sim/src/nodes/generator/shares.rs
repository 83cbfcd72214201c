//! A member of a share group, and the check that the group completes no record that it has not accepted.
//!
//! Invariant: a record is acknowledged once per delivery. Without a response, it may or may not be delivered again.
use super::client::{Client, Failure, Target, entries, error_of};
use super::judge::Occasion;
use super::model::{Check, Finding, Incarnation, Model, Topic, WriteId};
use super::observation::{ObservedTopic, Visibility};
use super::steps::{Group, TopicName};
use crate::nodes::kafka::{ACCEPT, RELEASE, share_configuration};
use controller::view::SHARE_STATE_TOPIC;
use kafka_wire::messages::share_acknowledge::{AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch};
use kafka_wire::messages::share_fetch::{FetchPartition, FetchTopic};
use kafka_wire::messages::{ShareAcknowledgeRequest, ShareFetchRequest, ShareGroupHeartbeatRequest};
use kafka_wire::{ErrorCode, Response, Uuid};
use std::collections::BTreeMap;

/// Each step is the same member, so that none is left over from an earlier one.
const MEMBER: &str = "worker";
/// The acknowledgement type of an offset without a record.
const GAP: i8 = 0;
/// The epoch with which a request ends a membership or a share session.
const FINAL_EPOCH: i32 = -1;

impl Client {
    /// Acquires records of each partition, and accepts them.
    pub(super) async fn consume_shared(
        &mut self,
        (incarnation, partitions): (Incarnation, usize),
        records: i32,
        releases_first: bool,
    ) -> Result<(), Failure> {
        let name = self.model.borrow_mut().topic(incarnation).name;
        if !self.model.borrow().share_group.is_configured {
            self.send(Target::Controller, share_configuration(), 1).await?;
            self.model.borrow_mut().share_group.is_configured = true;
            // The leaders learn of it a moment later.
            self.backs_off().await;
        }
        self.model.borrow_mut().share_group.exists = true;
        self.model
            .borrow_mut()
            .topic(incarnation)
            .partitions
            .iter_mut()
            .for_each(|it| it.share_change = None);
        let mut heartbeat = ShareGroupHeartbeatRequest {
            group_id: Group::Share.as_str().into(),
            member_id: MEMBER.into(),
            subscribed_topic_names: Some(vec![name.as_str().into()]),
            ..Default::default()
        };
        let mut index = 0;
        while index < partitions {
            let Response::ShareGroupHeartbeat(joined) =
                self.send(Target::Group(Group::Share), heartbeat.clone(), 1).await?
            else {
                unreachable!()
            };
            let mut assigned = joined.assignment.into_iter().flat_map(|it| it.topic_partitions);
            let result = match assigned.find(|it| it.partitions.contains(&(index as i32))) {
                Some(it) => self.process_shared((name, it.topic_id), index, records, releases_first).await,
                None => Err(Failure::new(format!("the wait for an assignment of {name}-{index}"), None)),
            };
            match result {
                Ok(()) => index += 1,
                Err(_) if self.backs_off().await => {}
                Err(failure) => return Err(failure),
            }
        }
        heartbeat.member_epoch = FINAL_EPOCH;
        // A repeated request finds that the member has already left.
        let _left = self.send(Target::Group(Group::Share), heartbeat, 1).await;
        Ok(())
    }

    /// One share session, with one fetch and one acknowledgement.
    async fn process_shared(
        &mut self,
        (name, topic_id): (TopicName, Uuid),
        index: usize,
        max_records: i32,
        releases_first: bool,
    ) -> Result<(), Failure> {
        let (target, partition_index) = (Target::Leader(name.as_str(), index), index as i32);
        let (group_id, member_id) = (Some(Group::Share.as_str().into()), Some(MEMBER.into()));
        let partitions = vec![FetchPartition { partition_index, ..Default::default() }];
        let fetch = ShareFetchRequest {
            group_id: group_id.clone(),
            member_id: member_id.clone(),
            max_wait_ms: 200,
            min_bytes: 1,
            max_records,
            share_acquire_mode: 1,
            topics: vec![FetchTopic { topic_id, partitions }],
            ..Default::default()
        };
        let Response::ShareFetch(fetched) = self.send(target, fetch, 2).await? else { unreachable!() };
        self.model.borrow_mut().end_share_rewind(topic_id, index);
        let mut acknowledgement_batches = Vec::new();
        let mut accepted: Vec<WriteId> = Vec::new();
        for data in fetched.responses.into_iter().flat_map(|it| it.partitions) {
            let batches = entries(data.records.to_bytes());
            let ids: BTreeMap<i64, WriteId> =
                batches.iter().filter_map(|it| Some((it.offset, it.id()?))).collect();
            let first = data.acquired_records.first().map_or(i64::MAX, |it| it.first_offset);
            self.model.borrow_mut().pass_deleted_records(topic_id, index, first);
            for offset in data.acquired_records.iter().flat_map(|it| it.first_offset..=it.last_offset) {
                let verdict = match ids.get(&offset) {
                    None => GAP,
                    Some(_) if releases_first && acknowledgement_batches.is_empty() => RELEASE,
                    Some(id) => {
                        accepted.push(*id);
                        ACCEPT
                    }
                };
                let (first_offset, last_offset, acknowledge_types) = (offset, offset, vec![verdict]);
                acknowledgement_batches.push(AcknowledgementBatch {
                    first_offset,
                    last_offset,
                    acknowledge_types,
                });
            }
        }
        self.model.borrow_mut().share_group.accepted.extend(&accepted);
        let partitions = vec![AcknowledgePartition { partition_index, acknowledgement_batches }];
        let acknowledge = ShareAcknowledgeRequest {
            group_id,
            member_id,
            share_session_epoch: FINAL_EPOCH,
            topics: Vec::from_iter(
                Some(AcknowledgeTopic { topic_id, partitions })
                    .filter(|it| !it.partitions[0].acknowledgement_batches.is_empty()),
            ),
            ..Default::default()
        };
        let code = self.try_send(target, acknowledge.into(), 2).await.as_ref().map(error_of);
        if code != Some(ErrorCode::NONE) {
            return Err(Failure::new(format!("ShareAcknowledge for {target:?}"), code));
        }
        let mut model = self.model.borrow_mut();
        for id in accepted {
            if !model.share_group.confirmed.insert(id) {
                let text =
                    format!("the share group gets record {id} of {name}-{index} after its confirmed accept");
                model.report(Check::OffsetLost, text);
            }
            let incarnation = model.writes[&id].topic;
            if model.history.topics.contains_key(&incarnation) {
                model.partition(incarnation, index).share_since_ms.get_or_insert(self.now_ms());
            }
        }
        Ok(())
    }
}

impl Model {
    /// A fetch passes the records of a DeleteRecords below the first one that it acquires. They stay passed if a failover brings them back.
    fn pass_deleted_records(&mut self, topic_id: Uuid, index: usize, first_acquired: i64) {
        let topic = self.topic_ids.get(&topic_id).and_then(|it| self.history.topics.get(it));
        if let Some(partition) = topic.and_then(|it| it.partitions.get(index)) {
            let deleted = partition.records.range(..partition.deleted_below.min(first_acquired));
            self.share_group.accepted.extend(deleted.map(|(_, id)| *id));
        }
    }

    /// A fetch has rewound the group if it was beyond the records that an unclean election has kept.
    fn end_share_rewind(&mut self, topic_id: Uuid, index: usize) {
        let topic = self.topic_ids.get(&topic_id).and_then(|it| self.history.topics.get_mut(it));
        if let Some(partition) = topic.and_then(|it| it.partitions.get_mut(index))
            && let Some(offset) = partition.share_rewind.take()
        {
            partition.share_start = partition.share_start.min(offset);
        }
    }

    pub(super) fn judge_share_group(
        &self,
        topic: &Topic,
        observed: &ObservedTopic,
        occasion: &Occasion,
        now_ms: u64,
        findings: &mut Vec<Finding>,
    ) {
        let reported = match occasion {
            Occasion::Failover(failover) => self.reported_share_skips(topic, failover),
            _ => Vec::new(),
        };
        for (index, (partition, observed)) in topic.partitions.iter().zip(&observed.partitions).enumerate() {
            let place = format!("{}-{index}", topic.name);
            let Some(start) = observed.share_start else {
                // Without a start offset, a group with the default settings continues at the end.
                let is_lost = partition.share_since_ms.is_some_and(|ms| match occasion {
                    Occasion::Steady => true,
                    Occasion::Failover(failover) => ms < failover.offsets_copied_ms,
                    Occasion::Switch => false,
                    Occasion::Loss { .. } => {
                        occasion.restores_only_znodes() && !occasion.reports(SHARE_STATE_TOPIC)
                    }
                });
                findings.extend(
                    is_lost.then(|| (Check::OffsetLost, format!("the share group has no offset in {place}"))),
                );
                continue;
            };
            let start = partition.share_rewind.map_or(start, |offset| offset.min(start));
            let mut passed = observed.records.range(partition.share_start.min(start)..start);
            let skipped = passed.find(|(offset, (id, visibility))| {
                *visibility == Visibility::Visible
                    && partition.records.get(offset) == Some(id)
                    && !self.share_group.accepted.contains(id)
                    && !reported.contains(id)
                    && !self.may_be_deleted(topic, partition, **offset, now_ms)
                    && !self.may_be_compacted(topic, partition, **offset)
            });
            let beyond_end = Some(observed.end).filter(|end| start > *end && start != partition.share_start);
            findings.extend(skipped.map(|(offset, _)| *offset).or(beyond_end).map(|offset| {
                (
                    Check::GroupSkips,
                    format!("the share group starts {place} at {start}, but has not accepted {offset}"),
                )
            }));
        }
    }
}
