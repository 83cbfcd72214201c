"""Queries and jobs over messy records agree with DuckDB, which gets the same values in clean columns."""

import contextlib
import random
from dataclasses import replace
from datetime import UTC, datetime, timedelta, timezone

import pytest
from differential import Case, Comparison, sessions_for_duckdb
from querying import SEED, Record
from reference import BEGIN, Reference

COUNT, HALF = 2400, 1200
COLUMNS = {
    "id": "BIGINT", "k": "VARCHAR", "reading": "DOUBLE", "huge": "HUGEINT", "big": "BIGINT",
    "refund": "BIGINT", "early": "BIGINT",
    "coupon": "VARCHAR", "ts": "TIMESTAMP", "seen": "TIMESTAMP", "meta": "STRUCT(sec BIGINT, zone VARCHAR)",
    "lines": "STRUCT(sku VARCHAR, n BIGINT)[]",
}  # fmt: skip
SESSIONS = "SELECT k, window_start, window_end, count(*) AS n, count(DISTINCT huge) AS d, max(id) AS m FROM @ GROUP BY 1, 2, 3"
PAIRS = "a.k = b.k AND b.ts > a.ts AND b.ts <= a.ts + INTERVAL '2 seconds' AND a.big < b.big"
CASES = {
    "copy": Case("STREAM", "SELECT id, huge, big, refund, early, coupon, meta, lines FROM {t}"),
    "mixed": Case("STREAM", "SELECT id, reading * 2 AS twice, coalesce(refund, -1) AS r FROM {t} WHERE reading > 9"),
    "unseen": Case("STREAM", "SELECT id, lower(coupon) AS c FROM {t} WHERE meta.zone = 'a' OR early < 20 OR refund >= 100"),
    "numbers": Case(
        "TABLE",
        "SELECT k, sum(huge) AS h, max(huge) AS m, sum(big % 100000000000000000) AS b, min(refund) AS lo, max(refund) AS hi, "
        "max(early) AS e, avg(reading) AS a, sum(DISTINCT refund) AS d FROM {t} GROUP BY k",
    ),
    "keys": Case("TABLE", "SELECT huge, coupon, count(*) AS n, count(DISTINCT refund) AS d FROM {t} GROUP BY 1, 2"),
    "times": Case("STREAM", "SELECT id, ts FROM {t} WHERE ts > '2023-11-14 22:15:00' AND seen < '2023-11-14 22:25:00'"),
    "ties": Case(
        "TABLE",
        "SELECT k, first_value(id ORDER BY _timestamp) AS a, last_value(meta ORDER BY _timestamp) AS b "
        "FROM (SELECT k, id, meta, _timestamp FROM {t}) s GROUP BY k",
        "SELECT k, first(id ORDER BY _timestamp, _offset, _partition) AS a, "
        "last(meta ORDER BY _timestamp, _offset, _partition) AS b FROM t GROUP BY k",
    ),
    "unnest": Case("TABLE", "SELECT l.sku AS sku, sum(l.n) AS n FROM {t} CROSS JOIN UNNEST(lines) AS u(l) GROUP BY 1"),
    "elements": Case("STREAM", "SELECT id, unnest(lines) AS line, lines[1].sku AS sku, md5(k) AS mask FROM {t}"),
    "distinct": Case("STREAM", "SELECT DISTINCT k, refund FROM {t}"),
    "first": Case(
        "STREAM", "SELECT id FROM {t} QUALIFY row_number() OVER (PARTITION BY _partition, huge, k ORDER BY _offset) = 1"
    ),
    "tumble": Case(
        "FINAL",
        "SELECT window_end, count(DISTINCT k) AS n FROM TUMBLE({t}, to_timestamp(meta.sec), INTERVAL '5 seconds') GROUP BY 1",
        "SELECT window_end, count(DISTINCT k) AS n FROM TUMBLE(t, ts, INTERVAL '5 seconds') GROUP BY 1",
    ),
    "hop": Case(
        "TABLE",
        "SELECT window_start, k, sum(reading) AS s "
        "FROM HOP({t}, seen, INTERVAL '20 seconds', INTERVAL '60 seconds') GROUP BY 1, 2",
    ),
    "sessions": Case(
        "FINAL",
        SESSIONS.replace("@", "SESSION({t}, ts, INTERVAL '2 seconds') WHERE id % 5 > 0"),
        SESSIONS.replace(
            "@", sessions_for_duckdb("(SELECT *, date_trunc('ms', ts) AS ms FROM t WHERE id % 5 > 0)", "k", "ms", 2)
        ),
    ),
    "top": Case(
        "FINAL",
        "SELECT window_end, k, n FROM (SELECT window_end, k, count(*) AS n "
        "FROM TUMBLE({t}, ts, INTERVAL '30 seconds') GROUP BY 1, 2) "
        "QUALIFY row_number() OVER (PARTITION BY window_end ORDER BY n DESC, k) <= 2",
    ),
    "outer": Case("JOINED", f"SELECT a.id AS one, b.id AS other, b.lines FROM {{t}} a FULL JOIN {{t}} b ON {PAIRS}"),
    "union": Case("STREAM", "SELECT id, k FROM {t} WHERE id % 2 = 0 UNION ALL SELECT -id, 'other' FROM {t} WHERE id % 3 = 0"),
    "union_in_windows": Case(
        "FINAL",
        "WITH u AS (SELECT ts, id FROM {t} WHERE id % 2 = 0 UNION ALL SELECT ts, 1 FROM {t}) "
        "SELECT window_start, sum(id) AS s FROM TUMBLE(u, ts, INTERVAL '5 seconds') GROUP BY 1",
    ),
    "not_exists": Case("JOINED", f"SELECT a.id FROM {{t}} a WHERE NOT EXISTS (SELECT 1 FROM {{t}} b WHERE {PAIRS})"),
    "cascade": Case(
        "FINAL",
        f"WITH p AS (SELECT a.ts, b.id FROM {{t}} a LEFT JOIN {{t}} b ON {PAIRS}) "
        "SELECT window_start, count(*) AS n, sum(id) AS s FROM TUMBLE(p, ts, INTERVAL '1 seconds') GROUP BY 1",
    ),
}


def generate():
    """Each record as it is written, and with clean values."""
    dice = random.Random(SEED)
    for number in range(COUNT):
        micros = (BEGIN + 400 * number) * 1000 - dice.randrange(4_000_000)
        time = datetime.fromtimestamp(0, UTC) + timedelta(microseconds=micros)
        clean = {
            "id": number,
            "k": dice.choice(["ann", "bob", "dörte", None]),
            "reading": dice.choice([None, dice.randrange(200), dice.randrange(800) / 4]),
            "huge": dice.choice([None, 7, 2**64 - 1, 2**64 - 2, -(10**30)]),
            "big": dice.choice([-1, 1]) * (9 * 10**18 + dice.randrange(10**15)),
            "refund": dice.choice([None, 9, 100, 25, -3]) if number >= HALF else None,
            "ts": f"{time:%Y-%m-%d %H:%M:%S.%f}",
            "seen": f"{time:%Y-%m-%d %H:%M:%S}",
            "meta": {"sec": micros // 10**6},
            "lines": dice.choice([None, [{"sku": dice.choice("xyz"), "n": n} for n in range(dice.randrange(4))]]),
        }
        if number < 40:
            clean["early"] = dice.choice([3, 19, 100])
        if number >= HALF and dice.random() < 0.2:
            clean["coupon"], clean["meta"]["zone"] = dice.choice(["X", "Y"]), dice.choice("ab")
        messy = clean | {
            "reading": dice.choice([None, "n/a", {}] if clean["reading"] is None else [clean["reading"], str(clean["reading"])]),
            "ts": dice.choice(
                [clean["ts"], f"{time:%Y-%m-%dT%H:%M:%S.%fZ}", time.astimezone(timezone(timedelta(hours=-5.5))).isoformat()]
            ),
            "seen": dice.choice([clean["seen"], micros // 10**6 * 1000]),
        }
        members = [it for it in messy.items() if it[1] is not None or dice.random() < 0.5]
        record = Record(clean, partition=dice.randrange(2), time=BEGIN + number // 100)
        yield replace(record, value=dict(dice.sample(members, len(members)))), record


@pytest.fixture(scope="module")
def comparison(sql, node):
    messy, clean = map(list, zip(*generate(), strict=True))
    reference = Reference().load("t", clean, COLUMNS)
    with contextlib.closing(Comparison(sql, reference, CASES, {"t": sql.topic(messy[:HALF], 2)})) as it:
        it.finish(node.process.pid, {"t": messy[HALF:]})
        yield it


@pytest.mark.parametrize("label", CASES)
def test_the_query_and_the_job_agree_with_duckdb(comparison, label):
    comparison.check(label)
