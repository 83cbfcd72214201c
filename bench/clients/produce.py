"""Produces the lines of the file `payload` with librdkafka at its default settings.

Each input line is `produce BOOTSTRAP TOPIC RECORDS CODEC`. The output line is the rate in records per second.
The benchmark checks the topic's end offsets, because delivery callbacks would slow the producer down.
"""

import itertools
import sys
import time
from pathlib import Path

from confluent_kafka import Producer

TIMEOUT_SECONDS = 60


def produce(bootstrap: str, topic: str, records: int, codec: str) -> float:
    """Sends the records as fast as the producer's queue allows."""
    values = Path("payload").read_bytes().splitlines()
    producer = Producer({"bootstrap.servers": bootstrap, "compression.type": codec, "log_level": 0})
    producer.list_topics(topic, TIMEOUT_SECONDS)
    started = time.monotonic()
    for value in itertools.islice(itertools.cycle(values), records):
        while True:
            try:
                producer.produce(topic, value)
                break
            except BufferError:
                producer.poll(0.001)
    if producer.flush(TIMEOUT_SECONDS):
        sys.exit(f"the records were not delivered in {TIMEOUT_SECONDS} s")
    return records / (time.monotonic() - started)


if __name__ == "__main__":
    for line in sys.stdin:
        _, servers, name, count, compression = line.split()
        print(produce(servers, name, int(count), compression), flush=True)
