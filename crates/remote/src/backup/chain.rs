//! The names of backup objects, their order, and which of them have expired.
use crate::bucket::{ObjectInfo, RemoteError};
use crate::store::Store;
use log::TopicPartition;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const FULL: &str = "full";
/// How many sequence numbers each history has.
const SEQUENCES_PER_HISTORY: u64 = 1_000_000_000;

/// Identifies and orders the chains of a log.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ChainId {
    /// One more than the highest in the bucket when the chain began. Unlike epochs and offsets, it does not decrease
    /// when data directories are restored from a copy. The digits above the lowest nine are the history.
    pub sequence: u64,
    /// The writer's leader or controller epoch.
    pub epoch: i32,
    /// The topic ID; the nil ID for the tree.
    pub topic_id: String,
}

impl ChainId {
    /// The lowest sequence number of a history.
    pub fn first_sequence(history: u16) -> u64 {
        u64::from(history) * SEQUENCES_PER_HISTORY
    }

    /// The [`crate::Mark::history`] in which the chain was written.
    pub fn history(&self) -> u16 {
        u16::try_from(self.sequence / SEQUENCES_PER_HISTORY).unwrap_or(u16::MAX)
    }

    /// The key of an increment from `base_offset`, or of a full backup.
    pub fn key(
        &self,
        log: &TopicPartition,
        base_offset: Option<i64>,
        end_offset: i64,
        time_ms: i64,
    ) -> String {
        let base = base_offset.map_or(FULL.to_owned(), |offset| offset.to_string());
        format!("{}/{end_offset:020}.{time_ms}.{base}", self.directory(log))
    }

    fn directory(&self, log: &TopicPartition) -> String {
        let ChainId { sequence, epoch, topic_id } = self;
        format!("backup/{log}/{sequence:010}.{epoch}.{topic_id}")
    }
}

/// A full backup or an increment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupObject {
    pub key: String,
    /// The size.
    pub bytes: u64,
    /// The first offset; none for a full backup.
    pub base_offset: Option<i64>,
    /// The offset after its last record.
    pub end_offset: i64,
    /// When that was the log's high watermark, in milliseconds since 1970.
    pub time_ms: i64,
}

/// The objects that one leader has written since a full backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chain {
    pub id: ChainId,
    /// Ordered by end offset. They overlap if a write succeeded but its response was lost.
    pub objects: Vec<BackupObject>,
}

impl Chain {
    /// The full backup and the increments that follow it without a gap.
    pub fn contiguous(&self) -> Vec<&BackupObject> {
        // Of several attempts, the writer has continued the last, which is the longest.
        let by_base: BTreeMap<_, _> = self.objects.iter().map(|it| (it.base_offset, it)).collect();
        let next = |last: &&BackupObject| by_base.get(&Some(last.end_offset)).copied();
        std::iter::successors(by_base.get(&None).copied(), next).collect()
    }

    /// Whether the chain has every object up to an offset.
    pub fn is_complete_to(&self, end_offset: i64) -> bool {
        self.contiguous().last().is_some_and(|last| last.end_offset >= end_offset)
    }
}

/// The chains that a full backup had replaced by `cutoff_ms`. All of them are older than `own`.
pub fn expired_chains<'a>(chains: &'a [Chain], own: &ChainId, cutoff_ms: i64) -> &'a [Chain] {
    let replaces = |chain: &Chain| {
        chain.id <= *own && chain.contiguous().first().is_some_and(|full| full.time_ms <= cutoff_ms)
    };
    &chains[..chains.iter().rposition(replaces).unwrap_or(0)]
}

impl Store {
    /// The chains of a log, oldest first.
    pub async fn backup_chains(&self, log: &TopicPartition) -> Result<Vec<Chain>, RemoteError> {
        Ok(chains_of(&self.list(&format!("backup/{log}")).await?))
    }

    /// One chain of a log, unless it has no objects.
    pub async fn backup_chain(
        &self,
        log: &TopicPartition,
        id: &ChainId,
    ) -> Result<Option<Chain>, RemoteError> {
        Ok(chains_of(&self.list(&id.directory(log)).await?).pop())
    }

    /// The chains of all logs.
    pub(super) async fn all_backup_chains(&self) -> Result<Vec<Chain>, RemoteError> {
        let objects = self.list("backup").await?;
        let logs = objects.chunk_by(|left, right| left.key.split('/').nth(1) == right.key.split('/').nth(1));
        Ok(logs.flat_map(chains_of).collect())
    }
}

fn chains_of(listing: &[ObjectInfo]) -> Vec<Chain> {
    let mut chains: BTreeMap<ChainId, Vec<BackupObject>> = BTreeMap::new();
    for (id, object) in listing.iter().filter_map(parse) {
        chains.entry(id).or_default().push(object);
    }
    chains.into_iter().map(|(id, objects)| Chain { id, objects }).collect()
}

fn parse(info: &ObjectInfo) -> Option<(ChainId, BackupObject)> {
    let fields: Vec<&str> = info.key.splitn(3, '/').nth(2)?.split(['/', '.']).collect();
    let [sequence, epoch, topic_id, end, time, base] = fields[..] else { return None };
    let id = ChainId {
        sequence: sequence.parse().ok()?,
        epoch: epoch.parse().ok()?,
        topic_id: topic_id.to_owned(),
    };
    let object = BackupObject {
        key: info.key.clone(),
        bytes: info.bytes,
        base_offset: if base == FULL { None } else { Some(base.parse().ok()?) },
        end_offset: end.parse().ok()?,
        time_ms: time.parse().ok()?,
    };
    (object.base_offset < Some(object.end_offset)).then_some((id, object))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(sequence: u64, epoch: i32) -> ChainId {
        ChainId { sequence, epoch, topic_id: "a-_".to_owned() }
    }

    /// The time of each object is its end offset.
    fn chains(objects: &[(ChainId, Option<i64>, i64)]) -> Vec<Chain> {
        let keys =
            objects.iter().map(|(id, base, end)| id.key(&TopicPartition::new("log", 0), *base, *end, *end));
        chains_of(&keys.map(|key| ObjectInfo { key, bytes: 1, modified_ms: 0 }).collect::<Vec<_>>())
    }

    #[test]
    fn a_chain_skips_repeated_attempts_and_ends_at_a_gap() {
        let offsets = [(None, 5), (None, 10), (Some(10), 15), (Some(10), 20), (Some(20), 20), (Some(25), 30)];
        let chains = chains(&offsets.map(|(base, end)| (id(1, 0), base, end)));
        assert_eq!(chains[0].contiguous().iter().map(|it| it.end_offset).collect::<Vec<_>>(), [10, 20]);
        assert_eq!([15, 20, 30].map(|end| chains[0].is_complete_to(end)), [true, true, false]);
    }

    #[test]
    fn only_a_newer_full_backup_expires_a_chain_and_a_deposed_leader_expires_no_newer_one() {
        let all = chains(&[
            (id(1, 9), None, 10),
            (id(2, 9), Some(15), 20),
            // The deposed leader's upload ended after that of its successor.
            (id(3, 10), None, 30),
            (id(3, 9), None, 35),
            (id(4, 10), None, 40),
        ]);
        assert_eq!(all[2].id, id(3, 9));
        assert_eq!(
            [0, 29, 30, 40].map(|cutoff| expired_chains(&all, &id(4, 10), cutoff).len()),
            [0, 0, 3, 4]
        );
        assert_eq!(expired_chains(&all, &id(3, 9), i64::MAX), &all[..2]);
    }
}
