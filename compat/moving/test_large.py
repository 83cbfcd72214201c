"""A large tree: the memory that its takeover needs, and a kill in the middle of it."""

import re
from pathlib import Path

import pytest

from harness.waiting import wait_until
from moving.servers import node_on, snapshot_of

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]

TIMEOUT = 600.0


def directory_with(count, directory):
    parents = {f"/p{parent}": None for parent in range(100)}
    znodes = {"": None} | parents | {f"/p{number % 100}/n-{number:010}": "x" * 100 for number in range(count)}
    (directory / "zk" / "version-2").mkdir(parents=True)
    (directory / "zk" / "version-2" / "snapshot.1").write_bytes(snapshot_of(dict(sorted(znodes.items()))))
    return directory / "zk"


def test_a_million_znodes_need_at_most_twice_the_memory_of_the_node(owned, kazoo, tmp_path):
    node = owned(node_on(tmp_path, settings={"dataDir": directory_with(1_000_000, tmp_path)})).start(TIMEOUT)
    peak = int(re.search(r"VmHWM:\s*(\d+) kB", Path(f"/proc/{node.process.pid}/status").read_text())[1]) << 10
    assert peak <= 2 * node.resident_bytes()
    assert kazoo(node.zk).exists("/p99").numChildren == 10_000


@pytest.mark.parametrize("step", [".lock", "*.part", "*.part/*.checkpoint*", "__znodes-0", "__znodes-0/quorum-state"])
def test_a_kill_at_any_step_loses_nothing(owned, kazoo, tmp_path, step):
    data = directory_with(50_000, tmp_path)
    node = owned(node_on(tmp_path, settings={"dataDir": data})).launch()
    wait_until(lambda: list(data.glob(step)) or "ready" in node.lines, TIMEOUT, step, every=0.001)
    node.kill()
    client = kazoo(node.start(TIMEOUT).zk)
    assert sum(client.exists(f"/p{parent}").numChildren for parent in range(100)) == 50_000
    assert not (data / "__znodes-0.part").exists()
