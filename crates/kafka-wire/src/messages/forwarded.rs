//! The requests that nodes forward to the quorum leader in an Envelope (key 58), and their responses: Zoolog's own schemas in
//! Kafka's encoding. One envelope carries all requests queued on a node, in submission order. Znode strings are byte fields here,
//! because Kafka's strings are limited to 32,767 bytes.

use crate::table::messages;
use crate::{Bytes, ErrorCode, Few, Str};

messages! {
    ForwardedWrites [0] flexible [0+] {
        cluster_id: Option<Str> [0+] null[0+];
        node_id: i32 [0+];
        incarnation: i64 [0+];
        leader_epoch: i32 [0+];
        touched_sessions: Vec<i64> [0+];
        first_seq: i64 [0+];
        requests: Vec<ForwardedWrite> [0+];
        after_seq: i64 [0+] tag 0 [0+];
        reconfigs: Vec<ForwardedReconfig> [0+] tag 1 [0+];
        supported_level: i16 [0+] tag 2 [0+];
    }

    ForwardedReconfig {
        auth: Vec<ForwardedId> [0+];
        joining: Option<Bytes> [0+] null[0+];
        leaving: Option<Bytes> [0+] null[0+];
        new_members: Option<Bytes> [0+] null[0+];
        config_id: i64 [0+];
    }

    ForwardedWrite {
        kind: i8 [0+];
        session: i64 [0+];
        auth: Few<ForwardedId> [0+];
        ops: Few<ForwardedOp> [0+];
        timeout_ms: i32 [0+];
        password_digest: Bytes [0+];
    }

    ForwardedId {
        scheme: Bytes [0+];
        id: Bytes [0+];
    }

    ForwardedOp {
        kind: i8 [0+];
        path: Bytes [0+];
        data: Option<Bytes> [0+] null[0+];
        version: i32 [0+];
        mode: i32 [0+];
        has_ttl: bool [0+];
        ttl_ms: i64 [0+];
        acl: Few<ForwardedAcl> [0+];
        cversion: i32 [0+] tag 0 [0+];
    }

    ForwardedAcl {
        perms: i32 [0+];
        scheme: Bytes [0+];
        id: Bytes [0+];
    }

    ForwardedResults [0] flexible [0+] {
        error_code: ErrorCode [0+];
        decisions: Vec<ForwardedResult> [0+];
        supported_level: i16 [0+] tag 0 [0+];
    }

    ForwardedResult {
        kind: i8 [0+];
        position: i64 [0+];
        error: i32 [0+];
        index: i32 [0+];
        plan: Few<ForwardedPlan> [0+];
    }

    ForwardedPlan {
        kind: i8 [0+];
        change: i32 [0+];
    }
}
