"""IDs under concurrency and failures, migration, and security."""

import contextlib
import http.client
import itertools
import json
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from confluent_kafka import Consumer
from disks.nodes import fill, small_disk

from harness import topics
from harness.cluster import Cluster
from harness.command import Zoolog
from harness.node import Node
from harness.waiting import wait_until
from restarts.nodes import new_cluster
from schemas.support import LISTENERS, SECONDS, call, leader, record, register, settings, with_registry
from security.authority import Authority

NewNode = Callable[..., Node]


@contextlib.contextmanager
def registering(cluster: Cluster) -> Iterator[Callable[[], None]]:
    """Registers through every node and resolves each ID on the next. Yields a function that waits for progress."""
    acknowledged: list[tuple[int, str]] = []
    stop = threading.Event()

    def work(number: int) -> None:
        for index in itertools.takewhile(lambda _: not stop.wait(0.02), itertools.count()):
            name = f"N{number}_{index}"
            with contextlib.suppress(OSError, http.client.HTTPException):
                status, body = call(cluster.nodes[number], "POST", f"/subjects/{name}/versions", {"schema": record(name)})
                if status == 200:
                    acknowledged.append((body["id"], record(name)))
                    status, body = call(cluster.nodes[number % 3 + 1], "GET", f"/schemas/ids/{body['id']}")
                assert status >= 500 or body.get("schema") == record(name), body

    def progress() -> None:
        goal = len(acknowledged) + 15
        wait_until(lambda: len(acknowledged) >= goal, 2 * SECONDS, "more registrations")

    with ThreadPoolExecutor() as pool:
        workers = [pool.submit(work, number) for number in cluster.ids]
        try:
            progress()
            yield progress
            progress()
        finally:
            stop.set()
    for worker in workers:
        worker.result()
    for node, (number, schema) in itertools.product(cluster.nodes.values(), acknowledged):
        assert call(node, "GET", f"/schemas/ids/{number}")[1].get("schema") == schema


def test_ids_are_unique_and_visible_everywhere_while_the_leader_is_killed(cluster: Cluster) -> None:
    with registering(cluster) as progress:
        killed = leader(cluster)
        cluster.kill(killed)
        progress()
        cluster.start_node(killed)


@pytest.mark.long
@pytest.mark.timeout(600)
def test_ids_survive_a_frozen_leader_an_isolated_leader_and_a_crash_of_all_nodes() -> None:
    with with_registry(new_cluster(proxied=True)) as cluster, registering(cluster) as progress:
        for is_frozen in (True, False):
            old = leader(cluster)
            if is_frozen:
                cluster.nodes[old].pause()
            else:
                cluster.isolate(old, clients=False)
            other, body = cluster.nodes[old % 3 + 1], {"schema": record(f"Meanwhile{is_frozen}")}
            path = f"/subjects/meanwhile-{is_frozen}/versions"
            # A request waits 20 s for the failover, and repeating it changes nothing.
            status, result = [call(other, "POST", path, body) for _ in range(3)][-1]
            assert status == 200, f"{is_frozen=} {old=} {result}\n{cluster.said()}"
            cluster.nodes[old].resume()
            assert call(cluster.nodes[old], "GET", f"/schemas/ids/{result['id']}")[0] == (200 if is_frozen else 503)
            cluster.heal()
            progress()
        for number in cluster.ids:
            cluster.kill(number)
        cluster.start()


def test_an_external_registry_is_not_disturbed_and_its_ids_are_kept(new_node: NewNode) -> None:
    node = new_node(settings()).start()
    zoolog = Zoolog(ZOOLOG_KAFKA=str(node.kafka))
    assert call(node, "GET", "/subjects") == (200, [])
    topics.create(node.kafka, "_schemas")
    key = {"keytype": "SCHEMA", "subject": "old", "version": 1, "magic": 1}
    value = {"subject": "old", "version": 1, "id": 41, "schema": '{"type": "int"}', "deleted": False}
    topics.produce(node.kafka, "_schemas", [(json.dumps(key), json.dumps(value)), ('{"keytype":"NOOP","magic":0}', None)])
    assert "cleanup.policy=compact" in call(node, "DELETE", "/subjects/old")[1]["message"]
    zoolog("topic", "set", "_schemas", "cleanup.policy=compact")
    member = Consumer({"bootstrap.servers": node.kafka, "group.id": "schema-registry"})
    member.subscribe(["_schemas"])
    wait_until(lambda: member.poll(0.05) or member.assignment())
    assert register(node, "old", '"int"') == 41
    assert "Another schema registry" in call(node, "DELETE", "/subjects/old")[1]["message"]
    assert len(topics.read_all(node.kafka, "_schemas")) == 2
    member.close()
    assert register(node, "old", '"long"') == 42


def test_limits_reject_requests_and_leave_the_node_running(new_node: NewNode) -> None:
    node = new_node(settings() | {"schema.registry.max.bytes": "1000000"}).start()
    for kind, text in [("AVRO", "[" * 99_999 + "]" * 99_999), ("PROTOBUF", "message M {" * 99_999), ("JSON", " " * (3 << 20))]:
        assert call(node, "POST", "/subjects/a/versions", {"schemaType": kind, "schema": text})[0] == 422
    assert call(node, "POST", "/subjects/a/versions", {"metadata": [0] * 99_999})[0] == 413
    oversized = {"schema": " " * (12 << 20)}
    assert "exceeds" in call(node, "POST", "/subjects/a/versions", oversized)[1]["message"]
    assert call(node, "POST", "/subjects/a/versions", oversized, Origin="null")[0] == 403
    assert call(node, "POST", "/subjects/a/versions", {"schema": '"int"'}, Origin="null")[0] == 403
    register(node, "large", json.dumps({"type": "int", "doc": "x" * 1_500_000}))
    assert "registry is full" in call(node, "POST", "/subjects/a/versions", {"schema": '"int"'})[1]["message"]
    Zoolog(ZOOLOG_KAFKA=str(node.kafka))("schema", "delete", "large", "--permanent", "--yes")
    assert register(node, "a", '"int"') == 2
    Zoolog(ZOOLOG_KAFKA=str(node.kafka))("config", "set", "schema.registry.max.bytes=1")
    assert "registry is full" in call(node, "POST", "/subjects/b/versions", {"schema": '"long"'})[1]["message"]


@pytest.mark.long
def test_a_full_disk_rejects_changes_and_keeps_lookups(new_node: NewNode, tmp_path: Path) -> None:
    with small_disk(tmp_path / "disk") as disk:
        node = new_node(settings())
        node.data = disk / "data"
        register(node.start(), "a", '"int"')
        filler, large = fill(node), json.dumps({"type": "int", "doc": "\\" * 900_000})
        assert call(node, "POST", "/subjects/b/versions", {"schema": large})[0] >= 500
        assert call(node, "GET", "/schemas/ids/1")[0] == 200
        filler.unlink()
        assert register(node, "b", '"long"') == 2
        node.kill()


def test_https_with_kafka_users_and_topic_acls(new_node: NewNode, tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    authority.sign("node")
    module = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="admin";'
    node = new_node(settings("https") | {
        "listeners": "SASL_PLAINTEXT://127.0.0.1:0", "inter.broker.listener.name": "SASL_PLAINTEXT",
        "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256", "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config": module,
        "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer", "super.users": "User:admin", "audit.enable": "true",
        "listener.name.schema_registry.ssl.keystore.location": tmp_path / "node.pem",
    }).start()
    assert "listener.name.schema_registry" not in node.said()
    (tmp_path / "client").write_text(f"schema.registry.ssl.truststore.location={authority.file}\nsasl.mechanism=PLAIN\n")
    common = {"ZOOLOG_KAFKA": str(node.kafka), "ZOOLOG_COMMAND_CONFIG": str(tmp_path / "client")}
    admin = Zoolog(**common, ZOOLOG_USER="admin", ZOOLOG_PASSWORD="admin")
    common |= {"ZOOLOG_SCHEMA_REGISTRY": node.settings[LISTENERS], "ZOOLOG_USER": "ann"}
    ann = Zoolog(**common, ZOOLOG_PASSWORD="secret")
    admin("user", "create", "ann", stdin=b"secret\n")
    admin("schema", "add", "private-value", "-", "--type=avro", stdin=b'"int"')
    add = ["schema", "add", "orders-value", "-", "--type=avro"]
    for operation in ("Describe", "Write"):
        assert f"requires {operation} on topic orders" in ann.fails(1, *add, stdin=b'"long"')
        admin("acl", "create", "--allow-principal", "User:ann", "--operation", operation, "--topic", "orders")
    ann(*add, stdin=b'"long"')
    assert [row["subject"] for row in ann.json("schema", "list")] == ["orders-value"]
    assert "requires Describe" in ann.fails(1, "schema", "show", "--id", 1)
    assert "requires Delete" in ann.fails(1, "schema", "delete", "orders-value", "--yes")
    assert "requires AlterConfigs" in ann.fails(1, "schema", "compatibility", "orders-value", "--set", "NONE")
    assert "Authenticate" in Zoolog(**common, ZOOLOG_PASSWORD="wrong").fails(1, "schema", "list")
    denial = "User:ann is Denied operation = {} from host = 127.0.0.1 on resource = Topic:LITERAL:{} for request = SchemaRegistry"
    change = "user=User:ann\tip=127.0.0.1\toperation={}\tsubject=orders-value\t{}"
    lines = [
        denial.format("DESCRIBE", "orders"), denial.format("WRITE", "orders"), denial.format("DESCRIBE", "private"),
        change.format("register", "version=1\tid=2\tresult=success"),
        change.format("deleteSubject", "error_code=40301\tresult=failure"),
        change.format("setConfig", "error_code=40301\tresult=failure"),
    ]
    wait_until(lambda: lines[-1] in node.said())
    assert [node.said().count(it) for it in lines] == [1] * len(lines), node.said()


def test_head_and_the_cluster_id(new_node: NewNode) -> None:
    node = new_node(settings()).start()
    register(node, "a", '"int"')
    connection = http.client.HTTPConnection(node.settings[LISTENERS].removeprefix("http://"), timeout=SECONDS)
    with contextlib.closing(connection):
        for method, body in [("HEAD", b""), ("GET", b'["a"]')]:
            connection.request(method, "/subjects")
            response = connection.getresponse()
            assert (response.status, response.read()) == (200, body)
    expected = json.loads(Zoolog(ZOOLOG_ZK=node.zk)("get", "/cluster/id"))["id"]
    assert call(node, "GET", "/v1/metadata/id")[1]["scope"]["clusters"]["kafka-cluster"] == expected
    assert "schema.registry.audit" not in node.said()
