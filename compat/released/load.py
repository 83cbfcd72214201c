"""Clients that keep working during an upgrade. Each one records what was acknowledged and checks it at the end."""

import threading
from collections.abc import Iterable
from typing import Any

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionLoss, NodeExistsError

from harness.waiting import wait_until

SECONDS = 120.0
PARTITIONS = 3
PLAIN, TRANSACTIONAL = "plain", "transactional"
CLIENT = {"reconnect.backoff.max.ms": 500, "topic.metadata.refresh.interval.ms": 2000, "log_level": 2}


def read_committed(servers: str, topic: str, partitions: int = PARTITIONS) -> list[list[str]]:
    """The values of each partition that a `read_committed` consumer gets."""
    consumer = Consumer(CLIENT | {
        "bootstrap.servers": servers, "group.id": "check", "enable.auto.commit": False, "enable.partition.eof": True,
        "isolation.level": "read_committed"})
    values: list[list[str]] = [[] for _ in range(partitions)]
    ended = set()

    def is_complete() -> bool:
        for message in consumer.consume(1000, timeout=0.2):
            error = message.error()
            if error is None:
                values[message.partition() or 0].append((message.value() or b"").decode())
            else:
                assert error.name() == "_PARTITION_EOF", error
                ended.add(message.partition())
        return len(ended) == partitions

    try:
        consumer.assign([TopicPartition(topic, number, 0) for number in range(partitions)])
        wait_until(is_complete, SECONDS, f"the end of {topic}", every=0)
    finally:
        consumer.close()
    return values


class Worker:
    """Repeats `step` in a thread. An exception ends the thread and fails the test."""

    def __init__(self) -> None:
        self.done = 0
        self._stopping = threading.Event()
        self._failure: BaseException | None = None
        self._thread = threading.Thread(target=self._run, daemon=True)

    def step(self) -> None:
        """One unit of work; adds to `done` what was acknowledged."""
        raise NotImplementedError

    def verify(self) -> None:
        """Checks, after `stop`, that everything acknowledged is there."""
        raise NotImplementedError

    def close(self) -> None:
        """Releases the client."""

    def _run(self) -> None:
        try:
            while not self._stopping.wait(0.05):
                self.step()
        except Exception as error:
            self._failure = error

    def start(self) -> None:
        """Starts the thread."""
        self._thread.start()

    def has_done(self, count: int) -> bool:
        """Whether `done` has reached `count`."""
        if self._failure:
            raise AssertionError(f"{type(self).__name__} failed: {self._failure!r}") from self._failure
        return self.done >= count

    def stop(self) -> None:
        """Ends the thread after its current step."""
        self._stopping.set()
        self._thread.join(SECONDS)


class ZnodeWriter(Worker):
    """Creates numbered znodes in one session, which must survive."""

    def __init__(self, servers: str) -> None:
        super().__init__()
        self.client = KazooClient(hosts=servers, timeout=40, connection_retry={"max_tries": -1, "max_delay": 1})
        self.client.start(timeout=SECONDS)
        self.client.create("/load/session", ephemeral=True, makepath=True)

    def step(self) -> None:
        """Creates the next znode; one whose response was lost is tried again."""
        try:
            self.client.create(f"/load/{self.done}")
        except ConnectionLoss:
            return
        except NodeExistsError:
            pass
        self.done += 1

    def verify(self) -> None:
        """All znodes exist, the ephemeral one included."""
        self.client.sync("/load")
        assert {"session", *map(str, range(self.done))} <= set(self.client.get_children("/load"))

    def close(self) -> None:
        """Closes the session."""
        self.client.stop()
        self.client.close()


class IdempotentProducer(Worker):
    """Writes consecutive numbers with `acks=all`."""

    def __init__(self, servers: str) -> None:
        super().__init__()
        self.servers, self.sent = servers, 0
        self.producer = Producer(CLIENT | {"bootstrap.servers": servers, "enable.idempotence": True})

    def _acknowledged(self, error: Any, _: Any) -> None:
        assert error is None, error
        self.done += 1

    def step(self) -> None:
        """Sends one record."""
        self.producer.produce(PLAIN, str(self.sent).encode(), partition=self.sent % PARTITIONS, on_delivery=self._acknowledged)
        self.sent += 1
        self.producer.poll(0)

    def verify(self) -> None:
        """Each number is there once, in order."""
        assert self.producer.flush(SECONDS) == 0
        expected = [[str(number) for number in range(first, self.sent, PARTITIONS)] for first in range(PARTITIONS)]
        assert read_committed(self.servers, PLAIN) == expected


class TransactionalProducer(Worker):
    """Writes to all partitions in each transaction, and aborts every second one."""

    def __init__(self, servers: str) -> None:
        super().__init__()
        self.servers, self.begun = servers, 0
        self.committed: list[str] = []
        self.producer = Producer(CLIENT | {"bootstrap.servers": servers, "transactional.id": "load"})

    def _retry(self, call: Any) -> None:
        while True:
            try:
                call(SECONDS)
                return
            except KafkaException as error:
                if not error.args[0].retriable():
                    raise

    def step(self) -> None:
        """One transaction."""
        if self.begun == 0:
            self._retry(self.producer.init_transactions)
        self.begun += 1
        self.producer.begin_transaction()
        for partition in range(PARTITIONS):
            self.producer.produce(TRANSACTIONAL, str(self.begun).encode(), partition=partition)
        self.producer.flush(SECONDS)
        if self.begun % 2:
            try:
                self._retry(self.producer.commit_transaction)
                self.committed.append(str(self.begun))
                self.done += 1
                return
            except KafkaException as error:
                if not error.args[0].txn_requires_abort():
                    raise
        self._retry(self.producer.abort_transaction)

    def verify(self) -> None:
        """Exactly the committed transactions are visible."""
        wait_until(lambda: len(min(read_committed(self.servers, TRANSACTIONAL), key=len)) >= self.done, SECONDS, "the markers")
        assert read_committed(self.servers, TRANSACTIONAL) == [self.committed] * PARTITIONS


class GroupConsumer(Worker):
    """Reads what the idempotent producer writes, in a group of the given `group.protocol`, and commits."""

    def __init__(self, servers: str, protocol: str, source: IdempotentProducer) -> None:
        super().__init__()
        self.source = source
        self.seen: set[int] = set()
        self.consumer = Consumer(CLIENT | {
            "bootstrap.servers": servers, "group.id": protocol, "group.protocol": protocol, "auto.offset.reset": "earliest",
            "enable.auto.commit": False, "on_commit": self._committed})
        self.consumer.subscribe([PLAIN])

    def _committed(self, error: Any, _: Any) -> None:
        self.done += error is None

    def step(self) -> None:
        """Polls once. Progress is counted in commits, which need the coordinator."""
        messages = self.consumer.consume(1000, timeout=0.1)
        for message in messages:
            error = message.error()
            assert error is None or not error.fatal(), error
            if error is None:
                self.seen.add(int(message.value() or b""))
        if messages:
            self.consumer.commit(asynchronous=True)

    def verify(self) -> None:
        """No record was skipped."""
        def has_all() -> bool:
            self.step()
            return self.seen == set(range(self.source.sent))

        wait_until(has_all, SECONDS, "the group to read every record", every=0)

    def close(self) -> None:
        """Leaves the group."""
        self.consumer.close()


class Load:
    """The workers of one test."""

    def __init__(self) -> None:
        self.workers: list[Worker] = []

    def add(self, workers: Iterable[Worker]) -> None:
        """Starts more workers and waits until all make progress."""
        for worker in workers:
            self.workers.append(worker)
            worker.start()
        self.wait_for_progress()

    def wait_for_progress(self) -> None:
        """Waits until every worker has had new work acknowledged."""
        for worker, count in [(worker, worker.done + 2) for worker in self.workers]:
            wait_until(lambda w=worker, c=count: w.has_done(c), SECONDS, f"progress of {type(worker).__name__}", every=0.1)

    def verify(self) -> None:
        """Stops the workers and checks their results."""
        for worker in self.workers:
            worker.stop()
        for worker in self.workers:
            worker.has_done(0)
            worker.verify()

    def close(self) -> None:
        """Stops the workers and releases their clients."""
        for worker in self.workers:
            worker.stop()
            worker.close()
