"""The services of compose files for apache/kafka, confluentinc/cp-kafka and zookeeper, with our image in their place."""

import base64
import hashlib

import pytest
from packages.compose import Compose

from harness.waiting import wait_until

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]


def test_without_variables_both_protocols_are_served_and_the_node_is_not_root(bundle):
    with Compose(bundle, ["broker"]) as compose:
        compose.up("broker", {})
        for check in (
            "/opt/kafka/bin/kafka-topics.sh --bootstrap-server localhost:9092 --list | grep -x __znodes",
            "kafka-broker-api-versions.sh --bootstrap-server=localhost:9092", "nc -z localhost 9092",
            "nc -vz -w 2 localhost 2181 && ! nc -z localhost 1",
            "bash -c '</dev/tcp/localhost/9092'", "zkServer.sh status | grep standalone", "zkCli.sh ls /",
            "wget -q -O - http://localhost:8080/readyz", "grep -E '^Uid:.1000' /proc/1/status",
            "test $(grep -c 'BEGIN CERTIFICATE' /etc/ssl/certs/ca-certificates.crt) -gt 50",
            "kafka-topics --create --if-not-exists --topic t --partitions 2 --config retention.ms=5000",
            "kafka-topics --describe --topic t | grep 5000", "kafka-topics --delete --if-exists --topic none",
        ):
            compose.healthy("broker", check)
        assert compose.stop("broker") == 0


def test_confluents_zookeeper_and_two_brokers(bundle):
    def broker(number):
        return {
            "KAFKA_BROKER_ID": number, "KAFKA_ZOOKEEPER_CONNECT": "zookeeper:2181", "KAFKA_JMX_PORT": 9101,
            "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT",
            "KAFKA_ADVERTISED_LISTENERS": f"PLAINTEXT://kafka{number}:29092,PLAINTEXT_HOST://localhost:9092",
            "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": 1, "KAFKA_CONFLUENT_SUPPORT_METRICS_ENABLE": "false"}

    def start():
        compose.up("kafka1", broker(1))
        compose.up("kafka2", broker(2))
        compose.up("zookeeper", {
            "ZOOKEEPER_CLIENT_PORT": 2181, "ZOOKEEPER_TICK_TIME": 2000, "KAFKA_OPTS": "-Dzookeeper.4lw.commands.whitelist=ruok"},
            ["/var/lib/zookeeper/data", "/var/lib/zookeeper/log"])
        compose.healthy("zookeeper", "echo ruok | nc localhost 2181 | grep imok && cub zk-ready localhost:2181 30")
        compose.healthy("kafka1", "cub kafka-ready -b kafka1:29092 2 30")

    with Compose(bundle, ["zookeeper", "kafka1", "kafka2"]) as compose:
        start()
        assert compose.healthy("kafka1", "zookeeper-shell zookeeper:2181 ls /brokers/ids").split() == ["1", "2"]
        compose.healthy("kafka1", "kafka-topics --bootstrap-server kafka1:29092 --create --topic t --replication-factor 2")
        compose.healthy("kafka1", "zoolog write t kept --kafka kafka1:29092")
        assert [compose.stop(name) for name in ("kafka1", "kafka2", "zookeeper")] == [0, 0, 0]
        start()
        assert compose.healthy("kafka2", "zoolog read t --kafka kafka2:29092") == "kept\n"
        assert (compose.folder / "zookeeper/var/lib/zookeeper/log/__znodes-0").is_dir()
        # A server that a broker follows calls itself a leader, and still has no list of servers.
        assert compose.stop("kafka1") == 0
        compose.healthy("zookeeper", "echo srvr | nc localhost 2181 | grep 'Mode: leader'")
        compose.up("kafka1", broker(1))
        compose.healthy("kafka1", "cub kafka-ready -b kafka1:29092 2 30")


def test_a_broker_joins_a_standalone_server_whose_config_is_closed(bundle):
    with Compose(bundle, ["zookeeper", "kafka"]) as compose:
        digest = base64.b64encode(hashlib.sha1(b"super:secret").digest()).decode()
        compose.up("zookeeper", {
            "ZOOKEEPER_CLIENT_PORT": 2181, "KAFKA_OPTS": f"-Dzookeeper.DigestAuthenticationProvider.superDigest=super:{digest}"})
        compose.healthy("zookeeper", "ZOOLOG_PASSWORD=secret zoolog set /zookeeper/config --acl ip:10.9.9.9:r --user super")
        compose.healthy("zookeeper", "zoolog ls / && ! zoolog get /zookeeper/config")
        compose.up("kafka", {"KAFKA_BROKER_ID": 1, "KAFKA_ZOOKEEPER_CONNECT": "zookeeper:2181",
                             "KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://kafka:9092"})
        compose.healthy("kafka", "zoolog ls /brokers/ids --zk zookeeper | grep -x 1")


def test_a_standalone_server_with_restricted_znodes_accepts_only_known_brokers(bundle):
    broker = {"KAFKA_BROKER_ID": 1, "KAFKA_ZOOKEEPER_CONNECT": "zookeeper:2181", "KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://kafka:9092"}
    restrict = "zoolog create /secret x --acl ip:10.9.9.9:r"
    with Compose(bundle, ["zookeeper", "kafka"]) as compose:
        compose.up("zookeeper", {"ZOOKEEPER_CLIENT_PORT": 2181})
        compose.healthy("zookeeper", restrict)
        compose.up("kafka", broker)
        wait_until(lambda: "znodes that ACLs protect" in compose.log("zookeeper"), what="the rejection")
        compose.healthy("zookeeper", "! zoolog ls /brokers/ids/1 && zoolog rm /secret")
        compose.healthy("kafka", "zoolog ls /brokers/ids --zk zookeeper | grep -x 1")
        compose.healthy("zookeeper", restrict)
        assert compose.stop("kafka") == 0
        compose.up("kafka", broker)
        compose.healthy("kafka", "zoolog write fruit apple")


def test_an_ensemble_of_three_and_a_broker(bundle):
    names = ["zoo1", "zoo2", "zoo3"]
    servers = " ".join(f"server.{number}={name}:2888:3888;2181" for number, name in enumerate(names, 1))
    with Compose(bundle, [*names, "kafka"]) as compose:
        for number, name in enumerate(names, 1):
            compose.up(name, {"ZOO_MY_ID": number, "ZOO_SERVERS": servers}, ["/data", "/datalog"])
        compose.up("kafka", {
            "KAFKA_BROKER_ID": 1, "KAFKA_ZOOKEEPER_CONNECT": "zoo1:2181,zoo2:2181,zoo3:2181",
            "KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://kafka:9092"})
        assert {compose.healthy(name, "zkServer.sh status") for name in names} == {"Mode: leader\n", "Mode: follower\n"}
        assert compose.healthy("kafka", "zoolog write t x >&2 && zoolog ls /brokers/ids --zk zoo2") == "1001\n"


def test_controllers_apart_from_brokers(bundle):
    common = {
        "CLUSTER_ID": "4L6g3nShT-eMCtK--X86sw", "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
        "KAFKA_INTER_BROKER_LISTENER_NAME": "PLAINTEXT", "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@c1:9093,2@c2:9093"}
    with Compose(bundle, ["c1", "c2", "broker"]) as compose:
        for number in (1, 2):
            compose.up(f"c{number}", {
                **common, "KAFKA_NODE_ID": number, "KAFKA_PROCESS_ROLES": "controller", "KAFKA_LISTENERS": "CONTROLLER://:9093"})
        compose.up("broker", {
            **common, "KAFKA_NODE_ID": 4, "KAFKA_PROCESS_ROLES": "broker",
            "KAFKA_LISTENERS": "PLAINTEXT://:19092,PLAINTEXT_HOST://:9092",
            "KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://broker:19092,PLAINTEXT_HOST://localhost:9092",
            "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT"})
        output = compose.healthy("broker", "kafka-cluster.sh cluster-id --bootstrap-server localhost:9092")
        assert output == f"Cluster ID: {common['CLUSTER_ID']}\n"
        assert compose.healthy("broker", "zoolog write t x >&2 && zoolog read t && zoolog ls /brokers/ids") == "x\n4\n"
