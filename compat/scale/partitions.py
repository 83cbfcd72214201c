"""Many topics of ten partitions with three replicas, on three nodes."""

import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient, NewTopic, PartitionMetadata, TopicMetadata

from harness.cluster import Cluster
from harness.waiting import wait_until
from scale.step import TIMEOUT, Meter, Step

OF_A_TOPIC, TOPICS_AT_A_TIME = 10, 100


def create(cluster: Cluster, size: int) -> None:
    """A hundred topics with each request."""
    admin = AdminClient({"bootstrap.servers": cluster.kafka, "socket.timeout.ms": 300_000})
    names = [f"topic-{number}" for number in range(size // OF_A_TOPIC)]
    for first in range(0, len(names), TOPICS_AT_A_TIME):
        lot = [NewTopic(name, OF_A_TOPIC, 3) for name in names[first : first + TOPICS_AT_A_TIME]]
        for done in admin.create_topics(lot, request_timeout=300, operation_timeout=240).values():
            done.result()


def is_whole(partition: PartitionMetadata) -> bool:
    """It has a leader, and all its replicas are in sync."""
    return bool(partition.leader >= 0 and len(partition.isrs) == 3)


def wait_for(cluster: Cluster, size: int, holds: Callable[[PartitionMetadata], bool]) -> None:
    """Until a client sees that of every partition. A look at all costs the nodes much, so it waits for one that was behind."""
    running = ",".join(cluster.address(number, "kafka") for number in cluster.processes().values())
    admin = AdminClient({"bootstrap.servers": running, "log_level": 0, "allow.auto.create.topics": False})

    awaited = max(f"topic-{number}" for number in range(size // OF_A_TOPIC))

    def count(topic: TopicMetadata) -> int:
        return sum(holds(partition) for partition in topic.partitions.values())

    def of_all() -> bool:
        nonlocal awaited
        try:
            if count(admin.list_topics(awaited, timeout=60).topics[awaited]) < OF_A_TOPIC:
                return False
            topics = admin.list_topics(timeout=60).topics
        except KafkaException:
            return False
        ours = {name: count(topic) for name, topic in topics.items() if name.startswith("topic-")}
        awaited = max((name for name, held in ours.items() if held < OF_A_TOPIC), default=awaited)
        return sum(ours.values()) == size

    wait_until(of_all, TIMEOUT, "all partitions", every=0.2)


def remove_partitions(cluster: Cluster) -> None:
    """Kills the nodes and deletes their partitions in parallel, because each directory can wait for the disk."""
    for node in cluster.nodes.values():
        node.kill()
    paths = b"\0".join(bytes(path) for node in cluster.nodes.values() for path in node.data.glob("topic-*"))
    subprocess.run(["xargs", "-0", "-P", "12", "-n", "500", "rm", "-rf"], input=paths, check=True)


def run(size: int) -> Iterator[Step]:
    """The node that is lost leads the quorum."""

    def whole() -> None:
        wait_for(cluster, size, is_whole)

    def lose() -> None:
        cluster.kill(victim)
        wait_for(cluster, size, lambda partition: partition.leader not in (victim, -1) and victim not in partition.isrs)

    with Cluster(3) as cluster, ExitStack() as cleanup:
        cleanup.callback(remove_partitions, cluster)
        meter = Meter(cluster.nodes.values())
        yield meter.step("created", lambda: create(cluster, size), whole)
        yield meter.idle()
        victim = cluster.wait_leader()
        yield meter.step("a node is killed, until others lead", lose)
        yield meter.step("it is back in sync", lambda: cluster.start_node(victim, TIMEOUT), whole)
        for number in cluster.ids:
            cluster.kill(number)
        yield meter.step("all restart after kill -9", lambda: cluster.start(TIMEOUT), whole)
