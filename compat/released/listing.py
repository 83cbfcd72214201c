"""What ZooKeeper and Kafka clients read from a server, in a form that can be stored and compared."""

import json
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, ConfigSource, ResourceType
from kazoo.client import KazooClient
from kazoo.protocol.states import ZnodeStat

from harness import topics
from harness.feed import Feed
from released import contents, data_dirs

# Znodes that name the current brokers and leaders, and notifications that the controller deletes after 15 minutes.
MOMENTARY = (
    "/brokers/ids", "/brokers/seqid", "/brokers/topics", "/cluster/incarnations", "/cluster/level", "/config/changes",
    "/controller", "/controller_epoch", "/zookeeper/config", "/zookeeper/levels",
)
# A topic also shows the settings of the broker that responds, which can be any of them.
DYNAMIC = {
    ResourceType.TOPIC: ConfigSource.DYNAMIC_TOPIC_CONFIG.value,
    ResourceType.BROKER: ConfigSource.DYNAMIC_BROKER_CONFIG.value,
}


def _text(data: bytes | None) -> str | None:
    return None if data is None else data.decode("latin-1")


def znodes(zk: KazooClient, root: str = "/") -> dict[str, Any]:
    """Every znode from `root` down with its data, stat and ACL, but those that change with every start."""
    found: dict[str, Any] = {}
    todo = [root]
    while todo:
        path = todo.pop()
        prefix = path.rstrip("/")
        todo += [child for name in zk.get_children(path) if (child := f"{prefix}/{name}") not in MOMENTARY]
        data, stat = zk.get(path)
        acl = [f"{entry.id.scheme}:{entry.id.id}:{entry.perms}" for entry in zk.get_acls(path)[0]]
        # The parent of a transient znode counts its changes.
        known = list(stat) if path not in {"/", "/brokers", "/cluster", "/zookeeper"} else stat.version
        found[path] = [_text(data), known, acl]
    return dict(sorted(found.items()))


def partition(address: str, topic: str, number: int) -> list[Any]:
    """Every record with its offset, leader epoch and time."""
    return [
        [message.offset(), message.leader_epoch(), list(message.timestamp()), _text(message.key()), _text(message.value()),
         [[name, _text(value)] for name, value in message.headers() or []]]
        for message in topics.read_all(address, topic, number)
    ]


def changes(address: str) -> list[Any]:
    """The changes of the test's znodes in `__znodes`, from its beginning."""
    feed = Feed(address)
    try:
        return [
            [change.offset, change.key, _text(change.value), change.headers]
            for change in feed.catch_up().changes if change.key.startswith(contents.ROOT)
        ]
    finally:
        feed.close()


def settings(admin: AdminClient, names: list[str]) -> dict[str, Any]:
    """What was set at run time, by topic and broker."""
    brokers = sorted(str(number) for number in admin.list_topics(timeout=30).brokers)
    wanted = [ConfigResource(ResourceType.TOPIC, name) for name in names]
    wanted += [ConfigResource(ResourceType.BROKER, number) for number in brokers]
    found = {}
    for resource in wanted:
        # A request may name only one broker.
        (future,) = admin.describe_configs([resource]).values()
        entries = future.result(30).values()
        source = DYNAMIC[resource.restype]
        found[resource.name] = {entry.name: entry.value for entry in entries if entry.source == source}
    return dict(sorted(found.items()))


def read(zk_address: str, kafka_address: str) -> dict[str, Any]:
    """Everything."""
    zk = contents.client(zk_address)
    admin = AdminClient({"bootstrap.servers": kafka_address})
    known = {name: topic for name, topic in admin.list_topics(timeout=30).topics.items() if not name.startswith("__")}
    group = Consumer({"bootstrap.servers": kafka_address, "group.id": contents.GROUP})
    try:
        partitions = [TopicPartition(name, number) for name, topic in known.items() for number in topic.partitions]
        committed = [one for one in topics.committed(group, partitions) if one.offset >= 0]
        found = {
            "znodes": znodes(zk),
            "changes": changes(kafka_address),
            "records": {
                f"{one.topic}-{one.partition}": partition(kafka_address, one.topic, one.partition) for one in partitions
            },
            "committed": {f"{one.topic}-{one.partition}": one.offset for one in committed},
            "settings": settings(admin, sorted(known)),
        }
    finally:
        group.close()
        zk.stop()
        zk.close()
    # The same form as after storing and loading it.
    return json.loads(json.dumps(found, sort_keys=True))


def load(archive: Path) -> dict[str, Any]:
    """What was read from a packed directory when it was made."""
    found = json.loads(data_dirs.listing_of(archive).read_text(encoding="utf-8"))
    # Listings from before `/cluster/level` and `/zookeeper/levels` have the whole stats of their parents.
    for path in "/cluster", "/zookeeper":
        parent = found.get("znodes", {}).get(path)
        if parent and isinstance(parent[1], list):
            parent[1] = ZnodeStat(*parent[1]).version
    return found


def save(path: Path, found: dict[str, Any]) -> None:
    """Stores a listing, with one entry in each line."""
    lines = []
    for part, entries in found.items():
        pairs = entries.items() if isinstance(entries, dict) else [(None, entry) for entry in entries]
        shown = [json.dumps(entry) if key is None else f"{json.dumps(key)}: {json.dumps(entry)}" for key, entry in pairs]
        ends = "{}" if isinstance(entries, dict) else "[]"
        lines.append(f"{json.dumps(part)}: {ends[0]}\n" + ",\n".join(shown) + f"\n{ends[1]}")
    path.write_text("{\n" + ",\n".join(lines) + "\n}\n", encoding="utf-8")
