"""Many requests on one connection, of either protocol, without waiting for each answer."""

import itertools
import socket
import struct
from collections.abc import Iterable, Iterator

from harness import raw
from scale.step import PATIENCE

CREATE, DELETE, EXISTS, GET_DATA, SET_DATA, GET_CHILDREN, MULTI, COUNT_BELOW, CLOSE = 1, 2, 3, 4, 5, 8, 14, 104, -11
SESSION_MS = 1_800_000
# Nodes whose sessions need no pings, all from one address.
SETTINGS = {"maxSessionTimeout": SESSION_MS, "maxClientCnxns": 0}


def exchange(connection: socket.socket, requests: Iterable[bytes], at_a_time: int = 200) -> Iterator[bytes]:
    """The answers. One lot of requests is on its way while the answers to the last are read."""
    pending, owed = iter(requests), 0
    with connection.makefile("rb") as answers:
        while (lot := list(itertools.islice(pending, at_a_time))) or owed:
            connection.sendall(b"".join(map(raw.frame, lot)))
            for _ in range(owed):
                yield answers.read(int.from_bytes(answers.read(4)))
            owed = len(lot)


class Pipe:
    """A ZooKeeper session."""

    def __init__(self, address: str | None) -> None:
        self.socket: socket.socket = raw.Session(address, timeout_ms=SESSION_MS, socket_timeout=PATIENCE).socket

    def each(self, opcode: int, bodies: Iterable[bytes], at_a_time: int = 200) -> bytes:
        """Sends requests that must all succeed; returns the body of the last answer."""
        head, answer = struct.pack(">ii", 1, opcode), b""
        for answer in exchange(self.socket, (head + body for body in bodies), at_a_time):
            assert answer[12:16] == bytes(4), f"operation {opcode} is answered with {answer[:16].hex()}"
        return answer[16:]

    def one(self, opcode: int, body: bytes = b"") -> bytes:
        """The same for one request."""
        return self.each(opcode, [body])

    def count_below(self, path: str) -> int:
        """How many znodes are below one."""
        return int.from_bytes(self.one(COUNT_BELOW, raw.text(path)))
