"""A cluster with a bucket, SASL and an authorizer, and its clients."""

import http.client
import json
import time
from collections.abc import Iterable, Mapping
from contextlib import closing
from functools import cached_property
from typing import Any, Self

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from harness.bucket import SHORT_INTERVALS, Bucket
from harness.cluster import Cluster
from harness.command import Zoolog
from harness.waiting import wait_until
from security.rolling import AUTHORIZER, plain

WAIT = 60
TOPIC = "events"
RECORD_BYTES = 10_000
# Ten records fill a segment, and only the active segment stays on the disk.
TIERED = {"remote.storage.enable": "true", "local.retention.bytes": "1", "internal.segment.bytes": "105000"}
SETTINGS = SHORT_INTERVALS | AUTHORIZER | plain("SASL_PLAINTEXT", "admin", "admin", "app") | {
    "super.users": "User:admin",
    "inter.broker.listener.name": "SASL_PLAINTEXT",
    "advertised.listeners": None,
    "admin.enableServer": "true",
    "admin.serverAddress": "127.0.0.1",
    "admin.serverPort": "0",
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
}


def value(number: int) -> bytes:
    """The value of a record."""
    return (b"%d " % number * RECORD_BYTES)[:RECORD_BYTES]


class TieredCluster(Cluster):
    """The user `admin` is a super user, and `app` has no ACLs."""

    def __init__(self, bucket: Bucket, count: int = 3, settings: Mapping[str, object] | None = None) -> None:
        super().__init__(count, {**SETTINGS, **bucket.settings, **(settings or {})})
        for node in self.nodes.values():
            node.settings["listeners"] = f"SASL_PLAINTEXT://{node.kafka}"
        properties = self.folder / "client.properties"
        properties.write_text("".join(f"{key}={text}\n" for key, text in self.config().items()))
        self.zoolog = Zoolog(ZOOLOG_KAFKA=self.kafka, ZOOLOG_COMMAND_CONFIG=str(properties))

    def __enter__(self) -> Self:
        """Starts the nodes."""
        super().__enter__()
        return self

    def __exit__(self, *_: object) -> None:
        """Stops the nodes. Pytest shows their logs if the test has failed."""
        print(self.said())
        vars(self).pop("admin", None)
        self.close()

    def config(self, user: str = "admin") -> dict[str, Any]:
        """The settings of a librdkafka client."""
        sasl = {"sasl.mechanism": "PLAIN", "sasl.username": user, "sasl.password": f"{user}-secret"}
        return {"bootstrap.servers": self.kafka, "security.protocol": "SASL_PLAINTEXT", "log_level": 0} | sasl

    @cached_property
    def admin(self) -> AdminClient:
        """An admin client."""
        return AdminClient(self.config())

    def create(self, config: Mapping[str, str] = TIERED, replicas: Iterable[int] = (), topic: str = TOPIC) -> None:
        """Creates a topic with one partition, by default on all nodes and led by node 1."""
        wait_until(lambda: len(self.admin.list_topics(timeout=WAIT).brokers) == len(self.ids), WAIT)
        new = NewTopic(topic, 1, replica_assignment=[list(replicas) or self.ids], config=dict(config))
        self.admin.create_topics([new])[topic].result(WAIT)

    def producer(self, settings: Mapping[str, object] | None = None) -> Producer:
        """An idempotent producer with at most five records in a batch."""
        return Producer({**self.config(), "enable.idempotence": True, "batch.num.messages": 5, **(settings or {})})

    def produce(self, numbers: range, producer: Producer | None = None, topic: str = TOPIC) -> None:
        """Writes records and requires an acknowledgement for each."""
        producer = self.producer({"enable.idempotence": False, "max.in.flight": 1}) if producer is None else producer
        errors: list[KafkaError | None] = []
        for number in numbers:
            producer.produce(topic, value(number), on_delivery=lambda error, _: errors.append(error))
        producer.flush(WAIT)
        assert errors == [None] * len(numbers)

    def consumer(self, start: int = OFFSET_BEGINNING, user: str = "admin", isolation: str = "read_committed") -> Consumer:
        """A consumer for which OFFSET_OUT_OF_RANGE is an error."""
        consumer = Consumer(self.config(user) | {
            "group.id": "reader", "enable.auto.commit": False, "auto.offset.reset": "error", "enable.partition.eof": True,
            "isolation.level": isolation, "check.crcs": True, "fetch.wait.max.ms": 20,
        })
        consumer.assign([TopicPartition(TOPIC, 0, start)])
        return consumer

    def local_start(self, number: int) -> int:
        """The first offset on a node's disk."""
        return min((int(path.stem) for path in self.nodes[number].data.glob(f"{TOPIC}-0/*.log")), default=-1)

    def wait_tiered(self, offset: int, *numbers: int) -> None:
        """Waits until the records before `offset` have left the disks of these nodes, or of all."""
        wait_until(lambda: min(map(self.local_start, numbers or self.ids)) >= offset, WAIT, f"a local log start of {offset}")

    @staticmethod
    def now() -> int:
        """A time in milliseconds that is after all earlier events and before all later ones."""
        start = time.time()
        wait_until(lambda: time.time() > start + 0.004, WAIT)
        return int(start * 1000) + 2

    def log(self, number: int = 1) -> str:
        """Everything that a node has logged."""
        return str((self.nodes[number].folder / "stderr.txt").read_text())

    def http(self, path: str, body: object = None, number: int = 1, token: str = "", status: int = 200) -> str:
        """The body of a response from the admin port."""
        headers = {"Content-Type": "application/json"} | ({"Authorization": f"Bearer {token}"} if token else {})
        with closing(http.client.HTTPConnection(str(self.nodes[number].http), timeout=WAIT)) as connection:
            connection.request("GET" if body is None else "POST", path, None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            text = response.read().decode()
        assert response.status == status, text
        return text

    def console(self, call: str, number: int = 1, user: str = "admin", status: int = 200, **body: object) -> Any:
        """Logs in and calls the console's API."""
        login = json.loads(self.http("/console/api/login", {"name": user, "password": f"{user}-secret"}, number))
        return json.loads(self.http(f"/console/api/{call}", body, number, login["token"], status))


def wait_problem(cluster: TieredCluster, text: str) -> None:
    """Waits until `zoolog status` fails and prints a text."""

    def is_shown() -> bool:
        done = cluster.zoolog.run("status", code=None)
        return done.returncode == 1 and text in (done.stdout + done.stderr).decode()

    wait_until(is_shown, WAIT, f"the problem: {text}", every=0.1)


def read(consumer: Consumer) -> list[int]:
    """Verifies the records up to the end of the partition, returns their numbers and closes the consumer."""
    numbers: list[int] = []
    with closing(consumer):
        while (record := consumer.poll(WAIT)) is not None:
            if error := record.error():
                if error.code() == KafkaError._PARTITION_EOF:
                    return numbers
                raise KafkaException(error)
            numbers.append(int((record.value() or b"").partition(b" ")[0]))
            assert record.value() == value(numbers[-1])
    raise AssertionError(f"no record after {numbers[-1:]}")
