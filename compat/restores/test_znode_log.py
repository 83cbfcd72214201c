"""The procedures under "Corruption in `__znodes`" in corruption.md, and reverts of the znodes alone."""

import re
import shutil

import pytest

from harness import ports
from harness.node import NodeError
from harness.replicas import assert_replicas_equal
from restarts.nodes import TOPIC
from restores.steps import assert_advanced, majority, orders


def corrupt(log, name):
    """Flips a bit in the entry that created a znode. Returns the segment and its intact content."""
    (segment,) = (it for it in log.glob("*.log") if f"/writes/{name}".encode() in it.read_bytes())
    intact = segment.read_bytes()
    content = bytearray(intact)
    content[intact.index(f"/writes/{name}".encode())] ^= 1
    segment.write_bytes(content)
    return segment, intact


def stop_without_snapshot(site, number):
    """Stops a node and deletes its snapshots, so that it depends on its whole log."""
    site.stop(number)
    for snapshot in site.cluster.nodes[number].folder.glob("*/__znodes-0/*.checkpoint"):
        snapshot.unlink()


def refusal(site):
    """Why the only node does not start."""
    with pytest.raises(NodeError) as raised:
        site.start(1)
    return str(raised.value)


@pytest.mark.parametrize("order", orders())
def test_a_corrupt_log_is_fetched_from_the_other_nodes(site, order):
    assert_replicas_equal(site.cluster)
    stop_without_snapshot(site, 1)
    site.stop(2, 3)
    corrupt(site.cluster.nodes[1].data / "__znodes-0", "first")
    site.start_in_order(order, lambda running: running >= {2, 3}, lambda: site.write_znode("after"))
    site.converge()
    assert "fetching them from the leader" in site.errors(1)
    assert (site.znodes(), site.records()) == ({"first", "after", "last"}, ["first", "last"])


@pytest.mark.long
def test_the_corrupt_log_of_an_only_voter_is_repaired(single):
    stop_without_snapshot(single, 1)
    segment, intact = corrupt(single.cluster.nodes[1].folder / "znodes/__znodes-0", "first")
    assert segment.name in refusal(single)
    segment.write_bytes(intact)
    single.start(1)
    single.converge()
    assert (single.znodes(), single.records()) == ({"first", "last"}, ["first", "last"])


def test_a_loss_in_the_log_of_an_only_voter_is_accepted(single):
    log = single.cluster.nodes[1].folder / "znodes/__znodes-0"
    single.write("second")
    # The lost part has a newer leader epoch and newer producer IDs.
    single.stop(1)
    single.start(1)
    single.write("third")
    used = single.numbers()
    stop_without_snapshot(single, 1)
    corrupt(log, "second")
    (log / re.findall(r"accept-loss-at-\d+", refusal(single))[-1]).touch()
    single.start(1)
    single.converge()
    assert (single.znodes(), single.records()) == ({"first", "last"}, ["first", "second", "third", "last"])
    assert_advanced(used, single.numbers())


def test_only_the_znodes_are_reverted(single):
    """The partition has a producer ID and a leader epoch that the znodes do not know."""
    znodes = single.cluster.nodes[1].folder / "znodes"
    single.stop(1)
    backup = shutil.copytree(znodes, single.backups / "znodes")
    for name in ("second", "third"):
        single.start(1)
        single.write(name)
        used = single.numbers()
        single.stop(1)
    shutil.rmtree(znodes)
    shutil.copytree(backup, znodes)
    single.start(1)
    single.converge()
    assert (single.znodes(), single.records()) == ({"first", "last"}, ["first", "second", "third", "last"])
    assert_advanced({name: used[name] for name in ("producer ID", "leader epoch", "session ID")}, single.numbers())
    assert single.problems() == {(1, "records_lost", "__znodes-0")}
    single.acknowledge()


@pytest.mark.parametrize("order", orders())
def test_only_the_znodes_of_all_nodes_are_reverted(site, order):
    site.stop(1, 2, 3)
    backups = {number: site.copy(number) for number in site.cluster.ids}
    site.start(1, 2, 3)
    for number in site.cluster.ids:
        site.back_up(number)
    site.write("second")
    site.stop(1, 2, 3)
    for number, backup in backups.items():
        log = site.cluster.nodes[number].data / "__znodes-0"
        shutil.rmtree(log)
        shutil.copytree(backup / log.name, log)
    site.start_in_order(order, majority, lambda: site.write_znode("after"))
    site.converge()
    assert (site.znodes(), site.records()) == ({"first", "after", "last"}, ["first", "second", "last"])
    assert any(kind == "records_lost" for _, kind, _ in site.problems())
    site.acknowledge()


def save_snapshot(site):
    """Saves a snapshot of node 1, and writes once more. Returns the file, its last zxid, and the options for the HTTP port."""
    port = ports.block(1)
    site.stop(1)
    site.cluster.nodes[1].settings |= {"admin.enableServer": "true", "admin.serverPort": port}
    site.start(1)
    site.cluster.wait_in_sync([TOPIC])
    file, admin = site.backups / "tree.snapshot", ("--admin", f"127.0.0.1:{port}")
    saved = site.zoolog(1).json("snapshot", "save", file, *admin)
    site.write("second")
    return file, saved["zxid"], admin


@pytest.mark.long
def test_a_snapshot_is_restored_online(site):
    file, _, admin = save_snapshot(site)
    used = site.numbers()
    site.zoolog(1)("snapshot", "restore", file, "--yes", *admin)
    site.converge()
    assert (site.znodes(), site.records()) == ({"first", "last"}, ["first", "second", "last"])
    assert site.numbers()["zxid"] > used["zxid"]
    site.zoolog()("status", "--wait")


@pytest.mark.parametrize("order", orders())
def test_the_cluster_starts_from_a_snapshot_file(site, order):
    file, zxid, _ = save_snapshot(site)
    used = site.numbers()
    site.stop(1, 2, 3)
    for node in site.cluster.nodes.values():
        node.settings["dataDir"] = node.folder / "znodes"
        shutil.rmtree(node.data / "__znodes-0")
        (node.folder / "znodes/version-2").mkdir(parents=True)
        shutil.copy(file, node.folder / f"znodes/version-2/snapshot.{zxid.removeprefix('0x')}")
    site.start_in_order(order, lambda running: len(running) == 3, lambda: site.write_znode("after"))
    site.converge()
    assert (site.znodes(), site.records()) == ({"first", "after", "last"}, ["first", "second", "last"])
    assert_advanced(used, site.numbers())
    site.zoolog()("status", "--wait")
