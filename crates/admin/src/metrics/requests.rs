//! Requests of Kafka clients: how many, how long, through which listener.
use super::exposition::{Exposition, Kind};
use kafka::{FrontendMetrics, QUANTILES};

/// How the quantiles are written, in their order.
const QUANTILE_NAMES: [&str; QUANTILES.len()] = ["0.50", "0.75", "0.95", "0.98", "0.99", "0.999"];

pub(super) fn put(out: &mut Exposition, frontend: &FrontendMetrics) {
    let requests = frontend.requests();
    let counts = requests.iter().map(|(api, numbers)| ([("request", api.as_str())], numbers.count));
    out.family(Kind::Counter, "kafka_network_requestmetrics_requestspersec", counts);
    let times = requests.iter().flat_map(|(api, numbers)| {
        let quantiles = QUANTILE_NAMES.into_iter().zip(numbers.total_ms);
        quantiles.map(|(quantile, ms)| ([("request", api.as_str()), ("quantile", quantile)], ms))
    });
    out.family(Kind::Gauge, "kafka_network_requestmetrics_totaltimems", times);
    let connections = frontend.connections();
    for name in ["socketservermetrics", "socket_server_metrics"] {
        let samples = connections.iter().map(|(listener, count)| ([("listener", &**listener)], *count));
        out.family(Kind::Gauge, &format!("kafka_server_{name}_connection_count"), samples);
    }
}
