//! Searches one partition for records, forwards or backwards.
//!
//! Invariants: a scan ends when it has enough records or has used its byte budget, and always advances by at least one offset. It
//! returns where the next scan starts, so that no record is repeated or skipped. Control batches are not returned. A record
//! of a transaction that is not committed is returned with that state.
use super::blob;
use super::brokers::{Brokers, PartitionTarget};
use super::field_search::FieldFilter;
use super::problem::{Problem, about};
use super::text_search::{contains, data_contains};
use bytes::Bytes;
use client::kafka::Uncommitted;
use client::registry::{Decoded, Decoder, Registry};
use log::{Batch, CheckedBatches, RecordView, Scratch};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

/// The size of one fetch.
const FETCH_BYTES: i32 = 256 << 10;
/// The minimum cost of a fetch against the budget, which limits the number of small fetches.
const FETCH_COST_MIN: usize = 32 << 10;
/// By how much the span that is looked at may grow from one fetch to the next.
const GROWTH: i64 = 4;
/// How many headers of a record are shown.
const HEADERS_MAX: usize = 32;
/// How much of a header's name and value is shown at most. A page of records shows less.
const HEADER_BYTES_MAX: usize = 32 << 10;

/// The size of a decoded key or value, and the decoded bytes after which the rest of a batch is left as it is.
const JSON_BYTES_MAX: usize = 4 << 20;
const BATCH_JSON_BYTES_MAX: usize = 64 << 20;

/// A record filter. All of its conditions must hold.
#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub(super) struct Filter {
    /// A substring of the key, the value, or a header's name or value.
    pub(super) text: String,
    /// The whole key.
    key: Option<String>,
    /// How the key begins.
    prefix: String,
    field: Option<FieldFilter>,
    /// Searches only the values of headers, because all records of `__znodes` have the same names.
    without_header_names: bool,
    /// Omits the records of `__znodes` about Kafka's metadata.
    without_kafka: bool,
}

impl Filter {
    fn takes(&self, record: &RecordView<'_>) -> bool {
        let key = record.key.unwrap_or_default();
        let has_text = |bytes: Option<&[u8]>| data_contains(bytes.unwrap_or_default(), &self.text);
        let has_name = |name: &[u8]| !self.without_header_names && contains(name, &self.text);
        self.key.as_ref().is_none_or(|wanted| key == wanted.as_bytes())
            && key.starts_with(self.prefix.as_bytes())
            && !(self.without_kafka && is_kafka_znode(key))
            && (has_text(record.key)
                || has_text(record.value)
                || record.headers().any(|it| has_name(it.key) || has_text(it.value)))
            && self.field.as_ref().is_none_or(|field| field.matches(record.value.unwrap_or_default()))
    }
}

/// Whether a path belongs to Kafka's layout at the root, or to its brokers and topics under a chroot. Applications use the other
/// names too.
fn is_kafka_znode(path: &[u8]) -> bool {
    let path = std::str::from_utf8(path).unwrap_or_default();
    client::zookeeper::kafka_layout::classify(path)
        .any(|(root, rest, _)| root.is_empty() || rest.starts_with("/brokers/"))
}

/// A matching record.
pub(super) struct Found {
    pub(super) offset: i64,
    pub(super) timestamp: i64,
    pub(super) json: Value,
}

/// What is looked for, and how.
#[derive(Clone, Default)]
pub(super) struct Scan {
    pub(super) filter: Arc<Filter>,
    /// Whether the newest come first.
    pub(super) is_backwards: bool,
    /// How many records are enough.
    pub(super) enough: usize,
    /// How many bytes may be looked at.
    pub(super) budget: usize,
    /// How much of keys and values is shown.
    pub(super) shown_bytes: usize,
    pub(super) registry: Option<Registry>,
    pub(super) decoder: Decoder,
    /// The offset at which the latest run stopped because a fetch returned nothing.
    pub(super) empty_at: Option<i64>,
}

/// The result of one fetch.
#[derive(Default)]
struct Piece {
    /// Oldest first; where there are too many, those that the scan comes to first.
    found: VecDeque<Found>,
    /// The offset after its last batch; none if it was empty.
    next: Option<i64>,
    /// The bytes that were searched, as stored or decompressed, whichever is more.
    cost: usize,
    /// The base offset and the cost of its first batch, unless that is after the range.
    first: Option<(i64, usize)>,
}

impl Piece {
    fn count(&mut self, batch: &Batch, unpacked: usize) {
        let cost = batch.size().max(unpacked);
        self.first.get_or_insert((batch.header().base_offset, cost));
        self.cost += cost;
    }
}

impl Scan {
    /// The records in the order of the scan, and the offsets of `range` that are still to be looked at.
    pub(super) async fn run(
        &mut self,
        brokers: Brokers<'_>,
        place: PartitionTarget<'_>,
        mut range: Range<i64>,
    ) -> Result<(Vec<Found>, Range<i64>), Problem> {
        let (mut found, mut spent, mut has_moved) = (Vec::new(), 0, false);
        let mut span = i64::try_from(self.enough).unwrap_or(1);
        let mut has_narrowed = false;
        self.empty_at = None;
        while !range.is_empty() && found.len() < self.enough && (spent < self.budget || !has_moved) {
            let from =
                if self.is_backwards { range.end.saturating_sub(span).max(range.start) } else { range.start };
            // The first batch may begin before `from`. Searching all of it saves fetching it again.
            let piece = self.scan_piece(brokers, place, from, range.clone()).await?;
            spent += piece.cost.max(FETCH_COST_MIN);
            let Some(next) = piece.next.filter(|next| *next > from) else {
                if self.is_backwards && from + 1 < range.end && !has_moved && !has_narrowed {
                    // The newest records may be on the disk although older ones are not.
                    (span, has_narrowed) = (1, true);
                    continue;
                }
                // The records are not there yet, are throttled or are being loaded from the bucket. The next call retries.
                self.empty_at = Some(from);
                break;
            };
            if !self.is_backwards {
                range.start = next.min(range.end);
                found.extend(piece.found);
            } else if next < range.end {
                // The span does not fit in one fetch. Size the next span from what did fit.
                span = ((next - from) * 3 / 4).clamp(1, range.end - from - 1);
                continue;
            } else {
                let start = piece.first.map_or(from, |(base_offset, _)| base_offset.clamp(range.start, from));
                span = self.next_span(&piece, range.end - start);
                range.end = start;
                found.extend(piece.found.into_iter().rev());
            }
            has_moved = true;
        }
        if found.len() >= self.enough {
            found.truncate(self.enough);
            range = found.last().map_or(range.clone(), |last| self.range_after(last.offset, &range));
        }
        Ok((found, range))
    }

    /// How many offsets the next backward fetch should cover, after `piece` has covered `count`. It leaves room for one more batch,
    /// because a fetch starts at the beginning of a batch, and is wasted unless it reaches the end of the range.
    fn next_span(&self, piece: &Piece, count: i64) -> i64 {
        let room = (FETCH_BYTES as usize).min(self.budget) * 7 / 8;
        let room = room.saturating_sub(piece.first.map_or(0, |(_, cost)| cost));
        let fitting = count.saturating_mul(room as i64) / piece.cost.max(1) as i64;
        fitting.clamp(1, count.saturating_mul(GROWTH))
    }

    async fn scan_piece(
        &mut self,
        brokers: Brokers<'_>,
        place: PartitionTarget<'_>,
        from: i64,
        range: Range<i64>,
    ) -> Result<Piece, Problem> {
        let batches = fetch(brokers, place, from, FETCH_BYTES).await?;
        let leader = brokers.at(place.node);
        let uncommitted = leader
            .uncommitted(place.topic, place.partition, batches.clone())
            .await
            .map_err(about(place.topic))?;
        self.load_schemas(place.topic, batches.clone()).await;
        let (scan, partition) = (self.clone(), place.partition);
        // Decompressing and searching can be slow, so they must not block the front ends' threads.
        let sifted = tokio::task::spawn_blocking(move || {
            scan.filter_batches(batches, &uncommitted, partition, &range)
        })
        .await;
        let sifted = sifted.unwrap_or_else(|error| Err(error.to_string()));
        sifted.map_err(|reason| {
            Problem::unavailable(format!("Partition {} cannot be read: {reason}.", place.partition))
        })
    }

    async fn load_schemas(&mut self, topic: &str, batches: Bytes) {
        let Some(registry) = &self.registry else { return };
        // `filter_batches` reports a corrupt batch.
        let Ok(batches) = CheckedBatches::without_crc(batches).collect::<Result<Vec<_>, _>>() else { return };
        let mut decoder = self.decoder.clone();
        if let Ok((missing, decoder)) =
            tokio::task::spawn_blocking(move || (decoder.missing(&batches), decoder)).await
        {
            self.decoder = decoder;
            // The records are then shown as bytes, with the decoder's problem.
            let _is_unavailable = self.decoder.load(registry, topic, missing).await;
        }
    }

    fn filter_batches(
        &self,
        batches: Bytes,
        uncommitted: &BTreeMap<i64, Uncommitted>,
        partition: i32,
        range: &Range<i64>,
    ) -> Result<Piece, String> {
        let (mut scratch, mut piece) = (Scratch::new(), Piece::default());
        for batch in CheckedBatches::new(batches) {
            let batch = batch.map_err(|error| error.to_string())?;
            if piece.cost > self.budget {
                break;
            }
            let header = batch.header();
            piece.next = Some(header.next_offset());
            if header.base_offset >= range.end {
                break;
            }
            if header.is_control() {
                piece.count(&batch, 0);
                continue;
            }
            let (mut wanted, mut unpacked, mut json_bytes) = (VecDeque::new(), 0, 0);
            let mut decode = |record: &RecordView<'_>| {
                let decoded = self
                    .decoder
                    .decode(record, JSON_BYTES_MAX.min(BATCH_JSON_BYTES_MAX.saturating_sub(json_bytes)));
                json_bytes += decoded.cost;
                decoded
            };
            for record in batch.records(&mut scratch).map_err(|fault| fault.to_string())? {
                let record = record.map_err(|fault| fault.to_string())?;
                unpacked += 1 + record.key.map_or(0, <[u8]>::len) + record.value.map_or(0, <[u8]>::len);
                if range.contains(&record.offset)
                    && (*self.filter == Filter::default()
                        || self.filter.takes(&decode(&record).apply(record)))
                {
                    self.keep(&mut wanted, record);
                }
            }
            for record in &wanted {
                let mut found = self.show(record, &decode(record), partition);
                found.json["uncommitted"] = json!(uncommitted.get(&header.base_offset));
                self.keep(&mut piece.found, found);
            }
            piece.count(&batch, unpacked + json_bytes);
        }
        Ok(piece)
    }

    /// Keeps no more than enough: the last ones backwards, else the first.
    fn keep<T>(&self, kept: &mut VecDeque<T>, next: T) {
        kept.push_back(next);
        if kept.len() > self.enough {
            if self.is_backwards {
                kept.pop_front()
            } else {
                kept.pop_back()
            };
        }
    }

    fn show(&self, stored: &RecordView<'_>, decoded: &Decoded, partition: i32) -> Found {
        let record = decoded.apply(*stored);
        let shown = |bytes| blob::show(bytes, HEADER_BYTES_MAX.min(self.shown_bytes / 2));
        let headers =
            record.headers().take(HEADERS_MAX).map(|it| json!([shown(Some(it.key)), shown(it.value)]));
        let json = json!({
            "partition": partition,
            "offset": record.offset,
            "time": record.timestamp,
            "key": blob::show(record.key, self.shown_bytes),
            "value": blob::show(record.value, self.shown_bytes),
            "encoded_size": decoded.value.as_ref().and(stored.value).map(<[u8]>::len),
            "headers": headers.collect::<Vec<_>>(),
            "header_count": record.headers().count(),
        });
        Found { offset: record.offset, timestamp: record.timestamp, json }
    }

    /// The part of a range that follows an offset in scan order.
    pub(super) fn range_after(&self, offset: i64, range: &Range<i64>) -> Range<i64> {
        if self.is_backwards { range.start..offset } else { offset + 1..range.end }
    }
}

/// The batches from an offset on: about the requested size, and the first batch in any case.
pub(super) async fn fetch(
    brokers: Brokers<'_>,
    place: PartitionTarget<'_>,
    offset: i64,
    bytes: i32,
) -> Result<Bytes, Problem> {
    let PartitionTarget { topic, partition, node } = place;
    brokers.at(node).fetch(topic, partition, offset, bytes).await.map_err(about(topic))
}

#[cfg(test)]
mod tests {
    use super::*;
    use log::BatchBuilder;

    #[test]
    fn control_batches_are_passed_and_not_shown() {
        let batch = |mut builder: BatchBuilder| {
            builder.append(7, Some(b"k"), Some(b"v"), &[]).expect("a record");
            builder.build().expect("a batch").to_bytes()
        };
        let batches = [batch(BatchBuilder::new(0)), batch(BatchBuilder::new(1).control())].concat();
        let scan = Scan { enough: 9, budget: 99, shown_bytes: 9, ..Scan::default() };
        let piece =
            scan.filter_batches(batches.into(), &BTreeMap::new(), 0, &(0..9)).expect("they can be read");
        assert_eq!(
            (piece.found.iter().map(|it| it.offset).collect::<Vec<_>>(), piece.next),
            (vec![0], Some(2))
        );
    }
}
