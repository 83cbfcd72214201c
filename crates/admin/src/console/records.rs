//! Searches the records of a topic across partitions, one page at a time.
//!
//! A page includes the remaining offsets of each partition. Passing them back yields the next page, and passing its `ends` yields
//! newer records.
use super::RequestContext;
use super::blob::{Blob, WHOLE_BYTES_MAX};
use super::brokers::{Brokers, PartitionTarget};
use super::confirmation::{self, Write, kafka_losses};
use super::paging::ROWS;
use super::problem::{CallResult, Problem, about};
use super::remote_reads::RemoteReads;
use super::scan::{Filter, Found, Scan};
use super::schemas::registry_of;
use super::{record_encoding, text_search};
use client::kafka::list_offsets::{EARLIEST, LATEST};
use client::kafka::partition_of;
use hyper::StatusCode;
use log::{BatchBuilder, RecordHeader};
use schemas::Part;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

/// How many partitions are read side by side; of a topic with more, only the first ones.
const PARTITIONS_MAX: usize = 100;
/// How many bytes one call looks through, of all partitions together.
const BUDGET_BYTES: usize = 16 << 20;
/// How much of keys and values a page shows.
const SHOWN_BYTES: usize = 1024;

/// Where reading starts.
#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Start {
    /// Backwards from the end.
    #[default]
    Newest,
    Oldest,
    Offset(i64),
    /// In milliseconds since 1970.
    Time(i64),
}

#[derive(Deserialize)]
pub(super) struct Query {
    topic: String,
    partition: Option<i32>,
    #[serde(default)]
    start: Start,
    #[serde(default)]
    filter: Filter,
    /// The remaining offsets from the previous page.
    left: Option<BTreeMap<i32, Range<i64>>>,
    /// The end offsets from an earlier page. Only newer records are returned.
    #[serde(default)]
    since: BTreeMap<i32, i64>,
}

pub(super) async fn list(context: &RequestContext<'_>, query: Query) -> CallResult {
    let Query { topic: name, partition, start, filter, left, since } = query;
    text_search::check_length(&filter.text)?;
    let brokers = context.brokers()?;
    let topic = brokers.topic(&name).await?;
    let mut places = brokers.places(&topic);
    places.retain(|place| partition.is_none_or(|wanted| wanted == place.partition));
    if let Some(partition) = partition.filter(|_| places.is_empty()) {
        return Err(missing_partition(partition));
    }
    let unread = places.len().saturating_sub(PARTITIONS_MAX);
    places.truncate(PARTITIONS_MAX);
    let ranges = ranges(brokers, &places, start).await;
    let silent: Vec<i32> =
        places.iter().map(|it| it.partition).filter(|it| !ranges.contains_key(it)).collect();
    let ends: BTreeMap<i32, i64> = ranges.iter().map(|(partition, range)| (*partition, range.end)).collect();
    let narrowed = |place: &PartitionTarget<'_>| {
        let whole = ranges.get(&place.partition)?;
        let left = left.as_ref().map_or(Some(whole), |left| left.get(&place.partition))?;
        let since = since.get(&place.partition).copied().unwrap_or(0);
        Some(whole.start.max(left.start).max(since)..whole.end.min(left.end))
            .filter(|range| !range.is_empty())
    };
    let wanted: Vec<_> = places.iter().filter_map(|place| Some((*place, narrowed(place)?))).collect();
    let mut scan = Scan {
        filter: Arc::new(filter),
        is_backwards: matches!(start, Start::Newest),
        enough: ROWS,
        budget: BUDGET_BYTES / wanted.len().max(1),
        shown_bytes: SHOWN_BYTES,
        registry: registry_of(context)?,
        ..Scan::default()
    };
    let (mut scanned, mut remote) = (Vec::new(), RemoteReads::default());
    for (place, range) in wanted {
        let (found, left) = match remote.check_limit() {
            Ok(()) => scan.run(brokers, place, range).await?,
            Err(_) => (Vec::new(), range),
        };
        if let Some(offset) = scan.empty_at.take() {
            remote.note_empty(context, place, offset);
        }
        scanned.push(Scanned { partition: place.partition, found: found.into(), left });
    }
    let rows = merge(&mut scanned, scan.is_backwards);
    let mut still: BTreeMap<i32, Range<i64>> =
        scanned.iter().map(|it| (it.partition, it.rest(scan.is_backwards))).collect();
    // A partition without a leader keeps its position for the next page.
    still.extend(left.into_iter().flatten().filter(|(partition, _)| silent.contains(partition)));
    still.retain(|_, range| !range.is_empty());
    Ok(json!({
        "topic_id": log::id::format_id(topic.id),
        "rows": rows,
        "left": still,
        "ends": ends,
        "silent": silent,
        "unread": unread,
        "loading": remote.is_waiting(),
        "undecoded": scan.decoder.problem(),
    }))
}

/// The offsets from a start to the end, for the partitions whose leaders respond.
async fn ranges(
    brokers: Brokers<'_>,
    places: &[PartitionTarget<'_>],
    start: Start,
) -> BTreeMap<i32, Range<i64>> {
    let time = if let Start::Time(time) = start { time.max(0) } else { EARLIEST };
    let (firsts, ends) = tokio::join!(brokers.offsets(places, time), brokers.offsets(places, LATEST));
    let range = |&PartitionTarget { topic, partition, .. }: &PartitionTarget<'_>| {
        let (first, end) = (firsts.get(topic, partition)?, ends.get(topic, partition)?);
        let first = match start {
            _ if first < 0 => end,
            Start::Offset(offset) => offset.max(first),
            _ => first,
        };
        Some((partition, first..end))
    };
    places.iter().filter_map(range).collect()
}

/// What a scan has found in a partition and no page has taken yet.
struct Scanned {
    partition: i32,
    found: VecDeque<Found>,
    left: Range<i64>,
}

impl Scanned {
    /// The offsets that the next page begins with.
    fn rest(&self, is_backwards: bool) -> Range<i64> {
        match self.found.front() {
            None => self.left.clone(),
            Some(next) if is_backwards => self.left.start..next.offset + 1,
            Some(next) => next.offset..self.left.end,
        }
    }
}

/// Takes a page by the records' times; each partition keeps its order.
fn merge(scanned: &mut [Scanned], is_backwards: bool) -> Vec<Value> {
    let rank = |found: &Found| if is_backwards { found.timestamp.saturating_neg() } else { found.timestamp };
    let next = || {
        let waiting = scanned.iter_mut().filter(|one| !one.found.is_empty());
        waiting.min_by_key(|one| one.found.front().map(rank))?.found.pop_front()
    };
    std::iter::from_fn(next).take(ROWS).map(|found| found.json).collect()
}

#[derive(Deserialize)]
pub(super) struct Position {
    pub(super) topic: String,
    pub(super) partition: i32,
    pub(super) offset: i64,
}

/// One record, with as much of its value as a browser can handle.
pub(super) async fn show(
    context: &RequestContext<'_>,
    Position { topic: name, partition, offset }: Position,
) -> CallResult {
    let brokers = context.brokers()?;
    let topic = brokers.topic(&name).await?;
    let place = place_of(&brokers.places(&topic), partition)?;
    let mut scan = Scan {
        filter: Arc::default(),
        is_backwards: false,
        enough: 1,
        budget: 0,
        shown_bytes: WHOLE_BYTES_MAX,
        registry: registry_of(context)?,
        ..Scan::default()
    };
    let mut remote = RemoteReads::default();
    let mut found = loop {
        let (found, _) = scan.run(brokers, place, offset..offset.saturating_add(1)).await?;
        if scan.empty_at.is_none() || !remote.note_empty(context, place, offset) {
            break found;
        }
        remote.check_limit()?;
    };
    let gone =
        || Problem::new(StatusCode::NOT_FOUND, format!("{name} no longer has a record at offset {offset}."));
    found.pop().map(|found| found.json).ok_or_else(gone)
}

pub(super) fn place_of<'a>(
    places: &[PartitionTarget<'a>],
    partition: i32,
) -> Result<PartitionTarget<'a>, Problem> {
    match places.iter().find(|place| place.partition == partition) {
        Some(place) if place.node >= 0 => Ok(*place),
        Some(_) => Err(Problem::unavailable(format!("Partition {partition} has no leader."))),
        None => Err(missing_partition(partition)),
    }
}

fn missing_partition(partition: i32) -> Problem {
    Problem::new(StatusCode::NOT_FOUND, format!("There is no partition {partition}."))
}

#[derive(Deserialize)]
pub(super) struct NewRecord {
    topic: String,
    /// By default the hash of the key decides, as in Kafka's Java producer.
    partition: Option<i32>,
    key: Option<Blob>,
    value: Option<Blob>,
    #[serde(default)]
    headers: Vec<(String, String)>,
    /// Whether the key and the value are encoded, if the registry has their subjects.
    #[serde(default)]
    use_schemas: bool,
    confirm: Option<String>,
}

pub(super) async fn create(
    context: &RequestContext<'_>,
    NewRecord { topic: name, partition, key, value, headers, use_schemas, confirm }: NewRecord,
) -> CallResult {
    let brokers = context.brokers()?;
    let topic = brokers.topic(&name).await?;
    let (mut key, mut value) =
        (key.map(Blob::into_bytes).transpose()?, value.map(Blob::into_bytes).transpose()?);
    if name == ensemble::ZNODES_TOPIC {
        let write = if value.is_some() { Write::Set } else { Write::Delete };
        let path = key.as_deref().and_then(|key| std::str::from_utf8(key).ok());
        confirmation::require(kafka_losses(context, write, path), confirm.as_deref())?;
    }
    let mut encodings = Vec::new();
    if use_schemas
        && !topic.is_internal
        && let Some(registry) = registry_of(context)?
    {
        for (part, data) in [(Part::Key, &mut key), (Part::Value, &mut value)] {
            let Some(data) = data else { continue };
            encodings.extend(record_encoding::encode(&registry, &name, part, data).await?);
        }
    }
    let places = brokers.places(&topic);
    let partition = partition.unwrap_or_else(|| match &key {
        Some(key) => partition_of(key, places.len() as u32).cast_signed(),
        None => {
            let online: Vec<_> = places.iter().filter(|place| place.node >= 0).collect();
            let random = partition_of(&context.state.sources.world.random.bytes16(), online.len() as u32);
            online.get(random as usize).map_or(0, |place| place.partition)
        }
    });
    let node = place_of(&places, partition)?.node;
    let headers: Vec<_> = headers
        .iter()
        .map(|(key, value)| RecordHeader { key: key.as_bytes(), value: Some(value.as_bytes()) })
        .collect();
    let mut builder = BatchBuilder::new(0);
    let appended = builder.append(
        context.state.sources.world.clock.wall_ms(),
        key.as_deref(),
        value.as_deref(),
        &headers,
    );
    let batch = appended.and_then(|()| builder.build()).map_err(|error| Problem::bad(error.to_string()))?;
    let offset = brokers.at(node).produce(&name, partition, batch.to_bytes()).await.map_err(about(&name))?;
    Ok(json!({ "offset": offset, "partition": partition, "encodings": encodings }))
}
