//! During a demotion: deletes at the source the records that this cluster has deleted since the promotion.
//!
//! Until then the source keeps them, so that it still has them after an accidental deletion here.
use super::{Result, Round, TIMEOUT_MS};
use crate::follower::{Target, by_topic};
use crate::verify::Side;
use client::kafka::list_offsets::EARLIEST;
use controller::view::is_coordinator_topic;
use kafka_wire::messages::DeleteRecordsRequest;
use kafka_wire::messages::delete_records::{DeleteRecordsPartition, DeleteRecordsTopic};
use log::id::format_id;
use std::collections::BTreeMap;
use takeover::examples;

impl Round<'_> {
    /// Returns a warning for the partitions in which the source keeps such records.
    pub(super) async fn write_back_log_starts(&self) -> Result<Option<String>> {
        let (mut local, mut source) =
            (Side::open(&self.context.local).await?, Side::open(self.source).await?);
        let mut targets = Vec::new();
        for (name, entry) in self.link.topics.iter().filter(|(name, _)| !is_coordinator_topic(name)) {
            let (Ok(ours), Ok(theirs)) = (local.cluster.topic(name), source.cluster.topic(name)) else {
                continue;
            };
            // An offset of one topic says nothing about another with the same name.
            if entry.hold.is_none()
                && entry.local_id == Some(format_id(ours.id))
                && (theirs.id.is_nil() || entry.source_id == Some(format_id(theirs.id)))
            {
                let target =
                    |index| Target { topic: name.clone(), index, leader_epoch: -1, is_compacted: false };
                targets.extend((0..).take(ours.partitions.len().min(theirs.partitions.len())).map(target));
            }
        }
        let starts = local.offsets(&targets, EARLIEST).await.into_iter().zip(targets);
        let (starts, targets): (Vec<_>, Vec<_>) = starts.filter(|(start, _)| *start != Ok(0)).unzip();
        let theirs = source.offsets(&targets, EARLIEST).await;
        let (mut by_leader, mut kept) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
        for ((target, ours), theirs) in targets.iter().zip(starts).zip(theirs) {
            match ours.and_then(|ours| Ok((ours, theirs?))) {
                Ok((offset, theirs)) if offset > theirs => {
                    let partition = DeleteRecordsPartition { partition_index: target.index, offset };
                    let leader = source.cluster.leader(&target.topic, target.index)?;
                    by_leader.entry(leader).or_default().push((&*target.topic, partition));
                }
                Ok(_) => {}
                Err(error) => kept.push(format!("{}-{} ({error})", target.topic, target.index)),
            }
        }
        for (leader, partitions) in by_leader {
            base::mark!("link.log_start_written_back");
            let topics =
                by_topic(partitions.into_iter(), |name, partitions| DeleteRecordsTopic { name, partitions });
            let request = DeleteRecordsRequest { topics, timeout_ms: TIMEOUT_MS as i32 / 2 };
            for topic in self.source.call(leader, &request).await?.topics {
                let failed = topic.partitions.iter().filter(|it| it.error_code.is_error());
                kept.extend(
                    failed.map(|it| format!("{}-{} ({})", topic.name, it.partition_index, it.error_code)),
                );
            }
        }
        let warning =
            || format!("the source keeps records that this cluster has deleted: {}", examples(&kept));
        Ok((!kept.is_empty()).then(warning))
    }
}
