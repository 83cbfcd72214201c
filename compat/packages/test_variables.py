"""`zoolog serve --env` with the variables of the other images, without a container."""

from harness import ports
from harness.command import Zoolog

SERVE = ("serve", "--env", "--override", "admin.enableServer=false")


def test_a_broker_is_configured_as_apaches_image_is(tmp_path):
    port, cluster = ports.block(2), "MkU3OEVBNTcwNTJENDM2Qk"
    image = Zoolog(
        CLUSTER_ID=cluster, KAFKA_NODE_ID="7", KAFKA_PROCESS_ROLES="broker,controller", KAFKA_LOG_DIRS=str(tmp_path),
        KAFKA_LISTENERS=f"PLAINTEXT://localhost:{port},CONTROLLER://localhost:{port + 1}", KAFKA_NUM_PARTITIONS="3",
        KAFKA_CONTROLLER_LISTENER_NAMES="CONTROLLER", KAFKA_CONTROLLER_QUORUM_VOTERS=f"7@localhost:{port + 1}",
        KAFKA_PORT="tcp://10.0.0.1:9092", KAFKA_HEAP_OPTS="-Xmx1g")
    zoolog = Zoolog(ZOOLOG_KAFKA=f"localhost:{port}")
    with image.start(*SERVE, "--override", "clientPort=") as broker:
        broker.until("ready")
        status = zoolog.json("status")
        assert (status["cluster"], status["brokers"]) == (cluster, [7])
        zoolog("topic", "create", "t")
        assert zoolog.json("topic", "list")[0]["partitions"] == 3


def test_a_broker_waits_for_its_zookeeper_and_joins_it(tmp_path):
    port = ports.block(4)
    zookeeper = Zoolog(
        ZOO_MY_ID="1", ZOO_SERVERS=f"server.1=localhost:{port + 1}:{port + 2};127.0.0.1:{port}", ZOO_STANDALONE_ENABLED="false",
        ZOO_DATA_DIR=str(tmp_path / "data"), ZOO_DATA_LOG_DIR=str(tmp_path / "datalog"))
    kafka = Zoolog(
        KAFKA_BROKER_ID="1", KAFKA_ZOOKEEPER_CONNECT=f"localhost:{port}/kafka", KAFKA_LOG_DIRS=str(tmp_path / "kafka"),
        KAFKA_LISTENERS=f"PLAINTEXT://localhost:{port + 3}")
    zoolog = Zoolog(ZOOLOG_ZK=f"localhost:{port}", ZOOLOG_KAFKA=f"localhost:{port + 3}")
    for value in ("first", "again"):
        with kafka.start(*SERVE) as broker, zookeeper.start(*SERVE) as server:
            assert not any(line.startswith("kafka listening") for line in server.until("ready"))
            broker.until("ready")
            zoolog("write", "t", value)
            assert zoolog("ls", "/kafka/brokers/ids") == "1001\n"
            assert zoolog("read", "t").split() in (["first"], ["first", "again"]) and value in zoolog("read", "t")
            assert (broker.interrupt(), server.interrupt()) == (0, 0)


def test_variables_configure_the_bucket(bucket, tmp_path):
    address = f"localhost:{ports.block(1)}"
    image = Zoolog(
        KAFKA_LOG_DIRS=str(tmp_path), KAFKA_LISTENERS=f"PLAINTEXT://{address}", KAFKA_REMOTE_LOG_STORAGE_URL=bucket.url,
        KAFKA_REMOTE_LOG_STORAGE_S3_SECRET_ACCESS_KEY="unused", **bucket.variables)
    with image.start(*SERVE, "--override", "clientPort=") as broker:
        broker.until("ready")
        assert Zoolog(ZOOLOG_KAFKA=address).json("topic", "create", "t", "remote.storage.enable=true")["created"]


def zookeeper_variables(port, directory):
    """An ensemble of one server, because the quorum port of a standalone one is fixed."""
    return {"ZOO_MY_ID": "1", "ZOO_SERVERS": f"server.1=localhost:{port + 1}:{port + 2};127.0.0.1:{port}",
            "ZOO_STANDALONE_ENABLED": "false", "ZOO_DATA_DIR": str(directory / "zookeeper")}


def logs_in(address, mechanism, user, password):
    zoolog = Zoolog(ZOOLOG_KAFKA=address, ZOOLOG_USER=user, ZOOLOG_PASSWORD=password)
    return zoolog.run("write", "t", "x", "--mechanism", mechanism, code=None).returncode == 0


def test_brokers_with_sasl_between_them_join_a_zookeeper_without_authentication(tmp_path):
    port = ports.block(5)
    jaas = tmp_path / "server.conf"
    jaas.write_text('KafkaServer { org.apache.kafka.common.security.plain.PlainLoginModule required '
                    'username="ann" password="secret" user_ann="secret"; };')

    def broker(number):
        return Zoolog(
            KAFKA_BROKER_ID=str(number), KAFKA_ZOOKEEPER_CONNECT=f"localhost:{port}", KAFKA_LOG_DIRS=str(tmp_path / str(number)),
            KAFKA_LISTENERS=f"SASL_PLAINTEXT://localhost:{port + number}", KAFKA_SECURITY_INTER_BROKER_PROTOCOL="SASL_PLAINTEXT",
            KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL="PLAIN", KAFKA_SASL_ENABLED_MECHANISMS="PLAIN",
            KAFKA_OPTS=f"-Djava.security.auth.login.config={jaas}").start(*SERVE)

    with Zoolog(**zookeeper_variables(port, tmp_path)).start(*SERVE), broker(3) as first, broker(4) as second:
        first.until("ready")
        second.until("ready")
        address = f"localhost:{port + 3}"
        ann = Zoolog(ZOOLOG_KAFKA=address, ZOOLOG_USER="ann", ZOOLOG_PASSWORD="secret")
        ann("topic", "create", "t", "--replicas", 2, "min.insync.replicas=2", "--mechanism", "PLAIN")
        assert logs_in(address, "PLAIN", "ann", "secret") and not logs_in(address, "PLAIN", "ann", "wrong")


def test_a_broker_stops_if_the_quorum_port_rejects_it_and_joins_with_an_account(tmp_path):
    port = ports.block(4)
    zookeeper = Zoolog(
        **zookeeper_variables(port, tmp_path), ZOO_ENABLE_AUTH="yes", ZOO_SERVER_USERS="ann,bob", ZOO_SERVER_PASSWORDS="a,b",
        ZOO_ENABLE_QUORUM_AUTH="yes", ZOO_QUORUM_LEARNER_USER="ann", ZOO_QUORUM_LEARNER_PASSWORD="a",
        ZOO_QUORUM_SERVER_USERS="ann", ZOO_QUORUM_SERVER_PASSWORDS="a")

    def broker(user, password):
        return Zoolog(
            KAFKA_CFG_ZOOKEEPER_CONNECT=f"localhost:{port}", KAFKA_CFG_LOG_DIRS=str(tmp_path / "kafka"),
            KAFKA_CFG_LISTENERS=f"PLAINTEXT://localhost:{port + 3}", KAFKA_ZOOKEEPER_PROTOCOL="SASL", KAFKA_ZOOKEEPER_USER=user,
            KAFKA_ZOOKEEPER_PASSWORD=password)

    with zookeeper.start(*SERVE) as server:
        server.until("ready")
        Zoolog(ZOOLOG_ZK=f"localhost:{port}").fails(1, "ls", "/")
        assert "the quorum port does not accept this broker" in broker("bob", "b").fails(1, *SERVE)
        with broker("ann", "a").start(*SERVE) as node:
            node.until("ready")
            Zoolog(ZOOLOG_KAFKA=f"localhost:{port + 3}")("write", "t", "x")


def test_bitnamis_users_log_in_with_every_mechanism_and_their_current_passwords(tmp_path):
    port = ports.block(2)
    address = f"localhost:{port}"
    for password in ("first", 'se"co\\nd'):
        image = Zoolog(
            KAFKA_CFG_NODE_ID="0", KAFKA_CFG_PROCESS_ROLES="controller,broker", KAFKA_CFG_LOG_DIRS=str(tmp_path),
            KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=f"0@:{port + 1}", KAFKA_CFG_CONTROLLER_LISTENER_NAMES="CONTROLLER",
            KAFKA_CFG_LISTENERS=f"INTERNAL://{address},CONTROLLER://localhost:{port + 1}",
            KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP="INTERNAL:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
            KAFKA_CLIENT_USERS="ann,bob", KAFKA_CLIENT_PASSWORDS=f"other,{password}")
        with image.start(*SERVE, "--override", "clientPort=") as broker:
            broker.until("ready")
            for mechanism in ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"):
                assert logs_in(address, mechanism, "bob", password), mechanism
            assert logs_in(address, "SCRAM-SHA-256", "bob", "first") == (password == "first")
            assert not logs_in(address, "PLAIN", "user", "bitnami")
            assert broker.interrupt() == 0


def test_a_broker_prints_what_testcontainers_waits_for(tmp_path):
    image = Zoolog(KAFKA_NODE_ID="1", KAFKA_LOG_DIRS=str(tmp_path), KAFKA_LISTENERS="PLAINTEXT://localhost:0", RUST_LOG="error")
    with image.start(*SERVE, "--override", "clientPort=") as broker:
        output = "\n".join(broker.until("ready"))
    for message in ("Transitioning from RECOVERY to RUNNING", "[KafkaServer id=1] started", "Kafka Server started"):
        assert message in output
