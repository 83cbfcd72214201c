"""Clients that keep running through every step of an operator, and record what was acknowledged.

None of them may give up: a ZooKeeper client may move to another server, but its session must not expire; a producer may
send again, but no record may fail.
"""

import threading
from collections.abc import Callable
from contextlib import suppress

from confluent_kafka import Consumer, KafkaError, Message, Producer
from kazoo.client import KazooClient
from kazoo.exceptions import NodeExistsError
from kazoo.protocol.states import KazooState

from harness import topics
from harness.waiting import wait_until
from members.ensemble import Ensemble

ROOT = "/work"
TOPIC = "work"
SESSION_SECONDS = 15.0
PAUSE_SECONDS = 0.01
TIMEOUT = 60.0
# A client tries the next server at once.
RETRY = {"max_tries": -1, "delay": 0.05, "backoff": 1, "max_delay": 0.2}


class Worker(threading.Thread):
    """Performs numbered operations in sequence until it is stopped."""

    def __init__(self, name: str, step: Callable[[int], None]) -> None:
        super().__init__(name=name, daemon=True)
        self.step = step
        # The number of the next operation.
        self.number = 0
        self.done: set[int] = set()
        self.stopping = threading.Event()
        self.failure: BaseException | None = None

    def run(self) -> None:
        """The loop of the thread."""
        try:
            while not self.stopping.wait(PAUSE_SECONDS):
                self.step(self.number)
                self.number += 1
        except BaseException as error:
            self.failure = error
            raise

    def assert_progress(self) -> None:
        """Waits until an operation that began after this call has completed."""
        begun = self.number + 1

        def is_done() -> bool:
            assert self.failure is None, f"{self.name} gave up: {self.failure!r}"
            return any(number >= begun for number in self.done.copy())

        wait_until(is_done, TIMEOUT, f"{self.name} to make progress")

    def end(self) -> None:
        """Stops it."""
        self.stopping.set()
        self.join(TIMEOUT)


class Work:
    """A ZooKeeper client that creates znodes and holds an ephemeral one, a producer, and a consumer in a group."""

    def __init__(self, ensemble: Ensemble) -> None:
        self.ensemble = ensemble
        self.expired = False
        self.zk = KazooClient(ensemble.zk, timeout=SESSION_SECONDS, connection_retry=RETRY, command_retry=RETRY)
        self.zk.add_listener(self._listen)
        self.zk.start(timeout=TIMEOUT)
        self.zk.ensure_path(f"{ROOT}/znodes")
        self.zk.create(f"{ROOT}/alive", ephemeral=True)
        self.session = self.zk.client_id[0]
        topics.create(ensemble.kafka, TOPIC, copies=ensemble.copies)
        # In time the first servers are all replaced. A client that fell back on them during restarts would be lost.
        client = {"bootstrap.servers": ensemble.kafka, "log_level": 0, "metadata.recovery.strategy": "none"}
        self.producer = Producer({**client, "enable.idempotence": True, "linger.ms": 0})
        self.consumer = Consumer({**client, "group.id": TOPIC, "auto.offset.reset": "earliest"})
        self.consumer.subscribe([TOPIC])
        self.znodes = Worker("the ZooKeeper client", self._create)
        self.records = Worker("the producer", self._produce)
        self.consumed = Worker("the consumer", self._consume)
        self.workers = [self.znodes, self.records, self.consumed]
        for worker in self.workers:
            worker.start()

    def _listen(self, state: KazooState) -> None:
        self.expired |= state == KazooState.LOST and not self.znodes.stopping.is_set()

    def _create(self, number: int) -> None:
        # If it exists, it was created by an attempt whose response was lost.
        with suppress(NodeExistsError):
            self.zk.retry(self.zk.create, f"{ROOT}/znodes/{number}")
        self.znodes.done.add(number)

    def _produce(self, number: int) -> None:
        self.producer.produce(TOPIC, str(number).encode(), on_delivery=self._delivered)
        self.producer.poll(0)

    def _delivered(self, error: KafkaError | None, message: Message) -> None:
        assert error is None, f"a record was refused: {error}"
        self.records.done.add(int(message.value() or b""))

    def _consume(self, _: int) -> None:
        for message in self.consumer.consume(1000, timeout=0.1):
            assert message.error() is None, f"the consumer was told {message.error()}"
            self.consumed.done.add(int(message.value() or b""))

    def know_servers(self) -> None:
        """Updates the ZooKeeper client's server list. The others refresh their metadata, as they do every five minutes."""
        self.zk.set_hosts(self.ensemble.zk)
        for client in (self.producer, self.consumer):
            client.list_topics(timeout=TIMEOUT)

    def assert_progress(self) -> None:
        """Waits until each client has done something that it began after this call."""
        self.znodes.assert_progress()
        self.records.assert_progress()
        newest = max(self.records.done.copy())
        wait_until(lambda: self.consumed.failure or newest in self.consumed.done, TIMEOUT, "the consumer to make progress")
        assert self.consumed.failure is None, f"the consumer gave up: {self.consumed.failure!r}"
        assert not self.expired, "the session expired"

    def lost_nothing(self) -> None:
        """Everything that was acknowledged is there, on every server, and the session is the same."""
        created, produced = self.znodes.done.copy(), self.records.done.copy()
        for server in self.ensemble.running:
            reader = KazooClient(server.client_address, timeout=SESSION_SECONDS)
            reader.start(timeout=TIMEOUT)
            try:
                reader.sync(ROOT)
                missing = created - {int(name) for name in reader.get_children(f"{ROOT}/znodes")}
                assert not missing, f"server {server.number} lacks {len(missing)} znodes, {min(missing)} among them"
                assert reader.exists(f"{ROOT}/alive").ephemeralOwner == self.session
            finally:
                reader.stop()
                reader.close()
        read = {int(message.value()) for message in topics.read_all(self.ensemble.kafka, TOPIC)}
        assert produced <= read, f"{len(produced - read)} records are lost, {min(produced - read)} among them"

    def close(self) -> None:
        """Stops the clients."""
        for worker in self.workers:
            worker.stopping.set()
        for worker in self.workers:
            worker.end()
        self.consumer.close()
        self.zk.stop()
        self.zk.close()
