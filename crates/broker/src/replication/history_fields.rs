//! The tagged fields of Fetch with which replicas compare their logs.
//!
//! They belong to the request and the response as a whole, so that a partition that has none costs nothing to encode.
use super::session::Key;
use crate::requests::{FetchPartition, FetchedPartition, History, TopicKey};
use bytes::Bytes;
use kafka_wire::messages::fetch::{self as wire, LogSample, PartitionHistory, PartitionSamples};
use log::{BatchHeader, SAMPLES_MAX, Sample, WriterSpan};
use std::collections::BTreeMap;

/// The writer ID of a sample that has none.
const UNKNOWN_WRITER: i64 = 0;

pub(super) fn encode_samples((topic_id, partition): Key, samples: Vec<Sample>) -> PartitionSamples {
    let encode = |sample: Sample| LogSample {
        offset: sample.offset,
        leader_epoch: sample.epoch,
        writer_id: sample.writer_id.unwrap_or(UNKNOWN_WRITER),
        batch_header: sample
            .header
            .map(|header| Bytes::copy_from_slice(&header.encode()))
            .unwrap_or_default(),
    };
    PartitionSamples { topic_id, partition, samples: samples.into_iter().map(encode).collect() }
}

/// Gives the partitions of a follower's request their samples.
#[cold]
pub fn attach_samples(fields: &[PartitionSamples], partitions: &mut [FetchPartition]) {
    let by_key: BTreeMap<Key, _> =
        fields.iter().map(|it| ((it.topic_id, it.partition), &it.samples)).collect();
    let decode = |sample: &LogSample| Sample {
        offset: sample.offset,
        epoch: sample.leader_epoch,
        writer_id: Some(sample.writer_id).filter(|id| *id != UNKNOWN_WRITER),
        header: BatchHeader::parse(&sample.batch_header).ok(),
    };
    for partition in partitions {
        if let TopicKey::Id(topic_id) = partition.topic
            && let Some(samples) = by_key.get(&(topic_id, partition.partition))
        {
            partition.samples = Some(samples.iter().take(SAMPLES_MAX).map(decode).collect());
        }
    }
}

/// Takes the histories out of the partitions of a response to a follower.
pub fn take_histories(partitions: &mut [FetchedPartition]) -> Vec<PartitionHistory> {
    let encode = |WriterSpan { start_offset, epoch, writer_id }| wire::WriterSpan {
        start_offset,
        leader_epoch: epoch,
        writer_id,
    };
    let take = |partition: &mut FetchedPartition| {
        let History { conflict_offset, writers, is_leader_reverted, expired_end } =
            *partition.history.take()?;
        let TopicKey::Id(topic_id) = partition.topic else { return None };
        Some(PartitionHistory {
            topic_id,
            partition: partition.partition,
            conflict_offset: conflict_offset.unwrap_or(-1),
            writers: writers.into_iter().map(encode).collect(),
            is_leader_reverted,
            expired_end,
        })
    };
    partitions.iter_mut().filter_map(take).collect()
}

pub(super) fn decode_histories(fields: &[PartitionHistory]) -> BTreeMap<Key, History> {
    let span = |it: &wire::WriterSpan| WriterSpan {
        start_offset: it.start_offset,
        epoch: it.leader_epoch,
        writer_id: it.writer_id,
    };
    let mut histories = BTreeMap::new();
    for field in fields {
        let conflict_offset = Some(field.conflict_offset).filter(|offset| *offset >= 0);
        let writers = field.writers.iter().map(span).collect();
        let PartitionHistory { is_leader_reverted, expired_end, .. } = *field;
        let history = History { conflict_offset, writers, is_leader_reverted, expired_end };
        histories.insert((field.topic_id, field.partition), history);
    }
    histories
}
