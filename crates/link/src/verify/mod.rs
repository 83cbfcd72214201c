//! Compares the two clusters of a link by reading both, as a client of each.
//!
//! `partitions` compares topics, offsets and the outer batches through `side`, and `rules` says what the results mean. `records` reads
//! every record for `matching`. `groups` compares polled offsets, and `jobs` runs a verification for a client.
//! `starts` checks the records below the copy's log start offset, and `divergence` finds the records that a fail-back sets aside.
//!
//! Invariants: a verification changes nothing. What it cannot read is reported, and never counts as equal. A copy is behind only if
//! it does not reach in time what the other cluster had at the start.
//! Tested in `compat/links/test_verify.py`.
mod divergence;
mod groups;
mod jobs;
mod matching;
mod partitions;
mod records;
mod rules;
mod side;
mod starts;

pub(crate) use divergence::diverging_offsets;
pub(crate) use jobs::Verifications;

use records::RecordCheck;
pub(crate) use records::have_equal_records;
pub(crate) use rules::{Step, is_expired};
pub(crate) use side::Side;
pub(crate) use starts::{EarlierOffsets, deleted_at_source};

use crate::LinkContext;
use crate::sync::{MetadataComparison, MetadataKind, compare_metadata};
use crate::tree::verification as tree;
use client::kafka::Kafka;
use controller::link::{Difference, DifferenceKind as Kind, Holder, LinkView, ZnodePaths};
use ensemble::ZNODES_TOPIC;
use ensemble::link::Rejection;
use futures_util::{StreamExt as _, stream};
use health::counted;
use jobs::Job;
use partitions::{Pair, Survey, difference, unreadable};
use rules::Relation;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// The pause before something that differs is read again.
const RECHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How often a link copies metadata, and the configuration of how many topics each time.
const METADATA_ROUND: Duration = Duration::from_secs(2);
const TOPICS_PER_ROUND: u32 = 200;
/// The longest wait for a copy that a request can allow.
const CATCH_UP_MAX: Duration = Duration::from_secs(86_400);
/// The number of partitions whose records are compared at the same time.
const CONCURRENCY: usize = 4;
/// The most differences in a report.
const LISTED_MAX: usize = 1_000;

/// The end offset that each partition's copy must reach: the original's, when the partition was first seen.
type Goals = BTreeMap<(String, Option<i32>), i64>;

/// The inputs of a comparison.
struct Scope<'a> {
    context: &'a LinkContext,
    source: &'a Kafka,
    link: &'a LinkView,
    relation: Relation,
}

/// What only the cluster that a step gives up has, as sentences.
pub(crate) struct Losses {
    /// These stop the step.
    pub(crate) data: Vec<String>,
    /// The offsets that retention may have deleted in the other cluster.
    pub(crate) tolerated: Vec<String>,
}

impl Losses {
    /// Fails if nothing stops the step, but something could not be compared.
    fn of(step: Step, differences: Vec<Difference>, tolerated: Vec<Difference>) -> Result<Losses, String> {
        let (lost, others): (Vec<_>, Vec<_>) = differences.into_iter().partition(|it| step.loses(it));
        match others.into_iter().find(|it| it.kind == Kind::Unreadable) {
            Some(unreadable) if lost.is_empty() => Err(unreadable.message),
            _ => Ok(Losses {
                data: lost.into_iter().map(|it| it.message).collect(),
                tolerated: tolerated.into_iter().filter(|it| step.loses(it)).map(|it| it.message).collect(),
            }),
        }
    }
}

/// What a switch would lose with these offsets, which the cluster that takes over has deleted since the verification.
pub(crate) async fn losses_at_cut(
    context: &LinkContext,
    source: &Kafka,
    link: &LinkView,
    earlier: Vec<EarlierOffsets>,
) -> Result<Losses, String> {
    let scope = Scope::new(context, source, link);
    let is_mirror = scope.relation == Relation::Mirror;
    let (step, kafka) = if is_mirror { (Step::Promote, source) } else { (Step::Demote, &context.local) };
    let mut original = Side::open(kafka).await.map_err(|error| error.to_string())?;
    let (differences, tolerated) = scope.compare_starts(&mut original, earlier).await;
    Losses::of(step, differences, tolerated)
}

/// What a step would lose. It does not wait for a copy that is behind.
pub(crate) async fn losses(
    context: &LinkContext,
    source: &Kafka,
    link: &LinkView,
    step: Step,
) -> Result<Losses, String> {
    let mut scope = Scope::new(context, source, link);
    if step == Step::FailBack {
        // This cluster was the original so far.
        scope.relation = Relation::WriteBack;
    }
    let mut survey = scope.survey().await?;
    if survey.differences.iter().any(|it| step.loses(it) || it.kind == Kind::Unreadable) {
        // A topic may have been created or deleted between the requests.
        tokio::time::sleep(RECHECK_INTERVAL).await;
        survey = scope.survey_again(&survey, &mut Goals::new()).await?;
    }
    if step == Step::Finalize {
        // This cluster may have deleted or replaced a linked topic since the promotion.
        survey
            .differences
            .retain(|it| !matches!(it.kind, Kind::Topic | Kind::TopicId) || !link.links(&it.resource));
    }
    if step != Step::FailBack {
        scope.compare_batches(&mut survey).await;
    }
    if step == Step::Promote && link.follows_tree {
        survey.differences.extend(scope.compare_tree(ZnodePaths::None).await);
    }
    Losses::of(step, survey.differences, survey.tolerated)
}

fn place(holder: Holder) -> &'static str {
    match holder {
        Holder::Local => "in this cluster",
        Holder::Source => "at the source",
        Holder::Both => "in both clusters",
    }
}

fn of_resource(
    kind: Kind,
    resource: &str,
    only_in: Option<Holder>,
    text: impl std::fmt::Display,
) -> Difference {
    Difference {
        kind,
        resource: resource.to_owned(),
        partition: None,
        only_in,
        message: format!("{resource}: {text}"),
    }
}

/// Pauses before another attempt, unless the time is up.
async fn may_retry(deadline: Instant) -> bool {
    let has_time = Instant::now() < deadline;
    if has_time {
        tokio::time::sleep(RECHECK_INTERVAL).await;
    }
    has_time
}

impl<'a> Scope<'a> {
    fn new(context: &'a LinkContext, source: &'a Kafka, link: &'a LinkView) -> Scope<'a> {
        Scope { context, source, link, relation: Relation::of(link) }
    }

    fn has_relation_of(&self, link: &LinkView) -> bool {
        self.relation == Relation::of(link)
    }

    fn was_written_back(&self) -> bool {
        self.link.writes_back || self.link.may_mirror_written_back_records()
    }

    async fn verify(&self, job: &Job) -> Result<(), String> {
        let waits = !self.link.is_paused && self.relation != Relation::Detached;
        let catch_up =
            Duration::from_millis(if waits { job.options.catch_up_ms } else { 0 }).min(CATCH_UP_MAX);
        let mut survey = self.settled_survey(Instant::now() + catch_up).await?;
        self.compare_batches(&mut survey).await;
        let (mut differences, mut not_compared) = (survey.differences, Vec::new());
        let is_mirror = self.relation == Relation::Mirror;
        if is_mirror {
            differences.extend(self.verify_failback(&survey.pairs, Instant::now() + catch_up).await);
        }
        match (self.link.follows_tree, is_mirror) {
            (true, true) => {
                differences.extend(self.verify_tree(job.options.znode_paths, Instant::now() + catch_up).await)
            }
            (true, false) => not_compared.push("znodes, which are not written back".to_owned()),
            (false, _) => {}
        }
        if !is_mirror {
            not_compared.push("group offsets, which the source gets only at a demotion".to_owned());
        } else if !self.link.copies_coordinators {
            let found = self.verify_group_offsets(Instant::now() + catch_up).await;
            differences.extend(
                found.unwrap_or_else(|error| {
                    vec![of_resource(Kind::Unreadable, "group offsets", None, error)]
                }),
            );
        }
        let metadata = self.verify_metadata(catch_up).await?;
        differences.extend(metadata.differences.into_iter().map(|it| {
            let kind = match it.kind {
                MetadataKind::TopicConfig | MetadataKind::ReplicationFactor | MetadataKind::GroupConfig => {
                    Kind::Setting
                }
                MetadataKind::Acl => Kind::Acl,
                MetadataKind::Quota => Kind::Quota,
            };
            Difference { kind, resource: it.resource, partition: None, only_in: None, message: it.message }
        }));
        not_compared.extend(metadata.unreadable);
        let partitions = survey.pairs.len();
        // Schemas are few, and are always compared one by one.
        survey.pairs.retain(|it| {
            (job.options.full || &*it.target.topic == registry::TOPIC) && !it.common().is_empty()
        });
        {
            let mut report = job.report.lock();
            let lengths = survey.pairs.iter().map(|it| (it.common().end - it.common().start).unsigned_abs());
            (report.topics, report.partitions) = (survey.topics, partitions);
            report.total_offsets = lengths.fold(0, u64::saturating_add);
        }
        let checks: Vec<_> = survey.pairs.iter().map(|pair| self.compare_records(pair, job)).collect();
        differences.extend(stream::iter(checks).buffered(CONCURRENCY).concat().await);
        let remedies = differences.iter().filter(|_| is_mirror).filter_map(|it| rules::remedy(it, self.link));
        let remedies = Vec::from_iter(BTreeSet::from_iter(remedies).into_iter().take(LISTED_MAX));
        let mut report = job.report.lock();
        report.remedies = remedies;
        (report.difference_count, report.not_compared) = (differences.len(), not_compared);
        differences.truncate(LISTED_MAX);
        report.differences = differences;
        report.tolerated_count = survey.tolerated.len();
        survey.tolerated.truncate(LISTED_MAX);
        report.tolerated = survey.tolerated;
        Ok(())
    }

    /// Surveys the clusters until the copy has what the original had at first, or the time is up.
    async fn settled_survey(&self, deadline: Instant) -> Result<Survey, String> {
        let mut survey = self.survey().await?;
        let mut goals: Goals = survey.pairs.iter().map(|it| (it.key(), it.original.end)).collect();
        let is_held = |name: &str| self.link.topics.get(name).is_some_and(|it| it.hold.is_some());
        let may_end = |it: &Difference| match it.kind {
            Kind::Lag => true,
            Kind::Topic => it.only_in != Some(self.relation.holders().1) && !is_held(&it.resource),
            _ => false,
        };
        let mut is_confirmed = survey.differences.is_empty();
        while (!is_confirmed || survey.differences.iter().any(may_end)) && may_retry(deadline).await {
            // Topics that were linked meanwhile have new entries.
            let link = self.context.controller.view().link.clone().filter(|it| it.id == self.link.id);
            let scope = Scope { link: link.as_deref().unwrap_or(self.link), ..*self };
            (survey, is_confirmed) = (scope.survey_again(&survey, &mut goals).await?, true);
        }
        Ok(survey)
    }

    /// A new survey, without the differences that writes since the earlier one explain.
    async fn survey_again(&self, earlier: &Survey, goals: &mut Goals) -> Result<Survey, String> {
        // The kind of a topic's difference can change, as when a write-back deletes the topic before it creates the successor.
        let known: BTreeSet<&str> = earlier.differences.iter().map(|it| it.resource.as_str()).collect();
        let mut survey = self.survey().await?;
        let mut reached = BTreeSet::new();
        for pair in &survey.pairs {
            if pair.copy.end >= *goals.entry(pair.key()).or_insert(pair.original.end) {
                reached.insert(pair.key());
            }
        }
        survey.differences.retain(|it| match it.kind {
            Kind::Lag => !reached.contains(&(it.resource.clone(), it.partition)),
            Kind::Topic | Kind::TopicId => known.contains(it.resource.as_str()),
            _ => true,
        });
        Ok(survey)
    }

    /// The differences that outlast the rounds in which the link copies metadata.
    async fn verify_metadata(&self, catch_up: Duration) -> Result<MetadataComparison, String> {
        let rounds = 3 + self.link.topics.keys().count() as u32 / TOPICS_PER_ROUND;
        let deadline = Instant::now() + catch_up.min(METADATA_ROUND * rounds);
        let mut found = compare_metadata(self.context, self.source, self.link).await?;
        while !found.differences.is_empty() && Instant::now() < deadline {
            tokio::time::sleep(METADATA_ROUND).await;
            let again = compare_metadata(self.context, self.source, self.link).await?.differences;
            let messages: BTreeSet<String> = again.into_iter().map(|it| it.message).collect();
            found.differences.retain(|it| messages.contains(&it.message));
        }
        Ok(found)
    }

    /// Waits until a fail-back has finished with every topic. Until then consumers may be refused, even if the offsets are equal.
    async fn verify_failback(&self, pairs: &[Pair], deadline: Instant) -> Vec<Difference> {
        const UNFINISHED: &str = "the fail-back of this topic has not finished; see `zoolog link status`";
        loop {
            let link = self.context.controller.view().link.clone();
            let is_unfinished =
                |pair: &&Pair| link.as_ref().is_some_and(|link| link.is_failing_back(&pair.target.topic));
            let lag = |pair: &Pair| difference(Kind::Lag, &pair.target, None, UNFINISHED.to_owned());
            let differences: Vec<Difference> = pairs.iter().filter(is_unfinished).map(lag).collect();
            if differences.is_empty() || !may_retry(deadline).await {
                return differences;
            }
        }
    }

    async fn verify_group_offsets(&self, deadline: Instant) -> Result<Vec<Difference>, client::Error> {
        let mut wanted = self.source_group_offsets().await?;
        loop {
            let differences = self.compare_group_offsets(&mut wanted).await?;
            if differences.is_empty() || !may_retry(deadline).await {
                return Ok(differences);
            }
        }
    }

    async fn verify_tree(&self, paths: ZnodePaths, deadline: Instant) -> Vec<Difference> {
        let has_caught_up = async {
            let end = tree::source_end(self.source).await?;
            while !tree::has_reached(&self.context.ensemble, self.source, end).await? {
                if !may_retry(deadline).await {
                    return Ok(false);
                }
            }
            Ok(true)
        };
        let mut differences = match has_caught_up.await {
            Ok(true) => Vec::new(),
            Ok(false) => vec![tree_lag()],
            Err(rejection) => return vec![tree_failure(rejection)],
        };
        differences.extend(self.compare_tree(paths).await);
        differences.dedup();
        differences
    }

    async fn compare_tree(&self, paths: ZnodePaths) -> Vec<Difference> {
        let found = match tree::compare(&self.context.ensemble, self.source, paths).await {
            Ok(Some(found)) => found,
            Ok(None) => return vec![tree_lag()],
            Err(rejection) => return vec![tree_failure(rejection)],
        };
        let mut differences = Vec::new();
        for holder in [Holder::Both, Holder::Source, Holder::Local] {
            let text = match holder {
                Holder::Both => "different data or ACLs in the two clusters".to_owned(),
                holder => format!("only {}", place(holder)),
            };
            let paths = || found.iter().filter(|it| it.0 == holder).map(|it| it.1.as_deref());
            differences
                .extend(paths().flatten().map(|path| of_resource(Kind::Znode, path, Some(holder), &text)));
            let unnamed = paths().filter(Option::is_none).count();
            let counted = || {
                of_resource(
                    Kind::Znode,
                    ZNODES_TOPIC,
                    Some(holder),
                    format!("{}: {text}", counted(unnamed, "znode")),
                )
            };
            differences.extend((unnamed > 0).then(counted));
        }
        differences
    }

    async fn compare_records(&self, pair: &Pair, job: &Job) -> Vec<Difference> {
        let (target, context) = (&pair.target, self.context);
        let check = RecordCheck {
            local: &context.local,
            source: self.source,
            workers: context.world.workers,
            target,
            was_written_back: self.was_written_back(),
            pace: job,
        };
        let mismatches = match Box::pin(check.run(pair.common())).await {
            Ok(mismatches) => mismatches,
            Err(error) => return vec![unreadable(target, error)],
        };
        let describe = |(holder, tally): (Holder, matching::Tally)| {
            let what = match holder {
                Holder::Both => format!("the two clusters differ in {}", counted(tally.count, "record")),
                _ if target.is_compacted => {
                    format!("the latest value of {} is only {}", counted(tally.count, "key"), place(holder))
                }
                _ => format!("has {} only {}", counted(tally.count, "record"), place(holder)),
            };
            difference(
                Kind::Records,
                target,
                Some(holder),
                format!("{what}, the first at offset {}", tally.first),
            )
        };
        mismatches.tallies().map(describe).collect()
    }
}

fn tree_lag() -> Difference {
    of_resource(Kind::Lag, ZNODES_TOPIC, Some(Holder::Source), "the copy of the znodes is behind the source")
}

fn tree_failure(rejection: Rejection) -> Difference {
    match rejection {
        Rejection::Diverged => of_resource(Kind::Znode, ZNODES_TOPIC, Some(Holder::Both), rejection),
        _ => of_resource(Kind::Unreadable, ZNODES_TOPIC, None, format!("cannot be compared: {rejection}")),
    }
}
