"""The types of the entries in `program_table.py`, and the nodes and clients that execute them."""

import os
import shlex
import socket
import struct
import subprocess
import urllib.error
import urllib.request
from collections.abc import Callable
from contextlib import ExitStack, closing
from dataclasses import dataclass
from enum import Enum, auto
from pathlib import Path

from harness import ports, raw
from harness.command import SECONDS, environment
from harness.node import Node
from released.mock_s3 import Faults, MockS3


class Compare(Enum):
    """What is compared besides the exit code or HTTP status."""

    CODE = auto()
    # Every byte of the output.
    BYTES = auto()
    # The names and types of JSON fields.
    FIELDS = auto()
    # The names and values of JSON fields.
    VALUES = auto()
    # The cells of a table, which may gain columns at its end.
    COLUMNS = auto()
    # The name at the start of each line.
    NAMES = auto()


@dataclass(frozen=True)
class Outcome:
    """The result of a step."""

    # The exit code or HTTP status.
    code: int = 0
    output: bytes = b""
    stderr: bytes = b""


@dataclass(frozen=True)
class Step:
    """One command or request."""

    compare: Compare
    # A shell command, `4lw COMMAND`, or `METHOD PORT:PATH [BODY]` with the port `admin` or `registry`.
    text: str
    # Runs instead of `text`, which then only names the step.
    action: Callable[["Setup"], Outcome] | None = None
    # Whether the step is repeated until its code is 0, because it depends on background work.
    repeats: bool = False
    # A regular expression that exactly one line of the step's stderr must match. Releases need not print that line.
    notice: str | None = None
    # The same for the node's log, up to and including this step.
    logged: str | None = None


@dataclass(frozen=True)
class Scenario:
    """A node's configuration, and the steps that run against it in order."""

    name: str
    # In the values, REGISTRY and KAFKA stand for free addresses, and DIRECTORY for the working directory.
    settings: dict[str, str]
    steps: list[Step]
    # Shell commands that set the node's environment variables and umask, or create its files.
    prelude: str = ""
    # Gives the node a bucket on a mock S3 server. The objects are the files in the directory `bucket`.
    s3: Faults | None = None


class Setup:
    """The servers of one scenario. `node` is not started yet."""

    def __init__(self, scenario: Scenario, binary: Path, directory: Path) -> None:
        self._stack, self._binary, self._directory = ExitStack(), binary, directory
        port = ports.block(2)
        self._registry, kafka = f"127.0.0.1:{port}", f"127.0.0.1:{port + 1}"
        self._settings = {
            key: value.replace("REGISTRY", self._registry).replace("KAFKA", kafka).replace("DIRECTORY", str(directory))
            for key, value in scenario.settings.items()}
        if scenario.s3:
            self._settings |= self._stack.enter_context(closing(MockS3(directory, scenario.s3))).settings
        (directory / "zoolog").symlink_to(binary)
        launcher = directory / "launcher"
        launcher.write_text("\n".join([
            "#!/bin/bash -e",
            # The developer's cloud credentials and proxy must not apply.
            "unset ${!AWS_@} {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY",
            scenario.prelude,
            f'exec {shlex.quote(str(binary))} "$@"\n']))
        launcher.chmod(0o700)
        self.node = self._stack.enter_context(closing(Node(self._settings, folder=directory, binary=launcher)))

    def close(self) -> None:
        """Ends the servers."""
        self._stack.close()

    def log(self) -> str:
        """Everything that the node has logged."""
        return (self._directory / "stderr.txt").read_text(errors="replace")

    def run(self, step: Step) -> Outcome:
        """Executes a step once."""
        if step.action:
            return step.action(self)
        first, _, rest = step.text.partition(" ")
        if first in ("GET", "POST", "PUT", "DELETE"):
            target, _, body = rest.partition(" ")
            return self.http(first, target, body)
        return self._four_letters(rest) if first == "4lw" else self.shell(step.text)

    def shell(self, command: str, stdin: bytes = b"") -> Outcome:
        """Runs a command in the node's working directory."""
        variables = environment({
            "ZOOLOG_ZK": str(self.node.zk), "ZOOLOG_KAFKA": str(self.node.kafka),
            "PATH": f"{self._directory}:{os.environ['PATH']}"})
        done = subprocess.run(
            ["bash", "-e", "-o", "pipefail", "-c", command], cwd=self._directory, env=variables, input=stdin,
            capture_output=True, timeout=SECONDS, check=False)
        return Outcome(done.returncode, done.stdout, done.stderr)

    def http(self, method: str, target: str, body: str = "") -> Outcome:
        """Sends a request to `admin:PATH` or `registry:PATH`."""
        port, _, path = target.partition(":")
        address = {"admin": self.node.http, "registry": self._registry}[port]
        headers = {"Content-Type": "application/json"}
        request = urllib.request.Request(f"http://{address}{path}", body.encode() or None, headers, method=method)
        try:
            with urllib.request.urlopen(request, timeout=SECONDS) as response:
                return Outcome(response.status, response.read())
        except urllib.error.HTTPError as error:
            return Outcome(error.code, error.read())

    def _four_letters(self, command: str) -> Outcome:
        host, port = str(self.node.zk).rsplit(":", 1)
        with socket.create_connection((host, int(port)), SECONDS) as connection:
            connection.sendall(command.encode())
            return Outcome(0, connection.makefile("rb").read())

    def restart(self) -> Outcome:
        """Restarts the node."""
        self.node.restart()
        return Outcome()

    def start_brokers(self) -> Outcome:
        """Starts the nodes 2 and 3 with the same settings."""
        for number in (2, 3):
            settings = self._settings | {"node.id": str(number), "listeners": f"PLAINTEXT://127.0.0.1:{ports.block(1)}"}
            self._stack.enter_context(closing(Node(settings, self._directory / f"node{number}", self._binary))).start()
        return Outcome()

    def find_coordinators(self) -> Outcome:
        """Sends FindCoordinator for a group and for a transactional ID, and ignores the responses."""
        with raw.connect(self.node.kafka) as connection:
            for key_type in (0, 1):
                connection.sendall(raw.frame(struct.pack(">hhih", 10, 1, 7, -1) + struct.pack(">h1sb", 1, b"k", key_type)))
                raw.receive_frame(connection)
        return Outcome()
