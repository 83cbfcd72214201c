"""A flipped bit in the leader's segment, next to two intact replicas."""

import os
import time

import pytest

from disks.nodes import HTTP, SECONDS, metric
from harness import topics
from harness.cluster import Cluster
from harness.waiting import wait_until
from restarts import wire
from restarts.nodes import TOPIC, create_topic

# How long fetches rely on an earlier verification.
VERIFICATION_SECONDS = 2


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


@pytest.mark.parametrize("is_reloaded", [pytest.param(False, id="cold"), pytest.param(True, id="loaded-by-another-process")])
def test_corruption_of_a_segment_that_was_served_and_then_evicted_reaches_no_consumer(is_reloaded: bool) -> None:
    with Cluster(3, HTTP | {"leader.imbalance.check.interval.seconds": "1"}) as cluster:
        create_topic(cluster, leader=1)
        values = [bytes([number]) * 100_000 for number in range(40)]
        topics.produce(cluster.kafka, TOPIC, [(None, value) for value in values], batch_num_messages=1)
        # After a restart, the segment no longer counts as recently written.
        assert cluster.terminate(1) == 0
        cluster.start_node(1)
        addresses = cluster.kafka.split(",")
        wait_until(lambda: all(wire.leader(one, TOPIC) == 1 for one in addresses), SECONDS, "node 1 to lead again")
        assert [message.value() for message in topics.read_all(cluster.kafka, TOPIC)] == values
        time.sleep(VERIFICATION_SECONDS)

        node = cluster.nodes[1]
        segment = node.data / f"{TOPIC}-0/{0:020}.log"
        with segment.open("r+b") as file:
            # Just beyond the first fetch, where the kernel reads ahead.
            os.pwrite(file.fileno(), b"\xff", 1_350_000)
            os.fsync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        if is_reloaded:
            segment.read_bytes()
        assert [message.value() for message in topics.read_all(cluster.kafka, TOPIC)] == values
        wait_until(lambda: metric(node, "zoolog_log_corruptions_total") == 1, SECONDS, "the corruption to be counted")
