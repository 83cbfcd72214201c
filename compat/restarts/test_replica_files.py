"""The files of one replica differ from the others', are missing or are corrupt. The tests follow docs/operating/corruption.md."""

import re
import shutil
from pathlib import Path

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from harness import topics
from harness.waiting import wait_until
from restarts import power, wire
from restarts.nodes import TOPIC, assert_healthy, command_line, create_topic, kill_all, start, wait_for_problem

VALUES = [b"%d" % number * 400 for number in range(9)]
# Three records fit into a segment.
SMALL_SEGMENTS = {"internal.segment.bytes": "1500"}


def long(*values):
    return pytest.param(*values, marks=pytest.mark.long)


def write(cluster, topic=TOPIC, values=VALUES):
    topics.produce(cluster.kafka, topic, [(None, value) for value in values], acks="all", batch_num_messages=1)


def create(cluster, topic, replicas):
    admin = AdminClient({"bootstrap.servers": cluster.kafka, "log_level": 0})
    cluster.wait_in_sync()
    admin.create_topics([NewTopic(topic, 1, replica_assignment=[replicas], config=SMALL_SEGMENTS)])[topic].result(30)
    cluster.wait_in_sync([topic])


def directory(cluster, number, topic=TOPIC):
    return cluster.nodes[number].data / f"{topic}-0"


def segments(cluster, number):
    found = sorted(directory(cluster, number).glob("*.log"))
    assert len(found) == 3
    return found


def acknowledge(status):
    """Deletes the file that the output of `zoolog status` names."""
    Path(re.search(r"to acknowledge this, delete (\S+\.txt)", status)[1]).unlink()


def test_other_records_at_the_same_epoch_and_offsets_are_set_aside_and_reported(cluster):
    for topic, values in [(TOPIC, VALUES), ("other", VALUES[::-1])]:
        create(cluster, topic, [1, 2, 3])
        write(cluster, topic, values)
    assert cluster.terminate(3) == 0
    for path in directory(cluster, 3, "other").glob("0*"):
        shutil.copy(path, directory(cluster, 3))
    losing = b"".join(path.read_bytes() for path in segments(cluster, 3))
    cluster.start_node(3)
    wait_for_problem(cluster, "set aside")
    cluster.wait_in_sync()
    assert b"".join(path.read_bytes() for path in sorted(directory(cluster, 3).glob("*.set-aside"))) == losing
    cluster.nodes[3].restart()
    acknowledge(wait_for_problem(cluster, "set aside"))
    assert_healthy(cluster, VALUES)


@pytest.mark.parametrize("corruption", ["middle", long("first"), long("last"), long("cut"), long("bit"), long("metadata"),
                                    long("epochs"), long("directory")])
def test_a_corrupt_replica_is_fetched_again(cluster, corruption):
    create_topic(cluster, leader=1, config=SMALL_SEGMENTS)
    write(cluster)
    assert cluster.terminate(1) == 0
    first, middle, last = segments(cluster, 1)
    if corruption == "cut":
        middle.write_bytes(middle.read_bytes()[:power.batches(middle)[1][0]])
    elif corruption == "bit":
        last.write_bytes(last.read_bytes().replace(b"77", b"76", 1))
    elif corruption in ("metadata", "epochs"):
        name = {"metadata": "partition.metadata", "epochs": "leader-epoch-checkpoint"}[corruption]
        (directory(cluster, 1) / name).write_text("?")
    elif corruption == "directory":
        shutil.rmtree(directory(cluster, 1))
    else:
        {"first": first, "middle": middle, "last": last}[corruption].unlink()
    cluster.nodes[1].settings["log.scrub.interval.ms"] = "500"
    cluster.start_node(1)
    assert_healthy(cluster, VALUES)
    assert segments(cluster, 1)[0].name == first.name


@pytest.fixture
def only_replica(cluster):
    """Node 1 has the only replica of the topic, and is stopped."""
    create(cluster, TOPIC, [1])
    topics.produce(cluster.kafka, TOPIC, [(None, value) for value in VALUES], acks=1, batch_num_messages=1)
    assert cluster.terminate(1) == 0
    return cluster


@pytest.mark.long
def test_a_missing_segment_of_the_only_replica_is_reported_until_it_is_restored(only_replica, tmp_path):
    middle = segments(only_replica, 1)[1]
    moved = shutil.move(middle, tmp_path)
    only_replica.start_node(1)
    wait_for_problem(only_replica, "missing or corrupt records at offset 3")
    assert only_replica.terminate(1) == 0
    shutil.move(moved, middle)
    only_replica.start_node(1)
    assert_healthy(only_replica, VALUES)


@pytest.mark.long
@pytest.mark.parametrize("way", ["accept", "delete records"])
def test_a_missing_segment_of_the_only_replica_can_be_given_up(only_replica, way):
    for path in directory(only_replica, 1).glob(f"{3:020}.*"):
        path.unlink()
    only_replica.start_node(1)
    wait_for_problem(only_replica, "missing or corrupt records at offset 3")
    if way == "accept":
        assert only_replica.terminate(1) == 0
        next(directory(only_replica, 1).glob(".zoolog_extent_*")).unlink()
        only_replica.start_node(1)
        assert_healthy(only_replica, VALUES[:3] + VALUES[6:])
    else:
        admin = AdminClient({"bootstrap.servers": only_replica.kafka, "log_level": 0})
        only_replica.wait_in_sync()
        for deleted in admin.delete_records([TopicPartition(TOPIC, 0, 6)]).values():
            deleted.result(30)
        command_line(only_replica)("status", "--wait")
        assert [message.value() for message in topics.read_all(only_replica.kafka, TOPIC, start=6)] == VALUES[6:]


@pytest.mark.long
def test_the_lost_end_of_the_only_replica_is_reported_until_it_is_acknowledged(only_replica):
    segments(only_replica, 1)[2].unlink()
    only_replica.start_node(1)
    acknowledge(wait_for_problem(only_replica, "records_lost.txt"))
    assert_healthy(only_replica, VALUES[:6])


@pytest.mark.long
def test_the_only_replica_with_a_corrupt_topic_id_starts_without_that_file(only_replica):
    metadata = directory(only_replica, 1) / "partition.metadata"
    metadata.write_text("?")
    only_replica.start_node(1)
    wait_for_problem(only_replica, "")
    metadata.unlink()
    only_replica.nodes[1].restart()
    assert_healthy(only_replica, VALUES)


@pytest.mark.long
def test_a_stray_directory_of_a_missing_partition_is_named_and_taken_back(only_replica):
    own = directory(only_replica, 1)
    stray = own.rename(own.with_name(f"{own.name}.{'0' * 32}-stray"))
    only_replica.start_node(1)
    wait_for_problem(only_replica, f"{stray} has records of this partition")
    stray.rename(own)
    only_replica.nodes[1].restart()
    assert_healthy(only_replica, VALUES)


@pytest.mark.long
def test_an_empty_directory_replaces_a_lost_partition(only_replica):
    shutil.rmtree(directory(only_replica, 1))
    only_replica.start_node(1)
    status = wait_for_problem(only_replica, "create the empty directory")
    Path(re.search(r"create the empty directory (\S+)", status)[1]).mkdir()
    only_replica.nodes[1].restart()
    assert_healthy(only_replica, [])


@pytest.mark.long
@pytest.mark.parametrize("way", ["start", "unclean election"])
def test_a_partition_that_waits_for_a_crashed_replica_continues(cluster, way):
    create_topic(cluster, leader=1)
    write(cluster)
    kill_all(cluster)
    start(cluster, [2, 3])
    wait_until(lambda: "have no leader: brokers [1] are down" in cluster.said(), 60, "the controller's warning")
    if way == "unclean election":
        command_line(cluster)("partition", "elect", "--unclean", "--yes")
        wait_until(lambda: wire.leader(cluster.address(2, "kafka"), TOPIC) > 0, what="a leader")
    cluster.start_node(1)
    assert_healthy(cluster, VALUES)
