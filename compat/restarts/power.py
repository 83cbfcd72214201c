"""The effect of a power loss on a node that was killed, if its topic has opted out of fsync or its disk ignores it."""

import struct
from pathlib import Path

from harness.node import Node

# A batch begins with its base offset and the length of the rest.
BATCH_START = struct.Struct(">qi")
LAST_OFFSET_DELTA_POSITION = 23


def batches(segment: Path) -> list[tuple[int, int]]:
    """The file position and the next offset of each batch of a segment."""
    data = segment.read_bytes()
    found: list[tuple[int, int]] = []
    position = 0
    while position + BATCH_START.size <= len(data):
        base_offset, length = BATCH_START.unpack_from(data, position)
        if length <= 0 or position + BATCH_START.size + length > len(data):
            break
        (delta,) = struct.unpack_from(">i", data, position + LAST_OFFSET_DELTA_POSITION)
        found.append((position, base_offset + delta + 1))
        position += BATCH_START.size + length
    return found


def active_segment(node: Node, topic: str) -> Path:
    """The last segment of the topic's first partition."""
    return max((node.data / f"{topic}-0").glob("*.log"))


def log_end(node: Node, topic: str) -> int:
    """The offset after the last record in the node's files of the topic's first partition."""
    return max((end for _, end in batches(active_segment(node, topic))), default=0)


def lose_records(node: Node, topic: str, from_offset: int) -> None:
    """Cuts off the batches of the topic's first partition that reach `from_offset` or beyond. There must be some."""
    assert not node.alive()
    for journal in node.data.glob(".zoolog_journal_*"):
        journal.unlink()
    segment = active_segment(node, topic)
    position = min(position for position, end in batches(segment) if end > from_offset)
    with segment.open("r+b") as file:
        file.truncate(position)
