//! One client identity on every protocol.
use super::setups::{HttpPort, tls_options};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use client::kafka::{Call, Kafka};
use client::zookeeper::{Ensemble, Kind, NewZnode, ZooKeeper};
use client::{Access, KafkaLogin, ZooKeeperLogin};
use kafka_wire::messages::fetch::{FetchPartition, FetchTopic};
use kafka_wire::messages::produce::{PartitionProduceData, TopicProduceData};
use kafka_wire::messages::{FetchRequest, ProduceRequest};
use kafka_wire::{Bytes, ErrorCode, Request, RequestHeader, Response};
use net::{Address, ClientAuth, Stream, TlsClient};
use node::Node;
use security::sasl::Mechanism;
use serde_json::{Value, json};
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use testkit::within;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// The address that simulated remote clients report. Nothing connects to it.
pub(super) const REMOTE: ([u8; 4], u16) = ([192, 0, 2, 9], 1);

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Client {
    pub(super) user: Option<&'static str>,
    pub(super) uses_tls: bool,
    pub(super) has_certificate: bool,
    /// Simulated with a proxy header for HTTP and an in-process connection for Kafka.
    pub(super) is_remote: bool,
    /// The `Host` header of HTTP requests, instead of `localhost`.
    pub(super) host: Option<&'static str>,
    /// One more header line of HTTP requests, with its line break.
    pub(super) header: &'static str,
    pub(super) http_port: HttpPort,
}

impl Client {
    pub(super) fn user(name: &'static str) -> Client {
        Client { user: Some(name), ..Client::default() }
    }

    fn tls(self) -> Option<Arc<TlsClient>> {
        let open =
            || TlsClient::open(&tls_options(self.has_certificate, ClientAuth::None)).expect("valid stores");
        self.uses_tls.then(open).map(Arc::new)
    }

    /// A session, unless the node rejects the connection.
    pub(super) async fn zookeeper(self, node: &Node) -> Option<ZooKeeper> {
        let port = node.places().zookeeper.or(node.places().zookeeper_secure).expect("a ZooKeeper port");
        if self.is_remote && port.ip().is_loopback() {
            return None;
        }
        let login = self.user.map(|name| ZooKeeperLogin {
            by_sasl: true,
            name: name.to_owned(),
            password: name.into(),
        });
        let servers = Ensemble::parse(&port.to_string()).expect("an address");
        ZooKeeper::connect(&servers, &Access { tls: self.tls(), login, ..Access::default() }).await.ok()
    }

    /// Sends a request without TLS or SASL to the last client listener. `None` if the node closes the connection.
    pub(super) async fn kafka_anonymous(
        self,
        node: &Node,
        version: i16,
        request: Request,
    ) -> Option<Response> {
        if !self.is_remote {
            return kafka_request(*node.places().kafka.last().expect("a listener"), version, request).await;
        }
        let connection = node.kafka().in_process().connect(REMOTE.into(), "OPEN");
        let response = Bytes::from(connection.call(frame(&request, version).slice(4..)).await?.concat());
        Some(kafka_wire::decode_response(request.api(), version, response.slice(4..)).expect("a response").1)
    }

    async fn kafka<C: Call + Into<Request>>(self, node: &Node, request: C) -> Option<C::Reply> {
        if self.user.is_none() && !self.uses_tls {
            return C::from_response(self.kafka_anonymous(node, C::VERSION_MAX, request.into()).await?);
        }
        let login = self.user.map(|name| KafkaLogin::Password {
            mechanism: Mechanism::Plain,
            name: name.to_owned(),
            password: name.into(),
        });
        let address = Address { host: "127.0.0.1".to_owned(), port: node.places().kafka[0].port() };
        let kafka = Kafka::new(Vec::new(), Access { tls: self.tls(), login, ..Access::default() });
        Some(kafka.call(&address, &request).await.expect("a response"))
    }

    pub(super) async fn link(self, node: &Node, action: &str) -> Option<ErrorCode> {
        use kafka_wire::messages::{AlterPartitionReassignmentsRequest, ListPartitionReassignmentsRequest};
        if action == "status" {
            let request =
                ListPartitionReassignmentsRequest { include_link_status: true, ..Default::default() };
            return Some(self.kafka(node, request).await?.error_code);
        }
        let link_request_json = json!({ "action": action }).to_string().into();
        let request = AlterPartitionReassignmentsRequest { link_request_json, ..Default::default() };
        Some(self.kafka(node, request).await?.error_code)
    }

    pub(super) async fn fetch(self, node: &Node, topic: &str) -> Option<ErrorCode> {
        let partitions = vec![FetchPartition { partition_max_bytes: 1 << 10, ..Default::default() }];
        let topics = vec![FetchTopic { topic: topic.into(), partitions, ..Default::default() }];
        let response = self.kafka(node, FetchRequest { topics, ..Default::default() }).await?;
        Some(response.responses[0].partitions[0].error_code)
    }

    /// The batches from an offset on; nothing if the fetch is rejected.
    pub(super) async fn records(self, node: &Node, topic: &str, fetch_offset: i64) -> Bytes {
        let partitions =
            vec![FetchPartition { fetch_offset, partition_max_bytes: 1 << 20, ..Default::default() }];
        let topics = vec![FetchTopic { topic: topic.into(), partitions, ..Default::default() }];
        let response = self.kafka(node, FetchRequest { topics, ..Default::default() }).await;
        let records = response.and_then(|it| it.responses[0].partitions[0].records.clone());
        records.map(|records| records.to_bytes()).unwrap_or_default()
    }

    pub(super) async fn produce(
        self,
        node: &Node,
        topic: &str,
        key: &str,
        value: Option<&[u8]>,
    ) -> Option<ErrorCode> {
        let mut batch = log::BatchBuilder::new(0);
        batch
            .append(node.ensemble().world().clock.wall_ms(), Some(key.as_bytes()), value, &[])
            .expect("a record");
        let records = Some(batch.build().expect("a batch").to_bytes());
        let partition_data = vec![PartitionProduceData { index: 0, records }];
        let topic_data = vec![TopicProduceData { name: topic.into(), partition_data, ..Default::default() }];
        let request = ProduceRequest { acks: -1, timeout_ms: 20_000, topic_data, ..Default::default() };
        Some(self.kafka(node, request).await?.responses[0].partition_responses[0].error_code)
    }

    /// The status and body of a GET, or of a POST if there is a body.
    pub(super) async fn http(self, node: &Node, path: &str, body: &[u8]) -> (u16, Vec<u8>) {
        let authorization = match self.user {
            Some(name) if path.starts_with("/console/api/") => {
                let credentials = json!({ "name": name, "password": name }).to_string();
                let (_, login) = self.http_as(node, "ip", "/console/api/login", credentials.as_bytes()).await;
                let login: Value = serde_json::from_slice(&login).expect("JSON");
                format!("Bearer {}", login["token"].as_str().expect("a token"))
            }
            Some(name) => format!("Basic {}", STANDARD.encode(format!("{name}:{name}"))),
            None => if self.has_certificate { "x509" } else { "ip" }.to_owned(),
        };
        self.http_as(node, &authorization, path, body).await
    }

    /// A request to the schema registry, with a body that fits every route.
    pub(super) async fn registry(self, node: &Node, method: &str, path: &str) -> (u16, String) {
        let body = match path.starts_with("/config") {
            true => r#"{"compatibility": "FULL"}"#,
            false => r#"{"schema": "\"int\"", "mode": "READWRITE"}"#,
        };
        self.registry_with(node, method, path, body).await
    }

    pub(super) async fn registry_with(
        self,
        node: &Node,
        method: &str,
        path: &str,
        body: &str,
    ) -> (u16, String) {
        let address = node.places().schema_registry[self.http_port as usize]
            .trim_start_matches("https://")
            .parse()
            .expect("an address");
        let authorization =
            self.user.map(|name| format!("Basic {}", STANDARD.encode(format!("{name}:{name}"))));
        let (status, body) =
            self.request(address, method, &authorization.unwrap_or_default(), path, body.as_bytes()).await;
        (status, String::from_utf8_lossy(&body).into_owned())
    }

    pub(super) async fn http_as(
        self,
        node: &Node,
        authorization: &str,
        path: &str,
        body: &[u8],
    ) -> (u16, Vec<u8>) {
        let method = if body.is_empty() { "GET" } else { "POST" };
        self.request(node.places().admin[self.http_port as usize], method, authorization, path, body).await
    }

    /// Repeats the request while a leader or coordinator is unavailable.
    pub(super) async fn request(
        self,
        address: SocketAddr,
        method: &str,
        authorization: &str,
        path: &str,
        body: &[u8],
    ) -> (u16, Vec<u8>) {
        let (host, header) = (self.host.unwrap_or("localhost"), self.header);
        let proxy = if self.is_remote { "X-Forwarded-For: 192.0.2.9\r\n" } else { "" };
        let head = format!(
            "{method} {path} HTTP/1.0\r\nHost: {host}\r\n{proxy}{header}Authorization: {authorization}\r\n\
             Content-Type: application/json\r\nContent-Length: {}\r\n\r\n",
            body.len()
        );
        within(async {
            loop {
                let mut response = self.exchange(address, &[head.as_bytes(), body].concat()).await;
                let end = response.windows(4).position(|it| it == b"\r\n\r\n").expect("a response head");
                match String::from_utf8_lossy(&response[9..12]).parse().expect("a status") {
                    // `/safe-to-stop` permanently responds with 503 on a node that has the only replica of a partition.
                    503 if !response.ends_with(b"only in-sync replica\n") => {
                        tokio::time::sleep(Duration::from_millis(20)).await
                    }
                    status => return (status, response.split_off(end + 4)),
                }
            }
        })
        .await
    }

    async fn exchange(self, address: SocketAddr, mut request: &[u8]) -> Vec<u8> {
        let socket = TcpStream::connect(address).await.expect("an open port");
        socket.set_nodelay(true).expect("a socket");
        let stream = match self.tls() {
            Some(tls) => Stream::from(tls.connect(socket, "127.0.0.1").await.expect("a handshake")),
            None => Stream::from(socket),
        };
        while stream.writable().await.is_ok() && !request.is_empty() {
            match stream.try_write(request) {
                Ok(written) => request = &request[written..],
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(_) => break,
            }
        }
        let mut response = Vec::new();
        while stream.readable().await.is_ok() {
            response.reserve(16 << 10);
            match stream.try_read_buf(&mut response) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Ok(0) | Err(_) => break,
                Ok(_) => {}
            }
        }
        response
    }
}

pub(super) fn frame(request: &Request, version: i16) -> Bytes {
    let header = RequestHeader { api: request.api(), version, correlation_id: 1, client_id: None };
    request.to_frame(&header).expect("a valid request").concat().into()
}

/// Sends one request on a new plaintext connection. `None` if the node closes it.
pub(super) async fn kafka_request(address: SocketAddr, version: i16, request: Request) -> Option<Response> {
    let mut stream = TcpStream::connect(address).await.expect("an open port");
    let response = round_trip(&mut stream, &frame(&request, version)[4..]).await?;
    Some(kafka_wire::decode_response(request.api(), version, response.into()).expect("a response").1)
}

/// Exchanges one length-prefixed frame of either protocol.
pub(super) async fn round_trip(stream: &mut TcpStream, request: &[u8]) -> Option<Vec<u8>> {
    let length = u32::try_from(request.len()).expect("a small request");
    stream.write_all(&[&length.to_be_bytes(), request].concat()).await.ok()?;
    let mut response = vec![0; within(stream.read_u32()).await.ok()? as usize];
    within(stream.read_exact(&mut response)).await.ok()?;
    Some(response)
}

/// Creates a znode with the ACL of the root, which is open.
pub(super) async fn create(session: &mut ZooKeeper, path: &str) -> Result<(), client::Error> {
    let acl = session.acl("/").await?;
    session
        .create(path, NewZnode { data: None, acl, kind: Kind::Persistent, is_sequential: false })
        .await
        .map(drop)
}

pub(super) async fn delete(
    session: &mut ZooKeeper,
    path: &str,
    version: Option<i32>,
) -> Result<(), client::Error> {
    session.delete(&[path.to_owned()], version).await?.remove(0)
}

/// Whether a ZooKeeper request passed authentication and authorization.
pub(super) fn is_authorized<T>(result: Result<T, client::Error>) -> bool {
    use jute::ErrorCode::{BadVersion, NoAuth, NoNode, NodeExists, NotEmpty, SessionClosedRequireSaslAuth};
    match result {
        Ok(_) | Err(client::Error::ZooKeeper { code: BadVersion | NodeExists | NoNode | NotEmpty, .. }) => {
            true
        }
        Err(client::Error::ZooKeeper { code: NoAuth | SessionClosedRequireSaslAuth, .. }) => false,
        Err(error) => panic!("{error}"),
    }
}
