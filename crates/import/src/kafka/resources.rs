//! The source's dynamic broker and group configuration, client metrics subscriptions, SCRAM users and delegation tokens.
//!
//! Invariant: each of them is copied or listed in the report, and so is each request for them that the source rejects.
//! Tested in `compat/moving/test_import_resources.py`.
use client::Error;
use client::kafka::{Kafka, Resource, Source};
use controller::config::{AlteredResource, BrokerConfig, ConfigMap, replace_all};
use controller::layout::{DEFAULT_ENTITY, group_entity, sanitized};
use kafka_wire::messages::{
    ApiVersionsRequest, DescribeDelegationTokenRequest, DescribeUserScramCredentialsRequest,
    ListConfigResourcesRequest,
};
use kafka_wire::{ApiKey, ErrorCode};
use link::error_code::check;
use link::follower::{ConfigOrigin, source_configs};
use takeover::counted;
use takeover::kafka::{Cluster, OF_CLIENT_METRICS, OF_GROUP};

const MIN_ISR: &str = "min.insync.replicas";

/// Keys with their values. Sensitive keys have none.
type Entries = Vec<(String, Option<String>)>;

/// Copies from `kafka` to `cluster`, and lists the rest in `left`.
pub(super) struct ResourceImport<'a> {
    pub(super) kafka: &'a Kafka,
    pub(super) broker: &'a BrokerConfig,
    pub(super) cluster: &'a mut Cluster,
    pub(super) left: &'a mut Vec<String>,
}

impl ResourceImport<'_> {
    /// Fails only with retriable errors.
    pub(super) async fn run(&mut self) -> Result<(), Error> {
        let apis = self.kafka.call_any(&ApiVersionsRequest::default()).await?.api_keys;
        let version =
            |key: ApiKey| apis.iter().find(|api| api.api_key == key.key()).map(|api| api.max_version);
        let mut outcomes = vec![("dynamic broker configuration", self.brokers().await)];
        if let Some(version) = version(ApiKey::ListConfigResources) {
            outcomes.push((
                "group configuration and client metrics subscriptions",
                self.groups_and_subscriptions(version).await,
            ));
        }
        if version(ApiKey::DescribeUserScramCredentials).is_some() {
            outcomes.push(("SCRAM credentials", self.scram_users().await));
        }
        if version(ApiKey::DescribeDelegationToken).is_some() {
            outcomes.push(("delegation tokens", self.tokens().await));
        }
        outcomes.into_iter().try_for_each(|(what, outcome)| self.report_failure(what, outcome))
    }

    fn report_failure(&mut self, what: &str, outcome: Result<(), Error>) -> Result<(), Error> {
        match outcome {
            Err(error) if !error.is_retriable() => self.left.push(format!("{what}: {error}")),
            other => other?,
        }
        Ok(())
    }

    /// Cluster-wide defaults are copied. The overrides of one broker describe its host, so they are only listed.
    async fn brokers(&mut self) -> Result<(), Error> {
        let defaults = self
            .kafka
            .settings(Resource::Cluster)
            .await?
            .into_iter()
            .filter(|it| it.source == Source::Cluster);
        // Kafka 4 stores this default by itself.
        let defaults = defaults
            .map(|it| (it.key, it.value))
            .filter(|(key, value)| key != MIN_ISR || value.as_deref() != Some("1"));
        self.copy(
            "all brokers",
            AlteredResource::ClusterDefault,
            &format!("brokers/{DEFAULT_ENTITY}"),
            defaults.collect(),
        );
        for broker in self.kafka.cluster_with(&[]).await?.brokers {
            let own = self
                .kafka
                .settings(Resource::Broker(broker.id))
                .await?
                .into_iter()
                .filter(|it| it.source == Source::Broker);
            self.list(&format!("broker {}", broker.id), own.map(|it| (it.key, it.value)).collect());
        }
        Ok(())
    }

    async fn groups_and_subscriptions(&mut self, version: i16) -> Result<(), Error> {
        let resource_types = if version > 0 { vec![OF_CLIENT_METRICS, OF_GROUP] } else { Vec::new() };
        let response = self.kafka.call_any(&ListConfigResourcesRequest { resource_types }).await?;
        check(response.error_code, "the source")?;
        let mut resources: Vec<(i8, String)> = response
            .config_resources
            .into_iter()
            .map(|it| (it.resource_type, it.resource_name.into()))
            .collect();
        if version == 0 {
            // Kafka 4.0 has group configuration, but cannot list it.
            resources.extend(self.kafka.groups().await?.into_iter().map(|group| (OF_GROUP, group.name)));
        }
        for (kind, name) in resources {
            let (what, resource, entity) = match kind {
                OF_GROUP => (
                    format!("group {name}"),
                    AlteredResource::Group,
                    format!("groups/{}", group_entity(&name)),
                ),
                OF_CLIENT_METRICS => (
                    format!("client metrics subscription {name}"),
                    AlteredResource::ClientMetrics,
                    format!("client-metrics/{}", sanitized(&name)),
                ),
                _ => continue,
            };
            match self.describe(kind, &name).await {
                Ok(entries) => self.copy(&what, resource, &entity, entries),
                // Kafka 3 has no group configuration.
                Err(Error::Kafka { code: ErrorCode::INVALID_REQUEST, .. })
                    if version == 0 && kind == OF_GROUP =>
                {
                    break;
                }
                Err(error) => self.report_failure(&format!("the configuration of {what}"), Err(error))?,
            }
        }
        Ok(())
    }

    async fn describe(&self, resource_type: i8, name: &str) -> Result<Entries, Error> {
        let described = source_configs(self.kafka, resource_type, &[name]).await?.pop().transpose();
        let entries = described.or_else(|code| check(code, "the source").map(|()| None))?.unwrap_or_default();
        let overrides = entries.into_iter().filter(|it| it.origin == ConfigOrigin::Override);
        Ok(overrides.map(|it| (it.key, it.value)).collect())
    }

    /// Copies the entries that the new node accepts, and lists the others.
    fn copy(&mut self, what: &str, resource: AlteredResource, entity: &str, mut entries: Entries) {
        let mut accepted = ConfigMap::new();
        // A value can be valid only together with a later one, so rejected entries get a second try.
        for _ in 0..2 {
            entries.retain(|(key, value)| {
                let others = accepted.iter().map(|(key, value)| (key.as_str(), Some(value.as_str())));
                let pairs: Vec<_> = others.chain([(key.as_str(), value.as_deref())]).collect();
                // The copy has one replica.
                let valid =
                    replace_all(self.broker, resource, &accepted, &pairs).ok().filter(|_| key != MIN_ISR);
                valid.map(|valid| accepted = valid).is_none()
            });
        }
        for (key, value) in accepted {
            self.cluster.set(entity.to_owned(), key, Some(value));
        }
        self.list(what, entries);
    }

    fn list(&mut self, what: &str, entries: Entries) {
        let shown: Vec<String> = entries
            .into_iter()
            .map(|(key, value)| format!("{key}={}", value.as_deref().unwrap_or("(hidden)")))
            .collect();
        self.left.extend(
            (!shown.is_empty()).then(|| format!("dynamic configuration of {what}: {}", shown.join(", "))),
        );
    }

    async fn scram_users(&mut self) -> Result<(), Error> {
        let response = self.kafka.call_any(&DescribeUserScramCredentialsRequest { users: None }).await?;
        check(response.error_code, "the source")?;
        let mut users: Vec<&str> = response.results.iter().map(|it| &*it.user).collect();
        users.sort_unstable();
        self.left.extend((!users.is_empty()).then(|| {
            format!(
                "SCRAM credentials, which clients cannot read; create them again for {}",
                users.join(", ")
            )
        }));
        Ok(())
    }

    async fn tokens(&mut self) -> Result<(), Error> {
        let response = self.kafka.call_any(&DescribeDelegationTokenRequest { owners: None }).await?;
        match response.error_code {
            ErrorCode::DELEGATION_TOKEN_AUTH_DISABLED => {}
            ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED => self
                .left
                .push("delegation tokens, if any: only an authenticated user can list them".to_owned()),
            code => check(code, "the source")?,
        }
        let count = response.tokens.len();
        self.left.extend(
            (count > 0).then(|| {
                format!("{}; their owners must create new ones", counted(count, "delegation token"))
            }),
        );
        Ok(())
    }
}
