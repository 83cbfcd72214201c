//! Copies the source's committed offsets into a new `__consumer_offsets`. Record offsets are preserved, so nothing is translated.
use super::copy::Copy;
use crate::error::{Result, refused};
use base::World;
use client::kafka::{Committed, Kafka};
use controller::config::BrokerConfig;
use controller::view::OFFSETS_TOPIC;
use kafka_wire::messages::{OffsetCommitKey, OffsetCommitValue};
use kafka_wire::{OffsetsTopicKey, abs_java_hash};
use log::{BatchBuilder, Log, LogDir, TopicPartition};
use std::collections::BTreeMap;
use takeover::examples;
use takeover::kafka::{Cluster, open_log};
use uuid::Uuid;

/// The offsets of each group.
pub(super) type Groups = BTreeMap<String, Vec<(TopicPartition, Committed)>>;

/// Fetches the offsets of all groups in the copied partitions.
pub(super) async fn fetch(
    kafka: &Kafka,
    copies: &BTreeMap<TopicPartition, Copy>,
    left: &mut Vec<String>,
) -> Result<Groups> {
    let (mut groups, mut active, mut shared) = (Groups::new(), Vec::new(), Vec::new());
    for group in kafka.all_groups().await? {
        if group.kind == "share" {
            shared.push(group.name);
            continue;
        }
        if !["", "Empty", "Dead"].contains(&&*group.state) {
            active.push(group.name.clone());
        }
        for ((topic, index), committed) in kafka.committed(&group.name).await? {
            let partition = TopicPartition::new(topic, index);
            let Some(copy) = copies.get(&partition) else { continue };
            let offset = committed.offset.min(copy.log.log_end_offset());
            groups
                .entry(group.name.clone())
                .or_default()
                .push((partition, Committed { offset, ..committed }));
        }
    }
    left.extend((!active.is_empty()).then(|| {
        format!("future offset commits of these groups, which still have members: {}", examples(&active))
    }));
    left.extend((!shared.is_empty()).then(|| format!("share groups: {}", examples(&shared))));
    Ok(groups)
}

/// Recreates the topic's logs and adds its settings to `cluster`. Returns no logs if there are no groups.
pub(super) fn write(
    world: &World,
    dir: &LogDir,
    broker: &BrokerConfig,
    id: Uuid,
    groups: &Groups,
    cluster: &mut Cluster,
) -> Result<Vec<Log>> {
    for earlier in dir.logs()?.iter().filter(|found| found.partition.topic == OFFSETS_TOPIC) {
        dir.remove_partition_dir(&earlier.dir)?;
    }
    if groups.is_empty() {
        return Ok(Vec::new());
    }
    let segment_bytes = broker.offsets.topic_segment_bytes.to_string();
    for (key, value) in
        [("cleanup.policy", "compact"), ("compression.type", "producer"), ("segment.bytes", &segment_bytes)]
    {
        cluster.set(format!("topics/{OFFSETS_TOPIC}"), key.to_owned(), Some(value.to_owned()));
    }
    let open =
        |index| open_log(world, dir, &TopicPartition::new(OFFSETS_TOPIC, index), id, &Default::default());
    let logs =
        (0..broker.offsets.topic_partitions.max(1)).map(open).collect::<takeover::Result<Vec<Log>>>()?;
    let now_ms = world.clock.wall_ms();
    for (group, offsets) in groups {
        let log = &logs[abs_java_hash(group).unsigned_abs() as usize % logs.len()];
        for (TopicPartition { topic, partition }, Committed { offset, metadata }) in offsets {
            let key = OffsetCommitKey { group: group.into(), topic: topic.into(), partition: *partition };
            let value = OffsetCommitValue {
                offset: *offset,
                metadata: metadata.into(),
                commit_timestamp: now_ms,
                ..OffsetCommitValue::default()
            };
            let unfit = |error| {
                refused(dir.path(), format!("an offset of the group {group}: {error}"), "Delete that group.")
            };
            let (key, value) = (
                OffsetsTopicKey::Offset(key).encode().map_err(unfit)?,
                value.to_record_value().map_err(unfit)?,
            );
            let mut builder = BatchBuilder::new(log.log_end_offset()).leader_epoch(0);
            let batch = builder.append(now_ms, Some(&key), Some(&value), &[]).and_then(|()| builder.build());
            log.append_with_offsets(&[batch.expect("three short texts fit a batch")])?;
        }
    }
    Ok(logs)
}
