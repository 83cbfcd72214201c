//! ConsumerGroupHeartbeat: joining, leaving, subscription changes and delivery of the assignment.
use super::assignors::Assignor;
use super::group::{ConsumerGroup, PatternRefresh, classic, pattern_of};
use super::pattern::Matched;
use super::record::{ConsumerRecord, Matches, Profile, listed, partitions, sort};
use crate::groups::modern::{
    Change, Client, Draft, JOINING, LEAVING, NAME_BYTES_MAX, Progress, Refusal, STATIC_LEAVE_EPOCH, Wait,
    detached, require, require_name, shortened_interval_ms, topics_hash,
};
use crate::machine::Context;
use controller::ClusterView;
use kafka_wire::ErrorCode;
use kafka_wire::Str;
use kafka_wire::messages::consumer_group_heartbeat::Assignment;
use kafka_wire::messages::consumer_group_records::Tagged;
use kafka_wire::messages::{
    ConsumerGroupHeartbeatRequest as Request, ConsumerGroupHeartbeatResponse as Response,
};
use std::sync::Arc;

/// The interval at which a regular expression is matched against new topics, in milliseconds. The cost is linear in the cluster's
/// topics.
const PATTERN_REFRESH_MS: i32 = 1000;

/// A validated request and its context.
#[derive(Clone, Copy)]
pub(crate) struct Heartbeat<'a> {
    pub(crate) request: &'a Request,
    pub(crate) client: Client<'a>,
    /// The topics that match the member's regular expression, once the group has requested them.
    pub(crate) matched: Option<&'a Matched>,
}

/// The outcome of a heartbeat.
#[derive(Debug)]
pub(crate) enum HeartbeatResult {
    Responded(Response),
    /// The caller must retry with the topics that match this regular expression.
    Unmatched(Str),
}

/// Performs the validation that does not depend on the group's state.
pub(crate) fn validate(request: &Request, view: &ClusterView) -> Result<(), Refusal> {
    require_name("MemberId", Some(&request.member_id))?;
    require_name("GroupId", Some(&request.group_id))?;
    require_name("InstanceId", request.instance_id.as_deref())?;
    require_name("RackId", request.rack_id.as_deref())?;
    let pattern = request.subscribed_topic_regex.as_deref();
    require(pattern.is_none_or(|it| it.len() <= NAME_BYTES_MAX), "SubscribedTopicRegex is too long.")?;
    match request.member_epoch {
        JOINING => {
            require(
                request.rebalance_timeout_ms != -1,
                "RebalanceTimeoutMs must be provided in first request.",
            )?;
            let owns_nothing = request.topic_partitions.as_ref().is_some_and(Vec::is_empty);
            require(owns_nothing, "TopicPartitions must be empty when (re-)joining.")?;
            let subscribes = request.subscribed_topic_names.is_some() || pattern.is_some();
            require(
                subscribes,
                "SubscribedTopicNames or SubscribedTopicRegex must be set in first request.",
            )?;
        }
        STATIC_LEAVE_EPOCH => require(request.instance_id.is_some(), "InstanceId can't be null.")?,
        epoch => require(epoch > STATIC_LEAVE_EPOCH, "MemberEpoch is invalid.")?,
    }
    let Some(wanted) = request.server_assignor.as_deref() else { return Ok(()) };
    let offered =
        view.broker_config.groups.consumer_assignors.iter().filter_map(|name| Assignor::named(name));
    let offered: Vec<&str> = offered.map(Assignor::name).collect();
    if offered.contains(&wanted) {
        return Ok(());
    }
    let message =
        format!("ServerAssignor {wanted} is not supported. Supported assignors: {}.", offered.join(", "));
    Err(Refusal::new(ErrorCode::UNSUPPORTED_ASSIGNOR, message))
}

impl Draft<'_, ConsumerGroup> {
    /// Processes a heartbeat. Unless the result is a response, the draft must be discarded.
    pub(crate) fn heartbeat(
        &mut self,
        beat: Heartbeat<'_>,
        context: &Context<'_>,
    ) -> Result<HeartbeatResult, Refusal> {
        let request = beat.request;
        if matches!(request.member_epoch, LEAVING | STATIC_LEAVE_EPOCH) {
            return self.leave(request, context).map(HeartbeatResult::Responded);
        }
        let id = if request.member_epoch == JOINING {
            self.admit(request, context)?
        } else {
            self.sender(request)?
        };
        let owned = request.topic_partitions.as_deref().map(partitions);
        let before = self.assignments.holding(&id);
        before.check_epoch(request.member_epoch, owned.as_ref())?;

        let profile = changed_profile(self.members.get(&id).map(|known| &**known), beat)?;
        let mut has_changed = profile.is_some_and(|profile| self.describe_member(&id, profile));
        let (_, profile) = self.identify(&id, None)?;
        if let Some(pattern) = pattern_of(&profile) {
            match beat.matched.filter(|matched| matched.pattern == *pattern) {
                Some(matched) => has_changed |= self.take_matches(pattern, matched, context),
                None if self.is_due(pattern, context) => {
                    return Ok(HeartbeatResult::Unmatched(pattern.clone()));
                }
                None => {}
            }
        }
        self.advance((&request.group_id, &id), has_changed, owned.as_ref(), context);

        let holding = self.assignments.holding(&id);
        let session_end = ConsumerGroup::session_end(&request.group_id, &profile, context);
        self.timers.set(&id, Wait::Heartbeat, Some(session_end));
        match holding.progress {
            Progress::Unrevoked => {
                self.timers.ensure(&id, Wait::Rebalance, context.now.plus(profile.rebalance_timeout_ms))
            }
            _ => self.timers.set(&id, Wait::Rebalance, None),
        }
        let is_news = request.member_epoch != before.epoch
            || request.member_epoch == JOINING
            || is_full(request)
            || !(Arc::ptr_eq(&before, &holding) || before.assigned.keys().eq(holding.assigned.keys()));
        let interval_ms = context.view.group_config(&request.group_id).consumer_heartbeat_interval_ms;
        Ok(HeartbeatResult::Responded(Response {
            member_id: Some(id),
            member_epoch: holding.epoch,
            heartbeat_interval_ms: if self.is_settled() {
                interval_ms
            } else {
                shortened_interval_ms(interval_ms, self.members.len())
            },
            assignment: is_news.then(|| Assignment { topic_partitions: listed(holding.assigned.keys()) }),
            ..Default::default()
        }))
    }

    /// The id of the member that a request comes from.
    fn sender(&self, request: &Request) -> Result<Str, Refusal> {
        match self.identify(&request.member_id, request.instance_id.as_deref()) {
            Ok((id, _)) => Ok(id),
            Err(ErrorCode::UNKNOWN_MEMBER_ID) => {
                Err(Refusal::unknown_member(&request.group_id, &request.member_id))
            }
            Err(code) => Err(code.into()),
        }
    }

    /// Admits a joining member: as an existing member, as a new one, or as the replacement of a static member.
    fn admit(&mut self, request: &Request, context: &Context<'_>) -> Result<Str, Refusal> {
        let id = request.member_id.detached();
        let instance = request.instance_id.as_deref();
        let Some(old) = instance.and_then(|instance| self.static_member(instance)).cloned() else {
            self.check_room(&id, context)?;
            return Ok(id);
        };
        if old == id {
            return Ok(id);
        }
        // A classic static member does not announce that it leaves.
        let is_classic = self.members.get(&old).is_some_and(|old| classic(old).is_some());
        if !(is_classic || self.assignments.holding(&old).epoch == STATIC_LEAVE_EPOCH)
            || self.members.contains_key(&id)
        {
            let message = format!(
                "Member {old} has the instance id {}, and has neither left nor timed out.",
                instance.unwrap_or_default()
            );
            return Err(Refusal::new(ErrorCode::UNRELEASED_INSTANCE_ID, message));
        }
        self.succeed(&old, &id);
        Ok(id)
    }

    fn leave(&mut self, request: &Request, context: &Context<'_>) -> Result<Response, Refusal> {
        let id = self.sender(request)?;
        if request.member_epoch == STATIC_LEAVE_EPOCH {
            let holding = self.assignments.holding(&id).left_behind();
            self.write(Change::Holding(id.clone(), Some(Arc::new(holding))));
            self.timers.set(&id, Wait::Rebalance, None);
        } else {
            self.remove(&id);
            self.raise_epoch(context);
        }
        Ok(Response { member_id: Some(id), member_epoch: request.member_epoch, ..Default::default() })
    }

    /// Whether a regular expression must be matched: it is new, topics were created or deleted, or ACLs may have changed.
    fn is_due(&mut self, pattern: &Str, context: &Context<'_>) -> bool {
        let known = self.patterns.get(pattern).cloned();
        let counts =
            |look: &&mut PatternRefresh| known.is_some_and(|known| Arc::ptr_eq(&known, &look.matches));
        let Some(look) = self.pattern_refreshes.get_mut(pattern).filter(counts) else { return true };
        if context.now.monotonic < look.compare_at {
            return false;
        }
        look.compare_at = context.now.plus(PATTERN_REFRESH_MS);
        let refresh_ms = context.view.broker_config.groups.consumer_regex_refresh_interval_ms;
        context.now.monotonic >= look.matched_at + u64::from(refresh_ms.unsigned_abs())
            || look.all_topics != topics_hash(context.view.topics.values().map(|topic| &**topic))
    }

    /// Writes the topics that match a regular expression. Returns true if they changed.
    fn take_matches(&mut self, pattern: &Str, matched: &Matched, context: &Context<'_>) -> bool {
        let known = self.patterns.get(pattern).filter(|known| known.topics == matched.topics).cloned();
        let is_new = known.is_none();
        let matches = known.unwrap_or_else(|| {
            Arc::new(Matches { topics: matched.topics.clone(), version: 0, timestamp: context.now.wall })
        });
        if is_new {
            self.write(ConsumerRecord::Pattern(pattern.clone(), Some(matches.clone())));
        }
        let (matched_at, compare_at) = (context.now.monotonic, context.now.plus(PATTERN_REFRESH_MS));
        self.pattern_refreshes.insert(
            pattern.clone(),
            PatternRefresh { matches, matched_at, all_topics: matched.all_topics, compare_at },
        );
        is_new
    }
}

/// Whether this is a full heartbeat, as a member sends after an error. It gets a full response.
fn is_full(request: &Request) -> bool {
    request.rebalance_timeout_ms != -1
        && (request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some())
        && request.topic_partitions.is_some()
}

/// The member's profile updated from the heartbeat, or `None` if the heartbeat sets no fields. Omitted fields keep their values.
fn changed_profile(known: Option<&Profile>, beat: Heartbeat<'_>) -> Result<Option<Profile>, Refusal> {
    let Heartbeat { request, client, .. } = beat;
    let is_unchanged = |known: &Profile| {
        [&request.rack_id, &request.subscribed_topic_regex, &request.server_assignor]
            .into_iter()
            .all(Option::is_none)
            && (request.rebalance_timeout_ms, &request.subscribed_topic_names) == (-1, &None)
            && (known.client_id.as_str(), known.client_host.as_str()) == (client.id, client.host)
            && classic(known).is_none()
    };
    if known.is_some_and(is_unchanged) {
        return Ok(None);
    }
    // A joining member sends all fields, so omitted ones are not inherited.
    let instance_id = request.instance_id.clone().or_else(|| known?.instance_id.clone());
    let known = known.filter(|_| request.member_epoch != JOINING).cloned().unwrap_or_default();
    let mut profile = Profile {
        instance_id,
        rack_id: request.rack_id.clone().or(known.rack_id),
        client_id: client.id.into(),
        client_host: client.host.into(),
        subscribed_topic_names: request
            .subscribed_topic_names
            .clone()
            .unwrap_or(known.subscribed_topic_names),
        subscribed_topic_regex: request.subscribed_topic_regex.clone().or(known.subscribed_topic_regex),
        rebalance_timeout_ms: match request.rebalance_timeout_ms {
            -1 => known.rebalance_timeout_ms,
            given => given,
        },
        server_assignor: request.server_assignor.clone().or(known.server_assignor),
        classic_member_metadata: Tagged(None),
    };
    // Kafka's loader does not accept null here.
    profile.subscribed_topic_regex.get_or_insert_default();
    sort(&mut profile.subscribed_topic_names);
    detached(&profile).map(Some)
}
