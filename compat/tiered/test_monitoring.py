"""Sizes, upload lag and outages in the metrics, the CLI and the console's API."""

import re

from harness.bucket import Bucket
from harness.waiting import wait_until
from tiered.nodes import TOPIC, WAIT, TieredCluster, value


def metric(cluster: TieredCluster, name: str) -> int:
    """The sum over all nodes."""
    pages = "".join(cluster.http("/metrics", number=number) for number in cluster.ids)
    name = rf"(?:kafka_server_brokertopicmetrics|zoolog)_{name}"
    assert re.search(f"# HELP {name} ", pages), name
    return sum(map(int, re.findall(rf"^{name}(?:{{.*}})? (\d+)$", pages, re.MULTILINE)))


def test_tools_report_both_tiers_and_an_outage(bucket: Bucket) -> None:
    with TieredCluster(bucket, settings={"remote.fetch.max.wait.ms": 20}) as cluster:
        def stalled_topics(user: str = "admin") -> list[str]:
            nodes = cluster.console("overview", 2, user)["nodes"]
            return [topic for node in nodes for topic in node.get("stalled_uploads", {}).get("topics", [])]

        def assert_reported(**expected: object) -> None:
            page, zoolog = cluster.console("topic", 2, name=TOPIC), cluster.zoolog
            rows = [page["topic"], *page["rows"], *zoolog.json("topic", "list", TOPIC)]
            for row in rows + zoolog.json("topic", "show", TOPIC)["partitions"]:
                assert {key: row[key] for key in expected} == expected

        cluster.create()
        producer = cluster.producer({"batch.num.messages": 1})
        cluster.produce(range(25), producer)
        cluster.wait_tiered(20)
        uploaded = sum(len(bucket.read(key.replace(".meta", ".log"))) for key in bucket.objects(".meta"))
        wait_until(lambda: metric(cluster, "remotecopylagbytes") == 0, WAIT)
        assert metric(cluster, "remotelogsizebytes") == metric(cluster, "remotecopybytespersec") == uploaded
        assert metric(cluster, "remotelogmetadatacount") == 2
        assert_reported(remote_bytes=uploaded, upload_lag_bytes=0, upload_stalled=False)

        bucket.stop()
        cluster.produce(range(25, 35), producer)
        assert wait_until(stalled_topics, WAIT, every=0.1) == [TOPIC] and stalled_topics("app") == []
        assert metric(cluster, "remote_stalled_partitions") == metric(cluster, "remotecopylagsegments") == 1
        assert metric(cluster, "remotecopyerrors_total") > 0
        assert_reported(remote_bytes=uploaded, upload_lag_bytes=uploaded // 2, upload_stalled=True)
        page = cluster.console("records", 2, topic=TOPIC, start="oldest")
        assert (page["rows"], page["loading"], page["left"]) == ([], True, {"0": {"start": 0, "end": 35}})
        for call in "record", "record/export":
            assert "tiered storage" in cluster.console(call, 2, status=503, topic=TOPIC, partition=0, offset=3)["error"]
            cluster.console(call, 2, status=404, topic=TOPIC, partition=0, offset=35)

        bucket.start()
        cluster.zoolog("config", "set", "remote.fetch.max.wait.ms=5000")
        wait_until(lambda: not stalled_topics(), WAIT, every=0.1)
        assert cluster.console("record/export", 2, topic=TOPIC, partition=0, offset=3)["value"] == value(3).decode()
        assert metric(cluster, "remotefetchbytes_total") > 0 and metric(cluster, "remote_cache_bytes") > 0

        disable = ["remote.storage.enable=false", "remote.log.delete.on.disable=true"]
        assert b"only in tiered storage" in cluster.zoolog.run("topic", "set", TOPIC, *disable).stderr
        wait_until(lambda: metric(cluster, "remotedeleterequests_total") > 0, WAIT, every=0.1)


def test_local_retention_causes_a_warning_unless_the_topic_is_tiered(bucket: Bucket) -> None:
    with TieredCluster(bucket, 1) as cluster:
        zoolog, enable, retention = cluster.zoolog, "remote.storage.enable=true", "local.retention.ms=1000"
        assert zoolog.run("topic", "create", "tiered", enable, retention).stderr == b""
        assert b"no effect" in zoolog.run("topic", "create", "local", retention).stderr
        for topic, status in ("tiered", 200), ("local", 428):
            cluster.console("setting/set", status=status, of={"topic": topic}, name="local.retention.ms", value="5", confirm="")
        assert zoolog.run("topic", "set", "tiered", retention).stderr == b""
        assert b"no effect" in zoolog.run("topic", "set", "local", retention).stderr
        assert zoolog.run("topic", "set", "local", retention, enable).stderr == b""
