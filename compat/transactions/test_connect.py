"""A Kafka Connect worker with an exactly-once source."""

import json
import subprocess
import urllib.request
from pathlib import Path

import pytest

from harness import java, ports, topics
from harness.paths import jars
from harness.waiting import wait_until
from transactions.clients import TIMEOUT, committed, wait_for

WORKER = """
bootstrap.servers={address}
group.id=connect
listeners=http://127.0.0.1:{port}
exactly.once.source.support=enabled
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
config.storage.topic=connect-configs
offset.storage.topic=connect-offsets
status.storage.topic=connect-status
config.storage.replication.factor=1
offset.storage.replication.factor=1
status.storage.replication.factor=1
offset.storage.partitions=1
status.storage.partitions=1
plugin.discovery=service_load
session.timeout.ms=6000
heartbeat.interval.ms=1000
scheduled.rebalance.max.delay.ms=0
"""


def create_connector(port):
    settings = {"connector.class": "Counting", "exactly.once.support": "required"}
    request = urllib.request.Request(f"http://127.0.0.1:{port}/connectors/counting/config", json.dumps(settings).encode(),
                                     {"Content-Type": "application/json"}, method="PUT")
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=TIMEOUT):
            return True
    except OSError:
        return False


@pytest.mark.parametrize("lives", [1, pytest.param(3, marks=pytest.mark.long)])
@pytest.mark.timeout(600)
def test_a_source_writes_each_number_once_although_its_worker_is_killed(new_node, tmp_path, lives):
    node = new_node().start()
    topics.create(node.kafka, "numbers")
    source = Path(__file__).with_name("Counting.java")
    subprocess.run(["javac", "-proc:none", "-cp", jars("kafka-4.3.1"), "-d", tmp_path, source], check=True)
    services = tmp_path / "META-INF" / "services"
    services.mkdir(parents=True)
    (services / "org.apache.kafka.connect.source.SourceConnector").write_text("Counting\n")
    port = ports.block(1)
    settings = tmp_path / "worker.properties"
    settings.write_text(WORKER.format(address=node.kafka, port=port))
    line = java.command("kafka-4.3.1", "org.apache.kafka.connect.cli.ConnectDistributed", settings, class_path=[tmp_path])
    for life in range(lives):
        before = len(committed(node.kafka, "numbers"))
        worker = subprocess.Popen(line, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        try:
            if life == 0:
                wait_until(lambda: create_connector(port), 3 * TIMEOUT, "the worker", every=0.5)
            numbers = wait_for(node.kafka, "numbers", before + 200, timeout=3 * TIMEOUT)
        finally:
            worker.kill()
            worker.wait()
        assert numbers == [str(number) for number in range(len(numbers))]
