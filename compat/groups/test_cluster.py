"""Groups of both kinds on three nodes, while their coordinator is killed."""

import pytest

from groups.members import QUICK, describe, wait_for_shares
from groups.word_count import WordCount
from harness import topics
from harness.cluster import Cluster
from harness.waiting import wait_until

pytestmark = [pytest.mark.long, pytest.mark.timeout(600)]


@pytest.fixture
def cluster():
    with Cluster(3, {**QUICK, "default.replication.factor": 3}) as made:
        yield made


def test_members_keep_their_partitions_and_commit_at_the_next_coordinator(cluster, name, member):
    topics.create(cluster.kafka, name, partitions=6, copies=3)
    members, sent = [], []
    for sizes in ([6], [3, 3], [2, 2, 2]):
        members.append(member(cluster.kafka))
        wait_for_shares(members, sizes)
        before = [(one.assigned, one.given_up) for one in members]
        coordinator = describe(cluster.kafka, name).coordinator.id
        cluster.kill(coordinator)
        for partition in range(6):
            sent.append(f"{len(members)}-{partition}".encode())
            topics.produce(cluster.kafka, name, [(None, sent[-1])], partition=partition, enable_idempotence=True)
        wait_until(lambda: sum(len(one.values) for one in members) >= len(sent), 90, "all records")
        assert [(one.assigned, one.given_up) for one in members] == before
        cluster.start_node(coordinator)
        cluster.wait_in_sync()
    assert sorted(value for one in members for value in one.values) == sorted(sent)


def test_counts_are_exact_while_each_node_is_killed(cluster, name, classes, tmp_path):
    application = WordCount(cluster.kafka, name, classes, tmp_path, copies=3)
    try:
        application.start({"group.protocol": "streams"})
        for number in (1, 2, 3):
            application.feed(10)
            application.expect_exact_counts()
            application.feed(500)
            cluster.kill(number)
            application.expect_exact_counts()
            cluster.start_node(number)
            cluster.wait_in_sync()
    finally:
        application.close()
