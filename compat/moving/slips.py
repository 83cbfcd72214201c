"""One run of a migration procedure on a real ZooKeeper release, with one operator's slip. Each `slips_*.py` defines `PROCEDURES`.

A run passes if every step either is rejected with a clear message or loses nothing. After a rejection the procedure corrects the
slip and continues, so every run ends with a check of the clients.
"""

import contextlib
import importlib
import random
import subprocess
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Protocol, TypeVar

from kazoo.client import KazooClient
from kazoo.exceptions import BadVersionError

from harness.node import Node
from harness.waiting import wait_until
from moving.clients import Worker
from moving.releases import RELEASES, is_at_least
from moving.rolling import WAIT_SECONDS, Ensemble, connect


class Closable(Protocol):
    """What a run ends when it is over."""

    def close(self) -> None:
        """Ends it."""


Owned = TypeVar("Owned", bound=Closable)


class Counter(Worker):
    """Increments a counter under a lock, and records the version of each acknowledged write."""

    def __init__(self, client: KazooClient, path: str):
        super().__init__()
        self.client, self.path, self.lock = client, path, client.Lock(f"{path}-lock")
        self.thread.start()

    def step(self, number: int) -> None:
        """One increment."""
        client, data = self.client, f"{id(self)} {number}".encode()
        with self.lock:
            _, stat = client.retry(client.get, self.path)
            try:
                stat = client.retry(client.set, self.path, data, stat.version)
            except BadVersionError:
                found, stat = client.retry(client.get, self.path)
                assert found == data, "another client held the lock at the same time"
        self.acknowledged.append(stat.version)
        time.sleep(0.2)


class Clients:
    """One session holds a lock throughout, and another waits for it. Both also increment a counter under a second lock."""

    def __init__(self, hosts: str, root: str):
        self.path = f"{root}/counter"
        self.sessions = [connect(hosts), connect(hosts)]
        self.ids = [client.client_id[0] for client in self.sessions]
        holder, waiter = self.sessions
        holder.create(self.path, makepath=True)
        self.held, self.queue = holder.Lock(f"{root}/held"), f"{root}/held"
        assert self.held.acquire(timeout=WAIT_SECONDS)
        # The waiter would hold the lock as soon as it saw the holder's znode gone.
        self.holder_znode: list[object] = []
        waiter.DataWatch(f"{self.queue}/{self.held.node}", lambda _, stat: self.holder_znode.append(stat))
        self.counters = [Counter(client, self.path) for client in self.sessions]
        self.is_closed = False

    def progress(self, count: int = 2) -> None:
        """Waits until each session has written `count` more times."""
        for counter in self.counters:
            counter.progress(count)

    def move(self, hosts: str) -> None:
        """Changes the connect string, which takes effect at the next reconnect."""
        for client in self.sessions:
            client.set_hosts(",".join([hosts] * 12))

    def verify(self) -> None:
        """Stops the writes, and checks them, the lock and the sessions."""
        self.progress()
        for counter in self.counters:
            counter.end()
        client = self.sessions[0]
        client.retry(client.sync, "/")
        last = client.retry(client.get, self.path)[1].version
        versions = sorted(version for counter in self.counters for version in counter.acknowledged)
        assert versions == list(range(1, last + 1)), "a write was lost or repeated"
        assert None not in self.holder_znode, "the lock had two holders"
        assert client.retry(client.get_children, self.queue) == [self.held.node]
        assert [client.client_id[0] for client in self.sessions] == self.ids, "a session has expired"

    def close(self) -> None:
        """Ends the clients."""
        for counter in self.counters:
            counter.ending.set()
        for client in self.sessions:
            client.stop()
            client.close()
        self.is_closed = True


class Run:
    """What a procedure works with."""

    def __init__(self, case: "Case", seed: int):
        self.version, self.slip = case.version, case.slip
        self.random = random.Random(f"{seed} {case}")
        self.stack = contextlib.ExitStack()
        self.all_clients: list[Clients] = []

    def own(self, one: Owned) -> Owned:
        """Closes it at the end of the run."""
        return self.stack.enter_context(contextlib.closing(one))

    def ensemble(self, **options: Any) -> Ensemble:
        """Three servers of the run's release, not started yet."""
        return self.own(Ensemble(3, version=self.version, **options))

    def clients(self, hosts: str) -> Clients:
        """Starts clients, which are verified at the end unless they were closed."""
        clients = self.own(Clients(hosts, f"/clients-{len(self.all_clients)}"))
        self.all_clients.append(clients)
        clients.progress()
        return clients

    def refused(self, step: subprocess.CompletedProcess[str] | Node, text: str) -> None:
        """Checks that a command has failed, or that a node fails, with this text."""
        if isinstance(step, Node):
            wait_until(lambda: not step.alive(), WAIT_SECONDS, "the node to refuse", every=0.1)
            code, output = step.kill(), step.said()
        else:
            code, output = step.returncode, step.stdout + step.stderr
        assert code != 0 and text in output, f"expected a refusal with {text!r}, got {code}:\n{output}"

    def verify(self) -> None:
        """Checks the clients."""
        running = [clients for clients in self.all_clients if not clients.is_closed]
        assert running, "the procedure has left no clients"
        for clients in running:
            clients.verify()

    def close(self) -> None:
        """Ends all clients and servers."""
        self.stack.close()


@dataclass(frozen=True)
class Procedure:
    """A procedure of the manual. `perform` makes the slip `run.slip`, which is one of `slips`."""

    name: str
    perform: Callable[[Run], None]
    slips: Sequence[str]
    oldest: str = RELEASES[0]


@dataclass(frozen=True)
class Case:
    """A release, a procedure and a slip."""

    version: str
    procedure: str
    slip: str

    def __str__(self) -> str:
        """The form that SLIP_CASES takes."""
        return f"{self.version}/{self.procedure}/{self.slip}"


def procedures() -> dict[str, Procedure]:
    """The procedures of all `slips_*.py`, by name."""
    modules = [importlib.import_module(f"moving.{file.stem}") for file in sorted(Path(__file__).parent.glob("slips_*.py"))]
    return {procedure.name: procedure for module in modules for procedure in module.PROCEDURES}


def draw(seed: int) -> list[Case]:
    """One case for each release."""
    generator, cases = random.Random(seed), []
    for version in RELEASES:
        possible = [it for it in procedures().values() if is_at_least(version, it.oldest)]
        cases.append(generator.choice([Case(version, it.name, slip) for it in possible for slip in it.slips]))
    return cases
