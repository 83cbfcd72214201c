"""`python -m links.delay PORT TARGET_PORT SECONDS` relays loopback connections, and delays each direction by that time."""

import contextlib
import queue
import socket
import sys
import threading
import time

CHUNK_BYTES, CHUNKS_MAX = 1 << 20, 1024


def relay(source: socket.socket, target: socket.socket, seconds: float) -> None:
    """Copies one direction. It keeps reading during the delay, so that the delay does not limit the bandwidth."""
    chunks: queue.Queue[tuple[float, bytes]] = queue.Queue(CHUNKS_MAX)

    def receive() -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(CHUNK_BYTES):
                chunks.put((time.monotonic() + seconds, data))
        chunks.put((0, b""))

    threading.Thread(target=receive, daemon=True).start()
    with contextlib.suppress(OSError):
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for due, data in iter(chunks.get, (0, b"")):
            time.sleep(max(due - time.monotonic(), 0))
            target.sendall(data)
        target.shutdown(socket.SHUT_WR)


def main(port: str, target_port: str, seconds: str) -> None:
    """Runs until the process is killed."""
    with socket.create_server(("127.0.0.1", int(port))) as listener:
        while True:
            client, _ = listener.accept()
            server = socket.create_connection(("127.0.0.1", int(target_port)))
            for ends in ((client, server), (server, client)):
                threading.Thread(target=relay, args=(*ends, float(seconds)), daemon=True).start()


if __name__ == "__main__":
    main(*sys.argv[1:])
