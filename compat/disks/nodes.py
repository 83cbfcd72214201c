"""Small disks, and what the tests of the suite read from nodes."""

import contextlib
import errno
import subprocess
import urllib.request
from collections.abc import Iterator
from pathlib import Path

from kazoo.client import KazooClient

from harness.node import Node

HTTP = {"admin.enableServer": "true", "admin.serverAddress": "127.0.0.1", "admin.serverPort": "0"}
DISK_BYTES = 32 << 20
SECONDS = 60


@contextlib.contextmanager
def small_disk(mount_point: Path) -> Iterator[Path]:
    """A tmpfs that lasts as long as the process that holds its mount namespace, and so outlives restarts of a node."""
    mount_point.mkdir()
    script = f'mount -t tmpfs -o size={DISK_BYTES} tmpfs "$0" && echo mounted && read _'
    command = ["unshare", "--map-root-user", "--mount", "sh", "-c", script, str(mount_point)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout is not None
        assert holder.stdout.readline() == b"mounted\n"
        yield Path(f"/proc/{holder.pid}/root{mount_point}")


def fill(node: Node) -> Path:
    """Takes all free space of a node's small disk, as another process would. Returns the file that holds it."""
    path: Path = node.data.parent / "filler"
    with path.open("ab", buffering=0) as file:
        try:
            for _ in range(DISK_BYTES >> 16):
                file.write(bytes(1 << 16))
        except OSError as error:
            if error.errno == errno.ENOSPC:
                return path
            raise
    raise AssertionError(f"{path} is not on a small disk")


def metric(node: Node, name: str) -> float:
    """The only sample of a metric."""
    with urllib.request.urlopen(f"http://{node.http}/metrics", timeout=SECONDS) as page:
        lines = page.read().decode().splitlines()
    (sample,) = (line for line in lines if line.startswith((name + " ", name + "{")))
    return float(sample.rsplit(" ", 1)[1])


@contextlib.contextmanager
def zookeeper(address: str) -> Iterator[KazooClient]:
    """A connected client."""
    client = KazooClient(address, timeout=30)
    client.start(SECONDS)
    try:
        yield client
    finally:
        client.stop()
        client.close()
