"""A group reads every new record of a partition that has lost records."""

import shutil

import pytest

from harness.cluster import Cluster
from harness.command import Zoolog
from harness.waiting import wait_until


def test_a_group_skips_nothing_after_the_only_replica_is_recreated_empty():
    with Cluster(3, {"offsets.topic.num.partitions": 3}, replicated=False) as cluster:
        zoolog = Zoolog(ZOOLOG_KAFKA=cluster.kafka)
        zoolog("status", "--wait")
        zoolog("topic", "create", "orders", "-r", 1)
        zoolog("write", "orders", stdin=b"old\n" * 100)
        assert zoolog("read", "orders", "-g", "readers") == "old\n" * 100
        (victim,) = zoolog.json("partition", "list", "orders")[0]["replicas"]
        cluster.kill(victim)
        cluster.nodes[victim].wipe()
        cluster.start_node(victim)
        # This is what `zoolog status` advises.
        cluster.terminate(victim)
        directory = cluster.nodes[victim].data / "orders-0"
        shutil.rmtree(directory, ignore_errors=True)
        directory.mkdir()
        cluster.start_node(victim)
        cluster.wait_in_sync()
        zoolog("write", "orders", stdin=b"new\n" * 150)
        assert zoolog("read", "orders", "-g", "readers") == "new\n" * 150
        assert zoolog("read", "orders", "-g", "readers") == ""


@pytest.mark.long
def test_a_group_skips_nothing_after_an_unclean_election():
    settings = {"offsets.topic.num.partitions": 1, "broker.session.timeout.ms": 4000}
    with Cluster(3, settings, replicated=False) as cluster:
        zoolog = Zoolog(ZOOLOG_KAFKA=cluster.kafka)
        zoolog("status", "--wait")
        zoolog("topic", "create", "orders")
        zoolog("partition", "move", "orders", 0, "--to", "1,2", "--wait", "--yes")
        zoolog("write", "orders", stdin=b"old\n" * 10)
        assert zoolog("read", "orders", "-g", "readers") == "old\n" * 10
        cluster.terminate(1)
        zoolog("write", "orders", stdin=b"lost\n" * 10)
        assert zoolog("read", "orders", "-g", "readers") == "lost\n" * 10
        cluster.kill(2)
        cluster.start_node(1)
        wait_until(lambda: zoolog.json("partition", "list", "orders", "--offline"), 60, "an offline partition", every=0.3)
        zoolog("partition", "elect", "orders", "--unclean", "--yes")
        zoolog("write", "orders", stdin=b"new\n" * 15)
        assert zoolog("read", "orders", "-g", "readers") == "new\n" * 15
