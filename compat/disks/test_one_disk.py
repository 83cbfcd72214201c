"""The disk of one of three nodes fills up, fails or hangs while producers are running."""

import contextlib
import os
import subprocess
import time
from pathlib import Path

import pytest

from disks.nodes import SECONDS, fill, small_disk
from harness.cluster import Cluster
from harness.waiting import wait_until
from restarts import wire
from restarts.load import Load
from restarts.nodes import addresses, assign, state, status

# No follower leaves an ISR for lagging, and no leadership returns, within a test.
SETTINGS = {"replica.lag.time.max.ms": "600000", "auto.leader.rebalance.enable": "false", "offsets.topic.num.partitions": "3"}


@pytest.fixture
def stack():
    with contextlib.ExitStack() as opened:
        yield opened


def run(stack, cluster):
    stack.enter_context(cluster)
    stack.callback(lambda: print(cluster.said()))
    cluster.wait_in_sync()


def until_state(cluster, topic, leader, isr):
    others = addresses(cluster, [2, 3])
    wait_until(lambda: state(others, topic) == (leader, isr), SECONDS, f"leader {leader} and ISR {isr} of {topic}", every=0.1)


def test_a_full_disk_gives_up_its_partitions_until_it_has_space_again(stack, tmp_path):
    cluster = Cluster(3, SETTINGS)
    cluster.nodes[1].data = stack.enter_context(small_disk(tmp_path / "small")) / "data"
    run(stack, cluster)
    assign(cluster.kafka, {"led": [1, 2, 3], "followed": [2, 3, 1], "alone": [1]})
    wait_until(lambda: wire.coordinator(cluster.address(2, "kafka"), "0") > 0, SECONDS, "a group coordinator")
    cluster.wait_in_sync()
    load = stack.enter_context(Load(cluster.kafka, ["led", "followed", "alone"]))

    filler, begun = fill(cluster.nodes[1]), time.monotonic()
    until_state(cluster, "led", 2, [2, 3])
    load.advances("led", "followed")
    print(f"producers resumed {time.monotonic() - begun:.1f} s after the disk was full")
    until_state(cluster, "followed", 2, [2, 3])
    assert state(cluster.kafka, "alone") == (1, [1])

    def commits(group):
        coordinator = wire.coordinator(cluster.address(2, "kafka"), group)
        return coordinator > 1 and wire.commit(cluster.address(coordinator, "kafka"), group, "led", 1) == 0

    # These groups are in different partitions of the offsets topic.
    wait_until(lambda: all(map(commits, "012")), SECONDS, "offset commits", every=0.1)
    assign(cluster.kafka, {"new": [1, 2, 3]})
    until_state(cluster, "new", 2, [2, 3])
    stack.enter_context(Load(cluster.kafka, ["new"])).verify()

    filler.unlink()
    cluster.wait_in_sync()
    load.verify()


def test_a_node_runs_and_starts_without_a_failed_log_directory(stack, tmp_path):
    cluster, second = Cluster(3, SETTINGS), tmp_path / "second"
    node = cluster.nodes[1]
    node.settings["log.dirs"] = f"{node.data},{second}"
    run(stack, cluster)
    assign(cluster.kafka, {"a": [1, 2, 3], "b": [1, 2, 3]})
    load = stack.enter_context(Load(cluster.kafka, ["a", "b"]))
    failed, healthy = ("a", "b") if (second / "a-0").exists() else ("b", "a")

    def places_new_partitions_on_the_other_directory(prefix):
        names = [f"{prefix}{number}" for number in range(4)]
        assign(cluster.kafka, {name: [1] for name in names})
        wait_until(lambda: all((node.data / f"{name}-0").is_dir() for name in names), SECONDS, "new directories")
        stack.enter_context(Load(cluster.kafka, names[:1])).verify()
        wait_until(lambda: f"the log directory {second} has failed" in status(cluster.kafka), SECONDS, "status", every=0.5)

    # Every path in the directory now fails with ENOTDIR.
    second.rename(tmp_path / "unmounted")
    second.touch()
    places_new_partitions_on_the_other_directory("running")
    cluster.kill(1)
    cluster.start_node(1)
    cluster.wait_whole()
    places_new_partitions_on_the_other_directory("restarted")
    cluster.wait_in_sync([healthy])
    assert state(cluster.kafka, failed)[1] == [2, 3]
    assert not (node.data / f"{failed}-0").exists(), "two copies would compete after the repair"
    load.advances()

    assert cluster.terminate(1) == 0
    second.unlink()
    (tmp_path / "unmounted").rename(second)
    cluster.start_node(1)
    cluster.wait_in_sync()
    assert "has failed" not in status(cluster.kafka)
    load.verify()


@contextlib.contextmanager
def hanging_writes(pid: int, file: Path):
    """Delays every write of a process to a file."""
    calls = "pwrite64,pwritev"
    command = ["strace", "-qq", "-f", "-o", os.devnull, "-p", str(pid), "-P", str(file), "-e", f"trace={calls}"]
    with subprocess.Popen([*command, "-e", f"inject={calls}:delay_enter=600s"]) as tracer:
        try:
            yield
        finally:
            tracer.terminate()


@pytest.mark.long
@pytest.mark.parametrize("hanging", ["led", "followed"])
def test_a_hanging_file_costs_only_its_own_replica(stack, hanging):
    cluster = Cluster(3, SETTINGS)
    run(stack, cluster)
    replicas = {"led": [1, 2, 3], "followed": [2, 3, 1], "also-led": [1, 2, 3], "also-followed": [2, 3, 1], "alone": [1]}
    assign(cluster.kafka, replicas)
    load = stack.enter_context(Load(cluster.kafka, replicas))
    node = cluster.nodes[1]
    segment = node.data / f"{hanging}-0" / f"{0:020}.log"
    with hanging_writes(node.process.pid, segment):
        until_state(cluster, hanging, 2, [2, 3])
        load.advances()
        assert wire.leader(node.kafka, hanging) == 2
        assert [state(node.kafka, name) for name in ("also-led", "also-followed")] == [(1, [1, 2, 3]), (2, [1, 2, 3])]
        assert f"I/O on {segment} hangs" in status(cluster.kafka)
    cluster.wait_in_sync()
    load.verify()
