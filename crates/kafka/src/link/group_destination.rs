//! The methods of [`Destination`] for groups. A group's coordinator is the source's, this cluster's, or that of the link's local
//! groups. A standby serves reads from its copy if the source does not respond.
//!
//! Invariant: no request of a local group reaches the source, or a coordinator from which its offsets are being moved.
use super::upstream::CoordinatorKind;
use super::{Destination, Mode, Relay};
use crate::errors::Failure;
use client::kafka::Call;
use controller::ClusterView;
use controller::link::{LinkState, LinkView};
use controller::view::{LOCAL_GROUPS_TOPIC, OFFSETS_TOPIC};
use coordinators::groups::api::{CommitRequest, FetchedOffset, OffsetFetchRequest, OffsetToCommit};
use coordinators::groups::{Client, Groups, StreamsReply};
use kafka_wire::messages::list_groups::ListedGroup;
use kafka_wire::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, DeleteGroupsRequest, ListGroupsRequest,
    OffsetCommitRequest, StreamsGroupHeartbeatRequest, TxnOffsetCommitRequest,
};
use kafka_wire::{ErrorCode, Str};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// How long a standby waits for the source before it reads its copy.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(3);
/// For how long it then does not wait again, so that a list of many groups waits only once.
const SILENCE_MS: u64 = 5_000;
/// How long a request for a local group's offsets waits for a fail-back before it gets a retriable error.
const FAILBACK_TIMEOUT: Duration = Duration::from_secs(10);

/// Where a group's requests are executed.
enum Host<'a> {
    Here(&'a Arc<Groups>),
    Source(&'a Relay<'a>),
}

/// The source's response, or the coordinator that has to give one.
enum Read<T> {
    Response(T),
    From(Arc<Groups>),
}

impl<'a> Destination<'a> {
    fn link(self) -> Option<&'a LinkView> {
        self.admission?.link.as_deref()
    }

    fn host(self, id: &str) -> Result<Host<'a>, ErrorCode> {
        match (self.link().filter(|link| link.is_local_group(id)), self.relay) {
            (Some(link), _) => self.local_coordinator(link).map(Host::Here).ok_or(ErrorCode::NOT_COORDINATOR),
            (None, Some(relay)) => Ok(Host::Source(relay)),
            (None, None) => Ok(Host::Here(self.node.coordinators.groups())),
        }
    }

    /// The coordinator of the link's local groups; `None` during a switch, and until their offsets are moved.
    fn local_coordinator(self, link: &LinkView) -> Option<&'a Arc<Groups>> {
        let coordinators = &self.node.coordinators;
        match link.state {
            _ if self.relay.is_some_and(|relay| relay.mode == Mode::Paused) => None,
            _ if !link.copies_coordinators => Some(coordinators.groups()),
            LinkState::Starting => None,
            state if state.copies() => Some(coordinators.local_groups()),
            _ => {
                self.node.forwarder.view().topic(LOCAL_GROUPS_TOPIC).is_none().then(|| coordinators.groups())
            }
        }
    }

    /// Waits for the source's response to a read, unless this cluster is a standby and the source is unavailable.
    async fn read<T>(
        self,
        relay: &Relay<'_>,
        id: Option<&str>,
        at_source: impl Future<Output = Result<T, Failure>>,
    ) -> Result<Read<T>, Failure> {
        if relay.link.state != LinkState::Following {
            return Box::pin(at_source).await.map(Read::Response);
        }
        let (forwarder, silent_until_ms) = (relay.forwarder, &relay.upstream.silent_until_ms);
        if forwarder.now_ms() >= silent_until_ms.load(Relaxed) {
            match tokio::time::timeout(SOURCE_TIMEOUT, Box::pin(at_source)).await {
                Ok(Err(failure)) if failure.code == ErrorCode::COORDINATOR_NOT_AVAILABLE => {}
                Ok(outcome) => return outcome.map(Read::Response),
                Err(_) => silent_until_ms.store(forwarder.now_ms() + SILENCE_MS, Relaxed),
            }
        }
        base::mark!("kafka.groups_read_from_copy");
        Ok(Read::From(self.copied_groups(id).await?))
    }

    async fn copied_groups(self, id: Option<&str>) -> Result<Arc<Groups>, ErrorCode> {
        let copied = self.node.forwarder.copied_groups(self.node.coordinators.groups());
        Box::pin(copied.load(id)).await
    }

    /// The broker that coordinates a group, or forwards its requests.
    pub(crate) async fn find_group(self, id: &str) -> Result<i32, Failure> {
        let groups = match self.host(id).map_err(|_| ErrorCode::COORDINATOR_NOT_AVAILABLE)? {
            Host::Here(groups) => groups,
            Host::Source(relay) => {
                Box::pin(relay.prepare_coordinator(CoordinatorKind::Group, id)).await?;
                self.node.coordinators.groups()
            }
        };
        Ok(groups.find(id).await?)
    }

    /// Executes a request that changes a group, or keeps a member alive.
    pub(crate) async fn call_group<C: Call, F: Future<Output = C::Reply>>(
        self,
        id: Str,
        request: C,
        local: impl FnOnce(&'a Groups, C) -> F,
    ) -> Result<C::Reply, ErrorCode> {
        match self.host(&id)? {
            Host::Here(groups) => Ok(local(groups, request).await),
            Host::Source(relay) => {
                relay.call_group(id, self.version, request).await.map_err(|failure| failure.code)
            }
        }
    }

    /// Describes one group. `only` takes it from the response to `request`.
    pub(crate) async fn describe_group<C: Call, T>(
        self,
        id: &str,
        request: C,
        only: fn(C::Reply) -> Option<T>,
        local: impl FnOnce(&Groups) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        match self.host(id)? {
            Host::Here(groups) => local(groups),
            Host::Source(relay) => {
                match self.read(relay, Some(id), relay.call_group(id.into(), self.version, request)).await? {
                    Read::Response(response) => Ok(only(response).ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)?),
                    Read::From(groups) => local(&groups),
                }
            }
        }
    }

    /// The coordinator that can describe a share group.
    pub(crate) async fn share_groups(self, id: &str) -> Result<Arc<Groups>, ErrorCode> {
        match self.link().is_some_and(|link| link.state.copies() && link.links(OFFSETS_TOPIC)) {
            true => self.copied_groups(Some(id)).await,
            false => Ok(self.node.coordinators.groups().clone()),
        }
    }

    /// Waits while a fail-back may still lower the requested offsets of a local group. A consumer reads them only once.
    async fn await_failback(self, query: &OffsetFetchRequest) -> Result<(), ErrorCode> {
        let is_pending =
            |link: &LinkView| query.partitions.iter().flatten().any(|it| link.is_failing_back(&it.0));
        let link = self.link().filter(|link| link.is_local_group(&query.group_id) && is_pending(link));
        let Some(state) = link.map(|link| link.state) else { return Ok(()) };
        base::mark!("kafka.offset_fetch_awaits_failback");
        let forwarder = &self.node.forwarder;
        let ended = forwarder.while_link(|link| link.state == state && is_pending(link));
        let has_ended = tokio::time::timeout(FAILBACK_TIMEOUT, Box::pin(ended)).await.is_ok();
        // In another state, the group can have another coordinator.
        match has_ended && forwarder.link().is_some_and(|link| link.state == state) {
            true => Ok(()),
            false => Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS),
        }
    }

    /// A group's offsets. `member` is the ID and epoch of a member of a consumer or streams group.
    pub(crate) async fn fetch_offsets(
        self,
        member: Option<(&str, i32)>,
        query: OffsetFetchRequest,
    ) -> Result<Vec<FetchedOffset>, ErrorCode> {
        self.await_failback(&query).await?;
        let relay = match self.host(&query.group_id)? {
            Host::Here(groups) => return self.fetch_current_offsets(groups, member, query).await,
            Host::Source(relay) => relay,
        };
        let id = Some(&*query.group_id);
        // The source's offsets in a held topic refer to other records.
        let read = match relay.link.state == LinkState::Following && relay.link.holds_any() {
            true => Read::From(self.copied_groups(id).await?),
            false => {
                let at_source = async { Ok(relay.fetch_offsets(member, query.clone()).await?) };
                Box::pin(self.read(relay, id, at_source)).await.map_err(|failure| failure.code)?
            }
        };
        match read {
            Read::Response(offsets) => Ok(offsets),
            Read::From(groups) => groups.fetch_offsets_as(member, query).await,
        }
    }

    /// The groups that this node coordinates, or whose requests it forwards.
    pub(crate) async fn list_groups(
        self,
        request: &ListGroupsRequest,
        local: impl Fn(&Groups) -> Result<Vec<ListedGroup>, ErrorCode>,
    ) -> Result<Vec<ListedGroup>, ErrorCode> {
        let mut listed = match self.relay {
            None => local(self.node.coordinators.groups())?,
            Some(relay) => {
                let read = self.read(relay, None, relay.list_groups(self.version, request.clone()));
                match read.await.map_err(|failure| failure.code)? {
                    Read::Response(listed) => listed,
                    Read::From(groups) => local(&groups)?,
                }
            }
        };
        if let Some(link) = self.link().filter(|link| link.local_groups.is_some()) {
            listed.retain(|group| !link.is_local_group(&group.group_id));
            let own = local(self.local_coordinator(link).ok_or(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)?)?;
            listed.extend(own.into_iter().filter(|group| link.is_local_group(&group.group_id)));
        }
        Ok(listed)
    }

    /// Deletes groups, and returns an error code for each.
    pub(crate) async fn delete_groups(self, ids: &[Str]) -> Vec<ErrorCode> {
        let shared: Vec<Arc<str>> = ids.iter().map(|id| Arc::from(&**id)).collect();
        if self.relay.is_none() && self.link().is_none_or(|link| link.local_groups.is_none()) {
            return self.node.coordinators.groups().delete(&shared).await;
        }
        let mut codes = Vec::with_capacity(ids.len());
        for (id, shared) in ids.iter().zip(shared) {
            let code = match self.host(id) {
                Ok(Host::Here(groups)) => groups.delete(&[shared]).await.pop(),
                Ok(Host::Source(relay)) => {
                    let request = DeleteGroupsRequest { groups_names: vec![id.clone()] };
                    let response =
                        relay.call_group(id.clone(), DeleteGroupsRequest::VERSION_MAX, request).await;
                    response.map_or_else(
                        |failure| Some(failure.code),
                        |it| it.results.first().map(|it| it.error_code),
                    )
                }
                Err(code) => Some(code),
            };
            codes.push(code.unwrap_or(ErrorCode::COORDINATOR_NOT_AVAILABLE));
        }
        codes
    }

    /// Commits the authorized offsets of a request, and returns an error code for each.
    pub(crate) async fn commit(
        self,
        request: &OffsetCommitRequest,
        mut commit: CommitRequest,
    ) -> Vec<ErrorCode> {
        let has_topic_ids = request.topics.iter().all(|topic| !topic.topic_id.is_nil());
        match self.host(&commit.group_id) {
            Ok(Host::Here(groups)) if has_topic_ids => groups.commit(commit).await,
            Ok(Host::Here(groups)) => {
                let offsets = std::mem::take(&mut commit.offsets);
                self.commit_by_name(offsets, move |offsets| {
                    groups.commit(CommitRequest { offsets, ..commit })
                })
                .await
            }
            Ok(Host::Source(relay)) => Box::pin(relay.commit(self.version, request, &commit.offsets)).await,
            Err(code) => vec![code; commit.offsets.len()],
        }
    }

    /// Like [`Destination::commit`], within a transaction.
    pub(crate) async fn commit_in_transaction<F: Future<Output = Vec<ErrorCode>>>(
        self,
        request: &TxnOffsetCommitRequest,
        offsets: Vec<OffsetToCommit>,
        local: impl FnOnce(Vec<OffsetToCommit>) -> F,
    ) -> Vec<ErrorCode> {
        match self.host(&request.group_id) {
            // The transaction is the source's, and the group is not.
            Ok(Host::Here(_)) if self.relay.is_some() => vec![ErrorCode::POLICY_VIOLATION; offsets.len()],
            Ok(Host::Here(_)) => self.commit_by_name(offsets, local).await,
            Ok(Host::Source(relay)) => {
                Box::pin(relay.commit_in_transaction(self.version, request, &offsets)).await
            }
            Err(code) => vec![code; offsets.len()],
        }
    }

    /// Executes a KIP-848 heartbeat. With `has_patterns`, `may_describe` can exclude topics that a regular expression matches.
    /// It must be at least as recent as `view`.
    pub(crate) async fn consumer_heartbeat(
        self,
        mut request: ConsumerGroupHeartbeatRequest,
        client: Client<'_>,
        (view, has_patterns): (&Arc<ClusterView>, bool),
        may_describe: impl Fn(&str) -> bool + Copy,
    ) -> Result<ConsumerGroupHeartbeatResponse, Failure> {
        let subscriptions = &self.node.forwarder.subscriptions;
        let (update, response) = match self.host(&request.group_id)? {
            Host::Here(groups) => {
                let update = has_patterns.then(|| subscriptions.restore(&mut request)).flatten();
                (update, groups.consumer_heartbeat(request, client, may_describe).await?)
            }
            Host::Source(relay) => {
                let update = match has_patterns {
                    true => Some(subscriptions.resolve(&mut request, view, may_describe).await),
                    false => None,
                };
                let mut response = relay.consumer_heartbeat(self.version, request).await?;
                // The source may have matched a topic before this cluster knew of it.
                if let Some(assignment) = &mut response.assignment {
                    let view = self.node.forwarder.view();
                    let is_permitted =
                        |id| view.topic_by_id(id).is_none_or(|topic| may_describe(&topic.name));
                    assignment.topic_partitions.retain(|it| is_permitted(it.topic_id));
                }
                (update.filter(|_| !response.error_code.is_error()), response)
            }
        };
        if let Some(update) = update {
            subscriptions.update(update);
        }
        Ok(response)
    }

    /// Executes a KIP-1071 heartbeat. The source would create missing internal topics with the link's permissions, so
    /// `check_creations` first tests the member's.
    pub(crate) async fn streams_heartbeat(
        self,
        request: &StreamsGroupHeartbeatRequest,
        client: Client<'_>,
        check_creations: impl FnOnce() -> Result<(), Failure>,
    ) -> Result<StreamsReply, Failure> {
        match self.host(&request.group_id)? {
            Host::Here(groups) => Ok(groups.streams_heartbeat(request, client).await?),
            Host::Source(relay) => {
                check_creations()?;
                let response =
                    relay.call_group(request.group_id.clone(), self.version, request.clone()).await?;
                Ok(StreamsReply { response, missing: Vec::new() })
            }
        }
    }
}
