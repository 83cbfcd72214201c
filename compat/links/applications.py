"""Java and librdkafka clients that move between two clusters, and the checks of what they wrote and read.

A client is named LIBRARY-ROLE. A `producer` writes numbered records to `input`. `classic` and `consumer` read them in the
group with that name and protocol. A `pipeline` copies them in transactions, and `streams` counts them, each into the topic
with its own name. `recovering` is a pipeline that works around librdkafka's faults after a broker failure; see README.md.
"""

import subprocess
import tempfile
import threading
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from harness import java
from harness.paths import jars
from harness.waiting import wait_until

SECONDS = 180.0
PARTITIONS = 4
JARS = "streams-4.3.1"
# Closing an idle connection makes librdkafka resume a stalled lookup of the group coordinator.
CLOSE_IDLE = {"connections.max.idle.ms": 5000}


def read_committed(servers: str, topic: str) -> list[Any]:
    """The committed records of a topic, by partition and offset."""
    records, ended = [], set[int | None]()
    settings = {"bootstrap.servers": servers, "group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True}
    with closing(Consumer(settings | {"fetch.wait.max.ms": 20})) as consumer:
        consumer.assign([TopicPartition(topic, it, OFFSET_BEGINNING) for it in range(PARTITIONS)])
        while len(ended) < PARTITIONS:
            record = consumer.poll(SECONDS)
            assert record is not None, f"{topic} cannot be read"
            if error := record.error():
                assert error.code() == KafkaError._PARTITION_EOF, error
                ended.add(record.partition())
            else:
                records.append(record)
    return sorted(records, key=lambda it: (it.partition(), it.offset()))


def describe(record: Any) -> str:
    """A record as it appears in events."""
    return f"{record.partition()} {record.offset()} {record.value().decode()}"


class Librdkafka(threading.Thread):
    """One run of a client, with the same events as MovingClients.java."""

    def __init__(self, name: str, servers: str, number: int, events: dict[str, list[str]]) -> None:
        super().__init__(name=name, daemon=True)
        self.settings: dict[str, Any] = {"bootstrap.servers": servers, "client.id": name}
        self.role, self.number, self.events, self.stopping = name.split("-")[1], number, events, threading.Event()
        self.start()

    def run(self) -> None:
        """Runs until the client is stopped or fails."""
        try:
            {"producer": self._produce, "pipeline": self._copy, "recovering": self._copy}.get(self.role, self._consume)()
        except (KafkaException, AssertionError) as error:
            self.events["error"].append(repr(error))
        self.events["stopped"].append("")

    def _consumer(self, settings: dict[str, Any]) -> Any:
        def note(*_: object) -> None:
            self.events["rebalance"].append("")

        consumer = Consumer(self.settings | settings | {"auto.offset.reset": "earliest"})
        consumer.subscribe(["input"], on_assign=note, on_revoke=note)
        return closing(consumer)

    def _note(self, error: object, record: Any) -> None:
        self.events["error" if error else "progress"].append(str(error or describe(record)))

    def _produce(self) -> None:
        producer, count = Producer(self.settings | {"enable.idempotence": True}), 0
        while not self.stopping.wait(0.1):
            partition = count % PARTITIONS
            producer.produce("input", f"{self.number}:{count}", str(partition), partition, on_delivery=self._note)
            producer.poll(0)
            count += 1
        assert producer.flush(SECONDS) == 0

    def _consume(self) -> None:
        with self._consumer({"group.id": self.role, "group.protocol": self.role, "auto.commit.interval.ms": 500}) as consumer:
            while not self.stopping.is_set():
                if (record := consumer.poll(0.1)) is not None:
                    self._note(record.error(), record)

    def _copy(self) -> None:
        producer = Producer(self.settings | {"transactional.id": self.name} | (CLOSE_IDLE if self.role == "recovering" else {}))
        producer.init_transactions(SECONDS)
        with self._consumer({"group.id": self.name, "enable.auto.commit": False}) as consumer:
            while not self.stopping.is_set():
                if records := consumer.consume(1000, 0.1):
                    while not self._transact(producer, consumer, records):
                        producer.abort_transaction(SECONDS)
                    self.events["progress"].append("")

    def _transact(self, producer: Any, consumer: Any, records: list[Any]) -> bool:
        """Returns false if the transaction must be aborted and repeated."""
        producer.begin_transaction()
        for record in records:
            assert not record.error(), record.error()
            producer.produce(self.name, record.value(), record.key(), record.partition())
        ends = {it.partition(): TopicPartition("input", it.partition(), it.offset() + 1) for it in records}
        try:
            producer.send_offsets_to_transaction(list(ends.values()), consumer.consumer_group_metadata(), SECONDS)
        except KafkaException as error:
            if self.role == "recovering" and error.args[0].name() == "_DESTROY_BROKER":
                return False
            raise
        time.sleep(0.3)
        producer.commit_transaction(SECONDS)
        return True


class Applications:
    """The clients with these names. They start at `servers`, where their topics are created."""

    def __init__(self, servers: str, names: list[str]) -> None:
        self.names, self.runs = names, 0
        self.events: dict[str, dict[str, list[str]]] = {name: defaultdict(list) for name in names}
        self.threads: dict[str, Librdkafka] = {}
        self.transactional = self.in_roles("pipeline", "recovering", "streams")
        self.topics = ["input", *self.transactional]
        admin = AdminClient({"bootstrap.servers": servers})
        for created in admin.create_topics([NewTopic(it, PARTITIONS) for it in self.topics]).values():
            created.result(SECONDS)
        self.directory = tempfile.TemporaryDirectory(prefix="zoolog-applications-")
        self.jvm: Any = self._start_jvm() if any(name.startswith("java") for name in names) else None
        for name in names:
            self.start(name, servers)

    def _start_jvm(self) -> subprocess.Popen[str]:
        directory, options = self.directory.name, [f"-J{option}" for option in java.TOOL_OPTIONS]
        source = Path(__file__).with_name("MovingClients.java")
        subprocess.run(["javac", *options, "-proc:none", "-cp", jars(JARS), "-d", directory, source], check=True, timeout=SECONDS)
        quiet = ["-Dorg.slf4j.simpleLogger.defaultLogLevel=error"]
        line = java.command(JARS, "MovingClients", directory, options=quiet, class_path=[directory])
        process = subprocess.Popen(line, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

        def collect() -> None:
            for event in process.stdout or ():
                name, kind, rest = f"{event.strip()}  ".split(" ", 2)
                if name in self.events:
                    self.events[name][kind].append(rest.strip())

        threading.Thread(target=collect, daemon=True).start()
        return process

    def in_roles(self, *roles: str) -> list[str]:
        """The names of the clients with these roles."""
        return [name for name in self.names if name.split("-")[1] in roles]

    def start(self, name: str, servers: str) -> None:
        """Starts a client without waiting."""
        self.runs += 1
        self.events[name]["stopped"].clear()
        if name.startswith("java"):
            print("start", name.split("-")[1], servers, self.runs, file=self.jvm.stdin, flush=True)
        else:
            self.threads[name] = Librdkafka(name, servers, self.runs, self.events[name])

    def stop(self, *names: str) -> None:
        """Closes clients in order to restart or end them."""
        for name in names:
            if name.startswith("java"):
                print("stop", name.split("-")[1], file=self.jvm.stdin, flush=True)
            else:
                self.threads[name].stopping.set()
        wait_until(lambda: all(self.events[name]["stopped"] for name in names), SECONDS, f"{names} to stop")

    def move(self, servers: str, *names: str) -> None:
        """Restarts clients with another bootstrap address, one at a time."""
        for name in names:
            self.stop(name)
            self.start(name, servers)
            self.progress()

    def restart_transactional(self, servers: str) -> None:
        """Restarts the transactional clients after a step that is documented to fence them."""
        self.stop(*self.transactional)
        for name in self.transactional:
            self.events[name]["error"].clear()
            self.start(name, servers)
        self.progress()

    def counts(self, kind: str) -> dict[str, int]:
        """The number of events of one kind, by client. Fails if a client has seen an error."""
        errors = {name: events["error"][:3] for name, events in self.events.items() if events["error"]}
        assert not errors, errors
        return {name: len(events[kind]) for name, events in self.events.items()}

    def progress(self, steps: int = 2) -> None:
        """Waits until every client has made progress."""
        for name, before in self.counts("progress").items():
            wait_until(lambda it=name, due=before + steps: self.counts("progress")[it] >= due,
                       SECONDS, f"progress of {name}", 0.1)

    @contextmanager
    def undisturbed(self) -> Iterator[None]:
        """No group may rebalance or read a record twice within the block, or in the heartbeat interval after it."""
        self.progress()
        rebalances, positions = self.counts("rebalance"), self.counts("progress")
        yield
        time.sleep(3.5)
        self.progress()
        assert self.counts("rebalance") == rebalances
        for name in self.in_roles("classic", "consumer"):
            read = self.events[name]["progress"][positions[name]:]
            assert len(read) == len(set(read)), f"{name} has read a record twice"

    def verify(self, servers: str) -> None:
        """Stops the clients. Each acknowledged record must exist once, in order, at its offset, and be processed exactly once."""
        self.progress()
        self.stop(*self.in_roles("producer"))
        self.counts("error")
        acknowledged = [event.split() for name in self.in_roles("producer") for event in self.events[name]["progress"]]
        wait_until(lambda: len(read_committed(servers, "input")) >= len(acknowledged), SECONDS, "all acknowledged records", 0.5)
        records = read_committed(servers, "input")
        stored = {describe(it) for it in records}
        assert sorted(it.value().decode() for it in records) == sorted(it[2] for it in acknowledged)
        # librdkafka reports no offset for a record that a later response has acknowledged implicitly.
        assert {" ".join(it) for it in acknowledged if it[1].isdigit()} <= stored
        numbers = defaultdict(list)
        for record in records:
            run, number = record.value().split(b":")
            numbers[record.partition(), run].append(int(number))
        assert all(it == sorted(it) for it in numbers.values()), "records were reordered"
        for members in filter(None, (self.in_roles("classic"), self.in_roles("consumer"))):
            wait_until(lambda names=members: {it for name in names for it in self.events[name]["progress"]} == stored,
                       SECONDS, f"{members} to read every record", 0.2)
        for name in self.transactional:
            wait_until(lambda it=name: len(read_committed(servers, it)) >= len(records), SECONDS, f"the output of {name}", 0.5)
        self.stop(*self.names)
        self.counts("error")
        for name in self.transactional:
            output = read_committed(servers, name)
            for key in {it.key() for it in records}:
                values = [it.value() for it in records if it.key() == key]
                expected = [b"%d" % (it + 1) for it in range(len(values))] if name.endswith("streams") else values
                assert [it.value() for it in output if it.key() == key] == expected, f"{name} is not exactly once"

    def close(self) -> None:
        """Ends all clients."""
        for thread in self.threads.values():
            thread.stopping.set()
        if self.jvm:
            with self.jvm:
                self.jvm.kill()
        for thread in self.threads.values():
            thread.join(5)
        self.directory.cleanup()
