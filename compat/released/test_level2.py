"""Transactions, consumer and share groups, SCRAM users and ACLs that a release has written work in the binary under test."""

import pytest

from harness import topics
from harness.node import from_environment
from harness.waiting import wait_until
from released import data_dirs, level2, listing
from released.load import SECONDS, read_committed

ARCHIVES = sorted(data_dirs.HERE.glob(f"*/{level2.ARCHIVE}"))


@pytest.mark.parametrize("archive", ARCHIVES, ids=lambda archive: archive.parents[1].name)
def test_clients_continue_where_the_release_stopped(archive, tmp_path):
    if from_environment():
        pytest.skip("the data directory needs a node of its own")
    data_dirs.unpack(archive, tmp_path)
    secured = level2.SecuredNode(tmp_path)
    with secured.node:
        assert level2.read(secured) == listing.load(archive)
        producer = level2.transactional_producer(secured.plain)
        level2.begin(producer, "third")
        producer.commit_transaction(SECONDS)
        wait_until(lambda: "third" in read_committed(secured.plain, level2.TOPIC, 1)[0], SECONDS, "the commit marker")
        assert read_committed(secured.plain, level2.TOPIC, 1) == [["first", "second", "third"]]
        topics.produce(secured.plain, level2.QUEUE, [(None, "job 4")])
        assert level2.consume(secured.plain, 2) == [b"job 3", b"job 4"]
        assert level2.accept(secured.plain, b"job 4") == [b"job 4"]


def test_there_is_an_archive():
    assert ARCHIVES
