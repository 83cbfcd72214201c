//! Topics and their partitions.
use super::Asker;
use super::brokers::{Brokers, Place};
use super::paging::Paging;
use super::problem::{Answer, about};
use client::kafka::list_offsets::{EARLIEST, LATEST, Offsets};
use client::kafka::{Partition, Topic};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::HashMap;

/// Of how many partitions one page asks for offsets and sizes; further topics are shown without.
const MEASURED_MAX: usize = 20_000;

/// What leaders have told of partitions.
struct Measures {
    starts: Offsets,
    ends: Offsets,
    sizes: HashMap<(String, i32), i64>,
}

impl Measures {
    async fn of(brokers: Brokers<'_>, places: &[Place<'_>]) -> Measures {
        let (starts, ends, sizes) = tokio::join!(
            brokers.offsets(places, EARLIEST),
            brokers.offsets(places, LATEST),
            brokers.sizes(places)
        );
        Measures { starts, ends, sizes }
    }

    fn size(&self, topic: &str, partition: i32) -> Option<i64> {
        self.sizes.get(&(topic.to_owned(), partition)).copied()
    }

    /// A sum is null unless every partition has told its part.
    fn summary(&self, topic: &Topic) -> Value {
        let name = &topic.name;
        let numbers = || topic.partitions.iter().map(|partition| partition.index);
        let span = |number| Some(self.ends.get(name, number)? - self.starts.get(name, number)?);
        json!({
            "name": name,
            "internal": topic.is_internal,
            "partitions": topic.partitions.len(),
            "copies": topic.partitions.iter().map(|partition| partition.replicas.len()).max(),
            "offline": topic.partitions.iter().filter(|partition| is_offline(partition)).count(),
            "lagging": topic.partitions.iter().filter(|partition| lacks_copies(partition)).count(),
            "records": numbers().map(span).sum::<Option<i64>>(),
            "bytes": numbers().map(|number| self.size(name, number)).sum::<Option<i64>>(),
        })
    }
}

pub(super) fn is_offline(partition: &Partition) -> bool {
    partition.leader < 0
}

pub(super) fn lacks_copies(partition: &Partition) -> bool {
    partition.in_sync.len() < partition.replicas.len()
}

pub(super) async fn list(asker: &Asker<'_>, paging: Paging) -> Answer {
    let brokers = asker.brokers()?;
    let mut topics = brokers.metadata(None).await?.topics;
    topics.retain(|topic| paging.finds(&topic.name));
    topics.sort_unstable_by(|one, other| (one.is_internal, &one.name).cmp(&(other.is_internal, &other.name)));
    let page = paging.of(&topics);
    let places: Vec<Place<'_>> =
        page.iter().flat_map(|topic| brokers.places(topic)).take(MEASURED_MAX).collect();
    let measures = Measures::of(brokers, &places).await;
    let rows: Vec<Value> = page.iter().map(|topic| measures.summary(topic)).collect();
    Ok(json!({ "total": topics.len(), "rows": rows }))
}

#[derive(Deserialize)]
pub(super) struct Named {
    name: String,
    #[serde(flatten)]
    paging: Paging,
}

/// A topic with a page of its partitions.
pub(super) async fn show(asker: &Asker<'_>, Named { name, paging }: Named) -> Answer {
    let brokers = asker.brokers()?;
    let topic = brokers.topic(&name).await?;
    let measures = Measures::of(brokers, &brokers.places(&topic)).await;
    let rows = paging.of(&topic.partitions).iter().map(|partition| {
        let number = partition.index;
        json!({
            "partition": number,
            "leader": (!is_offline(partition)).then_some(partition.leader),
            "replicas": partition.replicas,
            "in_sync": partition.in_sync,
            "start": measures.starts.get(&name, number),
            "end": measures.ends.get(&name, number),
            "bytes": measures.size(&name, number),
        })
    });
    Ok(
        json!({ "topic": measures.summary(&topic), "total": topic.partitions.len(), "rows": rows.collect::<Vec<_>>() }),
    )
}

/// What isn't said is as the brokers' settings have it.
#[derive(Deserialize)]
pub(super) struct NewTopic {
    name: String,
    partitions: Option<i32>,
    copies: Option<i16>,
}

pub(super) async fn create(asker: &Asker<'_>, NewTopic { name, partitions, copies }: NewTopic) -> Answer {
    let brokers = asker.brokers()?;
    let topic = client::kafka::NewTopic { name, partitions, replicas: copies, settings: Vec::new() };
    brokers.local().create_topic(&topic).await.map_err(about(&topic.name))?;
    Ok(json!({}))
}

pub(super) async fn delete(asker: &Asker<'_>, Named { name, .. }: Named) -> Answer {
    let brokers = asker.brokers()?;
    brokers.local().delete_topic(&name).await.map_err(about(&name))?;
    Ok(json!({}))
}
