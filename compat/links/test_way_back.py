"""What must not end the write-back or disturb a demotion: open transactions, the source's settings, compaction and new topics."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from confluent_kafka import Consumer, TopicCollection
from confluent_kafka.admin import AdminClient, ConfigResource, ResourceType

from harness import topics
from links import logs
from links.clusters import SECONDS
from links.steps import cli, commit, committed, eventually, write
from moving.clients import records_of, results
from transactions import clients as transactions

pytestmark = pytest.mark.timeout(600)
KINDS = ["zoolog", pytest.param("kafka-4.3.1", marks=pytest.mark.long)]
PROMOTE = ("promote", "--quiet-period", "0s", "--pause-timeout", "60s", "--yes")
FREQUENT_CHECKS = {"transaction.abort.timed.out.transaction.cleanup.interval.ms": 20}
CHECKS = ("transaction.partition.verification.enable", "transaction.hanging.check.enable")
PREVIOUS = ("link.previous.transaction.partition.verification.enable", "link.previous.transaction.hanging.check.enable")


def forward(source, target, **config):
    topics.create(source.kafka, "orders", **config)
    target.link("start", "--from", source.kafka, "--foreign")
    target.link("forward")


def checks(one, keys=CHECKS):
    admin = AdminClient({"bootstrap.servers": one.kafka})
    (entries,) = results(admin.describe_configs([ConfigResource(ResourceType.BROKER, "1")]))
    return {key: (entry.value, entry.source) for key, entry in entries.items() if key in keys}


@pytest.mark.parametrize("kind", KINDS)
def test_transactions_end_before_a_promotion_and_can_stay_open_after_it(cluster, kind):
    source, target = cluster(kind, settings=FREQUENT_CHECKS), cluster()
    cli(source)("config", "set", f"{CHECKS[0]}=true")
    forward(source, target)
    writer, before = transactions.producer(target.kafka, "writer"), checks(source)
    transactions.begin(writer, "orders", "forwarded")
    assert "still open" in target.cli.fails(1, "link", *PROMOTE[:3], "--pause-timeout", "1s", "--yes")
    assert checks(source) == before
    with ThreadPoolExecutor() as pool:
        promotion = pool.submit(target.link, *PROMOTE)
        eventually(lambda: target.status()["state"], "draining")
        writer.produce("orders", "draining")
        writer.commit_transaction(SECONDS)
        promotion.result()
    assert {value for value, _ in checks(source).values()} == {"false"}
    transactions.begin(writer, "orders", "promoted")
    # The source has many opportunities to abort the transaction.
    for _ in range(5):
        write(target, "orders", "plain")
        logs.wait_equal(source.kafka, target.kafka, "orders", epochs=False)
    writer.commit_transaction(SECONDS)
    target.link("demote", "--yes")
    assert transactions.committed(source.kafka, "orders") == ["forwarded", "draining", "promoted"] + ["plain"] * 5
    assert checks(source) == before
    target.link(*PROMOTE)
    target.link("finalize", "--yes")
    assert checks(source) == before
    assert not checks(source, PREVIOUS)


@pytest.mark.parametrize("kind", KINDS)
def test_a_demotion_lists_the_committed_offsets_that_only_the_source_has(cluster, kind):
    source, target = cluster(kind), cluster()
    for name in ("orders", "refunds"):
        topics.create(source.kafka, name)
        write(source, name, *"ab")
        commit(source, "billing", name, 1)
    target.link("start", "--from", source.kafka, "--foreign")
    target.link(*PROMOTE)
    commit(target, "billing", "orders", 2)
    target.cli("group", "delete-offsets", "billing", "refunds", "--yes")
    warnings = target.cli.json("link", "demote", "--pause-timeout", "60s", "--yes")["warnings"]
    assert any(it.endswith("although this cluster has none: billing in refunds-0 at 1") for it in warnings), warnings
    assert [committed(source, "billing", it) for it in ("orders", "refunds")] == [2, 1]


def fail_back(old, new):
    """Returns the warnings."""
    return old.cli.json("link", "start", "--from", new.kafka, "--no-tree", "--failback", "--yes")["warnings"]


def test_a_fail_back_restores_the_checks_that_a_promotion_has_left_disabled(cluster):
    old, new = cluster(), cluster()
    cli(old)("config", "set", f"{CHECKS[0]}=true")
    before = checks(old)
    forward(old, new)
    new.link(*PROMOTE)
    old.kill_all()
    new.link("finalize", "--yes", "--accept-data-loss")
    old.start()
    assert {value for value, _ in checks(old).values()} == {"false"}
    assert {key: value for key, (value, _) in checks(old, PREVIOUS).items()} == {PREVIOUS[0]: "true", PREVIOUS[1]: "unset"}
    warnings = fail_back(old, new)
    assert all(key in str(warnings) for key in CHECKS), warnings
    assert checks(old) == before
    assert not checks(old, PREVIOUS)


def test_a_fail_back_keeps_the_checks_that_an_operator_has_disabled(cluster):
    old, new = cluster(), cluster()
    for key in CHECKS:
        cli(old)("config", "set", f"{key}=false")
    before = checks(old)
    forward(old, new)
    new.link(*PROMOTE)
    new.link("finalize", "--yes")
    assert "remain false" in str(fail_back(old, new))
    assert checks(old) == before


@pytest.mark.long
@pytest.mark.parametrize("kind", KINDS)
def test_the_source_aborts_a_transaction_that_crosses_the_promotion_which_is_no_stray_write(cluster, kind):
    source, target = cluster(kind, settings=FREQUENT_CHECKS), cluster()
    forward(source, target)
    writer = transactions.producer(target.kafka, "writer", 15_000)
    transactions.begin(writer, "orders", "before")
    target.link(*PROMOTE, "--no-write-back", "--no-fence")
    writer.produce("orders", "after")
    writer.commit_transaction(SECONDS)

    def status():
        (found,) = (it for it in target.status()["partitions"] if it["topic"] == "orders")
        return found["source_end_offset"], found["has_stray_write"]

    # The source's marker takes the offset that a write-back would need for the second record.
    eventually(status, (2, False))
    assert [transactions.committed(it.kafka, "orders") for it in (source, target)] == [[], ["before", "after"]]
    write(source, "orders", "stray")
    eventually(status, (None, True))


@pytest.mark.long
def test_followers_compact_only_what_is_written_back(cluster):
    source, target = cluster(), cluster(count=3, settings={"log.cleaner.backoff.ms": 50})
    config = {"cleanup_policy": "compact", "min_cleanable_dirty_ratio": 0, "internal_segment_bytes": 300}
    topics.create(source.kafka, "orders", **config)
    topics.create(target.kafka, "unlinked", copies=3, **config)
    target.link("start", "--from", source.kafka, "--foreign", "--topics", "orders")
    target.link(*PROMOTE)
    source.kill_all()

    def replicas_with_first_record(topic):
        try:
            return sum(b"value-0" in (it.data / f"{topic}-0" / f"{0:020}.log").read_bytes() for it in target.nodes.values())
        except FileNotFoundError:
            return None

    for name in ("orders", "unlinked"):
        topics.produce(target.kafka, name, [("key", f"value-{it}") for it in range(20)], batch_num_messages=1)
    eventually(lambda: replicas_with_first_record("unlinked"), 0)
    assert replicas_with_first_record("orders") == 3
    leader = AdminClient({"bootstrap.servers": target.kafka}).list_topics(timeout=SECONDS).topics["orders"].partitions[0].leader
    target.terminate(leader)
    target.start_node(leader)
    source.start()
    eventually(lambda: replicas_with_first_record("orders"), 0)
    target.link("demote", "--yes")
    assert records_of(source.kafka, "orders")[-1] == (0, 19, b"value-19")


@pytest.mark.long
@pytest.mark.parametrize("kind", KINDS)
def test_a_group_uses_a_topic_that_has_another_id_at_the_source(cluster, kind):
    source, target = cluster(kind), cluster()
    forward(source, target)
    target.link(*PROMOTE)
    topics.create(target.kafka, "new", 2)
    write(target, "new", "promoted")
    target.link("demote", "--yes")
    admins = [AdminClient({"bootstrap.servers": it.kafka}) for it in (source, target)]
    assert len({str(results(it.describe_topics(TopicCollection(["new"])))[0].topic_id) for it in admins}) == 2
    settings, read, lost = {"group.id": "billing", "group.protocol": "consumer", "auto.offset.reset": "earliest"}, [], []

    def join(one):
        consumer = Consumer(settings | {"bootstrap.servers": one.kafka})
        consumer.subscribe(["new"], on_lost=lambda _, partitions: lost.extend(partitions))
        return closing(consumer)

    def poll(*members):
        read.extend(record.value() for it in members for record in it.consume(10, 0.1))
        return [len(it.assignment()) for it in members], sorted(read)

    with join(target) as moved:
        eventually(lambda: poll(moved), ([2], [b"promoted"]))
        with join(source) as direct:
            eventually(lambda: poll(moved, direct), ([1, 1], [b"promoted"]))
            for index in range(2):
                write(target, "new", index, partition=index)
            eventually(lambda: poll(moved, direct), ([1, 1], [b"0", b"1", b"promoted"]))
    assert not lost


@pytest.mark.long
def test_a_failover_after_a_demotion_fences_no_producer_that_runs_on_the_standby(cluster):
    source, target = cluster(), cluster()
    topics.create(source.kafka, "orders")
    target.link("start", "--from", source.kafka, "--foreign", "--poll-offsets", "--topics", "orders")
    target.link(*PROMOTE)
    earlier = transactions.producer(target.kafka, "earlier")
    transactions.begin(earlier, "orders", "promoted")
    earlier.commit_transaction(SECONDS)
    target.link("demote", "--yes")
    target.link("follow")
    topics.create(target.kafka, "local")
    # The failover allows for a minute of difference between clocks.
    time.sleep(61)
    local = transactions.producer(target.kafka, "local")
    transactions.begin(local, "local", "before")
    assert target.cli.json("link", "failover", "--yes")["fenced_producers"] == 1
    local.commit_transaction(SECONDS)
    assert transactions.wait_for(target.kafka, "local", 1) == ["before"]
