"""What operators and Apache's tools see of observers, stopped brokers and controllers."""

import json
import struct

import pytest
from confluent_kafka.admin import AdminClient

from harness import java, ports, raw
from harness.cluster import Cluster
from harness.command import Zoolog
from harness.node import from_environment
from harness.waiting import wait_until

BROKERS, CONTROLLERS = 1, 2
DESCRIBE_LOG_DIRS, DESCRIBE_CLUSTER = 35, 60
CLUSTER_AUTHORIZATION_FAILED, MISMATCHED_ENDPOINT_TYPE = 31, 114


@pytest.fixture(scope="module")
def nodes():
    """Node 1 is a voter without a broker, 2 is a voter and a broker, and 3 is a broker that only observes."""
    if from_environment():
        pytest.skip("needs its own nodes")
    cluster, first = Cluster(replicated=False), ports.block(2)
    cluster.controllers = {1: f"127.0.0.1:{first}", 2: f"127.0.0.1:{first + 1}"}
    voters = ",".join(f"{number}@{address}" for number, address in cluster.controllers.items())
    one, two, three = cluster.nodes.values()
    one.settings["listeners"] = ""
    del one.settings["advertised.listeners"]
    two.settings["listeners"] = f"PLAINTEXT://{two.kafka},CONTROLLER://{cluster.controllers[2]}"
    three.settings["broker.rack"] = "c"
    try:
        for node in cluster.nodes.values():
            node.settings |= {"controller.quorum.voters": voters, "controller.listener.names": "CONTROLLER"}
            node.launch()
        for node in cluster.nodes.values():
            node.wait_ready(60)
        yield cluster
    finally:
        cluster.close()


def call(address, api, body):
    """The body of the response to version 2 of a request."""
    with raw.connect(address) as connection:
        connection.sendall(raw.frame(struct.pack(">hhihx", api, 2, 1, -1) + body + b"\0"))
        return raw.receive_frame(connection)[5:]


def describe_cluster(address, endpoint_type, include_fenced=False):
    """The error code, the cluster ID, and the address, rack and fenced flag of each node."""
    rest = iter(call(address, DESCRIBE_CLUSTER, bytes([0, endpoint_type, include_fenced])))

    def number(size):
        return int.from_bytes(bytes(next(rest) for _ in range(size)), signed=True)

    def text():
        return bytes(next(rest) for _ in range(number(1) - 1)).decode()

    _, error, _, _, cluster_id, _ = number(4), number(2), text(), number(1), text(), number(4)
    listed = {number(4): (f"{text()}:{number(4)}", text(), bool(number(2))) for _ in range(number(1) - 1)}
    return error, cluster_id, listed


def test_controller_listeners_list_the_voters(nodes):
    _, cluster_id, _ = describe_cluster(nodes.nodes[2].kafka, BROKERS)
    voters = {number: (address, "", False) for number, address in nodes.controllers.items()}
    for address in nodes.controllers.values():
        assert describe_cluster(address, CONTROLLERS) == (0, cluster_id, voters)
    assert describe_cluster(nodes.nodes[2].kafka, CONTROLLERS)[0] == MISMATCHED_ENDPOINT_TYPE


@pytest.mark.long
def test_apache_tools_use_controller_listeners_and_accept_an_unchanged_znode_log(nodes, tmp_path):
    def tool(name, *arguments):
        return java.run("kafka-4.3.1", f"org.apache.kafka.tools.{name}", *arguments).stdout

    for address in nodes.controllers.values():
        assert "CurrentVoters" in tool("MetadataQuorumCommand", "--bootstrap-controller", address, "describe", "--status")
    plan = tmp_path / "plan.json"
    plan.write_text(json.dumps({"version": 1, "partitions": [{"topic": "__znodes", "partition": 0, "replicas": [2]}]}))
    arguments = ["--bootstrap-server", nodes.nodes[2].kafka, "--reassignment-json-file", plan, "--execute"]
    assert "Successfully started" in tool("reassign.ReassignPartitionsCommand", *arguments)


def test_an_observer_without_partitions_looks_empty_and_is_fenced_once_stopped(nodes):
    voter, observer = nodes.nodes[2].kafka, nodes.nodes[3].kafka
    admin = AdminClient({"bootstrap.servers": voter, "log_level": 0})

    def is_only_on_the_voter():
        partition = admin.list_topics(timeout=30).topics["__znodes"].partitions[0]
        return (partition.leader, partition.replicas, partition.isrs) == (2, [2], [2])

    wait_until(lambda: len(describe_cluster(voter, BROKERS)[2]) == 2, what="both brokers")
    wait_until(is_only_on_the_voter)
    assert b"__znodes" in call(voter, DESCRIBE_LOG_DIRS, b"\0")
    wait_until(lambda: b"__znodes" not in call(observer, DESCRIBE_LOG_DIRS, b"\0"), what="an empty log directory")
    nodes.terminate(3)
    wait_until(lambda: list(describe_cluster(voter, BROKERS)[2]) == [2], what="the broker to leave")
    assert describe_cluster(voter, BROKERS, include_fenced=True)[2] == {2: (voter, "", False), 3: (observer, "c", True)}
    wait_until(is_only_on_the_voter)
    # A stopped node without a vote or replicas is an error only in the first moment, and then a warning.
    assert b"node 3 is down" in Zoolog().run("status", "--kafka", voter, "--wait").stderr


def test_listing_the_voters_requires_describe_on_the_cluster(new_node):
    controller = f"127.0.0.1:{ports.block(1)}"
    new_node({
        "listeners": f"PLAINTEXT://127.0.0.1:0,CONTROLLER://{controller}", "controller.listener.names": "CONTROLLER",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    }).start()
    assert describe_cluster(controller, CONTROLLERS) == (CLUSTER_AUTHORIZATION_FAILED, "", {})
