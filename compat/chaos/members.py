"""Members of a KIP-848 consumer group, which share a topic, join and leave, and commit what they have read."""

import random
from collections import defaultdict
from typing import Any

from confluent_kafka import KafkaException, TopicPartition

from chaos.actor import Actor
from chaos.consumers import consumer

# The fraction of its steps in which a member leaves and joins again.
REJOINS = 0.01


class Progress:
    """A group's progress by partition: the offset after the last record that any member received, and the committed offset."""

    def __init__(self) -> None:
        self.delivered: dict[int, int] = defaultdict(int)
        self.committed: dict[int, int] = defaultdict(int)
        self.problems: list[str] = []


class Member(Actor):
    """A partition's new owner resumes at the last acknowledged commit, and skips nothing. The topic must have no gaps."""

    kind = "group of KIP-848"

    def __init__(self, bootstrap: str, topic: str, progress: Progress, number: int, forgets: bool = False) -> None:
        super().__init__(f"member {number}")
        # A planted bug.
        self.forgets = forgets
        self.topic = topic
        self.progress = progress
        self.chance = random.Random(number)
        # What was committed when the member got each partition.
        self.floors: dict[int, int] = {}
        self.consumer = consumer(bootstrap, "chaos-members", **{"group.protocol": "consumer", "auto.offset.reset": "earliest"})
        self.consumer.subscribe([topic], on_assign=self.assigned)

    def assigned(self, _: Any, partitions: list[Any]) -> None:
        """The member got more partitions."""
        self.floors.update({one.partition: self.progress.committed[one.partition] for one in partitions})

    def step(self) -> None:
        """Reads and commits."""
        if self.chance.random() < REJOINS:
            self.consumer.unsubscribe()
            self.consumer.subscribe([self.topic], on_assign=self.assigned)
        message = self.consumer.poll(0.1)
        ends = {}
        # One by one, so that every record is checked against the assignment under which it arrived.
        while message is not None:
            if message.error() is None:
                ends[message.partition()] = self.take(message.partition(), message.offset())
            elif message.error().fatal():
                self.problem(f"the member gave up: {message.error()}")
            message = self.consumer.poll(0)
        owned = {one.partition for one in self.consumer.assignment()}
        self.commit({partition: end for partition, end in ends.items() if partition in owned})

    def take(self, partition: int, offset: int) -> int:
        """Checks one record, and returns the next offset."""
        if offset > self.progress.delivered[partition]:
            skipped = self.progress.delivered[partition]
            self.progress.problems.append(f"{self.name} got {partition}/{offset}, but nobody got {skipped}")
        if offset < self.floors.pop(partition, 0):
            self.progress.problems.append(f"{self.name} began at {partition}/{offset}, before a commit that was acknowledged")
        self.progress.delivered[partition] = max(self.progress.delivered[partition], offset + 1)
        self.pulses[None].beat()
        return offset + 1

    def commit(self, ends: dict[int, int]) -> None:
        """Commits; what fails is committed with the next records."""
        if not ends:
            return
        offsets = [TopicPartition(self.topic, *one) for one in ends.items()]
        try:
            responses = offsets if self.forgets else self.consumer.commit(offsets=offsets, asynchronous=False)
        except KafkaException:
            return
        self.progress.committed.update({one.partition: one.offset for one in responses if one.error is None})

    def end(self) -> None:
        """Ends the thread and leaves the group."""
        super().end()
        self.consumer.close()
