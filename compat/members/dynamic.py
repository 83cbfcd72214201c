"""Servers whose zoo.cfg is written once, and afterwards only by the servers themselves."""

import shutil
import subprocess
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionLoss, NewConfigNoQuorumError, ReconfigInProcessError

from harness.paths import server_binary
from harness.waiting import wait_until
from members.ensemble import TIMEOUT, Server

# The super user's password is `test`.
ZOO_CFG = """# Written by the operator.
tickTime=1000
dataDir={data}
admin.enableServer=false
4lw.commands.whitelist=*
superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=
"""
RECONFIG = "reconfigEnabled=true\nstandaloneEnabled=false\n"


def entry(server: Server, role: str = "participant") -> str:
    """A server's entry as ZooKeeper formats it."""
    return f"server.{server.number}={server.host}:{server.peer_port}:{server.election_port}:{role};{server.client_address}"


def zoo_cfg(server: Server) -> Path:
    """The static configuration file."""
    return Path(server.files[0])


def configure(server: Server, entries: Iterable[str], settings: str = RECONFIG) -> None:
    """Writes a server's configuration files."""
    server.data.mkdir(parents=True, exist_ok=True)
    (server.data / "myid").write_text(str(server.number), encoding="utf-8")
    zoo_cfg(server).write_text(ZOO_CFG.format(data=server.data) + settings + "\n".join(entries), encoding="utf-8")
    Path(server.files[1]).write_text(f"listeners=PLAINTEXT://{server.broker}\n", encoding="utf-8")


def dynamic_file(server: Server) -> Path:
    """The file that zoo.cfg names now."""
    lines = zoo_cfg(server).read_text(encoding="utf-8").splitlines()
    named = [line.removeprefix("dynamicConfigFile=") for line in lines if line.startswith("dynamicConfigFile=")]
    assert len(named) == 1, lines
    return Path(named[0])


def stored(server: Server) -> list[str]:
    """The entries in the dynamic file."""
    return dynamic_file(server).read_text(encoding="utf-8").splitlines()


def wait_stored(servers: list[Server], entries: list[str]) -> None:
    """Waits until each server's dynamic file has these entries."""
    wait_until(lambda: all(stored(server) == entries for server in servers), TIMEOUT, f"the entries {entries}")


def wait_voting(*servers: Server) -> None:
    """Waits until the servers are voters."""
    wait_until(lambda: all(server.mode() in {"leader", "follower"} for server in servers), TIMEOUT, "voters", every=0.1)


def start(*servers: Server) -> None:
    """Starts servers on the files that they have."""
    for server in servers:
        server.launch()
    for server in servers:
        server.wait_ready(TIMEOUT)


def lose_disk(server: Server) -> None:
    """Kills a server and leaves only `myid` in its data directory."""
    server.kill()
    shutil.rmtree(server.data)
    server.data.mkdir()
    (server.data / "myid").write_text(str(server.number), encoding="utf-8")


def run(server: Server, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Runs a subcommand with the server's files."""
    command = [str(server_binary()), *arguments, *server.files]
    return subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=False)


@contextmanager
def client(server: Server) -> Iterator[KazooClient]:
    """A session of the super user."""
    session = KazooClient(server.client_address, auth_data=[("digest", "super:test")])
    session.start(timeout=TIMEOUT)
    try:
        yield session
    finally:
        session.stop()
        session.close()


def reconfig(server: Server, joining: str | None = None, leaving: str | None = None) -> None:
    """Sends a reconfig to a server, and repeats it while the ensemble elects a leader or catches up."""
    def is_done() -> bool:
        with suppress(ConnectionLoss, NewConfigNoQuorumError, ReconfigInProcessError):
            return bool(session.reconfig(joining, leaving, None))
        return False

    with client(server) as session:
        wait_until(is_done, TIMEOUT, "the reconfig", every=0.2)
