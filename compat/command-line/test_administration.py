"""`acl`, `user`, `token`, `quota`, `profile`, `snapshot` and `debug bundle`."""

import base64
import hashlib
import hmac
import json

import pytest

from harness import ports
from harness.command import Zoolog
from harness.node import Node
from harness.waiting import wait_until

HTTP = {"admin.enableServer": "true", "admin.serverPort": 0, "admin.serverAddress": "127.0.0.1"}
ROOT_DIGEST = base64.b64encode(hashlib.sha1(b"root:hunter2").digest()).decode()


@pytest.fixture(scope="module")
def secured():
    """A client for the super user of a node with an authorizer, and the address of its SASL listener."""
    port = ports.block(2)
    with Node(HTTP | {
        "listeners": f"PLAINTEXT://127.0.0.1:{port},SASL_PLAINTEXT://127.0.0.1:{port + 1}",
        "sasl.enabled.mechanisms": "SCRAM-SHA-256,SCRAM-SHA-512,PLAIN", "super.users": "User:ANONYMOUS",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config":
            'org.apache.kafka.common.security.plain.PlainLoginModule required user_x="hunter2";',
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "superDigest": f"root:{ROOT_DIGEST}",
        "sasl.oauthbearer.token.endpoint.url": f"http://x:hunter2@127.0.0.1:{port}", "custom.key": "hunter2",
        "admin.rateLimiterIntervalInMS": 0, "delegation.token.secret.key": "hunter2",
    }) as node:
        yield Zoolog(ZOOLOG_KAFKA=f"127.0.0.1:{port}", ZOOLOG_ZK=node.zk, ZOOLOG_ADMIN=node.http), f"127.0.0.1:{port + 1}"


def test_users_and_acls_take_effect(secured):
    admin, listener = secured
    ann = Zoolog(ZOOLOG_KAFKA=listener, ZOOLOG_USER="ann", ZOOLOG_PASSWORD="first")
    admin("user", "create", "ann", stdin=b"\xef\xbb\xbffirst\r\n")
    assert "exists" in admin.fails(1, "user", "create", "ann", stdin=b"other")
    assert admin("user", "list", "--template", "{user} {mechanism}") == "ann SCRAM-SHA-256\nann SCRAM-SHA-512\n"
    assert "TOPIC_AUTHORIZATION_FAILED" in ann.fails(1, "write", "shop.a", "x")
    assert "CLUSTER_AUTHORIZATION_FAILED" in ann.fails(1, "acl", "create", "--allow", "ann", "--cluster", "--operation", "all")
    grant = ["--allow", "ann", "--producer", "--consumer", "--topic", "shop.", "--group", "g", "--pattern", "prefixed"]
    assert len(admin.json("acl", "create", *grant)) == 5
    ann("write", "shop.a", "x")
    assert ann("read", "shop.a", "-g", "g") == "x\n"
    assert ann("topic", "list", "--template", "{topic} {size_bytes}") == "shop.a null\n"
    denied = admin.json("acl", "create", "--deny-principal", "User:*", "--topic", "shop.a", "--operation", "WRITE")
    assert "TOPIC_AUTHORIZATION_FAILED" in ann.fails(1, "write", "shop.a", "x")
    assert admin.json("acl", "list", "--topic", "shop.a") == denied
    assert len(admin.json("acl", "list", "--topic", "shop.a", "--pattern", "match")) == 5
    assert "Allow User:ann Read on Group:g" in admin.fails(2, "acl", "delete", "--principal", "ann")
    admin("acl", "delete", *grant, "-y")
    admin.fails(3, "acl", "delete", *grant, "-y")
    admin.fails(2, "acl", "delete", "-y")
    assert admin.json("acl", "list") == denied

    admin("user", "set", "ann", stdin=b"second")
    assert "authentication failed" in ann.fails(1, "topic", "list", "--mechanism", "SCRAM-SHA-512")
    ann.variables["ZOOLOG_PASSWORD"] = "second"
    ann("topic", "list")
    admin("user", "delete", "ann", "-y")
    assert admin.json("user", "list") == []
    admin.fails(3, "user", "set", "ann", stdin=b"third")


def test_an_acl_that_cannot_match_is_rejected(secured, server):
    create = ["acl", "create", "--deny", "ann", "--operation", "write"]
    for words, cause in [(["--topic", "a*"], "prefixed"), (["--group", "g"], "Read"), (["--topic", "t", "--host", "web"], "IP")]:
        assert cause in secured[0].fails(2, *create, *words)
    assert "authorizer.class.name" in Zoolog(ZOOLOG_KAFKA=server.kafka).fails(1, *create, "--topic", "t")


def test_quotas_are_set_listed_and_deleted(zoolog, name):
    def wait_for(entity, lines):
        template = "{client_id} {key}={value}"
        wait_until(lambda: zoolog("quota", "list", *entity, "--template", template).splitlines() == lines, what=str(lines))

    user, address = ["--principal", f"User:{name}", "--default", "client-id"], ["--ip", "192.0.2.1"]
    zoolog("quota", "set", *user, "producer_byte_rate=1MiB", "request_percentage=12.5")
    zoolog("quota", "set", *address, "connection_creation_rate=5")
    wait_for(["--principal", name], ["<default> producer_byte_rate=1048576", "<default> request_percentage=12.5"])
    wait_for(address, ["null connection_creation_rate=5"])
    assert "INVALID_REQUEST" in zoolog.fails(1, "quota", "set", *user, "producer_rate=1")
    assert "request_percentage=12.5" in zoolog.fails(2, "quota", "delete", *user)
    zoolog.fails(3, "quota", "delete", *user, "consumer_byte_rate", "-y")
    zoolog("quota", "delete", *user, "producer_byte_rate", "-y")
    wait_for(user, ["<default> request_percentage=12.5"])
    for entity in (user, address):
        zoolog("quota", "delete", *entity, "-y")
        wait_for(entity, [])


def test_a_profile_never_mixes_two_clusters(server, tmp_path):
    zoolog, closed = Zoolog(XDG_CONFIG_HOME=str(tmp_path)), f"127.0.0.1:{ports.block(1)}"
    zoolog("profile", "set", "a", "--kafka", server.kafka)
    zoolog("profile", "set", "b", "--kafka", closed, "--user", "ann")
    assert "no --zk address" in zoolog.fails(2, "--profile", "a", "ls")
    zoolog("profile", "set", "a", "--zk", server.zk)
    zoolog("profile", "use", "b")
    assert zoolog("profile", "list", "--template", "{profile} {default}") == "a false\nb true\n"
    assert "no password for ann" in zoolog.fails(2, "topic", "list")
    zoolog("topic", "list", "--kafka", server.kafka)
    assert "brokers" in Zoolog(**zoolog.variables, ZOOLOG_PROFILE="a")("ls")
    Zoolog(**zoolog.variables, ZOOLOG_KAFKA=closed)("--profile", "a", "topic", "list")
    zoolog("profile", "delete", "b", "-y")
    assert "no profile b" in zoolog.fails(2, "ls", "--profile", "b")
    (tmp_path / "zoolog/profiles/a.properties").write_text(f"kafka={closed}\ntsl=true\n")
    assert "a.properties:2" in zoolog.fails(2, "--profile", "a", "topic", "list")


def test_a_snapshot_is_saved_and_restored_by_the_super_user(secured, tmp_path):
    anonymous, file = secured[0], tmp_path / "tree"
    root = Zoolog(**anonymous.variables, ZOOLOG_USER="root", ZOOLOG_PASSWORD="hunter2")
    root("create", "/kept", "-", stdin=b"x" * 900_000)
    assert root.json("snapshot", "save", file)["bytes"] == len(saved := file.read_bytes())
    assert "overwrite" in root.fails(2, "snapshot", "save", file)
    assert "super user" in anonymous.fails(1, "snapshot", "save", file, "-y")
    assert (list(tmp_path.iterdir()), file.read_bytes(), file.stat().st_mode & 0o777) == ([file], saved, 0o600)
    root("set", "/kept", "changed")
    root("create", "/newer")
    assert "deletes newer znodes" in root.fails(2, "snapshot", "restore", file)
    assert "--admin" in Zoolog(ZOOLOG_ZK=root.variables["ZOOLOG_ZK"]).fails(2, "snapshot", "restore", file)
    root("snapshot", "restore", file, "-y")
    assert len(root("get", "/kept", "--raw")) == 900_000 and "newer" not in root("ls")
    file.write_bytes(saved[:-100])
    assert "truncated" in root.fails(1, "snapshot", "restore", file, "-y")


def test_a_debug_bundle_has_no_secrets_and_tolerates_a_missing_node(secured, tmp_path):
    admin, file, closed = secured[0], tmp_path / "bundle.json", f"127.0.0.1:{ports.block(1)}"
    http = admin.variables["ZOOLOG_ADMIN"]
    admin("write", "private", "hunter2")
    admin("create", "/private", "hunter2")
    admin("debug", "bundle", file, "--admin", f"{closed},{http}")
    bundle = json.loads(text := file.read_text())
    assert "hunter2" not in text and ROOT_DIGEST not in text
    assert list(bundle["errors"]) == [f"metrics/http://{closed}"]
    assert {"status", "partitions", "groups", "acls", "settings/topic/private", f"metrics/http://{http}"} <= set(bundle)
    assert {"key": "sasl.oauthbearer.token.endpoint.url", "source": "file", "value": "(secret)"} in bundle["settings/node/0"]
    assert Zoolog(ZOOLOG_ADMIN=http)("config", "show", "tickTime", "--template", "{value}") == "2000\n"


def test_a_token_is_created_renewed_and_expired_by_those_who_may(secured):
    admin, listener = secured
    names = ("owner", "renewer", "other")
    for name in names:
        admin("user", "create", name, stdin=b"secret")
    owner, renewer, other = (Zoolog(ZOOLOG_KAFKA=listener, ZOOLOG_USER=name, ZOOLOG_PASSWORD="secret") for name in names)
    assert "authenticate" in admin.fails(1, "token", "create")
    assert "AUTHORIZATION_FAILED" in other.fails(1, "token", "create", "--owner", "owner")
    owner.fails(2, "token", "create", "--max-lifetime", "0s")
    token = owner.json("token", "create", "--renewer", "User:renewer", "--max-lifetime", "2h")
    assert base64.b64decode(token["hmac"]) == hmac.digest(b"hunter2", token["token"].encode(), "sha512")
    assert renewer.json("token", "show", token["token"]) == token
    assert owner.json("token", "list") == [{key: value for key, value in token.items() if key != "hmac"}]
    assert renewer.json("token", "renew", token["token"], "--period", "1h")["expires"] < token["expires"]
    assert renewer.json("token", "renew", token["token"])["expires"] == token["renewable_until"]
    other.fails(3, "token", "expire", token["token"], "-y")
    owner.fails(3, "token", "show", "-bAnIdCanStartWithAHyphen")
    owner.fails(2, "token", "expire", token["token"])
    owner("token", "expire", token["token"], "-y")
    assert owner.json("token", "list") == []

    # Without Describe on the cluster, `status` reveals neither roles nor disks.
    status = other.json("status")
    assert ([it["role"] for it in status["nodes"]], status["disks"]) == ([None], [])
    for name in names:
        admin("user", "delete", name, "-y")
