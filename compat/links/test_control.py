"""Changing a running link, what a switch must not lose, and the status and the failover report without a source."""

import json
import time

import pytest

from harness import ports, topics
from links import logs
from links.steps import create_colliding, eventually, write, write_error

pytestmark = pytest.mark.timeout(600)
PROMOTE = ("link", "promote", "--yes", "--quiet-period", "0s")


def linked(cluster, *options, names=("orders",)):
    source, target = cluster(), cluster()
    for name in names:
        topics.create(source.kafka, name, 1, 1)
        write(source, name, *range(10))
    target.link("start", "--from", source.kafka, "--foreign", *options)
    logs.wait_equal(source.kafka, target.kafka, "orders")
    return source, target


def next_steps(one):
    return " ".join(one.status()["next_steps"])


def partition(one, topic, index=0):
    return next(it for it in one.status()["partitions"] if (it["topic"], it["partition"]) == (topic, index))


def test_update_changes_the_topics_and_the_address_of_a_running_link(cluster, tmp_path):
    source, target = linked(cluster, "--topics", "orders", names=("orders", "refunds", "both"))
    topics.create(target.kafka, "both", 1, 1)
    update = ("link", "update")
    target.cli.fails(2, *update)
    for words, reason in [
        (["--topics", "("], "regular expression"),
        (["--topics", ""], "topics named both"),
        (["--from", target.kafka], "belongs to cluster"),
        (["--source-config", tmp_path / "absent"], "every node needs this file"),
    ]:
        assert reason in target.cli.fails(1, *update, *words)

    status = target.cli.json(*update, "--topics", "refunds", "--delete-delay", "5m")
    assert status["delete_delay_ms"] == 300_000 and "no longer selects" in status["held_topics"]["orders"]
    logs.wait_equal(source.kafka, target.kafka, "refunds", "orders")
    assert write_error(target, "orders") == "POLICY_VIOLATION"
    assert "link release orders" in target.cli.fails(1, "link", "forward")
    assert target.cli.json(*update, "--topics", "orders|refunds")["held_topics"] == {}
    target.cli(*update, "--topics", "orders")
    target.link("release", "refunds", "--yes")
    assert "refunds" not in target.cli("topic", "list")
    target.link("forward")
    assert "link follow" in target.cli.fails(1, *update, "--topics", "refunds")

    source.terminate(1)
    eventually(lambda: "zoolog link update" in next_steps(target), True)
    node = source.nodes[1]
    node.kafka = source.doors[1]["kafka"] = f"127.0.0.1:{ports.block(1)}"
    node.settings["advertised.listeners"] = f"PLAINTEXT://{node.kafka}"
    source.start_node(1)
    assert target.cli.json(*update, "--from", source.kafka)["source_brokers"] == [source.kafka]
    assert write(target, "orders", "forwarded") == [10]
    logs.wait_equal(source.kafka, target.kafka, "orders")


def test_an_update_warns_of_an_added_topic_that_the_source_lacks(cluster):
    _, target = linked(cluster, "--topics", "orders")
    for name in ("outdated", "unselected"):
        topics.create(target.kafka, name)
    stderr = target.cli.run("link", "update", "--topics", "orders|outdated").stderr.decode()
    [warning] = [line for line in stderr.splitlines() if "the source lacks these topics" in line]
    assert warning.endswith(": outdated")


@pytest.mark.parametrize("writes_back", [False, True], ids=["standby", "write-back"])
def test_a_wait_covers_a_topic_that_was_created_just_before_it(cluster, writes_back):
    source, target = linked(cluster)
    if writes_back:
        target.cli(*PROMOTE)
    active, copied_end = (target, "source_end_offset") if writes_back else (source, "end_offset")
    # The first wait ends soon after a poll of the metadata, so the second one begins long before the next poll.
    for name in ("first", "second"):
        active.cli("topic", "create", name, "--partitions", 1)
        active.cli("write", name, "record")
        status = target.cli.json("link", "status", "--wait")
        assert [it[copied_end] for it in status["partitions"] if it["topic"] == name] == [1]
    # The next poll is more than 1 s away, but the copy is complete.
    target.link("status", "--wait", 1)


def test_a_wait_for_a_write_back_covers_the_records_above_the_high_watermark_of_a_new_leader(cluster):
    source, target = cluster(), cluster(count=3, settings={"auto.leader.rebalance.enable": "false"})
    topics.create(source.kafka, "orders", 1, 1)
    target.link("start", "--from", source.kafka, "--foreign")
    target.link("status", "--wait")
    target.cli(*PROMOTE)
    topics.create(target.kafka, "late", 1, 3, min_insync_replicas=3)
    # The link raises the leader epoch of a new topic. That must not happen while a record is uncommitted.
    floor = target.cli.json("link", "status")["leader_epoch_floor"]
    eventually(lambda: json.loads(target.cli("get", "/brokers/topics/late/partitions/0/state"))["leader_epoch"] >= floor, True)

    def listed():
        return target.cli.json("partition", "list", "late")[0]

    def elect(leader):
        target.cli("partition", "elect", "late", 0)
        eventually(lambda: listed()["leader"], leader)

    target.cli("partition", "move", "late", 0, "--to", "1,2,3", "--wait")
    elect(1)
    target.cli("partition", "move", "late", 0, "--to", "2,1,3", "--wait")
    target.terminate(3)
    eventually(lambda: sorted(listed()["in_sync"]), [1, 2])
    # Below min.insync.replicas, the high watermark does not advance.
    topics.produce(target.kafka, "late", [("key", "value")], acks=1)
    # Node 1 knows that the record is not committed. Node 2 fetches it meanwhile, and cannot know that as the next leader.
    target.link("status", "--wait")
    elect(2)
    eventually(lambda: partition(target, "late")["end_offset"], 1)
    assert "has not caught up" in target.cli.fails(1, "link", "status", "--wait", 5)
    target.start_node(3)
    eventually(lambda: sorted(listed()["in_sync"]), [1, 2, 3])
    status = target.cli.json("link", "status", "--wait")
    assert [it["source_end_offset"] for it in status["partitions"] if it["topic"] == "late"] == [1]


def test_a_topic_that_cannot_be_created_blocks_a_promotion_until_it_is_deselected(cluster):
    source, target = linked(cluster, "--topics", "orders|refunds[.]eu")
    eventually(lambda: target.status()["lag_records"], 0)
    create_colliding(source, target, "refunds.eu")
    write(source, "refunds.eu", "not copied")
    target.wait_status("failed to create partitions of these topics: refunds.eu")
    status = target.status()
    missing = status["missing_topics"]["refunds.eu"]
    assert missing["source_partitions"] == 1 and "collides with existing topic: refunds_eu" in missing["error"]
    assert status["lag_records"] is None
    assert {it["lag_records"] for it in status["partitions"]} == {0}, "only the missing topic makes the lag unknown"
    assert "cannot while a topic name collides" in target.cli.fails(1, "link", "status", "--wait=1m")
    refusal = target.cli.fails(1, *PROMOTE)
    assert "refunds.eu" in refusal and "collides with existing topic" in refusal
    assert target.status()["state"] == "following"
    assert write(source, "orders", "after the refusal") == [10]

    assert "missing_topics" not in target.cli.json("link", "update", "--topics", "orders")
    eventually(lambda: target.status()["lag_records"], 0)
    assert target.cli.json(*PROMOTE)["state"] == "promoted"
    assert write(target, "orders", "promoted") == [11]
    assert write(source, "refunds.eu", "not fenced") == [1]


def test_a_lost_source_makes_the_lag_unknown_and_the_status_names_the_failover(cluster):
    source, target = linked(cluster)
    target.link("forward")
    eventually(lambda: target.cli.json("link", "failover", "--dry-run")["incomplete_partitions"], [])
    source.kill_all()
    killed = time.monotonic()
    incomplete = target.cli.json("link", "failover", "--dry-run")["incomplete_partitions"]
    assert [it["lag_records"] for it in incomplete if it["topic"] == "orders"] == [None]
    eventually(lambda: target.status()["lag_records"], None)
    eventually(lambda: "zoolog link failover" in next_steps(target), True)
    assert "zoolog link failover" in target.cli.fails(1, *PROMOTE)

    target.kill_all()
    target.start()
    outage_ms = (time.monotonic() - killed) * 1000
    assert target.status()["lag_ms"] >= outage_ms
    assert "unknown" in target.link("failover", "--yes")
    assert write(target, "orders", "later") == [10]
    assert target.status()["failover"]["end_offsets"]["orders"] == [10]


def test_finalize_and_a_fail_back_stop_at_records_that_they_would_lose(cluster):
    old, new = linked(cluster, names=("orders", "grown"))
    new.cli(*PROMOTE, "--no-write-back", "--no-fence")
    write(old, "orders", "stray")
    old.cli("topic", "set", "grown", "--partitions", 2, "--yes")
    refusal = new.cli.fails(1, "link", "finalize", "--yes")
    assert "orders" in refusal and "--accept-data-loss" in refusal
    assert new.status()["state"] == "promoted"
    new.link("finalize", "--yes", "--accept-data-loss")

    new.cli("topic", "delete-records", "orders", "--before", 8, "--yes")
    fail_back = ("link", "start", "--from", new.kafka, "--no-tree", "--failback", "--yes")
    assert "--accept-data-loss" in old.cli.fails(1, *fail_back)
    assert "no link" in old.cli.fails(3, "link", "status")
    old.cli(*fail_back, "--accept-data-loss")
    write(new, "orders", "replacement")
    eventually(lambda: old.cli("read", "orders", "--template", "{value}").split()[-1:], ["replacement"])
    assert partition(old, "orders")["start_offset"] == 0, "the delete delay applies"

    advice = "zoolog topic set grown --partitions 2"
    old.wait_status(advice)
    assert advice in old.cli.fails(1, "link", "release", "grown", "--yes")
    new.cli(*advice.split()[1:], "--yes")
    old.link("release", "orders", "--yes")
    eventually(lambda: partition(old, "orders")["start_offset"], 8)
    old.link("status", "--wait")
    old.cli(*PROMOTE, "--no-write-back")


def test_a_refused_demotion_changes_nothing(cluster):
    source, target = linked(cluster)
    target.cli(*PROMOTE)
    source.cli("topic", "delete-records", "orders", "--before", 8, "--yes")
    refusal = target.cli.fails(1, "link", "demote", "--yes")
    assert "orders-0" in refusal and "--accept-data-loss" in refusal
    assert target.status()["state"] == "promoted"
    assert write(target, "orders", "still promoted") == [10]
    assert partition(target, "orders")["start_offset"] == 0
    assert target.cli.json("link", "demote", "--yes", "--accept-data-loss")["state"] == "forwarding"


@pytest.mark.long
def test_a_restarted_standby_remembers_the_brokers_and_its_last_complete_copy(cluster):
    source, target = cluster(count=3), cluster()
    topics.create(source.kafka, "orders", 1, 3)
    target.link("start", "--from", source.address(1, "kafka"))
    source.terminate(1)
    target.kill_all()
    target.start()
    write(source, "orders", "copied")
    eventually(lambda: partition(target, "orders")["end_offset"], 1)

    started_ms = target.status()["started_ms"]
    eventually(lambda: target.status()["complete_ms"] > started_ms + 10_000, True)
    source.kill_all()
    target.kill_all()
    target.start()
    report = target.cli.json("link", "failover", "--yes")
    assert report["lag_ms"] < time.time() * 1000 - started_ms - 10_000
