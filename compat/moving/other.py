"""Imitates other implementations of the Kafka protocol, with a proxy that offers only old versions of the requests.

Its clients therefore get no topic IDs, no diverging epochs and no group types.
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


def older(response: bytes, version: int) -> bytes:
    """An ApiVersions response with the versions of `NEWEST`."""
    changed = bytearray(response)
    is_flexible = version >= 3 and response[8:10] == bytes(2)
    count, first, step = (response[10] - 1, 11, 7) if is_flexible else (int.from_bytes(response[10:14]), 14, 6)
    for at in range(first, first + count * step, step):
        key, oldest, newest = struct.unpack_from(">hhh", response, at)
        struct.pack_into(">hhh", changed, at, key, oldest, NEWEST.get(key, newest))
    return bytes(changed)


class OtherServer:
    """A proxy for the node on a local port. The node advertises `address`."""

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
                response = frame(node)
                if not response:
                    return
                client.sendall(older(response, version) if key == API_VERSIONS else response)

    def close(self) -> None:
        """Takes no more clients."""
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()
