"""Runs jobs with librdkafka. The values of the records are the lines of the file `payload`.

Each input line is `ACTION BOOTSTRAP TOPIC RECORDS CODEC [KEY=VALUE ...]`. The output line is the rate in records per second,
or the median microseconds of a transaction. The benchmark checks the topic's end offsets, because delivery callbacks would slow
the producer down.
"""

import itertools
import statistics
import sys
import time
from collections.abc import Iterator
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

TIMEOUT_SECONDS = 60
TRANSACTION_RECORDS = 8
TRANSACTION_PARTITIONS = 4


def values(records: int) -> Iterator[bytes]:
    """The values of so many records."""
    return itertools.islice(itertools.cycle(Path("payload").read_bytes().splitlines()), records)


def produce(settings: dict[str, str], topic: str, records: int) -> float:
    """Sends the records as fast as the producer's queue allows."""
    producer, pending = Producer(settings), values(records)
    producer.list_topics(topic, TIMEOUT_SECONDS)
    started = time.monotonic()
    for value in pending:
        while True:
            try:
                producer.produce(topic, value)
                break
            except BufferError:
                producer.poll(0.001)
    if producer.flush(TIMEOUT_SECONDS):
        sys.exit(f"the records were not delivered in {TIMEOUT_SECONDS} s")
    return records / (time.monotonic() - started)


def catch_up(settings: dict[str, str], topic: str, records: int) -> float:
    """Reads all partitions from their beginning, without joining a group."""
    # By default, a consumer whose queue is full pauses for a second, and the CPU time of idle servers would be measured.
    consumer = Consumer({**settings, "group.id": topic, "enable.auto.commit": False, "fetch.queue.backoff.ms": 10})
    partitions = consumer.list_topics(topic, TIMEOUT_SECONDS).topics[topic].partitions
    started, remaining = time.monotonic(), records
    consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING) for index in partitions])
    while remaining:
        messages = consumer.consume(min(remaining, 1000), TIMEOUT_SECONDS)
        if not messages:
            sys.exit(f"{remaining} records did not arrive in {TIMEOUT_SECONDS} s")
        for message in messages:
            if message.error():
                sys.exit(f"consuming failed: {message.error()}")
        remaining -= len(messages)
    rate = records / (time.monotonic() - started)
    consumer.close()
    return rate


def transactions(settings: dict[str, str], topic: str, records: int) -> float:
    """Commits one transaction after another."""
    producer, pending = Producer({**settings, "transactional.id": topic}), values(records)
    producer.init_transactions(TIMEOUT_SECONDS)
    producer.list_topics(topic, TIMEOUT_SECONDS)
    seconds = []
    for _ in range(records // TRANSACTION_RECORDS):
        started = time.monotonic()
        producer.begin_transaction()
        for index in range(TRANSACTION_RECORDS):
            producer.produce(topic, next(pending), partition=index % TRANSACTION_PARTITIONS)
        producer.commit_transaction(TIMEOUT_SECONDS)
        seconds.append(time.monotonic() - started)
    return statistics.median(seconds) * 1e6


def main() -> None:
    """Runs the jobs of the standard input."""
    actions = {"produce": produce, "catch-up": catch_up, "transactions": transactions}
    for line in sys.stdin:
        action, servers, topic, records, codec, *pairs = line.split()
        settings = {"bootstrap.servers": servers, "compression.type": codec, "log_level": "3"}
        settings.update(pair.partition("=")[::2] for pair in pairs)
        print(actions[action](settings, topic, int(records)), flush=True)


if __name__ == "__main__":
    main()
