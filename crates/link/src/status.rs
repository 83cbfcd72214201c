//! Combines the reports of all nodes into the status of the link.
//!
//! Invariants: every linked partition is listed. Its lag is unknown, never none, if its leader has not reported or the source is silent.
//! The link's lag also covers the topics that the driver has not found yet.
use super::LinkContext;
use super::data::CONFIRMED_MS;
use super::driver::{SYNC_INTERVAL, listed};
use super::sync::delay_warning;
use super::{missing_topics, verify};
use controller::ClusterView;
use controller::link::{
    DirectClient, LinkRecord, LinkState, LinkStatus, LinkView, NodeRequest, NodeStatus, PartitionStatus,
};
use controller::view::is_coordinator_topic;
use futures_util::future::{join, join_all};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long the status waits for a node or for the source.
const TIMEOUT: Duration = Duration::from_secs(3);
/// A source that has not confirmed a complete copy for this long counts as silent, although no request has failed yet.
const SILENT_MS: i64 = 5_000;

/// How current the copy of the source's metadata is, or after a promotion the write-back of this cluster's.
/// Times are monotonic milliseconds.
#[derive(Clone, Copy, Debug)]
pub(crate) enum MetadataAge {
    /// The driver began at this time, and has not completed a round.
    Unknown(u64),
    /// The last complete round began at this time.
    Copied(u64),
}

impl MetadataAge {
    /// The time since the last complete round began; `None` if the link neither copies nor writes back.
    pub(super) fn age_ms(self, link: &LinkRecord, monotonic_ms: u64, wall_ms: i64) -> Option<i64> {
        let elapsed_ms = |since_ms: u64| monotonic_ms.saturating_sub(since_ms).cast_signed();
        let age_ms = match self {
            MetadataAge::Unknown(since_ms) => elapsed_ms(since_ms).max(stored_lag_ms(link, wall_ms)),
            MetadataAge::Copied(since_ms) => elapsed_ms(since_ms),
        };
        (link.state.copies() || is_writing_back(link)).then_some(age_ms)
    }
}

/// Whether the driver runs the periodic rounds of a write-back.
pub(super) fn is_writing_back(link: &LinkRecord) -> bool {
    link.state == LinkState::Promoted && link.writes_back && !link.is_paused
}

/// For how long the next round is overdue. As for a partition, a short delay is no lag, so this does not limit what can be missing.
fn overdue_ms(age_ms: i64) -> i64 {
    let late_ms = age_ms.saturating_sub(SYNC_INTERVAL.as_millis() as i64);
    if late_ms >= CONFIRMED_MS { late_ms } else { 0 }
}

/// Corrects a node's lags, which are those of the source's last responses. `is_failing` says whether a request to it has failed.
pub(super) fn correct_lags(status: &mut NodeStatus, link: &LinkRecord, is_failing: bool, now_ms: i64) {
    if !link.state.is_mirror() {
        return;
    }
    let is_unknown = |lag_records: Option<i64>, lag_ms: i64, is_failing: bool| {
        link.is_paused
            || (is_failing && lag_ms >= CONFIRMED_MS)
            || (lag_records == Some(0) && lag_ms >= SILENT_MS)
    };
    for it in &mut status.partitions {
        if it.source_end_offset.is_none() {
            it.lag_ms = it.lag_ms.max(stored_lag_ms(link, now_ms));
        }
        // A throttle also delays the responses for complete partitions.
        let unthrottled_lag = it.lag_records.filter(|_| link.throttle_bytes_per_second.is_none());
        if is_unknown(unthrottled_lag, it.lag_ms, is_failing) {
            it.lag_records = None;
        }
    }
    if let Some(tree) =
        status.tree.as_mut().filter(|it| is_unknown(it.lag_records, it.lag_ms, it.stopped.is_some()))
    {
        tree.lag_records = None;
    }
}

/// The lag of a partition whose leader knows nothing of the source.
fn stored_lag_ms(link: &LinkRecord, now_ms: i64) -> i64 {
    link.complete_ms.filter(|_| link.state.is_mirror()).map_or(0, |ms| now_ms.saturating_sub(ms).max(0))
}

/// The status as the nodes know it, without a request to the source.
pub(super) async fn collect(context: &LinkContext, link: &LinkView) -> LinkStatus {
    let view = context.controller.view();
    let nodes: Vec<i32> = view.brokers.keys().copied().collect();
    let reports = nodes.into_iter().map(|node| async move {
        let failed = |reason| NodeStatus { errors: vec![reason], ..NodeStatus::default() };
        match tokio::time::timeout(TIMEOUT, context.call_node(node, link, NodeRequest::Status)).await {
            Ok(Ok(report)) => (node, report),
            Ok(Err(error)) => (node, failed(format!("node {node} did not report its status: {error}"))),
            Err(_) => (node, failed(format!("node {node} did not report its status within {TIMEOUT:?}"))),
        }
    });
    let reports = join_all(reports).await;
    let mut status =
        combine(&view, view.link.as_deref().unwrap_or(link), reports, context.world.clock.wall_ms());
    // The reported round of the metadata may have added partitions that `view` lacks.
    if !linked_partitions(&view).eq(linked_partitions(&context.controller.view())) {
        status.exact_lag_ms = None;
    }
    status
}

/// The number of partitions of each linked topic.
fn linked_partitions(view: &ClusterView) -> impl Iterator<Item = (&str, usize)> {
    let names = view.link.iter().flat_map(|link| link.topics.keys());
    names.map(|name| (&**name, view.topic(name).map_or(0, |topic| topic.partitions.len())))
}

/// The status for an operator.
pub(super) async fn for_operator(context: &LinkContext, link: &LinkView) -> LinkStatus {
    if is_writing_back(link) {
        let mut status = collect(context, link).await;
        let warning = Box::pin(later_source_starts(context, link, &status)).await;
        status.warnings.extend(warning);
        return status;
    }
    if !link.state.copies() || link.is_paused {
        return collect(context, link).await;
    }
    let (mut status, clients) =
        join(collect(context, link), tokio::time::timeout(TIMEOUT, direct_clients(context, link))).await;
    match clients.unwrap_or_else(|_| Err(format!("no response within {TIMEOUT:?}"))) {
        Ok(clients) => status.direct_clients = clients,
        Err(error) => status.errors.push(format!("the list of direct clients is incomplete: {error}")),
    }
    status
}

/// The producers and group members that use the source directly.
pub(super) async fn direct_clients(
    context: &LinkContext,
    link: &LinkView,
) -> Result<Vec<DirectClient>, String> {
    let reports = context.call_nodes::<NodeStatus>(link, NodeRequest::Status).await?;
    let mut clients: Vec<_> = reports.into_values().flat_map(|report| report.direct_clients).collect();
    clients.extend(super::direct::group_members(context, link).await?);
    clients.sort();
    Ok(clients)
}

/// A fail-back removes the fence of the earlier promotion from the topics that it selects. The others keep it.
fn fenced_topics(view: &ClusterView, link: &LinkView) -> Option<String> {
    if !link.is_failback || link.state == LinkState::Starting {
        return None;
    }
    let unlinked = view.topics.values().filter(|it| !link.links(&it.name));
    let fenced =
        unlinked.filter(|it| it.overrides.get("max.message.bytes").is_some_and(|limit| limit == "0"));
    let names = takeover::examples(fenced.map(|it| &it.name));
    (!names.is_empty()).then(|| {
        format!(
            "these topics are not copied, and reject all records because of an earlier promotion's fence; delete them, or \
             raise their max.message.bytes with `zoolog topic set`: {names}"
        )
    })
}

/// A copy continues if the source gets back records that the copy has already deleted.
fn later_starts(status: &LinkStatus) -> Option<String> {
    let followed = status.partitions.iter().filter(|it| !status.held_topics.contains_key(&it.topic));
    let later = followed.filter(|it| it.earlier_source_start_offset.is_some());
    let names = takeover::examples(later.map(|it| format!("{}-{}", it.topic, it.partition)));
    (!names.is_empty()).then(|| {
        format!(
            "these copies lack earlier records that the source has, as after a restore of the source; before a switch, \
             `zoolog link release TOPIC` copies them again: {names}"
        )
    })
}

/// The lag of a write-back compares only the ends of the logs. The source can also lack earlier records: those that it deleted before
/// the promotion or at the request of a direct client, and those that a restore has brought back here.
async fn later_source_starts(context: &LinkContext, link: &LinkView, status: &LinkStatus) -> Option<String> {
    let is_compared =
        |it: &&PartitionStatus| it.source_end_offset.is_some() && !status.held_topics.contains_key(&it.topic);
    let partitions: Vec<_> = status.partitions.iter().filter(is_compared).collect();
    if partitions.is_empty() {
        return None;
    }
    let deleted = tokio::time::timeout(TIMEOUT, verify::deleted_at_source(context, link, &partitions)).await;
    match deleted.unwrap_or_else(|_| Err(format!("no response within {TIMEOUT:?}"))) {
        Ok(deleted) if deleted.is_empty() => None,
        Ok(deleted) => Some(format!(
            "the source has deleted records that this cluster keeps, and the write-back cannot restore them. A demotion \
             needs --accept-data-loss until they expire or you remove them with `zoolog topic delete-records`: {}",
            listed(&deleted)
        )),
        Err(error) => Some(format!("it is unknown whether the source lacks earlier records: {error}")),
    }
}

/// The highest lag of the metadata, a partition or the tree, without thresholds and estimates.
fn exact_lag_ms(status: &LinkStatus, has_polled_metadata: bool) -> Option<i64> {
    let writes_back = is_writing_back(&status.link);
    if !status.link.state.copies() && !writes_back {
        return Some(status.lag_ms);
    }
    if !has_polled_metadata || status.lag_records.is_none() {
        return None;
    }
    let followed = status.partitions.iter().filter(|it| !status.held_topics.contains_key(&it.topic));
    // The coordinators' topics are not written back.
    let copied = followed.filter(|it| !(writes_back && is_coordinator_topic(&it.topic)));
    let partitions = copied.map(|it| it.exact_lag_ms.filter(|_| it.is_lag_measured()));
    let tree = status.tree.iter().map(|it| it.exact_lag_ms);
    partitions.chain(tree).try_fold(status.metadata_age_ms, |highest, lag_ms| Some(highest.max(lag_ms?)))
}

fn combine(view: &ClusterView, link: &LinkView, reports: Vec<(i32, NodeStatus)>, now_ms: i64) -> LinkStatus {
    let mut status = LinkStatus { link: link.record.clone(), ..LinkStatus::default() };
    if link.is_restored {
        let advice = "this cluster was restored, so the link is paused and its state may be outdated. Find out which cluster has the \
                      latest writes, and make sure that the original of this one is stopped, before `zoolog link resume`";
        status.errors.push(advice.to_owned());
    }
    if link.state == LinkState::Promoted && link.fence.is_none() {
        status.warnings.push(
            "the source is not fenced: it still accepts writes, which are reported but not copied".to_owned(),
        );
    }
    if link.state == LinkState::Promoted {
        status.warnings.extend(link.write_back_warning.clone());
    }
    status.warnings.extend(fenced_topics(view, link));
    status.warnings.extend(delay_warning(link));
    let metadata_age_ms = reports.iter().filter_map(|(_, it)| it.metadata_age_ms).max();
    status.metadata_age_ms = metadata_age_ms.unwrap_or_else(|| stored_lag_ms(link, now_ms));
    let metadata_lag_ms = metadata_age_ms.filter(|_| link.state.copies()).map_or(0, overdue_ms);
    let has_write_back = link.writes_back && matches!(link.state, LinkState::Promoted | LinkState::Demoting);
    status.exact_metadata_lag_ms = match link.state.copies() || has_write_back {
        true => reports.iter().filter_map(|(_, it)| it.exact_metadata_lag_ms).max(),
        false => Some(0),
    };
    let has_polled_metadata = reports.iter().any(|(_, it)| it.has_polled_metadata);
    let listed = reports.iter().find_map(|(_, it)| it.missing_topics.as_ref());
    // The link's record lacks the topics that are new at the source.
    let may_lack_topics = listed.is_none() && link.state.copies();
    status.link.missing_topics =
        missing_topics::remaining(view, link, listed.unwrap_or(&link.missing_topics).clone());
    let mut reported = BTreeMap::new();
    for (node, report) in reports {
        reported.extend(report.partitions.into_iter().map(|it| ((node, it.topic.clone(), it.partition), it)));
        status.tree = status.tree.or(report.tree);
        status.direct_clients.extend(report.direct_clients);
        status.watched_ms = status.watched_ms.into_iter().chain(report.watched_ms).min();
        status.scan_age_ms = status.scan_age_ms.max(report.scan_age_ms);
        status.errors.extend(report.errors);
        status.warnings.extend(report.warnings);
    }
    for (name, linked) in link.topics.iter() {
        status.held_topics.extend(linked.hold.as_ref().map(|reason| (name.to_string(), reason.to_string())));
        for (index, partition) in (0..).zip(view.topic(name).iter().flat_map(|topic| &topic.partitions)) {
            let report = reported.remove(&(partition.leader, name.to_string(), index));
            if report.is_none() && link.state.copies() {
                status.watched_ms = Some(0);
            }
            status.partitions.push(report.unwrap_or_else(|| PartitionStatus {
                topic: name.to_string(),
                partition: index,
                end_offset: -1,
                high_watermark: -1,
                lag_ms: stored_lag_ms(link, now_ms),
                stopped: (partition.leader < 0).then(|| "the partition has no leader".to_owned()),
                ..PartitionStatus::default()
            }));
        }
    }
    let warning = later_starts(&status);
    status.warnings.extend(warning);
    let followed = || status.partitions.iter().filter(|it| !status.held_topics.contains_key(&it.topic));
    status.lag_records = followed().try_fold(0, |sum, it| Some(it.lag_records?.saturating_add(sum)));
    status.lag_ms = followed().map(|it| it.lag_ms).fold(metadata_lag_ms, i64::max);
    if metadata_lag_ms > 0 && followed().next().is_none() {
        // No fetch shows whether the source responds.
        status.lag_records = None;
    }
    if may_lack_topics || !status.link.missing_topics.is_empty() {
        status.lag_records = None;
    }
    status.exact_lag_ms = exact_lag_ms(&status, has_polled_metadata);
    let failed =
        takeover::examples(missing_topics::failed(&status.link.missing_topics).map(|(name, _)| name));
    if !failed.is_empty() {
        status.warnings.push(format!("the link has failed to create partitions of these topics: {failed}"));
    }
    for messages in [&mut status.errors, &mut status.warnings] {
        messages.sort();
        messages.dedup();
    }
    status
}

#[cfg(test)]
mod tests {
    use super::*;
    use controller::link::TreeStatus;

    fn corrected(
        link: &LinkRecord,
        is_failing: bool,
        lag_records: Option<i64>,
        lag_ms: i64,
    ) -> (Option<i64>, i64) {
        let partition =
            PartitionStatus { source_end_offset: lag_records, lag_records, lag_ms, ..Default::default() };
        let mut status = NodeStatus { partitions: vec![partition], ..Default::default() };
        correct_lags(&mut status, link, is_failing, 100_000);
        (status.partitions[0].lag_records, status.partitions[0].lag_ms)
    }

    #[test]
    fn the_lag_in_records_is_unknown_while_the_source_is_silent() {
        let link = LinkRecord { state: LinkState::Following, ..Default::default() };
        assert_eq!(corrected(&link, false, Some(0), 0), (Some(0), 0));
        assert_eq!(corrected(&link, false, Some(9), 60_000), (Some(9), 60_000));
        assert_eq!(corrected(&link, true, Some(9), 60_000), (None, 60_000));
        assert_eq!(corrected(&link, true, Some(0), 0), (Some(0), 0), "another broker has failed");
        assert_eq!(corrected(&link, false, Some(0), SILENT_MS), (None, SILENT_MS));
        assert_eq!(corrected(&LinkRecord { is_paused: true, ..link }, false, Some(0), 0), (None, 0));
    }

    #[test]
    fn a_copy_that_starts_later_than_the_source_is_named() {
        let partition = |topic: &str, earlier_source_start_offset| PartitionStatus {
            topic: topic.to_owned(),
            earlier_source_start_offset,
            ..Default::default()
        };
        let mut status = LinkStatus { partitions: vec![partition("equal", None)], ..Default::default() };
        assert_eq!(later_starts(&status), None);
        status.partitions.extend([partition("held", Some(0)), partition("later", Some(0))]);
        status.held_topics.insert("held".to_owned(), String::new());
        assert!(later_starts(&status).is_some_and(|it| it.ends_with(": later-0")));
    }

    #[test]
    fn the_lag_in_records_is_unknown_until_the_controller_has_read_the_topics_of_the_source() {
        let lag_records = |state, missing_topics| {
            let view = ClusterView::default();
            let link = LinkView { record: LinkRecord { state, ..Default::default() }, ..Default::default() };
            combine(&view, &link, vec![(1, NodeStatus { missing_topics, ..Default::default() })], 0)
                .lag_records
        };
        assert_eq!(lag_records(LinkState::Following, None), None);
        assert_eq!(lag_records(LinkState::Following, Some(BTreeMap::new())), Some(0));
        assert_eq!(lag_records(LinkState::Promoted, None), Some(0));
    }

    #[test]
    fn overdue_metadata_is_lag() {
        let link =
            LinkRecord { state: LinkState::Following, complete_ms: Some(75_000), ..Default::default() };
        let lag_ms =
            |age: MetadataAge, link: &LinkRecord| age.age_ms(link, 10_000, 100_000).map_or(0, overdue_ms);
        assert_eq!(lag_ms(MetadataAge::Copied(6_001), &link), 0);
        assert_eq!(lag_ms(MetadataAge::Copied(1_000), &link), 7_000);
        assert_eq!(lag_ms(MetadataAge::Unknown(9_000), &link), 23_000);
        let link = LinkRecord { complete_ms: None, ..link };
        assert_eq!(lag_ms(MetadataAge::Unknown(1_000), &link), 7_000);
        assert_eq!(lag_ms(MetadataAge::Copied(0), &LinkRecord { state: LinkState::Promoted, ..link }), 0);
    }

    #[test]
    fn the_age_of_the_metadata_has_no_threshold() {
        let record =
            LinkRecord { state: LinkState::Following, complete_ms: Some(75_000), ..Default::default() };
        let link = LinkView { record, ..Default::default() };
        let lag_and_age = |metadata_age_ms| {
            let reports = vec![(1, NodeStatus { metadata_age_ms, ..Default::default() })];
            let status = combine(&ClusterView::default(), &link, reports, 100_000);
            (status.lag_ms, status.metadata_age_ms)
        };
        assert_eq!(lag_and_age(Some(3_999)), (0, 3_999));
        assert_eq!(lag_and_age(Some(9_000)), (7_000, 9_000));
        assert_eq!(lag_and_age(None), (0, 25_000), "no controller has reported");
    }

    #[test]
    fn the_exact_lag_is_that_of_the_oldest_part_and_is_never_estimated() {
        let status = |partition_ms, tree_ms| LinkStatus {
            link: LinkRecord { state: LinkState::Following, ..Default::default() },
            lag_records: Some(0),
            metadata_age_ms: 700,
            partitions: vec![PartitionStatus {
                source_end_offset: Some(1),
                exact_lag_ms: partition_ms,
                ..Default::default()
            }],
            tree: Some(TreeStatus { exact_lag_ms: tree_ms, ..Default::default() }),
            ..Default::default()
        };
        for (partition_ms, tree_ms, expected) in [
            (Some(1), Some(1), Some(700)),
            (Some(900), Some(1), Some(900)),
            (Some(1), Some(800), Some(800)),
            (None, Some(1), None),
            (Some(1), None, None),
        ] {
            assert_eq!(exact_lag_ms(&status(partition_ms, tree_ms), true), expected);
        }
        let mut status = status(Some(1), Some(1));
        assert_eq!(exact_lag_ms(&status, false), None, "a new controller");
        status.partitions[0].is_lag_estimated = true;
        assert_eq!(exact_lag_ms(&status, true), None, "a first copy");
        status.link.state = LinkState::Promoted;
        assert_eq!(exact_lag_ms(&status, false), Some(0));
    }

    #[test]
    fn the_exact_lag_of_a_write_back_covers_its_metadata_and_its_records() {
        let record = LinkRecord { state: LinkState::Promoted, writes_back: true, ..Default::default() };
        let metadata_age_ms = MetadataAge::Copied(1_000).age_ms(&record, 10_000, 100_000);
        let report = NodeStatus { metadata_age_ms, has_polled_metadata: true, ..Default::default() };
        let link = LinkView { record, ..Default::default() };
        let mut status = combine(&ClusterView::default(), &link, vec![(1, report)], 100_000);
        assert_eq!((status.lag_records, status.lag_ms, status.exact_lag_ms), (Some(0), 0, Some(9_000)));
        assert_eq!(exact_lag_ms(&status, false), None, "no round has ended");
        status.partitions = vec![
            PartitionStatus { source_end_offset: Some(1), exact_lag_ms: Some(9_500), ..Default::default() },
            PartitionStatus { topic: controller::view::OFFSETS_TOPIC.to_owned(), ..Default::default() },
        ];
        assert_eq!(exact_lag_ms(&status, true), Some(9_500));
        status.partitions[0].is_lag_estimated = true;
        assert_eq!(exact_lag_ms(&status, true), None, "a new topic or leader");
        status.link.is_paused = true;
        assert_eq!(exact_lag_ms(&status, false), Some(0));
    }

    #[test]
    fn a_paused_write_back_keeps_the_lag_of_its_metadata() {
        let lag_ms = |writes_back, exact_metadata_lag_ms| {
            let record =
                LinkRecord { state: LinkState::Promoted, writes_back, is_paused: true, ..Default::default() };
            let reports = vec![(1, NodeStatus { exact_metadata_lag_ms, ..Default::default() })];
            let link = LinkView { record, ..Default::default() };
            combine(&ClusterView::default(), &link, reports, 0).exact_metadata_lag_ms
        };
        assert_eq!(lag_ms(true, Some(9_000)), Some(9_000));
        assert_eq!(lag_ms(true, None), None);
        assert_eq!(lag_ms(false, None), Some(0));
    }

    #[test]
    fn a_leader_that_has_not_reached_the_source_uses_the_stored_time() {
        let link =
            LinkRecord { state: LinkState::Following, complete_ms: Some(75_000), ..Default::default() };
        assert_eq!(corrected(&link, true, None, 100), (None, 25_000));
        assert_eq!(corrected(&link, false, Some(0), 0), (Some(0), 0));
    }
}
