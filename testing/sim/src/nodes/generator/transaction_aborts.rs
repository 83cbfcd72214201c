//! `zoolog transaction abort`, for a transactional ID and for a partition.
//!
//! Invariant: these steps change no outcome in the model. A transaction without a request to commit is already expected to abort.
use super::client::Target;
use super::execute::{ATTEMPT_MS, Outcome, done, skipped};
use super::model::Check;
use super::simulation::{Ended, Simulation};
use super::steps::TopicName;
use client::Error;
use client::kafka::{Kafka, Transaction};
use kafka_wire::messages::EndTxnRequest;

/// The transactional ID of the `transact` step, which can leave its transaction open.
const ID: &str = "writer";
const ONGOING: &str = "Ongoing";

/// Returns the aborted transaction, or `None` if there is no open one.
async fn abort(kafka: &Kafka) -> Result<Option<Transaction>, Error> {
    match kafka.transaction(ID).await {
        Ok(found) if found.transaction_state == ONGOING => {
            kafka.fence_producer(&found).await.map(|()| Some(found))
        }
        Err(error) if !error.is_missing() => Err(error),
        _ => Ok(None),
    }
}

/// A partition in which a transaction is still open.
async fn find_open_partition(kafka: &Kafka, transaction: &Transaction) -> Option<String> {
    for topic in &transaction.topics {
        // The topic may have been deleted.
        let open = kafka.open_transactions(&topic.topic, &topic.partitions).await.unwrap_or_default();
        if let Some(it) = open.iter().find(|it| it.producer.producer_id == transaction.producer_id) {
            return Some(format!("{}-{}", it.topic, it.partition));
        }
    }
    None
}

impl Simulation {
    /// Aborts the open transaction of the `transact` step. It must end at once, and its producer must be unable to commit it.
    pub(super) fn abort_transaction(&mut self, cluster: usize) -> Outcome {
        let producer = self.model.borrow().transactional_producers.get(ID).copied();
        let Some((.., is_v2)) = producer.filter(|_| self.is_active_or_forwards(cluster)) else {
            return skipped();
        };
        let (kafka, began_ms) = (self.command_client(cluster), self.hosts.now_ms);
        let must_succeed = cluster == self.active && self.is_calm(cluster);
        let result = self.complete(abort(&kafka))?;
        if let Ok(Some(aborted)) = &result {
            self.check_aborted(aborted, is_v2)?;
        }
        self.await_late_attempts(began_ms, result.is_ok())?;
        match result {
            Ok(Some(_)) => done(cluster),
            Ok(None) => Ok("no transaction is open".to_owned()),
            Err(error) => Ok(self.judge_refusal(&error, must_succeed)),
        }
    }

    fn check_aborted(&mut self, aborted: &Transaction, is_v2: bool) -> Result<(), Ended> {
        let kafka = self.command_client(self.active);
        if self.is_calm(self.active)
            && let Some(partition) = self.complete(find_open_partition(&kafka, aborted))?
        {
            self.report(
                Check::TransactionBroken,
                format!("an aborted transaction stays open in {partition}"),
            );
        }
        let commit = EndTxnRequest {
            transactional_id: ID.into(),
            producer_id: aborted.producer_id,
            producer_epoch: aborted.producer_epoch,
            committed: true,
        };
        let mut client = self.client(self.active, ATTEMPT_MS);
        if self.complete(client.send(Target::Transaction(ID), commit, if is_v2 { 5 } else { 3 }))?.is_ok() {
            self.report(Check::TransactionBroken, "a producer commits after the operator's abort".to_owned());
        }
        Ok(())
    }

    /// Tries to abort each transaction that is open in a topic as a hanging one, including those of the long-running applications. The
    /// leader must refuse if the transaction is in progress, because it can still commit.
    pub(super) fn abort_hanging(&mut self, cluster: usize, name: TopicName) -> Outcome {
        let usable = self.model.borrow().usable(name);
        let Some((_, count)) = usable else { return skipped() };
        let (kafka, partitions) = (self.command_client(cluster), Vec::from_iter(0..count as i32));
        let open = match self.complete(kafka.open_transactions(name.as_str(), &partitions))? {
            Ok(open) => open,
            Err(error) => {
                return Ok(self.judge_refusal(&error, cluster == self.active && self.is_calm(cluster)));
            }
        };
        let (active, mut aborted) = (self.command_client(self.active), 0);
        for it in &open {
            let before = self.complete(active.transactions(true))?.unwrap_or_default();
            if self.complete(kafka.abort_if_hanging(it))? != Ok(true) {
                continue;
            }
            aborted += 1;
            let is_owner = |known: &Transaction| {
                let includes =
                    |topic: &str, indexes: &[i32]| topic == it.topic && indexes.contains(&it.partition);
                known.transaction_state == ONGOING
                    && (known.producer_id, i32::from(known.producer_epoch))
                        == (it.producer.producer_id, it.producer.producer_epoch)
                    && known.topics.iter().any(|topic| includes(&topic.topic, &topic.partitions))
            };
            let after = self.complete(active.transactions(true))?.unwrap_or_default();
            if before.iter().any(|known| is_owner(known) && after.contains(known)) {
                let text = format!("a transaction in progress is aborted in {name}-{}", it.partition);
                self.report(Check::TransactionBroken, text);
            }
        }
        Ok(format!("{aborted} of {} open transactions were aborted", open.len()))
    }
}
