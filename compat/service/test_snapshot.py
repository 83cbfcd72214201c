"""The AdminServer's snapshot: who gets it, and that a node starts on it."""

import json
import urllib.error
import urllib.request

import pytest
from kazoo.client import KazooClient
from kazoo.security import make_digest_acl, make_digest_acl_credential

HTTP = {"admin.enableServer": None, "admin.serverPort": "0", "admin.serverAddress": "127.0.0.1"}
ANY_TIME = {**HTTP, "admin.rateLimiterIntervalInMS": "0"}


def ask(node, authorization=None, command="snapshot", body=None):
    """Status, headers and body."""
    headers = {"Authorization": authorization} if authorization else {}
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
    status, headers, snapshot = ask(node, "digest super:root")
    assert (status, snapshot[:4], int(headers["snapshot_size"])) == (200, b"ZKSN", len(snapshot))

    restored = new_node()
    (restored.data / "version-2").mkdir(parents=True)
    (restored.data / "version-2" / f"snapshot.{headers['last_zxid'][2:]}").write_bytes(snapshot)
    restored.settings["dataDir"] = restored.data
    again = client(restored.start())
    assert again.get("/queue") == zk.get("/queue") and again.get_acls("/queue") == zk.get_acls("/queue")
    assert again.create("/queue/item-", sequence=True) == "/queue/item-0000000001"
    status, _, answer = ask(node, "digest super:root", "restore", b"")
    assert status == 501 and "version-2" in json.loads(answer)["error"]


def test_an_open_root_hands_out_no_secrets(new_node, client):
    node = new_node(ANY_TIME).start()
    zk, ann = client(node), [make_digest_acl("ann", "secret", all=True)]
    assert [ask(node, proof)[0] for proof in (None, "magic word", "digest any:body", "ip")] == [401, 401, 200, 200]
    zk.create("/vault", b"gold", acl=ann)
    assert ask(node, "digest any:body")[0] == 403
    zk.set_acls("/", ann)
    assert ask(node, "digest any:body")[0] == 403
    assert b"gold" in ask(node, "digest ann:secret", "snap")[2]


def test_a_snapshot_can_stay_in_the_folder(new_node, client):
    node = new_node(ANY_TIME).start()
    client(node).create("/kept", b"yes")
    for _ in range(2):
        status, headers, answer = ask(node, "ip", "snapshot?streaming=false")
        assert (status, json.loads(answer)) == (200, {"command": "snapshot", "error": None})
    assert int(headers["snapshot_size"]) in [file.stat().st_size for file in (node.data / "__znodes-0").iterdir()]
    node.kill()
    assert client(node.start()).get("/kept")[0] == b"yes"


@pytest.mark.parametrize(("settings", "statuses"), [({}, [200, 429]), ({"admin.snapshot.enabled": "false"}, [503, 503])])
def test_snapshots_are_rare_or_switched_off(new_node, settings, statuses):
    node = new_node({**HTTP, **settings}).start()
    assert [ask(node, "ip")[0] for _ in statuses] == statuses
