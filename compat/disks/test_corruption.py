"""A flipped bit in the leader's segment, next to two intact replicas."""

import pytest

from disks.nodes import HTTP, SECONDS, metric
from harness import topics
from harness.cluster import Cluster
from harness.waiting import wait_until
from restarts import wire
from restarts.nodes import TOPIC, create_topic


@pytest.mark.parametrize("position", [pytest.param(100, id="value"), pytest.param(7, id="base-offset")])
def test_a_corrupt_leader_hands_over_and_fetches_the_segment_again(position: int) -> None:
    with Cluster(3, HTTP | {"leader.imbalance.check.interval.seconds": "1"}) as cluster:
        create_topic(cluster, leader=1)
        values = [bytes([number]) * 5000 for number in range(10)]
        topics.produce(cluster.kafka, TOPIC, [(None, value) for value in values], batch_num_messages=1)
        node = cluster.nodes[1]
        assert cluster.terminate(1) == 0
        segment = node.data / f"{TOPIC}-0/{0:020}.log"
        intact = segment.read_bytes()
        corrupt = bytearray(intact)
        corrupt[len(intact) // 10 * 3 + position] ^= 4
        segment.write_bytes(corrupt)
        cluster.start_node(1)
        addresses = cluster.kafka.split(",")
        wait_until(lambda: all(wire.leader(one, TOPIC) == 1 for one in addresses), SECONDS, "node 1 to lead again")

        # librdkafka does not check CRCs by default.
        read = [(message.offset(), message.value()) for message in topics.read_all(cluster.kafka, TOPIC)]
        assert read == list(enumerate(values))
        wait_until(lambda: metric(node, "zoolog_corrupt_replicas") == 0, SECONDS, "the truncation")
        cluster.wait_in_sync([TOPIC])
        assert segment.read_bytes() == intact
        assert [file.read_bytes() for file in segment.parent.glob("*.set-aside")] == [corrupt]
        assert metric(node, "zoolog_log_corruptions_total") == 1
        assert "a replica is corrupt" in (node.folder / "stderr.txt").read_text()
