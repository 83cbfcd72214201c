//! Runs `zoolog-sql --listen` for the setting `sql.listener`. That process is an ordinary client of this node.
//!
//! Invariants: it gets no credentials, so a query has only the permissions of its own user. If any Kafka client has to
//! authenticate, or an authorizer is configured, PostgreSQL clients need a password too.
use super::{PAUSE_MAX, PAUSE_MIN, attached, installed, local_address};
use admin::{SQL_IS_MISSING, sql_program};
use base::properties::Properties;
use base::{Backoff, Problems};
use net::{Password, Store, StoreSource, TlsServer};
use node::{NodeEndpoints, Settings};
use security::sasl::Mechanism;
use settings::BrokerConfig;
use std::process::Stdio;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;
use tokio::time::{Instant, sleep};

const KEY: &str = "sql.listener";
/// The name in `listener.name.NAME.ssl.*`.
const NAME: &str = "sql";
const PROBLEM: &str = "sql_listener_down";

/// The configuration of the process. `sql/src/postgres/upstream.rs` reads its properties.
pub(crate) struct Listener {
    address: String,
    /// The Kafka listener for queries: its position among those for clients, and its configured port.
    kafka: (usize, u16),
    /// With TLS, the host name in that listener's certificate.
    kafka_host: Option<String>,
    properties: Properties,
}

/// The mechanisms of a Kafka listener that take a password.
fn mechanisms(broker: &BrokerConfig, listener: &str) -> Vec<String> {
    let enabled = broker.of_listener(listener, "sasl.enabled.mechanisms").map(|it| it.to_string());
    let names = enabled.iter().flat_map(|it| it.split(',')).map(|it| it.trim().to_ascii_uppercase());
    names.filter(|name| name.parse::<Mechanism>().is_ok()).collect()
}

fn push_store(properties: &mut Properties, prefix: &str, store: Option<&Store>) {
    let Some(store) = store else { return };
    match &store.source {
        StoreSource::File(path) => properties.push(format!("{prefix}.location"), path.display().to_string()),
        StoreSource::Pem(text) => properties.push(format!("{prefix}.certificates"), text.expose()),
        StoreSource::System => {}
    }
    for (key, password) in [("password", &store.password), ("key.password", &store.key_password)] {
        if let Some(Password::Text(text)) = password {
            properties.push(format!("{prefix}.{key}"), text.expose());
        }
    }
}

/// The TLS settings of the PostgreSQL port.
fn own_properties(broker: &BrokerConfig) -> Result<Properties, String> {
    let (mut options, mut properties) = (kafka::tls_options(broker, NAME), Properties::new());
    // As for a SASL listener, only the listener's own key demands client certificates.
    let client_auth = broker.file_value(&format!("listener.name.{NAME}.ssl.client.auth")).unwrap_or("none");
    options.client_auth = net::ClientAuth::from_name(client_auth).unwrap_or_default();
    if options.key_store.is_some() || options.client_auth != net::ClientAuth::None {
        TlsServer::open(&options).map_err(|error| format!("{KEY} cannot use TLS: {error}"))?;
        push_store(&mut properties, "listener.keystore", options.key_store.as_ref());
        push_store(&mut properties, "listener.truststore", options.trust_store.as_ref());
        properties.push("listener.client.auth", client_auth);
        properties.push("listener.protocols", options.protocols.join(","));
        properties.push("listener.cipher.suites", options.cipher_suites.join(","));
    }
    Ok(properties)
}

impl Listener {
    /// The listener of a node, if it has one. The error explains why the node cannot start with it.
    pub(crate) fn of(settings: &Settings) -> Result<Option<Listener>, String> {
        let broker = &settings.broker;
        let Some(address) = broker.file_value(KEY).map(str::trim).filter(|it| !it.is_empty()) else {
            return Ok(None);
        };
        if !address
            .rsplit_once(':')
            .is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
        {
            return Err(format!("{KEY} is {address}; expected host:port, such as localhost:5432"));
        }
        let Some(zookeeper) = settings.zookeeper.as_ref().filter(|_| settings.is_broker) else {
            return Err(format!("{KEY} needs a node that serves both ZooKeeper and Kafka clients"));
        };
        let for_clients: Vec<_> = broker
            .listeners
            .iter()
            .filter(|it| !broker.controller_listener_names.contains(&it.name))
            .collect();
        let needs_login = broker.access.has_authorizer
            || for_clients
                .iter()
                .any(|it| it.protocol.has_logins() || kafka::demands_certificates(broker, &it.name));
        let usable = for_clients.iter().enumerate().filter(|(_, it)| {
            !needs_login
                || (it.protocol.has_logins()
                    && !kafka::demands_certificates(broker, &it.name)
                    && !mechanisms(broker, &it.name).is_empty())
        });
        let (position, chosen) =
            usable.min_by_key(|(_, it)| needs_login && it.name == broker.inter_broker_listener_name).ok_or_else(|| {
                format!("{KEY} authenticates users by password; add a Kafka listener with SASL/SCRAM or SASL/PLAIN")
            })?;
        let mut logins = if needs_login { mechanisms(broker, &chosen.name) } else { Vec::new() };
        let is_required = |scheme: &str| zookeeper.required_schemes.iter().any(|it| it == scheme);
        if is_required("digest") || is_required("sasl") {
            logins.push(if is_required("digest") { "digest" } else { "DIGEST-MD5" }.to_owned());
        }
        let (mut properties, mut kafka_host) = (own_properties(broker)?, None);
        properties.push("login.mechanisms", logins.join(","));
        if chosen.protocol.is_encrypted() {
            let options = kafka::tls_options(broker, &chosen.name);
            properties.push("security.protocol", "SSL");
            properties.push(
                "ssl.endpoint.identification.algorithm",
                if options.checks_names { "https" } else { "none" },
            );
            push_store(&mut properties, "ssl.truststore", options.trust_store.as_ref());
            kafka_host =
                settings.for_clients.iter().find(|it| it.name == chosen.name).and_then(|it| it.host.clone());
        }
        Ok(Some(Listener {
            address: address.to_owned(),
            kafka: (position, chosen.port),
            kafka_host,
            properties,
        }))
    }

    /// Keeps the process running until this future is dropped, and reports a problem while it does not listen.
    pub(super) async fn supervise(mut self, places: NodeEndpoints, problems: Problems) {
        let raise = |reason: &str| {
            let message = format!("{KEY} is not served at {}: {reason}", self.address);
            tracing::warn!("{message}");
            problems.raise(PROBLEM, "", message);
        };
        let (position, port) = self.kafka;
        let kafka = places.kafka.iter().find(|it| it.port() == port).or(places.kafka.get(position));
        let Some((kafka, zookeeper)) = kafka.zip(places.zookeeper) else {
            return raise("it needs a ZooKeeper port without TLS; set clientPort, which may be on loopback");
        };
        let by_name =
            self.kafka_host.take().map(|host| net::Address { host, port: kafka.port() }.to_string());
        self.properties.push("bootstrap.servers", by_name.unwrap_or_else(|| local_address(*kafka)));
        self.properties.push("zookeeper.connect", local_address(zookeeper));
        if sql_program().is_none() {
            raise(SQL_IS_MISSING);
        }
        let mut command = attached(installed().await);
        command
            .arg(format!("--listen={}", self.address))
            .env("ZOOLOG_SQL_LISTENER", self.properties.to_text());
        command.stdout(Stdio::piped()).kill_on_drop(true);
        let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
        loop {
            let begun = Instant::now();
            let end = run(&mut command, &problems)
                .await
                .map_or_else(|error| error.to_string(), |it| it.to_string());
            raise(&format!("its process ended ({end}); the node's standard error has the reason"));
            if begun.elapsed() > PAUSE_MAX {
                backoff.reset();
            }
            sleep(backoff.next_pause()).await;
        }
    }
}

/// Runs the process, which prints one line once it listens.
async fn run(command: &mut Command, problems: &Problems) -> std::io::Result<std::process::ExitStatus> {
    let mut child = command.spawn()?;
    let (_input, mut line) = (child.stdin.take(), String::new());
    if let Some(output) = child.stdout.take()
        && BufReader::new(output).read_line(&mut line).await? > 0
    {
        tracing::info!("{}", line.trim_end());
        problems.clear(PROBLEM, "");
    }
    child.wait().await
}
