"""The procedures of backup-and-restore.md that copy data directories."""

import shutil

import pytest

from harness.command import Zoolog
from restarts.nodes import TOPIC
from restores.steps import assert_advanced, majority, orders

BACKED_UP = ["first", "before-1", "before-2", "before-3"]
SET_ASIDE = ("records_set_aside", "__znodes-0")


def back_up_in_turn(site):
    """Backs up each node after one more write, so node 3 has the newest backup. Then all disks are lost."""
    backups = {}
    for number in site.cluster.ids:
        site.write(f"before-{number}")
        backups[number] = site.back_up(number)
    site.write("lost")
    used = site.numbers()
    site.lose_disks(site.cluster.ids)
    for number, backup in backups.items():
        site.restore(number, backup)
    return used


@pytest.mark.parametrize("others", orders((1, 2), fast=(1, 2)))
def test_each_node_gets_its_own_backup(site, others):
    used = back_up_in_turn(site)
    assert "a new timeline begins" in site.recover(3, "--restored")
    site.start_in_order((3, *others), lambda _: True, lambda: site.write_znode("after"))
    site.converge()
    assert site.znodes() == {*BACKED_UP, "after", "last"}
    assert site.records() == [*BACKED_UP, "last"]
    assert_advanced(used, site.numbers())
    site.zoolog()("status", "--wait")


@pytest.mark.long
@pytest.mark.parametrize("order", [(1, 3, 2), (2, 3, 1), (1, 2, 3), (2, 1, 3)], ids=str)
def test_the_new_timeline_wins_if_other_nodes_start_first(site, order):
    back_up_in_turn(site)
    site.recover(3, "--restored")
    site.start_in_order(order, majority, lambda: site.write_znode("early"))
    site.converge()
    assert site.znodes() >= set(BACKED_UP)
    assert "early" in site.znodes() or {(1, *SET_ASIDE), (2, *SET_ASIDE)} & site.problems()
    site.acknowledge()


def test_one_timeline_remains_if_every_node_is_recovered(site):
    """The newest backup wins, unless another node has stopped waiting for it and serves."""
    used = back_up_in_turn(site)
    for number in site.cluster.ids:
        site.recover(number, "--restored")
    site.start(3, 2, 1)
    site.converge()
    losers = {number for number, *problem in site.problems() if tuple(problem) == SET_ASIDE}
    (winner,) = set(site.cluster.ids) - losers
    assert site.znodes() == {*BACKED_UP[:winner + 1], "last"}
    assert all("were recovered separately" in site.errors(number) for number in losers)
    assert_advanced(used, site.numbers())
    site.zoolog()("loss", "acknowledge", "--yes")
    site.zoolog()("status", "--wait")


@pytest.mark.long
def test_a_timeline_that_has_served_wins_over_newer_data(site):
    back_up_in_turn(site)
    for number in site.cluster.ids:
        site.recover(number, "--restored")
    site.start(1)
    site.write_znode("after")
    site.start(3, 2)
    site.converge()
    assert site.znodes() == {"first", "before-1", "after", "last"}
    assert {(2, *SET_ASIDE), (3, *SET_ASIDE)} <= site.problems()
    site.acknowledge()


@pytest.mark.parametrize("order", orders(fast=(1, 2, 3)))
def test_a_restore_without_a_new_timeline_converges_and_reports_what_it_loses(site, order):
    back_up_in_turn(site)
    # A follower learns of a commit with its next fetch, so a backup may not know the high watermark.
    (site.cluster.nodes[3].data / "replication-offset-checkpoint").unlink()
    site.start_in_order(order, majority, lambda: site.write_znode("after"))
    site.converge()
    assert site.records()[-1] == "last"
    set_aside = {number for number, *problem in site.problems() if tuple(problem) == SET_ASIDE}
    # A late node 3 wins if elections between the backups gave it a higher epoch than the other nodes have reached again.
    outcomes = [(["before-3"], {3}), (["after"], {1, 2})] if order[-1] == 3 else [([], set())]
    assert (sorted({*BACKED_UP, "after", "last"} - site.znodes()), set_aside) in outcomes
    assert "before-3" in site.records() or (3, "records_set_aside", "orders-0") in site.problems()
    site.acknowledge()


@pytest.mark.long
def test_a_follower_without_its_high_watermark_reports_what_a_restore_loses(site):
    """The restarts raise the epochs of nodes 1 and 2 above those that node 3 knows, so that their history wins."""
    site.stop(1, 2, 3)
    backups = {number: site.copy(number) for number in (1, 2)}
    site.start(1, 2, 3)
    site.cluster.wait_in_sync([TOPIC])
    site.write("lost")
    site.stop(3, 2, 1)
    (site.cluster.nodes[3].data / "replication-offset-checkpoint").unlink()
    for number, backup in backups.items():
        site.restore(number, backup)
    for _ in range(3):
        site.start(1, 2)
        site.elect_unclean()
        site.stop(1, 2)
    site.start(1, 2)
    site.start(3)
    site.converge()
    assert site.records() == ["first", "last"]
    assert (3, "records_set_aside", f"{TOPIC}-0") in site.problems()


@pytest.mark.parametrize("order", orders())
def test_all_nodes_get_the_backup_of_one_node(site, order):
    backup = site.back_up(2)
    site.write("lost")
    used = site.numbers()
    site.lose_disks(site.cluster.ids)
    for number in site.cluster.ids:
        site.restore(number, backup)
    site.recover(order[0], "--restored")
    site.start_in_order(order, lambda _: True, lambda: site.write_znode("after"))
    site.converge()
    assert (site.znodes(), site.records()) == ({"first", "after", "last"}, ["first", "last"])
    assert_advanced(used, site.numbers())
    site.zoolog()("status", "--wait")


@pytest.mark.parametrize("others", orders((1, 3)))
def test_one_node_is_restored_and_the_others_start_empty(site, others):
    backup = site.back_up(2)
    site.write("lost")
    used = site.numbers()
    site.lose_disks(site.cluster.ids)
    site.restore(2, backup)
    site.recover(2, "--restored")
    site.start(2)
    site.elect_unclean()
    site.start_in_order(others, lambda _: True, lambda: site.write("after"))
    site.converge()
    assert (site.znodes(), site.records()) == ({"first", "after", "last"}, ["first", "after", "last"])
    assert_advanced(used, site.numbers())
    site.zoolog()("status", "--wait")


@pytest.mark.long
def test_a_restored_node_follows_peers_with_newer_data(site):
    backup = site.back_up(1)
    site.write("second")
    site.stop(1)
    site.restore(1, backup)
    site.start(1)
    site.converge()
    assert (site.znodes(), site.records()) == ({"first", "second", "last"}, ["first", "second", "last"])
    site.zoolog()("status", "--wait")


def test_a_recovery_adds_the_requested_lead_to_the_zxids(single):
    single.stop(1)
    assert "--zxid-lead-minutes 35" in single.recover(1, "--restored")
    single.start(1)
    single.write("without")
    before = single.numbers()["zxid"]
    single.stop(1)
    assert "a new timeline begins" in single.recover(1, "--zxid-lead-minutes", "35")
    single.start(1)
    single.write("with")
    assert single.numbers()["zxid"] > before + 35 * 60_000 * 1024
    single.stop(1)
    for invalid in ("0", "-1", "1441"):
        error = Zoolog().fails(2, "recover", *single.cluster.nodes[1].arguments(), f"--zxid-lead-minutes={invalid}")
        assert "invalid value" in error


def test_a_backup_that_is_restored_twice_issues_no_number_twice(single):
    node = single.cluster.nodes[1]
    single.stop(1)
    for name in ("data", "znodes"):
        shutil.copytree(node.folder / name, single.backups / name)
    used = {}
    for attempt in ("original", "once", "twice"):
        if used:
            for name in ("data", "znodes"):
                shutil.rmtree(node.folder / name)
                shutil.copytree(single.backups / name, node.folder / name)
            single.recover(1, "--restored")
        single.start(1)
        single.write(attempt)
        assert (single.znodes(), single.records()) == ({"first", attempt}, ["first", attempt])
        numbers = single.numbers()
        assert_advanced(used, numbers)
        used = numbers
        single.stop(1)
