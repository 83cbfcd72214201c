"""The services of compose files for the images of Apache, Confluent and Bitnami, with our image in their place."""

import base64
import hashlib
from pathlib import Path

import pytest
from packages import tool_scripts
from packages.compose import Compose, unpack
from packages.tools import XTASK, needs, run

from harness.paths import server_binary
from harness.waiting import wait_until

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]


def test_without_variables_both_protocols_are_served_and_the_node_is_not_root(bundle):
    with Compose(bundle, ["broker"]) as compose:
        compose.up("broker", {})
        for check in (
            "/opt/kafka/bin/kafka-topics.sh --bootstrap-server localhost:9092 --list --topic __znodes | grep -x __znodes",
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


def test_a_file_is_applied_before_the_container_is_ready(bundle):
    with Compose(bundle, ["broker"]) as compose:
        mounted = compose.folder / "broker/cluster"
        mounted.mkdir(parents=True)
        (mounted / "cluster.yaml").write_text("topics:\n  orders: {records: [{value: apples}]}\n")
        compose.up("broker", {"ZOOLOG_APPLY": "/cluster/cluster.yaml", "ZOOLOG_SAMPLE_RECORDS": "true"}, ["/cluster"])
        check = "wget -q -O /dev/null http://localhost:8080/readyz && (zoolog read orders || true)"
        assert compose.healthy("broker", check) == "apples\n"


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
        compose.healthy("zookeeper", "! zoolog ls /brokers/ids/1 && zoolog rm --yes /secret")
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


def test_the_lines_of_init_scripts_work_with_the_programs_of_the_image(bundle):
    with Compose(bundle, ["broker"]) as compose:
        compose.up("broker", {**tool_scripts.BROKER, "B": "localhost:9092", "Z": "localhost:2181"})
        compose.healthy("broker", "zoolog status")
        tool_scripts.check(lambda line: compose.once("broker", line))
        for line in (
            "/bin/kafka-topics --list && /opt/bitnami/kafka/bin/kafka-topics.sh --list", "timeout 5 nc -z localhost 9092",
            "env A=b nc -z localhost 9092 && /usr/bin/env bash -c true", "timeout 5 sh -c 'nc -z localhost 9092'",
            "kafka-reassign-partitions.sh --list 2>&1 | grep 'zoolog partition'",
        ):
            compose.once("broker", line)


def test_zoolog_finds_the_sql_binary_of_the_image(tmp_path):
    needs("buildah", "umoci", "runc", "ip", "busybox", "bash-static", root=True)
    # Building the real one takes longer than this suite.
    sql = tmp_path / "zoolog-sql"
    sql.write_text('#!/bin/sh\necho "$0"\n')
    archive = run(*XTASK, "package", "image", "--binary", server_binary(), f"--sql={sql}", "--into", tmp_path).splitlines()[-1]
    with Compose(unpack(Path(archive), tmp_path), ["client"]) as compose:
        compose.up("client", {}, command=["sleep", "900"])
        assert compose.once("client", "zoolog sql 'SELECT 1'") == "/usr/bin/zoolog-sql\n"


def test_a_broker_with_one_sasl_listener_and_its_init_service(bundle):
    login = "org.apache.kafka.common.security.plain.PlainLoginModule required username=ann password=secret"
    start = f"echo 'KafkaServer {{ {login} user_ann=secret; }};' > /tmp/jaas.conf && exec /etc/confluent/docker/run"
    client = rf"printf 'security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={login};' > /tmp/client"
    with Compose(bundle, ["zookeeper", "kafka", "init"]) as compose:
        compose.up("zookeeper", {"ZOOKEEPER_CLIENT_PORT": 2181})
        compose.up("kafka", {
            "KAFKA_ZOOKEEPER_CONNECT": "zookeeper:2181", "KAFKA_ADVERTISED_LISTENERS": "SASL_PLAINTEXT://kafka:9093",
            "KAFKA_SECURITY_INTER_BROKER_PROTOCOL": "SASL_PLAINTEXT", "KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL": "PLAIN",
            "KAFKA_SASL_ENABLED_MECHANISMS": "PLAIN", "KAFKA_OPTS": "-Djava.security.auth.login.config=/tmp/jaas.conf",
            "ZOOKEEPER_SASL_ENABLED": "false"}, command=["sh", "-c", start])
        compose.up("init", {}, command=["sleep", "900"])
        create = "kafka-topics --bootstrap-server kafka:9093 --command-config /tmp/client --create --topic t"
        assert compose.once("init", f"{client} && {create}") == "Created topic t.\n"


def test_a_start_script_creates_scram_users_before_the_broker(bundle):
    start = ("kafka-configs --zookeeper zookeeper:2181 --alter --entity-type users --entity-name ann"
             " --add-config 'SCRAM-SHA-256=[password=a],SCRAM-SHA-512=[password=b]'"
             " && kafka-storage format -t x --add-scram 'SCRAM-SHA-256=[name=bob,password=c]' && exec /entrypoint.sh /run.sh")
    with Compose(bundle, ["kafka"]) as compose:
        compose.up("kafka", {
            "KAFKA_LISTENERS": "SASL_PLAINTEXT://:9092", "KAFKA_SECURITY_INTER_BROKER_PROTOCOL": "SASL_PLAINTEXT",
            "KAFKA_SASL_ENABLED_MECHANISMS": "SCRAM-SHA-256,SCRAM-SHA-512",
            "KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL": "SCRAM-SHA-256"}, command=["sh", "-c", start], writable=True)
        for user, bits, password in [("ann", 256, "a"), ("ann", 512, "b"), ("bob", 256, "c")]:
            compose.healthy("kafka", f"ZOOLOG_PASSWORD={password} zoolog topic list --user {user} --mechanism SCRAM-SHA-{bits}")


def test_bitnamis_ensemble_and_broker_keep_their_data_in_their_volumes(bundle):
    names = ["zoo1", "zoo2", "zoo3"]
    with Compose(bundle, [*names, "kafka"]) as compose:
        for number, name in enumerate(names, 1):
            compose.up(name, {"ALLOW_ANONYMOUS_LOGIN": "yes", "ZOO_SERVER_ID": number,
                              "ZOO_SERVERS": ",".join(f"{it}:2888:3888" for it in names)}, ["/bitnami"])
        scripts = compose.folder / "kafka/docker-entrypoint-initdb.d"
        scripts.mkdir(parents=True)
        (scripts / "topics.sh").write_text("kafka-topics.sh --bootstrap-server localhost:9092 --create --topic t &\n")
        compose.up("kafka", {"KAFKA_CFG_ZOOKEEPER_CONNECT": "zoo1:2181,zoo2:2181", "ALLOW_PLAINTEXT_LISTENER": "yes",
                             "KAFKA_BROKER_ID_COMMAND": "echo 7"}, ["/bitnami/kafka", "/docker-entrypoint-initdb.d"],
                   ["/opt/bitnami/scripts/kafka/entrypoint.sh", "/opt/bitnami/scripts/kafka/run.sh"])
        for name in names:
            compose.healthy(name, "/opt/bitnami/scripts/zookeeper/healthcheck.sh && test -d /bitnami/zookeeper/data/__znodes-0")
        assert compose.healthy("kafka", "test -d /bitnami/kafka/data/t-0 && zoolog ls /brokers/ids --zk zoo3") == "7\n"


def test_bitnamis_certificates_secure_a_listener(bundle):
    with Compose(bundle, ["kafka"]) as compose:
        certs = compose.folder / "kafka/bitnami/kafka/config/certs"
        certs.mkdir(parents=True)
        run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=kafka", "-addext",
            "subjectAltName=DNS:kafka", "-keyout", certs / "kafka.keystore.key", "-out", certs / "kafka.keystore.pem")
        (certs / "kafka.truststore.pem").write_bytes((certs / "kafka.keystore.pem").read_bytes())
        compose.up("kafka", {"KAFKA_CFG_LISTENERS": "INTERNAL://kafka:9092", "KAFKA_TLS_TYPE": "PEM",
                             "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP": "INTERNAL:SSL"}, ["/bitnami"])
        client = "cd /bitnami/kafka/config/certs && zoolog topic list -b kafka:9092 --ca kafka.truststore.pem"
        compose.healthy("kafka", f"{client} --cert kafka.keystore.pem --cert-key kafka.keystore.key")
        compose.once("kafka", f"! ({client})")


@pytest.mark.parametrize("users", ["kafka", "kafka,other"])
def test_a_broker_joins_an_authenticating_zookeeper_only_as_its_sole_user(bundle, users):
    with Compose(bundle, ["zookeeper", "kafka"]) as compose:
        compose.up("zookeeper", {"ZOO_ENABLE_AUTH": "yes", "ZOO_SERVER_USERS": users, "ZOO_SERVER_PASSWORDS": users.upper(),
                                 "ZOO_CLIENT_USER": "kafka", "ZOO_CLIENT_PASSWORD": "KAFKA"})
        compose.healthy("zookeeper", "zkServer.sh status && zkCli.sh ls / && ! zoolog ls /")
        broker = {"KAFKA_CFG_ZOOKEEPER_CONNECT": "zookeeper:2181", "KAFKA_ZOOKEEPER_USER": "kafka",
                  "KAFKA_ZOOKEEPER_PASSWORD": "KAFKA"}
        compose.up("kafka", broker)
        assert compose.exit_code("kafka") == 1 and "does not accept this broker" in compose.log("kafka")
        compose.up("kafka", {**broker, "KAFKA_ZOOKEEPER_PROTOCOL": "SASL"})
        if users == "kafka":
            assert compose.healthy("kafka", "zoolog write t x >&2 && zoolog read t") == "x\n"
        else:
            assert compose.exit_code("kafka") == 1 and compose.log("kafka").count("does not accept this broker") == 2
