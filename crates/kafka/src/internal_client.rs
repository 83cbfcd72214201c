//! In-process clients, such as console users. They authenticate and are served as on a listener, by this node
//! or another.
//!
//! Invariants: an internal client uses a listener that the user could reach directly, has the same
//! permissions as there, and never counts as a node. A request for another node is sent in an Envelope with
//! the principal (KIP-590). That node accepts envelopes only from nodes and applies its own ACLs.
use crate::acceptor::Acceptor;
use crate::exchange::Peer;
use crate::in_process::InProcessConnection;
use crate::login::{self, Fingerprint, Registry};
use crate::tls;
use bytes::Bytes;
use kafka_wire::messages::{EnvelopeRequest, EnvelopeResponse};
use kafka_wire::{ApiKey, ErrorCode, Request, RequestHeader, Response, Str};
use net::{CallError, Lane};
use security::authorizer::AclOperation;
use security::{Principal, Proof, Secret, Subject};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

/// The client ID of internal clients, for example in quotas.
const CLIENT_ID: &str = "zoolog-console";
/// The timeout for a request to another node.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The length of a frame's size prefix.
const SIZE_BYTES: usize = 4;
/// The APIs that are forwarded to other nodes: those that only a partition leader, a group coordinator or a specific broker can
/// serve.
const FORWARDED_APIS: [ApiKey; 15] = [
    ApiKey::Produce,
    ApiKey::Fetch,
    ApiKey::ListOffsets,
    ApiKey::OffsetCommit,
    ApiKey::OffsetFetch,
    ApiKey::DescribeGroups,
    ApiKey::ConsumerGroupDescribe,
    ApiKey::ShareGroupDescribe,
    ApiKey::StreamsGroupDescribe,
    ApiKey::ListGroups,
    ApiKey::DeleteGroups,
    ApiKey::DescribeConfigs,
    ApiKey::IncrementalAlterConfigs,
    ApiKey::DescribeLogDirs,
    ApiKey::ListPartitionReassignments,
];

/// Authenticates and connects internal clients.
#[derive(Clone)]
pub struct InternalConnector {
    acceptor: Arc<Acceptor>,
    /// The names and addresses of the client listeners.
    listeners: Arc<[(String, SocketAddr)]>,
}

/// An authenticated subject and its listener.
#[derive(Clone, Debug)]
pub struct Credentials {
    subject: Arc<Subject>,
    listener: Arc<str>,
    /// The session lifetime in milliseconds; `None` if unlimited.
    pub lifetime_ms: Option<u64>,
    /// The credential that the password matched, if there was a password.
    pub fingerprint: Option<Fingerprint>,
}

/// An admitted internal client.
pub struct InternalClient {
    acceptor: Arc<Acceptor>,
    connection: InProcessConnection,
}

/// Why an internal client got no response.
#[derive(Debug, thiserror::Error)]
pub enum InternalClientError {
    /// This node is not serving clients.
    #[error("this node is not currently serving Kafka clients")]
    NotServed,
    /// Another node did not respond.
    #[error("the request to node {node} failed: {reason}")]
    Unreachable {
        /// Its node ID.
        node: i32,
        reason: String,
    },
    /// The request or its response is malformed.
    #[error("cannot forward a {0} request: {1}")]
    Unreadable(ApiKey, String),
}

impl InternalConnector {
    pub(crate) fn new(acceptor: Arc<Acceptor>, bound: &[(String, SocketAddr)]) -> InternalConnector {
        let config = acceptor.config();
        let for_clients = bound.iter().filter(|(name, _)| !config.controller_listener_names.contains(name));
        InternalConnector { listeners: for_clients.cloned().collect(), acceptor }
    }

    /// Whether any listener requires authentication.
    pub fn requires_authentication(&self) -> bool {
        self.listeners.iter().any(|(name, _)| !self.is_open(name))
    }

    fn is_open(&self, listener: &str) -> bool {
        self.acceptor.logins.at(listener).is_none() && !self.demands_certificates(listener)
    }

    fn demands_certificates(&self, listener: &str) -> bool {
        tls::demands_certificates(&self.acceptor.config(), listener)
    }

    /// The listeners whose address satisfies `reaches`.
    fn within(&self, reaches: impl Fn(IpAddr) -> bool) -> impl Iterator<Item = &str> {
        self.listeners.iter().filter(move |(_, address)| reaches(address.ip())).map(|(name, _)| name.as_str())
    }

    /// Anonymous credentials, if the address of a listener without authentication satisfies `reaches`.
    pub fn without_login(&self, reaches: impl Fn(IpAddr) -> bool) -> Option<Credentials> {
        let listener = self.within(reaches).find(|name| self.is_open(name))?;
        Some(Credentials {
            subject: self.acceptor.listeners.anonymous(),
            listener: listener.into(),
            lifetime_ms: None,
            fingerprint: None,
        })
    }

    /// Authenticates on the first listener that satisfies `reaches` and accepts the password. SCRAM takes milliseconds of CPU
    /// time.
    pub fn log_in(
        &self,
        name: &str,
        password: &Secret,
        reaches: impl Fn(IpAddr) -> bool,
    ) -> Option<Credentials> {
        let access = self.acceptor.frontend()?.node.controller.view().access.clone();
        let registry = Registry { acceptor: &self.acceptor, access: &access };
        self.within(reaches).filter(|listener| !self.demands_certificates(listener)).find_map(|listener| {
            let at = self.acceptor.logins.at(listener)?;
            let (subject, lifetime_ms, fingerprint) = login::by_password(&at, name, password, &registry)?;
            let fingerprint = Some(fingerprint);
            Some(Credentials {
                subject: Arc::new(subject),
                listener: listener.into(),
                lifetime_ms,
                fingerprint,
            })
        })
    }

    /// The credentials of a user whom the caller has authenticated, as if with SASL. A listener without authentication is used only if
    /// all listeners are open, and one that requires a certificate is never used.
    pub fn verified_user(&self, name: &str, reaches: impl Fn(IpAddr) -> bool) -> Option<Credentials> {
        let are_all_open = !self.requires_authentication();
        let listener = self
            .within(reaches)
            .find(|it| are_all_open || !(self.is_open(it) || self.demands_certificates(it)))?;
        let subject = self.acceptor.subjects.subject(&Proof::Sasl { name: name.to_owned() }).ok()?;
        Some(Credentials {
            subject: Arc::new(subject),
            listener: listener.into(),
            lifetime_ms: None,
            fingerprint: None,
        })
    }

    /// The credentials for a password that a node has verified earlier. `None` unless a listener that satisfies `reaches` would accept
    /// that password now: its credential is unchanged, and its mechanism is enabled.
    pub fn resume_login(
        &self,
        name: &str,
        fingerprint: &Fingerprint,
        reaches: impl Fn(IpAddr) -> bool,
    ) -> Result<Option<Credentials>, InternalClientError> {
        let frontend = self.acceptor.frontend().ok_or(InternalClientError::NotServed)?;
        let access = frontend.node.controller.view().access.clone();
        let registry = Registry { acceptor: &self.acceptor, access: &access };
        Ok(self.within(reaches).filter(|listener| !self.demands_certificates(listener)).find_map(
            |listener| {
                let at = self.acceptor.logins.at(listener)?;
                Some(Credentials {
                    subject: Arc::new(login::by_fingerprint(&at, name, fingerprint, &registry)?),
                    listener: listener.into(),
                    lifetime_ms: None,
                    fingerprint: Some(*fingerprint),
                })
            },
        ))
    }

    /// Creates a client with these credentials and the address `remote`.
    pub fn admit(&self, pass: &Credentials, remote: SocketAddr) -> InternalClient {
        let (listener, subject) = (pass.listener.clone(), pass.subject.clone());
        InternalClient {
            acceptor: self.acceptor.clone(),
            connection: connect(&self.acceptor, remote, listener, subject),
        }
    }
}

impl Credentials {
    /// The authenticated subject.
    pub fn subject(&self) -> &Subject {
        &self.subject
    }
}

fn connect(
    acceptor: &Arc<Acceptor>,
    remote: SocketAddr,
    listener: Arc<str>,
    subject: Arc<Subject>,
) -> InProcessConnection {
    let peer = Peer {
        can_be_node: false,
        unserved_since_ms: None,
        ..Peer::proven(remote, listener, &acceptor.listeners, subject)
    };
    InProcessConnection { acceptor: acceptor.clone(), peer }
}

impl InternalClient {
    /// Replaces the identities that apply to `__znodes`, so that a client has the same ones on every path to the tree.
    pub fn with_znode_identities(mut self, identities: ensemble::Identities) -> InternalClient {
        self.connection.peer.identities = identities;
        self
    }

    /// Whether the client may describe the cluster. A denial is not logged.
    pub fn may_describe_cluster(&self) -> bool {
        self.acceptor.frontend().is_some_and(|frontend| {
            let permissions = frontend.permissions(&self.connection.peer, ApiKey::DescribeCluster);
            permissions.without_denial_log().on_cluster(AclOperation::Describe)
        })
    }

    /// Whether the ACLs allow an operation on a topic, or on the cluster if there is none. A denial is not logged.
    pub fn is_allowed(&self, operation: AclOperation, topic: Option<&str>) -> bool {
        self.acceptor.frontend().is_some_and(|frontend| {
            let permissions =
                frontend.permissions(&self.connection.peer, ApiKey::Metadata).without_denial_log();
            topic.map_or_else(
                || permissions.on_cluster(operation),
                |topic| permissions.on_topic(operation, topic),
            )
        })
    }

    /// Logs that a request of the named kind has failed because [`InternalClient::is_allowed`] denied this.
    pub fn log_denial(&self, request: &str, operation: AclOperation, topic: Option<&str>) {
        if let Some(frontend) = self.acceptor.frontend() {
            frontend
                .permissions(&self.connection.peer, ApiKey::Metadata)
                .log_denial(request, operation, topic);
        }
    }

    /// The principal and the address of the client.
    pub fn origin(&self) -> (String, std::net::IpAddr) {
        let Peer { subject, remote, .. } = &self.connection.peer;
        (subject.principal().to_string(), remote.ip())
    }

    /// Sends a request to a node.
    ///
    /// # Errors
    /// Why there is no response. Errors that the node reports are in the response.
    pub async fn call(
        &self,
        node: i32,
        version: i16,
        request: Request,
    ) -> Result<Response, InternalClientError> {
        let api = request.api();
        let unreadable =
            |error: &dyn std::error::Error| InternalClientError::Unreadable(api, error.to_string());
        let client_id = Some(Str::from_static(CLIENT_ID));
        let header = RequestHeader { api, version, correlation_id: 0, client_id };
        let frame = without_size(&request.to_frame(&header).map_err(|error| unreadable(&error))?);
        let frontend = self.acceptor.frontend().ok_or(InternalClientError::NotServed)?;
        let reply = if node == self.acceptor.ensemble.config().node_id {
            without_size(&self.connection.pass(frame).await.ok_or(InternalClientError::NotServed)?)
        } else {
            let mut places: Vec<_> = self.acceptor.ensemble.address_of(node).into_iter().collect();
            places.extend(frontend.node.broker.addresses_of(node));
            places.dedup();
            let carried = self.carry(&places, frame).await;
            carried.map_err(|reason| InternalClientError::Unreachable { node, reason })?
        };
        let (_, response) =
            kafka_wire::decode_response(api, version, reply).map_err(|error| unreadable(&error))?;
        Ok(response)
    }

    /// Tries each address in turn, as long as the request was certainly not executed.
    async fn carry(&self, places: &[net::Address], frame: Bytes) -> Result<Bytes, String> {
        let peers = self.acceptor.peers.as_ref().ok_or("this node has no peers")?;
        let Peer { subject, remote, .. } = &self.connection.peer;
        let envelope = EnvelopeRequest {
            request_data: frame,
            request_principal: Some(subject.principal().to_string().into()),
            client_host_address: match remote.ip() {
                IpAddr::V4(address) => Bytes::copy_from_slice(&address.octets()),
                IpAddr::V6(address) => Bytes::copy_from_slice(&address.octets()),
            },
        };
        let mut reason = "it is not registered".to_owned();
        for place in places {
            match peers.call(place, Lane::Broker, 0, envelope.clone().into(), TIMEOUT).await {
                Ok(Response::Envelope(response)) if response.error_code.is_error() => {
                    reason = format!("{place} returned {}", response.error_code);
                }
                Ok(Response::Envelope(response)) => return Ok(response.response_data.unwrap_or_default()),
                Ok(_) => return Err(format!("{place} sent an unexpected response")),
                Err(error @ CallError::Refused(_)) => reason = error.to_string(),
                Err(error) => return Err(error.to_string()),
            }
        }
        Err(reason)
    }
}

pub(crate) fn without_size(pieces: &[Bytes]) -> Bytes {
    let whole = Bytes::from(pieces.concat());
    whole.slice(SIZE_BYTES.min(whole.len())..)
}

/// Whether an envelope contains an internal client's request. Envelopes for the ensemble have no principal.
pub(crate) fn is_of_internal_client(envelope: &EnvelopeRequest) -> bool {
    envelope.request_principal.as_ref().is_some_and(|principal| !principal.is_empty())
}

/// Handles a request that another node forwarded for its internal client.
pub(crate) async fn respond(acceptor: &Arc<Acceptor>, envelope: EnvelopeRequest) -> EnvelopeResponse {
    let refused = |error_code| EnvelopeResponse { error_code, ..Default::default() };
    if envelope.request_principal.as_deref() == Some(crate::link_client::PRINCIPAL) {
        return crate::link_client::respond(acceptor, envelope).await;
    }
    if registry::is_for_registry(&envelope) {
        let Some(frontend) = acceptor.frontend() else { return refused(ErrorCode::BROKER_NOT_AVAILABLE) };
        return frontend.node.registry.serve_peer(envelope).await;
    }
    let api = kafka_wire::read_request(envelope.request_data.clone()).map(|(header, _)| header.api);
    let Some(mut connection) =
        sender(acceptor, &envelope).filter(|_| api.is_ok_and(|it| FORWARDED_APIS.contains(&it)))
    else {
        return refused(ErrorCode::INVALID_REQUEST);
    };
    // Every node has its own replica of `__znodes`, so a forwarded request never needs znode permissions.
    connection.peer.identities = Arc::default();
    if acceptor.frontend().is_none() {
        return refused(ErrorCode::BROKER_NOT_AVAILABLE);
    }
    match connection.pass_client_request(envelope.request_data).await {
        Some(pieces) => {
            EnvelopeResponse { response_data: Some(without_size(&pieces)), error_code: ErrorCode::NONE }
        }
        None => refused(ErrorCode::INVALID_REQUEST),
    }
}

/// A connection for the envelope's principal, resolved with this node's configuration.
fn sender(acceptor: &Arc<Acceptor>, envelope: &EnvelopeRequest) -> Option<InProcessConnection> {
    let owner: Principal = std::str::from_utf8(envelope.request_principal.as_ref()?).ok()?.parse().ok()?;
    let subject = match owner == Principal::anonymous() {
        true => acceptor.listeners.anonymous(),
        false => Arc::new(acceptor.subjects.subject(&Proof::Token { owner }).ok()?),
    };
    let address = &envelope.client_host_address[..];
    let address = <[u8; 4]>::try_from(address)
        .map(IpAddr::from)
        .or_else(|_| <[u8; 16]>::try_from(address).map(IpAddr::from));
    let listener = acceptor.config().inter_broker_listener_name.as_str().into();
    Some(connect(acceptor, SocketAddr::new(address.ok()?, 0), listener, subject))
}
