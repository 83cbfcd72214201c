//! The socket to the node that started this process for `POST /sql`. The node sends requests to the cluster as the user that
//! submitted the statement, so this process holds no password and opens no port. `crates/admin/src/console/relay.rs` is the other
//! end.
//!
//! A message is a four-byte length, a type byte, and the payload. The node sends the statement first, and then one response for
//! each request. Invariant: a request that its caller abandons still gets its response, so responses never get out of step.
use anyhow::{Context as _, Result, bail};
use bytes::Bytes;
use client::Error;
use client::kafka::Transport;
use client::registry::{Registry, RegistryError};
use futures::future::BoxFuture;
use net::Address;
use serde_json::Value;
use std::io;
use std::os::fd::AsFd as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::sync::{mpsc, oneshot};

/// Request types: a broker ID and a Kafka request, or JSON for a znode operation.
const KAFKA: u8 = 0;
const ZNODE: u8 = 1;
/// The path of a GET request to the schema registry. The statement has this kind if the node has a registry.
const REGISTRY: u8 = 2;
/// Response types: the result, or the message of a transient failure. Any other type is a rejection.
const STATUS_OK: u8 = 0;
const UNREACHABLE: u8 = 1;

type Message = (u8, Bytes);

/// The connection to the node.
#[derive(Clone, Debug)]
pub(crate) struct NodeSocket(mpsc::Sender<(Message, oneshot::Sender<Message>)>);

impl NodeSocket {
    /// Takes the standard input for the socket, and returns the statement and the node's schema registry.
    pub(crate) async fn open() -> Result<(NodeSocket, String, Option<Registry>)> {
        let socket = std::os::unix::net::UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
        socket.set_nonblocking(true)?;
        let mut socket = UnixStream::from_std(socket)?;
        let (kind, statement) = receive(&mut socket).await.context("the node has sent no statement")?;
        let (relay, mut questions) = mpsc::channel::<(Message, oneshot::Sender<Message>)>(1);
        tokio::spawn(async move {
            while let Some((request, reply)) = questions.recv().await {
                let Ok(response) = exchange(&mut socket, request).await else { return };
                let _given_up = reply.send(response);
            }
        });
        let copy = NodeSocket(relay.clone());
        let registry = Registry::in_process(move |path| Box::pin(copy.clone().query_registry(path)));
        Ok((NodeSocket(relay), String::from_utf8(statement.into())?, (kind == REGISTRY).then_some(registry)))
    }

    async fn query_registry(self, path: String) -> Result<Vec<u8>, RegistryError> {
        let (kind, response) = self.call((REGISTRY, path.into())).await;
        match (kind, serde_json::from_slice::<(u16, Value)>(&response)) {
            (STATUS_OK, Ok((200, body))) => Ok(body.to_string().into_bytes()),
            (STATUS_OK, Ok((status, body))) => Err(RegistryError::from_response(status, &body)),
            _ => Err(RegistryError::Unavailable(String::from_utf8_lossy(&response).into_owned())),
        }
    }

    /// The address that represents the node itself. Broker addresses have the broker ID as their host.
    pub(crate) fn own() -> Address {
        Address { host: "this node".to_owned(), port: 0 }
    }

    async fn call(&self, request: Message) -> Message {
        let (reply, response) = oneshot::channel();
        let _gone = self.0.send((request, reply)).await;
        response.await.unwrap_or((u8::MAX, Bytes::from_static(b"the node cancelled the query")))
    }

    pub(crate) async fn znode(&self, request: &Value) -> Result<Value> {
        match self.call((ZNODE, request.to_string().into())).await {
            (STATUS_OK, response) => Ok(serde_json::from_slice(&response)?),
            (_, reason) => bail!("{}", String::from_utf8_lossy(&reason)),
        }
    }
}

impl Transport for NodeSocket {
    fn carry<'a>(&'a self, to: &'a Address, request: Bytes) -> BoxFuture<'a, Result<Bytes, Error>> {
        Box::pin(async move {
            let broker: i32 = to.host.parse().unwrap_or(-1);
            let (kind, response) =
                self.call((KAFKA, [&broker.to_be_bytes(), &request[..]].concat().into())).await;
            let reason = || String::from_utf8_lossy(&response).into_owned();
            match kind {
                STATUS_OK => Ok(response),
                UNREACHABLE => Err(Error::Kafka {
                    subject: "the cluster".to_owned(),
                    code: kafka_wire::ErrorCode::NETWORK_EXCEPTION,
                    message: Some(reason()),
                }),
                _ => Err(Error::Settings(reason())),
            }
        })
    }
}

async fn exchange(socket: &mut UnixStream, (kind, content): Message) -> io::Result<Message> {
    let length = u32::try_from(content.len()).map_err(io::Error::other)?;
    socket.write_all(&[&length.to_be_bytes()[..], &[kind], &content].concat()).await?;
    receive(socket).await
}

async fn receive(socket: &mut UnixStream) -> io::Result<Message> {
    let (length, kind) = (socket.read_u32().await? as usize, socket.read_u8().await?);
    if length > net::RESPONSE_BYTES_MAX {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut content = vec![0; length];
    socket.read_exact(&mut content).await?;
    Ok((kind, content.into()))
}
