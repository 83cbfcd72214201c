//! Encodes client requests and decodes responses in the ZooKeeper protocol.
//!
//! Invariant: every frame from the front end is decoded to its last byte, and a response that doesn't match its request fails the
//! run.
use super::connection::NO_SESSION;
use super::{Body, Change, Operation, ServerMessage, Waits};
use bytes::{Bytes, BytesMut};
use ensemble::{ConnectError, OpResult, WatchEvent};
use jute::{
    Acl, ConnectRequest, ConnectResponse, CreateRequest, Id, MultiOp, MultiRequest, MultiResult, PathRequest,
    PathVersionRequest, PathWatchRequest, Request, RequestHeader, Response, SetDataRequest,
    SetWatchesRequest, Text, WatcherEvent, Wire, ZXID_NONE, put_frame, xid,
};
use tree::{EventKind, Perms, SessionId, Stat, TreeError, Zxid};

/// The first frame of a connection.
pub(super) fn opening(
    session: SessionId,
    password: Vec<u8>,
    timeout_ms: i32,
    last_zxid_seen: i64,
) -> BytesMut {
    let (session_id, password) = (session.0, Some(password.into()));
    let request = ConnectRequest { session_id, password, timeout_ms, last_zxid_seen, ..Default::default() };
    let mut frame = BytesMut::new();
    put_frame(&mut frame, |out| request.encode(out));
    frame
}

/// Decodes the connect response.
pub(super) fn opened(frame: Bytes) -> ServerMessage {
    let ConnectResponse { session_id, password, timeout_ms, .. } = whole(frame, ConnectResponse::decode);
    if SessionId(session_id) == NO_SESSION {
        return ServerMessage::Refused(ConnectError::Expired);
    }
    let password = password.as_deref().and_then(|it| it.try_into().ok()).expect("a session has a password");
    ServerMessage::Opened { session: SessionId(session_id), password, timeout_ms }
}

/// The xid of a request. Two kinds of request have reserved xids.
pub(super) fn xid_of(number: u32, operation: &Operation) -> i32 {
    match operation {
        Operation::Ping => xid::PING,
        Operation::SetWatches { .. } => xid::SET_WATCHES,
        _ => number.cast_signed(),
    }
}

/// The frame of a request.
pub(super) fn request(number: u32, operation: &Operation) -> BytesMut {
    let (request, mut frame) = (request_of(operation), BytesMut::new());
    put_frame(&mut frame, |out| {
        RequestHeader { xid: xid_of(number, operation), op: request.op_code().code() }.encode(out);
        request.encode(out);
    });
    frame
}

fn request_of(operation: &Operation) -> Request {
    let at = |path: &str, watch: &bool| PathWatchRequest { path: path.into(), watch: *watch };
    match operation {
        Operation::Write(changes) => match (changes.iter().map(op_of).collect::<Vec<_>>(), changes.len()) {
            (mut ops, 1) => match ops.remove(0) {
                MultiOp::Create2(create) => Request::Create2(create),
                MultiOp::SetData(set) => Request::SetData(set),
                MultiOp::Delete(delete) => Request::Delete(delete),
                other => Request::Multi(MultiRequest { ops: vec![other] }),
            },
            (ops, _) => Request::Multi(MultiRequest { ops }),
        },
        Operation::Get { path, watch } => Request::GetData(at(path, watch)),
        Operation::Exists { path, watch } => Request::Exists(at(path, watch)),
        Operation::Children { path, watch } => Request::GetChildren(at(path, watch)),
        Operation::Sync => Request::Sync(PathRequest { path: "/".into() }),
        Operation::SetWatches { relative, watches } => {
            let paths = |wanted: Waits| {
                watches
                    .iter()
                    .filter(|(_, waits)| *waits == wanted)
                    .map(|(path, _)| Text::from(path.as_str()))
                    .collect()
            };
            Request::SetWatches(SetWatchesRequest {
                relative_zxid: *relative,
                data_watches: paths(Waits::Data),
                exist_watches: paths(Waits::Exist),
                child_watches: paths(Waits::Child),
            })
        }
        Operation::Ping => Request::Ping,
        Operation::Close => Request::CloseSession,
    }
}

fn op_of(change: &Change) -> MultiOp {
    let path = Text::from(change.path());
    match change {
        Change::Create { data, ephemeral, sequential, .. } => {
            let anyone = Id { scheme: Some("world".into()), id: Some("anyone".into()) };
            let (acl, flags) = (
                vec![Acl { perms: Perms::ALL.0, id: anyone }],
                i32::from(*ephemeral) + 2 * i32::from(*sequential),
            );
            MultiOp::Create2(CreateRequest { path, data: Some(data.clone()), acl, flags })
        }
        Change::Set { data, version, .. } => {
            MultiOp::SetData(SetDataRequest { path, data: Some(data.clone()), version: *version })
        }
        Change::Delete { version, .. } => MultiOp::Delete(PathVersionRequest { path, version: *version }),
    }
}

/// Decodes the body of a response with this error code.
pub(super) fn body(operation: &Operation, err: i32, frame: Bytes) -> Body {
    match (operation, TreeError::from_code(err)) {
        (Operation::Get { .. } | Operation::Exists { .. }, Some(TreeError::NoNode)) => {
            return Body::Node(None);
        }
        (Operation::Children { .. }, Some(TreeError::NoNode)) => return Body::Children(None),
        _ if err != 0 => return failed(err, 0),
        _ => {}
    }
    let created = |path: Text, stat| OpResult::Created(path.as_str().into(), stat_of(stat));
    match whole(frame, |frame| Response::decode(request_of(operation).op_code().code(), frame)) {
        Response::Create2(response) => Body::Written(vec![created(response.path, response.stat)]),
        Response::SetData(response) => Body::Written(vec![OpResult::Set(stat_of(response.stat))]),
        Response::Delete => Body::Written(vec![OpResult::Deleted]),
        Response::Multi(response) => {
            let mut results = Vec::new();
            for (index, result) in response.results.into_iter().enumerate() {
                match result {
                    MultiResult::Create2(response) => results.push(created(response.path, response.stat)),
                    MultiResult::SetData(stat) => results.push(OpResult::Set(stat_of(stat))),
                    MultiResult::Delete => results.push(OpResult::Deleted),
                    // This operation was rolled back because a later one failed.
                    MultiResult::Error(0) => {}
                    MultiResult::Error(err) => return failed(err, index),
                    other => panic!("a write got the result {other:?}"),
                }
            }
            Body::Written(results)
        }
        Response::GetData(response) => Body::Node(Some((response.data, stat_of(response.stat)))),
        Response::Exists(response) => Body::Node(Some((None, stat_of(response.stat)))),
        Response::GetChildren(response) => {
            let mut names: Vec<String> = response.children.iter().map(ToString::to_string).collect();
            names.sort_unstable();
            Body::Children(Some(names))
        }
        _ => Body::Done,
    }
}

fn failed(err: i32, index: usize) -> Body {
    let error = TreeError::from_code(err).unwrap_or_else(|| panic!("the front end returned the error {err}"));
    Body::Failed { error, index }
}

/// An event whose header has this zxid.
pub(super) fn event(zxid: i64, frame: Bytes) -> WatchEvent {
    let WatcherEvent { event_type, path, .. } = whole(frame, WatcherEvent::decode);
    let kinds = [EventKind::Created, EventKind::Deleted, EventKind::DataChanged, EventKind::ChildrenChanged];
    let kind = kinds.into_iter().find(|kind| *kind as i32 == event_type).expect("an event of a znode");
    WatchEvent { kind, path: path.as_str().into(), zxid: (zxid != ZXID_NONE).then_some(Zxid(zxid)) }
}

fn stat_of(stat: jute::Stat) -> Stat {
    Stat {
        czxid: Zxid(stat.czxid),
        mzxid: Zxid(stat.mzxid),
        ctime_ms: stat.ctime,
        mtime_ms: stat.mtime,
        version: stat.version,
        cversion: stat.cversion,
        aversion: stat.aversion,
        ephemeral_owner: stat.ephemeral_owner,
        data_length: stat.data_length,
        num_children: stat.num_children,
        pzxid: Zxid(stat.pzxid),
    }
}

fn whole<T>(mut frame: Bytes, decode: impl FnOnce(&mut Bytes) -> Result<T, jute::DecodeError>) -> T {
    let decoded = decode(&mut frame)
        .unwrap_or_else(|error| panic!("a frame from the front end can't be decoded: {error}"));
    assert!(frame.is_empty(), "the front end sent {} bytes too many", frame.len());
    decoded
}
