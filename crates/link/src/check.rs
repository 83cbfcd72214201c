//! Finds what the source's version, permissions, settings and users would prevent, for `zoolog link check` and `start`.
//!
//! Invariants: nothing is changed in either cluster. A temporary failure of the source is an error, never a finding, so it cannot
//! make a link poll offsets for good.
use super::{LinkContext, schemas};
use client::Error;
use client::kafka::{Call, Kafka, Resource, SourceCluster};
use controller::link::{Finding, LinkRecord, LinkView, Severity};
use controller::view::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC, is_internal_topic};
use controller::{ClusterLevel, ClusterView};
use kafka_wire::messages::describe_configs::DescribeConfigsResource;
use kafka_wire::messages::metadata::MetadataResponseTopic;
use kafka_wire::messages::{
    DescribeClusterRequest, DescribeConfigsRequest, DescribeDelegationTokenRequest, ListTransactionsRequest,
    MetadataRequest,
};
use kafka_wire::{ApiKey, ErrorCode, Str};
use security::authorizer::AclOperation;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use takeover::examples;

const TIMEOUT: Duration = Duration::from_secs(10);
/// The resource type of topics in DescribeConfigs.
const OF_TOPIC: i8 = 2;
const TOPICS_PER_REQUEST: usize = 500;
pub(super) const NO_TREE_DEMOTION: &str = "a link that copies znodes writes nothing back and cannot be demoted. To go back after \
                                           a promotion, finalize it and run `zoolog link start --failback` at the source";
pub(super) const VERIFICATION_KEY: &str = "transaction.partition.verification.enable";
const ALLOW_EVERYONE_KEY: &str = "allow.everyone.if.no.acl.found";
const NO_AUTHORIZER: &str = "the source has an authorizer and this cluster has none, so any client could use the link's permissions; \
                             set authorizer.class.name here before `zoolog link forward`";

/// The lowest version of each API, and what its absence means.
const REQUIRED_APIS: [(ApiKey, i16, Severity, &str); 4] = [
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
    (ApiKey::WriteTxnMarkers, 1, Severity::Warning, "transactions cannot be written back after a promotion"),
    (ApiKey::ListTransactions, 0, Severity::Warning, "a link with transactional producers cannot be demoted"),
];

/// The operations that the link needs on each topic, and what their absence means.
const TOPIC_OPERATIONS: [(AclOperation, Severity, &str); 3] = [
    (AclOperation::Read, Severity::Error, "they cannot be copied; allow it, or exclude them with --topics"),
    (AclOperation::DescribeConfigs, Severity::Warning, "their settings are not copied"),
    (
        AclOperation::Write,
        Severity::Warning,
        "records cannot be forwarded or written back; a standby does not need it",
    ),
];

/// The same for the cluster.
const CLUSTER_OPERATIONS: [(AclOperation, &str); 6] = [
    (AclOperation::Describe, "ACLs are not copied, and some groups may be hidden"),
    (AclOperation::DescribeConfigs, "quotas are not copied"),
    (AclOperation::Create, "clients of this cluster may be unable to create topics before the promotion"),
    (
        AclOperation::AlterConfigs,
        "a promotion cannot prepare the source for transactions that are written back",
    ),
    (AclOperation::Alter, "a promotion cannot fence the source with ACLs"),
    (
        AclOperation::ClusterAction,
        "the source may reject transactions that are written back after a promotion",
    ),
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
    let pattern = record.topic_pattern().map_err(Error::Settings)?;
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
    topics.retain(|topic| {
        !topic.is_internal
            && !is_internal_topic(name_of(topic))
            && pattern.as_ref().is_none_or(|it| it.matches(name_of(topic)))
    });
    let settings = optional(inspection.source.settings(Resource::Broker(broker)).await)?.unwrap_or_default();
    let mut values = BTreeMap::new();
    values.extend(settings.into_iter().filter_map(|it| Some((it.key, it.value?))));
    inspection.topics(&topics).await?;
    inspection.security().await?;
    inspection.settings(&values);
    if let Some(reason) = required_upgrade(&inspection.source).await? {
        inspection.add(Severity::Warning, reason);
    }
    record.copies_coordinators =
        inspection.coordinators(&record.source_cluster_id, poll_offsets, &values).await?;
    inspection.findings.sort_by_key(|finding| finding.severity);
    Ok(inspection.findings)
}

/// Why forwarding would give the clients of this cluster permissions that they lack at the source.
pub async fn forwarding_obstacles(context: &LinkContext, link: &LinkView) -> Vec<String> {
    if context.controller.view().broker_config.access.has_authorizer {
        return Vec::new();
    }
    match has_authorizer(&context.source(link).kafka().with_timeout(TIMEOUT)).await {
        Ok(true) => vec![NO_AUTHORIZER.to_owned()],
        Ok(false) => Vec::new(),
        Err(error) => vec![format!("cannot find out whether the source has an authorizer: {error}")],
    }
}

/// A source that rejects the question counts as having one.
async fn has_authorizer(source: &Kafka) -> Result<bool, Error> {
    match source.at(any_broker(source).await?).acls().await {
        Err(error) if error.is_security_disabled() => Ok(false),
        outcome => optional(outcome).map(|_| true),
    }
}

/// Why a Zoolog source must be upgraded before a write-back. Version 0.2.0 cannot disable its check for hanging transactions.
pub(super) async fn required_upgrade(source: &Kafka) -> Result<Option<String>, Error> {
    let mut nodes =
        source.levels(&source.cluster_with(&[]).await?).await.map_or_else(Vec::new, |it| it.nodes);
    nodes.retain(|node| node.level < ClusterLevel::LINKS.0);
    Ok((!nodes.is_empty()).then(|| {
        format!(
            "older nodes of the source ({}) would abort transactions that are written back after a promotion. Upgrade them to \
             Zoolog 0.3.0 or later",
            examples(nodes.iter().map(|node| node.id))
        )
    }))
}

/// The transactional IDs that the source lists.
pub(super) async fn transactional_ids(source: &Kafka) -> Result<Vec<Str>, Error> {
    let mut ids = Vec::new();
    for broker in source.cluster_with(&[]).await?.brokers {
        let listed = optional(source.call(&broker.address, &ListTransactionsRequest::default()).await)?;
        ids.extend(listed.unwrap_or_default().transaction_states.into_iter().map(|it| it.transactional_id));
    }
    Ok(ids)
}

async fn any_broker(source: &Kafka) -> Result<net::Address, Error> {
    let broker = source.cluster_with(&[]).await?.brokers.pop();
    broker.map(|it| it.address).ok_or_else(|| Error::Missing("running broker".to_owned()))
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
        let finding = Finding { severity, message: message.into() };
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
        let mut described = Vec::new();
        for chunk in topics.chunks(TOPICS_PER_REQUEST) {
            let resources = chunk.iter().map(|topic| DescribeConfigsResource {
                resource_type: OF_TOPIC,
                resource_name: name_of(topic).into(),
                configuration_keys: Some(vec![
                    "message.timestamp.type".into(),
                    "unclean.leader.election.enable".into(),
                ]),
            });
            let request = DescribeConfigsRequest { resources: resources.collect(), ..Default::default() };
            described.extend(self.ask(request).await?.results);
        }
        for (value, message) in [
            (
                "LogAppendTime",
                "these topics use LogAppendTime, so records that are written back get new timestamps",
            ),
            (
                "true",
                "these topics allow unclean leader elections, which can remove copied records and stop a partition's copy",
            ),
        ] {
            let matching =
                described.iter().filter(|it| it.configs.iter().any(|it| it.value.as_deref() == Some(value)));
            self.add_for(Severity::Warning, matching.map(|it| &*it.resource_name).collect(), message);
        }
        Ok(())
    }

    async fn security(&mut self) -> Result<(), Error> {
        if has_authorizer(&self.source).await? {
            self.add(Severity::Info, "the link sees only the topics and groups that its principal may describe; a super user sees all");
            let access = &self.view.broker_config.access;
            if !access.has_authorizer {
                self.add(Severity::Warning, NO_AUTHORIZER);
            } else if access.allow_everyone_if_no_acl_found {
                let message = format!(
                    "{ALLOW_EVERYONE_KEY} is true here; unless the source also has it, forwarding gives clients more permissions"
                );
                self.add(Severity::Warning, message);
            }
            let request =
                DescribeClusterRequest { include_cluster_authorized_operations: true, ..Default::default() };
            let operations = self.ask(request).await?.cluster_authorized_operations;
            for (operation, consequence) in CLUSTER_OPERATIONS {
                if lacks(operations, operation) {
                    self.add(
                        Severity::Warning,
                        format!(
                            "the link's principal lacks {} on the cluster, so {consequence}",
                            operation.name()
                        ),
                    );
                }
            }
        } else {
            self.add(Severity::Info, "the source has no authorizer, so a promotion with write-back cannot fence it, and reports stray writes instead");
        }
        let users = optional(self.source.at(any_broker(&self.source).await?).scram_users().await)?
            .unwrap_or_default();
        let mut missing = BTreeSet::new();
        missing.extend(
            users
                .iter()
                .filter(|it| self.view.access.credential(it.mechanism, &it.name).is_none())
                .map(|it| &*it.name),
        );
        if !missing.is_empty() {
            let names = Vec::from_iter(missing).join(", ");
            self.add(
                Severity::Warning,
                format!("passwords cannot be copied; create these SCRAM users here: {names}"),
            );
        }
        if !self.ask(DescribeDelegationTokenRequest { owners: None }).await?.tokens.is_empty() {
            self.add(
                Severity::Warning,
                "delegation tokens are not copied; their owners need new ones from this cluster",
            );
        }
        Ok(())
    }

    fn settings(&mut self, source: &BTreeMap<String, String>) {
        if source.get(VERIFICATION_KEY).is_some_and(|it| it == "true") {
            let message = format!(
                "to write transactions back, a promotion sets {VERIFICATION_KEY}=false at the source until the link is demoted or finalized"
            );
            self.add(Severity::Info, message);
        }
        let config = &self.view.broker_config;
        for (key, ours) in [
            ("transaction.max.timeout.ms", config.transactions.max_timeout_ms),
            ("group.max.session.timeout.ms", config.groups.max_session_timeout_ms),
            ("socket.request.max.bytes", config.network.socket_request_max_bytes),
        ] {
            if let Some(theirs) =
                source.get(key).and_then(|it| it.parse::<i32>().ok()).filter(|it| *it > ours)
            {
                self.add(Severity::Warning, format!("{key} is {theirs} at the source and {ours} here; raise it, or clients may be rejected"));
            }
        }
    }

    /// Returns whether the coordinators' topics are copied.
    async fn coordinators(
        &mut self,
        cluster_id: &str,
        poll_offsets: bool,
        settings: &BTreeMap<String, String>,
    ) -> Result<bool, Error> {
        let groups = optional(self.source.groups().await)?.unwrap_or_default();
        let shared = groups.iter().filter(|it| it.kind == "share").map(|it| &*it.name).collect();
        self.add_for(
            Severity::Warning,
            shared,
            "share groups are not copied; stop them before a promotion, and reset their offsets after it",
        );
        let transactional_ids = transactional_ids(&self.source).await?;
        // Kafka creates these topics on first use. A source that needs one and does not show it hides it.
        let has_no_offsets_yet = groups.is_empty() && settings.contains_key("offsets.topic.num.partitions");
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
