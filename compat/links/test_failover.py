"""Failover after the source is killed under transactional load, and the fail-back to a Zoolog source."""

from collections import Counter
from contextlib import closing

import pytest
from confluent_kafka import Consumer, TopicPartition

from harness import topics
from links import logs
from links.clusters import SECONDS
from links.steps import commit, committed, eventually, write, write_error
from moving.clients import Worker
from transactions import clients as transactions

pytestmark = [pytest.mark.timeout(1200), pytest.mark.long]
PARTITIONS = 3


class Payer(Worker):
    """Each transaction writes its number to every partition, and commits an offset. Every fourth one is aborted."""

    def __init__(self, servers):
        super().__init__()
        self.producer = transactions.producer(servers, "payer", 600_000)
        self.group = Consumer({"group.id": "pipeline", "log_level": 0}).consumer_group_metadata()
        self.thread.start()

    def step(self, number):
        self.producer.begin_transaction()
        for partition in range(PARTITIONS):
            self.producer.produce("payments", str(number), partition=partition)
        self.producer.send_offsets_to_transaction([TopicPartition("payments", 0, 2 * number)], self.group, SECONDS)
        self.producer.flush(SECONDS)
        if number % 4 == 3:
            self.producer.abort_transaction(SECONDS)
        else:
            self.producer.commit_transaction(SECONDS)
            self.acknowledged.append(number)
        self.ending.wait(0.01)


@pytest.mark.parametrize(("kind", "count", "options"), [
    pytest.param("zoolog", 3, [], id="zoolog"), pytest.param("zoolog", 1, ["--foreign", "--poll-offsets"], id="polled"),
    pytest.param("kafka-4.3.1", 3, [], id="kafka-4.3.1"), pytest.param("kafka-3.9.1", 3, [], id="kafka-3.9.1"),
])
def test_the_source_is_killed_under_transactional_load(cluster, kind, count, options):
    source, standby = cluster(kind, count), cluster(count=3)
    topics.create(source.kafka, "payments", PARTITIONS, count)
    topics.create(source.kafka, "orders", 1, count)
    standby.link("start", "--from", source.kafka, *options)
    # This transaction would block consumers for longer than the test waits.
    hanging = transactions.producer(source.kafka, "hanging", 900_000)
    write(source, "orders", "first")
    transactions.begin(hanging, "orders", "open")
    commit(source, "behind", "orders", 1)
    commit(source, "ahead", "orders", 50)
    logs.wait_equal(source.kafka, standby.kafka, "orders")
    eventually(lambda: [it["group"] for it in standby.cli.json("link", "failover", "--dry-run")["lowered_offsets"]], ["ahead"])
    payer = Payer(source.kafka)
    try:
        payer.progress(20)
        # Twenty commits and six aborts, each with a record and a marker. A consumer might never reach the moving end.
        with closing(Consumer({"bootstrap.servers": standby.kafka, "group.id": "offsets", "log_level": 0})) as consumer:
            eventually(lambda: all(topics.end_offset(consumer, "payments", it, SECONDS) >= 52 for it in range(PARTITIONS)), True)
        source.kill_all()
    finally:
        payer.ending.set()

    standby.link("pause")
    standby.link("failover", "--dry-run")
    assert "--yes" in standby.cli.fails(2, "link", "failover")
    assert write_error(standby, "orders") == "POLICY_VIOLATION"
    copies = {name: logs.read(standby.kafka, name) for name in ("orders", "payments")}
    report = standby.cli.json("link", "failover", "--yes")
    assert any(it["partitions"] == ["orders-0"] and not it["is_committed"] for it in report["transactions"]), report

    for name, copy in copies.items():
        logs.assert_prefix(copy, logs.read(standby.kafka, name))
    (offset,) = write(standby, "orders", "after")
    assert transactions.wait_for(standby.kafka, "orders", 2) == ["first", "after"]
    assert committed(standby, "behind", "orders") == 1
    assert 2 <= committed(standby, "ahead", "orders") <= offset
    offsets = [write(standby, "payments", "after", partition=it)[0] for it in range(PARTITIONS)]
    assert committed(standby, "pipeline", "payments") <= offsets[0]
    seen = Counter(transactions.committed(standby.kafka, "payments", PARTITIONS))
    assert seen.pop("after") == PARTITIONS, "no open transaction blocks a consumer"
    assert sorted(map(int, seen)) == [it for it in range(max(map(int, seen)) + 1) if it % 4 != 3]
    is_torn = set(seen.values()) != {PARTITIONS}
    assert not is_torn or any(it["may_be_torn"] for it in report["transactions"]) or "torn" in str(report["warnings"]), report
    restarted = transactions.producer(standby.kafka, "hanging")
    transactions.begin(restarted, "orders", "restarted")
    restarted.commit_transaction(SECONDS)
    assert transactions.wait_for(standby.kafka, "orders", 3) == ["first", "after", "restarted"]

    source.start()
    for name, copy in copies.items():
        # A restarted leader's high watermark lags until its followers have fetched.
        eventually(lambda n=name, c=copy: all(len(log) >= len(c[it]) for it, log in logs.read(source.kafka, n).items()), True)
        logs.assert_prefix(copy, logs.read(source.kafka, name))


def test_groups_that_may_have_skipped_a_compacted_key_have_their_own_table(cluster):
    source, standby = cluster(), cluster()
    topics.create(source.kafka, "prices", 1, 1, cleanup_policy="compact")
    write(source, "prices", *"abc")
    commit(source, "billing", "prices", 2)
    standby.link("start", "--from", source.kafka, "--foreign", "--poll-offsets")
    logs.wait_equal(source.kafka, standby.kafka, "prices")
    eventually(lambda: committed(standby, "billing", "prices"), 2)
    standby.link("pause")
    sections = standby.link("failover", "--yes").split("\n\n")

    def rows(heading):
        (section,) = (it for it in sections if it.startswith(heading))
        _, columns, *lines = map(str.split, section.splitlines())
        table = [dict(zip(columns, it, strict=True)) for it in lines]
        return [(it["GROUP"], it["TOPIC"], it["FROM"], it["TO"], it["REASON"]) for it in table]

    assert rows("Groups that may have skipped a key") == [("billing", "prices", "2", "0", "compaction")]
    assert rows("Groups that may lack output") == [("billing", "prices", "2", "0", "unknown-output")]


@pytest.mark.parametrize("count", [1, 3])
def test_a_fail_back_sets_aside_only_what_the_standby_never_had(cluster, zk_client, count):
    primary, standby = cluster(count=count), cluster(count=count)
    topics.create(primary.kafka, "orders", 1, count)
    write(primary, "orders", "copied")
    commit(primary, "billing", "orders", 1)
    zk = zk_client(hosts=primary.zk)
    zk.create("/lock", ephemeral=True)
    zk.create("/setting", b"copied")
    standby.link("start", "--from", primary.kafka)
    logs.wait_equal(primary.kafka, standby.kafka, "orders", "__consumer_offsets")
    eventually(lambda: standby.cli.run("get", "/setting", code=None).stdout, b"copied\n")
    assert "lock" not in standby.cli("ls", "/").split()
    standby.cli.fails(1, "set", "/setting", "refused")
    standby.link("pause")
    write(primary, "orders", "never-copied-1", "never-copied-2", "never-copied-3")
    commit(primary, "billing", "orders", 4)
    token = zk.set("/setting", b"never-copied").mzxid
    zk.stop()
    primary.kill_all()

    report = standby.cli.json("link", "failover", "--yes")
    assert report["lag_ms"] > 0 and "orders" in {it["topic"] for it in report["incomplete_partitions"]}, report
    assert write(standby, "orders", "during-outage") == [1]
    zk = zk_client(hosts=standby.zk)
    assert zk.set("/setting", b"during-outage").mzxid > token
    zk.stop()
    topics.create(standby.kafka, "new", 1, count)
    write(standby, "new", "during-outage")

    primary.start()
    assert "--failback" in primary.cli.fails(1, "link", "start", "--from", standby.kafka)
    primary.link("start", "--from", standby.kafka, "--failback", "--yes")
    logs.wait_equal(standby.kafka, primary.kafka, "orders", "new")
    assert any(it["set_aside"] for it in primary.status()["partitions"] if it["topic"] == "orders")
    assert any(b"never-copied-3" in file.read_bytes() for file in primary.folder.rglob("*.set-aside"))

    # Planned switches, there and back, lose nothing that was acknowledged just before them.
    expected = ["copied", "during-outage"]
    for number, (old, new) in enumerate([(standby, primary), (primary, standby)]):
        if number:
            new.link("finalize", "--yes")
            new.link("start", "--from", old.kafka, "--failback", "--yes")
        write(old, "orders", f"before-{number}")
        old.cli("set", "/setting", number)
        new.link("promote", "--quiet-period", "0", "--yes")
        assert write_error(old, "orders"), "the old cluster is fenced"
        write(new, "orders", f"after-{number}")
        expected += [f"before-{number}", f"after-{number}"]
        assert transactions.committed(new.kafka, "orders") == expected
        assert new.cli("get", "/setting") == f"{number}\n"
        assert committed(new, "billing", "orders") == 1
        new.link("finalize", "--yes")
