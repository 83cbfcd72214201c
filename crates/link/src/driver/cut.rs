//! Finds a cut: end offsets that are equal in both clusters for all partitions at one moment.
//!
//! Invariant: the source's end offsets are read before and after this cluster's. Offsets only rise, so equal results prove that
//! nothing was committed in between, not even by a timer of the source's coordinators.
use super::{Driver, Result, listed};
use crate::status;
use client::kafka::Kafka;
use client::kafka::list_offsets::{self, LATEST, Offsets};
use controller::link::{LinkState, LinkView, LinkedTopic, PartitionStatus};
use controller::view::is_coordinator_topic;
use futures_util::future::try_join_all;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How often a condition is checked while writes wait.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The longest pause that a request can allow.
const PAUSE_MAX: Duration = Duration::from_secs(120);

/// The end offsets of each topic's partitions.
pub(super) type Cut = BTreeMap<Arc<str>, Vec<i64>>;

pub(super) fn pause_limit(requested_ms: u64) -> Result<Duration> {
    let limit = Some(Duration::from_millis(requested_ms)).filter(|it| !it.is_zero() && *it <= PAUSE_MAX);
    Ok(limit.ok_or_else(|| format!("--pause-timeout must be between 1ms and {PAUSE_MAX:?}"))?)
}

/// Whether transactions can stay open across the cut. The source aborts them later, at offsets that a write-back would need.
pub(super) fn can_keep_transactions(link: &LinkView) -> bool {
    link.copies_coordinators && !link.writes_back
}

/// `TOPIC-NUMBER`.
pub(super) fn name_of(partition: &PartitionStatus) -> String {
    format!("{}-{}", partition.topic, partition.partition)
}

impl Driver {
    /// Retries until there is a cut. `obstacle` has the reason why there is none yet, for the caller's timeout.
    pub(super) async fn find_cut(&mut self, link: &LinkView, obstacle: &mut String) -> Cut {
        let source = self.source(link);
        "the source has not reported its end offsets".clone_into(obstacle);
        loop {
            match self.try_cut(&source, link).await {
                Ok(cut) => return cut,
                Err(error) => *obstacle = error.to_string(),
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn try_cut(&self, source: &Kafka, link: &LinkView) -> Result<Cut> {
        let before = source_end_offsets(source, link).await?;
        let partitions = status::collect(&self.context, link).await.partitions;
        compare(&before, &partitions)?;
        if let Some(open) =
            partitions.iter().find(|it| it.has_open_transaction && !can_keep_transactions(link))
        {
            return Err(format!("{} has an open transaction", name_of(open)).into());
        }
        let after = source_end_offsets(source, link).await?;
        match before.iter().find(|(topic, offsets)| after.get(*topic) != Some(offsets)) {
            Some((topic, _)) => Err(format!("the source is still receiving writes to {topic}").into()),
            None => Ok(after),
        }
    }

    pub(super) async fn store_cut(&self, link: &LinkView, cut: Cut) -> Result<()> {
        let view = self.context.controller.view();
        let entry = |(name, cut): (Arc<str>, Vec<i64>)| {
            let local_id = view.topic(&name).map(|it| log::id::format_id(it.id));
            let topic = LinkedTopic {
                cut,
                local_id,
                is_released: false,
                ..LinkedTopic::clone(link.topics.get(&name)?)
            };
            Some((name, Some(topic)))
        };
        let entries: Vec<_> = cut.into_iter().filter_map(entry).collect();
        Ok(self.context.controller.update_linked_topics(link, &entries).await?)
    }
}

/// The source's high watermarks of the linked topics. The coordinators' topics are not written back, so a demotion omits them.
async fn source_end_offsets(source: &Kafka, link: &LinkView) -> Result<Cut> {
    let mut names: Vec<&str> = link.topics.keys().map(|name| &**name).collect();
    names.retain(|name| link.state != LinkState::Demoting || !is_coordinator_topic(name));
    let cluster = source.cluster_with(&names).await?;
    let mut by_leader: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for name in &names {
        for partition in &cluster.topic(name)?.partitions {
            by_leader
                .entry(cluster.leader(name, partition.index)?)
                .or_default()
                .push((*name, partition.index));
        }
    }
    let mut calls = Vec::new();
    for (leader, partitions) in by_leader {
        let request = list_offsets::request(partitions, LATEST);
        calls.push(async move { source.call(leader, &request).await });
    }
    let (mut offsets, mut cut) = (Offsets::default(), Cut::new());
    try_join_all(calls).await?.into_iter().for_each(|response| offsets.take(response));
    for name in names {
        let ends = cluster
            .topic(name)?
            .partitions
            .iter()
            .map(|it| offsets.get(name, it.index).filter(|end| *end >= 0));
        let ends: Option<Vec<i64>> = ends.collect();
        cut.insert(
            name.into(),
            ends.ok_or_else(|| format!("the source did not report all end offsets of {name}"))?,
        );
    }
    Ok(cut)
}

/// Checks that the local partitions end at these offsets, and that their ISRs have all records.
fn compare(cut: &Cut, partitions: &[PartitionStatus]) -> Result<()> {
    let by_topic = partitions.chunk_by(|one, other| one.topic == other.topic);
    let by_topic: BTreeMap<&str, _> = by_topic.map(|it| (it[0].topic.as_str(), it)).collect();
    let mut differences = Vec::new();
    for (topic, ends) in cut {
        let local = by_topic.get(&**topic).copied().unwrap_or_default();
        if local.len() != ends.len() {
            differences.push(format!(
                "{topic} has {} partitions here and {} at the source",
                local.len(),
                ends.len()
            ));
        }
        for (partition, &end) in local.iter().zip(ends) {
            let difference = match partition.stopped.as_ref().or(partition.write_back_lost.as_ref()) {
                Some(reason) => format!("is stopped ({reason})"),
                None if partition.end_offset < 0 => "was not reported by its leader".to_owned(),
                None if partition.end_offset != end => {
                    format!("ends at offset {} here and at {end} at the source", partition.end_offset)
                }
                None if partition.high_watermark != end => "is not replicated to its ISR".to_owned(),
                None if partition.lag_records != Some(0) => {
                    "has not been compared with the source".to_owned()
                }
                None => continue,
            };
            differences.push(format!("{} {difference}", name_of(partition)));
        }
    }
    if differences.is_empty() { Ok(()) } else { Err(listed(&differences).into()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cut_requires_every_partition_to_be_complete_and_replicated() {
        let cut = Cut::from([("orders".into(), vec![5])]);
        let complete = || PartitionStatus {
            topic: "orders".into(),
            end_offset: 5,
            high_watermark: 5,
            lag_records: Some(0),
            ..Default::default()
        };
        assert!(compare(&cut, &[complete()]).is_ok());
        for (partitions, reason) in [
            (vec![], "0 partitions here"),
            (vec![complete(), complete()], "2 partitions here"),
            (vec![PartitionStatus { end_offset: 4, ..complete() }], "offset 4 here"),
            (vec![PartitionStatus { end_offset: 6, ..complete() }], "offset 6 here"),
            (vec![PartitionStatus { high_watermark: 4, ..complete() }], "ISR"),
            (vec![PartitionStatus { lag_records: None, ..complete() }], "compared"),
            (vec![PartitionStatus { stopped: Some("diverged".into()), ..complete() }], "diverged"),
        ] {
            let error = compare(&cut, &partitions).unwrap_err().to_string();
            assert!(error.contains(reason), "{error}");
        }
    }
}
