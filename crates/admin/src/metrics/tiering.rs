//! Tiered storage under Kafka's names. A partition's leader reports its sizes, and the controller reports deletions.
use super::exposition::{Exposition, Kind, Named};
use broker::{Broker, PartitionMetrics, RemoteLogStatus, RemoteMetrics};

const PREFIX: &str = "kafka_server_brokertopicmetrics_";
/// Exporters use either suffix.
const COUNTER_SUFFIXES: [&str; 2] = ["persec", "_total"];

/// `replicas` must be grouped by topic.
pub(super) fn put(out: &mut Exposition, broker: &Broker, replicas: &[PartitionMetrics]) {
    let led = broker.remote_logs();
    put_sizes(out, &led);
    put_operations(out, replicas);
    // These have no topic label, so that alerts also work on unauthenticated scrapes.
    let stalled = led.iter().filter(|it| it.metrics.is_stalled).count();
    out.one(Kind::Gauge, "zoolog_remote_stalled_partitions", stalled);
    let wait_ms = led.iter().map(|it| it.metrics.stalled_ms).max().unwrap_or(0);
    out.one(Kind::Gauge, "zoolog_remote_upload_wait_seconds", wait_ms / 1000);
    let Some(tiering) = broker.tiering() else { return };
    out.one(Kind::Gauge, "zoolog_remote_cache_bytes", tiering.cache_bytes());
    let deletions = tiering.deletion_metrics();
    for suffix in COUNTER_SUFFIXES {
        out.one(Kind::Counter, &format!("{PREFIX}remotedeleterequests{suffix}"), deletions.requests);
        out.one(Kind::Counter, &format!("{PREFIX}remotedeleteerrors{suffix}"), deletions.errors);
    }
}

fn put_sizes(out: &mut Exposition, led: &[RemoteLogStatus]) {
    let topics = led.chunk_by(|one, next| one.topic == next.topic);
    let topics: Vec<_> = topics.map(|all| (Named::topic(&all[0].topic), all)).collect();
    let mut put = |name: &str, value: fn(&RemoteLogStatus) -> u64| {
        let samples = topics.iter().map(|(topic, all)| (topic, sum(all.iter().map(value))));
        out.of_each(Kind::Gauge, &format!("{PREFIX}{name}"), samples);
    };
    put("remotelogsizebytes", |it| it.log.bytes());
    put("remotelogmetadatacount", |it| (it.log.segments.len() + it.log.expired.len()) as u64);
    put("remotecopylagbytes", |it| it.metrics.lag_bytes);
    put("remotecopylagsegments", |it| it.metrics.lag_segments);
    put("remotedeletelagbytes", |it| sum(it.log.expired.iter().map(|segment| segment.bytes)));
    put("remotedeletelagsegments", |it| it.log.expired.len() as u64);
}

fn put_operations(out: &mut Exposition, replicas: &[PartitionMetrics]) {
    let topics = replicas.chunk_by(|one, next| one.topic == next.topic);
    let tiered = topics.filter(|all| all.iter().any(|it| it.remote.is_some()));
    let topics: Vec<_> = tiered.map(|all| (Named::topic(&all[0].topic), all)).collect();
    let mut put = |name: &str, value: fn(RemoteMetrics) -> u64| {
        for suffix in COUNTER_SUFFIXES {
            let samples = topics
                .iter()
                .map(|(topic, all)| (topic, sum(all.iter().filter_map(|it| it.remote).map(value))));
            out.of_each(Kind::Counter, &format!("{PREFIX}{name}{suffix}"), samples);
        }
    };
    put("remotecopybytes", |it| it.copies.bytes);
    put("remotecopyrequests", |it| it.copies.requests);
    put("remotecopyerrors", |it| it.copies.errors);
    put("remotefetchbytes", |it| it.fetches.bytes);
    put("remotefetchrequests", |it| it.fetches.requests);
    put("remotefetcherrors", |it| it.fetches.errors);
    put("buildremotelogauxstaterequests", |it| it.bootstraps.requests);
    put("buildremotelogauxstateerrors", |it| it.bootstraps.errors);
}

fn sum(values: impl Iterator<Item = u64>) -> u64 {
    values.fold(0, u64::saturating_add)
}
