"""Batches of an idempotent producer that are resent much later. Only a broker with the producer's state detects them."""

import struct

from confluent_kafka.admin import AdminClient
from kafka.record.default_records import DefaultRecordBatchBuilder

from harness import raw
from harness.waiting import wait_until

PRODUCE, PRODUCE_VERSION = 0, 3
INIT_PRODUCER_ID = 22
NOT_LEADER_OR_FOLLOWER = 6
RECORDS = 3
# A producer that is idle for a day is forgotten, and idleness goes by the time of its records: this one's is the year 2100.
FUTURE_MS = 4_102_444_800_000


def _text(value: str) -> bytes:
    return struct.pack(">h", len(value)) + value.encode()


def _call(address: str, api: int, version: int, body: bytes) -> bytes:
    """The body of the response to one request."""
    with raw.connect(address) as connection:
        connection.sendall(raw.frame(struct.pack(">hhi", api, version, 7) + _text("released") + body))
        response = raw.receive_frame(connection)
    assert response is not None, "the server closed the connection"
    return response[4:]


def _leader(addresses: str, topic: str) -> str:
    """Where the leader of the topic's only partition is."""
    known = AdminClient({"bootstrap.servers": addresses}).list_topics(topic, timeout=30)
    leader = known.brokers[known.topics[topic].partitions[0].leader]
    return f"{leader.host}:{leader.port}"


def producer_id(addresses: str) -> int:
    """A new producer's id."""
    address = addresses.split(",", maxsplit=1)[0]
    _, error, number, _ = struct.unpack(">ihqh", _call(address, INIT_PRODUCER_ID, 0, struct.pack(">hi", -1, 10_000)))
    assert error == 0, error
    return number


def send(addresses: str, topic: str, producer: int, sequence: int) -> int:
    """Sends the batch of `RECORDS` records that begins with this sequence; returns the offset that the server gives it."""
    builder = DefaultRecordBatchBuilder(
        magic=2, compression_type=0, is_transactional=0, producer_id=producer, producer_epoch=0, base_sequence=sequence,
        batch_size=1 << 20)
    for number in range(RECORDS):
        value = f"sequence {sequence + number}".encode()
        builder.append(number, timestamp=FUTURE_MS, key=b"k", value=value, headers=[])
    batch = bytes(builder.build())
    body = struct.pack(">hhi", -1, -1, 30_000) + struct.pack(">i", 1) + _text(topic)
    body += struct.pack(">iii", 1, 0, len(batch)) + batch

    def produce() -> tuple[int, int] | None:
        response = _call(_leader(addresses, topic), PRODUCE, PRODUCE_VERSION, body)
        _, error, offset = struct.unpack(">ihq", response[4 + 2 + len(topic) + 4:][:14])
        return None if error == NOT_LEADER_OR_FOLLOWER else (error, offset)

    # Seconds after a start, the controller elects the preferred leaders. Like every producer, this one follows the leader.
    error, offset = wait_until(produce, what="the leader of the partition", every=0.1)
    assert error == 0, error
    return offset
