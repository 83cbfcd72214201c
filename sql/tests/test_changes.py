"""Joins, unions, aggregates and moving aggregates of updating results match DuckDB after random changes and kills."""

import random
import signal
import time

import pytest
from querying import SEED, TIMEOUT, Record, child, fresh
from reference import BEGIN, Reference, assert_same
from test_failures import strike, worker_of

from harness.waiting import wait_until

LONG = [pytest.mark.long, pytest.mark.timeout(900)]
COLUMNS = {"id": "BIGINT", "ref": "BIGINT", "city": "VARCHAR", "amount": "BIGINT"}
PAIRS = "SELECT a.id AS a, a.amount AS x, b.id AS b, b.amount AS y FROM {a} a"
# `a` and `b` are tables, and `s` is a stream.
QUERIES = {
    "by_key": f"{PAIRS} JOIN {{b}} b ON CAST(a.ref AS TEXT) = b._key",
    "left": f"{PAIRS} LEFT JOIN {{b}} b ON a.ref = b.id AND a.amount > b.amount WHERE a.city <> 'Rom'",
    "full": f"{PAIRS} FULL JOIN {{b}} b ON a.ref = b.ref AND a.city = b.city",
    "union": "SELECT id, amount FROM {a} UNION ALL SELECT ref, amount FROM {b} WHERE amount > 5",
    "regrouped": "SELECT n, count(*) AS refs, min(s) AS lo FROM (SELECT count(*) AS n, sum(amount) AS s FROM {s} GROUP BY ref) "
    "GROUP BY n",
    "moving": "SELECT id, avg(amount) OVER (PARTITION BY city ORDER BY ref, id ROWS 3 PRECEDING) AS mean FROM {a}",
    "grouped_join": "SELECT b.city, count(*) AS n, max(a.amount) AS hi FROM {a} a JOIN {b} b ON a.ref = b.id GROUP BY b.city",
}
MORE_QUERIES = {
    "right": f"{PAIRS} RIGHT JOIN {{b}} b ON a.ref = b.id",
    "itself": f"{PAIRS} JOIN {{a}} b ON a.ref = b.id",
    "three": f"{PAIRS} JOIN {{b}} b ON a.ref = b.id LEFT JOIN {{a}} c ON b.ref = c.id WHERE c.amount IS NULL OR c.amount > 9",
    "joined_groups": "SELECT b.id, g.total FROM {b} b LEFT JOIN (SELECT ref, sum(amount) AS total FROM {s} GROUP BY ref) g "
    "ON g.ref = b.id",
    "missing": "SELECT id FROM {a} a WHERE NOT EXISTS (SELECT 1 FROM {b} b WHERE b.id = a.ref)",
    "grouped_union": "SELECT city, sum(amount) AS s FROM (SELECT city, amount FROM {a} UNION ALL SELECT city, -amount FROM {b}) "
    "GROUP BY city",
    "three_levels": "SELECT max(refs) AS most, count(*) AS sizes FROM (SELECT count(*) AS refs FROM "
    "(SELECT count(*) AS n FROM {a} GROUP BY ref HAVING sum(amount) > 3) GROUP BY n)",
    "grouped_ranks": "SELECT city, sum(amount) AS s FROM (SELECT city, amount FROM {s} "
    "QUALIFY row_number() OVER (PARTITION BY ref ORDER BY _timestamp DESC) <= 2) GROUP BY city",
    "moving_groups": "SELECT ref, max(n) OVER (ORDER BY ref DESC NULLS LAST ROWS 2 PRECEDING) AS hi, "
    "sum(n) OVER (ORDER BY ref DESC NULLS LAST ROWS 5 PRECEDING) AS s FROM (SELECT ref, count(*) AS n FROM {a} GROUP BY ref)",
}


def changes(dice, count, first):
    """Updates and deletes of 60 keys."""
    for number in range(first, first + count):
        key = dice.randrange(60)
        row = {
            "id": key,
            "ref": dice.choice([None, *range(0, 70, 2)]),
            "city": dice.choice(["Oslo", "Rom", "Bern", None]),
            "amount": dice.choice([None, *range(-5, 30)]),
        }
        yield Record(row if dice.random() < 0.75 else None, str(key), key % 3, BEGIN + number)


@pytest.mark.parametrize(
    ("queries", "kills"), [(QUERIES, 1), pytest.param(QUERIES | MORE_QUERIES, 3, marks=LONG)], ids=["few", "many"]
)
def test_updating_results_match_the_query_and_duckdb_after_kills(jobs, node, queries, kills):
    dice, producer = random.Random(SEED), jobs.producer()
    records, topics = {name: [] for name in "abs"}, {name: jobs.topic([], 3) for name in "abs"}

    def write(count):
        for name, written in records.items():
            more = [it for it in changes(dice, count, 10 * len(written)) if it.value or name != "s"]
            jobs.write(topics[name], more, producer)
            written += more

    write(100)
    for name, topic in topics.items():
        jobs(f"CREATE {'STREAM' if name == 's' else 'TABLE'} {topic} (id BIGINT, ref BIGINT, city TEXT, amount BIGINT)")
    names = {fresh(label): query for label, query in queries.items()}
    for name, query in names.items():
        delay = "WITH (delay = '0 seconds')" if "{a}" in query or "{b}" in query else ""
        jobs(f"CREATE TABLE {name} {delay} AS {query.format(**topics)}")
    for _ in range(kills):
        moments = {}
        for name in names:
            jobs.caught_up(name)
            moments[wait_until(lambda name=name: child(worker_of(node), f"--job={name}"))] = dice.randrange(15)
        for step in range(15):
            write(10)
            # The pause spreads the records over several commits, so that a kill falls between or into them.
            time.sleep(0.03)
            for victim in (it for it, moment in moments.items() if moment == step):
                strike(victim, signal.SIGKILL)
    current = {name: [it for it in {it.key: it for it in records[name]}.values() if it.value] for name in "ab"}
    duckdb = Reference().load("a", current["a"], COLUMNS).load("b", current["b"], COLUMNS).load("s", records["s"], COLUMNS)
    for name, query in names.items():
        expected = duckdb(query.format(a="a", b="b", s="s"))
        assert jobs.caught_up(name)["bad"] == 0
        assert_same(jobs.latest(name), expected, name)
        assert_same(jobs(query.format(**topics)), expected, query)

    for name, rows in current.items():
        jobs.write(topics[name], [Record(None, it.key, it.partition) for it in rows])
    for name in (name for name, query in names.items() if "{s}" not in query):
        jobs.caught_up(name)
        assert jobs.latest(name) == ([{"most": None, "sizes": 0}] if name.startswith("three_levels") else [])
        wait_until(lambda name=name: jobs.state(name).keys() == {b"job"}, TIMEOUT, f"the state of {name} to be empty", every=0.5)


def test_a_join_by_the_right_key_keeps_the_left_key(jobs):
    left, right = jobs.topic([Record({"customer": "c"}, "o")]), jobs.topic([Record({"name": "c"}, "c")])
    for topic in [left, right]:
        jobs(f"CREATE TABLE {topic}")
    for column, key in [("_key", b"o"), ("name", b'["o","c"]')]:
        name = fresh()
        jobs(f"CREATE TABLE {name} AS SELECT r.name FROM {left} l JOIN {right} r ON l.customer = r.{column}")
        jobs.caught_up(name)
        assert jobs.compacted(name) == {key: b'{"name":"c"}'}
