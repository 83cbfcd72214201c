//! Returns groups to the source's coordinators, whose state dates from the promotion.
use client::Error;
use client::kafka::{Committed, Kafka, ListedGroup};
use controller::link::LinkView;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use kafka_wire::messages::leave_group::MemberIdentity;
use kafka_wire::messages::{ConsumerGroupHeartbeatRequest, LeaveGroupRequest};
use std::collections::BTreeMap;

/// How many groups are processed at the same time.
const CONCURRENCY: usize = 16;
/// The member epoch with which a member leaves a consumer group (KIP-848).
const LEAVE_EPOCH: i32 = -1;

async fn for_each<T, F: Future<Output = Result<(), Error>>>(
    items: Vec<T>,
    work: impl FnMut(T) -> F,
) -> Result<(), Error> {
    stream::iter(items).map(work).buffer_unordered(CONCURRENCY).try_collect().await
}

/// A group's offsets in linked topics, unless the group stays in this cluster.
async fn linked_offsets(
    local: &Kafka,
    link: &LinkView,
    group: &str,
) -> Result<BTreeMap<(String, i32), Committed>, Error> {
    let mut offsets = local
        .committed(group)
        .await
        .or_else(|it| if it.is_missing() { Ok(BTreeMap::new()) } else { Err(it) })?;
    offsets.retain(|(topic, _), _| link.links(topic) && !link.is_local_group(group));
    Ok(offsets)
}

/// Removes the members that the source remembers from before the promotion, because only an empty group accepts offsets.
pub(super) async fn remove_members(
    local: &Kafka,
    source: &Kafka,
    link: &LinkView,
    groups: Vec<ListedGroup>,
) -> Result<(), Error> {
    for_each(groups, |group| async move {
        match linked_offsets(local, link, &group.name).await?.is_empty() {
            true => Ok(()),
            false => empty_group(source, &group.name).await,
        }
    })
    .await
}

/// The responses are not checked: a member may have expired meanwhile, and one that stays makes the commit fail.
async fn empty_group(source: &Kafka, name: &str) -> Result<(), Error> {
    let group = match source.group(name).await {
        Err(error) if error.is_missing() => return Ok(()),
        group => group?,
    };
    for member in group.members {
        let (coordinator, member_id) = (source.coordinator(name).await?, member.id.into());
        if group.kind == "consumer" {
            let request = ConsumerGroupHeartbeatRequest {
                group_id: name.into(),
                member_id,
                member_epoch: LEAVE_EPOCH,
                ..Default::default()
            };
            source.call(&coordinator, &request).await?;
        } else {
            let members = vec![MemberIdentity { member_id, ..Default::default() }];
            source
                .call(
                    &coordinator,
                    &LeaveGroupRequest { group_id: name.into(), members, ..Default::default() },
                )
                .await?;
        }
    }
    Ok(())
}

/// Commits this cluster's group offsets at the source.
pub(super) async fn commit_offsets(
    local: &Kafka,
    source: &Kafka,
    link: &LinkView,
    groups: Vec<ListedGroup>,
) -> Result<(), Error> {
    for_each(groups, |group| async move {
        let offsets = linked_offsets(local, link, &group.name).await?;
        if offsets.is_empty() || source.commit(&group.name, &offsets).await.is_ok() {
            return Ok(());
        }
        empty_group(source, &group.name).await?;
        source.commit(&group.name, &offsets).await
    })
    .await
}
