"""All nodes lose their power on a real file system, under transactions, with the default settings for flushes and replicas."""

import os
import threading

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from harness import topics
from harness.cluster import Cluster
from harness.waiting import wait_until
from restarts.nodes import SETTINGS, command_line, start
from restarts.volume import volume
from transactions.clients import TIMEOUT, committed, producer

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root to mount a loop device")

LARGE = "x" * 100_000


def transfer(writer, acknowledged):
    """Commits numbered pairs of records until the cluster is gone."""
    try:
        while True:
            writer.begin_transaction()
            for topic in ("debits", "credits"):
                writer.produce(topic, value=str(len(acknowledged)))
            writer.commit_transaction(5)
            acknowledged.append(str(len(acknowledged)))
    except KafkaException:
        pass


@pytest.mark.parametrize("count", [1, 3])
def test_a_power_loss_of_all_nodes_takes_nothing_that_was_acknowledged(tmp_path, count):
    cluster = Cluster(count, SETTINGS, folder=tmp_path, replicated=False)
    with volume(tmp_path) as disk:
        for number, node in cluster.nodes.items():
            node.data = disk.path / str(number)
        with cluster:
            cluster.wait_in_sync()
            admin = AdminClient({"bootstrap.servers": cluster.kafka, "log_level": 0})
            for creation in admin.create_topics([NewTopic(name, 1) for name in ("debits", "credits", "plain")]).values():
                creation.result(TIMEOUT)
            acknowledged = []
            transfers = threading.Thread(target=transfer, args=(producer(cluster.kafka, "bank"), acknowledged), daemon=True)
            transfers.start()
            values = ["first", "second", LARGE, "third", "fourth"]
            plain = Producer({"bootstrap.servers": cluster.kafka, "log_level": 0})
            for value in values:
                plain.produce("plain", value=value)
                assert plain.flush(TIMEOUT) == 0
            group = Consumer({"bootstrap.servers": cluster.kafka, "group.id": "readers", "log_level": 0})
            topics.committed(group, [TopicPartition("plain", 0)])
            for offset in (1, 4):
                group.commit(offsets=[TopicPartition("plain", 0, offset)], asynchronous=False)
            wait_until(lambda: len(acknowledged) >= 20, TIMEOUT, "committed transactions")

            for node in cluster.nodes.values():
                node.pause()
            disk.cut_power()
            for number in cluster.ids:
                cluster.kill(number)
            before = list(acknowledged)
            disk.mount_again()
            start(cluster, cluster.ids)

            # The next instance ends the open transaction, and fences the first one.
            producer(cluster.kafka, "bank")
            transfers.join(TIMEOUT)
            command_line(cluster)("status", "--wait")
            debits = committed(cluster.kafka, "debits")
            assert debits[:len(before)] == before
            assert committed(cluster.kafka, "credits") == debits
            assert committed(cluster.kafka, "plain") == values
            assert [it.offset for it in topics.committed(group, [TopicPartition("plain", 0)])] == [4]
            group.close()
