"""`zoolog link verify` reports each difference between two clusters, and none that running clients cause."""

import json
import struct

import pytest

from harness import topics
from links import logs
from links.clusters import SECONDS
from links.steps import commit, eventually, write
from moving.clients import Sender, create
from moving.servers import AUTHORIZER
from transactions import clients as transactions

pytestmark = pytest.mark.timeout(900)
long = pytest.mark.long
PROMOTE = ("promote", "--quiet-period", "0s", "--pause-timeout", "60s", "--yes")
EAGER_CLEANING = {"cleanup_policy": "compact", "min_cleanable_dirty_ratio": 0, "segment_ms": 1}


def verify(standby, *options, code=0):
    return json.loads(standby.cli.run("link", "verify", *options, "-o", "json", code=code).stdout)


def differences(standby, *options):
    report = verify(standby, "--catch-up-timeout", "0", *options, code=1)
    assert report["difference_count"] == len(report["differences"])
    return {(it["kind"], it["resource"]) for it in report["differences"]}


@pytest.mark.parametrize("kind", [pytest.param(it, marks=long) for it in ("zoolog", "kafka-4.3.1", "kafka-3.9.1")])
def test_equal_clusters_have_no_difference_in_any_state_while_clients_write(cluster, kind):
    source = cluster(kind, settings={"log.cleaner.backoff.ms": 50})
    target = cluster(count=3, settings={"default.replication.factor": 1, "min.insync.replicas": 1})
    create(source.kafka, "orders")
    topics.create(source.kafka, "state", **EAGER_CLEANING)
    topics.create(source.kafka, "stamped", message_timestamp_type="LogAppendTime", compression_type="lz4")

    def work(one):
        writer = transactions.producer(one.kafka, "writer")
        for end in (writer.commit_transaction, writer.abort_transaction):
            writer.begin_transaction()
            for name in ("state", "stamped"):
                writer.produce(name, key="k", value="v", partition=0)
            writer.flush(SECONDS)
            end(SECONDS)
        for value in ("1", "2", None):
            topics.produce(one.kafka, "state", [("changed", value)])
        commit(one, "billing", "orders", 1)

    def check(one):
        sender = Sender(one.kafka, "orders")
        work(one)
        sender.progress(20)
        assert verify(target)["partitions"] >= 5
        report = verify(target, "--full")
        assert report["compared_offsets"] == report["total_offsets"] > 20 and report["compared_bytes"] > 0
        sender.end()

    work(source)
    target.link("start", "--from", source.kafka, "--foreign")
    check(source)
    target.link(*PROMOTE)
    check(target)
    target.link("demote", "--yes")
    check(target)


def test_each_difference_is_named(cluster):
    source, standby = cluster(), cluster()
    assert "no link" in standby.cli.fails(3, "link", "verify")
    for name in ("orders", "recreated", "grown"):
        topics.create(source.kafka, name)
    write(source, "orders", "copied")
    commit(source, "billing", "orders", 0)
    standby.link("start", "--from", source.kafka, "--foreign", "--poll-offsets")
    assert "No difference" in standby.link("verify", "--full", "--throttle", "1MB")

    standby.link("pause")
    write(source, "orders", "behind")
    commit(source, "billing", "orders", 2)
    source.cli("topic", "delete", "recreated", "--yes")
    for name in ("recreated", "new"):
        topics.create(source.kafka, name)
    source.cli("topic", "set", "orders", "max.message.bytes=77777")
    source.cli("quota", "set", "--client-id", "ann", "producer_byte_rate=1000")
    found = differences(standby)
    assert {it for it in found if it[0] != "quota"} == {
        ("lag", "orders"), ("group-offset", "billing"), ("topic-id", "recreated"), ("topic", "new"),
        ("setting", "orders"),
    }
    assert {kind for kind, resource in found if "ann" in resource} == {"quota"}
    printed = standby.cli.run("link", "verify", code=1)
    assert b"orders-0: offsets 1 to 1 exist only at the source\n" in printed.stdout and b"6 differences" in printed.stderr
    source.kill_all()
    assert "cannot read the source" in standby.cli.fails(1, "link", "verify")


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def replace_value(segment, old, new):
    """Changes a record of a stopped node, and gives its batch a valid CRC."""
    data, position = bytearray(segment.read_bytes().replace(old, new)), 0
    while position < len(data):
        end = position + 12 + struct.unpack_from(">i", data, position + 8)[0]
        struct.pack_into(">I", data, position + 17, crc32c(data[position + 21:end]))
        position = end
    segment.write_bytes(data)


def test_the_quick_form_compares_the_outer_batches_and_the_full_form_all(cluster):
    source, standby = cluster(settings=AUTHORIZER), cluster(settings=AUTHORIZER)
    values = ("first", "middle", "last")
    for name in values:
        topics.create(source.kafka, name)
        topics.produce(source.kafka, name, [("k", f"old-{it}") for it in values], batch_num_messages=1)
    standby.link("start", "--from", source.kafka, "--no-tree")
    logs.wait_equal(source.kafka, standby.kafka, *values)
    standby.terminate(1)
    for name in values:
        replace_value(standby.data / f"{name}-0" / f"{0:020}.log", f"old-{name}".encode(), f"new-{name}".encode())
    standby.start()
    assert differences(standby) == {("records", "first"), ("records", "last")}
    assert differences(standby, "--full") == {("records", it) for it in values}

    standby.wait_status("zoolog link release last")
    standby.link("release", "last", "--yes")
    eventually(lambda: standby.status()["lag_records"], 0)
    refusal = standby.cli.fails(1, "link", *PROMOTE)
    assert "first-0: the two clusters have different batches at offset 0" in refusal
    assert standby.status()["state"] == "following"
    standby.link("pause")
    source.cli("acl", "create", "--allow", "ann", "--operation", "read", "--topic", "unrelated")
    assert {kind for kind, _ in differences(standby)} == {"records", "acl"}
