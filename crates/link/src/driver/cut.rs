//! Finds a cut: end offsets that are equal in both clusters for all partitions at one moment.
//!
//! Invariants: the source's end offsets are read before and after this cluster's. Offsets only rise, so equal results prove that
//! nothing was committed in between, not even by a timer of the source's coordinators. Offsets are compared only between topics
//! with the IDs that the link has stored.
use super::run::Run;
use super::verification::warn_of_tolerated;
use super::{Driver, DriverError, Result, listed, without_release};
use crate::follower::Target;
use crate::transition::can_keep_transactions;
use crate::verify::EarlierOffsets;
use crate::{status, verify};
use client::kafka::list_offsets::{self, EARLIEST, LATEST, Offsets};
use client::kafka::{Cluster, Kafka};
use controller::link::{LinkState, LinkView, LinkedTopic, PartitionStatus, ReleasedLog};
use controller::view::is_coordinator_topic;
use futures_util::future::{try_join, try_join_all};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use uuid::Uuid;

/// How often a condition is checked while writes wait.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The longest pause that a request can allow.
const PAUSE_MAX: Duration = Duration::from_secs(120);

/// The end offsets of each topic's partitions.
pub(super) type Cut = BTreeMap<Arc<str>, Vec<i64>>;
/// The offsets below the log start offset of the cluster that takes the writes over that the other one has, by topic and partition.
pub(super) type LaterStarts = BTreeMap<(String, i32), Range<i64>>;

/// The local and the source's log start offset of each partition in which a standby still has earlier records.
type Undeleted = BTreeMap<(String, i32), (i64, i64)>;

/// A cut, and how the log start offsets differ at it.
struct FoundCut {
    ends: Cut,
    /// The offsets that retention may have deleted since the verification in the cluster that takes the writes over.
    tolerated: Vec<String>,
    undeleted: Undeleted,
}

pub(super) fn check_pause_timeout(requested_ms: u64) -> Result<()> {
    match requested_ms > 0 && Duration::from_millis(requested_ms) <= PAUSE_MAX {
        true => Ok(()),
        false => Err(format!("--pause-timeout must be between 1ms and {PAUSE_MAX:?}").into()),
    }
}

/// `TOPIC-NUMBER`.
pub(super) fn name_of(partition: &PartitionStatus) -> String {
    format!("{}-{}", partition.topic, partition.partition)
}

impl Driver {
    /// Retries until there is a cut, or fails at a new difference between start offsets that retention does not explain.
    pub(super) async fn find_cut(&self, source: &Kafka, run: &mut Run) -> Result<Cut> {
        let verified = (!run.options.accept_data_loss).then(|| run.later_starts.clone());
        let mut approved = Undeleted::new();
        loop {
            match self.try_cut(source, &run.link, verified.as_ref()).await {
                // Retention continues at the source, so each partition waits for one deletion.
                Ok(FoundCut { undeleted, .. })
                    if undeleted
                        .iter()
                        .any(|(key, (own, _))| approved.get(key).is_none_or(|(_, start)| own < start)) =>
                {
                    "records that the source has deleted are still here".clone_into(&mut run.obstacle);
                    let new: Undeleted =
                        undeleted.into_iter().filter(|(key, _)| !approved.contains_key(key)).collect();
                    self.approve_deletions(&*self.current(&run.link)?, &new).await?;
                    run.deleted.extend(new.iter().map(|((topic, index), (_, start))| {
                        format!("{topic}-{index} before offset {start}")
                    }));
                    approved.extend(new);
                }
                Ok(FoundCut { ends, tolerated, .. }) => {
                    run.warnings.extend(warn_of_tolerated(&tolerated));
                    return Ok(ends);
                }
                Err(error @ DriverError::DataLoss(_)) => return Err(error),
                Err(error) => run.obstacle = error.to_string(),
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Ends the delete delay below these offsets of the source, so that both clusters are equal after the switch.
    async fn approve_deletions(&self, link: &LinkView, undeleted: &Undeleted) -> Result<()> {
        let mut entries = BTreeMap::<Arc<str>, LinkedTopic>::new();
        for ((name, index), (_, start)) in undeleted {
            let Some((name, entry)) = link.topics.get_key_value(name.as_str()) else { continue };
            let logs =
                &mut entries.entry(name.clone()).or_insert_with(|| LinkedTopic::clone(entry)).released_logs;
            let index = index.unsigned_abs() as usize;
            logs.resize(
                logs.len().max(index + 1),
                ReleasedLog { leader_epoch: -1, start_offset: 0, high_watermark: 0 },
            );
            logs[index].start_offset = *start;
        }
        let entries: Vec<_> = entries.into_iter().map(|(name, entry)| (name, Some(entry))).collect();
        Ok(self.context.controller.update_linked_topics(link, &entries).await?)
    }

    /// The differences between start offsets, for the verification. It omits topics that the source does not list yet.
    pub(super) async fn later_starts(&self, source: &Kafka, link: &LinkView) -> Result<LaterStarts> {
        let (cluster, mut names) = (source.cluster().await?, compared_topics(link));
        names.retain(|name| !is_coordinator_topic(name) && cluster.topic(name).is_ok());
        let starts = source_offsets(source, &cluster, &names, EARLIEST).await?;
        Ok(later_starts(link, &starts, &status::collect(&self.context, link).await.partitions))
    }

    async fn try_cut(
        &self,
        source: &Kafka,
        link: &LinkView,
        verified: Option<&LaterStarts>,
    ) -> Result<FoundCut> {
        let names = compared_topics(link);
        let cluster = self.identified_topics(source, link, &names).await?;
        let read = |timestamp| source_offsets(source, &cluster, &names, timestamp);
        let (before, starts) = try_join(read(LATEST), read(EARLIEST)).await?;
        let partitions = status::collect(&self.context, link).await.partitions;
        compare(&before, &partitions)?;
        if let Some(open) =
            partitions.iter().find(|it| it.has_open_transaction && !can_keep_transactions(link))
        {
            return Err(format!("{} has an open transaction", name_of(open)).into());
        }
        let earlier = verified.map(|it| unverified(later_starts(link, &starts, &partitions), it));
        let mut tolerated = Vec::new();
        if let Some(earlier) = earlier.filter(|it| !it.is_empty()) {
            base::mark!("link.cut_found_later_start");
            let losses = Box::pin(verify::losses_at_cut(&self.context, source, link, earlier)).await?;
            if !losses.data.is_empty() {
                return Err(DriverError::DataLoss(losses.data));
            }
            tolerated = losses.tolerated;
        }
        let cluster = self.identified_topics(source, link, &names).await?;
        let after = source_offsets(source, &cluster, &names, LATEST).await?;
        match before.iter().find(|(topic, offsets)| after.get(*topic) != Some(offsets)) {
            Some((topic, _)) => Err(format!("the source is still receiving writes to {topic}").into()),
            None => Ok(FoundCut {
                ends: after,
                tolerated,
                undeleted: undeleted_offsets(link, &starts, &partitions),
            }),
        }
    }

    /// The source's metadata, unless either cluster has recreated one of the topics.
    async fn identified_topics(&self, source: &Kafka, link: &LinkView, names: &[&str]) -> Result<Cluster> {
        let (cluster, view) = (source.cluster_with(names).await?, self.context.controller.view());
        for name in names {
            let (entry, local) = link
                .topics
                .get(*name)
                .zip(view.topic(name))
                .ok_or_else(|| format!("the topic {name} was deleted"))?;
            if let Some(reason) = identity_difference(entry, link.state, local.id, cluster.topic(name)?.id) {
                return Err(format!("the topic {name} {reason}").into());
            }
        }
        Ok(cluster)
    }

    pub(super) async fn store_cut(&self, link: &LinkView, cut: Cut) -> Result<()> {
        debug_assert!(link.state.holds_writes(), "a cut is valid only while writes are paused");
        let view = self.context.controller.view();
        let entry = |(name, cut): (Arc<str>, Vec<i64>)| {
            let local_id = view.topic(&name).map(|it| log::id::format_id(it.id));
            let topic = LinkedTopic {
                cut,
                local_id,
                released_logs: Vec::new(),
                ..without_release(link.topics.get(&name)?)
            };
            Some((name, Some(topic)))
        };
        let entries: Vec<_> = cut.into_iter().filter_map(entry).collect();
        Ok(self.context.controller.update_linked_topics(link, &entries).await?)
    }
}

/// The linked topics. The coordinators' topics are not written back, so a demotion omits them.
fn compared_topics(link: &LinkView) -> Vec<&str> {
    let names = link.topics.keys().map(|name| &**name);
    names.filter(|name| link.state.copies() || !is_coordinator_topic(name)).collect()
}

/// Why two topics with these IDs are not the ones whose offsets correspond. The source's ID is nil if it has no topic IDs.
fn identity_difference(entry: &LinkedTopic, state: LinkState, local: Uuid, source: Uuid) -> Option<String> {
    let differs = |stored: &Option<String>, id: Uuid| {
        !id.is_nil() && stored.as_deref().is_some_and(|it| log::id::parse_id(it) != Some(id))
    };
    if differs(&entry.source_id, source) {
        return Some("was recreated at the source".to_owned());
    }
    // The local ID is stored only while records are written back.
    if state == LinkState::Demoting && differs(&entry.local_id, local) {
        return Some("was recreated in this cluster".to_owned());
    }
    entry.hold.as_ref().map(|reason| format!("is held: {reason}"))
}

/// Compaction and demotions move the start of the coordinators' topics independently, so those are not compared.
fn later_starts(link: &LinkView, source_starts: &Cut, partitions: &[PartitionStatus]) -> LaterStarts {
    let missing = |it: &PartitionStatus| {
        let (here, at_source) =
            (it.start_offset?, *source_starts.get(&*it.topic)?.get(it.partition as usize)?);
        let offsets = if link.state.copies() { at_source..here } else { here..at_source };
        (!offsets.is_empty()).then(|| ((it.topic.clone(), it.partition), offsets))
    };
    partitions.iter().filter(|it| !is_coordinator_topic(&it.topic)).filter_map(missing).collect()
}

/// The offsets that the source has deleted and a standby still has, usually because of the delete delay. A demotion instead
/// repeats this cluster's deletions at the source.
fn undeleted_offsets(link: &LinkView, source_starts: &Cut, partitions: &[PartitionStatus]) -> Undeleted {
    let describe = |it: &PartitionStatus| {
        let (here, at_source) =
            (it.start_offset?, *source_starts.get(&*it.topic)?.get(it.partition as usize)?);
        (here < at_source).then(|| ((it.topic.clone(), it.partition), (here, at_source)))
    };
    let copies = partitions.iter().filter(|it| link.state.copies() && !is_coordinator_topic(&it.topic));
    copies.filter_map(describe).collect()
}

/// The differences that are new or have grown since the verification.
fn unverified(mut current: LaterStarts, verified: &LaterStarts) -> Vec<EarlierOffsets> {
    current.retain(|key, new| verified.get(key).is_none_or(|old| new.start < old.start || old.end < new.end));
    let target =
        |topic: String, index| Target { topic: topic.into(), index, leader_epoch: -1, is_compacted: false };
    current.into_iter().map(|((topic, index), offsets)| (target(topic, index), offsets)).collect()
}

/// The source's high watermarks or log start offsets of these topics.
async fn source_offsets(source: &Kafka, cluster: &Cluster, names: &[&str], timestamp: i64) -> Result<Cut> {
    let mut by_leader: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for name in names {
        for partition in &cluster.topic(name)?.partitions {
            by_leader
                .entry(cluster.leader(name, partition.index)?)
                .or_default()
                .push((*name, partition.index));
        }
    }
    let mut calls = Vec::new();
    for (leader, partitions) in by_leader {
        let request = list_offsets::request(partitions, timestamp);
        calls.push(async move { source.call(leader, &request).await });
    }
    let (mut offsets, mut cut) = (Offsets::default(), Cut::new());
    try_join_all(calls).await?.into_iter().for_each(|response| offsets.take(response));
    for &name in names {
        let ends = cluster
            .topic(name)?
            .partitions
            .iter()
            .map(|it| offsets.get(name, it.index).filter(|end| *end >= 0));
        let ends: Option<Vec<i64>> = ends.collect();
        cut.insert(
            name.into(),
            ends.ok_or_else(|| format!("the source did not report all offsets of {name}"))?,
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

    #[test]
    fn a_switch_finds_later_starts_and_a_promotion_also_undeleted_records() {
        let starts = Cut::from([("orders".into(), vec![10, 10, 10, 10])]);
        let local = (0..).zip([Some(9), Some(10), Some(11), None]).map(|(partition, start_offset)| {
            PartitionStatus { topic: "orders".into(), partition, start_offset, ..Default::default() }
        });
        let (local, mut link) = (Vec::from_iter(local), LinkView::default());
        for (state, index, offsets, undeleted) in [
            (LinkState::Switching, 2, 10..11, Undeleted::from([(("orders".into(), 0), (9, 10))])),
            (LinkState::Demoting, 0, 9..10, Undeleted::new()),
        ] {
            link.record.state = state;
            let expected = LaterStarts::from([(("orders".to_owned(), index), offsets)]);
            assert_eq!(later_starts(&link, &starts, &local), expected);
            assert_eq!(undeleted_offsets(&link, &starts, &local), undeleted);
        }
    }

    #[test]
    fn the_cut_checks_each_difference_that_has_grown_since_the_verification() {
        let starts = |all: &[Range<i64>]| -> LaterStarts {
            (0..).zip(all).map(|(index, offsets)| (("orders".to_owned(), index), offsets.clone())).collect()
        };
        let found = unverified(starts(&[0..5, 3..5, 0..6, 0..1]), &starts(&[0..5, 0..5, 0..5]));
        let found: Vec<_> = found.into_iter().map(|(target, offsets)| (target.index, offsets)).collect();
        assert_eq!(found, [(2, 0..6), (3, 0..1)]);
    }

    #[test]
    fn a_recreated_topic_has_no_cut() {
        let [local, source, other] = [1, 2, 3].map(Uuid::from_u128);
        let stored = |id| Some(log::id::format_id(id));
        let entry = LinkedTopic { local_id: stored(local), source_id: stored(source), ..Default::default() };
        let difference = |local, source| identity_difference(&entry, LinkState::Demoting, local, source);
        assert_eq!((difference(local, source), difference(local, Uuid::nil())), (None, None));
        assert!(difference(local, other).unwrap().contains("at the source"));
        assert!(difference(other, source).unwrap().contains("in this cluster"));
    }
}
