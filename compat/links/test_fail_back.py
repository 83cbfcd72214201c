"""A fail-back removes only what the other cluster has superseded, and a planned switch leaves both clusters equal."""

import pytest

from harness import topics
from links import logs
from links.clusters import SECONDS
from links.steps import commit, committed, eventually, write
from transactions import clients as transactions

pytestmark = pytest.mark.timeout(600)
NOW = ("--quiet-period", "0", "--yes")


def linked(cluster, *options, settings=None):
    """A source with ten records, and its standby."""
    east, west = cluster(settings=settings), cluster(settings=settings)
    topics.create(east.kafka, "orders")
    write(east, "orders", *range(10))
    east.cli("create", "/setting", "old")
    west.link("start", "--from", east.kafka, *options)
    west.link("status", "--wait")
    return east, west


def has_reported_a_loss(one):
    return any(one.folder.rglob("records_set_aside.txt")) or any(one.folder.rglob("*.set-aside"))


def test_a_fail_back_on_the_wrong_cluster_is_refused_and_the_right_one_says_how_much_it_sets_aside(cluster):
    east, west = linked(cluster)
    west.link("pause")
    write(east, "orders", "lost-1", "lost-2")
    west.link("failover", "--yes")
    write(west, "orders", *range(50))
    west.cli("set", "/setting", "new")
    for command in (["check"], ["start", "--yes"], ["start"]):
        result = west.cli.run("link", *command, "--from", east.kafka, "--failback", code=1)
        said = (result.stdout + result.stderr).decode()
        assert "50 records (orders-0 from offset 10) and 1 znode" in said and "belongs on the source" in said, said
    assert west.status()["state"] == "failed-over" and write(west, "orders", "still-writable") == [60]

    findings = east.cli.json("link", "check", "--from", west.kafka, "--failback")
    ranges = [offsets for it in findings for offsets in it.get("set_aside", [])]
    assert ranges == [{"topic": "orders", "partition": 0, "start_offset": 10, "end_offset": 12}]
    unconfirmed = east.cli.run("link", "start", "--from", west.kafka, "--failback", code=None)
    assert unconfirmed.returncode != 0 and b"sets aside 2 records" in unconfirmed.stderr
    east.link("start", "--from", west.kafka, "--failback", "--yes")
    east.link("status", "--wait")
    east.link("verify", "--full")


def test_after_a_planned_switch_the_clusters_are_equal_and_nothing_is_reported_as_lost(cluster):
    settings = {"authorizer.class.name": "kafka.security.authorizer.AclAuthorizer", "super.users": "User:ANONYMOUS"}
    east, west = linked(cluster, settings=settings)
    topics.create(east.kafka, "obsolete")
    write(east, "obsolete", "x")
    east.cli("acl", "create", "--allow", "leaver", "--operation", "read", "--topic", "orders")
    commit(east, "billing", "orders", 6)
    producer = transactions.producer(east.kafka, "writer", 600_000)
    producer.begin_transaction()
    producer.produce("orders", value="open", partition=0)
    assert producer.flush(SECONDS) == 0
    west.link("status", "--wait")
    east.cli("topic", "delete-records", "orders", "--before", "4", "--yes")
    promoted = west.cli.run("link", "promote", *NOW)
    assert b"orders-0 before offset 4" in promoted.stderr
    assert [it["start_offset"] for it in west.status()["partitions"] if it["topic"] == "orders"] == [4]
    producer.abort_transaction()
    west.link("finalize", "--yes")
    write(west, "orders", "after")
    west.cli("topic", "delete", "obsolete", "--yes")
    west.cli("acl", "delete", "--allow", "leaver", "--operation", "read", "--topic", "orders", "--yes")
    assert "belongs on the source" in west.cli.fails(1, "link", "start", "--from", east.kafka, "--failback", "--yes")

    started = east.cli.run("link", "start", "--from", west.kafka, "--failback", "--yes")
    assert b"sets aside" not in started.stderr and b"obsolete" in started.stderr
    assert "obsolete is held" in east.cli.fails(1, "link", "promote", *NOW)
    east.link("release", "obsolete", "--yes")
    east.link("status", "--wait")
    east.link("verify", "--full")
    east.link("promote", *NOW)
    assert "obsolete" not in east.cli("topic", "list") and "leaver" not in east.cli("acl", "list")
    assert committed(east, "billing", "orders") == 6
    assert not has_reported_a_loss(east)


def test_a_fail_back_copies_again_what_only_the_old_cluster_has_compacted(cluster):
    east, west = cluster(settings={"log.cleaner.backoff.ms": 50}), cluster()
    topics.create(east.kafka, "orders", min_cleanable_dirty_ratio=0, segment_ms=1)
    for number in range(20):
        topics.produce(east.kafka, "orders", [("key", str(number))])
    west.link("start", "--from", east.kafka)
    west.link("status", "--wait")
    west.link("failover", "--yes")
    east.cli("topic", "set", "orders", "cleanup.policy=compact", "--yes")
    eventually(lambda: len(logs.read(east.kafka, "orders")[0]) < 10, True)
    east.link("start", "--from", west.kafka, "--failback", "--yes")
    logs.wait_equal(west.kafka, east.kafka, "orders")
    east.link("promote", *NOW)
    assert transactions.committed(east.kafka, "orders") == [str(number) for number in range(20)]


def test_only_one_standby_is_promoted_and_its_finalization_leaves_no_topic_behind(cluster):
    east, west = linked(cluster, "--no-tree")
    north = cluster()
    north.link("start", "--from", east.kafka, "--no-tree")
    north.link("status", "--wait")
    west.link("promote", *NOW)
    assert "was already promoted in place of the source" in north.cli.fails(1, "link", "promote", *NOW)
    assert north.status()["state"] == "following"
    assert "cannot be demoted" in west.cli.fails(1, "link", "demote", "--yes")
    topics.create(east.kafka, "forgotten")
    write(east, "forgotten", *range(5))
    assert "forgotten: exists only at the source" in west.cli.fails(1, "link", "finalize", "--yes")
    west.link("finalize", "--accept-data-loss", "--yes")


def test_the_two_kinds_of_link_are_not_mixed(cluster):
    east, west = cluster(), cluster()
    assert "omit --poll-offsets" in west.cli.fails(1, "link", "start", "--from", east.kafka, "--poll-offsets")
    assert "needs a Zoolog source" in west.cli.fails(1, "link", "start", "--from", east.kafka, "--foreign", "--failback", "--yes")
    for path in ("/streams", "/streams/workers"):
        west.cli.run("create", path, code=None)
    west.link("start", "--from", east.kafka)
    assert west.status()["kind"] == "zoolog"


def test_a_first_copy_continues_where_the_source_now_starts(cluster):
    east, west = cluster(), cluster()
    topics.create(east.kafka, "orders")
    for _ in range(4):
        topics.produce(east.kafka, "orders", [("key", "x" * 500_000)])
    west.link("start", "--from", east.kafka, "--throttle", "1kB")
    eventually(lambda: len(logs.read(west.kafka, "orders")[0]), 1)
    east.cli("topic", "delete-records", "orders", "--before", "3", "--yes")
    west.link("throttle", "none")
    west.link("status", "--wait", "60")
    logs.wait_equal(east.kafka, west.kafka, "orders")
    assert not has_reported_a_loss(west)


def test_every_difference_of_a_verification_has_a_release(cluster):
    east, west = cluster(), cluster()
    topics.create(east.kafka, "orders")
    write(east, "orders", "first")
    commit(east, "billing", "orders", 1)
    east.cli("create", "/setting", "right")
    west.link("start", "--from", east.kafka)
    west.link("status", "--wait")
    for topic in ("orders", "__consumer_offsets"):
        west.link("release", topic, "--recopy", "--yes")
        west.link("status", "--wait")
        logs.wait_equal(east.kafka, west.kafka, topic)
    assert any(b"first" in file.read_bytes() for file in west.folder.rglob("*.set-aside"))
    west.link("release", "__znodes", "--yes")
    eventually(lambda: west.said().count("copied the source's znodes"), 2)
    west.link("verify", "--full")
    west.link("pause")
    east.cli("set", "/setting", "behind")
    assert b"the copy of the znodes is behind" in west.cli.run("link", "verify", code=1).stdout
