"""Compares the replicas of all partitions, including `__znodes`, byte for byte, and the trees that the nodes serve.

Call `assert_replicas_equal(cluster)` at the end of a test, after the clients have stopped writing.
"""

import re
import struct
import time
from collections.abc import Collection, Iterable, Mapping
from itertools import combinations
from pathlib import Path
from typing import Any

from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError, NoNodeError

from harness.cluster import Cluster
from harness.feed import UNLISTED
from harness.node import Node

# A batch begins with its base offset and the length of the rest.
BATCH_START = struct.Struct(">qi")
LAST_OFFSET_DELTA = struct.Struct(">i")
LAST_OFFSET_DELTA_POSITION = 23
PARTITION_DIRECTORY = re.compile(r"(.+)-\d+")
DIRECTORY_KEYS = ("log.dirs", "metadata.log.dir", "dataDir", "dataLogDir")


class Replica:
    """The batches in the segment files of a partition directory, by base offset."""

    def __init__(self, directory: Path) -> None:
        segments = sorted(directory.glob("*.log"))
        self.batches: dict[int, bytes] = {}
        self.start = self.end = int(segments[0].stem) if segments else 0
        for segment in segments:
            self.end = max(self.end, int(segment.stem))
            self._read(segment.read_bytes())

    def _read(self, data: bytes) -> None:
        position = 0
        while position + BATCH_START.size <= len(data):
            offset, length = BATCH_START.unpack_from(data, position)
            batch = data[position:position + BATCH_START.size + length]
            # A segment of `__znodes` continues with zeros.
            if length <= 0 or len(batch) < BATCH_START.size + length:
                return
            self.batches[offset] = batch
            self.end = offset + LAST_OFFSET_DELTA.unpack_from(batch, LAST_OFFSET_DELTA_POSITION)[0] + 1
            position += len(batch)

    def difference(self, other: "Replica") -> str | None:
        """How the replicas differ. They may start at different offsets, because each node deletes segments independently."""
        start, end = max(self.start, other.start), min(self.end, other.end)
        for offset in sorted(self.batches.keys() | other.batches.keys()):
            if start <= offset < end and self.batches.get(offset) != other.batches.get(offset):
                return f"the batches at offset {offset} differ"
        return None if self.end == other.end else f"the logs end at offsets {self.end} and {other.end}"


def replicas_of(node: Node) -> dict[str, Replica]:
    """The node's replicas by directory name."""
    settings = {"log.dirs": node.data} | node.settings
    roots = {node.folder / root for key in DIRECTORY_KEYS if settings.get(key) for root in str(settings[key]).split(",")}
    directories = [path for root in roots for path in root.glob("*-*") if path.is_dir()]
    return {path.name: Replica(path) for path in directories if PARTITION_DIRECTORY.fullmatch(path.name)}


def log_differences(nodes: Mapping[int, Node], except_topics: Collection[str] = ()) -> list[str]:
    """One line for each pair of replicas that differ. The nodes need not run."""
    replicas = {number: replicas_of(node) for number, node in nodes.items()}
    return [
        f"{name} on nodes {one} and {other}: {difference}"
        for one, other in combinations(replicas, 2)
        for name in sorted(replicas[one].keys() & replicas[other].keys())
        if name.rpartition("-")[0] not in except_topics
        and (difference := replicas[one][name].difference(replicas[other][name]))
    ]


def tree_of(node: Node) -> dict[str, Any]:
    """The data and stat of each znode that the node serves to an anonymous client."""
    client = KazooClient(node.zk)
    client.start(30)
    try:
        client.sync("/")
        znodes, paths = {}, ["/", *UNLISTED]
        while paths:
            path = paths.pop()
            try:
                znodes[path] = client.get(path)
                paths += [f"{path.rstrip('/')}/{name}" for name in client.get_children(path)]
            except (NoAuthError, NoNodeError):
                continue
        return znodes
    finally:
        client.stop()
        client.close()


def tree_differences(nodes: Mapping[int, Node]) -> list[str]:
    """One line for each znode that two running nodes serve differently."""
    trees = {number: tree_of(node) for number, node in nodes.items() if node.alive()}
    return [
        f"{path} on nodes {one} and {other}: {trees[one].get(path)} and {trees[other].get(path)}"
        for one, other in combinations(trees, 2)
        for path in sorted(trees[one].keys() | trees[other].keys())
        if trees[one].get(path) != trees[other].get(path)
    ]


def assert_replicas_equal(
    cluster: Cluster, numbers: Iterable[int] | None = None, except_topics: Collection[str] = (), timeout: float = 30.0,
) -> None:
    """Waits until these nodes, by default all, have equal logs and trees. Exclude topics whose segments were compacted."""
    nodes = {number: cluster.nodes[number] for number in numbers or cluster.ids}
    deadline = time.monotonic() + timeout
    while True:
        try:
            differences = log_differences(nodes, except_topics) or tree_differences(nodes)
        except FileNotFoundError as error:
            differences = [f"a file was removed during the comparison: {error}"]
        if not differences:
            return
        assert time.monotonic() < deadline, "the replicas differ:\n" + "\n".join(differences[:10])
        time.sleep(0.2)
