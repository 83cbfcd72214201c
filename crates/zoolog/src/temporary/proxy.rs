//! Forwards the connections of Kafka and ZooKeeper clients to the nodes. It fails or delays the Kafka requests that a test has chosen, and
//! learns the passwords of ZooKeeper sessions, which it needs to end them.
//!
//! Invariants: a failed request is not executed, and responses keep the order of their requests. A connection that does not start with
//! a frame, such as one with TLS, is forwarded unchanged.
use super::error_responses::error_response;
use base::Mutex;
use bytes::{Buf as _, Bytes, BytesMut};
use jute::{ConnectRequest, ConnectResponse, Wire as _};
use kafka_wire::messages::ApiVersionsRequest;
use kafka_wire::{ApiKey, EncodeError, ErrorCode, Request, RequestHeader};
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

/// The size prefix of a frame.
const PREFIX_BYTES: usize = 4;
const FAULTS_MAX: usize = 10_000;
const SESSIONS_MAX: usize = 100_000;
/// The pause after a failed `accept`, as when no descriptor is free.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(10);

/// What happens to a request.
#[derive(Clone, Copy)]
pub(super) enum Effect {
    Error(ErrorCode),
    Disconnect,
    Delay(Duration),
}

/// An effect on the next `count` requests of an API, at one node or at any.
pub(super) struct Fault {
    pub(super) api: ApiKey,
    pub(super) node: Option<i32>,
    pub(super) count: u64,
    pub(super) effect: Effect,
}

#[derive(Default)]
pub(super) struct Proxy {
    faults: Mutex<Vec<Fault>>,
    passwords: Mutex<BTreeMap<i64, Bytes>>,
    /// Held for writing while a session is closed, so that its client cannot take it back.
    zookeeper_gate: tokio::sync::RwLock<()>,
}

/// The error responses of a connection that wait for their turn, with their correlation IDs.
type Replacements = Mutex<VecDeque<(i32, Vec<u8>)>>;

impl Proxy {
    pub(super) fn add(&self, fault: Fault) -> Result<(), String> {
        let mut faults = self.faults.lock();
        if faults.len() == FAULTS_MAX {
            return Err(format!("{FAULTS_MAX} faults are already waiting for requests"));
        }
        faults.push(fault);
        Ok(())
    }

    fn take_effect(&self, header: &RequestHeader, node: i32, frame: &Bytes) -> Option<Effect> {
        let mut faults = self.faults.lock();
        let index =
            faults.iter().position(|it| it.api == header.api && it.node.is_none_or(|id| id == node))?;
        // Such a fetch omits its unchanged partitions, so they cannot get the error. After this one, the client lists all of them.
        if matches!(faults[index].effect, Effect::Error(_)) && is_incremental_fetch(header, frame) {
            return Some(Effect::Error(ErrorCode::FETCH_SESSION_ID_NOT_FOUND));
        }
        faults[index].count -= 1;
        Some(if faults[index].count == 0 { faults.remove(index).effect } else { faults[index].effect })
    }

    /// Opens a port that forwards to a node's Kafka listener.
    pub(super) fn serve_kafka(self: &Arc<Self>, node: i32, to: SocketAddr) -> io::Result<SocketAddr> {
        let proxy = self.clone();
        listen(to, move |mut client, mut server| {
            let proxy = proxy.clone();
            async move {
                let ((from_client, to_client), (from_server, to_server)) = (client.split(), server.split());
                let replacements = Replacements::default();
                let requests = proxy.forward_requests(node, from_client, to_server, &replacements);
                let responses = forward_responses(from_server, to_client, &replacements);
                tokio::pin!(responses);
                tokio::select! {
                    // The node still executes what a client has sent before it closed the connection.
                    sent = requests => match sent {
                        Ok(()) => responses.await,
                        Err(error) => Err(error),
                    },
                    ended = &mut responses => ended,
                }
            }
        })
    }

    async fn forward_requests(
        &self,
        node: i32,
        client: impl AsyncRead + Unpin,
        mut server: impl AsyncWrite + Unpin,
        replacements: &Replacements,
    ) -> io::Result<()> {
        let mut client = BufReader::new(client);
        while let Ok(mut frame) = read_frame(&mut client).await {
            if let Ok((header, mut body)) = kafka_wire::read_request(frame.slice(PREFIX_BYTES..)) {
                match self.take_effect(&header, node, &frame) {
                    None => {}
                    Some(Effect::Delay(delay)) => tokio::time::sleep(delay).await,
                    Some(Effect::Disconnect) => return Err(io::ErrorKind::ConnectionAborted.into()),
                    Some(Effect::Error(code)) => {
                        let RequestHeader { api, version, correlation_id, .. } = header;
                        let request = Request::decode(api, version, &mut body).map_err(io::Error::other)?;
                        let harmless = without_effect(&request, &header);
                        // A broker also closes the connection if it cannot report an error.
                        let response =
                            error_response(request, version, code).ok_or(io::ErrorKind::ConnectionAborted)?;
                        let response =
                            response.to_frame(version, correlation_id).map_err(io::Error::other)?;
                        replacements.lock().push_back((correlation_id, response.concat()));
                        frame = harmless.map_err(io::Error::other)?.concat().into();
                    }
                }
            }
            server.write_all(&frame).await?;
        }
        server.shutdown().await
    }

    /// Opens a port that forwards to a node's ZooKeeper port.
    pub(super) fn serve_zookeeper(self: &Arc<Self>, to: SocketAddr) -> io::Result<SocketAddr> {
        let proxy = self.clone();
        listen(to, move |mut client, mut server| {
            let proxy = proxy.clone();
            async move {
                let request = read_frame(&mut client).await?;
                drop(proxy.zookeeper_gate.read().await);
                server.write_all(&request).await?;
                let response = read_frame(&mut server).await?;
                if let Ok(ConnectResponse { session_id, password: Some(password), timeout_ms: 1.., .. }) =
                    ConnectResponse::decode(&mut response.slice(PREFIX_BYTES..))
                {
                    let mut passwords = proxy.passwords.lock();
                    if passwords.len() == SESSIONS_MAX {
                        passwords.pop_first();
                    }
                    passwords.insert(session_id, password);
                }
                client.write_all(&response).await?;
                forward_unchanged(client, server).await
            }
        })
    }

    /// Takes over a session at the node with this ZooKeeper port, and closes it. Its client is then told that it has expired.
    pub(super) async fn expire_session(&self, session_id: i64, at: SocketAddr) -> io::Result<()> {
        let _closed = self.zookeeper_gate.write().await;
        let password = self.passwords.lock().get(&session_id).cloned();
        let password = Some(password.ok_or_else(|| io::Error::other("no client has had this session"))?);
        let request =
            ConnectRequest { session_id, password, timeout_ms: 30_000, ..ConnectRequest::default() };
        let (mut server, mut frames) = (TcpStream::connect(at).await?, BytesMut::new());
        jute::put_frame(&mut frames, |out| request.encode(out));
        server.write_all_buf(&mut frames).await?;
        let response = ConnectResponse::decode(&mut read_frame(&mut server).await?.slice(PREFIX_BYTES..));
        if response.map_err(io::Error::other)?.timeout_ms <= 0 {
            return Err(io::Error::other("it has already ended"));
        }
        let header = jute::RequestHeader { xid: 1, op: jute::OpCode::CloseSession.code() };
        jute::put_frame(&mut frames, |out| header.encode(out));
        server.write_all_buf(&mut frames).await?;
        let reply = jute::ReplyHeader::decode(&mut read_frame(&mut server).await?.slice(PREFIX_BYTES..));
        match reply.map_err(io::Error::other)?.err {
            0 => Ok(()),
            code => Err(io::Error::other(format!("the node responded with error {code}"))),
        }
    }
}

/// A request that changes nothing, and whose response marks the place of the error. Batches get a wrong checksum, because the node must
/// see them fail to keep an idempotent producer's order.
fn without_effect(request: &Request, header: &RequestHeader) -> Result<Vec<Bytes>, EncodeError> {
    let Request::Produce(produce) = request else {
        let header = RequestHeader { api: ApiKey::ApiVersions, version: 0, ..header.clone() };
        return Request::ApiVersions(ApiVersionsRequest::default()).to_frame(&header);
    };
    let mut produce = produce.clone();
    for batch in produce
        .topic_data
        .iter_mut()
        .flat_map(|it| &mut it.partition_data)
        .filter_map(|it| it.records.as_mut())
    {
        let mut corrupt = batch.to_vec();
        corrupt.last_mut().into_iter().for_each(|byte| *byte = !*byte);
        *batch = corrupt.into();
    }
    Request::Produce(produce).to_frame(header)
}

fn is_incremental_fetch(header: &RequestHeader, frame: &Bytes) -> bool {
    let request = kafka_wire::read_request(frame.slice(PREFIX_BYTES..))
        .and_then(|(_, mut body)| Request::decode(header.api, header.version, &mut body));
    matches!(request, Ok(Request::Fetch(fetch)) if fetch.session_epoch > 0)
}

async fn forward_responses(
    server: impl AsyncRead + Unpin,
    mut client: impl AsyncWrite + Unpin,
    replacements: &Replacements,
) -> io::Result<()> {
    let mut server = BufReader::new(server);
    loop {
        let frame = read_frame(&mut server).await?;
        let correlation_id = frame.slice(PREFIX_BYTES..).try_get_i32().ok();
        let replacement = replacements.lock().pop_front_if(|(id, _)| Some(*id) == correlation_id);
        client.write_all(replacement.as_ref().map_or(&frame[..], |(_, response)| response)).await?;
    }
}

/// Ends when the node closes the connection.
async fn forward_unchanged(mut client: TcpStream, mut server: TcpStream) -> io::Result<()> {
    let ((mut from_client, mut to_client), (mut from_server, mut to_server)) =
        (client.split(), server.split());
    let requests = async {
        let _ended = tokio::io::copy(&mut from_client, &mut to_server).await;
        let _ended = to_server.shutdown().await;
        std::future::pending().await
    };
    tokio::select! {
        never = requests => never,
        copied = tokio::io::copy(&mut from_server, &mut to_client) => copied.map(drop),
    }
}

/// Reads a frame with its size prefix. The buffer grows only with the bytes that arrive.
async fn read_frame(input: &mut (impl AsyncRead + Unpin)) -> io::Result<Bytes> {
    let size = input.read_u32().await?;
    let mut frame = size.to_be_bytes().to_vec();
    if input.take(size.into()).read_to_end(&mut frame).await? as u64 != u64::from(size) {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(frame.into())
}

/// Opens a free loopback port. `forward` gets each client's connection that starts with a frame, and a new one to `to`.
fn listen<F>(
    to: SocketAddr,
    forward: impl Fn(TcpStream, TcpStream) -> F + Clone + Send + 'static,
) -> io::Result<SocketAddr>
where
    F: Future<Output = io::Result<()>> + Send,
{
    let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    listener.set_nonblocking(true)?;
    let (address, listener) = (listener.local_addr()?, TcpListener::from_std(listener)?);
    base::spawn(async move {
        loop {
            let Ok((client, _)) = listener.accept().await else {
                tokio::time::sleep(ACCEPT_BACKOFF).await;
                continue;
            };
            let forward = forward.clone();
            // Any error closes both connections, which tells the client what the node's own port would.
            base::spawn(async move {
                let (server, mut first) = (TcpStream::connect(to).await?, [0]);
                client.set_nodelay(true).and(server.set_nodelay(true))?;
                client.peek(&mut first).await?;
                if first == [0] {
                    forward(client, server).await
                } else {
                    forward_unchanged(client, server).await
                }
            });
        }
    });
    Ok(address)
}
