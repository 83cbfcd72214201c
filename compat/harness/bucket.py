"""The fixture `bucket`: an empty prefix in a directory or, with ZOOLOG_BUCKET=s3, on a real S3 server.

The settings for S3 always have static keys and a loopback endpoint, so no node contacts an instance metadata service.
"""

import os
import shutil
import uuid
from collections.abc import Iterator
from pathlib import Path
from xml.etree import ElementTree

import pytest

from harness import s3
from harness.node import from_environment

# Uploads, retention and deletion without the default delays.
SHORT_INTERVALS = {
    "remote.log.manager.task.interval.ms": "100",
    "remote.log.delete.delay.ms": "0",
    "log.retention.check.interval.ms": "100",
    "log.initial.task.delay.ms": "0",
    "log.segment.delete.delay.ms": "0",
}


class FileBucket:
    """A directory. `settings` configure a node for it, and `variables` a command."""

    def __init__(self, parent: Path) -> None:
        self.directory, self.link = parent / "objects", parent / "mount"
        self.directory.mkdir()
        (parent / "not-a-directory").touch()
        self.start()
        self.url = self.link.as_uri()
        self.settings = {"remote.log.storage.url": self.url}
        self.variables: dict[str, str] = {}

    def objects(self, suffix: str = "") -> list[str]:
        """The sorted keys of the complete objects whose names end with `suffix`."""
        paths = (Path(parent, name) for parent, _, names in os.walk(self.directory) for name in names if "#" not in name)
        return sorted(str(path.relative_to(self.directory)) for path in paths if path.name.endswith(suffix))

    def read(self, key: str) -> bytes:
        """The content of an object."""
        return (self.directory / key).read_bytes()

    def write(self, key: str, data: bytes) -> None:
        """Replaces an object."""
        (self.directory / key).write_bytes(data)

    def delete(self, key: str) -> None:
        """Deletes an object."""
        (self.directory / key).unlink()

    def stop(self) -> None:
        """Makes all requests of nodes fail."""
        self._link_to("not-a-directory")

    def start(self) -> None:
        """Ends the outage."""
        self._link_to(self.directory.name)

    def _link_to(self, name: str) -> None:
        new = self.link.with_suffix(".new")
        new.symlink_to(name)
        new.replace(self.link)


class S3Bucket:
    """A unique prefix on the S3 server, with the same attributes as a `FileBucket`."""

    def __init__(self, server: s3.S3Server) -> None:
        self.server, self.prefix = server, uuid.uuid4().hex
        self.start, self.stop = server.start, server.stop
        self.start()
        self.url, endpoint = f"s3://{s3.BUCKET}/{self.prefix}", f"http://{server.address}"
        self.settings = {
            "remote.log.storage.url": self.url,
            "remote.log.storage.s3.endpoint": endpoint,
            "remote.log.storage.s3.access.key.id": s3.KEY_ID,
            "remote.log.storage.s3.secret.access.key": s3.SECRET,
        }
        self.variables = {"AWS_ENDPOINT_URL": endpoint, "AWS_ACCESS_KEY_ID": s3.KEY_ID, "AWS_SECRET_ACCESS_KEY": s3.SECRET}

    def objects(self, suffix: str = "") -> list[str]:
        """The sorted keys that end with `suffix`."""
        query, keys = {"list-type": "2", "prefix": f"{self.prefix}/"}, []
        while True:
            page = ElementTree.fromstring(self.server.request("GET", "", query=query))
            keys += [str(key.text).removeprefix(query["prefix"]) for key in page.findall("{*}Contents/{*}Key")]
            if page.findtext("{*}IsTruncated") != "true":
                return sorted(key for key in keys if key.endswith(suffix))
            query["continuation-token"] = page.findtext("{*}NextContinuationToken", "")

    def read(self, key: str) -> bytes:
        """The content of an object."""
        return self.server.request("GET", f"{self.prefix}/{key}")

    def write(self, key: str, data: bytes) -> None:
        """Replaces an object."""
        self.server.request("PUT", f"{self.prefix}/{key}", data)

    def delete(self, key: str) -> None:
        """Deletes an object."""
        self.server.request("DELETE", f"{self.prefix}/{key}")


Bucket = FileBucket | S3Bucket


@pytest.fixture(scope="session")
def s3_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[s3.S3Server]:
    """The server that all tests share."""
    server = s3.S3Server(tmp_path_factory.mktemp("s3"))
    yield server
    server.stop()


@pytest.fixture
def bucket(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Bucket]:
    """An empty bucket. Nodes do not inherit the developer's cloud or proxy variables."""
    if from_environment():
        pytest.skip("starts its own nodes")
    for name in list(os.environ):
        if name.startswith(("AWS_", "AZURE_", "GOOGLE_")) or name.lower().endswith("_proxy"):
            monkeypatch.delenv(name)
    if os.environ.get("ZOOLOG_BUCKET") == "s3":
        yield S3Bucket(request.getfixturevalue("s3_server"))
    else:
        parent = tmp_path_factory.mktemp("bucket")
        yield FileBucket(parent)
        shutil.rmtree(parent, ignore_errors=True)
