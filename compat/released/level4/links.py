"""A source and a linked cluster of one node each, in every state of the link."""

import re
import socket
import time
from collections.abc import Iterator
from contextlib import AbstractContextManager, closing, contextmanager, suppress
from pathlib import Path
from typing import Any

from harness.command import SECONDS, Zoolog
from harness.waiting import wait_until
from links import logs, steps
from links.clusters import ZoologCluster
from released import data_dirs
from released.level4 import states
from transactions import clients as transactions

ARCHIVE = Path("level4") / "links.tar.xz"
# A link stores its source's address, so that address is fixed. No other suite uses this host, or a port in this range.
SOURCE_HOST, SOURCE_PORT = "127.0.4.1", 11_092
SOURCE = f"{SOURCE_HOST}:{SOURCE_PORT}"
TOPIC, GROUP, ZNODE = "orders", "billing", "/setting"
PROMOTE = ("link", "promote", "--yes", "--quiet-period", "0s")
SETTINGS = data_dirs.SETTINGS | {
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "transactional.id.expiration.ms": str((1 << 31) - 1),
}
ATTEMPTS = 20


@contextmanager
def _reserved_source_address() -> Iterator[None]:
    """Excludes concurrent runs of these tests, with the next port as the lock."""
    with socket.socket() as lock:
        def is_locked() -> bool:
            with suppress(OSError):
                lock.bind((SOURCE_HOST, SOURCE_PORT + 1))
                return True
            return False

        wait_until(is_locked, 3 * SECONDS, f"another test to release {SOURCE}", every=0.2)
        # This fails if another process has the address, before any node connects to it.
        socket.create_server((SOURCE_HOST, SOURCE_PORT)).close()
        yield


class Pair:
    """The two clusters. Their nodes are not started yet."""

    def __init__(self, directory: Path, binary: Path | None = None) -> None:
        self.source, self.target = (
            ZoologCluster(1, SETTINGS, folder=directory / name, binary=binary) for name in ("source", "target"))
        self.source.nodes[1].kafka = self.source.doors[1]["kafka"] = SOURCE
        self.source.nodes[1].settings["advertised.listeners"] = f"PLAINTEXT://{SOURCE}"
        self.source.cli = Zoolog(ZOOLOG_KAFKA=SOURCE, ZOOLOG_ZK=self.source.zk)

    def wait_state(self, state: str) -> None:
        """Waits until the link has a state."""
        steps.eventually(lambda: self.target.status().get("state"), state)


@contextmanager
def pair_in(directory: Path, binary: Path | None = None) -> Iterator[Pair]:
    """The clusters in `directory`. An error shows their logs."""
    with _reserved_source_address():
        pair = Pair(directory, binary)
        with closing(pair.source), closing(pair.target):
            try:
                yield pair
            except BaseException:
                print(f"source: {pair.source.said()}\ntarget: {pair.target.said()}")
                raise


def committed_offset(cluster: ZoologCluster) -> int:
    """The offset of the group."""
    return steps.committed(cluster, GROUP, TOPIC)


class _Procedure:
    """Fills a source, runs link commands, and records the states that are still missing."""

    def __init__(self, pair: Pair, recorder: states.Recorder) -> None:
        self.pair, self.recorder = pair, recorder
        self.source, self.target = pair.source.start(), pair.target.start()
        self.source.cli("topic", "create", TOPIC, "--partitions", 1, "retention.ms=-1")
        self.source.cli("create", ZNODE, "blue")
        self.producer = transactions.producer(SOURCE, "payer")
        for value, end in (("committed", self.producer.commit_transaction), ("aborted", self.producer.abort_transaction)):
            transactions.begin(self.producer, TOPIC, value)
            end(SECONDS)
        steps.commit(self.source, GROUP, TOPIC, 1)
        self.expected: dict[str, Any] = {"records": ["committed"], "offset": 1, "znode": "blue\n"}

    def write(self, cluster: ZoologCluster, value: str) -> None:
        """Produces a record, and waits until both clusters have it."""
        steps.write(cluster, TOPIC, value)
        self.expected["records"].append(value)
        self.wait_copied()

    def wait_copied(self) -> None:
        """Waits until both clusters have the same records."""
        logs.wait_equal(SOURCE, self.target.kafka, TOPIC, epochs=False)

    def _stored_state(self) -> str | None:
        """The state in the last version of `/cluster/link`, whose transaction may not have been applied yet."""
        log = b"".join(file.read_bytes() for file in sorted(self.target.data.glob("__znodes-0/*.log")))
        found = re.findall(rb'"state":"([a-z-]+)","state_since_ms"', log)
        return found[-1].decode() if found else None

    def record(self, name: str) -> None:
        """Records both clusters as if they crashed now."""
        with self._frozen():
            self._add(name)

    def record_during(self, name: str, state: str, *command: object) -> None:
        """Runs a command, and records the clusters while the link has a transient state, unless that is missed."""
        with self.target.cli.start(*command) as running:
            while running.process.poll() is None and self._stored_state() != state:
                time.sleep(0.0001)
            with self._frozen():
                if self._stored_state() == state:
                    self._add(name)
            assert running.process.wait(SECONDS) == 0, command

    def _frozen(self) -> AbstractContextManager[None]:
        return states.frozen(cluster.nodes[1].process for cluster in (self.target, self.source))

    def _add(self, name: str) -> None:
        if name not in self.recorder.listing:
            directories = {"source/node1/data": self.source.data, "target/node1/data": self.target.data}
            self.recorder.add(name, directories, self.expected)


def _migration(run: _Procedure) -> None:
    """The move from Kafka: the link copies no znodes, and writes records back."""
    run.expected["znode"] = None
    run.target.link("start", "--from", SOURCE, "--no-tree")
    run.target.link("forward")
    run.write(run.target, "forwarded")
    run.record("forwarding")
    run.record_during("draining", "draining", *PROMOTE)
    run.write(run.target, "written-back")
    run.record("promoted")
    run.record_during("demoting", "demoting", "link", "demote", "--yes")
    run.record("demoted")
    run.target.link("status", "--wait")
    run.record_during("switching", "switching", *PROMOTE)
    # The link is deleted only after the source has responded, which it does when the recording resumes it.
    run.source.freeze(1)
    run.record_during("finalizing", "finalizing", "link", "finalize", "--yes")
    run.record("finalized")


def _planned_switch(run: _Procedure) -> None:
    """A standby with znodes is promoted."""
    run.record_during("starting", "starting", "link", "start", "--from", SOURCE)
    run.write(run.source, "copied")
    run.target.link("status", "--wait")
    run.record("following")
    run.target.link("pause")
    run.record("paused")
    run.target.link("resume")
    run.record_during("switching-with-znodes", "switching", *PROMOTE, "--no-write-back")
    run.record("promoted-with-znodes")


def _failover(run: _Procedure, state: str) -> None:
    """A standby with znodes and an open transaction loses its source."""
    run.target.link("start", "--from", SOURCE)
    transactions.begin(run.producer, TOPIC, "open")
    logs.wait_equal(SOURCE, run.target.kafka, TOPIC, "__consumer_offsets", "__transaction_state")
    run.target.link("status", "--wait")
    run.source.kill_all()
    run.record_during(state, state, "link", "failover", "--yes")
    run.record("failed-over")


def _restore(run: _Procedure) -> None:
    """A standby begins a new timeline, which pauses its link."""
    run.target.link("start", "--from", SOURCE)
    run.write(run.source, "copied")
    run.target.link("status", "--wait")
    data_dirs.stop(run.target)
    run.target.cli("recover", *run.target.nodes[1].arguments(), "--restored", "--yes")
    run.record("restored")


# Each state of the archive, and the link's state once the node has completed or rolled back an interrupted step.
MIGRATION = {
    "forwarding": "forwarding", "draining": "forwarding", "switching": "forwarding", "promoted": "promoted",
    "demoting": "promoted", "demoted": "forwarding", "finalizing": None, "finalized": None}
PLANNED_SWITCH = {
    "starting": "following", "following": "following", "paused": "following", "switching-with-znodes": "following",
    "promoted-with-znodes": "promoted"}
FAILOVER = dict.fromkeys(("detaching", "failing-over", "failed-over"), "failed-over")
STATES = MIGRATION | PLANNED_SWITCH | FAILOVER | {"restored": "following"}


def make(binary: Path, work: Path, target: Path) -> None:
    """Runs each procedure until its states are recorded, and writes their archive and listing below `target`."""
    recorder = states.Recorder(work / "states")
    procedures = [
        (_migration, set(MIGRATION)), (_planned_switch, set(PLANNED_SWITCH)), (_restore, {"restored"}),
        (lambda run: _failover(run, "detaching"), {"detaching", "failed-over"}),
        (lambda run: _failover(run, "failing-over"), {"failing-over"})]
    for number, (procedure, names) in enumerate(procedures):
        for attempt in range(ATTEMPTS):
            if not names <= recorder.listing.keys():
                with pair_in(work / f"{number}-{attempt}", binary) as pair:
                    procedure(_Procedure(pair, recorder))
    assert recorder.listing.keys() == STATES.keys(), recorder.listing.keys()
    recorder.save(target / ARCHIVE)
