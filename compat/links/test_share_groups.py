"""The start offsets of share groups on a standby of Apache Kafka. crates/kafka/tests/it/share.rs has Zoolog as the source."""

import struct

import pytest
from share.test_share_groups import SETTINGS, configure, member, work

from harness import raw, topics
from harness.waiting import wait_until
from links.clusters import SECONDS
from links.steps import cli, eventually, write

pytestmark = [pytest.mark.timeout(600), pytest.mark.long]
DESCRIBE_SHARE_GROUP_OFFSETS = 90


def start_offset(cluster, name):
    """The start offset of the group `name` in partition 0 of the topic `name`: -1 if there is none, and None after an error.

    The request names the partition. The CLI would omit it once the group no longer lists it, even if its state remained.
    """
    string, one_element, no_tags = bytes([len(name) + 1]) + name.encode(), b"\2", b"\0"
    header = struct.pack(">hhih", DESCRIBE_SHARE_GROUP_OFFSETS, 0, 1, -1) + no_tags
    body = one_element + string + one_element + string + one_element + struct.pack(">i", 0) + 3 * no_tags
    with raw.connect(cluster.kafka) as connection:
        connection.sendall(raw.frame(header + body))
        response = raw.receive_frame(connection)
    _, found, topic = response.partition(string + one_element + string)
    if not found:
        return None
    # The topic ID, the number of partitions, the partition index, the start offset, the leader epoch and the error code.
    start, error = struct.unpack_from(">16x x 4x q 4x h", topic)
    return None if error else start


def consume_until(cluster, name, last):
    """Accepts records up to the offset `last`, and returns their offsets."""
    offsets = []
    with member(cluster.kafka, name) as consumer:
        def has_last():
            offsets.extend(message.offset() for message, is_confirmed in work(consumer) if is_confirmed)
            return last in offsets

        wait_until(has_last, SECONDS, f"offset {last} of {name}")
    return offsets


def test_a_link_copies_the_deletion_of_start_offsets_and_of_the_group(cluster):
    source, target = cluster("kafka-4.3.1", settings=SETTINGS), cluster(settings=SETTINGS)
    names = ("deleted-offsets", "deleted-group", "kept")

    def start_offsets():
        return [start_offset(target, it) for it in names]

    for name in names:
        topics.create(source.kafka, name)
        configure(source.kafka, name)
        write(source, name, *"ab")
        consume_until(source, name, 1)
        # Kafka 4.3.1 still reports the start offset 0 after these acknowledgements.
        cli(source)("group", "seek", name, 2)
        write(source, name, *"cd")
    target.link("start", "--from", source.kafka, "--no-tree")
    eventually(start_offsets, [2, 2, 2])
    cli(source)("group", "delete-offsets", "deleted-offsets", "deleted-offsets", "--yes")
    cli(source)("group", "delete", "deleted-group", "--yes")
    eventually(start_offsets, [-1, -1, 2])

    target.link("status", "--wait")
    source.kill_all()
    target.link("failover", "--yes")
    # The link has also copied share.auto.offset.reset=earliest.
    assert [consume_until(target, it, 3) for it in names] == [[0, 1, 2, 3], [0, 1, 2, 3], [2, 3]]
