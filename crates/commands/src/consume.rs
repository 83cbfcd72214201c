//! `read --group`: reads the partitions that a consumer group assigns, and commits offsets.
//!
//! Invariant: an offset is committed only after its record was written to stdout, so delivery is at least once.
use crate::failure::Failure;
use crate::output::{Output, note, warn};
use crate::position::Position;
use crate::read::Read;
use crate::record_schemas::Decoding;
use crate::subcommand::until_terminated;
use client::kafka::{GroupMember, Kafka};
use std::collections::BTreeMap;
use std::ops::Range;
use tokio::sync::oneshot;

struct Consumer<'a> {
    read: &'a Read,
    kafka: &'a Kafka,
    decoding: Decoding,
    group: &'a str,
    member: GroupMember,
    /// The next offsets to print, where they may not be committed yet.
    uncommitted: BTreeMap<i32, i64>,
    left: u64,
}

pub(crate) async fn run(
    read: &Read,
    group: &str,
    kafka: &Kafka,
    decoding: Decoding,
    out: &mut Output,
) -> Result<(), Failure> {
    let (member, left) = (GroupMember::new(kafka, group, &read.topic), read.count.unwrap_or(u64::MAX));
    let mut consumer = Consumer { read, kafka, decoding, group, member, uncommitted: BTreeMap::new(), left };
    let result = match until_terminated(consumer.consume(out)).await {
        Some(result) => result,
        None => until_terminated(consumer.commit()).await.unwrap_or(Ok(false)).map(drop),
    };
    consumer.member.leave().await;
    result
}

impl Consumer<'_> {
    async fn consume(&mut self, out: &mut Output) -> Result<(), Failure> {
        loop {
            let partitions = self.member.join().await?;
            if partitions.is_empty() {
                note(&format!("the other members of the group {} have all partitions", self.group));
            }
            let rebalance = start_heartbeats(self.member.clone())?;
            let is_done = tokio::select! {
                is_done = self.print(&partitions, out) => is_done?,
                ended = rebalance => ended.map_err(|_| Failure::Failed("the heartbeat thread stopped".to_owned()))?.map(|()| false)?,
            };
            if is_done {
                return Ok(());
            }
            self.commit().await?;
        }
    }

    /// Returns false if the member must rejoin.
    async fn print(&mut self, partitions: &[i32], out: &mut Output) -> Result<bool, Failure> {
        let (mut ranges, unread) = self.read.ranges(self.kafka, partitions).await?;
        self.start_at_committed_offsets(&mut ranges).await?;
        let mut reader = self.read.reader(self.kafka, ranges);
        while self.commit().await? {
            if self.left == 0 {
                return Ok(true);
            }
            let Some(fetched) = reader.next().await? else {
                unread.iter().for_each(warn);
                return if self.read.follow { std::future::pending().await } else { Ok(true) };
            };
            let next = self.read.print_all(&fetched, &mut self.decoding, &mut self.left, out).await?;
            self.uncommitted.insert(fetched.partition, next);
        }
        Ok(false)
    }

    async fn start_at_committed_offsets(
        &mut self,
        ranges: &mut BTreeMap<i32, Range<i64>>,
    ) -> Result<(), Failure> {
        let (topic, partitions) = (&self.read.topic, Vec::from_iter(ranges.keys().copied()));
        let committed = self.kafka.committed(self.group).await?;
        let retained = Position::START
            .find(self.kafka, topic, &partitions, client::kafka::Isolation::Uncommitted)
            .await?;
        for ((partition, range), retained) in ranges.iter_mut().zip(retained.values()) {
            match committed.get(&(topic.clone(), *partition)).map(|it| it.offset) {
                Some(offset) if (retained.start..=retained.end).contains(&offset) => range.start = offset,
                stale => {
                    if let Some(offset) = stale {
                        note(&format!(
                            "the committed offset {offset} of {topic}-{partition} is out of range; starting at {}",
                            range.start
                        ));
                    }
                    // Otherwise a relative position would skip records after a rebalance.
                    self.uncommitted.insert(*partition, range.start);
                }
            }
        }
        if self.read.has_position() && self.uncommitted.len() < ranges.len() {
            note(
                "committed offsets take precedence over the start position; `zoolog group seek` changes them",
            );
        }
        Ok(())
    }

    async fn commit(&mut self) -> Result<bool, Failure> {
        let is_committed = self.member.commit(&self.uncommitted).await?;
        if !is_committed {
            note("a rebalance prevented an offset commit; some records may be delivered again");
        }
        self.uncommitted.clear();
        Ok(is_committed)
    }
}

/// Heartbeats need a thread, because a slow reader of stdout blocks this one. Dropping the receiver stops them.
fn start_heartbeats(member: GroupMember) -> Result<oneshot::Receiver<Result<(), client::Error>>, Failure> {
    let failed = |error| Failure::Failed(format!("cannot start the heartbeat thread: {error}"));
    let (mut sender, receiver) = oneshot::channel();
    let heartbeats = async move {
        tokio::select! {
            result = member.heartbeat() => drop(sender.send(result)),
            () = sender.closed() => {}
        }
    };
    let thread = || {
        tokio::runtime::Builder::new_current_thread().enable_all().build().map(|it| it.block_on(heartbeats))
    };
    std::thread::Builder::new().spawn(thread).map_err(failed)?;
    Ok(receiver)
}
