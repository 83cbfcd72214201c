"""Topics and records by confluent-kafka, for suites that need some on the way to something else."""

import os

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from harness.waiting import wait_until


def nodes():
    """How many nodes the suites face: ZOOLOG_NODES, one by default."""
    return int(os.environ.get("ZOOLOG_NODES", "1"))


def replicas():
    """How many copies a topic of the suites has: one on each node, three at most."""
    return min(3, nodes())


def create(address, name, partitions=1, copies=None, **configs):
    """Creates a topic; config keys have underscores for dots."""
    admin = AdminClient({"bootstrap.servers": address})
    settings = {key.replace("_", "."): str(value) for key, value in configs.items()}
    admin.create_topics([NewTopic(name, partitions, copies or replicas(), config=settings)])[name].result(30)
    wait_until(lambda: name in admin.list_topics(timeout=10).topics, what=f"topic {name}")


def produce(address, name, records, partition=0, **settings):
    """Sends (key, value) pairs and waits for every acknowledgement; returns the offsets in order."""
    producer = Producer({"bootstrap.servers": address, **{k.replace("_", "."): v for k, v in settings.items()}})
    offsets, errors = [], []

    def acknowledged(error, message):
        if error:
            errors.append(error)
        else:
            offsets.append(message.offset())

    for key, value in records:
        producer.produce(name, key=key, value=value, partition=partition, on_delivery=acknowledged)
        producer.poll(0)
    assert producer.flush(60) == 0
    assert not errors, errors
    return offsets


def committed(consumer, partitions, timeout=30.0):
    """The group's offsets. A coordinator that was just elected returns NOT_COORDINATOR, which librdkafka does not retry here."""
    def attempt():
        try:
            return [consumer.committed(partitions, timeout=timeout)]
        except KafkaException as error:
            if error.args[0].code() not in (KafkaError.NOT_COORDINATOR, KafkaError.COORDINATOR_NOT_AVAILABLE):
                raise
            return None

    return wait_until(attempt, timeout, "the group's coordinator", every=0.1)[0]


def end_offset(consumer, name, partition=0, timeout=30.0):
    """The partition's next offset, once it has a leader."""
    return wait_until(lambda: _watermarks(consumer, name, partition, timeout), timeout, f"a leader of {name}-{partition}")[1]


def _watermarks(consumer, name, partition, timeout):
    """The partition's first and next offset, or None while its leader is missing or moves: librdkafka retries in neither case."""
    try:
        return consumer.get_watermark_offsets(TopicPartition(name, partition), timeout=timeout)
    except KafkaException as error:
        # librdkafka reports a partition without a leader as unknown.
        if error.args[0].code() not in (KafkaError.NOT_LEADER_FOR_PARTITION, KafkaError._UNKNOWN_PARTITION):
            raise
        partitions = consumer.list_topics(name, timeout=timeout).topics[name].partitions
        if error.args[0].code() == KafkaError._UNKNOWN_PARTITION and partition not in partitions:
            raise
        return None


def read_all(address, name, partition=0, start=0, timeout=30.0):
    """Every message of a partition from `start` to its end as of now."""
    consumer = Consumer({"bootstrap.servers": address, "group.id": "reader", "enable.auto.commit": False})
    try:
        end = end_offset(consumer, name, partition, timeout)
        consumer.assign([TopicPartition(name, partition, start)])
        messages = []

        def complete():
            for message in consumer.consume(1000, timeout=0.2):
                assert message.error() is None, message.error()
                messages.append(message)
            position = consumer.position([TopicPartition(name, partition)])[0].offset
            return end <= start or position >= end

        wait_until(complete, timeout, f"{name}-{partition} up to {end}", every=0)
        return messages
    finally:
        consumer.close()
