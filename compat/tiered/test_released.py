"""Buckets and nodes of version 0.2.0, which has no marks and can leave gaps and mixed histories."""

import shutil
from pathlib import Path

import pytest
from released.test_upgrade import release

from harness.bucket import Bucket
from harness.waiting import wait_until
from tiered.nodes import WAIT, TieredCluster, read, wait_problem
from tiered.test_gaps import change_leader_during_first_uploads, with_late_retention
from tiered.test_history import copy_of, delete_topic, offload, take_over
from tiered.test_restore import SETTINGS, SINGLE, destroy, fill, restore, wait_backup, wait_uploads

pytestmark = pytest.mark.long
RELEASE = "1a9473b6"


def old(cluster: TieredCluster) -> TieredCluster:
    """Makes the nodes run the release."""
    for node in cluster.nodes.values():
        node.binary = release(RELEASE)
    return cluster


def upgrade(cluster: TieredCluster, number: int) -> None:
    """Restarts a node with this version."""
    assert cluster.terminate(number) == 0
    cluster.nodes[number].binary = None
    cluster.start_node(number)
    cluster.zoolog("status", "--wait")


def test_uploads_continue_during_a_rolling_upgrade(bucket: Bucket) -> None:
    with old(TieredCluster(bucket, settings=SETTINGS)) as cluster:
        offload(cluster, range(15))
        for number in cluster.ids:
            assert not any(key.startswith("marks/") for key in bucket.objects())
            upgrade(cluster, number)
            offload(cluster, range(20 * number - 5, 20 * number + 15))
        wait_until(lambda: any(key.startswith("marks/") for key in bucket.objects()), WAIT)
        wait_backup(cluster)
        cluster.zoolog("status", "--wait")
        assert read(cluster.consumer()) == list(range(75))


def test_an_upgraded_copy_is_behind_its_old_original_until_it_takes_over(bucket: Bucket) -> None:
    with old(TieredCluster(bucket, 1, SETTINGS)) as original:
        offload(original, range(15))
        with copy_of(original, bucket) as copy:
            original.start()
            wait_backup(original)
            copy.start()
            wait_problem(copy, "behind the bucket's newest backup")
            take_over(copy)
            wait_until(lambda: "taken over by a restore" in original.log(), WAIT)
            delete_topic(original)
            assert read(copy.consumer()) == list(range(15))


def test_a_committed_gap_is_filled_after_the_upgrade(bucket: Bucket) -> None:
    with old(with_late_retention(bucket)) as cluster:
        change_leader_during_first_uploads(cluster, stops_holder=False)
        wait_uploads(cluster, 80)
        assert len(bucket.objects(".meta")) == 3
        for number in cluster.ids:
            assert cluster.terminate(number) == 0
            cluster.nodes[number].binary = None
        cluster.start()
        wait_until(lambda: len(bucket.objects(".meta")) >= 8, WAIT)
        assert read(cluster.consumer()) == list(range(85))


def test_an_import_separates_the_histories_that_the_release_has_mixed(bucket: Bucket, tmp_path: Path) -> None:
    with old(TieredCluster(bucket, 1, SETTINGS)) as cluster:
        node = cluster.nodes[1]
        fill(cluster, range(25))
        assert cluster.terminate(1) == 0
        shutil.copytree(node.data, tmp_path / "backup")
        cluster.start()
        cluster.produce(range(1025, 1085), cluster.producer(SINGLE))
        wait_uploads(cluster, 80)
        destroy(cluster)
        shutil.copytree(tmp_path / "backup", node.data)
        cluster.start()
        fill(cluster, range(25, 45))
        destroy(cluster)
        report = restore(node, "--take-over")
        assert "events-0: 40 records (offsets 0 to 39)" in report
        assert "with offsets 40 to 79" in report
        node.binary = None
        cluster.start()
        assert read(cluster.consumer()) == list(range(40))
