"""A move to new hosts that 0.3.0 has begun continues after an upgrade of any of its programs."""

import subprocess
from contextlib import closing

import pytest

from moving.clients import Creator
from moving.new_hosts import NewHosts
from moving.rolling import WAIT_SECONDS, Ensemble, connect
from released.test_upgrade import release

pytestmark = [pytest.mark.long, pytest.mark.timeout(600)]
COMMIT = "94253cb1"


@pytest.fixture
def new():
    with closing(Ensemble(1, settings={"standaloneEnabled": "false"})) as old, closing(NewHosts(old)) as nodes:
        old.start()
        yield nodes


@pytest.fixture
def earlier():
    return release(COMMIT)


@pytest.fixture
def creator(earlier, new):
    """Writes through nodes of 0.3.0, and checks the writes at the end."""
    new.follow(binary=earlier).wait_state("relaying")
    with closing(connect(new.hosts)) as client:
        session, writer = client.client_id, Creator(client)
        writer.progress(10)
        yield writer
        writer.progress(10)
        writer.end()
        writer.assert_nothing_is_lost(client)
        assert client.client_id == session
        client.stop()


def upgrade(new, *numbers):
    for number in numbers:
        new.stop(number)
        new.follow(number).wait_state("relaying", number)


def promote(new):
    return new.promote("--stop-command", new.stop_command(), "--max-pause", 30)


def test_nodes_of_both_versions_are_promoted_once_the_fence_is_upgraded(earlier, new, creator):
    new.fence(binary=earlier)
    upgrade(new, 1)
    refused = promote(new)
    assert refused.returncode == 1 and "it must be version 0.4.0 or later" in refused.stderr
    new.kill_fences()
    promoted = promote(new.fence())
    assert promoted.returncode == 0, promoted.stderr
    new.wait_serving(*new.places)


def test_a_promotion_by_the_earlier_command_is_completed_by_the_current_fence(earlier, new, creator):
    upgrade(new, 1, 2)
    new.fence(binary=earlier)
    line = [earlier, "migration", "promote", "--zk", new.hosts, "--stop-command", new.stop_command(), "--max-pause", "30"]
    with subprocess.Popen(line, stdin=subprocess.DEVNULL) as command:
        try:
            new.wait_report("too few fence reports prove", 1, 2)
            new.kill_fences()
            new.fence()
            assert command.wait(WAIT_SECONDS) == 0
        finally:
            command.kill()
    new.wait_serving(*new.places)
