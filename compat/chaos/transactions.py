"""A transactional producer of the load, and the checker of what a `read_committed` consumer received from it."""

import random
import threading
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass, field
from typing import Any

from confluent_kafka import KafkaError, KafkaException, Producer, TopicPartition

from chaos.actor import Actor
from chaos.consumers import consumer
from chaos.history import DOUBT, OK, REFUSED, Sent
from chaos.oracles import Verdict
from chaos.producers import PARTITIONS, QUICK
from harness.waiting import wait_until

CALL_SECONDS = 5.0
# The number of attempts of a call that fails with a retriable error.
ATTEMPTS = 3
PAUSE_SECONDS = 0.02
# All attempts of a call have ended by then, with or without a response, unless the client has lost track of it.
FORGOTTEN_SECONDS = (ATTEMPTS + 2) * CALL_SECONDS


@dataclass(slots=True)
class Transaction:
    """One record for each partition. `outcome` is REFUSED until a commit is requested."""

    records: list[Sent] = field(default_factory=list)
    outcome: str = REFUSED


class Transactor(Actor):
    """Commits and aborts, with the transaction's number as an offset of its group. After an error a successor fences it."""

    kind = "transactions"

    def __init__(self, bootstrap: str, topic: str, commits_abort: bool = False) -> None:
        super().__init__("transactor")
        self.bootstrap = bootstrap
        self.topic = topic
        # A planted bug.
        self.commits_abort = commits_abort
        self.chance = random.Random(0)
        self.group = consumer(bootstrap, "chaos-transactor")
        self.producer: Any = None
        self.transactions: list[Transaction] = []

    def step(self) -> None:
        """One transaction: most commit, some abort, and some lose their producer."""
        self.attempt(self.chance.choices(["commit", "abort", "die"], [70, 27, 3])[0])
        time.sleep(PAUSE_SECONDS)

    def attempt(self, end: str) -> bool:
        """False if the transaction didn't come to this end."""
        try:
            self.transact(end)
        except KafkaException:
            self.producer = None
            return False
        return True

    def transact(self, end: str) -> None:
        """Writes a transaction and ends it."""
        if self.producer is None:
            self.producer = Producer({"bootstrap.servers": self.bootstrap, "transactional.id": "chaos", **QUICK})
            patiently(self.producer.init_transactions)
        number, transaction = len(self.transactions), Transaction()
        self.transactions.append(transaction)
        self.producer.begin_transaction()
        for partition in range(PARTITIONS):
            transaction.records.append(self.send(partition, f"{number}".encode()))
        offsets = [TopicPartition(self.topic, 0, number)]
        send, group = self.producer.send_offsets_to_transaction, self.group.consumer_group_metadata()
        unless_forgotten(lambda: patiently(send, offsets, group), FORGOTTEN_SECONDS)
        # Or an abort would find the records still in the client.
        self.producer.flush(CALL_SECONDS)
        if end == "die":
            self.producer = None
        elif end == "abort":
            patiently(self.producer.abort_transaction)
            self.check_offset()
        else:
            transaction.outcome = DOUBT
            patiently(self.producer.abort_transaction if self.commits_abort else self.producer.commit_transaction)
            transaction.outcome = OK
            self.pulses[None].beat()

    def send(self, partition: int, value: bytes) -> Sent:
        """Queues one record."""
        record = Sent(self.topic, partition, value, None)

        def on_delivery(error: Any, message: Any) -> None:
            if error is None:
                record.offset = message.offset()

        self.producer.produce(self.topic, value=value, partition=partition, on_delivery=on_delivery)
        return record

    def check_offset(self) -> int | None:
        """The group's offset, if it is available. It must never be that of an uncommitted transaction."""
        try:
            (response,) = self.group.committed([TopicPartition(self.topic, 0)], timeout=CALL_SECONDS)
        except KafkaException:
            return None
        if response.offset >= 0 and self.transactions[response.offset].outcome == REFUSED:
            self.problem(f"the group has the offset of transaction {response.offset}, which nobody has committed")
        return None if response.error else response.offset

    def finish(self, seconds: float) -> None:
        """Commits once more while the thread is paused. A consumer that reads this has seen all earlier transactions end."""
        wait_until(lambda: self.attempt("commit"), seconds, "a last commit")
        last = len(self.transactions) - 1
        wait_until(lambda: self.check_offset() == last, seconds, f"the offset of transaction {last}")

    @property
    def sent(self) -> list[Sent]:
        """The records whose commit was acknowledged."""
        return [record for one in self.transactions if one.outcome == OK for record in one.records]

    def end(self) -> None:
        """Ends the thread and its clients."""
        super().end()
        self.producer = None
        self.group.close()


def patiently(call: Any, *arguments: Any) -> None:
    """Makes a transactional call, and retries it after a retriable error."""
    for left in reversed(range(ATTEMPTS)):
        try:
            call(*arguments, CALL_SECONDS)
            return
        except KafkaException as error:
            if not left or not error.args[0].retriable():
                raise


def unless_forgotten(call: Callable[[], None], seconds: float) -> None:
    """Makes a call that librdkafka may never return from (see ../librdkafka/FINDINGS.md), and fails in its place after a time."""
    outcome: Future[None] = Future()

    def work() -> None:
        try:
            call()
            outcome.set_result(None)
        except Exception as error:
            outcome.set_exception(error)

    threading.Thread(target=work, daemon=True).start()
    try:
        outcome.result(seconds)
    except TimeoutError:
        raise KafkaException(KafkaError(KafkaError._TIMED_OUT)) from None


def check(transactions: list[Transaction], held: dict[int, dict[int, bytes]]) -> Verdict:
    """Checks the committed data, {partition: {offset: value}}: each transaction is complete and unique, or absent."""
    verdict = Verdict()
    counts = Counter((partition, value) for partition, records in held.items() for value in records.values())
    for number, transaction in enumerate(transactions):
        shown = [record for record in transaction.records if counts[record.partition, record.value]]
        verdict.acknowledged += transaction.outcome == OK
        if transaction.outcome == REFUSED and shown:
            verdict.problems.append(f"transaction {number} was shown, but nobody has committed it")
        elif transaction.outcome == OK or shown:
            for record in transaction.records:
                name = f"the record of transaction {number} ({transaction.outcome}) in {record.topic}-{record.partition}"
                if counts[record.partition, record.value] > 1:
                    verdict.duplicate(name)
                elif record.offset is None or held[record.partition].get(record.offset) != record.value:
                    verdict.lose(f"{name}, acknowledged at {record.offset}")
    return verdict
