"""Aggregates over a table follow its updates and deletes."""

import json
import random
import signal
import time

from querying import SEED, TIMEOUT, Record, child, fresh
from reference import BEGIN, Reference, assert_same
from test_failures import strike, worker_of

from harness.waiting import wait_until

COLUMNS = {"city": "VARCHAR", "amount": "BIGINT", "price": "DOUBLE", "paid": "BOOLEAN", "tags": "VARCHAR[]"}
QUERIES = [
    "SELECT city, count(*) AS n, count(amount) AS c, sum(amount) AS s, avg(price) AS a, sum(price) AS p, min(amount) AS lo, "
    "max(amount) AS hi, bool_and(paid) AS every, count(DISTINCT amount) AS d, sum(DISTINCT amount) AS ds, "
    "max(price) FILTER (WHERE paid) AS most, first_value(amount ORDER BY price DESC, _key) AS first FROM {} GROUP BY city",
    "SELECT amount, paid, max(city) AS c FROM {} WHERE price > 200 GROUP BY 1, 2 HAVING count(*) < 3",
    "SELECT count(*) AS n, sum(amount) AS s, min(city) AS c FROM {}",
    "SELECT tag, sum(amount) AS s FROM {} CROSS JOIN UNNEST(tags) AS u(tag) GROUP BY tag",
]


def changes(dice, count, first):
    """Updates and deletes of 150 keys. The values of the early ones are so large that any trace of them would show in a sum."""
    for number in range(first, first + count):
        key = dice.randrange(150)
        row = {
            "city": dice.choice(["Oslo", "Rom", None, f"town {number}"]),
            "amount": dice.choice([None, *range(-5, 30)]),
            "price": dice.randrange(4000) / 4 + 0.1 if first else 1e25 * dice.random(),
            "paid": dice.random() < 0.9,
            "tags": dice.sample(["a", "b", "c", str(number)], dice.randrange(3)),
        }
        yield Record(row if dice.random() < 0.75 else None, str(key), key % 3, BEGIN + number)


def test_aggregates_over_a_table_match_the_query_and_duckdb_after_kills(jobs, node):
    dice = random.Random(SEED)
    records = list(changes(dice, 300, 0))
    topic = jobs.topic(records, 3)
    jobs(f"CREATE TABLE {topic}")
    names = {fresh(): query for query in QUERIES}
    for name, query in names.items():
        jobs(f"CREATE TABLE {name} WITH (delay = '0 seconds') AS {query.format(topic)}")
    producer = jobs.producer()
    for name in [*names] * 2:
        jobs.caught_up(name)
        victim = wait_until(lambda name=name: child(worker_of(node), f"--job={name}"))
        moment = dice.randrange(10)
        for step in range(10):
            records += changes(dice, 40, len(records))
            jobs.write(topic, records[-40:], producer)
            # The pause spreads the records over several commits, so that the kill falls between or into them.
            time.sleep(0.03)
            if step == moment:
                strike(victim, signal.SIGKILL)
    current = [it for it in {it.key: it for it in records}.values() if it.value]
    duckdb = Reference().load("t", current, COLUMNS)
    for name, query in names.items():
        expected = duckdb(query.format("t").replace("first_value", "first"))
        assert jobs.caught_up(name)["bad"] == 0
        assert_same(jobs.latest(name), expected, query)
        assert_same(jobs(query.format(topic)), expected, query)
    grouped, _, total, _ = names
    wait_until(lambda: len(jobs.state(grouped)) == len(current) + 1, TIMEOUT, "one state record per row", every=0.5)

    jobs.write(topic, [Record(None, it.key, it.partition) for it in current])
    for name in names:
        jobs.caught_up(name)
        assert jobs.latest(name) == ([{"n": 0, "s": None, "c": None}] if name == total else [])
        wait_until(lambda name=name: jobs.state(name).keys() == {b"job"}, TIMEOUT, "the state to be empty", every=0.5)


def test_two_jobs_compute_an_aggregate_of_an_aggregate(jobs):
    topic, inner, outer = jobs.topic([Record({"k": k}) for k in "abb"]), fresh(), fresh()
    counts = f"SELECT k, count(*) AS n FROM {topic} GROUP BY k"
    jobs(f"CREATE TABLE {inner} AS {counts}")
    jobs(f"CREATE TABLE {outer} AS SELECT n, count(*) AS keys FROM {inner} GROUP BY n")
    wait_until(lambda: len(jobs.latest(outer)) == 2, TIMEOUT, every=0.3)
    jobs.write(topic, [Record({"k": "a"})])
    wait_until(lambda: jobs.latest(outer) == [{"n": 2, "keys": 2}], TIMEOUT, every=0.3)


def test_an_invalid_update_stops_the_job_or_removes_its_row(jobs):
    topic, name = jobs.topic([Record({"n": 1}, "a"), Record({"n": 2}, "b")]), fresh()
    jobs(f"CREATE TABLE {topic}")
    query = f"SELECT sum(n) AS s FROM {topic}"
    assert "omit the tombstones option" in jobs.refused(f"CREATE TABLE {name} WITH (tombstones = 'skip') AS {query}")
    assert "CREATE TABLE" in jobs.refused(f"CREATE STREAM {name} AS SELECT a.n FROM {topic} a JOIN {topic} b ON a.n = b.n")
    jobs(f"CREATE TABLE {name} AS {query}")
    jobs.write(topic, [Record({"n": "x"}, "a")])
    jobs.until(name, state="failed", lag=1)
    assert jobs.latest(name) == [{"s": 3}]
    jobs(f"CREATE OR REPLACE TABLE {name} WITH (on_error = 'skip') AS {query}")
    assert jobs.caught_up(name)["bad"] == 1 and jobs.latest(name) == [{"s": 2}]


def test_a_following_query_aggregates_the_whole_table(sql):
    topic = sql.topic([Record({"k": 1, "n": n}, key) for key, n in [("a", 1), ("b", 2), ("a", 4)]], linger_ms=1000)
    sql(f"CREATE TABLE {topic}")
    done = sql.run("sql", "-o", "json", f"SELECT sum(n) AS s FROM {topic} GROUP BY k LIMIT 1 EMIT CHANGES")
    assert json.loads(done.stdout) == {"s": 6}
