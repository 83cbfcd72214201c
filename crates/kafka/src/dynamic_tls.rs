//! The TLS configuration of the listeners as the broker's dynamic configuration changes it (KIP-226).
//!
//! A change applies to new connections, incoming and outgoing. A node starts with its configuration file, because it needs TLS to join the
//! quorum, and switches to the dynamic values before it serves clients.
//!
//! Invariants: no client is served on the basis of a trust store that the dynamic configuration had replaced when it connected. A request
//! cannot set values that fail to load, or with which nodes could no longer connect to each other, now or after a restart.
use crate::inter_node::InterNode;
use crate::ports::BoundListener;
use crate::tls;
use base::Mutex;
use controller::Controller;
use controller::config::BrokerConfig;
use net::{ClientAuth, TlsClient, TlsError, TlsServer};
use security::{NoMatchingRule, Proof, Subject, SubjectRules};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// How often dynamic values that failed to load are tried again; their files may appear later.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// Substrings of the keys that determine which clients are accepted, and with which principal.
const ACCESS_KEYS: [&str; 3] = ["ssl.truststore.", "ssl.client.auth", "ssl.principal.mapping.rules"];

/// The TLS configuration of all listeners.
pub(crate) struct DynamicTls {
    listeners: Vec<Arc<ListenerTls>>,
    /// The configuration that was last applied without an error. The lock serializes updates.
    applied: tokio::sync::Mutex<Option<Arc<BrokerConfig>>>,
}

/// The TLS configuration of one listener.
pub(crate) struct ListenerTls {
    name: String,
    server: Arc<TlsServer>,
    /// Set if this node connects to the other nodes' listener of this name.
    client: Option<Arc<TlsClient>>,
    carries_quorum: bool,
    file: Arc<Version>,
    current: Mutex<Arc<Version>>,
    startup: watch::Sender<Startup>,
    /// Keeps retries from repeating a log line.
    last_error: Mutex<Option<TlsError>>,
}

/// What a starting node found in the dynamic configuration of a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Startup {
    /// It has not been read yet.
    Pending,
    /// It restricts clients and cannot be loaded, so no clients are served.
    Unusable,
    /// It accepts the same clients as the file.
    SameClients,
    /// It may accept other clients than the file, so earlier connections must be closed.
    OtherClients,
}

/// One configuration of a listener.
struct Version {
    config: Arc<BrokerConfig>,
    subjects: SubjectRules,
    client_auth: ClientAuth,
}

impl Version {
    fn new(config: Arc<BrokerConfig>, listener: &str, subjects: &SubjectRules) -> Version {
        let subjects =
            SubjectRules { mapping: config.access.mapping_of(listener).clone(), ..subjects.clone() };
        Version { subjects, client_auth: tls::client_auth(&config, listener), config }
    }

    fn identify(&self, certificate: Option<String>) -> Result<(Subject, bool), NoMatchingRule> {
        let subject = self
            .subjects
            .subject(&certificate.map_or(Proof::Nothing, |subject| Proof::Certificate { subject }))?;
        // Where clients present certificates and `super.users` is set, only the listed ones are nodes.
        let can_be_node = subject.is_super()
            || self.config.access.super_users.is_empty()
            || self.client_auth == ClientAuth::None;
        Ok((subject, can_be_node))
    }
}

impl DynamicTls {
    /// Starts with the configuration file `config`, which the listeners were bound with.
    pub(crate) fn new(
        config: &Arc<BrokerConfig>,
        bound: &[BoundListener],
        inter_node: &InterNode,
        subjects: &SubjectRules,
    ) -> DynamicTls {
        let listeners = bound.iter().filter_map(|listener| {
            let (name, server) = (listener.name(), listener.tls()?.clone());
            let file = Arc::new(Version::new(config.clone(), name, subjects));
            Some(Arc::new(ListenerTls {
                name: name.to_owned(),
                server,
                client: inter_node.listener(name).and_then(|it| it.tls.clone()),
                carries_quorum: inter_node.quorum_listener == name,
                current: Mutex::new(file.clone()),
                file,
                startup: watch::Sender::new(Startup::Pending),
                last_error: Mutex::default(),
            }))
        });
        DynamicTls { listeners: listeners.collect(), applied: tokio::sync::Mutex::default() }
    }

    /// None for a listener without TLS.
    pub(crate) fn at(&self, listener: &str) -> Option<&Arc<ListenerTls>> {
        self.listeners.iter().find(|it| it.name == listener)
    }

    /// Checks a change of this broker's configuration.
    pub(crate) async fn validate(
        &self,
        stored: &BrokerConfig,
        wanted: &Arc<BrokerConfig>,
        has_peers: bool,
    ) -> Result<(), String> {
        for listener in self.listeners.iter().filter(|it| it.values(stored) != it.values(wanted)) {
            let (listener, wanted) = (listener.clone(), wanted.clone());
            let checking = tokio::task::spawn_blocking(move || {
                listener.open(&wanted).map_err(|error| error.to_string())?;
                if has_peers { listener.check_peers(&listener.version(wanted)) } else { Ok(()) }
            });
            checking.await.map_err(|error| error.to_string())??;
        }
        Ok(())
    }

    /// Applies the newest configuration. Returns whether all listeners use it.
    pub(crate) async fn refresh(&self, controller: &Controller) -> bool {
        let mut applied = self.applied.lock().await;
        let view = controller.view();
        if applied.as_ref().is_some_and(|applied| Arc::ptr_eq(applied, &view.broker_config)) {
            return true;
        }
        let mut is_complete = true;
        for listener in &self.listeners {
            let (listener, config, has_peers) =
                (listener.clone(), view.broker_config.clone(), !view.has_one_broker());
            is_complete &=
                tokio::task::spawn_blocking(move || listener.apply(config, has_peers)).await.unwrap_or(false);
        }
        *applied = is_complete.then(|| view.broker_config.clone());
        is_complete
    }

    /// Reads the store files again. As in Kafka, setting a location to its current value activates a file that was replaced in place.
    pub(crate) async fn reload_files(&self) {
        for listener in &self.listeners {
            listener.server.reload_if_changed().await;
            if let Some(client) = &listener.client {
                client.reload_if_changed().await;
            }
        }
    }

    /// Applies changes as they arrive, until the future is dropped.
    pub(crate) async fn follow(&self, controller: &Controller) {
        if self.listeners.is_empty() {
            return;
        }
        let mut views = controller.subscribe();
        loop {
            views.mark_unchanged();
            if !self.refresh(controller).await {
                tokio::time::sleep(RETRY_INTERVAL).await;
            } else if views.changed().await.is_err() {
                return;
            }
        }
    }
}

impl ListenerTls {
    /// The client that presented a certificate with this subject, and whether it may be a node.
    pub(crate) fn identify(&self, certificate: Option<String>) -> Result<(Subject, bool), NoMatchingRule> {
        let current = self.current.lock().clone();
        current.identify(certificate)
    }

    pub(crate) fn startup(&self) -> Startup {
        *self.startup.borrow()
    }

    /// Whether a handshake that begins now uses a configuration that may be outdated.
    pub(crate) fn is_provisional(&self) -> bool {
        matches!(self.startup(), Startup::Pending | Startup::Unusable)
    }

    /// Waits until the node has read its dynamic configuration.
    pub(crate) async fn loaded(&self) {
        // `self` owns the sender, so waiting cannot fail.
        let _loaded = self.startup.subscribe().wait_for(|startup| *startup != Startup::Pending).await.is_ok();
    }

    /// Returns whether the listener uses `config`. Reads files.
    fn apply(&self, config: Arc<BrokerConfig>, has_peers: bool) -> bool {
        let is_about_access =
            |(key, _): &(&String, &String)| ACCESS_KEYS.iter().any(|part| key.contains(part));
        let changes_access = self.values(&config).iter().any(is_about_access);
        let error = self.switch_to(config, has_peers).err();
        if self.is_provisional() {
            self.startup.send_replace(match (changes_access, &error) {
                (false, _) => Startup::SameClients,
                (true, None) => Startup::OtherClients,
                (true, Some(_)) => Startup::Unusable,
            });
        }
        let logged = std::mem::replace(&mut *self.last_error.lock(), error.clone());
        if let Some(error) = error.as_ref().filter(|_| logged != error) {
            let effect = if self.is_provisional() { "serves no clients" } else { "keeps its previous one" };
            tracing::error!(
                listener = self.name,
                %error,
                "the broker's dynamic TLS configuration cannot be loaded, so the listener {effect}; restore the file, or correct the \
                 setting with kafka-configs.sh or in the znode /config/brokers/{}",
                self.file.config.node_id
            );
        }
        error.is_none()
    }

    fn switch_to(&self, config: Arc<BrokerConfig>, has_peers: bool) -> Result<(), TlsError> {
        if self.values(&self.current.lock().config) == self.values(&config) {
            return Ok(());
        }
        let (server, client) = self.open(&config)?;
        let version = self.version(config);
        // A takeover or a direct write to the znode bypasses validation.
        if has_peers
            && self.carries_quorum
            && let Err(reason) = self.check_restart(&version)
        {
            tracing::warn!("{reason}");
        }
        self.server.replace_with(&server);
        if let Some((used, new)) = self.client.as_ref().zip(client) {
            used.replace_with(&new);
        }
        *self.current.lock() = Arc::new(version);
        tracing::info!(listener = self.name, "the listener uses the broker's dynamic TLS configuration");
        Ok(())
    }

    fn open(&self, config: &BrokerConfig) -> Result<(Arc<TlsServer>, Option<Arc<TlsClient>>), TlsError> {
        let server = tls::server(config, &self.name)?;
        Ok((server, if self.client.is_some() { tls::between_nodes(config, &self.name)? } else { None }))
    }

    fn version(&self, config: Arc<BrokerConfig>) -> Version {
        Version::new(config, &self.name, &self.file.subjects)
    }

    /// Checks that nodes with the current and with the wanted configuration accept each other, as Kafka's `SslFactory` does.
    fn check_peers(&self, wanted: &Version) -> Result<(), String> {
        let current = self.current.lock().clone();
        self.check_compatible(&current, wanted).map_err(|reason| {
            format!(
                "nodes could no longer connect to each other on the listener {}: {reason}; first trust both CAs on all nodes, then \
                 replace the certificates, then remove the old CA",
                self.name
            )
        })?;
        if self.carries_quorum { self.check_restart(wanted) } else { Ok(()) }
    }

    fn check_restart(&self, wanted: &Version) -> Result<(), String> {
        self.check_compatible(&self.file, wanted).map_err(|reason| {
            format!(
                "a restarted node could not rejoin the quorum on the listener {}, because it connects with the stores of its \
                 configuration file: {reason}; update the contents of those stores",
                self.name
            )
        })
    }

    fn check_compatible(&self, old: &Version, new: &Version) -> Result<(), String> {
        // This node stands in for the others, which proves nothing if it does not accept itself. That also lets an expired certificate be replaced.
        if self.client.is_none() || self.connect(old, old).is_err() {
            return Ok(());
        }
        [(old, new), (new, old), (new, new)]
            .into_iter()
            .try_for_each(|(client, server)| self.connect(client, server))
    }

    fn connect(&self, client: &Version, server: &Version) -> Result<(), String> {
        let config = &server.config;
        let advertised = config.advertised_listeners.iter().find(|it| it.name == self.name);
        let voter = config.quorum_voters.iter().find(|it| self.carries_quorum && it.id == config.node_id);
        let host = advertised.and_then(|it| it.host.as_deref()).or(voter.map(|it| it.host.as_str()));
        let options = (tls::client_options(&client.config, &self.name), tls::options(config, &self.name));
        let certificate =
            net::trial_handshake(&options.0, &options.1, host).map_err(|error| error.to_string())?;
        if config.listener_protocol(&self.name).is_some_and(|protocol| protocol.has_logins()) {
            return Ok(());
        }
        match server.identify(certificate).map_err(|error| error.to_string())? {
            (subject, false) if self.carries_quorum => {
                Err(format!("{} is not in super.users", subject.principal()))
            }
            _ => Ok(()),
        }
    }

    /// The dynamic values that this listener's TLS configuration depends on. All of them are per-broker keys.
    fn values<'a>(&self, config: &'a BrokerConfig) -> Vec<(&'a String, &'a String)> {
        let prefix = format!("listener.name.{}.", self.name.to_lowercase());
        let applies = |key: &str| key.strip_prefix(&prefix).unwrap_or(key).starts_with("ssl.");
        config.per_broker_values().iter().filter(|(key, _)| applies(key)).collect()
    }
}
