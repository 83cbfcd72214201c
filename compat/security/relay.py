"""A relay that imitates a distant server by delaying each connection."""

import contextlib
import socket
import socketserver
import threading
import time
from collections.abc import Iterator

DISTANCE_SECONDS = 0.5


def _copy(source: socket.socket, target: socket.socket) -> None:
    with contextlib.suppress(OSError):
        while data := source.recv(65536):
            target.sendall(data)
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_WR)


@contextlib.contextmanager
def distant(address: str) -> Iterator[str]:
    """Another address on the loopback that leads to this one."""
    host, port = address.rsplit(":", 1)

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            time.sleep(DISTANCE_SECONDS)
            with socket.create_connection((host, int(port))) as server:
                threading.Thread(target=_copy, args=(self.request, server), daemon=True).start()
                _copy(server, self.request)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler) as relay:
        relay.daemon_threads = True
        threading.Thread(target=relay.serve_forever, daemon=True).start()
        try:
            yield f"127.0.0.1:{relay.server_address[1]}"
        finally:
            relay.shutdown()
