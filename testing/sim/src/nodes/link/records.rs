//! What the Kafka clients of two linked clusters were told, and the checks of the clusters' logs against it.
use kafka_wire::messages::fetch::PartitionData;
use log::{CheckedBatches, MarkerOutcome, Scratch};
use std::collections::{BTreeMap, BTreeSet};

/// One offset of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Record {
    Data { producer: i64, value: String },
    Marker { producer: i64, commits: bool },
}

impl Record {
    /// The records of a response to a fetch at `offset`. Each batch of the workload has one.
    pub(super) fn all_in(data: &PartitionData, offset: usize) -> Result<Vec<Record>, String> {
        let batches = CheckedBatches::new(data.records.clone().unwrap_or_default().to_bytes());
        let mut records = Vec::new();
        for (expected, batch) in (offset as i64..).zip(batches) {
            let (batch, mut scratch) = (batch.map_err(|error| error.to_string())?, Scratch::new());
            if batch.header().base_offset != expected {
                return Err(format!("partition {} lacks offset {expected}", data.partition_index));
            }
            let producer = batch.header().producer_id;
            let value = batch.records(&mut scratch).ok().and_then(|mut all| all.next()?.ok()?.value);
            records.push(match MarkerOutcome::of(&batch) {
                Some(marker) => Record::Marker { producer, commits: marker.commits },
                None => Record::Data {
                    producer,
                    value: String::from_utf8_lossy(value.unwrap_or_default()).into(),
                },
            });
        }
        Ok(records)
    }
}

/// A partition of one cluster.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Log {
    pub(super) records: Vec<Record>,
    /// Whether a `read_committed` consumer reaches its end.
    pub(super) is_stable: bool,
}

#[derive(Debug, Default)]
pub(super) struct Transaction {
    pub(super) producer: i64,
    pub(super) values: Vec<String>,
    pub(super) has_requested_commit: bool,
    /// Whether its commit was acknowledged, and no failover has lost it.
    pub(super) is_committed: bool,
    pub(super) may_be_torn: bool,
}

/// The state that the clients and the scenario share.
#[derive(Default)]
pub(super) struct Records {
    /// The clusters that the clients use.
    pub(super) clusters: &'static [usize],
    pub(super) is_stopping: bool,
    /// It is odd during a step after which members rejoin and transactional producers restart.
    pub(super) restarts: u64,
    /// How many rounds each running client has completed.
    pub(super) rounds: BTreeMap<u32, u64>,
    pub(super) failure: Option<String>,
    /// The records that were acknowledged or consumed, by partition and offset.
    pub(super) known: BTreeMap<(usize, usize), Record>,
    pub(super) transactions: Vec<Transaction>,
    /// The producer ID and epoch that each transactional ID had last.
    pub(super) producers: BTreeMap<&'static str, (i64, i16)>,
    /// The IDs of idempotent producers.
    pub(super) producer_ids: BTreeSet<i64>,
    pub(super) values: u64,
    /// Whether retention has deleted records.
    pub(super) has_expired_records: bool,
}

impl Records {
    pub(super) fn next_value(&mut self) -> String {
        self.values += 1;
        format!("record-{:07}", self.values)
    }

    pub(super) fn note(&mut self, partition: i32, offset: i64, record: Record) -> Result<(), String> {
        match self.known.insert((partition as usize, offset as usize), record.clone()) {
            Some(other) if other != record => {
                Err(format!("offset {offset} of partition {partition} is both {other:?} and {record:?}"))
            }
            _ => Ok(()),
        }
    }

    /// Checks that every known record is at its offset, that none occurs twice, and that transactions are atomic.
    pub(super) fn check(&self, logs: &[Log]) -> Result<(), String> {
        for (&(partition, offset), record) in &self.known {
            let found = logs[partition].records.get(offset);
            if found != Some(record) {
                return Err(format!(
                    "offset {offset} of partition {partition} was {record:?}, and is {found:?}"
                ));
            }
        }
        let committed = committed_values(logs)?;
        for transaction in &self.transactions {
            let is_valid = match transaction.values.iter().filter(|it| committed.contains(it)).count() {
                0 => !transaction.is_committed,
                count => {
                    transaction.has_requested_commit
                        && (count == transaction.values.len() || transaction.may_be_torn)
                }
            };
            if !is_valid {
                let visible: Vec<_> = transaction.values.iter().filter(|it| committed.contains(it)).collect();
                return Err(format!("of {transaction:?}, {visible:?} are committed"));
            }
        }
        Ok(())
    }
}

/// The values of committed transactions.
pub(super) fn committed_values(logs: &[Log]) -> Result<BTreeSet<&String>, String> {
    let (mut all, mut committed) = (BTreeSet::new(), BTreeSet::new());
    for log in logs {
        let mut open = BTreeMap::<i64, Vec<&String>>::new();
        for record in &log.records {
            match record {
                Record::Data { value, .. } if !all.insert(value) => {
                    return Err(format!("{value} occurs twice"));
                }
                Record::Data { producer, value } => open.entry(*producer).or_default().push(value),
                Record::Marker { producer, commits } => {
                    committed.extend(open.remove(producer).filter(|_| *commits).unwrap_or_default())
                }
            }
        }
    }
    Ok(committed)
}

/// Checks that two clusters have the same records as far as both have any.
pub(super) fn check_agreement(one: &[Log], other: &[Log]) -> Result<(), String> {
    for (partition, (one, other)) in one.iter().zip(other).enumerate() {
        if let Some((offset, pair)) =
            one.records.iter().zip(&other.records).enumerate().find(|(_, (a, b))| a != b)
        {
            return Err(format!("the clusters differ at offset {offset} of partition {partition}: {pair:?}"));
        }
    }
    Ok(())
}
