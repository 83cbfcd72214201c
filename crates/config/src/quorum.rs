//! Translates ZooKeeper's settings for TLS and authentication between nodes (`sslQuorum`, `ssl.quorum.*`, `quorum.auth.*`) into
//! those of the listener for the `server.N` entries.
//!
//! Invariants: the configured security is enforced, or the node does not start. Without TLS, nodes authenticate with SCRAM, which
//! sends no password. With TLS they use PLAIN.
use super::accounts::{Account, escaped, login_module};
use super::jaas::JaasSource;
use super::loading::Loading;
use super::tls::store;
use base::Disk;
use base::properties::{FILE_BYTES_MAX, text_of};
use ensemble::Member;
use net::{ClientAuth, Password, Store, StoreSource, TlsOptions, is_unspecified};
use security::Secret;
use security::jaas::{JaasFile, LoginModule, LoginModuleKind};
use settings::{BrokerConfig, SecurityProtocol, ServerSettings};
use std::collections::BTreeMap;

/// The quorum security settings in zoo.cfg.
#[derive(Clone, Debug)]
pub(crate) struct QuorumSecurity {
    has_tls: bool,
    /// `portUnification`
    unifies_port: bool,
    /// The key store and the trust store.
    stores: [Option<Store>; 2],
    client_auth: String,
    checks_names: bool,
    protocols: Option<Vec<String>>,
    cipher_suites: Option<Vec<String>>,
    has_logins: bool,
    requires_login: bool,
    /// `quorum.auth.learnerRequireSasl`, which `serverRequireSasl` implies.
    sends_login: bool,
    /// The JAAS sections for the server side and the client side.
    sections: [String; 2],
}

/// The resulting listener settings.
#[derive(Clone, Debug)]
pub(super) struct Secured {
    /// The protocol for outgoing connections. Without TLS, the key store is still used for peers that connect with TLS.
    pub(super) protocol: SecurityProtocol,
    /// Whether it only prepares for SASL and demands nothing of the others.
    pub(super) is_optional: bool,
    /// Whether the protocol is that of another container's port, so that the inter-broker listener must not affect it.
    pub(super) is_fixed: bool,
    /// Kafka's keys without the listener's prefix.
    keys: Vec<(String, Secret)>,
}

impl Secured {
    /// The connection between a broker and the ZooKeeper container that it joins.
    pub(super) fn for_joining(login: Option<&Account>) -> Secured {
        let keys = login.map(|login| {
            let entry = login_module("scram.ScramLoginModule", Some(login), &[]);
            vec![
                ("sasl.enabled.mechanisms".to_owned(), "SCRAM-SHA-256".into()),
                ("scram-sha-256.sasl.jaas.config".to_owned(), entry.as_str().into()),
            ]
        });
        let protocol =
            if login.is_some() { SecurityProtocol::SaslPlaintext } else { SecurityProtocol::Plaintext };
        Secured { protocol, is_optional: false, is_fixed: true, keys: keys.unwrap_or_default() }
    }

    /// None if the broker connects in plaintext anyway, as is required.
    pub(super) fn unless_usual_for(self, broker: &BrokerConfig) -> Option<Secured> {
        let usual = broker.controller_listener_names.first().unwrap_or(&broker.inter_broker_listener_name);
        let is_plaintext = |protocol| protocol == SecurityProtocol::Plaintext;
        let is_usual =
            is_plaintext(self.protocol) && broker.listener_protocol(usual).is_none_or(is_plaintext);
        (!is_usual).then_some(self)
    }

    /// The settings of a listener of this name.
    pub(super) fn settings(&self, listener: &str) -> impl Iterator<Item = (String, String)> {
        let prefix = format!("listener.name.{}.", listener.to_lowercase());
        let own =
            self.keys.iter().map(move |(key, value)| (format!("{prefix}{key}"), value.expose().to_owned()));
        let mechanism = if self.protocol.is_encrypted() { "PLAIN" } else { "SCRAM-SHA-256" };
        let mechanism = ("sasl.mechanism.controller.protocol".to_owned(), mechanism.to_owned());
        own.chain(self.protocol.has_logins().then_some(mechanism))
    }
}

impl QuorumSecurity {
    /// Whether the quorum port accepts or makes TLS connections.
    pub(super) fn uses_tls(&self) -> bool {
        self.has_tls || self.unifies_port
    }

    pub(super) fn of(settings: &ServerSettings) -> QuorumSecurity {
        let key_store = store(
            "ssl.quorum.keyStore.location",
            settings.quorum_key_store.as_ref(),
            settings.quorum_key_store_password.as_ref(),
            settings.quorum_key_store_password_file.as_ref(),
        );
        let trust_store = store(
            "ssl.quorum.trustStore.location",
            settings.quorum_trust_store.as_ref(),
            settings.quorum_trust_store_password.as_ref(),
            settings.quorum_trust_store_password_file.as_ref(),
        );
        QuorumSecurity {
            has_tls: settings.quorum_tls,
            unifies_port: settings.quorum_unifies_port,
            stores: [key_store, trust_store],
            client_auth: settings.quorum_client_auth.clone(),
            checks_names: settings.quorum_checks_names,
            protocols: settings.quorum_protocols.clone(),
            cipher_suites: settings.quorum_cipher_suites.clone(),
            has_logins: settings.quorum_logins,
            requires_login: settings.quorum_requires_login,
            sends_login: settings.quorum_requires_login || settings.quorum_learner_requires_login,
            sections: [settings.quorum_server_section.clone(), settings.quorum_learner_section.clone()],
        }
    }

    /// Whether the port of this node's server entry accepts both TLS and plaintext.
    pub(super) fn unifies_port(&self) -> bool {
        self.unifies_port && self.stores.iter().all(Option::is_some)
    }

    /// The TLS options of the quorum port under ZooKeeper's keys, if it accepts TLS.
    pub(super) fn tls_options(&self) -> Option<TlsOptions> {
        let [key_store, trust_store] = self.stores.clone();
        (self.has_tls || self.unifies_port()).then(|| TlsOptions {
            key_store,
            trust_store,
            client_auth: ClientAuth::from_name(&self.client_auth).unwrap_or_default(),
            protocols: self.protocols.clone().unwrap_or_default(),
            cipher_suites: self.cipher_suites.clone().unwrap_or_default(),
            checks_names: self.checks_names,
        })
    }

    /// Warnings for the user.
    pub(super) fn warnings(&self) -> impl Iterator<Item = String> {
        let idle_logins =
            "the quorum port accepts unauthenticated servers until quorum.auth.serverRequireSasl=true is set";
        let keyless = "portUnification has no effect without ssl.quorum.keyStore.location and ssl.quorum.trustStore.location";
        let open = "portUnification allows plaintext connections to the quorum port; remove it once all servers have sslQuorum=true";
        let all = [
            (self.has_logins && !self.requires_login, idle_logins),
            (self.unifies_port && !self.unifies_port(), keyless),
            (self.has_tls && self.unifies_port(), open),
        ];
        all.into_iter().filter(|(holds, _)| *holds).map(|(_, text)| text.to_owned())
    }

    /// The listener that the settings require, if any. `jaas` is the JAAS file.
    pub(super) fn resolve(
        &self,
        disk: &dyn Disk,
        jaas: Option<&JaasSource>,
    ) -> Result<Option<Secured>, String> {
        if self.sends_login && !self.has_logins {
            return Err(
                "quorum.auth.serverRequireSasl and learnerRequireSasl require quorum.auth.enableSasl=true"
                    .to_owned(),
            );
        }
        let has_stores = self.has_tls || self.unifies_port();
        let mut keys = if has_stores { self.tls_keys(disk)? } else { Vec::new() };
        let sasl = match self.has_logins.then(|| self.sasl_keys(jaas)).transpose() {
            // Nothing depends on SASL yet, and a warning reports that the port is open.
            Err(_) if !self.sends_login => None,
            sasl => sasl?,
        };
        let protocol = match (self.has_tls, sasl.is_some()) {
            (true, true) => SecurityProtocol::SaslSsl,
            (true, false) => SecurityProtocol::Ssl,
            (false, true) => SecurityProtocol::SaslPlaintext,
            (false, false) if has_stores => SecurityProtocol::Plaintext,
            (false, false) => return Ok(None),
        };
        keys.extend(sasl.into_iter().flatten());
        Ok(Some(Secured { protocol, is_optional: !has_stores && !self.sends_login, is_fixed: false, keys }))
    }

    /// While an ensemble changes to TLS, its servers use both mechanisms.
    fn sasl_keys(&self, jaas: Option<&JaasSource>) -> Result<Vec<(String, Secret)>, String> {
        let source =
            jaas.ok_or("quorum.auth.enableSasl requires a JAAS file; set java.security.auth.login.config")?;
        let file = source.sections(&|name| self.sections.iter().any(|it| it == name))?;
        let options = self.jaas_options(&file)?;
        let entry = |class: &str| {
            Secret::from(
                format!("org.apache.kafka.common.security.{class} required {};", options.expose()).as_str(),
            )
        };
        let mechanisms =
            if self.has_tls || self.unifies_port() { "SCRAM-SHA-256,PLAIN" } else { "SCRAM-SHA-256" };
        Ok(vec![
            ("sasl.enabled.mechanisms".to_owned(), mechanisms.into()),
            ("plain.sasl.jaas.config".to_owned(), entry("plain.PlainLoginModule")),
            ("scram-sha-256.sasl.jaas.config".to_owned(), entry("scram.ScramLoginModule")),
        ])
    }

    /// The TLS settings. Unset ones are set to empty values, so that no key or password is inherited from Kafka's listeners.
    fn tls_keys(&self, disk: &dyn Disk) -> Result<Vec<(String, Secret)>, String> {
        let client_auth = match ClientAuth::from_name(&self.client_auth) {
            Some(ClientAuth::Required) => "required",
            Some(ClientAuth::Requested) => "requested",
            Some(ClientAuth::None) => "none",
            None => {
                return Err(format!("ssl.quorum.clientAuth is {}; use need, want or none", self.client_auth));
            }
        };
        let names = if self.checks_names { "https" } else { "" };
        let fixed = [
            ("client.auth", client_auth),
            ("endpoint.identification.algorithm", names),
            ("key.password", ""),
        ];
        let mut keys: Vec<_> =
            fixed.iter().map(|(key, value)| (format!("ssl.{key}"), Secret::from(*value))).collect();
        for (name, store) in ["keystore", "truststore"].into_iter().zip(&self.stores) {
            let Some(Store { source: StoreSource::File(path), password, .. }) = store else {
                return Err(
                    "sslQuorum needs ssl.quorum.keyStore.location and ssl.quorum.trustStore.location"
                        .to_owned(),
                );
            };
            keys.push((format!("ssl.{name}.location"), path.to_string_lossy().as_ref().into()));
            keys.push((format!("ssl.{name}.password"), read_password(disk, name, password.as_ref())?));
        }
        for (key, list) in
            [("ssl.enabled.protocols", &self.protocols), ("ssl.cipher.suites", &self.cipher_suites)]
        {
            keys.extend(list.as_ref().map(|list| (key.to_owned(), list.join(",").as_str().into())));
        }
        Ok(keys)
    }

    /// The accounts of the servers, as options of a Kafka login module.
    fn jaas_options(&self, file: &JaasFile) -> Result<Secret, String> {
        let module = |section: &String| {
            let is_digest = |module: &&LoginModule| module.kind() == LoginModuleKind::Digest;
            file.section(section).unwrap_or_default().iter().find(is_digest).ok_or_else(|| {
                format!("the JAAS file has no section {section} with a DigestLoginModule; Kerberos is not supported between servers")
            })
        };
        let [server, learner] = &self.sections;
        let users = module(server)?.users();
        let known = module(learner)?.login().filter(|(name, password)| users.fit(name, password.expose()));
        let (name, password) = known.ok_or_else(|| {
            format!("the JAAS file's section {learner} needs the username and password of a user of its section {server}")
        })?;
        let mut options = vec![
            format!(r#"username="{}" password="{}""#, escaped(name), escaped(password.expose())),
            format!("serverRequireSasl={} learnerRequireSasl={}", self.requires_login, self.sends_login),
        ];
        let user =
            |name| Some(format!(r#""user_{}"="{}""#, escaped(name), escaped(users.get(name)?.expose())));
        options.extend(users.users().filter_map(user));
        Ok(options.join(" ").as_str().into())
    }
}

impl Loading {
    /// Rejects a certificate that does not match this node's `server.N` entry, with which no peer that verifies host names would
    /// connect. Such ensembles exist, because ZooKeeper 3.9.5 skips that verification by default (CVE-2026-59969).
    pub(super) fn check_quorum_host_name(
        &mut self,
        quorum: &QuorumSecurity,
        members: &BTreeMap<i32, Member>,
        id: Option<i32>,
    ) {
        const KEY: &str = "ssl.quorum.hostnameVerification";
        let own = id
            .and_then(|id| members.get(&id))
            .filter(|_| members.len() > 1 && quorum.has_tls && quorum.checks_names);
        let host = own.map(|own| &own.address.host).filter(|host| !is_unspecified(host));
        let Some(error) = host.and_then(|host| quorum.tls_options()?.own_name_error(host)) else { return };
        self.refuse(format!(
            "{error}, so the other nodes would reject this node. Use a name from the certificate in server.N, reissue \
             the certificate, or set {KEY}=false on all nodes"
        ));
    }
}

/// `store` is `keystore` or `truststore`.
fn read_password(disk: &dyn Disk, store: &str, password: Option<&Password>) -> Result<Secret, String> {
    match password {
        None => Ok(Secret::default()),
        Some(Password::Text(text)) => Ok(text.clone()),
        Some(Password::File(path)) => {
            match disk.read_file(path, FILE_BYTES_MAX).and_then(|it| Ok(text_of(&it)?)) {
                Ok(text) => Ok(text.lines().next().unwrap_or_default().into()),
                Err(error) => {
                    let key = format!("ssl.quorum.{}.passwordPath", store.replace("store", "Store"));
                    Err(format!("{key}: cannot read the password from {}: {error}", path.display()))
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::load::load;
    use crate::node_config::NodeConfig;
    use base::SystemDisk;
    use settings::SecurityProtocol;

    const LINES: [(&str, &str); 3] =
        [("server.1", "a:2888:3888"), ("server.2", "b:2888:3888"), ("node.id", "1")];
    const TLS: [(&str, &str); 3] = [
        ("sslQuorum", "true"),
        ("ssl.quorum.keyStore.location", "/key"),
        ("ssl.quorum.trustStore.location", "/ca"),
    ];
    const LOGINS: [(&str, &str); 2] =
        [("quorum.auth.enableSasl", "true"), ("quorum.auth.serverRequireSasl", "true")];

    fn configured(parts: &[&[(&str, &str)]]) -> Result<NodeConfig, String> {
        let pairs: Vec<_> =
            parts.concat().into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        load(&SystemDisk, &[], &pairs, &[])
            .map_err(|errors| errors.iter().map(|it| format!("{it}; ")).collect())
    }

    fn warnings(config: &NodeConfig) -> String {
        config.warnings.iter().map(|it| format!("{it}; ")).collect()
    }

    #[test]
    fn the_peer_port_gets_only_the_quorums_tls_settings() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("password").display().to_string();
        std::fs::write(&file, "of-file\n").expect("a file");
        let more = [
            ("ssl.quorum.keyStore.passwordPath", file.as_str()),
            ("ssl.quorum.hostnameVerification", "false"),
            ("ssl.key.password", "of-kafka"),
        ];
        let config = configured(&[&LINES, &TLS, &more]).expect("good");
        let listeners: Vec<_> = config.broker.listeners.iter().map(|it| (it.port, it.protocol)).collect();
        assert_eq!(listeners, [(9092, SecurityProtocol::Plaintext), (2888, SecurityProtocol::Ssl)]);
        for (key, value) in [
            ("keystore.location", "/key"),
            ("keystore.password", "of-file"),
            ("key.password", ""),
            ("client.auth", "required"),
            ("endpoint.identification.algorithm", ""),
        ] {
            assert_eq!(config.broker.file_value(&format!("listener.name.controller.ssl.{key}")), Some(value));
        }
        assert_eq!(warnings(&config), "");
        // An observer without a server entry has no such port, but still connects to the others.
        let own = [("node.id", "3"), ("peerType", "observer"), ("listeners", "PLAINTEXT://:9092")];
        let observer = configured(&[&LINES, &TLS, &own]).expect("good").broker;
        assert_eq!(observer.listeners.len(), 1);
        assert_eq!(
            observer.listener_protocol(&observer.controller_listener_names[0]),
            Some(SecurityProtocol::Ssl)
        );
    }

    #[test]
    fn unenforceable_settings_are_rejected_or_warned_about() {
        let refusal = |parts: &[&[(&str, &str)]]| configured(parts).expect_err("it is refused");
        assert!(refusal(&[&LINES, &TLS[..2]]).contains("ssl.quorum.trustStore.location"));
        assert!(refusal(&[&LINES, &TLS, &[("ssl.quorum.clientAuth", "x")]]).contains("need, want or none"));
        assert!(
            refusal(&[&LINES, &TLS, &[("listeners", "PLAINTEXT://:2888")]]).contains("PLAINTEXT://:2888")
        );
        assert!(refusal(&[&LINES, &LOGINS]).contains("JAAS file"));
        assert!(refusal(&[&LINES, &TLS, &LOGINS[1..]]).contains("enableSasl=true"));
        assert!(refusal(&[&LINES, &TLS, &LOGINS]).contains("JAAS file"));
        let both = [("portUnification", "true")];
        assert!(
            warnings(&configured(&[&LINES, &both]).expect("good")).contains("portUnification has no effect")
        );
        assert!(
            warnings(&configured(&[&LINES, &TLS, &both]).expect("good"))
                .contains("allows plaintext connections")
        );
        assert!(warnings(&configured(&[&TLS]).expect("it is alone")).contains("sslQuorum has no effect"));
        assert!(
            warnings(&configured(&[&LINES, &LOGINS[..1]]).expect("good")).contains("unauthenticated servers")
        );
    }

    #[test]
    fn servers_authenticate_with_the_accounts_of_the_jaas_file() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("jaas.conf").display().to_string();
        let with = |users: &str| {
            let class = "org.apache.zookeeper.server.auth.DigestLoginModule required";
            let jaas = format!(
                r#"QuorumServer {{ {class} {users}; }}; QuorumLearner {{ {class} username=zk password="a\"\\b"; }};"#
            );
            std::fs::write(&path, jaas).expect("a file");
            configured(&[&LINES, &TLS, &LOGINS, &[("java.security.auth.login.config", &path)]])
        };
        let config = with(r#"user_zk="a\"\\b""#).expect("good");
        assert_eq!(config.broker.listeners[1].protocol, SecurityProtocol::SaslSsl);
        let login =
            kafka::node_login(&config.broker, None, "CONTROLLER").expect("good").expect("they authenticate");
        assert_eq!((login.name.as_str(), login.password.expose()), ("zk", r#"a"\b"#));
        assert!(with("user_zk=other").expect_err("it is refused").contains("section QuorumLearner needs"));
        with(r#"user_zk="a\"\\b" user_two=x"#).expect("a second account, for a change of the account");
    }
}
