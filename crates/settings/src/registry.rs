//! Finding a key's row, and the other names that a broker key goes by.
use std::sync::LazyLock;

use super::def::{ConfigDef, Origin};
use super::tables::{self, Section};

/// Topics take the keys of Kafka 4 and Zoolog's own.
static TOPIC: LazyLock<Vec<ConfigDef>> = LazyLock::new(|| {
    let mut rows = sorted(tables::TOPIC_SECTIONS);
    rows.retain(|row| row.origin != Origin::OlderKafka);
    rows
});
static GROUP: LazyLock<Vec<ConfigDef>> = LazyLock::new(|| sorted(tables::GROUP_SECTIONS));
static BROKER: LazyLock<Vec<ConfigDef>> = LazyLock::new(|| sorted(tables::BROKER_SECTIONS));
static ZOOKEEPER: LazyLock<Vec<ConfigDef>> = LazyLock::new(|| sorted(tables::ZOOKEEPER_SECTIONS));

fn sorted(sections: &'static [Section]) -> Vec<ConfigDef> {
    let mut rows: Vec<ConfigDef> = tables::rows(sections).copied().collect();
    rows.sort_by_key(|row| row.name);
    rows
}

/// Every topic key, sorted by name.
pub fn topic_configs() -> &'static [ConfigDef] {
    &TOPIC
}

/// Every group key, sorted by name.
pub fn group_configs() -> &'static [ConfigDef] {
    &GROUP
}

/// Every broker key, sorted by name: those of Kafka 4.3, its internal and dynamic-only ones, and those of ZooKeeper-mode
/// Kafka 3.9.
pub fn broker_configs() -> &'static [ConfigDef] {
    &BROKER
}

/// Every key of a ZooKeeper server, sorted by name, without the prefix `zookeeper.` of system properties.
pub fn zookeeper_configs() -> &'static [ConfigDef] {
    &ZOOKEEPER
}

/// The row of a key of a ZooKeeper server, with or without the prefix of system properties. `server.3` has the row of `server.N`.
pub fn zookeeper_config(name: &str) -> Option<&'static ConfigDef> {
    let name = name.strip_prefix(ZOOKEEPER_PREFIX).unwrap_or(name);
    let name = if name == "superDigest" { "DigestAuthenticationProvider.superDigest" } else { name };
    find(zookeeper_configs(), name).filter(|def| !def.name.ends_with(".N")).or_else(|| numbered(name))
}

/// The row of a key that ends with a number, or with a name where ZooKeeper allows one.
fn numbered(name: &str) -> Option<&'static ConfigDef> {
    let (family, own) = name.split_once('.')?;
    let fits = match family {
        "server" | "group" | "weight" => own.parse::<i64>().is_ok(),
        _ => !own.is_empty(),
    };
    fits.then(|| find(zookeeper_configs(), &format!("{family}.N"))).flatten()
}

/// What ZooKeeper puts in front of its keys when they are system properties.
const ZOOKEEPER_PREFIX: &str = "zookeeper.";

/// The longest unknown key for which a similar one is looked for.
const GUESSED_BYTES_MAX: usize = 100;

/// Suggests a known key for an unknown one: one that differs only in case or separators, or else in a letter or two.
pub fn closest_key(unknown: &str) -> Option<&'static str> {
    if unknown.len() > GUESSED_BYTES_MAX {
        return None;
    }
    let letters = |name: &str| name.replace(['.', '_', '-'], "").to_ascii_lowercase();
    let name = letters(unknown.strip_prefix(ZOOKEEPER_PREFIX).unwrap_or(unknown));
    // Some of Kafka's keys begin with the same prefix.
    let whole = letters(unknown);
    // One mistake in eight letters, so that short keys aren't taken for each other.
    let mistakes_max = (name.len() / 8).clamp(1, 3);
    broker_configs()
        .iter()
        .chain(zookeeper_configs())
        .filter(|def| !def.name.ends_with(".N"))
        .filter_map(|def| {
            let given = if def.name.starts_with(ZOOKEEPER_PREFIX) { &whole } else { &name };
            let known = letters(def.name);
            (given.len().abs_diff(known.len()) <= mistakes_max)
                .then(|| (strsim::osa_distance(given, &known), def.name))
        })
        .filter(|(count, _)| *count <= mistakes_max)
        .min_by_key(|(count, name)| (*count, name.starts_with(ZOOKEEPER_PREFIX), *name))
        .map(|(_, name)| name)
}

/// The row of a topic key.
pub fn topic_config(name: &str) -> Option<&'static ConfigDef> {
    find(topic_configs(), name)
}

/// The row of a group key.
pub fn group_config(name: &str) -> Option<&'static ConfigDef> {
    find(group_configs(), name)
}

/// The row of a broker key that is written without a listener's prefix.
pub fn broker_config(name: &str) -> Option<&'static ConfigDef> {
    find(broker_configs(), name)
}

/// The row that defines the values of `name`: that of the key itself, or of the key after `listener.name.<listener>.` and, for
/// SASL, `<mechanism>.`.
pub fn broker_config_or_listener_override(name: &str) -> Option<&'static ConfigDef> {
    broker_config(name).or_else(|| broker_config(listener_override_base(name)?))
}

fn find(rows: &'static [ConfigDef], name: &str) -> Option<&'static ConfigDef> {
    rows.binary_search_by_key(&name, |row| row.name).ok().and_then(|at| rows.get(at))
}

/// Keys that are written as `listener.name.<listener>.<mechanism>.<key>`.
const LISTENER_MECHANISM_KEYS: &[&str] = &[
    "sasl.jaas.config",
    "sasl.login.callback.handler.class",
    "sasl.login.class",
    "sasl.server.callback.handler.class",
    "connections.max.reauth.ms",
];

/// The key that `listener.name.<listener>.<...>` overrides for one listener.
pub(super) fn listener_override_base(name: &str) -> Option<&str> {
    let (_, base) = name.strip_prefix("listener.name.")?.split_once('.')?;
    let base = base.strip_prefix("oauthbearer.").filter(|key| key.starts_with("sasl.")).unwrap_or(base);
    Some(LISTENER_MECHANISM_KEYS.iter().find(|key| base.ends_with(*key)).copied().unwrap_or(base))
}

const LOG_ROLL: &[&str] = &["log.roll.ms", "log.roll.hours"];
const LOG_ROLL_JITTER: &[&str] = &["log.roll.jitter.ms", "log.roll.jitter.hours"];
const LOG_RETENTION: &[&str] = &["log.retention.ms", "log.retention.minutes", "log.retention.hours"];
const LOG_FLUSH: &[&str] = &["log.flush.interval.ms", "log.flush.scheduler.interval.ms"];

/// Broker keys that express the same setting in other units. The first one wins (`DynamicBrokerConfig.brokerConfigSynonyms`).
fn unit_synonyms(name: &str) -> Option<&'static [&'static str]> {
    [LOG_ROLL, LOG_ROLL_JITTER, LOG_RETENTION]
        .into_iter()
        .find(|names| names.contains(&name))
        .or_else(|| (name == "log.flush.interval.ms").then_some(LOG_FLUSH))
}

/// The names whose values decide the value of a broker key, in order: the key in all its units, or a listener's key and
/// the key that it overrides.
pub(super) fn broker_synonyms(name: &str) -> Vec<&str> {
    match (unit_synonyms(name), listener_override_base(name)) {
        (Some(names), _) => names.to_vec(),
        (None, Some(base)) => vec![name, base],
        (None, None) => vec![name],
    }
}

/// The names whose lower layers a value of `name` in a higher layer hides. A listener's key does not hide its base key.
pub(super) fn hidden_by(name: &str) -> Vec<&str> {
    unit_synonyms(name).map_or_else(|| vec![name], <[&str]>::to_vec)
}
