"""`zoolog apply` and `zoolog dump`."""

import contextlib
import json
import subprocess

import jsonschema
import pytest
import yaml
from kazoo.client import KazooClient

from harness import ports
from harness.cluster import Cluster
from harness.command import Zoolog, environment
from harness.node import Node
from harness.paths import server_binary

AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
PASSWORDS = {"PASSWORD_SHOP": "first secret", "PASSWORD_ADMIN": "admin secret"}
ORDER = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "int"}]}
EVERYTHING = """
topics:
  orders:
    partitions: 3
    replicas: 1
    settings: {retention.ms: 7d, cleanup.policy: "compact, delete", min.cleanable.dirty.ratio: 0.50}
    records:
      - {key: 007, value: {id: 1}, headers: {source: sample}}
  no:
schemas:
  a-invoice:
    versions:
      - type: avro
        schema: {type: record, name: Invoice, fields: [{name: order, type: Order}]}
        references: [{name: Order, subject: orders-value, version: 1}]
  orders-value:
    compatibility: full
    versions:
      - file: order.avsc
  notes:
    versions:
      - type: protobuf
        schema: |
          syntax = "proto3";
          message Note { string text = 1; }
users:
  shop: {password-env: PASSWORD_SHOP}
acls:
  - {allow: shop, producer: true, consumer: true, topic: [orders, no], group: shop}
  - {deny: "User:*", topic: secret., pattern: prefixed, operation: all, host: 192.0.2.0/24}
  - {allow: shop, cluster: true, operation: describe}
quotas:
  - {user: shop, client-id: importer, producer_byte_rate: 2MB, request_percentage: 12.5}
  - {ip: <default>, connection_creation_rate: 1000}
znodes:
  /shop: {acl: ["digest:shop:x:cdrwa", "ip:127.0.0.1:cdrwa"]}
  /shop/database: {data: hunter2}
  /frozen: {acl: "world:anyone:r", data: "Troms\u00f8"}
  /frozen/a/b: {data-base64: /wA=}
  /config/app: {data: "  two\\n lines \\n\\n"}
  /config/number: {data: 1.10}
"""


class Secured:
    """A node with an authorizer, a registry, and a SASL listener beside that of the super user."""

    def __init__(self, stack):
        port = ports.block(3)
        self.node = stack(Node({
            "listeners": f"PLAINTEXT://127.0.0.1:{port},SASL_PLAINTEXT://127.0.0.1:{port + 1}",
            "sasl.enabled.mechanisms": "SCRAM-SHA-512", "super.users": "User:ANONYMOUS;User:admin",
            "authorizer.class.name": AUTHORIZER,
            "schema.registry.listeners": f"http://127.0.0.1:{port + 2}", "admin.localhost.trusted": "true",
        }))
        self.sasl = f"127.0.0.1:{port + 1}"
        self.zoolog = Zoolog(ZOOLOG_KAFKA=f"127.0.0.1:{port}", ZOOLOG_ZK=self.node.zk, **PASSWORDS)

    def as_user(self, name, password, **variables):
        return Zoolog(ZOOLOG_KAFKA=self.sasl, ZOOLOG_USER=name, ZOOLOG_PASSWORD=password, **variables)


@pytest.fixture
def secured(request):
    def start(node):
        request.addfinalizer(node.close)
        node.start()
        return node
    return lambda: Secured(start)


@pytest.fixture
def file(tmp_path):
    def write(text, encoding="utf-8"):
        (tmp_path / "cluster.yaml").write_bytes(text.encode(encoding))
        return tmp_path / "cluster.yaml"
    (tmp_path / "order.avsc").write_text(json.dumps(ORDER))
    return write


def changes(zoolog, *words):
    return [f"{it['change']} {it['resource']} {it['name']}" for it in zoolog.json("apply", *words)]


def test_a_dump_of_every_feature_gives_an_equal_cluster(secured, file):
    first, second = secured(), secured()
    path = file(EVERYTHING.replace("/config/", "/settings/"))
    planned = changes(first.zoolog, path, "--dry-run", "--sample-records")
    assert "needs" in first.zoolog.fails(1, "apply", path, "--check")
    assert changes(first.zoolog, path, "--sample-records") == planned and "write topic orders" in planned
    assert changes(first.zoolog, path, "--check", "--prune", "--sample-records") == []
    record = first.as_user("shop", "first secret").json("read", "orders", "--mechanism", "SCRAM-SHA-512")
    assert (record["key"], record["headers"][0]["value"]) == ("007", "sample") and "id" in json.dumps(record)
    assert first.zoolog("get", "/settings/number").strip() == "1.10"
    assert "digest:shop:" in first.zoolog("get", "/shop/database", "--stat")

    dump = first.zoolog("dump")
    assert "hunter2" not in dump and "digest:shop:x:" in dump and "/brokers" not in dump
    assert yaml.safe_load(dump)["znodes"]["/settings/app"] == {"data": "  two\n lines \n\n"}
    jsonschema.validate(yaml.safe_load(dump), json.loads(Zoolog()("apply", "--json-schema")))
    assert changes(first.zoolog, file(dump), "--check", "--prune") == []
    second.zoolog("apply", file(dump))
    assert second.zoolog("dump") == dump


@contextlib.contextmanager
def three_nodes():
    """Yields a client for each node of a cluster with an authorizer and a registry."""
    cluster, port = Cluster(settings={"authorizer.class.name": AUTHORIZER, "super.users": "User:ANONYMOUS"}), ports.block(3)
    for index, node in enumerate(cluster.nodes.values()):
        node.settings["schema.registry.listeners"] = f"http://127.0.0.1:{port + index}"
    with cluster:
        yield [Zoolog(ZOOLOG_KAFKA=node.kafka, ZOOLOG_ZK=node.zk, **PASSWORDS) for node in cluster.nodes.values()]


def test_a_dump_of_three_nodes_gives_an_equal_cluster(file):
    text = EVERYTHING.replace("/config/", "/settings/").replace("replicas: 1", "replicas: 2")
    with three_nodes() as nodes:
        nodes[0]("apply", file(text), "--sample-records")
        dump = nodes[1]("dump")
        assert changes(nodes[2], file(dump), "--check", "--prune") == []
    content = yaml.safe_load(dump)
    assert [topic["replicas"] for topic in content["topics"].values()] == [3, 2]
    assert all(content[section] for section in ("schemas", "users", "acls", "quotas", "znodes"))
    with three_nodes() as nodes:
        nodes[2]("apply", file(dump))
        assert [zoolog("dump") for zoolog in nodes] == [dump] * 3


def test_many_acls_share_transactions_also_with_a_concurrent_run(secured, file):
    cluster, topics = secured(), [f"t{number}" for number in range(1_000)]
    quotas = [{"user": f"u{number % 50}", "client-id": f"c{number}", "producer_byte_rate": 1_000} for number in range(100)]
    path = file(yaml.safe_dump({"acls": [{"allow": "ann", "topic": topics, "operation": "read"}], "quotas": quotas}))
    client = KazooClient(cluster.node.zk)
    client.start(30)

    def transactions():
        return {client.exists(f"/kafka-acl/Topic/{name}").mzxid for name in topics[::10]}

    try:
        cluster.zoolog("apply", path)
        assert len(transactions()) <= 10 and len(cluster.zoolog.json("quota", "list")) == 100
        flags = [word for name in topics for word in ("--topic", name)]
        with cluster.zoolog.start("acl", "create", "--allow", "bob", "--operation", "read", *flags) as other:
            cluster.zoolog("acl", "create", "--allow", "eve", "--operation", "read", *flags)
            assert other.process.wait(90) == 0
        assert len(cluster.zoolog.json("acl", "list")) == 3_000
        cluster.zoolog("apply", path, "--prune")
        assert len(transactions()) <= 10 and {it["principal"] for it in cluster.zoolog.json("acl", "list")} == {"User:ann"}
        cluster.zoolog("apply", file("acls: []\nquotas: []\n"), "--prune")
        assert client.get_children("/kafka-acl/Topic") == [] and cluster.zoolog.json("quota", "list") == []
    finally:
        client.stop()
        client.close()


def test_a_changed_password_replaces_the_old_one(secured, file):
    cluster, scram = secured(), ("--mechanism", "SCRAM-SHA-512")
    path = file("users:\n  admin: {password-env: PASSWORD_ADMIN}\n  shop: {password-env: PASSWORD_SHOP}\n")
    without_passwords = Zoolog(ZOOLOG_KAFKA=cluster.zoolog.variables["ZOOLOG_KAFKA"])
    assert "cluster.yaml:3: set PASSWORD_SHOP" in without_passwords.fails(1, "apply", path)
    cluster.zoolog("apply", path)
    assert b"not compared" in cluster.zoolog.run("apply", path).stderr
    admin = cluster.as_user("admin", "admin secret", **PASSWORDS | {"PASSWORD_SHOP": "second"})
    assert changes(admin, path, *scram) == ["set user shop"]
    assert changes(admin, path, "--check", *scram) == []
    assert "authentication failed" in cluster.as_user("shop", "first secret").fails(1, "topic", "list", *scram)


def test_only_prune_deletes_and_only_after_a_confirmation(secured, file):
    cluster = secured()
    zoolog = cluster.zoolog
    zoolog("apply", file(EVERYTHING.replace("/config/", "/settings/")), "--sample-records")
    zoolog("create", "--parents", "/settings/old/child")
    path = file("topics: {orders: }\nschemas: {}\nusers: {}\nacls: []\nquotas: []\nznodes: {/settings: , /settings/app: }\n")
    with zoolog.start("lock", "/settings/lock", "--", "sh", "-c", "echo held; exec sleep 600") as lock:
        lock.line()
        assert changes(zoolog, path) == []
        refusal = zoolog.fails(2, "apply", path, "--prune")
        assert "1 topic with all records (no)" in refusal and "3 znodes" in refusal and "--yes" in refusal
        assert "no" in zoolog("topic", "list")
        zoolog("apply", path, "--prune", "--yes")
        left = yaml.safe_load(zoolog("dump"))
    assert left["topics"] == {"orders": {"partitions": 3, "replicas": 1}}
    assert not any(left[name] for name in ("schemas", "users", "acls", "quotas"))
    assert [it for it in left["znodes"] if it.startswith("/settings/")] == ["/settings/app", "/settings/lock"]
    assert "/frozen/a/b" in left["znodes"]


def test_topics_and_znodes_change_in_place(zoolog, file, name):
    def text(partitions, retention, data):
        topic = f"{{partitions: {partitions}, settings: {{retention.ms: {retention}}}}}"
        return f"topics:\n  {name}: {topic}\nznodes:\n  /{name}: {{data: {data}}}\n"
    zoolog("apply", file(text(1, "1d", "a")))
    zoolog("write", name, "x")
    assert changes(zoolog, file(text(2, "2d", "b"))) == [f"set topic {name}", f"set topic {name}", f"set znode /{name}"]
    assert changes(zoolog, file(text(2, "48h", "b")), "--check") == []
    assert "cluster.yaml:2: " in zoolog.fails(1, "apply", file(text(1, "2d", "c")))
    assert "1 record older than" in zoolog.fails(2, "apply", file(text(2, 1, "c")))
    assert zoolog("get", f"/{name}").strip() == "b"
    assert yaml.safe_load(zoolog("dump", "--only", "topics"))["topics"][name]["settings"] == {"retention.ms": "2d"}


@pytest.mark.parametrize(("text", "message"), [
    ("  b: {partitons: 1}", ":3: unknown field `partitons`"),
    ("  b: {settings: {retention.ms: soon}}", ":3: Invalid value soon"),
    ("  b: {settings: {retention.sm: 1}}", ":3: topic b"),
    ("  b: {replicas: 5}", ":3: topic b"),
    ("  b c:", ":3: topic b c"),
    ("  never:", ":3: duplicate"),
    ("  __znodes:", ":3: __znodes is an internal topic"),
    ("\tb:", ":3:"),
    ("users:\n  ann: {password: x}", ":4: unknown field `password`"),
    ("acls:\n  - {allow: ann, topic: a, operation: fly}", ":4: expected one of"),
    ("quotas:\n  - {user: ann, connection_creation_rate: 1}", ":4: unknown key"),
    ("schemas:\n  s:\n    versions: [{type: avro, schema: '{'}]", ":5: invalid schema"),
    ("znodes:\n  /brokers/topics/x:", ":4: /brokers/topics/x belongs to"),
    ("znodes:\n  /a: {acl: 'digest:ann:x:r'}", ":4: /a: its ACL needs the password of ann"),
    ("sql:\n  - SELECT 1", ":4: expected CREATE"),
], ids=range(15))
def test_an_error_names_its_line_and_nothing_changes(server, file, text, message):
    zoolog = Zoolog(ZOOLOG_ZK=server.zk, ZOOLOG_KAFKA=server.kafka)
    assert "cluster.yaml" + message in zoolog.fails(1, "apply", file(f"topics:\n  never:\n{text}\n"))
    zoolog.fails(3, "topic", "show", "never")


def test_a_file_gives_the_same_result_as_people_save_it(server, file, name):
    zoolog = Zoolog(ZOOLOG_ZK=server.zk, ZOOLOG_KAFKA=server.kafka)
    text = f"# Troms\u00f8\nznodes:\n  /{name}:\n    data: |\n      a\n      \u00f8\n"
    zoolog("apply", "-", stdin=text.encode())
    for saved in ("\ufeff" + text, text.replace("\n", "\r\n"), "---\n" + text + "\n\n...\n"):
        assert changes(zoolog, file(saved), "--check") == []
    for encoding in ("utf-16", "latin-1"):
        assert "line 1 of" in zoolog.fails(1, "apply", file(text, encoding))
    assert "is empty" in zoolog.fails(1, "apply", file("# nothing\n"), "--prune")
    assert "specify --zk too" in Zoolog(ZOOLOG_KAFKA=server.kafka).fails(2, "apply", file(text))


def test_a_temporary_cluster_has_the_file_when_it_is_ready(file, tmp_path):
    path = file(EVERYTHING.partition("users:")[0] + "znodes:\n  /config/app: {data: on}\n")
    line = [server_binary(), "dev", "--temporary", "--apply", path, "-o", "json"]
    with subprocess.Popen(line, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment({})) as process:
        addresses = json.loads(process.stdout.readline())
        zoolog = Zoolog(ZOOLOG_KAFKA=addresses["kafka"], ZOOLOG_ZK=addresses["zookeeper"])
        assert zoolog("read", "orders") == '007\t{"id":1}\n'
        assert yaml.safe_load(zoolog("dump"))["znodes"] == {"/config/app": {"data": "on", "acl": ["world:anyone:cdrwa"]}}
        incompatible = file("schemas:\n  orders-value:\n    versions:\n      - {type: avro, schema: '\"int\"'}\n")
        assert ":4: the schema is incompatible" in zoolog.fails(1, "apply", incompatible)
    assert "cluster.yaml:1" in Zoolog(TMPDIR=str(tmp_path)).fails(1, "dev", "--temporary", "--apply", file("topcis:"))


@pytest.mark.long
def test_ten_thousand_topics_with_their_acls(secured, file):
    names = [f"t{number}" for number in range(10_000)]
    path = file(yaml.safe_dump({
        "topics": {name: {"partitions": 1, "settings": {"retention.ms": "1d"}} for name in names},
        "acls": [{"allow": f"u{name}", "topic": name, "producer": True} for name in names]}))
    zoolog = secured().zoolog
    assert len(changes(zoolog, path)) == 40_000
    assert changes(zoolog, path, "--check", "--prune") == []
