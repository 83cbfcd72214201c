"""A pytest plugin for kazoo's own suite: all clients of a test try the servers in one order, which the test's name decides.

Its tests write through one client and read through another without a `sync`. ZooKeeper promises that only on one server.
"""

import random

import pytest


@pytest.fixture(autouse=True)
def same_server(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Takes the place of the shuffle by which a client picks its server."""

    def shuffle(servers: list[tuple[str, str, int]]) -> None:
        servers.sort()
        random.Random(request.node.name).shuffle(servers)

    monkeypatch.setattr(random, "shuffle", shuffle)
