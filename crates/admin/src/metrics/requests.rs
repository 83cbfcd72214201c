//! Requests of Kafka clients: how many, how long, through which listener.
use super::exposition::{Exposition, Kind};
use kafka::{FrontendMetrics, QUANTILES, RequestMetrics, RequestTime};

/// How the quantiles are written, in their order.
const QUANTILE_NAMES: [&str; QUANTILES.len()] = ["0.50", "0.75", "0.95", "0.98", "0.99", "0.999"];

pub(super) fn put(out: &mut Exposition, frontend: &FrontendMetrics) {
    let requests = frontend.requests();
    let counts = requests.iter().map(|(api, numbers)| ([("request", api.as_str())], numbers.count));
    out.family(Kind::Counter, "kafka_network_requestmetrics_requestspersec", counts);
    let mut put = |name: &str, time: fn(&RequestMetrics) -> RequestTime| {
        let samples = requests.iter().flat_map(|(api, metrics)| {
            let quantiles = QUANTILE_NAMES.into_iter().zip(time(metrics).quantiles_ms);
            quantiles.map(|(quantile, ms)| ([("request", api.as_str()), ("quantile", quantile)], ms))
        });
        out.family(Kind::Gauge, &format!("kafka_network_requestmetrics_{name}timems"), samples);
    };
    put("total", |metrics| metrics.total);
    put("requestqueue", |metrics| metrics.queue);
    put("local", |metrics| metrics.local);
    put("remote", |metrics| metrics.remote);
    // The task that handles a request also sends its response.
    put("responsequeue", |_| RequestTime::default());
    put("responsesend", |metrics| metrics.send);
    let sums = requests.iter().flat_map(|(api, it)| {
        let phases = [("queue", it.queue), ("local", it.local), ("remote", it.remote), ("send", it.send)];
        phases
            .map(|(phase, time)| ([("request", api.as_str()), ("phase", phase)], time.sum_ms as f64 / 1000.0))
    });
    out.family(Kind::Counter, "zoolog_request_time_seconds_total", sums);
    let connections = frontend.connections();
    for name in ["socketservermetrics", "socket_server_metrics"] {
        let samples = connections.iter().map(|(listener, count)| ([("listener", &**listener)], *count));
        out.family(Kind::Gauge, &format!("kafka_server_{name}_connection_count"), samples);
    }
}
