"""The znode history uses only disk space that nothing else needs."""

from pathlib import Path

from disks.nodes import DISK_BYTES, fill, small_disk, zookeeper
from harness import raw
from harness.command import Zoolog
from harness.node import Node
from harness.waiting import wait_until

VALUE_BYTES = 200_000


def archived_bytes(node: Node) -> int:
    """The last field of `hist`, which is empty during startup."""
    return int(wait_until(lambda: raw.four_letters(node.zk, "hist")).split()[-1])


def test_unlimited_history_does_not_fill_the_disk(tmp_path: Path) -> None:
    node = Node({"metadata.max.retention.bytes": -1, "snapSizeLimitInKb": 512})
    with small_disk(tmp_path / "disk") as disk:
        node.data = disk / "data"
        with node:
            zoolog = Zoolog(ZOOLOG_ZK=str(node.zk))
            with zookeeper(str(node.zk)) as zk:
                zk.create("/a")
                zxids = [zk.set("/a", bytes(VALUE_BYTES)).mzxid for _ in range(2 * DISK_BYTES // VALUE_BYTES)]
            node.kill()
            node.start()
            before = archived_bytes(node)
            assert before > 0
            assert zoolog.json("get", "/a", "--stat", "--at", zxids[-25])["mzxid"] == zxids[-25]
            assert "starts at zxid" in zoolog.fails(1, "get", "/a", "--at", zxids[0])
            assert "the disk is full" not in node.said()
            fill(node)
            wait_until(lambda: archived_bytes(node) < before, what="history to be deleted without any write")
            zoolog("set", "/a", "still writable")
