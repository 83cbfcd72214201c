//! A replica fetcher whose source is not a broker of this cluster.
use super::{NODE, Setup, WALL_START_MS};
use crate::ErrorCode;
use crate::replication::{FetchOptions, Fetcher, LeaderEndpoint, LeaderEvent};
use controller::view::ClusterView;
use futures_util::future::BoxFuture;
use kafka_wire::messages::fetch::{EpochEndOffset, FetchableTopicResponse, PartitionData};
use kafka_wire::messages::{FetchRequest, FetchResponse};
use kafka_wire::{Records, Response};
use log::BatchBuilder;
use net::PendingCall;
use std::future::{pending, ready};
use std::time::Duration;
use uuid::Uuid;

const START: i64 = 100;

/// Has one record at `START`. Like Apache Kafka, it reports no offsets with OFFSET_OUT_OF_RANGE.
struct ForeignLeader;

impl LeaderEndpoint for ForeignLeader {
    fn fetch(&mut self, request: FetchRequest, _: FetchOptions, _: &ClusterView) -> PendingCall {
        let topic = &request.topics[0];
        let mut data = PartitionData { log_start_offset: -1, ..PartitionData::default() };
        match topic.partitions[0].fetch_offset {
            ..START => data.error_code = ErrorCode::OFFSET_OUT_OF_RANGE,
            START => {
                let (mut batch, mut records) = (BatchBuilder::new(START), Records::EMPTY);
                batch.append(WALL_START_MS, None, Some(b"value"), &[]).unwrap();
                records.push(batch.build().unwrap().to_bytes());
                (data.records, data.high_watermark, data.log_start_offset) =
                    (Some(records), START + 1, START);
            }
            _ => return Box::pin(pending()),
        }
        let topic =
            FetchableTopicResponse { topic_id: topic.topic_id, partitions: vec![data], ..Default::default() };
        Box::pin(ready(Ok(Response::Fetch(FetchResponse { responses: vec![topic], ..Default::default() }))))
    }

    fn epoch_end(&self, _: (Uuid, i32), _: &PartitionData) -> BoxFuture<'_, Option<EpochEndOffset>> {
        Box::pin(ready(Some(EpochEndOffset { epoch: 0, end_offset: START + 1 })))
    }

    fn earliest_offset(&self, _: (Uuid, i32), _: &PartitionData) -> BoxFuture<'_, Option<i64>> {
        Box::pin(ready(Some(START)))
    }

    fn close_session(&self, _: i32, _: &ClusterView) {}

    fn has_other_address(&self) -> bool {
        false
    }

    fn try_next_address(&mut self) {}

    fn observe(&self, _: LeaderEvent) {}
}

#[tokio::test(start_paused = true)]
async fn a_fetcher_starts_at_the_earliest_offset_of_its_endpoint() {
    let (setup, leader) = (Setup::new(&[]), NODE + 1);
    setup.cluster.put("t", 1, &[]);
    let mut state = setup.cluster.views.borrow().partition("t", 0).unwrap().clone();
    (state.leader, state.replicas, state.isr) = (leader, vec![leader, NODE], vec![leader]);
    setup.cluster.put_led("t", vec![state], &[]);
    let node = setup.start().await;
    let partition = node.broker.partition_for_test("t", 0);
    let fetcher =
        Fetcher::start(leader, node.broker.partitions().peer_brokers(), &|_| Box::new(ForeignLeader));
    fetcher.put((partition.topic_id(), 0), partition.clone(), 0);
    let copied = async {
        while partition.high_watermark() <= START {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), copied).await.expect("the record is copied");
    assert_eq!((partition.log_start_offset(), partition.log().log_end_offset()), (START, START + 1));
}
