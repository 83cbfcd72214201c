//! The metrics that Kafka clients have pushed to this node (KIP-714), each with labels that identify the client.
use super::exposition::{Exposition, Kind, Label};
use kafka::telemetry::{CLIENT_LABELS, Reading, TelemetryMetrics};
use std::collections::BTreeMap;
use std::fmt;

/// A number as Prometheus writes it.
struct Number(f64);

impl fmt::Display for Number {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            f64::INFINITY => f.write_str("+Inf"),
            f64::NEG_INFINITY => f.write_str("-Inf"),
            other => other.fmt(f),
        }
    }
}

pub(super) fn put(out: &mut Exposition, numbers: &TelemetryMetrics) {
    out.one(Kind::Gauge, "kafka_server_client_metrics_instance_count", numbers.clients.len());
    out.one(Kind::Counter, "kafka_server_client_metrics_dropped_total", numbers.dropped);
    let mut families: BTreeMap<&str, Vec<(Vec<Label<'_>>, Reading)>> = BTreeMap::new();
    for client in &numbers.clients {
        for (series, reading) in client.readings.iter() {
            let client_labels = CLIENT_LABELS.into_iter().zip(client.labels.iter().map(String::as_str));
            let own = series.labels.iter().map(|(name, value)| (name.as_str(), value.as_str()));
            families.entry(&series.name).or_default().push((client_labels.chain(own).collect(), *reading));
        }
    }
    for (name, samples) in families {
        // Clients may disagree about a metric's type.
        let kind =
            if samples.iter().all(|(_, reading)| reading.is_counter) { Kind::Counter } else { Kind::Gauge };
        out.family(kind, name, samples.into_iter().map(|(labels, reading)| (labels, Number(reading.value))));
    }
}
