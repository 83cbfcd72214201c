"""Copies and older states of a cluster or its bucket, with the commands of bucket-backup.md and bucket-ownership.md."""

import json
import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from harness.bucket import Bucket, FileBucket
from harness.command import Zoolog
from harness.waiting import wait_until
from restarts.nodes import start
from tiered.nodes import TIERED, TOPIC, WAIT, TieredCluster, read, wait_problem
from tiered.test_restore import (
    SETTINGS,
    SINGLE,
    contents,
    destroy,
    fill,
    restore,
    wait_backup,
    wait_uploads,
)

PAGES = Path(__file__).parents[2] / "docs/operating"
BEHIND, MOVED = "behind the bucket's owner", "other addresses and other directories"


def commands(page: str, heading: str) -> list[list[str]]:
    """The arguments of the commands in a section of a page."""
    section = (PAGES / page).read_text().split(f"# {heading}\n")[1].split("\n#")[0]
    found = [line.split() for line in re.findall(r"^ *zoolog (.*)$", section, re.MULTILINE)]
    assert found
    return found


def take_over(cluster: TieredCluster) -> str:
    """Types the documented take-over, and returns its output."""
    output = "".join(cluster.zoolog(*command) for command in commands("bucket-ownership.md", "Take over the bucket"))
    cluster.zoolog("status", "--wait")
    return output


def import_bucket(cluster: TieredCluster) -> str:
    """Destroys a cluster, types the documented restore, and starts the node. Returns the report."""
    destroy(cluster)
    node = cluster.nodes[1]
    values = {"server.properties": node.arguments(), "s3://bucket/prefix": [node.settings["remote.log.storage.url"]]}
    for command in commands("bucket-backup.md", "Restore from the bucket"):
        report = Zoolog()(*(value for word in command for value in values.get(word, [word])))
    cluster.start()
    return report


def offload(cluster: TieredCluster, numbers: range) -> None:
    """Writes records whose numbers are their offsets, and waits until all closed segments are only in the bucket."""
    if numbers.start == 0:
        cluster.create(TIERED)
    cluster.produce(numbers, cluster.producer(SINGLE))
    cluster.wait_tiered(numbers[-1] // 10 * 10)


@contextmanager
def copy_of(original: TieredCluster, bucket: Bucket) -> Iterator[TieredCluster]:
    """Stops a standalone node and copies its directory into one with other ports, which is not started."""
    assert original.terminate(1) == 0
    copy = TieredCluster(bucket, 1, SETTINGS)
    try:
        shutil.copytree(original.data, copy.data)
        yield copy
    finally:
        copy.__exit__()


def delete_topic(copy: TieredCluster) -> None:
    """Deletes the topic on a copy, and waits until the deletion of its objects has been rejected."""
    copy.zoolog("topic", "delete", TOPIC, "--yes")
    wait_until(lambda: "cannot delete" in copy.log(), WAIT)


@pytest.mark.parametrize("copy_starts_first", [False, True])
def test_a_started_copy_neither_deletes_nor_writes(bucket: Bucket, copy_starts_first: bool) -> None:
    with TieredCluster(bucket, 1, SETTINGS) as original:
        offload(original, range(35))
        with copy_of(original, bucket) as copy:
            if not copy_starts_first:
                original.start()
                offload(original, range(35, 45))
            objects = contents(bucket) if copy_starts_first else None
            copy.start()
            assert read(copy.consumer()) == list(range(35))
            Zoolog(ZOOLOG_ZK=copy.zk)("create", "/from-copy")
            delete_topic(copy)
            wait_problem(copy, MOVED if copy_starts_first else BEHIND)
            if copy_starts_first:
                assert contents(bucket) == objects
                original.start()
                offload(original, range(35, 45))
            original.zoolog("status", "--wait")
            assert read(original.consumer()) == list(range(45))
            wait_backup(original)
            import_bucket(original)
            assert "from-copy" not in Zoolog(ZOOLOG_ZK=original.zk)("ls", "/")
            assert read(original.consumer()) == list(range(40))


def test_a_staging_system_reads_and_changes_nothing(bucket: Bucket) -> None:
    with TieredCluster(bucket, 1, SETTINGS) as original:
        offload(original, range(35))
        wait_backup(original)
        with copy_of(original, bucket) as staging:
            (command,) = commands("bucket-ownership.md", "Start a backup as a staging system")
            assert command[:3] == ["serve", "server.properties", "--override"]
            staging.nodes[1].settings.update([command[3].split("=")])
            objects = contents(bucket)
            staging.start()
            staging.produce(range(35, 60), staging.producer(SINGLE))
            assert read(staging.consumer()) == list(range(60))
            staging.zoolog("status", "--wait")
            assert "read.only" in staging.zoolog.fails(1, "bucket", "take-over", "--yes")
            staging.zoolog("topic", "delete", TOPIC, "--yes")
            staging.nodes[1].restart()
            staging.zoolog("status", "--wait")
            assert contents(bucket) == objects
        original.start()
        assert read(original.consumer()) == list(range(35))


def test_a_moved_node_takes_over_and_fences_its_original(bucket: Bucket) -> None:
    with TieredCluster(bucket, 1, SETTINGS) as original:
        offload(original, range(15))
        with copy_of(original, bucket) as moved:
            moved.start()
            wait_problem(moved, MOVED)
            unauthorized = moved.folder / "app.properties"
            unauthorized.write_text("".join(f"{key}={text}\n" for key, text in moved.config("app").items()))
            app = Zoolog(ZOOLOG_KAFKA=moved.kafka, ZOOLOG_COMMAND_CONFIG=str(unauthorized))
            assert "authoriz" in app.fails(1, "bucket", "take-over", "--yes").lower()
            assert "--yes" in moved.zoolog.fails(2, "bucket", "take-over")
            assert "now owns the bucket and writes history 1" in take_over(moved)
            offload(moved, range(15, 35))
            assert moved.zoolog.json("bucket", "take-over", "--yes")["history"] == 1
            original.start()
            wait_problem(original, BEHIND)
            delete_topic(original)
            assert read(moved.consumer()) == list(range(35))


def announce_restore(cluster: TieredCluster) -> None:
    """Begins a new timeline on the last node. It was stopped last, so it has every committed entry."""
    Zoolog()("recover", "--restored", "--yes", *cluster.nodes[cluster.ids[-1]].arguments())


@pytest.mark.long
def test_a_new_timeline_of_the_owner_begins_a_new_history_by_itself(bucket: Bucket) -> None:
    with TieredCluster(bucket, 1, SETTINGS) as cluster:
        offload(cluster, range(15))
        assert cluster.terminate(1) == 0
        announce_restore(cluster)
        cluster.start()
        offload(cluster, range(15, 25))
        assert [key.rsplit("-", 1)[1][:4] for key in bucket.objects(".log")] == ["0000", "0001"]
        assert read(cluster.consumer()) == list(range(25))


@pytest.mark.parametrize(("count", "is_announced"), [
    (1, False), *(pytest.param(*it, marks=pytest.mark.long) for it in ((1, True), (3, False), (3, True))),
])
def test_restored_directories_begin_a_new_history(bucket: Bucket, tmp_path: Path, count: int, is_announced: bool) -> None:
    with TieredCluster(bucket, count, SETTINGS) as cluster:
        znodes = Zoolog(ZOOLOG_ZK=cluster.zk)
        fill(cluster, range(25))
        for number, node in cluster.nodes.items():
            cluster.kill(number)
            shutil.copytree(node.data, tmp_path / str(number))
        cluster.start()
        znodes("create", "/abandoned")
        cluster.produce(range(1025, 1085), cluster.producer(SINGLE))
        wait_uploads(cluster, 80)
        cluster.zoolog("read", TOPIC, "--group", "abandoned", "--count", 1)
        wait_backup(cluster)
        destroy(cluster)
        abandoned, objects = bucket.objects(".log"), contents(bucket)
        for number, node in cluster.nodes.items():
            shutil.copytree(tmp_path / str(number), node.data)
        if is_announced:
            announce_restore(cluster)
            cluster.start_node(count)
            start(cluster, cluster.ids[:-1])
            cluster.wait_whole()
        else:
            cluster.start()
        cluster.produce(range(25, 45), cluster.producer(SINGLE))
        wait_problem(cluster, BEHIND)
        assert read(cluster.consumer()) == list(range(45))
        assert contents(bucket) == objects

        assert "events-0: 6 segment(s) between offsets 20 and 79" in take_over(cluster)
        wait_uploads(cluster, 40)
        wait_backup(cluster)
        assert [number for number, node in cluster.nodes.items() if MOVED in (node.folder / "stderr.txt").read_text()] == []
        report = import_bucket(cluster)
        assert "events-0: 40 records (offsets 0 to 39)" in report
        assert re.search(r"events-0: uploads are not restored because they are of history 0; .*offsets 20 to 79", report)
        assert read(cluster.consumer()) == list(range(40))
        assert "abandoned" not in znodes("ls", "/") + cluster.zoolog("group", "list")
        assert set(abandoned) <= set(bucket.objects())


@pytest.mark.long
def test_an_import_at_a_time_before_a_take_over_restores_the_abandoned_history(bucket: Bucket) -> None:
    with TieredCluster(bucket, 1, SETTINGS) as original:
        fill(original, range(15))
        with copy_of(original, bucket) as successor:
            original.start()
            fill(original, range(15, 25))
            successor.start()
            at = original.now()
            take_over(successor)
            successor.produce(range(1015, 1045), successor.producer(SINGLE))
            wait_uploads(successor, 40)
            wait_backup(successor)
        destroy(original)
        report = restore(original.nodes[1], "--take-over", f"--at={at}")
        assert "history 0 of the bucket, whose newest is 1" in report
        assert "uploads are not restored because they are of history 1" in report
        original.start()
        assert read(original.consumer()) == list(range(20))


def test_a_bucket_that_went_back_is_reported_and_refilled_from_the_disk(bucket: Bucket, tmp_path: Path) -> None:
    if not isinstance(bucket, FileBucket):
        pytest.skip("replaces the directory")
    with TieredCluster(bucket, 1, SETTINGS) as cluster:
        offload(cluster, range(15))
        assert cluster.terminate(1) == 0
        shutil.copytree(bucket.directory, tmp_path / "older")
        cluster.start()
        offload(cluster, range(15, 25))
        cluster.zoolog("topic", "set", TOPIC, "local.retention.bytes=-2")
        fill(cluster, range(25, 45))
        assert cluster.terminate(1) == 0
        shutil.rmtree(bucket.directory)
        (tmp_path / "older").rename(bucket.directory)
        cluster.start()
        wait_problem(cluster, "the bucket is older than this cluster")
        refused = cluster.zoolog.run("bucket", "take-over", "--yes", code=1)
        assert b"events-0: 3 segment(s) between offsets 10 and 39" in refused.stdout
        cluster.zoolog("bucket", "take-over", "--yes", "--allow-missing")
        cluster.zoolog("topic", "set", TOPIC, "local.retention.bytes=1")
        cluster.wait_tiered(40)
        cluster.zoolog("status", "--wait")
        assert read(cluster.consumer()) == [*range(10), *range(20, 45)]
        assert "offsets 10 to 19 are lost" in cluster.log()
        wait_backup(cluster)
        report = import_bucket(cluster)
        assert "events-0: 30 records (offsets 0 to 9, 20 to 39) in 3 segments" in report
        assert "events-0: 10 records (offsets 10 to 19), not in the bucket" in report
        assert read(cluster.consumer()) == [*range(10), *range(20, 40)]


@pytest.mark.long
def test_uploads_continue_while_the_controller_cannot_write(bucket: Bucket) -> None:
    cluster = TieredCluster(bucket, settings=SETTINGS)
    cluster.nodes[3].settings["remote.log.storage.read.only"] = "true"
    with cluster:
        znodes = Zoolog(ZOOLOG_ZK=cluster.zk)

        def controller() -> int:
            wait_until(lambda: "controller" in znodes("ls", "/").split(), WAIT)
            return json.loads(znodes("get", "/controller"))["brokerid"]

        while (current := controller()) != 3:
            cluster.nodes[current].restart()
        cluster.zoolog("status", "--wait")
        cluster.create(TIERED, [1, 2])
        cluster.produce(range(25), cluster.producer(SINGLE))
        cluster.wait_tiered(20, 1, 2)
        assert controller() == 3
