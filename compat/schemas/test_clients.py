"""Third-party serializers and the CLI on three nodes."""

import json
import os
import subprocess
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import KafkaError, Producer
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, json_format, message_factory, text_format

from harness import topics
from harness.cluster import Cluster
from harness.command import Zoolog
from harness.node import Node
from harness.paths import TOOLS
from schemas.support import LISTENERS, SECONDS, call, leader, record, register

NODE_CLIENT = "@kafkajs/confluent-schema-registry@4.1.0"
VALUE = {"line": {"item": "green tea"}}
FILES = [
    'name: "shop/line.proto" syntax: "proto3" message_type { name: "Line" field { name: "item" number: 1 type: TYPE_STRING } }',
    """name: "order.proto" syntax: "proto3" dependency: "shop/line.proto" message_type { name: "Unused" }
    message_type { name: "Order" field { name: "line" number: 1 type: TYPE_MESSAGE type_name: ".Line" } }""",
]
ORDER = message_factory.GetMessages([text_format.Parse(it, descriptor_pb2.FileDescriptorProto()) for it in FILES])["Order"]


def serialize(kind: str, node: Node, context: SerializationContext, conf: dict[str, Any]) -> Any:
    """Registers a schema with a reference, and encodes VALUE."""
    client = SchemaRegistryClient({"url": node.settings[LISTENERS]})
    if kind == "PROTOBUF":
        return ProtobufSerializer(ORDER, client, conf)(ORDER(**VALUE), context)
    references = [SchemaReference("Line", f"line-{kind}", 1)]
    client.register_schema(f"line-{kind}", Schema(record("Line") if kind == "AVRO" else '{"required":["item"]}', kind))
    if kind == "AVRO":
        text = '{"type":"record","name":"Order","fields":[{"name":"line","type":"Line"}]}'
        return AvroSerializer(client, Schema(text, kind, references), conf=conf)(VALUE, context)
    text = '{"title":"Order","properties":{"line":{"$ref":"Line"}}}'
    return JSONSerializer(Schema(text, kind, references), client, conf=conf)(VALUE, context)


def deserialize(kind: str, node: Node, message: Any) -> Any:
    client = SchemaRegistryClient({"url": node.settings[LISTENERS]})
    arguments = message.value(), SerializationContext(message.topic(), MessageField.VALUE, message.headers())
    if kind == "PROTOBUF":
        return json_format.MessageToDict(ProtobufDeserializer(ORDER, {}, client)(*arguments))
    return (AvroDeserializer(client) if kind == "AVRO" else JSONDeserializer(None, schema_registry_client=client))(*arguments)


def send(producer: Producer, topic: str, **fields: Any) -> int | None:
    """Returns the error code."""
    errors = []
    producer.produce(topic, on_delivery=lambda error, _: errors.append(error), **fields)
    producer.flush(SECONDS)
    return errors[0].code() if errors[0] else None


def run_node_client(*nodes: Node) -> Any:
    directory = TOOLS / NODE_CLIENT.split("/")[1]
    if not (directory / "package-lock.json").exists():
        subprocess.check_call(["npm", "install", "-s", "--ignore-scripts", "--no-audit", "--prefix", directory, NODE_CLIENT])
    command = ["node", Path(__file__).with_name("client.js"), *(node.settings[LISTENERS] for node in nodes)]
    return json.loads(subprocess.check_output(command, env=os.environ | {"NODE_PATH": str(directory / "node_modules")}))


def round_trip(prefix: str, writer: Node, reader: Node, conf: dict[str, Any]) -> None:
    """The serializers and the CLI read each other's records, on topics with validation."""
    zoolog, producer = Zoolog(ZOOLOG_KAFKA=str(reader.kafka)), Producer({"bootstrap.servers": writer.kafka})
    for kind in ("AVRO", "JSON", "PROTOBUF"):
        topic = f"{prefix}-{kind}"
        topics.create(writer.kafka, topic, copies=2, confluent_value_schema_validation="true")
        context = SerializationContext(topic, MessageField.VALUE, [])
        assert send(producer, topic, value=serialize(kind, writer, context, conf), headers=context.headers) is None
        zoolog("write", topic, "--schema", json.dumps(VALUE), *(["--message", "Order"] if kind == "PROTOBUF" else []))
        assert [deserialize(kind, reader, it) for it in topics.read_all(reader.kafka, topic)] == [VALUE] * 2
        assert [json.loads(it) for it in zoolog("read", topic, "--grep", '"item":"green').splitlines()] == [VALUE] * 2


def test_all_formats_work_before_and_after_the_leader_is_killed(cluster: Cluster) -> None:
    round_trip("prefix", cluster.nodes[1], cluster.nodes[2], {})
    before = run_node_client(cluster.nodes[2], cluster.nodes[3])
    assert [item for _, item in before] == ["tea"] * 3
    killed = leader(cluster)
    cluster.kill(killed)
    try:
        writer, reader = (node for number, node in cluster.nodes.items() if number != killed)
        assert register(writer, "failover", record("Failover")) > max(number for number, _ in before)
        assert run_node_client(writer, reader) == before
        round_trip("header", writer, reader, {"schema.id.serializer": header_schema_id_serializer})
    finally:
        cluster.start_node(killed)


def test_the_broker_rejects_ids_of_other_subjects(cluster: Cluster) -> None:
    producer = Producer({"bootstrap.servers": cluster.kafka, "compression.type": "zstd"})
    subjects = {"Topic": "Topic-key", "Record": "Record", "TopicRecord": "TopicRecord-TopicRecord"}
    ids = {name: register(cluster.nodes[1], subject, record(name)) for name, subject in subjects.items()}
    for topic in subjects:
        strategy = f"io.confluent.kafka.serializers.subject.{topic}NameStrategy"
        topics.create(
            cluster.kafka, topic, copies=3, confluent_key_schema_validation="true", confluent_key_subject_name_strategy=strategy)
        for name, number in [*ids.items(), ("unregistered", 99_999)]:
            expected = None if name == topic else KafkaError.INVALID_RECORD
            assert send(producer, topic, key=number.to_bytes(5, "big") + bytes(500), value=b"free") == expected, (topic, name)
        assert send(producer, topic, value=b"null key") is None
        assert "the key has no schema ID" in Zoolog(ZOOLOG_KAFKA=cluster.kafka).fails(1, "write", topic, "-k", "plain", "x")
    pipelined = Producer({"bootstrap.servers": cluster.kafka, "batch.num.messages": 1})
    for index in range(40):
        pipelined.produce("Topic", key=b"plain" if index % 2 else None)
    assert pipelined.flush(SECONDS) == 0
    assert len(topics.read_all(cluster.kafka, "Topic")) == 2 + 20


@pytest.mark.parametrize("subject", [".", ".."])
def test_the_cli_reaches_a_subject_that_is_named_like_a_relative_path(cluster: Cluster, subject: str) -> None:
    zoolog = Zoolog(ZOOLOG_KAFKA=cluster.kafka)
    zoolog("schema", "add", subject, "-", "--type", "avro", stdin=record("Dots").encode())
    assert zoolog.json("schema", "list", subject)[0]["subject"] == subject
    zoolog("schema", "delete", subject, "--yes")


def test_the_cli_manages_subjects_and_copies_framed_records(cluster: Cluster) -> None:
    zoolog = Zoolog(ZOOLOG_KAFKA=cluster.kafka, ZOOLOG_SCHEMA_REGISTRY=cluster.nodes[3].settings[LISTENERS])
    submission = ["cli-value", "-", "--type", "avro"]
    zoolog("schema", "add", *submission, stdin=record("Cli").encode())
    incompatible = record("Cli", {"name": "count", "type": "int"}).encode()
    assert "READER_FIELD_MISSING_DEFAULT_VALUE at Cli.count" in zoolog.fails(1, "schema", "add", *submission, stdin=incompatible)
    assert b"Cli.count" in zoolog.run("schema", "check", *submission, stdin=incompatible, code=1).stdout
    (version,) = zoolog.json("schema", "list", "cli-value")
    assert zoolog("schema", "show", "--id", version["id"]) == zoolog("schema", "show", "cli-value@1") == record("Cli") + "\n"
    assert "item: expected string" in zoolog.fails(1, "write", "cli", "--schema", '{"item":1}')
    assert "line 2" in zoolog.fails(1, "write", "cli", "--schema", stdin=b'{"item":"a"}\n{}\n')
    zoolog.fails(3, "topic", "show", "cli")
    zoolog("write", "cli", "--schema", "--key-schema=cli-value@1", "-k", '{"item":"k"}', '{"item":"v"}')
    zoolog("write", "copy", stdin=zoolog("read", "cli", "-o", "json").encode())
    zoolog("schema", "delete", "cli-value", "--yes")
    assert zoolog("read", "copy", "--template", "{key.item}={value.item}") == "k=v\n"
    raw = zoolog.run("read", "copy", "--raw", "--values").stdout
    assert raw == version["id"].to_bytes(5, "big") + b"\x02v\n"
    zoolog("schema", "delete", "cli-value", "--permanent", "--yes")
    zoolog.fails(3, "schema", "show", "cli-value")
    undecoded = zoolog.run("read", "copy", "--values")
    assert undecoded.stdout == raw and b"without decoding" in undecoded.stderr


def test_read_finds_the_schema_and_its_references_in_the_context_of_the_topic(cluster: Cluster) -> None:
    node = cluster.nodes[1]
    zoolog = Zoolog(ZOOLOG_KAFKA=cluster.kafka, ZOOLOG_SCHEMA_REGISTRY=cluster.nodes[2].settings[LISTENERS])
    for context, field in [("", "celsius"), (":.linked:", "cents")]:
        amount = {"type": "record", "name": "A", "fields": [{"name": field, "type": "int"}]}
        register(node, f"{context}amount", json.dumps(amount))
    number = register(node, "unrelated-value", record("Unrelated"))
    body = {"schema": '["null","A"]', "references": [{"name": "A", "subject": "amount", "version": 1}], "id": number + 10}
    for subject in ("readings-value", ":.linked:prices-value"):
        assert call(node, "PUT", f"/mode/{subject}", {"mode": "IMPORT"})[0] == 200
        status, stored = call(node, "POST", f"/subjects/{subject}/versions", body)
        assert status == 200, stored
    producer, guid = Producer({"bootstrap.servers": cluster.kafka}), bytes.fromhex(stored["guid"].replace("-", ""))
    for topic, expected in [("readings", '{"celsius":7}\n'), ("prices", '{"cents":7}\n')]:
        topics.create(cluster.kafka, topic)
        for prefix in (body["id"].to_bytes(5, "big"), b"\1" + guid):
            assert send(producer, topic, value=prefix + b"\2\x0e") is None
        assert zoolog("read", topic) == expected * 2


def test_read_piped_into_write_keeps_the_branch_of_a_union(cluster: Cluster) -> None:
    zoolog = Zoolog(ZOOLOG_KAFKA=cluster.kafka, ZOOLOG_SCHEMA_REGISTRY=cluster.nodes[1].settings[LISTENERS])
    register(cluster.nodes[1], "locks-value", f'[{record("Locked")},{record("Unlocked")},"float","double"]')
    assert "fits both Locked and Unlocked" in zoolog.fails(1, "write", "locks", "--schema", '{"item":"a"}')
    values = '{"Unlocked":{"item":"a"}}\n0.1234567890123\n'
    zoolog("write", "locks", "--schema", stdin=values.encode())
    assert zoolog("read", "locks") == values
    zoolog("write", "locks-copy", "--schema=locks-value", stdin=zoolog("read", "locks").encode())
    assert zoolog.run("read", "locks-copy", "--raw").stdout == zoolog.run("read", "locks", "--raw").stdout


def test_rounding_and_named_branches_are_reported_once(cluster: Cluster) -> None:
    zoolog = Zoolog(ZOOLOG_KAFKA=cluster.kafka, ZOOLOG_SCHEMA_REGISTRY=cluster.nodes[1].settings[LISTENERS])
    register(cluster.nodes[1], "celsius-value", '"float"')
    assert b"rounded" not in zoolog.run("write", "celsius", "--schema", "0.1").stderr
    notices = zoolog.run("write", "celsius", "--schema", stdin=b"21.11111111111111\n0.1234567890123\n").stderr.decode()
    assert notices.count("rounded") == 1 and "21.11111111111111 is stored as 21.11111" in notices
    assert "expected float" in zoolog.fails(1, "write", "celsius", "--schema", "1e39")
    assert zoolog("read", "celsius") == "0.1\n21.11111\n0.12345679\n"

    register(cluster.nodes[1], "counts-value", '["null","int","long"]')
    zoolog("write", "counts", "--schema", "4", '{"long":5}', '{"long":6}')
    named = '4\n{"long":5}\n{"long":6}\n'
    for flags, output, notices in [([], named, 1), (["-n1"], "4\n", 0), (["--plain-unions"], "4\n5\n6\n", 0)]:
        result = zoolog.run("read", "counts", *flags)
        assert (result.stdout.decode(), result.stderr.count(b"--plain-unions")) == (output, notices)
