"""`zoolog dev --temporary`: its lifetime, and the failures that a test can cause."""

import json
import os
import signal
import socket
import subprocess
import sys
import urllib.request
from pathlib import Path

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from kazoo.client import KazooClient, KazooState

from harness.command import Zoolog
from harness.paths import server_binary
from harness.waiting import wait_until


def command_line(*words):
    return [str(server_binary()), "dev", "--temporary", "-o", "json", *words]


class Temporary:
    def __init__(self, directory, *words, wrapper=()):
        self.process = subprocess.Popen(
            [*wrapper, *command_line(*words)], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
            env={**os.environ, "TMPDIR": str(directory)})
        self.addresses = json.loads(self.process.stdout.readline())
        self.kafka = {"bootstrap.servers": self.addresses["kafka"], "retry.backoff.ms": 10, "reconnect.backoff.ms": 10}

    def send(self, line):
        print(line, file=self.process.stdin, flush=True)
        return json.loads(self.process.stdout.readline())

    def do(self, command, **fields):
        response = self.send(json.dumps({"command": command, **fields}))
        assert "error" not in response, response
        return response

    def create(self, topic, **options):
        admin = AdminClient(self.kafka)
        admin.create_topics([NewTopic(topic, 1, **options)])[topic].result(30)

    def produce(self, topic, values, **settings):
        """The error of each record, or None."""
        producer, errors = Producer({**self.kafka, "linger.ms": 0, "batch.num.messages": 1, **settings}), []
        for value in values:
            producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error and error.code()))
        assert producer.flush(60) == 0
        return errors

    def read(self, topic):
        return Zoolog()("read", topic, "--kafka", self.addresses["kafka"]).split()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.stdin.close()
        self.process.stdout.close()
        try:
            self.process.wait(30)
        finally:
            self.process.kill()


def processes_in(directory):
    def mentions(entry):
        try:
            return str(directory).encode() in (entry / "cmdline").read_bytes()
        except OSError:
            return False
    return [entry.name for entry in Path("/proc").glob("[0-9]*") if mentions(entry)]


def assert_nothing_remains(directory):
    wait_until(lambda: not processes_in(directory) and not list(directory.iterdir()), what="no process and no file")


@pytest.fixture(scope="module")
def one(tmp_path_factory):
    with Temporary(tmp_path_factory.mktemp("one")) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def three(tmp_path_factory):
    with Temporary(tmp_path_factory.mktemp("three"), "--nodes", "3") as cluster:
        yield cluster


def test_every_address_serves_at_once(tmp_path):
    with Temporary(tmp_path) as cluster:
        addresses = cluster.addresses
        assert json.load(urllib.request.urlopen(addresses["schema_registry"] + "/subjects")) == []
        assert urllib.request.urlopen(addresses["http"] + "/metrics").status == 200
        assert cluster.produce("fruit", ["apple"]) == [None]
        assert "fruit" in Zoolog()("ls", "/brokers/topics", "--zk", addresses["zookeeper"])
        host, port = addresses["zookeeper"].split(":")
        with socket.create_connection((host, int(port))) as connection:
            connection.sendall(b"srvr")
            assert b"Mode:" in connection.makefile("rb").read()
        assert all(file.stat().st_size < 8 << 20 for file in tmp_path.rglob("*"))
    assert cluster.process.returncode == 0
    assert not processes_in(tmp_path) and not list(tmp_path.iterdir())


def test_a_node_makes_no_fsync(tmp_path):
    """Under this filter, the kernel kills a process that calls fsync or fdatasync."""
    if os.uname().machine != "x86_64":
        pytest.skip("the numbers of the system calls are those of x86-64")
    no_fsync = """if True:
        import ctypes, os, struct, sys
        rules = [(0x20, 0, 0, 0), (0x15, 2, 0, 74), (0x15, 1, 0, 75), (6, 0, 0, 0x7FFF0000), (6, 0, 0, 0x80000000)]
        rules = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *rule) for rule in rules))
        prctl, zero = ctypes.CDLL(None).prctl, ctypes.c_ulong(0)
        assert prctl(38, ctypes.c_ulong(1), zero, zero, zero) == 0
        assert prctl(22, ctypes.c_ulong(2), struct.pack("HP", 5, ctypes.addressof(rules)), zero, zero) == 0
        os.execv(sys.argv[1], sys.argv[1:])"""
    with Temporary(tmp_path, wrapper=[sys.executable, "-c", no_fsync]) as cluster:
        assert cluster.produce("fruit", ["apple"], **{"message.timeout.ms": 20_000}) == [None]


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
def test_nothing_remains_after_a_signal(tmp_path, number):
    with Temporary(tmp_path, "--nodes", "3") as cluster:
        cluster.do("freeze", node=2)
        cluster.process.send_signal(number)
        assert_nothing_remains(tmp_path)


def test_it_ends_with_a_killed_parent_but_not_with_a_pipe_that_was_never_open(tmp_path):
    script = "import subprocess, sys; subprocess.run(sys.argv[1:])"
    reader, writer = os.pipe()
    os.close(writer)
    with subprocess.Popen([sys.executable, "-c", script, *command_line()], stdin=reader, stdout=subprocess.PIPE,
                          env={**os.environ, "TMPDIR": str(tmp_path)}) as parent:
        try:
            Zoolog()("write", "fruit", "apple", "--kafka", json.loads(parent.stdout.readline())["kafka"])
        finally:
            parent.kill()
            os.close(reader)
    assert_nothing_remains(tmp_path)


@pytest.mark.parametrize(("override", "message"), [
    ("num.partitions=many", "num.partitions"), ("log.dirs=/elsewhere", "remove the override of log.dirs")])
def test_a_failed_start_names_the_cause_and_leaves_nothing(tmp_path, override, message):
    assert message in Zoolog(TMPDIR=str(tmp_path)).fails(1, "dev", "--temporary", "--override", override)
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize(("line", "message"), [
    ("kill 1", "invalid command"),
    ("x" * 100_000, "invalid command"),
    ('{"command":"kill","node":2}', "there is no node 2"),
    ('{"command":"fail","api":"Produce","cuont":2}', "unknown field `cuont`"),
    ('{"command":"fail","api":"Send"}', "Send is not a Kafka API"),
    ('{"command":"fail","api":"Produce","error":"NONE"}', "NONE is not a Kafka error"),
    ('{"command":"fail","api":"Metadata","error":"NOT_CONTROLLER"}', "omit the error"),
    ('{"command":"expire-session","session":"0x5"}', "no client has had this session"),
    ('{"command":"move-leader","topic":"__consumer_offsets","partition":9}', "__consumer_offsets"),
], ids=range(9))
def test_an_invalid_command_gets_an_error(one, line, message):
    assert message in one.send(line)["error"]


def test_failed_requests_are_not_executed_and_keep_their_order(one):
    one.create("failed")
    one.do("fail", api="Produce", error="MESSAGE_TOO_LARGE", count=2)
    too_large = KafkaError.MSG_SIZE_TOO_LARGE
    assert one.produce("failed", "abcd") == [too_large, too_large, None, None]
    one.do("fail", api="Produce")
    assert one.produce("failed", "e", retries=0) == [KafkaError._TRANSPORT]
    one.do("fail", api="Produce", error="NOT_ENOUGH_REPLICAS")
    assert one.produce("failed", "fgh", **{"enable.idempotence": True}) == [None] * 3
    assert one.read("failed") == list("cdfgh")


def test_a_consumer_gets_the_errors(one):
    one.produce("consumed", "a")
    consumer = Consumer({**one.kafka, "group.id": "g", "auto.offset.reset": "earliest", "enable.auto.commit": False})
    try:
        one.do("fail", api="Fetch", error="TOPIC_AUTHORIZATION_FAILED")
        for api in ("FindCoordinator", "JoinGroup", "SyncGroup"):
            one.do("fail", api=api, error="COORDINATOR_NOT_AVAILABLE")
        consumer.subscribe(["consumed"])
        assert consumer.poll(30).error().code() == KafkaError.TOPIC_AUTHORIZATION_FAILED
        assert consumer.poll(30).value() == b"a"
        one.do("fail", api="OffsetCommit", error="OFFSET_METADATA_TOO_LARGE")
        with pytest.raises(KafkaException, match="OFFSET_METADATA_TOO_LARGE"):
            consumer.commit(asynchronous=False)
        assert consumer.committed([TopicPartition("consumed", 0)], 30)[0].offset < 0
    finally:
        consumer.close()


def test_a_delayed_request_times_out(one):
    one.create("delayed")
    one.do("delay", api="Produce", ms=600_000)
    assert one.produce("delayed", "a", retries=0, **{"socket.timeout.ms": 1000, "request.timeout.ms": 1000}) != [None]
    assert one.produce("delayed", "b") == [None] and one.read("delayed") == ["b"]


def test_an_expired_session_loses_its_ephemeral_znodes(three):
    client, states = KazooClient(three.addresses["zookeeper"]), []
    client.start(30)
    try:
        client.add_listener(states.append)
        client.create("/lock", ephemeral=True)
        three.do("expire-session", session=hex(client.client_id[0]))
        wait_until(lambda: KazooState.LOST in states and states[-1] == KazooState.CONNECTED, what="a new session")
        assert client.exists("/lock") is None
    finally:
        client.stop()
        client.close()


@pytest.mark.parametrize("replicas", [1, 3])
def test_a_leader_moves_to_each_node(three, replicas):
    topic = f"moved-{replicas}"
    three.create(topic, replication_factor=replicas)
    for node in (1, 2, 3, None):
        leader = three.do("move-leader", topic=topic, partition=0, **({"node": node} if node else {}))["leader"]
        assert leader == node if node else leader != 3
        assert AdminClient(three.kafka).list_topics(topic, 30).topics[topic].partitions[0].leader == leader
        assert three.produce(topic, "x") == [None]
    assert three.read(topic) == ["x"] * 4


def test_records_survive_kills_and_restarts_on_the_same_ports(tmp_path):
    with Temporary(tmp_path, "--nodes", "3") as cluster:
        assert cluster.produce("kept", "a") == [None]
        cluster.do("kill", node=1)
        assert cluster.produce("kept", "b") == [None]
        for command in ("kill", "restart"):
            for node in (1, 2, 3):
                cluster.do(command, node=node)
        assert cluster.produce("kept", "c") == [None]
        assert cluster.read("kept") == list("abc")


def test_a_frozen_node_does_not_respond_until_it_is_thawed(one):
    metrics = one.addresses["http"] + "/metrics"
    one.do("freeze", node=1)
    try:
        with pytest.raises(TimeoutError):
            urllib.request.urlopen(metrics, timeout=0.3)
    finally:
        one.do("thaw", node=1)
    assert urllib.request.urlopen(metrics).status == 200
