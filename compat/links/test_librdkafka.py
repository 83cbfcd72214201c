"""Reproduces the librdkafka fault that the `recovering` pipeline works around, with Apache Kafka alone."""

import threading
from contextlib import closing

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from harness import topics
from links.applications import CLOSE_IDLE
from links.clusters import SECONDS
from links.steps import commit, eventually
from moving.clients import results


@pytest.mark.long
@pytest.mark.timeout(900)
def test_sending_offsets_stalls_after_the_group_coordinator_has_left_the_metadata(cluster):
    kafka = cluster("kafka-4.3.1", 3)
    topics.create(kafka.kafka, "input", 3, copies=3)
    servers = {"bootstrap.servers": kafka.kafka, "log_level": 0}
    admin = AdminClient(servers)
    with closing(Consumer(servers | {"group.id": "group"})) as consumer:
        group = consumer.consumer_group_metadata()
    commit(kafka, "group", "input", 0)
    producers = [Producer(servers | it | {"transactional.id": name}) for name, it in (("default", {}), ("closing", CLOSE_IDLE))]
    completed = []

    def begin(producer):
        producer.begin_transaction()
        for partition in range(3):
            producer.produce("input", "value", partition=partition)
        assert producer.flush(SECONDS) == 0

    def end(producer):
        producer.send_offsets_to_transaction([TopicPartition("input", 0, 1)], group, SECONDS)
        producer.commit_transaction(SECONDS)
        completed.append(producer)

    for producer in producers:
        producer.init_transactions(SECONDS)
        begin(producer)
        end(producer)
    completed.clear()
    kafka.kill(results(admin.describe_consumer_groups(["group"]))[0].coordinator.id)
    for producer in producers:
        eventually(lambda it=producer: len(it.list_topics(timeout=SECONDS).brokers), 2)
        begin(producer)
    stalled = threading.Thread(target=end, args=producers[:1], daemon=True)
    stalled.start()
    end(producers[1])
    stalled.join(10)
    assert completed == producers[1:], "librdkafka may be fixed; remove CLOSE_IDLE and this test"
