//! A blocking connection that sends one request at a time, in the latest version that both sides support.
//!
//! It is for everything but the load itself: topics, groups, producer IDs and metadata.
use crate::connection::read_frame;
use anyhow::{Context, Result, ensure};
use kafka_wire::messages::api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use kafka_wire::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use kafka_wire::{ApiKey, Decoder, ErrorCode, Message, RequestHeader, Versions, encode_request};
use std::collections::HashMap;
use std::io::{BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// The response timeout. A server that exceeds it has failed the run.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The version of ApiVersions that every server supports.
const API_VERSIONS: i16 = 3;
const CLIENT_ID: &str = "bench";

/// A connection and the API versions that the server supports.
pub(super) struct Client {
    reader: BufReader<TcpStream>,
    theirs: HashMap<i16, Versions>,
    correlation_id: i32,
}

impl Client {
    /// Connects and requests the API versions.
    pub(super) fn open(address: SocketAddr) -> Result<Client> {
        Client::open_within(address, TIMEOUT)
    }

    /// Connects with a response timeout of `timeout`.
    pub(super) fn open_within(address: SocketAddr, timeout: Duration) -> Result<Client> {
        let stream = TcpStream::connect_timeout(&address, timeout)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(timeout))?;
        let mut client = Client { reader: BufReader::new(stream), theirs: HashMap::new(), correlation_id: 0 };
        let request = ApiVersionsRequest {
            client_software_name: CLIENT_ID.into(),
            client_software_version: "1".into(),
        };
        client.send_as(ApiKey::ApiVersions, API_VERSIONS, &request)?;
        let response: ApiVersionsResponse = client.receive_as(ApiKey::ApiVersions, API_VERSIONS)?;
        ensure!(response.error_code == ErrorCode::NONE, "ApiVersions: {:?}", response.error_code);
        let ranges = response.api_keys.iter();
        client.theirs = ranges
            .map(|range| (range.api_key, Versions::new(range.min_version, range.max_version)))
            .collect();
        Ok(client)
    }

    /// The latest version of a request that both sides support.
    pub(super) fn version<Q: Message>(&self, api: ApiKey) -> Result<i16> {
        let theirs = self.theirs.get(&api.key()).with_context(|| format!("the server has no {api:?}"))?;
        let version = theirs.max.min(Q::VERSIONS.max);
        ensure!(
            theirs.contains(version) && Q::VERSIONS.contains(version),
            "{api:?}: the server has {theirs}, the bench {}",
            Q::VERSIONS
        );
        Ok(version)
    }

    /// Sends a request without waiting for its response.
    pub(super) fn send<Q: Message>(&mut self, api: ApiKey, request: &Q) -> Result<()> {
        let version = self.version::<Q>(api)?;
        self.send_as(api, version, request)
    }

    /// Waits for the response to the oldest outstanding request, whose type was `Q`.
    pub(super) fn receive<Q: Message, A: Message>(&mut self, api: ApiKey) -> Result<A> {
        let version = self.version::<Q>(api)?;
        self.receive_as(api, version)
    }

    /// Sends a request and waits for its response.
    pub(super) fn call<Q: Message, A: Message>(&mut self, api: ApiKey, request: &Q) -> Result<A> {
        self.send(api, request)?;
        self.receive::<Q, A>(api)
    }

    fn send_as<Q: Message>(&mut self, api: ApiKey, version: i16, request: &Q) -> Result<()> {
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let frame = frame(api, version, self.correlation_id, request)?;
        Ok(self.reader.get_mut().write_all(&frame)?)
    }

    fn receive_as<A: Message>(&mut self, api: ApiKey, version: i16) -> Result<A> {
        let mut reply =
            read_frame(&mut self.reader).with_context(|| format!("waiting for the response to {api:?}"))?;
        let mut header = reply.split_to(4 + usize::from(api.response_header_version(version) >= 1));
        let correlation_id = header.split_to(4);
        ensure!(correlation_id[..] == self.correlation_id.to_be_bytes(), "the response to another request");
        ensure!(header.iter().all(|tags| *tags == 0), "the header of a response has tagged fields");
        let mut decoder = Decoder::new(reply);
        let response = A::decode(&mut decoder, version)?;
        decoder.finish()?;
        Ok(response)
    }

    /// Sets one key of a broker or topic.
    pub(super) fn set_config(&mut self, resource_type: i8, name: &str, key: &str, value: &str) -> Result<()> {
        let config = AlterableConfig { name: key.into(), value: Some(value.into()), ..Default::default() };
        let resource =
            AlterConfigsResource { resource_type, resource_name: name.into(), configs: vec![config] };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
        let response: IncrementalAlterConfigsResponse =
            self.call(ApiKey::IncrementalAlterConfigs, &request)?;
        ensure!(
            response.responses.iter().all(|it| !it.error_code.is_error()),
            "the setting was rejected: {response:?}"
        );
        Ok(())
    }
}

/// A request's frame as one contiguous buffer.
pub(super) fn frame<Q: Message>(
    api: ApiKey,
    version: i16,
    correlation_id: i32,
    request: &Q,
) -> Result<Vec<u8>> {
    let header = RequestHeader { api, version, correlation_id, client_id: Some(CLIENT_ID.into()) };
    Ok(encode_request(&header, request)?.concat())
}
