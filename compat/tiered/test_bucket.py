"""Large objects, and outages of the bucket."""

import pytest

from harness.bucket import Bucket
from harness.waiting import wait_until
from tiered.nodes import TIERED, TOPIC, WAIT, TieredCluster, read, value


@pytest.mark.long
def test_a_multipart_object_equals_its_segment(bucket: Bucket) -> None:
    with TieredCluster(bucket, 1) as cluster:
        cluster.create(TIERED | {"internal.segment.bytes": "18000000", "local.retention.bytes": "-2"})
        cluster.produce(range(1850))
        (key,) = wait_until(lambda: bucket.objects(".meta"), WAIT, every=0.1)
        segment = (cluster.data / f"{TOPIC}-0" / f"{0:020}.log").read_bytes()
        assert len(segment) > 16 << 20, "three parts"
        assert bucket.read(key.replace(".meta", ".log")) == segment
        cluster.zoolog("topic", "set", TOPIC, "local.retention.bytes=1")
        cluster.wait_tiered(1700)
        assert read(cluster.consumer()) == list(range(1850))


def test_an_outage_delays_only_uploads_and_remote_reads(bucket: Bucket) -> None:
    with TieredCluster(bucket, 1) as cluster:
        cluster.create()
        cluster.produce(range(50))
        cluster.wait_tiered(40)
        bucket.stop()
        cluster.kill(1)
        cluster.start_node(1)
        cluster.produce(range(50, 100))
        assert read(cluster.consumer(50)) == list(range(50, 100))
        waiting = cluster.consumer()
        with cluster.zoolog.start("read", TOPIC, "--timeout", 150) as command:
            for action in "upload", "read":
                wait_until(lambda action=action: f"tiered storage cannot {action} {TOPIC}-0" in cluster.log(), WAIT)
            assert "no records at offset 0" in cluster.zoolog.fails(1, "read", TOPIC, "--timeout", 2)
            assert cluster.local_start(1) <= 50
            bucket.start()
            assert [command.line().encode() for _ in range(100)] == [value(number) for number in range(100)]
        assert read(waiting) == list(range(100))
        cluster.wait_tiered(90)
