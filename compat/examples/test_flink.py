"""Runs the Flink examples of docs/using/stream-processing.md."""

import os
import shutil
import signal
import subprocess
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import Consumer, TopicPartition
from kazoo.client import KazooClient
from kazoo.exceptions import NoNodeError

from harness import topics
from harness.cluster import Cluster
from harness.node import Node, from_environment
from harness.paths import ROOT
from harness.waiting import wait_until

pytestmark = [
    pytest.mark.long, pytest.mark.timeout(1200), pytest.mark.skipif(bool(from_environment()), reason="starts its own nodes"),
]

Start = Callable[[str, Cluster | Node], subprocess.Popen[bytes]]
TIMEOUT = 300
ITEMS = ["apples", "pears", "plums"]
PER_ROUND = 200


@pytest.fixture(scope="module")
def script(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """flink.sh in a built copy of the example."""
    copy = tmp_path_factory.mktemp("example") / "flink"
    shutil.copytree(ROOT / "examples" / "flink", copy, ignore=shutil.ignore_patterns("target"))
    subprocess.run([copy / "flink.sh", "build"], check=True)
    yield copy / "flink.sh"
    shutil.rmtree(copy)


@pytest.fixture
def start(script: Path) -> Iterator[Start]:
    """Starts Flink processes, and kills them after the test."""
    processes: list[subprocess.Popen[bytes]] = []

    def launch(command: str, server: Cluster | Node) -> subprocess.Popen[bytes]:
        addresses = {"ZOOLOG_ZK": str(server.zk), "ZOOLOG_KAFKA": str(server.kafka)}
        processes.append(subprocess.Popen([script, command], env={**os.environ, **addresses}))
        return processes[-1]

    yield launch
    for process in processes:
        process.kill()
        process.wait()


class Output:
    """Reads the topic `counts` at one isolation level."""

    def __init__(self, kafka: str, isolation: str) -> None:
        self.consumer = Consumer(
            {"bootstrap.servers": kafka, "group.id": "test", "enable.auto.commit": False, "isolation.level": isolation})
        self.consumer.assign([TopicPartition("counts", 0, 0)])
        self.values: list[str] = []

    def wait_for(self, values: list[str]) -> None:
        """Reads until all of these values have arrived."""
        def arrived() -> bool:
            records = self.consumer.consume(1000, 0.05)
            self.values += [(record.value() or b"").decode() for record in records if not record.error()]
            return set(values) <= set(self.values)

        wait_until(arrived, TIMEOUT, f"the counts up to {values[-1]}")

    def close(self) -> None:
        """Closes the consumer."""
        self.consumer.close()


def test_counts_are_exactly_once_when_flink_and_the_quorum_leader_are_killed(start: Start) -> None:
    with Cluster(3) as cluster:
        kafka = cluster.kafka
        topics.create(kafka, "orders", len(ITEMS), 3)
        topics.create(kafka, "counts", 1, 3)
        expected: list[str] = []

        def order() -> None:
            before = len(expected) // len(ITEMS)
            for partition, item in enumerate(ITEMS):
                topics.produce(kafka, "orders", [(None, item)] * PER_ROUND, partition, enable_idempotence=True)
                expected.extend(f"{item} {before + number + 1}" for number in range(PER_ROUND))

        with closing(Output(kafka, "read_committed")) as committed, closing(Output(kafka, "read_uncommitted")) as written:
            flink = [start("jobmanager", cluster), start("taskmanager", cluster)]
            order()
            committed.wait_for(expected)

            # Without a JobManager no checkpoint completes, so this round's transaction stays open.
            flink[0].send_signal(signal.SIGSTOP)
            order()
            written.wait_for(expected)
            for process in flink:
                process.kill()
            # The new processes can find the last checkpoint only through Zoolog.
            start("jobmanager", cluster)
            start("taskmanager", cluster)
            committed.wait_for(expected)

            order()
            cluster.kill(cluster.wait_leader())
            order()
            committed.wait_for(expected)
            written.wait_for(expected)
        assert sorted(committed.values) == sorted(expected)
        assert len(written.values) > len(expected), "the open transaction was aborted and its records were written again"


def test_flink_sql_reads_and_writes_znodes(start: Start, node: Node, zk_client: Callable[..., KazooClient]) -> None:
    zk, service = zk_client(hosts=node.zk), zk_client(hosts=node.zk)

    def count() -> bytes | None:
        try:
            return bytes(zk.get("/service-count")[0])
        except NoNodeError:
            return None

    zk.create("/services/billing", b"host1", makepath=True)
    start("sql", node)
    wait_until(lambda: count() == b"1", TIMEOUT, "the existing znode to be counted", every=0.2)
    service.create("/services/search", b"host2", ephemeral=True)
    wait_until(lambda: count() == b"2", TIMEOUT, "the new znode to be counted")
    service.stop()
    wait_until(lambda: count() == b"1", TIMEOUT, "the deletion to be counted")
