"""Short operations that the standby tests share."""

from contextlib import closing, suppress
from typing import Any

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, ResourceType

from harness import topics
from harness.command import Zoolog
from harness.waiting import wait_until
from links.clusters import SECONDS
from moving.clients import QUICK, results


def cli(cluster: Any) -> Zoolog:
    """The command line for the Kafka side of any cluster."""
    return Zoolog(ZOOLOG_KAFKA=cluster.kafka)


def write(cluster: Any, topic: str, *values: object, partition: int = 0) -> list[int]:
    """Produces the values, which are also the keys, and returns their offsets."""
    return topics.produce(cluster.kafka, topic, [(str(it), str(it)) for it in values], partition, enable_idempotence=True)


def write_error(cluster: Any, topic: str, **settings: object) -> str | None:
    """The name of the error with which one record is rejected."""
    errors = []
    producer = Producer({"bootstrap.servers": cluster.kafka, **QUICK, **settings})
    producer.produce(topic, "rejected", partition=0, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(SECONDS) == 0, "the error must not be retriable"
    return errors[0].name() if errors[0] else None


def create_colliding(source: Any, target: Any, topic: str) -> None:
    """Creates a topic that the link cannot create, because the target has the same name with `_` instead of `.`.

    The link's `--topics` must exclude the name with `_`, or the target rejects it.
    """
    topics.create(target.kafka, topic.replace(".", "_"), 1, 1)
    topics.create(source.kafka, topic, 1, 1)


def config(cluster: Any, topic: str) -> dict[str, str]:
    """The effective configuration of a topic, which is empty if the topic does not exist."""
    admin = AdminClient({"bootstrap.servers": cluster.kafka, **QUICK})
    with suppress(KafkaException):
        (entries,) = results(admin.describe_configs([ConfigResource(ResourceType.TOPIC, topic)]))
        return {key: entry.value for key, entry in entries.items()}
    return {}


def commit(cluster: Any, group: str, topic: str, offset: int) -> None:
    """Commits an offset of partition 0."""
    with closing(Consumer({"bootstrap.servers": cluster.kafka, "group.id": group, **QUICK})) as consumer:
        def attempt() -> bool:
            with suppress(KafkaException):
                return bool(consumer.commit(offsets=[TopicPartition(topic, 0, offset)], asynchronous=False))
            return False

        wait_until(attempt, SECONDS, f"a commit of {group}", every=0.2)


def committed(cluster: Any, group: str, topic: str, partition: int = 0) -> int:
    """A committed offset, which is negative if there is none."""
    with closing(Consumer({"bootstrap.servers": cluster.kafka, "group.id": group, **QUICK})) as consumer:
        return topics.committed(consumer, [TopicPartition(topic, partition)], SECONDS)[0].offset


def eventually(read: Any, expected: object) -> None:
    """Waits until `read()` returns the expected value."""
    try:
        wait_until(lambda: read() == expected, SECONDS, every=0.2)
    except AssertionError:
        found = read()
        assert found == expected, f"expected {expected!r}, but found {found!r}"
