"""Members of a share group, which accept what they get."""

import time
from collections import defaultdict
from dataclasses import dataclass
from typing import Any

from confluent_kafka import AcknowledgeType, KafkaException, ShareConsumer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, ResourceType

from chaos.actor import Actor

GROUP = "chaos-sharers"
CALL_SECONDS = 10.0
# How long a record may stay in a client that has lost its lock.
STALE_SECONDS = 30.0
# The planted bug forgets the accept of one record in so many.
FORGOTTEN_ONE_IN = 20


@dataclass(frozen=True, slots=True)
class Delivery:
    """The member that received a record, the delivery count, and the time."""

    member: str
    count: int
    at: float


class Shares:
    """What the group was given. A record whose accept was confirmed is never given again."""

    def __init__(self) -> None:
        self.delivered: dict[int, set[int]] = defaultdict(set)
        self.confirmed: dict[tuple[int, int], Delivery] = {}
        self.problems: list[str] = []

    def deliver(self, partition: int, offset: int, delivery: Delivery) -> None:
        """Records a delivery. A member other than the one that accepted the record may have received it earlier."""
        self.delivered[partition].add(offset)
        done = self.confirmed.get((partition, offset))
        if done and (delivery.member == done.member or delivery.count > done.count or delivery.at > done.at + STALE_SECONDS):
            self.problems.append(f"{delivery.member} got {partition}/{offset}, whose accept was confirmed to {done.member}")

    def missing(self, ends: dict[int, int]) -> dict[int, int]:
        """The number of records below the end offset that no member received, for each partition that has any."""
        counts = {partition: len(set(range(end)) - self.delivered[partition]) for partition, end in ends.items()}
        return {partition: count for partition, count in counts.items() if count}


def configure(bootstrap: str) -> None:
    """Lets the group begin at the first record."""
    settings = {"share.auto.offset.reset": "earliest", "share.delivery.count.limit": "10"}
    entries = [ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET) for key, value in settings.items()]
    admin = AdminClient({"bootstrap.servers": bootstrap})
    resource = ConfigResource(ResourceType.GROUP, GROUP, incremental_configs=entries)
    admin.incremental_alter_configs([resource])[resource].result(30)


class Sharer(Actor):
    """One member."""

    kind = "share group"

    def __init__(self, bootstrap: str, topic: str, shares: Shares, number: int, forgets: bool = False) -> None:
        super().__init__(f"sharer {number}")
        self.shares = shares
        # A planted bug.
        self.forgets = forgets
        self.consumer: Any = ShareConsumer({
            "bootstrap.servers": bootstrap, "group.id": GROUP, "share.acknowledgement.mode": "explicit", "fetch.wait.max.ms": 100,
            "reconnect.backoff.max.ms": 100, "socket.timeout.ms": 5000, "topic.metadata.refresh.interval.ms": 1000,
            "log_level": 0,
        })
        self.consumer.subscribe([topic])

    def step(self) -> None:
        """Polls, accepts, and waits for the broker's confirmation."""
        try:
            messages = [message for message in self.consumer.poll(0.1) if message.error() is None]
        except KafkaException as error:
            if error.args[0].fatal():
                self.problem(f"the member gave up: {error}")
            return
        got = {(one.partition(), one.offset()): Delivery(self.name, one.delivery_count(), time.monotonic()) for one in messages}
        for (partition, offset), delivery in got.items():
            self.shares.deliver(partition, offset, delivery)
        for message in messages:
            is_forgotten = self.forgets and message.offset() % FORGOTTEN_ONE_IN == 0
            self.consumer.acknowledge(message, AcknowledgeType.RELEASE if is_forgotten else AcknowledgeType.ACCEPT)
        if got:
            confirmed = {at.partition for at, error in self.consumer.commit_sync(CALL_SECONDS).items() if error is None}
            self.shares.confirmed.update({at: delivery for at, delivery in got.items() if at[0] in confirmed})
            if confirmed:
                self.pulses[None].beat()

    def end(self) -> None:
        """Ends the thread and leaves the group."""
        super().end()
        self.consumer.close()
