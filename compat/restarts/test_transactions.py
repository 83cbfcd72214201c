"""All nodes lose power, and a partition and `__transaction_state` keep different parts of their logs."""

import pytest

from harness.waiting import wait_until
from restarts import power
from restarts.nodes import TOPIC, create_topic, kill_all, start
from transactions.clients import TIMEOUT, begin, producer, wait_for

STATE = "__transaction_state"
COMMITTED = [f"committed {number}" for number in range(3)]


def commit(writer, *values):
    for value in values:
        begin(writer, TOPIC, value)
        writer.commit_transaction(TIMEOUT)


def log_end_everywhere(cluster, topic, at_least):
    def agreed():
        ends = {power.log_end(node, topic) for node in cluster.nodes.values()}
        return len(ends) == 1 and min(ends) >= at_least and min(ends)

    return wait_until(agreed, what=f"equal replicas of {topic}")


def lose_power(cluster, topic, from_offset):
    kill_all(cluster)
    for node in cluster.nodes.values():
        power.lose_records(node, topic, from_offset)
    start(cluster, cluster.ids)


def logs(cluster):
    return "".join((node.folder / "stderr.txt").read_text() for node in cluster.nodes.values())


@pytest.mark.parametrize("lost", ["the open transaction", pytest.param("everything", marks=pytest.mark.long)])
def test_a_transaction_that_the_coordinator_has_lost_is_aborted(cluster, lost):
    create_topic(cluster, leader=1)
    writer = producer(cluster.kafka, "forgotten")
    commit(writer, *COMMITTED)
    # One record for the producer id, and three for each transaction.
    state_end = log_end_everywhere(cluster, STATE, 1 + 3 * len(COMMITTED))
    begin(writer, TOPIC, "never committed")
    log_end_everywhere(cluster, STATE, state_end + 1)
    lose_power(cluster, STATE, from_offset=0 if lost == "everything" else state_end)

    commit(producer(cluster.kafka, "later"), "later")
    assert wait_for(cluster.kafka, TOPIC, len(COMMITTED) + 1, timeout=40) == [*COMMITTED, "later"]
    wait_until(lambda: "a hanging transaction is aborted" in logs(cluster), what="the warning")


@pytest.mark.long
def test_a_committed_transaction_whose_marker_is_lost_stays_committed(cluster):
    create_topic(cluster, leader=1)
    commit(producer(cluster.kafka, "remembered"), *COMMITTED)
    log_end_everywhere(cluster, STATE, 1 + 3 * len(COMMITTED))
    last_marker = log_end_everywhere(cluster, TOPIC, 2 * len(COMMITTED)) - 1
    lose_power(cluster, TOPIC, from_offset=last_marker)

    # The next instance of the producer aborts its own transaction, which must not take the committed records along.
    writer = producer(cluster.kafka, "remembered")
    begin(writer, TOPIC, "aborted")
    writer.abort_transaction(TIMEOUT)
    commit(writer, "later")
    assert wait_for(cluster.kafka, TOPIC, len(COMMITTED) + 1, timeout=40) == [*COMMITTED, "later"]
