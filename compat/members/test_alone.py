"""A standalone server becomes an ensemble."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from harness.node import from_environment
from members.ensemble import Ensemble
from members.test_steps import bear_a_loss, hold
from members.work import Work


@pytest.fixture
def work(tmp_path: Path) -> Iterator[Work]:
    """Clients of a server that has neither `server.N` lines nor an ID."""
    if from_environment():
        pytest.skip("the suite starts its own servers")
    ensemble = Ensemble(tmp_path)
    clients = None
    try:
        ensemble.start(ensemble.add())
        clients = Work(ensemble)
        yield clients
    finally:
        if clients:
            clients.close()
        ensemble.close()


def test_a_server_that_ran_alone_becomes_the_first_of_three(ensemble: Ensemble, work: Work) -> None:
    (alone,) = ensemble.servers
    work.assert_progress()
    ensemble.name([alone, ensemble.add(), ensemble.add()])
    ensemble[alone].stop()
    ensemble.start(*ensemble.voters)
    hold(ensemble, work)
    ensemble.move_partitions(ensemble.voters)
    work.know_servers()
    bear_a_loss(ensemble, work)
