//! One connection to a broker: version negotiation, authentication, and one request at a time.
use super::check;
use crate::framed::Framed;
use crate::{Access, Error, KafkaLogin};
use base::{Random as _, SystemRandom};
use bytes::Bytes;
use kafka_wire::messages::api_versions::ApiVersion;
use kafka_wire::messages::*;
use kafka_wire::{
    ApiKey, ErrorCode, Message, Request, RequestHeader, Response, Str, decode_response, encode_request,
};
use net::Address;
use security::sasl::oauthbearer;
use security::sasl::{RANDOM_BYTES, SaslClient};
use std::time::Duration;

/// Begins the reason why a login fails if the listener lacks its mechanism.
pub(super) const OTHER_MECHANISMS: &str = "the server offers";
/// The client's reply to the rejection of an OAuth token (RFC 7628, section 3.2.3).
const ERROR_ACKNOWLEDGEMENT: u8 = 1;

/// A request that this client can send.
pub trait Call: Message + Clone + Into<Request> {
    const API: ApiKey;
    /// The highest version that is used. Later ones have other fields, mostly ids in place of names.
    const VERSION_MAX: i16;
    /// The response type.
    type Reply;

    /// Extracts the response, if it has this type.
    fn from_response(response: Response) -> Option<Self::Reply>;
}

macro_rules! calls {
    ($($api:ident $version:literal $request:ident $response:ident;)+) => {$(
        impl Call for $request {
            const API: ApiKey = ApiKey::$api;
            const VERSION_MAX: i16 = $version;
            type Reply = $response;

            fn from_response(response: Response) -> Option<$response> {
                if let Response::$api(reply) = response { Some(reply) } else { None }
            }
        }
    )+};
}

calls! {
    AddOffsetsToTxn 3 AddOffsetsToTxnRequest AddOffsetsToTxnResponse;
    AddPartitionsToTxn 3 AddPartitionsToTxnRequest AddPartitionsToTxnResponse;
    AddRaftVoter 0 AddRaftVoterRequest AddRaftVoterResponse;
    AlterClientQuotas 1 AlterClientQuotasRequest AlterClientQuotasResponse;
    AlterConfigs 2 AlterConfigsRequest AlterConfigsResponse;
    AlterPartitionReassignments 0 AlterPartitionReassignmentsRequest AlterPartitionReassignmentsResponse;
    AlterShareGroupOffsets 0 AlterShareGroupOffsetsRequest AlterShareGroupOffsetsResponse;
    AlterUserScramCredentials 0 AlterUserScramCredentialsRequest AlterUserScramCredentialsResponse;
    ApiVersions 0 ApiVersionsRequest ApiVersionsResponse;
    ConsumerGroupDescribe 1 ConsumerGroupDescribeRequest ConsumerGroupDescribeResponse;
    ConsumerGroupHeartbeat 1 ConsumerGroupHeartbeatRequest ConsumerGroupHeartbeatResponse;
    CreateAcls 3 CreateAclsRequest CreateAclsResponse;
    CreateDelegationToken 3 CreateDelegationTokenRequest CreateDelegationTokenResponse;
    CreatePartitions 3 CreatePartitionsRequest CreatePartitionsResponse;
    CreateTopics 7 CreateTopicsRequest CreateTopicsResponse;
    DeleteAcls 3 DeleteAclsRequest DeleteAclsResponse;
    DeleteGroups 2 DeleteGroupsRequest DeleteGroupsResponse;
    DeleteRecords 2 DeleteRecordsRequest DeleteRecordsResponse;
    DeleteShareGroupOffsets 0 DeleteShareGroupOffsetsRequest DeleteShareGroupOffsetsResponse;
    DeleteTopics 5 DeleteTopicsRequest DeleteTopicsResponse;
    DescribeAcls 3 DescribeAclsRequest DescribeAclsResponse;
    DescribeClientQuotas 1 DescribeClientQuotasRequest DescribeClientQuotasResponse;
    DescribeCluster 0 DescribeClusterRequest DescribeClusterResponse;
    DescribeConfigs 4 DescribeConfigsRequest DescribeConfigsResponse;
    DescribeDelegationToken 3 DescribeDelegationTokenRequest DescribeDelegationTokenResponse;
    DescribeGroups 5 DescribeGroupsRequest DescribeGroupsResponse;
    DescribeLogDirs 4 DescribeLogDirsRequest DescribeLogDirsResponse;
    DescribeProducers 0 DescribeProducersRequest DescribeProducersResponse;
    DescribeQuorum 2 DescribeQuorumRequest DescribeQuorumResponse;
    DescribeShareGroupOffsets 1 DescribeShareGroupOffsetsRequest DescribeShareGroupOffsetsResponse;
    DescribeTransactions 0 DescribeTransactionsRequest DescribeTransactionsResponse;
    DescribeUserScramCredentials 0 DescribeUserScramCredentialsRequest DescribeUserScramCredentialsResponse;
    ElectLeaders 2 ElectLeadersRequest ElectLeadersResponse;
    EndTxn 3 EndTxnRequest EndTxnResponse;
    ExpireDelegationToken 2 ExpireDelegationTokenRequest ExpireDelegationTokenResponse;
    Fetch 12 FetchRequest FetchResponse;
    FindCoordinator 3 FindCoordinatorRequest FindCoordinatorResponse;
    Heartbeat 4 HeartbeatRequest HeartbeatResponse;
    IncrementalAlterConfigs 1 IncrementalAlterConfigsRequest IncrementalAlterConfigsResponse;
    InitProducerId 4 InitProducerIdRequest InitProducerIdResponse;
    JoinGroup 7 JoinGroupRequest JoinGroupResponse;
    LeaveGroup 4 LeaveGroupRequest LeaveGroupResponse;
    ListConfigResources 1 ListConfigResourcesRequest ListConfigResourcesResponse;
    ListGroups 5 ListGroupsRequest ListGroupsResponse;
    ListOffsets 7 ListOffsetsRequest ListOffsetsResponse;
    ListPartitionReassignments 0 ListPartitionReassignmentsRequest ListPartitionReassignmentsResponse;
    ListTransactions 0 ListTransactionsRequest ListTransactionsResponse;
    Metadata 12 MetadataRequest MetadataResponse;
    OffsetCommit 8 OffsetCommitRequest OffsetCommitResponse;
    OffsetDelete 0 OffsetDeleteRequest OffsetDeleteResponse;
    OffsetFetch 7 OffsetFetchRequest OffsetFetchResponse;
    OffsetForLeaderEpoch 4 OffsetForLeaderEpochRequest OffsetForLeaderEpochResponse;
    Produce 9 ProduceRequest ProduceResponse;
    RemoveRaftVoter 0 RemoveRaftVoterRequest RemoveRaftVoterResponse;
    RenewDelegationToken 2 RenewDelegationTokenRequest RenewDelegationTokenResponse;
    SaslAuthenticate 2 SaslAuthenticateRequest SaslAuthenticateResponse;
    SaslHandshake 1 SaslHandshakeRequest SaslHandshakeResponse;
    ShareGroupDescribe 1 ShareGroupDescribeRequest ShareGroupDescribeResponse;
    StreamsGroupDescribe 0 StreamsGroupDescribeRequest StreamsGroupDescribeResponse;
    StreamsGroupHeartbeat 0 StreamsGroupHeartbeatRequest StreamsGroupHeartbeatResponse;
    SyncGroup 4 SyncGroupRequest SyncGroupResponse;
    TxnOffsetCommit 3 TxnOffsetCommitRequest TxnOffsetCommitResponse;
    UnregisterBroker 0 UnregisterBrokerRequest UnregisterBrokerResponse;
    WriteTxnMarkers 1 WriteTxnMarkersRequest WriteTxnMarkersResponse;
}

#[derive(Debug)]
pub(super) struct Connection {
    framed: Framed,
    offered: Vec<ApiVersion>,
    client_id: &'static str,
    last_id: i32,
    time_limit: Duration,
}

impl Connection {
    pub(super) async fn open(
        to: &Address,
        access: &Access<KafkaLogin>,
        client_id: &'static str,
    ) -> Result<Connection, Error> {
        let framed = Framed::open(to, access).await?;
        let mut connection =
            Connection { framed, offered: Vec::new(), client_id, last_id: 0, time_limit: access.timeout };
        let versions = connection.exchange(&ApiVersionsRequest::default(), 0).await?;
        check(versions.error_code, None, to)?;
        connection.offered = versions.api_keys;
        if let Some(login) = &access.login {
            connection.log_in(login).await?;
        }
        Ok(connection)
    }

    /// Whether the broker supports a request.
    pub(super) fn offers<C: Call>(&self) -> bool {
        self.version::<C>().is_some()
    }

    fn version<C: Call>(&self) -> Option<i16> {
        let theirs = self.offered.iter().find(|offered| offered.api_key == C::API.key())?;
        let version = theirs.max_version.min(C::VERSION_MAX);
        (version >= theirs.min_version && C::VERSIONS.contains(version)).then_some(version)
    }

    pub(super) async fn call<C: Call>(&mut self, request: &C) -> Result<C::Reply, Error> {
        let Some(version) = self.version::<C>() else {
            let reason = format!("the server supports no compatible version of {}", C::API.name());
            return Err(Error::incompatible(&self.framed.to, reason));
        };
        self.exchange(request, version).await
    }

    pub(super) async fn exchange<C: Call>(&mut self, request: &C, version: i16) -> Result<C::Reply, Error> {
        self.last_id = self.last_id.wrapping_add(1);
        let client_id = Some(Str::from_static(self.client_id));
        let header = RequestHeader { api: C::API, version, correlation_id: self.last_id, client_id };
        let chunks = encode_request(&header, request).map_err(|error| {
            Error::incompatible(&self.framed.to, format!("the request cannot be sent: {error}"))
        })?;
        chunks.iter().for_each(|chunk| self.framed.outbox().extend_from_slice(chunk));
        let frame = self.framed.receive(self.time_limit).await?;
        let decoded = decode_response(C::API, version, frame).ok().filter(|(id, _)| *id == self.last_id);
        decoded.and_then(|(_, response)| C::from_response(response)).ok_or_else(|| {
            Error::incompatible(
                &self.framed.to,
                format!("invalid response to {}; check the port", C::API.name()),
            )
        })
    }

    async fn log_in(&mut self, login: &KafkaLogin) -> Result<(), Error> {
        let (mechanism, user) = match login {
            KafkaLogin::Password { mechanism, name, .. } => (mechanism.name(), name.as_str()),
            KafkaLogin::Token(_) => (oauthbearer::NAME, "the OAuth client"),
        };
        let handshake = self.call(&SaslHandshakeRequest { mechanism: Str::from_static(mechanism) }).await?;
        match handshake.error_code {
            ErrorCode::NONE => {}
            ErrorCode::ILLEGAL_SASL_STATE => {
                return Err(self.refused(user, "this listener does not use SASL"));
            }
            _ => {
                let offered = handshake.mechanisms.join(", ");
                return Err(self.refused(user, format!("{OTHER_MECHANISMS} {offered}, not {mechanism}")));
            }
        }
        match login {
            KafkaLogin::Password { mechanism, name, password } => {
                let mut random = [0; RANDOM_BYTES];
                SystemRandom.fill(&mut random);
                let (mut exchange, first) = SaslClient::new(*mechanism, name, password, &random);
                let mut next = Some(first);
                while let Some(message) = next {
                    let challenge = self.authenticate(user, message).await?;
                    next = exchange.step(&challenge).map_err(|error| self.refused(user, error))?;
                }
            }
            KafkaLogin::Token(tokens) => {
                let message = tokens.message().await.map_err(|error| self.refused(user, error))?;
                if !self.authenticate(user, message.expose().into()).await?.is_empty() {
                    tokens.note_rejection();
                    // The response to the acknowledgement has the reason.
                    self.authenticate(user, vec![ERROR_ACKNOWLEDGEMENT]).await?;
                    return Err(self.refused(user, "the token is not accepted"));
                }
            }
        }
        Ok(())
    }

    async fn authenticate(&mut self, user: &str, message: Vec<u8>) -> Result<Bytes, Error> {
        let response = self.call(&SaslAuthenticateRequest { auth_bytes: message.into() }).await?;
        if response.error_code.is_error() {
            return Err(self
                .refused(user, response.error_message.as_deref().unwrap_or(response.error_code.message())));
        }
        Ok(response.auth_bytes)
    }

    fn refused(&self, user: &str, reason: impl std::fmt::Display) -> Error {
        Error::incompatible(&self.framed.to, format!("authentication failed for {user}: {reason}"))
    }
}
