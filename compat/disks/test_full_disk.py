"""Three nodes whose disks fill up."""

import contextlib
import json
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from confluent_kafka import KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from disks.nodes import DISK_BYTES, HTTP, SECONDS, fill, metric, small_disk, zookeeper
from harness import topics
from harness.cluster import Cluster
from harness.command import environment
from harness.paths import server_binary
from harness.waiting import wait_until
from restarts import wire
from restarts.nodes import TOPIC, create_topic, kill_all, start

RECORD = bytes(200_000)


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """Three voters with a small disk each, and a topic that node 1 leads."""
    with contextlib.ExitStack() as stack:
        three = Cluster(3, HTTP | {"offsets.topic.num.partitions": "1", "replica.lag.time.max.ms": "4000"})
        for number, node in three.nodes.items():
            node.data = stack.enter_context(small_disk(tmp_path / str(number))) / "data"
        stack.enter_context(three)
        create_topic(three, leader=1)
        yield three
        print(three.said())


def produce_until_rejected(cluster: Cluster) -> int:
    """Returns how many records were acknowledged."""
    producer = Producer({"bootstrap.servers": cluster.kafka, "retries": 0, "linger.ms": 0, "log_level": 0})
    outcomes: list[KafkaError | None] = []
    for count in range(DISK_BYTES // len(RECORD) + 1):
        producer.produce(TOPIC, RECORD, on_delivery=lambda error, _: outcomes.append(error))
        assert producer.flush(SECONDS) == 0
        if (error := outcomes[count]) is not None:
            assert error.code() == KafkaError.KAFKA_STORAGE_ERROR
            return count
    raise AssertionError("the disk took more than its size")


def commit_offset(cluster: Cluster, offset: int) -> None:
    def is_committed() -> bool:
        coordinator = wire.coordinator(cluster.address(1, "kafka"), "group")
        return coordinator > 0 and wire.commit(cluster.address(coordinator, "kafka"), "group", TOPIC, offset) == 0

    wait_until(is_committed, SECONDS, "an offset commit")


def test_a_topic_that_fills_all_disks_stops_only_producers(cluster: Cluster) -> None:
    count = produce_until_rejected(cluster)
    assert count > 100
    with zookeeper(cluster.zk) as zk:
        zk.create("/busy")
        # More than the reserve and the ballast together, so snapshots must free the log.
        for _ in range(400):
            zk.set("/busy", bytes(20_000))
    assert len(topics.read_all(cluster.kafka, TOPIC)) == count
    commit_offset(cluster, count)

    assert metric(cluster.nodes[1], "zoolog_disk_full") == 1
    assert 0 < metric(cluster.nodes[1], "zoolog_disk_free_bytes") < DISK_BYTES / 4
    command = [server_binary(), "status", "--kafka", cluster.kafka, "-o", "json"]
    status = subprocess.run(command, env=environment({}), capture_output=True, timeout=SECONDS, check=False)
    facts = json.loads(status.stdout)
    assert status.returncode == 1
    assert "the disk of node 1 is full" in str(facts["problems"])
    assert [disk["size_bytes"] for disk in facts["disks"]] == [DISK_BYTES] * 3

    admin = AdminClient({"bootstrap.servers": cluster.kafka, "log_level": 0})
    for deletion in admin.delete_records([TopicPartition(TOPIC, 0, count)]).values():
        deletion.result(SECONDS)
    offsets = topics.produce(cluster.kafka, TOPIC, [(None, RECORD)] * 40, enable_idempotence=True)
    assert offsets == list(range(count, count + 40))
    cluster.wait_in_sync([TOPIC])


def test_nodes_start_on_completely_full_disks_and_a_topic_can_be_deleted(cluster: Cluster) -> None:
    topics.produce(cluster.kafka, TOPIC, [(None, RECORD)] * 60)
    kill_all(cluster)
    for node in cluster.nodes.values():
        fill(node)
    start(cluster, cluster.ids)
    cluster.wait_in_sync([TOPIC])
    with zookeeper(cluster.zk) as zk:
        zk.create("/written", RECORD)
    assert len(topics.read_all(cluster.kafka, TOPIC)) == 60
    assert produce_until_rejected(cluster) == 0

    admin = AdminClient({"bootstrap.servers": cluster.kafka, "log_level": 0})
    admin.delete_topics([TOPIC])[TOPIC].result(SECONDS)
    topics.create(cluster.kafka, "next", copies=3)
    assert topics.produce(cluster.kafka, "next", [(None, RECORD)], enable_idempotence=True) == [0]


def test_a_follower_with_a_full_disk_pauses_and_catches_up(cluster: Cluster) -> None:
    follower = cluster.nodes[3]
    with zookeeper(cluster.address(3, "zk")) as zk:
        filler = fill(follower)
        topics.produce(cluster.kafka, TOPIC, [(None, RECORD)] * 20, enable_idempotence=True)
        zk.create("/written", RECORD)
        assert 3 not in json.loads(zk.get(f"/brokers/topics/{TOPIC}/partitions/0/state")[0])["isr"]
    filler.unlink()
    cluster.wait_in_sync([TOPIC])
    segment = f"{TOPIC}-0/{0:020}.log"
    assert (follower.data / segment).read_bytes() == (cluster.nodes[1].data / segment).read_bytes()
