"""The records of linked partitions: divergence, gaps, copies that end at different moments, and the write-back."""

import shutil
from contextlib import closing

import pytest
from confluent_kafka import KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient
from disks.nodes import fill, small_disk

from harness import topics
from harness.bucket import SHORT_INTERVALS, FileBucket
from links import logs
from links.clusters import SECONDS, ZoologCluster
from links.steps import cli, commit, committed, eventually, write
from moving.clients import records_of, results
from transactions import clients as transactions

pytestmark = [pytest.mark.timeout(900), pytest.mark.long]
PROMOTE = ("promote", "--quiet-period", "0s", "--pause-timeout", "60s", "--yes")


def follow(standby, source, *options):
    standby.link("start", "--from", source.kafka, "--foreign", *options)


def partition(standby, topic):
    return next((it for it in standby.status().get("partitions", []) if it["topic"] == topic), {})


def delete_records(source, topic, offset):
    admin = AdminClient({"bootstrap.servers": source.kafka})
    results(admin.delete_records([TopicPartition(topic, 0, offset)]))


def set_aside(node, topic):
    return b"".join(it.read_bytes() for it in (node.data / f"{topic}-0").glob("*.set-aside"))


def test_a_reverted_source_stops_the_copy_until_it_is_released(cluster, tmp_path):
    source, standby = cluster(), cluster(count=3)
    names = ("shorter", "same-epoch")
    for name in names:
        topics.create(source.kafka, name)
        write(source, name, "common")
    source.kill_all()
    shutil.copytree(source.data, tmp_path / "backup")
    source.start()
    for name in names:
        write(source, name, "reverted")
    follow(standby, source)
    logs.wait_equal(source.kafka, standby.kafka, *names)
    standby.link("pause")
    source.kill_all()
    shutil.rmtree(source.data)
    shutil.copytree(tmp_path / "backup", source.data)
    source.start()
    for value in ("other", "more"):
        write(source, "same-epoch", value)
    standby.link("resume")
    for name in names:
        standby.wait_status(f"zoolog link release {name}")
        assert transactions.committed(standby.kafka, name) == ["common", "reverted"]
        standby.link("release", name, "--yes")
        logs.wait_equal(source.kafka, standby.kafka, name)
        assert any(b"reverted" in set_aside(node, name) for node in standby.nodes.values())
    eventually(lambda: standby.status()["lag_records"], 0)


def test_deletions_follow_after_the_delay_even_if_they_overtake_the_copy(cluster):
    source, standby = cluster(), cluster(count=3)
    topics.create(source.kafka, "orders")
    write(source, "orders", *range(5))
    delete_records(source, "orders", 2)
    follow(standby, source, "--delete-delay", "5s")
    logs.wait_equal(source.kafka, standby.kafka, "orders")
    eventually(lambda: transactions.committed(standby.kafka, "orders"), ["2", "3", "4"])
    standby.link("pause")
    write(source, "orders", "missed")
    delete_records(source, "orders", 6)
    standby.link("resume")
    standby.wait_status("deleted offsets 5 to 5")
    eventually(lambda: partition(standby, "orders").get("high_watermark"), 6)
    write(source, "orders", "next")
    logs.wait_equal(source.kafka, standby.kafka, "orders")


def test_a_transaction_counts_as_open_after_its_records_are_deleted(cluster):
    source, standby = cluster(), cluster()
    topics.create(source.kafka, "orders")
    follow(standby, source, "--delete-delay", "1s")
    writer = transactions.producer(source.kafka, "writer", timeout_ms=600_000)
    transactions.begin(writer, "orders", "open")
    eventually(lambda: partition(standby, "orders").get("high_watermark"), 1)
    delete_records(source, "orders", 1)
    eventually(lambda: partition(standby, "orders").get("start_offset"), 1)
    assert partition(standby, "orders")["has_open_transaction"]
    writer.abort_transaction(SECONDS)
    eventually(lambda: partition(standby, "orders").get("has_open_transaction"), False)


def test_a_compacted_topic_is_copied_again_if_it_may_have_missed_a_tombstone(cluster):
    source, standby = cluster(settings={"log.cleaner.backoff.ms": 50}), cluster(count=3)
    topics.create(
        source.kafka, "state", cleanup_policy="compact", min_cleanable_dirty_ratio=0, delete_retention_ms=1, segment_ms=1
    )
    write(source, "state", "deleted", "kept")
    follow(standby, source)
    logs.wait_equal(source.kafka, standby.kafka, "state")
    standby.link("pause")
    topics.produce(source.kafka, "state", [("deleted", None)])

    def has_key(one):
        return any(b"deleted" in batch for batch in logs.read(one.kafka, "state")[0].values())

    eventually(lambda: write(source, "state", "filler") and has_key(source), False)
    assert has_key(standby)
    standby.link("resume")
    eventually(lambda: "zoolog link release state" in (partition(standby, "state").get("stopped") or ""), True)
    assert has_key(standby)
    standby.link("release", "state", "--yes")
    eventually(lambda: set(transactions.committed(standby.kafka, "state")), {"kept", "filler"})


def test_a_throttle_holds_the_copy_back_until_it_is_removed(cluster):
    source, standby = cluster(), cluster()
    topics.create(source.kafka, "orders")
    topics.produce(source.kafka, "orders", [("k", "x" * 500_000)] * 5, batch_num_messages=1)
    follow(standby, source, "--throttle", "1kB")
    eventually(lambda: partition(standby, "orders").get("lag_ms", 0) > 2000, True)
    eventually(lambda: partition(standby, "orders")["lag_records"], 4)
    standby.link("throttle", "none")
    logs.wait_equal(source.kafka, standby.kafka, "orders")


def test_a_failover_gives_each_open_transaction_its_own_outcome(cluster):
    source, standby = cluster(), cluster(count=3)
    names = ("committed", "aborted", "undecided")
    writers = {name: transactions.producer(source.kafka, name, 600_000) for name in names}
    for name, writer in writers.items():
        topics.create(source.kafka, name)
        transactions.begin(writer, name, "first")
    commit(source, "billing", "aborted", 0)
    follow(standby, source)
    logs.wait_equal(source.kafka, standby.kafka, *names)

    # Two copies stop at a gap, while those of the coordinators' topics continue.
    standby.link("pause")
    writers["committed"].commit_transaction(SECONDS)
    writers["aborted"].abort_transaction(SECONDS)
    for name in names[:2]:
        transactions.begin(writers[name], name, "second")
        delete_records(source, name, 3)
    writers["committed"].abort_transaction(SECONDS)
    writers["aborted"].commit_transaction(SECONDS)
    commit(source, "billing", "aborted", 4)
    standby.link("resume")
    logs.wait_equal(source.kafka, standby.kafka, "__transaction_state", "__consumer_offsets")
    source.kill_all()

    everything = (*names, "__transaction_state", "__consumer_offsets")
    before = [logs.read(standby.kafka, name) for name in everything]
    predicted = standby.cli.json("link", "failover", "--dry-run")
    assert [logs.read(standby.kafka, name) for name in everything] == before
    for report in (predicted, standby.cli.json("link", "failover", "--yes")):
        assert {it["transactional_id"]: it["is_committed"] for it in report["transactions"]} == {
            it: it == "committed" for it in names
        }
        assert report["lowered_offsets"] == [{"group": "billing", "topic": "aborted", "partition": 0, "from": 4, "to": 1}]
        assert report["fenced_producers"] == 3
    assert committed(standby, "billing", "aborted") == 1
    for name in names:
        writer = transactions.producer(standby.kafka, name)
        transactions.begin(writer, name, "new")
        writer.commit_transaction(SECONDS)
        eventually(
            lambda it=name: transactions.committed(standby.kafka, it), ["first", "new"] if name == "committed" else ["new"]
        )


def test_a_fail_back_replaces_diverging_records_that_were_uploaded(cluster, tmp_path_factory):
    buckets = [FileBucket(tmp_path_factory.mktemp("bucket")) for _ in range(2)]
    old, new = (cluster(settings=SHORT_INTERVALS | it.settings) for it in buckets)
    topics.create(old.kafka, "tiered", remote_storage_enable="true", local_retention_bytes=1, internal_segment_bytes=200)

    def local_start():
        return min((int(it.stem) for it in (old.data / "tiered-0").glob("*.log")), default=0)

    write(old, "tiered", "common")
    new.link("start", "--from", old.kafka, "--no-tree")
    logs.wait_equal(old.kafka, new.kafka, "tiered")
    new.link("failover", "--yes")
    for one, value in ((old, "diverging"), (new, "new")):
        topics.produce(one.kafka, "tiered", [("k", value)] * 10, batch_num_messages=1)
    eventually(lambda: local_start() > 4, True)
    old.link("start", "--from", new.kafka, "--no-tree", "--failback", "--yes")
    logs.wait_equal(new.kafka, old.kafka, "tiered")
    assert set_aside(old, "tiered").count(b"diverging") == 10
    old.link(*PROMOTE, "--no-write-back")
    eventually(lambda: local_start() > 4, True)
    assert transactions.committed(old.kafka, "tiered") == ["common"] + ["new"] * 10


@pytest.mark.parametrize("kind", ["zoolog", "kafka-4.3.1", "kafka-3.9.1"])
def test_records_keep_their_offsets_through_two_promotions_and_demotions(cluster, kind):
    source, target, expected = cluster(kind), cluster(count=3), []
    topics.create(source.kafka, "orders")
    topics.create(source.kafka, "stamped", message_timestamp_type="LogAppendTime", compression_type="lz4")

    def work(one, label):
        # Each new producer raises the epoch, which the source's coordinator has to follow.
        for _ in range(3):
            writer = transactions.producer(one.kafka, "writer")
        for value, end in (("aborted", writer.abort_transaction), (label, writer.commit_transaction)):
            transactions.begin(writer, "orders", value)
            end(SECONDS)
        topics.produce(one.kafka, "orders", [("k", "plain")] * 20, batch_num_messages=1)
        write(one, "stamped", label)
        expected.extend([label] + ["plain"] * 20)
        commit(one, "billing", "orders", len(expected))
        for side in (source, target):
            eventually(lambda it=side: transactions.committed(it.kafka, "orders"), expected)
        eventually(
            lambda: all(records_of(source.kafka, it) == records_of(target.kafka, it) for it in ("orders", "stamped")), True
        )
        return writer

    follow(target, source)
    work(source, "followed")
    target.link("forward")
    for _ in range(2):
        target.link(*PROMOTE)
        assert committed(target, "billing", "orders") == len(expected)
        work(target, "promoted")
        leader = (
            AdminClient({"bootstrap.servers": target.kafka}).list_topics(timeout=SECONDS).topics["orders"].partitions[0].leader
        )
        target.kill(leader)
        target.start_node(leader)
        writer = work(target, "new leader")
        transactions.begin(writer, "orders", "open")
        target.link("demote", "--yes")
        with pytest.raises(KafkaException):
            writer.commit_transaction(SECONDS)
        assert committed(source, "billing", "orders") == len(expected)
        work(target, "demoted")
        logs.wait_equal(source.kafka, target.kafka, "__transaction_state", "__consumer_offsets")
    assert not any(set_aside(node, "orders") for node in target.nodes.values())


@pytest.mark.parametrize("kind", ["zoolog", "kafka-4.3.1"])
def test_a_backlog_of_interleaved_transactions_is_written_back(cluster, kind):
    source, target = cluster(kind), cluster()
    topics.create(source.kafka, "orders", 4)
    follow(target, source)
    target.link(*PROMOTE)
    source.kill_all()
    writers = [transactions.producer(target.kafka, f"writer-{it}") for it in range(3)]
    for turn in range(6):
        for number, writer in enumerate(writers):
            writer.begin_transaction()
            for index in (number, number + 1):
                writer.produce("orders", f"{turn}-{number}", partition=index)
            writer.flush(SECONDS)
        for number, writer in enumerate(writers):
            (writer.commit_transaction if (turn + number) % 2 else writer.abort_transaction)(SECONDS)
    source.start()
    expected = sorted(transactions.wait_for(target.kafka, "orders", 18, 4))
    eventually(lambda: sorted(transactions.committed(source.kafka, "orders", 4)), expected)
    eventually(lambda: target.status()["lag_records"], 0)
    assert records_of(source.kafka, "orders") == records_of(target.kafka, "orders")


@pytest.mark.parametrize("options", [(), ("--no-write-back",)])
def test_a_stray_write_is_reported_even_after_a_restart(cluster, options):
    source, target = cluster(), cluster()
    topics.create(source.kafka, "orders")
    follow(target, source)
    logs.wait_equal(source.kafka, target.kafka, "orders")
    target.link(*PROMOTE, "--no-fence", *options)
    write(source, "orders", "stray")
    eventually(lambda: partition(target, "orders").get("has_stray_write"), True)
    for value in ("own", "more"):
        write(target, "orders", value)
    target.kill_all()
    target.start()
    eventually(lambda: partition(target, "orders").get("has_stray_write"), True)
    assert bool(partition(target, "orders")["write_back_lost"]) == (not options)
    assert transactions.committed(source.kafka, "orders") == ["stray"]
    assert target.cli.run("link", "demote", "--yes", code=None).returncode != 0


def end_in_gap(segment, kept, end_offset):
    """Leaves what remains if the cleaner removes the last batches before an empty active segment."""
    segment.write_bytes(kept)
    for suffix in ("log", "index", "timeindex"):
        (segment.parent / f"{end_offset:020}.{suffix}").touch()
    for file in segment.parent.glob(".zoolog*"):
        # Zoolog has recorded that the log has no gaps.
        file.unlink()
    segment.with_suffix(".timeindex").write_bytes(b"")


@pytest.mark.parametrize("kind", ["zoolog", "kafka-4.3.1"])
def test_a_source_log_that_ends_in_a_compaction_gap_can_be_promoted(cluster, kind):
    source, early, late = cluster(kind), cluster(), cluster(count=3)
    stop = source.terminate if kind == "zoolog" else lambda it: (source.process(it).terminate(), source.process(it).wait())
    segment = (source.data if kind == "zoolog" else source.places[1].dirs[0]) / "state-0" / f"{0:020}.log"
    topics.create(source.kafka, "state", cleanup_policy="compact")
    write(source, "state", "kept")
    stop(1)
    kept = segment.read_bytes()
    source.start()
    write(source, "state", "removed", "too")
    follow(early, source)
    logs.wait_equal(source.kafka, early.kafka, "state")
    stop(1)
    end_in_gap(segment, kept, 3)
    source.start()
    early.link(*PROMOTE, "--no-write-back", "--no-fence")
    follow(late, source)
    eventually(lambda: partition(late, "state").get("high_watermark"), 3)
    late.kill_all()
    late.start()
    late.link(*PROMOTE)
    assert write(late, "state", "next") == [3]
    late.link("demote", "--yes")
    assert records_of(source.kafka, "state") == records_of(late.kafka, "state") == [(0, 0, b"kept"), (0, 3, b"next")]


def test_a_copy_passes_a_final_gap_after_compaction_was_turned_off(cluster):
    source, standby = cluster(), cluster()
    segment = source.data / "state-0" / f"{0:020}.log"
    topics.create(source.kafka, "state", cleanup_policy="compact")
    write(source, "state", "kept")
    follow(standby, source)
    logs.wait_equal(source.kafka, standby.kafka, "state")
    standby.link("pause")
    source.terminate(1)
    kept = segment.read_bytes()
    source.start()
    write(source, "state", "removed", "too")
    cli(source)("topic", "set", "state", "cleanup.policy=delete", "--yes")
    source.terminate(1)
    end_in_gap(segment, kept, 3)
    source.start()
    standby.link("resume")
    eventually(lambda: partition(standby, "state").get("high_watermark"), 3)


def test_the_copy_continues_after_its_disk_was_full(cluster, tmp_path):
    source, target = cluster(), ZoologCluster()
    with small_disk(tmp_path / "disk") as disk, closing(target):
        target.nodes[1].data = disk / "data"
        target.start()
        topics.create(source.kafka, "orders")
        follow(target, source)
        target.link("forward")
        write(target, "orders", "before")
        filler = fill(target.nodes[1])
        topics.produce(source.kafka, "orders", [("k", "x" * 500_000)] * 10, batch_num_messages=1)
        eventually(lambda: bool(partition(target, "orders").get("stopped")), True)
        assert write(target, "orders", "forwarded") == [11]
        refusal = target.cli.fails(1, "link", "promote", "--yes", "--quiet-period", "0s", "--pause-timeout", "1s")
        assert "orders-0 is stopped" in refusal and "disk" in refusal
        filler.unlink()
        logs.wait_equal(source.kafka, target.kafka, "orders")
        target.link(*PROMOTE)
        assert write(target, "orders", "after") == [12]
