"""Fixtures of the suite: each test has its own nodes."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from harness.cluster import Cluster
from harness.node import from_environment
from harness.voters import wait_directories_recorded
from restores.steps import SETTINGS, Site


def running(count: int, directory: Path) -> Iterator[Site]:
    """Starts a cluster with one topic, and prints its logs at the end, which pytest shows if the test has failed."""
    if from_environment():
        pytest.skip("the suite starts its own nodes")
    cluster = Cluster(count, SETTINGS)
    if count == 1:
        cluster.nodes[1].settings["dataDir"] = cluster.nodes[1].folder / "znodes"
    with cluster:
        site = Site(cluster, directory)
        site.create_topic()
        site.write("first")
        wait_directories_recorded(cluster)
        yield site
        print(cluster.said())


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    """Three voters."""
    yield from running(3, tmp_path)


@pytest.fixture
def four(tmp_path: Path) -> Iterator[Site]:
    """Four voters, which is enough for two timelines with several voters."""
    yield from running(4, tmp_path)


@pytest.fixture
def single(tmp_path: Path) -> Iterator[Site]:
    """One node, whose `dataDir` is separate from its `log.dirs`."""
    yield from running(1, tmp_path)
