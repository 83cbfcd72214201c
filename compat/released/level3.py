"""Three data directories and a bucket with what the third release added: znode history, schemas, tiered topics and backups."""

import json
import time
import urllib.request
from pathlib import Path
from typing import Any

from harness import topics
from harness.bucket import SHORT_INTERVALS
from harness.cluster import Cluster
from harness.command import Zoolog
from harness.waiting import wait_until
from released import data_dirs
from released.load import SECONDS
from schemas import support

ARCHIVE = Path("level3") / "three.tar.xz"
TOPIC, GROUP = "tiered", "billing"
SETTINGS = data_dirs.SETTINGS | SHORT_INTERVALS | {
    "admin.enableServer": "true",
    "admin.serverAddress": "127.0.0.1",
    "admin.serverPort": "0",
    "metadata.max.retention.ms": "-1",
    "remote.backup.interval.ms": "200",
    "remote.backup.retention.ms": str(1 << 50),
    "snapCount": "40",
}


def cluster_in(directory: Path, binary: Path | None = None, count: int = 3) -> Cluster:
    """Nodes with a schema registry, whose bucket is `directory`/bucket."""
    (directory / "bucket").mkdir(exist_ok=True)
    settings = SETTINGS | {"remote.log.storage.url": (directory / "bucket").as_uri()}
    return support.with_registry(Cluster(count, settings, folder=directory, binary=binary, replicated=count > 1))


def client(cluster: Cluster) -> Zoolog:
    """The command line of the version under test."""
    return Zoolog(ZOOLOG_ZK=cluster.zk, ZOOLOG_KAFKA=cluster.kafka)


def take_over(cluster: Cluster) -> None:
    """From 0.3.0 on, a bucket records where its owner runs, and a cluster with other ports and directories counts as a copy."""
    client(cluster)("bucket", "take-over", "--yes")


def produce(cluster: Cluster, numbers: range) -> None:
    """Writes records whose offsets are `numbers`, and waits until all but the last two segments are only in the bucket."""
    topics.produce(cluster.kafka, TOPIC, [(None, f"{number:0500}") for number in numbers], batch_num_messages=1)

    def local_start() -> int:
        return min(int(path.stem) for path in cluster.folder.glob(f"node*/data/{TOPIC}-0/*.log"))

    wait_until(lambda: local_start() >= numbers.stop - 10, SECONDS, "uploads", every=0.2)


def wait_for_backup(cluster: Cluster) -> None:
    """Waits until each node has completed a backup that began after this call."""
    def age(address: str) -> float:
        with urllib.request.urlopen(f"http://{address}/metrics", timeout=SECONDS) as page:
            lines = page.read().decode().splitlines()
        return next(float(line.split()[1]) for line in lines if line.startswith("zoolog_backup_age_seconds "))

    begun = time.monotonic() + 0.002
    nodes = cluster.nodes.values()
    wait_until(lambda: all(time.monotonic() - begun > age(str(node.http)) for node in nodes), SECONDS, "a backup", every=0.2)


def read(cluster: Cluster) -> dict[str, Any]:
    """What clients read from the cluster, apart from the history. A backup contains all of it but the newest records."""
    zoolog = client(cluster)
    versions = zoolog.json("schema", "list", "orders-value")
    return {
        "records": [int(line) for line in zoolog("read", TOPIC).split()],
        "offsets": [row["offset"] for row in zoolog.json("group", "show", GROUP)["partitions"]],
        "schemas": [[row["version"], row["id"], zoolog("schema", "show", "--id", row["id"])] for row in versions],
        "setting": zoolog("get", "/app/setting"),
    }


def read_history(cluster: Cluster) -> list[Any]:
    """The zxid and the value of each version of a znode that was changed across several snapshots and deleted."""
    changes = client(cluster).json("history", "/app/deleted", "-n", 1000)
    return [[change["zxid"], (change["after"] or {}).get("data")] for change in changes]


def make(binary: Path, work: Path, target: Path) -> None:
    """Fills data directories and a bucket in `work`, and writes their archive and listing below `target`."""
    with cluster_in(work, binary) as cluster:
        zoolog = client(cluster)
        zoolog("create", "-p", "/app/setting", "blue")
        zoolog("create", "/app/deleted", "0")
        zoolog("shell", stdin="".join(f"set /app/deleted {number}\n" for number in range(1, 100)).encode())
        zoolog("rm", "--yes", "/app/deleted")
        for more in ([], [{"name": "count", "type": "int", "default": 0}]):
            support.register(cluster.nodes[1], "orders-value", support.record("Order", *more))
        topics.create(
            cluster.kafka, TOPIC, copies=3, remote_storage_enable="true", retention_ms=-1, local_retention_bytes=1,
            internal_segment_bytes=3000)
        produce(cluster, range(30))
        # The segments get several leader epochs.
        for number in cluster.ids:
            cluster.terminate(number)
            cluster.start_node(number)
            cluster.wait_in_sync()
            produce(cluster, range(20 + 10 * number, 30 + 10 * number))
        zoolog("group", "seek", GROUP, 25, TOPIC)
        found = {"data": read(cluster), "history": read_history(cluster)}
        wait_for_backup(cluster)
        data_dirs.stop(cluster)
    data_dirs.pack(work, target / ARCHIVE)
    data_dirs.listing_of(target / ARCHIVE).write_text(json.dumps(found) + "\n", encoding="utf-8")
