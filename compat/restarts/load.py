"""Producers that keep writing while a test injects faults."""

import threading
from collections.abc import Iterable

from confluent_kafka import KafkaError, Message, Producer

from harness import topics
from harness.waiting import wait_until

SECONDS = 90


class Load:
    """One idempotent producer with `acks=all` for partition 0 of each topic. Each has one numbered record in flight."""

    def __init__(self, bootstrap: str, names: Iterable[str]) -> None:
        self.bootstrap = bootstrap
        self.acknowledged = dict.fromkeys(names, 0)
        self._errors: list[KafkaError] = []
        self._stops = threading.Event()
        self._threads = [threading.Thread(target=self._produce, args=(name,), daemon=True) for name in self.acknowledged]

    def _produce(self, topic: str) -> None:
        producer = Producer({"bootstrap.servers": self.bootstrap, "enable.idempotence": True, "linger.ms": 0, "log_level": 0})

        def note(error: KafkaError | None, _: Message) -> None:
            if error is None:
                self.acknowledged[topic] += 1
            else:
                self._errors.append(error)

        while not self._stops.wait(0.02):
            if len(producer) == 0:
                producer.produce(topic, str(self.acknowledged[topic]).encode(), partition=0, on_delivery=note)
            producer.poll(0)
        producer.flush(5)

    def advances(self, *names: str) -> None:
        """Waits until several more records are acknowledged in these topics, or in all."""
        goals = {name: self.acknowledged[name] + 5 for name in names or self.acknowledged}
        wait_until(lambda: all(self.acknowledged[name] >= goals[name] for name in goals), SECONDS, f"records in {list(goals)}")

    def verify(self) -> None:
        """Stops, and checks that each topic has every acknowledged record once and in order."""
        self.advances()
        self.__exit__()
        assert not self._errors, self._errors
        for name, count in self.acknowledged.items():
            values = [message.value() for message in topics.read_all(self.bootstrap, name, timeout=SECONDS)]
            assert len(values) >= count
            assert values == [str(number).encode() for number in range(len(values))]

    def __enter__(self) -> "Load":
        """Starts the producers and waits for their first records."""
        for thread in self._threads:
            thread.start()
        try:
            self.advances()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        """Stops the producers."""
        self._stops.set()
        for thread in self._threads:
            thread.join()
