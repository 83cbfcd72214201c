"""With `reconfigEnabled=true`, files, roles and client ports follow the membership, which survives the loss of a disk."""

import socket
from pathlib import Path

import pytest

from harness import raw
from harness.waiting import wait_until
from members.dynamic import (
    RECONFIG,
    client,
    configure,
    dynamic_file,
    entry,
    lose_disk,
    reconfig,
    run,
    start,
    stored,
    wait_stored,
    wait_voting,
    zoo_cfg,
)
from members.ensemble import TIMEOUT, Server


def bootstrap(servers: list[Server]) -> list[str]:
    """Starts an ensemble and returns its entries."""
    entries = [entry(server) for server in servers]
    for server in servers:
        configure(server, entries, f"{RECONFIG}clientPort={server.client_port}\n")
    start(*servers)
    return entries


def grow(servers: list[Server]) -> list[str]:
    """Starts the first server alone, adds the others by reconfig and creates `/kept`."""
    entries = bootstrap(servers[:1])
    for server in servers[1:]:
        configure(server, [*entries, entry(server, "observer")])
        start(server)
        reconfig(servers[0], entry(server))
        entries.append(entry(server))
    with client(servers[0]) as session:
        session.create("/kept")
    return entries


@pytest.mark.parametrize("files", ["current", pytest.param("outdated", marks=pytest.mark.long)])
def test_the_first_server_rejoins_after_losing_its_disk(servers: list[Server], files: str) -> None:
    first, entries = servers[0], grow(servers)
    lose_disk(first)
    if files == "outdated":
        configure(first, entries[:1])
    start(first)
    with client(first) as session:
        assert session.exists("/kept"), "it has bootstrapped a second ensemble"
    wait_voting(first)
    wait_stored(servers, entries)


def test_the_files_follow_roles_and_removals(servers: list[Server]) -> None:
    entries = bootstrap(servers)
    for server in servers:
        with client(server) as session:
            version = session.get("/zookeeper/config")[0].decode().rpartition("version=")[2]
        assert int(version, 16) > 0
        assert (dynamic_file(server).name, stored(server)) == (f"zoo.cfg.dynamic.{version}", entries)
        assert "server." not in zoo_cfg(server).read_text(encoding="utf-8")
    leader = wait_until(lambda: next((it for it in servers if it.mode() == "leader"), None), TIMEOUT, "a leader")
    reconfig(leader, entry(leader, "observer"))
    wait_stored(servers, [entry(it, "observer" if it is leader else "participant") for it in servers])
    wait_until(lambda: "peerType=1" in raw.four_letters(leader.client_address, "conf", 5), TIMEOUT, "an observer")
    # The readiness probe of Pravega's operator removes an observer and adds it as a participant.
    reconfig(leader, leaving=str(leader.number))
    wait_stored(servers, [entry(it) for it in servers if it is not leader])
    leader.restart()
    reconfig(leader, entry(leader))
    assert stored(leader) == entries
    wait_voting(*servers)


def test_a_reconfig_moves_the_client_port(servers: list[Server]) -> None:
    first, moved = servers[:2]
    bootstrap([first, moved])
    old = (moved.host, moved.client_port)
    with client(moved) as established:
        moved.client_port = next(moved.free_ports)
        with socket.create_server((moved.host, moved.client_port)):
            established.reconfig(entry(moved), None, None)
            with pytest.raises(ConnectionRefusedError):
                socket.create_connection(old)
        wait_voting(moved)
        established.create("/still-connected")
    moved.kill()
    start(moved)
    assert moved.zk == moved.client_address


@pytest.mark.long
def test_export_and_recover_use_the_members_in_the_log(servers: list[Server], tmp_path: Path) -> None:
    first, second, third = servers
    entries = grow(servers)
    for server in servers:
        server.kill()
    # An earlier release can leave the files like this.
    configure(first, entries[:1])
    exported = run(first, "export", "--to-zookeeper", str(tmp_path / "zk"), "--to-kafka", str(tmp_path / "kafka"))
    assert exported.returncode == 0, exported.stderr
    assert stored(first) == entries
    assert ",".join(f"{it.number}@{it.host}:{it.peer_port}" for it in servers) in exported.stdout

    configure(first, entries[:1])
    for server in (second, third):
        configure(server, entries)
    assert run(first, "recover", "--yes").returncode == 0
    start(first)
    assert stored(first) == [entry(first), entry(second, "observer"), entry(third, "observer")]
    lose_disk(third)
    start(second, third)
    wait_stored(servers, entries)
    first.kill()
    with client(third) as session:
        session.retry(session.set, "/kept", b"two of three are a quorum")


def test_a_start_completes_a_pending_reconfig(servers: list[Server]) -> None:
    first, second, third = servers
    wanted = [entry(first, "observer"), entry(second), entry(third)]
    for server in servers:
        configure(server, [entry(first), entry(second), entry(third, "observer")])
        (server.folder / "zoo.cfg.dynamic.next").write_text("\n".join([*wanted, "version=200000000"]), encoding="utf-8")
    start(*servers)
    wait_until(lambda: all("dynamicConfigFile" in zoo_cfg(it).read_text("utf-8") for it in servers), TIMEOUT, "the files")
    wait_stored(servers, wanted)
    assert not any((server.folder / "zoo.cfg.dynamic.next").exists() for server in servers)
