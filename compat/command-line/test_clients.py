"""`zoolog client list`, its metrics, and the time since which a group's offset is unchanged."""

import contextlib
import json
import threading
import time
import urllib.request

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from kazoo.client import KazooClient

from harness import ports, raw
from harness.cluster import Cluster
from harness.command import Person, Zoolog
from harness.node import Node, from_environment
from harness.waiting import wait_until

HTTP = {"admin.enableServer": None, "admin.serverPort": "0", "admin.serverAddress": "127.0.0.1"}
AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
GET_DATA, CLOSE_SESSION, NO_NODE = 4, -11, -101


@pytest.fixture(autouse=True)
def own_nodes():
    if from_environment():
        pytest.skip("needs nodes of its own")


@contextlib.contextmanager
def repeating(action):
    """Calls `action` in a thread until the block ends."""
    stop = threading.Event()

    def repeat():
        while not stop.wait(0.01):
            action()

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


def producing(kafka, client_id, topic, size):
    producer = Producer({"bootstrap.servers": kafka, "client.id": client_id, "sticky.partitioning.linger.ms": 0})

    def produce():
        producer.produce(topic, b"x" * size)
        producer.flush(0.1)

    return repeating(produce)


def reconnecting(zk, path):
    """A ZooKeeper client that opens a session for each read of a missing znode."""
    def read():
        with contextlib.closing(raw.Session(zk)) as session:
            assert session.call(1, GET_DATA, raw.get_body(path))[2] == NO_NODE
            session.call(2, CLOSE_SESSION)

    return repeating(read)


def measure(zoolog, is_complete, *flags):
    """The first list that satisfies `is_complete`, by client ID or protocol. A loaded host can starve a client for a second."""
    def attempt():
        rows = zoolog.json("client", "list", "--interval", 1, *flags)
        rows = {row["client_id"] or row["protocol"]: row for row in rows}
        with contextlib.suppress(KeyError):
            return is_complete(rows) and rows

    return wait_until(attempt, 60, "the clients to be listed")


def test_a_flood_is_found_on_three_nodes_and_a_failed_node_is_named():
    with Cluster(settings=HTTP) as cluster:
        zoolog = Zoolog(ZOOLOG_KAFKA=cluster.address(1, "kafka"))
        for topic in ("orders", "clicks"):
            zoolog("topic", "create", topic, "--partitions", 3)
        with producing(cluster.kafka, "web", "orders", 10), producing(cluster.kafka, "importer", "clicks", 50_000), \
                reconnecting(cluster.address(2, "zk"), "/missing"):
            rows = measure(zoolog, lambda it: (
                it["importer"]["nodes"] == [1, 2, 3] and it["importer"]["in_bytes_per_second"] > 40_000
                and it["web"]["topics_or_paths"] and it["zookeeper"]["errors_per_second"]))
            assert next(iter(rows)) == "importer" and not any(name.startswith("broker-") for name in rows)
            importer, reader = rows["importer"], rows["zookeeper"]
            assert (importer["user"], importer["address"], importer["topics_or_paths"]) == ("ANONYMOUS", "127.0.0.1", ["clicks"])
            assert importer["software"].startswith("confluent-kafka-python 2.") and importer["throttle_ms"] == 0
            assert importer["out_bytes_per_second"] > 0 and rows["web"]["topics_or_paths"] == ["orders"]
            assert (reader["nodes"], reader["last_error"].upper(), reader["topics_or_paths"]) == ([2], "NONODE", ["/missing"])

            zoolog("quota", "set", "--client-id", "importer", "producer_byte_rate=10kB")
            rows = measure(zoolog, lambda it: it["importer"]["throttle_ms"], "--sort", "throttle", "--count", 1)
            assert list(rows) == ["importer"]
            pages = [urllib.request.urlopen(f"http://{node.http}/metrics").read().decode() for node in cluster.nodes.values()]
            lines = [line.rsplit(" ", 1) for page in pages for line in page.splitlines()]
            labels = '{protocol="kafka",user="ANONYMOUS",client_id="importer",address="127.0.0.1"}'
            for series in ("zoolog_throttle_seconds_total", "zoolog_top_client_throttle_seconds_total" + labels):
                assert any(float(value) > 0 for name, value in lines if name == series), series
            assert 'zoolog_top_client_errors_total{protocol="zookeeper"' in pages[1]

            cluster.nodes[3].pause()
            done = zoolog.run("client", "list", "--interval", 1, "--sort", "client-id")
            assert b"the clients of node 3 are missing" in done.stderr
            assert done.stdout.split()[:3] == [b"PROTOCOL", b"USER", b"CLIENT-ID"] and b"importer" in done.stdout
            cluster.kill(3)
            assert b"the clients of node 3 are missing" in zoolog.run("client", "list", "--interval", 1).stderr


def test_the_live_view_redraws_a_terminal_and_outlasts_a_restart(node):
    zoolog = Zoolog(ZOOLOG_KAFKA=node.kafka)
    with zoolog.start("client", "list", "--watch", "--interval", 1, "-o", "json") as script, \
            Person(zoolog, "client", "list", "--watch", "--interval", 1) as person:
        assert json.loads(script.line())
        person.sees("\x1b[2J")
        person.sees("BYTES-IN/S")
        node.restart()
        with producing(node.kafka, "late\x1b[0m", "orders", 10):
            wait_until(lambda: "late" in script.line())
            person.sees("late\\x1b[0m")
        assert script.interrupt() == 0


def test_the_list_needs_describe_on_the_cluster_and_hides_other_names(new_node):
    port = ports.block(2)
    node = new_node({
        "listeners": f"PLAINTEXT://127.0.0.1:{port},SASL_PLAINTEXT://127.0.0.1:{port + 1}",
        "sasl.enabled.mechanisms": "SCRAM-SHA-256", "authorizer.class.name": AUTHORIZER, "super.users": "User:ANONYMOUS"}).start()
    admin = Zoolog(ZOOLOG_KAFKA=f"127.0.0.1:{port}")
    ann = Zoolog(ZOOLOG_KAFKA=f"127.0.0.1:{port + 1}", ZOOLOG_USER="ann", ZOOLOG_PASSWORD="secret")
    admin("user", "create", "ann", stdin=b"secret\n")
    assert "CLUSTER_AUTHORIZATION_FAILED" in ann.fails(1, "client", "list")
    admin("acl", "create", "--allow", "ann", "--cluster", "--operation", "describe")
    admin("acl", "create", "--allow", "ann", "--topic", "public", "--operation", "describe")
    owner = Zoolog(ZOOLOG_ZK=node.zk, ZOOLOG_USER="owner", ZOOLOG_PASSWORD="secret")
    owner("create", "/private", "--acl", "auth::cdrwa")
    client = KazooClient(node.zk, auth_data=[("digest", "owner:secret")])
    client.start(30)
    with contextlib.closing(client), contextlib.ExitStack() as stack:
        stack.callback(client.stop)
        stack.enter_context(repeating(lambda: (client.exists("/private/name"), client.exists("/open"))))
        for topic in ("public", "salaries"):
            stack.enter_context(producing(f"127.0.0.1:{port}", topic, topic, 10))
        measure(admin, lambda it: it["salaries"]["topics_or_paths"] == ["salaries"])
        rows = measure(ann, lambda it: it["public"]["topics_or_paths"] and it["zookeeper"]["topics_or_paths"])
    assert rows["salaries"]["topics_or_paths"] == [] and rows["zookeeper"]["topics_or_paths"] == ["/open"]
    assert (rows["zookeeper"]["user"], rows["zookeeper"]["errors_per_second"]) == ("owner", 0)


def test_zookeeper_clients_are_hidden_from_a_caller_whom_that_port_rejects(new_node):
    node = new_node({"enforce.auth.enabled": "true", "enforce.auth.schemes": "digest"}).start()
    with contextlib.closing(raw.Session(node.zk)):
        done = Zoolog(ZOOLOG_KAFKA=node.kafka).run("client", "list", "--interval", 1)
    assert b"zookeeper" not in done.stdout and b"ZooKeeper clients are not shown" in done.stderr


def test_an_ensemble_without_brokers_lists_its_clients(tmp_path):
    port = ports.block(6)
    servers = {f"server.{number}": f"127.0.0.1:{port + number}:1" for number in (1, 2)}
    with contextlib.ExitStack() as stack:
        for number in (1, 2):
            node = Node(servers | {"node.id": number, "listeners": "", "clientPort": port + 2 + number}, tmp_path / str(number))
            stack.callback(node.close)
            node.launch()
        wait_until(lambda: "ready" in node.lines, 60, "the ensemble")
        with reconnecting(node.zk, "/missing"):
            rows = measure(Zoolog(ZOOLOG_KAFKA=f"127.0.0.1:{port + 1}"), lambda it: it["zookeeper"]["requests_per_second"])
    assert rows["zookeeper"]["nodes"] == [2]


def test_a_repeated_commit_does_not_change_since_when_an_offset_is_unchanged(node):
    zoolog = Zoolog(ZOOLOG_KAFKA=node.kafka)
    zoolog("write", "orders", "a", "b", "c")

    def since():
        return zoolog.json("group", "show", "billing")["partitions"][0]["unchanged_since_ms"]

    with contextlib.closing(Consumer({"bootstrap.servers": node.kafka, "group.id": "billing"})) as consumer:
        def commit(offset):
            consumer.commit(offsets=[TopicPartition("orders", 0, offset)], asynchronous=False)
            return since()

        before = time.time_ns() // 1_000_000
        first = commit(1)
        assert before <= first <= time.time() * 1000
        assert commit(1) == first
        node.restart()
        assert since() == first
        assert commit(2) > first
