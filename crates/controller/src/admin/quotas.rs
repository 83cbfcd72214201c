//! Changing quotas of users, client ids and addresses.
use super::AdminError;
use crate::config::ConfigMap;
use crate::controller::Controller;
use crate::fenced_writes::{set_if_unchanged, unchanged};
use crate::layout::{self, ConfigChange, ConfigEntity};
use crate::quotas::{QuotaEntity, values_in};
use crate::reconcile::{create, create_protected};
use ensemble::{Coordinator, CoordinatorError, Write};
use security::quota::{ClientQuotaType, IpQuotas};
use tree::{CreateMode, Stat, TreeError};

/// A key with its new value, or none to remove it.
pub type QuotaChange<'a> = (&'a str, Option<f64>);

impl Controller {
    /// Changes what is set for an entity. With `validate_only` nothing is written.
    pub async fn alter_quotas(
        &self,
        entity: &QuotaEntity,
        changes: &[QuotaChange<'_>],
        validate_only: bool,
        timeout_ms: u64,
    ) -> Result<(), AdminError> {
        let mut texts = Vec::with_capacity(changes.len());
        for (key, value) in changes {
            texts.push((*key, value.map(|value| to_text(entity, key, value)).transpose()?));
        }
        if validate_only {
            return Ok(());
        }
        let coordinator = self.coordinator()?;
        loop {
            let shown = self.view().quotas.values(entity);
            let stored = Stored::read(&*coordinator, &entity.path()).await?;
            let mut wanted = stored.config.clone();
            for (key, text) in &texts {
                match text {
                    Some(text) => wanted.insert((*key).to_owned(), text.clone()),
                    None => wanted.remove(*key),
                };
            }
            if wanted != stored.config && !stored.replace(&*coordinator, entity, &wanted).await? {
                coordinator.sync().await?;
                continue;
            }
            // If other keys of the entity were set to invalid values by hand, that is logged and the view stays unchanged, so
            // don't wait.
            let Ok(wanted) = values_in(entity, &wanted) else { return Ok(()) };
            let before = values_in(entity, &stored.config).unwrap_or_default();
            // A later change may overwrite this one before the view shows it.
            return self
                .wait_until(timeout_ms, |view| {
                    let now = view.quotas.values(entity);
                    now == wanted || (now != shown && now != before)
                })
                .await;
        }
    }
}

/// The value as znodes have it, if the key can have it (`ClientQuotaControlManager`).
fn to_text(entity: &QuotaEntity, key: &str, value: f64) -> Result<String, AdminError> {
    let refuse = |reason: String| Err(AdminError::InvalidRequest(reason));
    let is_of_clients = ClientQuotaType::ALL.iter().any(|quota| quota.key() == key);
    let is_known = match entity {
        QuotaEntity::Ip(_) => key == IpQuotas::KEY,
        _ => is_of_clients,
    };
    if !is_known {
        return refuse(format!("Invalid configuration key {key}"));
    }
    if value.is_nan() || value <= 0.0 {
        return refuse(format!("Quota {key} must be greater than 0"));
    }
    let whole = [ClientQuotaType::Producer, ClientQuotaType::Consumer].map(ClientQuotaType::key);
    let (most, kind) = match key {
        IpQuotas::KEY => (f64::from(i32::MAX), "an INT"),
        _ if whole.contains(&key) => (i64::MAX as f64, "a LONG"),
        _ => (f64::MAX, "a DOUBLE"),
    };
    if value > most {
        return refuse(format!("Proposed value for {key} is too large for {kind}."));
    }
    if most == f64::MAX {
        return Ok(format!("{value:?}"));
    }
    /// How far a value may be from a whole number.
    const TOLERANCE: f64 = 1e-6;
    if value.fract() > TOLERANCE {
        return refuse(format!("{key} cannot be a fractional value."));
    }
    Ok((value as i64).to_string())
}

/// An entity's configuration as its znode has it.
struct Stored {
    place: String,
    config: ConfigMap,
    /// The znode's stat; `None` if there is none.
    stat: Option<Stat>,
}

impl Stored {
    async fn read(coordinator: &dyn Coordinator, place: &str) -> Result<Stored, AdminError> {
        let path = layout::config_path(place);
        let place = place.to_owned();
        let Some((data, stat)) = coordinator.get(&path).await? else {
            return Ok(Stored { place, config: ConfigMap::new(), stat: None });
        };
        let config = match data.filter(|data| !data.is_empty()) {
            // It may also hold a user's credentials, so it must not be overwritten.
            Some(data) => match layout::decode::<ConfigEntity>("configuration", &path, &data) {
                Ok(entity) => entity.config,
                Err(error) => {
                    return Err(AdminError::InvalidRequest(format!("{error}; correct or delete it")));
                }
            },
            None => ConfigMap::new(),
        };
        Ok(Stored { place, config, stat: Some(stat) })
    }

    /// Writes the new settings and, as Kafka does, a change notification. Returns false if the znode has changed since it was
    /// read.
    async fn replace(
        &self,
        coordinator: &dyn Coordinator,
        entity: &QuotaEntity,
        wanted: &ConfigMap,
    ) -> Result<bool, AdminError> {
        let mut writes = match wanted.is_empty() {
            true => self.removal(coordinator, entity).await?,
            false => self.storage(coordinator, entity, wanted).await?,
        };
        let change = ConfigChange { version: 2, entity_path: self.place.clone() };
        writes.push(Write::Create {
            path: format!("{}/config_change_", layout::CONFIG_CHANGES),
            data: Some(layout::encode(&change)),
            mode: CreateMode::PersistentSequential,
            acl: None,
        });
        match coordinator.multi(writes).await {
            Ok(_) => Ok(true),
            Err(CoordinatorError::Refused {
                error: TreeError::BadVersion | TreeError::NodeExists | TreeError::NoNode | TreeError::NotEmpty,
                ..
            }) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    async fn storage(
        &self,
        coordinator: &dyn Coordinator,
        entity: &QuotaEntity,
        wanted: &ConfigMap,
    ) -> Result<Vec<Write>, AdminError> {
        let path = layout::config_path(&self.place);
        let data = layout::encode(&ConfigEntity { version: 1, config: wanted.clone() });
        if let Some(stat) = &self.stat {
            return Ok(set_if_unchanged(path, data, stat).into());
        }
        // The znode of a user may get a credential later.
        let create = if self.place.starts_with("users/") { create_protected } else { create };
        let mut writes = Vec::new();
        for parent in parents(entity).into_iter().rev() {
            if coordinator.get(&parent).await?.is_none() {
                writes.push(create(parent, None));
            }
        }
        writes.push(create(path, Some(data)));
        Ok(writes)
    }

    /// Deletes the znode, and the ancestors that existed only for it. Client ids are short-lived, so their znodes would otherwise
    /// accumulate.
    async fn removal(
        &self,
        coordinator: &dyn Coordinator,
        entity: &QuotaEntity,
    ) -> Result<Vec<Write>, AdminError> {
        let Some(stat) = &self.stat else { return Ok(Vec::new()) };
        let path = layout::config_path(&self.place);
        if coordinator.children(&path).await?.is_some_and(|children| !children.is_empty()) {
            let data = layout::encode(&ConfigEntity { version: 1, config: ConfigMap::new() });
            return Ok(set_if_unchanged(path, data, stat).into());
        }
        let mut writes = vec![unchanged(&path, stat), Write::Delete { path, version: stat.version }];
        for parent in parents(entity) {
            let others = coordinator.children(&parent).await?.is_some_and(|children| children.len() > 1);
            let Some((data, stat)) = coordinator.get(&parent).await? else { break };
            let has_content = data.filter(|data| !data.is_empty()).is_some_and(|data| {
                let entity = layout::decode::<ConfigEntity>("configuration", &parent, &data);
                entity.map_or(true, |entity| !entity.config.is_empty())
            });
            if others || has_content {
                break;
            }
            writes.extend([unchanged(&parent, &stat), Write::Delete { path: parent, version: stat.version }]);
        }
        Ok(writes)
    }
}

/// The ancestors of an entity's znode that are not part of the initial layout, nearest first.
fn parents(entity: &QuotaEntity) -> Vec<String> {
    match entity {
        QuotaEntity::UserClient(user, _) => {
            let user = layout::config_path(&QuotaEntity::User(user.clone()).path());
            vec![format!("{user}/clients"), user]
        }
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use security::quota::Entity;

    #[test]
    fn values_are_validated_as_in_kafka() {
        let (user, ip) = (QuotaEntity::User(Entity::Default), QuotaEntity::Ip(Entity::Default));
        for (entity, key, value, text) in [
            (&user, "producer_byte_rate", 1024.0, "1024"),
            (&user, "consumer_byte_rate", 1_235.000_000_1, "1235"),
            (&user, "consumer_byte_rate", i64::MAX as f64, "9223372036854775807"),
            (&user, "request_percentage", 56.5, "56.5"),
            (&user, "controller_mutation_rate", 2.0, "2.0"),
            (&ip, "connection_creation_rate", 10.0, "10"),
        ] {
            assert_eq!(to_text(entity, key, value), Ok(text.to_owned()));
        }
        for (entity, key, value, reason) in [
            (&user, "producer_byte_rate", 0.0, "Quota producer_byte_rate must be greater than 0"),
            (&user, "request_percentage", f64::NAN, "Quota request_percentage must be greater than 0"),
            (&user, "consumer_byte_rate", 2.245, "consumer_byte_rate cannot be a fractional value."),
            (
                &user,
                "consumer_byte_rate",
                3e19,
                "Proposed value for consumer_byte_rate is too large for a LONG.",
            ),
            (
                &user,
                "request_percentage",
                f64::INFINITY,
                "Proposed value for request_percentage is too large for a DOUBLE.",
            ),
            (
                &ip,
                "connection_creation_rate",
                3e9,
                "Proposed value for connection_creation_rate is too large for an INT.",
            ),
            (&user, "connection_creation_rate", 1.0, "Invalid configuration key connection_creation_rate"),
            (&ip, "producer_byte_rate", 1.0, "Invalid configuration key producer_byte_rate"),
            (&user, "SCRAM-SHA-256", 1.0, "Invalid configuration key SCRAM-SHA-256"),
        ] {
            assert_eq!(to_text(entity, key, value), Err(AdminError::InvalidRequest(reason.to_owned())));
        }
    }
}
