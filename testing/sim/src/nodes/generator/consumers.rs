//! The applications that read records and commit offsets, as members of both kinds of group and without a member.
use super::client::{Client, EARLIEST, Failure, LATEST, Target, entries};
use super::model::{Check, Incarnation};
use super::steps::{Group, ResetTarget, TopicName};
use bytes::Bytes;
use kafka_wire::messages::join_group::JoinGroupRequestProtocol;
use kafka_wire::messages::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_wire::messages::{
    ConsumerGroupHeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, OffsetCommitRequest, SyncGroupRequest,
};
use kafka_wire::{ErrorCode, Response, Str};

/// An offset that no partition reaches.
pub(super) const BEYOND_END: i64 = 1_000_000;
/// How long a fetch of that offset may wait without an error.
const RESET_MS_MAX: u64 = 5_000;
/// How long after a fault a link can wait for a lost request for the source's metadata.
const LOST_REQUEST_MS: u64 = 5_000;
const SESSION_TIMEOUT_MS: i32 = 1_000;
/// The errors after which a member joins again.
const REJOINED: [ErrorCode; 5] = [
    ErrorCode::UNKNOWN_MEMBER_ID,
    ErrorCode::ILLEGAL_GENERATION,
    ErrorCode::REBALANCE_IN_PROGRESS,
    ErrorCode::FENCED_MEMBER_EPOCH,
    ErrorCode::STALE_MEMBER_EPOCH,
];

/// A member's ID, and its generation or epoch.
pub(super) type Member = (Str, i32);

impl Client {
    /// Reads records from the group's committed offset on. Returns the topic to which they belong, and the next offset.
    pub(super) async fn poll(
        &mut self,
        group: Group,
        name: TopicName,
        index: usize,
        records: usize,
    ) -> Result<Option<(Incarnation, i64)>, Failure> {
        self.model.borrow_mut().groups.insert(group);
        let committed = self.committed_offset(group, name.as_str(), index, true).await?;
        let mut offset = committed.max(0);
        let began_ms = self.now_ms().max(self.faults_ended_ms + LOST_REQUEST_MS);
        let data = loop {
            match self.fetch(name.as_str(), index, offset, true).await {
                Err(it)
                    if it.code == Some(ErrorCode::OFFSET_OUT_OF_RANGE)
                        && self.now_ms() < self.deadline_ms =>
                {
                    offset = self.list_offset(name.as_str(), index, EARLIEST).await?;
                }
                Ok(_) if offset == BEYOND_END && self.now_ms() > began_ms + RESET_MS_MAX => {
                    let text = format!("a fetch of {name}-{index} far beyond its end waits without an error");
                    self.model.borrow_mut().report(Check::OffsetNotReset, text);
                    return Ok(None);
                }
                Ok(_) if offset == BEYOND_END && self.backs_off().await => {}
                result => break result?,
            }
        };
        let batches = entries(data.records.unwrap_or_default().to_bytes());
        let read =
            batches.iter().filter(|it| it.offset >= offset).filter_map(|it| Some((it.offset, it.id()?)));
        let read: Vec<_> = read.take(records).collect();
        let mut model = self.model.borrow_mut();
        let Some(&(last, id)) = read.iter().rfind(|(_, id)| model.writes[id].acknowledged_ms.is_some())
        else {
            return Ok(None);
        };
        let incarnation = model.writes[&id].topic;
        if !model.history.topics.contains_key(&incarnation) {
            model.report(Check::DeletedDataReturns, format!("{name} has records of an abandoned history"));
            return Ok(None);
        }
        let in_stray = model.topic(incarnation).reached_in_strays.get(&(index, group)).copied();
        let partition = model.partition(incarnation, index);
        let position = partition.groups.entry(group).or_default();
        position.skipped.extend(partition.records.range(offset..=last).map(|(_, id)| *id));
        for (_, id) in &read {
            position.skipped.remove(id);
        }
        let reached = position.reached.max(in_stray.unwrap_or(0));
        if committed > reached && offset == committed {
            let text = format!(
                "{group:?} continues {name}-{index} at {committed}, but has read only up to {reached}"
            );
            model.report(Check::GroupSkips, text);
        }
        Ok(Some((incarnation, last + 1)))
    }

    pub(super) fn before_commit(&self, group: Group, incarnation: Incarnation, index: usize, offset: i64) {
        let mut model = self.model.borrow_mut();
        model.groups.insert(group);
        let position = model.partition(incarnation, index).groups.entry(group).or_default();
        position.reached = position.reached.max(offset);
        position.pending.insert(offset);
        (position.deleted_ms, position.commit_ms) = (None, self.now_ms());
    }

    /// `unknown_outcomes` is the client's count before the commit. If it has risen, an earlier attempt may still arrive.
    pub(super) fn after_commit(
        &self,
        group: Group,
        incarnation: Incarnation,
        index: usize,
        offset: i64,
        unknown_outcomes: u64,
    ) {
        let mut model = self.model.borrow_mut();
        let position = model.partition(incarnation, index).groups.entry(group).or_default();
        (position.committed, position.is_cut) = (offset, false);
        position.since_ms.get_or_insert(self.now_ms());
        if self.unknown_outcomes == unknown_outcomes {
            position.pending.remove(&offset);
        }
    }

    pub(super) async fn commit(
        &mut self,
        group: Group,
        member: Member,
        (incarnation, offset): (Incarnation, i64),
        index: usize,
    ) -> Result<(), Failure> {
        let (name, unknown_outcomes) =
            (self.model.borrow_mut().topic(incarnation).name, self.unknown_outcomes);
        self.before_commit(group, incarnation, index, offset);
        self.send_commit(group, member, (name, index), offset).await?;
        self.after_commit(group, incarnation, index, offset, unknown_outcomes);
        Ok(())
    }

    pub(super) async fn send_commit(
        &mut self,
        group: Group,
        (member_id, generation_id_or_member_epoch): Member,
        (name, index): (TopicName, usize),
        committed_offset: i64,
    ) -> Result<(), Failure> {
        let (name, partition_index) = (name.as_str().into(), index as i32);
        let partitions =
            vec![OffsetCommitRequestPartition { partition_index, committed_offset, ..Default::default() }];
        let request = OffsetCommitRequest {
            group_id: group.as_str().into(),
            member_id,
            generation_id_or_member_epoch,
            topics: vec![OffsetCommitRequestTopic { name, partitions, ..Default::default() }],
            ..Default::default()
        };
        self.send(Target::Group(group), request, 9).await.map(drop)
    }

    /// Reads records of each partition, and commits.
    pub(super) async fn consume(
        &mut self,
        group: Group,
        name: TopicName,
        partitions: usize,
        records: usize,
    ) -> Result<(), Failure> {
        for index in 0..partitions {
            let Some(position) = self.poll(group, name, index, records).await? else { continue };
            while let Err(failure) = self.commit_as_member(group, name, position, index).await {
                if !failure.code.is_some_and(|code| REJOINED.contains(&code)) || !self.backs_off().await {
                    return Err(failure);
                }
            }
        }
        Ok(())
    }

    async fn commit_as_member(
        &mut self,
        group: Group,
        name: TopicName,
        position: (Incarnation, i64),
        index: usize,
    ) -> Result<(), Failure> {
        let (target, group_id) = (Target::Group(group), Str::from(group.as_str()));
        match group {
            Group::Classic => {
                let member = self.join_classic_group(name).await?;
                self.commit(group, member.clone(), position, index).await?;
                let leave = LeaveGroupRequest { group_id, member_id: member.0, ..Default::default() };
                self.send(target, leave, 2).await.map(drop)
            }
            Group::Kip848 => {
                let mut heartbeat = ConsumerGroupHeartbeatRequest {
                    group_id,
                    member_id: format!("member-{}", self.id).into(),
                    rebalance_timeout_ms: SESSION_TIMEOUT_MS,
                    subscribed_topic_names: Some(vec![name.as_str().into()]),
                    topic_partitions: Some(Vec::new()),
                    ..Default::default()
                };
                if let Response::ConsumerGroupHeartbeat(joined) =
                    self.send(target, heartbeat.clone(), 1).await?
                {
                    self.commit(group, (heartbeat.member_id.clone(), joined.member_epoch), position, index)
                        .await?;
                }
                heartbeat.member_epoch = -1;
                self.send(target, heartbeat, 1).await.map(drop)
            }
            _ => self.commit(group, (Str::default(), -1), position, index).await,
        }
    }

    async fn join_classic_group(&mut self, name: TopicName) -> Result<Member, Failure> {
        let (target, group_id) = (Target::Group(Group::Classic), Str::from(Group::Classic.as_str()));
        // Version 0 of a subscription: one topic, and no user data.
        let topic = name.as_str().as_bytes();
        let metadata = Bytes::from([&[0, 0, 0, 0, 0, 1, 0, topic.len() as u8], topic, &[0xff; 4]].concat());
        let join = JoinGroupRequest {
            group_id: group_id.clone(),
            session_timeout_ms: SESSION_TIMEOUT_MS,
            rebalance_timeout_ms: SESSION_TIMEOUT_MS,
            protocol_type: "consumer".into(),
            protocols: vec![JoinGroupRequestProtocol { name: "range".into(), metadata }],
            ..Default::default()
        };
        let Response::JoinGroup(joined) = self.send(target, join, 3).await? else { unreachable!() };
        let (member_id, generation_id) = (joined.member_id, joined.generation_id);
        let sync =
            SyncGroupRequest { group_id, generation_id, member_id: member_id.clone(), ..Default::default() };
        self.send(target, sync, 3).await?;
        Ok((member_id, generation_id))
    }

    pub(super) async fn reset_offsets(
        &mut self,
        group: Group,
        (incarnation, partitions): (Incarnation, usize),
        to: ResetTarget,
    ) -> Result<(), Failure> {
        let name = self.model.borrow_mut().topic(incarnation).name.as_str();
        for index in 0..partitions {
            let offset = match to {
                ResetTarget::Start => self.list_offset(name, index, EARLIEST).await?,
                ResetTarget::End => self.list_offset(name, index, LATEST).await?,
                ResetTarget::BeyondEnd => BEYOND_END,
            };
            self.commit(group, (Str::default(), -1), (incarnation, offset), index).await?;
        }
        Ok(())
    }
}
