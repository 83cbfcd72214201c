//! The baseline for producers: a blocking thread per connection that receives batches, validates them and appends them to files.
//!
//! It uses Zoolog's codec and validation, but has no indexes, producer state, replication, limits or metrics.
use super::topic::Topic;
use crate::limits::thread_cpu_seconds;
use crate::server::Context;
use anyhow::{Context as _, Result, bail, ensure};
use base::{Clock as _, Mutex};
use bytes::BytesMut;
use kafka_wire::messages::api_versions::{ApiVersion, ApiVersionsResponse};
use kafka_wire::messages::init_producer_id::InitProducerIdResponse;
use kafka_wire::messages::metadata::{
    MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_wire::messages::produce::{
    PartitionProduceData, PartitionProduceResponse, ProduceRequest, ProduceResponse, TopicProduceResponse,
};
use kafka_wire::{ApiKey, Bytes, Message as _, Response};
use log::{LogConfig, Rules};
use std::fs::File;
use std::io::{BufReader, IoSlice, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

/// The advertised APIs with their highest versions. librdkafka infers the record format from Fetch, and lz4 from FindCoordinator.
const APIS: [(ApiKey, i16); 6] = [
    (ApiKey::Produce, 13),
    (ApiKey::Fetch, 12),
    (ApiKey::Metadata, 12),
    (ApiKey::FindCoordinator, 2),
    (ApiKey::ApiVersions, 4),
    (ApiKey::InitProducerId, 4),
];
const REQUEST_BYTES_MAX: usize = 2 << 20;

struct Broker<'a> {
    address: SocketAddr,
    topic: &'a Topic,
    rules: Rules,
    /// The file and the next offset of each partition.
    partitions: Vec<Mutex<(File, i64)>>,
}

/// Serves a copy of `topic` while `client` produces `records` to it. Returns the CPU time of the connections.
pub(super) fn cpu_seconds(
    context: &Context,
    topic: &Topic,
    records: u64,
    client: impl FnOnce(SocketAddr) -> Result<()>,
) -> Result<f64> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let partition = |_| Ok(Mutex::new((tempfile::tempfile_in(&context.directory)?, 0)));
    let broker = &Broker {
        address: listener.local_addr()?,
        topic,
        rules: Rules::new(&LogConfig::default(), context.clock.wall_ms()),
        partitions: topic.leaders.iter().map(partition).collect::<Result<_>>()?,
    };
    let done = &AtomicBool::new(false);
    let seconds = thread::scope(|scope| {
        let acceptor = scope.spawn(move || {
            let streams = listener.incoming().take_while(|_| !done.load(Ordering::Acquire));
            streams.map(|stream| scope.spawn(move || broker.serve(&stream?))).collect::<Vec<_>>()
        });
        let produced = client(broker.address);
        done.store(true, Ordering::Release);
        TcpStream::connect(broker.address)?;
        let connections = acceptor.join().ok().context("the acceptor panicked")?;
        let seconds = connections.into_iter().map(|it| it.join().ok().context("a connection panicked")?);
        seconds.sum::<Result<f64>>().and_then(|seconds| produced.map(|()| seconds))
    })?;
    let appended: i64 = broker.partitions.iter().map(|partition| partition.lock().1).sum();
    ensure!(appended as u64 == records, "the minimal broker appended {appended} of {records} records");
    Ok(seconds)
}

impl Broker<'_> {
    /// Returns the thread's CPU time once the client has disconnected.
    fn serve(&self, mut stream: &TcpStream) -> Result<f64> {
        stream.set_nodelay(true)?;
        let (mut reader, mut prefix) = (BufReader::new(stream), [0; 4]);
        let mut buffer = Bytes::from(vec![0; REQUEST_BYTES_MAX]);
        while reader.read_exact(&mut prefix).is_ok() {
            let (size, mut reused) = (u32::from_be_bytes(prefix) as usize, BytesMut::from(buffer));
            reader.read_exact(reused.get_mut(..size).context("the request is too large")?)?;
            buffer = reused.freeze();
            let (header, mut body) = kafka_wire::read_request(buffer.slice(..size))?;
            let response = match header.api {
                ApiKey::Produce => {
                    Response::Produce(self.produce(ProduceRequest::decode(&mut body, header.version)?)?)
                }
                ApiKey::Metadata => Response::Metadata(self.metadata()),
                ApiKey::InitProducerId => {
                    Response::InitProducerId(InitProducerIdResponse { producer_id: 1, ..Default::default() })
                }
                ApiKey::ApiVersions => {
                    let apis = APIS.map(|(api, max_version)| ApiVersion {
                        api_key: api.key(),
                        min_version: 0,
                        max_version,
                    });
                    Response::ApiVersions(ApiVersionsResponse { api_keys: apis.into(), ..Default::default() })
                }
                other => bail!("unexpected {other} request"),
            };
            stream.write_all(&response.to_frame(header.version, header.correlation_id)?.concat())?;
        }
        Ok(thread_cpu_seconds())
    }

    fn produce(&self, mut request: ProduceRequest) -> Result<ProduceResponse> {
        let topic = request.topic_data.pop().context("the request has no topic")?;
        let partition_responses =
            topic.partition_data.into_iter().map(|data| self.append(data)).collect::<Result<_>>()?;
        let topic = TopicProduceResponse { name: topic.name, topic_id: topic.topic_id, partition_responses };
        Ok(ProduceResponse { responses: vec![topic], ..Default::default() })
    }

    fn append(&self, data: PartitionProduceData) -> Result<PartitionProduceResponse> {
        let mut batch = log::validate(&data.records.unwrap_or_default(), &self.rules)?;
        let (file, offset) =
            &mut *self.partitions.get(data.index as usize).context("unknown partition")?.lock();
        batch.set_base_offset(*offset);
        let written = file.write_vectored(&[IoSlice::new(batch.head()), IoSlice::new(batch.body())])?;
        ensure!(written == batch.size(), "a write was incomplete");
        let base_offset = std::mem::replace(offset, batch.header().next_offset());
        Ok(PartitionProduceResponse { index: data.index, base_offset, ..Default::default() })
    }

    fn metadata(&self) -> MetadataResponse {
        let partitions = (0..).take(self.partitions.len()).map(|partition_index| MetadataResponsePartition {
            partition_index,
            replica_nodes: vec![0],
            isr_nodes: vec![0],
            ..Default::default()
        });
        let topic = MetadataResponseTopic {
            name: Some(self.topic.name.clone()),
            topic_id: self.topic.id,
            partitions: partitions.collect(),
            ..Default::default()
        };
        let broker = MetadataResponseBroker {
            host: "127.0.0.1".into(),
            port: self.address.port().into(),
            ..Default::default()
        };
        MetadataResponse { brokers: vec![broker], topics: vec![topic], ..Default::default() }
    }
}
