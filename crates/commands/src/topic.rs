//! `topic`: lists, shows, creates, changes and deletes topics.
use crate::config::{self, Changes, parse_setting};
use crate::failure::Failure;
use crate::output::Output;
use crate::target::Context;
use crate::terminal::Confirmation;
use client::kafka::{Isolation, Kafka, NewTopic, OffsetSpec, Resource, Source, Topic};
use serde_json::{Value, json};

/// The arguments of `topic`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Topics {
    #[command(subcommand)]
    deed: Deed,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Deed {
    /// Lists the topics
    List {
        /// Includes internal topics
        #[arg(short, long)]
        all: bool,
    },
    /// Shows the partitions and the settings of a topic
    #[command(alias = "describe")]
    Show {
        /// The topic
        topic: String,
        /// Includes settings that have their default value
        #[arg(short, long)]
        all: bool,
    },
    /// Creates a topic
    Create(Create),
    /// Changes a topic's settings or adds partitions
    Set {
        /// The topic
        topic: String,
        #[command(flatten)]
        changes: Changes,
        /// The new partition count; this changes the mapping of keys to partitions
        #[arg(short, long, value_name = "COUNT", value_parser = clap::value_parser!(i32).range(1..))]
        partitions: Option<i32>,
    },
    /// Deletes topics with their records
    Delete {
        /// The topics
        #[arg(required = true, value_name = "TOPIC")]
        topics: Vec<String>,
        #[command(flatten)]
        consent: Confirmation,
    },
}

#[derive(Clone, Debug, clap::Args)]
struct Create {
    /// The topic name
    topic: String,
    /// Topic settings, such as retention.ms=60000
    #[arg(value_name = "KEY=VALUE", value_parser = parse_setting)]
    settings: Vec<(String, String)>,
    /// The number of partitions [default: num.partitions]
    #[arg(short, long, value_name = "COUNT", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// The replication factor [default: default.replication.factor]
    #[arg(short, long, alias = "replication-factor", value_name = "COUNT", value_parser = clap::value_parser!(i16).range(1..))]
    replicas: Option<i16>,
    /// Succeeds if the topic already exists
    #[arg(long)]
    if_not_exists: bool,
}

impl Topics {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        let kafka = context.kafka()?;
        match self.deed {
            Deed::List { all } => {
                let topics = kafka.cluster().await?.topics;
                out.show(&topics.iter().filter(|topic| all || !topic.is_internal).map(summary).collect())
            }
            Deed::Show { topic, all } => out.show(&details(&kafka, &topic, all).await?),
            Deed::Create(create) => create.run(&kafka, out).await,
            Deed::Set { topic, changes, partitions } => {
                let changes = changes.list();
                if changes.is_empty() && partitions.is_none() {
                    return Err(Failure::Usage(
                        "specify a change: KEY=VALUE, --unset or --partitions".to_owned(),
                    ));
                }
                if !changes.is_empty() {
                    kafka.change_settings(Resource::Topic(&topic), &changes).await?;
                }
                if let Some(count) = partitions {
                    kafka.grow_topic(&topic, count).await?;
                }
                out.done(&format!("Changed topic {topic}."), &json!({"topic": topic, "changed": true}))
            }
            Deed::Delete { topics, consent } => {
                kafka.cluster_with(&topics.iter().map(String::as_str).collect::<Vec<_>>()).await?;
                consent.to(&format!("delete {} with all records", topics.join(", ")))?;
                for topic in topics {
                    kafka.delete_topic(&topic).await?;
                    out.done(&format!("Deleted topic {topic}."), &json!({"topic": topic, "deleted": true}))?;
                }
                Ok(())
            }
        }
    }
}

impl Create {
    async fn run(self, kafka: &Kafka, out: &mut Output) -> Result<(), Failure> {
        let Create { topic: name, settings, partitions, replicas, if_not_exists } = self;
        let new = NewTopic { name, partitions, replicas, settings };
        let (sentence, is_new) = match kafka.create_topic(&new).await {
            Ok(()) => (format!("Created topic {}.", new.name), true),
            Err(error) if if_not_exists && error.is_present() => {
                (format!("Topic {} exists.", new.name), false)
            }
            Err(error) => return Err(error.into()),
        };
        out.done(&sentence, &json!({"topic": new.name, "created": is_new}))
    }
}

fn summary(topic: &Topic) -> Value {
    let partitions = || topic.partitions.iter();
    json!({
        "topic": topic.name,
        "partitions": topic.partitions.len(),
        "replicas": partitions().map(|partition| partition.replicas.len()).max(),
        "offline": partitions().filter(|partition| partition.leader < 0).count(),
        "under_replicated": partitions().filter(|it| it.in_sync.len() < it.replicas.len()).count(),
    })
}

async fn details(kafka: &Kafka, name: &str, has_defaults: bool) -> Result<Value, Failure> {
    let cluster = kafka.cluster_with(&[name]).await?;
    let topic = cluster.topic(name)?;
    let led: Vec<i32> = topic.partitions.iter().filter(|it| it.leader >= 0).map(|it| it.index).collect();
    let starts = kafka.offsets(name, &led, OffsetSpec::Start, Isolation::Uncommitted).await?;
    let ends = kafka.offsets(name, &led, OffsetSpec::End, Isolation::Uncommitted).await?;
    let partitions = topic.partitions.iter().map(|partition| {
        json!({
            "partition": partition.index,
            "leader": (partition.leader >= 0).then_some(partition.leader),
            "replicas": partition.replicas,
            "in_sync": partition.in_sync,
            "start": starts.get(&partition.index),
            "end": ends.get(&partition.index),
        })
    });
    let mut details = json!({
        "topic": name,
        "id": (!topic.id.is_nil()).then(|| log::id::format_id(topic.id)),
        "partitions": partitions.collect::<Value>(),
    });
    match kafka.settings(Resource::Topic(name)).await {
        Ok(settings) => {
            let shown = settings.iter().filter(|setting| has_defaults || setting.source != Source::Default);
            details["settings"] = shown.map(config::row).collect();
        }
        // Who may read a topic need not see its settings.
        Err(error @ client::Error::Kafka { .. }) => {
            crate::output::note(&format!("cannot show the topic configuration: {error}"))
        }
        Err(error) => return Err(error.into()),
    }
    Ok(details)
}
