//! Topics and their partitions.
use super::RequestContext;
use super::brokers::{Brokers, PartitionTarget};
use super::paging::Paging;
use super::partitions::{Health, State};
use super::problem::{CallResult, Problem, about};
use client::kafka::list_offsets::{EARLIEST, LATEST, Offsets};
use client::kafka::{Size, Sizes, Topic};
use serde::Deserialize;
use serde_json::{Value, json};

/// The maximum number of partitions whose offsets and sizes one page queries. Further topics are shown without them, unless the
/// list is sorted by them.
const MEASURED_MAX: usize = 20_000;

/// The offsets and sizes that leaders have reported.
#[derive(Default)]
struct Measures {
    starts: Offsets,
    ends: Offsets,
    sizes: Sizes,
}

impl Measures {
    async fn of(brokers: Brokers<'_>, places: &[PartitionTarget<'_>]) -> Measures {
        let (starts, ends, sizes) = tokio::join!(
            brokers.offsets(places, EARLIEST),
            brokers.offsets(places, LATEST),
            brokers.sizes(places)
        );
        Measures { starts, ends, sizes }
    }

    /// A sum is null unless every partition has been reported.
    fn summary(&self, topic: &Topic, health: &Health) -> Value {
        let name = &topic.name;
        let numbers = || topic.partitions.iter().map(|partition| partition.index);
        let span = |number| Some(self.ends.get(name, number)? - self.starts.get(name, number)?);
        let mut summary = json!({
            "name": name,
            "internal": topic.is_internal,
            "partitions": topic.partitions.len(),
            "copies": topic.partitions.iter().map(|partition| partition.replicas.len()).max(),
            "offline": health.count(State::Offline, topic),
            "lagging": health.count(State::UnderReplicated, topic),
            "under_min_isr": health.count(State::UnderMinIsr, topic),
            "severity": topic.partitions.iter().map(|partition| health.severity(topic, partition)).max(),
            "stale": health.is_stale,
            "records": numbers().map(span).sum::<Option<i64>>(),
        });
        put_size(&mut summary, self.sizes.total(topic));
        summary
    }
}

fn put_size(row: &mut Value, size: Option<Size>) {
    row["bytes"] = size.map(|it| it.local_bytes).into();
    if let Some(size) = size.filter(|it| it.remote_bytes.is_some()) {
        row["remote_bytes"] = size.remote_bytes.into();
        row["upload_lag_bytes"] = size.upload_lag_bytes.into();
        row["upload_stalled"] = size.is_stalled.into();
    }
}

#[derive(Deserialize)]
pub(super) struct Query {
    state: Option<State>,
    #[serde(flatten)]
    paging: Paging,
}

pub(super) async fn list(context: &RequestContext<'_>, Query { state, paging }: Query) -> CallResult {
    let (brokers, health) = (context.brokers()?, Health::new(context));
    let mut topics = brokers.metadata(None).await?.topics;
    topics.retain(|topic| {
        paging.finds(&topic.name) && state.is_none_or(|state| health.count(state, topic) > 0)
    });
    topics.sort_unstable_by(|one, other| (one.is_internal, &one.name).cmp(&(other.is_internal, &other.name)));
    let (measured, limit) = if paging.sorts_by(&["records", "bytes", "remote_bytes", "upload_lag_bytes"]) {
        (&topics[..], usize::MAX)
    } else {
        paging.sort(&mut topics, |topic| Measures::default().summary(topic, &health));
        (paging.of(&topics), MEASURED_MAX)
    };
    let places: Vec<PartitionTarget<'_>> =
        measured.iter().flat_map(|topic| brokers.places(topic)).take(limit).collect();
    let measures = Measures::of(brokers, &places).await;
    Ok(paging.page(topics, |topic| measures.summary(topic, &health)))
}

#[derive(Deserialize)]
pub(super) struct Named {
    name: String,
    #[serde(flatten)]
    query: Query,
}

/// A topic with a page of its partitions.
pub(super) async fn show(context: &RequestContext<'_>, Named { name, query }: Named) -> CallResult {
    let (brokers, health) = (context.brokers()?, Health::new(context));
    let topic = brokers.topic(&name).await?;
    let measures = Measures::of(brokers, &brokers.places(&topic)).await;
    let matching =
        topic.partitions.iter().filter(|it| query.state.is_none_or(|state| health.is(state, &topic, it)));
    let mut page = query.paging.page(matching.collect(), |partition| {
        let mut row = health.row(&topic, partition);
        row["start"] = measures.starts.get(&name, partition.index).into();
        row["end"] = measures.ends.get(&name, partition.index).into();
        put_size(&mut row, measures.sizes.get(&name, partition.index));
        row
    });
    page["topic"] = measures.summary(&topic, &health);
    Ok(page)
}

#[derive(Deserialize)]
pub(super) struct PartitionCount {
    name: String,
    count: i32,
}

pub(super) async fn grow(
    context: &RequestContext<'_>,
    PartitionCount { name, count }: PartitionCount,
) -> CallResult {
    context.brokers()?.local().grow_topic(&name, count).await.map_err(about(&name))?;
    Ok(json!({}))
}

/// A topic to create. Omitted fields use the brokers' defaults.
#[derive(Deserialize)]
pub(super) struct NewTopic {
    name: String,
    partitions: Option<i32>,
    copies: Option<i16>,
}

pub(super) async fn create(
    context: &RequestContext<'_>,
    NewTopic { name, partitions, copies }: NewTopic,
) -> CallResult {
    let brokers = context.brokers()?;
    let topic = client::kafka::NewTopic { name, partitions, replicas: copies, settings: Vec::new() };
    brokers.local().create_topic(&topic).await.map_err(about(&topic.name))?;
    Ok(json!({}))
}

pub(super) async fn delete(context: &RequestContext<'_>, Named { name, .. }: Named) -> CallResult {
    let brokers = context.brokers()?;
    if let Some(reason) = brokers.topic(&name).await.ok().and_then(|topic| topic.deletion_refusal()) {
        return Err(Problem::bad(reason));
    }
    brokers.local().delete_topic(&name).await.map_err(about(&name))?;
    Ok(json!({}))
}
