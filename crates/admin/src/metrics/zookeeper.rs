//! The `mntr` values, under the names of Apache ZooKeeper's Prometheus provider and those that JMX-based dashboards expect.
use super::exposition::{Exposition, Kind};
use base::Histogram;
use ensemble::{Ensemble, Mode};
use std::collections::BTreeMap;

/// The counters. The provider does not add `_total` to them.
const COUNTERS: [&str; 25] = [
    "diff_count",
    "snap_count",
    "revalidate_count",
    "response_bytes",
    "watch_bytes",
    "stale_sessions_expired",
    "learner_proposal_received_count",
    "learner_commit_received_count",
    "sync_processor_request_queued",
    "digest_mismatches_count",
    "bytes_received_count",
    "commit_count",
    "connection_drop_count",
    "connection_rejected",
    "connection_request_count",
    "connection_revalidate_count",
    "looking_count",
    "sessionless_connections_expired",
    "auth_failed_count",
    "proposal_count",
    "ensemble_auth_success",
    "ensemble_auth_fail",
    "ensemble_auth_skip",
    "unsuccessful_handshake",
    "throttled_ops",
];
/// What `mntr` shows with count and sum, and in part with percentiles.
const SUMMARIES: [&str; 18] = [
    "quorum_ack_latency",
    "proposal_latency",
    "proposal_ack_creation_latency",
    "commit_propagation_latency",
    "sync_processor_queue_flush_time_ms",
    "sync_processor_batch_size",
    "startup_snap_load_time",
    "startup_txns_loaded",
    "startup_txns_load_time",
    "follower_sync_time",
    "unavailable_time",
    "connection_token_deficit",
    "readlatency",
    "updatelatency",
    "node_created_watch_count",
    "node_deleted_watch_count",
    "node_changed_watch_count",
    "node_children_watch_count",
];
/// Summaries that `mntr` shows for each top-level znode or node ID.
const SUMMARY_SETS: [&str; 3] = ["read_per_namespace", "write_per_namespace", "ack_latency"];
/// How `mntr` calls quantiles.
const QUANTILES: [(&str, &str); 4] = [("p50", "0.5"), ("p95", "0.95"), ("p99", "0.99"), ("p999", "0.999")];
/// The JMX names that dashboards use for some of them.
const BEANS: [(&str, &str); 8] = [
    ("zookeeper_outstandingrequests", "outstanding_requests"),
    ("zookeeper_numaliveconnections", "num_alive_connections"),
    ("zookeeper_avgrequestlatency", "avg_latency"),
    ("zookeeper_minrequestlatency", "min_latency"),
    ("zookeeper_maxrequestlatency", "max_latency"),
    ("zookeeper_nodecount", "znode_count"),
    ("zookeeper_watchcount", "watch_count"),
    ("zookeeper_leaderuptime", "leader_uptime"),
];

/// Puts the numbers that `mntr` shows in `text`.
pub(super) fn put(out: &mut Exposition, text: &str) {
    let lines = text.lines().filter_map(|line| line.strip_prefix("zk_")?.split_once('\t'));
    let mut numbers: BTreeMap<&str, &str> = lines.filter(|(_, value)| value.parse::<f64>().is_ok()).collect();
    // `put_measures` reports these, also where `mntr` does not.
    numbers.remove("unrecoverable_error_count");
    numbers.remove("quorum_size");
    let is_of_summary = |key: &str| key.split_once('_').is_some_and(|(_, rest)| is_summary(rest));
    let hides_names = out.hides_names();
    let is_hidden = |key: &str| hides_names && key.ends_with("_per_namespace");
    numbers.retain(|key, _| !is_hidden(key));
    for set in SUMMARY_SETS {
        let samples = numbers.iter().filter(|(key, _)| !is_of_summary(key)).filter_map(|(key, count)| {
            let namespace = key.strip_prefix("cnt_")?.strip_suffix(set)?.strip_suffix('_')?;
            Some((namespace, *numbers.get(format!("sum_{namespace}_{set}").as_str())?, *count))
        });
        out.summary_set(set, &samples.collect::<Vec<_>>());
        numbers.retain(|key, _| !key.ends_with(set) || is_of_summary(key));
    }
    for (key, value) in numbers.iter().filter(|(key, _)| !is_of_summary(key)) {
        let kind =
            if COUNTERS.contains(key) || key.starts_with("op_count_") { Kind::Counter } else { Kind::Gauge };
        out.one(kind, &name(key), value);
    }
    for summary in SUMMARIES {
        let number = |prefix: &str| numbers.get(format!("{prefix}_{summary}").as_str())?.parse().ok();
        let quantiles: Vec<(&str, u64)> =
            QUANTILES.iter().filter_map(|(prefix, quantile)| Some((*quantile, number(prefix)?))).collect();
        out.summary(summary, &quantiles, number("sum").unwrap_or(0), number("cnt").unwrap_or(0));
    }
    for (bean, key) in BEANS {
        if let Some(value) = numbers.get(key) {
            out.one(Kind::Gauge, bean, value);
        }
    }
    for (bean, key) in [("nodecount", "znode_count"), ("watchcount", "watch_count")] {
        if let Some(value) = numbers.get(key) {
            out.one(Kind::Gauge, &format!("zookeeper_inmemorydatatree_{bean}"), value);
        }
    }
}

/// The measures that are not in [`SUMMARIES`] are put by [`put_measures`].
fn is_summary(name: &str) -> bool {
    SUMMARIES.contains(&name)
        || matches!(
            name,
            "fsynctime" | "snapshottime" | "election_time" | "dbinittime" | "propagation_latency"
        )
}

/// Converts a key to a valid Prometheus name. Quota metrics contain user-defined paths.
fn name(key: &str) -> String {
    let mut name: String = key
        .chars()
        .map(|c| if c.is_ascii_alphanumeric() || c == '_' || c == ':' { c } else { '_' })
        .collect();
    if name.starts_with(|first: char| first.is_ascii_digit()) {
        name.insert(0, '_');
    }
    name
}

/// Writes the node's ensemble metrics.
pub(super) fn put_measures(out: &mut Exposition, ensemble: &Ensemble) {
    let measures = ensemble.measures();
    for (name, histogram) in [
        ("fsynctime", &measures.flush_ms),
        ("snapshottime", &measures.snapshot_ms),
        ("election_time", &measures.election_ms),
        ("dbinittime", &measures.load_ms),
        ("propagation_latency", &measures.propagation_ms),
    ] {
        put_histogram(out, name, histogram);
    }
    out.one(Kind::Counter, "unrecoverable_error_count", measures.fatal_errors.count());
    let (mode, voters) = ensemble.standing();
    // A standalone node is its own quorum.
    let voters = if mode == Mode::Standalone { 1 } else { voters };
    for name in ["quorum_size", "zookeeper_quorumsize", "zookeeper_status_quorumsize"] {
        out.one(Kind::Gauge, name, voters);
    }
    out.one(Kind::Gauge, "zookeeper_ticktime", ensemble.config().tick_ms);
}

fn put_histogram(out: &mut Exposition, name: &str, histogram: &Histogram) {
    let quantiles = [("0.5", 500), ("0.9", 900), ("0.95", 950), ("0.99", 990)];
    let quantiles = quantiles.map(|(quantile, per_mille)| (quantile, histogram.percentile(per_mille)));
    out.summary(name, &quantiles, histogram.tally().sum(), histogram.tally().count());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ack_latency_has_a_sample_for_each_node_even_where_names_are_hidden() {
        let mut out = Exposition::without_names();
        let text = "zk_cnt_2_ack_latency\t3\nzk_sum_2_ack_latency\t12\nzk_max_2_ack_latency\t9\nzk_cnt_quorum_ack_latency\t4\n\
                    zk_sum_quorum_ack_latency\t5\nzk_cnt_a_read_per_namespace\t1\nzk_sum_a_read_per_namespace\t1\n";
        put(&mut out, text);
        let text = out.into_text();
        assert!(
            text.contains("summary\nack_latency_sum{key=\"2\"} 12\nack_latency_count{key=\"2\"} 3\n#"),
            "{text}"
        );
        assert!(text.contains("quorum_ack_latency_sum 5\nquorum_ack_latency_count 4\n"), "{text}");
        assert!(!text.contains("max_2") && !text.contains("per_namespace"), "{text}");
    }

    #[test]
    fn numbers_of_mntr_get_their_types_and_texts_are_left_out() {
        let mut out = Exposition::default();
        let text = "zk_version\t3.9.5\nzk_znode_count\t12\nzk_connection_rejected\t3\nzk_a.b_quota_count_limit_per_namespace\t5\n\
                    zk_p99_readlatency\t4\nzk_cnt_readlatency\t9\nzk_sum_readlatency\t20\nzk_avg_readlatency\t2.2\nzk_max_fsynctime\t8\n";
        put(&mut out, text);
        let text = out.into_text();
        for line in [
            "znode_count 12",
            "zookeeper_nodecount 12",
            "zookeeper_inmemorydatatree_nodecount 12",
            "# TYPE connection_rejected counter\nconnection_rejected 3",
            "a_b_quota_count_limit_per_namespace 5",
            "# TYPE readlatency summary\nreadlatency{quantile=\"0.99\"} 4\nreadlatency_sum 20\nreadlatency_count 9",
        ] {
            assert!(text.contains(line), "{line} in {text}");
        }
        assert!(
            !text.contains("3.9.5") && !text.contains("max_fsynctime") && !text.contains("avg_readlatency")
        );
    }
}
