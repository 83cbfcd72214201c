"""A large tree, and a znode with many children, on one node."""

import struct
from collections.abc import Iterator

from harness import raw
from harness.node import Node
from scale.pipe import CREATE, DELETE, GET_CHILDREN, MULTI, SETTINGS, Pipe
from scale.step import TIMEOUT, Meter, Step

PER_PARENT = 1000
TAIL = raw.create_body("", b"x" * 20)[4:]


def subtree(number: int) -> bytes:
    """A multi that creates a parent znode and its children."""
    paths = [b"/tree/%d" % number, *(b"/tree/%d/%d" % (number, child) for child in range(PER_PARENT - 1))]
    creates = (struct.pack(">i?ii", CREATE, False, -1, len(path)) + path + TAIL for path in paths)
    return b"".join(creates) + struct.pack(">i?i", -1, True, -1)


def restart(meter: Meter, node: Node, path: str, size: int) -> Step:
    """After kill -9."""
    node.kill()
    step = meter.step("restart after kill -9", lambda: node.start(TIMEOUT))
    assert Pipe(node.zk).count_below(path) == size
    return step


def tree(size: int) -> Iterator[Step]:
    """In groups of a thousand under one parent."""
    with Node(SETTINGS) as node:
        meter, pipe = Meter([node]), Pipe(node.zk)
        pipe.one(CREATE, raw.create_body("/tree"))
        yield meter.step("created", lambda: pipe.each(MULTI, map(subtree, range(size // PER_PARENT)), at_a_time=4))
        yield meter.idle()
        yield restart(meter, node, "/tree", size)


def children(size: int) -> Iterator[Step]:
    """Created in an order that is not that of their names."""

    def paths() -> Iterator[bytes]:
        return (raw.text(f"/parent/{number * 7919 % size}") for number in range(size))

    def listed() -> None:
        assert int.from_bytes(pipe.one(GET_CHILDREN, raw.get_body("/parent"))[:4]) == size

    with Node(SETTINGS) as node:
        meter, pipe = Meter([node]), Pipe(node.zk)
        pipe.one(CREATE, raw.create_body("/parent"))
        yield meter.step("created", lambda: pipe.each(CREATE, (path + TAIL for path in paths())))
        yield meter.step("listed ten times", *[listed] * 10)
        yield restart(meter, node, "/parent", size)
        pipe = Pipe(node.zk)
        yield meter.step("deleted", lambda: pipe.each(DELETE, (path + struct.pack(">i", -1) for path in paths())))
