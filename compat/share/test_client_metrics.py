"""The metrics that real clients push (KIP-714), as Prometheus reads them from the node."""

import json
import re
import subprocess
import urllib.request

import pytest
from confluent_kafka import Producer
from kazoo.client import KazooClient

from harness import java, topics
from harness.waiting import wait_until

TOOLS = "org.apache.kafka.tools"


@pytest.fixture
def node(new_node):
    """A node that serves HTTP on a free port."""
    return new_node({"admin.enableServer": None, "admin.serverPort": "0", "admin.serverAddress": "127.0.0.1"}).start()


def pushed(node):
    """The lines of `/metrics` that clients have pushed."""
    with urllib.request.urlopen(f"http://{node.http}/metrics", timeout=30) as page:
        return [line for line in page.read().decode().splitlines() if line.startswith("kafka_client_")]


def test_librdkafka_pushes_the_metrics_that_a_znode_subscribes_to(node, name):
    subscription = {"metrics": "org.apache.kafka.producer.connection", "interval.ms": "200", "match": "client_id=shop-.*"}
    tree = KazooClient(node.zk)
    tree.start()
    tree.create("/config/client-metrics/shops", json.dumps({"version": 1, "config": subscription}).encode(), makepath=True)
    tree.stop()
    tree.close()
    # The node shows this topic after the subscription.
    topics.create(node.kafka, name)
    producers = [Producer({"bootstrap.servers": node.kafka, "client.id": called}) for called in ("office", "shop-1")]
    for producer in producers:
        producer.produce(name, b"x")
        assert producer.flush(30) == 0
    lines = wait_until(lambda: pushed(node), what="metrics", every=0.1)
    assert all(line.startswith("kafka_client_producer_connection_") and 'client_id="shop-1"' in line for line in lines), lines
    total = next(line for line in lines if line.startswith("kafka_client_producer_connection_creation_total{"))
    assert 'client_software_name="confluent-kafka-python"' in total and float(total.split()[-1]) >= 1


@pytest.mark.long
def test_the_java_client_pushes_the_metrics_that_apaches_tool_subscribes_to(node, name):
    def subscriptions(*arguments, check=True):
        line = ["--bootstrap-server", node.kafka, *arguments]
        return java.run("kafka-4.3.1", f"{TOOLS}.ClientMetricsCommand", *line, check=check, merge=not check).stdout

    match = "client_software_name=apache-kafka-java"
    subscriptions("--alter", "--name", "java", "--metrics", "org.apache.kafka.producer.", "--interval", 200, "--match", match)
    assert subscriptions("--list").split() == ["java"]
    assert {"interval.ms=200", f"match={match}"} <= set(subscriptions("--describe", "--name", "java").split())
    assert "Illegal client matching pattern" in subscriptions("--alter", "--name", "bad", "--match", "user=a", check=False)
    topics.create(node.kafka, name)
    line = java.command("kafka-4.3.1", f"{TOOLS}.ConsoleProducer", "--bootstrap-server", node.kafka, "--topic", name)
    with subprocess.Popen(line, stdin=subprocess.PIPE, text=True) as producer:
        producer.stdin.write("a\nb\nc\n")
        producer.stdin.flush()
        sent = re.compile(rf'kafka_client_producer_topic_record_send_total{{.*topic="{name}"}} 3')
        wait_until(lambda: any(map(sent.fullmatch, pushed(node))), timeout=60, what="three records", every=0.1)
    subscriptions("--delete", "--name", "java")
    assert not subscriptions("--list").split()
