"""A node with a bucket after each procedure that begins a new timeline, before and after its first start."""

import base64
import json
import re
import shutil
from contextlib import closing
from pathlib import Path
from typing import Any

from harness import topics
from harness.cluster import Cluster
from harness.command import Zoolog
from harness.node import NodeError
from released import data_dirs, level3
from released.level4 import states

ARCHIVE = Path("level4") / "timelines.tar.xz"
ZNODE = "/setting"
BACKUP_KEY = base64.b64encode(bytes(range(32)))


def cluster_in(directory: Path, state: str, binary: Path | None = None, count: int = 1) -> Cluster:
    """The nodes of a state, whose bucket is `directory`/bucket."""
    cluster, key_file = level3.cluster_in(directory, binary, count), directory / "backup.keys"
    key_file.write_bytes(BACKUP_KEY + b"\n")
    key_file.chmod(0o600)
    for node in cluster.nodes.values():
        # A snapshot of the tree could make the corrupted transaction of `accepted_loss` unnecessary.
        node.settings["snapCount"] = None
        # Only one procedure encrypts its backups, because those cannot be compressed.
        if state.startswith("bucket_import"):
            node.settings["remote.backup.encryption.key.file"] = key_file
    return cluster


def read(cluster: Cluster) -> dict[str, Any]:
    """The timeline, a znode, and the records of the tiered topic."""
    zoolog = level3.client(cluster)
    return {
        "timeline": json.loads(zoolog("get", "/zookeeper/timeline")),
        "znode": zoolog("get", ZNODE),
        "records": [int(line) for line in zoolog("read", level3.TOPIC).split()],
    }


def import_from_bucket(cluster: Cluster) -> None:
    """Replaces the data of the stopped node with its newest backup."""
    node = cluster.nodes[1]
    node.wipe()
    Zoolog()("import", *node.arguments(), "--from-bucket", (cluster.folder / "bucket").as_uri(), "--take-over")


def _upload(cluster: Cluster, numbers: range) -> None:
    level3.client(cluster)("topic", "set", level3.TOPIC, "remote.storage.enable=true", "local.retention.bytes=1", "--yes")
    level3.produce(cluster, numbers)


def _recover(cluster: Cluster) -> None:
    """The second of two voters is lost."""
    for number in cluster.ids:
        cluster.kill(number)
    Zoolog()("recover", *cluster.nodes[1].arguments(), "--yes")


def _restored_directories(cluster: Cluster) -> None:
    data_dirs.stop(cluster)
    Zoolog()("recover", *cluster.nodes[1].arguments(), "--restored", "--yes")


def _bucket_import(cluster: Cluster) -> None:
    data_dirs.stop(cluster)
    import_from_bucket(cluster)


def _snapshot_file(cluster: Cluster) -> None:
    file = cluster.folder / "tree.snapshot"
    saved = Zoolog(ZOOLOG_ADMIN=str(cluster.nodes[1].http)).json("snapshot", "save", file)
    data_dirs.stop(cluster)
    shutil.rmtree(cluster.data / "__znodes-0")
    (cluster.data / "version-2").mkdir()
    file.rename(cluster.data / "version-2" / f"snapshot.{saved['zxid'].removeprefix('0x')}")


def _accepted_loss(cluster: Cluster) -> None:
    for value in ("corrupted", "later"):
        level3.client(cluster)("create", f"/{value}", value)
    data_dirs.stop(cluster)
    log = cluster.data / "__znodes-0"
    for segment in log.glob("*.log"):
        segment.write_bytes(segment.read_bytes().replace(b"corrupted", b"CORRUPTED"))
    try:
        cluster.start()
    except NodeError as error:
        (log / re.findall(r"accept-loss-at-\d+", str(error))[-1]).touch()


# By the `cause` in `/zookeeper/timeline`. With the first three, a command writes the timeline before the node starts.
PROCEDURES = {
    "recover": _recover, "restored_directories": _restored_directories, "bucket_import": _bucket_import,
    "snapshot_file": _snapshot_file, "accepted_loss": _accepted_loss}
WRITTEN_BY_A_COMMAND = list(PROCEDURES)[:3]


def make(binary: Path, work: Path, target: Path) -> None:
    """Runs each procedure on a new cluster, and writes the archive and the listing below `target`."""
    recorder = states.Recorder(work / "states")
    for cause, procedure in PROCEDURES.items():
        (work / cause).mkdir()
        with cluster_in(work / cause, cause, binary, count=2 if cause == "recover" else 1) as cluster:
            level3.client(cluster)("create", ZNODE, "blue")
            topics.create(cluster.kafka, level3.TOPIC, retention_ms=-1, internal_segment_bytes=3000)
            level3.client(cluster)("partition", "move", level3.TOPIC, 0, "--to", 1, "--wait")
            # A node does not start from a snapshot file that has tiered topics.
            if cause != "snapshot_file":
                _upload(cluster, range(20))
            level3.wait_for_backup(cluster)
            procedure(cluster)
        with closing(cluster_in(work / cause, cause, binary)) as cluster:
            directories = {"node1/data": cluster.data, "bucket": cluster.folder / "bucket"}
            if cause in WRITTEN_BY_A_COMMAND:
                recorder.add(f"{cause}-before-start", directories, {})
            cluster.start()
            found = read(cluster)
            assert found["timeline"]["cause"] == cause, found
            if cause in WRITTEN_BY_A_COMMAND:
                recorder.listing[f"{cause}-before-start"] = found
            level3.client(cluster)("set", ZNODE, "green")
            level3.take_over(cluster)
            _upload(cluster, range(len(found["records"]), 35))
            level3.wait_for_backup(cluster)
            found = read(cluster)
            data_dirs.stop(cluster)
            recorder.add(cause, directories, found)
    recorder.save(target / ARCHIVE)
