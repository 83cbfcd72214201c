//! `partition`: lists and moves partitions, cancels moves and elects leaders.
use crate::diagnosis;
use crate::failure::Failure;
use crate::output::{Output, counted, listed, note, warn};
use crate::replication::{self, ReassignOptions, Targets};
use crate::target::Context;
use crate::terminal::Confirmation;
use client::kafka::{Kafka, Partition};
use health::PartitionState;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The arguments of `partition`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Partitions {
    #[command(subcommand)]
    action: Action,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Action {
    /// Lists partitions with their replicas and reassignments
    #[command(alias = "ls")]
    List(List),
    /// Moves partitions to other nodes
    #[command(alias = "reassign")]
    Move {
        /// The topic
        topic: String,
        /// The partitions
        #[arg(required = true, value_name = "PARTITION", value_delimiter = ',')]
        partitions: Vec<i32>,
        /// All new replicas; the first is the preferred leader
        #[arg(long, alias = "replicas", required = true, value_name = "NODE,...", value_delimiter = ',')]
        to: Vec<i32>,
        #[command(flatten)]
        options: ReassignOptions,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Cancels reassignments and restores the previous replicas
    #[command(mut_arg("topic", |topic| topic.required(true).help("The topic")))]
    Cancel(Scope),
    /// Moves leadership to the preferred replicas
    Elect {
        #[command(flatten)]
        scope: Scope,
        /// Instead, elects replicas outside the ISR for offline partitions, which can lose records
        #[arg(long)]
        unclean: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

#[derive(Clone, Debug, Default, clap::Args)]
struct Scope {
    /// The topic [default: all]
    #[arg(index = 1)]
    topic: Option<String>,
    /// The partitions [default: all]
    #[arg(index = 2, value_name = "PARTITION", value_delimiter = ',')]
    partitions: Vec<i32>,
}

/// Selects partitions by their health.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub(crate) struct Health {
    /// Only those with a replica outside the ISR, except the new replicas of reassignments
    #[arg(long, alias = "under-replicated-partitions")]
    under_replicated: bool,
    /// Only those that lack a leader
    #[arg(long, alias = "unavailable-partitions")]
    offline: bool,
}

impl Health {
    pub(crate) const UNHEALTHY: Health = Health { under_replicated: true, offline: true };

    pub(crate) fn is_set(self) -> bool {
        self.under_replicated || self.offline
    }

    pub(crate) fn matches(self, partition: &Partition) -> bool {
        !self.is_set()
            || (self.offline && partition.replication(0).is(PartitionState::Offline))
            || (self.under_replicated && partition.is_under_replicated())
    }
}

/// The arguments of `partition list`.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct List {
    #[command(flatten)]
    scope: Scope,
    #[command(flatten)]
    health: Health,
    /// Only those that are being reassigned
    #[arg(long)]
    reassigning: bool,
    /// Only those with a replica on this node
    #[arg(long, value_name = "ID")]
    node: Option<i32>,
}

impl Scope {
    async fn find(&self, kafka: &Kafka) -> Result<BTreeMap<(String, i32), Partition>, Failure> {
        let cluster = match &self.topic {
            Some(topic) => kafka.cluster_with(&[topic]).await?,
            None => kafka.cluster().await?,
        };
        let mut found = BTreeMap::new();
        for topic in cluster.topics {
            if let Some(index) =
                self.partitions.iter().find(|index| !topic.partitions.iter().any(|it| it.index == **index))
            {
                return Err(Failure::Missing(format!(
                    "there is no partition {index} of the topic {}",
                    topic.name
                )));
            }
            let chosen = topic
                .partitions
                .into_iter()
                .filter(|it| self.partitions.is_empty() || self.partitions.contains(&it.index));
            found.extend(chosen.map(|it| ((topic.name.clone(), it.index), it)));
        }
        Ok(found)
    }
}

impl List {
    pub(crate) async fn rows(&self, kafka: &Kafka) -> Result<Value, Failure> {
        let mut partitions = self.scope.find(kafka).await?;
        let ongoing = match kafka.on_controller(async |broker| broker.reassignments().await).await {
            Err(error) if !self.reassigning => {
                warn(format!("reassignments are not shown: {error}"));
                BTreeMap::new()
            }
            ongoing => ongoing?,
        };
        partitions.retain(|key, it| {
            it.adding = ongoing.get(key).map(|it| it.adding_replicas.clone()).unwrap_or_default();
            self.health.matches(it)
                && (!self.reassigning || ongoing.contains_key(key))
                && self.node.is_none_or(|id| it.replicas.contains(&id))
        });
        let rows = partitions.iter().map(|(key, partition)| {
            let mut row = row(&key.0, partition);
            row["adding"] = json!(ongoing.get(key).map(|it| &it.adding_replicas));
            row["removing"] = json!(ongoing.get(key).map(|it| &it.removing_replicas));
            row
        });
        Ok(rows.collect())
    }
}

pub(crate) fn row(topic: &str, partition: &Partition) -> Value {
    json!({
        "topic": topic,
        "partition": partition.index,
        "leader": (partition.leader >= 0).then_some(partition.leader),
        "replicas": partition.replicas,
        "in_sync": partition.in_sync,
    })
}

impl Partitions {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        let kafka = diagnosis::client(context, matches!(self.action, Action::List(_))).await?;
        match self.action {
            Action::List(list) => out.show(&list.rows(&kafka).await?),
            Action::Move { topic, partitions, to, options, confirmation } => {
                let found = Scope { topic: Some(topic.clone()), partitions }.find(&kafka).await?;
                let targets: Targets = found.values().map(|it| (it.index, to.clone())).collect();
                let cluster = kafka.cluster_with(&[]).await?;
                for id in to.iter().filter(|id| cluster.address_of(**id).is_none()) {
                    warn(format!("node {id} is not running; a move to it cannot complete"));
                }
                replication::confirm(&kafka, &topic, &targets, confirmation).await?;
                replication::apply(&kafka, &topic, &targets, options).await?;
                out.show(&found.values().map(|it| json!({"topic": topic, "partition": it.index, "from": it.replicas, "to": to})).collect())
            }
            Action::Cancel(scope) => {
                let topic = scope.topic.unwrap_or_default();
                let is_selected = |index| scope.partitions.is_empty() || scope.partitions.contains(&index);
                match replication::cancel(&kafka, &topic, is_selected).await? {
                    0 => {
                        Err(Failure::Missing(format!("there is no such reassignment of {topic} in progress")))
                    }
                    count => out.done(
                        &format!("Cancelled {}.", counted(count, "reassignment")),
                        &json!({"topic": topic, "cancelled": count}),
                    ),
                }
            }
            Action::Elect { scope, unclean, confirmation } => {
                elect(&kafka, &scope, unclean, confirmation, out).await
            }
        }
    }
}

async fn elect(
    kafka: &Kafka,
    scope: &Scope,
    is_unclean: bool,
    confirmation: Confirmation,
    out: &mut Output,
) -> Result<(), Failure> {
    let mut found = scope.find(kafka).await?;
    // The quorum elects the leader of `__znodes`.
    found.retain(|(topic, _), it| {
        topic != "__znodes"
            && if is_unclean { it.leader < 0 } else { it.replicas.first() != Some(&it.leader) }
    });
    let keys: Vec<_> = found.into_keys().collect();
    if is_unclean && !keys.is_empty() {
        diagnosis::warn_of_unreachable_nodes(kafka, |_| true).await;
        let names = listed(keys.iter().map(|(topic, index)| format!("{topic}-{index}")));
        confirmation.to(&format!(
            "elect replicas outside the ISR for {names}, and permanently lose the records that they lack"
        ))?;
    }
    let mut errors = Vec::new();
    for topic in keys.chunk_by(|one, other| one.0 == other.0) {
        let indexes: Vec<i32> = topic.iter().map(|key| key.1).collect();
        errors.extend(
            kafka
                .on_controller(async |broker| broker.elect_leaders(&topic[0].0, &indexes, is_unclean).await)
                .await?,
        );
    }
    errors.iter().for_each(|error| note(&error.to_string()));
    let count = keys.len().saturating_sub(errors.len());
    if is_unclean && count > 0 {
        note(
            "In a compacted topic, a group may have skipped a key whose latest record is now lost. If it needs every key, run \
             `zoolog group seek GROUP start TOPIC`.",
        );
    }
    out.done(
        &format!("Elected {}.", counted(count, "leader")),
        &json!({"elected": count, "failed": errors.len()}),
    )?;
    if errors.is_empty() { Ok(()) } else { Err(Failure::Reported(1)) }
}
