//! The ListOffsets request and response for many partitions.
use kafka_wire::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_wire::messages::{ListOffsetsRequest, ListOffsetsResponse};
use std::collections::HashMap;

/// The ListOffsets version that is used.
pub const VERSION: i16 = 7;
/// The timestamp that selects the offset after the last record.
pub const LATEST: i64 = -1;
/// The timestamp that selects the offset of the first record.
pub const EARLIEST: i64 = -2;

/// The request for the offsets at a time. Partitions of one topic follow each other.
pub fn request<'a>(
    partitions: impl IntoIterator<Item = (&'a str, i32)>,
    timestamp: i64,
) -> ListOffsetsRequest {
    let mut topics: Vec<ListOffsetsTopic> = Vec::new();
    for (topic, partition_index) in partitions {
        let partition = ListOffsetsPartition { partition_index, timestamp, ..Default::default() };
        match topics.last_mut().filter(|last| last.name == topic) {
            Some(last) => last.partitions.push(partition),
            None => topics.push(ListOffsetsTopic { name: topic.into(), partitions: vec![partition] }),
        }
    }
    ListOffsetsRequest { replica_id: -1, topics, ..Default::default() }
}

/// The offsets that leaders have returned. -1 means that there is no record at or after the requested time.
#[derive(Debug, Default)]
pub struct Offsets(HashMap<String, HashMap<i32, i64>>);

impl Offsets {
    /// Adds the offsets from another leader.
    pub fn merge(&mut self, other: Offsets) {
        for (topic, partitions) in other.0 {
            self.0.entry(topic).or_default().extend(partitions);
        }
    }

    /// Adds the offsets of a response, except those with an error.
    pub fn take(&mut self, response: ListOffsetsResponse) {
        for topic in response.topics {
            let listed = topic.partitions.iter().filter(|partition| !partition.error_code.is_error());
            let known = self.0.entry(topic.name.into()).or_default();
            known.extend(listed.map(|partition| (partition.partition_index, partition.offset)));
        }
    }

    /// The offset of a partition, if its leader returned one.
    pub fn get(&self, topic: &str, partition: i32) -> Option<i64> {
        self.0.get(topic)?.get(&partition).copied()
    }
}
