"""The data that ZooKeeper and Kafka clients write to a released binary."""

import struct
import threading
import time
from dataclasses import dataclass, field
from typing import Any

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, ResourceType
from kazoo.client import KazooClient
from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError
from kazoo.security import make_acl, make_digest_acl

from harness import raw, topics
from harness.waiting import wait_until
from released import batches

CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
GROUP = "released-group"
ROOT = "/released"
CREATE_CONTAINER, CREATE_TTL = 19, 21
CONTAINER, TTL = 4, 5
# 31 years.
TTL_MS = 1_000_000_000_000
SESSION_MS = 600_000

# What a node is started with so that sessions outlive the tests, snapshots are taken, and compaction comes at once.
SETTINGS = {
    "maxSessionTimeout": str(SESSION_MS),
    "zookeeper.extendedTypesEnabled": "true",
    "zookeeper.snapCount": "60",
    "offsets.topic.num.partitions": "3",
    "log.cleaner.backoff.ms": "100",
    "log.retention.ms": "-1",
}


@dataclass
class Kept:
    """What the clients know that cannot be read from the server."""

    sessions: list[dict[str, Any]] = field(default_factory=list)
    producer: dict[str, int] = field(default_factory=dict)
    # Znodes whose creation was acknowledged before the node was killed.
    acknowledged: list[str] = field(default_factory=list)


def client(address: str) -> KazooClient:
    """A started ZooKeeper client."""
    zk = KazooClient(hosts=address, timeout=30)
    zk.start(timeout=30)
    return zk


def _open_session(address: str, paths: list[str]) -> dict[str, Any]:
    """A session that is never closed, with ephemeral znodes."""
    session = raw.Session(address, timeout_ms=SESSION_MS)
    for xid, path in enumerate(paths, 1):
        assert session.call(xid, 1, raw.create_body(path, b"mine", flags=1))[2] == 0, path
    session.close()
    return {"id": session.id, "password": session.password.hex(), "timeout": session.timeout, "ephemerals": paths}


def _of_special_kinds(address: str) -> None:
    """A container and a znode with a time to live, which stay: one has a child, the other a long time."""
    session = raw.Session(address)
    container = raw.create_body(f"{ROOT}/container", b"c", flags=CONTAINER)
    assert session.call(1, CREATE_CONTAINER, container)[2] == 0
    assert session.call(2, 1, raw.create_body(f"{ROOT}/container/child"))[2] == 0
    ttl = raw.create_body(f"{ROOT}/ttl", b"t", flags=TTL) + struct.pack(">q", TTL_MS)
    assert session.call(3, CREATE_TTL, ttl)[2] == 0
    assert session.call(4, -11)[2] == 0
    session.close()


def znodes(address: str, kept: Kept) -> None:
    """Znodes of every kind, a quota, and sessions that stay open."""
    zk = client(address)
    zk.create(ROOT, b"root")
    zk.create(f"{ROOT}/null", None)
    zk.create(f"{ROOT}/empty", b"")
    zk.create(f"{ROOT}/binary", bytes(range(256)))
    zk.create(f"{ROOT}/name with spaces, a comma and äöü", "Grüße".encode())
    for number in range(3):
        zk.create(f"{ROOT}/sequential-", str(number).encode(), sequence=True)
    acl = [make_digest_acl("alice", "secret", all=True), make_acl("world", "anyone", read=True)]
    zk.create(f"{ROOT}/acl", b"readable", acl=acl)
    zk.create(f"{ROOT}/acl-changed", b"x")
    zk.set_acls(f"{ROOT}/acl-changed", [make_acl("world", "anyone", read=True, write=True, admin=True)])
    _of_special_kinds(address)
    quota = f"/zookeeper/quota{ROOT}/quota"
    zk.create(f"{ROOT}/quota")
    zk.create(f"{quota}/zookeeper_limits", b"count=100,bytes=10000", makepath=True)
    zk.create(f"{quota}/zookeeper_stats", b"count=1,bytes=0")
    transaction = zk.transaction()
    transaction.create(f"{ROOT}/multi", b"1")
    transaction.set_data(f"{ROOT}/multi", b"2")
    transaction.create(f"{ROOT}/multi/child", b"3")
    transaction.delete(f"{ROOT}/empty")
    transaction.create(f"{ROOT}/empty", b"")
    assert not [result for result in transaction.commit() if isinstance(result, Exception)]
    kept.sessions.append(_open_session(address, [f"{ROOT}/ephemeral-1", f"{ROOT}/quota/ephemeral-2"]))
    kept.sessions.append(_open_session(address, []))
    # Enough for snapshots, with deletions before and after them.
    for number in range(70):
        zk.create(f"{ROOT}/quota/n{number}", b"x" * (number % 5))
        if number % 2:
            zk.delete(f"{ROOT}/quota/n{number}")
        else:
            zk.set(f"{ROOT}/quota/n{number}", f"set {number}".encode())
    zk.stop()
    zk.close()


def _compacted(address: str, copies: int) -> None:
    """A topic whose first segment was compacted."""
    topics.create(
        address, "compacted", copies=copies, cleanup_policy="compact", segment_ms=500, min_cleanable_dirty_ratio="0.01",
        delete_retention_ms=3_000_000_000_000)
    topics.produce(address, "compacted", [(f"k{n % 5}", f"v{n}") for n in range(50)] + [("k4", None)])

    def is_compacted() -> bool:
        # A segment is closed by the first record after its roll time.
        topics.produce(address, "compacted", [("tick", str(time.time()))])
        return topics.read_all(address, "compacted")[0].offset() > 0

    wait_until(is_compacted, 60, "the compaction", every=0.6)


def records(address: str, kept: Kept, copies: int = 1) -> None:
    """Topics with records of every codec, a compacted one, an idempotent producer, a group and settings."""
    topics.create(address, "codecs", partitions=2, copies=copies, retention_ms=-1)
    for number, codec in enumerate(CODECS):
        lines = [(f"{codec}-{line}", f"{codec} {line} " * 9) for line in range(6)]
        topics.produce(address, "codecs", lines, partition=number % 2, compression_type=codec, linger_ms=50)
    producer = Producer({"bootstrap.servers": address})
    producer.produce("codecs", value=b"with headers", headers=[("a", b"1"), ("a", None)], partition=0)
    assert producer.flush(30) == 0
    _compacted(address, copies)
    topics.create(address, "idempotent", copies=copies, retention_ms=-1, message_timestamp_after_max_ms=(1 << 63) - 1)
    producer_id = batches.producer_id(address)
    first = batches.send(address, "idempotent", producer_id, 0)
    second = batches.send(address, "idempotent", producer_id, batches.RECORDS)
    kept.producer.update(id=producer_id, first=first, second=second)
    consumer = Consumer({"bootstrap.servers": address, "group.id": GROUP, "enable.auto.commit": False})
    offsets = [TopicPartition("codecs", 0, 7), TopicPartition("codecs", 1, 3), TopicPartition("compacted", 0, 40)]
    consumer.commit(offsets=offsets, asynchronous=False)
    consumer.close()
    admin = AdminClient({"bootstrap.servers": address})
    changed = ConfigResource(ResourceType.TOPIC, "codecs", incremental_configs=[
        ConfigEntry("max.message.bytes", "123456", incremental_operation=AlterConfigOpType.SET)])
    broker = str(min(admin.list_topics(timeout=30).brokers))
    own = ConfigResource(ResourceType.BROKER, broker, incremental_configs=[
        ConfigEntry("message.max.bytes", "2000000", incremental_operation=AlterConfigOpType.SET)])
    for done in admin.incremental_alter_configs([changed, own]).values():
        done.result(30)


def one_more_epoch(address: str, number: int) -> None:
    """Records that a new leader takes."""
    topics.produce(address, "codecs", [(f"epoch-{number}", f"taken by leader {number}")])


class Writers:
    """Writes through both protocols until the server is gone."""

    def __init__(self, zk: str, kafka: str) -> None:
        self.gone = threading.Event()
        self.created: list[str] = []
        self.acknowledged: list[int] = []
        self.threads = [
            threading.Thread(target=self._znodes, args=(zk,), daemon=True),
            threading.Thread(target=self._records, args=(kafka,), daemon=True),
        ]
        for thread in self.threads:
            thread.start()

    def _znodes(self, address: str) -> None:
        zk = client(address)
        try:
            while not self.gone.is_set():
                path = f"{ROOT}/busy-{len(self.created)}"
                zk.create(path, b"in the middle")
                self.created.append(path)
                time.sleep(0.004)
        except (KazooException, KazooTimeoutError):
            return

    def _records(self, address: str) -> None:
        producer = Producer({"bootstrap.servers": address, "enable.idempotence": True, "message.timeout.ms": 5000})

        def note(error: Any, message: Any) -> None:
            if error is None:
                self.acknowledged.append(message.offset())

        try:
            while not self.gone.is_set():
                producer.produce("busy", value=b"in the middle", on_delivery=note)
                producer.poll(0.004)
        except KafkaException:
            return

    def wait(self) -> None:
        """Returns in the middle of it."""
        wait_until(lambda: len(self.created) > 100 and len(self.acknowledged) > 100, 60, "some writes")

    def end(self) -> None:
        """After the server's end."""
        self.gone.set()
        for thread in self.threads:
            thread.join(30)
