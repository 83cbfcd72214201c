//! Quotas of users, client ids and addresses, read from the znodes below `/config/users`, `/config/clients` and `/config/ips`.
//!
//! Invariant: invalid data changes nothing. It is logged, and the previous quotas stay in effect.
use crate::config::ConfigMap;
use crate::layout::{self, ConfigEntity, DEFAULT_ENTITY};
use security::quota::{BadLimit, ClientQuotaType, ClientQuotas, Entity, IpQuotas, Limits};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The entity that a quota applies to.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum QuotaEntity {
    User(Entity),
    /// A client id of a user.
    UserClient(Entity, Entity),
    /// A client id of any user.
    Client(Entity),
    /// An address, or the name of a host.
    Ip(Entity),
}

impl QuotaEntity {
    /// The path of its configuration below `/config`, such as `users/ann/clients/app`.
    pub fn path(&self) -> String {
        match self {
            QuotaEntity::User(user) => format!("users/{}", encoded(user)),
            QuotaEntity::UserClient(user, client) => {
                format!("users/{}/clients/{}", encoded(user), encoded(client))
            }
            QuotaEntity::Client(client) => format!("clients/{}", encoded(client)),
            // Kafka leaves these names as they are.
            QuotaEntity::Ip(Entity::Named(ip)) => format!("ips/{ip}"),
            QuotaEntity::Ip(Entity::Default) => format!("ips/{DEFAULT_ENTITY}"),
        }
    }

    /// The entity whose configuration has this path.
    pub fn at(path: &str) -> Option<QuotaEntity> {
        let parts: Vec<&str> = path.split('/').collect();
        Some(match parts[..] {
            ["users", user] => QuotaEntity::User(decoded(user)?),
            ["users", user, "clients", client] => QuotaEntity::UserClient(decoded(user)?, decoded(client)?),
            ["clients", client] => QuotaEntity::Client(decoded(client)?),
            ["ips", DEFAULT_ENTITY] => QuotaEntity::Ip(Entity::Default),
            ["ips", ip] => QuotaEntity::Ip(Entity::Named(ip.to_owned())),
            _ => return None,
        })
    }

    /// Its user and its client id, if it is about those.
    fn client(&self) -> (Option<&Entity>, Option<&Entity>) {
        match self {
            QuotaEntity::User(user) => (Some(user), None),
            QuotaEntity::UserClient(user, client) => (Some(user), Some(client)),
            QuotaEntity::Client(client) => (None, Some(client)),
            QuotaEntity::Ip(_) => (None, None),
        }
    }
}

fn encoded(entity: &Entity) -> String {
    match entity {
        Entity::Default => DEFAULT_ENTITY.to_owned(),
        Entity::Named(name) => layout::sanitized(name),
    }
}

/// Decodes a name. Non-canonical encodings are rejected, because two znodes for one entity would conflict.
fn decoded(name: &str) -> Option<Entity> {
    match name {
        DEFAULT_ENTITY => Some(Entity::Default),
        _ => layout::desanitized(name).filter(|plain| layout::sanitized(plain) == name).map(Entity::Named),
    }
}

/// The limits that are set for an entity, by key.
pub type QuotaValues = Vec<(&'static str, f64)>;

/// The quotas of a cluster view.
#[derive(Clone, Debug, Default)]
pub struct QuotaView {
    /// The quotas of users and client ids.
    pub clients: ClientQuotas,
    /// `connection_creation_rate` by address, or by name of a host as it was given.
    pub ips: BTreeMap<Entity, f64>,
}

impl QuotaView {
    /// What is set for exactly this entity.
    pub fn values(&self, entity: &QuotaEntity) -> QuotaValues {
        match entity {
            QuotaEntity::Ip(ip) => {
                self.ips.get(ip).map(|limit| (IpQuotas::KEY, *limit)).into_iter().collect()
            }
            other => {
                let (user, client_id) = other.client();
                by_key(self.clients.exactly(user, client_id))
            }
        }
    }

    /// Every entity that something is set for.
    pub fn entries(&self) -> impl Iterator<Item = (QuotaEntity, QuotaValues)> {
        let of_clients = self.clients.entries().filter_map(|(user, client_id, limits)| {
            let entity = match (user, client_id) {
                (Some(user), Some(client_id)) => QuotaEntity::UserClient(user, client_id),
                (Some(user), None) => QuotaEntity::User(user),
                (None, Some(client_id)) => QuotaEntity::Client(client_id),
                (None, None) => return None,
            };
            Some((entity, by_key(limits)))
        });
        let of_ips =
            self.ips.iter().map(|(ip, limit)| (QuotaEntity::Ip(ip.clone()), vec![(IpQuotas::KEY, *limit)]));
        of_clients.chain(of_ips)
    }

    /// Sets an entity's quotas from its configuration, which may also contain other keys.
    pub(crate) fn set(&mut self, entity: &QuotaEntity, config: &ConfigMap) -> Result<(), BadLimit> {
        let value = |key: &str| config.get(key).map(String::as_str);
        if let QuotaEntity::Ip(ip) = entity {
            match value(IpQuotas::KEY).map(IpQuotas::read).transpose()? {
                Some(limit) => self.ips.insert(ip.clone(), limit),
                None => self.ips.remove(ip),
            };
            return Ok(());
        }
        let (user, client_id) = entity.client();
        self.clients.set(user, client_id, Limits::from_config(value)?);
        Ok(())
    }
}

fn by_key(limits: Limits) -> QuotaValues {
    ClientQuotaType::ALL
        .into_iter()
        .filter_map(|quota| limits.get(quota).map(|limit| (quota.key(), limit)))
        .collect()
}

/// What a configuration sets for an entity.
pub(crate) fn values_in(entity: &QuotaEntity, config: &ConfigMap) -> Result<QuotaValues, BadLimit> {
    let mut alone = QuotaView::default();
    alone.set(entity, config)?;
    Ok(alone.values(entity))
}

/// Applies a configuration znode to the view; no data if it was deleted. The view stays shared unless a quota has changed.
pub(crate) fn apply_quota_znode(quotas: &mut Arc<QuotaView>, path: &str, data: Option<&[u8]>) {
    let at = layout::config_path(path);
    let Some(entity) = QuotaEntity::at(path) else {
        tracing::warn!("ignoring the quotas in {at}: the name does not use Kafka's URL encoding");
        return;
    };
    let config = match data.filter(|data| !data.is_empty()) {
        None => ConfigMap::new(),
        Some(data) => match layout::decode::<ConfigEntity>("configuration", &at, data) {
            Ok(entity) => entity.config,
            Err(error) => {
                tracing::warn!(%error, "keeping the previous quotas until this is corrected");
                return;
            }
        },
    };
    match values_in(&entity, &config) {
        Ok(values) if values == quotas.values(&entity) => {}
        Ok(_) => {
            // It has just been read without an error.
            let _set = Arc::make_mut(quotas).set(&entity, &config);
        }
        Err(error) => tracing::warn!(%error, "keeping the previous quotas until {at} is corrected"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entities_have_kafkas_paths() {
        let named = |name: &str| Entity::Named(name.to_owned());
        for (path, entity) in [
            ("users/ann", QuotaEntity::User(named("ann"))),
            ("users/<default>", QuotaEntity::User(Entity::Default)),
            (
                "users/CN%3Dann%2COU%3Dx/clients/a%20b",
                QuotaEntity::UserClient(named("CN=ann,OU=x"), named("a b")),
            ),
            ("users/<default>/clients/<default>", QuotaEntity::UserClient(Entity::Default, Entity::Default)),
            ("users/%3Cdefault%3E", QuotaEntity::User(named("<default>"))),
            ("clients/a%2Fb", QuotaEntity::Client(named("a/b"))),
            ("clients/%2E%2E", QuotaEntity::Client(named(".."))),
            ("ips/::1", QuotaEntity::Ip(named("::1"))),
            ("ips/<default>", QuotaEntity::Ip(Entity::Default)),
        ] {
            assert_eq!(entity.path(), path);
            assert_eq!(QuotaEntity::at(path), Some(entity));
        }
        for bad in ["users", "users/ann/x/y", "clients/a b", "clients/%61", "clients/%", "brokers/1"] {
            assert_eq!(QuotaEntity::at(bad), None, "{bad}");
        }
    }

    #[test]
    fn an_invalid_znode_changes_nothing() {
        let mut quotas = Arc::new(QuotaView::default());
        let mut take = |data: &str| {
            let before = quotas.clone();
            apply_quota_znode(&mut quotas, "clients/app", Some(data.as_bytes()));
            (
                quotas.values(&QuotaEntity::Client(Entity::Named("app".to_owned()))),
                Arc::ptr_eq(&before, &quotas),
            )
        };
        let set = vec![("producer_byte_rate", 1024.0), ("request_percentage", 12.5)];
        let good = r#"{"version":1,"config":{"request_percentage":"12.5","producer_byte_rate":"1024"}}"#;
        assert_eq!(take(good), (set.clone(), false));
        for data in ["no json", r#"{"version":1,"config":{"producer_byte_rate":"-1"}}"#, good] {
            assert_eq!(take(data), (set.clone(), true), "{data}");
        }
        assert_eq!(take(""), (Vec::new(), false));
    }
}
