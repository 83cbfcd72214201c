"""Schemas and topics change over time, and their old and new records give one right result."""

import io
import json
from decimal import Decimal

import fastavro
import pytest
from confluent_kafka.admin import NewPartitions
from querying import HTTP, SMALL, TIMEOUT, Record, User, fresh
from reference import BEGIN, assert_same

from harness.node import Node
from schemas.support import call, settings


class Registry:
    """A node with a schema registry."""

    def __init__(self, node, sql):
        self.node, self.sql = node, sql

    def register(self, body):
        status, response = call(self.node, "POST", f"/subjects/{fresh()}/versions", body)
        assert status == 200, response
        return b"\0" + response["id"].to_bytes(4)

    def avro(self, schema, datum):
        return self.register({"schema": json.dumps(schema)}) + plain(schema, datum)

    def record(self, schema, datum):
        return Record(self.avro(schema, datum))


@pytest.fixture(scope="module")
def registry(program):
    with Node(SMALL | HTTP | settings(), binary=program) as node:
        yield Registry(node, User(program, node.kafka, node.zk))


def plain(schema, datum):
    body = io.BytesIO()
    fastavro.schemaless_writer(body, schema, datum)
    return body.getvalue()


def record_type(*fields, name="Row"):
    return {"type": "record", "name": name, "fields": list(fields)}


def field(name, kind="long", **attributes):
    return {"name": name, "type": kind, **attributes}


def job_rows(sql, kind, query):
    name = fresh()
    sql(f"CREATE {kind} {name} AS {query}")
    assert sql.caught_up(name)["bad"] == 0
    rows = sql.latest(name) if kind == "TABLE" else sql.values(name)
    sql(f"DROP {kind} {name}")
    return rows


def test_a_renamed_field_is_one_column_under_each_of_its_names(registry):
    sql, old_job, declared = registry.sql, fresh(), fresh()
    names = [("amount", []), ("total", ["amount"]), ("paid", ["total"])]
    records = [
        registry.record(record_type(field(name, aliases=aliases, default=0)), {name: value})
        for (name, aliases), value in zip(names, [5, 7, 100], strict=True)
    ]
    topic = sql.topic(records[:1])
    sql(f"CREATE TABLE {old_job} AS SELECT sum(amount) AS s FROM {topic}")
    sql.write(topic, records[1:2])
    assert sql.caught_up(old_job)["bad"] == 0 and sql.latest(old_job) == [{"s": 12}]
    assert sql(f"SELECT sum(total) AS s FROM {topic}") == [{"s": 12}]
    sql.write(topic, records[2:])
    for name, _ in names:
        reply = sql.query(f"SELECT sum({name}) AS s FROM {topic}")
        assert (reply.rows, reply.end["warnings"]) == ([{"s": 112}], [])
    assert [it.keys() - {"_partition", "_offset", "_timestamp", "_key"} for it in sql(f"SELECT * FROM {topic}")] == [{"paid"}] * 3
    sql(f"CREATE STREAM {declared} (total BIGINT) WITH (topic = '{topic}')")
    assert job_rows(sql, "STREAM", f"SELECT total FROM {declared}") == [{"total": it} for it in [5, 7, 100]]


def test_aliases_apply_in_nested_records_and_in_keys(registry):
    def version(name, aliases, value):
        line = record_type(field(name, aliases=aliases), name="Line")
        schema = record_type(field("lines", {"type": "array", "items": ["null", line]}))
        return Record(registry.avro(schema, {"lines": [{name: value}, None]}), registry.avro(line, {name: value}))

    sql = registry.sql
    topic = sql.topic([version("n", [], 1), version("count", ["n"], 2)])
    query = f"SELECT _key.count AS k, lines[1].count AS c, lines FROM {topic}"
    expected = [{"k": it, "c": it, "lines": [{"count": it}, None]} for it in [1, 2]]
    assert sql(query) == job_rows(sql, "STREAM", query) == expected
    assert job_rows(sql, "STREAM", f"SELECT lines FROM {topic}") == [{"lines": it["lines"]} for it in expected]


TIMES = [
    ("int", "io.debezium.time.Date", 20513, "2026-03-01", "DATE"),
    ("int", "org.apache.kafka.connect.data.Date", -1, "1969-12-31", "DATE"),
    ("long", "io.debezium.time.Timestamp", 1772353800123, "2026-03-01T08:30:00.123Z", "TIMESTAMP"),
    ("long", "io.debezium.time.MicroTimestamp", 1772353800000000, "2026-03-01T08:30:00Z", "TIMESTAMP"),
    ("long", "io.debezium.time.NanoTimestamp", 1772353800000001000, "2026-03-01T08:30:00.000001Z", "TIMESTAMP"),
    ("string", "io.debezium.time.ZonedTimestamp", "2026-03-01T08:30:00Z", "2026-03-01T08:30:00Z", "TIMESTAMPTZ"),
    ("long", "io.debezium.time.MicroTime", 30600500000, "08:30:00.5", "TEXT"),
]


def test_the_time_types_of_debezium_are_times(registry):
    sql, declared = registry.sql, fresh()
    fields = [field(f"c{at}", ["null", {"type": it[0], "connect.name": it[1]}]) for at, it in enumerate(TIMES)]
    stored, shown = ({f"c{at}": it[part] for at, it in enumerate(TIMES)} for part in (2, 3))
    schema = record_type(*fields, field("after", ["null", record_type(*fields, name="Value")]))
    topic = sql.topic([registry.record(schema, stored | {"after": stored})])
    types = {it["column"]: it["type"] for it in sql(f"DESCRIBE {topic}")}
    assert [types[name] for name in stored] == [it[4] for it in TIMES]
    query = f"SELECT {', '.join(stored)}, after FROM {topic}"
    assert sql(query) == job_rows(sql, "STREAM", query) == [shown | {"after": shown}]
    assert sql(f"SELECT extract(hour FROM after.c3) AS h FROM {topic} WHERE after.c0 = DATE '2026-03-01'") == [{"h": 8}]
    sql(f"CREATE STREAM {declared} (c3 BIGINT) WITH (topic = '{topic}')")
    assert sql(f"SELECT c3 FROM {declared}") == [{"c3": stored["c3"]}]


def test_a_time_keeps_its_meaning_when_its_unit_or_its_format_changes(registry):
    records = [
        registry.record(record_type(field("at", {"type": "long", "connect.name": name})), {"at": 1772353800 * unit})
        for name, unit in [("io.debezium.time.Timestamp", 10**3), ("io.debezium.time.MicroTimestamp", 10**6)]
    ]
    schema = {"type": "object", "properties": {"at": {"type": "integer", "title": "io.debezium.time.MicroTimestamp"}}}
    records.append(Record(registry.register({"schema": json.dumps(schema), "schemaType": "JSON"}) + b'{"at": 1772353800000000}'))
    assert registry.sql(f'SELECT "at" FROM {registry.sql.topic(records)}') == [{"at": "2026-03-01T08:30:00Z"}] * 3


def price(registry, scale, text):
    kind = {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": scale}
    return registry.record(record_type(field("price", kind)), {"price": Decimal(text)})


def test_a_job_never_rounds_a_decimal_whose_scale_has_grown(registry):
    sql, name = registry.sql, fresh()
    topic = sql.topic([price(registry, 2, "1000000.25")])
    query = f"SELECT sum(price) AS s FROM {topic}"
    sql(f"CREATE TABLE {name} AS {query}")
    sql.caught_up(name)
    sql.write(topic, [price(registry, 4, "0.0049")])
    sql.until(name, state="failed", lag=1, waits_for="price is not of type DECIMAL(9, 2)")
    assert sql.latest(name) == [{"s": 1000000.25}]
    sql(f"DROP TABLE {name}")
    assert sql(query) == job_rows(sql, "TABLE", query) == [{"s": 1000000.2549}]


def test_a_query_widens_a_decimal_for_a_schema_that_the_sample_lacks(registry):
    topic = registry.sql.topic([price(registry, 5, "0.00049"), *[price(registry, 1, "0.1")] * 1100])
    reply = registry.sql.query(f"SELECT sum(price)::TEXT AS s FROM {topic}")
    assert (reply.rows, reply.end["bad"], reply.end["warnings"]) == ([{"s": "110.00049"}], 0, [])


def test_a_table_joins_on_a_key_with_a_schema_id(registry):
    sql = registry.sql
    people = sql.topic([Record({"city": "Oslo"}, registry.avro("long", 7))])
    orders = sql.topic([Record({"person": 7})])
    sql(f"CREATE TABLE {people}")
    query = f"SELECT city FROM {orders} o JOIN {people} p ON o.person = p._key"
    assert sql(query) == job_rows(sql, "STREAM", query) == [{"city": "Oslo"}]


def test_a_schema_id_is_looked_up_in_the_context_of_the_topics_subject(registry):
    sql, records = registry.sql, {}
    for name in ["north", "south"]:
        topic, schema = sql.topic(), record_type(field(name))
        path = f"/subjects/:.{name}:{topic}-value/versions"
        status, response = call(registry.node, "POST", path, {"schema": json.dumps(schema)})
        assert status == 200, response
        records[name] = topic
        sql.write(topic, [Record(b"\0" + response["id"].to_bytes(4) + plain(schema, {name: 1}))])
    assert sql(f"SELECT north, south FROM {records['north']}, {records['south']}") == [{"north": 1, "south": 1}]


def test_avro_schema_reads_plain_avro_even_if_it_resembles_a_schema_id(jobs):
    schema = record_type(field("note", ["null", "string"]), field("text", "string"))
    # After its first five bytes, the last value is a complete record too.
    rows = [{"note": "a", "text": "b"}, {"note": None, "text": "a longer text"}, {"note": None, "text": "abc\0\2x"}]
    for prefix in [b"", b"\0\0\0\0\7"]:
        topic = jobs.topic([Record(prefix + plain(schema, it)) for it in rows])
        jobs(f"CREATE STREAM {topic} WITH (avro_schema = '{json.dumps(schema)}')")
        query = f"SELECT note, text FROM {topic}"
        assert jobs(query) == job_rows(jobs, "STREAM", query) == rows


def test_a_key_that_moved_to_another_partition_is_one_row(jobs):
    def live(key, city, partition, second):
        return Record(city and {"city": city}, key, partition, BEGIN + 1000 * second)

    people = jobs.topic([live(key, "Bergen", 0, 1) for key in ["ann", "bob", "cem", "eve"]])
    jobs(f"CREATE TABLE {people}")
    orders, joined, counted = jobs.topic([Record({"who": "nobody"})]), fresh(), fresh()
    join = f"SELECT who, city FROM {orders} JOIN {people} p ON who = p._key WHERE city <> 'Rom'"
    count = f"SELECT city, count(*) AS n FROM {people} GROUP BY city"
    jobs(f"CREATE STREAM {joined} AS {join}")
    jobs(f"CREATE TABLE {counted} AS {count}")
    jobs.caught_up(counted)
    jobs.admin.create_partitions([NewPartitions(people, 2)])[people].result(TIMEOUT)
    moves = [live("ann", "Oslo", 1, 2), live("bob", None, 1, 2), live("cem", "Oslo", 1, 2), live("cem", "Bern", 0, 3)]
    jobs.write(people, [*moves, live("eve", "Rom", 1, 2)])
    reply = jobs.query(f"SELECT _key, city FROM {people} ORDER BY _key")
    assert [tuple(it.values()) for it in reply.rows] == [("ann", "Oslo"), ("cem", "Bern"), ("eve", "Rom")]
    assert "keys in several partitions" in reply.end["warnings"][0]
    jobs.write(orders, [Record({"who": who}) for who in ["ann", "bob", "cem", "eve"]])
    jobs.caught_up(joined)
    for rows in [jobs.values(joined), jobs(join), job_rows(jobs, "STREAM", join)]:
        assert_same(rows, [{"who": "ann", "city": "Oslo"}, {"who": "cem", "city": "Bern"}])
    jobs.caught_up(counted)
    for rows in [jobs.latest(counted), job_rows(jobs, "TABLE", count)]:
        assert_same(rows, jobs(count))


def test_one_record_in_another_encoding_affects_only_itself(jobs):
    sql, copy = jobs, fresh()
    topic = sql.topic([Record(it, it) for it in [b"tea", "café".encode("latin-1"), "café".encode()]])
    reply = sql.query(f"SELECT _key, _value FROM {topic}")
    assert reply.rows == [{"_key": it, "_value": it} for it in ["tea", None, "café"]]
    assert reply.end["bad"] == 1 and "not UTF-8" in reply.end["text"]
    sql(f"CREATE STREAM {copy} AS SELECT * FROM {topic}")
    assert sql.caught_up(copy)["bad"] == 0
    assert {(it.key(), it.value()) for it in sql.read(copy)} == {(it.key(), it.value()) for it in sql.read(topic)}
