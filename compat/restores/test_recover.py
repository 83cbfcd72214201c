"""The procedures of quorum-recovery.md."""

import shutil
import signal
import subprocess

import pytest

from harness.command import Zoolog
from harness.node import Node
from harness.paths import server_binary
from harness.replicas import assert_replicas_equal
from harness.waiting import wait_until
from moving.rolling import srvr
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


@pytest.mark.long
def test_no_node_serves_while_two_timelines_have_several_voters(four):
    site, nodes = four, four.cluster.nodes

    def srvr_of(number):
        return srvr(int(nodes[number].zk.split(":")[1]))

    def is_held(number):
        return all(text in srvr_of(number) for text in ("not currently serving", "second_ensemble"))

    def has_voters(number, count):
        with site.session(number) as client:
            return client.get("/zookeeper/config")[0].count(b"participant") == count

    kill_all(site.cluster)
    # Frozen processes stand in for a network partition.
    for pair in ((1, 2), (3, 4)):
        site.recover(pair[0])
        for number in pair:
            site.cluster.launch(number)
            nodes[number].wait_ready(60)
        wait_until(lambda first=pair[0]: has_voters(first, 2), 60, "the second voter", every=0.3)
        site.write_znode(f"on-{pair[0]}", pair[0])
        for number in (1, 2):
            nodes[number].process.send_signal(signal.SIGSTOP if number in pair else signal.SIGCONT)
    wait_until(lambda: all(map(is_held, nodes)), 90, "all nodes to stop serving", every=0.5)
    line = [server_binary(), "status", "--kafka", nodes[1].kafka]
    status = subprocess.run(line, capture_output=True, text=True, timeout=60, check=False)
    assert status.returncode == 1 and "Choose the ensemble to discard" in status.stderr, status

    # The conflict outlasts a restart, and the absence of the other side.
    for number in (3, 4, 1):
        site.cluster.kill(number)
    site.cluster.launch(1)
    wait_until(lambda: is_held(1) and is_held(2), 60, "the recorded conflict", every=0.5)
    for number in (3, 4):
        nodes[number].wipe()
        site.cluster.launch(number)
    wait_until(lambda: all("Mode: " in srvr_of(number) for number in nodes), 90, "one ensemble", every=0.5)
    site.converge()
    assert (site.znodes(), site.records()) == ({"first", "on-1", "last"}, ["first", "last"])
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
