//! The sink of `link::follower` that writes to the import's directory.
use super::copy::Copy;
use super::progress::Progress;
use crate::error::{ImportError, Result, refused};
use base::{Mutex, World};
use client::kafka::Kafka;
use link::follower::{
    Connection, Copies, FETCH_BYTES_MAX, FetchFault, Fetched, Fetcher, PartitionCopy, Sink,
};
use log::Batch;
use net::Address;

/// How often a log is changed and compared again in one round.
const COMPARISONS_MAX: usize = 3;

pub(super) struct DirectorySink<'a> {
    pub(super) world: &'a World,
    pub(super) source: &'a Kafka,
    /// The offsets and bytes that this run has copied.
    pub(super) copied: &'a Mutex<Progress>,
}

impl DirectorySink<'_> {
    /// One round for the partitions of a leader: compares the logs that are new or had an error, and fetches once.
    pub(super) async fn follow(
        &self,
        leader: Address,
        fetcher: &mut Fetcher,
        all: Vec<&Copy>,
        max_wait_ms: i32,
    ) -> Result<()> {
        let connection = Connection::of(self.source, leader);
        for _ in 0..COMPARISONS_MAX {
            let due: Vec<&Copy> =
                all.iter().copied().filter(|copy| copy.compared_position().is_none()).collect();
            if due.is_empty() {
                break;
            }
            // The source's offsets are only known from a response that has the partition.
            fetcher.restart();
            let logs = due.iter().map(|copy| copy.describe()).collect::<Result<Vec<_>>>()?;
            let evidence = connection.examine(&logs).await?;
            due.iter().zip(evidence).try_for_each(|(copy, evidence)| copy.reconcile(self.world, evidence))?;
        }
        let copies = Copies::of(all.iter().copied());
        fetcher.update(&copies);
        let outcome = fetcher.fetch(self, &connection, &copies, FETCH_BYTES_MAX, max_wait_ms).await?;
        if let Some(outcome) = outcome.filter(|it| !it.is_complete) {
            all.iter().for_each(|copy| copy.forget_ends_before(outcome.sent_ms));
            fetcher.restart();
        }
        Ok(())
    }
}

impl Sink for DirectorySink<'_> {
    type Copy = Copy;
    type Error = ImportError;

    fn world(&self) -> &World {
        self.world
    }

    fn source(&self) -> Kafka {
        self.source.clone()
    }

    async fn apply(&self, copy: &Copy, fetched: std::result::Result<Fetched, FetchFault>) -> Result<usize> {
        let fetched = match fetched {
            Ok(fetched) => fetched,
            Err(FetchFault::Error(code)) => return copy.fail(code).map(|()| 0),
            Err(FetchFault::Invalid(offset, fault)) => {
                return Err(refused(
                    copy.log.dir(),
                    format!("the source returned invalid data after offset {offset}: {fault}"),
                    "In the source cluster, delete these records or copy the topic to a new one.",
                ));
            }
        };
        copy.append(self.world, self.source, &fetched).await?;
        let (bytes, mut copied) =
            (fetched.batches.iter().map(Batch::size).sum::<usize>(), self.copied.lock());
        copied.bytes += bytes as u64;
        // The log may have been truncated instead.
        copied.offsets += (copy.log.log_end_offset() - fetched.offset).max(0);
        Ok(bytes)
    }
}
