//! Rewinds this cluster's share groups before a fail-back below cluster level 5, where nothing does so when records are set aside.
//!
//! Invariant: it runs before the link exists, because the copy of `__consumer_offsets` replaces the list of these groups.
//! Tested in `testing/sim/regressions/fail-back-with-a-share-group-and-copied-offsets-at-level-4.steps`.
use super::{Driver, Result};
use client::kafka::Kafka;
use controller::link::LinkView;
use controller::view::TopicView;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl Driver {
    /// Lowers each start offset in the selected topics to the first record that the source may not have.
    pub(super) async fn rewind_share_groups(&self, source: &Kafka, planned: &LinkView) -> Result<()> {
        let (local, view) = (&self.context.local, self.context.controller.view());
        let (mut groups, mut names) = (Vec::new(), BTreeSet::new());
        for group in local.groups().await? {
            if group.kind != "share" {
                continue;
            }
            let mut offsets = match local.share_offsets(&group.name).await {
                Err(error) if error.is_missing() => continue,
                offsets => offsets?,
            };
            offsets.retain(|(topic, _), _| crate::sync::selects_name(planned, topic));
            names.extend(offsets.keys().map(|(topic, _)| topic.clone()));
            groups.push((Arc::<str>::from(group.name.as_str()), offsets));
        }
        let cluster = source.cluster().await?;
        let mut copies: Vec<&TopicView> = Vec::new();
        for topic in names.iter().filter_map(|name| view.topic(name)) {
            if cluster.topic(&topic.name).is_ok_and(|it| it.id == topic.id) {
                copies.push(topic);
            }
        }
        let ends = crate::verify::common_ends(local, source, &copies).await?;
        for (group, offsets) in groups {
            let mut starts = BTreeMap::new();
            for ((name, partition), offset) in offsets {
                let end = ends.get(&name).and_then(|it| it.get(usize::try_from(partition).ok()?));
                let (Some(topic), Some(&end), Some(start)) = (view.topic(&name), end, offset.start) else {
                    continue;
                };
                if start > end {
                    base::mark!("link.share_group_rewound_before_failback");
                    tracing::warn!(
                        group = &*group,
                        topic = name.as_str(),
                        partition,
                        start,
                        new_start = end,
                        "rewinding a share group, because the fail-back may replace records that it has received"
                    );
                }
                // This also removes the delivery states above an unchanged start offset.
                starts.insert((topic.id, partition), start.min(end));
            }
            let outcome = self.context.coordinators.groups().copy_share_offsets(&group, starts).await;
            outcome.map_err(|error| format!("cannot rewind the share group {group}: {error}"))?;
        }
        Ok(())
    }
}
