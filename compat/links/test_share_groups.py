"""The start offsets of share groups on a standby of Apache Kafka, and in a demotion back to it.

crates/kafka/tests/it/share.rs has a standby of Zoolog.
"""

import struct

import pytest
from share.test_share_groups import SETTINGS, configure, member, work

from harness import raw, topics
from harness.waiting import wait_until
from links.clusters import SECONDS
from links.steps import cli, config, eventually, write

pytestmark = [pytest.mark.timeout(600), pytest.mark.long]
DESCRIBE_SHARE_GROUP_OFFSETS = 90
STATE_TOPIC = "__share_group_state"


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
    target.link("start", "--from", source.kafka, "--foreign")
    eventually(start_offsets, [2, 2, 2])
    cli(source)("group", "delete-offsets", "deleted-offsets", "deleted-offsets", "--yes")
    cli(source)("group", "delete", "deleted-group", "--yes")
    eventually(start_offsets, [-1, -1, 2])

    target.link("status", "--wait")
    source.kill_all()
    target.link("failover", "--yes")
    # The link has also copied share.auto.offset.reset=earliest.
    assert [consume_until(target, it, 3) for it in names] == [[0, 1, 2, 3], [0, 1, 2, 3], [2, 3]]


def promote(source, target):
    target.link("start", "--from", source.kafka, "--foreign")
    target.link("promote", "--quiet-period", "0s", "--pause-timeout", "60s", "--yes")


def demote(target, pause_timeout="60s"):
    """Returns the warnings about share groups."""
    warnings = target.cli.json("link", "demote", "--pause-timeout", pause_timeout, "--yes")["warnings"]
    return [it for it in warnings if "share groups" in it]


def start_group(cluster, name):
    """Starts a group in an empty topic. It accepts the offsets 0 and 1, and has not received 2 and 3."""
    configure(cluster.kafka, name)
    write(cluster, name, *"ab")
    consume_until(cluster, name, 1)
    write(cluster, name, *"cd")


def test_a_demotion_writes_back_a_reset_and_a_new_group(cluster):
    source, target = cluster("kafka-4.3.1", settings=SETTINGS), cluster(settings=SETTINGS)
    for name in ("reset", "new", "deleted-offsets"):
        topics.create(source.kafka, name)
    for name in ("reset", "deleted-offsets"):
        start_group(source, name)
        cli(source)("group", "seek", name, 3)
    promote(source, target)
    target.cli("group", "seek", "reset", 1)
    target.cli("group", "delete-offsets", "deleted-offsets", "deleted-offsets", "--yes")
    start_group(target, "new")

    warnings = demote(target)
    assert [start_offset(source, it) for it in ("reset", "new", "deleted-offsets")] == [1, 2, 3], warnings
    (warning,) = warnings
    assert warning.endswith("although this cluster has none: deleted-offsets in deleted-offsets-0 at 3")
    assert [consume_until(source, it, 3) for it in ("reset", "new")] == [[1, 2, 3], [2, 3]]


def promoted_with_first_group(cluster, source_settings):
    """Returns a source that has never had a share group, and a promoted cluster with the group `first`."""
    source, target = cluster("kafka-4.3.1", settings=source_settings), cluster(settings=SETTINGS)
    topics.create(source.kafka, "first")
    promote(source, target)
    start_group(target, "first")
    assert not config(source, STATE_TOPIC)
    return source, target


def test_a_demotion_writes_back_the_first_share_group_of_the_source(cluster):
    source, target = promoted_with_first_group(cluster, SETTINGS)
    assert demote(target) == []
    assert consume_until(source, "first", 3) == [2, 3]


def test_a_demotion_warns_if_the_source_cannot_create_its_state_topic(cluster):
    # This is Kafka's default, and the source has one broker.
    source, target = promoted_with_first_group(cluster, SETTINGS | {"share.coordinator.state.topic.replication.factor": 3})
    (warning,) = demote(target, "20s")
    assert "the source has not received" in warning and "first in first-0 at 2" in warning
    assert not config(source, STATE_TOPIC)
    assert target.status()["state"] == "forwarding"
    assert write(target, "first", "e") == [4]
