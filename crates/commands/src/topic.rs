//! `topic`: lists, shows, creates, changes and deletes topics.
use crate::config::{self, Changes};
use crate::diagnosis;
use crate::failure::Failure;
use crate::output::{Output, counted, warn};
use crate::partition::Health;
use crate::replication::{self, ReassignOptions};
use crate::setting_effects::{self, Change};
use crate::target::Context;
use crate::terminal::Confirmation;
use crate::units::parse_setting;
use base::{Clock as _, SystemClock};
use client::kafka::{Cluster, Isolation, Kafka, NewTopic, OffsetSpec, Resource, Size, Sizes, Source, Topic};
use futures_util::future::join_all;
use regex::Regex;
use serde_json::{Value, json};

/// Health checks list topics, so an unresponsive broker must not delay the list for long.
const SIZE_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(3);

/// The arguments of `topic`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Topics {
    #[command(subcommand)]
    action: Action,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Action {
    /// Lists the topics with their health and size
    #[command(alias = "ls")]
    List {
        /// Only topics whose name matches this regular expression
        #[arg(value_parser = Regex::new)]
        pattern: Option<Regex>,
        #[command(flatten)]
        health: Health,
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
    /// Changes a topic's settings, partition count or replication factor
    #[command(alias = "alter")]
    Set(Set),
    /// Deletes the records before an offset or a time
    #[command(alias = "trim-prefix")]
    DeleteRecords(crate::delete_records::DeleteRecords),
    /// Deletes topics with their records
    #[command(alias = "rm")]
    Delete {
        /// The topics
        #[arg(required = true, value_name = "TOPIC")]
        topics: Vec<String>,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

#[derive(Clone, Debug, clap::Args)]
struct Create {
    /// The topic name
    topic: String,
    /// Topic settings, such as retention.ms=7d
    #[arg(value_name = "KEY=VALUE", value_parser = parse_setting)]
    settings: Vec<(String, String)>,
    /// The same as a KEY=VALUE argument
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = parse_setting)]
    config: Vec<(String, String)>,
    /// The number of partitions [default: num.partitions]
    #[arg(short, long, value_name = "COUNT", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// The replication factor [default: default.replication.factor, which is 3 or the number of brokers]
    #[arg(short, long, alias = "replication-factor", value_name = "COUNT", value_parser = clap::value_parser!(i16).range(1..))]
    replicas: Option<i16>,
    /// Succeeds if the topic already exists
    #[arg(long)]
    if_not_exists: bool,
}

#[derive(Clone, Debug, clap::Args)]
#[command(mut_group("ReassignOptions", |group| group.requires("replicas").conflicts_with_all(["partitions", "settings", "config", "unset"])))]
struct Set {
    /// The topic
    topic: String,
    #[command(flatten)]
    changes: Changes,
    /// The new partition count; this changes the mapping of keys to partitions
    #[arg(short, long, value_name = "COUNT", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// The new replication factor
    #[arg(short, long, alias = "replication-factor", value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
    #[arg(conflicts_with_all = ["partitions", "settings", "config", "unset"])]
    replicas: Option<u16>,
    #[command(flatten)]
    options: ReassignOptions,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl Topics {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        let kafka =
            diagnosis::client(context, matches!(self.action, Action::List { .. } | Action::Show { .. }))
                .await?;
        match self.action {
            Action::List { pattern, health, all } => {
                let mut cluster = kafka.cluster().await?;
                kafka.find_new_replicas(&mut cluster).await;
                cluster.topics.retain(|topic| {
                    let is_selected = if health.is_set() {
                        topic.partitions.iter().any(|it| health.matches(it))
                    } else {
                        all || !topic.is_internal
                    };
                    is_selected && pattern.as_ref().is_none_or(|it| it.is_match(&topic.name))
                });
                out.show(&summaries(&kafka, &cluster).await)
            }
            Action::Show { topic, all } => out.show(&details(&kafka, &topic, all).await?),
            Action::Create(create) => create.run(&kafka, out).await,
            Action::DeleteRecords(deletion) => deletion.run(&kafka, out).await,
            Action::Set(set) => set.run(&kafka, out).await,
            Action::Delete { topics, confirmation } => {
                let cluster =
                    kafka.cluster_with(&topics.iter().map(String::as_str).collect::<Vec<_>>()).await?;
                if let Some(reason) = cluster.topics.iter().find_map(|topic| topic.deletion_refusal()) {
                    return Err(Failure::Failed(reason));
                }
                if !confirmation.yes {
                    let mut losses = Vec::new();
                    for topic in &cluster.topics {
                        let count = count_records(&kafka, topic, OffsetSpec::End).await;
                        losses.push(format!(
                            "{} with {}",
                            topic.name,
                            count.map_or("all records".to_owned(), |it| format!(
                                "up to {}",
                                counted(it, "record")
                            ))
                        ));
                    }
                    confirmation.to(&format!("delete {}", losses.join(", ")))?;
                }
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
        let Create { topic: name, mut settings, config, partitions, replicas, if_not_exists } = self;
        settings.extend(config);
        let changes: Vec<Change> = settings.iter().cloned().map(|(key, value)| (key, Some(value))).collect();
        setting_effects::problems(kafka, Resource::Topic(&name), &changes).await?.0.iter().for_each(warn);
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

impl Set {
    async fn run(self, kafka: &Kafka, out: &mut Output) -> Result<(), Failure> {
        let Set { topic, changes, partitions, replicas, options, confirmation } = self;
        let (is_forced, changes, mut is_changed) = (changes.force, changes.list(), partitions.is_some());
        if changes.is_empty() && partitions.is_none() && replicas.is_none() {
            return Err(Failure::Usage(
                "specify a change: KEY=VALUE, --unset, --partitions or --replicas".to_owned(),
            ));
        }
        if !changes.is_empty() {
            if let Some(loss) = retention_loss(kafka, &topic, &changes).await {
                confirmation.or_warn(&format!("let {topic} delete {loss}"))?;
            }
            is_changed |= setting_effects::apply(kafka, Resource::Topic(&topic), &changes, is_forced).await?;
        }
        if let Some(count) = partitions {
            kafka.grow_topic(&topic, count).await?;
        }
        if let Some(factor) = replicas {
            let targets = replication::plan(kafka, &topic, factor.into()).await?;
            is_changed = !targets.is_empty();
            if is_changed {
                replication::confirm(kafka, &topic, &targets, confirmation).await?;
                replication::apply(kafka, &topic, &targets, options).await?;
            }
        }
        let sentence =
            if is_changed { format!("Changed topic {topic}.") } else { "Nothing was changed.".to_owned() };
        out.done(&sentence, &json!({"topic": topic, "changed": is_changed}))
    }
}

/// The existing records that new settings make deletable, if there are any and this client can tell.
pub(crate) async fn retention_loss(kafka: &Kafka, name: &str, changes: &[Change]) -> Option<String> {
    let is_relevant = |key: &str| ["cleanup.policy", "retention.ms", "retention.bytes"].contains(&key);
    changes.iter().find(|(key, _)| is_relevant(key) || key == setting_effects::TIERED)?;
    let (cluster, settings) =
        (kafka.cluster_with(&[name]).await.ok()?, kafka.settings(Resource::Topic(name)).await.ok()?);
    let topic = cluster.topic(name).ok()?;
    if count_records(kafka, topic, OffsetSpec::End).await == Some(0) {
        return None;
    }
    let old = |key: &str| settings.iter().find(|it| it.key == key)?.value.as_deref();
    let new = |key: &str| changes.iter().rfind(|it| it.0 == key).map_or(old(key), |it| it.1.as_deref());
    let has = |policy: Option<&str>, name: &str| policy.is_some_and(|it| it.contains(name));
    let (before, after) = (old("cleanup.policy"), new("cleanup.policy"));
    let lowered = |key: &str| {
        let limit = |value: Option<&str>, policy| {
            value?.parse::<i64>().ok().filter(|it| *it >= 0 && has(policy, "delete"))
        };
        limit(new(key), after).filter(|new| limit(old(key), before).is_none_or(|old| *new < old))
    };
    let reset = settings
        .iter()
        .filter(|it| is_relevant(&it.key) && it.source == Source::Topic && new(&it.key).is_none());
    let mut losses: Vec<_> = reset.map(|it| format!("records according to the default {}", it.key)).collect();
    if let Some(ms) = lowered("retention.ms") {
        match count_records(kafka, topic, OffsetSpec::Time(SystemClock::new().wall_ms() - ms)).await {
            Some(0) => {}
            Some(count) => losses.push(format!("up to {} older than {ms} ms", counted(count, "record"))),
            None => losses.push(format!("records older than {ms} ms")),
        }
    }
    losses.extend(
        lowered("retention.bytes").map(|bytes| format!("records beyond {bytes} bytes per partition")),
    );
    losses.extend(
        (has(after, "compact") && !has(before, "compact"))
            .then(|| "all but the last record of each key".to_owned()),
    );
    if setting_effects::is_tiered(&settings, &[]) && !setting_effects::is_tiered(&settings, changes) {
        losses.push("all records that are only in tiered storage".to_owned());
    }
    (!losses.is_empty()).then(|| losses.join(" and "))
}

/// The number of offsets before `end`, if all leaders report it.
async fn count_records(kafka: &Kafka, topic: &Topic, end: OffsetSpec) -> Option<i64> {
    let partitions: Vec<i32> =
        topic.partitions.iter().map(|it| (it.leader >= 0).then_some(it.index)).collect::<Option<_>>()?;
    let starts =
        kafka.offsets(&topic.name, &partitions, OffsetSpec::Start, Isolation::Uncommitted).await.ok()?;
    let ends = kafka.offsets(&topic.name, &partitions, end, Isolation::Uncommitted).await.ok()?;
    Some(starts.values().zip(ends.values()).map(|(start, end)| end - start).sum())
}

/// One row per topic. Its size is that of the leader replicas, and null unless all of them report it.
pub(crate) async fn summaries(kafka: &Kafka, cluster: &Cluster) -> Value {
    let sizes = leader_sizes(kafka, cluster).await;
    let has_remote = sizes.has_remote();
    let rows = cluster.topics.iter().map(|topic| {
        let mut row = summary(topic);
        put_size(&mut row, sizes.total(topic), has_remote);
        row
    });
    rows.collect()
}

fn put_size(row: &mut Value, size: Option<Size>, with_remote: bool) {
    row["size_bytes"] = size.map(|it| it.local_bytes).into();
    if with_remote {
        let size = size.unwrap_or_default();
        row["remote_bytes"] = size.remote_bytes.into();
        row["upload_lag_bytes"] = size.upload_lag_bytes.into();
        row["upload_stalled"] = size.remote_bytes.map(|_| size.is_stalled).into();
    }
}

async fn leader_sizes(kafka: &Kafka, cluster: &Cluster) -> Sizes {
    let requests = cluster.brokers.iter().map(async |broker| {
        let all = cluster.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
        let led: Vec<_> = all
            .filter(|(_, it)| it.leader == broker.id)
            .map(|(topic, it)| (&*topic.name, it.index))
            .collect();
        if led.is_empty() {
            return None;
        }
        tokio::time::timeout(SIZE_TIMEOUT, kafka.at(broker.address.clone()).replica_sizes(&led))
            .await
            .ok()?
            .ok()
    });
    let sizes: Sizes = join_all(requests).await.into_iter().flatten().collect();
    if sizes.has_stalled() {
        let _in_time =
            tokio::time::timeout(SIZE_TIMEOUT, diagnosis::announce_stalled_uploads(kafka, cluster)).await;
    }
    sizes
}

fn summary(topic: &Topic) -> Value {
    let partitions = || topic.partitions.iter();
    json!({
        "topic": topic.name,
        "partitions": topic.partitions.len(),
        "replicas": partitions().map(|partition| partition.replicas.len()).max(),
        "offline": partitions().filter(|partition| partition.leader < 0).count(),
        "under_replicated": partitions().filter(|it| it.is_under_replicated()).count(),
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
            if setting_effects::is_tiered(&settings, &[]) {
                let sizes = leader_sizes(kafka, &cluster).await;
                for (row, partition) in topic.partitions.iter().enumerate() {
                    put_size(&mut details["partitions"][row], sizes.get(name, partition.index), true);
                }
            }
            let shown = settings.iter().filter(|setting| has_defaults || setting.source != Source::Default);
            details["settings"] = shown.map(config::row).collect();
        }
        // A client that may read a topic is not necessarily allowed to see its settings.
        Err(error @ client::Error::Kafka { .. }) => {
            crate::output::note(&format!("cannot show the topic configuration: {error}"))
        }
        Err(error) => return Err(error.into()),
    }
    Ok(details)
}
