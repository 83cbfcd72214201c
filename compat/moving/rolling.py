"""An Apache ZooKeeper ensemble whose servers are replaced one at a time, and clients that check the guarantees meanwhile."""

import json
import socket
import subprocess
import tempfile
import threading
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from kazoo.client import KazooClient
from kazoo.exceptions import BadVersionError
from kazoo.recipe.lock import Lock

from harness import java, ports
from harness.node import Node
from harness.paths import jars
from harness.waiting import wait_until
from moving.clients import Worker
from moving.releases import CURRENT
from moving.servers import START_SECONDS, ZOOKEEPER_MAIN, ZooKeeperPlace, succeeded, zoolog
from security.authority import PASSWORD, Authority

CURATOR_JARS = "curator-5.9.0"
COUNTER = "/rolling/counter"
FENCE = "version-2/log.7fffffffffffffff"
WAIT_SECONDS = 150.0
# Curator gives up a session after one timeout without a connection, and a JVM starts slowly on a busy host.
LONG_SESSION_SECONDS = 100
SHORT_SESSION_SECONDS = 6


def srvr(port: int) -> str:
    """A server's response to `srvr`; empty if it gives none."""
    try:
        with socket.create_connection(("127.0.0.1", port), timeout=5) as connection:
            connection.sendall(b"srvr")
            return connection.makefile().read()
    except OSError:
        return ""


class Ensemble:
    """The servers 1 to `count` vote, and `observers` more follow. With `dynamic`, a dynamic configuration file lists them."""

    def __init__(
        self,
        count: int,
        observers: int = 0,
        settings: Mapping[str, object] | None = None,
        dynamic: bool = False,
        version: str = CURRENT,
    ):
        self.version = version
        ids = range(1, count + observers + 1)
        first = ports.block(3 * len(ids))
        members = {number: first + 3 * number - 2 for number in ids}
        self.places = {number: ZooKeeperPlace(port - 1, number, members, version) for number, port in members.items()}
        self.hosts = ",".join(place.address for place in self.places.values())
        self.java_options: list[str] = []
        # The user and group ID of the Apache servers, if they are not those of the tests.
        self.user: int | None = None
        self.overrides: dict[str, object] = {"clientPort": None, "clientPortAddress": None}
        roles = {number: "participant" if number <= count else "observer" for number in ids}
        entries = {f"server.{number}": f"127.0.0.1:{port}:{port + 1}:{roles[number]}" for number, port in members.items()}
        for number, place in self.places.items():
            place.configure({**entries, "peerType": roles[number], "maxClientCnxns": 0, **(settings or {})})
            if dynamic:
                listed = {f"server.{one}": f"{entries[f'server.{one}']};{self.places[one].address}" for one in ids}
                moved = {*entries, "clientPort", "clientPortAddress"}
                place.settings = {key: value for key, value in place.settings.items() if key not in moved}
                place.configure({"reconfigEnabled": "true", "dynamicConfigFile": place.write("zoo.cfg.dynamic", listed)})

    def start(self) -> "Ensemble":
        """Starts all Apache servers and waits until they serve."""
        for number in self.places:
            self.launch_apache(number)
        self.wait_serving(*self.places)
        return self

    def launch_apache(self, number: int) -> subprocess.Popen[bytes]:
        """Starts one Apache server without waiting."""
        place = self.places[number]
        line = java.command(place.jars, ZOOKEEPER_MAIN, place.file, options=self.java_options)
        with open(place.log, "ab") as log:
            process = subprocess.Popen(
                line, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=place.folder, user=self.user, group=self.user,
                extra_groups=None if self.user is None else [],
            )
        place.process = process
        return process

    def launch_zoolog(self, number: int) -> Node:
        """Starts one node without waiting."""
        return self.places[number].zoolog(settings=self.overrides)

    def stop(self, number: int, how: str = "stop") -> None:
        """Stops or kills the process that runs on a server."""
        place = self.places[number]
        if place.node is not None and place.node.process is not None:
            if how == "kill":
                place.node.kill()
            else:
                place.node.stop()
        if place.process is not None:
            place.end_apache(how)

    def replace(self, number: int, how: str = "stop") -> Node:
        """Replaces an Apache server with a node, and waits until the node reports a stage."""
        self.stop(number, how)
        node, place = self.launch_zoolog(number), self.places[number]
        wait_until(lambda: "Migration stage" in srvr(place.port) or not node.alive(), START_SECONDS, "a stage", every=0.1)
        assert node.alive(), node.said()
        return node

    def revert(self, number: int, how: str = "stop") -> str:
        """Replaces a node with an Apache server, without waiting for it. Returns the output of `zoolog revert`."""
        self.stop(number, how)
        overrides = [f"--override={key}={value}" for key, value in self.overrides.items() if value is not None]
        output = succeeded("revert", self.places[number].file, *overrides)
        self.launch_apache(number)
        return output

    def wait_serving(self, *numbers: int) -> None:
        """Waits until these servers serve clients."""
        for number in numbers:
            place = self.places[number]
            try:
                wait_until(lambda port=place.port: "Mode: " in srvr(port), WAIT_SECONDS, f"server {number} to serve", every=0.2)
            except AssertionError as error:
                raise AssertionError(f"{error}\n{place.node.said() if place.node else ''}") from None

    def leader(self) -> int:
        """Waits for a leader and returns its ID."""

        def leaders() -> list[int]:
            return [number for number, place in self.places.items() if "Mode: leader" in srvr(place.port)]

        return wait_until(leaders, WAIT_SECONDS, "a leader", every=0.2)[0]

    def leader_last(self) -> list[int]:
        """The order of a rolling procedure."""
        leader = self.leader()
        return sorted(self.places, key=lambda number: number == leader)

    def wait_stage(self, stage: str, is_safe: bool = True) -> dict[str, Any]:
        """Waits until `zoolog status` reports a stage, and returns its output."""

        def status() -> dict[str, Any] | None:
            facts = json.loads(zoolog("status", "--zk", self.hosts, "-o", "json").stdout)
            is_reached = facts.get("migration_stage", "").startswith(f"{stage}:") and facts["safe_to_continue"] == is_safe
            return facts if is_reached else None

        return wait_until(status, WAIT_SECONDS, f"the stage {stage}", every=0.5)

    def close(self) -> None:
        """Ends all processes and removes the directories."""
        for place in self.places.values():
            place.close()


def secure_quorum(directory: Path, *ensembles: Ensemble) -> None:
    """Configures sslQuorum and quorum SASL, with the same certificate and account everywhere."""
    authority, jaas = Authority(directory / "authority"), directory / "jaas.conf"
    module = "org.apache.zookeeper.server.auth.DigestLoginModule required"
    jaas.write_text(
        f'QuorumServer {{ {module} user_zk="secret"; }};\nQuorumLearner {{ {module} username="zk" password="secret"; }};\n'
    )
    settings = {
        "sslQuorum": "true",
        "ssl.quorum.keyStore.location": authority.sign("server"),
        "ssl.quorum.keyStore.password": PASSWORD,
        "ssl.quorum.trustStore.location": authority.file,
        **{f"quorum.auth.{key}": "true" for key in ("enableSasl", "learnerRequireSasl", "serverRequireSasl")},
    }
    for ensemble in ensembles:
        for place in ensemble.places.values():
            place.configure(settings)
        # Apache ZooKeeper rejects DIGEST-MD5 in its FIPS mode.
        ensemble.java_options = [f"-Djava.security.auth.login.config={jaas}", "-Dzookeeper.fips-mode=false"]
        ensemble.overrides["java.security.auth.login.config"] = jaas


def connect(hosts: str, timeout: float = LONG_SESSION_SECONDS) -> KazooClient:
    """A client that retries without limit."""
    retry = {"max_tries": -1, "max_delay": 0.2, "ignore_expire": False}
    # Apache's server does not respond while it starts, and kazoo gives each address an equal share of the timeout.
    addresses = ",".join([hosts] * max(1, int(timeout) // 8))
    client = KazooClient(hosts=addresses, timeout=timeout, connection_retry=retry, command_retry=retry)
    client.start(timeout=WAIT_SECONDS)
    return client


class CuratorLock(Lock):
    """A lock whose znodes have Curator's names, so that both libraries exclude each other."""

    _NODE_NAME = "-lock-"
    _EXCLUDE_NAMES = [_NODE_NAME]


class KazooCounter(Worker):
    """Increments the counter under the lock, like LockedCounter.java. It records the version and zxid of each write."""

    def __init__(self, client: KazooClient):
        super().__init__()
        self.client, self.lock, self.last_zxid = client, CuratorLock(client, "/rolling/lock"), 0
        self.thread.start()

    def step(self, number: int) -> None:
        """One increment."""
        client, data = self.client, f"kazoo {number}".encode()
        with self.lock:
            _, stat = client.retry(client.get, COUNTER)
            try:
                stat = client.retry(client.set, COUNTER, data, stat.version)
            except BadVersionError:
                found, stat = client.retry(client.get, COUNTER)
                assert found == data, "another client held the lock at the same time"
        assert client.last_zxid >= self.last_zxid, "the zxid went back"
        self.last_zxid = client.last_zxid
        self.acknowledged.append((stat.version, stat.mzxid))
        time.sleep(0.02)


class CuratorCounter:
    """The process of LockedCounter.java, and what it has printed."""

    def __init__(self, hosts: str, timeout: int):
        self.classes = tempfile.TemporaryDirectory(prefix="zoolog-curator-")
        source, options = Path(__file__).with_name("LockedCounter.java"), [f"-J{option}" for option in java.TOOL_OPTIONS]
        compiler = ["javac", *options, "-proc:none", "-cp", jars(CURATOR_JARS), "-d", self.classes.name, str(source)]
        subprocess.run(compiler, check=True, timeout=WAIT_SECONDS)
        line = java.command(CURATOR_JARS, "LockedCounter", hosts, timeout * 1000, class_path=[self.classes.name])
        self.process = subprocess.Popen(line, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.lines: list[list[str]] = []
        threading.Thread(target=self.read, daemon=True).start()

    def read(self) -> None:
        """Collects the output."""
        for line in self.process.stdout or ():
            self.lines.append(line.split())

    def numbers(self, kind: str) -> list[tuple[int, ...]]:
        """The numbers in the lines of one kind. Fails after an error."""
        lines = list(self.lines)
        errors = [" ".join(line) for line in lines if line[0] == "error"]
        assert not errors, f"Curator reports {errors}"
        return [tuple(map(int, line[1:])) for line in lines if line[0] == kind]

    def end(self) -> None:
        """Stops the writes."""
        print(file=self.process.stdin, flush=True)
        wait_until(lambda: self.numbers("stopped"), WAIT_SECONDS, "Curator to stop")

    def close(self) -> None:
        """Ends the process."""
        with self.process:
            self.process.kill()
        self.classes.cleanup()


class Workload:
    """Curator and kazoo share a lock and a counter, and watch the counter. More sessions hold a lock each."""

    def __init__(self, hosts: str, curator_timeout: int = LONG_SESSION_SECONDS):
        self.hosts = hosts
        self.sessions: list[tuple[KazooClient, int, str]] = []
        self.client = self.open_session(LONG_SESSION_SECONDS)
        self.client.create(COUNTER)
        self.client.create("/rolling/lock")
        self.seen: list[int] = []
        self.client.DataWatch(COUNTER, lambda _, stat: self.seen.append(stat.version))
        self.curator = CuratorCounter(hosts, curator_timeout)
        self.kazoo = KazooCounter(self.client)
        try:
            self.progress()
        except AssertionError:
            self.close()
            raise

    def open_session(self, timeout: float = SHORT_SESSION_SECONDS) -> KazooClient:
        """Opens a session that must keep its lock until the end."""
        client, path = connect(self.hosts, timeout), f"/rolling/held-{len(self.sessions)}"
        self.sessions.append((client, client.client_id[0], path))
        assert client.Lock(path).acquire(timeout=WAIT_SECONDS)
        return client

    def progress(self, count: int = 5) -> None:
        """Waits until both libraries have written `count` more times."""
        due = len(self.curator.numbers("wrote")) + count
        self.kazoo.progress(count)
        wait_until(lambda: len(self.curator.numbers("wrote")) >= due, WAIT_SECONDS, "more writes of Curator", every=0.1)

    def verify(self) -> None:
        """Stops the writes, and checks them, the watches and the sessions."""
        self.progress()
        self.kazoo.end()
        self.curator.end()
        client = self.client
        client.retry(client.sync, "/")
        last = client.retry(client.get, COUNTER)[1].version
        writes = sorted(self.kazoo.acknowledged + self.curator.numbers("wrote"))
        assert [version for version, _ in writes] == list(range(1, last + 1)), "a write was lost or repeated"
        zxids = [zxid for _, zxid in writes]
        assert zxids == sorted(set(zxids)), "the zxids went back"
        wait_until(lambda: self.seen[-1] == last and self.curator.numbers("saw")[-1] == (last,), WAIT_SECONDS, "the watches")
        assert self.seen == sorted(self.seen) and self.curator.numbers("saw") == sorted(self.curator.numbers("saw"))
        for holder, session, path in self.sessions:
            names = holder.retry(holder.get_children, path)
            owners = [holder.retry(holder.exists, f"{path}/{name}").ephemeralOwner for name in names]
            assert (holder.client_id[0], owners) == (session, [session]), f"the session that holds {path} has expired"

    def close(self) -> None:
        """Ends the clients."""
        self.kazoo.ending.set()
        self.curator.close()
        for client, _, _ in self.sessions:
            client.stop()
            client.close()
