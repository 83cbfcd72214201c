"""The link respects the quotas of its source, and leaves no transaction hanging there."""

import time

import pytest
from confluent_kafka import Producer

from harness import topics
from harness.waiting import wait_until
from links import logs
from links.clusters import SECONDS
from links.steps import cli, write
from transactions import clients as transactions

pytestmark = pytest.mark.timeout(900)
NOW = ("--quiet-period", "0", "--yes")
APACHE = pytest.param("kafka-4.3.1", marks=pytest.mark.long)


@pytest.mark.parametrize(("kind", "megabytes"), [("zoolog", 3), pytest.param("kafka-4.3.1", 24, marks=pytest.mark.long)])
def test_a_write_back_under_a_quota_sends_each_record_once(cluster, kind, megabytes):
    source, target = cluster(kind), cluster()
    topics.create(source.kafka, "orders", 24)
    target.link("start", "--from", source.kafka, "--foreign")
    target.link("promote", *NOW)
    cli(source)("quota", "set", "--client-id", "zoolog-link-1", "producer_byte_rate=200000")
    records = [(str(number), "x" * 1000) for number in range(megabytes * 1000)]
    topics.produce(target.kafka, "orders", records, partition=-1, enable_idempotence=False)
    wait_until(lambda: target.cli.run("link", "status", "--wait", "30", code=None).returncode == 0, 600, "the write-back")
    assert not any(it["write_back_lost"] for it in target.status()["partitions"])
    logs.wait_equal(target.kafka, source.kafka, "orders", epochs=False)
    target.link("demote", "--yes")


@pytest.mark.parametrize("kind", ["zoolog", APACHE])
def test_a_throttled_client_gets_the_throttle_time_and_does_not_keep_another_from_writing(cluster, kind):
    source, target = cluster(kind), cluster()
    topics.create(source.kafka, "orders")
    target.link("start", "--from", source.kafka, "--foreign")
    target.link("forward")
    cli(source)("quota", "set", "--client-id", "greedy", "producer_byte_rate=1000")
    throttles = []
    greedy = Producer({"bootstrap.servers": target.kafka, "client.id": "greedy", "throttle_cb": throttles.append})
    deadline = time.monotonic() + SECONDS
    while not throttles and time.monotonic() < deadline:
        greedy.produce("orders", b"x" * 500_000)
        greedy.flush(1)
    assert throttles[0].throttle_time > 2 * SECONDS, "the other client would time out behind it"
    greedy.purge()
    for number in range(5):
        write(target, "orders", number)


@pytest.mark.parametrize("kind", ["zoolog", APACHE])
def test_the_size_fence_waits_for_open_transactions(cluster, kind):
    source, target = cluster(kind), cluster()
    topics.create(source.kafka, "orders")
    producer = transactions.producer(source.kafka, "writer", 600_000)
    producer.begin_transaction()
    producer.produce("orders", value="open", partition=0)
    assert producer.flush(SECONDS) == 0
    target.link("start", "--from", source.kafka, "--foreign")
    refusal = target.cli.fails(1, "link", "promote", "--no-write-back", "--pause-timeout", "3s", *NOW)
    assert "transactions are still open (writer)" in refusal
    producer.commit_transaction()
    target.link("promote", "--no-write-back", *NOW)
    assert target.status()["fence"] == "message-size"
