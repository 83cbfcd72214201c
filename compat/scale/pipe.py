"""Pipelined requests on one connection, of either protocol."""

import itertools
import socket
import struct
from collections.abc import Iterable, Iterator

from harness import raw
from scale.step import TIMEOUT

CREATE, DELETE, EXISTS, GET_DATA, SET_DATA, GET_CHILDREN, MULTI, COUNT_BELOW, CLOSE = 1, 2, 3, 4, 5, 8, 14, 104, -11
SESSION_MS = 1_800_000
# Nodes whose sessions need no pings, all from one address.
SETTINGS = {"maxSessionTimeout": SESSION_MS, "maxClientCnxns": 0}


def exchange(connection: socket.socket, requests: Iterable[bytes], at_a_time: int = 200) -> Iterator[bytes]:
    """The responses. One batch of requests is in flight while the responses to the previous one are read."""
    pending, owed = iter(requests), 0
    with connection.makefile("rb") as responses:
        while (lot := list(itertools.islice(pending, at_a_time))) or owed:
            connection.sendall(b"".join(map(raw.frame, lot)))
            for _ in range(owed):
                yield responses.read(int.from_bytes(responses.read(4)))
            owed = len(lot)


class Pipe:
    """A ZooKeeper session."""

    def __init__(self, address: str | None) -> None:
        self.socket: socket.socket = raw.Session(address, timeout_ms=SESSION_MS, socket_timeout=TIMEOUT).socket

    def each(self, opcode: int, bodies: Iterable[bytes], at_a_time: int = 200) -> bytes:
        """Sends requests that must all succeed, and returns the body of the last response."""
        head, response = struct.pack(">ii", 1, opcode), b""
        for response in exchange(self.socket, (head + body for body in bodies), at_a_time):
            assert response[12:16] == bytes(4), f"operation {opcode} got the response {response[:16].hex()}"
        return response[16:]

    def one(self, opcode: int, body: bytes = b"") -> bytes:
        """The same for one request."""
        return self.each(opcode, [body])

    def count_below(self, path: str) -> int:
        """How many znodes are below one."""
        return int.from_bytes(self.one(COUNT_BELOW, raw.text(path)))
