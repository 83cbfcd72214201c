"""Runs `zoolog dev --temporary`, and sends it commands as lines of JSON."""

from __future__ import annotations

import collections
import contextlib
import importlib.metadata
import json
import os
import subprocess
import sys
import threading
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Any, cast

_STOP_SECONDS = 30
# How many of the server's last log lines an error repeats.
_LOG_LINES = 20


class ZoologError(Exception):
    """The server could not start, rejected a command, or exited unexpectedly."""


@dataclass(frozen=True)
class Node:
    """The addresses of one node. They stay the same when it restarts."""

    id: int
    kafka: str
    zookeeper: str
    schema_registry: str
    http: str


class Zoolog:
    """A running cluster on free loopback ports. It stops and removes its data on `close`, or when this process exits."""

    kafka: str
    """The value for `bootstrap.servers`."""
    zookeeper: str
    """The ZooKeeper connection string."""
    schema_registry: str
    """The URL of the schema registry."""
    http: str
    """The URL of the web console and the metrics."""
    directory: Path
    """The temporary data directory."""
    nodes: tuple[Node, ...]
    """The nodes, whose IDs start at 1."""

    def __init__(
        self,
        *,
        nodes: int = 1,
        settings: Mapping[str, str | int | float | bool] | None = None,
        binary: str | os.PathLike[str] | None = None,
    ) -> None:
        """Starts the cluster and waits until it is ready. `binary` defaults to $ZOOLOG_BIN, and then to that of this package."""
        program = os.fspath(binary or os.environ.get("ZOOLOG_BIN") or _installed_binary())
        command = [program, "dev", "--temporary", f"--nodes={nodes}", "-o", "json"]
        for key, value in (settings or {}).items():
            command.append(f"--override={key}={str(value).lower() if isinstance(value, bool) else value}")
        try:
            self._process = subprocess.Popen(
                command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                encoding="utf-8", errors="replace")
        except OSError as error:
            raise ZoologError(f"cannot start {program}: {error.strerror}") from error
        self._commands = cast(IO[str], self._process.stdin)
        self._responses = cast(IO[str], self._process.stdout)
        self._lock = threading.Lock()
        self._pending = 0
        self._log: collections.deque[str] = collections.deque(maxlen=_LOG_LINES)
        self._logger = threading.Thread(target=self._forward_log, name="zoolog-log", daemon=True)
        self._logger.start()
        try:
            ready = self._read()
        except BaseException:
            self._stop()
            raise
        addresses = ("kafka", "zookeeper", "schema_registry", "http")
        self.kafka, self.zookeeper, self.schema_registry, self.http = (ready[name] for name in addresses)
        self.directory = Path(ready["directory"])
        self.nodes = tuple(Node(node["id"], *(node[name] for name in addresses)) for node in ready["nodes"])

    def kill(self, node: int) -> None:
        """Kills a node with SIGKILL. Its data stays."""
        self._send(command="kill", node=node)

    def restart(self, node: int) -> None:
        """Kills a node if it runs, starts it on the same ports, and waits until it is ready."""
        self._send(command="restart", node=node)

    def freeze(self, node: int) -> None:
        """Suspends a node. Its connections stay open, but it does not respond."""
        self._send(command="freeze", node=node)

    def thaw(self, node: int) -> None:
        """Resumes a frozen node."""
        self._send(command="thaw", node=node)

    def move_leader(self, topic: str, partition: int, *, node: int | None = None) -> int:
        """Makes `node`, or else any other node, the leader of a partition. Returns the ID of the new leader."""
        return int(self._send(command="move-leader", topic=topic, partition=partition, node=node)["leader"])

    def expire_session(self, session: int) -> None:
        """Expires a ZooKeeper session. With kazoo, its ID is `client.client_id[0]`."""
        self._send(command="expire-session", session=hex(session % 2**64))

    def fail(self, api: str, error: str | None = None, *, count: int = 1, node: int | None = None) -> None:
        """Fails the next requests of a Kafka API with the named error code. Without one, their connections are closed."""
        self._send(command="fail", api=api, error=error, count=count, node=node)

    def delay(self, api: str, ms: int, *, count: int = 1, node: int | None = None) -> None:
        """Delays the next requests of a Kafka API by `ms` milliseconds."""
        self._send(command="delay", api=api, ms=ms, count=count, node=node)

    def close(self) -> None:
        """Stops the cluster and waits until its data is removed. Further calls do nothing."""
        if not self._responses.closed and self._stop() != 0:
            raise self._exit_error()

    def __enter__(self) -> Zoolog:
        """Returns the cluster, which is already running."""
        return self

    def __exit__(self, *_: object) -> None:
        """Calls `close`."""
        self.close()

    def _send(self, **fields: object) -> dict[str, Any]:
        line = json.dumps({name: value for name, value in fields.items() if value is not None})
        with self._lock:
            if self._responses.closed:
                raise ZoologError("zoolog has been stopped")
            # If the server has exited, the read reports why.
            with contextlib.suppress(BrokenPipeError):
                print(line, file=self._commands, flush=True)
            # A timeout of the test may have interrupted an earlier call, whose response comes first.
            self._pending += 1
            while self._pending:
                response = self._read()
                self._pending -= 1
        if "error" in response:
            raise ZoologError(f"{fields['command']}: {response['error']}")
        return response

    def _read(self) -> dict[str, Any]:
        line = self._responses.readline()
        if not line:
            self._stop()
            raise self._exit_error()
        return dict(json.loads(line))

    def _forward_log(self) -> None:
        with cast(IO[str], self._process.stderr) as log:
            for line in log:
                self._log.append(line)
                # A test runner may have closed the stream. The pipe must still be drained, or the server would block.
                with contextlib.suppress(ValueError, OSError):
                    sys.stderr.write(line)

    def _stop(self) -> int:
        with contextlib.suppress(BrokenPipeError):
            self._commands.close()
        # A process that the test has forked keeps the pipe open, and the server does not read it during a command.
        self._process.terminate()
        try:
            self._process.wait(_STOP_SECONDS)
        except subprocess.TimeoutExpired:
            self._process.kill()
        self._logger.join(_STOP_SECONDS)
        self._responses.close()
        return self._process.wait()

    def _exit_error(self) -> ZoologError:
        return ZoologError(f"zoolog exited with status {self._process.returncode}\n{''.join(self._log)}".rstrip())


def _installed_binary() -> Path:
    """The wheel installs the binary as a script, and the installer records where."""
    with contextlib.suppress(importlib.metadata.PackageNotFoundError):
        for file in importlib.metadata.files("zoolog") or ():
            if file.name == "zoolog":
                return Path(file.locate())
    raise ZoologError("the zoolog binary is not installed; install the wheel, or set ZOOLOG_BIN to the path of a binary")
