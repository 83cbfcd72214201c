"""Pruning never changes a result."""

import random
from collections import Counter
from datetime import UTC, datetime

import pytest
from querying import SEED
from reference import BEGIN, Reference, assert_same, orders, plain

COUNT = 12_000


def moment(dice):
    time = datetime.fromtimestamp((BEGIN + dice.randrange(-5000, COUNT * 100 + 5000)) / 1000, UTC)
    return f"TIMESTAMP '{time:%Y-%m-%d %H:%M:%S.%f}'"


def condition(dice, times, depth=0):
    if depth < 2 and dice.random() < 0.6:
        one, other = condition(dice, times, depth + 1), condition(dice, times, depth + 1)
        return dice.choice([f"({one} AND {other})", f"({one} AND {other})", f"({one} OR {other})", f"({one} AND NOT {other})"])
    sign, offset = dice.choice(["<", "<=", "=", ">=", ">", ">", ">=", "<>"]), dice.randrange(-10, COUNT // 3 + 200)
    return dice.choice(
        [
            f"_offset {sign} {offset}",
            f"{offset} {sign} _offset",
            f"_offset {sign} {offset}.5",
            f"_offset {dice.choice(['', 'NOT'])} BETWEEN {offset} AND {offset + 300}",
            f"_offset IN ({', '.join(str(offset + dice.randrange(99)) for _ in range(5))})",
            f"_partition {sign} {dice.randrange(4)}",
            f"_partition IN (0, {dice.randrange(4)})",
            f"_timestamp {sign} {moment(dice)}",
            f"{moment(dice)} {sign} _timestamp",
            f"_timestamp {sign} {dice.choice(times)}",
            f"amount {sign} 20",
        ]
    )


@pytest.fixture(scope="module", params=[2000, 400_000], ids=["nearly in order", "far out of order"])
def disordered(sql, request):
    records = orders(COUNT, disorder_ms=request.param)
    return sql.topic(records, 3, batch_num_messages=25), Reference().load("orders", records)


def test_every_pruned_query_equals_the_full_scan_and_duckdb(sql, disordered):
    topic, reference = disordered
    dice = random.Random(SEED)
    sampled = reference("SELECT _timestamp FROM orders WHERE id % 97 = 0 ORDER BY id")
    times = [f"TIMESTAMP '{row['_timestamp']}'" for row in sampled]
    conditions = [condition(dice, times) for _ in range(50)] + [f"_timestamp >= {time}" for time in times[::30]]
    # An aggregate's FILTER is not pushed down, so this reads everything.
    sums = ", ".join(
        f"count(*) FILTER (WHERE {it}) AS n{at}, sum(id) FILTER (WHERE {it}) AS s{at}" for at, it in enumerate(conditions)
    )
    full = sql.query(f"SELECT {sums} FROM {topic}")
    assert full.end["records"] == COUNT and full.rows == reference(f"SELECT {sums} FROM orders")
    outcomes = Counter()
    for at, it in enumerate(conditions):
        pruned = sql.query(f"SELECT count(*) AS n, sum(id) AS s FROM {topic} WHERE {it}")
        assert pruned.rows == [{"n": full.rows[0][f"n{at}"], "s": full.rows[0][f"s{at}"]}], it
        outcomes[pruned.end["records"] < COUNT and pruned.rows[0]["n"] > 0] += 1
    assert outcomes[True] >= 5, "too few queries were pruned to show anything"


@pytest.mark.parametrize("where", ["true", "status = 'failed'", "id % 1000 = 7", "_partition = 1 AND paid"])
def test_the_newest_rows_are_the_newest_however_times_are_ordered(sql, disordered, where):
    topic, reference = disordered
    query = f"SELECT id, _timestamp FROM {{}} WHERE {where} ORDER BY _timestamp DESC, id LIMIT 20 OFFSET 2"
    assert plain(sql(query.format(topic))) == plain(reference(query.format("orders")))


def test_a_selective_query_reads_little(sql, shop):
    topic, reference = shop
    assert sql.query(f"SELECT * FROM {topic} ORDER BY _timestamp DESC LIMIT 5").end["records"] < 200
    assert sql.query(f"SELECT * FROM {topic} WHERE _partition = 1 AND _offset = 70").end["records"] == 1
    assert sql.query(f"SELECT * FROM {topic} WHERE _timestamp > now() - INTERVAL '1 hour'").end["bytes"] == 0
    plan = [row["plan"] for row in sql(f"EXPLAIN SELECT id FROM {topic} WHERE _partition = 2 AND _offset BETWEEN 5 AND 9")]
    assert plan[-3:] == [f"skips {topic}-0", f"skips {topic}-1", f"reads {topic}-2 from 5 to 9"]
    late = "SELECT id FROM {} WHERE _timestamp > TIMESTAMP '2023-11-14 22:23:00.000500'"
    assert_same(sql(late.format(topic)), reference(late.format("orders")))
    assert sql.query(late.format(topic)).end["records"] < 600
