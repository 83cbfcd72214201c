//! Polls the source's committed offsets and commits them to this cluster's coordinators, if the coordinators' topics are not copied.
//!
//! Record offsets are equal on both sides, so nothing is translated. An offset can exceed the end of the copy; a failover lowers it.
//! Each round costs one request to the source per broker and one per group.
use super::{Report, Result, Round, SyncError, broker_address, concurrently};
use client::Error;
use client::kafka::BrokerClient;
use kafka_wire::ErrorCode;
use kafka_wire::messages::MetadataResponse;

impl Round<'_> {
    pub(super) async fn copy_offsets(&self, metadata: &MetadataResponse, report: &mut Report) {
        for broker in &metadata.brokers {
            let coordinator = self.source.at(broker_address(broker));
            let mut groups = Vec::new();
            let listed = coordinator.groups(broker.node_id).await;
            report.add("group offsets", listed.map(|listed| groups = listed).map_err(Into::into));
            for group in groups.extract_if(.., |group| group.kind == "share") {
                report.warn("share groups are not copied", group.name);
            }
            let copies: Vec<_> =
                groups.iter().map(|group| self.copy_group(&coordinator, &group.name)).collect();
            for outcome in concurrently(copies).await {
                report.add("group offsets", outcome);
            }
        }
    }

    async fn copy_group(&self, coordinator: &BrokerClient<'_>, group: &str) -> Result<()> {
        let (local, view) = (&self.context.local, self.context.controller.view());
        let mut offsets = coordinator.committed(group).await.or_else(empty_if_missing)?;
        // The source's offsets in a held topic refer to other records.
        offsets.retain(|(topic, index), _| {
            self.link.topics.get(topic.as_str()).is_some_and(|it| it.hold.is_none())
                && view.partition(topic, *index).is_some()
        });
        if !offsets.is_empty() {
            let present = local.committed(group).await.or_else(empty_if_missing)?;
            offsets.retain(|partition, offset| present.get(partition) != Some(offset));
        }
        if offsets.is_empty() {
            return Ok(());
        }
        local.commit(group, &offsets).await.map_err(|error| match error {
            Error::Kafka { code: ErrorCode::UNKNOWN_MEMBER_ID, .. } => {
                SyncError::Refused(format!("group {group} also has members in this cluster; stop them"))
            }
            error => SyncError::Refused(error.to_string()),
        })
    }
}

fn empty_if_missing<T: Default>(error: Error) -> Result<T, Error> {
    if error.is_missing() { Ok(T::default()) } else { Err(error) }
}
