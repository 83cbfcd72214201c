"""A stand-in for servers that speak Kafka's protocol and are no Kafka: a proxy that offers only old versions of the requests.

So its clients get no ids of topics, no word of diverging epochs, and no kinds of groups.
"""

import contextlib
import socket
import struct
import threading

API_VERSIONS = 18
# Fetch, ListOffsets, Metadata, OffsetFetch, FindCoordinator, ListGroups, DescribeAcls, DescribeConfigs, DescribeClientQuotas.
NEWEST = {1: 11, 2: 4, 3: 7, 9: 5, 10: 2, 16: 2, 29: 1, 32: 2, 48: 0}


def frame(source: socket.socket) -> bytes:
    """The next frame with its length; nothing at the end of the connection."""
    head = source.recv(4, socket.MSG_WAITALL)
    return head + source.recv(int.from_bytes(head), socket.MSG_WAITALL) if len(head) == 4 else b""


def older(answer: bytes, version: int) -> bytes:
    """An answer to ApiVersions with the versions of `NEWEST`."""
    changed = bytearray(answer)
    is_flexible = version >= 3 and answer[8:10] == bytes(2)
    count, first, step = (answer[10] - 1, 11, 7) if is_flexible else (int.from_bytes(answer[10:14]), 14, 6)
    for at in range(first, first + count * step, step):
        key, oldest, newest = struct.unpack_from(">hhh", answer, at)
        struct.pack_into(">hhh", changed, at, key, oldest, NEWEST.get(key, newest))
    return bytes(changed)


class OtherServer:
    """Stands before the node at a port of this machine, which advertises `address`."""

    def __init__(self, port: int):
        self.port = port
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self.listener.getsockname()[1]}"
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=self.listener.accept()[:1], daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        with contextlib.suppress(OSError), client, socket.create_connection(("127.0.0.1", self.port)) as node:
            while request := frame(client):
                node.sendall(request)
                key, version = struct.unpack_from(">hh", request, 4)
                answer = frame(node)
                if not answer:
                    return
                client.sendall(older(answer, version) if key == API_VERSIONS else answer)

    def close(self) -> None:
        """Takes no more clients."""
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()
