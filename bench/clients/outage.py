"""Writes with three client libraries at their default settings, and reports the longest pause of each.

The benchmark starts this program with the ZooKeeper hosts, the Kafka bootstrap servers and a topic. It prints `ready` once
every client writes. When its input is closed, it waits until they all write again and prints their pauses in milliseconds.
"""

import logging
import sys
import threading
import time
from collections.abc import Callable

from confluent_kafka import Producer
from kafka import KafkaProducer
from kafka.errors import KafkaError
from kazoo.client import KazooClient
from kazoo.exceptions import KazooException

VALUE = b"x" * 100
TIMEOUT_SECONDS = 60


class Writer(threading.Thread):
    """Repeats a synchronous write, which returns whether it was acknowledged."""

    def __init__(self, name: str, write: Callable[[], bool]) -> None:
        super().__init__(name=name, daemon=True)
        self.write = write
        self.last_success = time.monotonic()
        self.longest_pause = 0.0

    def run(self) -> None:
        """Writes until the process ends."""
        while True:
            try:
                if self.write():
                    now = time.monotonic()
                    self.longest_pause = max(self.longest_pause, now - self.last_success)
                    self.last_success = now
            except (KafkaError, KazooException):
                pass
            time.sleep(0.001)


def wait_for_writes(writers: list[Writer]) -> None:
    """Returns once every writer has succeeded at least a second from now."""
    since = time.monotonic() + 1
    while waiting := [writer.name for writer in writers if writer.last_success < since]:
        if time.monotonic() > since + TIMEOUT_SECONDS:
            sys.exit(f"no acknowledged write in {TIMEOUT_SECONDS} s: {waiting}")
        time.sleep(0.05)


def main(hosts: str, bootstrap: str, topic: str) -> None:
    """Runs the three writers."""
    logging.disable()
    kazoo = KazooClient(hosts=hosts)
    kazoo.start(TIMEOUT_SECONDS)
    kazoo.ensure_path("/outage")
    kafka_python = KafkaProducer(bootstrap_servers=bootstrap, acks="all")
    librdkafka = Producer({"bootstrap.servers": bootstrap, "log_level": 0})

    def produce() -> bool:
        errors: list[object] = []
        librdkafka.produce(topic, VALUE, on_delivery=lambda error, _: errors.append(error))
        while not errors:
            librdkafka.poll(0.05)
        return errors[0] is None

    writers = [
        Writer("kazoo", lambda: bool(kazoo.set("/outage", VALUE))),
        Writer("kafka-python", lambda: bool(kafka_python.send(topic, VALUE).get(TIMEOUT_SECONDS))),
        Writer("librdkafka", produce),
    ]
    for writer in writers:
        writer.start()
    wait_for_writes(writers)
    for writer in writers:
        writer.longest_pause = 0.0
    print("ready", flush=True)
    sys.stdin.read()
    wait_for_writes(writers)
    print(*(1000 * writer.longest_pause for writer in writers), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
