"""The readiness check of the Helm chart, and consumer lag on a node whose replicas are behind."""

import json

import pytest
from confluent_kafka import Consumer, TopicPartition
from kazoo.client import KazooClient
from service.monitoring import HTTP, get, scrape

from harness import topics
from harness.cluster import Cluster
from harness.node import from_environment
from harness.waiting import wait_until

SETTINGS = {**HTTP, "offsets.topic.num.partitions": 1, "offsets.topic.replication.factor": 1, "replica.fetch.max.bytes": 1000}
RECORDS = [(None, b"x" * 1000)] * 20


@pytest.fixture
def cluster():
    if from_environment():
        pytest.skip("needs its own nodes")
    with Cluster(settings=SETTINGS) as nodes:
        yield nodes


def write_config(cluster, entity, config):
    client = KazooClient(hosts=cluster.zk)
    client.start(30)
    write = client.set if client.exists(f"/config/{entity}") else client.create
    write(f"/config/{entity}", json.dumps({"version": 1, "config": config}).encode())
    client.stop()


def wait_rejoined(node):
    wait_until(lambda: get(node, "/readyz/isr")[0] == 200, 60, "the replicas to rejoin the ISR")


def test_a_rolling_restart_that_waits_for_the_check_keeps_partitions_writable(cluster):
    topics.create(cluster.kafka, "rolled", partitions=3, copies=3)
    cluster.wait_in_sync(["rolled"])
    for number, node in cluster.nodes.items():
        cluster.terminate(number)
        # With two of three replicas out of the ISR, these writes would not succeed before the node is back.
        others = [other for other in cluster.nodes.values() if other is not node]
        for partition in range(3):
            topics.produce(others[0].kafka, "rolled", RECORDS, partition)
        if number == 2:
            node.wipe()
        cluster.start_node(number)
        wait_rejoined(node)
        assert cluster.mode(number) != "observer"
        assert scrape(node)['kafka_log_log_logendoffset{topic="rolled",partition="0"}'] >= number * len(RECORDS)


def test_a_node_that_is_catching_up_is_not_ready_and_reports_lag_from_the_leader(cluster):
    topics.create(cluster.kafka, "slow", copies=3, follower_replication_throttled_replicas="*")
    cluster.wait_in_sync(["slow"])
    consumer = Consumer({"bootstrap.servers": cluster.kafka, "group.id": "g"})
    consumer.commit(offsets=[TopicPartition("slow", 0, 0)], asynchronous=False)
    coordinator = consumer.list_topics(timeout=30).topics["__consumer_offsets"].partitions[0].replicas[0]
    consumer.close()
    write_config(cluster, f"brokers/{coordinator}", {"follower.replication.throttled.rate": "1"})
    node = cluster.nodes[coordinator]
    cluster.kill(coordinator)
    topics.produce(cluster.kafka, "slow", RECORDS, batch_num_messages=1, enable_idempotence=True)
    cluster.start_node(coordinator)

    lag = 'kafka_consumergroup_lag{consumergroup="g",topic="slow",partition="0"}'
    wait_until(lambda: scrape(node).get(lag) == len(RECORDS), what="the lag behind the leader", every=0.2)
    assert get(node, "/readyz")[0] == 200
    lagging = (503, "1 replica(s) on this node have not rejoined the ISR\n")
    wait_until(lambda: get(node, "/readyz/isr") == lagging, what="only the throttled replica to lag")
    write_config(cluster, f"brokers/{coordinator}", {})
    wait_rejoined(node)
