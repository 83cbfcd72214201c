"""The fixtures of the migration tests."""

import contextlib

import pytest

from harness.node import from_environment
from moving import clients


@pytest.fixture
def owned():
    """Takes places and nodes, and closes them at the end."""
    if from_environment():
        pytest.skip("needs servers that the test may stop")
    with contextlib.ExitStack() as stack:
        yield lambda one: stack.enter_context(contextlib.closing(one))


@pytest.fixture
def kazoo(owned):
    """Makes connected clients, which are stopped before their servers."""
    made = []
    yield lambda hosts: made.append(clients.connected(hosts)) or made[-1]
    for client in made:
        client.stop()
        client.close()
