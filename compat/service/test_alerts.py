"""promtool evaluates the unmodified alert rules over scrapes of real nodes, taken before and after a failure."""

import json
import re
import shutil
import subprocess
import time

import pytest
from confluent_kafka import Consumer, ElectionType, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from service.monitoring import HTTP, get, key_store, scrape

from harness import topics
from harness.bucket import SHORT_INTERVALS
from harness.cluster import Cluster
from harness.node import from_environment
from harness.paths import ROOT, TOOLS
from harness.waiting import wait_until

RULES = ROOT / "packaging" / "alerts.yml"
# These depend on the disk and load of the host that runs the test.
HOST_DEPENDENT = "Zoolog(SlowFsync|DiskSpaceLow|FrequentElections)"
UNCLEAN = "kafka_controller_controllerstats_uncleanleaderelections_total"


def promtool(*arguments, stdin=""):
    program = shutil.which("promtool") or TOOLS / "prometheus" / "usr" / "bin" / "promtool"
    return subprocess.run([program, *arguments], input=stdin, capture_output=True, text=True, check=False)


def snapshot(*nodes):
    """The series that the rules use, with the labels that prometheus.yml adds."""
    used, series = set(re.findall(r'(\w+)\{job="([a-z-]+)"', RULES.read_text())), {}
    for instance, node in enumerate(nodes):
        for written, value in (scrape(node) | {"up": 1} if node.alive() else {"up": 0}).items():
            name, _, labels = written.removesuffix("}").partition("{")
            for job in (job for other, job in used if other == name):
                # promtool's clock starts at 0.
                origin = time.time() if name.endswith("_timestamp_seconds") else 0
                series[f'{name}{{job="{job}",instance="{instance}",{labels}}}'] = int(value - origin)
    return series


@pytest.fixture
def assert_alerts(tmp_path):
    """Checks which alerts fire if `before` holds for 20 minutes and `after` for the next 20."""
    def check(before, after, expected, ignored=HOST_DEPENDENT):
        def values(state, name):
            return f"{state[name]}x20" if name in state else "stale _x20"

        series = [{"series": name, "values": f"{values(before, name)} {values(after, name)}"} for name in before | after]
        query = {
            "expr": f'group by (alertname) (last_over_time(ALERTS{{alertstate="firing",alertname!~"{ignored}"}}[20m]))',
            "eval_time": "41m",
            "exp_samples": [{"labels": f'{{alertname="Zoolog{name}"}}', "value": 1} for name in expected.split()],
        }
        test = {"interval": "1m", "input_series": series, "promql_expr_test": [query]}
        (tmp_path / "test.yml").write_text(json.dumps({"rule_files": [str(RULES)], "tests": [test]}))
        result = promtool("test", "rules", tmp_path / "test.yml")
        assert result.returncode == 0, result.stdout + result.stderr

    return check


def assert_well_formed(node):
    """The page parses and every metric has HELP. Other lint findings concern names that existing dashboards require."""
    result = promtool("check", "metrics", stdin=get(node, "/metrics")[1])
    assert result.returncode in (0, 3), result.stderr
    assert not re.findall(r"(\w+) no help text", result.stderr), "add them to crates/admin/src/metrics/help.txt"


def test_alerts_follow_the_failures_of_a_cluster(assert_alerts):
    if from_environment():
        pytest.skip("needs its own nodes")
    with Cluster(settings={**HTTP, "offsets.topic.num.partitions": "1"}) as cluster:
        nodes = list(cluster.nodes.values())

        def wait_for(series, value):
            wait_until(lambda: sum(scrape(it).get(series, 0) for it in nodes if it.alive()) == value, 60, series, every=0.2)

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
        one_down = "NodeDown BrokerDown VoterOutOfSync UnderReplicatedPartitions UnderMinIsr"
        assert_alerts(healthy, snapshot(*nodes), f"{one_down} OfflinePartitions ConsumerLag")

        cluster.kill(2)
        wait_for("zoolog_quorum_has_leader", 0)
        assert get(nodes[0], "/readyz/isr")[0] == 503
        # The remaining node's view of the partitions is no longer updated.
        stale = "|Zoolog(Under.*|OfflinePartitions|BrokerDown|NoActiveController|ConsumerLag)"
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


def test_a_full_disk_and_an_expiring_certificate_raise_alerts(new_node, assert_alerts, tmp_path):
    store = key_store(tmp_path / "node.pem", days=90)
    node = new_node({**HTTP, "admin.portUnification": "true", "ssl.quorum.keyStore.location": store}).start()
    healthy = snapshot(node)
    assert_alerts(healthy, healthy, "")
    key_store(store, days=3)
    node.settings["log.dir.reserved.bytes"] = shutil.disk_usage(node.data).free * 3 // 2
    node.restart()
    assert_alerts(healthy, snapshot(node), "CertificateExpiring DiskFull")
    assert_well_formed(node)


def test_a_stalled_upload_raises_an_alert(bucket, new_node, assert_alerts):
    bucket.stop()
    node = new_node(HTTP | SHORT_INTERVALS | bucket.settings).start()
    topics.create(node.kafka, "tiered", remote_storage_enable="true", internal_segment_bytes=1500)
    before = snapshot(node)
    topics.produce(node.kafka, "tiered", [(None, bytes(1000))] * 2, batch_num_messages=1)
    wait_until(lambda: scrape(node)["zoolog_remote_stalled_partitions"] == 1)
    assert_alerts(before, snapshot(node), "UploadStalled")
    assert_well_formed(node)


def test_the_remaining_alerts_fire_on_modified_scrapes(new_node, assert_alerts):
    healthy = snapshot(new_node(HTTP).start())
    changes = {
        "kafka_log_logmanager_offlinelogdirectorycount": 1, "zoolog_corrupt_replicas": 1, "zoolog_metrics_incomplete": 1,
        "zoolog_disk_free_bytes": 0, "process_max_fds": 1, "looking_count": "0+1",
        "fsynctime_sum": "0+500", "fsynctime_count": "0+1",
    }
    failing = {series: changes.get(series.partition("{")[0], value) for series, value in healthy.items()}
    expected = "OfflineLogDirectory CorruptReplicas DiskUnresponsive DiskSpaceLow OpenFilesNearLimit FrequentElections SlowFsync"
    assert_alerts(healthy, failing, expected, ignored="")
