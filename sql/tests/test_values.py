"""Inference, numbers, times and JSON: a query gives the right value or a warning."""

import hashlib
import json
import struct
from decimal import Decimal

import pytest
from querying import Record, fresh

BIG = [18446744073709551615, 18446744073709551614, 1234567890123456789]
TIMES = [{"ts": "2026-03-01T08:00:00Z"}, {"ts": "2026-03-01T13:00:00.123456+01:00"}]
MIXED = [{"v": 30.5}, {"v": 1200}, {"v": "n/a"}]
RARE = [{"id": 0, "error": "disk", "refund": 9, "price": 9.5}, {"refund": 100}, *[{"id": 1, "refund": None, "price": 1}] * 1100]
ORDER = [{"user": {"name": "ann"}, "lines": [{"sku": "a", "n": 1}, {"sku": "b", "n": 2}], "doc": '{"a": [5, {"b c": true}]}'}]


def exact(sql, query):
    """The rows as lists with exact numbers, and the warnings."""
    done = sql.run("sql", "-o", "events", query)
    assert done.returncode == 0, done.stderr
    events = [json.loads(line, parse_float=Decimal) for line in done.stdout.splitlines()]
    return [list(it["row"].values()) for it in events if "row" in it], " ".join(events[-1]["end"].get("warnings", []))


@pytest.mark.parametrize(
    ("values", "query", "rows", "warning"),
    [
        (RARE, "SELECT id, error FROM @ WHERE error IS NOT NULL", [[0, "disk"]], "no sampled record has the field error"),
        (RARE, "SELECT s.error FROM (SELECT * FROM @) s WHERE upper(s.error) LIKE 'D%'", [["disk"]], "no sampled"),
        (RARE, "SELECT * EXCLUDE (_timestamp, price) FROM @ WHERE id = 0", [[0, 0, None, 0, 9, "disk"]], "such as error"),
        (RARE, "SELECT max(refund), min(refund), sum(refund), count(refund) FROM @", [[100, 9, 109, 2]], None),
        (RARE, "SELECT refund, -refund FROM @ WHERE refund IN (9, 100.0) ORDER BY 1 DESC", [[100, -100], [9, -9]], None),
        (RARE, "SELECT refund FROM @ WHERE refund > 10 UNION ALL SELECT 'x' ORDER BY 1", [[100], ["x"]], "mixed"),
        (RARE, "SELECT sum(price) FROM @", [[1109.5]], "price is BIGINT in the sample"),
        (RARE, "SELECT id, sum(id) FROM @ GROUP BY id HAVING sum(id) >= 0 ORDER BY sum(id) DESC", [[1, 1100], [0, 0]], None),
        (RARE, "SELECT refund FROM @ WHERE refund > '20'", [[100]], None),
        (ORDER, "SELECT count(*) FROM @ GROUP BY user", [[1]], "grouped by its exact text"),
        (MIXED, "SELECT min(v), max(v) FROM @", [[30.5, 1200]], "mixed types"),
        (MIXED, "SELECT v, round(v), coalesce(v, 0) FROM @ WHERE v BETWEEN 4 AND 200", [[30.5, 31, 30.5]], "n/a"),
        (MIXED, "SELECT TRY_CAST(v AS DOUBLE), v::TEXT, json_typeof(v) FROM @ WHERE v = 'n/a'", [[None, "n/a", "string"]], None),
        (TIMES, "SELECT ts FROM @ WHERE ts > '2026-03-01 10:00:00'", [["2026-03-01T12:00:00.123456Z"]], None),
        (TIMES, "SELECT substr(ts, 1, 4) FROM @ WHERE ts LIKE '%+01:00' AND ts < '9999-12-31'", [["2026"]], None),
        (TIMES, "SELECT to_char(max(ts) AT TIME ZONE 'Asia/Tokyo', 'YYYY-MM-DD HH24:MI') FROM @", [["2026-03-01 21:00"]], None),
        ([*TIMES, {"ts": "?"}], "SELECT count(*) FROM @ WHERE ts > '2026-03-01 10:00:00'", [[3]], "compared as text"),
        ([{"before": None, "after": {"id": 7}}], "SELECT coalesce(after.id, before.id) FROM @", [[7]], None),
        ([{"id": it} for it in BIG], "SELECT id FROM @ ORDER BY id DESC", [[it] for it in BIG], None),
        ([{"id": it} for it in BIG], f"SELECT id + 1 FROM @ WHERE id = {BIG[1]}", [[BIG[0]]], None),
        ([b'{"x": 1.000000000000000001}'], "SELECT x FROM @ WHERE x > 1", [[Decimal("1.000000000000000001")]], None),
        ([{"x": 0.0}], "SELECT x / x, 1 / x, -1 / x FROM @", [["NaN", "Infinity", "-Infinity"]], None),
        ([{"t": 1772353800}], "SELECT count(window_end) FROM TUMBLE(@, t, INTERVAL '1 day')", [[1]], "the year 1970"),
        (
            [{"t": 1772353800}],
            "SELECT window_end FROM TUMBLE(@, to_timestamp(t), INTERVAL '1 day')",
            [["2026-03-02T00:00:00Z"]],
            None,
        ),
        (
            ORDER,
            "SELECT user.name, lines[2].sku, lines->0->>'n', _value#>>'{user,name}' FROM @",
            [["ann", "b", "1", "ann"]],
            None,
        ),
        (ORDER, "SELECT doc.a[1], json_extract(doc, '$.a[1].\"b c\"'), json_keys(doc) FROM @", [[5, True, ["a"]]], None),
        (ORDER, "SELECT l.sku FROM @ o CROSS JOIN UNNEST(o.lines) AS l", [["a"], ["b"]], None),
        (ORDER, "SELECT u.x FROM @, UNNEST(doc->'a') AS u(x)", [[5], [{"b c": True}]], None),
        (ORDER, "SELECT user.name, x FROM @ LEFT JOIN UNNEST(user.tags) AS x ON true", [["ann", None]], "user.tags"),
        (
            ORDER,
            "SELECT md5(user.name), sha256('') FROM @",
            [[hashlib.md5(b"ann").hexdigest(), hashlib.sha256().hexdigest()]],
            None,
        ),
        ([[1, 2]], "SELECT unnest(_value) FROM @", [[1], [2]], None),
        (
            [{"t": it} for it in ["2026-03-01T09:30:00+01:00[Europe/Oslo]", "2026-03-01T09:30+01:00[Europe/Oslo]"]],
            "SELECT t::TIMESTAMPTZ FROM @ WHERE t < '2026-03-01 09:00:00'",
            [["2026-03-01T08:30:00Z"]] * 2,
            None,
        ),
        ([{"t": "2026-03-01 08:30:00,250"}], "SELECT max(t) FROM @", [["2026-03-01T08:30:00.250Z"]], None),
        (
            [b'{"s": "NaN \\" NaN", "x": NaN}', b'{"x": -Infinity}', b'{"x": 1}'],
            "SELECT s, x FROM @",
            [['NaN " NaN', "NaN"], [None, "-Infinity"], [None, 1]],
            None,
        ),
        ([[1, 2]], "SELECT _value[2], json_array_length(_value), CAST(_value AS JSON) FROM @", [[2, 2, [1, 2]]], None),
    ],
    ids=lambda it: it[:50] if isinstance(it, str) else "",
)
def test_inferred_columns(sql, values, query, rows, warning):
    found, warnings = exact(sql, query.replace("@", sql.topic(map(Record, values))))
    assert found == rows
    assert warning in warnings if warning else not warnings


@pytest.mark.parametrize(
    ("expression", "value"),
    [
        ("extract(hour FROM CAST('2026-03-01T23:30:00+00:00' AS TIMESTAMPTZ) AT TIME ZONE 'Europe/Oslo')", 0),
        ("extract(hour FROM TIMESTAMP '2026-07-01 12:00:00' AT TIME ZONE 'Europe/Oslo')", 10),
        ("to_timestamp('01.03.2026 08:30', 'DD.MM.YYYY HH24:MI')", "2026-03-01T08:30:00Z"),
        ("to_char(DATE '2026-03-01', '%d.%m.')", "01.03."),
        ("CAST(1772353800 AS TIMESTAMP)", "2026-03-01T08:30:00Z"),
        ("TIMESTAMP '9999-12-31 23:59:59.999999'", "9999-12-31T23:59:59.999999Z"),
        ("CAST(0.1 AS DECIMAL(30, 20)) * 3.3", Decimal("0.33")),
        ("(7 - 2) * 3 + 1 - 2 * (4 - 1)", 10),
        ("-9223372036854775808 + 1", 1 - 2**63),
    ],
)
def test_expressions_follow_postgresql(sql, expression, value):
    assert exact(sql, f"SELECT {expression}") == ([[value]], "")


@pytest.mark.parametrize("expression", ["sum(n)", "sum(n) OVER ()", "n * 6", "n + 9000000000000000000", "sum(huge)"])
def test_overflow_is_an_error(sql, expression):
    topic = sql.topic([Record({"n": 1790000000000000000, "huge": 6 * 10**37})] * 6)
    assert "overflow" in sql.refused(f"SELECT {expression} FROM {topic}")


def test_declared_types(sql):
    value = {"s": 1772353800.5, "us": 1772353800000001, "day": 20513, "price": "0.10", "tags": {"a": 1}, "any": [1, "x"]}
    topic = sql.topic([Record(value)] * 3)
    times = "s TIMESTAMP EPOCH SECONDS, us TIMESTAMPTZ EPOCH MICROSECONDS, day DATE"
    assert exact(sql, f'CREATE STREAM {topic} ({times}, price DECIMAL(9, 2), tags MAP<TEXT, BIGINT>, "any" JSON)') == ([], "")
    rows, _ = exact(sql, f"""SELECT s, us, day, sum(price) OVER (), tags['a'], map_keys(tags), "any" FROM {topic} LIMIT 1""")
    assert rows == [["2026-03-01T08:30:00.500Z", "2026-03-01T08:30:00.000001Z", "2026-03-01", Decimal("0.3"), 1, ["a"], [1, "x"]]]


@pytest.mark.parametrize(
    ("value", "declaration", "warning"),
    [
        ({"userId": 1}, "STREAM {} (USERID BIGINT)", "there is userId"),
        ({"schema": {}, "payload": {"id": 1}}, "STREAM {} (id BIGINT)", "there is payload.id"),
        ({"a": [{"b": 1}]}, "STREAM {} (a ARRAY<STRUCT<c TEXT>>)", "the field a.c"),
        ({"id": "x"}, "STREAM {} (id BIGINT)", "1 of 1 sampled records do not match"),
        ({"id": 1}, "TABLE {}", "no sampled record has a key"),
        ({"t": 1772353800000000}, "STREAM {} (t TIMESTAMP)", "the year 58133"),
    ],
)
def test_a_declaration_that_does_not_match_warns(sql, value, declaration, warning):
    assert warning in sql.run("sql", f"CREATE {declaration.format(sql.topic([Record(value)]))}").stderr.decode()


def test_csv_from_a_spreadsheet(sql):
    topic = sql.topic([Record(b"\xef\xbb\xbfann,True, 2.5"), Record(b"ann,FALSE,7\r")])
    sql(f"CREATE STREAM {topic} (name TEXT, paid BOOLEAN, n DOUBLE) WITH (format = 'csv')")
    assert exact(sql, f"SELECT name, count(paid), sum(n) FROM {topic} GROUP BY name") == ([["ann", 2, 9.5]], "")


@pytest.mark.parametrize(
    ("key_format", "key", "column"),
    [
        ("int", struct.pack(">i", -7), "_key"),
        ("bigint", struct.pack(">q", -7), "_key"),
        ("double", struct.pack(">d", -7), "_key"),
        ("json", b'{"id": -7}', "_key.id"),
        ("text", b'{"id": -7}', "_key.id"),
    ],
)
def test_typed_keys_join_and_are_written_unchanged(jobs, key_format, key, column):
    people, orders, name = jobs.topic([Record({"name": "ann"}, key)]), jobs.topic([Record({"person": -7}, key)]), fresh()
    jobs(f"CREATE TABLE {people} WITH (key_format = '{key_format}')")
    jobs(f"CREATE STREAM {orders} WITH (key_format = '{key_format}')")
    query = f"SELECT o._key, p.name FROM {orders} o JOIN {people} p ON o.person = p.{column}"
    jobs(f"CREATE STREAM {name} AS {query}")
    jobs.caught_up(name)
    assert [(it.key(), it.value()) for it in jobs.read(name)] == [(key, b'{"name":"ann"}')]
    assert jobs(f"SELECT _key, name FROM {name}") == jobs(query)


@pytest.mark.parametrize(
    "query",
    [
        "SELECT * FROM {} MATCH_RECOGNIZE (PARTITION BY id ORDER BY at_ms PATTERN (A) DEFINE A AS amount > 1)",
        "SELECT * FROM {} PIVOT (sum(amount) FOR status IN ('new'))",
        "SELECT _timestamp AT TIME ZONE status FROM {}",
        "SELECT status COLLATE de FROM {}",
        "SELECT * FROM {0} a, LATERAL (SELECT unnest(a.tags)) b",
        "SELECT (SELECT b.id FROM {0} b WHERE b.id > a.id LIMIT 1) FROM {0} a",
        "SELECT id FROM {0} a WHERE id IN (SELECT id, amount FROM {0})",
    ],
)
def test_no_error_prints_a_syntax_tree_or_a_plan(sql, shop, query):
    error = sql.refused(query.format(shop[0]))
    assert len(error) < 250 and not any(it in error for it in ["{", "Span", "TableScan", "$"]), error
