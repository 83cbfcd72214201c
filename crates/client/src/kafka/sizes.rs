//! The sizes of partitions on the disk and in tiered storage.
use super::Topic;
use kafka_wire::messages::DescribeLogDirsResponse;
use std::collections::HashMap;

/// The size of one replica, or the sum for a topic.
#[derive(Clone, Copy, Debug, Default)]
pub struct Size {
    /// Bytes on the disk.
    pub local_bytes: i64,
    /// Bytes in the bucket. Only a Zoolog leader of a tiered partition reports them.
    pub remote_bytes: Option<i64>,
    /// Bytes in closed segments that such a leader has not uploaded.
    pub upload_lag_bytes: Option<i64>,
    /// Whether uploads fail or make no progress.
    pub is_stalled: bool,
}

/// Sizes by topic and partition.
#[derive(Debug, Default)]
pub struct Sizes(HashMap<(String, i32), Size>);

impl Sizes {
    pub(super) fn new(response: DescribeLogDirsResponse) -> Sizes {
        let mut sizes = HashMap::new();
        for topic in response.results.into_iter().flat_map(|directory| directory.topics) {
            for replica in topic.partitions.iter().filter(|replica| !replica.is_future_key) {
                let size = Size { local_bytes: replica.partition_size, ..Size::default() };
                sizes.insert((topic.name.to_string(), replica.partition_index), size);
            }
        }
        for log in response.remote_logs {
            if let Some(size) = sizes.get_mut(&(log.topic.to_string(), log.partition_index)) {
                size.remote_bytes = Some(log.size_bytes);
                size.upload_lag_bytes = Some(log.upload_lag_bytes);
                size.is_stalled = log.is_stalled;
            }
        }
        Sizes(sizes)
    }

    /// Whether any partition is tiered.
    pub fn has_remote(&self) -> bool {
        self.0.values().any(|size| size.remote_bytes.is_some())
    }

    /// Whether the uploads of any partition are stalled.
    pub fn has_stalled(&self) -> bool {
        self.0.values().any(|size| size.is_stalled)
    }

    /// The size of a partition, if it was reported.
    pub fn get(&self, topic: &str, partition: i32) -> Option<Size> {
        self.0.get(&(topic.to_owned(), partition)).copied()
    }

    /// The sum for a topic, if all its partitions were reported.
    pub fn total(&self, topic: &Topic) -> Option<Size> {
        let add =
            |left: Option<i64>, right: Option<i64>| left.into_iter().chain(right).reduce(i64::saturating_add);
        topic.partitions.iter().try_fold(Size::default(), |sum, partition| {
            let size = self.get(&topic.name, partition.index)?;
            Some(Size {
                local_bytes: sum.local_bytes.saturating_add(size.local_bytes),
                remote_bytes: add(sum.remote_bytes, size.remote_bytes),
                upload_lag_bytes: add(sum.upload_lag_bytes, size.upload_lag_bytes),
                is_stalled: sum.is_stalled || size.is_stalled,
            })
        })
    }
}

/// Merges the responses of several brokers.
impl FromIterator<Sizes> for Sizes {
    fn from_iter<I: IntoIterator<Item = Sizes>>(parts: I) -> Sizes {
        Sizes(parts.into_iter().flat_map(|sizes| sizes.0).collect())
    }
}
