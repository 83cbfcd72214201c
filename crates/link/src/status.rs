//! Combines the reports of all nodes into the status of the link.
//!
//! Invariant: every linked partition is listed. One whose leader has not reported has an unknown lag, never none.
use super::LinkContext;
use controller::ClusterView;
use controller::link::{
    DirectClient, LinkState, LinkStatus, LinkView, NodeRequest, NodeStatus, PartitionStatus,
};
use futures_util::future::{join, join_all};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long the status waits for a node or for the source.
const TIMEOUT: Duration = Duration::from_secs(3);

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
    combine(&view, view.link.as_deref().unwrap_or(link), join_all(reports).await)
}

/// The status for an operator.
pub(super) async fn with_direct_clients(context: &LinkContext, link: &LinkView) -> LinkStatus {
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

fn combine(view: &ClusterView, link: &LinkView, reports: Vec<(i32, NodeStatus)>) -> LinkStatus {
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
        status.warnings.extend(link.follows_tree.then(|| super::check::NO_TREE_DEMOTION.to_owned()));
    }
    let mut reported = BTreeMap::new();
    for (node, report) in reports {
        reported.extend(report.partitions.into_iter().map(|it| ((node, it.topic.clone(), it.partition), it)));
        status.tree = status.tree.or(report.tree);
        status.direct_clients.extend(report.direct_clients);
        status.watched_ms = status.watched_ms.into_iter().chain(report.watched_ms).min();
        status.errors.extend(report.errors);
        status.warnings.extend(report.warnings);
    }
    for (name, linked) in link.topics.iter() {
        status.held_topics.extend(linked.hold.clone().map(|reason| (name.to_string(), reason)));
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
                stopped: (partition.leader < 0).then(|| "the partition has no leader".to_owned()),
                ..PartitionStatus::default()
            }));
        }
    }
    let followed = || status.partitions.iter().filter(|it| !status.held_topics.contains_key(&it.topic));
    status.lag_records = followed().try_fold(0, |sum, it| Some(it.lag_records?.saturating_add(sum)));
    status.lag_ms = followed().map(|it| it.lag_ms).max().unwrap_or(0);
    for messages in [&mut status.errors, &mut status.warnings] {
        messages.sort();
        messages.dedup();
    }
    status
}
