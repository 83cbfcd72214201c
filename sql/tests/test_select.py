"""A SELECT gives what DuckDB gives for the same records."""

import json
import signal

import pytest
from confluent_kafka import Consumer, TopicPartition
from querying import TIMEOUT, QueryResult, Record, fresh
from reference import assert_same, plain

QUERIES = [
    "SELECT id, customer, amount, price, paid, status, tags, ship FROM {}",
    "SELECT _partition, _offset, _key, _timestamp FROM {}",
    "SELECT id FROM {} WHERE status = 'failed' AND amount > 30 OR customer LIKE 'o''%' AND NOT paid",
    "SELECT id, ship.city AS city, tags[1] AS tag FROM {} WHERE ship.zip BETWEEN 10 AND 20",
    "SELECT id, upper(customer) || '!' AS shout, coalesce(amount, 0) * price AS total FROM {} WHERE status IS NULL",
    "SELECT COUNT(*) AS n, count(amount) AS known, count(DISTINCT customer) AS people FROM {}",
    "SELECT customer, status, sum(amount) AS s, avg(price) AS a, min(_timestamp) AS t FROM {} GROUP BY 1, 2 HAVING count(*) > 5",
    "SELECT a.id, b.customer FROM {0} a JOIN {0} b ON a.id = b.amount WHERE b.price < 50",
    "SELECT id FROM {0} WHERE price > (SELECT max(price) - 10 FROM {0})",
    "WITH r AS (SELECT id, row_number() OVER (PARTITION BY customer ORDER BY id DESC) AS n FROM {}) SELECT id FROM r WHERE n = 1",
    "SELECT tag, count(*) AS n FROM (SELECT unnest(tags) AS tag FROM {}) GROUP BY tag",
    "SELECT id, n FROM {}, generate_series(1, 2) AS g(n) WHERE id < 3",
]


@pytest.mark.parametrize("query", QUERIES)
def test_a_query_gives_what_duckdb_gives(sql, shop, query):
    topic, reference = shop
    assert_same(sql(query.format(topic)), reference(query.format("orders")))


def test_rows_come_in_their_order(sql, shop):
    topic, reference = shop
    query = "SELECT id, amount FROM {} ORDER BY amount DESC NULLS LAST, id LIMIT 50 OFFSET 3"
    assert plain(sql(query.format(topic))) == plain(reference(query.format("orders")))


@pytest.mark.parametrize("time", ["_timestamp", "at_ms"])
def test_tumble_gives_each_record_its_window(sql, shop, time):
    topic, reference = shop
    ours = sql(f"SELECT window_start, window_end, count(*) AS n FROM TUMBLE({topic}, {time}, INTERVAL '1' MINUTE) GROUP BY 1, 2")
    start = "time_bucket(INTERVAL 1 MINUTE, _timestamp)"
    assert_same(
        ours,
        reference(
            f"SELECT {start} AS window_start, {start} + INTERVAL 1 MINUTE AS window_end, count(*) AS n FROM orders GROUP BY ALL"
        ),
    )


def test_the_end_event_reports_how_far_was_read(sql, shop):
    topic, reference = shop
    end = sql.query(f"SELECT count(*) FROM {topic}").end
    counts = {row["_partition"]: row["n"] for row in reference("SELECT _partition, count(*) AS n FROM orders GROUP BY 1")}
    assert {it["partition"]: it["next"] for it in end["read"]} == counts
    assert end["incomplete"] is None and f"read up to {topic}-0@{counts[0] - 1}, " in end["text"]


def test_only_what_is_committed_is_seen(sql):
    topic, producer = sql.topic(), sql.producer(transactional_id=fresh())
    producer.init_transactions(TIMEOUT)
    for number, end in [(1, producer.commit_transaction), (2, producer.abort_transaction), (3, None)]:
        producer.begin_transaction()
        sql.write(topic, [Record({"n": number})], producer)
        if end:
            end(TIMEOUT)
    assert sql(f"SELECT n FROM {topic}") == [{"n": 1}]
    producer.abort_transaction(TIMEOUT)


def test_headers_keep_their_order_and_their_bytes(sql):
    topic = sql.topic([Record({"camelCase": 1}, headers=[("a", b"1"), ("b", b"\xff"), ("a", b"2")]), Record({"camelCase": 2})])
    assert sql(f"SELECT camelCase, header('a') AS a, _headers FROM {topic}") == [
        {
            "camelCase": 1,
            "a": "2",
            "_headers": [{"name": "a", "value": "1"}, {"name": "b", "bytes": "ff"}, {"name": "a", "value": "2"}],
        },
        {"camelCase": 2, "a": None, "_headers": []},
    ]


def test_a_table_is_the_latest_record_of_each_key(sql):
    records = [Record({"n": 1}, "a"), Record({"n": 2}, "b"), Record({"n": 3}, "a"), Record(None, "b"), Record({"n": 4})]
    topic, name = sql.topic(records), fresh()
    sql(f"CREATE TABLE {name} WITH (topic = '{topic}')")
    assert sql(f"SELECT _key, n, _offset FROM {name}") == [{"_key": "a", "n": 3, "_offset": 2}]
    assert sql(f"SELECT n FROM {name} WHERE _offset < 2") == []
    assert {"name": name, "topic": topic, "format": "json"} in sql("SHOW TABLES")
    sql(f"DROP TABLE {name}")
    assert sql.query(f"SELECT n FROM {name}").code == 3 and len(sql.read(topic)) == 5


def test_znodes_and_the_offsets_of_groups_are_tables(sql, shop):
    path, group = f"/{fresh()}", fresh()
    assert sql.run("create", path, "gold").returncode == 0
    assert sql(f"SELECT _value, header('op') AS op FROM __znodes WHERE _key = '{path}'") == [{"_value": "gold", "op": "create"}]
    consumer = Consumer({**sql.settings, "group.id": group})
    consumer.commit(offsets=[TopicPartition(shop[0], 1, 7)], asynchronous=False)
    consumer.close()
    (end,) = shop[1]("SELECT count(*) AS n FROM orders WHERE _partition = 1")
    found = sql(f"SELECT topic, partition, committed, lag FROM __groups WHERE group_id = '{group}'")
    assert found == [{"topic": shop[0], "partition": 1, "committed": 7, "lag": end["n"] - 7}]


def test_a_table_is_aligned_and_cannot_inject_terminal_sequences(sql):
    topic = sql.topic([Record({"a": "\x1b[2J", "b": None}, "k", time=1500), Record({"a": "", "b": 1}, time=2000)])
    assert sql.run("sql", f"SELECT * FROM {topic}").stdout.decode().splitlines() == [
        "_partition  _offset  _timestamp                _key  a        b",
        "0           0        1970-01-01T00:00:01.500Z  k     \\x1b[2J  NULL",
        '0           1        1970-01-01T00:00:02Z      NULL  ""       1',
    ]
    assert json.loads(sql.run("sql", "-o", "json", f"SELECT a FROM {topic} LIMIT 1").stdout) == {"a": "\x1b[2J"}


def test_a_script_runs_statement_by_statement_up_to_its_first_failure(sql):
    done = sql.run("sql", "-o", "json", stdin=b"-- a script\nSELECT ';\n' AS a;\nSELECT 2\n AS b;\nSELECT x;\nSELECT 4;\n")
    assert (done.returncode, done.stdout) == (1, b'{"a":";\\n"}\n{"b":2}\n')


@pytest.mark.parametrize("ends", ["by its limit", "at Ctrl-C"])
def test_a_continuous_query_emits_new_records(sql, ends):
    topic = sql.topic([Record({"n": 1})])
    limit = "LIMIT 2" if ends == "by its limit" else ""
    with sql.start("sql", "-o", "events", f"SELECT n FROM {topic} WHERE n % 2 = 1 EMIT CHANGES {limit}") as process:
        events = (line for line in process.stdout if b"progress" not in line)
        assert b"columns" in next(events)
        sql.write(topic, [Record({"n": n}) for n in range(2, 6)])
        lines = [next(events), next(events)]
        if not limit:
            process.send_signal(signal.SIGINT)
        reply = QueryResult.of([*lines, *events], process.wait(TIMEOUT))
    assert (reply.rows, reply.code, reply.end["rows"]) == ([{"n": 3}, {"n": 5}], 0, 2)


@pytest.mark.parametrize(
    ("statement", "reason"),
    [
        ("SELECT Amount FROM {}", "CREATE STREAM declares"),
        ("SELECT * FROM no_such_topic", "there is no topic no_such_topic"),
        ("SELECT * FROM a.b", "double quotes"),
        ("SELECT * FROM a-b", "double quotes"),
        ("SELEC 1", "expected SELECT"),
        ("SELECT 1; SELECT 2", "one statement"),
        ("SELECT 1 / (id - id) FROM {}", "Divide by zero"),
        ("COPY (SELECT 1) TO 'rows.csv'", "expected SELECT"),
        ("CREATE EXTERNAL TABLE t STORED AS CSV LOCATION 'rows.csv'", "expected STREAM, TABLE or VIEW"),
        ("SELECT * FROM './rows.csv'", "invalid name"),
        ("SELECT 1 AS a INTO t", "DDL not supported"),
        ("SELECT * FROM TUMBLE({}, _timestamp, INTERVAL '1 month')", "invalid interval"),
        ("CREATE STREAM s (a UUID) WITH (topic = '{}')", "unknown type"),
        ("CREATE STREAM s WITH (topic = '{}', colour = 'red')", "colour is not valid"),
        ("DROP STREAM never_was", "there is no stream or table never_was"),
    ],
)
def test_unsupported_statements_are_reported(sql, shop, statement, reason):
    assert reason in sql.refused(statement.format(shop[0]))
