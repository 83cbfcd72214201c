"""The procedures under "Lost disks" in failures.md."""

import shutil

import pytest

from harness.command import Zoolog
from harness.node import Node
from harness.replicas import assert_replicas_equal
from harness.waiting import wait_until
from restarts.nodes import TOPIC, kill_all
from restores.steps import assert_advanced, majority, orders


@pytest.mark.parametrize("order", orders())
def test_one_disk_is_lost(site, order):
    site.lose_disks([1])
    site.start_in_order(order, lambda running: running >= {2, 3}, lambda: site.write_znode("after"))
    site.converge()
    assert (site.znodes(), site.records()) == ({"first", "after", "last"}, ["first", "last"])
    site.zoolog()("status", "--wait")


@pytest.mark.parametrize("order", orders())
def test_two_disks_are_lost_and_all_voters_start(site, order):
    assert_replicas_equal(site.cluster)
    site.lose_disks([1, 2])
    site.start_in_order(order, lambda running: len(running) == 3, lambda: site.write_znode("after"))
    site.converge()
    assert (site.znodes(), site.records()) == ({"first", "after", "last"}, ["first", "last"])
    site.zoolog()("status", "--wait")


@pytest.mark.parametrize("others", orders((1, 2)))
def test_a_quorum_is_forced_and_the_others_start_empty(site, others):
    assert_replicas_equal(site.cluster)
    used = site.numbers()
    site.lose_disks([1, 2])
    site.recover(3)
    site.start_in_order((3, *others), lambda _: True, lambda: site.write_znode("after"))
    site.converge()
    assert (site.znodes(), site.records()) == ({"first", "after", "last"}, ["first", "last"])
    assert_advanced(used, site.numbers())
    site.zoolog()("status", "--wait")


@pytest.mark.parametrize("others", orders((1, 2), fast=(1, 2)))
def test_a_quorum_is_forced_on_a_node_that_is_behind(site, others):
    """Both histories change the partition's leader, and write different records at the same offsets."""
    assert_replicas_equal(site.cluster)
    site.cluster.kill(3)
    for number in (1, 2):
        site.stop(number)
        site.start(number)
    site.write_znode("lost")
    site.produce(*(f"lost-{index}" for index in range(5)))
    used = site.numbers()
    site.stop(1, 2)
    site.recover(3)
    site.start(3)
    site.elect_unclean()
    site.zoolog()("topic", "set", TOPIC, "min.insync.replicas=1")
    written = [f"after-{index}" for index in range(8)]
    site.produce(*written)
    site.start_in_order(others, lambda _: True, lambda: None)
    site.converge()
    assert (site.znodes(), site.records()) == ({"first", "last"}, ["first", *written, "last"])
    assert_advanced(used, site.numbers())
    directories = ("__znodes-0", f"{TOPIC}-0")
    assert site.problems() == {(number, "records_set_aside", name) for number in others for name in directories}
    site.acknowledge()


@pytest.mark.long
@pytest.mark.parametrize("last", [1, 2])
def test_the_later_recovery_wins_if_two_timelines_have_served(site, last):
    site.stop(1, 2, 3)
    site.recover(1)
    site.recover(2)
    for number in (last, 3 - last):
        site.start(number)
        site.write_znode(f"on-{number}", number)
        if number == last:
            site.stop(number)
    site.start(last)
    wait_until(lambda: (1, "records_set_aside", "__znodes-0") in site.problems(2), 60, "the report", every=0.5)
    site.start(3)
    site.converge()
    assert site.znodes() == {"first", "on-2", "last"}
    assert "on-1" in set_aside_znodes(site, 1)
    site.acknowledge()


def set_aside_znodes(site, number):
    """Reads a log that was set aside with a standalone node."""
    (directory,) = (site.cluster.nodes[number].data / "__znodes-0").glob("*.set-aside")
    reader = Node(folder=site.backups / "reader")
    shutil.copytree(directory, reader.data / "__znodes-0")
    try:
        Zoolog()("recover", *reader.arguments(), "--yes")
        reader.start()
        return Zoolog(ZOOLOG_ZK=reader.zk)("ls", "/writes").split()
    finally:
        reader.close()


@pytest.mark.parametrize("order", orders())
def test_a_voter_returns_with_an_older_copy_of_its_disk(site, order):
    """Only node 2 still has the last write, which nodes 1 and 2 acknowledged."""
    backup = site.back_up(1)
    site.stop(3)
    site.write_znode("acknowledged")
    site.stop(1, 2)
    site.restore(1, backup)
    site.start_in_order(order, majority, lambda: site.write_znode("after"))
    site.converge()
    if order[-1] == 2:
        assert site.znodes() == {"first", "after", "last"}
        assert (2, "records_set_aside", "__znodes-0") in site.problems()
        assert "acknowledged" in set_aside_znodes(site, 2)
        # The report outlasts a restart.
        site.stop(2)
        site.start(2)
        assert (2, "records_set_aside", "__znodes-0") in site.problems()
    else:
        assert site.znodes() == {"first", "acknowledged", "after", "last"}
    site.acknowledge()


@pytest.mark.long
def test_a_node_that_lists_only_itself_loses_its_disk(site):
    node, key = site.cluster.nodes[1], "controller.quorum.voters"
    voters = node.settings[key]
    assert_replicas_equal(site.cluster)
    kill_all(site.cluster)
    node.wipe()
    node.settings[key] = voters.split(",")[0]
    site.start(1)
    site.start(2, 3)
    wait_until(lambda: (1, "second_ensemble", "") in site.problems(1), 30, "the problem", every=0.5)
    site.stop(1)
    node.wipe()
    node.settings[key] = voters
    site.start(1)
    site.converge()
    assert (site.znodes(), site.records()) == ({"first", "last"}, ["first", "last"])
