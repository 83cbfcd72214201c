"""A compacted copy that has missed a tombstone loses that key, and keeps serving all others."""

import base64
import hashlib
from contextlib import suppress

import pytest

from harness import topics
from harness.command import Zoolog
from links import logs
from links.clusters import SECONDS
from links.steps import eventually, write
from transactions import clients as transactions

pytestmark = pytest.mark.timeout(900)
KEYS = [f"key-{it:03}" for it in range(100)]
DAY_MS = 86_400_000
SUPER_USER = {"superDigest": "root:" + base64.b64encode(hashlib.sha1(b"root:secret").digest()).decode()}


def compacted_source(cluster, settings=None):
    source = cluster(settings={"log.cleaner.backoff.ms": 50, **(settings or {})})
    topics.create(
        source.kafka, "state", cleanup_policy="compact", min_cleanable_dirty_ratio=0, delete_retention_ms=1, segment_ms=1
    )
    return source


def stored(one):
    return b"".join(logs.read(one.kafka, "state")[0].values())


def write_large(source, key):
    """A record after which a copy with a throttle of 1 kB/s stalls for minutes."""
    topics.produce(source.kafka, "state", [(key, "x" * 500_000)])


def delete_and_clean(source, key):
    topics.produce(source.kafka, "state", [(key, None)])
    eventually(lambda: write(source, "state", "filler") and key.encode() in stored(source), False)


def test_a_slow_first_copy_keeps_no_deleted_key(cluster):
    source, standby = compacted_source(cluster), cluster()
    write(source, "state", "deleted", "kept")
    for key in ("large", "larger"):
        write_large(source, key)
    standby.link("start", "--from", source.kafka, "--no-tree", "--throttle", "1kB")
    eventually(lambda: b"large" in stored(standby), True)
    delete_and_clean(source, "deleted")
    standby.link("throttle", "none")
    standby.link("status", "--wait")
    assert b"deleted" not in stored(standby) and b"kept" in stored(standby)
    assert not (standby.data / "state-0" / "records_set_aside.txt").exists(), "the log is never truncated"
    standby.link("verify", "--full")


def write_alone(source, key, value):
    """A batch of one record without a producer ID, of which compaction leaves nothing."""
    topics.produce(source.kafka, "state", [(key, value)], enable_idempotence=False)


def test_a_key_is_kept_and_reported_without_evidence_of_compaction(cluster):
    source, standby = cluster(settings={"log.cleaner.backoff.ms": 50}), cluster()
    topics.create(source.kafka, "state", min_cleanable_dirty_ratio=0, delete_retention_ms=1, segment_ms=1)
    for key in ("deleted", "kept"):
        write_alone(source, key, key)
    standby.link("start", "--from", source.kafka, "--no-tree")
    logs.wait_equal(source.kafka, standby.kafka, "state")
    standby.link("pause")
    source.cli("topic", "set", "state", "cleanup.policy=compact", "--yes")
    write_alone(source, "deleted", None)

    def has_key():
        write_alone(source, "filler", "filler")
        return b"deleted" in stored(source)

    eventually(has_key, False)
    source.cli("topic", "set", "state", "cleanup.policy=delete", "--yes")
    standby.link("resume")
    standby.wait_status("a failover keeps the keys: state-0")
    assert b"deleted" in stored(standby)
    standby.link("release", "state", "--yes")
    standby.link("status", "--wait")
    assert b"deleted" not in stored(standby) and b"kept" in stored(standby)


def restart(standby, number):
    standby.terminate(number)
    standby.start_node(number)
    standby.wait_in_sync()


def fall_behind(cluster, count):
    """Returns a standby that has passed the gap of a tombstone, and has not caught up."""
    source, standby = compacted_source(cluster), cluster(count=count)
    # A copy from the start would stall before it has the keys.
    write_large(source, "first")
    write(source, "state", "deleted", *KEYS)
    standby.link("start", "--from", source.kafka, "--no-tree")
    logs.wait_equal(source.kafka, standby.kafka, "state")
    standby.link("pause")
    delete_and_clean(source, "deleted")
    for key in ("large", "larger", "largest"):
        write_large(source, key)
    standby.link("throttle", "1kB")
    standby.link("resume")
    eventually(lambda: b"large" in (data := stored(standby)) or b"key-" not in data, True)
    return source, standby


def test_the_old_copy_serves_until_the_new_one_is_complete(cluster):
    source, standby = fall_behind(cluster, 1)
    source.kill_all()
    # The new leader cannot reach the source, so it has not read the list of the unchecked gaps.
    standby.kill_all()
    standby.start()
    report = standby.cli.json("link", "failover", "--yes")
    assert any(it.endswith("may keep keys that the source has deleted: state-0") for it in report["warnings"])
    data = stored(standby)
    assert [key for key in KEYS if key.encode() not in data] == []
    assert "state" in {it["topic"] for it in report["incomplete_partitions"]}


@pytest.mark.long
def test_a_new_leader_completes_the_check_and_every_replica_loses_the_key(cluster):
    _, standby = fall_behind(cluster, 3)
    standby.wait_status("may have keys that the source has deleted")
    assert "the latest value of 1 key is only in this cluster" in standby.cli.run(
        "link", "verify", "--full", "--catch-up-timeout", "0", code=1
    ).stdout.decode()
    standby.kill_all()
    standby.start()
    standby.link("throttle", "none")
    standby.link("status", "--wait")
    standby.link("verify", "--full")
    for node in standby.nodes.values():
        data = b"".join(it.read_bytes() for it in (node.data / "state-0").glob("*.log"))
        assert b"deleted" not in data and all(key.encode() in data for key in KEYS)


@pytest.mark.long
def test_a_replica_that_is_down_loses_the_key_when_it_returns_after_a_failover(cluster):
    source, standby = fall_behind(cluster, 3)

    def on_disk(number):
        with suppress(FileNotFoundError):
            return b"".join(it.read_bytes() for it in (standby.nodes[number].data / "state-0").glob("*.log"))
        return on_disk(number)

    eventually(lambda: b"deleted" in on_disk(3), True)
    standby.kill(3)
    standby.link("throttle", "none")

    def has_key():
        data = stored(standby)
        assert [key for key in KEYS if key.encode() not in data] == [], "readers never see a partial log"
        return b"deleted" in data

    eventually(has_key, False)
    source.kill_all()
    standby.link("failover", "--yes")
    refusal = standby.cli.run("link", "finalize", "--yes", code=1).stderr.decode()
    assert "have not yet removed deleted keys from their replicas" in refusal
    standby.start_node(3)
    eventually(lambda: standby.cli.run("link", "finalize", "--yes", code=None).returncode, 0)
    for number in standby.nodes:
        data = on_disk(number)
        assert b"deleted" not in data and all(key.encode() in data for key in KEYS)


def pause_in_transaction(cluster, delete_retention_ms):
    """Returns the source, a paused standby, and the producer of a transaction that is open in both."""
    expiry = {"producer.id.expiration.ms": 1000, "producer.id.expiration.check.interval.ms": 100}
    source, standby = compacted_source(cluster, expiry), cluster(settings=SUPER_USER)
    set_delete_retention(source, delete_retention_ms)
    write(source, "state", "kept")
    producer = transactions.producer(source.kafka, "writer", 600_000)
    producer.begin_transaction()
    producer.produce("state", key="aborted", value="aborted", partition=0)
    assert producer.flush(SECONDS) == 0
    standby.link("start", "--from", source.kafka, "--no-tree")
    logs.wait_equal(source.kafka, standby.kafka, "state")
    root = Zoolog(ZOOLOG_ZK=standby.zk, ZOOLOG_USER="root", ZOOLOG_PASSWORD="secret")
    eventually(lambda: "complete_copy" in root("get", "/cluster/link"), True)
    standby.link("pause")
    return source, standby, producer


def set_delete_retention(source, ms):
    source.cli("topic", "set", "state", f"delete.retention.ms={ms}", "--yes")


def abort_and_clean(source, producer):
    producer.abort_transaction()

    def has_transaction():
        write(source, "state", "filler")
        # The transactional bit of the attributes.
        return any(batch[22] & 0x10 for batch in logs.read(source.kafka, "state")[0].values())

    eventually(has_transaction, False)


def assert_release_repairs_copy(standby):
    standby.wait_status("`zoolog link release state` copies the partition again")
    standby.link("release", "state", "--yes")
    standby.link("status", "--wait")
    assert set(transactions.committed(standby.kafka, "state")) == {"kept", "filler"}


@pytest.mark.long
def test_a_copy_that_has_missed_a_marker_is_reported_and_copied_again_after_a_release(cluster):
    source, standby, producer = pause_in_transaction(cluster, 1)
    abort_and_clean(source, producer)
    standby.link("resume")
    standby.wait_status("and may have compacted its marker")
    assert_release_repairs_copy(standby)


@pytest.mark.long
def test_the_key_check_reports_a_marker_that_was_compacted_under_a_lower_delete_retention(cluster):
    source, standby, producer = pause_in_transaction(cluster, DAY_MS)
    set_delete_retention(source, 1)
    abort_and_clean(source, producer)
    set_delete_retention(source, DAY_MS)
    # The stored time of the complete copy lets a new leader pass the gap, but it checks the keys afterwards.
    restart(standby, 1)
    standby.link("resume")
    standby.wait_status("a transaction that is open in the copy, so read_committed consumers stop at offset 1;")
    assert_release_repairs_copy(standby)
