"""The size of the znode log is bounded, however few transactions it has."""

import contextlib

import pytest

from disks.nodes import zookeeper
from harness.node import Node
from harness.waiting import wait_until


@pytest.mark.parametrize(
    "limit", [{"snapSizeLimitInKb": 512}, {"metadata.log.max.record.bytes.between.snapshots": 512 << 10}]
)
def test_bytes_alone_make_a_snapshot_due(limit: dict[str, int]) -> None:
    with Node(limit | {"metadata.max.retention.bytes": 1 << 20}) as node:

        def is_small() -> bool:
            with contextlib.suppress(FileNotFoundError):
                return bool(sum(file.stat().st_size for file in (node.data / "__znodes-0").iterdir()) < 10_000_000)
            return False

        with zookeeper(node.zk) as zk:
            zk.create("/large")
            for number in range(200):
                zk.set("/large", bytes([number]) * 100_000)
        wait_until(is_small, what="snapshots to free the log")
        node.kill()
        node.start()
        with zookeeper(node.zk) as zk:
            assert zk.get("/large")[0] == bytes([199]) * 100_000
