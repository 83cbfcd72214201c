"""Kafka Streams in a streams group, which counts the values of a topic exactly once, and the checker of its counts."""

import subprocess
from collections import Counter, defaultdict
from pathlib import Path

from confluent_kafka import TopicPartition

from chaos.actor import Actor
from chaos.consumers import consumer
from groups import word_count
from harness import java, topics
from harness.waiting import wait_until

COUNTS = "chaos-counts"
INSTANCES = 2
COUNT_SECONDS = 120.0


class Streams(Actor):
    """Keeps instances of the word count running, and reads what they commit."""

    kind = "streams group"

    def __init__(self, bootstrap: str, topic: str, replicas: int, directory: Path, counts_twice: bool = False) -> None:
        super().__init__("streams")
        self.topic = topic
        self.counts_twice = counts_twice
        self.folder = directory / "streams"
        self.folder.mkdir(parents=True)
        word_count.compile_into(self.folder)
        topics.create(bootstrap, COUNTS, copies=replicas, min_insync_replicas=max(1, replicas - 1))
        self.settings = word_count.SETTINGS | {
            "bootstrap.servers": bootstrap, "application.id": "chaos-streams", "group.protocol": "streams",
            "replication.factor": str(replicas), "topic.min.insync.replicas": str(max(1, replicas - 1)),
            "request.timeout.ms": "5000",
        }
        if counts_twice:
            # A planted bug: offsets are committed apart from the counts, and late.
            self.settings |= {"processing.guarantee": "at_least_once", "commit.interval.ms": "600000"}
        self.started = 0
        self.instances = [self.launch() for _ in range(INSTANCES)]
        self.counts: dict[bytes, list[int]] = defaultdict(list)
        self.reader = consumer(bootstrap, "chaos-counts-reader")
        self.reader.assign([TopicPartition(COUNTS, 0, 0)])

    def launch(self) -> subprocess.Popen[bytes]:
        """An instance without any state of its own."""
        self.started += 1
        pairs = [f"{key}={value}" for key, value in {**self.settings, "state.dir": self.folder / str(self.started)}.items()]
        line = java.command(word_count.JARS, "WordCount", self.topic, COUNTS, *pairs, class_path=[self.folder])
        with open(self.folder / f"{self.started}.txt", "wb") as log:
            return subprocess.Popen(line, stdin=subprocess.PIPE, stdout=log, stderr=log)

    def step(self) -> None:
        """Reads counts, and replaces an instance that was killed or has given up on a fault."""
        self.instances = [one if one.poll() is None else self.launch() for one in self.instances]
        for message in self.reader.consume(2000, timeout=0.1):
            if message.error() is None:
                self.counts[message.key()].append(int(message.value()))
                self.pulses[None].beat()

    def kill_one(self) -> None:
        """SIGKILL, whatever it is in the middle of."""
        if not self.counts_twice:
            self.instances[self.started % INSTANCES].kill()
            return
        # The planted bug shows only if an instance dies that has counted something.
        counted = self.counted()
        wait_until(lambda: self.counted() > counted, COUNT_SECONDS, "new counts")
        for instance in self.instances:
            instance.kill()

    def counted(self) -> int:
        """How many counts were read."""
        return sum(map(len, list(self.counts.values())))

    def uncounted(self, values: Counter[bytes]) -> int:
        """The number of values whose records are not all counted yet."""
        return sum(len(self.counts.get(value, ())) < count for value, count in values.items())

    def end(self) -> None:
        """Ends the thread and the instances."""
        super().end()
        for instance in self.instances:
            instance.kill()
            instance.wait()
        self.reader.close()


def check(counts: dict[bytes, list[int]], values: Counter[bytes]) -> list[str]:
    """Each value's counts are 1, 2, 3 and so on, and go no further than the topic has it."""
    return [
        f"Kafka Streams has counted {value!r} as {seen}, and the topic has it {values[value]} times"
        for value, seen in counts.items() if seen != list(range(1, len(seen) + 1)) or len(seen) > values[value]
    ]
