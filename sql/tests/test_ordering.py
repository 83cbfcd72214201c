"""Deduplication, `lag` and moving aggregates see the rows of all partitions in their sort order."""

import contextlib
import random
import time

import pytest
from differential import Case, Comparison
from querying import SEED, TIMEOUT, Record, fresh
from reference import BEGIN, Reference

from harness.waiting import wait_until

COUNT, HALF = 1200, 600
COLUMNS = dict.fromkeys(["id", "event", "v", "at_ms", "seq"], "BIGINT") | {"k": "VARCHAR", "ts": "TIMESTAMP"}
BY_KEY = "OVER (PARTITION BY k ORDER BY ts)"


def first(order):
    return f"QUALIFY row_number() OVER (PARTITION BY event ORDER BY {order}) = 1"


CASES = {
    "first": Case("HELD", f"SELECT id, event FROM {{t}} {first('ts')}"),
    "first_by_number": Case("HELD", f"SELECT id FROM {{t}} {first('at_ms')}"),
    "first_by_sequence": Case("HELD", f"SELECT id FROM {{t}} {first('seq')}"),
    "first_in_windows": Case(
        "FINAL",
        f"WITH f AS (SELECT id, at_ms FROM {{t}} {first('at_ms')}) "
        "SELECT window_start, sum(id) AS s FROM TUMBLE(f, at_ms, INTERVAL '5 seconds') GROUP BY 1",
        f"WITH f AS (SELECT id, ts FROM t {first('at_ms')}) "
        "SELECT window_start, sum(id) AS s FROM TUMBLE(f, ts, INTERVAL '5 seconds') GROUP BY 1",
    ),
    "lag": Case(
        "HELD",
        f"SELECT id, v - lag(v) {BY_KEY} AS change, lag(id, 3, -1) {BY_KEY} AS third, lag(k) {BY_KEY} AS same FROM {{t}}",
    ),
    "lag_ignoring_nulls": Case(
        "HELD",
        f"SELECT id, lag(v) IGNORE NULLS {BY_KEY} AS known FROM {{t}}",
        f"SELECT id, lag(v IGNORE NULLS) {BY_KEY} AS known FROM t",
    ),
    "lag_with_ties": Case(
        "HELD",
        "SELECT id FROM {t} QUALIFY v > lag(v) OVER (PARTITION BY k ORDER BY _timestamp)",
        "SELECT id FROM t QUALIFY v > lag(v) OVER (PARTITION BY k ORDER BY _timestamp, _offset, _partition)",
    ),
    "lag_of_first": Case(
        "HELD", f"SELECT id, lag(id) OVER (ORDER BY seq) AS before FROM (SELECT id, seq FROM {{t}} {first('seq')}) f"
    ),
    "lag_in_windows": Case(
        "FINAL",
        f"WITH c AS (SELECT ts, v - lag(v) {BY_KEY} AS change FROM {{t}}) "
        "SELECT window_start, max(change) AS most FROM TUMBLE(c, ts, INTERVAL '5 seconds') GROUP BY 1",
    ),
    "lag_of_windows": Case(
        "FINAL",
        "SELECT window_start, k, n - lag(n) OVER (PARTITION BY k ORDER BY window_start) AS growth FROM "
        "(SELECT window_start, k, count(*) AS n FROM TUMBLE({t}, ts, INTERVAL '5 seconds') GROUP BY 1, 2) w",
    ),
    "moving": Case(
        "HELD",
        "SELECT id, avg(v) OVER w AS mean, count(v) OVER w AS n, max(v) OVER (PARTITION BY k ORDER BY ts ROWS 2 PRECEDING) AS hi "
        "FROM {t} WINDOW w AS (PARTITION BY k ORDER BY ts ROWS BETWEEN 9 PRECEDING AND CURRENT ROW)",
    ),
    "moving_over_windows": Case(
        "FINAL",
        "SELECT window_start, k, sum(n) OVER (PARTITION BY k ORDER BY window_start ROWS 2 PRECEDING) AS recent FROM "
        "(SELECT window_start, k, count(*) AS n FROM TUMBLE({t}, ts, INTERVAL '5 seconds') GROUP BY 1, 2) w",
    ),
}


def generate():
    """Records with distinct times up to three seconds out of order. An event is repeated in other partitions."""
    dice = random.Random(SEED)
    for number in range(COUNT):
        ms = BEGIN + 100 * (number - dice.randrange(30)) + number % 100
        moment = time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(ms // 1000)) + f".{ms % 1000:03}"
        row = {"id": number, "event": number // 3, "k": dice.choice(["a", "b", None]), "v": dice.choice([None, *range(9)])}
        yield Record(row | {"ts": moment, "at_ms": ms, "seq": ms - BEGIN}, partition=dice.randrange(3), time=ms - ms % 500)


def at(second, key=None, **fields):
    return Record({"ts": BEGIN + 1000 * second, **fields}, key)


def test_a_row_behind_the_watermark_is_late_only_if_its_key_has_a_later_one(jobs):
    topic, name = jobs.topic([at(10, k="a", v=1), at(9, k="a", v=2)]), fresh()
    query = f"SELECT v, lag(v) OVER (PARTITION BY k ORDER BY ts) AS before FROM {topic}"
    jobs(f"CREATE STREAM {name} WITH (idle_timeout = '1 hour', on_late = 'topic') AS {query}")
    jobs.until(name, lag=0, waits_for="to release the rows that it holds")
    jobs.write(topic, [at(60, k="a", v=3)])
    jobs.caught_up(name)
    jobs.write(topic, [at(8, k="a", v=4), at(11, k="a", v=5), at(1, k="b", v=6)])
    assert jobs.caught_up(name)["late"] == 1 and [it["v"] for it in jobs.values(f"{name}-late")] == [4]
    assert [tuple(it.values()) for it in jobs.values(name)] == [(2, None), (1, 2), (5, 1), (6, None)]


def test_an_idle_job_releases_its_rows_and_a_tombstone_stays_behind_them(jobs):
    topic, name = jobs.topic([at(2, "a", id=1), at(1, "a", id=1), Record(None, "a"), at(3, "b", id=2)], linger_ms=1000), fresh()
    query = f"SELECT * FROM {topic} QUALIFY row_number() OVER (PARTITION BY id ORDER BY ts) = 1"
    jobs(f"CREATE STREAM {name} WITH (idle_timeout = '1 second', partitions = 1) AS {query}")
    wait_until(lambda: len(jobs.read(name)) == 3, TIMEOUT, every=0.3)
    assert [(it.key(), it.value() is None) for it in jobs.read(name)] == [(b"a", False), (b"a", True), (b"b", False)]


def test_lag_forgets_a_key_after_its_time_to_live(jobs):
    topic, name = jobs.topic([Record({"v": 1})]), fresh()
    jobs(f"CREATE STREAM {name} WITH (state_ttl = '1 second') AS SELECT lag(v) OVER (ORDER BY _offset) AS before FROM {topic}")
    jobs.caught_up(name)
    wait_until(lambda: jobs.state(name).keys() == {b"job"}, TIMEOUT, every=0.3)
    jobs.write(topic, [Record({"v": 2}), Record({"v": 3})], linger_ms=1000)
    jobs.caught_up(name)
    assert [it["before"] for it in jobs.values(name)] == [None, None, 2]


def test_deduplication_before_windows_on_another_time_takes_the_first_row_to_arrive(jobs):
    topic, name = jobs.topic([at(1, id=1), at(2, id=1), at(100, id=2)]), fresh()
    unique = f"SELECT ts FROM {topic} QUALIFY row_number() OVER (PARTITION BY id ORDER BY _timestamp) = 1"
    windows = "SELECT count(*) AS n FROM TUMBLE(u, ts, INTERVAL '10 seconds') GROUP BY window_start"
    jobs(f"CREATE STREAM {name} AS WITH u AS ({unique}) {windows} EMIT FINAL")
    assert wait_until(lambda: jobs.values(name), TIMEOUT, every=0.3) == [{"n": 1}]


@pytest.fixture(scope="module")
def comparison(sql, node):
    records = list(generate())
    reference = Reference().load("t", records, COLUMNS)
    with contextlib.closing(Comparison(sql, reference, CASES, {"t": sql.topic(records[:HALF], 3)})) as it:
        it.finish(node.process.pid, {"t": records[HALF:]})
        yield it


@pytest.mark.parametrize("label", CASES)
def test_the_query_and_the_killed_job_agree_with_duckdb(comparison, label):
    comparison.check(label)
