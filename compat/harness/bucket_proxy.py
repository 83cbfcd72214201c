"""An HTTP proxy in front of an object server on a loopback port. It limits the bandwidth and injects errors."""

import http.client
import threading
import time
from collections.abc import Callable
from contextlib import closing, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Self

STEP_BYTES = 16 << 10


class BucketProxy:
    """Forwards requests with their `Host` header, so that their signatures stay valid."""

    def __init__(self, upstream: str) -> None:
        self.upstream = upstream
        # For all connections and both directions together.
        self.bytes_per_second: float | None = None
        # Whether a request with this method and path gets `error`, a status and an error code of S3.
        self.rejects: Callable[[str, str], bool] = lambda _method, _path: False
        self.error = 503, "SlowDown"
        self.rewrite: Callable[[str, str], str] = lambda _method, path: path
        # Added to each response that lacks them.
        self.default_headers: dict[str, str] = {}
        self.forwarded: list[tuple[str, str]] = []
        self._lock, self._free_at = threading.Lock(), 0.0
        proxy = self

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def handle(self) -> None:
                with suppress(ConnectionError):
                    super().handle()

            def forward(self) -> None:
                proxy._forward(self)

            do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = forward

            def log_message(self, *_: object) -> None:
                pass

        self._server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.address = f"127.0.0.1:{self._server.server_port}"

    def __enter__(self) -> Self:
        """Starts to serve."""
        threading.Thread(target=self._server.serve_forever, args=[0.02], daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        """Stops."""
        self._server.shutdown()
        self._server.server_close()

    def _throttle(self, size: int) -> None:
        if self.bytes_per_second:
            with self._lock:
                end = self._free_at = max(self._free_at, time.monotonic()) + size / self.bytes_per_second
            time.sleep(max(0.0, end - time.monotonic()))

    def _forward(self, client: BaseHTTPRequestHandler) -> None:
        body, length = bytearray(), int(client.headers.get("Content-Length", 0))
        while len(body) < length:
            if not (step := client.rfile.read(min(STEP_BYTES, length - len(body)))):
                raise ConnectionResetError
            self._throttle(len(step))
            body += step
        if self.rejects(client.command, client.path):
            status, headers, data = self.error[0], [], f"<Error><Code>{self.error[1]}</Code></Error>".encode()
        else:
            with closing(http.client.HTTPConnection(self.upstream, timeout=60)) as server:
                server.request(client.command, self.rewrite(client.command, client.path), body, dict(client.headers))
                response = server.getresponse()
                status, headers, data = response.status, response.getheaders(), response.read()
            self.forwarded.append((client.command, client.path))
        client.send_response_only(status)
        for name, value in headers:
            if name.lower() not in ("connection", "transfer-encoding"):
                client.send_header(name, value)
        for name, value in {**self.default_headers, "Content-Length": str(len(data))}.items():
            if not any(name.lower() == present.lower() for present, _ in headers):
                client.send_header(name, value)
        client.end_headers()
        for start in range(0, 0 if client.command == "HEAD" else len(data), STEP_BYTES):
            self._throttle(min(STEP_BYTES, len(data) - start))
            client.wfile.write(data[start:start + STEP_BYTES])
