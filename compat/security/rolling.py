"""Three nodes whose inter-node security changes one restart at a time, and a transactional producer that runs meanwhile."""

import threading
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource
from confluent_kafka.cimpl import NewTopic

from harness import ports
from harness.cluster import Cluster
from harness.waiting import wait_until
from security.authority import Authority

WAIT = 60
IDS = (1, 2, 3)
TOPIC = "payments"
AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
# The test's clients use PLAINTEXT.
PROTOCOLS = {
    "PLAINTEXT": "PLAINTEXT",
    "OLD": "PLAINTEXT",
    "TLS": "SSL",
    "SASL": "SASL_PLAINTEXT",
    "CONTROLLER": "PLAINTEXT",
    "CONTROLLER_TLS": "SSL",
    "CONTROLLER_SASL": "SASL_PLAINTEXT",
}

# A value may be a function of the node ID. None removes the key.
Settings = Mapping[str, object]


def plain(listener: str, username: str, *users: str) -> dict[str, object]:
    """The PLAIN entry of a listener: the node's own account, and the accounts that it accepts."""
    options = f'username="{username}" password="{username}-secret" ' + " ".join(f'user_{it}="{it}-secret"' for it in users)
    return {
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "sasl.mechanism.controller.protocol": "PLAIN",
        f"listener.name.{listener.lower()}.plain.sasl.jaas.config": (
            f"org.apache.kafka.common.security.plain.PlainLoginModule required {options};"
        ),
    }


def mutual_tls(signer: Authority, trusted: Path | None = None) -> dict[str, object]:
    """A certificate for each node, and the trust store."""
    return {
        "ssl.keystore.location": {number: signer.sign(f"node{number}").with_suffix(".pem") for number in IDS}.get,
        "ssl.truststore.location": trusted or signer.file,
        "ssl.client.auth": "required",
    }


class RollingCluster(Cluster):
    """A cluster with a reserved port for each listener in `PROTOCOLS`."""

    def __init__(self) -> None:
        super().__init__(3, {
            "listener.security.protocol.map": ",".join(f"{name}:{protocol}" for name, protocol in PROTOCOLS.items()),
            "transaction.state.log.num.partitions": 1,
            "transaction.state.log.replication.factor": 3,
            "offsets.topic.num.partitions": 1,
        })
        self.first_port = ports.block(len(IDS) * len(PROTOCOLS))
        self.committed: list[bytes] = []
        self.check_producer: Callable[[], object] = lambda: None

    def endpoint(self, number: int, listener: str) -> str:
        """`host:port` of a node's listener."""
        if listener == "PLAINTEXT":
            return str(self.address(number, "kafka"))
        return f"127.0.0.1:{self.first_port + (number - 1) * len(PROTOCOLS) + list(PROTOCOLS).index(listener)}"

    def listeners(self, *names: str, brokers: str, quorum: str) -> dict[str, object]:
        """Settings that open the inter-broker listener, the quorum's listener and `names`."""
        opened = list(dict.fromkeys([quorum, brokers, *names, "PLAINTEXT"]))
        return {
            "listeners": lambda number: ",".join(f"{name}://{self.endpoint(number, name)}" for name in opened),
            "advertised.listeners": None,
            "inter.broker.listener.name": brokers,
            "controller.listener.names": ",".join(name for name in opened if name.startswith("CONTROLLER")) or None,
            "controller.quorum.voters": ",".join(f"{number}@{self.endpoint(number, quorum)}" for number in IDS),
        }

    def configure(self, number: int, settings: Settings) -> None:
        """Changes the settings of a node's next start."""
        self.nodes[number].settings |= {key: value(number) if callable(value) else value for key, value in settings.items()}

    def begin(self, settings: Settings) -> None:
        """Starts all nodes and creates a topic with one partition led by each."""
        for number in IDS:
            self.configure(number, settings)
        self.start()
        admin = self.admin()
        wait_until(lambda: len(admin.list_topics(timeout=WAIT).brokers) == len(IDS), WAIT)
        admin.create_topics([NewTopic(TOPIC, 3, replica_assignment=[[1, 2, 3], [2, 3, 1], [3, 1, 2]])])[TOPIC].result(WAIT)

    def admin(self) -> AdminClient:
        """An anonymous admin client."""
        return AdminClient({"bootstrap.servers": self.kafka, "log_level": 0})

    def alter(self, number: int, listener: str, settings: Settings) -> None:
        """Sets dynamic keys of one broker's listener."""
        entries = [
            ConfigEntry(f"listener.name.{listener.lower()}.{key}", str(value), incremental_operation=AlterConfigOpType.SET)
            for key, value in settings.items()
        ]
        admin, broker = self.admin(), ConfigResource("broker", str(number), incremental_configs=entries)
        admin.incremental_alter_configs([broker])[broker].result(WAIT)

    def log(self, number: int) -> str:
        """Everything that a node has logged."""
        return str((self.nodes[number].folder / "stderr.txt").read_text())

    def roll(self, settings: Settings) -> None:
        """Restarts the nodes in turn. Each must rejoin the quorum and every ISR, and transactions must commit."""
        for number in IDS:
            self.restart(number, settings)

    def restart(self, number: int, settings: Settings, kill: bool = False) -> None:
        """One step of `roll`."""
        if kill:
            self.kill(number)
        else:
            assert self.terminate(number) == 0
        self.configure(number, settings)
        self.start_node(number)
        self.wait_whole()
        self.wait_for_commits()
        self.wait_in_sync()

    def wait_for_commits(self) -> None:
        """Waits until a transaction that begins from now on has committed."""
        count = len(self.committed) + 2
        wait_until(lambda: self.check_producer() or len(self.committed) >= count, WAIT, "two commits")

    @contextmanager
    def transactions(self) -> Iterator[None]:
        """Runs the producer, then checks that every partition has exactly the committed records. No transaction may fail."""
        stop = threading.Event()
        with ThreadPoolExecutor(1) as pool:
            running = pool.submit(self._produce, stop)
            self.check_producer = lambda: running.done() and running.result()
            try:
                self.wait_for_commits()
                yield
            finally:
                stop.set()
            running.result()
        assert self._consume() == [self.committed] * 3

    def _produce(self, stop: threading.Event) -> None:
        settings = {"transactional.id": "till", "reconnect.backoff.max.ms": "200", "log_level": "0"}
        producer = Producer({"bootstrap.servers": self.kafka, **settings})
        producer.init_transactions(WAIT)
        while not stop.wait(0.05):
            value = str(len(self.committed)).encode()
            producer.begin_transaction()
            for partition in range(3):
                producer.produce(TOPIC, value, partition=partition)
            producer.commit_transaction(WAIT)
            self.committed.append(value)

    def _consume(self) -> list[list[bytes | None]]:
        consumer = Consumer({"bootstrap.servers": self.kafka, "group.id": "audit", "enable.auto.commit": False})
        consumer.assign([TopicPartition(TOPIC, partition, OFFSET_BEGINNING) for partition in range(3)])
        read: list[list[bytes | None]] = [[], [], []]

        def has_read_all() -> bool:
            for message in consumer.consume(1000, 0.1):
                if message.error():
                    raise KafkaException(message.error())
                read[message.partition() or 0].append(message.value())
            return all(self.committed[-1] in values for values in read)

        try:
            wait_until(has_read_all, WAIT)
        finally:
            consumer.close()
        return read
