"""What the Kafka modules of Testcontainers do in a container: Java 2.0, Python 4.16 and Go 0.45.

Each copies a start script into a container that waits for it, and then waits for a message in the log.
"""

import re

import pytest
from packages.compose import SECONDS, Compose

from harness.waiting import wait_until

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]

DOCKER = "/etc/confluent/docker"
WITH_ZOOKEEPER = {
    "KAFKA_LISTENERS": "PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092", "KAFKA_INTER_BROKER_LISTENER_NAME": "BROKER",
    "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT", "KAFKA_BROKER_ID": 1,
    "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": 1, "KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS": 1,
    "KAFKA_LOG_FLUSH_INTERVAL_MESSAGES": 2**63 - 1, "KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS": 0}
WITH_KRAFT = {
    **WITH_ZOOKEEPER, "KAFKA_LISTENERS": WITH_ZOOKEEPER["KAFKA_LISTENERS"] + ",CONTROLLER://0.0.0.0:9094", "KAFKA_NODE_ID": 1,
    "KAFKA_PROCESS_ROLES": "broker,controller", "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
    "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@localhost:9094", "KAFKA_REST_BOOTSTRAP_SERVERS": "PLAINTEXT://0.0.0.0:9093"}
ZOOKEEPER = [
    r"printf 'clientPort=2181\ndataDir=/var/lib/zookeeper/data\ndataLogDir=/var/lib/zookeeper/log\n' > zookeeper.properties",
    "zookeeper-server-start zookeeper.properties &", "export KAFKA_ZOOKEEPER_CONNECT=localhost:2181"]
FORMAT = [
    f"sed -i /KAFKA_ZOOKEEPER_CONNECT/d {DOCKER}/configure",
    f"echo 'kafka-storage format --ignore-formatted -t \"$(kafka-storage random-uuid)\" -c properties' >> {DOCKER}/configure"]
NO_CHECKS = f"echo > {DOCKER}/ensure"
STEPS = [f". {DOCKER}/bash-config", f"{DOCKER}/configure", f"{DOCKER}/launch"]
RUNNING, STARTED = "Transitioning from RECOVERY to RUNNING", r"\[KafkaServer id=\d+\] started"
MODULES = {
    "java-apache": (WITH_KRAFT, ["/etc/kafka/docker/run"], RUNNING),
    "java-confluent": (WITH_KRAFT, [*FORMAT, NO_CHECKS, f"{DOCKER}/run"], RUNNING),
    "java-zookeeper": (WITH_ZOOKEEPER, [NO_CHECKS, *ZOOKEEPER, f"{DOCKER}/run"], STARTED),
    "python-zookeeper": (WITH_ZOOKEEPER, [*ZOOKEEPER, *STEPS], STARTED),
    "python-kraft": (WITH_KRAFT, [*FORMAT, *STEPS], "Kafka Server started"),
    "go": (WITH_KRAFT, [*FORMAT, NO_CHECKS, *STEPS], RUNNING),
}


@pytest.mark.parametrize("module", MODULES)
def test_the_start_script_of_a_module_starts_a_broker(bundle, module):
    variables, steps, message = MODULES[module]
    advertise = "export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://broker:9093,BROKER://$(hostname -i):9092"
    with Compose(bundle, ["broker", "client"]) as compose:
        compose.up("broker", variables, command=["sh", "-c", "until [ -f /tmp/start ]; do sleep 0.1; done; sh /tmp/start"],
                   writable=True)
        script = compose.folder / "broker/tmp/script"
        script.write_text("\n".join([advertise, *steps]))
        script.rename(script.with_name("start"))
        wait_until(lambda: re.search(message, compose.log("broker")), SECONDS, message)
        assert "not found" not in compose.log("broker")
        compose.up("client", {}, command=["sleep", "900"])
        compose.once("client", "zoolog write t x -b broker:9093")
        assert compose.once("client", "zoolog read t --group g -n 1 -b broker:9093") == "x\n"
