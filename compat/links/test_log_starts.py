"""Logs that start at different offsets: no fail-back, promotion or demotion loses the records that only one cluster has."""

import time
from concurrent.futures import wait

import pytest
from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from harness import topics
from links import logs
from links.clusters import SECONDS
from links.steps import eventually, write
from moving.clients import results
from transactions import clients as transactions

pytestmark = pytest.mark.timeout(900)
PROMOTE = ("promote", "--quiet-period", "0s", "--pause-timeout", "60s", "--yes")


def delete_records(one, topic, offset):
    admin = AdminClient({"bootstrap.servers": one.kafka})
    results(admin.delete_records([TopicPartition(topic, 0, offset)]))


def values(one, topic):
    return transactions.committed(one.kafka, topic)


def set_aside(one, topic):
    return b"".join(it.read_bytes() for it in (one.data / f"{topic}-0").glob("*.set-aside"))


def deletion_warnings(promoted):
    return [it for it in promoted.status()["warnings"] if it.startswith("the source has deleted records")]


def linked(cluster, *names):
    """East and its standby west, which both have ten records in each topic."""
    east, west = cluster(), cluster()
    for name in names:
        topics.create(east.kafka, name)
        topics.produce(east.kafka, name, [("k", f"both-{it}") for it in range(10)], batch_num_messages=1)
    west.link("start", "--from", east.kafka, "--foreign")
    logs.wait_equal(east.kafka, west.kafka, *names)
    return east, west


def test_a_round_trip_keeps_the_records_that_the_old_cluster_has_deleted(cluster):
    names = ("expired", "rescued")
    east, west = linked(cluster, *names)
    west.link("pause")
    write(east, "expired", *range(30))
    # Retention leaves the same empty log after a long outage.
    delete_records(east, "expired", 40)
    delete_records(east, "rescued", 8)
    west.link("failover", "--yes")
    write(west, "expired", *(f"west-{it}" for it in range(50)))
    expected = [values(west, name) for name in names]
    assert list(map(len, expected)) == [60, 10]

    east.link("start", "--from", west.kafka, "--no-tree", "--failback", "--yes")
    east.link(*PROMOTE, "--no-write-back")
    east.link("finalize", "--yes")
    assert [values(east, name) for name in names] == expected
    west.link("start", "--from", east.kafka, "--no-tree", "--failback", "--yes")
    west.link("verify", "--full")
    assert [values(west, name) for name in names] == expected


def test_a_fail_back_delays_and_sets_aside_what_only_the_old_cluster_has(cluster):
    east, west = linked(cluster, "trimmed", "overtaken")
    west.link("failover", "--yes")
    write(west, "overtaken", *range(5))
    delete_records(west, "trimmed", 4)
    delete_records(west, "overtaken", 12)
    fail_back = ("link", "start", "--from", west.kafka, "--no-tree", "--failback", "--yes")
    assert "trimmed-0: offsets 0 to 3 exist only in this cluster" in east.cli.fails(1, *fail_back)
    east.cli(*fail_back, "--accept-data-loss")
    east.link("verify")
    eventually(lambda: values(east, "overtaken"), ["2", "3", "4"])
    assert set_aside(east, "overtaken").count(b"both-") == 10
    eventually(lambda: set_aside(east, "trimmed").count(b"both-"), 4)
    assert len(values(east, "trimmed")) == 10


def test_a_fail_back_sets_aside_an_unexpired_record_that_precedes_an_expired_one(cluster):
    east, west = cluster(), cluster()
    topics.create(east.kafka, "unordered", retention_ms=3_600_000)
    producer, now_ms = Producer({"bootstrap.servers": east.kafka}), int(time.time() * 1000)
    for value, age_ms in (("unexpired", 0), ("old", 7_200_000), ("kept", 0)):
        producer.produce("unordered", value=value, partition=0, timestamp=now_ms - age_ms)
        assert producer.flush(SECONDS) == 0
    west.link("start", "--from", east.kafka, "--no-tree")
    logs.wait_equal(east.kafka, west.kafka, "unordered")
    west.link("failover", "--yes")
    delete_records(west, "unordered", 2)
    east.link("start", "--from", west.kafka, "--no-tree", "--failback", "--yes", "--accept-data-loss")
    eventually(lambda: set_aside(east, "unordered").count(b"unexpired"), 1)


@pytest.mark.parametrize("kind", ["zoolog", pytest.param("kafka-4.3.1", marks=pytest.mark.long)])
def test_a_deletion_waits_for_the_write_back_and_reaches_the_source_at_the_demotion(cluster, kind):
    source, target = cluster(kind), cluster()
    topics.create(source.kafka, "orders")
    target.link("start", "--from", source.kafka, "--foreign")
    target.link(*PROMOTE)
    source.freeze(1)
    write(target, "orders", *range(10))
    admin = AdminClient({"bootstrap.servers": target.kafka})
    (deletion,) = admin.delete_records([TopicPartition("orders", 0, 8)], request_timeout=SECONDS, operation_timeout=60).values()
    assert not wait([deletion], 1).done
    source.thaw(1)
    assert deletion.result(SECONDS).low_watermark == 8
    assert len(values(source, "orders")) == 10
    target.link("demote", "--yes")
    assert values(source, "orders") == values(target, "orders") == ["8", "9"]


@pytest.mark.parametrize("kind", ["zoolog", pytest.param("kafka-4.3.1", marks=pytest.mark.long)])
def test_a_demotion_stops_at_unexpired_records_that_the_source_lacks_and_warns_of_the_others(cluster, kind):
    source, target = cluster(kind), cluster()
    topics.create(source.kafka, "sized", retention_bytes=1 << 30)
    topics.create(source.kafka, "unordered", retention_ms=3_600_000)
    producer, now_ms = Producer({"bootstrap.servers": source.kafka}), int(time.time() * 1000)
    # Only the last record that the source deletes has expired.
    for age_ms in (0, 7_200_000, 0):
        for name in ("sized", "unordered"):
            producer.produce(name, value="v", partition=0, timestamp=now_ms - age_ms)
        assert producer.flush(SECONDS) == 0
    target.link("start", "--from", source.kafka, "--foreign")
    target.link(*PROMOTE)
    delete_records(source, "sized", 2)
    delete_records(source, "unordered", 2)
    eventually(lambda: [it.split("delete-records`: ")[1] for it in deletion_warnings(target)],
               ["unordered-0: offsets 0 to 1 exist only in this cluster"])
    refusal = target.cli.fails(1, "link", "demote", "--yes")
    assert "unordered-0: offsets 0 to 1 exist only in this cluster" in refusal
    assert "sized-0" not in refusal
    delete_records(target, "unordered", 1)
    assert deletion_warnings(target) == []
    warnings = target.cli.run("link", "demote", "--yes").stderr.decode()
    assert "sized-0: offsets 0 to 1 exist only in this cluster" in warnings
    assert "unordered-0: offsets 1 to 1 exist only in this cluster" in warnings


def test_records_that_expire_soon_are_shown_by_a_verification_and_logged_by_a_demotion(cluster):
    source, target, partitions = cluster(), cluster(), range(12)
    topics.create(source.kafka, "recent", partitions=len(partitions), retention_ms=3_600_000)
    # These records expire in five minutes, which is within the margin for the source's clock.
    producer, timestamp = Producer({"bootstrap.servers": source.kafka}), int(time.time() * 1000) - 3_300_000
    for partition in partitions:
        producer.produce("recent", value="old", partition=partition, timestamp=timestamp)
        producer.produce("recent", value="new", partition=partition)
    assert producer.flush(SECONDS) == 0
    target.link("start", "--from", source.kafka, "--foreign")
    target.link(*PROMOTE)
    admin = AdminClient({"bootstrap.servers": source.kafka})
    results(admin.delete_records([TopicPartition("recent", it, 1) for it in partitions]))
    reason = "they are older than retention.ms, or will be within five minutes"
    expected = [f"recent-{it}: offsets 0 to 0 exist only in this cluster ({reason})" for it in partitions]

    report = target.cli.json("link", "verify")
    assert (report["difference_count"], report["tolerated_count"]) == (0, len(partitions))
    assert [it["message"] for it in report["tolerated"]] == expected
    printed = target.link("verify")
    assert f"tolerated: {expected[0]}" in printed
    assert "No other difference" in printed

    warnings = target.cli.run("link", "demote", "--yes").stderr.decode()
    assert "retention or a DeleteRecords request may have deleted" in warnings
    assert "and 2 more (the controller's log has all of them)" in warnings
    log = (target.nodes[1].folder / "stderr.txt").read_text()
    assert [it for it in expected if it not in log] == []
