//! Commands that describe the server: its statistics, configuration and environment.
use super::{Fields, of};
use crate::four_letter;
use crate::frontend::{Frontend, Role, VERSION};
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// `monitor`: the metrics of `mntr`, without their prefix.
pub(super) async fn numbers(frontend: &Arc<Frontend>) -> Fields {
    let text = four_letter::numbers(frontend).await;
    let pairs = text.lines().filter_map(|line| line.strip_prefix("zk_")?.split_once('\t'));
    pairs.map(|(key, value)| (key.to_owned(), number_or_text(value))).collect()
}

fn number_or_text(text: &str) -> Value {
    let whole = text.parse::<i64>().map(Value::from);
    whole.or_else(|_| text.parse::<f64>().map(Value::from)).unwrap_or_else(|_| text.into())
}

/// `server_stats`.
pub(super) async fn stats(frontend: &Arc<Frontend>) -> Fields {
    let (stats, role) = (&frontend.stats, frontend.role().await);
    let status = frontend.ensemble.status();
    let size = four_letter::data_bytes(frontend).await;
    let (last, min, max) = stats.response_size.last_min_max();
    let responses = json!({ "last_buffer_size": last, "min_buffer_size": min, "max_buffer_size": max });
    let mut fields = of([
        ("version", VERSION.into()),
        ("read_only", frontend.read_only.is_on().into()),
        (
            "server_stats",
            json!({
                "packets_sent": stats.sent.load(Relaxed),
                "packets_received": stats.received.load(Relaxed),
                "client_response_stats": &responses,
                "server_state": role.name(),
                "min_latency": stats.latency.min(),
                "avg_latency": stats.latency.average(),
                "max_latency": stats.latency.max(),
                "last_processed_zxid": status.last_zxid.0,
                "data_dir_size": size,
                "log_dir_size": size,
                "outstanding_requests": frontend.outstanding(),
                "num_alive_client_connections": frontend.connection_count(),
                "auth_failed_count": stats.auth_failed.load(Relaxed),
                "fsync_threshold_exceed_count": frontend.ensemble.measures().slow_fsyncs.count(),
                "non_mtlslocal_conn_count": stats.plaintext_local.load(Relaxed),
                "non_mtlsremote_conn_count": stats.plaintext_remote.load(Relaxed),
                "uptime": frontend.uptime_ms(),
                "provider_null": false,
            }),
        ),
        ("client_response", responses),
        ("node_count", status.znodes.into()),
    ]);
    if let Role::Leader(_) = role {
        let (last, min, max) = frontend.ensemble.measures().proposal_bytes.last_min_max();
        let proposals = json!({ "last_buffer_size": last, "min_buffer_size": min, "max_buffer_size": max });
        fields.insert("proposal_stats".to_owned(), proposals);
    }
    fields
}

/// `configuration`.
pub(super) fn configuration(frontend: &Frontend) -> Fields {
    let (config, ensemble) = (&frontend.config, frontend.ensemble.config());
    let dir = ensemble.dir.display().to_string();
    let mut fields = of([
        ("client_port", frontend.addresses().client.map_or(-1, |address| i32::from(address.port())).into()),
        ("data_dir", dir.as_str().into()),
        ("data_log_dir", dir.into()),
        ("tick_time", ensemble.tick_ms.into()),
        ("max_client_cnxns", config.max_client_cnxns.into()),
        ("min_session_timeout", ensemble.session_timeout_min_ms.into()),
        ("max_session_timeout", ensemble.session_timeout_max_ms.into()),
        ("server_id", ensemble.node_id.into()),
        ("client_port_listen_backlog", config.client_port_listen_backlog.map_or(-1, i64::from).into()),
    ]);
    if let Some(quorum) = &config.quorum {
        fields.extend(of([
            ("init_limit", quorum.init_limit.into()),
            ("sync_limit", quorum.sync_limit.into()),
            ("election_port", quorum.election_port.into()),
            ("quorum_port", quorum.quorum_port.into()),
            ("peer_type", u8::from(frontend.is_observer()).into()),
        ]));
    }
    fields
}

/// `dirs`.
pub(super) async fn dir_sizes(frontend: &Arc<Frontend>) -> Fields {
    let size = four_letter::data_bytes(frontend).await;
    of([("datadir_size", size.into()), ("logdir_size", size.into())])
}

/// `environment`: the lines of `envi`.
pub(super) fn environment(frontend: &Frontend) -> Fields {
    let text = four_letter::environment(&*frontend.world.disk);
    let pairs = text.lines().filter_map(|line| line.split_once('='));
    pairs.map(|(key, value)| (key.to_owned(), value.into())).collect()
}

/// `last_snapshot`. Like Apache, it reports -1 if there is none.
pub(super) fn last_snapshot(frontend: &Frontend) -> Fields {
    let (zxid, seconds) =
        frontend.ensemble.last_snapshot().map_or((-1, -1), |(zxid, time_ms)| (zxid.0, time_ms / 1_000));
    of([("zxid", format!("{zxid:x}").into()), ("timestamp", seconds.into())])
}

/// `set_trace_mask`. Like `stmk`, it has no effect.
pub(super) fn trace_mask(query: &str) -> (Fields, Option<String>) {
    match query.split('&').find_map(|pair| pair.strip_prefix("traceMask=")?.parse::<i64>().ok()) {
        Some(mask) => (of([("tracemask", mask.into())]), None),
        None => (Fields::new(), Some("set_trace_mask needs a number, as in ?traceMask=306".to_owned())),
    }
}
