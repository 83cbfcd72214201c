"""A cluster with its backups, and the steps that an operator takes."""

import itertools
import json
import shutil
import socket
import subprocess
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from kazoo.client import KazooClient

from harness import topics
from harness.cluster import START_SECONDS, Cluster
from harness.command import SECONDS, Zoolog, environment
from harness.paths import server_binary
from harness.replicas import Replica, assert_replicas_equal
from harness.waiting import wait_until
from restarts.nodes import TOPIC, addresses, kill_all, start

SETTINGS = {"broker.session.timeout.ms": "4000", "offsets.topic.num.partitions": "1"}
UNCLEAN = "unclean.leader.election.enable"
WRITES = "/writes"


def orders(numbers: Sequence[int] = (1, 2, 3), fast: Sequence[int] = ()) -> list[Any]:
    """Every start order of the nodes, as test parameters. All except `fast` are marked `long`."""
    return [
        pytest.param(order, id="".join(map(str, order)), marks=[] if order == tuple(fast) else [pytest.mark.long])
        for order in itertools.permutations(numbers)
    ]


class Site:
    """Each write creates a znode and produces a record, both with the same name."""

    def __init__(self, cluster: Cluster, backups: Path) -> None:
        self.cluster = cluster
        self.backups = backups

    def running(self) -> list[int]:
        """The nodes whose processes run."""
        return [number for number, node in self.cluster.nodes.items() if node.alive()]

    def zoolog(self, number: int | None = None) -> Zoolog:
        """The command line, connected to one node or to all that run."""
        numbers = [number] if number else self.running()
        zk = ",".join(self.cluster.address(it, "zk") for it in numbers)
        return Zoolog(ZOOLOG_KAFKA=addresses(self.cluster, numbers), ZOOLOG_ZK=zk)

    @contextmanager
    def session(self, number: int | None = None) -> Iterator[KazooClient]:
        """A ZooKeeper client of one node."""
        client = KazooClient(self.cluster.address(number or self.running()[0], "zk"))
        client.start(START_SECONDS)
        try:
            yield client
        finally:
            client.stop()
            client.close()

    def create_topic(self) -> None:
        """Creates the topic, with one partition that has a replica on every node."""
        self.cluster.wait_in_sync()
        topics.create(self.cluster.kafka, TOPIC, copies=len(self.cluster.ids))
        self.cluster.wait_in_sync([TOPIC])

    def write_znode(self, name: str, number: int | None = None) -> None:
        """Creates a znode."""
        with self.session(number) as client:
            client.create(f"{WRITES}/{name}", makepath=True)

    def produce(self, *names: str) -> None:
        """Produces records with a new idempotent producer."""
        records = [(None, name.encode()) for name in names]
        topics.produce(addresses(self.cluster, self.running()), TOPIC, records, enable_idempotence=True)

    def write(self, name: str) -> None:
        """Creates a znode and produces a record."""
        self.write_znode(name)
        self.produce(name)

    def znodes(self) -> set[str]:
        """The names of the written znodes that exist."""
        with self.session() as client:
            client.sync(WRITES)
            return set(client.get_children(WRITES))

    def records(self) -> list[str]:
        """The records of the topic."""
        return [it.value().decode() for it in topics.read_all(addresses(self.cluster, self.running()), TOPIC)]

    def numbers(self) -> dict[str, int]:
        """The current values of the numbers that must never be issued twice."""
        with self.session() as client:
            client.sync("/")
            state = json.loads(client.get(f"/brokers/topics/{TOPIC}/partitions/0/state")[0])
            last_batch = list(Replica(self.cluster.nodes[state["leader"]].data / f"{TOPIC}-0").batches.values())[-1]
            return {
                "zxid": client.exists(WRITES).pzxid,
                "controller epoch": int(client.get("/controller_epoch")[0]),
                "leader epoch": state["leader_epoch"],
                "producer ID": int.from_bytes(last_batch[43:51], "big"),
                # The first byte is the node's ID.
                "session ID": client.client_id[0] & (1 << 56) - 1,
            }

    def stop(self, *numbers: int) -> None:
        """Shuts nodes down cleanly, one after the other."""
        for number in numbers:
            assert self.cluster.terminate(number) == 0

    def start(self, *numbers: int) -> None:
        """Starts nodes together, and waits until all running nodes serve clients."""
        start(self.cluster, numbers)

    def start_in_order(self, order: Sequence[int], quorum: Callable[[set[int]], bool], serving: Callable[[], None]) -> None:
        """Starts nodes one by one. `serving` runs once, as soon as the running nodes satisfy `quorum`."""
        has_served = False
        for number in order:
            self.cluster.launch(number)
            wait_until(lambda number=number: self._listens(number), START_SECONDS, f"the listener of node {number}")
            if not has_served and quorum(set(self.running())):
                self.start()
                serving()
                has_served = True
        self.start()

    def _listens(self, number: int) -> bool:
        host, port = self.cluster.address(number, "kafka").split(":")
        with socket.socket() as probe:
            return probe.connect_ex((host, int(port))) == 0

    def copy(self, number: int) -> Path:
        """Copies the data directory of a stopped node."""
        return Path(shutil.copytree(self.cluster.nodes[number].data, self.backups / str(len(list(self.backups.iterdir())))))

    def back_up(self, number: int) -> Path:
        """Stops a node, copies its data directory, and starts it again."""
        self.stop(number)
        backup = self.copy(number)
        self.start(number)
        self.cluster.wait_in_sync([TOPIC])
        return backup

    def restore(self, number: int, backup: Path) -> None:
        """Replaces the data directory of a stopped node."""
        self.cluster.nodes[number].wipe()
        shutil.copytree(backup, self.cluster.nodes[number].data)

    def lose_disks(self, numbers: Iterable[int]) -> None:
        """Kills all nodes, and empties the data directories of some."""
        kill_all(self.cluster)
        for number in numbers:
            self.cluster.nodes[number].wipe()

    def recover(self, number: int, *flags: str) -> str:
        """Runs `zoolog recover` on a stopped node."""
        return Zoolog()("recover", *self.cluster.nodes[number].arguments(), *flags, "--yes")

    def elect_unclean(self) -> None:
        """Gives the partitions a leader among the running nodes."""
        zoolog = self.zoolog()
        zoolog("config", "set", f"{UNCLEAN}=true")
        wait_until(lambda: not any(it["offline"] for it in zoolog.json("topic", "list", "--all")), 60, "leaders", every=0.3)
        zoolog("config", "set", "--unset", UNCLEAN)

    def problems(self, number: int | None = None) -> set[tuple[int, str, str]]:
        """The node, the kind and the directory name of each problem that `zoolog status` shows."""
        done = subprocess.run(
            [server_binary(), "status", "-o", "json"], env=environment(self.zoolog(number).variables), capture_output=True,
            timeout=SECONDS, check=False)
        rows = json.loads(done.stdout).get("node_problems", [])
        assert done.returncode == 1 or not rows
        return {(row["node"], row["kind"], Path(row["subject"] or "").name) for row in rows}

    def errors(self, number: int) -> str:
        """The whole log of a node."""
        return (self.cluster.nodes[number].folder / "stderr.txt").read_text(errors="replace")

    def converge(self) -> None:
        """Waits until all nodes are voters and in sync, with equal replicas, and checks that they accept a write."""
        self.cluster.wait_whole()
        self.cluster.wait_in_sync([TOPIC])
        self.write("last")
        assert_replicas_equal(self.cluster)
        assert self.running() == self.cluster.ids

    def acknowledge(self) -> None:
        """Acknowledges all losses, after which the cluster must be healthy."""
        for node in self.cluster.nodes.values():
            for notice in list(node.folder.glob("*/*/records_*.txt")):
                notice.unlink()
        self.zoolog()("status", "--wait")


def assert_advanced(before: dict[str, int], after: dict[str, int]) -> None:
    """All numbers have risen."""
    assert all(after[name] > before[name] for name in before), (before, after)


def majority(running: set[int]) -> bool:
    """Whether these nodes are a majority of three voters."""
    return len(running) >= 2
