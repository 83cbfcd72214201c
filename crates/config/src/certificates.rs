//! Loads the key and trust stores of every port before the node starts, and reports problems under the keys that the user wrote.
use super::node_config::NodeConfig;
use net::{TlsError, TlsOptions, is_unspecified};

/// The Kafka keys in errors of `net`, with ZooKeeper's names for them.
const ZOOKEEPER_NAMES: [(&str, &str); 3] = [
    ("ssl.cipher.suites", "ciphersuites"),
    ("ssl.enabled.protocols", "enabledProtocols"),
    ("ssl.truststore.location", "trustStore.location"),
];

/// Errors and warnings, each once, although ports can share a store.
#[derive(Default)]
struct Findings {
    errors: Vec<TlsError>,
    warnings: Vec<TlsError>,
}

fn add(list: &mut Vec<TlsError>, findings: impl IntoIterator<Item = TlsError>) {
    for finding in findings {
        if !list.contains(&finding) {
            list.push(finding);
        }
    }
}

impl Findings {
    /// `rename` returns the user's name for a key, if it has another one.
    fn check(&mut self, options: &TlsOptions, rename: impl Fn(&str) -> Option<String>) {
        match options.check() {
            Ok(warnings) => add(&mut self.warnings, warnings),
            Err(TlsError { setting, reason }) => {
                add(&mut self.errors, [TlsError { setting: rename(&setting).unwrap_or(setting), reason }])
            }
        }
    }

    fn check_zookeeper(&mut self, options: &TlsOptions, prefix: &str) {
        self.check(options, |key| {
            ZOOKEEPER_NAMES
                .iter()
                .find(|(kafka, _)| *kafka == key)
                .map(|(_, name)| format!("{prefix}.{name}"))
        });
    }
}

impl NodeConfig {
    /// Returns the TLS errors that prevent a start, and logs the warnings.
    pub fn check_tls(&self) -> Vec<TlsError> {
        let mut findings = Findings::default();
        if let Some(options) =
            self.zookeeper.tls.as_ref().filter(|_| self.frontends.zookeeper != super::PortSetting::Closed)
        {
            findings.check_zookeeper(options, "ssl");
        }
        for (port, https) in self.admin.iter().filter_map(|port| Some((port, port.https.as_ref()?))) {
            match port.is_schema_registry {
                true => findings.check(&https.options, |_| None),
                false => findings.check_zookeeper(&https.options, "ssl.quorum"),
            }
        }
        let quorum = self.zoo.quorum.tls_options().filter(|_| !self.cluster.is_standalone());
        if let Some(options) = &quorum {
            findings.check_zookeeper(options, "ssl.quorum");
            add(&mut findings.warnings, options.own_chain_error());
        }
        let (broker, own) = (&self.broker, self.cluster.own.as_ref());
        for listener in broker.listeners.iter().filter(|it| it.protocol.is_encrypted()) {
            let own = own.filter(|own| own.port == listener.port);
            let is_for_quorum = own.is_some() || broker.controller_listener_names.contains(&listener.name);
            let is_closed = self.frontends.kafka == super::PortSetting::Closed && !is_for_quorum;
            if is_closed || (own.is_some() && quorum.is_some()) {
                continue;
            }
            let options = kafka::tls_options(broker, &listener.name);
            let prefix = format!("listener.name.{}", listener.name.to_lowercase());
            findings.check(&options, |key| {
                Some(format!("{prefix}.{key}")).filter(|key| broker.file_value(key).is_some())
            });
            if self.cluster.is_standalone()
                || !(is_for_quorum || listener.name == broker.inter_broker_listener_name)
            {
                continue;
            }
            // Only warnings, because the other nodes can have other settings during a rolling change.
            add(&mut findings.warnings, options.own_chain_error());
            let advertised = broker.advertised_listeners.iter().find(|it| it.name == listener.name);
            let host = own.map(|own| own.host.as_str()).or_else(|| advertised?.host.as_deref());
            let error = host
                .filter(|host| options.checks_names && !is_unspecified(host))
                .and_then(|host| options.own_name_error(host));
            add(&mut findings.warnings, error.map(|TlsError { setting, reason }| TlsError {
                setting,
                reason: format!("other nodes reject this node: {reason}; reissue it, or set ssl.endpoint.identification.algorithm to an empty value"),
            }));
        }
        for warning in findings.warnings {
            tracing::warn!("{warning}");
        }
        findings.errors
    }
}
