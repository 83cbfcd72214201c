"""Emulators of Azure Blob Storage and Google Cloud Storage, which are installed on first use.

Their settings always have static keys and a loopback endpoint, so no node contacts an instance metadata service.
"""

import base64
import hmac
import http.client
import json
import os
import socket
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlencode
from xml.etree import ElementTree

from harness import ports
from harness.bucket_proxy import BucketProxy
from harness.paths import TOOLS
from harness.waiting import wait_until

AZURITE = "azurite@3.37.0"
FAKE_GCS = "github.com/fsouza/fake-gcs-server@v1.56.1"
ACCOUNT = "zoologtest"
ACCOUNT_KEY = base64.b64encode(b"zoolog-test-account-key").decode()
BUCKET = "zoolog"
PREFIX = "cluster"
SAS_EXPIRY = "2100-01-01T00:00:00Z"
SAS_VERSION = "2019-12-12"
START_SECONDS = 120


@dataclass
class EmulatedBucket:
    """`settings` configure a node for it."""

    settings: dict[str, str]
    address: str
    listing: str

    def objects(self, suffix: str = "") -> list[str]:
        """The sorted keys that end with `suffix`."""
        page = ElementTree.fromstring(_request(self.address, "GET", self.listing))
        keys = [str(key.text) for key in page.findall("{*}Contents/{*}Key") + page.findall("Blobs/Blob/Name")]
        return sorted(key.removeprefix(f"{PREFIX}/") for key in keys if key.endswith(suffix))


def _request(address: str, method: str, path: str) -> bytes:
    with closing(http.client.HTTPConnection(address, timeout=60)) as connection:
        connection.request(method, path)
        response = connection.getresponse()
        body = response.read()
    assert response.status < 300, body
    return body


@contextmanager
def _server(command: list[object], port: int, directory: Path, variables: Mapping[str, str]) -> Iterator[None]:
    log_path = directory / "log.txt"
    with log_path.open("wb") as log:
        process = subprocess.Popen(
            list(map(str, command)), cwd=directory, env={"PATH": os.environ["PATH"], **variables}, stdout=log, stderr=log)

    def is_listening() -> bool:
        assert process.poll() is None, log_path.read_text()
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    try:
        wait_until(is_listening, START_SECONDS, str(command[0]), every=0.2)
        yield
    finally:
        process.kill()
        process.wait()


def _signed(fields: Mapping[str, str], text: list[str]) -> str:
    signature = hmac.digest(base64.b64decode(ACCOUNT_KEY), "\n".join(text).encode(), "sha256")
    return urlencode({**fields, "se": SAS_EXPIRY, "sv": SAS_VERSION, "sig": base64.b64encode(signature).decode()})


def _account_sas() -> str:
    return _signed({"sp": "rwlc", "ss": "b", "srt": "co"}, [ACCOUNT, "rwlc", "b", "co", "", SAS_EXPIRY, "", "", SAS_VERSION, ""])


def sas_token() -> str:
    """A shared access signature for the container. Azurite cannot authorize a batch of deletions with one for the account."""
    text = ["rwdl", "", SAS_EXPIRY, f"/blob/{ACCOUNT}/{BUCKET}", "", "", "", SAS_VERSION, "c", *[""] * 6]
    return _signed({"sp": "rwdl", "sr": "c"}, text)


@contextmanager
def azure(directory: Path) -> Iterator[EmulatedBucket]:
    """An empty container in Azurite."""
    prefix, port = TOOLS / AZURITE, ports.block(1)
    program = prefix / "node_modules/.bin/azurite-blob"
    if not program.exists():
        subprocess.check_call(["npm", "install", "-s", "--ignore-scripts", "--no-audit", "--prefix", prefix, AZURITE])
    command = [program, "--blobHost", "127.0.0.1", "--blobPort", port, "--inMemoryPersistence", "--disableTelemetry",
               "--skipApiVersionCheck"]
    with _server(command, port, directory, {"AZURITE_ACCOUNTS": f"{ACCOUNT}:{ACCOUNT_KEY}"}):
        address, container = f"127.0.0.1:{port}", f"/{ACCOUNT}/{BUCKET}?restype=container&{_account_sas()}"
        _request(address, "PUT", container)
        settings = {
            "remote.log.storage.url": f"az://{BUCKET}/{PREFIX}",
            "remote.log.storage.azure.endpoint": f"http://{address}/{ACCOUNT}",
            "remote.log.storage.azure.account.name": ACCOUNT,
            "remote.log.storage.azure.account.key": ACCOUNT_KEY,
        }
        yield EmulatedBucket(settings, address, f"{container}&comp=list")


@contextmanager
def gcs(directory: Path) -> Iterator[EmulatedBucket]:
    """An empty bucket in fake-gcs-server. It has neither multipart uploads nor conditional ones, and checks no token."""
    programs, port, key_file = TOOLS / FAKE_GCS.rpartition("/")[2], ports.block(1), directory / "key.json"
    if not (programs / "fake-gcs-server").exists():
        subprocess.check_call(["go", "install", FAKE_GCS], env={**os.environ, "GOBIN": str(programs), "CGO_ENABLED": "0"})
    key = subprocess.check_output(["openssl", "genpkey", "-algorithm", "RSA"], stderr=subprocess.DEVNULL, text=True)
    key_file.write_text(json.dumps(
        {"type": "service_account", "private_key": key, "private_key_id": "1", "client_email": "test@example.invalid"}))
    (directory / "data" / BUCKET).mkdir(parents=True)
    with BucketProxy(f"127.0.0.1:{port}") as proxy:
        # The emulator accepts a PUT of the XML API only as a signed URL, and responds to it without an ETag.
        proxy.default_headers = {"ETag": '"none"'}
        proxy.rewrite = lambda method, path: f"{path}?X-Goog-Algorithm=none" if method == "PUT" else path
        command = [programs / "fake-gcs-server", "-scheme=http", "-host=127.0.0.1", f"-port={port}", "-backend=memory",
                   "-data=data", f"-public-host={proxy.address}"]
        with _server(command, port, directory, {}):
            settings = {
                "remote.log.storage.url": f"gs://{BUCKET}/{PREFIX}",
                "remote.log.storage.gcs.endpoint": f"http://{proxy.address}",
                "remote.log.storage.gcs.credentials.file": str(key_file),
            }
            yield EmulatedBucket(settings, proxy.address, f"/{BUCKET}?list-type=2")
