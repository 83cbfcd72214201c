"""`python -m released BINARY VERSION`: creates the data directories of a release, and records what it reads from them."""

import argparse
import os
import shutil
import tempfile
from collections.abc import Callable
from dataclasses import asdict
from pathlib import Path

from harness import ports
from harness.cluster import Cluster
from harness.node import Node
from released import contents, data_dirs, level2, level3, listing, recorded_ports
from released.level4 import links, migrations, timelines


def one(directory: Path, binary: Path) -> contents.Kept:
    """A node that was stopped, started and stopped again."""
    kept = contents.Kept()
    node = Node(contents.SETTINGS, folder=directory / "node1", binary=binary).start()
    contents.znodes(node.zk, kept)
    contents.records(node.kafka, kept)
    node.restart()
    contents.one_more_epoch(node.kafka, 2)
    data_dirs.stop(node)
    return kept


def three(directory: Path, binary: Path) -> contents.Kept:
    """A cluster whose partitions have had several leaders, and one of whose nodes is a little behind."""
    kept = contents.Kept()
    cluster = Cluster(3, settings=contents.SETTINGS, folder=directory, binary=binary).start()
    contents.znodes(cluster.address(1, "zk"), kept)
    contents.records(cluster.kafka, kept, copies=3)
    for number in (1, 2):
        cluster.terminate(number)
        contents.one_more_epoch(cluster.kafka, number + 1)
        cluster.start_node(number)
        cluster.wait_in_sync()
    cluster.kill(3)
    contents.one_more_epoch(cluster.kafka, 4)
    for number in (1, 2):
        cluster.terminate(number)
    return kept


def killed(directory: Path, binary: Path) -> contents.Kept:
    """A node that was killed in the middle of writes."""
    kept = contents.Kept()
    node = Node(contents.SETTINGS, folder=directory / "node1", binary=binary).start()
    contents.znodes(node.zk, kept)
    contents.records(node.kafka, kept)
    writers = contents.Writers(node.zk, node.kafka)
    writers.wait()
    node.kill()
    writers.end()
    kept.acknowledged = writers.created
    return kept


def make(fill: Callable[[Path, Path], contents.Kept], binary: Path, target: Path) -> None:
    """Fills a directory, packs it, and reads a copy of it by the same binary."""
    directory = Path(tempfile.mkdtemp(prefix="zoolog-released-"))
    archive = target / f"{fill.__name__}.tar.xz"
    try:
        kept = fill(directory / "made", binary)
        data_dirs.pack(directory / "made", archive)
        data_dirs.unpack(archive, directory / "read")
        with data_dirs.nodes(directory / "read", binary) as servers:
            found = listing.read(servers.zk.split(",")[0], servers.kafka)
        listing.save(data_dirs.listing_of(archive), {"kept": asdict(kept)} | found)
    finally:
        shutil.rmtree(directory, ignore_errors=True)
    print(f"{archive.name}: {archive.stat().st_size} bytes")


def main() -> None:
    """The command line."""
    parser = argparse.ArgumentParser(prog="released", description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("version")
    levels = {
        "level2": level2.make, "level3": level3.make,
        "links": links.make, "migrations": migrations.make, "timelines": timelines.make}
    parser.add_argument("--only", choices=["one", "three", "killed", *levels])
    arguments = parser.parse_args()
    # The commands and the nodes without an explicit binary must be the release's too.
    os.environ["ZOOLOG_BIN"] = str(arguments.binary.resolve())
    ports.block = recorded_ports.Allocator().block
    for fill in (one, three, killed):
        if arguments.only in (None, fill.__name__):
            make(fill, arguments.binary.resolve(), data_dirs.HERE / arguments.version)
    for name, make_level in levels.items():
        if arguments.only in (None, name):
            with tempfile.TemporaryDirectory(prefix="zoolog-released-") as work:
                make_level(arguments.binary.resolve(), Path(work), data_dirs.HERE / arguments.version)


if __name__ == "__main__":
    main()
