"""Single Kafka requests about partition 0 of a topic, sent to exactly one broker and never retried."""

import struct
from enum import IntEnum

from harness import raw

TIMEOUT_SECONDS = 10.0


class Error(IntEnum):
    """The error codes that the suite names."""

    NONE = 0
    OFFSET_OUT_OF_RANGE = 1
    NOT_LEADER_OR_FOLLOWER = 6
    NOT_COORDINATOR = 16


class Response:
    """The body of a response, read field by field."""

    def __init__(self, data: bytes) -> None:
        self.data = data
        # After the correlation ID.
        self.position = 4

    def number(self, kind: str) -> int:
        """The next number; `kind` is its format character for `struct`."""
        (value,) = struct.unpack_from(">" + kind, self.data, self.position)
        self.position += struct.calcsize(">" + kind)
        return int(value)

    def skip_string(self) -> None:
        """Skips a string that may be null."""
        length = self.number("h")
        self.position += max(length, 0)

    def skip_to_partition(self) -> None:
        """Skips the name of the only topic and the index of its only partition."""
        assert self.number("i") == 1
        self.skip_string()
        assert (self.number("i"), self.number("i")) == (1, 0)


def string(value: str) -> bytes:
    """A string with its length."""
    return struct.pack(">h", len(value.encode())) + value.encode()


def partition(topic: str) -> bytes:
    """A list of one topic with partition 0, up to that partition's further fields."""
    return struct.pack(">i", 1) + string(topic) + struct.pack(">ii", 1, 0)


def call(address: str, api_key: int, version: int, body: bytes) -> Response:
    """Sends a request on a new connection. Raises ConnectionError if the broker closes it instead of responding."""
    with raw.connect(address, TIMEOUT_SECONDS) as connection:
        connection.sendall(raw.frame(struct.pack(">hhi", api_key, version, 1) + string("restarts") + body))
        data = raw.receive_frame(connection)
    if data is None:
        raise ConnectionError(f"{address} closed the connection")
    return Response(data)


def leader(address: str, topic: str) -> int:
    """Metadata: the leader that the broker names, or -1."""
    response = call(address, 3, 4, struct.pack(">i", 1) + string(topic) + b"\0")
    response.number("i")
    for _ in range(response.number("i")):
        response.number("i")
        response.skip_string()
        response.number("i")
        response.skip_string()
    response.skip_string()
    response.number("i")
    if response.number("i") == 0 or response.number("h") != Error.NONE:
        return -1
    response.skip_string()
    response.number("b")
    if response.number("i") == 0:
        return -1
    response.number("h")
    response.number("i")
    return response.number("i")


def coordinator(address: str, group: str) -> int:
    """FindCoordinator: the coordinator of a group that the broker names, or -1."""
    response = call(address, 10, 0, string(group))
    return response.number("i") if response.number("h") == Error.NONE else -1


def fetch_error(address: str, topic: str, offset: int) -> int:
    """Fetch: the error code of a consumer's fetch at this offset."""
    limits = struct.pack(">iiiib", -1, 0, 0, 1 << 20, 0)
    response = call(address, 1, 4, limits + partition(topic) + struct.pack(">qi", offset, 1 << 20))
    response.number("i")
    response.skip_to_partition()
    return response.number("h")


def latest_offset(address: str, topic: str) -> tuple[int, int]:
    """ListOffsets: the error code and the high watermark."""
    response = call(address, 2, 1, struct.pack(">i", -1) + partition(topic) + struct.pack(">q", -1))
    response.skip_to_partition()
    error, _, offset = response.number("h"), response.number("q"), response.number("q")
    return error, offset


def commit(address: str, group: str, topic: str, offset: int) -> int:
    """OffsetCommit outside of a generation: the error code."""
    member = struct.pack(">i", -1) + string("") + struct.pack(">q", -1)
    response = call(address, 8, 2, string(group) + member + partition(topic) + struct.pack(">q", offset) + string(""))
    response.skip_to_partition()
    return response.number("h")


def committed_offset(address: str, group: str, topic: str) -> tuple[int, int]:
    """OffsetFetch: the error code and the committed offset."""
    response = call(address, 9, 1, string(group) + partition(topic))
    response.skip_to_partition()
    offset = response.number("q")
    response.skip_string()
    return response.number("h"), offset
