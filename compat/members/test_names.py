"""Every server's own line has 0.0.0.0, as in container images, and no host can resolve the name of another."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
from kazoo.client import KazooClient

from harness import topics
from harness.node import from_environment
from harness.paths import server_binary
from members.ensemble import TIMEOUT, Ensemble

# Clients get an IP address. Brokers get the host name, because their listener has no host.
LISTENERS = """listeners=PLAINTEXT://:{broker_port},CLIENTS://{host}:{kafka_port}
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CLIENTS:PLAINTEXT
"""
# A host resolves only its own name, from its own hosts file.
LAUNCHER = """#!/bin/sh
exec unshare --map-root-user --mount --uts sh -c '
  cd "$0" && mount --bind hosts /etc/hosts && mount --bind nsswitch.conf /etc/nsswitch.conf && hostname "$1" && shift && exec "$@"
' "{directory}" "{name}" "{binary}" "$@"
"""


def launcher_for(directory: Path, name: str, address: str) -> Path:
    """A launcher that runs the server on a host of this name."""
    directory.mkdir()
    (directory / "hosts").write_text(f"127.0.0.1 localhost\n{address} {name}.internal {name}\n", encoding="utf-8")
    (directory / "nsswitch.conf").write_text("hosts: files\n", encoding="utf-8")
    program = directory / "zoolog"
    program.write_text(LAUNCHER.format(directory=directory, name=name, binary=server_binary()), encoding="utf-8")
    program.chmod(0o755)
    return program


@pytest.fixture
def ensemble(tmp_path: Path) -> Iterator[Ensemble]:
    if from_environment():
        pytest.skip("the suite starts its own servers")
    one = Ensemble(tmp_path, LISTENERS)
    for number in (1, 2, 3):
        address = f"127.0.0.{number}"
        one.add(address, "0.0.0.0", launcher_for(tmp_path / f"system{number}", f"machine{number}", address))
    one.name(one.servers)
    try:
        one.start(*one.voters)
        yield one
    finally:
        print(one.said())
        one.close()


def create_on_each(ensemble: Ensemble, name: str) -> None:
    """Every server accepts a write, and followers forward it."""
    for server in ensemble.running:
        client = KazooClient(server.client_address)
        client.start(timeout=TIMEOUT)
        try:
            client.create(f"/{name}-{server.number}")
            registered = json.loads(client.get(f"/brokers/ids/{server.number}")[0])
            assert f"PLAINTEXT://machine{server.number}.internal:{server.broker_port}" in registered["endpoints"]
        finally:
            client.stop()
            client.close()


def test_servers_find_each_other_where_their_own_files_say(ensemble: Ensemble, name: str) -> None:
    create_on_each(ensemble, "first")
    topics.create(ensemble.kafka, name, partitions=3, copies=3, min_insync_replicas=3)
    for partition in range(3):
        topics.produce(ensemble.kafka, name, [(None, b"one")], partition)
    leader = ensemble.leader()
    ensemble[leader].kill()
    create_on_each(ensemble, "second")
    ensemble.start(leader)
    for partition in range(3):
        topics.produce(ensemble.kafka, name, [(None, b"two")], partition)


def test_one_server_is_left_and_gets_company_again(ensemble: Ensemble) -> None:
    last, *others = three = ensemble.voters
    # It must reach the others until they are no longer voters, and only its own lines have their addresses.
    ensemble.name([last], observers=others)
    ensemble.restart(last)
    ensemble.wait_voters()
    for number in others:
        ensemble[number].stop()
    ensemble.name([last])
    ensemble.restart(last)
    create_on_each(ensemble, "alone")
    ensemble.name(three)
    ensemble.restart(last)
    ensemble.start(*others)
    ensemble.wait_voters()
    create_on_each(ensemble, "together")
