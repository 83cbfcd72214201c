"""Sends wrong credentials to the test's own node on a schedule, each time on a new connection."""

import socket
import struct
import time
from collections import deque

from harness import raw

GUESSES = 5_000
PER_SECOND = 1_000
# The responses are read this many attempts later, because a Kafka listener delays a rejection by 100 ms.
UNDER_WAY = 300
SASL, AUTH_FAILED = 102, struct.pack(">i", -115)
SASL_HANDSHAKE, SASL_AUTHENTICATE, AUTHENTICATION_FAILED = 17, 36, struct.pack(">h", 58)

ZOOKEEPER = [
    struct.pack(">iqiq", 0, 0, 10_000, 0) + raw.frame(bytes(16)),
    struct.pack(">ii", 1, SASL) + raw.frame(b""),
    struct.pack(">ii", 2, SASL) + raw.frame(b'username="ann",response=guessed'),
]
KAFKA = [
    struct.pack(">hhihh", SASL_HANDSHAKE, 1, 1, -1, 5) + b"PLAIN",
    struct.pack(">hhih", SASL_AUTHENTICATE, 0, 2, -1) + raw.frame(b"\0ann\0guessed"),
]


def is_refused(protocol: str, connection: socket.socket) -> bool:
    """Whether the last response reports an authentication failure."""
    with connection:
        last = [raw.receive_frame(connection) for _ in (ZOOKEEPER if protocol == "zk" else KAFKA)][-1]
    return bool(last[12:16] == AUTH_FAILED if protocol == "zk" else last[4:6] == AUTHENTICATION_FAILED)


def guess_passwords(protocol: str, address: str) -> tuple[int, float]:
    """How many attempts were rejected, and within how many seconds they were sent."""
    guess = b"".join(map(raw.frame, ZOOKEEPER if protocol == "zk" else KAFKA))
    begun, refused = time.monotonic(), 0
    under_way: deque[socket.socket] = deque()
    for number in range(GUESSES):
        time.sleep(max(0.0, begun + number / PER_SECOND - time.monotonic()))
        under_way.append(raw.connect(address))
        under_way[-1].sendall(guess)
        if len(under_way) > UNDER_WAY:
            refused += is_refused(protocol, under_way.popleft())
    seconds = time.monotonic() - begun
    return refused + sum(is_refused(protocol, connection) for connection in under_way), seconds
