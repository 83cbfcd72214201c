//! The requests that a node forwards to the quorum leader, and the leader's decisions on them.
//!
//! Invariants: both are encoded losslessly. A message that cannot be decoded is rejected as a whole, so a
//! decision always matches its request.
use crate::state::{Identities, OpResult, Refusal};
use crate::wire_stat::{stat_from_wire, stat_to_wire};
use bytes::{Buf as _, Bytes, BytesMut};
use jute::Wire;
use kafka_wire::Few;
use kafka_wire::messages::forwarded::{
    ForwardedAcl, ForwardedId, ForwardedOp, ForwardedPlan, ForwardedResult, ForwardedWrite,
};
use std::sync::Arc;
use tree::{
    Acl, AclList, AuthId, Create, CreateMode, ExtensionOp, Op, PasswordDigest, Perms, Plan, Planned,
    ProducerSequence, Refused, Request, SessionId, TreeError, ZnodePath, Zxid,
};

/// A request to the leader, from a session or from the server itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LeaderRequest {
    /// Changes the tree.
    Write {
        /// The session that writes; `None` for the server's own writes.
        session: Option<SessionId>,
        /// The identities for ACL checks.
        auth: Identities,
        /// The change.
        request: Request,
    },
    /// Completes when all earlier writes are applied.
    Sync,
    /// Attaches a connection on the requesting node to a session.
    Attach {
        session: SessionId,
        /// SHA-256 of the password that the client sent.
        password_sha256: PasswordDigest,
    },
}

impl LeaderRequest {
    /// The approximate encoded size in bytes.
    pub(crate) fn weight(&self) -> usize {
        /// Kind, session, lengths.
        const FIXED: usize = 64;
        let acl = |acl: &AclList| acl.entries().iter().map(|entry| FIXED + entry.id.size()).sum::<usize>();
        let op = |op: &Op| {
            FIXED
                + match op {
                    Op::Create(create) => {
                        create.path.len() + create.data.as_ref().map_or(0, Bytes::len) + acl(&create.acl)
                    }
                    Op::SetData { path, data, .. } | Op::Put { path, data } => {
                        path.len() + data.as_ref().map_or(0, Bytes::len)
                    }
                    Op::SetAcl { path, acl: entries, .. } => path.len() + acl(entries),
                    Op::Delete { path, .. }
                    | Op::DeleteContainer { path }
                    | Op::Check { path, .. }
                    | Op::RaiseCounters { path, .. }
                    | Op::Remove { path } => path.len(),
                    Op::Extension(_) => FIXED + op.size() + op.as_create().map_or(0, |it| acl(&it.acl)),
                }
        };
        let LeaderRequest::Write { auth, request, .. } = self else { return FIXED };
        let request = match request {
            Request::Op(one) => op(one),
            Request::Multi(ops) | Request::Produce { ops, .. } | Request::Link { ops, .. } => {
                ops.iter().map(op).sum()
            }
            _ => FIXED,
        };
        auth.iter().map(AuthId::size).sum::<usize>() + request
    }
}

/// The leader's decision on a forwarded request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LeaderDecision {
    /// The request became a transaction. The plan maps each operation to its change.
    Sequenced {
        /// The transaction.
        zxid: Zxid,
        /// One entry per operation.
        plan: Plan,
    },
    /// There is nothing to log. The response may be sent once everything below `position` is applied.
    Reply {
        /// The end offset of the state that the request was validated against.
        position: i64,
        result: Result<Vec<OpResult>, Refusal>,
    },
    /// The leader already received the request on a connection that broke. If it was logged, its offset is below `position`.
    Seen {
        /// The end offset of everything sequenced so far.
        position: i64,
    },
}

const WRITE_OP: i8 = 0;
const WRITE_MULTI: i8 = 1;
const OPEN_SESSION: i8 = 2;
const CLOSE_SESSION: i8 = 3;
const SYNC: i8 = 4;
const ATTACH: i8 = 5;
const RENEW_SESSION: i8 = 6;
/// It has no session, and that field carries the zxid to jump past.
const WRITE_LINK: i8 = 7;

const CREATE: i8 = 0;
const DELETE: i8 = 1;
const DELETE_CONTAINER: i8 = 2;
const SET_DATA: i8 = 3;
const SET_ACL: i8 = 4;
const CHECK: i8 = 5;
const PUT: i8 = 6;
const REMOVE: i8 = 7;
const RAISE_COUNTERS: i8 = 8;
const CREATE_IF_NOT_EXISTS: i8 = 9;
const CHECK_NOT_EXISTS: i8 = 10;
const CHECK_STAT: i8 = 11;
const TRY_REMOVE: i8 = 12;
const REMOVE_RECURSIVE: i8 = 13;

const SEQUENCED: i8 = 0;
const REPLY: i8 = 1;
const SEEN: i8 = 2;

/// Marks a request without a session. Session IDs are never 0.
const NO_SESSION: i64 = 0;
/// Result codes that are not errors of the tree.
const GRANTED: i32 = 0;
const MOVED: i32 = -118;
const NOT_SERVING: i32 = 1;

/// The strings of requests that are encoded together share buffers of this size.
const TEXTS_BYTES: usize = 1 << 10;

/// Converts requests to their wire format.
pub(in crate::order) fn encode_leader_requests<'a>(
    requests: impl IntoIterator<Item = &'a LeaderRequest>,
) -> Vec<ForwardedWrite> {
    let mut texts = BytesMut::new();
    requests.into_iter().map(|request| encode_leader_request(request, &mut texts)).collect()
}

fn encode_leader_request(leader_request: &LeaderRequest, texts: &mut BytesMut) -> ForwardedWrite {
    match leader_request {
        LeaderRequest::Sync => ForwardedWrite { kind: SYNC, ..Default::default() },
        LeaderRequest::Attach { session, password_sha256 } => ForwardedWrite {
            kind: ATTACH,
            session: session.0,
            password_digest: Bytes::copy_from_slice(password_sha256),
            ..Default::default()
        },
        LeaderRequest::Write { session, auth, request } => {
            let id = |id: &AuthId| ForwardedId {
                scheme: wire_text(&id.scheme, texts),
                id: wire_text(&id.id, texts),
            };
            let mut wire = ForwardedWrite {
                session: session.map_or(NO_SESSION, |session| session.0),
                auth: auth.iter().map(id).collect(),
                ..Default::default()
            };
            match request {
                Request::Op(op) => {
                    wire.kind = WRITE_OP;
                    wire.ops.push(encode_op(op, texts));
                }
                Request::Multi(ops) => {
                    wire.kind = WRITE_MULTI;
                    wire.ops = ops.iter().map(|op| encode_op(op, texts)).collect();
                }
                Request::Produce { ops, producer } => {
                    (wire.kind, wire.password_digest) = (WRITE_MULTI, encode_producer(*producer));
                    wire.ops = ops.iter().map(|op| encode_op(op, texts)).collect();
                }
                Request::Link { ops, after } => {
                    (wire.kind, wire.session) = (WRITE_LINK, after.0);
                    wire.ops = ops.iter().map(|op| encode_op(op, texts)).collect();
                }
                Request::OpenSession { id, timeout_ms, password_sha256 } => {
                    wire.kind = OPEN_SESSION;
                    wire.session = id.0;
                    wire.timeout_ms = *timeout_ms;
                    wire.password_digest = Bytes::copy_from_slice(password_sha256);
                }
                Request::RenewSession { id, timeout_ms } => {
                    wire.kind = RENEW_SESSION;
                    wire.session = id.0;
                    wire.timeout_ms = *timeout_ms;
                }
                // Only the leader reaps, so this is never forwarded. It is encoded as the equivalent deletion.
                Request::Reap { path } => {
                    wire.kind = WRITE_OP;
                    wire.ops.push(encode_op(&Op::DeleteContainer { path: path.clone() }, texts));
                }
                // This is never forwarded either.
                Request::Configure { members, .. } => {
                    let (path, data) =
                        (tree::CONFIG.into(), Some(Bytes::copy_from_slice(members.as_bytes())));
                    wire.kind = WRITE_OP;
                    wire.ops.push(encode_op(&Op::SetData { path, data, version: tree::ANY_VERSION }, texts));
                }
                Request::CloseSession { id } => {
                    wire.kind = CLOSE_SESSION;
                    // The requester is either the closing session or, when the server closes it, no session.
                    wire.timeout_ms = i32::from(session.is_some());
                    wire.session = id.0;
                }
            }
            if request.has_extensions() {
                wrap_extensions(&mut wire);
            }
            wire
        }
    }
}

/// Encodes a request with extensions as a single check, followed by its real operations.
fn wrap_extensions(wire: &mut ForwardedWrite) {
    let mode = std::mem::replace(&mut wire.kind, WRITE_OP).into();
    wire.ops.insert(0, ForwardedOp { kind: CHECK, mode, ..Default::default() });
}

/// Decodes forwarded requests. Returns `None` if any is malformed.
pub(crate) fn decode_leader_requests(mut wire: Vec<ForwardedWrite>) -> Option<Vec<LeaderRequest>> {
    let mut auth = Identities::default();
    let mut requests = Vec::with_capacity(wire.len());
    for request in &mut wire {
        // Consecutive requests usually come from the same connection.
        if !are_the_same(&request.auth, &auth) {
            let id = |id: &ForwardedId| Some(AuthId::new(text(&id.scheme)?, text(&id.id)?));
            auth = Arc::new(request.auth.iter().map(id).collect::<Option<_>>()?);
        }
        requests.push(decode_leader_request(request, &auth)?);
    }
    Some(requests)
}

fn are_the_same(wire: &[ForwardedId], ids: &[AuthId]) -> bool {
    let wire = wire.iter().map(|id| (&id.scheme[..], &id.id[..]));
    wire.eq(ids.iter().map(|id| (id.scheme.as_bytes(), id.id.as_bytes())))
}

fn decode_leader_request(wire: &mut ForwardedWrite, auth: &Identities) -> Option<LeaderRequest> {
    let session = (wire.session != NO_SESSION).then_some(SessionId(wire.session));
    let digest = |bytes: &Bytes| PasswordDigest::try_from(&bytes[..]).ok();
    if wire.kind == WRITE_OP && wire.ops.len() > 1 {
        // See `wrap_extensions`.
        wire.kind = wire.ops.remove(0).mode.try_into().ok()?;
    }
    let (session, request) = match wire.kind {
        SYNC => return Some(LeaderRequest::Sync),
        ATTACH => {
            let password_sha256 = digest(&wire.password_digest)?;
            return Some(LeaderRequest::Attach { session: session?, password_sha256 });
        }
        WRITE_OP => (session, Request::Op(decode_op(wire.ops.first_mut()?)?)),
        WRITE_MULTI | WRITE_LINK => {
            let mut ops = Vec::with_capacity(wire.ops.len());
            for op in &mut wire.ops {
                ops.push(decode_op(op)?);
            }
            match wire.kind {
                WRITE_MULTI if wire.password_digest.is_empty() => (session, Request::Multi(ops)),
                WRITE_MULTI => {
                    (session, Request::Produce { ops, producer: decode_producer(&wire.password_digest)? })
                }
                _ => (None, Request::Link { ops, after: Zxid(wire.session) }),
            }
        }
        OPEN_SESSION => {
            let password_sha256 = digest(&wire.password_digest)?;
            (None, Request::OpenSession { id: session?, timeout_ms: wire.timeout_ms, password_sha256 })
        }
        RENEW_SESSION => (None, Request::RenewSession { id: session?, timeout_ms: wire.timeout_ms }),
        CLOSE_SESSION => {
            let by_itself = wire.timeout_ms != 0;
            (session.filter(|_| by_itself), Request::CloseSession { id: session? })
        }
        _ => return None,
    };
    Some(LeaderRequest::Write { session, auth: auth.clone(), request })
}

/// A multi has no password, so that field carries the producer. A leader of release 0.4.0 ignores it and applies the multi.
fn encode_producer(ProducerSequence { id, epoch, sequence }: ProducerSequence) -> Bytes {
    [&id.to_be_bytes()[..], &epoch.to_be_bytes(), &sequence.to_be_bytes()].concat().into()
}

fn decode_producer(mut wire: &[u8]) -> Option<ProducerSequence> {
    let (id, epoch, sequence) =
        (wire.try_get_i64().ok()?, wire.try_get_i16().ok()?, wire.try_get_i32().ok()?);
    Some(ProducerSequence { id, epoch, sequence })
}

fn wire_text(text: &str, texts: &mut BytesMut) -> Bytes {
    if texts.capacity() < text.len() {
        *texts = BytesMut::with_capacity(text.len().max(TEXTS_BYTES));
    }
    texts.extend_from_slice(text.as_bytes());
    texts.split().freeze()
}

fn text(wire: &[u8]) -> Option<&str> {
    std::str::from_utf8(wire).ok()
}

fn encode_op(op: &Op, texts: &mut BytesMut) -> ForwardedOp {
    let wire = ForwardedOp { path: wire_text(op.path(), texts), ..Default::default() };
    match op {
        Op::Create(create) => ForwardedOp {
            kind: CREATE,
            data: create.data.clone(),
            mode: create.mode.to_flag(),
            has_ttl: create.ttl_ms.is_some(),
            ttl_ms: create.ttl_ms.unwrap_or_default(),
            acl: encode_acl(&create.acl, texts),
            ..wire
        },
        Op::Delete { version, .. } => ForwardedOp { kind: DELETE, version: *version, ..wire },
        Op::DeleteContainer { .. } => ForwardedOp { kind: DELETE_CONTAINER, ..wire },
        Op::SetData { data, version, .. } => {
            ForwardedOp { kind: SET_DATA, data: data.clone(), version: *version, ..wire }
        }
        Op::SetAcl { acl, version, .. } => {
            ForwardedOp { kind: SET_ACL, acl: encode_acl(acl, texts), version: *version, ..wire }
        }
        Op::Check { version, .. } => ForwardedOp { kind: CHECK, version: *version, ..wire },
        Op::Put { data, .. } => ForwardedOp { kind: PUT, data: data.clone(), ..wire },
        Op::Remove { .. } => ForwardedOp { kind: REMOVE, ..wire },
        Op::RaiseCounters { version, cversion, aversion, .. } => ForwardedOp {
            kind: RAISE_COUNTERS,
            version: *version,
            cversion: *cversion,
            mode: *aversion,
            ..wire
        },
        Op::Extension(op) => encode_extension(op, wire, texts),
    }
}

#[inline(never)]
fn encode_extension(op: &ExtensionOp, wire: ForwardedOp, texts: &mut BytesMut) -> ForwardedOp {
    match op {
        ExtensionOp::CreateIfNotExists(create) => {
            ForwardedOp { kind: CREATE_IF_NOT_EXISTS, ..encode_op(&Op::Create(create.clone()), texts) }
        }
        ExtensionOp::CheckNotExists { version, .. } => {
            ForwardedOp { kind: CHECK_NOT_EXISTS, version: *version, ..wire }
        }
        ExtensionOp::CheckStat { version, stat, .. } => {
            stat_to_wire(stat).encode(texts);
            ForwardedOp { kind: CHECK_STAT, version: *version, data: Some(texts.split().freeze()), ..wire }
        }
        ExtensionOp::TryRemove { version, .. } => ForwardedOp { kind: TRY_REMOVE, version: *version, ..wire },
        ExtensionOp::RemoveRecursive { limit, .. } => {
            ForwardedOp { kind: REMOVE_RECURSIVE, version: limit.cast_signed(), ..wire }
        }
    }
}

#[inline]
fn decode_create(path: ZnodePath, wire: &mut ForwardedOp) -> Option<Create> {
    Some(Create {
        path,
        data: wire.data.take(),
        acl: decode_acl(&wire.acl)?,
        mode: CreateMode::from_flag(wire.mode)?,
        ttl_ms: wire.has_ttl.then_some(wire.ttl_ms),
    })
}

fn decode_op(wire: &mut ForwardedOp) -> Option<Op> {
    let path = ZnodePath::from(text(&wire.path)?);
    let version = wire.version;
    Some(match wire.kind {
        CREATE => Op::Create(decode_create(path, wire)?),
        DELETE => Op::Delete { path, version },
        DELETE_CONTAINER => Op::DeleteContainer { path },
        SET_DATA => Op::SetData { path, data: wire.data.take(), version },
        SET_ACL => Op::SetAcl { path, acl: decode_acl(&wire.acl)?, version },
        CHECK => Op::Check { path, version },
        PUT => Op::Put { path, data: wire.data.take() },
        REMOVE => Op::Remove { path },
        RAISE_COUNTERS => Op::RaiseCounters { path, version, cversion: wire.cversion, aversion: wire.mode },
        CREATE_IF_NOT_EXISTS => ExtensionOp::CreateIfNotExists(decode_create(path, wire)?).into(),
        CHECK_NOT_EXISTS => ExtensionOp::CheckNotExists { path, version }.into(),
        CHECK_STAT => {
            let stat = stat_from_wire(&Wire::decode(wire.data.as_mut()?).ok()?);
            ExtensionOp::CheckStat { path, version, stat }.into()
        }
        TRY_REMOVE => ExtensionOp::TryRemove { path, version }.into(),
        REMOVE_RECURSIVE => ExtensionOp::RemoveRecursive { path, limit: version.cast_unsigned() }.into(),
        _ => return None,
    })
}

fn encode_acl(acl: &AclList, texts: &mut BytesMut) -> Few<ForwardedAcl> {
    if acl.is_open() {
        let (scheme, id) = (Bytes::from_static(b"world"), Bytes::from_static(b"anyone"));
        return Few::from_buf([ForwardedAcl { perms: Perms::ALL.0, scheme, id }]);
    }
    let entry = |acl: &Acl| ForwardedAcl {
        perms: acl.perms.0,
        scheme: wire_text(&acl.id.scheme, texts),
        id: wire_text(&acl.id.id, texts),
    };
    acl.entries().iter().map(entry).collect()
}

fn decode_acl(wire: &[ForwardedAcl]) -> Option<AclList> {
    if let [ForwardedAcl { perms, scheme, id }] = wire
        && (Perms(*perms), &scheme[..], &id[..]) == (Perms::ALL, b"world", b"anyone")
    {
        return Some(AclList::open());
    }
    let entry = |wire: &ForwardedAcl| Some(Acl::new(Perms(wire.perms), text(&wire.scheme)?, text(&wire.id)?));
    wire.iter().map(entry).collect::<Option<Vec<Acl>>>().map(AclList::from)
}

/// Converts a decision to its wire format. A success without a transaction contains only check results, so their count is enough.
pub(crate) fn encode_decision(decision: &LeaderDecision) -> ForwardedResult {
    match decision {
        LeaderDecision::Sequenced { zxid, plan } => ForwardedResult {
            kind: SEQUENCED,
            position: zxid.0,
            plan: plan.iter().map(encode_plan).collect(),
            ..Default::default()
        },
        LeaderDecision::Seen { position } => {
            ForwardedResult { kind: SEEN, position: *position, ..Default::default() }
        }
        LeaderDecision::Reply { position, result } => {
            let wire = ForwardedResult { kind: REPLY, position: *position, ..Default::default() };
            match result {
                Ok(results) => ForwardedResult {
                    error: GRANTED,
                    plan: results.iter().map(|_| encode_plan(&Planned::Check)).collect(),
                    ..wire
                },
                Err(Refusal::Tree(refused)) => ForwardedResult {
                    error: refused.error.code(),
                    index: i32::try_from(refused.index).unwrap_or(i32::MAX),
                    ..wire
                },
                Err(Refusal::SessionMoved) => ForwardedResult { error: MOVED, index: -1, ..wire },
                Err(Refusal::NotServing) => ForwardedResult { error: NOT_SERVING, ..wire },
            }
        }
    }
}

/// Decodes a decision. Returns `None` if it is malformed.
pub(crate) fn decode_decision(wire: &ForwardedResult) -> Option<LeaderDecision> {
    let position = wire.position;
    match wire.kind {
        SEQUENCED => {
            let plan: Option<Plan> = wire.plan.iter().map(decode_plan).collect();
            Some(LeaderDecision::Sequenced { zxid: Zxid(position), plan: plan? })
        }
        SEEN => Some(LeaderDecision::Seen { position }),
        REPLY => {
            let result = match (wire.error, wire.index) {
                (GRANTED, _) => Ok(wire.plan.iter().map(|_| OpResult::Checked).collect()),
                (MOVED, -1) => Err(Refusal::SessionMoved),
                (NOT_SERVING, _) => Err(Refusal::NotServing),
                (code, index) => Err(Refusal::Tree(Refused {
                    error: TreeError::from_code(code)?,
                    index: usize::try_from(index).ok()?,
                })),
            };
            Some(LeaderDecision::Reply { position, result })
        }
        _ => None,
    }
}

fn encode_plan(planned: &Planned) -> ForwardedPlan {
    let change = |index: usize| i32::try_from(index).unwrap_or(i32::MAX);
    match *planned {
        Planned::Create(index) => ForwardedPlan { kind: CREATE, change: change(index) },
        Planned::SetData(index) => ForwardedPlan { kind: SET_DATA, change: change(index) },
        Planned::SetAcl(index) => ForwardedPlan { kind: SET_ACL, change: change(index) },
        Planned::Delete(index) => ForwardedPlan { kind: DELETE, change: change(index) },
        Planned::Check => ForwardedPlan { kind: CHECK, change: 0 },
    }
}

fn decode_plan(wire: &ForwardedPlan) -> Option<Planned> {
    let index = usize::try_from(wire.change).ok()?;
    Some(match wire.kind {
        CREATE => Planned::Create(index),
        SET_DATA => Planned::SetData(index),
        SET_ACL => Planned::SetAcl(index),
        DELETE => Planned::Delete(index),
        CHECK => Planned::Check,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use kafka_wire::messages::forwarded::ForwardedWrites;

    fn op(kind: u8) -> Op {
        let path = ZnodePath::from("/a/b");
        match kind {
            0 => Op::Create(Create {
                path,
                data: None,
                acl: AclList::from(vec![Acl::new(Perms(3), "digest", "u:p")]),
                mode: CreateMode::TtlSequential,
                ttl_ms: Some(-5),
            }),
            1 => Op::Delete { path, version: -1 },
            2 => Op::DeleteContainer { path },
            3 => Op::SetData { path, data: Some(Bytes::new()), version: 3 },
            4 => Op::SetAcl { path, acl: AclList::open(), version: 4 },
            5 => Op::Check { path, version: 0 },
            6 => Op::Put { path, data: Some(Bytes::from_static(b"x")) },
            7 => Op::RaiseCounters { path, version: 3, cversion: 9, aversion: 2 },
            _ => Op::Remove { path },
        }
    }

    #[test]
    fn every_request_round_trips() {
        let session = Some(SessionId(77));
        let write = |session, request| LeaderRequest::Write {
            session,
            auth: Arc::new(vec![AuthId::superuser()]),
            request,
        };
        let digest = [9; 32];
        let requests = [
            LeaderRequest::Sync,
            LeaderRequest::Attach { session: SessionId(5), password_sha256: digest },
            write(session, Request::Multi((0..9).map(op).collect())),
            write(session, Request::Op(op(0))),
            write(
                None,
                Request::Produce {
                    ops: vec![op(6)],
                    producer: ProducerSequence { id: 1 << 50, epoch: 2, sequence: 3 },
                },
            ),
            write(None, Request::Link { ops: vec![op(0), op(7)], after: Zxid(1 << 50) }),
            write(None, Request::OpenSession { id: SessionId(6), timeout_ms: 4000, password_sha256: digest }),
            write(None, Request::RenewSession { id: SessionId(6), timeout_ms: 5000 }),
            write(None, Request::CloseSession { id: SessionId(6) }),
            write(session, Request::CloseSession { id: SessionId(77) }),
        ];
        assert_eq!(over_the_wire(&requests), requests);
    }

    #[test]
    fn extensions_round_trip_and_are_a_single_check_to_an_old_leader() {
        let path = || ZnodePath::from("/a");
        let stat = tree::Stat { pzxid: Zxid(7), num_children: -1, ..Default::default() };
        let extensions = [
            ExtensionOp::CreateIfNotExists(op(0).as_create().unwrap().clone()),
            ExtensionOp::CheckNotExists { path: path(), version: 1 },
            ExtensionOp::CheckStat { path: path(), version: 2, stat },
            ExtensionOp::TryRemove { path: path(), version: 3 },
            ExtensionOp::RemoveRecursive { path: path(), limit: u32::MAX },
        ];
        for extension in extensions.map(Op::from) {
            let requests = [Request::Multi(vec![op(1), extension.clone()]), Request::Op(extension)]
                .map(|request| LeaderRequest::Write { session: None, auth: Identities::default(), request });
            assert_eq!(over_the_wire(&requests), requests);
            assert!(
                encode_leader_requests(&requests)
                    .iter()
                    .all(|it| (it.kind, it.ops[0].kind) == (WRITE_OP, CHECK))
            );
        }
    }

    #[test]
    fn a_request_does_not_inherit_the_identities_of_the_previous_one() {
        let (ann, bob) = (AuthId::new("digest", "ann"), AuthId::new("digest", "bob"));
        let long = AuthId::new("x509", &"x".repeat(2 * TEXTS_BYTES));
        let lists = [
            vec![ann.clone()],
            vec![ann.clone()],
            vec![ann.clone(), bob.clone()],
            vec![ann],
            vec![bob],
            vec![AuthId::new("sasl", "bob")],
            vec![],
            vec![long],
        ];
        let requests = lists.map(|auth| LeaderRequest::Write {
            session: None,
            auth: Arc::new(auth),
            request: Request::Op(op(1)),
        });
        assert_eq!(over_the_wire(&requests), requests);
    }

    fn over_the_wire(requests: &[LeaderRequest]) -> Vec<LeaderRequest> {
        let sent = ForwardedWrites { requests: encode_leader_requests(requests), ..Default::default() };
        let bytes = kafka_wire::encode_prefixed(&sent, 0).unwrap();
        decode_leader_requests(kafka_wire::decode_prefixed::<ForwardedWrites>(bytes).unwrap().1.requests)
            .unwrap()
    }

    #[test]
    fn every_decision_round_trips() {
        let refused = |error| Err(Refusal::Tree(Refused { error, index: 2 }));
        let response = |result| LeaderDecision::Reply { position: 12, result };
        let decisions = [
            LeaderDecision::Sequenced {
                zxid: Zxid(9),
                plan: vec![Planned::Create(0), Planned::Check].into(),
            },
            LeaderDecision::Sequenced {
                zxid: Zxid(9),
                plan: vec![Planned::SetAcl(4), Planned::Delete(5)].into(),
            },
            LeaderDecision::Seen { position: 44 },
            response(Ok(vec![OpResult::Checked, OpResult::Checked])),
            response(refused(TreeError::NoNode)),
            response(refused(TreeError::SessionMoved)),
            response(Err(Refusal::SessionMoved)),
            response(Err(Refusal::NotServing)),
        ];
        for decision in decisions {
            assert_eq!(decode_decision(&encode_decision(&decision)), Some(decision));
        }
    }
}
