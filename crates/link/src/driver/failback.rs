//! What a fail-back removes from this cluster, and whether it may.
//!
//! Invariant: without `--accept-data-loss`, it removes only what the source has superseded by a later failover.
//! Tested in `compat/links/test_fail_back.py`.

use super::verification::with_retries;
use super::{Result, listed};
use crate::LinkRuntime;
use crate::sync::selects_name;
use crate::verify::diverging_offsets;
use client::kafka::{Cluster, Kafka};
use controller::link::{EPOCH_GAP, Finding, LinkRecord, LinkView, OffsetRange, Severity};
use controller::view::{TopicView, is_internal_topic};
use takeover::counted;

/// What the source says about its past.
pub(super) struct SourceHistory<'a> {
    pub(super) cluster: &'a Cluster,
    /// Its own link, if it still has one.
    pub(super) link: &'a LinkRecord,
    pub(super) failover_epoch: i32,
}

/// Which cluster has taken the writes over from the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Successor {
    Source,
    Local,
    /// Neither has failed over since they were equal, or they have never been.
    Unknown,
}

impl Successor {
    /// A failover that follows another one is at least two ranges of epochs higher. Those of two standbys of one source are close.
    fn of(own_epoch: i32, source_epoch: i32, is_related: bool) -> Successor {
        if own_epoch > source_epoch {
            Successor::Local
        } else if is_related && source_epoch - own_epoch >= EPOCH_GAP {
            Successor::Source
        } else {
            Successor::Unknown
        }
    }
}

impl LinkRuntime {
    /// Reports what the fail-back removes. The findings have an error if it must not start.
    pub(super) async fn assess_failback(
        &self,
        source: &Kafka,
        planned: &LinkView,
        history: SourceHistory<'_>,
        accepts_loss: bool,
    ) -> Result<Vec<Finding>> {
        let view = self.context.controller.view();
        let is_copy =
            |topic: &TopicView| history.cluster.topic(&topic.name).is_ok_and(|it| it.id == topic.id);
        let own = view.topics.values().map(|it| &**it).filter(|it| !is_internal_topic(&it.name));
        let copies: Vec<&TopicView> =
            own.clone().filter(|it| selects_name(planned, &it.name) && is_copy(it)).collect();
        let compared =
            with_retries(|| Box::pin(diverging_offsets(&self.context.local, source, &copies))).await;
        let mut findings = Vec::new();
        let set_aside = match compared {
            Err(error) if accepts_loss => {
                findings.push(Finding::new(
                    Severity::Warning,
                    format!("the clusters were not compared: {error}"),
                ));
                Vec::new()
            }
            compared => compared.map_err(|error| {
                format!("cannot compare the clusters (--accept-data-loss skips this): {error}")
            })?,
        };
        let tree = match planned.follows_tree {
            true => self.tree.assess_failback(source, &planned.source_cluster_id).await?,
            false => Default::default(),
        };
        let is_related = *history.link.source_cluster_id == *view.cluster_id
            || tree.is_origin
            || view.topics.values().any(|it| is_copy(it));
        let successor = match tree.has_fenced_source {
            true => Successor::Local,
            false => Successor::of(view.failover_epoch(), history.failover_epoch, is_related),
        };
        let removed = describe(&set_aside, tree.differing_znodes);
        let refusal = match (successor, &removed) {
            (Successor::Local, _) => Some(
                "this cluster has taken the writes over from the source, so the fail-back belongs on the source",
            ),
            (Successor::Unknown, Some(_)) => {
                Some("the source has not failed over since this cluster got that data")
            }
            _ => None,
        };
        if let Some(reason) = refusal.filter(|_| !accepts_loss) {
            base::mark!("link.failback_refused");
            let what = removed.as_deref().unwrap_or("this cluster's newer changes");
            let message = format!("this would lose {what}: {reason}. --accept-data-loss continues anyway");
            findings.push(Finding::new(Severity::Error, message));
        }
        if let Some(removed) = removed {
            findings.push(Finding {
                set_aside,
                ..Finding::new(Severity::Warning, format!("the fail-back sets aside {removed}"))
            });
        }
        let held = own.filter(|it| {
            crate::sync::is_former_copy(planned, it, history.cluster.topic(&it.name).ok().map(|it| it.id))
        });
        let held = takeover::examples(held.map(|it| &*it.name));
        if !held.is_empty() {
            let message = format!(
                "the source lacks these topics or --topics omits them, so they are held until `zoolog link release TOPIC` deletes them: {held}"
            );
            findings.push(Finding::new(Severity::Warning, message));
        }
        Ok(findings)
    }
}

/// `None` if nothing is removed.
fn describe(set_aside: &[OffsetRange], znodes: usize) -> Option<String> {
    let name = |it: &OffsetRange| format!("{}-{} from offset {}", it.topic, it.partition, it.start_offset);
    let count: usize = set_aside.iter().map(|it| it.end_offset.abs_diff(it.start_offset) as usize).sum();
    let records =
        || format!("{} ({})", counted(count, "record"), listed(&Vec::from_iter(set_aside.iter().map(name))));
    let znodes =
        (znodes > 0).then(|| format!("{} with other content at the source", counted(znodes, "znode")));
    [(count > 0).then(records), znodes]
        .into_iter()
        .flatten()
        .reduce(|one, other| format!("{one} and {other}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_failover_of_a_related_cluster_supersedes_this_one() {
        let (first, second) = (2 * EPOCH_GAP + 3, 4 * EPOCH_GAP + 7);
        for (own, source, is_related, expected) in [
            (0, first, true, Successor::Source),
            (first, second, true, Successor::Source),
            (first, 0, true, Successor::Local),
            (first, first, true, Successor::Unknown),
            (first, first + 5, true, Successor::Unknown),
            (0, first, false, Successor::Unknown),
        ] {
            assert_eq!(Successor::of(own, source, is_related), expected, "{own} {source}");
        }
    }
}
