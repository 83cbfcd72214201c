"""All nodes stop, and node 1, the leader, returns with less than it had acknowledged. The other two have every record."""

import pytest

from harness import topics
from harness.command import Zoolog
from harness.waiting import wait_until
from restarts import power, wire
from restarts.nodes import TOPIC, addresses, create_topic, kill_all, start, start_as_first_broker

VALUES = [b"%d" % number for number in range(100)]
CORRUPT = 1


def long(*values):
    return pytest.param(*values, marks=pytest.mark.long)


def write(cluster):
    create_topic(cluster, leader=CORRUPT)
    for half in (VALUES[:50], VALUES[50:]):
        topics.produce(cluster.kafka, TOPIC, [(None, value) for value in half], acks="all")


def stop(cluster, how):
    if how == "followers first":
        # The ISR shrinks while the high watermark stands still, and the followers flush everything.
        assert (cluster.terminate(3), cluster.terminate(2)) == (0, 0)
    elif how == "sigterm":
        for node in cluster.nodes.values():
            node.process.terminate()
        for number in cluster.ids:
            cluster.nodes[number].process.wait(30)
    kill_all(cluster)


def bring_back(cluster, order):
    """`order` has groups of nodes that start together, such as "13 2"; "1 first" lets node 1 be the only broker for a while."""
    if order == "1 first":
        start_as_first_broker(cluster, CORRUPT)
    else:
        for together in order.split():
            start(cluster, map(int, together))


def assert_serves_everything(cluster, numbers):
    def high_watermarks():
        responses = [wire.latest_offset(cluster.address(number, "kafka"), TOPIC) for number in numbers]
        return [offset for error, offset in responses if error == wire.Error.NONE and offset >= len(VALUES)]

    assert wait_until(high_watermarks, 40, "a leader that has all acknowledged records", every=0.1) == [len(VALUES)]
    assert [message.value() for message in topics.read_all(addresses(cluster, numbers), TOPIC)] == VALUES


def assert_recovers(cluster):
    assert_serves_everything(cluster, cluster.ids)
    cluster.wait_in_sync([TOPIC])
    assert topics.produce(cluster.kafka, TOPIC, [(None, b"next")], acks="all") == [len(VALUES)]
    assert [power.log_end(node, TOPIC) for node in cluster.nodes.values()] == [len(VALUES) + 1] * 3


@pytest.mark.parametrize(("how", "kept", "order"), [
    ("kill", 0, "1 first"),
    long("kill", 0, "12 3"),
    long("kill", 50, "13 2"),
    long("kill", 0, "123"),
    long("kill", 50, "23 1"),
    ("followers first", 50, "13 2"),
    long("followers first", 0, "123"),
    long("followers first", 0, "12 3"),
    long("followers first", 50, "23 1"),
])
def test_one_node_loses_unflushed_records(cluster, how, kept, order):
    write(cluster)
    stop(cluster, how)
    power.lose_records(cluster.nodes[CORRUPT], TOPIC, from_offset=kept)
    bring_back(cluster, order)
    assert_recovers(cluster)


@pytest.mark.parametrize(("how", "order"), [
    ("kill", "1 first"),
    long("sigterm", "1 first"),
    long("followers first", "1 first"),
    long("followers first", "123"),
    long("kill", "123"),
    long("sigterm", "123"),
    long("kill", "23 1"),
    long("followers first", "23 1"),
])
def test_one_node_returns_with_an_empty_directory(cluster, how, order):
    write(cluster)
    stop(cluster, how)
    cluster.nodes[CORRUPT].wipe()
    bring_back(cluster, order)
    assert_recovers(cluster)


@pytest.mark.long
def test_cleanly_stopped_replicas_do_not_wait_for_a_node_that_never_returns(cluster):
    write(cluster)
    stop(cluster, "followers first")
    start(cluster, [2, 3])
    assert_serves_everything(cluster, [2, 3])


@pytest.mark.long
def test_crashed_replicas_wait_for_a_missing_node_until_it_is_removed(cluster):
    """After a crash, no replica can prove that the missing one has no more records."""
    write(cluster)
    stop(cluster, "kill")
    start(cluster, [2, 3])
    wait_until(lambda: "have no leader: brokers [1] are down" in cluster.said(), 60, "the controller's warning")
    assert wire.leader(cluster.address(2, "kafka"), TOPIC) == -1
    zoolog = Zoolog(ZOOLOG_KAFKA=addresses(cluster, [2, 3]), ZOOLOG_ZK=cluster.address(2, "zk"))
    warnings = zoolog.run("node", "remove", CORRUPT, "--yes").stderr.decode()
    assert "node 1 may have the only copy of acknowledged records of" in warnings and f"{TOPIC}-0" in warnings
    assert f"unregistered broker; acknowledged records may be lost partition={TOPIC}-0 broker=1" in cluster.said()
    assert_serves_everything(cluster, [2, 3])
