"""Volume snapshots and lost objects: the cluster deletes no last copy of a record."""

import shutil
from pathlib import Path

import pytest

from harness.bucket import Bucket
from harness.waiting import wait_until
from tiered.nodes import TIERED, TOPIC, WAIT, TieredCluster, read, wait_problem
from tiered.test_history import BEHIND, offload
from tiered.test_restore import SETTINGS, SINGLE, wait_uploads

KEPT = TIERED | {"local.retention.bytes": "-2"}


def test_a_restarted_node_waits_for_the_heartbeat_to_stop(bucket: Bucket) -> None:
    """A snapshot at the same address cannot be told from a restart. The test plays its running original."""
    with TieredCluster(bucket, 1, SETTINGS | {"remote.log.manager.task.interval.ms": 1000}) as cluster:
        offload(cluster, range(15))
        heartbeats: list[bytes] = []

        def has_heartbeats() -> bool:
            if "heartbeat" in bucket.objects() and (value := bucket.read("heartbeat")) not in heartbeats:
                heartbeats.append(value)
            return len(heartbeats) == 3

        def is_refused() -> bool:
            heartbeats.append(heartbeats.pop(0))
            bucket.write("heartbeat", heartbeats[0])
            return "owner is running elsewhere" in cluster.log()

        wait_until(has_heartbeats, WAIT)
        cluster.kill(1)
        marks = [key for key in bucket.objects() if key.startswith("marks/")]
        cluster.start()
        cluster.zoolog("topic", "delete", TOPIC, "--yes")
        wait_until(is_refused, WAIT, every=0.7)
        assert bucket.objects(".log") and [key for key in bucket.objects() if key.startswith("marks/")] == marks


@pytest.mark.parametrize("is_confirmed", [True, False])
def test_an_owner_that_has_moved_deletes_nothing_until_confirmed(
    bucket: Bucket, tmp_path: Path, is_confirmed: bool,
) -> None:
    with TieredCluster(bucket, 1, SETTINGS) as cluster:
        offload(cluster, range(15))
        assert cluster.terminate(1) == 0
        (first,) = bucket.objects(".log")
        original = cluster.data.rename(cluster.folder / "original")
        shutil.copytree(original, cluster.data)
        cluster.start()
        wait_problem(cluster, "may be a copy. It uploads and backs up")
        cluster.zoolog("topic", "delete-records", TOPIC, "--before", 10, "--yes")
        offload(cluster, range(15, 35))
        assert first in bucket.objects(".log")
        if is_confirmed:
            assert "The move is confirmed" in cluster.zoolog("bucket", "take-over", "--yes")
            wait_until(lambda: first not in bucket.objects(".log"), WAIT)
            cluster.zoolog("status", "--wait")
            return
        assert cluster.terminate(1) == 0
        shutil.move(cluster.data, tmp_path / "copy")
        original.rename(cluster.data)
        cluster.start()
        wait_problem(cluster, BEHIND)
        assert read(cluster.consumer()) == list(range(15))


@pytest.mark.parametrize("count", [1, pytest.param(3, marks=pytest.mark.long)])
def test_a_segment_whose_object_is_gone_is_uploaded_again(bucket: Bucket, count: int) -> None:
    with TieredCluster(bucket, count, SETTINGS) as cluster:
        cluster.create(KEPT)
        cluster.produce(range(45), cluster.producer(SINGLE))
        wait_uploads(cluster, 40)
        segments = bucket.objects(".log")
        bucket.delete(segments[0])
        bucket.write(segments[1], b"short")
        bucket.delete(segments[3].removesuffix(".log") + ".meta")
        cluster.zoolog("topic", "set", TOPIC, "local.retention.bytes=1")
        cluster.wait_tiered(40)
        assert read(cluster.consumer()) == list(range(45))
        assert any("uploading them again" in cluster.log(number) for number in cluster.ids)
        cluster.zoolog("status", "--wait")


def test_followers_obey_local_retention_under_steady_writes(bucket: Bucket) -> None:
    with TieredCluster(bucket, 3, {"remote.log.roll.ms": 300}) as cluster:
        cluster.create({"remote.storage.enable": "true", "local.retention.ms": "3000"})
        producer, numbers = cluster.producer(SINGLE), iter(range(1 << 30))

        def has_removed_segments() -> bool:
            number = next(numbers)
            cluster.produce(range(number, number + 1), producer)
            return min(map(cluster.local_start, cluster.ids)) > 0

        wait_until(has_removed_segments, WAIT, every=0.1)
