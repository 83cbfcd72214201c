"""Fixtures of the tests of security."""

from collections.abc import Iterator

import pytest

from security.authority import Authority
from security.rolling import RollingCluster


@pytest.fixture
def authority(tmp_path):
    """An authority of this test's own."""
    return Authority(tmp_path / "authority")


@pytest.fixture
def rolling(new_node: object) -> Iterator[RollingCluster]:
    """Three nodes that have not been started. `new_node` skips the test where it may not run its own nodes."""
    cluster = RollingCluster()
    yield cluster
    print(cluster.said())
    cluster.close()
