"""A node starts with another member's data directory, or with a copy of a running node's."""

import shutil

import pytest
from kazoo.client import KazooClient

from harness import ports, topics
from harness.node import Node, NodeError
from restarts.nodes import TOPIC, assert_healthy, create_topic, start

VALUES = [b"%d" % number for number in range(20)]


def write(cluster):
    create_topic(cluster, leader=1)
    topics.produce(cluster.kafka, TOPIC, [(None, value) for value in VALUES], acks="all")


def files_of(directory):
    return {path: path.read_bytes() for path in directory.rglob("*") if path.is_file()}


def assert_is_refused(node, message):
    with pytest.raises(NodeError, match="ended at its start with 1") as refusal:
        node.wait_ready(60)
    assert message in str(refusal.value) and "panicked" not in str(refusal.value)


def swap(one, other):
    one.data, other.data = other.data, one.data


@pytest.mark.parametrize("together", [True, pytest.param(False, marks=pytest.mark.long)])
def test_swapped_volumes_are_rejected_unchanged_and_work_when_swapped_back(cluster, together):
    write(cluster)
    assert (cluster.terminate(1), cluster.terminate(2)) == (0, 0)
    one, two = cluster.nodes[1], cluster.nodes[2]
    swap(one, two)
    before = files_of(one.data) | files_of(two.data)
    one.launch()
    if together:
        two.launch()
    assert_is_refused(one, "belongs to node 2")
    if not together:
        two.launch()
    assert_is_refused(two, "belongs to node 1")
    assert files_of(one.data) | files_of(two.data) == before
    swap(one, two)
    start(cluster, [1, 2])
    assert_healthy(cluster, VALUES)


@pytest.mark.parametrize("of_leader", [False, pytest.param(True, marks=pytest.mark.long)])
def test_a_clone_exits_and_the_cluster_does_not_notice_it(cluster, tmp_path, of_leader):
    write(cluster)
    number = next(number for number in cluster.ids if (number == cluster.wait_leader()) == of_leader)
    original = cluster.nodes[number]
    zk = KazooClient(cluster.zk)
    zk.start(30)

    def state():
        paths = [f"/brokers/ids/{number}", f"/brokers/topics/{TOPIC}/partitions/0/state", "/controller"]
        return cluster.leader(), [zk.get(path) for path in paths]

    # It has the addresses of another host.
    address = f"127.0.0.1:{ports.block(1)}"
    voters = original.settings["controller.quorum.voters"].replace(original.kafka, address)
    settings = {"controller.quorum.voters": voters, "advertised.listeners": f"PLAINTEXT://{address}"}
    clone = Node(original.settings | settings, folder=tmp_path)
    clone.kafka = address
    original.pause()
    shutil.copytree(original.data, clone.data, ignore=shutil.ignore_patterns(".zoolog_ballast"))
    original.resume()
    # A long pause can change the ISR by itself.
    assert_healthy(cluster, VALUES)
    before = state()
    try:
        assert_is_refused(clone.launch(), f"node {number} is already running")
        assert state() == before
    finally:
        clone.close()
        zk.stop()
        zk.close()
    assert_healthy(cluster, VALUES)
