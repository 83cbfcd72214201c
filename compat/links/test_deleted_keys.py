"""A copy that may have missed a tombstone or a marker stops, and a release copies it again."""

import base64
import hashlib

import pytest

from harness import topics
from harness.command import Zoolog
from links import logs
from links.clusters import SECONDS
from links.steps import config, eventually, write
from transactions import clients as transactions

pytestmark = pytest.mark.timeout(900)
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


def delete_and_clean(source, key):
    topics.produce(source.kafka, "state", [(key, None)])
    eventually(lambda: write(source, "state", "filler") and key.encode() in stored(source), False)


def release(standby):
    assert "zoolog link release" in standby.cli.fails(1, "link", "status", "--wait")
    assert {it.get("doubt") for it in standby.status()["partitions"] if it["topic"] == "state"} == {"missed-deletions"}
    standby.link("release", "state", "--yes")
    standby.link("status", "--wait")
    standby.link("verify", "--full")


@pytest.mark.parametrize("kind", ["--no-tree", "--foreign"])
def test_a_copy_stops_before_a_missed_tombstone_and_is_copied_again(cluster, kind):
    source, standby = compacted_source(cluster), cluster()
    write(source, "state", "deleted", "kept")
    standby.link("start", "--from", source.kafka, kind)
    standby.link("status", "--wait")
    standby.link("pause")
    before = logs.read(standby.kafka, "state")
    delete_and_clean(source, "deleted")
    standby.link("resume")
    standby.wait_status("may have compacted tombstones")
    if kind == "--foreign":
        # A foreign source reveals only this setting, so a copy must be complete within it.
        set_delete_retention(source, DAY_MS)
        eventually(lambda: config(standby, "state")["delete.retention.ms"], str(DAY_MS))
    assert logs.read(standby.kafka, "state") == before, "the stopped copy is unchanged"
    refusal = standby.cli.fails(1, "link", "promote", "--pause-timeout", "1s", "--quiet-period", "0", "--yes")
    assert "state-0 is stopped" in refusal
    release(standby)
    assert b"deleted" not in stored(standby) and b"kept" in stored(standby)
    assert any(b"deleted" in file.read_bytes() for file in standby.folder.rglob("*.set-aside")), "the old copy is kept"


def test_a_zoolog_source_keeps_its_tombstones_for_a_slow_first_copy(cluster):
    source, standby = compacted_source(cluster), cluster()
    write(source, "state", "deleted", "kept")
    for key in ("large", "larger"):
        # After such a record, a copy with a throttle of 1 kB/s stalls for minutes.
        topics.produce(source.kafka, "state", [(key, "x" * 500_000)])
    standby.link("start", "--from", source.kafka, "--no-tree", "--throttle", "1kB")
    eventually(lambda: b"deleted" in stored(standby), True)
    topics.produce(source.kafka, "state", [("deleted", None)])
    eventually(lambda: write(source, "state", "filler") and stored(source).count(b"deleted"), 1)
    for _ in range(10):
        write(source, "state", "filler")
    assert b"deleted" in stored(source), "the tombstone outlasts delete.retention.ms"
    standby.link("throttle", "none")
    standby.link("status", "--wait")
    standby.link("verify", "--full")
    assert not list(standby.folder.rglob("*.set-aside"))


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


@pytest.mark.long
def test_a_copy_stops_before_a_marker_that_was_compacted_under_a_lower_delete_retention(cluster):
    source, standby, producer = pause_in_transaction(cluster, DAY_MS)
    set_delete_retention(source, 1)
    abort_and_clean(source, producer)
    set_delete_retention(source, DAY_MS)
    standby.link("resume")
    standby.wait_status("may have compacted tombstones or transaction markers")
    release(standby)
    assert set(transactions.committed(standby.kafka, "state")) == {"kept", "filler"}
