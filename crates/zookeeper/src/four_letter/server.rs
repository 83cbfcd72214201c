//! `srvr`, `stat`, `cons` and the two resets.
use super::text::{java_address, java_double, put};
use crate::connection::{Connection, Snapshot};
use crate::frontend::{Frontend, Role, VERSION};
use std::sync::atomic::Ordering::Relaxed;

/// Read and write interest, with the values of Java's `SelectionKey`.
const INTEREST_READ: u8 = 1;
const INTEREST_WRITE: u8 = 4;

/// `srvr`.
pub(super) async fn server(frontend: &Frontend) -> String {
    let mut text = version_line();
    put_numbers(&mut text, frontend, frontend.role().await);
    text.push_str(&migration(frontend));
    put_problems(&mut text, frontend);
    text
}

/// The guidance during a migration, for `zoolog status`.
pub(super) fn migration(frontend: &Frontend) -> String {
    let Some(status) = frontend.ensemble.migration_status() else { return String::new() };
    let minimum = frontend.ensemble.minimum_apache_zxid();
    status.lines() + &minimum.map(|zxid| format!("Migration minimum zxid: {zxid}\n")).unwrap_or_default()
}

/// Adds a last line for `zoolog status` if the node has problems. It omits their subjects, because `srvr` needs no authentication.
pub(super) fn put_problems(text: &mut String, frontend: &Frontend) {
    let kinds: Vec<&str> = frontend.world.problems.counts().into_iter().map(|(kind, _)| kind).collect();
    if !kinds.is_empty() {
        let node = frontend.ensemble.config().node_id;
        text.push_str(&format!("Problems of node {node}: {}\n", kinds.join(", ")));
    }
}

/// `stat`.
pub(super) async fn statistics(frontend: &Frontend) -> String {
    let role = frontend.role().await;
    let mut text = version_line();
    text.push_str("Clients:\n");
    for connection in frontend.connections() {
        put_connection(&mut text, frontend, &connection, true);
        text.push('\n');
    }
    text.push('\n');
    put_numbers(&mut text, frontend, role);
    text
}

/// `cons`.
pub(super) fn connections(frontend: &Frontend) -> String {
    let mut text = String::new();
    for connection in frontend.connections() {
        put_connection(&mut text, frontend, &connection, false);
        text.push('\n');
    }
    text.push('\n');
    text
}

/// `crst`.
pub(super) fn reset_connections(frontend: &Frontend) -> String {
    for connection in frontend.connections() {
        connection.reset_stats();
    }
    String::from("Connection stats reset.\n")
}

/// `srst`.
pub(super) fn reset(frontend: &Frontend) -> String {
    frontend.stats.reset();
    frontend.ensemble.measures().reset();
    frontend.ensemble.with_watches(|watches| watches.triggered().for_each(|(_, tally)| tally.reset()));
    String::from("Server stats reset.\n")
}

fn version_line() -> String {
    format!("Zookeeper version: {VERSION}\n")
}

fn put_numbers(text: &mut String, frontend: &Frontend, role: Role) {
    let stats = &frontend.stats;
    let status = frontend.ensemble.status();
    put!(
        text,
        "Latency min/avg/max: {}/{}/{}\n",
        stats.latency.min(),
        java_double(stats.latency.average()),
        stats.latency.max()
    );
    put!(text, "Received: {}\nSent: {}\n", stats.received.load(Relaxed), stats.sent.load(Relaxed));
    put!(text, "Connections: {}\nOutstanding: {}\n", frontend.connection_count(), frontend.outstanding());
    put!(text, "Zxid: {}\nMode: {}\n", status.last_zxid, role.name());
    put!(text, "Node count: {}\n", status.znodes);
    if let Role::Leader(_) = role {
        let (last, min, max) = frontend.ensemble.measures().proposal_bytes.last_min_max();
        put!(text, "Proposal sizes last/min/max: {last}/{min}/{max}\n");
    }
}

/// The interest set of a connection's socket.
pub(crate) fn interest(connection: &Snapshot) -> u8 {
    if connection.is_four_letter_command {
        return 0;
    }
    let reads = if connection.throttled { 0 } else { INTEREST_READ };
    reads | if connection.unwritten > 0 { INTEREST_WRITE } else { 0 }
}

fn put_connection(text: &mut String, frontend: &Frontend, connection: &Connection, brief: bool) {
    let snapshot = connection.snapshot();
    let interest = interest(&snapshot);
    let Snapshot { stats, session, outstanding, .. } = snapshot;
    put!(
        text,
        " {}[{interest:x}](queued={outstanding},recved={},sent={}",
        java_address(connection.remote()),
        stats.received,
        stats.sent
    );
    if !brief && let Some(session) = session {
        put!(
            text,
            ",sid=0x{:x},lop={},est={},to={}",
            session.id.0,
            stats.last_operation(),
            connection.established_wall_ms(),
            session.timeout_ms
        );
        if stats.last_cxid >= 0 {
            put!(text, ",lcxid=0x{:x}", stats.last_cxid);
        }
        let last_response =
            if stats.last_response_ms == 0 { 0 } else { frontend.to_wall_ms(stats.last_response_ms) };
        put!(
            text,
            ",lzxid=0x{:x},lresp={last_response},llat={},minlat={},avglat={},maxlat={}",
            stats.last_zxid,
            stats.last_latency,
            stats.min_latency(),
            stats.average_latency(),
            stats.max_latency
        );
    }
    text.push(')');
}
