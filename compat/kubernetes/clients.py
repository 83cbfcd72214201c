"""Clients that work until their standard input closes, and then verify the result. They print a line for each acknowledgement.

Usage: `python -m kubernetes.clients lock SERVERS`, or `python -m kubernetes.clients produce TOPIC JSON_SETTINGS`.
"""

import json
import select
import sys
from collections.abc import Iterator
from itertools import count
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition
from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import ConnectionLoss

PARTITIONS = 6
SECONDS = 300


def numbers() -> Iterator[int]:
    """Five numbers per second, until the standard input closes."""
    for number in count():
        if select.select([sys.stdin], [], [], 0.2)[0]:
            return
        yield number


def hold_lock(servers: str) -> None:
    """Holds a lock in one session, and creates znodes meanwhile."""
    client = KazooClient(servers, timeout=30, connection_retry={"max_tries": -1, "max_delay": 1})
    states: list[str] = []
    client.add_listener(states.append)
    client.start(SECONDS)
    lock = client.Lock("/lock", "holder")
    assert lock.acquire(timeout=SECONDS)
    acknowledged = set()
    for number in numbers():
        assert KazooState.LOST not in states, "the session has expired"
        try:
            client.create(f"/written/{number}", makepath=True)
        except ConnectionLoss:
            continue
        acknowledged.add(str(number))
        print("acknowledged", number, flush=True)
    assert lock.contenders() == ["holder"]
    lost = acknowledged - set(client.get_children("/written"))
    assert acknowledged and not lost, lost
    client.stop()


def produce(topic: str, settings: dict[str, Any]) -> None:
    """Every record must be acknowledged, and the topic must have exactly those records at their offsets."""
    acknowledged, stored = {}, {}

    def on_delivery(error: Any, record: Any) -> None:
        assert not error, error
        acknowledged[record.value()] = (record.partition(), record.offset())
        print("acknowledged", int(record.value()), flush=True)

    producer = Producer(settings | {"enable.idempotence": True})
    for number in numbers():
        producer.produce(topic, b"%d" % number, partition=number % PARTITIONS, on_delivery=on_delivery)
        producer.poll(0)
    assert producer.flush(SECONDS) == 0
    consumer = Consumer(settings | {"group.id": "verifier", "enable.partition.eof": True, "enable.auto.commit": False})
    unread = set(range(PARTITIONS))
    consumer.assign([TopicPartition(topic, it, OFFSET_BEGINNING) for it in unread])
    while unread:
        record: Any = consumer.poll(SECONDS)
        if record.error():
            assert record.error().code() == KafkaError._PARTITION_EOF, record.error()
            unread.discard(record.partition())
        else:
            assert record.value() not in stored, f"duplicate {record.value()}"
            stored[record.value()] = (record.partition(), record.offset())
    consumer.close()
    assert acknowledged and stored == acknowledged, stored.items() ^ acknowledged.items()


if __name__ == "__main__":
    if sys.argv[1] == "lock":
        hold_lock(sys.argv[2])
    else:
        produce(sys.argv[2], json.loads(sys.argv[3]))
