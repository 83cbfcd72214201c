//! Forwards administrative changes to the source's controller. The link's driver copies their results back.
//!
//! Invariant: broker IDs never cross the link, so replica assignments and replication throttles stay in their cluster.
use super::relay::{REQUEST_TIMEOUT, Relay, typed};
use super::upstream::unavailable;
use super::{Forwarder, Handling, Mode, RequestKind};
use crate::errors::Failure;
use client::kafka::Call;
use controller::ClusterView;
use controller::admin::{ConfigResource, CreatedTopic, NewTopic};
use controller::config::ConfigMap;
use controller::view::is_internal_topic;
use kafka_wire::messages::create_partitions::CreatePartitionsTopic;
use kafka_wire::messages::create_topics::{CreatableTopic, CreatableTopicConfig};
use kafka_wire::messages::{CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest};
use kafka_wire::{ErrorCode, Request, Response, Str};
use std::sync::Arc;
use std::time::Duration;

/// How long the source may take for a change, and how long the response then waits for its copy.
const CHANGE_TIMEOUT_MS: u16 = 10_000;

/// The error code and message of one resource in a response.
type ResourceResult = (ErrorCode, Option<Str>);

impl Forwarder {
    /// Passes the automatic creation of a topic to the source. Returns false if the topic is this cluster's to create.
    pub(crate) async fn auto_create(&self, name: &str) -> bool {
        let Some(link) = self.link().filter(|link| !link.state.accepts_writes() && link.matches(name)) else {
            return false;
        };
        if link.state.forwards() {
            let admission = self.admit(Handling::Forwarded(RequestKind::Write)).await;
            if let Some(relay) = admission.relay.as_ref().filter(|relay| relay.mode == Mode::Forward) {
                // The client asks again until the topic exists.
                let _created = relay.upstream.metadata(&[name], true).await;
            }
        }
        true
    }
}

impl Relay<'_> {
    /// Whether a new topic of this name belongs to the source.
    pub(super) fn creates(&self, name: &str) -> bool {
        let is_local = self.forwarder.view().topic(name).is_some() && !self.link.links(name);
        !is_local && !is_internal_topic(name) && self.link.matches(name)
    }

    /// Whether the source decides the configuration of a resource.
    pub(super) fn configures(&self, resource: &ConfigResource) -> bool {
        match resource {
            ConfigResource::Topic(name) => self.handles(name),
            ConfigResource::Group(_) => self.mode != Mode::ReadOnly,
            ConfigResource::Broker(_) | ConfigResource::ClientMetrics(_) => false,
        }
    }

    /// Sends a request to the source's controller.
    pub(super) async fn call_controller(
        &self,
        version_max: i16,
        request: Request,
        retriable: ErrorCode,
    ) -> Result<Response, Failure> {
        self.check(retriable)?;
        let calling = async {
            let _permit = self.upstream.admin_requests.acquire().await;
            let (metadata, brokers) =
                self.upstream.metadata(&[], false).await.map_err(|it| unavailable(retriable, &it))?;
            let to = brokers.get(&metadata.controller_id).or(brokers.values().next()).ok_or(retriable)?;
            self.exchange(to, version_max, request, REQUEST_TIMEOUT, retriable).await
        };
        let outcome =
            tokio::time::timeout(REQUEST_TIMEOUT, self.unless_failing_over(Box::pin(calling))).await;
        outcome.ok().flatten().ok_or(retriable)?
    }

    /// Forwards an administrative request, all of which the client is authorized to make.
    pub(super) async fn administer<C: Call>(&self, request: C) -> Result<C::Reply, Failure> {
        typed::<C>(self.call_controller(C::VERSION_MAX, request.into(), ErrorCode::REQUEST_TIMED_OUT).await?)
    }

    /// Like [`Relay::administer`], for a request about one resource. `result` extracts its error code and message.
    pub(super) async fn change<C: Call>(
        &self,
        topic: Option<&str>,
        request: C,
        result: fn(C::Reply) -> Option<ResourceResult>,
    ) -> Result<(), Failure> {
        topic.map_or(Ok(()), |topic| self.check_topic(topic))?;
        let (code, message) =
            result(self.administer(request).await?).ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)?;
        if code.is_error() { Err(Failure { code, message }) } else { Ok(()) }
    }

    /// Creates a topic at the source, and waits for its copy.
    pub(super) async fn create_topic(
        &self,
        topic: &NewTopic,
        validate_only: bool,
    ) -> Result<CreatedTopic, Failure> {
        let (num_partitions, replication_factor) = match topic.assignments.first() {
            Some((_, replicas)) => {
                (topic.assignments.len() as i32, i16::try_from(replicas.len()).unwrap_or(i16::MAX))
            }
            None => (topic.partitions, topic.replication_factor),
        };
        let config = |(key, value): &(String, Option<String>)| CreatableTopicConfig {
            name: key.into(),
            value: value.as_ref().map(Str::from),
        };
        let topics = vec![CreatableTopic {
            name: Str::from(&topic.name),
            num_partitions,
            replication_factor,
            assignments: Vec::new(),
            configs: topic.configs.iter().map(config).collect(),
        }];
        let request = CreateTopicsRequest { topics, timeout_ms: CHANGE_TIMEOUT_MS.into(), validate_only };
        let created = self.administer(request).await?.topics.pop().ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)?;
        if created.error_code.is_error() {
            return Err(Failure { code: created.error_code, message: created.error_message });
        }
        if !validate_only {
            self.await_copy(&topic.name, 0).await;
        }
        let mut overrides = ConfigMap::new();
        overrides.extend(topic.configs.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?))));
        Ok(CreatedTopic {
            name: topic.name.clone(),
            id: created.topic_id,
            partitions: created.num_partitions,
            replication_factor: created.replication_factor,
            overrides: Arc::new(overrides),
        })
    }

    /// Adds partitions at the source, and waits for their copies.
    pub(super) async fn create_partitions(
        &self,
        name: &str,
        count: i32,
        validate_only: bool,
    ) -> Result<(), Failure> {
        let topics = vec![CreatePartitionsTopic { name: name.into(), count, assignments: None }];
        let request = CreatePartitionsRequest { topics, timeout_ms: CHANGE_TIMEOUT_MS.into(), validate_only };
        self.change(Some(name), request, |mut it| {
            it.results.pop().map(|it| (it.error_code, it.error_message))
        })
        .await?;
        if !validate_only {
            self.await_copy(name, count.saturating_sub(1)).await;
        }
        Ok(())
    }

    /// Deletes a topic at the source. The caller deletes the copy, which the link would otherwise keep.
    pub(super) async fn delete_topic(&self, name: &str) -> Result<(), Failure> {
        let request = DeleteTopicsRequest {
            topic_names: vec![name.into()],
            timeout_ms: CHANGE_TIMEOUT_MS.into(),
            ..Default::default()
        };
        self.change(Some(name), request, |mut it| {
            it.responses.pop().map(|it| (it.error_code, it.error_message))
        })
        .await
    }

    /// Waits briefly until a partition exists here. A promotion ends the wait, because it waits for this request.
    async fn await_copy(&self, topic: &str, partition: i32) {
        let is_done = |view: &Arc<ClusterView>| {
            view.partition(topic, partition).is_some_and(|it| it.leader >= 0)
                || view.link.as_ref().is_none_or(|link| !link.state.forwards())
        };
        let (mut views, timeout) =
            (self.forwarder.views.clone(), Duration::from_millis(CHANGE_TIMEOUT_MS.into()));
        let _in_time = tokio::time::timeout(timeout, views.wait_for(is_done)).await;
    }
}
