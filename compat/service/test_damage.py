"""A flipped bit on the disk of a single node: the node does not start, changes nothing, and reports what can be done."""

import re
from pathlib import Path

import pytest
from kazoo.client import KazooClient

from harness.node import Node, NodeError

SEGMENT = "__znodes-0/00000000000000000000.log"


def _files(node: Node) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in sorted(node.data.rglob("*")) if path.is_file()}


def _flip(file: Path, position: int) -> None:
    content = bytearray(file.read_bytes())
    content[position] ^= 1
    file.write_bytes(content)


def _znodes(node: Node) -> list[str]:
    zk = KazooClient(hosts=node.zk)
    zk.start(timeout=30)
    found = sorted(zk.get_children("/shop"))
    zk.stop()
    zk.close()
    return found


def test_a_corrupt_single_node_waits_for_its_operator(new_node) -> None:
    node = new_node().start()
    zk = KazooClient(hosts=node.zk)
    zk.start(timeout=30)
    zk.create("/shop")
    for number in range(9):
        zk.create(f"/shop/order-{number}")
    zk.stop()
    zk.close()
    assert node.stop() == 0
    log = node.data / SEGMENT
    position = log.read_bytes().index(b"/shop/order-5")
    _flip(log, position)
    before = _files(node)
    with pytest.raises(NodeError, match=r"ended at its start with 1\b") as refused:
        node.start()
    assert _files(node) == before, "a file has changed"
    assert f"cannot read {log} at byte" in str(refused.value)
    # The operator repairs the bit.
    _flip(log, position)
    node.start()
    assert _znodes(node) == [f"order-{number}" for number in range(9)]
    assert node.stop() == 0
    # It cannot be repaired, and the operator accepts the loss.
    _flip(log, position)
    with pytest.raises(NodeError) as refused:
        node.start()
    acceptance = re.search(r"create the empty file (\S+) and restart", str(refused.value))
    assert acceptance
    Path(acceptance[1]).touch()
    node.start()
    assert _znodes(node) == [f"order-{number}" for number in range(5)]
    assert (log.parent / f"{log.name}.damaged").exists()
