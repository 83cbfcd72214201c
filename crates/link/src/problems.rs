//! Reports the failures of a link as problems of the node, which `zoolog status`, the console and the alerts show.
//!
//! Invariants: the problems end with the link. Messages name no topic, because the link's status has its own authorization.
//! Tested in `compat/console/test_link.py`.
use super::LinkContext;
use base::Problems;
use controller::link::{LinkService, NodeStatus, PartitionStatus};
use health::{cause, counted};
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);
/// The lag from which a link counts as behind.
const LAG_MS_MAX: i64 = 60_000;

/// Keeps the node's problems current until it is cancelled.
pub(super) async fn report(context: &LinkContext, service: &impl LinkService) {
    let published = Published(&context.world.problems);
    loop {
        tokio::time::sleep(INTERVAL).await;
        let (view, mut status) = (context.controller.view(), service.node_status());
        let Some(link) = &view.link else { continue };
        // A held topic is stopped and behind on purpose, and only the controller reports it.
        status.partitions.retain(|it| link.topics.get(&*it.topic).is_none_or(|topic| topic.hold.is_none()));
        let held = link.topics.values().filter(|topic| topic.hold.is_some());
        let is_reported = (link.state.is_mirror() || link.writes_back) && context.controller.is_active();
        published.set(&status, if is_reported { held.count() } else { 0 });
    }
}

struct Published<'a>(&'a Problems);

impl Published<'_> {
    fn set(&self, status: &NodeStatus, held_topics: usize) {
        let partitions = |is_affected: fn(&PartitionStatus) -> bool| {
            let count = status.partitions.iter().filter(|it| is_affected(it)).count();
            (count > 0).then(|| counted(count, "partition"))
        };
        let tree = status.tree.as_ref();
        let stopped_tree = tree.filter(|it| it.stopped.is_some()).map(|_| "the znodes".to_owned());
        let stopped = partitions(|it| it.stopped.is_some()).into_iter().chain(stopped_tree);
        let stopped = stopped.reduce(|one, other| format!("{one} and {other}"));
        let moving =
            status.partitions.iter().filter(|it| it.stopped.is_none() && it.write_back_lost.is_none());
        let lags =
            moving.map(|it| it.lag_ms).chain(tree.filter(|it| it.stopped.is_none()).map(|it| it.lag_ms));
        let (errors, lag_ms) = (status.errors.len(), lags.max().filter(|ms| *ms > LAG_MS_MAX));
        for (kind, text) in [
            (cause::LINK_FAILING, (errors > 0).then(|| format!("has {}", counted(errors, "error")))),
            (cause::LINK_LAG, lag_ms.map(|ms| format!("is {} min behind", ms / 60_000))),
            (cause::LINK_STOPPED, stopped.map(|what| format!("has stopped copying {what}"))),
            (
                cause::LINK_TOPIC_HELD,
                (held_topics > 0).then(|| format!("holds {} for an operator", counted(held_topics, "topic"))),
            ),
            (
                cause::LINK_STRAY_WRITE,
                partitions(|it| it.has_stray_write)
                    .map(|what| format!("has found stray writes in {what} of the old cluster")),
            ),
            (
                cause::LINK_WRITE_BACK_LOST,
                partitions(|it| it.write_back_lost.is_some())
                    .map(|what| format!("can no longer write back {what}")),
            ),
        ] {
            self.0.replace(
                kind,
                text.map(|text| {
                    (String::new(), format!("the cluster link {text}; see `zoolog link status`"))
                }),
            );
        }
    }
}

impl Drop for Published<'_> {
    fn drop(&mut self) {
        self.set(&NodeStatus::default(), 0);
    }
}
