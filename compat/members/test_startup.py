"""When a server without data starts, waits or exits."""

from contextlib import suppress
from pathlib import Path

from harness import raw
from harness.waiting import wait_until
from members.dynamic import RECONFIG, client, configure, entry, run, start, wait_voting
from members.ensemble import TIMEOUT, Server
from members.test_names import launcher_for


def test_a_majority_bootstraps_if_each_running_server_allows_it(servers: list[Server]) -> None:
    first, second, third = servers
    for server in servers:
        configure(server, map(entry, servers), "bootstrapWithMajority=true\n" if server is first else "")
    (second.data / "initialize").touch()
    start(first, second)
    assert not (second.data / "initialize").exists()
    start(third)
    wait_voting(*servers)


def test_a_server_waits_for_its_own_host_name(servers: list[Server], tmp_path: Path) -> None:
    server = servers[0]
    server.binary = launcher_for(tmp_path / "system", "machine", server.host)
    own = entry(server).replace(server.host, "late.invalid", 1)
    configure(server, [own], "standaloneEnabled=false\nelectionPortBindRetry=0\n")
    server.launch()

    def is_ok() -> bool:
        assert server.alive()
        with suppress(OSError):
            return bool(raw.four_letters(server.client_address, "ruok", 5) == "imok")
        return False

    wait_until(is_ok, TIMEOUT, "a response to ruok")
    assert server.mode() is None
    with (tmp_path / "system" / "hosts").open("a", encoding="utf-8") as hosts:
        hosts.write(f"{server.host} late.invalid\n")
    server.wait_ready(TIMEOUT)
    with client(server) as session:
        assert own in session.get("/zookeeper/config")[0].decode()


def test_an_observer_needs_an_ensemble(servers: list[Server]) -> None:
    configure(servers[0], [entry(servers[0], "observer")], "")
    refused = run(servers[0], "serve")
    assert refused.returncode == 1 and "server.1" in refused.stderr


def test_the_only_voter_does_not_bootstrap_beside_its_observers(servers: list[Server], tmp_path: Path) -> None:
    voter, observer = servers[:2]
    written = tmp_path / "zoo.cfg.dynamic.2a"
    written.write_text(f"{entry(voter)}\n{entry(observer, 'observer')}\n", encoding="utf-8")
    configure(voter, [], f"{RECONFIG}dynamicConfigFile={written}\n")
    refused = run(voter, "serve")
    assert refused.returncode == 1 and "only voter of an existing ensemble" in refused.stderr
