"""Nodes that start while Apache ZooKeeper still runs: beside a server with `--prepare`, or on new hosts with `--follow`."""

import contextlib
import os
import shlex
import signal
import socket
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from kazoo.client import KazooClient

from harness.node import Node
from harness.paths import server_binary
from harness.waiting import wait_until
from moving.rolling import WAIT_SECONDS, Ensemble, srvr
from moving.servers import node_on, zoolog


def launch(ensemble: Ensemble, number: int, *flags: str, binary: Path | None = None) -> Node:
    """Starts a node with more options for `serve`, without waiting."""
    place = ensemble.places[number]
    place.node = node_on(place.folder, place.file, settings=ensemble.overrides)
    place.node.files += flags
    place.node.binary = binary
    return place.node.launch()


def log_of(node: Node) -> str:
    """Everything that the nodes in this directory have logged."""
    return (node.folder / "stderr.txt").read_text(errors="replace")


def prepare(ensemble: Ensemble, number: int) -> Node:
    """Starts a node beside a running server, and waits until it has loaded the tree."""
    (ensemble.places[number].folder / "stderr.txt").unlink(missing_ok=True)
    node = launch(ensemble, number, "--prepare")
    wait_until(lambda: "stage prepared" in log_of(node) or not node.alive(), WAIT_SECONDS, "the prepared tree", every=0.1)
    assert node.alive(), node.said()
    return node


class NewHosts(Ensemble):
    """An ensemble of empty nodes that follow `old`."""

    def __init__(self, old: Ensemble, count: int = 3, settings: Mapping[str, object] | None = None):
        super().__init__(count, settings=settings)
        self.old = old
        self.fences: list[subprocess.Popen[bytes]] = []

    def fence_line(self, number: int, binary: Path | None = None) -> list[str]:
        """The command line of `zoolog fence` for an old server."""
        overrides = [f"--override={key}={value}" for key, value in self.old.overrides.items() if value is not None]
        return [str(binary or server_binary()), "fence", str(self.old.places[number].file), *overrides]

    def fence(self, *numbers: int, binary: Path | None = None, flags: Sequence[str] = ()) -> "NewHosts":
        """Starts `zoolog fence` for these old servers, or all of them, and waits until each waits or has fenced."""
        for number in numbers or self.old.places:
            log, line = self.old.places[number].folder / "fence.txt", [*self.fence_line(number, binary), *flags]
            with open(log, "wb") as output:
                self.fences.append(subprocess.Popen(line, stdin=subprocess.DEVNULL, stdout=output, stderr=output))
            wait_until(lambda it=log: "next_step" in it.read_text() or self.fences[-1].poll(), WAIT_SECONDS, "zoolog fence")
            assert self.fences[-1].poll() is None, log.read_text()
        return self

    def kill_fences(self) -> None:
        """Kills the processes of `zoolog fence`."""
        for place in self.old.places.values():
            with contextlib.suppress(OSError):
                pid = int((place.folder / "fence.pid").read_text())
                # A failed promotion has already killed it, and its ID may have been reused.
                if str(place.file) in Path(f"/proc/{pid}/cmdline").read_text():
                    os.kill(pid, signal.SIGKILL)
        while self.fences:
            with self.fences.pop() as process:
                process.kill()

    def unfence(self, number: int) -> subprocess.CompletedProcess[str]:
        """Runs `zoolog fence --remove` for an old server."""
        return zoolog("fence", self.old.places[number].file, "--remove", "--zk", self.hosts)

    def close(self) -> None:
        """Ends all processes and removes the directories."""
        self.kill_fences()
        super().close()

    def quorum_ports(self) -> list[str]:
        """The addresses for `--follow`."""
        entries = [str(place.settings[f"server.{number}"]) for number, place in self.old.places.items()]
        return [":".join(entry.split(":")[:2]) for entry in entries]

    def follow(self, *numbers: int, flags: Sequence[str] = (), binary: Path | None = None) -> "NewHosts":
        """Starts these nodes, or all of them, without waiting."""
        for number in numbers or self.places:
            launch(self, number, "--follow", ",".join(self.quorum_ports()), "--relay-to", self.old.hosts, *flags, binary=binary)
        return self

    def move(self, client: KazooClient) -> None:
        """Changes a client's connect string. Kazoo tries the rest of its old list first, so it is disconnected repeatedly."""
        client.set_hosts(",".join([self.hosts] * 4))
        while True:
            wait_until(lambda: client.connected, WAIT_SECONDS, "a connection")
            connection = client._connection._socket
            if connection.getpeername()[1] in {place.port for place in self.places.values()}:
                return
            connection.shutdown(socket.SHUT_RDWR)
            wait_until(lambda it=connection: client._connection._socket is not it, WAIT_SECONDS, "a new connection")

    def wait_report(self, text: str, *numbers: int) -> None:
        """Waits until the response to `srvr` of these nodes, or of all of them, contains a text."""
        for number in numbers or self.places:
            place = self.places[number]
            try:
                wait_until(lambda port=place.port: text in srvr(port), WAIT_SECONDS, text, every=0.1)
            except AssertionError as error:
                raise AssertionError(f"{error}\n{place.node.said() if place.node else ''}") from None

    def wait_state(self, state: str, *numbers: int) -> None:
        """Waits until these nodes, or all of them, report a relay state."""
        self.wait_report(f" state={state} ", *numbers)

    def stop_command(self, *numbers: int) -> str:
        """A shell command that kills these old servers, or all of them."""
        processes = [self.old.places[number].process for number in numbers or self.old.places]
        return " ".join(["kill", "-9", *(str(process.pid) for process in processes if process)])

    def stop_and_fence_command(self, *numbers: int) -> str:
        """A shell command that kills all old servers, and then starts `zoolog fence` for these."""
        command = self.stop_command()
        for number in numbers:
            directory = self.old.places[number].folder
            command += f"\n{shlex.join(self.fence_line(number))} >{directory}/fence.txt 2>&1 & echo $! >{directory}/fence.pid"
        return command

    def promote(self, *options: object) -> subprocess.CompletedProcess[str]:
        """Runs `zoolog migration promote`."""
        return zoolog("migration", "promote", "--zk", self.hosts, *options)
