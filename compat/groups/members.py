"""Members of a group that poll in threads of their own, and what an administrator sees of them."""

import threading
from typing import Any

from confluent_kafka import Consumer, KafkaError, TopicPartition
from confluent_kafka.admin import AdminClient, ConsumerGroupDescription

from harness.waiting import wait_until

# Settings that shorten the heartbeat interval from five seconds.
QUICK = {
    **{f"group.{kind}.{key}": value for kind in ("consumer", "streams") for key, value in (
        ("min.heartbeat.interval.ms", 100),
        ("heartbeat.interval.ms", 300),
        ("min.session.timeout.ms", 1000),
        ("assignment.interval.ms", 100),
    )},
    "group.streams.initial.rebalance.delay.ms": 0,
    "offsets.topic.num.partitions": 3,
    "transaction.state.log.num.partitions": 3,
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": 1000,
}

CLASSIC = {"group_protocol": "classic", "heartbeat_interval_ms": 200}


class Member:
    """A consumer, of the consumer protocol unless its settings say otherwise; their keys have underscores for dots."""

    def __init__(self, address: str, group: str, topics: list[str], settings: dict[str, Any]) -> None:
        self.consumer = Consumer({
            "bootstrap.servers": address,
            "group.id": group,
            "group.protocol": "consumer",
            "auto.offset.reset": "earliest",
            "reconnect.backoff.max.ms": 200,
            **{key.replace("_", "."): value for key, value in settings.items()},
        })
        self.values: list[bytes] = []
        self.errors: list[KafkaError] = []
        self.assigned: frozenset[tuple[str, int]] = frozenset()
        self.given_up = 0
        self._end = threading.Event()
        self.consumer.subscribe(topics, on_assign=self._on_assign, on_revoke=self._on_revoke)
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def _on_assign(self, _: Consumer, partitions: list[TopicPartition]) -> None:
        self.assigned |= {(one.topic, one.partition) for one in partitions}

    def _on_revoke(self, _: Consumer, partitions: list[TopicPartition]) -> None:
        self.given_up += len(partitions)
        self.assigned -= {(one.topic, one.partition) for one in partitions}

    def _run(self) -> None:
        while not self._end.is_set():
            message = self.consumer.poll(0.1)
            if message is None:
                continue
            error = message.error()
            if error is None:
                self.values.append(message.value() or b"")
            else:
                self.errors.append(error)

    def close(self) -> None:
        """Commits and leaves."""
        if not self._end.is_set():
            self._end.set()
            self._thread.join(30)
            self.consumer.close()


def wait_for_shares(members: list[Member], sizes: list[int]) -> None:
    """Waits until the members have so many partitions, in any order, and no two the same."""

    def is_shared() -> bool:
        shares = [one.assigned for one in members]
        return sorted(map(len, shares)) == sorted(sizes) and len(frozenset().union(*shares)) == sum(sizes)

    wait_until(is_shared, 60, f"shares of {sizes}")


def describe(address: str, group: str) -> ConsumerGroupDescription:
    """The group as the admin client describes it."""
    admin = AdminClient({"bootstrap.servers": address})
    return admin.describe_consumer_groups([group])[group].result(30)
