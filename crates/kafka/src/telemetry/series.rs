//! The last metrics that a client pushed, with Prometheus names and labels.
//!
//! Invariants: every name starts with `kafka_client_`, so a client cannot forge server metrics. Labels are
//! unique, and a client cannot override those that identify it. A series has at most [`SERIES_BYTES_MAX`]
//! bytes of text.
use super::otlp::{self, Malformed, Point};
use std::collections::BTreeMap;

/// How long the name and the labels of a series may be together.
pub(super) const SERIES_BYTES_MAX: usize = 1024;

/// The labels that identify a client.
pub const CLIENT_LABELS: [&str; 5] =
    ["client_id", "client_instance_id", "client_software_name", "client_software_version", "principal"];

/// Labels that Prometheus reserves.
const RESERVED_LABELS: [&str; 4] = ["job", "instance", "le", "quantile"];

/// A metric's name with labels.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Series {
    pub name: String,
    /// The labels set by the client, sorted by name.
    pub labels: Vec<(String, String)>,
}

/// The value of a series.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Reading {
    pub value: f64,
    /// Whether it is monotonic.
    pub is_counter: bool,
}

/// The series of one client.
pub type Readings = BTreeMap<Series, Reading>;

/// Returns the readings after a push, limited to `room` series that match `prefixes`, and the number of points dropped for their
/// size or count.
pub(super) fn take_in(
    data: &[u8],
    prefixes: &[String],
    before: &Readings,
    room: usize,
) -> Result<(Readings, u64), Malformed> {
    let (mut readings, mut dropped) = (Readings::new(), 0);
    otlp::read(data, |point| {
        if !prefixes.iter().any(|prefix| prefix == "*" || point.name.starts_with(prefix.as_str())) {
            return;
        }
        let Some(series) = (readings.len() < room).then(|| series(&point)).flatten() else {
            dropped += 1;
            return;
        };
        let so_far = before.get(&series).filter(|_| point.kind.is_delta).map_or(0.0, |known| known.value);
        readings.insert(series, Reading { value: so_far + point.value, is_counter: point.kind.is_counter });
    })?;
    Ok((readings, dropped))
}

fn series(point: &Point<'_, '_>) -> Option<Series> {
    let label_bytes: usize = point.attributes.iter().map(|(name, value)| name.len() + value.len()).sum();
    if point.name.len() + label_bytes > SERIES_BYTES_MAX {
        return None;
    }
    let is_free = |name: &str| {
        name.starts_with(|first: char| first.is_ascii_alphabetic())
            && !CLIENT_LABELS.contains(&name)
            && !RESERVED_LABELS.contains(&name)
    };
    // Prometheus treats a label with an empty value as absent.
    let labels = point.attributes.iter().filter(|(_, value)| !value.is_empty());
    let labels = labels.map(|(name, value)| (plain(name), (*value).to_owned()));
    let labels: BTreeMap<String, String> = labels.filter(|(name, _)| is_free(name)).collect();
    let name = plain(point.name.strip_prefix("org.apache.kafka.").unwrap_or(point.name));
    Some(Series { name: format!("kafka_client_{name}"), labels: labels.into_iter().collect() })
}

fn plain(name: &str) -> String {
    name.chars().map(|letter| if letter.is_ascii_alphanumeric() { letter } else { '_' }).collect()
}
