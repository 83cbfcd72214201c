"""Clients that keep working while their servers change, and record what was acknowledged."""

import itertools
import threading
import time
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    NewTopic,
    ResourcePatternType,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)
from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionLoss

from harness.waiting import wait_until

TIMEOUT = 150.0
PAUSE = 0.01
# Short reconnect delays.
QUICK = {"reconnect.backoff.max.ms": 300, "topic.metadata.refresh.interval.ms": 2000, "log_level": 0}


def connected(hosts: str) -> KazooClient:
    """A client whose session outlasts the start of a JVM on a busy host."""
    # Apache's server does not respond while it starts, and kazoo gives each address an equal share of the timeout.
    client = KazooClient(hosts=",".join([hosts] * 12), timeout=100, connection_retry={"max_tries": -1, "max_delay": 0.3})
    client.start(timeout=TIMEOUT)
    return client


def dump(client: KazooClient, path: str) -> dict[str, Any]:
    """Data, stat and ACL of a znode and of all below it."""
    found = {path: (*client.get(path), client.get_acls(path)[0])}
    for child in client.get_children(path):
        found |= dump(client, f"{path.rstrip('/')}/{child}")
    return found


def results(futures: dict[Any, Any]) -> list[Any]:
    """The results of an admin client's calls."""
    return [future.result(TIMEOUT) for future in futures.values()]


def create(servers: str, topic: str, replicas: int = 1) -> None:
    """Creates a topic of three partitions with a setting of its own, once there are enough brokers."""
    admin = AdminClient({"bootstrap.servers": servers, **QUICK})

    def has_brokers() -> bool:
        try:
            return len(admin.list_topics(timeout=2).brokers) >= replicas
        except KafkaException:
            return False

    wait_until(has_brokers, TIMEOUT, "the brokers", every=0.3)
    results(admin.create_topics([NewTopic(topic, 3, replicas, config={"retention.ms": "123456789"})]))


def protect(servers: str, user: str) -> None:
    """Gives a user a password and an ACL."""
    admin = AdminClient({"bootstrap.servers": servers, **QUICK})
    rule = (ResourceType.TOPIC, "or", ResourcePatternType.PREFIXED, f"User:{user}", "*", AclOperation.READ)
    results(admin.create_acls([AclBinding(*rule, AclPermissionType.DENY)]))
    password = UserScramCredentialUpsertion(user, ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096), b"secret")
    results(admin.alter_user_scram_credentials([password]))


class Worker:
    """A thread that takes steps until it is ended. What goes wrong in it fails the test."""

    def __init__(self) -> None:
        self.acknowledged: list[Any] = []
        self.errors: list[object] = []
        self.ending = threading.Event()
        self.thread = threading.Thread(target=self.run, daemon=True)

    def step(self, number: int) -> None:
        """One piece of work."""
        raise NotImplementedError

    def run(self) -> None:
        """The thread."""
        try:
            for number in itertools.takewhile(lambda _: not self.ending.is_set(), itertools.count()):
                self.step(number)
        except Exception as error:
            self.errors.append(error)

    def progress(self, count: int) -> None:
        """Waits until so many more were acknowledged."""
        due = len(self.acknowledged) + count
        wait_until(lambda: self.errors or len(self.acknowledged) >= due, TIMEOUT, f"{count} more of {type(self).__name__}")
        assert not self.errors, self.errors

    def end(self) -> None:
        """Takes no more steps."""
        self.ending.set()
        self.thread.join(TIMEOUT)
        assert not self.thread.is_alive() and not self.errors, self.errors


class Creator(Worker):
    """Creates sequential znodes below /load, and changes and deletes others meanwhile."""

    def __init__(self, client: KazooClient):
        super().__init__()
        self.client = client
        client.ensure_path("/load")
        self.thread.start()

    def step(self, number: int) -> None:
        """One multi."""
        multi = self.client.transaction()
        multi.create("/load/n-", str(number).encode(), sequence=True)
        multi.create("/load/gone")
        multi.set_data("/load", str(number).encode())
        multi.delete("/load/gone")
        try:
            self.acknowledged.append((multi.commit()[0], str(number).encode()))
        except ConnectionLoss:
            time.sleep(PAUSE)

    def assert_nothing_is_lost(self, client: KazooClient) -> None:
        """Every acknowledged znode is there, and later ones have higher numbers and zxids."""
        client.sync("/")
        found = [response.get() for response in [client.get_async(path) for path, _ in self.acknowledged]]
        assert [data for data, _ in found] == [data for _, data in self.acknowledged]
        for rising in ([stat.czxid for _, stat in found], [path for path, _ in self.acknowledged]):
            assert rising == sorted(set(rising))


class Sender(Worker):
    """An idempotent producer."""

    def __init__(self, servers: str, topic: str):
        super().__init__()
        self.topic = topic
        self.producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True, **QUICK})
        self.thread.start()

    def step(self, number: int) -> None:
        """One record."""
        if len(self.producer) < 50:
            self.producer.produce(self.topic, str(number), str(number), on_delivery=self.delivered)
        self.producer.poll(0)
        time.sleep(PAUSE)

    def delivered(self, error: KafkaError | None, record: Any) -> None:
        """Records the position of an acknowledged record."""
        if error:
            self.errors.append(error)
        else:
            self.acknowledged.append((record.partition(), record.offset(), record.value()))

    def end(self) -> None:
        """Also waits for the last responses."""
        super().end()
        assert self.producer.flush(TIMEOUT) == 0 and not self.errors, self.errors


class Member(Worker):
    """A member of a group, which commits by itself; `acknowledged` is what it has read."""

    def __init__(self, servers: str, topic: str):
        super().__init__()
        group = {"group.id": "g", "auto.offset.reset": "earliest", "auto.commit.interval.ms": 200, "heartbeat.interval.ms": 500}
        self.consumer = Consumer({"bootstrap.servers": servers, **group, **QUICK})
        self.consumer.subscribe([topic])
        self.thread.start()

    def step(self, number: int) -> None:
        """One poll."""
        record = self.consumer.poll(0.1)
        if record is not None and not record.error():
            self.acknowledged.append((record.partition(), record.offset(), record.value()))

    def end(self) -> None:
        """Leaves the group, too."""
        super().end()
        self.consumer.close()


def records_of(servers: str, topic: str, isolation: str = "read_committed") -> list[tuple[int, int, bytes]]:
    """All records of a topic, sorted."""
    settings = {"group.id": "nobody", "enable.partition.eof": True, "enable.auto.commit": False, "isolation.level": isolation}
    consumer = Consumer({"bootstrap.servers": servers, **settings, **QUICK})
    try:
        unread = set(consumer.list_topics(topic, TIMEOUT).topics[topic].partitions)
        consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in unread])
        found: list[Any] = []
        while unread:
            record: Any = consumer.poll(TIMEOUT)
            assert record is not None, f"the partitions {unread} of {topic} have no end"
            if not record.error():
                found.append((record.partition(), record.offset(), record.value()))
            elif record.error().code() == KafkaError._PARTITION_EOF:
                unread.discard(record.partition())
        return sorted(found)
    finally:
        consumer.close()
