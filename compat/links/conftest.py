"""The fixtures of the link tests."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from typing import Any

import pytest

from harness.node import from_environment
from links.clusters import ApacheCluster, Settings, ZoologCluster


@pytest.fixture
def owned() -> Iterator[Callable[[Any], Any]]:
    """Takes objects with a `close` method, and closes them in reverse order after the test."""
    if from_environment():
        pytest.skip("needs servers that the test may stop")
    with ExitStack() as stack:
        yield lambda one: stack.enter_context(closing(one))


@pytest.fixture
def cluster(owned: Callable[[Any], Any]) -> Iterator[Callable[..., Any]]:
    """Starts clusters of the kind `zoolog`, `kafka-4.3.1` or `kafka-3.9.1`. A failed test shows their logs."""
    made = []

    def start(kind: str = "zoolog", count: int = 1, settings: Settings | None = None, **options: Any) -> Any:
        one = ZoologCluster(count, settings, **options) if kind == "zoolog" else ApacheCluster(kind, count, settings, **options)
        made.append(owned(one))
        return made[-1].start()

    yield start
    for one in made:
        print(f"==== {one.kafka}\n{one.said()}")
