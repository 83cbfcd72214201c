"""A group reads every new record of a partition whose only replica was lost."""

import shutil

from harness.cluster import Cluster
from harness.command import Zoolog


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
