//! The encoding of responses and events: a frame, a reply header and a body.
//!
//! Invariant: slices from the tree are written directly into the connection's buffer, without an intermediate record.
use bytes::{BufMut, BytesMut};
use ensemble::{OpResult, WatchEvent};
use jute::{ErrorCode, MultiHeader, OpCode, STATE_SYNC_CONNECTED, Wire, ZXID_NONE, put_frame, put_text, xid};
use std::cmp::Ordering;
use tree::Stat;

/// Appends a response. `body` is always called, because a few errors have a body (docs/compatibility/zookeeper.md, 3.2).
pub(crate) fn put_reply(
    out: &mut BytesMut,
    has_long_xids: bool,
    xid: i64,
    zxid: i64,
    err: i32,
    body: impl FnOnce(&mut BytesMut),
) {
    put_frame(out, |out| {
        if has_long_xids {
            out.put_i64(xid);
        } else {
            out.put_i32(xid as i32);
        }
        out.put_i64(zxid);
        out.put_i32(err);
        body(out);
    });
}

/// Appends a watch event (docs/compatibility/zookeeper.md, 3.8). Its header has the transaction's zxid, or -1 for a catch-up
/// event from setWatches.
pub(crate) fn put_event(out: &mut BytesMut, has_long_xids: bool, event: &WatchEvent) {
    let zxid = event.zxid.map_or(ZXID_NONE, |zxid| zxid.0);
    put_reply(out, has_long_xids, xid::WATCH_EVENT.into(), zxid, 0, |out| {
        out.put_i32(event.kind as i32);
        out.put_i32(STATE_SYNC_CONNECTED);
        put_text(&event.path, out);
    });
}

/// Appends a stat.
pub(crate) fn put_stat(out: &mut BytesMut, stat: &Stat) {
    // Append it in one call, because the buffer's capacity check costs more than writing a number.
    let mut bytes = [0; jute::Stat::SIZE_MIN];
    let mut rest = &mut bytes[..];
    for long in [stat.czxid.0, stat.mzxid.0, stat.ctime_ms, stat.mtime_ms] {
        rest.put_i64(long);
    }
    for int in [stat.version, stat.cversion, stat.aversion] {
        rest.put_i32(int);
    }
    rest.put_i64(stat.ephemeral_owner);
    rest.put_i32(stat.data_length);
    rest.put_i32(stat.num_children);
    rest.put_i64(stat.pzxid.0);
    out.extend_from_slice(&bytes);
}

/// The format of the response to a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Shape {
    /// The path of the created znode (create).
    Path,
    /// The path and stat of the created znode (create2, createContainer, createTTL).
    PathStat,
    /// The changed znode's stat (setData, setACL).
    Stat,
    /// Only the header (delete, closeSession).
    Header,
    /// The path from the request (sync, createIfNotExists).
    Echo(jute::Text),
    /// One result per operation (multi), each in the format of its opcode.
    Multi(Vec<OpCode>),
    /// The same for a client of ClickHouse Keeper.
    KeeperMulti(Vec<(OpCode, Shape)>),
}

impl Shape {
    /// Appends the body of a successful response.
    pub(crate) fn put_success(&self, out: &mut BytesMut, results: &[OpResult]) {
        match self {
            Shape::Header => {}
            Shape::Echo(path) => put_text(path, out),
            Shape::Path => {
                if let Some(OpResult::Created(path, _)) = results.first() {
                    put_text(path, out);
                }
            }
            Shape::PathStat => {
                if let Some(OpResult::Created(path, stat)) = results.first() {
                    put_text(path, out);
                    put_stat(out, stat);
                }
            }
            Shape::Stat => {
                if let Some(OpResult::Set(stat) | OpResult::AclSet(stat)) = results.first() {
                    put_stat(out, stat);
                }
            }
            Shape::Multi(ops) => put_multi_success(out, ops, results),
            Shape::KeeperMulti(ops) => put_keeper_multi_success(out, ops, results),
        }
    }
}

#[inline(never)]
fn put_keeper_multi_success(out: &mut BytesMut, ops: &[(OpCode, Shape)], results: &[OpResult]) {
    for ((op, shape), result) in ops.iter().zip(results) {
        let op = if *shape == Shape::PathStat { OpCode::Create2 } else { *op };
        put_multi_header(out, op.code(), 0);
        shape.put_success(out, std::slice::from_ref(result));
    }
    put_multi_end(out);
}

fn put_multi_success(out: &mut BytesMut, ops: &[OpCode], results: &[OpResult]) {
    for (op, result) in ops.iter().zip(results) {
        let put_header = |out: &mut BytesMut, op: OpCode| put_multi_header(out, op.code(), 0);
        match result {
            OpResult::Created(path, stat) => {
                let with_stat = *op != OpCode::Create;
                put_header(out, if with_stat { OpCode::Create2 } else { OpCode::Create });
                put_text(path, out);
                if with_stat {
                    put_stat(out, stat);
                }
            }
            OpResult::Set(stat) | OpResult::AclSet(stat) => {
                put_header(out, OpCode::SetData);
                put_stat(out, stat);
            }
            OpResult::Deleted => put_header(out, OpCode::Delete),
            OpResult::Checked => put_header(out, OpCode::Check),
        }
    }
    put_multi_end(out);
}

/// Appends the results of a multi whose operation at index `failed` was rejected with `err`.
pub(crate) fn put_multi_failure(out: &mut BytesMut, count: usize, failed: usize, err: i32) {
    for index in 0..count {
        put_multi_error(
            out,
            match index.cmp(&failed) {
                Ordering::Less => ErrorCode::Ok.code(),
                Ordering::Equal => err,
                Ordering::Greater => ErrorCode::RuntimeInconsistency.code(),
            },
        );
    }
    put_multi_end(out);
}

/// Appends the header of one result of a multi.
pub(crate) fn put_multi_header(out: &mut BytesMut, op: i32, err: i32) {
    MultiHeader { op, done: false, err }.encode(out);
}

/// Appends a failed operation of a multi.
pub(crate) fn put_multi_error(out: &mut BytesMut, err: i32) {
    put_multi_header(out, OpCode::Error.code(), err);
    out.put_i32(err);
}

/// Appends the end of the results of a multi.
pub(crate) fn put_multi_end(out: &mut BytesMut) {
    MultiHeader { op: OpCode::Error.code(), done: true, err: -1 }.encode(out);
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::{Buf, Bytes};
    use jute::{MultiResponse, MultiResult, ReplyHeader, Response};
    use tree::{EventKind, Zxid};

    fn frame(mut out: BytesMut) -> (ReplyHeader, Bytes) {
        assert_eq!(out.get_i32() as usize, out.len());
        let mut frame = out.freeze();
        let header = ReplyHeader::decode(&mut frame).expect("a header");
        (header, frame)
    }

    #[test]
    fn a_stat_is_encoded_as_in_jute() {
        let stat = Stat {
            czxid: Zxid(1),
            mzxid: Zxid(2),
            ctime_ms: 3,
            mtime_ms: 4,
            version: 5,
            cversion: 6,
            aversion: 7,
            ephemeral_owner: 8,
            data_length: 9,
            num_children: 10,
            pzxid: Zxid(11),
        };
        let wire = jute::Stat {
            czxid: 1,
            mzxid: 2,
            ctime: 3,
            mtime: 4,
            version: 5,
            cversion: 6,
            aversion: 7,
            ephemeral_owner: 8,
            data_length: 9,
            num_children: 10,
            pzxid: 11,
        };
        let (mut ours, mut jutes) = (BytesMut::new(), BytesMut::new());
        put_stat(&mut ours, &stat);
        wire.encode(&mut jutes);
        assert_eq!(ours, jutes);
    }

    #[test]
    fn zk_3_8_events_carry_the_zxid_of_their_transaction() {
        for (zxid, shown) in [(Some(Zxid(0x42)), 0x42), (None, -1)] {
            let mut out = BytesMut::new();
            put_event(&mut out, false, &WatchEvent { kind: EventKind::DataChanged, path: "/a".into(), zxid });
            let (header, mut body) = frame(out);
            assert_eq!(header, ReplyHeader { xid: -1, zxid: shown, err: 0 });
            let event = jute::WatcherEvent::decode(&mut body).expect("an event");
            assert_eq!((event.event_type, event.state, event.path.as_str()), (3, 3, "/a"));
            assert!(body.is_empty());
        }
    }

    #[test]
    fn multi_results_can_be_decoded_by_the_codec() {
        let stat = Stat { version: 3, ..Stat::default() };
        let ops = vec![OpCode::Create, OpCode::CreateTtl, OpCode::SetData, OpCode::Delete, OpCode::Check];
        let results = [
            OpResult::Created("/a".into(), stat),
            OpResult::Created("/b".into(), stat),
            OpResult::Set(stat),
            OpResult::Deleted,
            OpResult::Checked,
        ];
        let mut out = BytesMut::new();
        put_reply(&mut out, false, 7, 9, 0, |out| Shape::Multi(ops).put_success(out, &results));
        let (_, mut body) = frame(out);
        let Ok(Response::Multi(MultiResponse { results })) =
            Response::decode(OpCode::Multi.code(), &mut body)
        else {
            panic!("no multi response");
        };
        assert!(body.is_empty());
        assert!(matches!(&results[0], MultiResult::Create(created) if created.path == "/a"));
        assert!(matches!(&results[1], MultiResult::Create2(created) if created.stat.version == 3));
        assert!(matches!(&results[2], MultiResult::SetData(stat) if stat.version == 3));
        assert_eq!(results[3..], [MultiResult::Delete, MultiResult::Check]);
    }
}
