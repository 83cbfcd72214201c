//! Disables the source's checks of transactions during a write-back, because its coordinators do not know those transactions.
//!
//! Invariant: the link's record has the previous value of a key before the source gets the new one, so any driver can restore it.
//! A Zoolog source gets that value too, in the same request, so it can restore it in a fail-back.
//! Tested in `compat/links/test_way_back.py`.
use super::fence::until_all_brokers;
use super::{Driver, DriverError, Result};
use crate::check::{VERIFICATION_KEY, may_have_transactions, optional, transaction_obstacle};
use client::Error;
use client::kafka::{Kafka, Resource, Setting, Source};
use controller::admin::{ConfigChanges, ConfigResource};
use controller::config::{AlterOperation, Alteration, ConfigMap};
use controller::layout::DEFAULT_ENTITY;
use controller::link::LinkView;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Only Zoolog has this key, and describes it only if it is set.
const HANGING_CHECK_KEY: &str = "transaction.hanging.check.enable";
const CHECK_KEYS: [&str; 2] = [VERIFICATION_KEY, HANGING_CHECK_KEY];
/// This prefix and the key of a check form the key under which a Zoolog source has the check's previous value.
const PREVIOUS_PREFIX: &str = "link.previous.";
const DISABLED: &str = "false";
const ENABLED: &str = "true";
/// The previous value of a check that had no cluster-wide setting.
const UNSET: &str = "unset";
/// How long a local change may take to appear in the view.
const CHANGE_TIMEOUT_MS: u64 = 10_000;

/// Cluster-wide dynamic broker settings; `None` if a key has no such value.
type Values = BTreeMap<String, Option<String>>;

impl Driver {
    pub(super) async fn disable_transaction_checks(&mut self, link: Arc<LinkView>) -> Result<Arc<LinkView>> {
        if !link.writes_back {
            return Ok(link);
        }
        let source = self.source(&link);
        let link = match transaction_obstacle(&source).await? {
            Some(reason) => self.require_no_transactions(&link, reason).await?,
            None => link,
        };
        let (link, outcome) = match enabled_checks(&source).await {
            Ok(previous) => {
                let disabled = disabling_values(&previous);
                (
                    self.change(&link, |it| it.replaced_settings = previous).await?,
                    apply(&source, &disabled).await,
                )
            }
            Err(error) => (link, Err(error.into())),
        };
        let refusal = match outcome {
            Err(error) if is_refusal(&error) => error,
            outcome => return outcome.map(|()| link),
        };
        let reason = format!(
            "transactions cannot be written back unless the source has {VERIFICATION_KEY}=false, and the link cannot ensure \
             that: {refusal}. Allow it DescribeConfigs and AlterConfigs on the source cluster"
        );
        self.require_no_transactions(&link, reason).await
    }

    /// Restores the checks that a promotion has left disabled in this cluster, and returns a warning for the fail-back. The promoted
    /// cluster may have ended its link while this one was unreachable.
    pub(super) async fn restore_own_transaction_checks(&self) -> Result<Option<String>> {
        let (controller, view) = (&self.context.controller, self.context.controller.view());
        let Some(overrides) = view.broker_overrides.get(DEFAULT_ENTITY) else { return Ok(None) };
        let values = restoring_values(overrides);
        if !values.is_empty() {
            base::mark!("link.transaction_checks_enabled");
            let changes: Vec<_> = values
                .iter()
                .map(|(key, value)| {
                    let operation =
                        if value.is_some() { AlterOperation::Set } else { AlterOperation::Delete };
                    Alteration { key: key.as_str(), operation, value: value.as_deref() }
                })
                .collect();
            let (resource, changes) = (ConfigResource::Broker(None), ConfigChanges::Incremental(&changes));
            controller.alter_configs(&resource, changes, false, CHANGE_TIMEOUT_MS).await?;
        }
        let restored: Vec<&str> = CHECK_KEYS.into_iter().filter(|key| values.contains_key(*key)).collect();
        let warning = if !restored.is_empty() {
            format!(
                "the fail-back has restored these cluster-wide settings, which a promotion had set to false: {}",
                restored.join(", ")
            )
        } else if CHECK_KEYS.into_iter().all(|key| is_disabled(overrides, key)) {
            format!(
                "these cluster-wide settings remain false; reset them if an earlier promotion has set them: {}",
                CHECK_KEYS.join(", ")
            )
        } else {
            return Ok(None);
        };
        tracing::warn!("{warning}");
        Ok(Some(warning))
    }

    /// A source that cannot take transactions can be written back to only if it has no transactional producers.
    async fn require_no_transactions(&mut self, link: &LinkView, reason: String) -> Result<Arc<LinkView>> {
        if may_have_transactions(&self.source(link)).await? {
            return Err(format!("{reason}. To promote without a write-back, add --no-write-back").into());
        }
        self.change(link, |it| (it.replaced_settings, it.write_back_warning) = (Values::new(), Some(reason)))
            .await
    }
}

/// Restores the settings that the record names. A refusal is only logged, because it would otherwise block every later command.
pub(super) async fn restore(source: &Kafka, link: &LinkView) -> Result<()> {
    match apply(source, &link.replaced_settings).await {
        Err(error) if is_refusal(&error) => {
            warn_not_restored(link, &error.to_string());
            Ok(())
        }
        outcome => Ok(outcome.map_err(|error| format!("cannot restore the source's settings: {error}"))?),
    }
}

pub(super) fn warn_not_restored(link: &LinkView, reason: &str) {
    tracing::warn!(
        keys = ?link.replaced_settings.keys(), reason,
        "cannot restore broker settings of the link's source; reset them there if that cluster stays in use"
    );
}

/// The changes that disable the checks in `previous`, and that store their values at a Zoolog source.
fn disabling_values(previous: &Values) -> Values {
    let value_of = |key: &str| match key.strip_prefix(PREVIOUS_PREFIX) {
        Some(check) if previous.get(check).is_some_and(Option::is_some) => ENABLED,
        Some(_) => UNSET,
        None => DISABLED,
    };
    previous.keys().map(|key| (key.clone(), Some(value_of(key).to_owned()))).collect()
}

/// The changes that undo [`disabling_values`] in these cluster-wide settings. A check that an operator has enabled since is not changed.
fn restoring_values(overrides: &ConfigMap) -> Values {
    let mut values = Values::new();
    for check in CHECK_KEYS {
        let key = format!("{PREVIOUS_PREFIX}{check}");
        let Some(previous) = overrides.get(&key) else { continue };
        if is_disabled(overrides, check) {
            values.insert(check.to_owned(), (previous == ENABLED).then(|| ENABLED.to_owned()));
        }
        values.insert(key, None);
    }
    values
}

fn is_disabled(overrides: &ConfigMap, check: &str) -> bool {
    overrides.get(check).is_some_and(|it| it == DISABLED)
}

fn is_refusal(error: &DriverError) -> bool {
    matches!(error, DriverError::Source(error @ Error::Kafka { .. }) if !error.is_retriable())
}

fn cluster_value(settings: &[Setting], key: &str) -> Option<String> {
    settings.iter().find(|it| it.key == key && it.source == Source::Cluster)?.value.clone()
}

/// The current values of the checks that any broker performs. For a Zoolog source, their keys with [`PREVIOUS_PREFIX`] are listed
/// without a value, so that every driver deletes them when it restores the checks.
async fn enabled_checks(source: &Kafka) -> Result<Values, Error> {
    let (is_zoolog, mut enabled) =
        (optional(source.link_status::<serde::de::IgnoredAny>().await)?.is_some(), Values::new());
    for broker in source.cluster_with(&[]).await?.brokers {
        let settings = source.settings(Resource::Broker(broker.id)).await?;
        for key in CHECK_KEYS {
            let setting = settings.iter().find(|it| it.key == key);
            if setting.map_or(is_zoolog, |it| it.value.as_deref() != Some(DISABLED)) {
                if setting.is_some_and(|it| it.source == Source::Broker) {
                    let reason =
                        format!("broker {} of the source has its own dynamic {key}; remove it", broker.id);
                    return Err(Error::Settings(reason));
                }
                enabled.insert(key.to_owned(), cluster_value(&settings, key));
                if is_zoolog {
                    enabled.insert(format!("{PREVIOUS_PREFIX}{key}"), None);
                }
            }
        }
    }
    Ok(enabled)
}

/// Changes the settings, and waits until every broker has applied them.
async fn apply(source: &Kafka, values: &Values) -> Result<()> {
    if values.is_empty() {
        return Ok(());
    }
    source.change_settings(Resource::Cluster, &Vec::from_iter(values.clone())).await?;
    until_all_brokers(source, |broker| async move {
        let settings = source.at(broker.address).settings(Resource::Broker(broker.id), false).await?;
        let is_overridden =
            |key: &str| settings.iter().any(|it| it.key == key && it.source == Source::Broker);
        // Only the checks affect the write-back.
        let mut checks = values.iter().filter(|(key, _)| !key.starts_with(PREVIOUS_PREFIX));
        Ok(checks.all(|(key, value)| is_overridden(key) || cluster_value(&settings, key) == *value))
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fail_back_restores_only_what_a_promotion_has_disabled() {
        let stored = CHECK_KEYS.map(|key| (format!("{PREVIOUS_PREFIX}{key}"), None));
        let mut previous = Values::from(stored);
        previous.insert(VERIFICATION_KEY.to_owned(), Some(ENABLED.to_owned()));
        previous.insert(HANGING_CHECK_KEY.to_owned(), None);
        let disabled = disabling_values(&previous).into_iter();
        let mut overrides: ConfigMap = disabled.map(|(key, value)| (key, value.unwrap())).collect();
        assert_eq!(restoring_values(&overrides), previous);

        overrides.insert(HANGING_CHECK_KEY.to_owned(), ENABLED.to_owned());
        previous.remove(HANGING_CHECK_KEY);
        assert_eq!(restoring_values(&overrides), previous);

        let by_operator = ConfigMap::from(CHECK_KEYS.map(|key| (key.to_owned(), DISABLED.to_owned())));
        assert_eq!(restoring_values(&by_operator), Values::new());
    }
}
