"""The wall clock of one node is a year ahead. Nothing expires because of it, and `zoolog status` reports it."""

import shlex
import struct
import subprocess
import time
from pathlib import Path

import pytest

from harness import topics
from harness.node import from_environment
from harness.paths import server_binary
from harness.waiting import wait_until
from restarts import wire
from restarts.nodes import TOPIC, assert_healthy, command_line, create_topic, new_cluster, wait_for_problem

YEAR_SECONDS = 365 * 86_400
VALUES = [b"%d" % number * 400 for number in range(9)]
INTERVALS = ["log.initial.task.delay.ms", "log.retention.check.interval.ms", "offsets.retention.check.interval.ms"]


class Clock:
    """The wall clock of a node that is not running yet."""

    def __init__(self, node, library: Path) -> None:
        node.folder.mkdir(parents=True)
        self.file, node.binary = node.folder / "clock", node.folder / "zoolog"
        self.file.write_bytes(bytes(8))
        command = shlex.join(["env", f"LD_PRELOAD={library}", f"WRONG_CLOCK_FILE={self.file}", str(server_binary())])
        node.binary.write_text(f'#!/bin/sh\nexec {command} "$@"\n')
        node.binary.chmod(0o755)

    def set_ahead(self, seconds: int) -> None:
        with self.file.open("r+b") as file:
            file.write(struct.pack("q", seconds))


@pytest.fixture
def with_clocks(tmp_path):
    """Three voters on which data expires without delay, and their clocks."""
    if from_environment():
        pytest.skip("the suite starts its own nodes")
    library = tmp_path / "wrong_clock.so"
    subprocess.run(["gcc", "-shared", "-fPIC", "-o", library, Path(__file__).with_name("wrong_clock.c")], check=True)
    cluster = new_cluster(proxied=False, settings=dict.fromkeys(INTERVALS, "100"))
    clocks = {number: Clock(node, library) for number, node in cluster.nodes.items()}
    with cluster:
        yield cluster, clocks
        print(cluster.said())


def write(cluster, values):
    topics.produce(cluster.kafka, TOPIC, [(None, value) for value in values], acks="all", batch_num_messages=1)


@pytest.mark.parametrize("restarts", [False, pytest.param(True, marks=pytest.mark.long)])
def test_a_clock_that_is_ahead_deletes_nothing_and_is_reported(with_clocks, restarts):
    cluster, clocks = with_clocks
    wait_until(lambda: wire.coordinator(cluster.address(1, "kafka"), "group") > 0, what="a coordinator")
    cluster.wait_in_sync()
    wrong = wire.coordinator(cluster.address(1, "kafka"), "group")
    create_topic(cluster, wrong, {"internal.segment.bytes": "1500", "message.timestamp.type": "LogAppendTime"})
    write(cluster, VALUES[:6])
    wait_until(lambda: wire.commit(cluster.address(wrong, "kafka"), "group", TOPIC, 5) == wire.Error.NONE, what="a commit")
    clocks[wrong].set_ahead(YEAR_SECONDS)
    if restarts:
        cluster.nodes[wrong].restart()
        cluster.wait_in_sync()
        command_line(cluster)("partition", "elect")
    assert f"node {wrong}: the clock is" in wait_for_problem(cluster, "ahead of the cluster time")
    write(cluster, VALUES[6:])
    assert max(message.timestamp()[1] for message in topics.read_all(cluster.kafka, TOPIC)) / 1000 < time.time() + 86_400
    clocks[wrong].set_ahead(0)
    assert_healthy(cluster, VALUES)
    assert all((node.data / f"{TOPIC}-0/{0:020}.log").exists() for node in cluster.nodes.values())
    addresses, kept = cluster.kafka.split(","), (wire.Error.NONE, 5)
    wait_until(lambda: kept in [wire.committed_offset(address, "group", TOPIC) for address in addresses], what="the offset")


@pytest.mark.long
def test_data_expires_when_a_majority_of_the_clocks_has_advanced(with_clocks):
    cluster, clocks = with_clocks
    create_topic(cluster, 3, {"internal.segment.bytes": "1500"})
    write(cluster, VALUES)
    clocks[1].set_ahead(YEAR_SECONDS)
    clocks[2].set_ahead(YEAR_SECONDS)
    assert "node 3: the clock is" in wait_for_problem(cluster, "behind the cluster time")
    leader = cluster.address(3, "kafka")
    wait_until(lambda: wire.fetch_error(leader, TOPIC, 0) == wire.Error.OFFSET_OUT_OF_RANGE, what="retention")
