"""Decoding records into rows: JSON, text, CSV and Avro, inferred or declared."""

import io
import json
import threading
from datetime import UTC, date, datetime
from decimal import Decimal
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import fastavro
import pytest
from querying import Record, fresh
from reference import assert_same

OLD = {
    "type": "record",
    "name": "Order",
    "namespace": "shop",
    "fields": [
        {"name": "id", "type": "long"},
        {"name": "note", "type": ["null", "string"]},
        {"name": "state", "type": {"type": "enum", "name": "State", "symbols": ["NEW", "SENT"]}},
        {"name": "states", "type": {"type": "array", "items": "State"}},
        {"name": "ship", "type": {"type": "record", "name": "Place", "fields": [{"name": "far", "type": "boolean"}]}},
        {"name": "extra", "type": {"type": "map", "values": "float"}},
        {"name": "at", "type": {"type": "long", "logicalType": "timestamp-micros"}},
        {"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}},
        {"name": "day", "type": {"type": "int", "logicalType": "date"}},
        {"name": "hash", "type": {"type": "fixed", "name": "Hash", "size": 2}},
    ],
}
NEW = {**OLD, "fields": [{"name": "weight", "type": "double", "default": 0.25}, *OLD["fields"]]}
ORDER = {
    "id": -(2**62),
    "note": "ä",
    "state": "SENT",
    "states": ["NEW", "SENT"],
    "ship": {"far": True},
    "extra": {"a": 21.3},
    "day": date(2026, 3, 1),
    "at": datetime(2026, 1, 2, 3, 4, 5, 6007, UTC),
    "price": Decimal("-12.34"),
    "hash": b"\x01\xff",
}
ROW = ORDER | {"day": "2026-03-01", "at": "2026-01-02T03:04:05.006007Z", "price": -12.34, "hash": "01ff"}
FIELDS = ", ".join(f'"{name}"' for name in ORDER)


PROTO = 'syntax = "proto3"; message Other { bool b = 1; } message Order { uint64 id = 1; string note = 2; }'
JSON_SCHEMA = {"type": "object", "properties": {"id": {"type": "integer"}, "note": {"type": "string"}}}
OUTER = {"type": "record", "name": "Outer", "fields": [{"name": "sale", "type": "shop.Order"}]}
RESPONSES = {
    "/schemas/ids/1": {"schema": json.dumps(OLD)},
    "/schemas/ids/2": {"schema": json.dumps(NEW)},
    "/schemas/ids/3": {"schema": PROTO, "schemaType": "PROTOBUF"},
    "/schemas/ids/4": {"schema": json.dumps(JSON_SCHEMA), "schemaType": "JSON"},
    "/schemas/ids/5": {"schema": json.dumps(OUTER), "references": [{"name": "shop.Order", "subject": "order", "version": 1}]},
    "/schemas/ids/6": {"schema": '"long"'},
    "/subjects/order/versions/1": {"schema": json.dumps(OLD)},
}


def framed(number, schema, datum):
    body = io.BytesIO()
    fastavro.schemaless_writer(body, schema, datum)
    return Record(b"\0" + number.to_bytes(4) + body.getvalue())


@pytest.fixture(scope="module")
def registry():
    class Registry(BaseHTTPRequestHandler):
        def do_GET(self):
            schema = RESPONSES.get(self.path.partition("?")[0])
            body = json.dumps(schema).encode()
            self.send_response(200 if schema else 404)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    with ThreadingHTTPServer(("127.0.0.1", 0), Registry) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def test_avro_of_several_schemas_is_one_table(sql, registry):
    topic = sql.topic(
        [framed(1, OLD, ORDER), framed(2, NEW, ORDER | {"weight": 1.5}), framed(9, OLD, ORDER), Record(b"\0\0\0\0\1\2")]
    )
    reply = sql.query(f"SELECT weight, {FIELDS} FROM {topic}", "--schema-registry", registry)
    assert reply.rows == [ROW | {"weight": 0.25}, ROW | {"weight": 1.5}, *[dict.fromkeys(["weight", *ROW])] * 2]
    assert reply.end["bad"] == 2 and f"{topic}-0@2: the registry has no schema 9" in reply.end["text"]
    assert {"column": "_value", "type": "BYTEA"} in sql(f"DESCRIBE {topic}")


@pytest.mark.parametrize(
    ("data", "column", "key", "kind", "value"),
    [
        (b"\0\0\0\0\3\2\2\x08" + b"\xff" * 9 + b"\1", "id", "_key.id", "DECIMAL(20, 0)", 2**64 - 1),
        (b'\0\0\0\0\4{"id": 7}', "id", "_key.id", "BIGINT", 7),
        (framed(5, OLD, ORDER).value, "sale.day", "_key.sale.day", "DATE", "2026-03-01"),
        (framed(6, "long", 7).value, "value", "_key", "BIGINT", 7),
    ],
    ids=["protobuf", "json schema", "avro with a reference", "avro primitive"],
)
def test_keys_and_values_have_the_types_of_the_registry(sql, registry, data, column, key, kind, value):
    query = f"SELECT {column} AS v, {key} AS k FROM {sql.topic([Record(data, data)])}"
    events = list(map(json.loads, sql.run("sql", "-o", "events", "--schema-registry", registry, query).stdout.splitlines()))
    assert {"columns": [{"name": name, "type": kind} for name in "vk"]} in events and {"row": {"v": value, "k": value}} in events
    assert "seem to have schema IDs" in sql.refused(query.replace(f", {key} AS k", ""))


def test_a_job_reads_avro_by_a_declared_schema(jobs):
    topic, name, job = jobs.topic([framed(7, OLD, ORDER)]), fresh(), fresh()
    jobs(f"CREATE STREAM {name} WITH (topic = '{topic}', avro_schema = '{json.dumps(OLD)}')")
    jobs(f"CREATE STREAM {job} AS SELECT {FIELDS} FROM {name}")
    jobs.caught_up(job)
    assert [json.loads(message.value()) for message in jobs.read(job)] == jobs(f"SELECT {FIELDS} FROM {job}") == [ROW]


def test_csv_has_declared_columns(sql):
    lines = [b'1;"a;""b""";2026-01-02 03:04:05', b"2;;", b"x;c;", b"4;too few"]
    topic, name = sql.topic(map(Record, lines)), fresh()
    sql(f"CREATE STREAM {name} (n INT, s VARCHAR, t TIMESTAMP) WITH (topic = '{topic}', format = 'csv', delimiter = ';')")
    reply = sql.query(f"SELECT n, s, t FROM {name}")
    assert [list(row.values()) for row in reply.rows] == [
        [1, 'a;"b"', "2026-01-02T03:04:05Z"],
        [2, None, None],
        [None, "c", None],
        [None] * 3,
    ]
    assert reply.end["bad"] == 2


def test_text_and_bytes_are_values_without_fields(sql):
    text, binary = sql.topic([Record(b"GET /"), Record(b"PUT /a")]), sql.topic([Record(b"\xff\x00", b"\xfe")])
    assert sql(f"SELECT split_part(_value, ' ', 2) AS path FROM {text} WHERE _value LIKE 'PUT%'") == [{"path": "/a"}]
    assert sql(f"SELECT _key, _value FROM {binary}") == [{"_key": "fe", "_value": "ff00"}]


def test_a_mismatching_value_is_null_and_is_reported(sql):
    topic = sql.topic([Record({"n": "many", "m": 0}), Record(b"{oops"), *[Record({"n": 1, "m": 1})] * 1000])
    sql(f"CREATE STREAM {topic} (n BIGINT, m BIGINT)")
    reply = sql.query(f"SELECT n, m FROM {topic} WHERE _offset < 3")
    assert reply.rows == [{"n": None, "m": 0}, {"n": None, "m": None}, {"n": 1, "m": 1}]
    assert reply.end["bad"] == 2 and f"{topic}-0@0: its field n is not of type BIGINT" in reply.end["text"]


def test_a_declaration_takes_precedence_over_inference(sql):
    topic = sql.topic([Record({"n": 1, "in": {"deep": [{"x": "2"}]}})])
    sql(f'CREATE STREAM {topic} (n TEXT, later DOUBLE, "in" STRUCT<deep ARRAY<STRUCT<x BIGINT>>>)')
    assert_same(sql(f'SELECT n, later, "in" FROM {topic}'), [{"n": "1", "in": {"deep": [{"x": 2}]}}])
    assert {"column": "in", "type": "STRUCT<deep ARRAY<STRUCT<x BIGINT>>>"} in sql(f"DESCRIBE {topic}")
    assert "already exists" in sql.refused(f"CREATE STREAM {topic} (n BIGINT)")
