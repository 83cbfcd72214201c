"""A SeaweedFS server on loopback ports, and signed requests to its S3 API."""

import hashlib
import hmac
import http.client
import json
import shutil
import subprocess
import time
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from pathlib import Path
from urllib.parse import quote, urlencode

from harness import ports
from harness.paths import TOOLS
from harness.waiting import wait_until

KEY_ID = "zoolog-test-key-id"
SECRET = "zoolog-test-secret-key"
REGION = "us-east-1"
BUCKET = "zoolog"
START_SECONDS = 120
PORT_FLAGS = [f"{service}.port{kind}" for service in ["s3", "master", "volume", "filer"] for kind in ["", ".grpc"]]


class S3Server:
    """One process with the bucket `BUCKET`. It keeps its ports and objects across restarts."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.port = ports.block(len(PORT_FLAGS))
        self.address = f"127.0.0.1:{self.port}"
        self.process: subprocess.Popen[bytes] | None = None
        self.has_bucket = False

    def start(self) -> None:
        """Starts the server unless it is running, and waits until it stores objects."""
        if self.process:
            return
        identity = {"name": "test", "credentials": [{"accessKey": KEY_ID, "secretKey": SECRET}], "actions": ["Admin"]}
        (self.directory / "s3.json").write_text(json.dumps({"identities": [identity]}))
        command = [
            shutil.which("weed") or str(TOOLS / "seaweedfs/bin/weed"), "-logtostderr", "server", f"-dir={self.directory}",
            "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-master.electionTimeout=1s",
            "-master.volumeSizeLimitMB=64", "-volume.max=100", "-filer.localSocket=filer.sock",
            "-s3", "-s3.config=s3.json", "-s3.port.iceberg=0", "-s3.localSocket=s3.sock",
            *(f"-{flag}={port}" for port, flag in enumerate(PORT_FLAGS, self.port)),
        ]
        with (self.directory / "log.txt").open("ab") as log:
            self.process = subprocess.Popen(command, cwd=self.directory, env={}, stdout=log, stderr=log)
        wait_until(self._is_ready, START_SECONDS, f"SeaweedFS in {self.directory}", every=0.2)

    def _is_ready(self) -> bool:
        assert self.process and self.process.poll() is None, (self.directory / "log.txt").read_text()[-4000:]
        try:
            if not self.has_bucket:
                self.request("PUT", "")
                self.has_bucket = True
            self.request("PUT", "probe", bytes(4096))
            return self.request("GET", "probe") == bytes(4096)
        except OSError:
            return False

    def stop(self) -> None:
        """Sends SIGKILL."""
        if self.process:
            self.process.kill()
            self.process.wait()
            self.process = None

    def request(
        self, method: str, key: str, body: bytes = b"", query: Mapping[str, str] | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> bytes:
        """The body of a response."""
        with self.open(method, key, body, query, headers) as response:
            return response.read()

    @contextmanager
    def open(
        self, method: str, key: str, body: bytes = b"", query: Mapping[str, str] | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> Iterator[http.client.HTTPResponse]:
        """Sends a request with Signature Version 4. An error status raises OSError."""
        path, parameters = quote(f"/{BUCKET}/{key}".rstrip("/")), urlencode(sorted((query or {}).items()), quote_via=quote)
        now, digest = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime()), hashlib.sha256(body).hexdigest()
        own = {"host": self.address, "x-amz-content-sha256": digest, "x-amz-date": now}
        headers = dict(sorted({**own, **(headers or {})}.items()))
        names, scope = ";".join(headers), f"{now[:8]}/{REGION}/s3/aws4_request"
        canonical = "\n".join([method, path, parameters, *map(":".join, headers.items()), "", names, digest])
        signature = f"AWS4{SECRET}".encode()
        for text in [*scope.split("/"), f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{hashlib.sha256(canonical.encode()).hexdigest()}"]:
            signature = hmac.digest(signature, text.encode(), "sha256")
        authorization = f"AWS4-HMAC-SHA256 Credential={KEY_ID}/{scope}, SignedHeaders={names}, Signature={signature.hex()}"
        with closing(http.client.HTTPConnection(self.address, timeout=60)) as connection:
            connection.request(method, f"{path}?{parameters}", body, headers | {"authorization": authorization})
            response = connection.getresponse()
            if response.status >= 300:
                raise OSError(f"{method} {path} returned {response.status}: {response.read()!r}")
            yield response
