//! `loss`: lists and acknowledges the losses of all brokers, and restores topics from their stray directories.
//!
//! Invariant: the command exits with 1 if a broker could not be queried, because that broker may have more to report.
use crate::failure::{Failure, explained};
use crate::output::{Output, counted, listed, note, warn};
use crate::target::Context;
use crate::terminal::{Confirmation, is_interactive};
use crate::units::parse_setting;
use client::kafka::{Broker, Kafka};
use futures_util::future::join_all;
use health::{Loss, LossAction, LossReport, StrayPartition, TopicRestore};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The arguments of `loss`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Losses {
    #[command(subcommand)]
    action: Action,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Action {
    /// Lists the losses that are not acknowledged
    #[command(alias = "ls")]
    List(Filter),
    /// Acknowledges losses, so that the cluster is healthy again and set-aside records can expire
    #[command(alias = "ack")]
    Acknowledge {
        #[command(flatten)]
        filter: Filter,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Serves a topic again that the znodes lost in a revert, from its stray directories
    Restore(Restore),
}

#[derive(Clone, Debug, clap::Args)]
struct Filter {
    /// The topic [default: all]
    topic: Option<String>,
    /// Only the losses of this node
    #[arg(long, value_name = "ID")]
    node: Option<i32>,
}

#[derive(Clone, Debug, clap::Args)]
struct Restore {
    /// The name that the topic had
    topic: String,
    /// Topic settings [default: cleanup.policy=delete retention.ms=-1 retention.bytes=-1]
    #[arg(value_name = "KEY=VALUE", value_parser = parse_setting)]
    settings: Vec<(String, String)>,
    /// Restores the topic under another name
    #[arg(long = "as", value_name = "NAME")]
    new_name: Option<String>,
    /// Selects one of several lost topics with the same name
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    topic_id: Option<String>,
    /// Continues without the brokers that are down, and creates empty partitions for those that no broker has
    #[arg(long)]
    allow_missing: bool,
}

/// What the brokers report.
struct Reports {
    brokers: Vec<(Broker, LossReport)>,
    /// Why the other brokers have no report.
    errors: Vec<String>,
}

impl Losses {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        let kafka = context.kafka()?;
        match self.action {
            Action::List(filter) => {
                let reports = filter.collect(&kafka).await?;
                out.show(&reports.rows(out.is_json).into())?;
                reports.into_result()
            }
            Action::Acknowledge { filter, confirmation } => {
                acknowledge(&kafka, filter.collect(&kafka).await?, confirmation, out).await
            }
            Action::Restore(restore) => restore.run(&kafka, out).await,
        }
    }
}

impl Filter {
    async fn collect(&self, kafka: &Kafka) -> Result<Reports, Failure> {
        let cluster = kafka.cluster_with(&[]).await?;
        let is_selected = |id: i32| self.node.is_none_or(|node| node == id);
        let members = kafka.levels(&cluster).await.into_iter().flat_map(|levels| levels.nodes);
        let stopped = members.filter(|it| is_selected(it.id) && cluster.address_of(it.id).is_none());
        let errors = stopped.map(|it| format!("broker {} is not running", it.id)).collect();
        let mut reports = Reports { brokers: Vec::new(), errors };
        let selected = cluster.brokers.iter().filter(|broker| is_selected(broker.id));
        let query = async |broker: &Broker| (broker.clone(), kafka.at(broker.address.clone()).losses().await);
        for (broker, response) in join_all(selected.map(query)).await {
            match response {
                Ok(mut report) => {
                    report.losses.retain(|loss| self.selects(loss));
                    reports.brokers.push((broker, report));
                }
                Err(error) if error.is_cluster_authorization_error() => return Err(error.into()),
                Err(error) => reports.errors.push(format!("broker {}: {}", broker.id, explained(&error))),
            }
        }
        reports.brokers.sort_by_key(|(broker, _)| broker.id);
        match self.node.filter(|_| reports.brokers.is_empty() && reports.errors.is_empty()) {
            Some(id) => Err(Failure::Missing(format!("there is no broker {id}"))),
            None => Ok(reports),
        }
    }

    fn selects(&self, loss: &Loss) -> bool {
        let topic = loss.partition.rsplit_once('-').map(|(topic, _)| topic);
        self.topic.as_deref().is_none_or(|wanted| topic == Some(wanted))
    }
}

impl Reports {
    fn rows(&self, is_json: bool) -> Vec<Value> {
        let of_broker = self.brokers.iter().map(|(broker, report)| (broker.id, &report.losses));
        of_broker.flat_map(|(node, losses)| losses.iter().map(move |loss| row(node, loss, is_json))).collect()
    }

    fn into_result(self) -> Result<(), Failure> {
        match self.errors.is_empty() {
            true => Ok(()),
            false => Err(Failure::Failed(format!("other losses may remain: {}", self.errors.join("; ")))),
        }
    }
}

fn row(node: i32, Loss { kind, partition, directory, events }: &Loss, is_json: bool) -> Value {
    match is_json {
        true => {
            json!({"node": node, "kind": kind, "partition": partition, "directory": directory, "events": events})
        }
        false => json!({"node": node, "kind": kind, "partition": partition, "last_event": events.last()}),
    }
}

async fn acknowledge(
    kafka: &Kafka,
    mut reports: Reports,
    confirmation: Confirmation,
    out: &mut Output,
) -> Result<(), Failure> {
    let rows = reports.rows(false);
    if !rows.is_empty() {
        if !confirmation.yes && is_interactive() && !out.is_json {
            out.show(&rows.clone().into())?;
            out.flush()?;
        }
        confirmation
            .to(&format!("acknowledge {}, after which set-aside records expire", losses(rows.len())))?;
    }
    let mut acknowledged = Vec::new();
    for (broker, LossReport { losses, .. }) in reports.brokers.iter().filter(|it| !it.1.losses.is_empty()) {
        let action = LossAction::Acknowledge { losses: losses.clone() };
        let remaining = match kafka.at(broker.address.clone()).resolve_losses(&action).await {
            Ok(report) => report.losses,
            Err(error) => {
                reports.errors.push(format!("broker {}: {}", broker.id, explained(&error)));
                continue;
            }
        };
        let remaining: BTreeSet<_> = remaining.iter().map(|it| (&it.kind, &it.directory)).collect();
        for loss in losses {
            match remaining.contains(&(&loss.kind, &loss.directory)) {
                true => {
                    reports.errors.push(format!("broker {} has a new loss in {}", broker.id, loss.partition))
                }
                false => acknowledged.push(row(broker.id, loss, true)),
            }
        }
    }
    let sentence = format!("Acknowledged {}.", losses(acknowledged.len()));
    out.done(&sentence, &json!({"acknowledged": acknowledged}))?;
    reports.into_result()
}

fn losses(count: usize) -> String {
    format!("{count} {}", if count == 1 { "loss" } else { "losses" })
}

impl Restore {
    async fn run(self, kafka: &Kafka, out: &mut Output) -> Result<(), Failure> {
        let Reports { brokers, errors } = Filter { topic: None, node: None }.collect(kafka).await?;
        if !errors.is_empty() && !self.allow_missing {
            return Err(Failure::Failed(format!(
                "nothing was changed, because a broker without a report may have the most records: {}. Start it, or add \
                 --allow-missing",
                errors.join("; ")
            )));
        }
        errors.iter().for_each(warn);
        let strays = brokers
            .iter()
            .flat_map(|(broker, report)| report.stray_partitions.iter().map(|it| (broker.id, it)));
        let restore = self.plan(strays.filter(|(_, stray)| stray.topic == self.topic).collect())?;
        let (name, topic_id) = (restore.topic.clone(), restore.topic_id.clone());
        let partitions: BTreeSet<i32> = restore.replicas.iter().map(|(partition, _)| *partition).collect();
        let (broker, _) = brokers.first().ok_or_else(|| Failure::Failed("no broker responded".to_owned()))?;
        let is_new = kafka.at(broker.address.clone()).topic(&name).await.is_err();
        kafka.at(broker.address.clone()).resolve_losses(&LossAction::Restore(restore)).await?;
        if is_new && self.settings.is_empty() {
            note(&format!(
                "the topic's settings were lost, so its records do not expire; set them with `zoolog topic set {name}`"
            ));
        }
        let sentence = format!("Restored {} of {name}.", counted(partitions.len(), "partition"));
        out.done(&sentence, &json!({"topic": name, "topic_id": topic_id, "partitions": partitions}))
    }

    /// The request for the directories that had the topic's name, each with its broker.
    fn plan(&self, mut strays: Vec<(i32, &StrayPartition)>) -> Result<TopicRestore, Failure> {
        let topic = &self.topic;
        let mut ids: BTreeSet<&String> = strays.iter().filter_map(|(_, it)| it.topic_id.as_ref()).collect();
        ids.retain(|id| self.topic_id.as_ref().is_none_or(|wanted| wanted == *id));
        if strays.is_empty() || (ids.is_empty() && self.topic_id.is_some()) {
            return Err(Failure::Missing(format!("no broker has a stray directory of such a topic {topic}")));
        }
        if ids.len() > 1 {
            let ids = listed(ids);
            return Err(Failure::Usage(format!(
                "several topics had the name {topic}; select one with --topic-id: {ids}"
            )));
        }
        let topic_id = ids.pop_first().cloned();
        strays.retain(|(_, it)| it.topic_id.is_none() || it.topic_id == topic_id);
        Ok(TopicRestore {
            topic: self.new_name.as_ref().unwrap_or(topic).clone(),
            topic_id,
            replicas: strays.iter().map(|(broker, it)| (it.partition, *broker)).collect(),
            configs: self.settings.clone(),
            allow_missing: self.allow_missing,
        })
    }
}
