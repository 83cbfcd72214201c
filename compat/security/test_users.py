"""One stored user for all ports."""

import base64
import json
from contextlib import closing
from http.client import HTTPConnection

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError

from harness import ports
from harness.command import Zoolog
from harness.waiting import wait_until
from security.rolling import AUTHORIZER, plain

KAFKA = AUTHORIZER | plain("SASL_PLAINTEXT", "admin", "admin") | {
    "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256",
    "inter.broker.listener.name": "SASL_PLAINTEXT",
    "listeners": "SASL_PLAINTEXT://127.0.0.1:0",
    "super.users": "User:admin",
    "admin.enableServer": "true",
    "admin.serverAddress": "127.0.0.1",
    "admin.serverPort": 0,
    "connection.failed.authentication.delay.ms": 0,
}


def cli(node, user, password, mechanism="SCRAM-SHA-256"):
    def run(*words, **options):
        zoolog = Zoolog(ZOOLOG_KAFKA=node.kafka, ZOOLOG_ZK=node.zk, ZOOLOG_USER=user, ZOOLOG_PASSWORD=password)
        return zoolog.run(*words, "--mechanism", f"{mechanism},DIGEST-MD5", **options)

    return run


def post(address, path, body, authorization=""):
    with closing(HTTPConnection(address, timeout=60)) as connection:
        headers = {"Content-Type": "application/json"} | ({"Authorization": authorization} if authorization else {})
        connection.request("POST" if body else "GET", path, body and json.dumps(body), headers)
        response = connection.getresponse()
        return response.status, json.loads(response.read())


def kazoo_logs_in(node, password):
    options = {"mechanism": "DIGEST-MD5", "username": "ann", "password": password}
    with closing(KazooClient(node.zk, sasl_options=options)) as client:
        try:
            client.start(20)
            return client.exists("/") is not None
        except (KazooException, KazooTimeoutError):
            return False
        finally:
            client.stop()


def accepted(node, password):
    """Whether Kafka, ZooKeeper and the console's znode pages accept the password."""
    ann = cli(node, "ann", password)
    status, login = post(node.http, "/console/api/login", {"name": "ann", "password": password})
    console = status == 200 and post(node.http, "/console/api/znode", {"path": "/"}, f"Bearer {login['token']}")[0] == 200
    return [ann("topic", "list", code=None).returncode == 0, ann("ls", "/", code=None).returncode == 0, console]


@pytest.mark.parametrize("chroot", [None, "/kafka"])
def test_a_password_change_and_a_deletion_apply_to_all_ports(new_node, tmp_path, chroot):
    jaas = tmp_path / "jaas.conf"
    jaas.write_text('Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_bob="file"; };')
    node = new_node(KAFKA | {
        "sessionRequireClientSASLAuth": "true", "zookeeper.connect": chroot, "java.security.auth.login.config": chroot and jaas,
    }).start()
    admin = cli(node, "admin", "admin-secret", "PLAIN")
    admin("user", "create", "ann", stdin=b"first")
    assert accepted(node, "first") == [True] * 3 and kazoo_logs_in(node, "first")
    cli(node, "ann", "first")("create", "/own", "--acl", "sasl:ann:cdrwa")
    admin("user", "set", "ann", stdin=b"second")
    assert (accepted(node, "first"), accepted(node, "second")) == ([False] * 3, [True] * 3)
    cli(node, "ann", "second")("get", "/own")
    admin("user", "delete", "ann", "--yes")
    assert accepted(node, "second") == [False] * 3
    if chroot:
        admin("user", "create", "bob", stdin=b"stored")
        assert [cli(node, "bob", it)("ls", "/", code=None).returncode == 0 for it in ("file", "stored")] == [True, False]


@pytest.mark.parametrize("offered", [False, True])
def test_the_weaker_secret_is_stored_only_where_it_is_needed_and_ends_with_its_password(new_node, offered):
    provider = "org.apache.zookeeper.server.auth.SASLAuthenticationProvider" if offered else None
    node = new_node(KAFKA | {"authProvider.1": provider, "skipACL": "yes"}).start()
    cli(node, "admin", "admin-secret", "PLAIN")("user", "create", "ann", stdin=b"first")
    anonymous = Zoolog(ZOOLOG_ZK=node.zk)
    stored = json.loads(anonymous("get", "/config/users/ann"))
    assert ("DIGEST-MD5" in stored["config"]) == offered
    if offered:
        cli(node, "ann", "first")("ls", "/")
        # A tool that edits the znode keeps the keys that it does not know.
        del stored["config"]["SCRAM-SHA-512"]
        anonymous("set", "/config/users/ann", json.dumps(stored))
        assert cli(node, "ann", "first")("ls", "/", code=None).returncode != 0


def test_a_user_without_permissions_on_the_cluster_finds_the_registry(new_node):
    registry = f"127.0.0.1:{ports.block(1)}"
    node = new_node(KAFKA | {"schema.registry.listeners": f"http://{registry}"}).start()
    admin, ann = cli(node, "admin", "admin-secret", "PLAIN"), cli(node, "ann", "first")
    admin("user", "create", "ann", stdin=b"first")
    admin("acl", "create", "--allow", "ann", "--producer", "--topic", "orders")
    basic = f"Basic {base64.b64encode(b'ann:first').decode()}"
    wait_until(lambda: post(registry, "/subjects/orders-value/versions", {"schema": '"int"'}, basic)[0] == 200)
    assert b"orders-value" in ann("schema", "list").stdout
    assert ann("config", "show", code=None).returncode != 0
