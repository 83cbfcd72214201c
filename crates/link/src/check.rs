//! Finds what the source's version, permissions, settings and users would prevent, for `zoolog link check` and `start`.
//! `access` and `open_resources` compare which clients the clusters admit,
//! `permissions` tests the link's principal, and `settings` compares the brokers.
//!
//! Invariants: nothing is changed in either cluster. A temporary failure of the source is an error, never a finding, so it cannot
//! make a link poll offsets for good.
//! Tested in `crates/kafka/tests/it/forwarding.rs` and `compat/links/test_rights.py`.
mod access;
mod open_resources;
mod permissions;
mod settings;

pub(crate) use access::LinkLogin;
pub use access::forwarding_obstacles;
pub(crate) use open_resources::is_covered;
pub(crate) use permissions::{may_have_transactions, transaction_obstacle};

use super::sync::fence_record::wildcard_fence;
use super::sync::translation::{MIN_ISR_KEY, SIZE_KEY, translate};
use super::sync::uncopied::{Credentials, MISSING_USERS, TOKENS};
use super::sync::{acl_name, defaults_of, lowest_factor, readable_configs};
use super::{LinkContext, schemas};
use access::ALLOW_EVERYONE_KEY;
use client::Error;
use client::kafka::{Broker, Call, Kafka, Resource, SourceCluster};
use controller::config::ConfigMap;
use controller::link::{Finding, LinkRecord, LinkView, Severity};
use controller::view::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC, is_internal_topic};
use controller::{ClusterLevel, ClusterView};
use kafka_wire::messages::metadata::MetadataResponseTopic;
use kafka_wire::messages::{DescribeClusterRequest, ListTransactionsRequest, MetadataRequest};
use kafka_wire::{ApiKey, ErrorCode, Str};
use security::authorizer::{AclOperation, ResourceType};
use settings::BrokerSettings;
use std::collections::BTreeMap;
use std::time::Duration;
use takeover::examples;

const TIMEOUT: Duration = Duration::from_secs(10);
pub(super) const VERIFICATION_KEY: &str = "transaction.partition.verification.enable";
const NOT_COPIED: &str =
    "not copied: passwords, delegation tokens, broker configuration and client metrics subscriptions";

/// The lowest version of each API, and what its absence means.
const REQUIRED_APIS: [(ApiKey, i16, Severity, &str); 3] = [
    (
        ApiKey::Fetch,
        4,
        Severity::Error,
        "records cannot be copied; upgrade the source to Kafka 0.11 or later",
    ),
    (
        ApiKey::Metadata,
        10,
        Severity::Warning,
        "topics have no IDs, so a topic that is quickly recreated is harder to detect",
    ),
    (ApiKey::ListTransactions, 0, Severity::Warning, "a link with transactional producers cannot be demoted"),
];

/// The operations that the link needs on each topic, and what their absence means.
const TOPIC_OPERATIONS: [(AclOperation, Severity, &str); 6] = [
    (AclOperation::Read, Severity::Error, "they cannot be copied; allow it, or exclude them with --topics"),
    (AclOperation::DescribeConfigs, Severity::Warning, "their settings are not copied"),
    (
        AclOperation::Write,
        Severity::Warning,
        "records cannot be forwarded or written back; a standby does not need it",
    ),
    (AclOperation::Alter, Severity::Warning, "new partitions cannot be forwarded or written back"),
    (
        AclOperation::AlterConfigs,
        Severity::Warning,
        "changes of their settings cannot be forwarded or written back",
    ),
    (AclOperation::Delete, Severity::Warning, "deletions cannot be forwarded or written back"),
];

/// Values in a topic's configuration that limit a link.
const TOPIC_VALUES: [(&str, &str, &str); 3] = [
    (
        "message.timestamp.type",
        "LogAppendTime",
        "these topics use LogAppendTime, so records that are written back get new timestamps",
    ),
    (
        "unclean.leader.election.enable",
        "true",
        "these topics allow unclean leader elections, which can remove copied records and stop a partition's copy",
    ),
    (SIZE_KEY, "0", "these topics reject all records with max.message.bytes=0, which is not copied"),
];

/// The same for the cluster.
const CLUSTER_OPERATIONS: [(AclOperation, &str); 5] = [
    (AclOperation::Describe, "ACLs are not copied, and some groups may be hidden"),
    (AclOperation::DescribeConfigs, "quotas are not copied, and broker settings are not compared"),
    (AclOperation::Create, "clients of this cluster may be unable to create topics before the promotion"),
    (
        AclOperation::AlterConfigs,
        "a promotion cannot prepare the source for transactions that are written back, and quotas cannot be changed there",
    ),
    (AclOperation::Alter, "a promotion cannot fence the source with ACLs, and ACLs cannot be changed there"),
];

struct Inspection<'a> {
    source: Kafka,
    view: &'a ClusterView,
    findings: Vec<Finding>,
}

/// Examines the source of a planned link, and decides `record.copies_coordinators`. The most severe findings come first.
pub async fn inspect(
    context: &LinkContext,
    pool: &SourceCluster,
    record: &mut LinkRecord,
    poll_offsets: bool,
) -> Result<Vec<Finding>, Error> {
    let pattern = controller::link::topic_pattern(record).map_err(Error::Settings)?;
    let view = context.controller.view();
    let mut inspection =
        Inspection { source: pool.kafka().with_timeout(TIMEOUT), view: &view, findings: Vec::new() };
    let (broker, reports_operations) = inspection.brokers(pool).await?;
    let request = MetadataRequest {
        topics: None,
        include_topic_authorized_operations: reports_operations,
        ..Default::default()
    };
    let mut topics = inspection.source.call_any(&request).await?.topics;
    match schemas::source_registry(context, record).await {
        Err(reason) => inspection.add(Severity::Warning, reason),
        Ok(None) if topics.iter().any(|it| name_of(it) == registry::TOPIC) => inspection.add(
            Severity::Info,
            format!(
                "to forward schema registrations, set {} in the link's client properties",
                schemas::URL_KEY
            ),
        ),
        Ok(_) => {}
    }
    topics.retain(|topic| !topic.is_internal && !is_internal_topic(name_of(topic)));
    let link = LinkView { record: record.clone(), pattern, ..LinkView::default() };
    let excluded: Vec<_> = topics.extract_if(.., |topic| !link.matches(name_of(topic))).collect();
    let excluded = excluded.iter().map(name_of).filter(|name| *name != registry::TOPIC).collect();
    inspection.add_for(Severity::Info, excluded, "--topics excludes these topics");
    let settings = optional(inspection.source.settings(Resource::Broker(broker)).await)?.unwrap_or_default();
    let (values, login) = (BrokerSettings::new(settings), LinkLogin::read(context, record).await?);
    inspection.topics(&topics).await?;
    inspection.acls(&values).await?;
    for obstacle in access::find_obstacles(context, &inspection.source, &link, &login, false).await? {
        inspection.add(Severity::Warning, format!("writes cannot be forwarded: {obstacle}"));
    }
    inspection.credentials(&login).await?;
    inspection.settings(&values);
    if let Some(reason) = required_upgrade(&inspection.source).await? {
        inspection.add(Severity::Error, reason);
    }
    if let Some(reason) = transaction_obstacle(&inspection.source).await? {
        inspection.add(Severity::Warning, reason);
    }
    record.copies_coordinators =
        inspection.coordinators(&record.source_cluster_id, poll_offsets, &values).await?;
    inspection.findings.sort_by_key(|finding| finding.severity);
    Ok(inspection.findings)
}

/// Why a Zoolog source must be upgraded before a link starts, forwards or switches. Copying and failovers work with any source.
pub(super) async fn required_upgrade(source: &Kafka) -> Result<Option<String>, Error> {
    let levels = source.levels(&source.cluster_with(&[]).await?).await;
    Ok(levels.filter(|it| it.level < ClusterLevel::PREVIOUS.0).map(|it| {
        format!(
            "the source is at cluster level {}; upgrade it to level {} or later first",
            it.level,
            ClusterLevel::PREVIOUS
        )
    }))
}

/// The transactional IDs that the source lists.
async fn transactional_ids(source: &Kafka) -> Result<Vec<Str>, Error> {
    let mut ids = Vec::new();
    for broker in source.cluster_with(&[]).await?.brokers {
        let listed = optional(source.call(&broker.address, &ListTransactionsRequest::default()).await)?;
        ids.extend(listed.unwrap_or_default().transaction_states.into_iter().map(|it| it.transactional_id));
    }
    Ok(ids)
}

pub(super) async fn any_broker(source: &Kafka) -> Result<Broker, Error> {
    source.cluster_with(&[]).await?.brokers.pop().ok_or_else(|| Error::Missing("running broker".to_owned()))
}

/// `None` if the source does not support or permit the request.
pub(super) fn optional<T>(outcome: Result<T, Error>) -> Result<Option<T>, Error> {
    match outcome {
        Err(error) if error.is_retriable() => Err(error),
        outcome => Ok(outcome.ok()),
    }
}

fn name_of(topic: &MetadataResponseTopic) -> &str {
    topic.name.as_deref().unwrap_or_default()
}

/// Whether a reported set of authorized operations lacks one. A negative set was not reported.
fn lacks(operations: i32, operation: AclOperation) -> bool {
    operations >= 0 && operations & (1 << operation.code()) == 0
}

impl Inspection<'_> {
    fn add(&mut self, severity: Severity, message: impl Into<String>) {
        let finding = Finding::new(severity, message);
        if !self.findings.contains(&finding) {
            self.findings.push(finding);
        }
    }

    /// Adds a finding about some resources, if there are any.
    fn add_for(&mut self, severity: Severity, names: Vec<&str>, message: &str) {
        if !names.is_empty() {
            self.add(severity, format!("{message}: {}", examples(names)));
        }
    }

    async fn ask<C: Call<Reply: Default>>(&self, request: C) -> Result<C::Reply, Error> {
        Ok(optional(self.source.call_any(&request).await)?.unwrap_or_default())
    }

    /// Checks each broker's address and versions. Returns a reachable broker, and whether all report authorized operations.
    async fn brokers(&mut self, pool: &SourceCluster) -> Result<(i32, bool), Error> {
        const OPERATIONS_SINCE: i16 = 8;
        let (mut reachable, mut reports_operations) =
            (Err(Error::Missing("running broker".to_owned())), true);
        for broker in self.source.cluster_with(&[]).await?.brokers {
            let connection = match pool.connect(&broker.address).await {
                Ok(connection) => connection,
                Err(error) => {
                    self.add(
                        Severity::Warning,
                        format!(
                            "every node must reach broker {} at its advertised address, but {error}",
                            broker.id
                        ),
                    );
                    reachable = reachable.or(Err(error));
                    continue;
                }
            };
            reachable = Ok(broker.id);
            let offers =
                |api, lowest| connection.version(api, i16::MAX).is_ok_and(|version| version >= lowest);
            reports_operations &= offers(ApiKey::Metadata, OPERATIONS_SINCE);
            for (api, lowest, severity, consequence) in REQUIRED_APIS {
                if !offers(api, lowest) {
                    self.add(severity, format!("the source lacks version {lowest} of {api}: {consequence}"));
                }
            }
            for (name, ours) in self.view.features.levels() {
                let theirs = connection.versions().finalized_features.iter().find(|it| it.name == name);
                let theirs = theirs.map_or(0, |it| it.max_version_level);
                if theirs > ours {
                    let message = format!(
                        "{name} is {theirs} at the source and {ours} here; raise it before clients that need it move"
                    );
                    self.add(Severity::Warning, message);
                }
            }
        }
        Ok((reachable?, reports_operations))
    }

    async fn topics(&mut self, topics: &[MetadataResponseTopic]) -> Result<(), Error> {
        let partitions: usize = topics.iter().map(|topic| topic.partitions.len()).sum();
        self.add(Severity::Info, format!("topics to copy: {}; partitions: {partitions}", topics.len()));
        for (operation, severity, consequence) in TOPIC_OPERATIONS {
            let denied = topics.iter().filter(|it| lacks(it.topic_authorized_operations, operation));
            let message =
                format!("the link's principal lacks {} on these topics, so {consequence}", operation.name());
            self.add_for(severity, denied.map(name_of).collect(), &message);
        }
        let brokers = self.view.brokers.len();
        let larger =
            topics.iter().filter(|it| it.partitions.iter().any(|it| it.replica_nodes.len() > brokers));
        self.add_for(
            Severity::Warning,
            larger.map(name_of).collect(),
            "these topics have more replicas than this cluster has brokers",
        );
        let names: Vec<&str> = topics.iter().map(name_of).collect();
        let configs = self.source.with_retries(|| readable_configs(&self.source, &names)).await?;
        let readable = || names.iter().zip(&configs).filter_map(|(name, it)| Some((*name, it.as_ref()?)));
        for (key, value, message) in TOPIC_VALUES {
            let matching = readable().filter(|(_, config)| config.value(key).is_some_and(|it| it == value));
            self.add_for(Severity::Warning, matching.map(|(name, _)| name).collect(), message);
        }
        let (broker, mut rejected) = (&self.view.broker_config, BTreeMap::<String, Vec<&str>>::new());
        for (name, config) in readable() {
            for key in translate(broker, config, &ConfigMap::new(), brokers).1.into_keys() {
                rejected.entry(key).or_default().push(name);
            }
        }
        for (key, names) in rejected {
            self.add_for(
                Severity::Warning,
                names,
                &format!("this cluster does not accept the source's {key}"),
            );
        }
        let lowered = topics.iter().zip(&configs).filter(|(topic, config)| {
            config.as_ref().is_some_and(|it| it.min_isr(lowest_factor(topic)) > brokers)
        });
        let message =
            format!("{MIN_ISR_KEY} of these topics is lowered to this cluster's {brokers} broker(s)");
        self.add_for(Severity::Warning, lowered.map(|(topic, _)| name_of(topic)).collect(), &message);
        if let Some(warning) = settings::compare_topic_defaults(broker, brokers, &defaults_of(&configs)) {
            self.add(Severity::Warning, warning);
        }
        Ok(())
    }

    /// Checks the permissions of the link's principal, and what the source's ACLs mean here.
    async fn acls(&mut self, settings: &BrokerSettings) -> Result<(), Error> {
        let acls = match self.source.at(any_broker(&self.source).await?.address).acls().await {
            Err(error) if error.is_security_disabled() => {
                self.add(Severity::Info, "the source has no authorizer, so a promotion with write-back cannot fence it, and reports stray writes instead");
                return Ok(());
            }
            listed => optional(listed)?.unwrap_or_default(),
        };
        self.add(
            Severity::Info,
            "the link sees only the topics and groups that its principal may describe; a super user sees all",
        );
        let request =
            DescribeClusterRequest { include_cluster_authorized_operations: true, ..Default::default() };
        let operations = self.ask(request).await?.cluster_authorized_operations;
        for (operation, consequence) in CLUSTER_OPERATIONS {
            if lacks(operations, operation) {
                let message = format!(
                    "the link's principal lacks {} on the cluster, so {consequence}",
                    operation.name()
                );
                self.add(Severity::Warning, message);
            }
        }
        let groups = optional(self.source.groups().await)?.unwrap_or_default();
        let ids = transactional_ids(&self.source).await?;
        for (resource_type, listed, message) in [
            (
                ResourceType::Group,
                Vec::from_iter(groups.into_iter().map(|it| it.name)),
                "the link's principal lacks Read on these groups, so their members and commits cannot be forwarded",
            ),
            (
                ResourceType::TransactionalId,
                Vec::from_iter(ids.into_iter().map(String::from)),
                "the link's principal lacks Write on these transactional IDs, so their transactions cannot be forwarded",
            ),
        ] {
            let denied = permissions::denied(&self.source, resource_type, listed, &acls).await?;
            self.add_for(Severity::Warning, denied.iter().map(String::as_str).collect(), message);
        }
        let fence: Vec<String> =
            wildcard_fence().iter().filter(|it| acls.contains(it)).map(acl_name).collect();
        self.add_for(
            Severity::Warning,
            fence.iter().map(String::as_str).collect(),
            "these ACLs are copied and apply here too; delete them at the source if an earlier promotion left them",
        );
        let access = &self.view.broker_config.access;
        let may_allow_everyone =
            settings.hides(ALLOW_EVERYONE_KEY) || settings.value(ALLOW_EVERYONE_KEY) == Some("true");
        if may_allow_everyone && access.has_authorizer && !access.allow_everyone_if_no_acl_found {
            let message = format!(
                "{ALLOW_EVERYONE_KEY} is false here and may be true at the source, so clients can lose access to topics and groups without an ACL"
            );
            self.add(Severity::Warning, message);
        }
        Ok(())
    }

    async fn credentials(&mut self, login: &LinkLogin) -> Result<(), Error> {
        let credentials = Credentials::read(&self.source, login).await?;
        let missing = Vec::from_iter(credentials.missing_users(self.view));
        if !missing.is_empty() {
            self.add(Severity::Warning, format!("{MISSING_USERS}: {}", missing.join(", ")));
        }
        self.add_for(
            Severity::Warning,
            credentials.token_owners.iter().map(String::as_str).collect(),
            TOKENS,
        );
        self.add(Severity::Info, NOT_COPIED);
        Ok(())
    }

    fn settings(&mut self, source: &BrokerSettings) {
        if source.value(VERIFICATION_KEY) == Some("true") {
            let message = format!(
                "to write transactions back, a promotion sets {VERIFICATION_KEY}=false at the source until the link is demoted or finalized"
            );
            self.add(Severity::Info, message);
        }
        for warning in source.compare(&self.view.broker_config) {
            self.add(Severity::Warning, warning);
        }
    }

    /// Returns whether the coordinators' topics are copied.
    async fn coordinators(
        &mut self,
        cluster_id: &str,
        poll_offsets: bool,
        settings: &BrokerSettings,
    ) -> Result<bool, Error> {
        let groups = optional(self.source.groups().await)?.unwrap_or_default();
        let shared = groups.iter().filter(|it| it.kind == "share").map(|it| &*it.name).collect();
        self.add_for(
            Severity::Info,
            shared,
            "only the start offsets of share groups are copied, and their consumers cannot use this cluster before a promotion or failover",
        );
        let transactional_ids = transactional_ids(&self.source).await?;
        // Kafka creates these topics on first use. A source that needs one and does not show it hides it.
        let has_no_offsets_yet =
            groups.is_empty() && settings.value("offsets.topic.num.partitions").is_some();
        let reason = if poll_offsets {
            "--poll-offsets is set".to_owned()
        } else if cluster_id.starts_with("redpanda.") {
            "the source stores groups and transactions in its own format".to_owned()
        } else if !self.is_readable(OFFSETS_TOPIC).await?.unwrap_or(has_no_offsets_yet) {
            format!("the link cannot read {OFFSETS_TOPIC}")
        } else if !self.is_readable(TRANSACTIONS_TOPIC).await?.unwrap_or(transactional_ids.is_empty()) {
            format!("the link cannot read {TRANSACTIONS_TOPIC}")
        } else {
            self.add(
                Severity::Info,
                "groups and transactions are copied, so their clients continue through a promotion",
            );
            return Ok(true);
        };
        let mut message = format!(
            "group offsets are polled, because {reason}. At a promotion, groups rebalance and transactional producers must restart"
        );
        if !transactional_ids.is_empty() {
            message += &format!(": {}", examples(&transactional_ids));
        }
        self.add(Severity::Warning, message);
        Ok(false)
    }

    /// Whether the link can fetch from a topic; `None` if the source does not show it.
    async fn is_readable(&self, topic: &str) -> Result<Option<bool>, Error> {
        let attempt = || async {
            let leader = self.source.cluster_with(&[topic]).await?.leader(topic, 0)?.clone();
            self.source.at(leader).fetch(topic, 0, 0, 1).await
        };
        match self.source.with_retries(attempt).await {
            Err(Error::Missing(_)) => Ok(None),
            Err(Error::Kafka { code: ErrorCode::OFFSET_OUT_OF_RANGE, .. }) => Ok(Some(true)),
            outcome => Ok(Some(optional(outcome)?.is_some())),
        }
    }
}
