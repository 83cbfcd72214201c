"""The AdminServer's snapshot: its authorization, starting a node from it, and restoring a cluster to it."""

import json
import threading
import urllib.error
import urllib.request

import pytest
from kazoo.client import KazooClient
from kazoo.security import OPEN_ACL_UNSAFE, make_digest_acl, make_digest_acl_credential

from harness import ports

HTTP = {"admin.enableServer": None, "admin.serverPort": "0", "admin.serverAddress": "127.0.0.1"}
SWITCHES = ["admin.snapshot.enabled", "admin.restore.enabled"]
ANY_TIME = {**HTTP, "admin.rateLimiterIntervalInMS": "0"}


def send(node, authorization=None, command="snapshot", body=None, more=None):
    """Status, headers and body."""
    headers = ({"Authorization": authorization} if authorization else {}) | (more or {})
    request = urllib.request.Request(f"http://{node.http}/commands/{command}", body, headers)
    try:
        with urllib.request.urlopen(request, timeout=60) as page:
            return page.status, page.headers, page.read()
    except urllib.error.HTTPError as refusal:
        return refusal.code, refusal.headers, refusal.read()


@pytest.fixture
def client():
    """Connects kazoo to a node."""
    clients = []

    def connect(node):
        clients.append(KazooClient(hosts=node.zk, auth_data=[("digest", "ann:secret")]))
        clients[-1].start(30)
        return clients[-1]

    yield connect
    for one in clients:
        one.stop()


def test_a_node_starts_on_the_snapshot_of_another(new_node, client):
    node = new_node({**ANY_TIME, "superDigest": make_digest_acl_credential("super", "root")}).start()
    zk = client(node)
    zk.create("/queue", b"first", acl=[make_digest_acl("ann", "secret", all=True)])
    zk.set("/queue", b"second")
    zk.delete(zk.create("/queue/item-", sequence=True))
    status, headers, snapshot = send(node, "digest super:root")
    assert (status, snapshot[:4], int(headers["snapshot_size"])) == (200, b"ZKSN", len(snapshot))

    restored = new_node()
    (restored.data / "version-2").mkdir(parents=True)
    (restored.data / "version-2" / f"snapshot.{headers['last_zxid'][2:]}").write_bytes(snapshot)
    restored.settings["dataDir"] = restored.data
    again = client(restored.start())
    assert again.get("/queue") == zk.get("/queue") and again.get_acls("/queue") == zk.get_acls("/queue")
    assert again.create("/queue/item-", sequence=True) == "/queue/item-0000000001"


def test_a_running_cluster_goes_back_to_a_snapshot(new_node, client):
    first = ports.block(6)
    lines = {f"server.{one + 1}": f"127.0.0.1:{first + one}:{first + 3 + one}" for one in range(3)}
    settings = {**ANY_TIME, **lines, "superDigest": make_digest_acl_credential("super", "root")}
    nodes = [new_node({**settings, "node.id": number}).launch() for number in (1, 2, 3)]
    zk, ann = client([node.wait_ready(60) for node in nodes][0]), [make_digest_acl("ann", "secret", all=True)]
    zk.create("/queue", b"first", acl=ann)
    zk.set("/queue", b"second")
    items = [zk.create("/queue/item-", b"x" * 400_000, sequence=True) for _ in range(6)]
    zk.delete(items[0])
    zk.create("/mode", b"old")
    before, snapshot = zk.exists("/queue"), send(nodes[0], "digest super:root")[2]

    zk.delete("/queue", recursive=True)
    zk.set_acls("/mode", ann)
    zk.set("/mode", b"new")
    zk.create("/later/on", makepath=True)
    zk.create("/locks/mine", ephemeral=True, makepath=True)
    heard = threading.Event()
    zk.get("/mode", lambda _: heard.set())
    assert send(nodes[1], "ip", "restore", snapshot)[0] == 403
    status, _, response = send(nodes[1], "digest super:root", "restore", snapshot[:-30] + b"x" * 30)
    assert status == 400 and zk.exists("/later/on"), response

    # Apache's manual has it sent to each server.
    responses = [json.loads(send(node, "digest super:root", "restore", snapshot)[2]) for node in nodes[1:] + nodes[:1]]
    assert [(it["error"], it["changes"] > 0) for it in responses] == [(None, True), (None, False), (None, False)]
    assert {"/brokers", "/locks"} <= set(responses[0]["left_out"]) and heard.wait(60)
    for node in nodes:
        node.kill()
    zk = client([node.wait_ready(60) for node in [node.launch() for node in nodes]][2])
    zk.sync("/")
    data, after = zk.get("/queue")
    assert (data, after.version, after.cversion, after.numChildren) == (b"second", before.version, before.cversion, 5)
    assert zk.create("/queue/item-", sequence=True) == "/queue/item-0000000006"
    assert (zk.get("/mode")[0], zk.get_acls("/mode")[0], zk.get_acls("/queue")[0]) == (b"old", OPEN_ACL_UNSAFE, ann)
    assert not zk.exists("/later") and zk.exists("/locks") and zk.exists("/brokers/topics/__znodes")


def test_without_authentication_a_restore_is_accepted_only_from_this_host(new_node, client):
    node = new_node(ANY_TIME).start()
    zk = client(node)
    snapshot = send(node, "ip")[2]
    zk.create("/later")
    for stranger in ({"X-Forwarded-For": "10.0.0.9"}, {"Host": "elsewhere.example"}):
        assert send(node, "ip", "restore", snapshot, stranger)[0] == 403
    tries = [(None, snapshot), ("ip", None), ("ip", snapshot)]
    assert [send(node, proof, "rest", body)[0] for proof, body in tries] == [401, 405, 200]
    assert not zk.exists("/later")


def test_an_open_root_hands_out_no_secrets(new_node, client):
    node = new_node(ANY_TIME).start()
    zk, ann = client(node), [make_digest_acl("ann", "secret", all=True)]
    assert [send(node, proof)[0] for proof in (None, "magic word", "digest any:body", "ip")] == [401, 401, 200, 200]
    zk.create("/vault", b"gold", acl=ann)
    assert send(node, "digest any:body")[0] == 403
    zk.set_acls("/", ann)
    assert send(node, "digest any:body")[0] == 403
    assert b"gold" in send(node, "digest ann:secret", "snap")[2]


def test_a_snapshot_can_stay_in_the_directory(new_node, client):
    node = new_node(ANY_TIME).start()
    client(node).create("/kept", b"yes")
    for _ in range(2):
        status, headers, response = send(node, "ip", "snapshot?streaming=false")
        assert (status, json.loads(response)) == (200, {"command": "snapshot", "error": None})
    assert int(headers["snapshot_size"]) in [file.stat().st_size for file in (node.data / "__znodes-0").iterdir()]
    assert json.loads(send(node, None, "lsnp")[2])["zxid"] == headers["last_zxid"][2:]
    node.kill()
    assert client(node.start()).get("/kept")[0] == b"yes"


@pytest.mark.parametrize(("settings", "statuses"), [({}, [200, 429, 400, 429]), (dict.fromkeys(SWITCHES, "false"), [503] * 4)])
def test_snapshots_and_restores_are_rare_or_switched_off(new_node, settings, statuses):
    node = new_node({**HTTP, **settings}).start()
    assert [send(node, "ip", *request)[0] for request in [()] * 2 + [("restore", b"none")] * 2] == statuses
