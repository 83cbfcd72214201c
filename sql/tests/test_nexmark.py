"""All 23 of Nexmark's queries run as jobs and agree with DuckDB.

q3 and q20 get a time bound, q10 writes to a topic instead of files, and q12 uses the record timestamp instead of processing time.
"""

import contextlib
import random
from datetime import UTC, datetime

import pytest
from differential import Case, Comparison, sessions_for_duckdb
from measure import NEXMARK
from querying import SEED, Record
from reference import BEGIN, Reference

COLUMNS = {
    "person": "id BIGINT, name TEXT, city TEXT, state TEXT, dateTime TIMESTAMP",
    "auction": "id BIGINT, seller BIGINT, category BIGINT, dateTime TIMESTAMP, expires TIMESTAMP",
    "bid": "auction BIGINT, bidder BIGINT, price BIGINT, channel TEXT, url TEXT, extra TEXT, dateTime TIMESTAMP",
    "side": "id BIGINT, label TEXT",
}
NEAR = "BETWEEN a.dateTime - INTERVAL '1 minute' AND a.dateTime + INTERVAL '1 minute'"
OFFERS = "FROM {auction} a, {bid} b WHERE a.id = b.auction AND b.dateTime BETWEEN a.dateTime AND a.expires"
TEN = "dateTime, INTERVAL '10 seconds')"
RANKS = ["true", "price < 10000", "price >= 10000 AND price < 1000000", "price >= 1000000"]
COUNTS = ", ".join(
    f"count({value}) FILTER (WHERE {condition}) AS {name}{rank}"
    for name, value in [("bids", "*"), ("bidders", "DISTINCT bidder"), ("auctions", "DISTINCT auction")]
    for rank, condition in enumerate(RANKS)
)
DAY = "to_char(dateTime, '%Y-%m-%d') AS dt"
SESSIONS = "SELECT bidder, count(*) AS n, window_start, window_end FROM @ GROUP BY bidder, window_start, window_end"
CASES = {name: Case("STREAM", query.format("{bid}")) for name, query in NEXMARK.items()} | {
    "q3": Case(
        "JOINED",
        f"SELECT p.name, p.city, p.state, a.id FROM {{auction}} a JOIN {{person}} p ON a.seller = p.id AND p.dateTime {NEAR} "
        "WHERE a.category = 10 AND p.state IN ('OR', 'ID', 'CA')",
    ),
    "q4": Case(
        "TABLE",
        f"SELECT category, avg(final) AS mean FROM (SELECT max(b.price) AS final, a.category {OFFERS} GROUP BY a.id, a.category) "
        "GROUP BY category",
    ),
    "q6": Case(
        "TABLE",
        "SELECT seller, avg(price) OVER (PARTITION BY seller ORDER BY dateTime ROWS 10 PRECEDING) AS mean "
        f"FROM (SELECT a.seller, b.price, b.dateTime {OFFERS} "
        "QUALIFY row_number() OVER (PARTITION BY a.id, a.seller ORDER BY b.price DESC, b.dateTime) <= 1)",
    ),
    "q5": Case(
        "FINAL",
        "WITH c AS (SELECT auction, count(*) AS n, window_start AS s, window_end AS e "
        "FROM HOP({bid}, dateTime, INTERVAL '2 seconds', INTERVAL '10 seconds') GROUP BY auction, window_start, window_end) "
        "SELECT c.auction, c.n FROM c JOIN (SELECT max(n) AS most, s, e FROM c GROUP BY s, e) m "
        "ON c.s = m.s AND c.e = m.e AND c.n >= m.most",
    ),
    "q7": Case(
        "FINAL",
        "SELECT b.auction, b.price, b.bidder, b.dateTime FROM {bid} b "
        f"JOIN (SELECT max(price) AS most, window_end FROM TUMBLE({{bid}}, {TEN} GROUP BY window_start, window_end) m "
        "ON b.price = m.most WHERE b.dateTime BETWEEN m.window_end - INTERVAL '10 seconds' AND m.window_end",
    ),
    "q8": Case(
        "FINAL",
        f"SELECT p.id, p.name, p.s FROM (SELECT id, name, window_start AS s FROM TUMBLE({{person}}, {TEN} GROUP BY 1, 2, 3) p "
        f"JOIN (SELECT seller, window_start AS s FROM TUMBLE({{auction}}, {TEN} GROUP BY 1, 2) a ON p.id = a.seller "
        "AND p.s = a.s",
    ),
    "q9": Case(
        "TABLE",
        "SELECT a.id, a.seller, b.bidder, b.price FROM {auction} a, {bid} b "
        "WHERE a.id = b.auction AND b.dateTime BETWEEN a.dateTime AND a.expires "
        "QUALIFY row_number() OVER (PARTITION BY a.id ORDER BY b.price DESC, b.dateTime) <= 1",
    ),
    "q10": Case("STREAM", f"SELECT auction, bidder, price, {DAY}, to_char(dateTime, '%H:%M') AS hm FROM {{bid}}"),
    "q11": Case(
        "FINAL",
        SESSIONS.replace("@", "TABLE(SESSION(TABLE {bid} PARTITION BY bidder, DESCRIPTOR(dateTime), INTERVAL '10' SECOND))"),
        SESSIONS.replace("@", sessions_for_duckdb("bid", "bidder", "dateTime", 10)),
    ),
    "q12": Case("FINAL", SESSIONS.replace("@", "TUMBLE({bid}, _timestamp, INTERVAL '10 seconds')")),
    "q13": Case("STREAM", "SELECT b.auction, b.price, s.label FROM {bid} b JOIN {side} s ON b.auction % 10 = s.id"),
    "q15": Case("TABLE", f"SELECT {DAY}, {COUNTS} FROM {{bid}} GROUP BY 1"),
    "q16": Case("TABLE", f"SELECT channel, {DAY}, max(to_char(dateTime, '%H:%M')) AS hm, {COUNTS} FROM {{bid}} GROUP BY 1, 2"),
    "q17": Case(
        "TABLE",
        f"SELECT auction, {DAY}, count(*) FILTER (WHERE {RANKS[1]}) AS n, min(price) AS lo, max(price) AS hi, avg(price) AS a, "
        "sum(price) AS s FROM {bid} GROUP BY 1, 2",
    ),
    "q18": Case(
        "TABLE",
        "SELECT auction, bidder, price FROM (SELECT *, row_number() OVER (PARTITION BY bidder, auction "
        "ORDER BY dateTime DESC) AS r "
        "FROM {bid}) WHERE r <= 1",
    ),
    "q19": Case(
        "TABLE",
        "SELECT auction, price, r FROM (SELECT *, row_number() OVER (PARTITION BY auction ORDER BY price DESC) AS r FROM {bid}) "
        "WHERE r <= 10",
    ),
    "q20": Case(
        "JOINED",
        f"SELECT b.bidder, b.price, a.seller, a.expires FROM {{bid}} b JOIN {{auction}} a ON b.auction = a.id "
        f"AND b.dateTime {NEAR} "
        "WHERE a.category = 10",
    ),
}
CASES["q21"] = Case("STREAM", CASES["q21"].query, CASES["q21"].query.replace("url ~ '", "url ~ '.*"))


def generate():
    dice, records = random.Random(SEED), {name: [] for name in COLUMNS}

    def text(ms):
        return f"{datetime.fromtimestamp(ms / 1000, UTC):%Y-%m-%d %H:%M:%S.%f}"

    def add(name, ms, /, **value):
        records[name].append(Record(value | {"dateTime": text(ms)}, str(value.get("id")), dice.randrange(2), ms))

    for number in range(2000):
        ms, newest = BEGIN + 101 * number, number // 15
        if number % 15 == 0:
            add("person", ms, id=newest, name=f"p{newest}", city="Bend", state=dice.choice(["OR", "CA", "WA"]))
            expires = text(ms + dice.randrange(9000))
            add("auction", ms, id=newest, seller=newest - dice.randrange(5), category=dice.randrange(9, 12), expires=expires)
        url = "https://example.com/a/b/c/item?q=1" + dice.choice(["", "&channel_id=7"])
        texts = {"channel": dice.choice(["Apple", "Baidu", "other"]), "url": url, "extra": "abcc"}
        price = dice.randrange(1, 9) * 10 ** dice.randrange(2, 8)
        add("bid", ms, auction=newest - dice.randrange(-1, 6), bidder=dice.randrange(60), price=price, **texts)
    for number in range(8):
        add("side", BEGIN, id=number, label=f"s{number}")
    return records


@pytest.fixture(scope="module")
def comparison(sql, node):
    reference, topics, rest = Reference(), {}, {}
    reference.database.execute("CREATE MACRO to_char(t, f) AS strftime(t, f)")
    reference.database.execute("CREATE MACRO regexp_match(t, p) AS [regexp_extract(t, p, 1), regexp_extract(t, p, 2)]")
    for name, records in generate().items():
        half = len(records) if name == "side" else len(records) // 2
        topics[name], rest[name] = sql.topic(records[:half], 2), records[half:]
        sql(f"CREATE {'TABLE' if name == 'side' else 'STREAM'} {topics[name]} ({COLUMNS[name]})")
        reference.load(name, records, dict(it.split() for it in COLUMNS[name].split(",")))
    with contextlib.closing(Comparison(sql, reference, CASES, topics)) as it:
        it.finish(node.process.pid, rest)
        yield it


@pytest.mark.parametrize("label", CASES)
def test_the_query_and_the_job_agree_with_duckdb(comparison, label):
    comparison.check(label)
