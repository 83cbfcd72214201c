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
