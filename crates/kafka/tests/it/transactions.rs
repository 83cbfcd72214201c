//! Kafka transactions over sockets, in both protocol versions: on one node, across a restart, and with the coordinator and
//! partitions on different nodes.
use crate::cluster::Cluster;
use crate::runs::{log_end, pipeline, result};
use crate::share::GROUP;
use kafka_wire::messages::add_partitions_to_txn::AddPartitionsToTxnTopic;
use kafka_wire::messages::fetch::{FetchPartition, FetchTopic};
use kafka_wire::messages::offset_fetch::OffsetFetchRequestTopic;
use kafka_wire::messages::txn_offset_commit::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic};
use kafka_wire::messages::*;
use kafka_wire::{Bytes, ErrorCode, Str};
use std::time::Duration;
use testkit::kafka::{Client, Node, builder, call, produce_request};
use testkit::{TIMEOUT, wait_until};

const SMALL: &[(&str, &str)] =
    &[("transaction.state.log.num.partitions", "1"), ("offsets.topic.num.partitions", "1")];

/// Repeats `attempt` until its error is not retriable.
pub(crate) async fn with_retries<T>(mut attempt: impl AsyncFnMut() -> (ErrorCode, T)) -> (ErrorCode, T) {
    let result = async {
        loop {
            match attempt().await {
                (error, _) if error.is_retriable() => tokio::time::sleep(Duration::from_millis(5)).await,
                response => return response,
            }
        }
    };
    tokio::time::timeout(TIMEOUT, result).await.expect("a response in time")
}

/// The node ID of the coordinator of a group (0) or a transactional ID (1).
pub(crate) async fn find(client: &mut Client, key_type: i8, key: &str) -> i32 {
    let request = FindCoordinatorRequest { key: key.into(), key_type, ..Default::default() };
    let found = with_retries(async || {
        let found = call!(client, FindCoordinator 3, request.clone());
        (found.error_code, found.node_id)
    });
    found.await.1
}

/// A transactional producer with its connection to the coordinator.
pub(crate) struct Writer {
    coordinator: Client,
    name: Str,
    id: i64,
    epoch: i16,
    sequence: i32,
    is_v2: bool,
}

impl Writer {
    pub(crate) async fn new(
        mut coordinator: Client,
        name: &str,
        is_v2: bool,
        transaction_timeout_ms: i32,
    ) -> Writer {
        find(&mut coordinator, 1, name).await;
        let request = InitProducerIdRequest {
            transactional_id: Some(name.into()),
            transaction_timeout_ms,
            ..Default::default()
        };
        let (error, given) = with_retries(async || {
            let given = call!(coordinator, InitProducerId 5, request.clone());
            (given.error_code, given)
        })
        .await;
        assert_eq!(error, ErrorCode::NONE);
        Writer {
            coordinator,
            name: name.into(),
            id: given.producer_id,
            epoch: given.producer_epoch,
            sequence: 0,
            is_v2,
        }
    }

    /// The same producer after its coordinator has restarted.
    pub(crate) fn reconnected(self, coordinator: Client) -> Writer {
        Writer { coordinator, ..self }
    }

    async fn announce(&mut self, topic: &str) -> ErrorCode {
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.name.clone(),
            v3_and_below_producer_id: self.id,
            v3_and_below_producer_epoch: self.epoch,
            v3_and_below_topics: vec![AddPartitionsToTxnTopic { name: topic.into(), partitions: vec![0] }],
            ..Default::default()
        };
        let announced = with_retries(async || {
            let response = call!(self.coordinator, AddPartitionsToTxn 3, request.clone());
            (response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code, ())
        });
        announced.await.0
    }

    fn request(&self, topic: &str, sequence: i32) -> ProduceRequest {
        let batch =
            builder(&[(Some("/k"), Some("v"))]).producer(self.id, self.epoch, sequence).transactional();
        let request = produce_request(topic, 0, -1, batch.build().expect("small").to_bytes());
        ProduceRequest { transactional_id: Some(self.name.clone()), ..request }
    }

    /// Sends a record without contacting the coordinator, and returns the error code and message.
    pub(crate) async fn send(&mut self, leader: &mut Client, topic: &str) -> (ErrorCode, Option<Str>) {
        let request = self.request(topic, self.sequence);
        let version = if self.is_v2 { 12 } else { 9 };
        let sent = with_retries(async || {
            let response = call!(leader, Produce version, request.clone())
                .responses
                .remove(0)
                .partition_responses
                .remove(0);
            (response.error_code, response.error_message)
        });
        let sent = sent.await;
        self.sequence += i32::from(sent.0 == ErrorCode::NONE);
        sent
    }

    pub(crate) async fn write(&mut self, leader: &mut Client, topic: &str) {
        if !self.is_v2 {
            assert_eq!(self.announce(topic).await, ErrorCode::NONE);
        }
        assert_eq!(self.send(leader, topic).await, (ErrorCode::NONE, None));
    }

    pub(crate) async fn stage_offset(
        &mut self,
        coordinator: &mut Client,
        committed_offset: i64,
    ) -> ErrorCode {
        if !self.is_v2 {
            let request = AddOffsetsToTxnRequest {
                transactional_id: self.name.clone(),
                producer_id: self.id,
                producer_epoch: self.epoch,
                group_id: GROUP.into(),
            };
            with_retries(async || {
                (call!(self.coordinator, AddOffsetsToTxn 3, request.clone()).error_code, ())
            })
            .await;
        }
        with_retries(async || (self.try_stage_offset(coordinator, committed_offset).await, ())).await.0
    }

    /// Sends one TxnOffsetCommit request for `t`.
    pub(crate) async fn try_stage_offset(
        &self,
        coordinator: &mut Client,
        committed_offset: i64,
    ) -> ErrorCode {
        let partitions = vec![TxnOffsetCommitRequestPartition { committed_offset, ..Default::default() }];
        let request = TxnOffsetCommitRequest {
            transactional_id: self.name.clone(),
            group_id: GROUP.into(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            topics: vec![TxnOffsetCommitRequestTopic { name: "t".into(), partitions }],
            ..Default::default()
        };
        let version = if self.is_v2 { 5 } else { 3 };
        call!(coordinator, TxnOffsetCommit version, request).topics[0].partitions[0].error_code
    }

    pub(crate) async fn end(&mut self, committed: bool) -> ErrorCode {
        let request = EndTxnRequest {
            transactional_id: self.name.clone(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            committed,
        };
        let version = if self.is_v2 { 5 } else { 3 };
        let (error, ended) = with_retries(async || {
            let ended = call!(self.coordinator, EndTxn version, request.clone());
            (ended.error_code, ended)
        })
        .await;
        if self.is_v2 && error == ErrorCode::NONE {
            (self.id, self.epoch, self.sequence) = (ended.producer_id, ended.producer_epoch, 0);
        }
        error
    }
}

/// The last stable offset of `t` and the first offsets of its aborted transactions, as a `read_committed` consumer sees them.
pub(crate) async fn committed(leader: &mut Client) -> (i64, Vec<i64>) {
    let partitions = vec![FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() }];
    let topics = vec![FetchTopic { topic: "t".into(), partitions, ..Default::default() }];
    let request = FetchRequest { isolation_level: 1, topics, ..Default::default() };
    let (_, fetched) = with_retries(async || {
        let fetched = call!(leader, Fetch 12, request.clone()).responses.remove(0).partitions.remove(0);
        (fetched.error_code, fetched)
    })
    .await;
    (
        fetched.last_stable_offset,
        fetched.aborted_transactions.into_iter().flatten().map(|one| one.first_offset).collect(),
    )
}

/// Waits until the last stable offset of `t` reaches `stable`, and returns the first offsets of the aborted transactions.
pub(crate) async fn aborted_below(leader: &mut Client, stable: i64) -> Vec<i64> {
    let seen = with_retries(async || match committed(leader).await {
        (now, aborted) if now >= stable => (ErrorCode::NONE, aborted),
        _ => (ErrorCode::OFFSET_NOT_AVAILABLE, Vec::new()),
    });
    seen.await.1
}

pub(crate) async fn offset(coordinator: &mut Client, require_stable: bool) -> (ErrorCode, i64) {
    let topics = Some(vec![OffsetFetchRequestTopic { name: "t".into(), partition_indexes: vec![0] }]);
    let request = OffsetFetchRequest { group_id: GROUP.into(), topics, require_stable, ..Default::default() };
    let fetched = call!(coordinator, OffsetFetch 7, request);
    let partition =
        fetched.topics.first().map(|topic| &topic.partitions[0]).filter(|_| !fetched.error_code.is_error());
    partition.map_or((fetched.error_code, -1), |partition| (partition.error_code, partition.committed_offset))
}

pub(crate) async fn stable_offset(coordinator: &mut Client) -> i64 {
    with_retries(async || offset(coordinator, true).await).await.1
}

/// A node with the topic `t` and a coordinator of groups.
async fn prepared_node(settings: &[(&str, &str)]) -> (Node, Client) {
    let node = Node::with(&[SMALL, settings].concat()).await;
    let mut client = node.client().await;
    client.create_topic("t", 1).await;
    find(&mut client, 0, GROUP).await;
    (node, client)
}

/// Commits one transaction and aborts another, each with a record and an offset, after `base` existing records.
async fn commit_and_abort(writer: &mut Writer, leader: &mut Client, group: &mut Client, base: i64) {
    let before = stable_offset(group).await;
    writer.write(leader, "t").await;
    assert_eq!(writer.stage_offset(group, base + 10).await, ErrorCode::NONE);
    assert_eq!(committed(leader).await.0, base, "nothing is shown before the commit");
    assert_eq!(offset(group, true).await, (ErrorCode::UNSTABLE_OFFSET_COMMIT, -1));
    assert_eq!(offset(group, false).await, (ErrorCode::NONE, before));
    assert_eq!(writer.end(true).await, ErrorCode::NONE);
    assert_eq!(stable_offset(group).await, base + 10);

    writer.write(leader, "t").await;
    assert_eq!(writer.stage_offset(group, base + 20).await, ErrorCode::NONE);
    assert_eq!(writer.end(false).await, ErrorCode::NONE);
    let aborted = aborted_below(leader, base + 4).await;
    assert_eq!(aborted.into_iter().filter(|first| *first >= base).collect::<Vec<_>>(), [base + 2]);
    assert_eq!(stable_offset(group).await, base + 10);
}

#[tokio::test]
async fn kafka_2_31_records_and_offsets_commit_atomically() {
    let (node, mut leader) = prepared_node(&[]).await;
    let mut group = node.client().await;
    for (base, is_v2) in [(0, false), (4, true)] {
        let mut writer = Writer::new(node.client().await, "tx", is_v2, 60_000).await;
        commit_and_abort(&mut writer, &mut leader, &mut group, base).await;
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn markers_and_verification_requests_reach_other_nodes() {
    let cluster = Cluster::with(SMALL).await;
    let mut any = cluster.client(1).await;
    let coordinator = find(&mut any, 1, "tx").await;
    let mut group = cluster.client(find(&mut any, 0, GROUP).await).await;
    let leader = coordinator % 3 + 1;
    cluster.create("t", &[leader, coordinator]).await;
    let mut leader = cluster.client(leader).await;
    for (base, is_v2) in [(0, false), (4, true)] {
        let mut writer = Writer::new(cluster.client(coordinator).await, "tx", is_v2, 60_000).await;
        if !is_v2 {
            assert_eq!(writer.send(&mut leader, "t").await.0, ErrorCode::INVALID_TXN_STATE, "not announced");
        }
        commit_and_abort(&mut writer, &mut leader, &mut group, base).await;
    }
    cluster.stop().await;
}

#[tokio::test]
async fn a_late_batch_does_not_open_a_hanging_transaction() {
    let (node, mut leader) = prepared_node(&[]).await;
    let mut writer = Writer::new(node.client().await, "tx", false, 60_000).await;
    writer.write(&mut leader, "t").await;
    assert_eq!(writer.end(true).await, ErrorCode::NONE);
    aborted_below(&mut leader, 2).await;
    assert_eq!(writer.send(&mut leader, "t").await.0, ErrorCode::INVALID_TXN_STATE);
    assert_eq!(node.broker.offsets(&broker::TopicKey::Name("t".into()), 0), Ok((2, 0)));
    node.stop().await;
}

#[tokio::test]
async fn an_unknown_producer_is_rejected_by_a_cluster_that_has_had_no_transactions() {
    for is_v2 in [false, true] {
        let (node, mut leader) = prepared_node(&[]).await;
        let coordinator = node.client().await;
        let mut writer = Writer { coordinator, name: "tx".into(), id: 7, epoch: 0, sequence: 0, is_v2 };
        assert_eq!(writer.send(&mut leader, "t").await.0, ErrorCode::INVALID_PRODUCER_ID_MAPPING);
        node.stop().await;
    }
}

#[tokio::test]
async fn a_new_producer_fences_the_old_one_and_aborts_its_transaction() {
    for is_v2 in [false, true] {
        let (node, mut leader) = prepared_node(&[]).await;
        let mut old = Writer::new(node.client().await, "tx", is_v2, 60_000).await;
        old.write(&mut leader, "t").await;
        let new = Writer::new(node.client().await, "tx", is_v2, 60_000).await;
        assert_eq!((new.id, new.epoch), (old.id, old.epoch + 2));
        assert_eq!(committed(&mut leader).await, (2, vec![0]));
        assert_eq!(old.send(&mut leader, "t").await.0, ErrorCode::INVALID_PRODUCER_EPOCH);
        assert_eq!(old.stage_offset(&mut leader, 1).await, ErrorCode::INVALID_PRODUCER_EPOCH);
        assert_eq!(old.end(true).await, ErrorCode::PRODUCER_FENCED);
        node.stop().await;
    }
}

#[tokio::test]
async fn a_coordinator_whose_marker_is_fenced_does_not_complete_the_transaction() {
    let (node, mut leader) = prepared_node(&[]).await;
    let mut writer = Writer::new(node.client().await, "tx", false, 600_000).await;
    writer.write(&mut leader, "t").await;
    let of_newer_coordinator = broker::Marker {
        producer_id: writer.id,
        producer_epoch: writer.epoch,
        coordinator_epoch: 1_000,
        commits: true,
        is_v2: false,
        decision_time_ms: None,
    };
    assert!(node.broker.partition_for_test("t", 0).append_marker(of_newer_coordinator).is_ok());
    assert_eq!(writer.end(true).await, ErrorCode::NONE);
    // Only the mark shows that the coordinator has given up.
    if cfg!(debug_assertions) {
        wait_until(|| base::marks::reached().contains("coordinators.marker_is_fenced")).await;
    }
    let request = DescribeTransactionsRequest { transactional_ids: vec!["tx".into()] };
    let described = call!(leader, DescribeTransactions 0, request).transaction_states.remove(0);
    assert_eq!(&*described.transaction_state, "PrepareCommit");
    assert_eq!(node.broker.partition_for_test("t", 0).log().log_end_offset(), 2);
    node.stop().await;
}

#[tokio::test]
async fn an_abandoned_transaction_times_out_and_its_id_expires() {
    let (node, mut leader) = prepared_node(&[
        ("transaction.abort.timed.out.transaction.cleanup.interval.ms", "20"),
        ("transaction.remove.expired.transaction.cleanup.interval.ms", "20"),
        ("transactional.id.expiration.ms", "1500"),
    ])
    .await;
    let mut writer = Writer::new(node.client().await, "tx", true, 1_000).await;
    writer.write(&mut leader, "t").await;
    assert_eq!(aborted_below(&mut leader, 2).await, [0]);
    let request = DescribeTransactionsRequest { transactional_ids: vec!["tx".into()] };
    let forgotten = with_retries(async || {
        match call!(leader, DescribeTransactions 0, request.clone()).transaction_states[0].error_code {
            ErrorCode::NONE => (ErrorCode::CONCURRENT_TRANSACTIONS, ()),
            error => (error, ()),
        }
    });
    assert_eq!(forgotten.await.0, ErrorCode::TRANSACTIONAL_ID_NOT_FOUND);
    node.stop().await;
}

#[tokio::test]
async fn an_open_transaction_outlives_a_restart() {
    let (node, mut leader) = prepared_node(&[]).await;
    let mut writer = Writer::new(node.client().await, "tx", true, 600_000).await;
    writer.write(&mut leader, "t").await;
    assert_eq!(writer.stage_offset(&mut leader, 7).await, ErrorCode::NONE);
    let node = node.restart(SMALL).await;
    let mut leader = node.client().await;
    writer.coordinator = node.client().await;
    assert_eq!(committed(&mut leader).await.0, 0);
    assert_eq!(with_retries(async || offset(&mut leader, false).await).await, (ErrorCode::NONE, -1));
    writer.write(&mut leader, "t").await;
    assert_eq!(writer.end(true).await, ErrorCode::NONE);
    assert_eq!((aborted_below(&mut leader, 3).await, stable_offset(&mut leader).await), (vec![], 7));
    node.stop().await;
}

#[tokio::test]
async fn transactions_are_listed_by_filters_and_described() {
    let (node, mut client) = prepared_node(&[]).await;
    let mut busy = Writer::new(node.client().await, "pay-1", true, 60_000).await;
    let idle = Writer::new(node.client().await, "ship-1", true, 60_000).await;
    busy.write(&mut client, "t").await;
    let mut list = async |request: ListTransactionsRequest| {
        let listed = call!(client, ListTransactions 2, request);
        let ids: Vec<String> =
            listed.transaction_states.iter().map(|one| one.transactional_id.to_string()).collect();
        (listed.error_code, ids.join(" "), listed.unknown_state_filters.len())
    };
    let all = ListTransactionsRequest::default;
    let matching =
        |pattern: &str| ListTransactionsRequest { transactional_id_pattern: Some(pattern.into()), ..all() };
    let states = vec!["Ongoing".into(), "Bored".into()];
    for (request, ids, unknown) in [
        (all(), "pay-1 ship-1", 0),
        (ListTransactionsRequest { state_filters: states, ..all() }, "pay-1", 1),
        (ListTransactionsRequest { producer_id_filters: vec![idle.id], ..all() }, "ship-1", 0),
        (ListTransactionsRequest { duration_filter: 3_600_000, ..matching("pay.*") }, "", 0),
        (matching("ship.*"), "ship-1", 0),
    ] {
        assert_eq!(list(request).await, (ErrorCode::NONE, ids.to_owned(), unknown));
    }
    assert_eq!(list(matching("(")).await.0, ErrorCode::INVALID_REGULAR_EXPRESSION);
    let request = DescribeTransactionsRequest { transactional_ids: vec!["pay-1".into()] };
    let described = call!(client, DescribeTransactions 0, request).transaction_states.remove(0);
    assert_eq!((&*described.transaction_state, described.producer_id), ("Ongoing", busy.id));
    assert_eq!((&*described.topics[0].topic, &described.topics[0].partitions[..]), ("t", &[0][..]));
    node.stop().await;
}

#[tokio::test]
async fn invalid_producer_initialization_is_rejected() {
    let (node, mut client) = prepared_node(&[]).await;
    find(&mut client, 1, "tx").await;
    let named = |name: &str, transaction_timeout_ms| InitProducerIdRequest {
        transactional_id: Some(name.into()),
        transaction_timeout_ms,
        ..Default::default()
    };
    for (request, error) in [
        (named("", 1), ErrorCode::INVALID_REQUEST),
        (InitProducerIdRequest { producer_id: 5, ..named("tx", 1) }, ErrorCode::INVALID_REQUEST),
        (named("tx", 0), ErrorCode::INVALID_TRANSACTION_TIMEOUT),
        (named("tx", 900_001), ErrorCode::INVALID_TRANSACTION_TIMEOUT),
    ] {
        assert_eq!(call!(client, InitProducerId 5, request).error_code, error);
    }
    let unnamed: Bytes =
        builder(&[(None, Some("v"))]).producer(1, 0, 0).transactional().build().expect("small").to_bytes();
    assert_eq!(
        client.produce("t", 0, unnamed).await.error_code,
        ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED
    );
    node.stop().await;
}

#[tokio::test]
async fn the_znodes_topic_rejects_transactions_with_a_reason() {
    let (node, mut client) = prepared_node(&[]).await;
    for is_v2 in [false, true] {
        let mut writer = Writer::new(node.client().await, "tx", is_v2, 60_000).await;
        assert!(is_v2 || writer.announce("__znodes").await == ErrorCode::NONE);
        let (error, message) = writer.send(&mut client, "__znodes").await;
        assert_eq!(error, ErrorCode::INVALID_RECORD);
        assert!(message.is_some_and(|message| message.contains("without transactional.id")));
        assert_eq!(writer.end(false).await, ErrorCode::NONE);
    }
    assert!(matches!(ensemble::Coordinator::get(&node.tree, "/k").await, Ok(None)));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pipelined_requests_start_a_transaction_singly_and_continue_it_together() {
    let cluster = Cluster::with(SMALL).await;
    cluster.create("t", &[1, 2]).await;
    cluster.create("u", &[1]).await;
    let mut leader = cluster.client(1).await;
    let coordinator = find(&mut leader, 1, "w").await;
    let mut writer = Writer::new(cluster.client(coordinator).await, "w", true, 600_000).await;
    writer.write(&mut leader, "t").await;
    let sent = [("t", 1), ("t", 2), ("u", 0), ("u", 1), ("t", 3)];
    let bytes = pipeline(&mut leader, &sent.map(|(topic, sequence)| writer.request(topic, sequence)));
    leader.write(&bytes).await;
    for (_, sequence) in sent {
        assert_eq!(result(&mut leader).await, (ErrorCode::NONE, i64::from(sequence)));
    }
    cluster.node(2).broker.stop_replicating();
    let request = |sequence| ProduceRequest { timeout_ms: 600_000, ..writer.request("t", sequence) };
    let bytes = pipeline(&mut leader, &[4, 5, 6].map(request));
    leader.write(&bytes).await;
    wait_until(|| log_end(cluster.node(1)) == 7).await;
    cluster.stop().await;
}
