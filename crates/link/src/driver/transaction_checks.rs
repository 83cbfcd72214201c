//! Disables the source's checks of transactions during a write-back, because its coordinators do not know those transactions.
//!
//! Invariant: the link's record has the previous value of a key before the source gets the new one, so any driver can restore it.
//! Tested in `compat/links/test_way_back.py`.
use super::fence::until_all_brokers;
use super::{Driver, DriverError, Result};
use crate::check::{
    VERIFICATION_KEY, may_have_transactions, optional, required_upgrade, transaction_obstacle,
};
use client::Error;
use client::kafka::{Kafka, Resource, Setting, Source};
use controller::admin::{ConfigChanges, ConfigResource};
use controller::config::{AlterOperation, Alteration};
use controller::layout::DEFAULT_ENTITY;
use controller::link::LinkView;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Only Zoolog has this key, and describes it only if it is set.
const HANGING_CHECK_KEY: &str = "transaction.hanging.check.enable";
const DISABLED: &str = "false";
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
        if let Some(reason) = required_upgrade(&source).await? {
            return self.require_no_transactions(&link, reason).await;
        }
        let link = match transaction_obstacle(&source).await? {
            Some(reason) => self.require_no_transactions(&link, reason).await?,
            None => link,
        };
        let (link, outcome) = match enabled_checks(&source).await {
            Ok(previous) => {
                let disabled = previous.keys().map(|key| (key.clone(), Some(DISABLED.to_owned()))).collect();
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

    /// Enables this cluster's checks in a fail-back, and returns a warning if it has changed a setting. The cluster that had disabled
    /// them may have ended its link while this one was unreachable, and has then lost the previous values.
    pub(super) async fn enable_own_transaction_checks(&self) -> Result<Option<String>> {
        let (controller, view) = (&self.context.controller, self.context.controller.view());
        let checks = &view.broker_config.transactions;
        // A promotion leaves both disabled. A single one is the operator's choice.
        if checks.partition_verification_enable || checks.hanging_check_enable {
            return Ok(None);
        }
        let overrides = view.broker_overrides.get(DEFAULT_ENTITY);
        let is_set = |key: &&str| overrides.and_then(|it| it.get(*key)).is_some_and(|it| it == DISABLED);
        let keys: Vec<&str> = [VERIFICATION_KEY, HANGING_CHECK_KEY].into_iter().filter(is_set).collect();
        if keys.is_empty() {
            return Ok(None);
        }
        base::mark!("link.transaction_checks_enabled");
        let changes: Vec<_> = keys
            .iter()
            .map(|&key| Alteration { key, operation: AlterOperation::Delete, value: None })
            .collect();
        let (resource, changes) = (ConfigResource::Broker(None), ConfigChanges::Incremental(&changes));
        controller.alter_configs(&resource, changes, false, CHANGE_TIMEOUT_MS).await?;
        let warning = format!(
            "the fail-back has reset these cluster-wide settings, which a promotion sets to false during its write-back: {}",
            keys.join(", ")
        );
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

fn is_refusal(error: &DriverError) -> bool {
    matches!(error, DriverError::Source(error @ Error::Kafka { .. }) if !error.is_retriable())
}

fn cluster_value(settings: &[Setting], key: &str) -> Option<String> {
    settings.iter().find(|it| it.key == key && it.source == Source::Cluster)?.value.clone()
}

/// The current values of the checks that any broker performs.
async fn enabled_checks(source: &Kafka) -> Result<Values, Error> {
    let (is_zoolog, mut enabled) = (optional(source.link_status().await)?.is_some(), Values::new());
    for broker in source.cluster_with(&[]).await?.brokers {
        let settings = source.settings(Resource::Broker(broker.id)).await?;
        for key in [VERIFICATION_KEY, HANGING_CHECK_KEY] {
            let setting = settings.iter().find(|it| it.key == key);
            if setting.map_or(is_zoolog, |it| it.value.as_deref() != Some(DISABLED)) {
                if setting.is_some_and(|it| it.source == Source::Broker) {
                    let reason =
                        format!("broker {} of the source has its own dynamic {key}; remove it", broker.id);
                    return Err(Error::Settings(reason));
                }
                enabled.insert(key.to_owned(), cluster_value(&settings, key));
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
        Ok(values.iter().all(|(key, value)| is_overridden(key) || cluster_value(&settings, key) == *value))
    })
    .await
}
