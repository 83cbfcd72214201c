//! Routes consumer and streams heartbeats to their group, converting its type if necessary.
use super::consumer::{self, ConsumerGroup, Heartbeat, HeartbeatResult, Matched};
use super::coordinator::Groups;
use super::entry::Entry;
use super::kind::Kind;
use super::modern::{Client, Draft, JOINING, Refusal};
use super::records::GroupRecord;
use super::streams::{self, StreamsGroup, StreamsReply};
use crate::effects::Effects;
use crate::machine::{Context, Machine};
use controller::ClusterView;
use kafka_wire::ErrorCode;
use kafka_wire::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, StreamsGroupHeartbeatRequest,
    consumer_group_describe, streams_group_describe,
};
use std::sync::Arc;

impl Groups {
    /// ConsumerGroupHeartbeat. A joining member without an id is given one. `may_describe` limits the topics that its regular
    /// expression can match.
    pub async fn consumer_heartbeat(
        &self,
        mut request: ConsumerGroupHeartbeatRequest,
        client: Client<'_>,
        may_describe: impl Fn(&str) -> bool,
    ) -> Result<ConsumerGroupHeartbeatResponse, Refusal> {
        let view = self.partitions.view();
        check_offered("consumer", view.features.group_version, &view)?;
        if request.member_id.is_empty() && request.member_epoch == JOINING {
            request.member_id =
                log::id::format_id(uuid::Uuid::from_bytes(self.world.random.bytes16())).into();
        }
        consumer::validate(&request, &view)?;
        let group_id = Arc::from(&*request.group_id);
        let mut matched = None;
        loop {
            let beat = Heartbeat { request: &request, client, matched: matched.as_ref() };
            let result = self.shards.execute(&group_id, |entry, context, effects| {
                Ok(entry.consumer_heartbeat(beat, context, effects))
            });
            match result.await?? {
                HeartbeatResult::Responded(response) => return Ok(response),
                HeartbeatResult::Unmatched(pattern) => {
                    matched = Some(Matched::find(pattern, &self.partitions.view(), &may_describe).await?);
                }
            }
        }
    }

    pub async fn streams_heartbeat(
        &self,
        request: &StreamsGroupHeartbeatRequest,
        client: Client<'_>,
    ) -> Result<StreamsReply, Refusal> {
        let view = self.partitions.view();
        check_offered("streams", view.features.streams_version, &view)?;
        streams::validate(request)?;
        let group_id = Arc::from(&*request.group_id);
        let result = self.shards.execute(&group_id, |entry, context, effects| {
            Ok(entry.streams_heartbeat(request, client, context, effects))
        });
        result.await?
    }

    /// One group of ConsumerGroupDescribe, without its id.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND` unless it is a consumer group, and the coordinator's own.
    pub fn describe_consumer_group(
        &self,
        group_id: &str,
    ) -> Result<consumer_group_describe::DescribedGroup, Refusal> {
        let view = self.partitions.view();
        check_offered("consumer", view.features.group_version, &view)?;
        self.look_at(group_id, |entry, context| match &entry.kind {
            Kind::Consumer(group) => Ok(group.describe(context)),
            _ => Err(entry.wrong_type_error("consumer")),
        })
    }

    /// One group of StreamsGroupDescribe, without its id.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND` unless it is a streams group, and the coordinator's own.
    pub fn describe_streams_group(
        &self,
        group_id: &str,
    ) -> Result<streams_group_describe::DescribedGroup, Refusal> {
        let view = self.partitions.view();
        check_offered("streams", view.features.streams_version, &view)?;
        self.look_at(group_id, |entry, context| match &mut entry.kind {
            Kind::Streams(group) => Ok(group.describe(context.view)),
            _ => Err(entry.wrong_type_error("streams")),
        })
    }

    fn look_at<T>(
        &self,
        group_id: &str,
        inspect: impl FnOnce(&mut Entry, &Context<'_>) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        if group_id.is_empty() {
            return Err(ErrorCode::INVALID_GROUP_ID.into());
        }
        self.shards.step(&Arc::from(group_id), |entry, context, _| inspect(entry, context))?.at_once()
    }
}

/// Rejects a protocol that the settings or the cluster's features disable.
fn check_offered(protocol: &str, feature_level: i16, view: &ClusterView) -> Result<(), Refusal> {
    let why = match view.broker_config.groups.rebalance_protocols.iter().any(|offered| offered == protocol) {
        true if feature_level >= 1 => return Ok(()),
        true => "its feature is at level 0; raise it with kafka-features.sh",
        false => "it is not listed in group.coordinator.rebalance.protocols",
    };
    Err(Refusal::new(
        ErrorCode::UNSUPPORTED_VERSION,
        format!("group.protocol={protocol} is disabled: {why}."),
    ))
}

impl Entry {
    /// Handles a consumer heartbeat. Joining a classic group converts it to a consumer group.
    pub(super) fn consumer_heartbeat(
        &mut self,
        beat: Heartbeat<'_>,
        context: &Context<'_>,
        effects: &mut Effects<Entry>,
    ) -> Result<HeartbeatResult, Refusal> {
        let classic = match &mut self.kind {
            Kind::Consumer(group) => {
                let mut draft = Draft::of(&mut **group);
                let result = draft.heartbeat(beat, context)?;
                if matches!(result, HeartbeatResult::Responded(_)) {
                    record_consumers(&self.id, draft, context, effects);
                }
                return Ok(result);
            }
            Kind::Classic(classic) if beat.request.member_epoch == JOINING => classic,
            _ => return Err(self.wrong_type_error("consumer")),
        };
        let mut converted = ConsumerGroup::default();
        let mut draft = Draft::of(&mut converted);
        if !classic.group.members.is_empty() {
            draft.upgrade(&classic.group, context.view)?;
        }
        let result = draft.heartbeat(beat, context)?;
        if matches!(result, HeartbeatResult::Responded(_)) {
            classic.step(context, effects, |group, now, _, moves| group.require_rejoin(now, moves));
            self.record_classic_end(effects);
            record_consumers(&self.id, draft, context, effects);
        }
        Ok(result)
    }

    /// Handles a streams heartbeat. Joining an empty classic group converts it to a streams group.
    pub(super) fn streams_heartbeat(
        &mut self,
        request: &StreamsGroupHeartbeatRequest,
        client: Client<'_>,
        context: &Context<'_>,
        effects: &mut Effects<Entry>,
    ) -> Result<StreamsReply, Refusal> {
        let mut converted = StreamsGroup::default();
        let (group, is_converted) = match &mut self.kind {
            Kind::Streams(group) => (&mut **group, false),
            Kind::Classic(classic) if request.member_epoch == JOINING && classic.group.members.is_empty() => {
                (&mut converted, true)
            }
            _ => return Err(self.wrong_type_error("streams")),
        };
        let mut draft = Draft::of(group);
        let reply = draft.heartbeat(request, client, context)?;
        let records = draft.finish();
        if is_converted {
            self.record_classic_end(effects);
        }
        effects
            .records
            .extend(records.into_iter().map(|record| GroupRecord::Streams(self.id.clone(), record)));
        Ok(reply)
    }

    fn record_classic_end(&self, effects: &mut Effects<Entry>) {
        if self.is_created {
            self.record_end(effects);
        }
    }

    fn wrong_type_error(&self, kind: &str) -> Refusal {
        let message = match self.is_vacant() {
            true => format!("Group {} not found.", self.id),
            false => format!("Group {} is not a {kind} group.", self.id),
        };
        Refusal::new(ErrorCode::GROUP_ID_NOT_FOUND, message)
    }
}

/// Emits the records of a consumer group's draft. If only classic members remain, the group is downgraded to a classic group.
pub(super) fn record_consumers(
    group_id: &Arc<str>,
    mut draft: Draft<'_, ConsumerGroup>,
    context: &Context<'_>,
    effects: &mut Effects<Entry>,
) {
    // A tick that wrote nothing must not attempt the downgrade: while appends fail, each attempt would trigger the next tick at
    // once.
    let classic = if draft.is_blank() { None } else { draft.downgrade(context) };
    effects
        .records
        .extend(draft.finish().into_iter().map(|record| GroupRecord::Consumer(group_id.clone(), record)));
    effects
        .records
        .extend(classic.map(|value| GroupRecord::Group { group_id: group_id.clone(), value: Some(value) }));
}
