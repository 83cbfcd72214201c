//! Polls the start offsets of the source's share groups, and its committed offsets if the coordinators' topics are not copied.
//!
//! Record offsets are equal on both sides, so nothing is translated. A committed offset can exceed the end of the copy; a failover
//! lowers it. Each round costs one request to the source per broker and one per polled group.
//!
//! Polling deletes no committed offsets, because groups may also consume in this cluster.
//!
//! Invariant: an offset is stored only if the source had the same topic before and after it was read.
//! Tested in `compat/links/test_following.py` and `crates/kafka/tests/it/linked_offsets.rs`.
use super::share_deletions::GroupPartitions;
use super::{Report, Result, Round, SyncError, broker_address, concurrently};
use client::Error;
use client::kafka::{BrokerClient, Committed, Kafka};
use controller::link::LinkView;
use controller::view::OFFSETS_TOPIC;
use kafka_wire::ErrorCode;
use kafka_wire::messages::metadata::MetadataRequestTopic;
use kafka_wire::messages::{
    DescribeShareGroupOffsetsRequest, ListGroupsRequest, MetadataRequest, MetadataResponse,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(super) const SHARE: &str = "share";
const SHARE_OFFSETS_FAILED: &str = "cannot copy the start offsets of share groups";

type Offsets<T> = BTreeMap<(String, i32), T>;

/// The offsets that were read from the source, by group.
#[derive(Default)]
struct Polled {
    committed: Vec<(String, Offsets<Committed>)>,
    shared: Vec<(String, Offsets<Option<i64>>)>,
}

impl Round<'_> {
    /// Returns the linked partitions that the source lists for each share group, with or without a start offset.
    pub(super) async fn copy_offsets(
        &self,
        metadata: &MetadataResponse,
        report: &mut Report,
    ) -> GroupPartitions {
        let (mut polled, mut listed) = (Polled::default(), GroupPartitions::new());
        if let Err(error) = require_coordinators(metadata) {
            match self.link.copies_coordinators {
                true => report.warn_of_share_offsets(SHARE_OFFSETS_FAILED, error),
                false => report.add("group offsets", Err(error)),
            }
        }
        for broker in &metadata.brokers {
            let address = broker_address(broker);
            if !self.link.copies_coordinators {
                self.poll_committed(&self.source.at(address.clone()), broker.node_id, &mut polled, report)
                    .await;
            }
            if let Err(error) = self.poll_shared(&address, &mut polled, report).await {
                report.warn_of_share_offsets(SHARE_OFFSETS_FAILED, error);
            }
        }
        let committed = polled.committed.iter().flat_map(|(_, offsets)| offsets.keys());
        let shared = polled.shared.iter().flat_map(|(_, offsets)| offsets.keys());
        let names = committed.chain(shared).map(|(topic, _)| topic.clone()).collect();
        let same = match unchanged_topics(self.source, self.link, names).await {
            Ok(same) => same,
            Err(error) => {
                report.add("group offsets", Err(error.into()));
                return listed;
            }
        };
        let commits: Vec<_> =
            polled.committed.into_iter().map(|(group, offsets)| self.commit(group, offsets, &same)).collect();
        for outcome in concurrently(commits).await {
            report.add("group offsets", outcome);
        }
        let view = self.context.controller.view();
        for (group, offsets) in polled.shared {
            let by_id = offsets.into_iter().filter_map(|((topic, index), start)| {
                let topic =
                    view.topic(&topic).filter(|it| same.contains(&topic) && it.partition(index).is_some())?;
                Some(((topic.id, index), start))
            });
            let (id, by_id) = (Arc::<str>::from(group.as_str()), by_id.collect::<Vec<_>>());
            listed.insert(id.clone(), by_id.iter().map(|(partition, _)| *partition).collect());
            let starts =
                by_id.into_iter().filter_map(|(partition, start)| Some((partition, start?))).collect();
            if let Err(error) = self.context.coordinators.groups().copy_share_offsets(&id, starts).await {
                report.warn_of_share_offsets(
                    SHARE_OFFSETS_FAILED,
                    SyncError::Refused(format!("{group}: {error}")),
                );
            }
        }
        listed
    }

    async fn poll_committed(
        &self,
        coordinator: &BrokerClient<'_>,
        node: i32,
        polled: &mut Polled,
        report: &mut Report,
    ) {
        let mut groups = match coordinator.groups(node).await {
            Ok(groups) => groups,
            Err(error) => return report.add("group offsets", Err(error.into())),
        };
        groups.retain(|group| group.kind != SHARE && !self.link.is_local_group(&group.name));
        let reads: Vec<_> = groups.iter().map(|group| coordinator.committed(&group.name)).collect();
        for (group, offsets) in groups.iter().zip(concurrently(reads).await) {
            let offsets = offsets.or_else(empty_if_missing).map_err(Into::into);
            report.add(
                "group offsets",
                offsets.map(|offsets| polled.committed.push((group.name.clone(), offsets))),
            );
        }
    }

    async fn poll_shared(
        &self,
        broker: &net::Address,
        polled: &mut Polled,
        report: &mut Report,
    ) -> Result<()> {
        if !self.source.offers::<DescribeShareGroupOffsetsRequest>(broker).await? {
            return Ok(());
        }
        let request = ListGroupsRequest { types_filter: vec![SHARE.into()], ..Default::default() };
        let listed = self.source.call(broker, &request).await?;
        client::kafka::check(listed.error_code, None, broker)?;
        for group in listed.groups.into_iter().map(|group| group.group_id.to_string()) {
            match self.source.share_offsets(&group).await.or_else(empty_if_missing) {
                Ok(offsets) => {
                    let starts = offsets.into_iter().map(|(partition, it)| (partition, it.start));
                    polled.shared.push((group, starts.collect()));
                }
                Err(error) => report.warn_of_share_offsets(SHARE_OFFSETS_FAILED, error.into()),
            }
        }
        Ok(())
    }

    async fn commit(
        &self,
        group: String,
        mut offsets: Offsets<Committed>,
        topics: &BTreeSet<String>,
    ) -> Result<()> {
        let (local, view) = (&self.context.local, self.context.controller.view());
        offsets.retain(|(topic, index), _| topics.contains(topic) && view.partition(topic, *index).is_some());
        if !offsets.is_empty() {
            let present = local.committed(&group).await.or_else(empty_if_missing)?;
            offsets.retain(|partition, offset| present.get(partition) != Some(offset));
        }
        if offsets.is_empty() {
            return Ok(());
        }
        local.commit(&group, &offsets).await.map_err(|error| refusal(&group, &error))
    }
}

/// Fails if ListGroups omits some of the source's groups, which it does without an error. The source's metadata shows that only if
/// the link may describe the topic.
fn require_coordinators(metadata: &MetadataResponse) -> Result<()> {
    let topics = metadata.topics.iter().filter(|it| it.name.as_deref() == Some(OFFSETS_TOPIC));
    let is_listed = |id: i32| metadata.brokers.iter().any(|it| it.node_id == id);
    match topics.flat_map(|it| &it.partitions).find(|it| !is_listed(it.leader_id)) {
        Some(it) => Err(SyncError::Refused(format!(
            "{OFFSETS_TOPIC}-{} has no leader at the source",
            it.partition_index
        ))),
        None => Ok(()),
    }
}

/// Why a group's offsets in this cluster could not be changed.
fn refusal(group: &str, error: &Error) -> SyncError {
    SyncError::Refused(match error {
        Error::Kafka {
            code:
                ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC | ErrorCode::NON_EMPTY_GROUP,
            ..
        } => format!(
            "group {group} also has members in this cluster; stop them, or name it in `zoolog link update --local-groups`"
        ),
        error => error.to_string(),
    })
}

/// Those of the topics that are linked, are not held, and still have the same ID at the source.
pub(crate) async fn unchanged_topics(
    source: &Kafka,
    link: &LinkView,
    mut names: BTreeSet<String>,
) -> Result<BTreeSet<String>, Error> {
    names.retain(|name| link.links(name) && !link.holds(name));
    if names.is_empty() {
        return Ok(names);
    }
    let topic = |name: &String| MetadataRequestTopic { name: Some(name.into()), ..Default::default() };
    let topics = Some(names.iter().map(topic).collect());
    let request = MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() };
    let same = source.call_any(&request).await?.topics.into_iter().filter_map(|topic| {
        let name = topic.name?.to_string();
        let expected = link.topics.get(name.as_str())?.source_id.as_deref().and_then(log::id::parse_id);
        let is_same = !topic.partitions.is_empty() && expected.is_none_or(|id| id == topic.topic_id);
        (is_same && names.contains(&name)).then_some(name)
    });
    Ok(same.collect())
}

fn empty_if_missing<T: Default>(error: Error) -> Result<T, Error> {
    if error.is_missing() { Ok(T::default()) } else { Err(error) }
}
