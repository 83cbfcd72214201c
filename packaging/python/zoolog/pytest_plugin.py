"""The pytest plugin, which pytest loads through the wheel's entry point."""

from collections.abc import Iterator

import pytest

from zoolog import Zoolog


def pytest_configure(config: pytest.Config) -> None:
    """Registers the marker."""
    config.addinivalue_line("markers", "zoolog(nodes=1, settings=None, binary=None): configures the fixture `zoolog`")


@pytest.fixture
def zoolog(request: pytest.FixtureRequest) -> Iterator[Zoolog]:
    """A new Kafka cluster, ZooKeeper ensemble and schema registry for this test."""
    marker = request.node.get_closest_marker("zoolog") or pytest.mark.zoolog.mark
    with Zoolog(*marker.args, **marker.kwargs) as server:
        yield server
