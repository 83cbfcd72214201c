"""What Prometheus reads from the nodes of a cluster, and what the dashboard in packaging/ queries."""

import json
import re
import urllib.request
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer
from kazoo.client import KazooClient

from harness import topics
from harness.cluster import Cluster
from harness.node import from_environment
from harness.waiting import wait_until

DASHBOARD = Path(__file__).parents[2] / "packaging" / "grafana" / "zoolog.json"
# A metric name before the selector that every expression of the dashboard has.
QUERIED = re.compile(r'([a-z_]+)\{job="\$job"')
SAMPLE = re.compile(r"(\w+)(?:\{(.*)\})? (\S+)")
LABEL = re.compile(r'(\w+)="([^"]*)"')


@pytest.fixture(scope="module")
def cluster():
    """Three nodes that serve HTTP on free ports."""
    if from_environment():
        pytest.skip("needs nodes of its own")
    http = {"admin.enableServer": None, "admin.serverPort": "0", "admin.serverAddress": "127.0.0.1"}
    with Cluster(settings=http) as nodes:
        yield nodes


def samples(node):
    """The labels and value of every sample that a node reports, by name."""
    with urllib.request.urlopen(f"http://{node.http}/metrics", timeout=30) as page:
        lines = page.read().decode().splitlines()
    by_name = {}
    for name, labels, value in (SAMPLE.fullmatch(line).groups() for line in lines if not line.startswith("#")):
        by_name.setdefault(name, []).append((dict(LABEL.findall(labels or "")), float(value)))
    return by_name


def total(nodes, name, **wanted):
    """The sum over all nodes, as dashboards compute it."""
    found = [one for node in nodes for one in samples(node).get(name, [])]
    return sum(value for labels, value in found if wanted.items() <= labels.items())


def test_numbers_of_all_nodes_add_up(cluster):
    """There is one controller, each partition and group is reported once, and every record is counted."""
    topic = "metered"
    topics.create(cluster.kafka, topic, partitions=3, copies=3)
    nodes = list(cluster.nodes.values())
    producer = Producer({"bootstrap.servers": cluster.kafka})
    for number in range(300):
        # The sticky partitioner can leave a single record in a partition, and committing it leaves no lag.
        producer.produce(topic, str(number).encode(), partition=number % 3)
    assert producer.flush(30) == 0
    group = f"{topic}-readers"
    reading = {"group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False}
    consumer = Consumer({"bootstrap.servers": cluster.kafka, **reading})
    consumer.subscribe([topic])
    read = wait_until(lambda: consumer.poll(1.0), what="a record")
    assert read.error() is None
    consumer.commit(message=read, asynchronous=False)
    consumer.close()
    client = KazooClient(hosts=cluster.zk)
    client.start(30)
    client.stop()

    assert total(nodes, "kafka_controller_kafkacontroller_activecontrollercount") == 1
    assert total(nodes, "kafka_server_brokertopicmetrics_messagesinpersec", topic=topic) == 300
    assert total(nodes, "kafka_topic_partition_current_offset", topic=topic) == 300
    assert total(nodes, "kafka_topic_partitions", topic=topic) == 3
    assert total(nodes, "kafka_consumergroup_current_offset", consumergroup=group) == read.offset() + 1
    assert total(nodes, "kafka_consumergroup_lag", consumergroup=group) == 99

    reported = set().union(*(samples(node) for node in nodes))
    panels = json.loads(DASHBOARD.read_text())["panels"]
    targets = [target for panel in panels for target in panel.get("targets", [])]
    queried = {name for target in targets for name in QUERIED.findall(target["expr"])}
    assert len(queried) > 20
    assert queried <= reported, queried - reported
