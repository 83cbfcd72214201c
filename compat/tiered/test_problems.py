"""`status`, the console and a drain name the failures of the bucket."""

import json
import re

from harness.bucket import Bucket
from harness.waiting import wait_until
from tiered.nodes import TOPIC, WAIT, TieredCluster, read
from tiered.test_restore import INTERVAL, wait_backup


def wait_problem(cluster: TieredCluster, pattern: str) -> None:
    def is_reported() -> bool:
        done = cluster.zoolog.run("status", code=None)
        return done.returncode == 1 and bool(re.search(pattern, (done.stdout + done.stderr).decode()))

    wait_until(is_reported, WAIT, pattern, every=0.2)


def test_an_outage_is_reported_until_it_ends(bucket: Bucket) -> None:
    with TieredCluster(bucket, 1, {INTERVAL: 100}) as cluster:
        cluster.create()
        cluster.produce(range(30))
        cluster.wait_tiered(20)
        wait_backup(cluster)
        cluster.zoolog("status", "--wait")
        assert cluster.zoolog.json("status")["backup_age_seconds"] >= 0
        bucket.stop()
        cluster.produce(range(30, 50))
        consumer = cluster.consumer()
        for pattern in (
            "node 1: cannot use the bucket of the tiered topics: the bucket is unavailable",
            f"node 1: cannot upload {TOPIC}-0: the bucket is unavailable",
            f"node 1: cannot read the remote records of {TOPIC}-0: the bucket is unavailable",
            r"node 1: cannot back up the cluster, and the last backup is \d+ s old: the bucket is unavailable",
        ):
            wait_problem(cluster, pattern)
        assert "the last backup is" in json.dumps(cluster.console("overview"))
        bucket.start()
        assert read(consumer) == list(range(50))
        cluster.zoolog("status", "--wait")


def test_a_drain_names_the_node_without_a_url_and_continues_when_it_has_one(bucket: Bucket) -> None:
    # The drain must not depend on how full the host's disk is.
    cluster = TieredCluster(bucket, settings={"balancer.disk.threshold.percent": 100})
    with cluster:
        def stuck() -> list[str]:
            return [it["reason"] for it in cluster.zoolog.json("balance", "--status")["stuck"] if it["topic"] == TOPIC]

        def replicas(topic: str) -> list[list[int]]:
            return [sorted(it.replicas) for it in cluster.admin.list_topics(timeout=WAIT).topics[topic].partitions.values()]

        cluster.create(replicas=[1, 2])
        cluster.produce(range(30))
        cluster.wait_tiered(20, 1, 2)
        # Only now, because a node without the URL rejects the creation of a tiered topic.
        cluster.terminate(3)
        cluster.nodes[3].settings["remote.log.storage.url"] = None
        cluster.start_node(3)
        wait_problem(cluster, "node 3: cannot use the bucket of the tiered topics: remote.log.storage.url is not set")
        cluster.zoolog("node", "drain", 2)
        reason = "cannot use the bucket; node 3: remote.log.storage.url is not set on this node"
        wait_until(lambda: any(reason in it for it in stuck()), WAIT, every=0.2)
        assert replicas(TOPIC) == [[1, 2]]

        cluster.terminate(3)
        cluster.nodes[3].settings |= bucket.settings
        cluster.start_node(3)
        wait_until(lambda: replicas(TOPIC) == [[1, 3]], WAIT, every=0.2)
