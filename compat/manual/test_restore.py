"""The procedures of docs/operating/backup-and-restore.md restore a cluster from the backup of one follower.

A node leaves the ISR when it shuts down cleanly, so such a backup lists its own replicas as out of sync.
"""

import json
import shutil
import socket

import pytest

from harness.cluster import Cluster
from harness.command import Zoolog
from harness.node import from_environment
from harness.waiting import wait_until

RECORDS = [f"{key}\t{key}" for key in "abcdef"]
UNCLEAN = "unclean.leader.election.enable"


def is_listening(address):
    host, port = address.rsplit(":", 1)
    with socket.socket() as probe:
        return probe.connect_ex((host, int(port))) == 0


def client_of(cluster, number):
    return Zoolog(ZOOLOG_KAFKA=cluster.address(number, "kafka"), ZOOLOG_ZK=cluster.address(number, "zk"))


@pytest.fixture
def lost(tmp_path):
    """A stopped cluster whose disks are all empty, the ID of one of its followers, and that node's backup."""
    if from_environment():
        pytest.skip("needs nodes of its own")
    with Cluster() as cluster:
        leader = cluster.leader()
        follower = max(number for number in cluster.ids if number != leader)
        zoolog = client_of(cluster, leader)
        zoolog("topic", "create", "orders", "--partitions", 3, "--replication-factor", 3)
        zoolog("status", "--wait")
        zoolog("write", "orders", "--keyed", stdin="\n".join(RECORDS).encode())
        zoolog("create", "/settings", "blue")
        wait_until(lambda: "settings" in client_of(cluster, follower)("ls", "/").split(), what="the znode on the follower")
        assert cluster.terminate(follower) == 0
        backup = shutil.copytree(cluster.nodes[follower].data, tmp_path / "backup")
        for number in cluster.ids:
            cluster.kill(number)
            cluster.nodes[number].wipe()
        yield cluster, follower, backup


def assert_restored(cluster):
    zoolog = client_of(cluster, 1)
    zoolog("status", "--wait")
    assert sorted(zoolog("read", "orders").splitlines()) == RECORDS
    assert zoolog("get", "/settings") == "blue\n"


def test_the_backup_is_restored_to_every_node(lost):
    cluster, owner, backup = lost
    # Whether a follower's vote file names a leader depends on the order of events in the election.
    vote_file = backup / "__znodes-0" / "quorum-state"
    vote = json.loads(vote_file.read_text())
    vote["leaderId"] = vote["copy"][1] = min(set(cluster.ids) - {owner})
    vote_file.write_text(json.dumps(vote))
    for node in cluster.nodes.values():
        shutil.copytree(backup, node.data)
    # The others start while the owner still follows the leader that its vote file names.
    cluster.launch(owner)
    wait_until(lambda: is_listening(cluster.nodes[owner].kafka), what="the owner's listener")
    for number in cluster.ids:
        if number != owner:
            cluster.launch(number)
    for node in cluster.nodes.values():
        node.wait_ready(30)
    assert_restored(cluster)


def test_the_backup_is_restored_to_one_node_and_the_others_start_empty(lost):
    cluster, restored, backup = lost
    shutil.copytree(backup, cluster.nodes[restored].data)
    zoolog = client_of(cluster, restored)
    zoolog("recover", *cluster.nodes[restored].arguments(), "--yes")
    cluster.start_node(restored)
    zoolog("config", "set", f"{UNCLEAN}=true")
    wait_until(lambda: not any(topic["offline"] for topic in zoolog.json("topic", "list", "--all")), 60, "leaders", every=0.5)
    zoolog("config", "set", "--unset", UNCLEAN)
    for number in cluster.ids:
        if number != restored:
            cluster.start_node(number)
    assert_restored(cluster)
