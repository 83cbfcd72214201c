"""`python -m security.exposure DIRECTORY ARGUMENT...`: starts a node, and prints what a client without credentials can do.

test_defaults.py runs it in a private network namespace, whose loopback device gets a second address for the remote client.
"""

import fcntl
import json
import socket
import struct
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager

from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError
from kazoo.security import make_digest_acl
from manual.__main__ import raise_loopback

from harness import raw
from harness.paths import server_binary

LOCAL, REMOTE = "127.0.0.1", "192.0.2.1"
ZOOKEEPER, KAFKA, QUORUM, HTTP = 2181, 9092, 9093, 8080
CLUSTER_AUTHORIZATION_FAILED = 31


def add_remote_address() -> None:
    """A connection to this address also comes from it."""
    set_address = 0x8916
    request = struct.pack("16sH2x4s16x", b"lo:1", socket.AF_INET, socket.inet_aton(REMOTE))
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as device:
        fcntl.ioctl(device, set_address, request)


def connects(host: str, port: int) -> bool:
    """Whether the node listens at this address."""
    with socket.socket() as connection:
        return connection.connect_ex((host, port)) == 0


def acts_as_node(host: str, port: int) -> bool:
    """Whether the node processes an Envelope request, with which nodes forward writes. This one is empty."""
    if not connects(host, port):
        return False
    with socket.create_connection((host, port), 30) as connection, connection.makefile("rb") as stream:
        connection.sendall(raw.frame(struct.pack(">hhihb", 58, 0, 1, -1, 0) + b"\x01\x00\x01\x00"))
        size = stream.read(4)
        # The response ends with the error code and an empty set of tagged fields.
        return bool(size) and int.from_bytes(stream.read(int.from_bytes(size))[-3:-1]) != CLUSTER_AUTHORIZATION_FAILED


@contextmanager
def session(host: str) -> Iterator[KazooClient]:
    """An anonymous ZooKeeper session."""
    with closing(KazooClient(f"{host}:{ZOOKEEPER}")) as client:
        client.start(60)
        try:
            yield client
        finally:
            client.stop()


def is_allowed(host: str, operation: str, path: str) -> bool:
    """Whether a method of the ZooKeeper client succeeds."""
    if not connects(host, ZOOKEEPER):
        return False
    with session(host) as client:
        try:
            getattr(client, operation)(path)
        except NoAuthError:
            return False
    return True


def observe() -> dict[str, bool]:
    """The rows of the matrix."""
    with session(LOCAL) as client:
        client.create("/restricted", b"secret", acl=[make_digest_acl("owner", "password", all=True)])
    return {
        "Remote: connects to the ZooKeeper port": connects(REMOTE, ZOOKEEPER),
        "Remote: connects to the Kafka port": connects(REMOTE, KAFKA),
        "Remote: connects to the HTTP port": connects(REMOTE, HTTP),
        "Remote: deletes a topic through the ZooKeeper port": is_allowed(REMOTE, "create", "/admin/delete_topics/orders"),
        "Local or remote: reads a restricted znode": any(is_allowed(host, "get", "/restricted") for host in (LOCAL, REMOTE)),
        "Local: acts as a node on the Kafka port": acts_as_node(LOCAL, KAFKA),
        "Remote: acts as a node on any port": any(acts_as_node(REMOTE, port) for port in (KAFKA, QUORUM)),
    }


def main(directory: str, *arguments: str) -> None:
    """Runs the node in a directory."""
    raise_loopback()
    add_remote_address()
    with subprocess.Popen([server_binary(), "serve", *arguments], cwd=directory, stdout=subprocess.PIPE, text=True) as node:
        try:
            assert node.stdout and "ready\n" in node.stdout
            print(json.dumps(observe()))
        finally:
            node.kill()


if __name__ == "__main__":
    main(*sys.argv[1:])
