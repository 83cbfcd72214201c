//! The workload of runs in which the history is not one line: single writes that run inside a node's process.
//!
//! Invariant: each write contains a name that occurs nowhere else, so a search of the disks finds every copy of it.
use super::kafka::{PARTITIONS, TOPIC, create_topic};
use base::Mutex;
use bytes::Bytes;
use ensemble::Ensemble;
use kafka::InProcess;
use kafka_wire::messages::elect_leaders::TopicPartitions;
use kafka_wire::messages::produce::{PartitionProduceData, TopicProduceData};
use kafka_wire::messages::{ElectLeadersRequest, InitProducerIdRequest, ProduceRequest};
use kafka_wire::{ErrorCode, Request, RequestHeader, Response, decode_response};
use log::{BatchBuilder, RecordHeader};
use std::net::SocketAddr;
use std::sync::Arc;
use tree::{AclList, AuthId, Create, CreateMode, Op};

/// The names of znodes and of records are these prefixes and a number of [`DIGITS`] digits.
pub(super) const ZNODE: &str = "/write-";
pub(super) const RECORD: &str = "record-";
pub(super) const DIGITS: usize = 7;

/// The acknowledged writes, in the order of their acknowledgement.
#[derive(Default)]
pub(super) struct Acknowledged {
    /// The path and the zxid of each znode.
    pub(super) znodes: Vec<(String, i64)>,
    /// The value and the partition of each record.
    pub(super) records: Vec<(String, i32)>,
}

/// Creates a znode whose data is its path.
pub(super) async fn create_znode(ensemble: Ensemble, number: u64, acknowledged: Arc<Mutex<Acknowledged>>) {
    let path = format!("{ZNODE}{number:0DIGITS$}");
    let create = Create {
        path: path.as_str().into(),
        data: Some(path.clone().into()),
        acl: AclList::read_only(),
        mode: CreateMode::Persistent,
        ttl_ms: None,
    };
    let request = tree::Request::Op(Op::Create(create));
    if let Ok((zxid, _)) = ensemble.write(None, &[AuthId::superuser()], request).await {
        acknowledged.lock().znodes.push((path, zxid.0));
    }
}

/// Sends a record of a new idempotent producer to each partition. Only those that the node leads accept it.
pub(super) async fn produce(
    frontend: InProcess,
    nodes: usize,
    number: u64,
    acknowledged: Arc<Mutex<Acknowledged>>,
) {
    if acknowledged.lock().records.is_empty() {
        let (request, version) = create_topic(nodes);
        call(&frontend, request, version).await;
    }
    let init = InitProducerIdRequest { transaction_timeout_ms: 60_000, ..Default::default() };
    let Some(Response::InitProducerId(producer)) = call(&frontend, init.into(), 4).await else { return };
    for partition in (0..PARTITIONS).filter(|_| producer.error_code == ErrorCode::NONE) {
        let value = format!("{RECORD}{:0DIGITS$}", number * 10 + partition as u64);
        let mut builder = BatchBuilder::new(0).producer(producer.producer_id, producer.producer_epoch, 0);
        let no_headers: [RecordHeader<'_>; 0] = [];
        builder
            .append(1_700_000_000_000, None, Some(value.as_bytes()), &no_headers)
            .expect("the record is small");
        let records = Some(builder.build().expect("the record is small").to_bytes());
        let partition_data = vec![PartitionProduceData { index: partition, records }];
        let topic_data = vec![TopicProduceData { name: TOPIC.into(), partition_data, ..Default::default() }];
        let request = ProduceRequest { acks: -1, timeout_ms: 1_000, topic_data, ..Default::default() };
        if let Some(Response::Produce(response)) = call(&frontend, request.into(), 9).await
            && response.responses[0].partition_responses[0].error_code == ErrorCode::NONE
        {
            acknowledged.lock().records.push((value, partition));
        }
    }
}

/// Sends the request of `zoolog partition elect --unclean` for one partition.
pub(super) async fn elect_uncleanly(frontend: InProcess, partition: i32) {
    let topic_partitions = Some(vec![TopicPartitions { topic: TOPIC.into(), partitions: vec![partition] }]);
    let request = ElectLeadersRequest { election_type: 1, topic_partitions, timeout_ms: 1_000 };
    call(&frontend, request.into(), 2).await;
}

async fn call(frontend: &InProcess, request: Request, version: i16) -> Option<Response> {
    let header = RequestHeader { api: request.api(), version, correlation_id: 0, client_id: None };
    let frame = request.to_frame(&header).expect("the simulator builds requests that can be encoded");
    let connection = frontend.connect(SocketAddr::from(([10, 0, 1, 1], 1)), "PLAINTEXT");
    let response = Bytes::from(connection.call(Bytes::from(frame.concat()).slice(4..)).await?.concat());
    decode_response(header.api, version, response.slice(4..)).ok().map(|(_, response)| response)
}
