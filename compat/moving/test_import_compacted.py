"""`zoolog import --from-kafka` copies a compacted topic whose source is cleaned during the import."""

import signal

import pytest

from harness import topics
from harness.command import Zoolog
from harness.node import Node
from harness.peers import SINGLE_NODE
from harness.waiting import wait_until
from links import logs
from moving.clients import TIMEOUT, records_of
from moving.servers import node_on, succeeded
from moving.test_import import Import
from transactions import clients as transactions

pytestmark = pytest.mark.timeout(900)


def stored(directory):
    return b"".join(it.read_bytes() for it in (directory / "state-0").glob("*.log"))


def settings_file(tmp_path):
    file = tmp_path / "new.properties"
    file.write_text(f"log.dirs={tmp_path}/new\n")
    return file


@pytest.mark.parametrize("pause", ["interrupted", pytest.param("suspended", marks=pytest.mark.long)])
def test_a_key_that_is_deleted_during_a_long_pause_is_removed(owned, tmp_path, pause):
    old = owned(Node(SINGLE_NODE | {"log.cleaner.backoff.ms": 50})).start()
    topics.create(old.kafka, "state", cleanup_policy="compact", min_cleanable_dirty_ratio=0, delete_retention_ms=1, segment_ms=1)
    topics.produce(old.kafka, "state", [("deleted", "old value"), ("kept", "kept value")])
    file = settings_file(tmp_path)
    first = owned(Import(tmp_path, file, "--from-kafka", old.kafka))
    first.wait_for_output("caught up")
    if pause == "interrupted":
        first.interrupt()
    else:
        first.process.send_signal(signal.SIGSTOP)
    # This completes the fetch that a suspended import has sent.
    topics.produce(old.kafka, "state", [("filler", "filler")])
    (tombstone,) = topics.produce(old.kafka, "state", [("deleted", None)])

    def is_cleaned():
        topics.produce(old.kafka, "state", [("filler", "filler")])
        return tombstone not in [offset for _, offset, _ in records_of(old.kafka, "state")]

    wait_until(is_cleaned, TIMEOUT, "the removal of the tombstone")
    assert b"old value" in stored(tmp_path / "new")
    if pause == "suspended":
        first.process.send_signal(signal.SIGCONT)
        wait_until(lambda: b"old value" not in stored(tmp_path / "new"), TIMEOUT, "a new copy")
        first.interrupt()
    succeeded("import", file, "--from-kafka", old.kafka, "--finish")
    new = owned(node_on(tmp_path, file)).start()
    assert {value for _, _, value in records_of(new.kafka, "state")} == {b"kept value", b"filler"}


@pytest.mark.parametrize("is_idempotent", [True, False])
def test_a_deleted_key_is_found_after_compaction_was_turned_off(owned, tmp_path, is_idempotent):
    old = owned(Node(SINGLE_NODE | {"log.cleaner.backoff.ms": 50})).start()
    topics.create(old.kafka, "state", cleanup_policy="compact", min_cleanable_dirty_ratio=0, delete_retention_ms=1, segment_ms=1)
    topics.produce(old.kafka, "state", [("deleted", "old value")])
    topics.produce(old.kafka, "state", [("kept", "kept value")])
    file = settings_file(tmp_path)
    first = owned(Import(tmp_path, file, "--from-kafka", old.kafka))
    first.wait_for_output("caught up")
    first.interrupt()
    # Compaction keeps the header of an idempotent producer's last batch.
    (tombstone,) = topics.produce(old.kafka, "state", [("deleted", None)], enable_idempotence=is_idempotent)

    def is_cleaned():
        topics.produce(old.kafka, "state", [("filler", "filler")])
        return tombstone not in [offset for _, offset, _ in records_of(old.kafka, "state")]

    wait_until(is_cleaned, TIMEOUT, "the removal of the tombstone")
    Zoolog(ZOOLOG_KAFKA=old.kafka)("topic", "set", "state", "cleanup.policy=delete", "--yes")
    succeeded("import", file, "--from-kafka", old.kafka, "--finish")
    assert b"old value" not in stored(tmp_path / "new")
    assert b"kept value" in stored(tmp_path / "new")


def test_a_log_that_ends_in_a_compaction_gap_is_copied_to_its_end(owned, tmp_path):
    old = owned(Node(SINGLE_NODE)).start()
    topics.create(old.kafka, "state", cleanup_policy="compact")
    topics.produce(old.kafka, "state", [("kept", "kept value")])
    old.kill()
    # This is what remains if the cleaner removes the last batches before an empty active segment.
    directory = old.data / "state-0"
    for suffix in ("log", "index", "timeindex"):
        (directory / f"{3:020}.{suffix}").touch()
    for marker in directory.glob(".zoolog*"):
        marker.unlink()
    old.start()
    file = settings_file(tmp_path)
    copy = owned(Import(tmp_path, file, "--from-kafka", old.kafka, "--finish"))
    assert copy.process.wait(TIMEOUT) == 0, copy.output.read_text()
    new = owned(node_on(tmp_path, file)).start()
    assert topics.produce(new.kafka, "state", [("next", "next value")]) == [3]
    assert records_of(new.kafka, "state") == [(0, 0, b"kept value"), (0, 3, b"next value")]


def test_an_aborted_record_is_not_committed_after_its_marker_was_compacted(owned, tmp_path):
    old = owned(Node(SINGLE_NODE | {"log.cleaner.backoff.ms": 50})).start()
    topics.create(old.kafka, "state", cleanup_policy="compact", min_cleanable_dirty_ratio=0, delete_retention_ms=1, segment_ms=1)
    writer = transactions.producer(old.kafka, "writer", 600_000)

    def begin(value):
        writer.begin_transaction()
        writer.produce("state", key=value, value=value, partition=0)
        assert writer.flush(TIMEOUT) == 0

    begin("aborted value")
    file = settings_file(tmp_path)
    first = owned(Import(tmp_path, file, "--from-kafka", old.kafka))
    wait_until(lambda: b"aborted value" in stored(tmp_path / "new"), TIMEOUT, "the copy of the open transaction")
    first.interrupt()
    writer.abort_transaction(TIMEOUT)
    begin("committed value")
    writer.commit_transaction(TIMEOUT)

    def is_cleaned():
        topics.produce(old.kafka, "state", [("filler", "filler")])
        # The aborted record and its marker have offsets 0 and 1.
        return min(logs.read(old.kafka, "state")[0]) >= 2

    wait_until(is_cleaned, TIMEOUT, "the removal of the abort marker")
    succeeded("import", file, "--from-kafka", old.kafka, "--finish")
    new = owned(node_on(tmp_path, file)).start()
    assert set(transactions.committed(new.kafka, "state")) == {"committed value", "filler"}
