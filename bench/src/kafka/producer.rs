//! A producer: one connection to one node, and requests that are encoded once and reused in rotation.
//!
//! Invariants: a request is never in flight twice at the same time. Responses arrive in order, without errors, for exactly the
//! requested partitions, and with base offsets that follow this producer's earlier writes.
use super::client::{Client, frame};
use super::fields::Fields;
use super::payload::Template;
use super::topic::Topic;
use crate::connection::Connection;
use crate::server::Cluster;
use anyhow::{Context, Result, ensure};
use kafka_wire::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use kafka_wire::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use kafka_wire::{ApiKey, Bytes, Decoder, ErrorCode, Message, RequestHeader};
use std::collections::VecDeque;
use std::net::TcpStream;

/// The first version with compact fields. Older responses have a different layout.
const PRODUCE_COMPACT: i16 = 9;
/// The first version whose topics have ids instead of names.
const PRODUCE_WITH_IDS: i16 = 13;
const TIMEOUT_MS: i32 = 30_000;
/// The maximum number of in-flight requests, as in Kafka's producer.
pub(super) const IN_FLIGHT: usize = 5;
/// The size in front of a frame.
const PREFIX_BYTES: usize = 4;
/// Where fields of a batch's header are.
const CRC_AT: usize = 17;
const CRC_FROM: usize = 21;
const PRODUCER_ID_AT: usize = 43;
const PRODUCER_EPOCH_AT: usize = 51;
const BASE_SEQUENCE_AT: usize = 53;

/// How a producer behaves.
#[derive(Clone, Copy, Debug)]
pub(super) struct ProducerOptions {
    /// 1, or -1 for all.
    pub(super) acks: i16,
    /// Batches, each for a partition of its own, in one request at most.
    pub(super) batches: usize,
    /// Whether it has a producer id, so that its batches have sequence numbers.
    pub(super) idempotent: bool,
    /// Whether it is the only writer of its partitions.
    pub(super) is_only_producer: bool,
    /// The maximum number of in-flight requests.
    pub(super) in_flight: usize,
}

/// A request that is sent again and again.
struct Request {
    frame: Vec<u8>,
    batches: Vec<Place>,
}

/// A batch in a frame.
struct Place {
    partition: usize,
    at: usize,
    size: usize,
}

/// What a producer knows of a partition.
#[derive(Clone, Copy, Default)]
struct Progress {
    /// Records that were acknowledged.
    written: u64,
    /// The lowest base offset that the next response may have.
    offset: i64,
    sequence: i32,
}

pub(super) struct Producer {
    pub(super) connection: Connection,
    version: i16,
    options: ProducerOptions,
    records_per_batch: usize,
    requests: Vec<Request>,
    /// The request to send next.
    next: usize,
    /// The requests queued for the socket. `written` bytes of the first one are sent.
    queue: VecDeque<usize>,
    written: usize,
    /// The in-flight requests, each with the time from which its latency counts.
    in_flight: VecDeque<(usize, u64)>,
    partitions: Vec<Progress>,
    /// Records that the server has acknowledged.
    pub(super) acknowledged: u64,
    /// Bytes of batches that it has acknowledged.
    pub(super) bytes: u64,
}

impl Producer {
    /// A producer for some partitions of a topic, which this node leads.
    pub(super) fn new(
        cluster: &Cluster,
        node: usize,
        topic: &Topic,
        partitions: &[i32],
        template: &Template,
        options: ProducerOptions,
    ) -> Result<Producer> {
        let mut client = Client::open(cluster.kafka()[node])?;
        let version = client.version::<ProduceRequest>(ApiKey::Produce)?;
        ensure!(version >= PRODUCE_COMPACT, "the server has no Produce {PRODUCE_COMPACT}");
        let mut batch = template.batch.to_bytes();
        if options.idempotent {
            batch = identified(&mut client, &batch)?;
        }
        ensure!(!partitions.is_empty(), "a producer has partitions");
        // Enough requests that the first has its response before it is reused.
        let rounds = (options.in_flight + 1).div_ceil(partitions.len().div_ceil(options.batches));
        let groups = std::iter::repeat_n(partitions, rounds).flat_map(|all| all.chunks(options.batches));
        let requests = groups
            .enumerate()
            .map(|(number, group)| Request::new(version, number, topic, group, &batch, options.acks));
        Ok(Producer {
            connection: Connection::new(TcpStream::connect(cluster.kafka()[node])?)?,
            version,
            options,
            records_per_batch: template.records,
            requests: requests.collect::<Result<_>>()?,
            next: 0,
            queue: VecDeque::new(),
            written: 0,
            in_flight: VecDeque::new(),
            partitions: vec![Progress::default(); topic.leaders.len()],
            acknowledged: 0,
            bytes: 0,
        })
    }

    /// Whether another request may be sent.
    pub(super) fn is_free(&self) -> bool {
        self.in_flight.len() < self.options.in_flight
    }

    /// Whether every request has its response.
    pub(super) fn is_done(&self) -> bool {
        self.in_flight.is_empty()
    }

    /// Whether each of its partitions has acknowledged one of its batches.
    pub(super) fn has_begun(&self) -> bool {
        let mut batches = self.requests.iter().flat_map(|request| &request.batches);
        batches.all(|batch| self.partitions[batch.partition].written > 0)
    }

    /// Sends the next request, whose latency counts from `at`. Returns its number of records.
    pub(super) fn send(&mut self, at: u64) -> Result<usize> {
        ensure!(self.is_free(), "{} requests are on their way already", self.in_flight.len());
        let number = self.next;
        self.next = (self.next + 1) % self.requests.len();
        let request = &mut self.requests[number];
        let records = request.batches.len() * self.records_per_batch;
        if self.options.idempotent {
            request.sequence(&mut self.partitions, self.records_per_batch)?;
        }
        self.queue.push_back(number);
        self.in_flight.push_back((number, at));
        if !self.connection.full {
            self.flush()?;
        }
        Ok(records)
    }

    /// Writes as much queued data as the socket accepts.
    pub(super) fn flush(&mut self) -> Result<()> {
        while let Some(number) = self.queue.front() {
            let frame = &self.requests[*number].frame;
            self.written += self.connection.write(&frame[self.written..])?;
            if self.written < frame.len() {
                break;
            }
            self.written = 0;
            self.queue.pop_front();
        }
        Ok(())
    }

    /// Reads the available data. The callback gets the start time of each completed request.
    pub(super) fn receive(&mut self, mut on_response: impl FnMut(u64)) -> Result<()> {
        self.connection.fill()?;
        while let Some(at) = self.connection.next_response()? {
            let (number, sent) = self.in_flight.pop_front().context("unexpected response")?;
            let request = &self.requests[number];
            let records = self.records_per_batch as u64;
            let (partitions, alone) = (&mut self.partitions, self.options.is_only_producer);
            let mut count = 0;
            walk(self.connection.response(at), self.version, number, |partition, error, base_offset| {
                ensure!(error == 0, "producing: {:?}", ErrorCode(error));
                let progress = usize::try_from(partition).ok().and_then(|index| partitions.get_mut(index));
                let progress = progress.context("a response for a partition that does not exist")?;
                ensure!(
                    if alone { base_offset == progress.offset } else { base_offset >= progress.offset },
                    "a batch got offset {base_offset} instead of {}",
                    progress.offset
                );
                progress.offset = base_offset + records as i64;
                progress.written += records;
                count += 1;
                Ok(())
            })?;
            ensure!(count == request.batches.len(), "a response for {count} batches");
            self.acknowledged += request.batches.len() as u64 * records;
            self.bytes += request.batches.iter().map(|batch| batch.size as u64).sum::<u64>();
            on_response(sent);
        }
        Ok(())
    }
}

impl Request {
    fn new(
        version: i16,
        number: usize,
        topic: &Topic,
        partitions: &[i32],
        batch: &Bytes,
        acks: i16,
    ) -> Result<Request> {
        let data = partitions
            .iter()
            .map(|index| PartitionProduceData { index: *index, records: Some(batch.clone()) })
            .collect();
        let topic = TopicProduceData { name: topic.name.clone(), topic_id: topic.id, partition_data: data };
        let request =
            ProduceRequest { acks, timeout_ms: TIMEOUT_MS, topic_data: vec![topic], ..Default::default() };
        let frame = frame(ApiKey::Produce, version, i32::try_from(number)?, &request)?;
        let batches = places(version, &frame)?;
        ensure!(batches.len() == partitions.len(), "a request has all its batches");
        Ok(Request { frame, batches })
    }

    /// Gives each batch the next sequence number of its partition, and recomputes its CRC.
    fn sequence(&mut self, partitions: &mut [Progress], records: usize) -> Result<()> {
        let records = i32::try_from(records)?;
        for place in &self.batches {
            let batch = &mut self.frame[place.at..][..place.size];
            let progress = &mut partitions[place.partition];
            put(batch, BASE_SEQUENCE_AT, &progress.sequence.to_be_bytes());
            seal(batch);
            // After the largest sequence number comes 0.
            progress.sequence = (progress.sequence.wrapping_add(records)) & i32::MAX;
        }
        Ok(())
    }
}

/// Finds the batches of an encoded request by decoding it, which yields slices of its memory.
fn places(version: i16, frame: &[u8]) -> Result<Vec<Place>> {
    let body = Bytes::copy_from_slice(&frame[PREFIX_BYTES..]);
    let begin = body.as_ptr() as usize;
    let mut decoder = Decoder::new(body);
    RequestHeader::decode(&mut decoder)?;
    let request = ProduceRequest::decode(&mut decoder, version)?;
    let batches = request.topic_data.into_iter().flat_map(|topic| topic.partition_data);
    batches
        .map(|data| {
            let batch = data.records.context("a batch")?;
            let at = PREFIX_BYTES + (batch.as_ptr() as usize - begin);
            Ok(Place { partition: usize::try_from(data.index)?, at, size: batch.len() })
        })
        .collect()
}

/// Requests a producer ID and returns the batch with that ID.
fn identified(client: &mut Client, batch: &Bytes) -> Result<Bytes> {
    let request = InitProducerIdRequest { transaction_timeout_ms: TIMEOUT_MS, ..Default::default() };
    let response = loop {
        let response: InitProducerIdResponse = client.call(ApiKey::InitProducerId, &request)?;
        if !response.error_code.is_retriable() {
            break response;
        }
    };
    ensure!(response.error_code == ErrorCode::NONE, "requesting a producer id: {:?}", response.error_code);
    let mut batch = batch.to_vec();
    put(&mut batch, PRODUCER_ID_AT, &response.producer_id.to_be_bytes());
    put(&mut batch, PRODUCER_EPOCH_AT, &response.producer_epoch.to_be_bytes());
    put(&mut batch, BASE_SEQUENCE_AT, &0i32.to_be_bytes());
    seal(&mut batch);
    Ok(Bytes::from(batch))
}

fn put(batch: &mut [u8], at: usize, field: &[u8]) {
    batch[at..at + field.len()].copy_from_slice(field);
}

/// Recomputes the CRC.
fn seal(batch: &mut [u8]) {
    let crc = crc_fast::crc32_iscsi(&batch[CRC_FROM..]);
    put(batch, CRC_AT, &crc.to_be_bytes());
}

/// Iterates over a produce response of version 9 or later: the partition, error and base offset of each entry.
fn walk(
    response: &[u8],
    version: i16,
    number: usize,
    mut each: impl FnMut(i32, i16, i64) -> Result<()>,
) -> Result<()> {
    const UUID_BYTES: usize = 16;
    let mut fields = Fields::new(response);
    let correlation_id = fields.i32()?;
    ensure!(
        usize::try_from(correlation_id) == Ok(number),
        "the response to request {correlation_id} instead of {number}"
    );
    fields.tags()?;
    for _ in 0..fields.length()? {
        let _topic = if version >= PRODUCE_WITH_IDS { fields.take(UUID_BYTES)? } else { fields.bytes()? };
        for _ in 0..fields.length()? {
            let (partition, error, base_offset) = (fields.i32()?, fields.i16()?, fields.i64()?);
            let _append_time = fields.i64()?;
            let _log_start = fields.i64()?;
            ensure!(fields.length()? == 0, "a response has errors of single records");
            let message = fields.bytes()?;
            ensure!(message.is_empty(), "producing: {}", String::from_utf8_lossy(message));
            fields.tags()?;
            each(partition, error, base_offset)?;
        }
        fields.tags()?;
    }
    let _throttle = fields.i32()?;
    fields.tags()?;
    fields.finish()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::payload::Payload;
    use base::SystemClock;
    use kafka_wire::Uuid;
    use kafka_wire::messages::produce::{PartitionProduceResponse, ProduceResponse, TopicProduceResponse};
    use log::{Batch, Codec};

    #[test]
    fn sequences_are_patched_into_each_batch_with_its_crc() {
        let payload = Payload { record_bytes: 100, codec: Codec::None };
        let template = Template::with_records(&SystemClock::new(), payload, 3).expect("three records");
        let topic = Topic { name: "t".into(), id: Uuid::nil(), leaders: vec![0, 0] };
        let mut request = Request::new(13, 0, &topic, &[0, 1], &template.batch.to_bytes(), 1).expect("fits");
        let mut partitions = [5, i32::MAX].map(|sequence| Progress { sequence, ..Progress::default() });
        request.sequence(&mut partitions, template.records).expect("few records");
        for (place, sequence) in request.batches.iter().zip([5, i32::MAX]) {
            let bytes = Bytes::copy_from_slice(&request.frame[place.at..][..place.size]);
            let batch = Batch::parse_one(&bytes).expect("a batch");
            assert_eq!(batch.header().base_sequence, sequence);
            assert!(batch.crc_is_valid());
        }
        assert_eq!(partitions.map(|progress| progress.sequence), [8, 2], "after the largest comes 0");
    }

    #[test]
    fn the_response_parser_agrees_with_the_codec() {
        let partitions = [(4, 70), (2, 9)].map(|(index, base_offset)| PartitionProduceResponse {
            index,
            base_offset,
            ..PartitionProduceResponse::default()
        });
        let topic = TopicProduceResponse { partition_responses: partitions.to_vec(), ..Default::default() };
        let response = ProduceResponse { responses: vec![topic], ..ProduceResponse::default() };
        for version in [PRODUCE_COMPACT, PRODUCE_WITH_IDS] {
            let frame =
                kafka_wire::encode_response(ApiKey::Produce, version, 6, &response).expect("fits").concat();
            let (reply, mut seen) = (&frame[PREFIX_BYTES..], Vec::new());
            let mut note = |partition, error, base_offset| {
                seen.push((partition, error, base_offset));
                Ok(())
            };
            walk(reply, version, 6, &mut note).expect("a complete response");
            assert!(walk(reply, version, 7, &mut note).is_err(), "the response to another request");
            assert_eq!(seen, [(4, 0, 70), (2, 0, 9)]);
        }
    }
}
