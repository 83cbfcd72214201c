"""Prometheus, configured from packaging/, scrapes three nodes and evaluates the dashboard and the alert rules."""

import json
import re
import shutil
import subprocess
import urllib.parse
import urllib.request

import pytest
from confluent_kafka import Consumer, TopicPartition
from kazoo.client import KazooClient
from service.monitoring import HTTP, key_store

from harness import ports, topics
from harness.cluster import Cluster
from harness.node import from_environment
from harness.paths import ROOT, TOOLS
from harness.waiting import wait_until

PACKAGING = ROOT / "packaging"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """Three nodes with a topic of one replica, and a group that is 4 records behind in each partition."""
    if from_environment():
        pytest.skip("needs nodes of its own")
    store = key_store(tmp_path_factory.mktemp("keys") / "node.pem", days=90)
    https = {"admin.portUnification": "true", "ssl.quorum.keyStore.location": store}
    with Cluster(settings={**HTTP, **https, "offsets.topic.num.partitions": "1"}) as nodes:
        topics.create(nodes.kafka, "scraped", partitions=3, copies=1)
        for partition in range(3):
            topics.produce(nodes.kafka, "scraped", [(None, b"x")] * 5, partition)
        consumer = Consumer({"bootstrap.servers": nodes.kafka, "group.id": "late"})
        consumer.commit(offsets=[TopicPartition("scraped", partition, 1) for partition in range(3)], asynchronous=False)
        consumer.close()
        client = KazooClient(hosts=nodes.zk)
        client.start(30)
        client.create("/scraped")
        client.stop()
        yield nodes


@pytest.fixture(scope="module")
def query(cluster, tmp_path_factory):
    """Returns the values of an expression, or None until Prometheus responds."""
    program = shutil.which("prometheus") or shutil.which(TOOLS / "prometheus" / "usr" / "bin" / "prometheus")
    assert program, "Prometheus is missing: run the suite by `cargo xtask compat service`"
    directory, address = tmp_path_factory.mktemp("prometheus"), f"127.0.0.1:{ports.block(1)}"
    targets = json.dumps([node.http for node in cluster.nodes.values()])
    settings = (PACKAGING / "prometheus.yml").read_text()
    assert '["localhost:8080"]' in settings
    (directory / "prometheus.yml").write_text(settings.replace('["localhost:8080"]', targets).replace("15s", "1s"))
    shutil.copy(PACKAGING / "alerts.yml", directory)

    def evaluate(expression):
        url = f"http://{address}/api/v1/query?{urllib.parse.urlencode({'query': expression})}"
        try:
            with urllib.request.urlopen(url, timeout=30) as response:
                return [float(sample["value"][1]) for sample in json.load(response)["data"]["result"]]
        except OSError:
            return None

    arguments = ["--config.file=prometheus.yml", "--storage.tsdb.path=data", f"--web.listen-address={address}"]
    with subprocess.Popen([program, *arguments, "--log.level=warn"], cwd=directory) as process:
        yield evaluate
        process.kill()


def test_every_expression_of_the_dashboard_has_values(query):
    wait_until(lambda: query("sum(up)") == [9], 120, "three jobs at three nodes", every=0.5)
    panels = json.loads((PACKAGING / "grafana" / "zoolog.json").read_text())["panels"]
    expressions = [target["expr"] for panel in panels for target in panel.get("targets", [])]
    assert len(expressions) > 20
    for expression in expressions:
        filled = expression.replace("$job", "kafka-broker").replace("$__rate_interval", "1m")
        wait_until(lambda filled=filled: query(filled), 60, filled, every=0.5)


def test_the_nodes_add_up_under_the_labels_of_other_dashboards(query):
    for expression, value in [
        ('count(kafka_server_kafkaserver_brokerstate{job="kafka-broker",env="production"} == 3)', 3),
        ('sum(kafka_controller_kafkacontroller_activecontrollercount{job="kafka-controller"})', 1),
        ('count(zookeeper_leaderuptime{job="zookeeper",kubernetes_pod_name!=""})', 1),
        ('sum(kafka_server_brokertopicmetrics_messagesin_total{job="kafka-broker",topic="scraped"})', 15),
        # The coordinator has a replica of one of the three partitions.
        ('sum(kafka_consumergroup_lag{job="kafka-broker",consumergroup="late"})', 12),
    ]:
        wait_until(lambda expression=expression, value=value: query(expression) == [value], 120, expression, every=0.5)


def test_every_metric_of_the_reference_is_exported(query):
    page = (ROOT / "docs" / "operating" / "metrics.md").read_text()
    tables = page[page.index("## Kafka metrics"):page.index("## Client metrics")]
    first_cells = re.findall(r"^\| (`[^|]*) \|", tables, re.MULTILINE)
    names = [name for cell in first_cells for name in re.findall(r"`([a-z_]+)`", cell)]
    assert len(names) > 30
    for name in names:
        wait_until(lambda name=name: query(name), 60, name, every=0.5)


def test_every_alert_rule_has_data_and_none_holds_for_a_healthy_cluster(query):
    expressions = re.findall(r"^ +expr: (.*)$", (PACKAGING / "alerts.yml").read_text(), re.MULTILINE)
    assert len(expressions) > 10
    for expression in expressions:
        # With `bool`, a comparison returns 0 or 1 instead of dropping the series, so a misspelled name returns nothing.
        comparison, count = re.subn(r" (==|!=|<|>) ", r" \1 bool ", expression)
        assert count == 1, expression
        wait_until(lambda comparison=comparison: query(comparison), 60, comparison, every=0.5)
        # Fsync latency and free space depend on the host that runs the test.
        if "fsynctime" not in expression and "disk_space_low" not in expression:
            wait_until(lambda comparison=comparison: set(query(comparison) or ()) == {0}, 60, comparison, every=0.5)
