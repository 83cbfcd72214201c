//! A subscription to clients' metrics (KIP-714): which clients push which metrics, and how often.
use super::def::ConfigDef;
use super::describe::{ConfigEntry, ConfigSource, ConfigSynonym};
use super::error::ConfigError;
use super::layers::ConfigMap;
use super::tables::CLIENT_METRICS_KEYS;
use super::value::{ConfigValue, parse_value};
use security::JavaPattern;

/// The client properties that `match` can select on.
pub const CLIENT_PROPERTIES: [&str; 6] = [
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];

#[derive(Clone, Debug)]
pub struct MetricsSubscription {
    /// `metrics`
    pub prefixes: Vec<String>,
    /// `interval.ms`
    pub interval_ms: i32,
    /// `match`: an index into [`CLIENT_PROPERTIES`], and the pattern for that property.
    patterns: Vec<(usize, JavaPattern)>,
}

impl MetricsSubscription {
    /// The default interval at which clients push metrics or refresh their subscription.
    pub const DEFAULT_INTERVAL_MS: i32 = 300_000;

    /// The subscription that these settings make.
    pub fn new(configs: &ConfigMap) -> Result<MetricsSubscription, ConfigError> {
        let mut subscription = MetricsSubscription {
            prefixes: Vec::new(),
            interval_ms: MetricsSubscription::DEFAULT_INTERVAL_MS,
            patterns: Vec::new(),
        };
        for (key, text) in configs {
            let unknown = || ConfigError::UnknownKey { scope: "client metrics", key: key.clone() };
            // Kafka rejects a key and an interval as a bad request, and a pattern as a bad setting.
            let value = row(key).ok_or_else(unknown).and_then(|def| parse_value(def, text));
            match value.map_err(|error| ConfigError::DynamicUpdate(Box::new(error)))? {
                ConfigValue::Int(interval_ms) => subscription.interval_ms = interval_ms,
                ConfigValue::List(patterns) if key == "match" => {
                    subscription.patterns =
                        patterns.iter().map(|one| pattern(one)).collect::<Result<_, _>>()?;
                }
                ConfigValue::List(prefixes) => subscription.prefixes = prefixes,
                _ => {}
            }
        }
        Ok(subscription)
    }

    /// Whether it matches a client with these [`CLIENT_PROPERTIES`].
    pub fn matches_client(&self, properties: &[&str; CLIENT_PROPERTIES.len()]) -> bool {
        self.patterns.iter().all(|(property, pattern)| pattern.matches(properties[*property]))
    }
}

fn pattern(text: &str) -> Result<(usize, JavaPattern), ConfigError> {
    let illegal =
        |why: &str| ConfigError::Conflict(format!("Illegal client matching pattern: {text} ({why})"));
    let (name, pattern) = text.split_once('=').ok_or_else(|| illegal("expected PROPERTY=PATTERN"))?;
    let property = CLIENT_PROPERTIES.iter().position(|known| *known == name.trim());
    let property =
        property.ok_or_else(|| illegal(&format!("valid properties: {}", CLIENT_PROPERTIES.join(", "))))?;
    Ok((property, JavaPattern::new(pattern.trim()).map_err(|why| illegal(&why))?))
}

pub(super) fn row(key: &str) -> Option<&'static ConfigDef> {
    CLIENT_METRICS_KEYS.iter().find(|def| def.name == key)
}

/// The DescribeConfigs entries of a subscription.
pub(super) fn entries(configs: &ConfigMap) -> impl Iterator<Item = ConfigEntry> {
    CLIENT_METRICS_KEYS.iter().map(|def| {
        let own = configs.get(def.name);
        let name = def.name.to_owned();
        let value = own.map(String::as_str).or(def.default).map(str::to_owned);
        let source = if own.is_some() { ConfigSource::ClientMetrics } else { ConfigSource::Default };
        let synonym = own.map(|_| ConfigSynonym { name: name.clone(), value: value.clone(), source });
        ConfigEntry {
            name,
            value,
            source,
            is_sensitive: false,
            read_only: false,
            config_type: def.config_type.code(),
            documentation: Some(def.documentation),
            synonyms: synonym.into_iter().collect(),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(pairs: &[(&str, &str)]) -> Result<MetricsSubscription, ConfigError> {
        MetricsSubscription::new(&pairs.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect())
    }

    #[test]
    fn all_patterns_must_match_all_of_their_property() {
        let subscription = of(&[("match", "client_id=shop-.*, client_source_address=10\\.0\\..*")]).unwrap();
        let client = |id, address| ["i", id, "librdkafka", "2.16", address, "5000"];
        assert!(subscription.matches_client(&client("shop-1", "10.0.0.1")));
        assert!(!subscription.matches_client(&client("my-shop-1", "10.0.0.1")));
        assert!(!subscription.matches_client(&client("shop-1", "10.1.0.1")));
        assert!(of(&[]).unwrap().matches_client(&client("", "")));
    }

    #[test]
    fn refusals_have_the_codes_of_kafka() {
        for (key, value, code) in [
            ("interval.ms", "99", 42),
            ("interval.ms", "3600001", 42),
            ("metric", "*", 42),
            ("match", "client_id", 40),
            ("match", "user=a", 40),
            ("match", "client_id=a)(b", 40),
        ] {
            assert_eq!(of(&[(key, value)]).unwrap_err().code(), code, "{key}={value}");
        }
    }
}
