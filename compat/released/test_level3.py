"""Znode history, schemas, tiered topics and backups that a release has written work in the binary under test."""

import shutil

import pytest

from harness.command import Zoolog
from harness.node import from_environment
from released import data_dirs, level3, listing
from released.releases import PREVIOUS, RELEASES
from released.test_upgrade import give_roles, marks_of, release, replace
from schemas import support

ARCHIVES = [pytest.param(it, marks=marks_of(it.parents[1])) for it in sorted(data_dirs.HERE.glob(f"*/{level3.ARCHIVE}"))]


@pytest.fixture(params=ARCHIVES, ids=lambda archive: archive.parents[1].name)
def expected(request, tmp_path):
    """Unpacks an archive into `tmp_path`, and returns its listing."""
    if from_environment():
        pytest.skip("the data directories need nodes of their own")
    data_dirs.unpack(request.param, tmp_path)
    return listing.load(request.param)


def restore(directory):
    """Destroys the nodes, and returns one that is restored from their bucket."""
    for node in directory.glob("node*"):
        shutil.rmtree(node)
    cluster = level3.cluster_in(directory, count=1)
    Zoolog()("import", *cluster.nodes[1].arguments(), "--from-bucket", (directory / "bucket").as_uri(), "--take-over")
    return cluster


def assert_restored(cluster, data):
    found = level3.read(cluster)
    count = len(found["records"])
    assert count >= len(data["records"]) - 10
    assert found == data | {"records": data["records"][:count]}


def test_a_cluster_continues_where_the_release_stopped(expected, tmp_path):
    has_marks = (tmp_path / "bucket/marks").exists()
    with level3.cluster_in(tmp_path) as cluster:
        zoolog = level3.client(cluster)
        if has_marks:
            level3.take_over(cluster)
        zoolog("status", "--wait")
        assert {"data": level3.read(cluster), "history": level3.read_history(cluster)} == expected
        zxid, value = expected["history"][50]
        zoolog("restore", "/app/deleted", "--at", zxid, "--yes")
        assert zoolog("get", "/app/deleted") == f"{value}\n"
        note = {"name": "note", "type": "string", "default": ""}
        assert support.register(cluster.nodes[2], "orders-value", support.record("Order", note)) == 3
        level3.produce(cluster, range(60, 80))
        data = level3.read(cluster)
        assert data["records"] == list(range(80))
        level3.wait_for_backup(cluster)
        data_dirs.stop(cluster)
    with restore(tmp_path) as cluster:
        assert_restored(cluster, data)


def test_the_bucket_of_a_release_is_restored(expected, tmp_path):
    with restore(tmp_path) as cluster:
        assert_restored(cluster, expected["data"])


@pytest.mark.long
@pytest.mark.timeout(900)
def test_uploads_and_backups_continue_through_a_rolling_upgrade(tmp_path):
    data_dirs.unpack(data_dirs.HERE / RELEASES[PREVIOUS].directory / level3.ARCHIVE, tmp_path)
    old, end = release(PREVIOUS), 60
    with level3.cluster_in(tmp_path, old) as cluster:
        zoolog = level3.client(cluster)
        level3.take_over(cluster)
        # The first node goes back once, after it has used the bucket.
        for number, binary in ((1, None), (1, old), (1, None), (2, None), (3, None)):
            replace(cluster, number, binary)
            give_roles(cluster, [number])
            replicas = [number, *(other for other in cluster.ids if other != number)]
            zoolog("partition", "move", level3.TOPIC, 0, "--to", ",".join(map(str, replicas)), "--wait")
            zoolog("partition", "elect")
            level3.produce(cluster, range(end, end := end + 20))
            level3.wait_for_backup(cluster)
            data = level3.read(cluster)
            assert data["records"] == list(range(end))
        data_dirs.stop(cluster)
    with restore(tmp_path) as cluster:
        assert_restored(cluster, data)


def test_there_is_an_archive():
    assert ARCHIVES
