"""Fixtures of the suite."""

import pytest

from harness.node import from_environment


@pytest.fixture(autouse=True)
def own_nodes() -> None:
    """The tests need access to the disks of their nodes."""
    if from_environment():
        pytest.skip("the suite starts its own nodes")
