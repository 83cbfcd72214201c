//! Client property files: librdkafka's names for the Java client's keys, and warnings about keys that have no effect.
use base::properties::Properties;

/// Java keys with their librdkafka equivalents.
const SYNONYMS: [(&str, &str); 7] = [
    ("bootstrap.servers", "metadata.broker.list"),
    ("sasl.mechanism", "sasl.mechanisms"),
    ("ssl.truststore.location", "ssl.ca.location"),
    ("ssl.truststore.certificates", "ssl.ca.pem"),
    ("ssl.keystore.location", "ssl.certificate.location"),
    ("ssl.keystore.certificate.chain", "ssl.certificate.pem"),
    ("ssl.keystore.key", "ssl.key.pem"),
];

/// The other connection keys that are read, or whose value is detected.
const KNOWN: [&str; 26] = [
    "security.protocol",
    "sasl.jaas.config",
    "sasl.username",
    "sasl.password",
    "sasl.oauthbearer.client.credentials.client.id",
    "sasl.oauthbearer.client.credentials.client.secret",
    "sasl.oauthbearer.client.id",
    "sasl.oauthbearer.client.secret",
    "sasl.oauthbearer.extensions",
    "sasl.oauthbearer.header.urlencode",
    "sasl.oauthbearer.method",
    "sasl.oauthbearer.scope",
    "sasl.oauthbearer.token.endpoint.url",
    "ssl.key.location",
    "ssl.key.password",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.truststore.password",
    "ssl.truststore.type",
    "ssl.protocol",
    "ssl.enabled.protocols",
    "ssl.cipher.suites",
    "ssl.endpoint.identification.algorithm",
    "ssl.hostnameverification",
    "ssl.client.enable",
    "java.security.auth.login.config",
];

/// The last value of a key or of its librdkafka equivalent. Case is ignored: ZooKeeper writes `trustStore`.
pub fn value<'a>(properties: &'a Properties, key: &str) -> Option<&'a str> {
    let synonym = SYNONYMS.iter().find(|(java, _)| *java == key).map_or(key, |(_, other)| other);
    let mut entries = properties.entries().iter().rev();
    entries.find(|it| it.key.eq_ignore_ascii_case(key) || it.key == synonym).map(|it| it.value.trim())
}

/// A warning for each connection key that is ignored. Such files also tune producers and consumers, which is harmless.
pub fn warnings(properties: &Properties) -> Vec<String> {
    if properties.is_empty() {
        return vec!["the file contains no settings".to_owned()];
    }
    let ignored = properties.effective().filter(|entry| {
        let key = entry.key.to_ascii_lowercase();
        let key = key.strip_prefix("zookeeper.").or(key.strip_prefix("schema.registry.")).unwrap_or(&key);
        let mut words = key.split(|c: char| !c.is_ascii_alphabetic());
        words.any(|word| ["bootstrap", "security", "sasl", "ssl"].contains(&word))
            && !KNOWN.contains(&key)
            && !SYNONYMS.iter().any(|(java, other)| key == *java || key == *other)
    });
    ignored
        .map(|it| format!("line {}: the key {:?} is not supported and is ignored", it.line, it.key))
        .collect()
}
