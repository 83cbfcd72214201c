"""A copy does not show aborted records as committed if the source has lost their marker."""

import pytest

from harness import topics
from harness.bucket import SHORT_INTERVALS, FileBucket
from links.clusters import SECONDS
from links.steps import eventually, write
from links.test_records import delete_records
from transactions import clients as transactions

pytestmark = pytest.mark.timeout(900)
# Each batch and each marker gets its own segment.
FIRST, SECOND, FILLER = "a" * 200, "b" * 200, "c" * 100


@pytest.mark.parametrize("commits", [False, pytest.param(True, marks=pytest.mark.long)])
def test_a_copy_stops_only_if_a_lost_marker_would_change_an_outcome(cluster, tmp_path_factory, commits):
    bucket = FileBucket(tmp_path_factory.mktemp("bucket"))
    source, standby = cluster(settings=SHORT_INTERVALS | bucket.settings), cluster()
    topics.create(source.kafka, "tiered", remote_storage_enable="true", local_retention_bytes=1, internal_segment_bytes=300)
    writer = transactions.producer(source.kafka, "writer")
    transactions.begin(writer, "tiered", FIRST)
    (writer.commit_transaction if commits else writer.abort_transaction)(SECONDS)
    transactions.begin(writer, "tiered", SECOND)
    writer.commit_transaction(SECONDS)
    expected = [FIRST, SECOND] if commits else [SECOND]
    eventually(lambda: transactions.committed(source.kafka, "tiered"), expected)
    assert write(source, "tiered", FILLER) == [4]
    expected.append(FILLER)
    eventually(lambda: min(int(it.stem) for it in (source.data / "tiered-0").glob("*.log")) > 1, True)
    bucket.delete(bucket.objects(".log")[1])
    source.cli("bucket", "take-over", "--yes", "--allow-missing")
    eventually(lambda: transactions.committed(source.kafka, "tiered"), expected)

    standby.link("start", "--from", source.kafka, "--no-tree")
    if not commits:
        standby.wait_status("the source has lost offsets 1 to 1, and with them the marker")
        assert transactions.committed(standby.kafka, "tiered") == []
        delete_records(source, "tiered", 2)
    standby.link("status", "--wait")
    assert transactions.committed(standby.kafka, "tiered") == expected
