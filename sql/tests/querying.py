"""Installs the two binaries together, and provides a user that queries a cluster with them."""

import json
import os
import re
import shutil
import subprocess
import uuid
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from harness.command import environment
from harness.node import Node
from harness.paths import ROOT, TOOLS, server_binary
from harness.waiting import wait_until

SEED = int(os.environ.get("ZOOLOG_SEED", "2181"))
TIMEOUT = 120.0
# Tests share their host with builds, which would starve a low-priority process.
EAGER = {"ZOOLOG_SQL_NICE": "0"}
# Few partitions of the coordinators' topics are quicker to create.
SMALL = {"offsets.topic.num.partitions": "3", "transaction.state.log.num.partitions": "3"}
HTTP = {"admin.enableServer": None, "admin.serverPort": "0", "admin.serverAddress": "127.0.0.1"}

POSTGRESQL = {"sql.listener": "127.0.0.1:0"}

Row = dict[str, Any]


@contextmanager
def installed(with_sql: bool = True) -> Iterator[Path]:
    """A `zoolog` in its own directory, with or without `zoolog-sql` next to it."""
    programs = {"zoolog": server_binary()}
    if with_sql:
        programs["zoolog-sql"] = Path(os.environ.get("ZOOLOG_SQL_BIN", ROOT / "sql/target/release/zoolog-sql"))
    with TemporaryDirectory(dir=TOOLS, prefix="installed-") as directory:
        for name, program in programs.items():
            try:
                os.link(program, Path(directory) / name)
            except OSError:
                shutil.copy(program, Path(directory) / name)
        yield Path(directory) / "zoolog"


def fresh(prefix: str = "t") -> str:
    """A name that no other test has."""
    return f"{prefix}_{uuid.uuid4().hex[:10]}"


def children(pid: int) -> dict[int, list[str]]:
    """The processes that a process has started, with their arguments."""
    found = {}
    for listing in Path(f"/proc/{pid}/task").glob("*/children"):
        try:
            for child in listing.read_text().split():
                found[int(child)] = Path(f"/proc/{child}/cmdline").read_text().split("\0")
        except OSError:
            continue
    return found


def child(pid: int | None, argument: str) -> int | None:
    """The process with this argument that a process has started."""
    return next((found for found, arguments in children(pid).items() if argument in arguments), None) if pid else None


def postgresql_port(node: Node) -> int:
    """The port of a node's `sql.listener`, once it is open."""
    return int(wait_until(lambda: re.findall(r"postgresql listening on \S+:(\d+)", node.said()), TIMEOUT)[-1])


@dataclass(frozen=True)
class Record:
    """A record to produce. A value that is not bytes is encoded as JSON."""

    value: Any
    key: bytes | str | None = None
    partition: int = -1
    time: int = 0
    headers: Any = None


@dataclass(frozen=True)
class QueryResult:
    """The events of a statement."""

    rows: list[Row]
    end: Row
    error: str | None
    code: int

    @staticmethod
    def of(lines: Iterable[bytes], code: int = 0) -> "QueryResult":
        """Parses lines of JSON."""
        events = [json.loads(line) for line in lines]
        last = events[-1] if events else {}
        return QueryResult([event["row"] for event in events if "row" in event], last.get("end", {}), last.get("error"), code)


class User:
    """A user with the command line and Kafka clients. `login` holds the clients' authentication settings."""

    def __init__(
        self, program: Path, kafka: str, zk: str | None, login: Mapping[str, str] | None = None, **variables: str
    ) -> None:
        self.program = program
        self.settings: dict[str, Any] = {"bootstrap.servers": kafka, "log_level": 0, **(login or {})}
        self.environment = environment({**EAGER, "ZOOLOG_KAFKA": kafka, **({"ZOOLOG_ZK": zk} if zk else {}), **variables})
        self.admin = AdminClient(self.settings)

    def run(self, *words: object, stdin: bytes = b"") -> subprocess.CompletedProcess[bytes]:
        """Runs a command to completion."""
        line = [str(self.program), *map(str, words)]
        return subprocess.run(line, input=stdin, env=self.environment, capture_output=True, timeout=TIMEOUT, check=False)

    def start(self, *words: object) -> subprocess.Popen[bytes]:
        """Starts a long-running command."""
        line = [str(self.program), *map(str, words)]
        return subprocess.Popen(line, env=self.environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE)

    def query(self, statement: str, *flags: object) -> QueryResult:
        """Runs a statement, which may fail."""
        done = self.run("sql", "-o", "events", *flags, statement)
        reply = QueryResult.of(done.stdout.splitlines(), done.returncode)
        return reply if reply.end or not done.returncode else QueryResult(reply.rows, {}, done.stderr.decode(), done.returncode)

    def __call__(self, statement: str, *flags: object) -> list[Row]:
        """All rows of a statement that succeeds."""
        reply = self.query(statement, "--max-rows", 0, "--max-seconds", 0, *flags)
        assert reply.code == 0, (statement, reply.error, reply.end)
        return reply.rows

    def refused(self, statement: str, *flags: object) -> str:
        """Why a statement fails."""
        reply = self.query(statement, *flags)
        assert reply.code in (1, 3) and reply.error, (statement, reply)
        return reply.error

    def topic(self, records: Iterable[Record] = (), partitions: int = 1, copies: int = 1, **producing: object) -> str:
        """A new topic with these records, which it keeps however old they are."""
        name = fresh()
        self.admin.create_topics([NewTopic(name, partitions, copies, config={"retention.ms": "-1"})])[name].result(TIMEOUT)
        self.write(name, records, **producing)
        return name

    def producer(self, **settings: object) -> Any:
        """An idempotent producer; `_` stands for `.` in the names of its settings."""
        own = {key.replace("_", "."): value for key, value in settings.items()}
        return Producer({**self.settings, "enable.idempotence": True, "queue.buffering.max.messages": 0, **own})

    def write(self, topic: str, records: Iterable[Record], producer: Any = None, **settings: object) -> None:
        """Returns when all are acknowledged."""
        producer, failures = self.producer(**settings) if producer is None else producer, []
        for record in records:
            value = record.value if isinstance(record.value, bytes | None) else json.dumps(record.value).encode()
            producer.produce(
                topic,
                value,
                record.key,
                record.partition,
                lambda error, _: failures.append(error) if error else None,
                timestamp=record.time,
                headers=record.headers or [],
            )
        assert producer.flush(TIMEOUT) == 0 and not failures, failures[:3]

    def read(self, topic: str) -> list[Any]:
        """The committed records of a topic, read by an independent consumer."""
        settings = {**self.settings, "group.id": fresh(), "enable.partition.eof": True, "enable.auto.commit": False}
        consumer: Any = Consumer(settings | {"fetch.wait.max.ms": 10})
        left = set(consumer.list_topics(topic, TIMEOUT).topics[topic].partitions)
        consumer.assign([TopicPartition(topic, partition, -2) for partition in left])
        messages = []
        while left:
            message = consumer.poll(TIMEOUT)
            if not message.error():
                messages.append(message)
            elif message.error().code() == KafkaError._PARTITION_EOF:
                left.discard(message.partition())
        consumer.close()
        return messages

    def values(self, topic: str) -> list[Row]:
        """The committed values of a topic."""
        return [json.loads(message.value()) for message in self.read(topic)]

    def compacted(self, topic: str) -> dict[bytes, bytes]:
        """The keys and values that compaction would leave."""
        last = {message.key(): message.value() for message in self.read(topic)}
        return {key: value for key, value in last.items() if value is not None}

    def latest(self, topic: str) -> list[Row]:
        """The rows of a table."""
        return list(map(json.loads, self.compacted(topic).values()))

    def state(self, job: str) -> dict[bytes, bytes]:
        """The current state records of a job."""
        return self.compacted(f"_sql-{job}-state")

    def job(self, name: str) -> Row:
        """The row of SHOW JOBS; empty while the cluster is unavailable."""
        return next((row for row in self.query("SHOW JOBS").rows if row["job"] == name), {})

    def until(self, name: str, **wanted: object) -> Row:
        """Waits until a job has these values. Strings match as substrings."""
        seen: list[Row] = [{}]

        def fits() -> bool:
            seen[0] = row = self.job(name)
            return all(it in row.get(key, "") if isinstance(it, str) else it == row.get(key) for key, it in wanted.items())

        try:
            wait_until(fits, TIMEOUT, every=0.3)
        except AssertionError:
            raise AssertionError(f"{name} is not {wanted}, but {seen[0]}") from None
        return seen[0]

    def caught_up(self, name: str) -> Row:
        """Waits until a job has committed all of its input."""
        return self.until(name, state="running", lag=0)
