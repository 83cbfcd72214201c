"""The console marks records that are not committed, and shows the members of a streams group on every node."""

import struct
from contextlib import closing

from confluent_kafka import Producer
from playwright.sync_api import expect

from console.actions import api, press
from harness import raw, topics
from harness.waiting import wait_until


def test_aborted_and_open_records_are_marked(console, cluster):
    topics.create(cluster.kafka, "transfers", copies=1)
    producer = Producer({"bootstrap.servers": cluster.kafka, "transactional.id": "transfers", "transaction.timeout.ms": 600_000})
    producer.init_transactions(60)
    for value, end in ("first", producer.commit_transaction), ("second", producer.abort_transaction), ("third", None):
        producer.begin_transaction()
        producer.produce("transfers", value)
        assert producer.flush(60) == 0
        if end:
            end(60)
    topics.produce(cluster.kafka, "transfers", [(None, b"fourth")])
    for node in cluster.nodes.values():
        rows = api(node, "records", topic="transfers", start="oldest")["rows"]
        assert [row["uncommitted"] for row in rows] == [None, "aborted", "open", None]
    page = console("topics?name=transfers")
    values = page.locator(".feed tbody td:last-child")
    expect(values).to_have_text(["fourth", "open third", "aborted second", "first"])
    with page.expect_download() as download:
        press(page, "Download")
    assert download.value.path().read_text().count("\n") == 2
    expect(page.get_by_text("It omits 2 uncommitted records")).to_be_visible()
    producer.commit_transaction(60)
    expect(values).to_have_text(["fourth", "third", "aborted second", "first"])
    api(cluster.nodes[1], "topic/delete", name="transfers")


def join_streams_group(address, group, topic, epoch=0):
    """Sends a StreamsGroupHeartbeat that joins the group, or leaves it with the epoch -1, and returns the error code."""
    def text(value):
        return bytes([len(value) + 1]) + value.encode()

    null, empty, one, absent, no_tags = b"\0", b"\1", b"\2", b"\xff", b"\0"
    header = struct.pack(">hhih", 88, 0, 1, 7) + b"counter" + no_tags
    member = text(group) + text("member") + struct.pack(">ii", epoch, 0) + null * 2 + struct.pack(">i", 600_000)
    subtopology = text("0") + one + text(topic) + empty * 5 + no_tags
    topology = b"\1" + struct.pack(">i", 0) + one + subtopology + no_tags if epoch == 0 else absent
    rest = empty * 3 + text("process") + absent + null * 3 + b"\0" + no_tags
    with closing(raw.connect(address)) as connection:
        connection.sendall(raw.frame(header + member + topology + rest))
        # The error code follows the correlation ID, the header's tags and the throttle time.
        return struct.unpack_from(">h", raw.receive_frame(connection), 9)[0]


def test_the_partitions_of_a_streams_group_have_their_consumer(console, cluster):
    def at_coordinator(epoch):
        return any(join_streams_group(node.kafka, "word-count", "orders", epoch) == 0 for node in cluster.nodes.values())

    def readers(node):
        return {row["reader"] for row in api(node, "group", name="word-count").get("rows", [])}

    wait_until(lambda: at_coordinator(0) and readers(cluster.nodes[1]), 60, "an assignment", every=0.5)
    assert [readers(node) for node in cluster.nodes.values()] == [{"counter"}] * 3
    assert api(cluster.nodes[1], "groups", search="word-count")["rows"][0]["members"] == 1
    expect(console("groups?name=word-count").get_by_role("row", name="orders").first).to_contain_text("counter")
    assert at_coordinator(-1)
    assert api(cluster.nodes[1], "group/delete", name="word-count") == {}
