//! The SASL configuration of the listeners as the broker's dynamic configuration changes it (KIP-226).
//!
//! A change applies to the next authentication; established connections stay. A node starts with the configuration file and switches to the
//! dynamic values before it serves clients.
//!
//! Invariants: a listener always has a usable configuration, so a change that gives it none is refused, or logged and ignored if it was written
//! to the znode directly. The account that nodes authenticate with comes from the files, because nodes need it before there is a tree, and
//! no dynamic value locks it out.
use crate::inter_node::{BROKER_MECHANISM_KEY, InterNode, node_login};
use crate::logins::{ListenerLogins, Logins, Method, Sources};
use base::{Mutex, World};
use controller::ClusterView;
use controller::config::BrokerConfig;
use futures_util::FutureExt;
use net::NodeLogin;
use security::sasl::Mechanism;
use std::sync::Arc;
use tokio::sync::{Notify, watch};

/// The SASL configuration of all listeners.
pub(crate) struct DynamicSasl {
    world: World,
    inter_node: Arc<InterNode>,
    state: Mutex<State>,
    has_views: Notify,
    /// Updated only while `state` is locked.
    current: watch::Sender<Logins>,
}

struct State {
    /// The configuration that `current` was last derived from.
    applied: Arc<BrokerConfig>,
    /// None until the node serves clients.
    views: Option<watch::Receiver<Arc<ClusterView>>>,
}

impl DynamicSasl {
    /// Starts with `logins`, which were built from the configuration file `config`.
    pub(crate) fn new(
        logins: Logins,
        config: &BrokerConfig,
        inter_node: Arc<InterNode>,
        world: World,
    ) -> DynamicSasl {
        DynamicSasl {
            world,
            inter_node,
            state: Mutex::new(State { applied: Arc::new(config.clone()), views: None }),
            has_views: Notify::new(),
            current: watch::Sender::new(logins),
        }
    }

    /// Takes the dynamic configuration from these views from now on.
    pub(crate) fn follow_views(&self, views: watch::Receiver<Arc<ClusterView>>) {
        self.state.lock().views = Some(views);
        self.has_views.notify_one();
    }

    /// The configuration of a listener, including every change that the node has acknowledged; none for a listener without SASL.
    pub(crate) fn at(&self, listener: &str) -> Option<Arc<ListenerLogins>> {
        self.current.borrow().at(listener)?;
        self.refresh();
        self.current.borrow().at(listener).cloned()
    }

    /// Applies changes as they arrive and keeps the OAuth keys of the current configuration fresh, until the future is dropped.
    pub(crate) async fn run(self: Arc<Self>) {
        let follow_views = async {
            self.has_views.notified().await;
            let Some(mut views) = self.state.lock().views.clone() else { return };
            views.mark_changed();
            while views.changed().await.is_ok() {
                self.refresh();
            }
        };
        let follow_keys = async {
            let mut changes = self.current.subscribe();
            loop {
                let logins = changes.borrow_and_update().clone();
                // It ends at once if no listener has keys.
                let following =
                    logins.follow_keys(self.world.clone()).then(|()| std::future::pending::<()>());
                tokio::select! {
                    biased;
                    // `self` owns the sender, so waiting cannot fail.
                    _changed = changes.changed() => {}
                    () = following => {}
                }
            }
        };
        tokio::join!(follow_views, follow_keys);
    }

    /// Rejects a change of this broker's configuration that leaves a listener without a usable SASL configuration.
    pub(crate) fn validate(&self, stored: &BrokerConfig, wanted: &BrokerConfig) -> Result<(), String> {
        let login =
            self.inter_node.listener(&stored.inter_broker_listener_name).and_then(|it| it.login.as_ref());
        let [before, after] =
            [stored, wanted].map(|config| config.per_broker_values().get(BROKER_MECHANISM_KEY));
        if before != after
            && login.zip(after).is_some_and(|(login, name)| login.mechanism.name() != name.trim())
        {
            return Err(format!(
                "{BROKER_MECHANISM_KEY} is read at startup; change it in the configuration file"
            ));
        }
        changed_listeners(stored, wanted).try_for_each(|listener| self.build(wanted, listener).map(drop))
    }

    /// Applies the newest configuration.
    fn refresh(&self) {
        let mut state = self.state.lock();
        let newest = state.views.as_ref().map(|views| views.borrow().broker_config.clone());
        let Some(newest) = newest.filter(|newest| !Arc::ptr_eq(newest, &state.applied)) else {
            return;
        };
        for listener in changed_listeners(&state.applied, &newest) {
            match self.build(&newest, listener) {
                Ok(built) => {
                    self.current.send_modify(|logins| logins.replace(listener, built));
                    tracing::info!(listener, "the listener uses the broker's dynamic SASL configuration");
                }
                Err(reason) => tracing::error!(
                    listener,
                    reason,
                    "the broker's dynamic SASL configuration is ignored and the listener keeps its previous one; correct it with kafka-configs.sh"
                ),
            }
        }
        state.applied = newest;
    }

    fn build(&self, config: &BrokerConfig, listener: &str) -> Result<ListenerLogins, String> {
        let current = self.current.borrow().clone();
        let (file, kerberos) = (current.file.as_deref(), current.kerberos);
        let sources = Sources { config, file, disk: &*self.world.disk, kerberos };
        let built = ListenerLogins::new(&sources, listener).map_err(|error| error.to_string())?;
        let Some(login) = self.inter_node.listener(listener).and_then(|it| it.login.as_ref()) else {
            return Ok(built);
        };
        let NodeLogin { mechanism, name, password } = login;
        let is_accepted = match mechanism {
            Mechanism::Plain => built.passwords.fit(name, password.expose()),
            Mechanism::Scram(_) => built.mechanisms().any(|it| it == Method::Password(*mechanism)),
        };
        if is_accepted
            && node_login(config, file, listener).ok().flatten().is_none_or(|named| named == *login)
        {
            return Ok(built);
        }
        Err(format!(
            "nodes authenticate at the listener {listener} with {mechanism} as {name}, so it must keep that mechanism and that account; \
             change the account in the configuration files"
        ))
    }
}

/// The SASL listeners whose dynamic configuration differs between `before` and `after`.
fn changed_listeners<'a>(before: &'a BrokerConfig, after: &'a BrokerConfig) -> impl Iterator<Item = &'a str> {
    let with_sasl = after.listeners.iter().filter(|listener| listener.protocol.has_logins());
    let names = with_sasl.map(|listener| listener.name.as_str());
    names.filter(|listener| sasl_values(before, listener) != sasl_values(after, listener))
}

/// The dynamic values that the SASL configuration of a listener depends on. All of them are per-broker keys.
fn sasl_values<'a>(config: &'a BrokerConfig, listener: &str) -> Vec<(&'a String, &'a String)> {
    let prefix = format!("listener.name.{}.", listener.to_lowercase());
    let applies = |key: &str| match key.strip_prefix(&prefix) {
        Some(rest) => rest.contains("sasl.") || rest.ends_with("connections.max.reauth.ms"),
        None => key.starts_with("sasl."),
    };
    config.per_broker_values().iter().filter(|(key, _)| applies(key)).collect()
}
