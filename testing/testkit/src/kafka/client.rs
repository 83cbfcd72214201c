//! A Kafka client that exposes every frame, and builders of record batches.
use crate::TIMEOUT;
use crate::wait::read_frame_within;
use kafka_wire::messages::create_topics::CreatableTopic;
use kafka_wire::messages::produce::{PartitionProduceData, PartitionProduceResponse, TopicProduceData};
use kafka_wire::messages::{CreateTopicsRequest, ProduceRequest, ProduceResponse};
use kafka_wire::{ApiKey, Bytes, ErrorCode, Request, RequestHeader, Response, Str, Uuid};
use log::BatchBuilder;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Sends a request and unwraps the response of its API: `call!(client, Metadata 12, MetadataRequest { .. })`.
#[macro_export]
macro_rules! call {
    ($client:expr, $api:ident $version:expr, $request:expr) => {
        match {
            let request = $request.into();
            $client.call($version, request).await
        } {
            kafka_wire::Response::$api(response) => response,
            other => panic!("a response of another API: {other:?}"),
        }
    };
}
pub use call;

pub struct Client {
    pub stream: TcpStream,
    id: &'static str,
    next: i32,
    /// The response timeout.
    time_limit: Duration,
}

impl Client {
    pub async fn connect(address: SocketAddr) -> Client {
        let stream = TcpStream::connect(address).await.expect("the server is open");
        stream.set_nodelay(true).expect("a socket");
        Client { stream, id: "test", next: 0, time_limit: TIMEOUT }
    }

    /// Uses a longer timeout, for requests that take seconds of CPU time in a debug build and up to a minute on a busy host.
    pub fn with_long_timeout(self) -> Client {
        Client { time_limit: 10 * TIMEOUT, ..self }
    }

    /// Uses another client ID.
    pub fn called(self, id: &'static str) -> Client {
        Client { id, ..self }
    }

    /// Sends a request and waits for its response.
    pub async fn call(&mut self, version: i16, request: Request) -> Response {
        let api = request.api();
        let id = self.send(version, &request).await;
        let (got, response) = self.receive(api, version).await;
        assert_eq!(got, id, "the response to another request");
        response
    }

    /// Sends a request and returns its correlation ID.
    pub async fn send(&mut self, version: i16, request: &Request) -> i32 {
        let frame = self.frame(version, request);
        self.write(&frame).await;
        self.next
    }

    /// The bytes of a request, with the next correlation id.
    pub fn frame(&mut self, version: i16, request: &Request) -> Vec<u8> {
        self.next += 1;
        let header = RequestHeader {
            api: request.api(),
            version,
            correlation_id: self.next,
            client_id: Some(Str::from_static(self.id)),
        };
        request.to_frame(&header).expect("a good request").concat()
    }

    pub async fn write(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).await.expect("the server reads");
    }

    pub async fn receive(&mut self, api: ApiKey, version: i16) -> (i32, Response) {
        let frame = self.receive_frame().await;
        kafka_wire::decode_response(api, version, frame).expect("a good response")
    }

    pub async fn receive_frame(&mut self) -> Bytes {
        read_frame_within(&mut self.stream, self.time_limit).await.expect("a response")
    }

    /// Waits until the server closes the connection. Receiving any data first is a failure.
    pub async fn expect_close(&mut self) {
        let mut byte = [0];
        let read = tokio::time::timeout(TIMEOUT, self.stream.read(&mut byte)).await;
        match read.expect("the server closes the connection in time") {
            Ok(0) => {}
            Ok(_) => panic!("the server responded instead of closing"),
            Err(error) => assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset),
        }
    }

    /// Creates a topic and returns its ID.
    pub async fn create_topic(&mut self, name: &str, partitions: i32) -> Uuid {
        self.create_topic_with(name, partitions, &[]).await
    }

    /// Creates a topic with a configuration and returns its ID.
    pub async fn create_topic_with(&mut self, name: &str, partitions: i32, configs: &[(&str, &str)]) -> Uuid {
        let configs =
            configs.iter().map(|(key, value)| kafka_wire::messages::create_topics::CreatableTopicConfig {
                name: Str::from(*key),
                value: Some(Str::from(*value)),
            });
        let topic = CreatableTopic {
            name: Str::from(name),
            num_partitions: partitions,
            replication_factor: 1,
            configs: configs.collect(),
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 10_000, ..Default::default() };
        let response = call!(self, CreateTopics 7, request);
        assert_eq!(response.topics[0].error_code, ErrorCode::NONE, "{:?}", response.topics[0].error_message);
        response.topics[0].topic_id
    }

    /// Produces one batch to a partition with acks=all and returns the result.
    pub async fn produce(&mut self, topic: &str, partition: i32, records: Bytes) -> PartitionProduceResponse {
        let response: ProduceResponse =
            call!(self, Produce 9, produce_request(topic, partition, -1, records));
        response.responses[0].partition_responses[0].clone()
    }
}

/// A request with one batch.
pub fn produce_request(topic: &str, partition: i32, acks: i16, records: Bytes) -> ProduceRequest {
    let partition_data = vec![PartitionProduceData { index: partition, records: Some(records) }];
    ProduceRequest {
        acks,
        timeout_ms: 10_000,
        topic_data: vec![TopicProduceData { name: Str::from(topic), partition_data, ..Default::default() }],
        ..Default::default()
    }
}

/// A batch with these values and no keys.
pub fn batch(values: &[&str]) -> Bytes {
    let records: Vec<_> = values.iter().map(|value| (None, Some(*value))).collect();
    keyed_batch(&records)
}

/// A batch with these keys and values.
pub fn keyed_batch(records: &[(Option<&str>, Option<&str>)]) -> Bytes {
    builder(records).build().expect("small").to_bytes()
}

/// The builder of such a batch.
pub fn builder(records: &[(Option<&str>, Option<&str>)]) -> BatchBuilder {
    let mut builder = BatchBuilder::new(0);
    for (key, value) in records {
        let now = base::World::system().clock.wall_ms();
        let (key, value) = (key.map(str::as_bytes), value.map(str::as_bytes));
        builder.append(now, key, value, &[]).expect("small");
    }
    builder
}
