"""Fixtures of the suite: each test has three nodes of its own."""

from collections.abc import Iterator

import pytest

from harness.cluster import Cluster
from harness.node import from_environment
from restarts.nodes import new_cluster


def running(proxied: bool) -> Iterator[Cluster]:
    """Starts a cluster, and prints its logs at the end, which pytest shows if the test has failed."""
    if from_environment():
        pytest.skip("the suite starts its own nodes")
    with new_cluster(proxied) as three:
        yield three
        print(three.said())


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    """Three voters."""
    yield from running(proxied=False)


@pytest.fixture
def proxied_cluster() -> Iterator[Cluster]:
    """Three voters behind a proxy that can cut their connections."""
    yield from running(proxied=True)
