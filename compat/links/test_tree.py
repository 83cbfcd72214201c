"""The znodes of a standby: following, failover, fail-back, a planned switch, and the right to copy them."""

import json
import shutil
import threading
import uuid

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import BadVersionError, NotReadOnlyCallError
from kazoo.security import OPEN_ACL_UNSAFE, READ_ACL_UNSAFE, make_digest_acl

from harness import ports
from harness.waiting import wait_until
from links.clusters import SECONDS, ZoologCluster

pytestmark = pytest.mark.timeout(600)
PROMOTE = ("promote", "--quiet-period", "0s", "--yes")


@pytest.fixture
def connect(cluster):
    clients = []

    def open_client(one, **options):
        clients.append(KazooClient(one.zk, **options))
        clients[-1].start(SECONDS)
        return clients[-1]

    yield open_client
    for client in clients:
        client.stop()
        client.close()


def dump(client, path="/app"):
    """The data, ACLs and versions of the persistent znodes."""
    data, stat = client.get(path)
    found = {} if stat.ephemeralOwner else {path: (data, client.get_acls(path)[0], stat.version, stat.aversion)}
    for child in client.get_children(path):
        found |= dump(client, f"{path}/{child}")
    return found


def assert_copied(source, copy):
    mark = source.create(f"/mark-{uuid.uuid4()}")
    wait_until(lambda: copy.exists(mark), SECONDS)
    assert dump(copy) == dump(source)


def furthest_jump(client):
    return json.loads(client.get("/zookeeper/link")[0])["furthest_jump"]


def change(client, name, acl=OPEN_ACL_UNSAFE):
    client.create(f"/app/{name}/deleted", makepath=True)
    client.create(f"/app/{name}/fixed", None)
    client.set_acls(f"/app/{name}/fixed", acl)
    lock = client.create("/app/locks/", ephemeral=True, sequence=True, makepath=True)
    with client.transaction() as multi:
        multi.set_data(lock, b"held")
        multi.set_data("/app", name.encode())
        multi.delete(f"/app/{name}/deleted")
    return lock


def test_failover_fail_back_and_a_planned_switch(cluster, connect):
    first, second = cluster(), cluster()
    old, new = connect(first), connect(second)
    change(old, "before")
    second.link("start", "--from", first.kafka)
    assert_copied(old, new)
    change(old, "during")
    assert_copied(old, new)
    assert new.get_children("/app/locks") == []
    with pytest.raises(NotReadOnlyCallError):
        new.create("/app/locks/", ephemeral=True, sequence=True)
    assert "cluster link" in second.cli.fails(1, "write", "__znodes", "-k", "/app", "x")
    assert "read-only" in second.cli.fails(1, "rm", "/zookeeper/read-only", "--yes")

    second.link("failover", "--yes")
    # The source uses the next version, ACL version and sequence number of a znode that has never been changed.
    fixed = "/app/before/fixed"
    versions = old.set(fixed, b"lost").version, old.set_acls(fixed, OPEN_ACL_UNSAFE).aversion
    new.set(fixed, b"unseen")
    new.set_acls(fixed, OPEN_ACL_UNSAFE)
    with pytest.raises(BadVersionError):
        new.set(fixed, b"overwritten", versions[0])
    with pytest.raises(BadVersionError):
        new.set_acls(fixed, OPEN_ACL_UNSAFE, versions[1])
    assert new.create(f"{fixed}/", sequence=True) > old.create(f"{fixed}/", sequence=True)
    old_lock, new_lock = change(old, "lost"), change(new, "after")
    assert new_lock > old_lock and new.exists(new_lock).czxid > old.exists(old_lock).czxid + 2**30
    assert "/app/after" in second.cli("read", "__znodes", "--long")

    assert "--failback" in first.cli.fails(1, "link", "start", "--from", second.kafka)
    first.link("start", "--from", second.kafka, "--failback", "--yes")
    old = connect(first)
    assert_copied(new, old)
    assert not old.exists(old_lock)
    failover = furthest_jump(new)
    assert furthest_jump(old) == failover and failover["zxid"] > old.last_zxid
    (file,) = first.folder.rglob("before-link-*.zk")
    assert b"/app/lost" in file.read_bytes() and file.name in first.status()["tree"]["set_aside"]

    writer, written, refused = connect(second), [], threading.Event()

    def write():
        try:
            while len(written) < 100_000:
                written.append(writer.create("/app/queue/", sequence=True, makepath=True))
        except NotReadOnlyCallError:
            refused.set()

    threading.Thread(target=write, daemon=True).start()
    wait_until(lambda: written, SECONDS)
    first.link(*PROMOTE)
    assert refused.wait(SECONDS) and not writer.exists(new_lock)
    assert sorted(f"/app/queue/{it}" for it in old.get_children("/app/queue")) == written
    assert int(old.create("/app/queue/", sequence=True)[-10:]) == len(written)
    lock = change(old, "returned")
    assert lock > new_lock and old.exists(lock).czxid > writer.last_zxid

    first.link("finalize", "--yes")
    second.link("start", "--from", first.kafka, "--failback", "--yes")
    assert_copied(old, writer)
    assert furthest_jump(writer) == furthest_jump(old) and furthest_jump(old)["zxid"] >= failover["zxid"]
    assert not list(second.folder.rglob("before-link-*"))


@pytest.mark.long
def test_a_restored_source_does_not_replace_the_copy_without_an_operator(cluster, connect, tmp_path):
    source, standby = cluster(), cluster(count=3)
    for number in range(5):
        connect(source).create(f"/app/large-{number}", bytes(900_000), makepath=True)
    source.kill(1)
    shutil.copytree(source.folder, tmp_path / "backup")
    source.start_node(1)
    standby.link("start", "--from", source.kafka)
    change(connect(source), "lost", READ_ACL_UNSAFE)
    copy = connect(standby)
    assert_copied(connect(source), copy)
    standby.link("pause")
    source.kill(1)
    shutil.rmtree(source.folder)
    shutil.copytree(tmp_path / "backup", source.folder)
    source.start_node(1)
    restored = connect(source)
    for number in range(100):
        change(restored, f"restored-{number}")
    standby.link("resume")
    standby.wait_status("the source has lost znode transactions")
    assert copy.exists("/app/lost") and not copy.exists("/app/restored-99")
    assert "has lost" in standby.cli.fails(1, "link", *PROMOTE)
    standby.link("release", "__znodes", "--yes")
    assert_copied(restored, copy)

    (file,) = standby.folder.rglob("before-link-*.zk")
    standby.link(*PROMOTE)
    source.cli("rm", "/zookeeper/read-only", "--yes")
    connect(source).set("/app", b"writable again")
    assert b"/app/lost" in file.read_bytes()


def test_user_quotas_and_passwords_do_not_keep_an_anonymous_link_from_the_tree(cluster, connect):
    source, standby = cluster(), cluster()
    owner = connect(source)
    owner.create("/app")
    source.cli("quota", "set", "--principal", "ann", "producer_byte_rate=1000000")
    standby.link("start", "--from", source.kafka)
    copy = connect(standby)
    assert_copied(owner, copy)
    source.cli("user", "create", "bob", stdin=b"secret")
    assert_copied(owner, copy)
    assert standby.cli.json("quota", "list") == source.cli.json("quota", "list")


def test_restricted_znodes_are_copied_only_for_a_super_user(owned, cluster, connect, tmp_path):
    source, standby, address = ZoologCluster(), cluster(), f"127.0.0.1:{ports.block(1)}"
    login = "org.apache.kafka.common.security.plain.PlainLoginModule required"
    source.nodes[1].settings |= {
        **dict.fromkeys(("listeners", "advertised.listeners"), f"PLAINTEXT://{source.kafka},SASL_PLAINTEXT://{address}"),
        "super.users": "User:admin", "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config": f'{login} user_admin="secret" user_ann="secret";',
    }
    owner = connect(owned(source).start(), auth_data=[("digest", "bob:secret")])
    owner.create("/app", b"private", acl=[make_digest_acl("bob", "secret", all=True)])

    def start_as(user):
        (tmp_path / user).write_text(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n"
            f'sasl.jaas.config={login} username="{user}" password="secret";\n')
        return "link", "start", "--from", address, "--source-config", tmp_path / user

    assert "super user" in standby.cli.fails(1, "link", "start", "--from", source.kafka)
    assert "super user" in standby.cli.fails(1, *start_as("ann"))
    standby.cli(*start_as("admin"))
    copy = connect(standby, auth_data=[("digest", "bob:secret")])
    assert_copied(owner, copy)
    owner.set("/app", b"still private")
    assert_copied(owner, copy)
    assert "private" not in standby.cli("read", "__znodes", "--long")
