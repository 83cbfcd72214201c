"""The packed data directories of released binaries."""

import io
import lzma
import tarfile
from pathlib import Path
from typing import Any

from harness.cluster import Cluster
from harness.node import Node
from released import contents

HERE = Path(__file__).parent

# Settings under which nothing in the directories expires, however long ago they were created.
SETTINGS = {
    "maxSessionTimeout": str(contents.SESSION_MS),
    "zookeeper.extendedTypesEnabled": "true",
    "log.retention.ms": "-1",
    "offsets.retention.minutes": str((1 << 31) - 1),
    "log.cleaner.enable": "false",
}


def archives() -> list[Path]:
    """One for each data directory of every release."""
    return sorted(HERE.glob("*/*.tar.xz"))


def listing_of(archive: Path) -> Path:
    """What clients read from it."""
    return archive.with_name(archive.name.replace(".tar.xz", ".json"))


def pack(directory: Path, archive: Path) -> None:
    """Packs the data of the stopped nodes in or below `directory`, and their buckets."""
    archive.parent.mkdir(parents=True, exist_ok=True)
    plain = io.BytesIO()
    with tarfile.open(fileobj=plain, mode="w", format=tarfile.PAX_FORMAT) as tar:
        for path in sorted([*directory.glob("**/node*/data/**/*"), *directory.glob("**/bucket/**/*")]):
            if path.name in (".lock", ".zoolog_ballast"):
                continue
            entry = tar.gettarinfo(path, arcname=str(path.relative_to(directory)))
            entry.uid = entry.gid = 0
            entry.uname = entry.gname = ""
            entry.pax_headers, entry.mtime = {}, int(entry.mtime)
            if entry.isfile():
                with path.open("rb") as content:
                    tar.addfile(entry, content)
            else:
                tar.addfile(entry)
    archive.write_bytes(lzma.compress(plain.getvalue(), preset=9 | lzma.PRESET_EXTREME))


def unpack(archive: Path, directory: Path) -> None:
    """Puts the nodes' data into `directory`."""
    with tarfile.open(archive) as tar:
        tar.extractall(directory, filter="data")


def nodes(directory: Path, binary: Path | None = None, **settings: Any) -> Cluster | Node:
    """What runs on the data in `directory`: one node, or three that are a cluster."""
    count = len(list(directory.glob("node*/data")))
    chosen = SETTINGS | settings
    if count > 1:
        return Cluster(count, settings=chosen, folder=directory, binary=binary)
    return Node(chosen, folder=directory / "node1", binary=binary)


def stop(servers: Cluster | Node) -> None:
    """Ends everything cleanly."""
    if isinstance(servers, Node):
        assert servers.stop() == 0, servers.said()
        return
    for number in servers.ids:
        assert servers.terminate(number) == 0, servers.nodes[number].said()
