//! ClickHouse Keeper's protocol extensions: feature discovery and request decoding. `reads` executes the reads, and `large`
//! admits requests above `jute.maxbuffer`.
//!
//! Invariants: a connection can use the extensions only after it has read the feature flags, so other clients get
//! ZooKeeper's responses. The flags are announced, and the writes accepted, only while every member supports them.
pub(crate) mod large;
pub(crate) mod reads;

use crate::connection::Connection;
use crate::reply::Shape;
use crate::request::{Action, Body, Read, Refused, Write, multi_op};
use bytes::Bytes;
use jute::keeper::KeeperOp;
use jute::{DecodeError, ErrorCode, MultiOp, OpCode, Text};
use std::sync::atomic::Ordering::Relaxed;
use tree::{ExtensionOp, Op, Request};

/// The prefix of the virtual znodes. They are not in the tree, and only getData returns them.
pub(crate) const PATH_PREFIX: &str = "/keeper/";
/// Flags 0 to 6, 9 to 11 and 13, starting at the most significant bit.
const FEATURE_FLAGS: [u8; 2] = [0b1111_1110, 0b0111_0100];
/// Announces filtered lists and multi reads to clients that predate the flags.
const API_VERSION: &[u8] = b"2";

/// How many operations a multi above `jute.maxbuffer` may have. Each needs about 1 KiB of memory on the leader, and
/// other writes wait while they are validated. A KeeperMap INSERT reaches the size limit first.
const MULTI_OPS_MAX: usize = 250_000;

/// The longest frame that is read from a connection.
pub(crate) fn frame_limit(connection: &Connection) -> u32 {
    let frontend = connection.frontend();
    if connection.uses_keeper.load(Relaxed) {
        frontend.config.largest_request()
    } else {
        frontend.config.jute_max_buffer
    }
}

/// Rejects a multi with too many operations. It fails at the first one, because ClickHouse expects a result for each.
#[cold]
fn reject_long_multi(connection: &Connection, mut body: Bytes) -> Option<Read> {
    let count = std::iter::from_fn(|| KeeperOp::decode_next(&mut body).ok().flatten()).count();
    if count <= MULTI_OPS_MAX {
        return None;
    }
    tracing::warn!(remote = %connection.remote(), count, limit = MULTI_OPS_MAX, "rejected a multi with too many operations");
    Some(Read::Refused(Refused {
        err: ErrorCode::Ok,
        zxid: None,
        body: Body::OversizedMulti(count),
        then_close: false,
    }))
}

/// Decodes a getData request below [`PATH_PREFIX`]. A stored znode takes precedence over a virtual one.
#[cold]
pub(crate) fn discover(connection: &Connection, path: Text, watch: bool) -> Read {
    let data = match path.strip_prefix(PATH_PREFIX) {
        Some("feature_flags") => Bytes::from_static(&FEATURE_FLAGS),
        Some("api_version") => Bytes::from_static(API_VERSION),
        Some("max_request_size") if connection.uses_keeper.load(Relaxed) => {
            frame_limit(connection).to_string().into()
        }
        _ => return Read::GetData { path, watch },
    };
    // The next request may be decoded before this one is executed.
    if connection.frontend().ensemble.read(|view| view.tree().get(&path).is_none()) {
        connection.uses_keeper.store(true, Relaxed);
    }
    Read::VirtualZnode { path, watch, data }
}

/// Whether Keeper adds or extends this request.
pub(crate) fn extends(op: OpCode) -> bool {
    op.is_keeper_extension() || matches!(op, OpCode::Multi | OpCode::MultiRead | OpCode::Check)
}

/// Decodes a request that Keeper [`extends`].
#[inline(never)]
pub(crate) fn action(connection: &Connection, op: OpCode, body: Bytes) -> Action {
    if op == OpCode::Multi
        && body.len() > connection.frontend().config.jute_max_buffer as usize
        && let Some(rejection) = reject_long_multi(connection, body.clone())
    {
        return Action::Read(rejection);
    }
    decode(op, body).unwrap_or_else(|error| Action::Read(Refused::with(error)))
}

fn malformed(error: DecodeError) -> ErrorCode {
    tracing::debug!(%error, "cannot decode a Keeper request");
    ErrorCode::MarshallingError
}

fn decode(code: OpCode, mut body: Bytes) -> Result<Action, ErrorCode> {
    let (ops, shape) = match code {
        OpCode::MultiRead | OpCode::FilteredList | OpCode::ListWithStatsAndData | OpCode::ListRecursive => {
            return Ok(Action::Read(Read::Keeper(code, body)));
        }
        OpCode::Multi => {
            let (mut ops, mut shapes) = (Vec::new(), Vec::new());
            while let Some((code, op)) = KeeperOp::decode_next(&mut body).map_err(malformed)? {
                shapes.push((code, shape_of(&op)));
                ops.push(write_op(op)?);
            }
            (ops, Shape::KeeperMulti(shapes))
        }
        _ => {
            let op = KeeperOp::decode(code, &mut body).map_err(malformed)?;
            match (shape_of(&op), write_op(op)?) {
                // The tree accepts a check only in a multi.
                (shape, check @ Op::Check { .. }) => (vec![check], shape),
                (shape, op) => return Ok(Action::Write(Write::Change(Request::Op(op), shape))),
            }
        }
    };
    Ok(Action::Write(Write::Change(Request::Multi(ops), shape)))
}

fn shape_of(op: &KeeperOp) -> Shape {
    match op {
        KeeperOp::CreateIfNotExists(request) => Shape::Echo(request.path.clone()),
        KeeperOp::Standard(MultiOp::Create(_)) => Shape::Path,
        KeeperOp::Standard(MultiOp::Create2(_) | MultiOp::CreateContainer(_) | MultiOp::CreateTtl(_)) => {
            Shape::PathStat
        }
        KeeperOp::Standard(MultiOp::SetData(_)) => Shape::Stat,
        _ => Shape::Header,
    }
}

fn write_op(op: KeeperOp) -> Result<Op, ErrorCode> {
    let extension = match op {
        KeeperOp::Standard(op) => return multi_op(op),
        KeeperOp::CreateIfNotExists(request) => match multi_op(MultiOp::Create(request))? {
            Op::Create(create) => ExtensionOp::CreateIfNotExists(create),
            _ => return Err(ErrorCode::MarshallingError),
        },
        KeeperOp::CheckNotExists(it) => {
            ExtensionOp::CheckNotExists { path: it.path.as_str().into(), version: it.version }
        }
        KeeperOp::TryRemove(it) => {
            ExtensionOp::TryRemove { path: it.path.as_str().into(), version: it.version }
        }
        KeeperOp::RemoveRecursive(it) => {
            ExtensionOp::RemoveRecursive { path: it.path.as_str().into(), limit: it.limit.cast_unsigned() }
        }
        KeeperOp::CheckStat(it, stat) => {
            let stat = ensemble::stat_from_wire(&stat);
            ExtensionOp::CheckStat { path: it.path.as_str().into(), version: it.version, stat }
        }
        KeeperOp::Exists(_)
        | KeeperOp::FilteredList(_)
        | KeeperOp::ListWithStatsAndData { .. }
        | KeeperOp::ListRecursive(_) => {
            return Err(ErrorCode::MarshallingError);
        }
    };
    Ok(extension.into())
}
