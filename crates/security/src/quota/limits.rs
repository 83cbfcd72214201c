//! Resolves which quota applies to a client.
//!
//! Limits are set for a user, for a client id, or for a client id of a user, each by name or as the default. The most specific
//! one applies.

use crate::shared_map::SharedMap;
use std::collections::HashMap;
use std::net::IpAddr;

/// What is limited for users and client ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum ClientQuotaType {
    /// `producer_byte_rate`: bytes per second that are produced.
    Producer,
    /// `consumer_byte_rate`: bytes per second that are fetched.
    Consumer,
    /// `request_percentage`: the time of threads; 100 is one thread.
    Request,
    /// `controller_mutation_rate`: partitions per second that are created or deleted.
    ControllerMutation,
}

impl ClientQuotaType {
    /// Every one.
    pub const ALL: [ClientQuotaType; 4] = [
        ClientQuotaType::Producer,
        ClientQuotaType::Consumer,
        ClientQuotaType::Request,
        ClientQuotaType::ControllerMutation,
    ];

    /// The key in the configuration of a user or client id.
    pub fn key(self) -> &'static str {
        match self {
            ClientQuotaType::Producer => "producer_byte_rate",
            ClientQuotaType::Consumer => "consumer_byte_rate",
            ClientQuotaType::Request => "request_percentage",
            ClientQuotaType::ControllerMutation => "controller_mutation_rate",
        }
    }
}

/// The limits of one entity.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Limits([Option<f64>; ClientQuotaType::ALL.len()]);

/// A limit that is not a positive number.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{key} is {value:?}, but must be a positive number")]
pub struct BadLimit {
    pub key: &'static str,
    pub value: String,
}

impl Limits {
    /// Reads the limits out of a configuration, which may hold other things.
    ///
    /// # Errors
    /// [`BadLimit`].
    pub fn from_config<'a>(value: impl Fn(&str) -> Option<&'a str>) -> Result<Limits, BadLimit> {
        let mut limits = Limits::default();
        for quota in ClientQuotaType::ALL {
            limits.0[quota as usize] =
                value(quota.key()).map(|value| number(quota.key(), value)).transpose()?;
        }
        Ok(limits)
    }

    /// A limit, if it is set.
    pub fn get(&self, quota: ClientQuotaType) -> Option<f64> {
        self.0[quota as usize]
    }
}

fn number(key: &'static str, value: &str) -> Result<f64, BadLimit> {
    let number = value.trim().parse().ok().filter(|number: &f64| number.is_finite() && *number > 0.0);
    number.ok_or_else(|| BadLimit { key, value: value.to_owned() })
}

/// The name that a limit is set for, or the default (`<default>` in znodes).
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Entity {
    /// Applies to all names without a limit of their own.
    Default,
    /// Applies to one name.
    Named(String),
}

/// Values by name, with a default.
#[derive(Clone, Debug, PartialEq)]
struct ByName<T: Clone> {
    named: SharedMap<String, T>,
    default: T,
}

impl<T: Clone + Default> Default for ByName<T> {
    fn default() -> ByName<T> {
        ByName { named: SharedMap::default(), default: T::default() }
    }
}

impl<T: Clone + Default + PartialEq> ByName<T> {
    /// Changes a value, and removes it if it becomes empty.
    fn change(&mut self, entity: &Entity, change: impl FnOnce(&mut T)) {
        match entity {
            Entity::Default => change(&mut self.default),
            Entity::Named(name) => {
                let mut value = self.named.remove(name).unwrap_or_default();
                change(&mut value);
                if value != T::default() {
                    self.named.insert(name.clone(), value);
                }
            }
        }
    }

    /// What is set for this name itself, or as the default itself.
    fn exactly(&self, entity: &Entity) -> Option<&T> {
        match entity {
            Entity::Default => Some(&self.default),
            Entity::Named(name) => self.named.get(name),
        }
    }

    /// All non-empty values.
    fn entries(&self) -> impl Iterator<Item = (Entity, &T)> {
        let default = Some((Entity::Default, &self.default)).filter(|(_, value)| **value != T::default());
        self.named.iter().map(|(name, value)| (Entity::Named(name.clone()), value)).chain(default)
    }
}

impl ByName<Limits> {
    fn get(&self, name: &str, quota: ClientQuotaType) -> Option<f64> {
        self.named.get(name).and_then(|limits| limits.get(quota)).or_else(|| self.default.get(quota))
    }
}

/// What is set for a user.
#[derive(Clone, Debug, Default, PartialEq)]
struct UserLimits {
    own: Limits,
    clients: ByName<Limits>,
}

/// All limits for users and client ids.
#[derive(Clone, Debug, Default)]
pub struct ClientQuotas {
    users: ByName<UserLimits>,
    /// For client ids of any user.
    clients: ByName<Limits>,
    /// How many entities have a limit of each type.
    counts: [usize; ClientQuotaType::ALL.len()],
}

/// A limit, and which clients share it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ClientQuota {
    /// How much per second.
    pub limit: f64,
    /// Whether each user is metered separately. A default gives every user the same limit, not a shared one.
    pub per_user: bool,
    /// Whether each client id is metered separately.
    pub per_client_id: bool,
}

impl ClientQuotas {
    /// Sets the limits of a user, a client id, or a client id of a user. Empty limits remove the entry.
    pub fn set(&mut self, user: Option<&Entity>, client_id: Option<&Entity>, limits: Limits) {
        let before = self.exactly(user, client_id);
        match (user, client_id) {
            (Some(user), Some(client_id)) => {
                self.users.change(user, |user| user.clients.change(client_id, |old| *old = limits));
            }
            (Some(user), None) => self.users.change(user, |user| user.own = limits),
            (None, Some(client_id)) => self.clients.change(client_id, |old| *old = limits),
            (None, None) => return,
        }
        for (count, quota) in self.counts.iter_mut().zip(ClientQuotaType::ALL) {
            *count += usize::from(limits.get(quota).is_some());
            *count -= usize::from(before.get(quota).is_some());
        }
    }

    /// What is set for exactly this user, client id, or client id of a user.
    pub fn exactly(&self, user: Option<&Entity>, client_id: Option<&Entity>) -> Limits {
        let limits = match (user.map(|user| self.users.exactly(user)), client_id) {
            (Some(user), Some(client_id)) => user.and_then(|user| user.clients.exactly(client_id)).copied(),
            (Some(user), None) => user.map(|user| user.own),
            (None, Some(client_id)) => self.clients.exactly(client_id).copied(),
            (None, None) => None,
        };
        limits.unwrap_or_default()
    }

    /// Everything that is set, each with its user and its client id. One of them can be missing.
    pub fn entries(&self) -> impl Iterator<Item = (Option<Entity>, Option<Entity>, Limits)> {
        let of_users = self.users.entries().flat_map(|(user, limits)| {
            let own = Some((Some(user.clone()), None, limits.own));
            let of_clients = limits.clients.entries();
            let of_clients = of_clients.map(move |(id, limits)| (Some(user.clone()), Some(id), *limits));
            own.into_iter().filter(|(.., limits)| *limits != Limits::default()).chain(of_clients)
        });
        of_users.chain(self.clients.entries().map(|(id, limits)| (None, Some(id), *limits)))
    }

    /// Whether any entity has a limit of this kind.
    pub fn has(&self, quota: ClientQuotaType) -> bool {
        self.counts[quota as usize] > 0
    }

    /// The limit for a user with a client id, if there is one.
    pub fn quota(&self, quota: ClientQuotaType, user: &str, client_id: &str) -> Option<ClientQuota> {
        let own = self.users.named.get(user);
        for limits in own.into_iter().chain([&self.users.default]) {
            if let Some(limit) = limits.clients.get(client_id, quota) {
                return Some(ClientQuota { limit, per_user: true, per_client_id: true });
            }
            if let Some(limit) = limits.own.get(quota) {
                return Some(ClientQuota { limit, per_user: true, per_client_id: false });
            }
        }
        let limit = self.clients.get(client_id, quota)?;
        Some(ClientQuota { limit, per_user: false, per_client_id: true })
    }
}

/// `connection_creation_rate`: how many connections per second an address may open.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct IpQuotas {
    named: HashMap<IpAddr, f64>,
    default: Option<f64>,
}

impl IpQuotas {
    /// The key in the configuration of an address.
    pub const KEY: &'static str = "connection_creation_rate";

    /// Reads the limit out of the value of its key.
    ///
    /// # Errors
    /// [`BadLimit`].
    pub fn read(value: &str) -> Result<f64, BadLimit> {
        number(IpQuotas::KEY, value)
    }

    /// Sets the limit of an address, or the default for those that have none.
    pub fn set(&mut self, ip: Option<IpAddr>, limit: f64) {
        match ip {
            None => self.default = Some(limit),
            Some(ip) => {
                self.named.insert(ip.to_canonical(), limit);
            }
        }
    }

    /// The limit of an address, if there is one.
    pub fn limit(&self, ip: IpAddr) -> Option<f64> {
        self.named.get(&ip.to_canonical()).copied().or(self.default)
    }
}
