"""Groups on a standby: local groups, the offsets of held topics and pipelines, and the source's groups during an outage."""

from contextlib import ExitStack, closing

import pytest
from confluent_kafka import Consumer, KafkaException, TopicPartition

from harness import topics
from harness.waiting import wait_until
from links import logs
from links.clusters import SECONDS
from links.steps import cli, commit, committed, eventually, write
from moving.clients import QUICK
from transactions import clients as transactions

pytestmark = pytest.mark.timeout(900)
PROTOCOLS = ("classic", "consumer")
LOCAL = ("--local-groups", "analytics-.*")
SETTINGS = {"group.initial.rebalance.delay.ms": 0}


def member(cluster, protocol):
    consumer = Consumer({"bootstrap.servers": cluster.kafka, "group.id": f"analytics-{protocol}", "group.protocol": protocol,
                         "auto.offset.reset": "earliest", "enable.auto.commit": False, **QUICK})
    consumer.subscribe(["orders"])
    return closing(consumer)


def read_and_commit(consumer, last):
    """Reads up to a value and commits it. Returns the distinct values, because a member that joins again repeats some."""
    values = []

    def has_committed():
        for message in consumer.consume(10, 0.2):
            assert message.error() is None or not message.error().fatal(), message.error()
            values.extend([] if message.error() else [message.value().decode()])
        try:
            return last in values and consumer.commit(asynchronous=False)[0].error is None
        except KafkaException:
            return False

    wait_until(has_committed, SECONDS, f"a commit of {last}")
    return list(dict.fromkeys(values))


def assert_continue(cluster, *values):
    """New members of both local groups read exactly these values."""
    for protocol in PROTOCOLS:
        with member(cluster, protocol) as consumer:
            assert read_and_commit(consumer, values[-1]) == list(values), protocol


def groups(cluster):
    return {it["group"]: it["lag"] for it in cluster.cli.json("group", "list")}


@pytest.mark.parametrize(("count", "options"), [
    pytest.param(1, [], id="copied"), pytest.param(1, ["--poll-offsets"], id="polled", marks=pytest.mark.long),
    pytest.param(3, [], id="three-nodes", marks=pytest.mark.long),
])
def test_local_groups_consume_on_a_standby_and_survive_a_restart_and_a_failover(cluster, count, options):
    source, standby = cluster(), cluster(count=count, settings=SETTINGS | {"delete.topic.enable": "false"})
    topics.create(source.kafka, "orders", 1, 1)
    write(source, "orders", "a", "b")
    assert "--local-groups" in standby.cli.fails(1, "link", "start", "--from", source.kafka, "--local-groups", "(")
    commit(source, "analytics-classic", "orders", 1)
    standby.link("start", "--from", source.kafka, "--foreign", *LOCAL, *options)
    assert_continue(standby, "a", "b")
    write(source, "orders", "c", "d")
    commit(source, "analytics-classic", "orders", 4)
    commit(source, "billing", "orders", 1)
    logs.wait_equal(source.kafka, standby.kafka, "orders", *([] if options else ["__consumer_offsets"]))
    eventually(lambda: groups(standby), {"analytics-classic": 2, "analytics-consumer": 2, "billing": 3})

    source.kill_all()
    standby.kill_all()
    standby.start()
    eventually(lambda: groups(standby), {"analytics-classic": 2, "analytics-consumer": 2, "billing": 3})
    assert "orders" in standby.cli("group", "show", "billing")
    standby.link("failover", "--yes")
    assert "__local_group_state" not in standby.cli("ls", "/brokers/topics")
    standby.link("finalize", "--yes")
    write(standby, "orders", "e")
    assert_continue(standby, "c", "d", "e")
    assert committed(standby, "billing", "orders") == 1


@pytest.mark.long
@pytest.mark.parametrize("kind", ["zoolog", "kafka-4.3.1", "kafka-3.9.1"])
def test_running_members_of_local_groups_continue_through_a_promotion_and_a_demotion(cluster, kind):
    source, standby = cluster(kind), cluster(count=3, settings=SETTINGS)
    topics.create(source.kafka, "orders", 1, 1)
    commit(source, "billing", "orders", 0)
    standby.link("start", "--from", source.kafka, "--foreign")
    standby.link("update", *LOCAL)
    with ExitStack() as stack:
        consumers = [stack.enter_context(member(standby, it)) for it in PROTOCOLS]
        for step in (["forward"], ["promote", "--quiet-period", "0", "--yes"], ["demote", "--yes"]):
            standby.link(*step)
            write(standby, "orders", step[0])
            for consumer in consumers:
                assert read_and_commit(consumer, step[0]) == [step[0]]
    assert [it["group"] for it in cli(source).json("group", "list")] == ["billing"]


@pytest.mark.long
def test_a_fail_back_keeps_the_offsets_of_local_groups(cluster):
    east, west = cluster(), cluster(settings=SETTINGS)
    topics.create(east.kafka, "orders", 1, 1)
    write(east, "orders", "a")
    commit(east, "billing", "orders", 1)
    west.link("start", "--from", east.kafka, "--no-tree", *LOCAL)
    assert_continue(west, "a")
    logs.wait_equal(east.kafka, west.kafka, "__consumer_offsets")
    west.link("failover", "--yes")
    west.link("start", "--from", east.kafka, "--no-tree", "--failback", "--accept-data-loss", "--yes", *LOCAL)
    write(east, "orders", "b")
    assert_continue(west, "b")


def test_a_fail_back_returns_local_groups_to_the_first_replaced_record(cluster):
    east, west = cluster(settings=SETTINGS), cluster()
    topics.create(east.kafka, "orders", 1, 1)
    write(east, "orders", "a")
    commit(east, "billing", "orders", 1)
    west.link("start", "--from", east.kafka, "--no-tree")
    logs.wait_equal(east.kafka, west.kafka, "orders")
    west.link("failover", "--yes")
    write(east, "orders", "lost", "also lost")
    commit(east, "analytics-classic", "orders", 3)
    write(west, "orders", "b", "c", "d")
    east.link("start", "--from", west.kafka, "--no-tree", "--failback", "--yes", *LOCAL)
    logs.wait_equal(west.kafka, east.kafka, "orders")
    assert committed(east, "analytics-classic", "orders") == 1


def test_update_changes_which_groups_consume_on_the_standby(cluster):
    source, standby = cluster(), cluster(settings=SETTINGS)
    topics.create(source.kafka, "orders", 1, 1)
    write(source, "orders", "a", "b")
    commit(source, "analytics-classic", "orders", 1)
    standby.link("start", "--from", source.kafka, "--no-tree")
    assert "regular expression" in standby.cli.fails(1, "link", "update", "--local-groups", "(")
    assert committed(standby, "analytics-classic", "orders") == 1
    standby.link("update", *LOCAL)
    with member(standby, "classic") as consumer:
        assert read_and_commit(consumer, "b") == ["a", "b"]
    assert [committed(it, "analytics-classic", "orders") for it in (source, standby)] == [1, 2]
    assert standby.cli.json("link", "update", "--local-groups", "")["local_groups"] is None
    assert committed(standby, "analytics-classic", "orders") == 1


@pytest.mark.long
def test_the_copied_offsets_are_not_compacted_while_a_topic_is_held(cluster):
    source, standby = cluster(settings={"log.cleaner.enable": "false"}), cluster(settings={"log.cleaner.backoff.ms": 50})
    eager = ("segment.ms=1", "min.cleanable.dirty.ratio=0")
    topics.create(source.kafka, "orders", 1, 1)
    topics.create(source.kafka, "held", 1, 1)
    source.cli("topic", "create", "control", "--partitions", 1, "cleanup.policy=compact", *eager)
    commit(source, "billing", "orders", 0)
    source.cli("topic", "set", "__consumer_offsets", *eager, "--yes")
    standby.link("start", "--from", source.kafka, "--no-tree")
    source.cli("topic", "delete", "held", "--yes")
    eventually(lambda: list(standby.status()["held_topics"]), ["held"])

    def is_compacted(topic):
        theirs, ours = (sum(map(len, logs.read(it.kafka, topic).values())) for it in (source, standby))
        return ours < theirs

    for offset in range(1, 6):
        commit(source, "billing", "orders", offset)
    logs.wait_equal(source.kafka, standby.kafka, "__consumer_offsets")
    for _ in range(5):
        # Compaction would keep the last batch of an idempotent producer.
        topics.produce(source.kafka, "control", [("key", "value")])
    eventually(lambda: [it["end_offset"] for it in standby.status()["partitions"] if it["topic"] == "control"], [5])
    eventually(lambda: is_compacted("control"), True)
    assert not is_compacted("__consumer_offsets")
    standby.link("release", "held", "--yes")
    eventually(lambda: is_compacted("__consumer_offsets"), True)


@pytest.mark.parametrize("kind", ["zoolog", *(pytest.param(it, marks=pytest.mark.long) for it in ("kafka-4.3.1", "kafka-3.9.1"))])
def test_a_failover_that_rescues_a_topic_restores_its_offsets(cluster, kind):
    source, standby = cluster(kind), cluster()
    for name in ("deleted", "recreated"):
        topics.create(source.kafka, name, 1, 1)
        write(source, name, *range(100))
        commit(source, "billing", name, 10)
    standby.link("start", "--from", source.kafka, "--no-tree")
    logs.wait_equal(source.kafka, standby.kafka, "deleted", "recreated", "__consumer_offsets")
    for name in ("deleted", "recreated"):
        cli(source)("topic", "delete", name, "--yes")
        eventually(lambda it=name: committed(source, "billing", it) < 0, True)
    topics.create(source.kafka, "recreated", 1, 1)
    commit(source, "billing", "recreated", 60)
    commit(source, "newcomer", "recreated", 60)
    logs.wait_equal(source.kafka, standby.kafka, "__consumer_offsets")
    eventually(lambda: ["recreated" in it for _, it in sorted(standby.status()["held_topics"].items())], [False, True])
    assert committed(standby, "billing", "recreated") == 10

    source.kill_all()
    assert "held-topic" in standby.link("failover", "--dry-run")
    report = standby.cli.json("link", "failover", "--yes")
    expected = [("billing", "deleted", None, 10), ("billing", "recreated", 60, 10), ("newcomer", "recreated", 60, 0)]
    assert [(it["group"], it["topic"], it["from"], it["to"]) for it in report["group_offsets"]] == expected
    for group, topic, _, offset in expected:
        assert committed(standby, group, topic) == offset


@pytest.mark.long
@pytest.mark.parametrize("kind", ["zoolog", "kafka-4.3.1", "kafka-3.9.1"])
def test_a_failover_rewinds_only_the_pipeline_whose_output_is_missing(cluster, kind):
    source, standby = cluster(kind), cluster(count=3)
    names = ("complete", "cut")
    for name in ("in", *names):
        topics.create(source.kafka, name, 1, 1)
    write(source, "in", *range(6))
    producers = {name: transactions.producer(source.kafka, name) for name in names}

    def copy(*numbers):
        for name, producer in producers.items():
            with closing(Consumer({"group.id": name, "log_level": 0})) as consumer:
                for number in numbers:
                    transactions.begin(producer, name, str(number))
                    offsets = [TopicPartition("in", 0, number + 1)]
                    producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), SECONDS)
                    producer.commit_transaction(SECONDS)
            transactions.wait_for(source.kafka, name, numbers[-1] + 1)
            eventually(lambda it=name: committed(source, it, "in"), numbers[-1] + 1)

    copy(0, 1)
    standby.link("start", "--from", source.kafka, "--no-tree")
    logs.wait_equal(source.kafka, standby.kafka, "cut")
    standby.link("pause")
    copy(2, 3, 4, 5)
    # A partition stops if the source deletes records that it lacks.
    cli(source)("topic", "delete-records", "cut", "--before", 12, "--yes")
    standby.link("resume")
    logs.wait_equal(source.kafka, standby.kafka, "in", "complete", "__consumer_offsets", "__transaction_state")
    source.kill_all()

    report = standby.cli.json("link", "failover", "--yes")
    assert [committed(standby, name, "in") for name in names] == [6, 2]
    assert transactions.committed(standby.kafka, "cut") == ["0", "1"]
    assert [(it["group"], it["to"], it["missing_output"]) for it in report["group_offsets"]] == [("cut", 2, ["cut-0"])]
    assert "a committed transaction of cut was not completely copied to cut-0" in report["warnings"]
