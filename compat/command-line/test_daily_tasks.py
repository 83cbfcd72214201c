"""Deleting records, transactions, share groups, and units."""

import re
import struct

import pytest
from confluent_kafka import KafkaException, ShareConsumer
from kafka.record.default_records import DefaultRecordBatchBuilder

from harness.command import Person, Zoolog
from harness.waiting import wait_until
from restarts import wire
from transactions.clients import begin, committed, producer, wait_for


def test_only_the_confirmed_records_are_deleted(zoolog, name):
    zoolog("topic", "create", name, "-p", 2)
    for partition in (0, 1):
        zoolog("write", name, "a", "b", "c", "-p", partition)
    delete = ["topic", "delete-records", name, "--before"]
    assert "--partition" in zoolog.fails(2, *delete, 1, "-y")
    assert "ends at offset 3" in zoolog.fails(1, *delete, 30, "-p", 0, "-y")
    assert "future" in zoolog.fails(2, *delete, "@2999-01-01T00:00Z", "-y")
    assert "up to 4 records" in zoolog.fails(2, *delete, -1)
    zoolog.fails(3, *delete, 1, "-p", "0,2", "-y")
    assert [it["new_start"] for it in zoolog.json(*delete, "end", "--dry-run")] == [3, 3]
    assert [it["new_start"] for it in zoolog.json(*delete, "@-1h")] == [0, 0]
    assert zoolog.json(*delete, 2, "-p", 0, "-y") == [{"topic": name, "partition": 0, "old_start": 0, "new_start": 2}]
    assert sorted(zoolog("read", name).split()) == ["a", "b", "c", "c"]
    with Person(zoolog, *delete, "end") as person:
        person.sees("[y/N]")
        zoolog("write", name, "later")
        person.types("y\n")
        assert person.code() == 0
    assert zoolog("read", name) == "later\n"
    zoolog("topic", "set", name, "cleanup.policy=compact", "-y")
    assert "POLICY_VIOLATION" in zoolog.fails(1, *delete, "end", "-y")


def test_an_open_transaction_is_aborted_only_through_its_coordinator(zoolog, servers, name):
    zoolog("topic", "create", name, "-p", 1)
    writer = producer(servers.kafka, name, timeout_ms=900_000)
    begin(writer, name, "stuck")
    zoolog("write", name, "plain")
    assert f"{name} Ongoing 900000" in zoolog("transaction", "list", "--template", "{transactional_id} {state} {timeout_ms}")
    assert zoolog.json("transaction", "show", name)["partitions"] == [{"topic": name, "partition": 0}]
    assert zoolog.json("transaction", "find-hanging", name, "--older-than", "0s") == []
    assert "not hanging" in zoolog.fails(1, "transaction", "abort", "--topic", name, "-p", 0, "--start-offset", 0, "-y")
    assert f"{name}-0" in zoolog.fails(2, "transaction", "abort", name)
    assert committed(servers.kafka, name) == []
    zoolog("transaction", "abort", name, "-y")
    assert wait_for(servers.kafka, name, 1) == ["plain"]
    with pytest.raises(KafkaException, match="FENCED"):
        writer.commit_transaction(30)
    assert name not in zoolog("transaction", "list")
    assert name in zoolog("transaction", "list", "--all")
    assert "no transaction" in zoolog.fails(1, "transaction", "abort", name, "-y")
    zoolog.fails(3, "transaction", "abort", f"{name}-unknown", "-y")


def test_a_hanging_transaction_is_found_and_aborted(new_node):
    node = new_node({
        "transaction.partition.verification.enable": "false",
        "transaction.abort.timed.out.transaction.cleanup.interval.ms": 3_600_000,
    }).start()
    zoolog = Zoolog(ZOOLOG_KAFKA=node.kafka)
    zoolog("write", "t", "before")
    builder = DefaultRecordBatchBuilder(2, 0, True, 77, 0, 0, 1 << 20)
    builder.append(0, None, None, b"stuck", [])
    batch = bytes(builder.build())
    head = wire.string("lost") + struct.pack(">hi", -1, 30_000) + wire.partition("t")
    wire.call(node.kafka, 0, 3, head + struct.pack(">i", len(batch)) + batch)
    zoolog("write", "t", "after")
    assert committed(node.kafka, "t") == ["before"]
    assert zoolog.json("transaction", "find-hanging") == []
    [found] = zoolog.json("transaction", "find-hanging", "--older-than", "0s")
    assert (found["topic"], found["start_offset"], found["producer_id"]) == ("t", 1, 77)
    abort = ["transaction", "abort", "--topic", "t", "-p", 0, "-y", "--start-offset"]
    zoolog.fails(3, *abort, 0)
    zoolog(*abort, 1)
    assert committed(node.kafka, "t") == ["before", "after"]


def test_a_share_group_is_shown_reset_and_deleted(new_node):
    node = new_node({"group.share.heartbeat.interval.ms": 100, "group.share.min.heartbeat.interval.ms": 100}).start()
    zoolog = Zoolog(ZOOLOG_KAFKA=node.kafka)
    zoolog("write", "jobs", "a", "b", "c")
    zoolog("config", "set", "--group", "workers", "share.auto.offset.reset=earliest")
    with ShareConsumer({"bootstrap.servers": node.kafka, "group.id": "workers"}) as consumer:
        consumer.subscribe(["jobs"])
        assert len(wait_until(lambda: consumer.poll(0.2), 60)) == 3
        consumer.commit_sync()
        shown = zoolog.json("group", "show", "workers")
        assert (shown["type"], len(shown["members"])) == ("share", 1)
        assert shown["partitions"] == [{"topic": "jobs", "partition": 0, "offset": 3, "end": 3, "lag": 0, "members": 1}]
        assert "has members" in zoolog.fails(1, "group", "seek", "workers", "start")
        zoolog.fails(1, "group", "delete-offsets", "workers", "jobs", "-y")
    assert zoolog.json("group", "seek", "workers", -2) == [{"topic": "jobs", "partition": 0, "from": 3, "to": 1}]
    assert zoolog("group", "list", "--template", "{type} {lag}") == "share 2\n"
    zoolog("group", "delete-offsets", "workers", "jobs", "-y")
    assert zoolog.json("group", "show", "workers")["partitions"] == []
    zoolog("group", "delete", "workers", "-y")
    zoolog.fails(3, "group", "show", "workers")


def test_the_offsets_of_one_topic_are_deleted(zoolog, name):
    for topic in (name, f"{name}-kept"):
        zoolog("topic", "create", topic, "-p", 1)
        zoolog("group", "seek", name, "start", topic)
    zoolog.fails(2, "group", "delete-offsets", name, name)
    zoolog("group", "delete-offsets", name, name, "-y")
    zoolog.fails(3, "group", "delete-offsets", name, name, "-y")
    assert [it["topic"] for it in zoolog.json("group", "show", name)["partitions"]] == [f"{name}-kept"]


def test_units_and_hexadecimal_zxids_are_printed_only_on_a_terminal(zoolog, name):
    zoolog("topic", "create", name, "retention.ms=7d", "retention.bytes=1.5GiB", "--timeout", "1m")
    assert re.search(r"retention.ms +topic +604800000\n", zoolog("topic", "show", name))
    with Person(zoolog, "topic", "show", name) as person:
        assert "1536MiB" in person.sees("  7d\r")
    zoolog("create", f"/{name}")
    zxid = int(re.search(r"czxid +(\d+)\n", zoolog("get", f"/{name}", "--stat"))[1])
    with Person(zoolog, "get", f"/{name}", "--stat") as person:
        person.sees(f"  {zxid:#x}\r")
