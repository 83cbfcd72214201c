"""A data directory with what the second release added: transactions, consumer and share groups, SCRAM users and ACLs."""

import json
from pathlib import Path
from typing import Any

from confluent_kafka import AcknowledgeType, Consumer, ConsumerGroupTopicPartitions, Producer, ShareConsumer, TopicPartition
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    ResourcePatternType,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)

from harness import ports, topics
from harness.node import Node
from harness.waiting import wait_until
from released import data_dirs
from released.load import SECONDS, read_committed

ARCHIVE = Path("level2") / "one.tar.xz"
TOPIC, QUEUE = "transactions", "queue"
CONSUMER_GROUP, SHARE_GROUP, STAGING_GROUP = "consumer-group", "share-group", "staging-group"
TRANSACTIONAL_ID = "released"
ANN: dict[str, Any] = {
    "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-256", "sasl.username": "ann", "sasl.password": "secret",
}


class SecuredNode:
    """A node with an authorizer. Clients of `plain` are super users; those of `sasl` authenticate by SCRAM."""

    def __init__(self, directory: Path, binary: Path | None = None) -> None:
        port = ports.block(2)
        self.plain, self.sasl = f"127.0.0.1:{port}", f"127.0.0.1:{port + 1}"
        self.node = Node(data_dirs.SETTINGS | {
            "listeners": f"PLAINTEXT://{self.plain},SASL_PLAINTEXT://{self.sasl}",
            "sasl.enabled.mechanisms": "SCRAM-SHA-256",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:ANONYMOUS",
            "offsets.topic.num.partitions": "1",
            "transaction.state.log.num.partitions": "1",
            "share.coordinator.state.topic.num.partitions": "1",
            "transactional.id.expiration.ms": str((1 << 31) - 1),
            "group.share.min.heartbeat.interval.ms": "200",
            "group.share.heartbeat.interval.ms": "200",
        }, folder=directory / "node1", binary=binary)


def transactional_producer(address: str) -> Producer:
    """The producer of the fixture's transactional id; it aborts what its predecessor left open."""
    producer = Producer({"bootstrap.servers": address, "transactional.id": TRANSACTIONAL_ID, "log_level": 0})
    producer.init_transactions(SECONDS)
    return producer


def begin(producer: Producer, value: str) -> None:
    """Begins a transaction and writes one record in it."""
    producer.begin_transaction()
    producer.produce(TOPIC, value.encode())
    assert producer.flush(SECONDS) == 0


def _transactions(address: str) -> None:
    producer = transactional_producer(address)
    group = Consumer({"bootstrap.servers": address, "group.id": STAGING_GROUP})
    # The last transaction stays open.
    for offset, (value, end) in enumerate([
        ("first", producer.commit_transaction), ("aborted", producer.abort_transaction),
        ("second", producer.commit_transaction), ("open", None),
    ]):
        begin(producer, value)
        if end:
            producer.send_offsets_to_transaction([TopicPartition(QUEUE, 0, offset)], group.consumer_group_metadata(), SECONDS)
            end(SECONDS)
    group.close()


def consume(address: str, count: int) -> list[bytes | None]:
    """Reads and commits the next records of the queue in the consumer group."""
    consumer = Consumer({
        "bootstrap.servers": address, "group.id": CONSUMER_GROUP, "group.protocol": "consumer", "auto.offset.reset": "earliest",
        "enable.auto.commit": False})
    consumer.subscribe([QUEUE])
    messages = consumer.consume(count, SECONDS)
    consumer.commit(message=messages[-1], asynchronous=False)
    consumer.close()
    return [message.value() for message in messages]


def accept(address: str, last: bytes) -> list[bytes | None]:
    """Accepts records of the queue in the share group until `last` has arrived."""
    consumer = ShareConsumer({"bootstrap.servers": address, "group.id": SHARE_GROUP, "share.acknowledgement.mode": "explicit"})
    consumer.subscribe([QUEUE])
    values = []

    def has_last() -> bool:
        for message in consumer.poll(0.1):
            consumer.acknowledge(message, AcknowledgeType.ACCEPT)
            values.append(message.value())
        assert not any(consumer.commit_sync(SECONDS).values())
        return last in values

    wait_until(has_last, SECONDS, "the records of the share group")
    consumer.close()
    return values


def _access(admin: AdminClient) -> None:
    credential = UserScramCredentialUpsertion("ann", ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096), b"secret")
    rules = [
        ("q", ResourcePatternType.PREFIXED, "User:ann", "*", AclOperation.READ, AclPermissionType.ALLOW),
        (TOPIC, ResourcePatternType.LITERAL, "User:ann", "*", AclOperation.ALL, AclPermissionType.DENY),
    ]
    acls = [AclBinding(ResourceType.TOPIC, *rule) for rule in rules]
    for future in [*admin.alter_user_scram_credentials([credential]).values(), *admin.create_acls(acls).values()]:
        future.result(SECONDS)


def read(secured: SecuredNode) -> dict[str, Any]:
    """What clients read from the node, without changing it."""
    admin = AdminClient({"bootstrap.servers": secured.plain})
    # The client's annotations lack the None that matches every name.
    every: Any = None
    anything = AclBindingFilter(
        ResourceType.ANY, every, ResourcePatternType.ANY, every, every, AclOperation.ANY, AclPermissionType.ANY)

    def committed(group: str) -> list[int]:
        (future,) = admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)]).values()
        return [partition.offset for partition in future.result(SECONDS).topic_partitions]

    return {
        "read_committed": read_committed(secured.plain, TOPIC, 1)[0],
        "offsets": {group: committed(group) for group in (CONSUMER_GROUP, STAGING_GROUP)},
        "group_type": admin.describe_consumer_groups([CONSUMER_GROUP])[CONSUMER_GROUP].result(SECONDS).type.name,
        "acls": sorted(
            [acl.principal, acl.permission_type.name, acl.operation.name, acl.resource_pattern_type.name, acl.name]
            for acl in admin.describe_acls(anything).result(SECONDS)),
        "topics_of_ann": sorted(AdminClient(ANN | {"bootstrap.servers": secured.sasl}).list_topics(timeout=SECONDS).topics),
    }


def make(binary: Path, work: Path, target: Path) -> None:
    """Fills a data directory in `work`, and writes its archive and its listing below `target`."""
    secured = SecuredNode(work, binary)
    with secured.node:
        admin = AdminClient({"bootstrap.servers": secured.plain})
        for topic in (TOPIC, QUEUE):
            topics.create(secured.plain, topic, retention_ms=-1)
        topics.produce(secured.plain, QUEUE, [(None, f"job {number}") for number in range(4)])
        earliest = ConfigEntry("share.auto.offset.reset", "earliest", incremental_operation=AlterConfigOpType.SET)
        group = ConfigResource(ResourceType.GROUP, SHARE_GROUP, incremental_configs=[earliest])
        admin.incremental_alter_configs([group])[group].result(SECONDS)
        accept(secured.plain, b"job 3")
        consume(secured.plain, 3)
        _access(admin)
        _transactions(secured.plain)
        found = read(secured)
        data_dirs.stop(secured.node)
    target.mkdir(exist_ok=True)
    data_dirs.pack(work, target / ARCHIVE)
    data_dirs.listing_of(target / ARCHIVE).write_text(json.dumps(found, indent=1) + "\n", encoding="utf-8")
