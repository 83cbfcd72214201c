"""`python -m manual.runbooks`: follows the runbooks on the nodes of docs/operating/secured-cluster.md, under load.

Each function causes one incident, runs every command of its runbook, and checks the result. test_secured_cluster.py runs this
module by `unshare --map-root-user --net --mount`, so that the ports are free and each node can have a small disk.
"""

import contextlib
import json
import re
import ssl
import subprocess
import tempfile
import threading
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition
from kazoo.client import KazooClient
from kazoo.exceptions import KazooException

from harness.paths import ROOT
from harness.waiting import wait_until
from manual import pages
from manual.__main__ import raise_loopback
from manual.terminal import Terminal

COMMANDS_MAX = 5
SECONDS = 120.0
GROUP, TOPIC, POISON = "shop.billing", "shop.orders", 41


class Runbook:
    """The commands of one section, to be run in their order."""

    def __init__(self, terminal: Terminal, title: str) -> None:
        sections = (ROOT / "docs/operating/runbooks.md").read_text(encoding="utf-8").split("\n## ")
        (section,) = (text for text in sections if text.startswith(title + "\n"))
        self.terminal = terminal
        self.lines = [step.line for step in pages.steps(section) if isinstance(step, pages.Command)]
        assert len(self.lines) <= COMMANDS_MAX

    def run(self, code: int = 0) -> str:
        """The output of the next command, which must exit with `code`."""
        line = self.lines.pop(0)
        return self.terminal.run(f"{{ {line}; }}; test $? = {code}" if code else line)


@contextlib.contextmanager
def repeating(action: Callable[[], object], pause: float = 0.05) -> Iterator[None]:
    """Calls `action` in a thread until the block ends."""
    stop = threading.Event()

    def repeat() -> None:
        while not stop.wait(pause):
            action()

    thread = threading.Thread(target=repeat, daemon=True)
    thread.start()
    try:
        yield
        assert thread.is_alive()
    finally:
        stop.set()
        thread.join(SECONDS)


class Team:
    """The applications of the user `shop`, and the administrator's view of them."""

    def __init__(self, terminal: Terminal) -> None:
        self.terminal = terminal
        self.password = (terminal.folder / "shop.password").read_text(encoding="utf-8").strip()
        self.ca = str(terminal.folder / "trial/ca.pem")
        self.settings: dict[str, Any] = {
            "bootstrap.servers": "localhost:9092,localhost:9102", "security.protocol": "SASL_SSL", "ssl.ca.location": self.ca,
            "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "shop", "sasl.password": self.password, "log_level": 0}
        self.acknowledged: list[str] = []
        self.znode_writes = 0

    def json(self, words: str) -> Any:
        """The result of an administrator's command."""
        return json.loads(self.terminal.run(f"zoolog {words} -o json 2>/dev/null"))

    @contextlib.contextmanager
    def load(self) -> Iterator[None]:
        """Produces records and writes a znode throughout. Afterwards, every acknowledged record must be readable."""
        self.terminal.run("zoolog topic create shop.payments --partitions 3")
        producer = Producer(self.settings | {"client.id": "payments", "enable.idempotence": True})
        zookeeper = KazooClient(
            "localhost:2281,localhost:2291", use_ssl=True, ca=self.ca,
            sasl_options={"mechanism": "DIGEST-MD5", "username": "shop", "password": self.password})
        zookeeper.start(SECONDS)
        numbers = iter(range(1 << 30))

        def delivered(error: KafkaError | None, message: Message) -> None:
            if not error:
                self.acknowledged.append((message.value() or b"").decode())

        def produce() -> None:
            producer.produce("shop.payments", str(next(numbers)).encode(), on_delivery=delivered)
            producer.poll(0)

        def write_znode() -> None:
            with contextlib.suppress(KazooException):
                zookeeper.set("/shop/currency", b"EUR")
                self.znode_writes += 1

        with repeating(produce), repeating(write_znode):
            yield
        zookeeper.stop()
        assert producer.flush(SECONDS) == 0
        assert len(self.acknowledged) == next(numbers)
        stored = subprocess.check_output(["zoolog", "read", "shop.payments"], env=self.terminal.environment, text=True)
        assert sorted(stored.split()) == sorted(self.acknowledged)

    def wait_for_progress(self) -> None:
        """Waits until the load has had further writes acknowledged by both protocols."""
        records, znodes = len(self.acknowledged), self.znode_writes
        wait_until(lambda: len(self.acknowledged) > records + 10 and self.znode_writes > znodes, SECONDS, "progress of the load")

    @contextlib.contextmanager
    def consumer(self) -> Iterator[Consumer]:
        """A member of the group."""
        options = {"group.id": GROUP, "auto.offset.reset": "earliest", "enable.auto.commit": False}
        with contextlib.closing(Consumer(self.settings | options)) as consumer:
            consumer.subscribe([TOPIC])
            yield consumer


def next_record(consumer: Consumer) -> Message:
    """The next record of partition 0."""
    while True:
        message = consumer.poll(SECONDS)
        assert message is not None and not message.error()
        if message.partition() == 0:
            return message


def stuck_group(book: Runbook, team: Team) -> None:
    """A consumer keeps committing the offset of a record that it cannot process."""
    team.terminal.run(f"seq 100 | zoolog write {TOPIC} --partition 0")
    with team.consumer() as consumer:
        while (poison := next_record(consumer)).offset() != POISON:
            pass

        def commit() -> Any:
            consumer.commit(offsets=[TopicPartition(TOPIC, 0, POISON)], asynchronous=False)
            return team.json(f"group show {GROUP}")["partitions"][0]

        assert commit() == commit()
        assert "UNCHANGED-SINCE" in book.run()
        book.run()
        assert "stop its consumers" in team.terminal.run(f"! {book.lines[0]}")
    book.run()
    with team.consumer() as consumer:
        assert next_record(consumer).offset() == POISON + 1
    book.run()
    assert team.json("read shop.dead-letters")["value"].encode() == poison.value()


def flood(book: Runbook, team: Team) -> None:
    """One of two producers of the same user writes far more than the other."""
    team.terminal.run("zoolog topic create shop.imports --partitions 3")
    importer = Producer(team.settings | {"client.id": "importer"})

    def produce() -> None:
        importer.produce("shop.imports", bytes(100_000))
        importer.flush(0.2)

    def is_throttled() -> bool:
        return any(row["throttle_ms"] for row in team.json("client list --interval 1"))

    with repeating(produce):
        wait_until(lambda: team.json("client list --interval 1")[0]["client_id"] == "importer", SECONDS, "the flood")
        first = book.run().splitlines()[1].split()
        assert first[:3] == ["kafka", "shop", "importer"] and first[-1] == "shop.imports"
        book.run()
        wait_until(is_throttled, SECONDS, "throttling")
        assert "importer" in book.run().splitlines()[1]
        rows = team.json("client list")
        assert {row["client_id"] for row in rows if row["throttle_ms"]} == {"importer"}
        assert ("zookeeper", "shop") in {(row["protocol"], row["user"]) for row in rows}
        team.wait_for_progress()
        book.run()
    importer.purge()


def full_disk(book: Runbook, team: Team) -> None:
    """A topic whose partitions have one segment each fills all three disks."""
    team.terminal.run("zoolog topic create shop.clicks --partitions 3")
    producer = Producer(team.settings | {"message.timeout.ms": 5_000})

    def is_full() -> bool:
        for number in range(18):
            producer.produce("shop.clicks", bytes(900_000), partition=number % 3)
        producer.flush(SECONDS)
        return "is full" in team.terminal.run("zoolog status || true")

    def stored_bytes(node: int) -> int:
        return sum(path.stat().st_size for path in team.terminal.folder.glob(f"trial/node{node}/data/shop.clicks-*/*.log"))

    wait_until(is_full, 2 * SECONDS, "a full disk")
    full = [int(node) for node in re.findall(r"the disk of node (\d) is full", book.run(1))]
    assert full and "shop.clicks" in book.run()
    # The page says that these free nothing.
    team.terminal.run("zoolog topic delete-records shop.clicks --before -1 --yes")
    team.terminal.run("zoolog topic set shop.clicks retention.bytes=1MiB --yes")
    assert "is full" in team.terminal.run("! zoolog status")
    book.run()
    book.run()
    assert [stored_bytes(node) for node in full] == [0] * len(full)
    team.wait_for_progress()
    book.run()


def mount_empty_disk(data: Path) -> None:
    """Gives a node a small disk."""
    data.mkdir(exist_ok=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=90m", "tmpfs", data], check=True)


def lost_disk(book: Runbook, team: Team) -> None:
    """Node 3 crashes, and gets an empty disk."""
    terminal = team.terminal
    terminal.servers.pop().kill()
    subprocess.run(["umount", terminal.folder / "trial/node3/data"], check=True)
    team.wait_for_progress()
    assert "node 3" in book.run(1)
    mount_empty_disk(terminal.folder / "trial/node3/data")
    terminal.start(book.lines.pop(0))
    book.run()
    assert book.run() == ""
    # The new disk must have everything, because the cluster now depends on it.
    terminal.servers.pop(0).kill()
    team.wait_for_progress()
    terminal.start("zoolog serve trial/node1/zoolog.properties")
    terminal.run("zoolog status --wait")


def replay(book: Runbook, team: Team) -> None:
    """The group reads the last hour again, but not an older record."""
    producer = Producer(team.settings)
    team.terminal.run(f"zoolog topic delete-records {TOPIC} --before end --yes")
    producer.produce(TOPIC, b"old", partition=0, timestamp=1_000_000_000_000)
    producer.produce(TOPIC, b"recent", partition=0)
    assert producer.flush(SECONDS) == 0
    team.terminal.run(f"zoolog group seek {GROUP} end {TOPIC}")
    preview = book.run()
    assert team.json(f"group show {GROUP}")["lag"] == 0
    assert book.run() == preview
    with team.consumer() as consumer:
        assert next_record(consumer).value() == b"recent"
    book.run()


INCIDENTS = {
    "A group is stuck": stuck_group, "A client floods the cluster": flood, "A disk is full": full_disk,
    "A node has lost its disk": lost_disk, "Replay records": replay,
}


def start_cluster(terminal: Terminal) -> None:
    """Follows the page about the secured cluster up to its Ctrl-C."""
    for step in pages.read(ROOT / "docs/operating/secured-cluster.md"):
        match step:
            case pages.File():
                (terminal.folder / step.name).write_text(step.content, encoding="utf-8")
            case pages.Command(server=str(line)):
                mount_empty_disk((terminal.folder / step.words[-1]).with_name("data"))
                terminal.start(line)
            case pages.Command():
                terminal.run(step.line)


def check_ports(team: Team) -> None:
    """No port serves a client without credentials, and the administrator's password opens the console."""
    run = team.terminal.run
    for words in ("topic list --kafka localhost:9092", "topic list --kafka localhost:9093", "ls / --zk localhost:2281"):
        for tls in ("", "--ca trial/ca.pem"):
            run(f"! zoolog {words} {tls} --timeout 2")

    def status(url: str, body: object = None, token: str = "") -> tuple[int, Any]:
        headers = {"Content-Type": "application/json"} | ({"Authorization": f"Bearer {token}"} if token else {})
        request = urllib.request.Request(url, None if body is None else json.dumps(body).encode(), headers)
        try:
            with urllib.request.urlopen(request, context=ssl.create_default_context(cafile=team.ca)) as response:
                return response.status, json.load(response)
        except urllib.error.HTTPError as error:
            return error.code, None

    console = "https://localhost:8080/console/api/"
    assert status("https://localhost:8081/subjects")[0] == status(console + "clients", {})[0] == 401
    password = (team.terminal.folder / "trial/admin.password").read_text(encoding="utf-8").strip()
    token = status(console + "login", {"name": "admin", "password": password, "digest": False})[1]["token"]
    assert status(console + "znode", {"path": "/shop/currency"}, token)[0] == 200
    assert status(console + "clients", {}, token)[1]["warnings"] == []


def add_node(team: Team) -> None:
    """A fourth host joins as an observer."""
    team.terminal.run("zoolog init trial localhost localhost localhost localhost")
    team.terminal.start("zoolog serve trial/node4/zoolog.properties")
    team.terminal.run("zoolog status --wait")
    assert team.json("node list")[-1]["role"] == "observer"
    assert "missing" not in team.terminal.run("zoolog client list --interval 1")


def main() -> None:
    """Runs all runbooks on one cluster."""
    raise_loopback()
    assert (ROOT / "docs/operating/runbooks.md").read_text(encoding="utf-8").count("\n## ") == len(INCIDENTS)
    with tempfile.TemporaryDirectory(prefix="zoolog-runbooks-") as directory:
        subprocess.run(["mount", "-t", "tmpfs", "tmpfs", directory], check=True)
        terminal = Terminal(Path(directory))
        try:
            start_cluster(terminal)
            team = Team(terminal)
            check_ports(team)
            with team.load():
                for title, incident in INCIDENTS.items():
                    book = Runbook(terminal, title)
                    incident(book, team)
                    assert not book.lines, book.lines
                    team.wait_for_progress()
                add_node(team)
            terminal.stop()
        finally:
            terminal.close()
            subprocess.run(["umount", "--lazy", directory], check=True)


if __name__ == "__main__":
    main()
