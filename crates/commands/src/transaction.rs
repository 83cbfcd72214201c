//! `transaction`: lists, shows and aborts transactions, and finds hanging ones.
//!
//! Invariant: a transaction that its coordinator reports is aborted only through that coordinator, so that it stays atomic.
//! ACLs filter what a client sees, so the partition's leader decides whether a transaction hangs.
use crate::failure::Failure;
use crate::output::{Output, listed, warn};
use crate::target::Context;
use crate::terminal::Confirmation;
use crate::{diagnosis, time, units};
use base::{Clock as _, SystemClock};
use client::kafka::{Kafka, OpenTransaction, Transaction};
use serde_json::{Value, json};

/// The arguments of `transaction`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Transactions {
    #[command(subcommand)]
    action: Action,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Action {
    /// Lists the open transactions
    #[command(alias = "ls")]
    List {
        /// Includes transactional IDs without an open transaction
        #[arg(short, long)]
        all: bool,
    },
    /// Shows the state and the partitions of a transactional ID
    #[command(alias = "describe")]
    Show {
        /// The transactional ID
        id: String,
    },
    /// Lists transactions that are open in a partition but unknown to their coordinator
    FindHanging {
        /// The topic [default: all]
        topic: Option<String>,
        /// Only those without a record for this long; use transaction.max.timeout.ms
        #[arg(long, value_name = "DURATION", default_value = "15m", value_parser = units::milliseconds)]
        older_than: i64,
    },
    /// Aborts an open transaction and fences its producer, or aborts a hanging transaction in one partition
    Abort {
        /// The transactional ID
        #[arg(conflicts_with_all = ["topic", "partition", "start_offset"])]
        id: Option<String>,
        /// The topic of a hanging transaction
        #[arg(long)]
        topic: Option<String>,
        /// Its partition
        #[arg(short, long, value_name = "NUMBER")]
        partition: Option<i32>,
        /// Its first offset, as find-hanging prints it
        #[arg(long, value_name = "OFFSET")]
        start_offset: Option<i64>,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

impl Transactions {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        let kafka = diagnosis::client(context, !matches!(self.action, Action::Abort { .. })).await?;
        match self.action {
            Action::List { all } => {
                let transactions = kafka.transactions(!all).await?;
                // Naming the topic would be a denied request for a client that may not describe it.
                if let Ok(cluster) = kafka.cluster().await {
                    diagnosis::warn_of_offline_coordinators(&cluster, "__transaction_state", "transactions");
                }
                out.show(&transactions.iter().map(row).collect())
            }
            Action::Show { id } => {
                let transaction = kafka.transaction(&id).await?;
                let mut fields = row(&transaction);
                fields["partitions"] = partitions(&transaction)
                    .map(|(topic, index)| json!({"topic": topic, "partition": index}))
                    .collect();
                out.show(&fields)
            }
            Action::FindHanging { topic, older_than } => {
                out.show(&find_hanging(&kafka, topic.as_deref(), older_than).await?)
            }
            Action::Abort { id: Some(id), confirmation, .. } => {
                abort(&kafka, &id, confirmation).await?;
                let sentence = format!("Aborted the transaction of {id}, and fenced its producer.");
                out.done(&sentence, &json!({"transactional_id": id, "aborted": true}))
            }
            Action::Abort {
                topic: Some(topic),
                partition: Some(index),
                start_offset: Some(offset),
                confirmation,
                ..
            } => {
                let open = hanging_at(&kafka, &topic, index, offset).await?;
                let subject = format!("the transaction at offset {offset} of {topic}-{index}");
                confirmation.to(&format!("abort {subject}"))?;
                if !kafka.abort_if_hanging(&open).await? {
                    abort_at_older_leader(&kafka, &topic, index, offset).await?;
                }
                let result =
                    json!({"topic": topic, "partition": index, "start_offset": offset, "aborted": true});
                out.done(&format!("Aborted {subject}."), &result)
            }
            Action::Abort { .. } => Err(Failure::Usage(
                "specify a transactional ID, or --topic, --partition and --start-offset".to_owned(),
            )),
        }
    }
}

fn partitions(transaction: &Transaction) -> impl Iterator<Item = (&str, i32)> {
    transaction.topics.iter().flat_map(|it| it.partitions.iter().map(move |index| (&*it.topic, *index)))
}

fn row(transaction: &Transaction) -> Value {
    let started =
        Some(transaction.transaction_start_time_ms).filter(|ms| *ms >= 0 && !transaction.topics.is_empty());
    json!({
        "transactional_id": &*transaction.transactional_id,
        "state": &*transaction.transaction_state,
        "producer_id": transaction.producer_id,
        "epoch": transaction.producer_epoch,
        "age_ms": started.map(|ms| (SystemClock::new().wall_ms() - ms).max(0)),
        "timeout_ms": transaction.transaction_timeout_ms,
        "topics": transaction.topics.iter().map(|it| &*it.topic).collect::<Value>(),
    })
}

async fn abort(kafka: &Kafka, id: &str, confirmation: Confirmation) -> Result<(), Failure> {
    let ongoing = async || match kafka.transaction(id).await? {
        found if &*found.transaction_state == "Ongoing" => Ok(found),
        found => Err(Failure::Failed(format!(
            "{id} has no transaction that can be aborted: its state is {}",
            found.transaction_state
        ))),
    };
    let transaction = ongoing().await?;
    let names = listed(partitions(&transaction).map(|(topic, index)| format!("{topic}-{index}")));
    confirmation.to(&format!("abort the transaction of {id} in {names} and fence its producer"))?;
    if ongoing().await?.transaction_start_time_ms != transaction.transaction_start_time_ms {
        return Err(Failure::Failed(format!(
            "nothing was changed: {id} has ended that transaction and begun another"
        )));
    }
    Ok(kafka.fence_producer(&transaction).await?)
}

/// The transaction at a coordinator that will end `open`.
fn owner<'a>(known: &'a [Transaction], open: &OpenTransaction) -> Option<&'a Transaction> {
    let includes = |it: &Transaction| partitions(it).any(|key| key == (&*open.topic, open.partition));
    known.iter().find(|it| it.producer_id == open.producer.producer_id && includes(it))
}

/// A transaction that ends normally leaves its coordinator's list too, so it hangs only if it is open before and after that list.
async fn is_still_open(kafka: &Kafka, open: &OpenTransaction) -> Result<bool, Failure> {
    let now = kafka.open_transactions(&open.topic, &[open.partition]).await?;
    Ok(now.iter().any(|it| it.producer.current_txn_start_offset == open.producer.current_txn_start_offset))
}

async fn find_hanging(kafka: &Kafka, topic: Option<&str>, older_than_ms: i64) -> Result<Value, Failure> {
    let cluster = match topic {
        Some(topic) => kafka.cluster_with(&[topic]).await?,
        None => kafka.cluster().await?,
    };
    let mut candidates = Vec::new();
    for topic in cluster.topics.iter().filter(|topic| topic.name != "__znodes") {
        let indexes: Vec<i32> = topic.partitions.iter().map(|it| it.index).collect();
        candidates.extend(kafka.open_transactions(&topic.name, &indexes).await?);
    }
    let (known, mut rows) = (kafka.transactions(true).await?, Vec::new());
    for open in &candidates {
        let idle_ms = SystemClock::new().wall_ms().saturating_sub(open.producer.last_timestamp).max(0);
        if idle_ms >= older_than_ms && owner(&known, open).is_none() && is_still_open(kafka, open).await? {
            rows.push(json!({
                "topic": open.topic,
                "partition": open.partition,
                "start_offset": open.producer.current_txn_start_offset,
                "producer_id": open.producer.producer_id,
                "epoch": open.producer.producer_epoch,
                "last_record": time::format(open.producer.last_timestamp),
            }));
        }
    }
    if !rows.is_empty() && !kafka.may_describe_all_transactions().await? {
        warn("these transactions may not be hanging, because ACLs can hide their transactional IDs from you");
    }
    Ok(rows.into())
}

/// Aborts a transaction at a leader that cannot check whether it hangs. That needs a list of transactions that no ACL has filtered.
async fn abort_at_older_leader(kafka: &Kafka, topic: &str, index: i32, offset: i64) -> Result<(), Failure> {
    if !kafka.may_describe_all_transactions().await? {
        return Err(Failure::Failed(format!(
            "nothing was changed: the leader of {topic}-{index} cannot check whether that transaction is hanging, and you may not \
             describe all transactional IDs; run the command as a super user, or upgrade the leader"
        )));
    }
    // It may have ended during the prompt.
    Ok(kafka.write_abort_marker(&hanging_at(kafka, topic, index, offset).await?).await?)
}

async fn hanging_at(kafka: &Kafka, topic: &str, index: i32, offset: i64) -> Result<OpenTransaction, Failure> {
    let missing =
        || Failure::Missing(format!("no open transaction starts at offset {offset} of {topic}-{index}"));
    let mut all = kafka.open_transactions(topic, &[index]).await?.into_iter();
    let open = all.find(|it| it.producer.current_txn_start_offset == offset).ok_or_else(missing)?;
    if let Some(Transaction { transactional_id: id, .. }) = owner(&kafka.transactions(true).await?, &open) {
        return Err(Failure::Failed(format!(
            "that transaction is not hanging; abort it in all its partitions with `zoolog transaction abort {id}`"
        )));
    }
    if is_still_open(kafka, &open).await? { Ok(open) } else { Err(missing()) }
}
