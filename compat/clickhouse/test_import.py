"""`zoolog import --from-keeper`. The source is a node without a broker, with or without Keeper's system znodes."""

import socket
import struct
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pytest
from kazoo.client import KazooClient
from kazoo.security import make_acl, make_digest_acl

from harness import raw
from harness.command import Zoolog
from harness.node import Node

NewNode = Callable[..., Node]
ANN = make_digest_acl("ann", "password", all=True)
EXISTS = 3


@pytest.fixture
def zk_door(new_node: NewNode) -> str:
    source = new_node({"listeners": ""})
    source.kafka = ""
    return source.start().zk


@pytest.mark.parametrize("is_keeper", [False, True])
def test_data_stats_acls_and_sequences_continue(
    zk: KazooClient, zk_door: str, zk_client: Callable[..., KazooClient], new_node: NewNode, is_keeper: bool,
) -> None:
    zk.add_auth("digest", "ann:password")
    zk.create("/keeper/api_version" if is_keeper else "/keeper/other", b"2", makepath=True)
    zk.create("/log", None)
    transaction = zk.transaction()
    for number in range(300):
        transaction.create("/log/entry-", str(number).encode(), sequence=True)
    *entries, last = transaction.commit()
    zk.delete(last)
    zk.create("/secret", acl=[ANN])
    zk.set("/secret", b"\xff")
    zk.create("/active", ephemeral=True)

    target, zoolog = new_node(), Zoolog(ZOOLOG_PASSWORD="password")
    command = ["import", "--from-keeper", zk_door, "--user", "ann", *target.arguments()]
    report = zoolog(*command)
    assert "304 znodes" in report and "/keeper" in report and "1 ephemeral znode" in report
    assert "never run" in zoolog.fails(1, *command)
    copy = zk_client(hosts=target.start().zk, auth_data=[("digest", "ann:password")])
    assert not copy.exists("/keeper") and not copy.exists("/active")
    for path in "/secret", *entries[::10]:
        assert (copy.get(path), copy.get_acls(path)) == (zk.get(path), zk.get_acls(path))
    assert copy.get("/log")[0] is None and copy.last_zxid > zk.last_zxid
    assert copy.create("/log/entry-", sequence=True) == f"/log/entry-{301 if is_keeper else 300:010}"


@pytest.mark.parametrize(("is_readable", "reason"), [(False, "denies access to /secret"), (True, "the ACL of /secret")])
def test_missing_permissions_fail_the_import(
    zk: KazooClient, zk_door: str, new_node: NewNode, is_readable: bool, reason: str,
) -> None:
    zk.create("/secret", acl=[ANN, make_acl("world", "anyone", read=is_readable)])
    target = new_node()
    assert reason in Zoolog().fails(1, "import", "--from-keeper", zk_door, *target.arguments())
    assert not target.data.exists()


def test_a_write_during_the_copy_fails_the_import(zk: KazooClient, zk_door: str, new_node: NewNode) -> None:
    zk.create("/table")
    target = new_node()
    with socket.create_server(("127.0.0.1", 0)) as proxy, raw.connect(zk_door) as source, ThreadPoolExecutor() as pool:
        address = f"127.0.0.1:{proxy.getsockname()[1]}"
        failure = pool.submit(Zoolog().fails, 1, "import", "--from-keeper", address, *target.arguments())
        with proxy.accept()[0] as importer:
            while request := raw.receive_frame(importer):
                if request[4:] == struct.pack(">i", EXISTS) + raw.get_body("/table"):
                    zk.create("/table/late")
                source.sendall(raw.frame(request))
                importer.sendall(raw.frame(raw.receive_frame(source)))
        assert "/table changed during the copy" in failure.result()
    assert not target.data.exists()
