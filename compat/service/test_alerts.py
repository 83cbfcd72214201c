"""promtool evaluates the unmodified alert rules over scrapes of real nodes, taken before and after a failure."""

import re
import shutil

import pytest
from confluent_kafka import Consumer, ElectionType, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from service.alerts import assert_firing, promtool, snapshot
from service.monitoring import HTTP, get, key_store, scrape

from harness import topics
from harness.bucket import SHORT_INTERVALS
from harness.cluster import Cluster
from harness.node import from_environment
from harness.waiting import wait_until

# These depend on the disk and load of the host that runs the test.
HOST_DEPENDENT = "Zoolog(SlowFsync|DiskSpaceLow|FrequentElections)"
# The controller reports a blocked election only after a delay.
BLOCKED = "|ZoologNodeProblem"
UNCLEAN = "kafka_controller_controllerstats_uncleanleaderelections_total"


def assert_alerts(before, after, expected, ignored=HOST_DEPENDENT):
    assert_firing(before, after, "alertname", f'alertname!~"{ignored}"', [f'alertname="Zoolog{it}"' for it in expected.split()])


def assert_well_formed(node):
    """The page parses and every metric has HELP. Other lint findings concern names that existing dashboards require."""
    result = promtool("check", "metrics", stdin=get(node, "/metrics")[1])
    assert result.returncode in (0, 3), result.stderr
    assert not re.findall(r"(\w+) no help text", result.stderr), "add them to crates/admin/src/metrics/help.txt"


def test_alerts_follow_the_failures_of_a_cluster():
    if from_environment():
        pytest.skip("needs its own nodes")
    with Cluster(settings={**HTTP, "offsets.topic.num.partitions": "1"}) as cluster:
        nodes = list(cluster.nodes.values())

        def wait_for(series, value):
            wait_until(lambda: sum(scrape(it).get(series, 0) for it in nodes if it.alive()) == value, 60, series, every=0.2)

        def wait_for_finding(cause, node):
            series = f'zoolog_health_finding{{cause="{cause}",node_id="{node}"}}'
            wait_until(lambda: any(series in scrape(it) for it in nodes if it.alive()), 60, series, every=0.2)

        admin = AdminClient({"bootstrap.servers": nodes[0].kafka, "log_level": 0})
        unclean = {"unclean.leader.election.enable": "true"}
        layout = [("single", [3], {}), ("manual", [2, 3], {}), ("automatic", [2, 3], unclean)]
        new = [NewTopic(name, 1, replica_assignment=[replicas], config=config) for name, replicas, config in layout]
        for future in admin.create_topics(new).values():
            future.result(30)
        cluster.wait_in_sync()
        consumer = Consumer({"bootstrap.servers": cluster.kafka, "group.id": "g"})
        consumer.commit(offsets=[TopicPartition("manual", 0, 0)], asynchronous=False)
        consumer.close()
        cluster.wait_in_sync()
        wait_for("synced_followers", 2)
        healthy = snapshot(*nodes)
        assert_alerts(healthy, healthy, "")
        for node in nodes:
            assert_well_formed(node)

        topics.produce(cluster.kafka, "manual", [(None, b"")] * 100_001)
        cluster.kill(3)
        wait_for("kafka_controller_kafkacontroller_offlinepartitionscount", 1)
        wait_for("kafka_server_replicamanager_underminisrpartitioncount", 2)
        wait_for("synced_followers", 1)
        wait_for('kafka_consumergroup_lag{consumergroup="g",topic="manual",partition="0"}', 100_001)
        assert scrape(cluster.nodes[cluster.wait_leader()])['zoolog_quorum_replica_lag{node_id="3",role="voter"}'] > 0
        wait_for_finding("voter_missing", 3)
        one_down = "NodeDown BrokerDown VoterOutOfSync UnderReplicatedPartitions UnderMinIsr"
        assert_alerts(healthy, snapshot(*nodes), f"{one_down} OfflinePartitions ConsumerLag", HOST_DEPENDENT + BLOCKED)

        cluster.kill(2)
        wait_for("zoolog_quorum_has_leader", 0)
        assert get(nodes[0], "/readyz/isr")[0] == 503
        # The remaining node's view of the partitions is no longer updated.
        stale = "|Zoolog(Under.*|OfflinePartitions|BrokerDown|NoActiveController|ConsumerLag)" + BLOCKED
        assert_alerts(healthy, snapshot(*nodes), "NodeDown NoQuorum", HOST_DEPENDENT + stale)

        # A restarted node leads nothing that it may have lost, except by an unclean election.
        cluster.start_node(3)
        wait_for(UNCLEAN, 1)
        wait_until(lambda: get(nodes[2], "/readyz/isr")[0] == 200, 60, "readiness despite a leaderless partition")
        # The first client may have cached the stopped node as the controller.
        admin = AdminClient({"bootstrap.servers": nodes[0].kafka, "log_level": 0})
        admin.elect_leaders(ElectionType.UNCLEAN, [TopicPartition("manual", 0)]).result(30)
        wait_for(UNCLEAN, 2)
        wait_for("synced_followers", 1)
        assert_alerts(healthy, snapshot(*nodes), "NodeDown VoterOutOfSync UncleanLeaderElection", HOST_DEPENDENT + stale)
    assert_alerts(healthy, snapshot(*nodes), "NodeDown NoActiveController")


def test_a_full_disk_and_an_expiring_certificate_raise_alerts(new_node, tmp_path):
    store = key_store(tmp_path / "node.pem", days=90)
    node = new_node({**HTTP, "admin.portUnification": "true", "ssl.quorum.keyStore.location": store}).start()
    healthy = snapshot(node)
    assert_alerts(healthy, healthy, "")
    key_store(store, days=3)
    node.settings["log.dir.reserved.bytes"] = shutil.disk_usage(node.data).free * 3 // 2
    node.restart()
    assert_alerts(healthy, snapshot(node), "CertificateExpiring DiskFull")
    assert_well_formed(node)


def test_a_stalled_upload_raises_an_alert(bucket, new_node):
    bucket.stop()
    node = new_node(HTTP | SHORT_INTERVALS | bucket.settings).start()
    topics.create(node.kafka, "tiered", remote_storage_enable="true", internal_segment_bytes=1500)
    before = snapshot(node)
    topics.produce(node.kafka, "tiered", [(None, bytes(1000))] * 2, batch_num_messages=1)
    wait_until(lambda: scrape(node)["zoolog_remote_stalled_partitions"] == 1)
    wait_until(lambda: 'zoolog_node_problems{kind="bucket_upload_failed"}' in scrape(node))
    assert_alerts(before, snapshot(node), "UploadStalled NodeProblem")
    assert_well_formed(node)


def test_the_remaining_alerts_fire_on_modified_scrapes(new_node):
    healthy = snapshot(new_node(HTTP).start())
    changes = {
        "zoolog_metrics_incomplete": 1, "process_max_fds": 1, "looking_count": "0+1",
        "fsynctime_sum": "0+500", "fsynctime_count": "0+1",
    }
    failing = {series: changes.get(series.partition("{")[0], value) for series, value in healthy.items()}
    causes = "log_directory_failed|replica_corrupt|disk_space_low|node_disconnected|broker_fenced|link_.*|advertised_address_.*"
    causes += "|sql_job_.*"
    failing |= {series: 1 for series in healthy if re.search(f'cause="({causes})"', series)}
    expected = "OfflineLogDirectory CorruptReplicas DiskUnresponsive DiskSpaceLow OpenFilesNearLimit FrequentElections SlowFsync"
    expected += " NodeDisconnected BrokerFenced LinkFailing LinkLag LinkStopped LinkTopicHeld LinkStrayWrite LinkWayBackLost"
    assert_alerts(healthy, failing, f"{expected} AdvertisedAddressWrong SqlJobFailed SqlJobLagging", ignored="")
