"""Records that are in neither the bucket nor the leader's log, and changes of tiering that follow each other quickly."""

import pytest

from harness.bucket import Bucket
from harness.waiting import wait_until
from tiered.nodes import TIERED, TOPIC, WAIT, TieredCluster, read, wait_problem
from tiered.test_history import offload
from tiered.test_restore import SETTINGS, SINGLE, destroy, restore, wait_backup, wait_uploads

THROTTLE = "remote.log.manager.copy.max.bytes.per.second"


def leader(cluster: TieredCluster) -> int:
    """The leader of the partition."""
    return cluster.admin.list_topics(TOPIC, timeout=WAIT).topics[TOPIC].partitions[0].leader


def with_late_retention(bucket: Bucket) -> TieredCluster:
    """Three nodes, of which the first has not applied retention yet."""
    cluster = TieredCluster(bucket, settings=SETTINGS)
    cluster.nodes[1].settings["log.initial.task.delay.ms"] = 3_600_000
    return cluster


def change_leader_during_first_uploads(cluster: TieredCluster, stops_holder: bool) -> None:
    """Node 1 uploads the offsets 0 to 9. Then node 2 leads, whose log starts at 60."""
    cluster.create({"internal.segment.bytes": TIERED["internal.segment.bytes"], "retention.bytes": "200000"}, [1, 2])
    cluster.produce(range(85), cluster.producer(SINGLE))
    cluster.wait_tiered(60, 2)
    cluster.zoolog("config", "set", f"{THROTTLE}=1")
    cluster.zoolog("topic", "set", TOPIC, "remote.storage.enable=true", "retention.bytes=-1")
    wait_uploads(cluster, 10)
    if stops_holder:
        cluster.terminate(1)
    else:
        cluster.zoolog("node", "maintain", 1)
    wait_until(lambda: leader(cluster) == 2, WAIT, every=0.1)
    cluster.zoolog("config", "set", "--unset", THROTTLE)


@pytest.mark.parametrize("holder", ["runs", *(pytest.param(it, marks=pytest.mark.long) for it in ("returns", "is lost"))])
def test_a_follower_uploads_the_records_that_a_new_leader_lacks(bucket: Bucket, holder: str) -> None:
    with with_late_retention(bucket) as cluster:
        change_leader_during_first_uploads(cluster, stops_holder=holder != "runs")
        if holder != "runs":
            wait_problem(cluster, "wait at offsets 10 to 59, which are in neither tier; node 1 may have them")
            if holder == "is lost":
                cluster.zoolog("partition", "move", TOPIC, 0, "--to", "2,3", "--yes")
                assert read(cluster.consumer()) == [*range(10), *range(60, 85)]
                assert "offsets 10 to 59 are lost" in cluster.log(2)
                return
            cluster.start_node(1)
            cluster.zoolog("node", "maintain", 1)
        assert read(cluster.consumer()) == list(range(85))
        wait_uploads(cluster, 80)
        assert leader(cluster) == 2
        cluster.zoolog("status", "--wait")
        wait_backup(cluster)
        assert "events-0: 80 records (offsets 0 to 79)" in restore(cluster.nodes[3], "--dry-run")


def test_consumers_skip_a_segment_that_an_import_lacks(bucket: Bucket) -> None:
    with TieredCluster(bucket, 1, SETTINGS) as cluster:
        offload(cluster, range(35))
        wait_backup(cluster)
        destroy(cluster)
        bucket.delete(bucket.objects(".log")[1])
        report = restore(cluster.nodes[1], "--take-over", "--allow-missing")
        assert "events-0: 20 records (offsets 0 to 9, 20 to 29) in 2 segments" in report
        cluster.start()
        assert read(cluster.consumer()) == [*range(10), *range(20, 30)]


@pytest.mark.long
def test_a_missing_object_is_a_problem_until_it_is_restored(bucket: Bucket) -> None:
    with TieredCluster(bucket, 1, {"remote.log.sweep.interval.ms": 200}) as cluster:
        offload(cluster, range(25))
        key = bucket.objects(".log")[1]
        data = bucket.read(key)
        bucket.delete(key)
        wait_problem(cluster, f"the first being {key}")
        bucket.write(key, data)
        cluster.zoolog("status", "--wait")
        assert read(cluster.consumer()) == list(range(25))


def test_enabling_tiering_again_does_not_cancel_the_confirmed_deletion(bucket: Bucket) -> None:
    with TieredCluster(bucket, 1) as cluster:
        node, interval = cluster.nodes[1], "remote.log.manager.task.interval.ms"
        offload(cluster, range(25))
        # No periodic task runs between the two changes.
        node.settings[interval] = 3_600_000
        node.restart()
        cluster.zoolog("topic", "set", TOPIC, "remote.storage.enable=false", "remote.log.delete.on.disable=true", "--yes")
        cluster.zoolog("topic", "set", TOPIC, "remote.storage.enable=true", "remote.log.delete.on.disable=false")
        node.settings[interval] = 100
        node.restart()
        assert read(cluster.consumer()) == list(range(20, 25))
        wait_until(lambda: not bucket.objects(".log"), WAIT)
        offload(cluster, range(25, 35))
        assert read(cluster.consumer()) == list(range(20, 35))
