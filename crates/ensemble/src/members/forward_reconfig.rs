//! Forwards a reconfig request from any node to the leader.
use crate::core::Core;
use crate::ensemble::Ensemble;
use crate::members::Members;
use crate::members::apply_reconfig::{ANY_CONFIG, ReconfigError, change};
use bytes::Bytes;
use jute::{ErrorCode, ReconfigRequest, Text};
use kafka_wire::messages::forwarded::{
    ForwardedId, ForwardedReconfig, ForwardedResult, ForwardedResults, ForwardedWrites,
};
use kafka_wire::messages::{EnvelopeRequest, EnvelopeResponse};
use kafka_wire::{Request, Response, Str};
use std::sync::Arc;
use std::time::Duration;
use tree::{AuthId, Zxid};

/// The version of the Envelope's payload.
const VERSION: i16 = 0;
/// How long to wait for the leader's response.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The result codes for a completed reconfig and for one whose outcome is unknown.
const DONE: i32 = 0;
const UNKNOWN: i32 = 1;

impl Ensemble {
    /// Changes the members of the ensemble, as ZooKeeper's operation reconfig does. Returns once this node's `/zookeeper/config` shows them, and
    /// its configuration files too.
    pub async fn reconfigure(&self, auth: &[AuthId], request: &ReconfigRequest) -> Result<(), ReconfigError> {
        self.commit_reconfig(auth, request).await?;
        self.until_membership_applied().await;
        Ok(())
    }

    /// Replaces all members on the server's own behalf, if the membership still has this version.
    /// The new version is at least `next_version`.
    pub async fn replace_members(
        &self,
        members: &Members,
        version: i64,
        next_version: i64,
    ) -> Result<(), ReconfigError> {
        let new_members = Some(format!("{members}version={next_version:x}").as_str().into());
        let request = ReconfigRequest { new_members, config_id: version, ..ReconfigRequest::default() };
        self.commit_reconfig(&[AuthId::superuser()], &request).await
    }

    async fn commit_reconfig(&self, auth: &[AuthId], request: &ReconfigRequest) -> Result<(), ReconfigError> {
        let core = &self.core;
        let zxid = match core.order.leading() {
            Some(epoch) => change(core, epoch, auth, request).await?,
            None => forward_to_leader(core, auth, request).await?,
        };
        let (mut applied, mut stopping) = (core.state.subscribe(), core.stopping());
        let shown = applied.wait_for(|end| *end > zxid.0);
        tokio::select! {
            shown = tokio::time::timeout(TIMEOUT, shown) => {
                shown.ok().and_then(Result::ok).map(|_| ()).ok_or(ReconfigError::Unknown)
            }
            _ = stopping.wait_for(|stopping| *stopping) => Err(ReconfigError::Unknown),
        }
    }
}

impl Ensemble {
    /// Removes a permanently lost server from the member list, in an ensemble whose membership is managed by reconfig.
    pub async fn dismiss(&self, id: i32) -> Result<(), ReconfigError> {
        let leaving_servers = Some(id.to_string().as_str().into());
        let request =
            ReconfigRequest { leaving_servers, config_id: ANY_CONFIG, ..ReconfigRequest::default() };
        self.reconfigure(&[AuthId::superuser()], &request).await
    }
}

async fn forward_to_leader(
    core: &Arc<Core>,
    auth: &[AuthId],
    request: &ReconfigRequest,
) -> Result<Zxid, ReconfigError> {
    let (leader, leader_epoch) = core.order.following().ok_or(ReconfigError::Unknown)?;
    let address = core.replica.address_of(leader).ok_or(ReconfigError::Unknown)?;
    let own = core.order.own();
    let message = ForwardedWrites {
        cluster_id: core.replica.cluster_id().as_deref().map(Str::from),
        node_id: own.node,
        incarnation: own.incarnation,
        leader_epoch,
        reconfigs: vec![encode(auth, request)],
        supported_level: core.config.supported_level.0,
        ..Default::default()
    };
    let request_data = kafka_wire::encode_prefixed(&message, VERSION).map_err(|_| ReconfigError::Unknown)?;
    let envelope = Request::Envelope(EnvelopeRequest { request_data, ..Default::default() });
    let calling = core.replica.forward_on_own_lane(&address, VERSION, envelope, TIMEOUT);
    let response = match calling.ok_or(ReconfigError::Unknown)?.await {
        Ok(Response::Envelope(EnvelopeResponse { response_data: Some(data), .. })) => data,
        Ok(_) => return Err(ReconfigError::Unknown),
        Err(error) => {
            tracing::info!(%error, "the leader did not respond to a reconfig request");
            return Err(ReconfigError::Unknown);
        }
    };
    let (_, response) =
        kafka_wire::decode_prefixed::<ForwardedResults>(response).map_err(|_| ReconfigError::Unknown)?;
    match response.decisions.first() {
        Some(decision) if decision.error == DONE => Ok(Zxid(decision.position)),
        Some(decision) => {
            Err(ErrorCode::from_code(decision.error).map_or(ReconfigError::Unknown, ReconfigError::Refused))
        }
        None => Err(ReconfigError::Unknown),
    }
}

/// Executes a forwarded reconfig as the leader of `epoch`.
pub(crate) async fn serve(core: &Arc<Core>, epoch: i32, request: ForwardedReconfig) -> ForwardedResults {
    let changed = match decode(request) {
        Some((auth, request)) => change(core, epoch, &auth, &request).await,
        None => Err(ReconfigError::Refused(ErrorCode::MarshallingError)),
    };
    let decision = match changed {
        Ok(zxid) => ForwardedResult { position: zxid.0, error: DONE, ..Default::default() },
        Err(ReconfigError::Refused(error)) => ForwardedResult { error: error.code(), ..Default::default() },
        Err(ReconfigError::Unknown) => ForwardedResult { error: UNKNOWN, ..Default::default() },
    };
    ForwardedResults { decisions: vec![decision], ..Default::default() }
}

fn encode(auth: &[AuthId], request: &ReconfigRequest) -> ForwardedReconfig {
    let id = |id: &AuthId| ForwardedId {
        scheme: Bytes::copy_from_slice(id.scheme.as_bytes()),
        id: Bytes::copy_from_slice(id.id.as_bytes()),
    };
    let text = |text: &Option<Text>| text.clone().map(Text::into_bytes);
    ForwardedReconfig {
        auth: auth.iter().map(id).collect(),
        joining: text(&request.joining_servers),
        leaving: text(&request.leaving_servers),
        new_members: text(&request.new_members),
        config_id: request.config_id,
    }
}

/// Decodes a forwarded reconfig. Returns `None` if it is malformed.
fn decode(wire: ForwardedReconfig) -> Option<(Vec<AuthId>, ReconfigRequest)> {
    let str = |wire: &Bytes| std::str::from_utf8(wire).ok().map(str::to_owned);
    let id = |id: &ForwardedId| Some(AuthId::new(&str(&id.scheme)?, &str(&id.id)?));
    let request = ReconfigRequest {
        joining_servers: wire.joining.map(Text::from_bytes),
        leaving_servers: wire.leaving.map(Text::from_bytes),
        new_members: wire.new_members.map(Text::from_bytes),
        config_id: wire.config_id,
    };
    Some((wire.auth.iter().map(id).collect::<Option<_>>()?, request))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forwarded_reconfig_round_trips() {
        let auth = vec![AuthId::superuser(), AuthId::new("ip", "::1")];
        let request = ReconfigRequest {
            joining_servers: Some("server.4=d:1:2;3".into()),
            leaving_servers: None,
            new_members: Some("".into()),
            config_id: -1,
        };
        assert_eq!(decode(encode(&auth, &request)), Some((auth, request.clone())));
        let anonymous = ForwardedId { scheme: Bytes::from_static(b"\xff"), id: Bytes::new() };
        assert_eq!(decode(ForwardedReconfig { auth: vec![anonymous], ..encode(&[], &request) }), None);
    }
}
