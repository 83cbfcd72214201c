//! `group`: lists groups of every type, shows their lag, moves their offsets, deletes them.
use crate::diagnosis;
use crate::failure::Failure;
use crate::output::{Output, counted, listed, warn};
use crate::position::{self, Position};
use crate::target::Context;
use crate::terminal::Confirmation;
use client::kafka::list_offsets::{LATEST, Offsets};
use client::kafka::{Committed, Isolation, Kafka, OffsetSpec};
use futures_util::future::join_all;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The type of group that has delivery state instead of committed offsets.
const SHARE: &str = "share";

/// The arguments of `group`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Groups {
    #[command(subcommand)]
    action: Action,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Action {
    /// Lists the groups with their consumer lag
    #[command(alias = "ls")]
    List,
    /// Shows a group's members, its consumer lag, and since when each offset is unchanged
    #[command(alias = "describe")]
    Show {
        /// The group
        group: String,
    },
    /// Resets the offsets of a group whose consumers are stopped
    Seek(Seek),
    /// Deletes a group's offsets in a topic that it no longer reads
    DeleteOffsets {
        /// The group
        group: String,
        /// The topic
        topic: String,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Deletes groups with their offsets
    #[command(alias = "rm")]
    Delete {
        /// The groups
        #[arg(required = true, value_name = "GROUP")]
        groups: Vec<String>,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

#[derive(Clone, Debug, clap::Args)]
struct Seek {
    /// The group
    group: String,
    /// The new position: start, end, an offset, +1 to skip one record, -10 for the last ten, @2026-03-01T08:30, @-15m
    #[arg(allow_negative_numbers = true, value_parser = Place::parse)]
    place: Place,
    /// The topics [default: all with committed offsets]
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,
    /// Only these partitions
    #[arg(short, long, value_name = "NUMBER", value_delimiter = ',')]
    partition: Vec<i32>,
    /// Shows the new offsets without committing them
    #[arg(long)]
    dry_run: bool,
}

/// Where `seek` moves a group.
#[derive(Clone, Copy, Debug)]
enum Place {
    At(Position),
    /// This many offsets after the committed one.
    Forward(i64),
}

impl Place {
    fn parse(text: &str) -> Result<Place, String> {
        match text.parse() {
            Ok(count) if text.starts_with('+') => Ok(Place::Forward(count)),
            Err(_) if text.starts_with('+') => Err("expected a number of offsets after the +".to_owned()),
            _ => Position::parse(text).map(Place::At),
        }
    }
}

impl Groups {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        let kafka =
            diagnosis::client(context, matches!(self.action, Action::List | Action::Show { .. })).await?;
        match self.action {
            Action::List => out.show(&list(&kafka).await?),
            Action::Show { group } => out.show(&details(&kafka, &group).await?),
            Action::Seek(seek) => out.show(&seek.run(&kafka).await?),
            Action::DeleteOffsets { group, topic, confirmation } => {
                delete_offsets(&kafka, &group, &topic, confirmation).await?;
                let result = json!({"group": group, "topic": topic, "deleted": true});
                out.done(&format!("Deleted the offsets of {group} in {topic}."), &result)
            }
            Action::Delete { groups, confirmation } => {
                if !confirmation.yes {
                    let mut topics = Vec::new();
                    for group in &groups {
                        topics.extend(
                            kafka
                                .committed(group)
                                .await
                                .unwrap_or_default()
                                .into_keys()
                                .map(|(topic, _)| topic),
                        );
                    }
                    let loss = match topics.len() {
                        0 => "all offsets".to_owned(),
                        count => format!(
                            "{} in {}",
                            counted(count, "committed offset"),
                            listed(BTreeSet::from_iter(topics))
                        ),
                    };
                    confirmation.to(&format!("delete {} with {loss}", groups.join(", ")))?;
                }
                for group in groups {
                    kafka.delete_group(&group).await?;
                    out.done(&format!("Deleted group {group}."), &json!({"group": group, "deleted": true}))?;
                }
                Ok(())
            }
        }
    }
}

/// A group's committed offsets, or the start offsets of a share group.
async fn offsets(
    kafka: &Kafka,
    group: &str,
    is_share: bool,
) -> Result<BTreeMap<(String, i32), Option<i64>>, Failure> {
    Ok(match is_share {
        true => kafka.share_offsets(group).await?.into_iter().map(|(key, it)| (key, it.start)).collect(),
        false => kafka.committed(group).await?.into_iter().map(|(key, it)| (key, Some(it.offset))).collect(),
    })
}

async fn delete_offsets(
    kafka: &Kafka,
    group: &str,
    topic: &str,
    confirmation: Confirmation,
) -> Result<(), Failure> {
    let is_share = kafka.group(group).await?.kind == SHARE;
    let keys = offsets(kafka, group, is_share).await?.into_keys();
    let partitions: Vec<i32> = keys.filter(|key| key.0 == topic).map(|key| key.1).collect();
    if partitions.is_empty() {
        return Err(Failure::Missing(format!("the group {group} has no offsets in {topic}")));
    }
    confirmation.to(&format!("delete {} of {group} in {topic}", counted(partitions.len(), "offset")))?;
    match is_share {
        true => Ok(kafka.delete_share_offsets(group, topic).await?),
        false => Ok(kafka.delete_offsets(group, topic, &partitions).await?),
    }
}

/// The groups with their lag, in two requests per broker and two per share group.
/// A lag is null unless the ends of all its partitions are known.
pub(crate) async fn list(kafka: &Kafka) -> Result<Value, Failure> {
    let (groups, cluster) = (kafka.groups().await?, kafka.cluster().await?);
    diagnosis::warn_of_offline_coordinators(&cluster, "__consumer_offsets", "groups");
    let requests = cluster.brokers.iter().map(async |broker| {
        let names: Vec<_> =
            groups.iter().filter(|it| it.coordinator == broker.id).map(|it| it.name.clone()).collect();
        if names.is_empty() {
            Ok(Default::default())
        } else {
            kafka.at(broker.address.clone()).group_offsets(&names).await
        }
    });
    let incomplete = |error: client::Error| warn(format!("some lag is unknown: {error}"));
    let committed: BTreeMap<_, _> =
        join_all(requests).await.into_iter().flat_map(|it| it.map_err(incomplete)).flatten().collect();
    let mut by_leader: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (topic, index) in committed.values().flat_map(BTreeMap::keys).collect::<BTreeSet<_>>() {
        if let Ok(leader) = cluster.leader(topic, *index) {
            by_leader.entry(leader.clone()).or_default().push((topic.as_str(), *index));
        }
    }
    let requests = by_leader
        .into_iter()
        .map(async |(leader, partitions)| kafka.at(leader).offsets(&partitions, LATEST).await);
    let mut ends = Offsets::default();
    join_all(requests).await.into_iter().flat_map(|it| it.map_err(incomplete)).for_each(|it| ends.merge(it));
    let (mut share_lags, client) = (BTreeMap::new(), kafka.clone().with_timeout(crate::status::TIMEOUT));
    for group in groups.iter().filter(|group| group.kind == SHARE) {
        let offsets =
            client.share_offsets(&group.name).await.map_err(incomplete).ok().filter(|it| !it.is_empty());
        share_lags.extend(
            offsets
                .and_then(|all| all.values().map(|it| it.lag).sum::<Option<i64>>())
                .map(|lag| (&group.name, lag)),
        );
    }
    let rows = groups.iter().map(|group| {
        let lag = committed.get(&group.name).filter(|it| !it.is_empty()).and_then(|offsets| {
            let existing = offsets.iter().filter(|((topic, _), _)| cluster.topic(topic).is_ok());
            existing.map(|((topic, index), offset)| Some(ends.get(topic, *index)?.saturating_sub(*offset).max(0))).sum::<Option<i64>>()
        });
        let lag = lag.or(share_lags.get(&group.name).copied());
        json!({"group": group.name, "type": group.kind, "state": group.state, "coordinator": group.coordinator, "lag": lag})
    });
    Ok(rows.collect())
}

async fn details(kafka: &Kafka, name: &str) -> Result<Value, Failure> {
    let group = kafka.group(name).await?;
    let (shared, committed) = match group.kind {
        SHARE => (kafka.share_offsets(name).await?, BTreeMap::new()),
        _ => (BTreeMap::new(), kafka.committed_with_times(name).await?),
    };
    let mut readers: BTreeMap<&(String, i32), Vec<&str>> =
        committed.keys().chain(shared.keys()).map(|key| (key, Vec::new())).collect();
    for member in &group.members {
        member.partitions.iter().for_each(|key| readers.entry(key).or_default().push(&member.id));
    }
    let mut ends = BTreeMap::new();
    for topic in readers.keys().map(|(topic, _)| topic).collect::<BTreeSet<_>>() {
        ends.insert(topic, ends_of(kafka, topic).await?);
    }
    let partitions = readers.iter().map(|(key @ (topic, partition), members)| {
        let (offset, end) =
            (committed.get(*key).map(|(it, _)| it.offset), ends.get(topic).and_then(|it| it.get(partition)));
        let lag = offset.zip(end).map(|(offset, end)| end.saturating_sub(offset).max(0));
        let (offset, lag) = shared.get(*key).map_or((offset, lag), |it| (it.start, it.lag));
        let mut row =
            json!({"topic": topic, "partition": partition, "offset": offset, "end": end, "lag": lag});
        match group.kind {
            SHARE => row["members"] = members.len().into(),
            _ => {
                row["member"] = json!(members.last());
                row["unchanged_since_ms"] = json!(committed.get(*key).and_then(|(_, since)| *since));
            }
        }
        row
    });
    let partitions: Vec<Value> = partitions.collect();
    let unknown = partitions.iter().filter(|row| !row["offset"].is_null() && row["lag"].is_null()).count();
    if unknown > 0 {
        warn(format!("the total lag omits {} without a known end offset", counted(unknown, "partition")));
    }
    let members = group.members.iter().map(|it| {
        let mut row =
            json!({"member": it.id, "client": it.client, "host": it.host, "partitions": it.partitions.len()});
        if let Some(tasks) = &it.tasks {
            row["process"] = json!(tasks.process);
            row["active_tasks"] = json!(tasks.active);
            row["standby_tasks"] = json!(tasks.standby);
        }
        row
    });
    Ok(json!({
        "group": name,
        "type": group.kind,
        "state": group.state,
        "assignor": group.assignor,
        "lag": partitions.iter().filter_map(|row| row["lag"].as_i64()).reduce(i64::saturating_add),
        "partitions": partitions,
        "members": members.collect::<Value>(),
    }))
}

/// The ends of the partitions that have a leader; none of a topic that is deleted.
async fn ends_of(kafka: &Kafka, topic: &str) -> Result<BTreeMap<i32, i64>, client::Error> {
    let cluster = match kafka.cluster_with(&[topic]).await {
        Err(error) if error.is_missing() => return Ok(BTreeMap::new()),
        cluster => cluster?,
    };
    let led: Vec<i32> =
        cluster.topic(topic)?.partitions.iter().filter(|it| it.leader >= 0).map(|it| it.index).collect();
    kafka.offsets(topic, &led, OffsetSpec::End, Isolation::Uncommitted).await
}

fn no_offset(group: &str, place: &str) -> Failure {
    Failure::Failed(format!(
        "the group {group} has no committed offset in {place} to move forward from; specify an offset"
    ))
}

impl Seek {
    async fn run(self, kafka: &Kafka) -> Result<Value, Failure> {
        let Seek { group, place, mut topics, partition: chosen, dry_run } = self;
        let is_share = match kafka.group(&group).await {
            Ok(found) if !found.members.is_empty() => {
                return Err(Failure::Failed(format!(
                    "the group {group} has members; stop its consumers first"
                )));
            }
            // If topics are given, a group's offsets can be set before its first consumer joins.
            Err(error) if !error.is_missing() || topics.is_empty() => return Err(error.into()),
            found => found.is_ok_and(|it| it.kind == SHARE),
        };
        let before = offsets(kafka, &group, is_share).await?;
        if topics.is_empty() {
            topics.extend(before.keys().map(|(topic, _)| topic.clone()));
            topics.dedup();
        }
        if topics.is_empty() {
            return Err(Failure::Usage(format!("the group {group} has no offsets yet; specify a topic")));
        }
        let mut after = BTreeMap::new();
        for topic in topics {
            let partitions = position::partitions(kafka, &topic, &chosen).await?;
            let position = if let Place::At(position) = place { position } else { Position::START };
            for (partition, rest) in position.find(kafka, &topic, &partitions, Isolation::Uncommitted).await?
            {
                let key = (topic.clone(), partition);
                let offset = match (place, before.get(&key).copied().flatten()) {
                    (Place::At(_), _) => rest.start,
                    // It never moves backwards, even from an offset beyond the end.
                    (Place::Forward(count), Some(from)) => {
                        from.saturating_add(count).min(rest.end).max(rest.start).max(from)
                    }
                    (Place::Forward(_), None) if chosen.is_empty() => continue,
                    (Place::Forward(_), None) => {
                        return Err(no_offset(&group, &format!("{topic}-{partition}")));
                    }
                };
                after.insert(key, Committed { offset, ..Committed::default() });
            }
            if matches!(place, Place::Forward(_)) && !after.keys().any(|key| key.0 == topic) {
                return Err(no_offset(&group, &topic));
            }
        }
        if !dry_run && is_share {
            kafka
                .set_share_offsets(&group, &after.iter().map(|(key, it)| (key.clone(), it.offset)).collect())
                .await?;
        } else if !dry_run {
            kafka.commit(&group, &after).await?;
        }
        let rows = after.iter().map(|(key @ (topic, partition), to)| {
            json!({"topic": topic, "partition": partition, "from": before.get(key), "to": to.offset})
        });
        Ok(rows.collect())
    }
}
