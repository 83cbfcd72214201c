"""Data directories of released binaries open completely in the binary under test, which can then write to them."""

import re
import shlex
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from harness import raw, topics
from harness.feed import Feed, assert_same_tree
from harness.node import from_environment
from harness.paths import server_binary
from harness.waiting import wait_until
from released import batches, contents, data_dirs, listing
from released.test_upgrade import marks_of

ARCHIVES = [pytest.param(archive, marks=marks_of(archive.parent)) for archive in data_dirs.archives()]
THREE_NODES = [archive for archive in data_dirs.archives() if archive.name.startswith("three")]


def _continue_writing(servers: Any, kept: dict[str, Any]) -> None:
    """Everything that a client would do next."""
    address = servers.zk.split(",")[0]
    first, second = kept["sessions"]
    for session in (first, second):
        password = bytes.fromhex(session["password"])
        again = raw.Session(address, session=session["id"], password=password, timeout_ms=session["timeout"])
        assert (again.id, again.timeout) == (session["id"], session["timeout"]), "the session is still open"
        again.close()
    zk = contents.client(address)
    for path in first["ephemerals"]:
        assert zk.exists(path).ephemeralOwner == first["id"]
    _, stat = zk.get(f"{contents.ROOT}/multi")
    assert zk.set(f"{contents.ROOT}/multi", b"and on", version=stat.version).version == stat.version + 1
    # The sequence number continues from the parent's counter.
    known = [name for name in zk.get_children(contents.ROOT) if name.startswith("sequential-")]
    assert zk.create(f"{contents.ROOT}/sequential-", b"and on", sequence=True) > f"{contents.ROOT}/{max(known)}"
    feed = Feed(servers.kafka)
    assert_same_tree(feed, zk)
    feed.close()
    zk.stop()
    zk.close()
    producer, size = kept["producer"], batches.RECORDS
    # A duplicate batch gets its old offset, and the next one is accepted.
    assert batches.send(servers.kafka, "idempotent", producer["id"], size) == producer["second"]
    assert batches.send(servers.kafka, "idempotent", producer["id"], 2 * size) == producer["second"] + size
    for codec in contents.CODECS:
        topics.produce(servers.kafka, "codecs", [(codec, "and on")], compression_type=codec)
    topics.produce(servers.kafka, "compacted", [("k1", "and on")])


@pytest.mark.parametrize("archive", ARCHIVES, ids=lambda archive: f"{archive.parent.name}-{archive.name.split('.')[0]}")
def test_a_released_directory_opens_whole(archive: Path, tmp_path: Path) -> None:
    _unpack(archive, tmp_path)
    _assert_whole(archive, tmp_path)


@pytest.mark.long
@pytest.mark.parametrize("archive", THREE_NODES, ids=lambda archive: archive.parent.name)
def test_two_of_three_nodes_open_it_after_a_crash_at_each_step_of_the_conversion(archive: Path, tmp_path: Path) -> None:
    _unpack(archive, tmp_path)
    old, new = (tmp_path / "node1/data" / name for name in (".zoolog_partitions", ".zoolog_partitions_checked"))
    # The first release has neither file, and the broker then writes the new one itself.
    calls = [*([] if new.exists() else ["pwrite64", "fdatasync"]), *(["unlink,unlinkat"] if old.exists() else [])]
    had_old = old.exists()
    with closing(data_dirs.nodes(tmp_path)) as cluster:
        cluster.launch(2)
        for call in calls:
            traced = ["strace", "-f", "-o", "/dev/null", "-P", old, "-P", new, "-e", f"inject={call}:signal=KILL"]
            cluster.nodes[1].binary = wrapper = tmp_path / "crashing"
            wrapper.write_text(f'#!/bin/sh\nexec {shlex.join(map(str, [*traced, server_binary()]))} "$@"\n')
            wrapper.chmod(0o755)
            cluster.launch(1)
            wait_until(lambda: not cluster.nodes[1].alive(), 120, f"a crash in {call}")
            cluster.kill(1)
            assert (old.exists(), new.exists()) == (had_old, True), cluster.said()
        cluster.nodes[1].binary = None
        cluster.start_node(1)
        assert not old.exists()
        for number in (1, 2):
            assert cluster.terminate(number) == 0
    _assert_whole(archive, tmp_path)


def _unpack(archive: Path, directory: Path) -> None:
    if from_environment():
        pytest.skip("the directories need nodes of their own")
    data_dirs.unpack(archive, directory)


def _assert_whole(archive: Path, tmp_path: Path) -> None:
    expected = listing.load(archive)
    kept = expected.pop("kept")
    for *_, headers in expected["changes"]:
        if "acl" in headers:
            # Version 0.1.0 showed password hashes to every client.
            headers["acl"] = re.sub(r"(digest:[^:]+):[^:]+", r"\1:x", headers["acl"])
    with data_dirs.nodes(tmp_path) as servers:
        found = listing.read(servers.zk.split(",")[0], servers.kafka)
        assert set(kept["acknowledged"]) <= set(found["znodes"])
        for part, entries in expected.items():
            assert found[part] == entries, part
        _continue_writing(servers, kept)
        after = listing.read(servers.zk.split(",")[0], servers.kafka)
        data_dirs.stop(servers)
    with data_dirs.nodes(tmp_path) as servers:
        again = listing.read(servers.zk.split(",")[0], servers.kafka)
        for part, entries in after.items():
            assert again[part] == entries, part
        data_dirs.stop(servers)


def test_there_are_directories() -> None:
    assert ARCHIVES
