"""The examples of docs/using/kafka-connect.md deliver every row exactly once, although the worker is killed."""

import json
import os
import re
import signal
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import Consumer, TopicPartition

from connect import postgres
from harness import ports, topics
from harness.cluster import Cluster
from harness.command import environment
from harness.node import from_environment
from harness.paths import ROOT, TOOLS, server_binary
from harness.waiting import wait_until

pytestmark = [
    pytest.mark.long, pytest.mark.timeout(1800), pytest.mark.skipif(bool(from_environment()), reason="starts its own nodes"),
]

PAGE = (ROOT / "docs/using/kafka-connect.md").read_text()
PYICEBERG = TOOLS / "pyiceberg"
CHANGES = "shop.public.orders"
TIMEOUT = 480


def block(text):
    """The page's only code block that contains a text."""
    [found] = [body for body in re.findall(r"^```\w+\n(.*?)^```", PAGE, re.MULTILINE | re.DOTALL) if text in body]
    return found


class Reader:
    """Follows the page in a directory that has the installed jars."""

    def __init__(self, directory, kafka):
        self.directory, self.kafka, self.worker = directory, kafka, None
        self.rest = f"127.0.0.1:{ports.block(1)}"
        self.replacements = {"localhost:9092": kafka, "localhost:8083": self.rest, "/tmp/lake": str(directory / "lake")}
        (directory / "bin").mkdir()
        (directory / "bin/zoolog").symlink_to(server_binary())
        path = f"{directory / 'bin'}:{os.environ['PATH']}"
        self.variables = environment({"PATH": path, "ZOOLOG_KAFKA": kafka, "no_proxy": "*"})
        (directory / "worker.properties").write_text(self.adapted("# worker.properties"))

    def adapted(self, text):
        pattern = "|".join(map(re.escape, self.replacements))
        return re.sub(pattern, lambda match: self.replacements[match[0]], block(text))

    def shell(self, script, check=True):
        command = ["sh", "-ec", script]
        done = subprocess.run(command, cwd=self.directory, env=self.variables, capture_output=True, text=True, check=False)
        assert not check or done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def run(self, text):
        return self.shell(self.adapted(text))

    def start_worker(self):
        self.worker = subprocess.Popen(["sh", "-c", f"exec {block('connect.sh worker')}"], cwd=self.directory, env=self.variables)

        def is_healthy():
            assert self.worker.poll() is None, "the worker has exited"
            return '"status":"healthy"' in self.shell(f"curl {self.rest}/health", check=False)

        wait_until(is_healthy, TIMEOUT, "the worker", every=1)

    def wait_until(self, condition, what):
        def is_met():
            status = self.shell(f"curl '{self.rest}/connectors?expand=status'")
            assert "FAILED" not in status, status
            return condition()

        wait_until(is_met, TIMEOUT, what, every=1)

    def kill_worker(self):
        if self.worker:
            self.worker.kill()
            self.worker.wait()


@pytest.fixture(scope="module")
def installed(tmp_path_factory):
    directory = tmp_path_factory.mktemp("installed")
    (directory / "examples").symlink_to(ROOT / "examples")
    subprocess.run(["sh", "-ec", block("connect.sh install")], cwd=directory, check=True)
    return directory


@pytest.fixture
def reader(installed, tmp_path):
    for entry in installed.iterdir():
        (tmp_path / entry.name).symlink_to(entry)
    with Cluster(3) as cluster:
        reader = Reader(tmp_path, cluster.kafka)
        try:
            reader.start_worker()
            yield reader
        finally:
            reader.kill_worker()


class Changes:
    """Reads the operation and the row ID of Debezium's records at one isolation level."""

    def __init__(self, kafka, isolation):
        self.consumer = Consumer(
            {"bootstrap.servers": kafka, "group.id": "test", "enable.auto.commit": False, "isolation.level": isolation})
        self.consumer.assign([TopicPartition(CHANGES, 0, 0)])
        self.seen = []

    def poll(self, timeout=0.2, limit=100_000):
        for record in self.consumer.consume(limit, timeout):
            if not record.error() and record.value():
                change = json.loads(record.value())
                self.seen.append((change["op"], (change["after"] or change["before"])["id"]))
        return self.seen

    def close(self):
        self.consumer.close()


def test_debezium_delivers_each_change_once_although_the_worker_is_killed_in_a_transaction(reader):
    with closing(postgres.Postgres()) as database:
        database.wait_ready()
        reader.replacements |= {"5432": str(database.port), "psql ": f"{postgres.binaries() / 'psql'} "}
        reader.run("CREATE TABLE orders")
        reader.run("connectors/orders/config")
        reader.wait_until(lambda: "pears" in reader.shell(block("zoolog read shop"), check=False), "the snapshot")
        expected = [("r", 1), ("r", 2)]

        def insert(transactions, rows):
            first = len(expected) + 1
            database.execute(*[f"INSERT INTO orders (item) SELECT 'plums' FROM generate_series(1, {rows})"] * transactions)
            expected.extend(("c", number) for number in range(first, first + transactions * rows))

        with closing(Changes(reader.kafka, "read_committed")) as committed, \
                closing(Changes(reader.kafka, "read_uncommitted")) as written:
            insert(1, 1)
            reader.wait_until(lambda: len(committed.poll()) >= len(expected), "the first change")

            def is_killed_in_a_transaction():
                insert(10, 300)
                before = len(written.poll())
                wait_until(lambda: len(written.poll(0.01, 1)) > before or len(written.seen) >= len(expected), TIMEOUT, "a record")
                reader.worker.send_signal(signal.SIGSTOP)
                if len(written.poll(2)) > len(committed.poll(2)):
                    reader.kill_worker()
                    return True
                reader.worker.send_signal(signal.SIGCONT)
                return False

            wait_until(is_killed_in_a_transaction, TIMEOUT, "an open transaction")
            insert(10, 10)
            database.execute("UPDATE orders SET item = 'figs' WHERE id = 1", "DELETE FROM orders WHERE id = 2")
            expected += [("u", 1), ("d", 2)]
            reader.start_worker()
            reader.wait_until(lambda: expected[-1] in committed.poll() and expected[-1] in written.poll(), "the last change")
            assert committed.seen == expected
            assert len(written.seen) > len(expected), "the open transaction was aborted, and its records were written again"


@pytest.fixture
def pyiceberg():
    """PyArrow is large, so these packages are not part of the common environment."""
    requirements, stamp = Path(__file__).with_name("requirements.txt"), PYICEBERG / "installed.txt"
    if not stamp.exists() or stamp.read_text() != requirements.read_text():
        options = ["--quiet", "--no-compile", "--upgrade", "--target", PYICEBERG, "-r", requirements]
        subprocess.run([sys.executable, "-m", "pip", "install", *options], check=True)
        stamp.write_text(requirements.read_text())


def test_the_iceberg_sink_writes_each_record_once_although_the_worker_is_killed(pyiceberg, reader):
    (reader.directory / "read.py").write_text(reader.adapted("load_catalog"))

    def commits():
        return list(reader.directory.glob("lake/shop/visits/metadata/snap-*.avro"))

    def wait_for_rows(expected, before):
        def rows():
            return reader.shell(f"PYTHONPATH={PYICEBERG} {sys.executable} read.py", check=False).splitlines()

        # Each commit to the table writes a manifest list. Starting pyiceberg is too slow for polling before that.
        reader.wait_until(lambda: len(commits()) > before, "a commit")
        reader.wait_until(lambda: set(expected) <= set(rows()), f"{len(expected)} rows")
        assert sorted(rows()) == sorted(expected)

    def write(numbers):
        records = [(None, json.dumps({"id": number, "page": "checkout"})) for number in numbers]
        topics.produce(reader.kafka, "visits", records, enable_idempotence=True)
        return [f"{number} checkout" for number in numbers]

    reader.run("zoolog write visits")
    reader.run("connectors/visits/config")
    expected = block("1 home").splitlines()
    wait_for_rows(expected, 0)

    expected += write(range(3, 100))
    reader.kill_worker()
    expected += write(range(100, 200))
    before = len(commits())
    reader.start_worker()
    wait_for_rows(expected, before)
