"""Ensemble behaviour that clients and tools written for Apache ZooKeeper 3.9.5 rely on."""

import socket
from collections.abc import Iterator
from pathlib import Path

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import NewConfigNoQuorumError, NotReadOnlyCallError
from kazoo.protocol.states import KeeperState

from harness.node import from_environment
from harness.waiting import wait_until
from members.dynamic import RECONFIG, client, configure, entry, reconfig, run, start, wait_voting
from members.ensemble import TIMEOUT, Ensemble, Server


@pytest.fixture
def seven(tmp_path: Path) -> Iterator[list[Server]]:
    if from_environment():
        pytest.skip("the suite starts its own servers")
    one = Ensemble(tmp_path)
    yield [one[one.add()] for _ in range(7)]
    print(one.said())
    one.close()


def without_broker(server: Server, entries: list[str], settings: str = RECONFIG) -> None:
    configure(server, entries, settings)
    Path(server.files[1]).write_text("listeners=\n", encoding="utf-8")
    # The harness otherwise waits for a broker's address in the banner.
    server.kafka = ""


def config_of(server: Server) -> list[str]:
    with client(server) as session:
        session.sync("/")
        return session.get("/zookeeper/config")[0].decode().splitlines()


def leader_of(servers: list[Server]) -> Server:
    return wait_until(lambda: next((it for it in servers if it.mode() == "leader"), None), TIMEOUT, "a leader")


@pytest.mark.parametrize("survivor", ["leader", "follower"])
def test_a_new_client_is_read_only_right_after_the_quorum_is_lost(servers: list[Server], survivor: str) -> None:
    two = servers[:2]
    for server in two:
        without_broker(server, [entry(it) for it in two], "readonlymode.enabled=true\nlocalSessionsEnabled=true\n")
    start(*two)
    leader = leader_of(two)
    remaining, stopped = sorted(two, key=lambda it: (it is leader) != (survivor == "leader"))
    with client(remaining) as session:
        session.create("/kept", b"value")
    stopped.kill()
    reader = KazooClient(remaining.client_address, read_only=True)
    reader.start(TIMEOUT)
    try:
        assert reader.client_state == KeeperState.CONNECTED_RO
        assert reader.get("/kept")[0] == b"value"
        with pytest.raises(NotReadOnlyCallError):
            reader.set("/kept", b"other")
    finally:
        reader.stop()
        reader.close()


def test_an_observer_does_not_replace_a_missing_voter(seven: list[Server]) -> None:
    servers, (first, second, down, observer) = seven[:4], seven[:4]
    for server in servers:
        without_broker(server, [*map(entry, servers[:3]), entry(observer, "observer")])
    start(*servers)
    assert config_of(observer)[-1] == "version=100000000"
    down.kill()
    wait_voting(first, second)
    with client(leader_of([first, second])) as session, pytest.raises(NewConfigNoQuorumError):
        session.reconfig(entry(observer), None, None)
    reconfig(first, leaving=str(observer.number))
    reconfig(first, entry(observer))
    wait_voting(observer)
    *entries, version = config_of(observer)
    assert entries == [entry(it) for it in servers] and int(version.removeprefix("version="), 16) > 1 << 32


def test_no_client_sees_the_membership_before_a_pending_reconfig(seven: list[Server]) -> None:
    old, (observer, joining) = seven[:3], seven[2:4]
    entries, wanted = [*map(entry, old[:2]), entry(observer, "observer")], [entry(observer), entry(joining)]
    for server in old:
        without_broker(server, entries)
    start(*old)
    for server in old:
        server.stop()
    for server in old:
        (server.folder / "zoo.cfg.dynamic.next").write_text("\n".join([*wanted, "version=200000000"]), encoding="utf-8")
        server.launch()
    wait_until(lambda: all("completing a pending reconfig" in it.said() for it in old), TIMEOUT, "a quorum")
    assert [server.mode() for server in old] == [None] * 3
    without_broker(joining, [*entries, entry(joining)])
    start(joining)
    observer.wait_ready(TIMEOUT)
    assert config_of(observer) == config_of(joining) == [*wanted, "version=200000000"]
    with client(old[0]) as removed:
        removed.create("/still-served")


def test_one_reconfig_changes_roles_and_ports_right_after_servers_have_stopped(seven: list[Server]) -> None:
    entries = [entry(server) for server in seven]
    for server in seven:
        without_broker(server, entries)
    start(*seven)
    leader = leader_of(seven)
    others = [server for server in seven if server is not leader]
    voters, observers, stopped = [leader, others[0], others[3]], others[1:3], others[3:]
    for server in voters + observers:
        server.peer_port, server.election_port = next(server.free_ports), next(server.free_ports)
    observers[0].client_port = next(leader.free_ports)
    wanted = sorted([*map(entry, voters), *(entry(it, "observer") for it in observers)])
    with client(leader) as session:
        for server in stopped:
            server.kill()
        session.reconfig(None, None, ",".join(wanted))
    for server in voters[:2] + observers:
        assert config_of(server)[:-1] == wanted
        assert server.mode() in ({"leader", "follower"} if server in voters else {"observer"})
        wait_until(lambda it=server: "listening on the quorum port" in it.said(), TIMEOUT, "its new port")
        socket.create_connection((server.host, server.peer_port)).close()
    for server in observers:
        server.kill()
    with client(voters[1]) as session:
        session.create("/two-of-three")
    # After a restart, only the new ports are open.
    for server in voters[:2]:
        server.kill()
    start(*voters[:2])
    with client(voters[0]) as session:
        assert session.exists("/two-of-three")


def test_observers_need_a_participant(servers: list[Server]) -> None:
    configure(servers[0], [entry(servers[0], "observer")], "")
    refused = run(servers[0], "serve")
    assert refused.returncode == 1 and "at least one voter is required" in refused.stderr
    # Unlike in ZooKeeper, one is enough without standaloneEnabled=false, as in every release.
    for server in servers[:2]:
        configure(server, [entry(servers[0], "observer"), entry(servers[1])], "")
    start(*servers[:2])
    assert servers[0].mode() == "observer"
