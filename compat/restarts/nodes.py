"""The clusters of the suite, and the steps that its tests share."""

import subprocess
from collections.abc import Iterable

from confluent_kafka.admin import AdminClient, NewTopic
from kazoo.client import KazooClient

from harness import topics
from harness.cluster import START_SECONDS, Cluster
from harness.command import Zoolog, environment
from harness.paths import server_binary
from harness.replicas import assert_replicas_equal
from harness.waiting import wait_until

TOPIC = "orders"

SETTINGS = {
    "broker.session.timeout.ms": "4000",
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": "500",
}


def new_cluster(proxied: bool, settings: dict[str, str] | None = None) -> Cluster:
    """Three nodes that are not started yet. With `proxied`, every connection between them goes through the proxy."""
    return Cluster(3, SETTINGS | (settings or {}), proxied=proxied)


def create_topic(cluster: Cluster, leader: int, config: dict[str, str] | None = None) -> None:
    """Creates the topic with one partition that has a replica on every node and prefers this leader."""
    replicas = sorted(cluster.ids, key=lambda number: number != leader)
    admin = AdminClient({"bootstrap.servers": cluster.kafka, "log_level": 0})
    cluster.wait_in_sync()
    admin.create_topics([NewTopic(TOPIC, 1, replica_assignment=[replicas], config=config or {})])[TOPIC].result(30)
    cluster.wait_in_sync([TOPIC])


def assign(bootstrap: str, replicas: dict[str, list[int]]) -> None:
    """Creates topics with one partition on these brokers."""
    admin = AdminClient({"bootstrap.servers": bootstrap, "log_level": 0})
    for creation in admin.create_topics([NewTopic(name, 1, replica_assignment=[ids]) for name, ids in replicas.items()]).values():
        creation.result(60)


def state(bootstrap: str, topic: str) -> tuple[int, list[int]]:
    """The leader and the sorted ISR of a topic's first partition."""
    partitions = AdminClient({"bootstrap.servers": bootstrap, "log_level": 0}).list_topics(timeout=30).topics[topic].partitions
    return partitions[0].leader, sorted(partitions[0].isrs)


def status(bootstrap: str) -> str:
    """What `zoolog status` prints, whatever its exit code."""
    command = [str(server_binary()), "status", "--kafka", bootstrap]
    done = subprocess.run(command, env=environment({}), capture_output=True, text=True, timeout=90, check=False)
    return done.stdout + done.stderr


def kill_all(cluster: Cluster) -> None:
    """Kills the running nodes at the same moment: none sees another one go."""
    for node in cluster.nodes.values():
        if node.alive():
            node.pause()
    for number in cluster.ids:
        cluster.kill(number)


def start(cluster: Cluster, numbers: Iterable[int]) -> None:
    """Starts these nodes together and waits until all running nodes serve clients."""
    for number in numbers:
        cluster.launch(number)
    for node in cluster.nodes.values():
        if node.process is not None:
            node.wait_ready(START_SECONDS)


def addresses(cluster: Cluster, numbers: Iterable[int]) -> str:
    """The bootstrap servers of a client that knows only these nodes."""
    return ",".join(cluster.address(number, "kafka") for number in numbers)


def start_as_first_broker(cluster: Cluster, first: int) -> None:
    """Starts all nodes so that `first` registers as a broker before the others, which at first only form the quorum."""
    others = [number for number in cluster.ids if number != first]
    settings = {number: cluster.nodes[number].settings for number in others}
    for number in others:
        cluster.nodes[number].settings = settings[number] | {"listeners": "", "advertised.listeners": None}
    start(cluster, others)
    zk = KazooClient(cluster.address(others[0], "zk"))
    zk.start(START_SECONDS)
    try:
        wait_until(lambda: not zk.get_children("/brokers/ids"), what="the old registrations to expire")
    finally:
        zk.stop()
        zk.close()
    start(cluster, [first])
    for number in others:
        assert cluster.terminate(number) == 0
        cluster.nodes[number].settings = settings[number]
        cluster.launch(number)
        cluster.nodes[number].wait_ready(START_SECONDS)


def command_line(cluster: Cluster) -> Zoolog:
    """The `zoolog` command for the nodes that are running now."""
    running = [number for number in cluster.ids if cluster.nodes[number].alive()]
    zk = ",".join(cluster.address(number, "zk") for number in running)
    return Zoolog(ZOOLOG_KAFKA=addresses(cluster, running), ZOOLOG_ZK=zk)


def wait_for_problem(cluster: Cluster, text: str) -> str:
    """Waits until `zoolog status` fails with this text, and returns its output."""
    variables = environment(command_line(cluster).variables)

    def failing_status() -> str | None:
        done = subprocess.run([server_binary(), "status"], env=variables, capture_output=True, text=True, check=False)
        output = done.stdout + done.stderr
        return output if done.returncode == 1 and text in output else None

    return str(wait_until(failing_status, START_SECONDS, f"the problem {text!r}", every=0.2))


def assert_healthy(cluster: Cluster, values: list[bytes]) -> None:
    """Waits until `zoolog status` succeeds. The topic must have these values, and all replicas must be equal."""
    command_line(cluster)("status", "--wait")
    assert [message.value() for message in topics.read_all(cluster.kafka, TOPIC)] == values
    assert_replicas_equal(cluster)
