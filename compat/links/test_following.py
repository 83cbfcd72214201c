"""A standby follows its source's records and metadata, but not its accidents."""

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient, NewPartitions

from harness import ports, topics
from harness.bucket import SHORT_INTERVALS, FileBucket
from harness.node import Node
from links import logs
from links.clusters import SECONDS, SMALL
from links.steps import cli, commit, committed, config, eventually, write, write_error
from moving.clients import Sender, records_of, results
from moving.other import OtherServer
from moving.servers import AUTHORIZER
from schemas import support
from transactions import clients as transactions

pytestmark = pytest.mark.timeout(900)
long = pytest.mark.long


@pytest.mark.parametrize("kind", ["zoolog", pytest.param("kafka-4.3.1", marks=long), pytest.param("kafka-3.9.1", marks=long)])
def test_records_and_metadata_follow(cluster, kind):
    source, standby = cluster(kind, 1, AUTHORIZER | {"log.retention.hours": 1000}), cluster(settings=AUTHORIZER)
    admin, zoolog = AdminClient({"bootstrap.servers": source.kafka}), cli(source)
    topics.create(source.kafka, "orders", 2, segment_ms=3_600_000)
    topics.create(source.kafka, "not-orders")
    writer = transactions.producer(source.kafka, "writer")
    for value, end in [("committed", writer.commit_transaction), ("aborted", writer.abort_transaction)]:
        transactions.begin(writer, "orders", value)
        end(SECONDS)
    zoolog("acl", "create", "--allow", "revoked", "--operation", "read", "--topic", "orders")
    zoolog("quota", "set", "--principal", "ann", "producer_byte_rate=1000")
    standby.cli("acl", "create", "--allow", "operator", "--operation", "describe", "--topic", "orders")

    def principals():
        return sorted(acl["principal"] for acl in standby.cli.json("acl", "list"))

    standby.link("start", "--from", source.kafka, "--topics", "orders.*", "--no-tree")
    logs.wait_equal(source.kafka, standby.kafka, "orders")
    assert transactions.committed(standby.kafka, "orders") == ["committed"]
    assert write_error(standby, "orders") == "POLICY_VIOLATION"
    assert standby.cli.json("topic", "show", "orders")["id"] == zoolog.json("topic", "show", "orders")["id"]
    assert config(standby, "orders").items() >= {"retention.ms": "3600000000", "segment.ms": "3600000"}.items()
    assert principals() == ["User:operator", "User:revoked"]
    assert standby.cli.json("quota", "list") == zoolog.json("quota", "list") != []

    # The standby must also follow removals that it did not see happen.
    standby.kill_all()
    zoolog("acl", "delete", "--principal", "revoked", "--yes")
    zoolog("acl", "create", "--deny", "new", "--operation", "read", "--group", "a/b")
    zoolog("quota", "delete", "--principal", "ann", "--yes")
    zoolog("quota", "set", "--client-id", "app", "consumer_byte_rate=2000")
    zoolog("topic", "set", "orders", "max.message.bytes=5000", "--unset", "segment.ms")
    if kind != "kafka-3.9.1":
        zoolog("config", "set", "--group", "billing", "consumer.session.timeout.ms=51234")
    results(admin.create_partitions([NewPartitions("orders", 3)]))
    topics.create(source.kafka, "orders.new")
    write(source, "orders", "grown", partition=2)
    write(source, "orders.new", "new")
    standby.start()
    logs.wait_equal(source.kafka, standby.kafka, "orders", "orders.new")
    eventually(principals, ["User:new", "User:operator"])
    eventually(lambda: standby.cli.json("quota", "list"), zoolog.json("quota", "list"))
    eventually(lambda: [config(standby, "orders")[it] for it in ("max.message.bytes", "segment.ms")], ["5000", "604800000"])
    assert ("51234" in standby.cli("config", "show", "--group", "billing")) == (kind != "kafka-3.9.1")
    assert not config(standby, "not-orders")
    standby.wait_status("exist only in this cluster")


def test_accidents_at_the_source_wait_for_an_operator(cluster):
    source, standby = cluster(settings=SHORT_INTERVALS), cluster(settings=SHORT_INTERVALS)
    admin, names = AdminClient({"bootstrap.servers": source.kafka}), ["deleted", "recreated", "truncated", "expired"]
    topics.create(standby.kafka, "clash")
    write(standby, "clash", "local")
    for name in names:
        topics.create(source.kafka, name)
        write(source, name, "old")
    standby.link("start", "--from", source.kafka)
    logs.wait_equal(source.kafka, standby.kafka, *names)
    before = {name: logs.read(standby.kafka, name) for name in [*names, "clash"]}

    results(admin.delete_topics(["deleted", "recreated"]))
    for name in ("recreated", "clash"):
        topics.create(source.kafka, name)
        write(source, name, "new")
        write(source, name, "newer")
    results(admin.delete_records([TopicPartition("truncated", 0, 1)]))
    source.cli("topic", "set", "expired", "retention.ms=1", "--yes")
    eventually(lambda: logs.read(source.kafka, "expired"), {0: {}})
    standby.wait_status("a shorter retention")
    eventually(lambda: sorted(standby.status()["held_topics"]), ["clash", "deleted", "recreated"])
    assert {name: logs.read(standby.kafka, name) for name in before} == before

    assert "--yes" in standby.cli.fails(2, "link", "release", "deleted")
    for name in before:
        standby.link("release", name, "--yes")
    logs.wait_equal(source.kafka, standby.kafka, "recreated", "clash", "truncated", "expired")
    assert not config(standby, "deleted")
    eventually(lambda: config(standby, "expired")["retention.ms"], "1")
    assert not standby.status()["held_topics"]


@long
def test_a_source_without_topic_ids_is_followed_with_polled_offsets(cluster, owned):
    port = ports.block(1)
    old = owned(OtherServer(port)).address
    source = owned(Node(SMALL | {"listeners": f"PLAINTEXT://127.0.0.1:{port}", "advertised.listeners": f"PLAINTEXT://{old}"}))
    source.start()
    standby = cluster()
    topics.create(old, "orders")
    write(source, "orders", *range(5))
    standby.link("start", "--from", old, "--poll-offsets", "--foreign")
    logs.wait_equal(old, standby.kafka, "orders")
    for offset in (4, 2, 9):
        commit(source, "billing", "orders", offset)
        eventually(lambda: committed(standby, "billing", "orders"), offset)
    source.kill()
    standby.link("failover", "--yes")
    assert committed(standby, "billing", "orders") == 5


@long
def test_schemas_follow_with_their_ids(cluster):
    source, standby = cluster(settings=support.settings()), cluster(settings=support.settings())
    assert support.call(standby.nodes[1], "GET", "/subjects") == (200, [])
    first = support.register(source.nodes[1], "a", support.record("A"))
    standby.link("start", "--from", source.kafka, "--topics", "orders")
    second = support.register(source.nodes[1], "b", support.record("B"))
    eventually(lambda: support.call(standby.nodes[1], "GET", "/subjects"), (200, ["a", "b"]))
    assert support.call(standby.nodes[1], "GET", f"/schemas/ids/{first}")[1]["schema"] == support.record("A")
    assert support.call(standby.nodes[1], "POST", "/subjects/c/versions", {"schema": support.record("C")})[0] >= 400
    standby.link("pause")
    lost = support.register(source.nodes[1], "lost", support.record("Lost"))
    source.kill_all()
    standby.link("failover", "--yes")
    assert support.register(standby.nodes[1], "c", support.record("C")) not in (first, second, lost)


@pytest.mark.parametrize("kind", ["zoolog", pytest.param("kafka-4.3.1", marks=long)])
def test_a_standby_compacts_only_while_the_source_has_that_policy(cluster, kind):
    # The source's cleaner never runs, so only the standby can remove records.
    source = cluster(kind, settings={"log.cleaner.backoff.ms": 3_600_000})
    standby = cluster(settings={"log.cleaner.backoff.ms": 50})
    for name in ("changed", "compacted"):
        topics.create(source.kafka, name, cleanup_policy="compact", min_cleanable_dirty_ratio=0, segment_ms=1)
    standby.link("start", "--from", source.kafka, "--no-tree", "--delete-delay", "24h")

    def offsets(one, topic):
        return {offset for _, offset, _ in records_of(one.kafka, topic)}

    def overwrite(topic, key):
        """Writes a key four times, each in a segment of its own. Returns the offsets once the standby has the last one."""
        written = [write(source, topic, key)[0] for _ in range(4)]
        eventually(lambda: written[-1] in offsets(standby, topic), True)
        return written

    def wait_for_compaction(topic, key):
        first = overwrite(topic, key)[0]
        eventually(lambda: first in offsets(standby, topic), False)
        assert first in offsets(source, topic)

    wait_for_compaction("changed", "before")
    cli(source)("topic", "set", "changed", "cleanup.policy=delete", "--yes")
    eventually(lambda: config(source, "changed")["cleanup.policy"], "delete")
    kept = set(overwrite("changed", "after"))
    standby.wait_status("after the delete delay")
    kept.update(overwrite("changed", "during the delay"))
    wait_for_compaction("compacted", "after")
    assert kept - offsets(standby, "changed") == set()
    assert config(standby, "changed").items() >= {"cleanup.policy": "delete", "retention.ms": "-1"}.items()


@long
def test_compacted_and_tiered_topics_follow(cluster, tmp_path_factory):
    buckets = [FileBucket(tmp_path_factory.mktemp("bucket")) for _ in range(2)]
    source, standby = (cluster(settings=SHORT_INTERVALS | it.settings | {"log.cleaner.backoff.ms": 100}) for it in buckets)
    without_bucket = cluster()
    topics.create(source.kafka, "tiered", remote_storage_enable="true", local_retention_bytes=1, internal_segment_bytes=300)
    topics.create(source.kafka, "compacted", cleanup_policy="compact", min_cleanable_dirty_ratio=0, internal_segment_bytes=300)
    for name in ("tiered", "compacted"):
        topics.produce(source.kafka, name, [(str(it % 3), str(it)) for it in range(40)], batch_num_messages=1)

    def has_first_segment(one):
        return (one.data / "tiered-0" / f"{0:020}.log").exists()

    eventually(lambda: has_first_segment(source) or len(records_of(source.kafka, "compacted")) > 10, False)
    for copy in (standby, without_bucket):
        copy.link("start", "--from", source.kafka)
        logs.wait_equal(source.kafka, copy.kafka, "tiered")
        eventually(lambda it=copy: records_of(it.kafka, "compacted")[-3:], [(0, it, b"%d" % it) for it in (37, 38, 39)])
    without_bucket.wait_status("remote.storage.enable")
    eventually(lambda: has_first_segment(standby), False)
    source.kill_all()
    standby.link("failover", "--yes")
    assert write(standby, "tiered", 40) == write(standby, "compacted", 40) == [40]
    assert records_of(standby.kafka, "tiered") == [(0, it, b"%d" % it) for it in range(41)]


@long
def test_a_new_tiered_topic_is_written_back_to_a_source_without_a_bucket(cluster, tmp_path_factory):
    source, target = cluster(), cluster(settings=FileBucket(tmp_path_factory.mktemp("bucket")).settings)
    target.link("start", "--from", source.kafka, "--foreign")
    target.link("promote", "--yes", "--quiet-period", "0s")
    topics.create(target.kafka, "tiered", remote_storage_enable="true")
    write(target, "tiered", "x")
    target.wait_status("not tiered at the source")
    eventually(lambda: records_of(source.kafka, "tiered"), [(0, 0, b"x")])


@long
def test_a_paused_or_frozen_source_leaves_the_standby_working(cluster):
    source, standby = cluster(), cluster()
    topics.create(source.kafka, "orders")
    standby.link("start", "--from", source.kafka, "--topics", "orders", "--foreign", "--poll-offsets")
    standby.link("pause")
    write(source, "orders", "late")
    eventually(lambda: standby.status()["lag_ms"] > 2000, True)
    assert logs.read(standby.kafka, "orders") == {0: {}}
    standby.link("resume")
    logs.wait_equal(source.kafka, standby.kafka, "orders")

    source.freeze(1)
    eventually(lambda: standby.status()["lag_ms"] > 5000, True)
    topics.create(standby.kafka, "local")
    assert write(standby, "local", "x") == [0]
    standby.cli("create", "/local", "x")
    assert transactions.committed(standby.kafka, "orders") == ["late"]
    standby.link("failover", "--yes")
    assert write(standby, "orders", "next") == [1]


@long
def test_the_copy_stays_equal_while_every_node_on_both_sides_is_killed(cluster):
    source, standby = cluster(count=3), cluster(count=3)
    topics.create(source.kafka, "orders", 3, 3)
    standby.link("start", "--from", source.kafka)
    sender = Sender(source.kafka, "orders")
    for number in source.ids:
        for side in (source, standby):
            side.kill(number)
        sender.progress(100)
        topics.create(source.kafka, f"new{number}", 1, 3)
        logs.wait_equal(source.kafka, standby.kafka, f"new{number}")
        for side in (source, standby):
            side.start_node(number)
            side.wait_in_sync()
    sender.end()
    logs.wait_equal(source.kafka, standby.kafka, "orders")
    assert records_of(standby.kafka, "orders") == sorted(sender.acknowledged)
