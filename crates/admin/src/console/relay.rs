//! Relays the requests of a query process to the cluster, through the internal clients of the user who sent the query.
//! `sql/src/relay.rs` is the other end and defines the messages.
//!
//! Invariants: the process can read only what its user could read in the console, and can write only if that user may. In the
//! tree, it can access only `/streams`.
use super::RequestContext;
use super::problem::Problem;
use super::schemas::registry_of;
use bytes::Bytes;
use client::registry::{Registry, RegistryError};
use ensemble::ZNODES_TOPIC;
use hyper::StatusCode;
use kafka_wire::{Request, Response};
use serde::Deserialize;
use serde_json::{Value, json};
use std::io;
use std::sync::Arc;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tree::{ANY_VERSION, Create, CreateMode, Op, TreeError};

/// The maximum size of a request: the largest znode, encoded as JSON.
const RELAYED_REQUEST_BYTES_MAX: usize = 4 << 20;
/// The maximum number of children returned for a znode.
const CHILDREN_MAX: usize = 100_000;
/// The length of a frame's size prefix.
const SIZE_BYTES: usize = 4;
/// The frame type of a Kafka protocol request.
const KAFKA: u8 = 0;
/// A GET request to the schema registry. The statement has this kind if there is a registry.
const REGISTRY: u8 = 2;
/// The frame types of responses.
const STATUS_OK: u8 = 0;
const UNREACHABLE: u8 = 1;
const REFUSED: u8 = 2;

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum ZnodeQuery {
    Get(String),
    Children(String),
    Create(String, String),
    Set(String, String, i32),
    Delete(String),
}

/// A user's internal clients, held while the query runs.
pub(super) struct QueryClients {
    own: i32,
    kafka: Arc<kafka::InternalClient>,
    tree: Result<zookeeper::InternalClient, Problem>,
    /// Set if the user may not make changes.
    write_denial: Option<&'static str>,
    registry: Option<Registry>,
}

impl QueryClients {
    pub(super) fn of(mut context: RequestContext<'_>) -> Result<QueryClients, Problem> {
        let registry = registry_of(&context)?;
        let sources = &context.state.sources;
        let kafka = context
            .internal_clients
            .kafka
            .take()
            .ok_or_else(|| context.access_denied("Kafka", sources.internal_connector.is_some()))?;
        let tree = context
            .internal_clients
            .zookeeper
            .take()
            .ok_or_else(|| context.access_denied("ZooKeeper", sources.zookeeper.is_some()));
        Ok(QueryClients {
            own: sources.ensemble.config().node_id,
            kafka,
            tree,
            registry,
            write_denial: (!context.may_write()).then(|| context.write_denial()),
        })
    }

    /// Sends the statement, and serves requests until the process exits.
    pub(super) async fn serve(&self, mut socket: UnixStream, statement: &str) -> io::Result<()> {
        send(&mut socket, if self.registry.is_some() { REGISTRY } else { STATUS_OK }, statement.as_bytes())
            .await?;
        loop {
            let (length, kind) = (socket.read_u32().await? as usize, socket.read_u8().await?);
            if length > RELAYED_REQUEST_BYTES_MAX {
                return Err(io::ErrorKind::InvalidData.into());
            }
            let mut request = vec![0; length];
            socket.read_exact(&mut request).await?;
            let response = match kind {
                KAFKA => self.call_broker(request.into()).await,
                REGISTRY => self.query_registry(&String::from_utf8_lossy(&request)).await,
                _ => self.query_tree(&request).await.map(|response| response.to_string().into()),
            };
            match response {
                Ok(response) => send(&mut socket, STATUS_OK, &response).await?,
                Err(Problem { status, text }) => {
                    let kind = if status == StatusCode::SERVICE_UNAVAILABLE { UNREACHABLE } else { REFUSED };
                    send(&mut socket, kind, text.as_bytes()).await?;
                }
            }
        }
    }

    /// Responds with the HTTP status and the body, as a JSON array.
    async fn query_registry(&self, path: &str) -> Result<Bytes, Problem> {
        let response = match self
            .registry
            .as_ref()
            .ok_or_else(|| invalid(path))?
            .request::<Value>("GET", path, None)
            .await
        {
            Ok(body) => json!([200, body]),
            Err(RegistryError::Rejected { status, code, message }) => {
                json!([status, { "error_code": code, "message": message }])
            }
            Err(error) => return Err(error.into()),
        };
        Ok(response.to_string().into())
    }

    fn check_change(&self) -> Result<(), Problem> {
        self.write_denial.map_or(Ok(()), |text| Err(Problem::forbidden(text)))
    }

    async fn call_broker(&self, query: Bytes) -> Result<Bytes, Problem> {
        let named = i32::from_be_bytes(*query.first_chunk().ok_or_else(|| invalid("no broker specified"))?);
        let (header, mut body) =
            kafka_wire::read_request(query.slice(size_of::<i32>()..)).map_err(invalid)?;
        let mut request = Request::decode(header.api, header.version, &mut body).map_err(invalid)?;
        let node = match &mut request {
            Request::Metadata(request) => {
                request.allow_auto_topic_creation = false;
                self.own
            }
            Request::FindCoordinator(_) | Request::DescribeConfigs(_) => self.own,
            Request::Fetch(_)
            | Request::ListOffsets(_)
            | Request::ListGroups(_)
            | Request::OffsetFetch(_) => named,
            Request::CreateTopics(_) | Request::DeleteTopics(_) | Request::InitProducerId(_) => {
                self.check_change().map(|()| self.own)?
            }
            Request::DeleteGroups(_) | Request::Produce(_) => self.check_change().map(|()| named)?,
            _ => return Err(invalid(header.api)),
        };
        let mut response = self.kafka.call(node, header.version, request).await?;
        self.name_by_numbers(&mut response);
        Ok(Bytes::from(response.to_frame(header.version, 0).map_err(invalid)?.concat()).slice(SIZE_BYTES..))
    }

    /// Replaces each broker's host with its node ID, by which the process then addresses it. Every node has the znode log
    /// locally.
    fn name_by_numbers(&self, response: &mut Response) {
        match response {
            Response::FindCoordinator(found) => found.host = found.node_id.to_string().into(),
            Response::Metadata(cluster) => {
                cluster.brokers.iter_mut().for_each(|broker| broker.host = broker.node_id.to_string().into());
                let znodes =
                    cluster.topics.iter_mut().filter(|topic| topic.name.as_deref() == Some(ZNODES_TOPIC));
                znodes
                    .flat_map(|topic| &mut topic.partitions)
                    .for_each(|partition| partition.leader_id = self.own);
            }
            _ => {}
        }
    }

    async fn query_tree(&self, request: &[u8]) -> Result<Value, Problem> {
        use ZnodeQuery::{Children, Create as New, Delete, Get, Set};
        let request = serde_json::from_slice(request).map_err(invalid)?;
        let (Get(path) | Children(path) | New(path, _) | Set(path, ..) | Delete(path)) = &request;
        if path != "/streams" && !path.starts_with("/streams/") {
            return Err(invalid(path));
        }
        let internal_client = match (&self.tree, &request) {
            (Ok(internal_client), _) if internal_client.is_served() => internal_client,
            (Ok(_), _) => {
                return Err(Problem::unavailable("This node is not currently serving ZooKeeper clients."));
            }
            // A Kafka-only node has no declarations.
            (Err(problem), Get(_)) if problem.status == StatusCode::NOT_FOUND => return Ok(Value::Null),
            (Err(problem), _) => return Err(Problem::new(problem.status, &problem.text)),
        };
        let refused = |error| Problem::of_znode(path, error);
        let seen = internal_client.read(|view| match (view.node(path), &request) {
            (Err(TreeError::NoNode), _) => Ok(None),
            (Err(error), _) => Err(refused(error)),
            (Ok(node), Children(_)) => {
                let mut names: Vec<&str> = node.children().take(CHILDREN_MAX + 1).collect();
                names.sort_unstable();
                let too_many = || Problem::bad(format!("{path} has more than {CHILDREN_MAX} children."));
                (names.len() <= CHILDREN_MAX).then(|| Some(json!(names))).ok_or_else(too_many)
            }
            (Ok(node), _) => Ok(Some(json!([
                String::from_utf8_lossy(node.data().unwrap_or_default()),
                node.stat().version
            ]))),
        })?;
        let change = match (&request, seen) {
            (Get(_), seen) => return Ok(seen.unwrap_or_default()),
            (Children(_), seen) => return Ok(seen.unwrap_or(json!([]))),
            (New(..), Some(_)) | (Delete(_), None) => return Ok(false.into()),
            (New(_, text), None) => {
                let parent = path.rsplit_once('/').map(|(parent, _)| parent).filter(|it| !it.is_empty());
                let acl = internal_client
                    .read(|view| view.node(parent.unwrap_or("/")).map(|node| view.acl(node)))
                    .map_err(refused)?;
                Op::Create(Create {
                    path: path.as_str().into(),
                    data: Some(text.clone().into()),
                    acl,
                    mode: CreateMode::Persistent,
                    ttl_ms: None,
                })
            }
            (Set(_, text, version), _) => {
                Op::SetData { path: path.as_str().into(), data: Some(text.clone().into()), version: *version }
            }
            (Delete(_), Some(_)) => Op::Delete { path: path.as_str().into(), version: ANY_VERSION },
        };
        self.check_change()?;
        super::znodes::write(internal_client, vec![(path.as_str().into(), change)]).await.map(|_| true.into())
    }
}

fn invalid(what: impl std::fmt::Display) -> Problem {
    Problem::bad(format!(
        "zoolog-sql sent an unsupported request ({what}); install the same version of zoolog and zoolog-sql."
    ))
}

async fn send(socket: &mut UnixStream, kind: u8, content: &[u8]) -> io::Result<()> {
    let length = u32::try_from(content.len()).map_err(io::Error::other)?;
    socket.write_all(&[&length.to_be_bytes()[..], &[kind]].concat()).await?;
    socket.write_all(content).await
}
