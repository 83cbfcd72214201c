"""Many groups of KIP-848 on one node."""

import struct
from collections.abc import Callable, Iterator

from confluent_kafka.admin import AdminClient

from harness import raw, topics
from harness.node import Node
from harness.waiting import wait_until
from scale.pipe import exchange
from scale.step import TIMEOUT, Meter, Step

OFFSET_COMMIT, HEARTBEAT = 8, 68
TOPIC = "read"
# Members that stay without heartbeats.
SETTINGS = {"group.consumer.session.timeout.ms": 1_800_000, "group.consumer.max.session.timeout.ms": 1_800_000}


def short(text: str) -> bytes:
    """A string of the older versions."""
    return struct.pack(">h", len(text)) + text.encode()


def compact(text: str) -> bytes:
    """A string of the flexible versions, of less than 127 bytes."""
    return bytes([len(text) + 1]) + text.encode()


def commit(group: str) -> bytes:
    """OffsetCommit 2 without a member; the response ends with its error code."""
    head = struct.pack(">hhih", OFFSET_COMMIT, 2, 1, -1) + short(group) + struct.pack(">ihq", -1, 0, -1)
    return head + struct.pack(">i", 1) + short(TOPIC) + struct.pack(">iiqh", 1, 0, 0, 0)


def join(group: str) -> bytes:
    """ConsumerGroupHeartbeat 0 of a new member; the response has its error code at byte 9."""
    head = struct.pack(">hhihx", HEARTBEAT, 0, 1, -1) + compact(group) + compact("member")
    return head + struct.pack(">ixxi", 0, 300_000) + b"\2" + compact(TOPIC) + b"\0\1\0"


def run(size: int) -> Iterator[Step]:
    """Each commits an offset, and gets a member."""

    def are_served(request: Callable[[str], bytes], error: slice, count: int = size) -> bool:
        with raw.connect(node.kafka, TIMEOUT) as connection:
            responses = list(exchange(connection, (request(f"group-{number}") for number in range(count))))
        return all(response[error] == bytes(2) for response in responses)

    def served(request: Callable[[str], bytes], error: slice) -> None:
        assert are_served(request, error)

    def listed() -> None:
        admin = AdminClient({"bootstrap.servers": node.kafka, "log_level": 0})
        wait_until(lambda: len(admin.list_consumer_groups().result().valid) == size, TIMEOUT, "all groups")

    with Node(SETTINGS) as node:
        topics.create(node.kafka, TOPIC, 4, 1)
        with raw.connect(node.kafka) as connection:
            # FindCoordinator makes the topic of offsets.
            list(exchange(connection, [struct.pack(">hhih", 10, 0, 1, -1) + short("any")]))
        wait_until(lambda: are_served(commit, slice(-2, None), 100), TIMEOUT, "the coordinators")
        meter = Meter([node])
        yield meter.step("each commits", lambda: served(commit, slice(-2, None)))
        yield meter.step("each gets a member", lambda: served(join, slice(9, 11)))
        yield meter.idle()
        yield meter.step("listed", listed)
        node.kill()
        yield meter.step("restart after kill -9, until all are listed", lambda: node.start(TIMEOUT), listed)
