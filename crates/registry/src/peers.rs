//! Requests between the registries of two nodes. They travel in an Envelope, which only nodes may send.
use crate::records::to_json;
use crate::state::Position;
use crate::{Code, Error, Registry, Request, Result, TOPIC};
use bytes::Bytes;
use controller::ClusterView;
use controller::view::OFFSETS_TOPIC;
use kafka_wire::messages::schema_registry::{RegistryCall, RegistryResult};
use kafka_wire::messages::{ApiVersionsRequest, EnvelopeRequest, EnvelopeResponse};
use kafka_wire::{ErrorCode, Response, abs_java_hash, decode_prefixed, encode_prefixed};
use net::{CallError, Lane};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

/// The principal of the envelopes. No client can have it, because it lacks a type.
const PRINCIPAL: &[u8] = b"schema-registry";

/// The kinds of [`RegistryCall`]. Each has its own connection, because a change waits for the other two.
pub(crate) const FETCH: i8 = 0;
const CHANGE: i8 = 1;
const GROUP_SIZE: i8 = 2;

pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(3);
const CHANGE_TIMEOUT: Duration = Duration::from_secs(20);

/// Whether [`Registry::serve_peer`] handles this envelope.
pub fn is_for_registry(envelope: &EnvelopeRequest) -> bool {
    envelope.request_principal.as_deref() == Some(PRINCIPAL)
}

impl Registry {
    /// Responds to another node.
    pub async fn serve_peer(self: &Arc<Self>, envelope: EnvelopeRequest) -> EnvelopeResponse {
        let result = match decode_prefixed::<RegistryCall>(envelope.request_data) {
            Ok((_, call)) => self.serve(call).await,
            Err(error) => Err(Code::BAD_REQUEST.with(error)),
        };
        let result = result.unwrap_or_else(|error| RegistryResult {
            is_error: true,
            data: to_json(&error).into(),
            ..Default::default()
        });
        EnvelopeResponse { response_data: encode_prefixed(&result, 0).ok(), error_code: ErrorCode::NONE }
    }

    /// Runs a call as a task on the broker's runtime, so that it neither delays the quorum nor is cancelled halfway.
    fn serve(
        self: &Arc<Self>,
        call: RegistryCall,
    ) -> Pin<Box<dyn Future<Output = Result<RegistryResult>> + Send>> {
        let this = self.clone();
        let task = self.runtime.spawn(base::boxed(async move {
            match call.kind {
                FETCH => this.read_log(call).await,
                CHANGE => {
                    let response = this
                        .execute(Request::new(&call.method, &call.target, call.body.clone())?, &call)
                        .await?;
                    Ok(RegistryResult { data: response.into(), ..Default::default() })
                }
                GROUP_SIZE => {
                    let size = (this.cluster.group_size)(&call.target).map_err(Error::unavailable)?;
                    Ok(RegistryResult { group_size: size as i32, ..Default::default() })
                }
                kind => Err(Code::BAD_REQUEST.with(format!("Unknown request kind {kind}."))),
            }
        }));
        Box::pin(async { task.await.map_err(|error| Code::OUTCOME_UNKNOWN.with(error))? })
    }

    pub(crate) async fn fetch(self: &Arc<Self>, from: Position) -> Result<RegistryResult> {
        let call = RegistryCall {
            kind: FETCH,
            topic_id: from.topic_id,
            offset: from.offset,
            last_epoch: from.epoch,
            ..Default::default()
        };
        self.call_leader(TOPIC, 0, call).await
    }

    /// Has the leader, or the source of the cluster link, execute an authorized change.
    pub(crate) async fn forward(self: &Arc<Self>, request: &Request) -> Result<String> {
        if let Some(response) = (self.cluster.forward_to_source)(request.clone()).await? {
            return Ok(response);
        }
        let call = RegistryCall {
            kind: CHANGE,
            topic_id: self.ensure_topic().await?,
            method: request.method.into(),
            target: request.target.as_str().into(),
            body: request.body.clone(),
            ..Default::default()
        };
        Ok(String::from_utf8_lossy(&self.call_leader(TOPIC, 0, call).await?.data).into_owned())
    }

    pub(crate) async fn group_size(self: &Arc<Self>, group: &str) -> Result<i32> {
        let partitions =
            self.cluster.controller.view().topic(OFFSETS_TOPIC).map_or(0, |it| it.partitions.len() as i32);
        let Some(partition) = abs_java_hash(group).checked_rem(partitions) else { return Ok(0) };
        let call = RegistryCall { kind: GROUP_SIZE, target: group.into(), ..Default::default() };
        let result = self.call_leader(OFFSETS_TOPIC, partition, call).await;
        result
            .map(|it| it.group_size)
            .map_err(|_| Code::UNAVAILABLE.with(format!("The coordinator of group {group} is unavailable.")))
    }

    async fn call_leader(
        self: &Arc<Self>,
        topic: &str,
        partition: i32,
        call: RegistryCall,
    ) -> Result<RegistryResult> {
        self.call_leader_in(&self.cluster.controller.view(), topic, partition, call).await
    }

    /// Calls the leader that `view` names. It refuses a fetch or a change in any other leader epoch.
    pub(crate) async fn call_leader_in(
        self: &Arc<Self>,
        view: &ClusterView,
        topic: &str,
        partition: i32,
        mut call: RegistryCall,
    ) -> Result<RegistryResult> {
        let state = view
            .partition(topic, partition)
            .filter(|it| it.leader >= 0)
            .ok_or_else(|| Error::unavailable("it has no leader"))?;
        call.leader_epoch = state.leader_epoch;
        if state.leader == self.cluster.broker.partitions().peer_brokers().node_id() {
            return self.serve(call).await;
        }
        let mut views = self.cluster.controller.subscribe();
        let result = tokio::select! {
            result = self.send(state.leader, &call) => result?,
            _ = views.wait_for(|view| !view.brokers.contains_key(&state.leader)) => return Err(lost(&call, "the leader has failed")),
        };
        if result.is_error {
            Err(serde_json::from_slice(&result.data).map_err(|it| lost(&call, it))?)
        } else {
            Ok(result)
        }
    }

    async fn send(&self, node: i32, call: &RegistryCall) -> Result<RegistryResult> {
        let peers =
            self.cluster.peers.as_ref().ok_or_else(|| Error::unavailable("this node has no peers"))?;
        let envelope = EnvelopeRequest {
            request_data: encode_prefixed(call, 0).map_err(|it| Code::BAD_REQUEST.with(it))?,
            request_principal: Some(Bytes::from_static(PRINCIPAL)),
            client_host_address: Bytes::new(),
        };
        let limit = if call.kind == CHANGE { CHANGE_TIMEOUT } else { READ_TIMEOUT };
        let lane = Lane::SchemaRegistry(call.kind as u8);
        let mut reason = format!("node {node} is not registered");
        for address in
            (self.cluster.address_of)(node).into_iter().chain(self.cluster.broker.addresses_of(node))
        {
            // A deletion is not retried once it was sent, so test the connection first. If the peer has restarted after a power
            // loss or during a network partition, an idle connection fails only when it is used.
            if &*call.method == "DELETE" {
                let probe = peers.call(&address, lane, 0, ApiVersionsRequest::default().into(), READ_TIMEOUT);
                if let Err(error) = probe.await {
                    reason = error.to_string();
                    continue;
                }
            }
            reason = match peers.call(&address, lane, 0, envelope.clone().into(), limit).await {
                Ok(Response::Envelope(it)) if it.error_code.is_error() => {
                    format!("{address} returned {}", it.error_code)
                }
                Ok(Response::Envelope(it)) => {
                    return decode_prefixed(it.response_data.unwrap_or_default())
                        .map(|it| it.1)
                        .map_err(|it| lost(call, it));
                }
                Ok(_) => return Err(lost(call, "unexpected response")),
                Err(error @ (CallError::Refused(_) | CallError::Busy(_))) => error.to_string(),
                Err(error) => return Err(lost(call, error)),
            };
        }
        Err(Error::unavailable(reason))
    }
}

/// The error for a call that may have been executed.
pub(crate) fn lost(call: &RegistryCall, reason: impl std::fmt::Display) -> Error {
    match call.kind {
        CHANGE => {
            Code::OUTCOME_UNKNOWN.with(format!("The change may or may not have been applied: {reason}"))
        }
        _ => Error::unavailable(reason),
    }
}
