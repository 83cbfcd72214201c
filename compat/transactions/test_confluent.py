"""librdkafka's transactions, which are of version 1."""

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, TopicPartition

from harness import topics
from harness.waiting import wait_until
from transactions.clients import TIMEOUT, begin, committed, producer, wait_for


def test_readers_see_what_is_committed_and_nothing_else(kafka_address, name):
    topics.create(kafka_address, name)
    writer = producer(kafka_address, name)
    begin(writer, name, "a", "b")
    assert committed(kafka_address, name) == []
    writer.commit_transaction(TIMEOUT)
    begin(writer, name, "never")
    writer.abort_transaction(TIMEOUT)
    begin(writer, name, "c")
    writer.commit_transaction(TIMEOUT)
    assert wait_for(kafka_address, name, 3) == ["a", "b", "c"]


def test_a_second_producer_fences_the_first(kafka_address, name):
    topics.create(kafka_address, name)
    first = producer(kafka_address, name)
    begin(first, name, "of the first")
    second = producer(kafka_address, name)
    begin(second, name, "of the second")
    with pytest.raises(KafkaException) as refusal:
        first.commit_transaction(TIMEOUT)
    assert refusal.value.args[0].code() == KafkaError._FENCED
    second.commit_transaction(TIMEOUT)
    assert wait_for(kafka_address, name, 1) == ["of the second"]


def test_an_abandoned_transaction_holds_readers_up_until_its_timeout(new_node):
    node = new_node({"transaction.abort.timed.out.transaction.cleanup.interval.ms": 100}).start()
    topics.create(node.kafka, "t")
    abandoned = producer(node.kafka, "gone", timeout_ms=3000)
    begin(abandoned, "t", "never")
    topics.produce(node.kafka, "t", [(None, "plain")])
    assert wait_for(node.kafka, "t", 1) == ["plain"]


def test_a_pipeline_copies_each_record_once_while_the_node_is_killed(node):
    count, lot = 60, 10
    for topic in ("in", "out"):
        topics.create(node.kafka, topic)
    topics.produce(node.kafka, "in", [(None, str(number)) for number in range(count)])

    def copy(lots, commits_the_last):
        """One run of the pipeline, which resumes at the committed offset."""
        writer = producer(node.kafka, "copier")
        reader = Consumer({"bootstrap.servers": node.kafka, "group.id": "copier", "enable.auto.commit": False,
                           "auto.offset.reset": "earliest", "isolation.level": "read_committed"})
        reader.assign([TopicPartition("in", 0)])
        for left in reversed(range(lots)):
            messages = [wait_until(lambda: reader.poll(0.1), TIMEOUT, "a record", every=0) for _ in range(lot)]
            begin(writer, "out", *(message.value().decode() for message in messages))
            position = [TopicPartition("in", 0, messages[-1].offset() + 1)]
            writer.send_offsets_to_transaction(position, reader.consumer_group_metadata(), TIMEOUT)
            if left or commits_the_last:
                writer.commit_transaction(TIMEOUT)
        reader.close()

    for lots, commits_the_last in ((3, False), (2, True)):
        copy(lots, commits_the_last)
        node.kill()
        node.start()
    copy(2, True)
    assert wait_for(node.kafka, "out", count) == [str(number) for number in range(count)]
