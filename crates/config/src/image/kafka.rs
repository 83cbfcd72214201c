//! The variables `KAFKA_*` of apache/kafka and confluentinc/cp-kafka.
use super::container::{Container, unescape};
use crate::sources::{ConfigSources, Variable};
use base::properties::{FILE_BYTES_MAX, text_of};
use base::{Disk as _, SystemDisk};
use std::path::Path;

/// Where apache/kafka looks for a configuration file.
const FILE: &str = "/mnt/shared/config/server.properties";
/// Where stores and their passwords are mounted.
const SECRETS: &str = "/etc/kafka/secrets";
/// The names and prefixes, after `KAFKA_`, of variables that configure Java or the image.
const NO_KEYS: [&str; 5] = ["VERSION", "OPTS", "HOME", "DEBUG", "PORT"];
const NO_KEYS_BEGIN: [&str; 6] =
    ["HEAP_OPTS", "LOG4J_", "JMX_", "JVM_PERFORMANCE_OPTS", "GC_LOG_OPTS", "TOOLS_LOG4J_"];
/// Variables that specify a key or trust store in the secrets directory.
const STORES: [(&str, &str); 2] = [
    ("SSL_KEYSTORE_FILENAME", "ssl.keystore.location"),
    ("SSL_TRUSTSTORE_FILENAME", "ssl.truststore.location"),
];
/// Variables that specify a password file in the secrets directory.
const PASSWORDS: [(&str, &str); 3] = [
    ("SSL_KEYSTORE_CREDENTIALS", "ssl.keystore.password"),
    ("SSL_KEY_CREDENTIALS", "ssl.key.password"),
    ("SSL_TRUSTSTORE_CREDENTIALS", "ssl.truststore.password"),
];

/// Adds the settings from these variables. Returns false if nothing indicates a Kafka container.
pub(super) fn read(container: &Container<'_>, given: &mut ConfigSources) -> Result<bool, String> {
    let before = given.variables.len();
    let is_key =
        |rest: &str| !NO_KEYS.contains(&rest) && !NO_KEYS_BEGIN.iter().any(|it| rest.starts_with(it));
    for (name, rest, value) in container.all("KAFKA_").filter(|(_, rest, _)| is_key(rest)) {
        let among =
            |table: &[(&str, &'static str)]| table.iter().find(|(it, _)| *it == rest).map(|(_, key)| *key);
        let secret = container.path(&format!("{SECRETS}/{value}"));
        given.variables.push(match (among(&STORES), among(&PASSWORDS)) {
            (Some(key), _) => Variable::new(name, key, &secret),
            (_, Some(key)) => {
                let text =
                    SystemDisk.read_file(Path::new(&secret), FILE_BYTES_MAX).and_then(|it| Ok(text_of(&it)?));
                let text = text.map_err(|error| format!("{name}: {secret} cannot be read: {error}"))?;
                Variable::new(name, key, text.trim_end_matches(['\r', '\n']))
            }
            _ => Variable::new(name, &key_of(rest), value),
        });
    }
    let has_file = container.has(FILE);
    if has_file {
        given.files.push(container.path(FILE).into());
    }
    if let Some(advertised) = container.get("KAFKA_ADVERTISED_LISTENERS") {
        // An invalid escape is reported for the variable itself.
        let advertised = &unescape(advertised).unwrap_or_default();
        given.defaults.push(("listeners".to_owned(), on_every_address(advertised)));
    }
    let roles = container.get("KAFKA_PROCESS_ROLES");
    given.is_no_broker = roles.is_some_and(|roles| !roles.contains("broker"));
    Ok(has_file || given.variables.len() > before)
}

/// Whether any variable concerns authentication, TLS or ACLs. A mounted configuration file is assumed to, without being read.
pub(super) fn may_be_secured(container: &Container<'_>) -> bool {
    let mentions_security = |text: &str| ["SASL", "SSL", "AUTHORIZER"].iter().any(|word| text.contains(word));
    container.has(FILE)
        || container.all("KAFKA_").any(|(name, _, value)| mentions_security(name) || mentions_security(value))
}

/// One underscore is a dot, two are an underscore, three a dash.
fn key_of(name: &str) -> String {
    name.to_ascii_lowercase().replace('_', ".").replace("...", "-").replace("..", "_")
}

fn on_every_address(advertised: &str) -> String {
    let listener = |reported: &str| match (reported.split_once("://"), reported.rsplit_once(':')) {
        (Some((name, _)), Some((_, port))) => format!("{}://0.0.0.0:{}", name.trim(), port.trim()),
        _ => reported.to_owned(),
    };
    advertised.split(',').map(listener).collect::<Vec<_>>().join(",")
}
