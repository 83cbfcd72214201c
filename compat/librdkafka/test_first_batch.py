"""A new producer's first batch is rejected with a retriable error while its second one is in flight."""

import socket
import struct

from kafka.record.default_records import DefaultRecordBatchBuilder

from harness import topics
from harness.command import Zoolog

UNKNOWN_TOPIC_OR_PARTITION, OUT_OF_ORDER_SEQUENCE_NUMBER = 3, 45


def produce(address, topic, sequence):
    """The error of a Produce request of version 3."""
    builder = DefaultRecordBatchBuilder(2, 0, False, 4711, 0, sequence, 1000)
    builder.append(0, None, None, str(sequence).encode(), [])
    batch = bytes(builder.build())
    request = struct.pack(
        f">hhihhhiih{len(topic)}siii", 0, 3, 1, -1, -1, -1, 30_000, 1, len(topic), topic.encode(), 1, 0, len(batch))
    host, port = address.split(",")[0].rsplit(":", 1)
    with socket.create_connection((host, int(port))) as connection, connection.makefile("rb") as responses:
        connection.sendall(struct.pack(">i", len(request + batch)) + request + batch)
        response = responses.read(struct.unpack(">i", responses.read(4))[0])
    return struct.unpack_from(">h", response, 18 + len(topic))[0]


def test_the_second_batch_waits_for_the_retry_of_the_first(node):
    assert produce(node.kafka, "orders", 0) == UNKNOWN_TOPIC_OR_PARTITION
    topics.create(node.kafka, "orders", copies=1)
    assert [produce(node.kafka, "orders", sequence) for sequence in (1, 0, 1)] == [OUT_OF_ORDER_SEQUENCE_NUMBER, 0, 0]
    assert Zoolog()("read", "orders", "--kafka", node.kafka) == "0\n1\n"
