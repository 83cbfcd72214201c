"""The clusters on the two sides of a link. Both kinds have the same methods to start, kill and freeze their servers."""

import json
import shutil
import signal
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient

from harness import java, ports
from harness.cluster import Cluster
from harness.command import Zoolog
from harness.waiting import wait_until
from moving.servers import KafkaPlace, kraft_places

SECONDS = 90.0
START_SECONDS = 300.0
Settings = Mapping[str, object]
SMALL = {"offsets.topic.num.partitions": 3, "transaction.state.log.num.partitions": 3, "auto.create.topics.enable": "false"}


class ZoologCluster(Cluster):
    """A Zoolog cluster and its command line."""

    def __init__(self, count: int = 1, settings: Settings | None = None, **options: Any) -> None:
        super().__init__(count, SMALL | dict(settings or {}), **options)
        self.cli = Zoolog(ZOOLOG_KAFKA=self.kafka, ZOOLOG_ZK=self.zk)

    def link(self, *words: object) -> str:
        """Runs `zoolog link`, which must succeed."""
        return self.cli("link", *words)

    def status(self) -> Any:
        """The JSON of `zoolog link status`, whatever its exit code, or an empty object if there is none."""
        return json.loads(self.cli.run("link", "status", "-o", "json", code=None).stdout or "{}")

    def wait_status(self, text: str) -> None:
        """Waits until the status contains a text."""
        with suppress(AssertionError):
            wait_until(lambda: text in json.dumps(self.status()), SECONDS, every=0.3)
            return
        raise AssertionError(f"{text!r} is not in {self.status()}")

    def kill_all(self) -> None:
        """Kills every node."""
        for number in self.ids:
            self.kill(number)

    def freeze(self, number: int) -> None:
        """Sends SIGSTOP."""
        self.nodes[number].pause()

    def thaw(self, number: int) -> None:
        """Sends SIGCONT."""
        self.nodes[number].resume()


class ApacheCluster:
    """Apache Kafka, with KRaft or on the ensemble at `zookeeper`. `jars` is `kafka-4.3.1` or `kafka-3.9.1`."""

    def __init__(self, jars: str, count: int = 1, settings: Settings | None = None, zookeeper: str | None = None) -> None:
        first = ports.block(2 * count)
        self.ids = list(range(1, count + 1))
        on_zookeeper = (KafkaPlace(jars, first + it - 1, {"broker.id": it, "zookeeper.connect": zookeeper}) for it in self.ids)
        self.places = dict(zip(self.ids, on_zookeeper if zookeeper else kraft_places(first, count), strict=True))
        factors = {f"{it}.replication.factor": count for it in ("default", "offsets.topic", "transaction.state.log")}
        common = {"min.insync.replicas": min(count, 2), "metadata.log.max.record.bytes.between.snapshots": 20 << 20}
        for place in self.places.values():
            place.jars = jars
            place.configure(SMALL | factors | common | dict(settings or {}))
        self.kafka = ",".join(place.address for place in self.places.values())
        if not zookeeper:
            self._enable_features()

    def _enable_features(self) -> None:
        """Without a bootstrap checkpoint from Kafka's own tool, KIP-848 groups and transaction version 2 would be disabled."""
        first = self.places[1]
        scratch = first.folder / "formatted"
        file = first.write("format.properties", first.settings | {"log.dirs": scratch})
        java.run(first.jars, "kafka.tools.StorageTool", "format", "-t", "A" * 20 + "BA", "-c", file, timeout=START_SECONDS)
        for place in self.places.values():
            shutil.copytree(scratch, place.dirs[0], ignore=shutil.ignore_patterns("meta.properties"), dirs_exist_ok=True)

    def start(self) -> "ApacheCluster":
        """Starts every broker and waits until all are registered."""
        for place in self.places.values():
            place.launch_apache()
        self._wait_for(*self.ids)
        return self

    def start_node(self, number: int) -> None:
        """Starts one broker and waits until it is registered."""
        self.places[number].launch_apache()
        self._wait_for(number)

    def _wait_for(self, *numbers: int) -> None:
        admin = AdminClient({"bootstrap.servers": self.places[numbers[0]].address, "log_level": 0})

        def are_registered() -> bool:
            for number in numbers:
                assert self.process(number).poll() is None, self.said()
            with suppress(KafkaException):
                return set(numbers) <= set(admin.list_topics(timeout=2).brokers)
            return False

        wait_until(are_registered, START_SECONDS, "Kafka's brokers", every=0.3)

    def process(self, number: int) -> Any:
        """A broker's process."""
        return self.places[number].process

    def kill(self, number: int) -> None:
        """Sends SIGKILL."""
        self.places[number].end_apache("kill")

    def kill_all(self) -> None:
        """Kills every broker."""
        for number in self.ids:
            self.kill(number)

    def freeze(self, number: int) -> None:
        """Sends SIGSTOP."""
        self.process(number).send_signal(signal.SIGSTOP)

    def thaw(self, number: int) -> None:
        """Sends SIGCONT."""
        self.process(number).send_signal(signal.SIGCONT)

    def said(self) -> str:
        """The end of each broker's output."""
        return "\n".join(place.log.read_text()[-2000:] for place in self.places.values() if place.log.exists())

    def close(self) -> None:
        """Kills the brokers and removes their directories."""
        for place in self.places.values():
            place.close()
