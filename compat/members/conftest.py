"""Fixtures of the suite: an ensemble with running clients, which every test leaves with three voters."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from harness.node import from_environment
from members.ensemble import Ensemble, Server
from members.work import Work


@pytest.fixture(scope="module")
def work(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Work]:
    """Clients of three servers, which run as long as the tests of a file."""
    if from_environment():
        pytest.skip("the suite starts its own servers")
    directory: Path = tmp_path_factory.mktemp("ensemble")
    ensemble = Ensemble(directory)
    ensemble.name([ensemble.add() for _ in range(3)])
    clients = None
    try:
        ensemble.start(*ensemble.voters)
        clients = Work(ensemble)
        yield clients
    finally:
        if clients:
            clients.close()
        ensemble.close()


@pytest.fixture
def ensemble(work: Work, request: pytest.FixtureRequest) -> Iterator[Ensemble]:
    """The servers. Their logs are shown if the test fails."""
    one = work.ensemble
    # The files of a standalone server have no `server.N` lines.
    assert len(one.voters) in {0, 3}, "a test before left the ensemble as it was"
    yield one
    if request.session.testsfailed:
        print(one.said())


@pytest.fixture
def servers(tmp_path: Path) -> Iterator[list[Server]]:
    """Three servers that are neither configured nor running."""
    if from_environment():
        pytest.skip("the suite starts its own servers")
    one = Ensemble(tmp_path)
    yield [one[one.add()] for _ in range(3)]
    print(one.said())
    one.close()
