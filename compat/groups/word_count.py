"""A Kafka Streams application under test: its instances, what it is fed, and what it has counted."""

import subprocess
from collections import Counter, defaultdict
from pathlib import Path

from confluent_kafka import Consumer, TopicPartition

from harness import java, topics
from harness.paths import jars
from harness.waiting import wait_until

JARS = "streams-4.3.1"
PARTITIONS = 2
WORDS = ["zoo", "log", "one", "tree", "wire"]

SETTINGS = {
    "processing.guarantee": "exactly_once_v2",
    # Every count is to be seen, not only the last of a commit.
    "statestore.cache.max.bytes": "0",
    "dsl.store.suppliers.class": "org.apache.kafka.streams.state.BuiltInDslStoreSuppliers$InMemoryDslStoreSuppliers",
}


def compile_into(directory: Path) -> None:
    """Compiles WordCount.java."""
    source = Path(__file__).with_name("WordCount.java")
    options = [f"-J{option}" for option in java.TOOL_OPTIONS]
    subprocess.run(["javac", *options, "-proc:none", "-cp", jars(JARS), "-d", directory, source], check=True, timeout=120)


class WordCount:
    """The application `name`, which reads the topic of that name. `classes` is where it was compiled to."""

    def __init__(self, address: str, name: str, classes: Path, directory: Path, copies: int = 1) -> None:
        self.address, self.name, self.classes, self.folder = address, name, classes, directory
        self.running: list[subprocess.Popen[bytes]] = []
        self.sent: Counter[str] = Counter()
        self.seen: defaultdict[str, list[int]] = defaultdict(list)
        self._started = 0
        topics.create(address, name, PARTITIONS, copies)
        topics.create(address, f"{name}-counts", 1, copies)
        self._reader = Consumer({"bootstrap.servers": address, "group.id": "reader", "enable.auto.commit": False})
        self._reader.assign([TopicPartition(f"{name}-counts", 0, 0)])

    def start(self, settings: dict[str, str]) -> None:
        """Starts one more instance, without any state of its own."""
        self._started += 1
        own = {"bootstrap.servers": self.address, "application.id": self.name, "state.dir": self.folder / str(self._started)}
        pairs = [f"{key}={value}" for key, value in {**SETTINGS, **own, **settings}.items()]
        quiet = ["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"]
        line = java.command(JARS, "WordCount", self.name, f"{self.name}-counts", *pairs, options=quiet, class_path=[self.classes])
        self.running.append(subprocess.Popen(line, stdin=subprocess.PIPE))

    def kill_oldest(self) -> None:
        """SIGKILL, whatever the instance is in the middle of."""
        with self.running.pop(0) as instance:
            instance.kill()

    def stop_all(self) -> None:
        """Ends the instances in order."""
        while self.running:
            self.running[0].communicate(timeout=90)
            assert self.running.pop(0).returncode == 0

    def feed(self, lines: int) -> None:
        """Writes so many lines to each partition."""
        for partition in range(PARTITIONS):
            records = [(None, " ".join(WORDS).encode())] * lines
            topics.produce(self.address, self.name, records, partition, enable_idempotence=True)
        self.sent.update(dict.fromkeys(WORDS, lines * PARTITIONS))

    def counted(self) -> int:
        """Reads what has been committed; returns how many counts that is in all."""
        assert all(instance.poll() is None for instance in self.running), "an instance has failed"
        for message in self._reader.consume(10_000, timeout=0.1):
            if message.error() is None:
                self.seen[(message.key() or b"").decode()].append(int(message.value() or b""))
        return sum(map(len, self.seen.values()))

    def expect_exact_counts(self) -> None:
        """Each word's counts are 1, 2, 3 and so on up to how often it was sent."""
        wait_until(lambda: self.counted() >= self.sent.total(), 150, "all counts")
        assert self.seen == {word: list(range(1, count + 1)) for word, count in self.sent.items()}

    def close(self) -> None:
        """Leaves nothing running."""
        while self.running:
            self.kill_oldest()
        self._reader.close()
