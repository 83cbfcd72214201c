//! TLS for the ZooKeeper front end, configured with ZooKeeper's keys.
//!
//! Invariant: a node that is configured for TLS either serves it or does not start.
use super::loading::Loading;
use net::{ClientAuth, Password, Store, StoreSource, TlsOptions};
use security::Secret;
use settings::ServerSettings;
use std::path::PathBuf;
use zookeeper::{SecurePort, ZooKeeperConfig};

/// The TLS settings.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tls {
    /// `secureClientPort` and `secureClientPortAddress`
    pub(crate) secure_port: Option<SecurePort>,
    /// `client.portUnification`
    pub(crate) unifies_ports: bool,
    /// `ssl.clientAuth`
    client_auth: String,
    options: TlsOptions,
}

impl Tls {
    pub(super) fn of(settings: &ServerSettings) -> Tls {
        let port = settings.secure_client_port.and_then(|port| u16::try_from(port).ok());
        let address = settings.secure_client_port_address.clone().filter(|host| host != "0.0.0.0");
        let key_store = store(
            "ssl.keyStore.location",
            settings.key_store.as_ref(),
            settings.key_store_password.as_ref(),
            settings.key_store_password_file.as_ref(),
        );
        let trust_store = store(
            "ssl.trustStore.location",
            settings.trust_store.as_ref(),
            settings.trust_store_password.as_ref(),
            settings.trust_store_password_file.as_ref(),
        );
        Tls {
            secure_port: port.map(|port| SecurePort { address, port }),
            unifies_ports: settings.unifies_ports,
            client_auth: settings.tls_client_auth.clone(),
            options: TlsOptions {
                key_store,
                trust_store,
                protocols: settings.tls_protocols.clone().unwrap_or_default(),
                cipher_suites: settings.tls_cipher_suites.clone().unwrap_or_default(),
                ..TlsOptions::default()
            },
        }
    }

    pub(super) fn is_on(&self) -> bool {
        self.unifies_ports || self.secure_port.is_some()
    }
}

/// A key or trust store with its password. A password file takes precedence over the password, as in `X509Util`.
pub(super) fn store(
    setting: &str,
    location: Option<&String>,
    password: Option<&Secret>,
    password_file: Option<&String>,
) -> Option<Store> {
    let from_file = password_file.map(|path| Password::File(PathBuf::from(path)));
    Some(Store {
        setting: setting.to_owned(),
        source: StoreSource::File(PathBuf::from(location?)),
        password: from_file.or_else(|| password.cloned().map(Password::Text)),
        key_password: None,
    })
}

impl Loading {
    /// Configures the front end's TLS, if it is enabled.
    pub(super) fn tls(&mut self, tls: &Tls, frontend: &mut ZooKeeperConfig) {
        if !tls.is_on() {
            return;
        }
        let Some(client_auth) = ClientAuth::from_name(&tls.client_auth) else {
            return self.refuse(format!("ssl.clientAuth is {}; use need, want or none", tls.client_auth));
        };
        if tls.options.key_store.is_none() {
            self.refuse(
                "secureClientPort and client.portUnification require a key store; set ssl.keyStore.location"
                    .to_owned(),
            );
        }
        frontend.tls = Some(TlsOptions { client_auth, ..tls.options.clone() });
    }
}

#[cfg(test)]
mod tests {
    use crate::diagnostic::Diagnostic;
    use crate::load::load;
    use crate::node_config::NodeConfig;
    use base::SystemDisk;
    use net::{ClientAuth, Password};

    fn configured(pairs: &[(&str, &str)]) -> Result<NodeConfig, Vec<Diagnostic>> {
        let pairs: Vec<_> =
            pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        load(&SystemDisk, &[], &pairs, &[])
    }

    #[test]
    fn a_tls_port_replaces_the_plaintext_port() {
        let keys = [
            ("secureClientPort", "2281"),
            ("ssl.keyStore.location", "/keys.jks"),
            ("zookeeper.ssl.keyStore.password", "hidden-1"),
            ("ssl.trustStore.location", "/trust.jks"),
            ("ssl.trustStore.password", "hidden-2"),
            ("ssl.trustStore.passwordPath", "/password"),
        ];
        let config = configured(&keys).expect("good");
        let frontend = &config.zookeeper;
        assert_eq!(frontend.secure_port.as_ref().map(|port| port.port), Some(2281));
        assert!(!frontend.has_client_port && config.zoo.tree.x509);
        let tls = frontend.tls.as_ref().expect("TLS");
        assert_eq!(tls.client_auth, ClientAuth::Required);
        let password_of =
            |store: &Option<net::Store>| store.as_ref().and_then(|store| store.password.clone());
        assert!(matches!(password_of(&tls.key_store), Some(Password::Text(_))));
        assert!(matches!(password_of(&tls.trust_store), Some(Password::File(_))));
        assert!(!format!("{config:?}").contains("hidden-"));
        let both = configured(&[&keys[..], &[("clientPort", "2181"), ("ssl.clientAuth", "none")]].concat());
        let both = both.expect("good").zookeeper;
        assert!(both.has_client_port && both.secure_port.is_some() && !both.unifies_ports);
        assert_eq!(both.tls.expect("TLS").client_auth, ClientAuth::None);
    }

    #[test]
    fn an_unsupported_key_stops_only_a_node_whose_port_it_would_protect() {
        let client = [("secureClientPort", "2281"), ("ssl.keyStore.location", "/k")];
        let quorum = [("sslQuorum", "true")];
        let https = [("admin.forceHttps", "true"), ("ssl.quorum.keyStore.location", "/k")];
        let kafka = [("listeners", "PLAINTEXT://:9092,SSL://:9093")];
        for (key, value, port, other) in [
            ("ssl.crl", "true", &client[..], &https[..]),
            ("zookeeper.ssl.ocsp", "true", &client, &[]),
            ("ssl.clientHostnameVerification", "true", &client, &[]),
            ("ssl.context.supplier.class", "our.Supplier", &client, &[]),
            ("ssl.authProvider", "ours", &client, &[]),
            ("ssl.quorum.crl", "true", &quorum, &client),
            ("ssl.quorum.ocsp", "true", &https, &client),
            ("ssl.engine.factory.class", "our.Factory", &kafka, &client),
            ("ssl.trustmanager.algorithm", "Spiffe", &kafka, &[]),
            ("listener.name.SSL.ssl.client.auth", "required", &kafka, &[]),
            ("IPAuthenticationProvider.usexforwardedfor", "true", &[], &[("admin.enableServer", "false")]),
        ] {
            let errors = configured(&[port, &[(key, value)]].concat()).expect_err(key);
            assert!(errors.iter().any(|error| error.to_string().contains(key)), "{errors:?}");
            let warnings = configured(&[other, &[(key, value)]].concat()).expect(key).warnings;
            assert!(warnings.iter().any(|warning| warning.to_string().contains(key)), "{warnings:?}");
        }
        assert_eq!(configured(&[("letAnySaslUserDoX", "anyone")]).expect("a warning only").warnings.len(), 1);
    }

    #[test]
    fn tls_needs_a_key() {
        for setting in [("secureClientPort", "2281"), ("client.portUnification", "true")] {
            let errors = configured(&[setting]).expect_err("there is no key");
            assert!(errors[0].to_string().contains("ssl.keyStore.location"), "{errors:?}");
        }
        let unified = [("client.portUnification", "true"), ("ssl.keyStore.location", "/k")];
        let frontend = configured(&unified).expect("good").zookeeper;
        assert!(frontend.has_client_port && frontend.unifies_ports && frontend.secure_port.is_none());
        let bad = configured(&[&unified[..], &[("ssl.clientAuth", "perhaps")]].concat());
        assert!(bad.expect_err("it is refused")[0].to_string().contains("need, want or none"));
        // Unused files need not exist.
        assert!(configured(&unified[1..]).expect("good").zookeeper.tls.is_none());
    }
}
