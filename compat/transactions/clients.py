"""Transactional producers and readers of committed records, by confluent-kafka."""

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition

from harness.waiting import wait_until

TIMEOUT = 60.0


def producer(address: str, name: str, timeout_ms: int = 60_000) -> Producer:
    """A producer that has taken this transactional id."""
    made = Producer({"bootstrap.servers": address, "transactional.id": name, "transaction.timeout.ms": timeout_ms})
    made.init_transactions(TIMEOUT)
    return made


def begin(writer: Producer, topic: str, *values: str) -> None:
    """Begins a transaction and writes these values to the first partition."""
    writer.begin_transaction()
    for value in values:
        writer.produce(topic, value=value, partition=0)
    assert writer.flush(TIMEOUT) == 0


def committed(address: str, topic: str, partitions: int = 1) -> list[str]:
    """What a reader of committed records sees now, up to the last stable offsets."""
    consumer = Consumer({"bootstrap.servers": address, "group.id": "reader", "enable.auto.commit": False,
                         "isolation.level": "read_committed", "enable.partition.eof": True, "fetch.wait.max.ms": 20})
    values: list[str] = []
    ended: set[int | None] = set()

    def at_the_end() -> bool:
        for message in consumer.consume(1000, timeout=0.05):
            error = message.error()
            if error is None:
                values.append((message.value() or b"").decode())
            elif error.code() == KafkaError._PARTITION_EOF:
                ended.add(message.partition())
        return len(ended) == partitions

    try:
        consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING) for index in range(partitions)])
        wait_until(at_the_end, TIMEOUT, f"the end of {topic}", every=0)
    finally:
        consumer.close()
    return values


def wait_for(address: str, topic: str, count: int, partitions: int = 1, timeout: float = TIMEOUT) -> list[str]:
    """The committed records, once there are at least so many."""

    def enough() -> list[str]:
        values = committed(address, topic, partitions)
        return values if len(values) >= count else []

    return wait_until(enough, timeout, f"{count} committed records of {topic}", every=0.2)
