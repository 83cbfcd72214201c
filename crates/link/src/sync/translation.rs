//! Computes a topic's configuration in one cluster from that in the other, although the two have different defaults.
//!
//! Invariants: a topic keeps its records at least as long as in the cluster that orders its writes. A default that protects data
//! is never replaced by a weaker one.
use controller::config::{self, BrokerConfig, ConfigMap, validate_topic_config};
use std::collections::BTreeSet;

pub(super) const RETENTION_KEYS: [&str; 3] = ["cleanup.policy", "retention.bytes", "retention.ms"];
pub(crate) const MIN_ISR_KEY: &str = "min.insync.replicas";
pub(crate) const SIZE_KEY: &str = "max.message.bytes";
pub(super) const TIERED_KEY: &str = "remote.storage.enable";

/// Which values of a key can replace a given one without a loss for clients or their data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Substitute {
    Equal,
    Higher,
    Lower,
}

impl Substitute {
    /// Whether `other` can replace `value`. `false` is lower than `true`.
    pub(crate) fn accepts(self, value: &str, other: &str) -> bool {
        let number = |text: &str| text.parse().ok().or_else(|| text.parse::<bool>().ok().map(i64::from));
        match (self, number(value).zip(number(other))) {
            (Substitute::Higher, Some((value, other))) => other >= value,
            (Substitute::Lower, Some((value, other))) => other <= value,
            _ => other == value,
        }
    }
}

/// The keys for which a cluster's default becomes an override in the other cluster, unless the default there can replace it.
/// The flush settings are not among them, because as overrides they would stop the flush of every record.
const INHERITED: [(&str, Substitute); 14] = [
    ("cleanup.policy", Substitute::Equal),
    ("compression.type", Substitute::Equal),
    ("delete.retention.ms", Substitute::Equal),
    ("max.compaction.lag.ms", Substitute::Equal),
    (SIZE_KEY, Substitute::Equal),
    ("message.timestamp.after.max.ms", Substitute::Equal),
    ("message.timestamp.before.max.ms", Substitute::Equal),
    ("message.timestamp.type", Substitute::Equal),
    ("min.compaction.lag.ms", Substitute::Equal),
    (MIN_ISR_KEY, Substitute::Higher),
    ("retention.bytes", Substitute::Equal),
    ("retention.ms", Substitute::Equal),
    ("segment.ms", Substitute::Lower),
    ("unclean.leader.election.enable", Substitute::Lower),
];

/// The configuration of a resource at the source.
#[derive(Clone, Debug, Default)]
pub(crate) struct SourceConfig {
    pub(crate) overrides: ConfigMap,
    /// The defaults of the keys without an override.
    pub(crate) inherited: ConfigMap,
}

impl SourceConfig {
    pub(crate) fn value(&self, key: &str) -> Option<&String> {
        self.overrides.get(key).or(self.inherited.get(key))
    }

    /// Whether the source's `cleanup.policy` includes `compact`, if it is known.
    pub(crate) fn compacts(&self) -> Option<bool> {
        self.value("cleanup.policy").map(|it| it.to_ascii_lowercase().contains("compact"))
    }

    /// On how many replicas the source guarantees an acknowledged record of a topic that has `replicas`.
    pub(crate) fn min_isr(&self, replicas: usize) -> usize {
        self.value(MIN_ISR_KEY).and_then(|it| it.parse::<usize>().ok()).unwrap_or(1).min(replicas)
    }
}

/// The effective configuration of a local topic with these overrides.
pub(super) fn effective(broker: &BrokerConfig, overrides: &ConfigMap, replicas: usize) -> ConfigMap {
    let entries = config::describe_topic(broker, overrides, replicas, None);
    entries.into_iter().filter_map(|it| Some((it.name, it.value?))).collect()
}

/// This cluster's defaults of the inherited keys, as far as the source must follow them. The source has its own rule for a
/// `min.insync.replicas` that is not set here.
fn defaults(broker: &BrokerConfig) -> ConfigMap {
    defaults_for(broker, 1)
}

/// This cluster's defaults of the inherited keys for a topic with this many replicas.
pub(crate) fn defaults_for(broker: &BrokerConfig, replicas: usize) -> ConfigMap {
    let keys = INHERITED.map(|(key, _)| key);
    let entries = config::describe_topic(broker, &ConfigMap::new(), replicas, Some(&keys));
    entries.into_iter().filter_map(|it| Some((it.name, it.value?))).collect()
}

/// Whether a topic that inherits `value` in one cluster needs an override where the default is `default`.
pub(crate) fn needs_override(key: &str, value: &str, default: &str) -> bool {
    INHERITED.iter().any(|(name, substitute)| *name == key && !substitute.accepts(value, default))
}

/// A topic with fewer replicas than `min.insync.replicas` would reject every write with `acks=all`.
fn limited(key: &str, value: &str, replicas: usize) -> String {
    match key == MIN_ISR_KEY && value.parse().is_ok_and(|minimum: usize| minimum > replicas) {
        true => replicas.to_string(),
        false => value.to_owned(),
    }
}

/// Throttles name the brokers of one cluster.
fn is_throttle(key: &str) -> bool {
    key.ends_with(".replication.throttled.replicas")
}

/// The overrides of a copy whose source does not reveal its configuration.
pub(super) fn unlimited_retention() -> ConfigMap {
    RETENTION_KEYS
        .into_iter()
        .zip(["delete", "-1", "-1"])
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect()
}

/// The overrides of a copy that now has `current`, and the source's entries that this cluster rejects.
pub(crate) fn translate(
    broker: &BrokerConfig,
    source: &SourceConfig,
    current: &ConfigMap,
    replicas: usize,
) -> (ConfigMap, ConfigMap) {
    let overrides = source.overrides.iter().filter(|(key, _)| !is_throttle(key));
    let mut wanted: ConfigMap =
        overrides.map(|(key, value)| (key.clone(), limited(key, value, replicas))).collect();
    for (key, default) in defaults_for(broker, replicas) {
        let value = source.inherited.get(&key).map(|value| limited(&key, value, replicas));
        if let Some(value) = value.filter(|value| needs_override(&key, value, &default)) {
            wanted.insert(key, value);
        }
    }
    // Disabling tiered storage would delete this cluster's objects.
    for (key, value) in current {
        if is_throttle(key) || (key == TIERED_KEY && value.eq_ignore_ascii_case("true")) {
            wanted.insert(key.clone(), value.clone());
        }
    }
    // This value fences a cluster that its clients are leaving.
    if wanted.get(SIZE_KEY).is_some_and(|it| it == "0") {
        keep(&mut wanted, current, SIZE_KEY);
    }
    if validate_topic_config(broker, &wanted).is_ok() {
        return (wanted, ConfigMap::new());
    }
    let mut accepted = ConfigMap::new();
    // A value can be valid only together with a later one, so rejected entries get a second try.
    for _ in 0..2 {
        wanted.retain(|key, value| {
            accepted.insert(key.clone(), value.clone());
            validate_topic_config(broker, &accepted).is_err() && accepted.remove(key).is_some()
        });
    }
    if RETENTION_KEYS.iter().any(|key| wanted.contains_key(*key)) {
        accepted.extend(unlimited_retention());
    }
    (accepted, wanted)
}

pub(super) fn keep(wanted: &mut ConfigMap, current: &ConfigMap, key: &str) {
    wanted.remove(key);
    wanted.extend(current.get(key).map(|value| (key.to_owned(), value.clone())));
}

/// The overrides with which the source creates a local topic. `their_defaults` has the source's defaults, as far as they are known.
pub(super) fn overrides_at_source(
    broker: &BrokerConfig,
    ours: &ConfigMap,
    their_defaults: &ConfigMap,
    their_replicas: usize,
) -> ConfigMap {
    let mut wanted = defaults(broker);
    wanted.retain(|key, value| match their_defaults.get(key) {
        Some(default) => needs_override(key, &limited(key, value, their_replicas), default),
        // The source may not know the other keys. They follow once the new topic shows its defaults.
        None => INHERITED.contains(&(key.as_str(), Substitute::Equal)) && !key.ends_with(".max.ms"),
    });
    wanted.extend(ours.clone());
    wanted.retain(|key, _| !is_throttle(key));
    wanted.iter().map(|(key, value)| (key.clone(), limited(key, value, their_replicas))).collect()
}

/// The changes that make the source's topic behave like the local one. `None` removes an override.
pub(super) fn changes_at_source(
    broker: &BrokerConfig,
    (ours, our_replicas): (&ConfigMap, usize),
    (theirs, their_replicas): (&SourceConfig, usize),
    their_defaults: &ConfigMap,
) -> Vec<(String, Option<String>)> {
    let (copied, our_defaults) = (translate(broker, theirs, ours, our_replicas).0, defaults(broker));
    let keys: BTreeSet<&String> = copied.keys().chain(ours.keys()).chain(our_defaults.keys()).collect();
    let mut changes = Vec::new();
    for key in keys {
        let limit = |value: &String| limited(key, value, their_replicas);
        let is_overridden = theirs.overrides.contains_key(key);
        let needs = |value: &str, default: &String| needs_override(key, value, default);
        let wanted = match (ours.get(key), our_defaults.get(key).map(limit)) {
            (Some(value), _) if copied.get(key) == Some(value) => continue,
            (Some(value), _) => Some(limit(value)),
            // The override was never copied, so it was not removed here.
            (None, _) if is_overridden && !copied.contains_key(key) => continue,
            (None, Some(value)) if is_overridden => {
                their_defaults.get(key).is_none_or(|default| needs(&value, default)).then_some(value)
            }
            (None, Some(value)) => {
                theirs.inherited.get(key).is_some_and(|default| needs(&value, default)).then_some(value)
            }
            (None, None) => None,
        };
        if theirs.overrides.get(key) != wanted.as_ref() {
            changes.push((key.clone(), wanted));
        }
    }
    changes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(text: &str) -> ConfigMap {
        let pairs = text.split_whitespace().filter_map(|it| it.split_once('='));
        pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    fn broker(text: &str) -> BrokerConfig {
        BrokerConfig::from_file(map(text)).expect("valid settings").0
    }

    fn source(overrides: &str, inherited: &str) -> SourceConfig {
        SourceConfig { overrides: map(overrides), inherited: map(inherited) }
    }

    #[test]
    fn a_copy_inherits_the_defaults_that_protect_its_data_and_no_weaker_ones() {
        for (ours, theirs, replicas, expected) in [
            ("", "min.insync.replicas=2", 3, ""),
            ("", "min.insync.replicas=3", 3, "min.insync.replicas=3"),
            ("min.insync.replicas=1", "min.insync.replicas=2", 3, "min.insync.replicas=2"),
            ("", "min.insync.replicas=3", 2, "min.insync.replicas=2"),
            ("", "min.insync.replicas=2", 1, ""),
            ("min.insync.replicas=2", "min.insync.replicas=1", 3, ""),
            ("", "unclean.leader.election.enable=true", 3, ""),
            (
                "unclean.leader.election.enable=true",
                "unclean.leader.election.enable=false",
                3,
                "unclean.leader.election.enable=false",
            ),
            ("", "flush.ms=1000 segment.ms=1000 segment.bytes=2000000", 3, "segment.ms=1000"),
            ("", "flush.messages=10", 3, ""),
            ("", "retention.ms=-1", 3, "retention.ms=-1"),
        ] {
            let (wanted, rejected) = translate(&broker(ours), &source("", theirs), &map(""), replicas);
            assert_eq!((wanted, rejected), (map(expected), map("")), "{ours} / {theirs}");
        }
    }

    #[test]
    fn a_new_topic_at_the_source_gets_the_defaults_of_this_cluster() {
        let (broker, ours) = (broker("log.retention.ms=-1 min.insync.replicas=3"), map("segment.ms=5"));
        let theirs = defaults(&BrokerConfig::default());
        let expected = map("retention.ms=-1 min.insync.replicas=2 segment.ms=5");
        assert_eq!(overrides_at_source(&broker, &ours, &theirs, 2), expected);
        assert_eq!(overrides_at_source(&broker, &ours, &map(""), 2)["retention.ms"], "-1");
    }

    #[test]
    fn a_new_topic_at_the_source_is_tiered_like_the_local_one() {
        let (broker, ours) =
            (BrokerConfig::default(), map("remote.storage.enable=true local.retention.ms=5"));
        assert_eq!(overrides_at_source(&broker, &ours, &defaults(&broker), 1), ours);
    }

    #[test]
    fn the_source_follows_the_effective_values_and_then_stays_unchanged() {
        let unlimited = "log.retention.ms=-1";
        for (settings, ours, (overrides, default), known_default, expected) in [
            // An override was removed here.
            (unlimited, "", ("retention.ms=5", "retention.ms=7"), true, "retention.ms=-1"),
            (unlimited, "", ("retention.ms=5", "retention.ms=-1"), true, ""),
            (unlimited, "", ("retention.ms=5", "retention.ms=-1"), false, "retention.ms=-1"),
            (unlimited, "", ("", "retention.ms=7"), true, "retention.ms=-1"),
            (unlimited, "retention.ms=7", ("", "retention.ms=7"), true, ""),
            ("", "", ("segment.bytes=2000000", ""), true, ""),
            // A copy can lack this override.
            ("", "", ("", "min.insync.replicas=2"), true, ""),
            ("", "min.insync.replicas=3", ("", "min.insync.replicas=1"), true, "min.insync.replicas=2"),
            ("", "", ("max.message.bytes=0 unknown=1", ""), true, "max.message.bytes=0 unknown=1"),
        ] {
            let (broker, ours, mut overrides) = (broker(settings), map(ours), map(overrides));
            let known = if known_default { map(default) } else { map("") };
            for is_repeated in [false, true] {
                let mut theirs = SourceConfig { overrides: overrides.clone(), inherited: map(default) };
                theirs.inherited.retain(|key, _| !overrides.contains_key(key));
                for (key, value) in changes_at_source(&broker, (&ours, 3), (&theirs, 2), &known) {
                    assert!(!is_repeated, "{key} changes again");
                    overrides.remove(&key);
                    overrides.extend(value.map(|value| (key, value)));
                }
                assert_eq!(overrides, map(expected), "{settings} / {ours:?} / {default}");
            }
        }
    }
}
