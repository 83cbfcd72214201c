//! The SASL configuration: which listeners require authentication, with which mechanisms and credentials.
//!
//! As in Kafka, passwords are in a JAAS configuration: `listener.name.LISTENER.MECHANISM.sasl.jaas.config`, the same key without
//! the mechanism, `sasl.jaas.config`, or the `KafkaServer` section of the file in `java.security.auth.login.config`. The first
//! one with a login module for the mechanism is used.
//!
//! Invariant: a listener that requires authentication can validate credentials. Otherwise startup fails.
use crate::oauth::{self, OAuth};
use base::{Disk, World};
use controller::config::{BrokerConfig, ConfigValue};
use futures_util::future::join_all;
use net::TlsError;
use security::Passwords;
use security::jaas::{JaasError, JaasFile, LoginModule, LoginModuleKind};
use security::kerberos::Naming;
use security::sasl::gssapi::{self, Kerberos, OpenService};
use security::sasl::{Mechanism, oauthbearer};
use std::collections::HashMap;
use std::sync::Arc;

const JAAS_KEY: &str = "sasl.jaas.config";
const MECHANISMS_KEY: &str = "sasl.enabled.mechanisms";
const LIFETIME_KEY: &str = "connections.max.reauth.ms";
const HANDLER_KEY: &str = "sasl.server.callback.handler.class";
const RULES_KEY: &str = "sasl.kerberos.principal.to.local.rules";
const PLAIN: Method = Method::Password(Mechanism::Plain);

/// The inputs of the SASL configuration.
#[derive(Clone, Copy)]
pub struct Sources<'a> {
    /// The settings.
    pub config: &'a BrokerConfig,
    /// The JAAS file, if there is one.
    pub file: Option<&'a JaasFile>,
    /// The disk from which referenced files are read.
    pub disk: &'a dyn Disk,
    /// The Kerberos library, if this build includes it.
    pub kerberos: Option<OpenService>,
}

/// A mechanism of `sasl.enabled.mechanisms`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Method {
    Password(Mechanism),
    OAuthBearer,
    Gssapi,
}

impl Method {
    fn all() -> impl Iterator<Item = Method> {
        Mechanism::ALL.into_iter().map(Method::Password).chain([Method::OAuthBearer, Method::Gssapi])
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Method::Password(mechanism) => mechanism.name(),
            Method::OAuthBearer => oauthbearer::NAME,
            Method::Gssapi => gssapi::NAME,
        }
    }

    fn module(self) -> LoginModuleKind {
        match self {
            Method::Password(Mechanism::Plain) => LoginModuleKind::Plain,
            Method::Password(Mechanism::Scram(_)) => LoginModuleKind::Scram,
            Method::OAuthBearer => LoginModuleKind::OAuthBearer,
            Method::Gssapi => LoginModuleKind::Kerberos,
        }
    }

    /// Kafka's built-in callback handler classes for the mechanism.
    fn handlers(self) -> &'static [&'static str] {
        match self {
            Method::Password(Mechanism::Plain) => {
                &["org.apache.kafka.common.security.plain.internals.PlainServerCallbackHandler"]
            }
            Method::Password(Mechanism::Scram(_)) => {
                &["org.apache.kafka.common.security.scram.internals.ScramServerCallbackHandler"]
            }
            Method::OAuthBearer => &oauth::HANDLERS,
            Method::Gssapi => &["org.apache.kafka.common.security.authenticator.SaslServerCallbackHandler"],
        }
    }
}

/// The SASL configuration of a node.
#[derive(Clone, Debug, Default)]
pub struct Logins {
    by_listener: HashMap<String, Arc<ListenerLogins>>,
    /// Kept from the [`Sources`], so that a listener can be configured again.
    pub(crate) file: Option<Arc<JaasFile>>,
    pub(crate) kerberos: Option<OpenService>,
}

/// The SASL configuration of one listener.
#[derive(Debug)]
pub(crate) struct ListenerLogins {
    pub(crate) listener: String,
    /// Each mechanism with its session lifetime in milliseconds, if limited.
    mechanisms: Vec<(Method, Option<u64>)>,
    /// For PLAIN.
    pub(crate) passwords: Passwords,
    /// For OAUTHBEARER.
    pub(crate) oauth: Option<Arc<OAuth>>,
    /// For GSSAPI.
    pub(crate) kerberos: Option<Kerberos>,
    /// The maximum frame size before authentication completes.
    pub(crate) frame_bytes_max: usize,
}

/// Why a listener's SASL configuration is unusable.
#[derive(Debug, thiserror::Error)]
pub enum LoginsError {
    /// A mechanism is unknown or incompletely configured.
    #[error("cannot enable {mechanism} on the listener {listener} (sasl.enabled.mechanisms): {reason}")]
    Mechanism {
        listener: String,
        mechanism: String,
        /// The reason, and how to fix it.
        reason: String,
    },
    /// No mechanism is enabled.
    #[error("the listener {0} uses SASL, but sasl.enabled.mechanisms is empty")]
    NoMechanism(String),
    /// A JAAS configuration cannot be parsed.
    #[error("{key}: {error}")]
    Jaas {
        /// The key that contains it.
        key: String,
        /// What is wrong with it.
        #[source]
        error: JaasError,
    },
    /// This node could not authenticate at the others.
    #[error(
        "this node has no account for the inter-node listener {listener}; set {mechanism_key} to PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512, and \
         add username=\"NAME\" password=\"PASSWORD\" to {jaas_key} (for PLAIN also user_NAME=\"PASSWORD\")"
    )]
    Nodes {
        /// The inter-node listener.
        listener: String,
        /// The key that sets the inter-node mechanism.
        mechanism_key: &'static str,
        /// The key that sets the node's account.
        jaas_key: String,
    },
    /// The stores for outgoing connections.
    #[error("cannot set up TLS for connections to other nodes: {0}")]
    Tls(#[from] TlsError),
    /// No user has a password.
    #[error(
        "cannot enable PLAIN on the listener {listener}: no user has a password; set {key} to \
         org.apache.kafka.common.security.plain.PlainLoginModule required user_NAME=\"PASSWORD\";"
    )]
    NoPasswords {
        listener: String,
        /// The key that is missing.
        key: String,
    },
}

impl LoginsError {
    pub(crate) fn of(listener: &str, method: Method, reason: String) -> LoginsError {
        LoginsError::Mechanism { listener: listener.to_owned(), mechanism: method.name().to_owned(), reason }
    }
}

impl Logins {
    /// Reads the settings.
    pub fn new(sources: &Sources<'_>) -> Result<Logins, LoginsError> {
        let with_logins = sources.config.listeners.iter().filter(|listener| listener.protocol.has_logins());
        let by_listener = with_logins.map(|listener| {
            let name = listener.name.clone();
            ListenerLogins::new(sources, &name).map(|logins| (name, Arc::new(logins)))
        });
        Ok(Logins {
            by_listener: by_listener.collect::<Result<_, _>>()?,
            file: sources.file.cloned().map(Arc::new),
            kerberos: sources.kerberos,
        })
    }

    /// Replaces the SASL configuration of one listener.
    pub(crate) fn replace(&mut self, listener: &str, logins: ListenerLogins) {
        self.by_listener.insert(listener.to_owned(), Arc::new(logins));
    }

    /// Keeps the signing keys of the OAuth providers up to date.
    pub(crate) async fn follow_keys(self, world: World) {
        let with_tokens = self.by_listener.values().filter_map(|logins| logins.oauth.as_ref());
        join_all(with_tokens.map(|oauth| oauth.follow(&world)).collect::<Vec<_>>()).await;
    }

    /// A listener's SASL configuration; `None` if it does not use SASL.
    pub(crate) fn at(&self, listener: &str) -> Option<&Arc<ListenerLogins>> {
        self.by_listener.get(listener)
    }
}

impl ListenerLogins {
    pub(crate) fn new(sources: &Sources<'_>, listener: &str) -> Result<ListenerLogins, LoginsError> {
        let config = sources.config;
        let frame_bytes_max = match config.of_listener(listener, "sasl.server.max.receive.size") {
            Some(ConfigValue::Int(bytes)) => usize::try_from(bytes).unwrap_or(0),
            _ => 0,
        };
        let (mechanisms, passwords) = (Vec::new(), Passwords::default());
        let mut logins = ListenerLogins {
            listener: listener.to_owned(),
            mechanisms,
            passwords,
            oauth: None,
            kerberos: None,
            frame_bytes_max,
        };
        for method in enabled(config, listener)? {
            logins.add(sources, listener, method)?;
        }
        Ok(logins)
    }

    fn add(&mut self, sources: &Sources<'_>, listener: &str, method: Method) -> Result<(), LoginsError> {
        let value = |key: &str| of_mechanism(sources.config, listener, method, key);
        let refuse = |reason: String| LoginsError::of(listener, method, reason);
        let handler = value(HANDLER_KEY).map(|class| class.to_string()).filter(|class| !class.is_empty());
        if let Some(class) = handler.as_deref().filter(|class| !method.handlers().contains(class)) {
            return Err(refuse(format!("Java classes can't be loaded; remove {class} from {HANDLER_KEY}")));
        }
        let module = || login_module(sources.config, sources.file, listener, method);
        let [jaas_key, ..] = jaas_keys(listener, method);
        match method {
            Method::Password(Mechanism::Plain) => {
                self.passwords = module()?.map(|module| module.users()).unwrap_or_default();
                if self.passwords.users().next().is_none() {
                    // `sasl.enabled.mechanisms` often enables PLAIN on all listeners although only some use it.
                    let has_entry = |name: &str| {
                        matches!(login_module(sources.config, sources.file, name, PLAIN), Ok(Some(_)))
                    };
                    let has_section = sources.file.is_some_and(|file| file.listener(listener).is_some());
                    if !has_section && !sources.config.listeners.iter().any(|it| has_entry(&it.name)) {
                        return Err(LoginsError::NoPasswords {
                            listener: listener.to_owned(),
                            key: jaas_key,
                        });
                    }
                    tracing::warn!(
                        listener,
                        "PLAIN is enabled but has no users on this listener; add user_NAME options to {jaas_key}"
                    );
                }
            }
            // Its credentials are in the tree.
            Method::Password(Mechanism::Scram(_)) => {}
            Method::OAuthBearer => {
                self.oauth =
                    Some(Arc::new(OAuth::new(sources, listener, module()?.as_ref(), handler.as_deref())?));
            }
            Method::Gssapi => {
                let open = sources.kerberos.ok_or_else(|| refuse(gssapi::NOT_BUILT.to_owned()))?;
                let rules = value(RULES_KEY).map(|rules| rules.to_string()).unwrap_or_default();
                let rules = rules.parse().map_err(|error| refuse(format!("{RULES_KEY}: {error}")))?;
                let module = module()?.ok_or_else(|| {
                    refuse(format!("set {jaas_key} to a com.sun.security.auth.module.Krb5LoginModule with keyTab and principal"))
                })?;
                let service = open(&module).map_err(refuse)?;
                self.kerberos = Some(Kerberos { service, naming: Arc::new(Naming::Kafka(rules)) });
            }
        }
        let lifetime_ms = match value(LIFETIME_KEY) {
            Some(ConfigValue::Long(ms)) => u64::try_from(ms).ok().filter(|ms| *ms > 0),
            _ => None,
        };
        self.mechanisms.push((method, lifetime_ms));
        Ok(())
    }

    /// The enabled mechanisms.
    pub(crate) fn mechanisms(&self) -> impl Iterator<Item = Method> {
        self.mechanisms.iter().map(|(mechanism, _)| *mechanism)
    }

    /// The session lifetime in milliseconds; `None` if unlimited.
    pub(crate) fn lifetime_ms(&self, mechanism: Method) -> Option<u64> {
        self.mechanisms.iter().find(|(known, _)| *known == mechanism).and_then(|(_, lifetime)| *lifetime)
    }
}

/// The mechanisms of a listener, of which there is at least one.
fn enabled(config: &BrokerConfig, listener: &str) -> Result<Vec<Method>, LoginsError> {
    let method = |name: String| {
        Method::all().find(|method| method.name() == name).ok_or_else(|| LoginsError::Mechanism {
            listener: listener.to_owned(),
            mechanism: name,
            reason: format!("use one of {}", Method::all().map(Method::name).collect::<Vec<_>>().join(", ")),
        })
    };
    match config.of_listener(listener, MECHANISMS_KEY) {
        Some(ConfigValue::List(names)) if !names.is_empty() => names.into_iter().map(method).collect(),
        _ => Err(LoginsError::NoMechanism(listener.to_owned())),
    }
}

/// The value of a key for a mechanism on a listener, falling back to the listener's value and then the global one.
pub(crate) fn of_mechanism(
    config: &BrokerConfig,
    listener: &str,
    mechanism: Method,
    key: &str,
) -> Option<ConfigValue> {
    let own = format!("listener.name.{}.{}.{key}", listener.to_lowercase(), mechanism.name().to_lowercase());
    config.value(&own).or_else(|| config.of_listener(listener, key))
}

/// The keys that may contain a mechanism's login modules, in order of precedence.
pub(crate) fn jaas_keys(listener: &str, mechanism: Method) -> [String; 3] {
    let (listener, mechanism) = (listener.to_lowercase(), mechanism.name().to_lowercase());
    [
        format!("listener.name.{listener}.{mechanism}.{JAAS_KEY}"),
        format!("listener.name.{listener}.{JAAS_KEY}"),
        JAAS_KEY.to_owned(),
    ]
}

/// The login module of a mechanism at a listener.
pub(crate) fn login_module(
    config: &BrokerConfig,
    file: Option<&JaasFile>,
    listener: &str,
    mechanism: Method,
) -> Result<Option<LoginModule>, LoginsError> {
    let wanted = mechanism.module();
    for key in jaas_keys(listener, mechanism) {
        let Some(ConfigValue::Password(text)) = config.value(&key) else { continue };
        let module = LoginModule::parse(&text).map_err(|error| LoginsError::Jaas { key, error })?;
        if module.kind() == wanted {
            return Ok(Some(module));
        }
    }
    let in_file = file.and_then(|file| file.listener(listener)).unwrap_or_default();
    Ok(in_file.iter().find(|module| module.kind() == wanted).cloned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const LISTENER: (&str, &str) = ("listeners", "SASL_PLAINTEXT://:9092,OUT://:9093");
    const MAP: (&str, &str) =
        ("listener.security.protocol.map", "SASL_PLAINTEXT:SASL_PLAINTEXT,OUT:SASL_PLAINTEXT");
    const OWN: (&str, &str) = ("security.inter.broker.protocol", "SASL_PLAINTEXT");

    fn logins(pairs: &[(&str, &str)], file: &str) -> Result<Logins, String> {
        let pairs = [LISTENER, MAP, OWN].into_iter().chain(pairs.iter().copied());
        let (config, _) = BrokerConfig::from_file(pairs).expect("good settings");
        let file = JaasFile::parse(file).expect("a good file");
        let sources = Sources { config: &config, file: Some(&file), disk: &base::SystemDisk, kerberos: None };
        Logins::new(&sources).map_err(|error| error.to_string())
    }

    fn module(user: &str) -> String {
        format!("org.apache.kafka.common.security.plain.PlainLoginModule required user_{user}=\"pw\";")
    }

    #[test]
    fn the_most_specific_jaas_configuration_takes_precedence() {
        let [own, of_listener, all, in_file] = ["own", "listener", "all", "file"].map(module);
        let own = ("listener.name.sasl_plaintext.plain.sasl.jaas.config", own.as_str());
        let of_listener = ("listener.name.sasl_plaintext.sasl.jaas.config", of_listener.as_str());
        let all = ("sasl.jaas.config", all.as_str());
        let file = format!("KafkaServer {{ {in_file} }};\nout.KafkaServer {{ {} }};", module("out"));
        let plain = ("sasl.enabled.mechanisms", "PLAIN");
        let users = |pairs: &[(&str, &str)], listener: &str| {
            let logins = logins(&[&[plain], pairs].concat(), &file).expect("there are passwords");
            let passwords = logins.at(listener).expect("the listener uses SASL").passwords.clone();
            passwords.users().map(str::to_owned).collect::<Vec<_>>()
        };
        let name = "SASL_PLAINTEXT";
        assert_eq!(users(&[own, of_listener, all], name), ["own"]);
        assert_eq!(users(&[of_listener, all], name), ["listener"]);
        assert_eq!(users(&[all], name), ["all"]);
        assert_eq!(users(&[], name), ["file"]);
        assert_eq!(users(&[own], "OUT"), ["out"]);
    }

    #[test]
    fn a_listener_without_usable_credentials_is_an_error() {
        let broken = ("sasl.jaas.config", "PlainLoginModule required user_ann=\"secret-1\"");
        for (pairs, text) in [
            (&[][..], "--features gssapi"),
            (&[OAUTH], "set sasl.oauthbearer.jwks.endpoint.url"),
            (&[OAUTH, (HANDLER_KEY, oauth::HANDLERS[0])], "set sasl.oauthbearer.jwks.endpoint.url"),
            (&[OAUTH, (URL, "ftp://keys")], "must be https://"),
            (&[OAUTH, (URL, "file:/no/such/keys")], "the keys in /no/such/keys can't be used"),
            (&[OAUTH, (URL, "file:/k"), (HANDLER_KEY, oauth::HANDLERS[2])], "remove one of the two"),
            (&[OAUTH, ("sasl.oauthbearer.jwt.validator.class", "our.Validator")], "remove our.Validator"),
            (&[("sasl.enabled.mechanisms", "PLAIN"), (HANDLER_KEY, "our.Ldap")], "remove our.Ldap"),
            (&[("sasl.enabled.mechanisms", "PLAIN,NTLM")], "NTLM"),
            (&[("sasl.enabled.mechanisms", "")], "sasl.enabled.mechanisms is empty"),
            (
                &[("sasl.enabled.mechanisms", "SCRAM-SHA-256,PLAIN")],
                "listener.name.sasl_plaintext.plain.sasl.jaas.config",
            ),
            (&[("sasl.enabled.mechanisms", "PLAIN"), broken], "sasl.jaas.config: "),
        ] {
            let pairs: Vec<_> = pairs.iter().copied().chain([OUT_BY_SCRAM]).collect();
            let error = logins(&pairs, "").expect_err(text);
            assert!(error.contains(text) && !error.contains("secret-1"), "{error}");
        }
    }

    const OAUTH: (&str, &str) = ("sasl.enabled.mechanisms", "OAUTHBEARER");
    const URL: &str = "listener.name.sasl_plaintext.oauthbearer.sasl.oauthbearer.jwks.endpoint.url";
    /// Gives the other listener a valid configuration.
    const OUT_BY_SCRAM: (&str, &str) = ("listener.name.out.sasl.enabled.mechanisms", "SCRAM-SHA-512");

    #[test]
    fn session_lifetime_is_configured_per_mechanism_and_listener() {
        let logins = logins(
            &[
                ("sasl.enabled.mechanisms", "SCRAM-SHA-256,SCRAM-SHA-512"),
                ("connections.max.reauth.ms", "1000"),
                ("listener.name.out.connections.max.reauth.ms", "0"),
                ("listener.name.out.scram-sha-512.connections.max.reauth.ms", "2000"),
            ],
            "",
        );
        let logins = logins.expect("good settings");
        let lifetimes = |listener: &str| {
            let logins = logins.at(listener).expect("the listener uses SASL");
            logins.mechanisms().map(|mechanism| logins.lifetime_ms(mechanism)).collect::<Vec<_>>()
        };
        assert_eq!(lifetimes("SASL_PLAINTEXT"), [Some(1000), Some(1000)]);
        assert_eq!(lifetimes("OUT"), [None, Some(2000)]);
        assert!(logins.at("PLAINTEXT").is_none());
    }
}
