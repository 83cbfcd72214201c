"""Reads partitions as raw record batches, to compare a copy with its source byte for byte, including transaction markers."""

import struct
from contextlib import suppress

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient

from harness import raw
from harness.waiting import wait_until
from links.clusters import SECONDS

FETCH, LIST_OFFSETS, EARLIEST, FETCH_BYTES = 1, 2, -2, 8 << 20
# The batches of each partition, by base offset.
Logs = dict[int, dict[int, bytes]]


def _call(address: str, api: int, version: int, head: bytes, topic: str, partition: bytes) -> bytes:
    """Sends a request for one partition, and returns the fields after that partition's error code."""
    name = struct.pack(">ih", 1, len(topic)) + topic.encode() + struct.pack(">i", 1)
    with raw.connect(address) as connection:
        connection.sendall(raw.frame(struct.pack(">hhih", api, version, 0, -1) + head + name + partition))
        fields = (raw.receive_frame(connection) or b"")[12 + len(name):]
    if fields[:2] != b"\0\0":
        raise OSError(f"error {fields[:2].hex()} for {topic}")
    return fields[2:]


def _read_partition(leader: str, topic: str, index: int) -> dict[int, bytes]:
    listed = _call(leader, LIST_OFFSETS, 2, struct.pack(">ib", -1, 0), topic, struct.pack(">iq", index, EARLIEST))
    (offset,) = struct.unpack_from(">q", listed, 8)
    batches = {}
    while True:
        head = struct.pack(">iiiib", -1, 20, 1, FETCH_BYTES, 0)
        fields = _call(leader, FETCH, 4, head, topic, struct.pack(">iqi", index, offset, FETCH_BYTES))
        end, _, aborted = struct.unpack_from(">qqi", fields)
        data = memoryview(fields)[24 + 16 * max(aborted, 0):]
        while len(data) >= 27 and len(data) >= (size := 12 + struct.unpack_from(">i", data, 8)[0]):
            (base,), (delta,) = struct.unpack_from(">q", data), struct.unpack_from(">i", data, 23)
            batches[base], data, offset = bytes(data[:size]), data[size:], base + delta + 1
        if offset >= end:
            return batches


def read(servers: str, topic: str, epochs: bool = True) -> Logs:
    """All batches of a topic, once it has leaders. Without `epochs`, the leader epoch of each batch is left out."""
    admin = AdminClient({"bootstrap.servers": servers, "log_level": 0})

    def attempt() -> Logs:
        with suppress(KafkaException, KeyError, OSError):
            metadata = admin.list_topics(timeout=5)
            leaders = {index: metadata.brokers[it.leader] for index, it in metadata.topics[topic].partitions.items()}
            return {index: _read_partition(f"{it.host}:{it.port}", topic, index) for index, it in leaders.items()}
        return {}

    logs = wait_until(attempt, SECONDS, f"the leaders of {topic} at {servers}", every=0.2)
    return logs if epochs else {index: {base: it[16:] for base, it in log.items()} for index, log in logs.items()}


def wait_equal(source: str, copy: str, *topics: str, epochs: bool = True) -> None:
    """Waits until both clusters have the same batches at the same offsets."""
    for topic in topics:
        def is_equal(name: str = topic) -> bool:
            return read(source, name, epochs) == read(copy, name, epochs)

        wait_until(is_equal, SECONDS, f"equal logs of {topic}", every=0.2)


def assert_prefix(copy: Logs, source: Logs) -> None:
    """Each partition of the copy must be a prefix of the source's."""
    assert copy.keys() == source.keys()
    for index, log in copy.items():
        assert list(log.items()) == list(source[index].items())[:len(log)], f"partition {index} is not a prefix"
