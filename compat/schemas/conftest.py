"""One cluster for the tests of this suite."""

from collections.abc import Iterator

import pytest

from harness.cluster import Cluster
from harness.node import from_environment
from schemas.support import with_registry


@pytest.fixture(scope="session")
def cluster() -> Iterator[Cluster]:
    """Three nodes that serve the registry. A test restarts the nodes that it kills."""
    if from_environment():
        pytest.skip("needs its own nodes")
    with with_registry(Cluster()) as nodes:
        yield nodes
