"""A node with more partitions or clients than it may have open files."""

import contextlib
import shlex

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from harness.node import Node
from harness.paths import server_binary
from harness.raw import connect
from harness.topics import create
from harness.waiting import wait_until

# A quarter of the limit has to do for connections, and for the 32 threads that close logs at a stop.
LIMIT, PARTITIONS = 512, 600
# Large enough for an entry in the indexes, and to be sent straight from the file.
SIZE = 20_000


def log(node):
    return (node.folder / "stderr.txt").read_text(encoding="utf-8")


def new_producer(node):
    return Producer({"bootstrap.servers": node.kafka, "message.timeout.ms": 30_000})


def write(producer, value):
    """One record to each partition."""
    failures = []
    for partition in range(PARTITIONS):
        producer.produce("many", value * SIZE, partition=partition, on_delivery=lambda error, _: error and failures.append(error))
    assert producer.flush(60) == 0 and not failures


def read(node, count):
    """What each partition holds, once it is that many records for each."""
    consumer = Consumer({"bootstrap.servers": node.kafka, "group.id": "none", "enable.auto.commit": False})
    consumer.assign([TopicPartition("many", partition, 0) for partition in range(PARTITIONS)])
    held = [[] for _ in range(PARTITIONS)]

    def is_complete():
        for message in consumer.consume(PARTITIONS, timeout=0.2):
            assert message.error() is None
            held[message.partition()].append(message.value())
        return all(len(values) >= count for values in held)

    wait_until(is_complete, 60, "all records", every=0)
    consumer.close()
    return held


@pytest.fixture
def limited(tmp_path):
    limited = tmp_path / "limited"
    limited.write_text(f'#!/bin/sh\nulimit -n {LIMIT}\nexec {shlex.quote(str(server_binary()))} "$@"\n', encoding="utf-8")
    limited.chmod(0o755)
    return limited


def test_all_partitions_serve_through_restarts_and_their_deletion(limited):
    with Node({"log.segment.delete.delay.ms": "0"}, binary=limited) as node:
        create(node.kafka, "many", PARTITIONS, copies=1)
        write(new_producer(node), b"a")
        assert "raise the limit" in log(node)
        node.kill()
        node.start()
        write(new_producer(node), b"b")
        node.restart()
        write(new_producer(node), b"c")
        assert read(node, 3) == [[b"a" * SIZE, b"b" * SIZE, b"c" * SIZE]] * PARTITIONS
        admin = AdminClient({"bootstrap.servers": node.kafka})
        admin.delete_topics(["many"])["many"].result(30)
        wait_until(lambda: not list(node.data.glob("many-*")), 60, "the directories to go")
        assert " ERROR " not in log(node)


@pytest.mark.parametrize("protocol", ["zk", "kafka"])
def test_too_many_clients_are_turned_away_and_take_no_partition_offline(limited, protocol):
    with Node({"maxClientCnxns": 0, "socket.listen.backlog.size": LIMIT}, binary=limited) as node:
        create(node.kafka, "many", PARTITIONS, copies=1)
        # It gets its connection in time. Every other first batch needs new files.
        create(node.kafka, "early", 1, copies=1)
        producer = new_producer(node)
        producer.produce("early", b"")
        assert producer.flush(30) == 0
        with contextlib.ExitStack() as crowd:
            for _ in range(LIMIT - node.open_files() + 10):
                crowd.enter_context(connect(getattr(node, protocol)))
            wait_until(lambda: "too many open files" in log(node).lower(), 30, "a client to be turned away")
            write(producer, b"a")
        assert read(node, 1) == [[b"a" * SIZE]] * PARTITIONS
        assert " ERROR " not in log(node)
