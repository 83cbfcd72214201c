"""Drains, maintenance and balancing on real processes."""

import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka.admin import AclBinding, AdminClient
from confluent_kafka.cimpl import NewTopic

from harness import java, ports
from harness.cluster import Cluster
from harness.command import Zoolog
from harness.node import Node, from_environment
from harness.waiting import wait_until
from security.rolling import AUTHORIZER, PROTOCOLS, TOPIC, WAIT, RollingCluster, plain

pytestmark = [pytest.mark.skipif(bool(from_environment()), reason="starts its own nodes"), pytest.mark.timeout(300)]

SETTINGS = {
    "admin.enableServer": None,
    "admin.serverPort": "0",
    "admin.serverAddress": "127.0.0.1",
    "zookeeper.session.timeout.ms": "4000",
    "balancer.interval.ms": "200",
    # The nodes share the host's disk, which may be rather full.
    "balancer.disk.threshold.percent": "100",
}
THROTTLE = "balancer.throttle.bytes.per.second"
RECORDS = b"".join(b"%04d%s\n" % (number, b"x" * 1000) for number in range(500))


def get(node: Node, path: str) -> tuple[int, str]:
    """The status and body of a response from the admin port."""
    try:
        with urllib.request.urlopen(f"http://{node.http}{path}", timeout=WAIT) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def status(zoolog: Zoolog) -> Any:
    """The balancer's report."""
    return zoolog.json("balance", "--status")


def controller(zoolog: Zoolog) -> int:
    """The ID of the controller."""
    return next(int(node["node"]) for node in status(zoolog)["nodes"] if node["controller"])


def replicas(cluster: Cluster) -> dict[str, list[list[int]]]:
    """The assignment of every topic, as Kafka clients see it."""
    topics = AdminClient({"bootstrap.servers": cluster.kafka, "log_level": 0}).list_topics(timeout=WAIT).topics
    return {name: [it.replicas for _, it in sorted(topic.partitions.items())] for name, topic in topics.items()}


def create_bulk(cluster: Cluster, zoolog: Zoolog, assignment: list[int], name: str = "bulk") -> None:
    """Creates a topic whose one partition cannot finish moving until the throttle is raised."""
    admin = AdminClient({"bootstrap.servers": cluster.kafka, "log_level": 0})
    admin.create_topics([NewTopic(name, 1, replica_assignment=[assignment])])[name].result(WAIT)
    for _ in range(4):
        zoolog("write", name, stdin=RECORDS)
    zoolog("config", "set", f"{THROTTLE}=1000")


@pytest.fixture
def secured() -> Iterator[RollingCluster]:
    """Three nodes with an authorizer. Brokers have only ClusterAction, and the user `guest` has no rights."""
    with closing(RollingCluster()) as cluster:
        cluster.first_port = ports.block(4 * len(PROTOCOLS))
        security = AUTHORIZER | plain("SASL", "broker", "broker", "guest") | {"super.users": "User:ANONYMOUS"}
        cluster.begin(cluster.listeners(brokers="SASL", quorum="CONTROLLER") | security | SETTINGS)
        admin = cluster.admin()
        acl = AclBinding("BROKER", "kafka-cluster", "LITERAL", "User:broker", "*", "CLUSTER_ACTION", "ALLOW")
        admin.create_acls([acl])[acl].result(WAIT)
        yield cluster
        print(cluster.said())


def add_fourth_node(cluster: RollingCluster) -> None:
    """Starts node 4 as an observer."""
    internal = [f"{name}://{cluster.endpoint(4, name)}" for name in ["SASL", "CONTROLLER"]]
    listeners = ",".join([f"PLAINTEXT://127.0.0.1:{ports.block(1)}", *internal])
    cluster.nodes[4] = Node(cluster.nodes[1].settings | {"node.id": 4, "listeners": listeners}, cluster.folder / "node4")
    cluster.start_node(4)


def test_three_nodes_grow_to_four_and_shrink_again(secured: RollingCluster) -> None:
    zoolog = Zoolog(ZOOLOG_KAFKA=secured.kafka)
    with secured.transactions():
        add_fourth_node(secured)
        wait_until(lambda: zoolog.json("balance", "--dry-run")["pending_moves"] == 3, WAIT)
        assert [node["replicas"] for node in status(zoolog)["nodes"]] == [4, 4, 4, 0], "balancing is off by default"
        guest = Zoolog(ZOOLOG_KAFKA=secured.endpoint(1, "SASL"), ZOOLOG_USER="guest", ZOOLOG_PASSWORD="guest-secret")
        for command in ["balance", "balance --status", "node drain 1", "node safe-to-stop 1"]:
            assert "CLUSTER_AUTHORIZATION_FAILED" in guest.fails(1, *command.split(), "--mechanism", "PLAIN")

        zoolog("balance", "--wait", WAIT)
        assert [node["replicas"] for node in status(zoolog)["nodes"]] == [3, 3, 3, 3]
        assert zoolog.json("balance", "--dry-run")["moves"] == []
        secured.wait_for_commits()

        create_bulk(secured, zoolog, [4, 1, 2])
        zoolog("node", "drain", 4)
        wait_until(lambda: any(it["topic"] == "bulk" and it["running"] for it in status(zoolog)["moves"]), WAIT)
        killed = controller(zoolog)
        secured.kill(killed)
        secured.start_node(killed)
        zoolog("config", "set", f"{THROTTLE}=100000000")
        zoolog("node", "drain", 4, "--wait", WAIT)
        wait_until(lambda: all(sorted(it) == [1, 2, 3] for topic in replicas(secured).values() for it in topic), WAIT)
        wait_until(lambda: not list(secured.nodes[4].data.glob(f"{TOPIC}-?")), WAIT)

        zoolog("node", "safe-to-stop", 4, "--wait", WAIT)
        assert secured.terminate(4) == 0
        assert zoolog.json("node", "remove", 4, "--yes")["removed"]
        wait_until(lambda: [node["node"] for node in status(zoolog)["nodes"]] == [1, 2, 3], WAIT)
        secured.wait_for_commits()
    assert zoolog("read", "bulk").encode() == RECORDS * 4


def test_maintenance_moves_all_leaderships_and_survives_a_restart() -> None:
    with Cluster(3, SETTINGS) as cluster:
        zoolog = Zoolog(ZOOLOG_KAFKA=cluster.kafka, ZOOLOG_ZK=cluster.zk)
        zoolog("topic", "create", "orders", "--partitions", 6)
        cluster.wait_in_sync()
        for holder in [lambda: controller(zoolog), cluster.wait_leader]:
            node = holder()
            zoolog("node", "maintain", node, "--wait", WAIT)
            assert holder() != node
            zoolog("node", "resume", node)
            wait_until(lambda: [it["leaders"] for it in status(zoolog)["nodes"]] == [2, 2, 2], WAIT)

        zoolog("create", "/admin/node_states/1", "maintenance")
        wait_until(lambda: get(cluster.nodes[1], "/safe-to-stop") == (200, "ok\n"), WAIT)
        cluster.terminate(1)
        wait_until(lambda: "1 of 3 voters" in get(cluster.nodes[2], "/safe-to-stop")[1], WAIT)
        assert get(cluster.nodes[2], "/safe-to-stop")[0] == 503
        assert "6 partition(s) would be below min.insync.replicas" in zoolog.fails(1, "node", "safe-to-stop", 2)
        cluster.start_node(1)
        zoolog("node", "safe-to-stop", 2, "--wait", WAIT)
        first = status(zoolog)["nodes"][0]
        assert (first["state"], first["replicas"], first["leaders"]) == ("maintenance", 6, 0)
        assert 'zoolog_node_state{state="maintenance"} 1' in get(cluster.nodes[1], "/metrics")[1]

        assert "add a node or lower the replication factor" in zoolog.fails(1, "node", "drain", 1, "--wait", 0)
        for command in ["drain", "maintain", "resume", "safe-to-stop"]:
            assert "no node 9" in zoolog.fails(3, "node", command, 9)


@pytest.mark.parametrize("stop", ["terminate", "kill"])
def test_a_second_voter_is_not_safe_to_stop_directly_after_the_first_has_stopped(stop: str) -> None:
    with Cluster(3, SETTINGS) as cluster, ThreadPoolExecutor() as pool:
        # The first node is neither the quorum leader nor the controller, so that no election delays the checks.
        leader = cluster.wait_leader()
        first = min(set(cluster.ids) - {leader, controller(Zoolog(ZOOLOG_KAFKA=cluster.kafka))})
        (second,) = set(cluster.ids) - {leader, first}
        zoolog = Zoolog(ZOOLOG_KAFKA=cluster.address(leader, "kafka"))
        zoolog("node", "safe-to-stop", second, "--wait", WAIT)
        getattr(cluster, stop)(first)
        # All checks start at once, before the stopped node counts as lagging.
        command = pool.submit(zoolog.run, "node", "safe-to-stop", second, code=None)
        responses = list(pool.map(lambda it: get(cluster.nodes[it], "/safe-to-stop"), [leader, second]))
        assert [command.result().returncode, *(code for code, _ in responses)] == [1, 503, 503]
        for reason in [command.result().stderr.decode(), *(body for _, body in responses)]:
            assert "1 of 3 voters would remain" in reason


def test_a_drain_is_throttled_shows_progress_and_is_reverted_by_resume() -> None:
    with Cluster(3, SETTINGS) as cluster:
        zoolog = Zoolog(ZOOLOG_KAFKA=cluster.kafka)
        create_bulk(cluster, zoolog, [3, 1])
        started = time.monotonic()
        zoolog("node", "drain", 3)
        report = wait_until(lambda: (it := status(zoolog))["seconds_left"] and it, WAIT)
        assert [(it["from"], it["to"], it["reason"]) for it in report["moves"]] == [([3], [2], "drain")]
        metrics = cluster.nodes[controller(zoolog)]
        wait_until(lambda: "zoolog_balancer_running_moves 1" in get(metrics, "/metrics")[1], WAIT)
        assert "MiB left" in zoolog.fails(1, "node", "drain", 3, "--wait", 1)
        # One batch may exceed the limit.
        assert status(zoolog)["bytes_left"] > 3 * len(RECORDS) - 1000 * (time.monotonic() - started + 1)
        zoolog("node", "resume", 3)
        wait_until(lambda: replicas(cluster)["bulk"] == [[3, 1]], WAIT)


@pytest.mark.long
def test_apaches_tool_lists_and_cancels_a_move(tmp_path: Path) -> None:
    with Cluster(3, SETTINGS) as cluster:
        zoolog, plan = Zoolog(ZOOLOG_KAFKA=cluster.kafka), tmp_path / "plan.json"
        tool = ["kafka-4.3.1", "org.apache.kafka.tools.reassign.ReassignPartitionsCommand", "--bootstrap-server", cluster.kafka]
        create_bulk(cluster, zoolog, [3, 1])
        zoolog("node", "drain", 3)
        wait_until(lambda: status(zoolog)["running_moves"] == 1, WAIT)
        assert "bulk-0: replicas: 2,1,3. adding: 2. removing: 3." in java.run(*tool, "--list").stdout
        plan.write_text('{"version":1,"partitions":[{"topic":"bulk","partition":0,"replicas":[2,1]}]}')
        java.run(*tool, "--cancel", "--reassignment-json-file", plan)
        assert "an operator cancelled" in wait_until(lambda: status(zoolog)["stuck"], WAIT)[0]["reason"]
        zoolog("config", "set", f"{THROTTLE}=100000000")
        zoolog("node", "drain", 3, "--wait", WAIT)
        wait_until(lambda: all(3 not in it for topic in replicas(cluster).values() for it in topic), WAIT)


@pytest.mark.long
def test_dynamic_settings_limit_moves_and_replace_a_lost_node() -> None:
    with Cluster(4, SETTINGS | {"balancer.interval.ms": "3600000", "balancer.disk.threshold.percent": "20"}) as cluster:
        zoolog = Zoolog(ZOOLOG_KAFKA=cluster.kafka)

        def configure(settings: dict[str, object]) -> None:
            zoolog("config", "set", *(f"{key}={value}" for key, value in settings.items()))

        def wait_for_moves(running: int, pending: int) -> None:
            wait_until(lambda: ((it := status(zoolog))["running_moves"], it["pending_moves"]) == (running, pending), WAIT)

        report = zoolog.json("balance", "--dry-run")
        assert report["warnings"] or report["nodes"][0]["disk_percent"] <= 10
        configure({"balancer.disk.threshold.percent": 100, "balancer.max.moves.per.node": 1})
        assert zoolog.json("balance", "--dry-run")["warnings"] == []

        for name in ["first", "second"]:
            create_bulk(cluster, zoolog, [4, 1], name)
        zoolog("node", "drain", 4)
        wait_for_moves(1, 1)
        configure({"balancer.max.moves.per.node": 2})
        wait_for_moves(2, 0)
        zoolog("node", "resume", 4)
        wait_for_moves(0, 0)

        zoolog("topic", "set", "second", "balancer.pinned=true")
        cluster.kill(4)
        configure({"balancer.enable": "true", "balancer.interval.ms": 200, "balancer.node.timeout.ms": 2000, THROTTLE: 10**8})
        wait_until(lambda: 4 not in replicas(cluster)["first"][0], WAIT)
        assert [(it["topic"], it["node"]) for it in status(zoolog)["stuck"]] == [("second", 4)]
        assert zoolog("read", "first").encode() == RECORDS * 4
