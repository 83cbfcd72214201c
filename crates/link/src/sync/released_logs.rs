//! Reads the state of a topic's partitions at the source, which limits a release to what the source has done so far.
//!
//! Invariant: no deletion is approved in a partition whose offsets cannot be read.
//! Tested in `testing/sim/regressions/delete-records-during-a-release.steps` and `compat/links/test_following.py`.
use super::{Report, Result, Round, broker_address};
use crate::follower::{Connection, Target};
use client::kafka::list_offsets::{EARLIEST, LATEST};
use controller::link::ReleasedLog;
use futures_util::future::{join_all, try_join};
use kafka_wire::messages::MetadataRequest;
use kafka_wire::messages::metadata::MetadataRequestTopic;
use net::Address;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long an unreachable leader delays the release of the other partitions.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);
const UNREAD: &str = "the source's deletions are not released in partitions whose offsets it did not return; \
                      repeat `zoolog link release TOPIC` for them";

impl Round<'_> {
    /// The first `count` partitions of a topic.
    pub(super) async fn read_released_logs(
        &self,
        name: &str,
        count: usize,
        report: &mut Report,
    ) -> Result<Vec<ReleasedLog>> {
        let topics = Some(vec![MetadataRequestTopic { name: Some(name.into()), ..Default::default() }]);
        let request = MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() };
        let metadata = self.source.call_any(&request).await?;
        let mut logs = vec![ReleasedLog { leader_epoch: -1, start_offset: 0, high_watermark: 0 }; count];
        let mut by_leader: BTreeMap<Address, Vec<Target>> = BTreeMap::new();
        for state in metadata.topics.iter().flat_map(|topic| &topic.partitions) {
            let (index, leader_epoch) = (state.partition_index, state.leader_epoch);
            let Some(log) = usize::try_from(index).ok().and_then(|index| logs.get_mut(index)) else {
                continue;
            };
            log.leader_epoch = leader_epoch;
            if let Some(leader) = metadata.brokers.iter().find(|it| it.node_id == state.leader_id) {
                let target = Target { topic: name.into(), index, leader_epoch, is_compacted: false };
                by_leader.entry(broker_address(leader)).or_default().push(target);
            }
        }
        let mut reads = Vec::new();
        for (leader, targets) in by_leader {
            reads.push(read_offsets(Connection::of(self.source, leader), targets));
        }
        let mut unread = BTreeSet::from_iter(0..count);
        for (index, start_offset, high_watermark) in join_all(reads).await.into_iter().flatten() {
            logs[index] = ReleasedLog { start_offset, high_watermark, ..logs[index] };
            unread.remove(&index);
        }
        for index in unread {
            base::mark!("link.released_partition_unread");
            report.warn(UNREAD, format!("{name}-{index}"));
        }
        Ok(logs)
    }
}

/// The index, the log start offset and the high watermark of each partition for which the leader returns both.
async fn read_offsets(leader: Connection, targets: Vec<Target>) -> Vec<(usize, i64, i64)> {
    let read = try_join(leader.offsets(&targets, EARLIEST), leader.offsets(&targets, LATEST));
    let Ok(Ok((starts, ends))) = tokio::time::timeout(LEADER_TIMEOUT, read).await else { return Vec::new() };
    let results = targets.iter().zip(starts).zip(ends);
    results
        .filter_map(|((target, start), end)| {
            Some((usize::try_from(target.index).ok()?, start.ok()?, end.ok()?))
        })
        .collect()
}
