"""One cluster for the tests of this suite, and a temporary server for those that need an empty registry."""

from collections.abc import Iterator

import pytest
from zoolog import Zoolog

from harness.cluster import Cluster
from harness.node import from_environment
from harness.paths import server_binary
from schemas.support import with_registry


@pytest.fixture(scope="session")
def cluster() -> Iterator[Cluster]:
    """Three nodes that serve the registry. A test restarts the nodes that it kills."""
    if from_environment():
        pytest.skip("needs its own nodes")
    with with_registry(Cluster()) as nodes:
        yield nodes


@pytest.fixture
def registry() -> Iterator[str]:
    """The URL of an empty registry."""
    if from_environment():
        pytest.skip("needs its own node")
    with Zoolog(binary=server_binary()) as zoolog:
        yield zoolog.schema_registry
