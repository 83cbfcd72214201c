//! Warnings and errors for keys that have no effect here, are misspelt, or are rejected by this server.
//!
//! Invariant: a setting is applied, rejected or named in a warning, never silently ignored.
use super::def::{ConfigDef, ConfigType, Origin};
use super::effect::Effect;
use super::error::ConfigError;
use super::layers::ConfigMap;
use super::registry::{broker_config_or_listener_override, closest_key, listener_override_base};
use super::value::parse_value;

/// Broker settings that the server reads at start only, although Kafka changes them at run time.
pub const STATIC_HERE: &[&str] = &["config.providers", "listener.security.protocol.map", "listeners"];

/// Whether the server reads the key at start only, although Kafka changes it at run time; also if it is set for one listener.
pub(super) fn is_static_here(key: &str) -> bool {
    STATIC_HERE.contains(&listener_override_base(key).unwrap_or(key))
}

/// Broker settings that a request may set, as in Kafka, but whose new value has no observable effect on a running node.
const NOT_LIVE: &[&str] =
    &["sasl.mechanism.inter.broker.protocol", "ssl.keystore.type", "ssl.truststore.type"];

/// Broker settings whose new value applies only to work that starts later: a round of background work, a leader change, the opening of logs.
pub const DEFERRED: &[&str] = &[
    "log.cleaner.dedupe.buffer.size",
    "log.cleaner.threads",
    "log.scrub.bytes.per.second",
    "log.scrub.interval.ms",
    "log.set.aside.retention.bytes",
    "log.set.aside.retention.ms",
    "num.recovery.threads.per.data.dir",
    "num.replica.fetchers",
];

/// Whether a dynamic value of this broker key takes effect at once.
pub fn is_live(def: &ConfigDef) -> bool {
    def.effect.acts()
        && !def.is_read_only()
        && !is_static_here(def.name)
        && !DEFERRED.contains(&def.name)
        && !NOT_LIVE.contains(&def.name)
        && built_in(def).is_none()
}

/// Keys that name the Java code that accepts or identifies clients, with the values that this server implements. Ignoring another value
/// could admit a client that the plug-in rejects, or give it another name than the ACLs use.
const ACCESS_PLUGINS: &[(&str, &[&str])] = &[
    (
        "principal.builder.class",
        &["org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder"],
    ),
    ("ssl.engine.factory.class", &["org.apache.kafka.common.security.ssl.DefaultSslEngineFactory"]),
    ("ssl.trustmanager.algorithm", &["PKIX", "SunPKIX", "SunX509", "X509", "X.509"]),
];

fn built_in(def: &ConfigDef) -> Option<&'static [&'static str]> {
    ACCESS_PLUGINS.iter().find(|(name, _)| *name == def.name).map(|(_, values)| *values)
}

/// Rejects a setting that controls access or client identity if it would have no effect.
pub(super) fn access_refusal(def: &ConfigDef, key: &str, value: &str) -> Option<ConfigError> {
    let value = value.trim();
    if built_in(def)
        .is_some_and(|known| !value.is_empty() && !known.iter().any(|it| it.eq_ignore_ascii_case(value)))
    {
        let reason = "Java plug-ins cannot be loaded, and ignoring this one would change which clients are accepted or their names; remove the key";
        return Some(ConfigError::NotSupported { key: key.to_owned(), value: value.to_owned(), reason });
    }
    let is_for_access = def.effect.acts() && (def.name.starts_with("ssl.") || def.name.starts_with("sasl."));
    (is_for_access && key.starts_with("listener.name.") && key.contains(char::is_uppercase)).then(|| {
        ConfigError::Conflict(format!(
            "{key} would have no effect, because the prefix must be in lowercase; write {} or remove the key",
            key.to_lowercase()
        ))
    })
}

/// The keys whose per-listener overrides take effect (`listener.name.X.max.connections`).
const HOLD_FOR_ONE_LISTENER: &[&str] =
    &["connections.max.reauth.ms", "max.connection.creation.rate", "max.connections"];

/// A warning about a setting that is kept and shown, but does not have its documented effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigWarning {
    /// The key as it was written.
    pub key: String,
    text: String,
    reason: Option<&'static str>,
}

impl std::fmt::Display for ConfigWarning {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.reason {
            Some(reason) => write!(f, "{} has no effect: {reason}", self.text),
            None => f.write_str(&self.text),
        }
    }
}

impl ConfigWarning {
    /// The warning about an unsupported key that is accepted, because the node has no port that it would protect.
    pub fn unused(key: &str) -> ConfigWarning {
        let reason = "not supported, but accepted because no port of this node is affected";
        ConfigWarning { key: key.to_owned(), text: key.to_owned(), reason: Some(reason) }
    }

    /// A warning about a key, with a custom text.
    pub fn new(key: &str, text: String) -> ConfigWarning {
        ConfigWarning { key: key.to_owned(), text, reason: None }
    }

    /// The warning about a key that neither ZooKeeper nor Kafka has.
    pub fn unknown(key: &str) -> ConfigWarning {
        let guess = closest_key(key).map(|meant| format!(". Did you mean {meant}?")).unwrap_or_default();
        let text = format!("{key} is not a ZooKeeper or Kafka configuration key; it is ignored{guess}");
        ConfigWarning::new(key, text)
    }

    /// The warning about a value that does nothing, if this one does nothing.
    pub fn idle(def: &ConfigDef, key: &str, value: &str) -> Option<ConfigWarning> {
        let reason = def.effect.ineffective_reason(value)?;
        let setting = match def.effect {
            Effect::Only(..) => format!("{key}={}", value.trim()),
            _ => key.to_owned(),
        };
        Some(ConfigWarning { key: key.to_owned(), text: setting, reason: Some(reason) })
    }

    /// Whether two warnings can be merged into one line, because both settings have no effect for the same reason.
    pub fn has_same_reason(&self, other: &ConfigWarning) -> bool {
        self.reason.is_some() && self.reason == other.reason
    }

    /// One line about settings whose warnings are alike.
    pub fn join(alike: &[ConfigWarning]) -> String {
        match alike {
            [] => String::new(),
            [only] => only.to_string(),
            [others @ .., last] => {
                let others: Vec<&str> = others.iter().map(|warning| warning.text.as_str()).collect();
                let reason = last.reason.unwrap_or_default();
                format!("{} and {} have no effect: {reason}", others.join(", "), last.text)
            }
        }
    }
}

/// The rejection of a value, if this server rejects it.
pub(super) fn refusal(def: &ConfigDef, key: &str, value: &str) -> Option<ConfigError> {
    let reason = match def.effect {
        Effect::Refused(reason) => reason,
        Effect::RefusedUnless(values, reason) => Effect::Only(values, reason).ineffective_reason(value)?,
        _ => return access_refusal(def, key, value),
    };
    let value = value.trim();
    let is_enabled = match def.config_type {
        ConfigType::Boolean => value.eq_ignore_ascii_case("true"),
        _ => !value.is_empty(),
    };
    is_enabled.then(|| ConfigError::NotSupported { key: key.to_owned(), value: value.to_owned(), reason })
}

/// The first setting that this server rejects, by the rows that `find` knows.
pub(super) fn find_refusal(
    configs: &ConfigMap,
    find: fn(&str) -> Option<&'static ConfigDef>,
) -> Option<ConfigError> {
    configs.iter().find_map(|(key, value)| refusal(find(key)?, key, value))
}

/// Older names of keys, with their current equivalents.
const OLDER_NAMES: &[(&str, &[&str])] = &[
    ("delegation.token.master.key", &["delegation.token.secret.key"]),
    (
        "log.message.timestamp.difference.max.ms",
        &["log.message.timestamp.after.max.ms", "log.message.timestamp.before.max.ms"],
    ),
    ("zookeeper.session.timeout.ms", &["broker.session.timeout.ms"]),
];

/// The settings of a file, classified into accepted settings, warnings and errors.
#[derive(Debug, Default)]
pub(super) struct ClassifiedSettings {
    pub(super) kept: ConfigMap,
    pub(super) warnings: Vec<ConfigWarning>,
    pub(super) errors: Vec<ConfigError>,
    /// Keys of TLS and SASL with their rejections, which apply only if a listener uses that protocol.
    pub(super) conditional: Vec<(String, ConfigError)>,
}

/// Classifies the settings of a file.
pub(super) fn classify(file: ConfigMap) -> ClassifiedSettings {
    let mut classified = ClassifiedSettings::default();
    for (key, value) in file {
        if classified.keeps(&key, &value) {
            classified.kept.insert(key, value);
        }
    }
    for (older, newer) in OLDER_NAMES {
        classified.rename(older, newer);
    }
    classified
}

impl ClassifiedSettings {
    /// Whether a setting is good enough to be kept.
    fn keeps(&mut self, key: &str, value: &str) -> bool {
        let Some(def) = broker_config_or_listener_override(key) else {
            self.warnings.push(ConfigWarning::unknown(key));
            return true;
        };
        if let Some(refused) = refusal(def, key, value) {
            if def.name.starts_with("ssl.") || def.name.starts_with("sasl.") {
                self.conditional.push((key.to_owned(), refused));
            } else {
                self.errors.push(refused);
            }
            return false;
        }
        self.warnings.extend(ineffective_setting(def, key, value));
        match check_value(key, value) {
            Ok(()) => true,
            // Kafka 4 doesn't know the key, so it starts with any value of it.
            Err(error) if def.origin == Origin::OlderKafka => {
                if def.effect.acts() {
                    self.warnings.push(ConfigWarning::new(key, format!("{key} is ignored: {error}")));
                }
                false
            }
            Err(error) => {
                self.errors.push(error);
                false
            }
        }
    }

    /// Copies the value of an older key to those of its newer equivalents that are not set.
    fn rename(&mut self, older: &str, newer: &[&str]) {
        let Some(value) = self.kept.get(older).cloned() else { return };
        let (set, unset): (Vec<&str>, Vec<&str>) =
            newer.iter().copied().partition(|key| self.kept.contains_key(*key));
        if !set.is_empty() {
            let text = format!(
                "{older} is the older name of {}, which is also set and takes precedence",
                set.join(" and ")
            );
            self.warnings.push(ConfigWarning::new(older, text));
        }
        for key in unset {
            self.kept.insert(key.to_owned(), value.clone());
        }
    }
}

/// The warning for a setting that has no effect, either in general or because it was set for one listener but applies only
/// globally.
pub(super) fn ineffective_setting(def: &ConfigDef, key: &str, value: &str) -> Option<ConfigWarning> {
    let for_one_listener = || {
        let all = listener_override_base(key).filter(|all| !holds_for_one_listener(all))?;
        let text = format!("{key} has no effect: {all} applies to all listeners together");
        Some(ConfigWarning::new(key, text))
    };
    ConfigWarning::idle(def, key, value).or_else(for_one_listener)
}

fn holds_for_one_listener(key: &str) -> bool {
    HOLD_FOR_ONE_LISTENER.contains(&key) || key.starts_with("sasl.") || key.starts_with("ssl.")
}

/// Rejects a value that the row of its key does not allow. Keys without a row take every value.
pub(super) fn check_value(key: &str, value: &str) -> Result<(), ConfigError> {
    let Some(def) = broker_config_or_listener_override(key) else { return Ok(()) };
    match parse_value(def, value) {
        Err(ConfigError::InvalidValue { value, allowed, .. }) => {
            Err(ConfigError::invalid(key, value, allowed))
        }
        other => other.map(|_| ()),
    }
}
