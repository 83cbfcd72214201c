//! Decodes a client's frame into a write for the log or a read of the tree.
//!
//! Invariants: a malformed request still gets its response in order, with ZooKeeper's error code. Nothing here accesses the tree.
use crate::authentication::Authentication;
use crate::connection::Connection;
use crate::keeper;
use crate::reply::{Shape, put_multi_end, put_multi_failure};
use bytes::{Bytes, BytesMut};
use ensemble::{WatchKind, WatcherType};
use jute::{
    AddWatchMode, CreateRequest, ErrorCode, MultiOp, OpCode, ReconfigRequest, Text, Wire, ZXID_NONE,
    put_buffer, xid,
};
use std::sync::atomic::Ordering::Relaxed;
use tree::{Acl, AclList, AuthId, Create, CreateMode, Op, Perms, Request, ZnodePath};

/// The parts of a request that its response needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RequestInfo {
    /// The xid of the response.
    pub(crate) xid: i64,
    /// The operation; `None` for an unknown one.
    pub(crate) op: Option<OpCode>,
    /// Its arrival time in monotonic milliseconds.
    pub(crate) arrived_ms: u64,
    /// The size of its frame.
    pub(crate) bytes: usize,
}

/// A request.
#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) info: RequestInfo,
    pub(crate) action: Action,
}

/// What a request does.
#[derive(Debug)]
pub(crate) enum Action {
    /// Submitted to the ensemble, which responds in submission order.
    Write(Write),
    /// Served from the tree, once the connection's earlier writes have completed.
    Read(Read),
}

/// A request for the ensemble.
#[derive(Debug)]
pub(crate) enum Write {
    /// Goes through the log.
    Change(Request, Shape),
    /// Waits for all earlier writes.
    Sync(Text),
    /// Changes the members of the ensemble.
    Reconfig(ReconfigRequest),
    /// Reads or restores an earlier state.
    History(Box<jute::history::HistoryRequest>),
    /// Closes the session.
    Close,
}

/// A read, or a response that is already known but must be sent in order.
#[derive(Debug)]
pub(crate) enum Read {
    Ping,
    Exists {
        path: Text,
        watch: bool,
    },
    GetData {
        path: Text,
        watch: bool,
    },
    GetAcl {
        path: Text,
    },
    GetChildren {
        path: Text,
        watch: bool,
        with_stat: bool,
    },
    CountDescendants {
        path: Text,
    },
    GetEphemerals {
        prefix: Option<Text>,
    },
    Multi(Vec<MultiOp>),
    /// A read of ClickHouse Keeper, with its encoded body.
    Keeper(OpCode, Bytes),
    /// A getData request that returns `data` if the znode is not in the tree.
    VirtualZnode {
        path: Text,
        watch: bool,
        data: Bytes,
    },
    SetWatches(jute::SetWatches2Request),
    AddWatch {
        path: Text,
        kind: WatchKind,
    },
    CheckWatches {
        path: Text,
        of: WatcherType,
    },
    RemoveWatches {
        path: Text,
        of: WatcherType,
    },
    WhoAmI,
    /// Authenticated identities to add. A SASL step has a response body.
    Auth {
        identities: Vec<AuthId>,
        body: Body,
    },
    /// An error that does not depend on the tree.
    Refused(Refused),
    /// Closes the connection without a response.
    Disconnect,
}

/// The body of a response that does not depend on the tree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Body {
    /// Nothing.
    None,
    /// An empty multi response (docs/compatibility/zookeeper.md, 3.2).
    EmptyMulti,
    /// The results of a multi that is rejected because it has this many operations.
    OversizedMulti(usize),
    /// The SASL token for the client; null if authentication failed.
    Token(Option<Bytes>),
}

impl Body {
    /// Appends the body.
    pub(crate) fn put(&self, out: &mut BytesMut) {
        match self {
            Body::None => {}
            Body::EmptyMulti => put_multi_end(out),
            Body::OversizedMulti(count) => put_multi_failure(out, *count, 0, ErrorCode::BadArguments.code()),
            Body::Token(token) => put_buffer(token.as_deref(), out),
        }
    }
}

/// A rejection that does not depend on the tree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Refused {
    pub(crate) err: ErrorCode,
    /// The header's zxid; `None` is the last applied transaction.
    pub(crate) zxid: Option<i64>,
    /// The response body.
    pub(crate) body: Body,
    /// Whether the connection closes after the response.
    pub(crate) then_close: bool,
}

impl Refused {
    /// An ordinary error: the response is only a header, and the connection stays open.
    pub(crate) fn with(err: ErrorCode) -> Read {
        Read::Refused(Refused { err, zxid: None, body: Body::None, then_close: false })
    }

    /// An error that closes the connection.
    pub(crate) fn and_close(err: ErrorCode, zxid: i64) -> Read {
        Read::Refused(Refused { err, zxid: Some(zxid), body: Body::None, then_close: true })
    }

    /// An authentication failure, which closes the connection.
    pub(crate) fn of_auth() -> Refused {
        Refused { err: ErrorCode::AuthFailed, zxid: Some(0), body: Body::None, then_close: true }
    }
}

impl Call {
    /// Adapts the request for a server without a quorum: writes are rejected. closeSession succeeds, because the session is
    /// either local or will expire after its timeout.
    pub(crate) fn without_writes(self) -> Call {
        let read = match self.action {
            Action::Read(read) => read,
            Action::Write(Write::Close) => {
                Read::Refused(Refused { err: ErrorCode::Ok, zxid: None, body: Body::None, then_close: true })
            }
            Action::Write(_) => Refused::with(ErrorCode::NotReadOnly),
        };
        Call { action: Action::Read(read), ..self }
    }

    /// Whether everything that the client sends after it is ignored.
    pub(crate) fn ends_connection(&self) -> bool {
        match &self.action {
            Action::Write(Write::Close) => true,
            Action::Read(Read::Refused(refused)) => refused.then_close,
            Action::Read(Read::Disconnect) => true,
            _ => false,
        }
    }
}

/// A frame that is too short for a request header. The connection is closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a frame of {0} bytes is too short for a request header")]
pub(crate) struct NoHeader(usize);

/// Parses a frame. Authentication in it takes effect for the following frames.
pub(crate) fn parse(
    mut frame: Bytes,
    gate: &mut Authentication,
    connection: &Connection,
    now_ms: u64,
) -> Result<Call, NoHeader> {
    let bytes = frame.len();
    let xid = match connection.has_long_xids.load(Relaxed) {
        true => i64::decode(&mut frame),
        false => i32::decode(&mut frame).map(i64::from),
    };
    let xid = xid.map_err(|_| NoHeader(bytes))?;
    let op = OpCode::from_code(i32::decode(&mut frame).map_err(|_| NoHeader(bytes))?);
    let uses_keeper = connection.uses_keeper.load(Relaxed);
    let is_extended = uses_keeper && op.is_some_and(keeper::extends);
    let op = op.filter(|op| is_extended || (is_for_clients(*op) && !op.is_keeper_extension()));
    // A ping response has its special xid, whatever the client sent.
    let xid = if op == Some(OpCode::Ping) { xid::PING.into() } else { xid };
    let info = RequestInfo { xid, op, arrived_ms: now_ms, bytes };
    if let Some(refused) = gate.refusal(op) {
        return Ok(Call { info, action: Action::Read(refused) });
    }
    let action = match op {
        None => Action::Read(Refused::and_close(ErrorCode::Unimplemented, ZXID_NONE)),
        Some(op) if is_extended => keeper::action(connection, op, frame),
        Some(op) => match jute::Request::decode(op.code(), &mut frame) {
            Ok(request) => action(request, gate, connection),
            Err(error) => {
                tracing::debug!(remote = %connection.remote(), op = op.name(), %error, "a request can't be read");
                Action::Read(match op {
                    OpCode::Auth => Refused::and_close(ErrorCode::AuthFailed, 0),
                    _ => Refused::with(ErrorCode::MarshallingError),
                })
            }
        },
    };
    Ok(Call { info, action })
}

/// Whether a client may send it as a top-level request (docs/compatibility/zookeeper.md, 3.5).
fn is_for_clients(op: OpCode) -> bool {
    !matches!(op, OpCode::Notification | OpCode::Check | OpCode::CreateSession | OpCode::Error)
}

/// The requests that are served, with their codes.
pub fn served_requests() -> impl Iterator<Item = (i32, &'static str)> {
    OpCode::ALL.iter().filter(|op| is_for_clients(**op)).map(|op| (op.code(), op.name()))
}

fn action(request: jute::Request, gate: &mut Authentication, connection: &Connection) -> Action {
    use jute::Request as JuteRequest;
    let read = match request {
        JuteRequest::Create(request) => return create(request, None, CreateKind::Flags, Shape::Path),
        JuteRequest::Create2(request) => return create(request, None, CreateKind::Flags, Shape::PathStat),
        JuteRequest::CreateContainer(request) => {
            return create(request, None, CreateKind::Container, Shape::PathStat);
        }
        JuteRequest::CreateTtl(request) => {
            let ttl_ms = request.ttl;
            let jute::CreateTtlRequest { path, data, acl, flags, .. } = request;
            let request = CreateRequest { path, data, acl, flags };
            return create(request, Some(ttl_ms), CreateKind::Flags, Shape::PathStat);
        }
        JuteRequest::Delete(request) => return write(delete(&request), Shape::Header),
        JuteRequest::DeleteContainer(request) => {
            return write(Op::DeleteContainer { path: path_of(&request.path) }, Shape::Header);
        }
        JuteRequest::SetData(request) => return write(set_data(request), Shape::Stat),
        JuteRequest::SetAcl(request) => match acl_list(&request.acl) {
            Ok(acl) => {
                let op = Op::SetAcl { path: path_of(&request.path), acl, version: request.version };
                return write(op, Shape::Stat);
            }
            Err(err) => Refused::with(err),
        },
        JuteRequest::Multi(request) => match multi(request.ops) {
            Ok(action) => return action,
            Err(err) => Refused::with(err),
        },
        JuteRequest::History(request) => return Action::Write(Write::History(request)),
        JuteRequest::Sync(request) => return Action::Write(Write::Sync(request.path)),
        JuteRequest::CloseSession => return Action::Write(Write::Close),
        JuteRequest::Ping => Read::Ping,
        JuteRequest::Exists(request) => Read::Exists { path: request.path, watch: request.watch },
        JuteRequest::GetData(request) if request.path.starts_with(keeper::PATH_PREFIX) => {
            keeper::discover(connection, request.path, request.watch)
        }
        JuteRequest::GetData(request) => Read::GetData { path: request.path, watch: request.watch },
        JuteRequest::GetAcl(request) => Read::GetAcl { path: request.path },
        JuteRequest::GetChildren(request) => {
            Read::GetChildren { path: request.path, watch: request.watch, with_stat: false }
        }
        JuteRequest::GetChildren2(request) => {
            Read::GetChildren { path: request.path, watch: request.watch, with_stat: true }
        }
        JuteRequest::GetAllChildrenNumber(request) => Read::CountDescendants { path: request.path },
        JuteRequest::GetEphemerals(request) => Read::GetEphemerals { prefix: request.prefix_path },
        JuteRequest::MultiRead(request) => multi_read(request.ops),
        JuteRequest::SetWatches(request) => Read::SetWatches(jute::SetWatches2Request {
            relative_zxid: request.relative_zxid,
            data_watches: request.data_watches,
            exist_watches: request.exist_watches,
            child_watches: request.child_watches,
            ..Default::default()
        }),
        JuteRequest::SetWatches2(request) => Read::SetWatches(request),
        JuteRequest::AddWatch(request) => match AddWatchMode::from_code(request.mode) {
            Some(AddWatchMode::Persistent) => {
                Read::AddWatch { path: request.path, kind: WatchKind::Persistent }
            }
            Some(AddWatchMode::PersistentRecursive) => {
                Read::AddWatch { path: request.path, kind: WatchKind::Recursive }
            }
            None => Refused::with(ErrorCode::MarshallingError),
        },
        JuteRequest::CheckWatches(request) => match watcher_type(request.watcher_type) {
            Some(of) => Read::CheckWatches { path: request.path, of },
            None => Refused::with(ErrorCode::MarshallingError),
        },
        JuteRequest::RemoveWatches(request) => match watcher_type(request.watcher_type) {
            Some(of) => Read::RemoveWatches { path: request.path, of },
            None => Refused::with(ErrorCode::MarshallingError),
        },
        JuteRequest::WhoAmI => Read::WhoAmI,
        JuteRequest::Auth(packet) => gate.prove(&packet, connection.remote(), connection.frontend()),
        JuteRequest::Sasl(message) => {
            gate.log_in(message.token.as_deref(), connection.remote(), connection.frontend())
        }
        JuteRequest::Reconfig(request) => return Action::Write(Write::Reconfig(request)),
        JuteRequest::Check(_) => Refused::and_close(ErrorCode::Unimplemented, ZXID_NONE),
    };
    Action::Read(read)
}

fn write(op: Op, shape: Shape) -> Action {
    Action::Write(Write::Change(Request::Op(op), shape))
}

/// Where a create's mode comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CreateKind {
    /// From the flags.
    Flags,
    /// From the opcode.
    Container,
}

fn create(request: CreateRequest, ttl_ms: Option<i64>, kind: CreateKind, shape: Shape) -> Action {
    match create_op(request, ttl_ms, kind) {
        // In Apache, a plain create with the container flag makes a persistent znode, but a container inside a multi
        // (docs/compatibility/zookeeper.md, 3.3).
        Ok(Op::Create(create)) if kind == CreateKind::Flags && create.mode == CreateMode::Container => {
            write(Op::Create(Create { mode: CreateMode::Persistent, ..create }), shape)
        }
        Ok(op) => write(op, shape),
        Err(err) => Action::Read(Refused::with(err)),
    }
}

fn create_op(request: CreateRequest, ttl_ms: Option<i64>, kind: CreateKind) -> Result<Op, ErrorCode> {
    let mode = match (kind, CreateMode::from_flag(request.flags)) {
        (_, None) => return Err(ErrorCode::BadArguments),
        (CreateKind::Container, Some(_)) => CreateMode::Container,
        (CreateKind::Flags, Some(mode)) => mode,
    };
    let acl = acl_list(&request.acl)?;
    Ok(Op::Create(Create { path: path_of(&request.path), data: request.data, acl, mode, ttl_ms }))
}

fn delete(request: &jute::PathVersionRequest) -> Op {
    Op::Delete { path: path_of(&request.path), version: request.version }
}

fn set_data(request: jute::SetDataRequest) -> Op {
    Op::SetData { path: path_of(&request.path), data: request.data, version: request.version }
}

/// The operations of a multi; its flags were checked when it was decoded.
fn multi(ops: Vec<MultiOp>) -> Result<Action, ErrorCode> {
    let codes = ops.iter().map(MultiOp::op_code).collect();
    let mut requests = Vec::with_capacity(ops.len());
    for op in ops {
        requests.push(multi_op(op)?);
    }
    Ok(Action::Write(Write::Change(Request::Multi(requests), Shape::Multi(codes))))
}

/// Converts one operation of a multi.
#[inline]
pub(crate) fn multi_op(op: MultiOp) -> Result<Op, ErrorCode> {
    Ok(match op {
        MultiOp::Create(request) | MultiOp::Create2(request) => create_op(request, None, CreateKind::Flags)?,
        MultiOp::CreateContainer(request) => create_op(request, None, CreateKind::Container)?,
        MultiOp::CreateTtl(request) => {
            let jute::CreateTtlRequest { path, data, acl, flags, ttl } = request;
            create_op(CreateRequest { path, data, acl, flags }, Some(ttl), CreateKind::Flags)
                .map_err(|_| ErrorCode::MarshallingError)?
        }
        MultiOp::Delete(request) => delete(&request),
        MultiOp::SetData(request) => set_data(request),
        MultiOp::Check(request) => Op::Check { path: path_of(&request.path), version: request.version },
        MultiOp::GetChildren(_) | MultiOp::GetData(_) => return Err(ErrorCode::MarshallingError),
    })
}

/// A multiRead. One that contains only writes is rejected with a body (docs/compatibility/zookeeper.md, 3.2). A mix was already
/// rejected during decoding.
fn multi_read(ops: Vec<MultiOp>) -> Read {
    if ops.iter().all(MultiOp::is_read) {
        return Read::Multi(ops);
    }
    let err = ErrorCode::MarshallingError;
    Read::Refused(Refused { err, zxid: None, body: Body::EmptyMulti, then_close: false })
}

fn watcher_type(code: i32) -> Option<WatcherType> {
    Some(match jute::WatcherType::from_code(code)? {
        jute::WatcherType::Children => WatcherType::Children,
        jute::WatcherType::Data => WatcherType::Data,
        jute::WatcherType::Any => WatcherType::Any,
        jute::WatcherType::Persistent => WatcherType::Persistent,
        jute::WatcherType::PersistentRecursive => WatcherType::Recursive,
    })
}

/// Converts an ACL to the tree's type. An entry without a scheme is invalid. So is one without an ID, except in the `auth`
/// scheme, which ignores the ID; kazoo sends null there.
fn acl_list(entries: &[jute::Acl]) -> Result<AclList, ErrorCode> {
    // Nearly every znode has this ACL, which needs no allocation.
    if let [jute::Acl { perms, id }] = entries
        && (Perms(*perms), id.scheme.as_deref(), id.id.as_deref())
            == (Perms::ALL, Some("world"), Some("anyone"))
    {
        return Ok(AclList::open());
    }
    let list = entries.iter().map(|entry| {
        let scheme = entry.id.scheme.as_deref().ok_or(ErrorCode::InvalidAcl)?;
        let id = match (scheme, entry.id.id.as_deref()) {
            ("auth", None) => "",
            (_, id) => id.ok_or(ErrorCode::MarshallingError)?,
        };
        Ok(Acl::new(Perms(entry.perms), scheme, id))
    });
    Ok(AclList::from(list.collect::<Result<Vec<_>, ErrorCode>>()?))
}

fn path_of(path: &Text) -> ZnodePath {
    ZnodePath::from(path.as_str())
}
