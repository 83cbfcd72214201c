//! Environment variables of the container image that match no configuration key.
//!
//! Invariant: such a variable stops the start if it concerns security, because the node would be more open than its operator intends.
use super::diagnostic::{Entry, Origin};
use super::keys::is_known;
use super::loading::Loading;

/// How the parts of a key about security begin.
const SECURITY_WORDS: [&str; 16] = [
    "acl",
    "auth",
    "enforce",
    "jaas",
    "kerberos",
    "keystore",
    "mtls",
    "oauth",
    "password",
    "principal",
    "sasl",
    "secur",
    "ssl",
    "tls",
    "truststore",
    "user",
];
/// Prefixes of keys, without their dots, that are common in Compose files and do not protect Apache's servers either. They configure
/// clients in the container, or nothing.
const HARMLESS: [&str; 9] = [
    "confluentlicense",
    "confluentmetrics",
    "confluentsupport",
    "confluenttelemetry",
    "jaasloginrenew",
    "jmx",
    "kafkarest",
    "requireclientauthscheme",
    "zookeepersasl",
];

/// Whether an unknown key looks like an attempt to secure the node.
pub(crate) fn is_unknown_security_setting(key: &str, value: &str) -> bool {
    let lower = key.to_ascii_lowercase();
    let letters = lower.replace('.', "");
    // ZOOKEEPER_SASL_ENABLED is for the readiness check of Confluent's images.
    let is_harmless = lower == "sasl.enabled" || HARMLESS.iter().any(|prefix| letters.starts_with(prefix));
    let is_off = ["", "false", "no", "none"].contains(&value.to_ascii_lowercase().as_str());
    let names_security = match lower.contains("protocol") || lower.ends_with("listeners") {
        true => {
            ["SASL", "SSL", "TLS", "SCRAM"].iter().any(|word| value.contains(word)) || lower.contains("sasl")
        }
        false => {
            lower.split(['.', '_', '-']).any(|part| SECURITY_WORDS.iter().any(|word| part.starts_with(word)))
        }
    };
    names_security && !is_off && !is_harmless && !is_known(key)
}

impl Loading {
    /// Drops variables that only supply a value to `${provider:NAME}`. Call it before those references are resolved.
    pub(super) fn drop_referenced_variables(&mut self) {
        let values: String = self.entries.iter().map(|entry| entry.value.as_str()).collect();
        self.entries.retain(|entry| match &entry.origin {
            Origin::Variable(name) => is_known(&entry.key) || !values.contains(&format!(":{name}}}")),
            _ => true,
        });
    }

    pub(super) fn refuse_unknown_security_variables(&mut self) {
        for Entry { key, value, origin, .. } in self.entries.clone() {
            if matches!(origin, Origin::Variable(_)) && is_unknown_security_setting(&key, &value) {
                let text = format!(
                    "{key} looks like a security setting, but is not a ZooKeeper or Kafka key; correct or remove the variable"
                );
                self.refuse_at(&origin, text);
            }
        }
    }
}
