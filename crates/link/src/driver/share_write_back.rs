//! During a demotion: sets the start offsets of this cluster's share groups at the source.
//!
//! Invariants: it runs at the cut, so the source has every record below these offsets. It cancels the demotion only for a temporary
//! failure after which the source's earlier state could make a group skip records, and warns about every other failure.
//! Tested in `testing/sim/regressions/share-group-reset-before-a-demotion.steps`.
use super::cut::Cut;
use super::{Result, listed, logged_and_listed};
use crate::LinkContext;
use crate::sync::concurrently;
use client::Error;
use client::kafka::{Kafka, ShareOffset};
use controller::view::{OFFSETS_TOPIC, SHARE_STATE_TOPIC};
use futures_util::future::join;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::time::{Instant, timeout_at};

type Offsets = BTreeMap<(String, i32), ShareOffset>;

/// Why a request has failed.
struct Failure {
    reason: String,
    /// Whether another attempt can succeed without an operator's change.
    is_temporary: bool,
}

async fn before<T>(limit: Instant, request: impl Future<Output = Result<T, Error>>) -> Result<T, Failure> {
    match timeout_at(limit, request).await {
        Ok(Ok(response)) => Ok(response),
        Ok(Err(error)) => Err(Failure { is_temporary: error.is_retriable(), reason: error.to_string() }),
        Err(_) => Err(Failure { is_temporary: true, reason: "timed out".to_owned() }),
    }
}

/// A group that does not exist has no offsets.
async fn read(kafka: &Kafka, group: &str) -> Result<Offsets, Error> {
    match kafka.share_offsets(group).await {
        Err(error) if error.is_missing() => Ok(Offsets::new()),
        outcome => outcome,
    }
}

/// A group's offsets in this cluster, with the start offsets from which it would resume here. After a partition has lost records,
/// only the group's next fetch rewinds the stored ones.
async fn read_local(context: &LinkContext, group: &str, cut: &Cut) -> Result<Offsets, Error> {
    let mut offsets = read(&context.local, group).await?;
    let (view, mut keys) = (context.controller.view(), BTreeMap::new());
    for (key, offset) in &offsets {
        if offset.start.is_some() && cut.contains_key(key.0.as_str()) {
            keys.extend(view.topic(&key.0).map(|topic| ((topic.id, key.1), key.clone())));
        }
    }
    let (id, partitions) = (Arc::<str>::from(group), keys.keys().copied().collect());
    let rewinds = context.coordinators.groups().pending_share_rewinds(&id, partitions).await;
    let rewinds =
        rewinds.map_err(|code| Error::Kafka { subject: format!("group {group}"), code, message: None })?;
    for (partition, start) in rewinds {
        offsets
            .extend(keys.remove(&partition).map(|key| (key, ShareOffset { start: Some(start), lag: None })));
    }
    Ok(offsets)
}

/// How a group differs between the clusters in the linked partitions.
#[derive(Debug, Default)]
struct Difference {
    /// The start offsets that the source needs.
    starts: BTreeMap<(String, i32), i64>,
    /// Whether the source may regard a record as finished that the group still has to receive.
    may_skip: bool,
    /// The start offsets that only the source has.
    kept: BTreeMap<(String, i32), i64>,
}

impl Difference {
    fn of(ours: &Offsets, theirs: &Offsets, cut: &Cut) -> Difference {
        let mut difference = Difference::default();
        let partitions: BTreeSet<(String, i32)> = ours.keys().chain(theirs.keys()).cloned().collect();
        for key in partitions {
            let end = cut.get(key.0.as_str()).and_then(|ends| ends.get(usize::try_from(key.1).ok()?));
            let Some(&end) = end else { continue };
            let here = ours.get(&key).and_then(|it| it.start);
            let there = theirs.get(&key).and_then(|it| Some((it.start?, it.lag)));
            match (here.map(|start| start.min(end)), there) {
                (None, None) => {}
                (None, Some((start, _))) => difference.kept.extend([(key, start)]),
                (Some(start), None) => difference.starts.extend([(key, start)]),
                (Some(start), Some((old, lag))) => {
                    // The lag excludes the finished records above the start offset. A reset removes their states.
                    let has_finished_later = lag.is_none_or(|lag| old.saturating_add(lag) < end);
                    let may_skip = old > start || (start < end && has_finished_later);
                    difference.may_skip |= may_skip;
                    difference.starts.extend((may_skip || old != start).then_some((key, start)));
                }
            }
        }
        difference
    }
}

fn describe(group: &str, offsets: &BTreeMap<(String, i32), i64>) -> Vec<String> {
    let each =
        offsets.iter().map(|((topic, index), offset)| format!("{group} in {topic}-{index} at {offset}"));
    each.collect()
}

/// What the operator must be told.
#[derive(Default)]
struct Report {
    /// The failures that cancel the demotion.
    obstacles: Vec<String>,
    /// The other failures.
    failed: Vec<String>,
    /// The start offsets that only the source has.
    kept: Vec<String>,
}

impl Report {
    fn add(&mut self, subjects: &[String], failure: &Failure, may_skip: bool) {
        let list = if failure.is_temporary && may_skip { &mut self.obstacles } else { &mut self.failed };
        list.extend(subjects.iter().map(|subject| format!("{subject} ({})", failure.reason)));
    }

    /// The warnings, or the reason to cancel the demotion.
    fn conclude(mut self, accepts_loss: bool) -> Result<Vec<String>> {
        if !self.obstacles.is_empty() && !accepts_loss {
            return Err(format!(
                "the source has not received the start offsets of share groups, which could skip records there: {}. Try again, \
                 with a longer --pause-timeout after a timeout, or pass --accept-data-loss and reset these groups at the source",
                listed(&self.obstacles)
            )
            .into());
        }
        self.obstacles.append(&mut self.failed);
        let mut warnings = Vec::new();
        if !self.obstacles.is_empty() {
            warnings.push(format!(
                "the source has not received these start offsets of share groups, which can skip or repeat records unless you set \
                 them there: {}",
                logged_and_listed("the source has not received a start offset of a share group", &self.obstacles)
            ));
        }
        if !self.kept.is_empty() {
            warnings.push(format!(
                "start offsets are not deleted at the source, so share groups keep these although this cluster has none: {}",
                logged_and_listed("a share group keeps a start offset that only the source has", &self.kept)
            ));
        }
        Ok(warnings)
    }
}

/// Compares one group. It fails only if the group cannot be read in this cluster, and then also returns whether the source may have
/// a start offset for it.
async fn compare(
    context: &LinkContext,
    source: &Kafka,
    group: &str,
    cut: &Cut,
    limit: Instant,
) -> Result<Difference, (Failure, bool)> {
    let none = Offsets::new();
    match join(before(limit, read_local(context, group, cut)), before(limit, read(source, group))).await {
        (Ok(ours), Ok(theirs)) => Ok(Difference::of(&ours, &theirs, cut)),
        (Ok(ours), Err(there)) => {
            Ok(Difference { may_skip: there.is_temporary, ..Difference::of(&ours, &none, cut) })
        }
        (Err(here), Ok(theirs)) => Err((here, !Difference::of(&none, &theirs, cut).kept.is_empty())),
        (Err(here), Err(there)) => Err((here, there.is_temporary)),
    }
}

/// The names of this cluster's share groups.
async fn list(context: &LinkContext, limit: Instant, report: &mut Report) -> Vec<String> {
    let (view, subject) = (context.controller.view(), ["the groups that cannot be listed".to_owned()]);
    // ListGroups omits the groups of such a partition without an error.
    if view.topic(OFFSETS_TOPIC).is_some_and(|topic| topic.partitions.iter().any(|it| it.leader < 0)) {
        let reason = format!("a partition of {OFFSETS_TOPIC} has no leader");
        report.add(&subject, &Failure { reason, is_temporary: true }, true);
    }
    match before(limit, context.local.groups()).await {
        Ok(groups) => groups.into_iter().filter(|it| it.kind == "share").map(|it| it.name).collect(),
        Err(failure) => {
            report.add(&subject, &failure, true);
            Vec::new()
        }
    }
}

/// Writes the start offsets back, and returns warnings. It abandons the requests that have not completed at `limit`.
pub(super) async fn write_back(
    context: &LinkContext,
    source: &Kafka,
    cut: &Cut,
    limit: Instant,
    accepts_loss: bool,
) -> Result<Vec<String>> {
    if context.controller.view().topic(SHARE_STATE_TOPIC).is_none() {
        return Ok(Vec::new());
    }
    let (mut report, mut changes) = (Report::default(), Vec::new());
    let groups = list(context, limit, &mut report).await;
    let reads: Vec<_> = groups.iter().map(|group| compare(context, source, group, cut, limit)).collect();
    let differences = concurrently(reads).await;
    for (group, difference) in groups.into_iter().zip(differences) {
        match difference {
            Ok(difference) => {
                report.kept.extend(describe(&group, &difference.kept));
                if !difference.starts.is_empty() {
                    changes.push((group, difference));
                }
            }
            Err((failure, may_skip)) => {
                report.add(&[format!("{group}, which cannot be read in this cluster")], &failure, may_skip)
            }
        }
    }
    // The groups that can cancel the demotion come first, so that the others do not use up their time.
    changes.sort_by_key(|(_, difference)| !difference.may_skip);
    let mut writes = Vec::new();
    for (group, difference) in &changes {
        writes.push(before(limit, source.set_share_offsets(group, &difference.starts)));
    }
    let outcomes = concurrently(writes).await;
    for ((group, difference), outcome) in changes.iter().zip(outcomes) {
        if let Err(failure) = outcome {
            report.add(&describe(group, &difference.starts), &failure, difference.may_skip);
        }
    }
    report.conclude(accepts_loss)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_reset_unless_the_source_would_deliver_the_same_records() {
        let (cut, key) = (Cut::from([("t".into(), vec![10])]), ("t".to_owned(), 0));
        let offsets = |start, lag| Offsets::from([(key.clone(), ShareOffset { start, lag })]);
        for (here, there, lag, expected) in [
            (None, None, None, (None, false, None)),
            (None, Some(3), Some(7), (None, false, Some(3))),
            (Some(3), None, None, (Some(3), false, None)),
            (Some(3), Some(3), Some(7), (None, false, None)),
            (Some(3), Some(3), Some(5), (Some(3), true, None)),
            (Some(3), Some(3), None, (Some(3), true, None)),
            (Some(0), Some(3), Some(7), (Some(0), true, None)),
            (Some(5), Some(3), Some(7), (Some(5), false, None)),
            (Some(12), Some(3), None, (Some(10), false, None)),
        ] {
            let found = Difference::of(&offsets(here, None), &offsets(there, lag), &cut);
            let found = (found.starts.get(&key).copied(), found.may_skip, found.kept.get(&key).copied());
            assert_eq!(found, expected, "{here:?} {there:?} {lag:?}");
        }
    }

    #[test]
    fn only_a_temporary_failure_that_can_skip_records_cancels_the_demotion() {
        let warnings = |is_temporary: bool, may_skip: bool, accepts_loss: bool| {
            let (mut report, failure) = (Report::default(), Failure { reason: "r".to_owned(), is_temporary });
            report.add(&["g in t-0 at 3".to_owned()], &failure, may_skip);
            report.conclude(accepts_loss).ok()
        };
        assert_eq!(warnings(true, true, false), None);
        for found in [warnings(true, true, true), warnings(true, false, false), warnings(false, true, false)]
        {
            assert!(found.unwrap()[0].ends_with(": g in t-0 at 3 (r)"));
        }
    }
}
