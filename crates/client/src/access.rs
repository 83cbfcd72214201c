//! Connection settings: TLS, credentials and timeout. The keys are those of Apache's clients.
use crate::Error;
use crate::oauth::ClientCredentials;
use crate::properties::value;
use base::properties::{FILE_BYTES_MAX, Properties, text_of};
use base::{Disk as _, SystemDisk};
use net::{
    Address, NodeLogin, Password, Store, StoreSource, TlsClient, TlsOptions, TokenSource, parse_address,
    parse_host,
};
use security::Secret;
use security::jaas::{JaasFile, LoginModule};
use security::sasl::Mechanism;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// The timeout for a response, and for retrying transient failures.
pub const TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);
/// The key that names a JAAS file.
const JAAS_FILE: &str = "java.security.auth.login.config";

/// The settings for connecting to a server. `L` is the type of the credentials.
#[derive(Clone, Debug)]
pub struct Access<L> {
    /// The TLS configuration; none for plaintext.
    pub tls: Option<Arc<TlsClient>>,
    /// The credentials, if the client authenticates.
    pub login: Option<L>,
    /// See [`TIMEOUT_DEFAULT`].
    pub timeout: Duration,
}

impl<L> Default for Access<L> {
    fn default() -> Access<L> {
        Access { tls: None, login: None, timeout: TIMEOUT_DEFAULT }
    }
}

/// The credentials for a Kafka listener.
#[derive(Clone, Debug)]
pub enum KafkaLogin {
    /// PLAIN or SCRAM.
    Password { mechanism: Mechanism, name: String, password: Secret },
    /// OAUTHBEARER.
    Token(Arc<dyn TokenSource>),
}

/// The credentials for a ZooKeeper server.
#[derive(Clone, Debug)]
pub struct ZooKeeperLogin {
    /// By SASL DIGEST-MD5, or else as zkCli's `addauth digest` does.
    pub by_sasl: bool,
    /// The user.
    pub name: String,
    pub password: Secret,
}

impl Access<KafkaLogin> {
    /// Reads the `client.properties` of Kafka's tools: `security.protocol`, `ssl.*`, `sasl.mechanism`, `sasl.jaas.config`.
    pub fn for_kafka(properties: &Properties) -> Result<Access<KafkaLogin>, Error> {
        let (tls, has_login) = kafka_protocol(properties)?;
        let login = if !has_login {
            None
        } else if ClientCredentials::are_selected(properties) {
            Some(KafkaLogin::Token(Arc::new(ClientCredentials::new(properties).map_err(Error::Settings)?)))
        } else {
            let NodeLogin { mechanism, name, password } = password_login(properties)?;
            Some(KafkaLogin::Password { mechanism, name, password })
        };
        Ok(Access { tls, login, timeout: TIMEOUT_DEFAULT })
    }
}

impl Access<ZooKeeperLogin> {
    /// Reads the properties of ZooKeeper's client: `zookeeper.client.secure`, `zookeeper.ssl.*`, and the section `Client` of the
    /// JAAS file.
    pub fn for_zookeeper(properties: &Properties) -> Result<Access<ZooKeeperLogin>, Error> {
        let is_on = |key| value(properties, key).is_some_and(|it| it.eq_ignore_ascii_case("true"));
        let has_tls = is_on("zookeeper.client.secure") || is_on("zookeeper.ssl.client.enable");
        let login = jaas_login(properties, "Client")?;
        Ok(Access {
            tls: has_tls.then(|| tls(properties, "zookeeper.ssl")).transpose()?,
            login: login.map(|(name, password)| ZooKeeperLogin { by_sasl: true, name, password }),
            timeout: TIMEOUT_DEFAULT,
        })
    }
}

/// Parses `host:port,host:port`. `port` is the default port.
pub fn parse_servers(text: &str, port: u16) -> Result<Vec<Address>, Error> {
    let server = |text: &str| {
        // Kafka's clients accept a listener name as a prefix.
        let bare = text.split_once("://").map_or(text, |(_, bare)| bare).trim();
        let address = parse_address(bare).or_else(|| Some(Address { host: parse_host(bare)?, port }));
        address.ok_or_else(|| Error::Settings(format!("invalid address {text:?}; expected host:port")))
    };
    text.split(',').map(server).collect()
}

/// The TLS configuration that `security.protocol` selects, and whether it requires SASL.
pub(crate) fn kafka_protocol(properties: &Properties) -> Result<(Option<Arc<TlsClient>>, bool), Error> {
    let protocol = value(properties, "security.protocol").unwrap_or("PLAINTEXT");
    let (has_tls, has_login) = match protocol.to_ascii_uppercase().as_str() {
        "PLAINTEXT" => (false, false),
        "SSL" => (true, false),
        "SASL_PLAINTEXT" => (false, true),
        "SASL_SSL" => (true, true),
        _ => {
            return Err(Error::Settings(format!(
                "security.protocol is {protocol}; choose PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL"
            )));
        }
    };
    Ok((has_tls.then(|| tls(properties, "ssl")).transpose()?, has_login))
}

pub(crate) fn password_login(properties: &Properties) -> Result<NodeLogin, Error> {
    let mechanism = value(properties, "sasl.mechanism").ok_or_else(|| {
        Error::Settings(
            "sasl.mechanism is not set; choose PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER".to_owned(),
        )
    })?;
    let mechanism = mechanism
        .to_ascii_uppercase()
        .parse()
        .map_err(|error| Error::Settings(format!("sasl.mechanism: {error}")))?;
    let login = match value(properties, "sasl.jaas.config").map(LoginModule::parse) {
        Some(Ok(module)) => login_of(&module),
        Some(Err(error)) => return Err(Error::Settings(format!("sasl.jaas.config: {error}"))),
        None => match value(properties, "sasl.username").zip(value(properties, "sasl.password")) {
            Some((name, password)) => Some((name.to_owned(), password.into())),
            None => jaas_login(properties, "KafkaClient")?,
        },
    };
    let (name, password) = login.ok_or_else(|| {
        Error::Settings(
            "SASL requires a username and password; set sasl.jaas.config, or sasl.username and sasl.password"
                .to_owned(),
        )
    })?;
    Ok(NodeLogin { mechanism, name, password })
}

fn login_of(module: &LoginModule) -> Option<(String, Secret)> {
    module.login().map(|(name, password)| (name.to_owned(), password.clone()))
}

/// The credentials in a section of the JAAS file, if both file and section exist.
fn jaas_login(properties: &Properties, section: &str) -> Result<Option<(String, Secret)>, Error> {
    let Some(path) = value(properties, JAAS_FILE) else { return Ok(None) };
    let refuse = |reason: String| Error::Settings(format!("{JAAS_FILE}: {path}: {reason}"));
    let content =
        SystemDisk.read_file(Path::new(path), FILE_BYTES_MAX).map_err(|error| refuse(error.to_string()))?;
    let property = |name: &str| properties.get(name).map(str::to_owned);
    let text = text_of(&content).map_err(|error| refuse(error.to_string()))?;
    let file = JaasFile::parse_sections(&text, &|name| name == section, &property)
        .map_err(|error| refuse(error.to_string()))?;
    Ok(file.section(section).and_then(|modules| modules.iter().find_map(login_of)))
}

/// The TLS configuration from the keys that begin with `prefix`.
pub(crate) fn tls(properties: &Properties, prefix: &str) -> Result<Arc<TlsClient>, Error> {
    let get = |key: &str| value(properties, &format!("{prefix}.{key}"));
    let password = |key: &str| get(key).map(|text| Password::Text(text.into()));
    let list = |key: &str| {
        let names = get(key).unwrap_or_default().split(',').map(str::trim);
        names.filter(|name| !name.is_empty()).map(str::to_owned).collect()
    };
    let store = |kind: &str, source: Option<StoreSource>| {
        let file = get(&format!("{kind}.location")).map(|path| StoreSource::File(path.into()));
        Some(Store {
            setting: format!("{prefix}.{kind}.location"),
            source: file.or(source)?,
            password: password(&format!("{kind}.password")),
            key_password: password("key.password"),
        })
    };
    let pem = |text: &str| StoreSource::Pem(text.into());
    let own = get("keystore.key").zip(get("keystore.certificate.chain"));
    let trusted = get("truststore.certificates").map(pem);
    let mut key_store = store("keystore", own.map(|(key, chain)| pem(&format!("{key}\n{chain}"))));
    if let Some(key) = get("key.location").filter(|path| !path.is_empty()) {
        let (Some(store), Some(chain)) = (&mut key_store, get("keystore.location")) else {
            return Err(Error::Settings(format!(
                "the key {key} has no certificate; set --cert or ssl.certificate.location"
            )));
        };
        store.source = pem(&format!(
            "{}\n{}",
            read_text(&format!("{prefix}.key.location"), key)?,
            read_text(&store.setting, chain)?
        ));
    }
    let options = TlsOptions {
        key_store,
        trust_store: store("truststore", trusted.or(Some(StoreSource::System))),
        protocols: list("enabled.protocols"),
        cipher_suites: list("cipher.suites"),
        checks_names: !matches!(get("endpoint.identification.algorithm"), Some("" | "none"))
            && !get("hostnameVerification").is_some_and(|it| it.eq_ignore_ascii_case("false")),
        ..TlsOptions::default()
    };
    TlsClient::open(&options).map(Arc::new).map_err(|error| Error::Settings(error.to_string()))
}

fn read_text(key: &str, path: &str) -> Result<String, Error> {
    let content = SystemDisk.read_file(Path::new(path), FILE_BYTES_MAX);
    content
        .and_then(|it| Ok(text_of(&it)?))
        .map_err(|error| Error::Settings(format!("{key}: {path} cannot be read: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kafka(text: &str) -> Result<Access<KafkaLogin>, Error> {
        Access::for_kafka(&Properties::parse(text.as_bytes()).expect("properties"))
    }

    #[test]
    fn servers_are_written_as_clients_write_them() {
        let servers = parse_servers("a:1, SASL_SSL://b:2,[::1],c", 9).expect("addresses");
        let servers: Vec<String> = servers.iter().map(ToString::to_string).collect();
        assert_eq!(servers, ["a:1", "b:2", "[::1]:9", "c:9"]);
        for wrong in ["", "a:1,", "a:b", "a:0"] {
            assert!(parse_servers(wrong, 9).is_err(), "{wrong}");
        }
    }

    #[test]
    fn credentials_are_read_as_kafkas_tools_read_them() {
        let module = r#"org.apache.kafka.common.security.plain.PlainLoginModule required username="ann" password="x";"#;
        let text =
            format!("security.protocol=sasl_plaintext\nsasl.mechanism=PLAIN\nsasl.jaas.config={module}");
        let login = kafka(&text).expect("it fits").login.expect("a login");
        let KafkaLogin::Password { mechanism, name, password } = login else { panic!("{login:?}") };
        assert_eq!((mechanism, &*name, password.expose()), (Mechanism::Plain, "ann", "x"));
        assert!(kafka(&format!("sasl.jaas.config={module}")).expect("it fits").login.is_none());
    }

    #[test]
    fn errors_name_the_invalid_setting() {
        for (text, key) in [
            ("security.protocol=TLS", "security.protocol"),
            ("security.protocol=SASL_PLAINTEXT", "sasl.mechanism"),
            ("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN", "sasl.jaas.config"),
            ("security.protocol=SSL\nssl.truststore.location=/not/there", "ssl.truststore.location"),
        ] {
            let error = kafka(text).expect_err("it is refused").to_string();
            assert!(error.contains(key), "{error}");
        }
    }
}
