"""Azure Blob Storage, Google Cloud Storage, and S3 with a slow link, errors and Object Lock."""

import os
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from harness import emulators, s3
from harness.bucket import Bucket, S3Bucket
from harness.bucket_proxy import BucketProxy
from harness.command import Zoolog
from harness.waiting import wait_until
from tiered.nodes import TIERED, TOPIC, WAIT, TieredCluster, read
from tiered.test_restore import INTERVAL, destroy, fill, restore, wait_backup

# The fixture `bucket` removes the developer's variables.
pytestmark = [pytest.mark.long, pytest.mark.timeout(900), pytest.mark.usefixtures("bucket")]
needs_s3 = pytest.mark.skipif(os.environ.get("ZOOLOG_BUCKET") != "s3", reason="runs in `cargo xtask soak --only s3`")
MULTIPART_BYTES = 18_000_000


def check_life_cycle(bucket, segment_bytes: int, settings=None) -> None:
    """Uploads, reads, a restore and the deletion of a topic."""
    records = segment_bytes // 10_000 + 20
    with TieredCluster(bucket, 1, {INTERVAL: 500} | (settings or {})) as cluster:
        cluster.create(TIERED | {"internal.segment.bytes": str(segment_bytes), "local.retention.ms": "1"})
        cluster.produce(range(records))
        cluster.wait_tiered(records)
        assert read(cluster.consumer()) == list(range(records))
        wait_backup(cluster)
        cluster.zoolog("status", "--wait")
        destroy(cluster)
        assert f"{TOPIC}-0: {records} records" in restore(cluster.nodes[1], "--take-over")
        cluster.start()
        assert read(cluster.consumer()) == list(range(records))
        assert bucket.objects(".log")
        cluster.zoolog("topic", "delete", TOPIC, "--yes")
        wait_until(lambda: not bucket.objects(".log") + bucket.objects(".meta"), WAIT, every=0.2)
        assert "tiered storage cannot" not in cluster.log()


@pytest.mark.parametrize("credential", ["account key", "shared access signature"])
def test_azure(credential: str, tmp_path: Path) -> None:
    sas = {"remote.log.storage.azure.account.key": None, "remote.log.storage.azure.sas.token": emulators.sas_token()}
    with emulators.azure(tmp_path) as bucket:
        check_life_cycle(bucket, MULTIPART_BYTES, {} if credential == "account key" else sas)
        for setting, cause in [
            ({"remote.log.storage.url": "az://missing/prefix"}, "ContainerNotFound"),
            ({"remote.log.storage.azure.account.key": "d3Jvbmcga2V5"}, "403"),
        ]:
            with TieredCluster(bucket, 1, {INTERVAL: 100} | setting) as cluster:
                wait_until(lambda cause=cause, cluster=cluster: cause in cluster.log(), WAIT)
                assert "d3Jvbmcga2V5" not in cluster.log()


def test_gcs(tmp_path: Path) -> None:
    with emulators.gcs(tmp_path) as bucket:
        check_life_cycle(bucket, 1_000_000)


@pytest.fixture
def proxy(bucket: S3Bucket) -> Iterator[BucketProxy]:
    with BucketProxy(bucket.server.address) as proxy:
        bucket.settings["remote.log.storage.s3.endpoint"] = f"http://{proxy.address}"
        yield proxy


@needs_s3
@pytest.mark.parametrize(("rate", "topics", "records"), [(2_000_000, 4, 2_600), (50_000, 1, 900)])
def test_a_slow_link_completes_its_uploads(rate: int, topics: int, records: int, bucket: Bucket, proxy: BucketProxy) -> None:
    with TieredCluster(bucket, 1, {INTERVAL: 1000}) as cluster:
        names = [f"{TOPIC}{number}" for number in range(topics)]
        for name in names:
            cluster.create({"remote.storage.enable": "true"}, topic=name)
            cluster.produce(range(records), topic=name)
        proxy.bytes_per_second = rate
        for name in names:
            cluster.zoolog("topic", "set", name, "local.retention.ms=1")
        wait_until(lambda: len(bucket.objects(".meta")) == topics, 700, every=1)
        assert "tiered storage cannot" not in cluster.log()


@needs_s3
def test_a_restore_waits_through_two_minutes_of_503(bucket: Bucket, proxy: BucketProxy) -> None:
    with TieredCluster(bucket, 1, {INTERVAL: 100}) as cluster:
        fill(cluster, range(25))
        proxy.rejects = lambda _method, _path: True
        wait_until(lambda: "SlowDown" in cluster.log(), WAIT)
        assert "backing off" not in cluster.log()
        destroy(cluster)
        # The errors begin after the first requests.
        count, end = len(proxy.forwarded) + 3, time.monotonic() + 120
        proxy.rejects = lambda _method, _path: len(proxy.forwarded) >= count and time.monotonic() < end
        with Zoolog().start("import", "--from-bucket", bucket.url, "--take-over", *cluster.nodes[1].arguments()) as command:
            assert command.process.wait(400) == 0
        cluster.start()
        assert read(cluster.consumer()) == list(range(20))


@needs_s3
def test_a_bucket_with_object_lock_and_versioning(bucket: S3Bucket, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(s3, "BUCKET", "locked")
    bucket.server.request("PUT", "", headers={"x-amz-bucket-object-lock-enabled": "true"})
    rule = "<Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule>"
    configuration = f"<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>{rule}</ObjectLockConfiguration>"
    bucket.server.request("PUT", "", configuration.encode(), {"object-lock": ""})
    bucket.settings["remote.log.storage.url"] = f"s3://locked/{bucket.prefix}"
    check_life_cycle(bucket, MULTIPART_BYTES)
    versions = bucket.server.request("GET", "", query={"versions": "", "prefix": f"{bucket.prefix}/topics/"})
    assert b"<Version>" in versions and b"<DeleteMarker>" in versions


@needs_s3
def test_denied_deletions_delay_nothing_else(bucket: Bucket, proxy: BucketProxy) -> None:
    proxy.rejects, proxy.error = lambda _method, path: "?delete" in path, (403, "AccessDenied")
    with TieredCluster(bucket, 1, {INTERVAL: 100, "remote.backup.retention.ms": 0}) as cluster:
        fill(cluster, range(25))
        # The new full backup makes the old one expire.
        cluster.nodes[1].restart()
        wait_until(lambda: "cannot delete old backups" in cluster.log(), WAIT)
        for end in range(35, 125, 10):
            fill(cluster, range(end - 10, end))
        cluster.zoolog("topic", "delete", TOPIC, "--yes")
        wait_until(lambda: "cannot delete topics/" in cluster.log(), WAIT)
        cluster.zoolog("status", "--wait")
        assert bucket.objects(".log") and "cannot back up" not in cluster.log()
        proxy.rejects = lambda _method, _path: False
        wait_until(lambda: not bucket.objects(".log"), WAIT, every=0.2)
