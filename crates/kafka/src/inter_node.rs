//! The listeners that nodes use with each other: how this node connects to them, and which SASL accounts it recognizes as nodes there.
//!
//! Requests between brokers need no such recognition: they are authorized by ClusterAction alone (`access`). Requests of the quorum read and
//! write every znode, so they are accepted only from this node's own accounts, from `super.users`, and, without an authorizer, from the users
//! of a controller listener's own JAAS entry.
//!
//! Invariant: accounts come from the configuration files alone, because nodes authenticate before they can read the tree.
use crate::logins::{LoginsError, Method, jaas_keys, login_module};
use crate::tls;
use base::Random;
use controller::config::{BrokerConfig, SecurityProtocol};
use net::{NodeLogin, TlsClient};
use security::jaas::{JaasFile, LoginModule};
use security::sasl::scram::{ITERATIONS_MIN, ScramCredential};
use security::sasl::{Mechanism, RANDOM_BYTES, ScramMechanism};
use security::{Principal, Secret};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) const BROKER_MECHANISM_KEY: &str = "sasl.mechanism.inter.broker.protocol";
const CONTROLLER_MECHANISM_KEY: &str = "sasl.mechanism.controller.protocol";

/// The inter-broker listener, the controller listeners, and the listener of the quorum if it is neither.
#[derive(Clone, Debug)]
pub struct InterNode {
    pub(crate) quorum_listener: String,
    listeners: BTreeMap<String, NodeListener>,
}

/// One listener between nodes.
#[derive(Clone, Debug, Default)]
pub struct NodeListener {
    /// The TLS configuration of outgoing connections.
    pub tls: Option<Arc<TlsClient>>,
    /// The account of outgoing connections.
    pub login: Option<NodeLogin>,
    /// Whether incoming connections may skip SASL (`quorum.auth.serverRequireSasl=false`).
    sasl_is_optional: bool,
    /// Whether the JAAS entry lists all SCRAM users, so that the credentials in the tree do not apply.
    pub(crate) lists_scram_users: bool,
    accounts: Vec<Account>,
}

/// The SASL account of a node.
#[derive(Clone, Debug)]
pub(crate) struct Account {
    mechanism: Mechanism,
    name: String,
    password: Secret,
    /// None for PLAIN, whose passwords are in the listener's SASL configuration.
    credential: Option<ScramCredential>,
    /// Whether this node uses it itself.
    pub(crate) is_own: bool,
}

impl InterNode {
    /// Reads the configuration. A node that `is_standalone` connects to no other, so it needs no account.
    pub fn new(
        config: &BrokerConfig,
        file: Option<&JaasFile>,
        quorum_listener: &str,
        is_standalone: bool,
        random: &dyn Random,
    ) -> Result<InterNode, LoginsError> {
        let outgoing = [quorum_listener, config.inter_broker_listener_name.as_str()];
        let names = config.controller_listener_names.iter().map(String::as_str).chain(outgoing);
        let mut listeners: BTreeMap<_, _> =
            names.map(|name| (name.to_owned(), NodeListener::default())).collect();
        for (name, listener) in &mut listeners {
            let is_outgoing = outgoing.contains(&name.as_str());
            if is_outgoing {
                listener.tls = tls::between_nodes(config, name)?;
            }
            let login = match node_login(config, file, name) {
                Err(_) if is_standalone || !is_outgoing => None,
                // The SCRAM entry of a single Kafka broker often holds a placeholder, which must not become a super user's password.
                // An entry that also lists the account as a user is meant for the nodes that join.
                login => login?.filter(|login| {
                    !is_standalone
                        || login.mechanism == Mechanism::Plain
                        || lists_account(config, file, name, login)
                }),
            };
            if let Some(login) = login {
                listener.add_account(login.mechanism, (&login.name, &login.password), true, random);
                listener.login = Some(login);
                listener.read_controller_entries(config, file, name, random)?;
            }
        }
        Ok(InterNode { quorum_listener: quorum_listener.to_owned(), listeners })
    }

    /// None for a listener that only clients use.
    pub fn listener(&self, name: &str) -> Option<&NodeListener> {
        self.listeners.get(name)
    }

    /// Whether connections to a SASL listener may skip authentication.
    pub(crate) fn sasl_is_optional(&self, listener: &str) -> bool {
        self.listener(listener).is_some_and(|listener| listener.sasl_is_optional)
    }

    /// This broker's own accounts, which are super users on all listeners. That of a controller listener is one only there.
    pub(crate) fn broker_principals(&self, config: &BrokerConfig) -> impl Iterator<Item = Principal> {
        let of_brokers = self.listeners.iter().filter(|(name, _)| !is_for_controllers(config, name));
        of_brokers.filter_map(|(_, listener)| Some(Principal::user(&listener.login.as_ref()?.name)))
    }
}

impl NodeListener {
    /// Reads the JAAS entries that were written for a controller listener alone. A shared entry also lists clients.
    fn read_controller_entries(
        &mut self,
        config: &BrokerConfig,
        file: Option<&JaasFile>,
        listener: &str,
        random: &dyn Random,
    ) -> Result<(), LoginsError> {
        if !is_for_controllers(config, listener) {
            return Ok(());
        }
        for mechanism in Mechanism::ALL {
            let [key, ..] = jaas_keys(listener, Method::Password(mechanism));
            let Some(text) = config.file_value(&key).filter(|text| !text.trim().is_empty()) else { continue };
            let own = LoginModule::parse(text).map_err(|error| LoginsError::Jaas { key, error })?;
            // An entry of another mechanism's class is not the one that checks the passwords.
            let used = login_module(config, file, listener, Method::Password(mechanism))?;
            if used.is_none_or(|used| used.kind() != own.kind()) {
                continue;
            }
            let users = own.users();
            for user in users.users().filter_map(|name| Some((name, users.get(name)?))) {
                let is_own = self.accounts.iter().any(|account| account.is_own && account.name == user.0);
                self.add_account(mechanism, user, is_own, random);
                self.lists_scram_users |= mechanism != Mechanism::Plain;
            }
            let is_off = |option| own.option(option).is_some_and(|value| value.is("false"));
            self.sasl_is_optional |= is_off("serverRequireSasl");
            if is_off("learnerRequireSasl") {
                self.login = None;
            }
        }
        Ok(())
    }

    fn add_account(
        &mut self,
        mechanism: Mechanism,
        (name, password): (&str, &Secret),
        is_own: bool,
        random: &dyn Random,
    ) {
        if self.account(mechanism, name).is_some() {
            return;
        }
        let credential = match mechanism {
            Mechanism::Plain => None,
            Mechanism::Scram(scram) => {
                let mut seed = [0; RANDOM_BYTES];
                random.fill(&mut seed);
                let salt = ScramCredential::mock_salt(scram, name, &seed);
                Some(ScramCredential::from_password(scram, password.expose(), &salt, ITERATIONS_MIN))
            }
        };
        self.accounts.push(Account {
            mechanism,
            name: name.to_owned(),
            password: password.clone(),
            credential,
            is_own,
        });
    }

    /// The SCRAM credential of a node. It takes precedence over the tree, so that no request can lock the nodes out.
    pub(crate) fn credential(&self, mechanism: ScramMechanism, name: &str) -> Option<&ScramCredential> {
        self.account(Mechanism::Scram(mechanism), name)?.credential.as_ref()
    }

    /// The password from which that credential is derived. The credential's salt differs between processes.
    pub(crate) fn scram_password(&self, mechanism: ScramMechanism, name: &str) -> Option<&Secret> {
        Some(&self.account(Mechanism::Scram(mechanism), name)?.password)
    }

    /// Whether a node can authenticate with SCRAM before the tree is available.
    pub(crate) fn has_credentials(&self) -> bool {
        self.accounts.iter().any(|account| account.credential.is_some())
    }

    /// None unless the files name this user as a node.
    pub(crate) fn account(&self, mechanism: Mechanism, name: &str) -> Option<&Account> {
        self.accounts.iter().find(|account| account.mechanism == mechanism && account.name == name)
    }
}

/// Whether a controller listener's JAAS entry has a `user_` option for this account.
fn lists_account(config: &BrokerConfig, file: Option<&JaasFile>, listener: &str, login: &NodeLogin) -> bool {
    let module = login_module(config, file, listener, Method::Password(login.mechanism)).ok().flatten();
    is_for_controllers(config, listener)
        && module.is_some_and(|it| it.users().fit(&login.name, login.password.expose()))
}

fn is_for_controllers(config: &BrokerConfig, listener: &str) -> bool {
    config.controller_listener_names.iter().any(|name| name == listener)
}

/// The account that this node uses at another node's listener of this name; none if the listener has no SASL.
///
/// # Errors
/// The mechanism is neither PLAIN nor SCRAM, or its JAAS entry has no `username` and `password`.
pub fn node_login(
    config: &BrokerConfig,
    file: Option<&JaasFile>,
    listener: &str,
) -> Result<Option<NodeLogin>, LoginsError> {
    if !config.listener_protocol(listener).is_some_and(SecurityProtocol::has_logins) {
        return Ok(None);
    }
    let mechanism_key =
        if is_for_controllers(config, listener) { CONTROLLER_MECHANISM_KEY } else { BROKER_MECHANISM_KEY };
    let mechanism = config.file_value(mechanism_key).and_then(|name| name.trim().parse().ok());
    let method = Method::Password(mechanism.unwrap_or(Mechanism::Plain));
    let module = login_module(config, file, listener, method)?;
    let Some((mechanism, (name, password))) = mechanism.zip(module.as_ref().and_then(LoginModule::login))
    else {
        let [jaas_key, ..] = jaas_keys(listener, method);
        return Err(LoginsError::Nodes { listener: listener.to_owned(), mechanism_key, jaas_key });
    };
    Ok(Some(NodeLogin { mechanism, name: name.to_owned(), password: password.clone() }))
}
