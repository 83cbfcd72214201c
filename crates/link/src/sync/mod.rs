//! Copies the source's metadata in rounds: `topics` and their `configs`, the ACLs, quotas and group configuration in `resources`,
//! and polled group `offsets`, with their `share_deletions`. `replicas` follows the replication factors. Schemas are the records of a linked topic.
//! After a promotion, `reverse`, `recreated`, `reverse_access` and `reverse_resources` copy in the other direction, and
//! `credentials` finds the passwords that they cannot copy.
//! `translation` allows for different defaults, `fence_record` distinguishes the
//! fence from the source's own entries, and `uncopied` and `differences` report what differs. `released_logs` reads what a
//! release covers, `compacted_topics` records changes of `cleanup.policy`, and `deleted_copies` detects outdated metadata.
//!
//! Invariants: a round can be cancelled or repeated at any point. Only [`MetadataSync::release`], `recreated` and `log_starts` delete
//! records. Whatever is not copied is reported.
//! Tested in `compat/links/test_following.py` and `compat/links/test_log_starts.py`.
mod compacted_topics;
mod configs;
mod credentials;
mod deleted_copies;
mod differences;
pub(crate) mod fence_record;
mod log_starts;
mod offsets;
mod recreated;
mod released_logs;
mod replicas;
mod resources;
mod reverse;
mod reverse_access;
mod reverse_resources;
mod share_deletions;
mod topics;
pub(crate) mod translation;
pub(crate) mod uncopied;

pub(crate) use configs::{delay_warning, readable as readable_configs, source_keeps_less};
pub use differences::{MetadataComparison, MetadataDifference, MetadataKind, compare_metadata};
pub(crate) use offsets::unchanged_topics;
pub(crate) use replicas::lowest_factor;
pub(crate) use resources::{ACLS, PROBE_TOPIC, acl_name, local_acls};
pub(crate) use reverse::defaults_of;
pub(super) use topics::is_deselected;
pub(crate) use topics::{is_former_copy, selects_name};

use super::LinkContext;
use base::Mutex;
use client::kafka::Kafka;
use controller::admin::AdminError;
use controller::link::{LinkState, LinkView, MissingTopics, NodeStatus, TopicCheck};
use futures_util::{StreamExt as _, stream};
use kafka_wire::messages::MetadataRequest;
use std::collections::BTreeMap;
use takeover::examples;

/// How long a local change may take to appear in the view.
const TIMEOUT_MS: u64 = 10_000;
/// The most requests or local changes in progress at a time.
const CONCURRENCY: usize = 8;

#[derive(Debug, thiserror::Error)]
enum SyncError {
    #[error(transparent)]
    Request(#[from] client::Error),
    #[error(transparent)]
    Local(#[from] AdminError),
    #[error("{0}")]
    Refused(String),
}

impl SyncError {
    /// Whether the source does not support or permit the request, so that the link has to work without it.
    fn is_limitation(&self) -> bool {
        matches!(self, SyncError::Request(error) if !error.is_retriable())
    }
}

type Result<T, E = SyncError> = std::result::Result<T, E>;

/// The state that the link's driver keeps between rounds. Losing it causes more work or a longer delay.
pub struct MetadataSync {
    context: LinkContext,
    configs: configs::TopicConfigs,
    written_configs: reverse::WrittenConfigs,
    uncopied: uncopied::Uncopied,
    delays: recreated::Delays,
    /// The users and groups in which the source differed before the last demotion paused writes.
    before_pause: Vec<String>,
    /// The warnings of the last round that say where acknowledged records would be less durable here than at the source.
    pub(crate) weaker_guarantees: Vec<String>,
    /// The driver's last check, which can be newer than the stored one.
    pub(crate) topic_check: Option<TopicCheck>,
    /// When the last round began that has reached its end, in monotonic milliseconds. Single resources may have failed in it.
    /// After a promotion, it is a round of the write-back.
    pub(crate) copied_ms: Option<u64>,
    /// The copy has the topics, the configuration and the polled offsets that the original had at this time. Unlike `copied_ms`, it
    /// does not advance while one of them fails or waits for its turn.
    pub(crate) complete_ms: Option<u64>,
}

/// The inputs of one round.
struct Round<'a> {
    context: &'a LinkContext,
    source: &'a Kafka,
    link: &'a LinkView,
}

/// The affected resources by message, so that thousands of topics with one problem take one line.
#[derive(Default)]
struct Report {
    warnings: BTreeMap<String, Vec<String>>,
    errors: Vec<String>,
    /// Why each topic could not be created or extended.
    topic_errors: BTreeMap<String, String>,
    /// Those of them whose name is the reason.
    rejected_names: Vec<String>,
    /// Whether the round has left out start offsets of share groups that a later one may copy.
    lacks_share_offsets: bool,
}

impl Report {
    fn warn(&mut self, message: impl Into<String>, subject: impl ToString) {
        self.warnings.entry(message.into()).or_default().push(subject.to_string());
    }

    fn warnings(&self) -> Vec<String> {
        self.warnings.iter().map(|(message, subjects)| format!("{message}: {}", examples(subjects))).collect()
    }

    fn warnings_of(&self, messages: &[&str]) -> Vec<String> {
        let found = messages.iter().filter_map(|message| self.warnings.get_key_value(*message));
        found.map(|(message, subjects)| format!("{message}: {}", examples(subjects))).collect()
    }

    /// Outdated start offsets only cause repeated deliveries, so a failure to copy them must not block a promotion.
    fn warn_of_share_offsets(&mut self, message: &str, error: SyncError) {
        self.lacks_share_offsets |= !error.is_limitation();
        self.warn(message, error);
    }

    fn add_topic(&mut self, name: &str, outcome: Result<()>) {
        if let Err(error) = &outcome {
            self.topic_errors.insert(name.to_owned(), error.to_string());
            if matches!(error, SyncError::Local(AdminError::InvalidTopicName(_))) {
                self.rejected_names.push(name.to_owned());
            }
        }
        self.add(&format!("topic {name}"), outcome);
    }

    fn add(&mut self, what: &str, outcome: Result<()>) {
        match outcome {
            Ok(()) => {}
            Err(error) if error.is_limitation() => self.warn(format!("cannot copy {what}"), error),
            Err(error) => self.errors.push(format!("cannot copy {what}: {error}")),
        }
    }
}

/// Lists the selected topics that are missing, as a round does, and changes nothing. `None` if the source does not respond.
pub(crate) async fn poll_missing_topics(
    context: &LinkContext,
    source: &Kafka,
    link: &LinkView,
) -> Option<MissingTopics> {
    let request = MetadataRequest { topics: None, ..MetadataRequest::default() };
    let (metadata, mut status) = (source.call_any(&request).await.ok()?, NodeStatus::default());
    Round { context, source, link }.list_missing_topics(&metadata, &mut status);
    status.missing_topics
}

impl MetadataSync {
    /// The state before the first round.
    pub fn new(context: LinkContext) -> MetadataSync {
        let (configs, uncopied, delays, before_pause) = Default::default();
        MetadataSync {
            context,
            configs,
            written_configs: Default::default(),
            uncopied,
            delays,
            before_pause,
            weaker_guarantees: Vec::new(),
            topic_check: None,
            copied_ms: None,
            complete_ms: None,
        }
    }

    /// The newest check of the topics that are not held.
    pub(crate) fn last_topic_check(&self, link: &LinkView) -> Option<TopicCheck> {
        self.topic_check.clone().or_else(|| link.topic_check.clone())
    }

    /// Runs one round and returns its warnings. A failure of one resource does not keep the others from being copied.
    /// It updates the missing topics in `status`, even if it fails or is cancelled later.
    pub async fn run(
        &mut self,
        source: &Kafka,
        link: &LinkView,
        status: &Mutex<NodeStatus>,
    ) -> Result<Vec<String>, String> {
        if link.is_failback && link.state == LinkState::Starting {
            Round { context: &self.context, source, link }
                .adopt_resources()
                .await
                .map_err(|error| error.to_string())?;
        }
        let began_ms = self.context.world.clock.monotonic_ms();
        let request = MetadataRequest { topics: None, ..MetadataRequest::default() };
        let metadata = source.call_any(&request).await.map_err(|error| error.to_string())?;
        let link = self.with_current_topics(link)?;
        let (round, mut report) = (Round { context: &self.context, source, link: &link }, Report::default());
        round.list_missing_topics(&metadata, &mut status.lock());
        // ACLs come first, so that a new topic is protected from the start.
        round.copy_resources(&metadata, &mut report).await;
        let copied = round.copy_topics(&metadata, self.last_topic_check(&link), &mut report).await;
        let copied = copied.map_err(|error| error.to_string());
        for (name, topic) in status.lock().missing_topics.iter_mut().flatten() {
            topic.error = report.topic_errors.remove(name).or_else(|| copied.clone().err());
            topic.is_name_rejected = report.rejected_names.contains(name);
        }
        copied?;
        let link = self.with_current_topics(&link)?;
        let round = Round { link: &link, ..round };
        report.add("topic configuration", round.remove_size_fence().await);
        round.copy_replication_factors(&metadata, &mut report).await;
        let outcome = self.configs.copy(&round, &metadata, &mut report).await;
        report.add("topic configuration", outcome);
        let share_groups = round.copy_offsets(&metadata, &mut report).await;
        if let Err(error) = Box::pin(round.copy_share_deletions(share_groups)).await {
            report.warn_of_share_offsets(
                "cannot check which start offsets of share groups the source has deleted",
                error,
            );
        }
        self.weaker_guarantees = report.warnings_of(&replicas::WEAKER_GUARANTEES);
        if report.errors.is_empty() && !report.lacks_share_offsets {
            self.complete_ms = self.complete_ms.max(self.configs.oldest_poll_ms(&link, began_ms));
        }
        if report.errors.is_empty() {
            self.uncopied.report(&round, &mut report).await;
        }
        self.copied_ms = Some(began_ms);
        // A link starts although single resources fail. Its next round reports them.
        if !report.errors.is_empty() && link.state != LinkState::Starting {
            return Err(examples(report.errors));
        }
        Ok(report.warnings())
    }

    /// Copies only the polled offsets. Unlike a whole round, it works with a fenced source.
    pub(crate) async fn copy_offsets(&self, source: &Kafka, link: &LinkView) -> Result<(), String> {
        let request = MetadataRequest { topics: None, ..MetadataRequest::default() };
        let metadata = source.call_any(&request).await.map_err(|error| error.to_string())?;
        let (round, mut report) = (Round { context: &self.context, source, link }, Report::default());
        round.copy_offsets(&metadata, &mut report).await;
        if report.errors.is_empty() { Ok(()) } else { Err(examples(report.errors)) }
    }

    /// Repeats local changes at the source, and returns warnings about those that it does not get. ACLs, quotas and group
    /// configuration are included only if `is_complete`.
    pub async fn write_back(
        &mut self,
        source: &Kafka,
        link: &LinkView,
        is_complete: bool,
    ) -> Result<Vec<String>, String> {
        let began_ms = self.context.world.clock.monotonic_ms();
        let link = self.with_current_topics(link)?;
        let round = Round { context: &self.context, source, link: &link };
        let written = async {
            let (cluster, mut report) = (source.cluster().await?, Report::default());
            let (configs, delays) = (&mut self.written_configs, &mut self.delays);
            let outcome = round.write_back_topics(&cluster, is_complete, configs, delays, &mut report).await;
            // The status reports a change that the source does not permit. Later rounds would fail in the same way.
            if outcome.as_ref().err().is_none_or(SyncError::is_limitation) {
                self.copied_ms = Some(began_ms);
            }
            if outcome? {
                self.complete_ms = Some(began_ms);
            }
            round.report_acls(is_complete, &mut report).await?;
            let Some(broker) = cluster.brokers.first().filter(|_| is_complete) else {
                return Ok(report.warnings());
            };
            let broker = source.at(broker.address.clone());
            round.write_back_restrictions(&broker, &mut report).await?;
            round.write_back_resources(&broker, &mut report).await?;
            if link.state == LinkState::Promoted {
                let mut report = Report::default();
                round.report_users_and_groups(&broker, &mut report).await?;
                self.before_pause = report.warnings();
            }
            // This deletes records, so it waits until the demotion has verified the source.
            let kept =
                if link.state == LinkState::Demoting { round.write_back_log_starts().await? } else { None };
            Ok([report.warnings(), self.before_pause.clone(), Vec::from_iter(kept)].concat())
        };
        written.await.map_err(|error: SyncError| format!("cannot repeat a change at the source: {error}"))
    }

    /// Fails if a password that no longer works here would work at the source after a demotion. Returns warnings about those for
    /// which that is unknown.
    pub async fn check_credentials(
        &self,
        source: &Kafka,
        link: &LinkView,
        passwords_updated: bool,
    ) -> Result<Vec<String>, String> {
        let (round, mut report) = (Round { context: &self.context, source, link }, Report::default());
        round.check_credentials(passwords_updated, &mut report).await.map_err(|error| error.to_string())?;
        Ok(report.warnings())
    }

    /// Applies what the other cluster did to a topic, although that removes records here, or after a promotion at the source.
    /// Returns warnings.
    pub async fn release(
        &mut self,
        source: &Kafka,
        link: &LinkView,
        (topic, recopy): (&str, bool),
        status: &Mutex<NodeStatus>,
    ) -> Result<Vec<String>, String> {
        let link = self.with_current_topics(link)?;
        let round = Round { context: &self.context, source, link: &link };
        if link.state == LinkState::Promoted {
            round.release_at_source(topic).await.map_err(|error| error.to_string())?;
            return self.write_back(source, &link, false).await.map(|_| Vec::new());
        }
        let mut report = Report::default();
        round.release(topic, recopy, status, &mut report).await.map_err(|error| error.to_string())?;
        self.configs.end_delay(topic);
        Ok(report.warnings())
    }

    /// The same generation of the link, with the topics that were linked since the caller read it.
    fn with_current_topics(&self, link: &LinkView) -> Result<std::sync::Arc<LinkView>, String> {
        let current =
            self.context.controller.view().link.clone().filter(|it| it.generation == link.generation);
        current.ok_or_else(|| "the link changed while metadata was being copied".to_owned())
    }
}

/// Whether the tree has no such topic. The view also omits a topic whose znode was invalid when this node started.
fn is_deleted(view: &controller::ClusterView, name: &str) -> bool {
    view.topic(name).is_none() && !view.unreadable.contains(name)
}

/// The results of the futures, in order.
pub(crate) async fn concurrently<F: Future>(futures: Vec<F>) -> Vec<F::Output> {
    stream::iter(futures).buffered(CONCURRENCY).collect().await
}

fn broker_address(broker: &kafka_wire::messages::metadata::MetadataResponseBroker) -> net::Address {
    net::Address { host: broker.host.to_string(), port: u16::try_from(broker.port).unwrap_or(0) }
}
