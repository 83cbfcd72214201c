//! `connections`: each client with its statistics.
use super::{Fields, of};
use crate::connection::{Connection, Snapshot};
use crate::four_letter;
use crate::frontend::Frontend;
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// All connections, with TLS connections listed separately. `brief` omits the session fields.
pub(super) fn all(frontend: &Frontend, brief: bool) -> Fields {
    let (secure, plain): (Vec<_>, Vec<_>) =
        frontend.connections().into_iter().partition(|connection| connection.secure.load(Relaxed));
    let list =
        |connections: Vec<Arc<Connection>>| connections.iter().map(|it| one(frontend, it, brief)).collect();
    of([("connections", list(plain)), ("secure_connections", list(secure))])
}

fn one(frontend: &Frontend, connection: &Connection, brief: bool) -> Value {
    let snapshot = connection.snapshot();
    let interest = four_letter::interest(&snapshot);
    let Snapshot { stats, session, outstanding, .. } = snapshot;
    let mut info = json!({
        "remote_socket_address": connection.remote().to_string(),
        "interest_ops": interest,
        "outstanding_requests": outstanding,
        "packets_received": stats.received,
        "packets_sent": stats.sent,
    });
    if brief {
        return info;
    }
    let last_response_time =
        if stats.last_response_ms == 0 { 0 } else { frontend.to_wall_ms(stats.last_response_ms) };
    let more = json!({
        "session_id": session.map_or(0, |session| session.id.0),
        "last_operation": stats.last_operation(),
        "established": connection.established_wall_ms(),
        "session_timeout": session.map_or(0, |session| session.timeout_ms),
        "last_cxid": stats.last_cxid,
        "last_zxid": stats.last_zxid,
        "last_response_time": last_response_time,
        "last_latency": stats.last_latency,
        "min_latency": stats.min_latency(),
        "avg_latency": stats.average_latency(),
        "max_latency": stats.max_latency,
    });
    if let (Some(info), Value::Object(more)) = (info.as_object_mut(), more) {
        info.extend(more);
    }
    info
}
