"""A minimal client of ClickHouse Keeper's protocol, and an ensemble without brokers."""

import struct
from collections.abc import Callable
from contextlib import closing
from enum import IntEnum
from io import BytesIO
from pathlib import Path
from typing import Any

from kazoo.protocol.states import ZnodeStat

from harness import raw
from harness.cluster import Cluster

STAT = "qqqqiiiqiiq"
ANY_STAT = ZnodeStat(*[-1] * len(STAT))
FLAGS = "/keeper/feature_flags"


class Error(IntEnum):
    """ZooKeeper's error codes."""

    OK = 0
    RUNTIME_INCONSISTENCY = -2
    MARSHALLING = -5
    UNIMPLEMENTED = -6
    BAD_ARGUMENTS = -8
    NO_NODE = -101
    NO_AUTH = -102
    BAD_VERSION = -103
    NODE_EXISTS = -110
    NOT_EMPTY = -111
    QUOTA_EXCEEDED = -125


class Reader(BytesIO):
    """Decodes a response."""

    def fields(self, layout: str) -> tuple[Any, ...]:
        """Big-endian numbers."""
        return struct.unpack(f">{layout}", self.read(struct.calcsize(f">{layout}")))

    def buffer(self) -> bytes:
        """Length-prefixed bytes."""
        return self.read(max(self.fields("i")[0], 0))

    def text(self) -> str:
        """A string."""
        return self.buffer().decode()

    def stat(self) -> Any:
        """A stat."""
        return ZnodeStat(*self.fields(STAT))

    def vector(self, item: Callable[[], Any]) -> list[Any]:
        """A counted sequence."""
        return [item() for _ in range(self.fields("i")[0])]


# The opcode, the body, and the decoder of the response.
Request = tuple[int, bytes, Callable[[Reader], Any]]


def request(opcode: int, path: str, layout: str, *values: int, decode: Callable[[Reader], Any] = lambda _: None) -> Request:
    """A request that consists of a path and numbers."""
    return opcode, raw.text(path) + struct.pack(f">{layout}", *values), decode


def get(path: str, watch: bool = False) -> Request:
    """Returns the data."""
    return request(4, path, "?", watch, decode=lambda it: (it.buffer(), it.stat())[0])


def exists(path: str, watch: bool = False) -> Request:
    """Returns the stat."""
    return request(3, path, "?", watch, decode=Reader.stat)


def filtered_list(path: str, kind: int, watch: bool = False) -> Request:
    """Returns the names and the number of all children."""
    return request(500, path, "?B", watch, kind, decode=lambda it: (sorted(it.vector(it.text)), it.stat().numChildren))


def check_not_exists(path: str, version: int = -1) -> Request:
    """Returns None."""
    return request(501, path, "i", version)


def create_if_not_exists(path: str, data: bytes = b"", flags: int = 0) -> Request:
    """Returns the path."""
    return 502, raw.create_body(path, data, flags), Reader.text


def remove_recursive(path: str, limit: int = 2**32 - 1) -> Request:
    """Returns None."""
    return request(503, path, "I", limit)


def check_stat(path: str, stat: Any, version: int = -1) -> Request:
    """Returns None."""
    return request(504, path, f"i{STAT}", version, *stat)


def try_remove(path: str, version: int = -1) -> Request:
    """Returns None."""
    return request(505, path, "i", version)


def list_with(path: str, stats: bool, data: bool, kind: int = 0) -> Request:
    """Returns the names, the parent's stat, the stats and the data."""
    return request(506, path, "?B??", False, kind, stats, data,
                   decode=lambda it: (it.vector(it.text), it.stat(), it.vector(it.stat), it.vector(it.buffer)))


def list_recursive(path: str, limit: int = 2**32 - 1) -> Request:
    """Returns the paths."""
    return request(507, path, "I", limit, decode=lambda it: it.vector(it.text))


def multi(*parts: Request, opcode: int = 14) -> Request:
    """Returns a result or an error for each part."""
    def decode(reader: Reader) -> list[Any]:
        results = []
        for sent, _, decode_part in parts:
            received, _, error = reader.fields("i?i")
            if (opcode, received) == (14, -1):
                results.append(Error(*reader.fields("i")))
            else:
                assert received == sent
                results.append(Error(error) if error else decode_part(reader))
        assert reader.fields("i?i") == (-1, True, -1)
        return results

    body = b"".join(struct.pack(">i?i", sent, False, -1) + body for sent, body, _ in parts)
    return opcode, body + struct.pack(">i?i", -1, True, -1), decode


def multi_read(*parts: Request) -> Request:
    """The same for reads."""
    return multi(*parts, opcode=22)


def handshake(compression: bool = False) -> bytes:
    """A connect request for 64-bit xids."""
    return struct.pack(">ii?qiqi16s?", 45, 11, compression, 0, 30_000, 0, 16, b"", False)


class Keeper:
    """A session that has read the feature flags."""

    def __init__(self, address: str, long_xids: bool = False) -> None:
        self.events: list[tuple[int, str]] = []
        self.xid, self.xid_layout = (2**40, "q") if long_xids else (0, "i")
        self.socket = raw.connect(address) if long_xids else raw.Session(address, timeout_ms=30_000).socket
        if long_xids:
            self.socket.sendall(handshake())
            assert Reader(raw.receive_frame(self.socket)).fields("i") == (11,)
        self.flags = self(get(FLAGS))

    def __call__(self, sent: Request, xid: int | None = None) -> Any:
        """The decoded response, or its error. Watch events are appended to `events`."""
        opcode, body, decode = sent
        self.xid += 1
        self.socket.sendall(raw.frame(struct.pack(f">{self.xid_layout}i", xid or self.xid, opcode) + body))
        while True:
            if (frame := raw.receive_frame(self.socket)) is None:
                raise ConnectionError("the server closed the connection")
            reader = Reader(frame)
            received, _, error = reader.fields(f"{self.xid_layout}qi")
            if received != -1:
                result = Error(error) if error else decode(reader)
                assert (received, reader.read()) == (xid or self.xid, b"")
                return result
            self.events.append((reader.fields("ii")[0], reader.text()))

    def close(self) -> None:
        """Closes the socket."""
        self.socket.close()


def has_flags(address: str) -> bool:
    """Whether a server announces the extensions to a new session."""
    with closing(Keeper(address)) as client:
        return client.flags != Error.NO_NODE


def zookeeper_only(binary: Path | None = None) -> Cluster:
    """Three nodes without brokers."""
    return Cluster(3, {"listeners": "", "advertised.listeners": None}, binary=binary, replicated=False)
