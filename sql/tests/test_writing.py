"""INSERT, views, the formats of a job's output, and `-o csv` and `-o parquet`."""

import base64
import csv
import io
import json
from datetime import UTC, date, datetime
from decimal import Decimal

import pyarrow.parquet
import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from querying import SMALL, Record, User, fresh
from reference import assert_same

from harness.node import Node
from schemas.support import LISTENERS, call, record, register, settings

COLUMNS = "id BIGINT, name TEXT, price DECIMAL(10, 2), ratio DOUBLE, paid BOOLEAN, day DATE, seen TIMESTAMPTZ, tags ARRAY<TEXT>"
ROW = {"id": 2**62 + 1, "name": "dörte", "price": 12.5, "ratio": 0.1, "paid": True, "day": "2024-02-29"}
ROW |= {"seen": "2024-02-29T12:00:00.123456Z", "tags": ["a", None]}
NATIVE = ROW | {"price": Decimal("12.50"), "day": date(2024, 2, 29), "seen": datetime(2024, 2, 29, 12, 0, 0, 123456, UTC)}
NULLS = dict.fromkeys(ROW)


def typed(sql):
    """A stream with a value of each type, and a row of NULLs."""
    topic = sql.topic([Record(ROW), Record(NULLS)])
    sql(f"CREATE STREAM {topic} ({COLUMNS})")
    return topic


def test_insert_writes_rows_and_tombstones(sql):
    topic = sql.topic([], 3)
    sql(f"CREATE TABLE {topic} (n BIGINT, price DECIMAL(5, 2))")
    sql(f"INSERT INTO {topic} (_key, n, price) VALUES ('a', 1, 2.5), ('b', 2, NULL), ('c', 3, 1)")
    sql(f"INSERT INTO {topic} (_key, n) SELECT _key, n * 10 FROM {topic} WHERE _key = 'b'")
    sql(f"INSERT INTO {topic} (_key, _value) VALUES ('c', NULL)")
    assert sql.compacted(topic) == {b"a": b'{"n":1,"price":2.50}', b"b": b'{"n":20}'}
    for rest, reason in [
        ("(n) VALUES (1)", "needs a key"),
        ("(_key, n) VALUES ('d', 4), (NULL, 5)", "cannot be NULL"),
        ("(_key, n) VALUES ('d', 'x')", "x"),
        ("(_key, nope) VALUES ('d', 1)", "no column nope"),
        ("(_key, n) VALUES ('d')", "needs 2 values"),
    ]:
        assert reason in sql.refused(f"INSERT INTO {topic} {rest}")
    assert len(sql.read(topic)) == 5
    assert "cannot write znodes" in sql.refused("INSERT INTO __znodes (_key, _value) VALUES ('/a', 'b')")


def test_insert_copies_every_type(jobs):
    source, copy, name = typed(jobs), jobs.topic(), fresh()
    jobs(f"CREATE STREAM {copy} ({COLUMNS})")
    jobs(f"INSERT INTO {copy} SELECT {', '.join(ROW)} FROM {source}")
    assert jobs(f"SELECT {', '.join(ROW)} FROM {copy}") == [ROW, NULLS]
    jobs(f"CREATE STREAM {name} AS SELECT id FROM {copy}")
    assert "a job writes" in jobs.refused(f"INSERT INTO {name} (id) VALUES (1)")


def test_a_view_serves_queries_and_is_frozen_in_jobs(jobs, shop):
    (topic, duckdb), inner, outer, name = shop, fresh(), fresh(), fresh()
    jobs(f"CREATE VIEW {inner} AS SELECT id, customer FROM {topic} WHERE id < 50")
    jobs(f"CREATE VIEW {outer} AS SELECT customer AS who, count(*) AS n FROM {inner} GROUP BY 1")
    expected = duckdb("SELECT customer AS who, count(*) AS n FROM orders WHERE id < 50 GROUP BY 1")
    assert_same(jobs(f"SELECT * FROM {outer}"), expected)
    assert outer in str(jobs("SHOW VIEWS")) and "who" in str(jobs(f"DESCRIBE {outer}"))
    assert "itself" in jobs.refused(f"CREATE OR REPLACE VIEW {inner} AS SELECT * FROM {outer}")
    assert "nope" in jobs.refused(f"CREATE VIEW {fresh()} AS SELECT * FROM nope")
    jobs(f"CREATE TABLE {name} AS SELECT * FROM {outer}")
    jobs(f"PAUSE {name}")
    jobs(f"DROP VIEW {inner}")
    assert inner in jobs.refused(f"SELECT * FROM {outer}")
    jobs(f"DROP VIEW {outer}")
    jobs(f"RESUME {name}")
    jobs.caught_up(name)
    assert_same(jobs.latest(name), expected)


@pytest.fixture(scope="module")
def registered(program):
    with Node(SMALL | settings(), binary=program) as node:
        yield node, User(program, node.kafka, node.zk)


def test_a_job_writes_avro_that_confluents_deserializer_reads(registered):
    (node, sql), name = registered, fresh()
    sql(f"CREATE STREAM {name} WITH (format = 'avro') AS SELECT {', '.join(ROW)} FROM {typed(sql)}")
    sql.caught_up(name)
    read = AvroDeserializer(SchemaRegistryClient({"url": node.settings[LISTENERS]}))
    assert [read(it.value(), SerializationContext(name, MessageField.VALUE)) for it in sql.read(name)] == [NATIVE, NULLS]
    assert sql(f"SELECT {', '.join(ROW)} FROM {name}") == [ROW, NULLS]


def test_a_job_writes_protobuf_that_googles_library_reads(registered):
    (node, sql), name = registered, fresh()
    select = f"SELECT name, count(*) AS n, max(price) AS price FROM {typed(sql)} WHERE paid GROUP BY name"
    sql(f"CREATE TABLE {name} WITH (format = 'protobuf') AS {select}")
    sql.caught_up(name)
    _, version = call(node, "GET", f"/subjects/{name}-value/versions/latest?format=serialized")
    file, pool = (
        descriptor_pb2.FileDescriptorProto.FromString(base64.b64decode(version["schema"])),
        descriptor_pool.DescriptorPool(),
    )
    (descriptor,) = pool.AddSerializedFile(file.SerializeToString()).message_types_by_name.values()
    (value,) = sql.compacted(name).values()
    assert value[:6] == b"\0" + version["id"].to_bytes(4) + b"\0"
    message = message_factory.GetMessageClass(descriptor).FromString(value[6:])
    assert (message.name, message.n, message.price) == ("dörte", 1, "12.50")
    assert sql(f"SELECT name, n FROM {name}") == [{"name": "dörte", "n": 1}]


def test_insert_uses_the_registered_schema_and_a_job_respects_its_compatibility(registered):
    (node, sql), name = registered, fresh()
    topic = sql.topic()
    register(node, f"{topic}-value", record("Order"))
    sql(f"CREATE STREAM {topic} (item TEXT) WITH (format = 'avro')")
    sql(f"INSERT INTO {topic} VALUES ('tea')")
    assert [it.value()[5:] for it in sql.read(topic)] == [b"\6tea"]
    register(node, f"{name}-value", record("Order"))
    assert "incompatible" in sql.refused(f"CREATE STREAM {name} WITH (format = 'avro') AS SELECT 1 AS item FROM {topic}")
    assert not sql.job(name)


def test_csv_keeps_text_as_text_in_a_spreadsheet(sql):
    texts = ["=1+1", "+49 30", "-x", "@a", "\tb", 'say "hi",\nbob', "007", ""]
    topic = sql.topic([*(Record({"n": -n, "t": it, "o": {"a": [1]}}) for n, it in enumerate(texts)), Record({"n": 1})])
    done = sql.run("sql", "-o", "csv", f'SELECT n, t AS "=t", o FROM {topic}')
    header, *rows = csv.reader(io.StringIO(done.stdout.decode(), newline=""))
    assert header == ["n", "'=t", "o"] and json.loads(rows[0][2]) == {"a": [1]}
    assert [it[:2] for it in rows[:-1]] == [[str(-n), "'" * (n < 5) + it] for n, it in enumerate(texts)]
    assert b'-7,"",' in done.stdout and done.stdout.splitlines()[-1] == b"1,,"


def test_parquet_has_exact_types_and_all_rows(sql, shop):
    def read(query):
        done = sql.run("sql", "-o", "parquet", query)
        assert done.returncode == 0, done.stderr
        return pyarrow.parquet.read_table(io.BytesIO(done.stdout))

    assert read(f"SELECT {', '.join(ROW)} FROM {typed(sql)}").to_pylist() == [NATIVE, NULLS]
    assert read(f"SELECT id FROM {shop[0]} UNION ALL SELECT id FROM {shop[0]}").num_rows == 12000
    assert read(f"SELECT id FROM {shop[0]} WHERE false").column_names == ["id"]
    assert "city" in json.loads(read(f"SELECT ship FROM {shop[0]} WHERE ship IS NOT NULL LIMIT 1")[0][0].as_py())
