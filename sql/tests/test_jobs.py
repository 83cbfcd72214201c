"""Jobs write what the same SELECT returns, and report what they wait for."""

import json

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import NewPartitions
from querying import TIMEOUT, Record, child, fresh
from reference import BEGIN, Reference, assert_same, orders

from harness import java
from harness.waiting import wait_until


def numbers(*all_of):
    return [Record({"n": n}, partition=0) for n in all_of]


@pytest.mark.parametrize(
    ("kind", "query"),
    [
        (
            "STREAM",
            "SELECT id, upper(customer) AS who, coalesce(amount, 0) * price AS total, tags, ship FROM {} WHERE status <> 'new'",
        ),
        (
            "STREAM",
            "SELECT id, city FROM (SELECT id, ship.city AS city, paid FROM {}) AS o WHERE paid AND city IN ('Oslo', 'Bern')",
        ),
        ("TABLE", "SELECT status, count(*) AS n, count(amount) AS c, sum(amount) AS s, avg(price) AS a FROM {} GROUP BY status"),
        (
            "TABLE",
            "SELECT customer, paid, min(status) AS lo, max(_timestamp) AS hi, "
            "sum(price) FILTER (WHERE amount > 9) AS s FROM {} GROUP BY 1, 2",
        ),
        (
            "TABLE",
            "SELECT id % 50 AS k, sum(amount + 1) * 2 AS s FROM {} GROUP BY id % 50 HAVING count(*) FILTER (WHERE paid) < 84",
        ),
        ("TABLE", "SELECT count(*) AS n, max(price) AS most FROM {}"),
    ],
)
def test_a_job_agrees_with_the_select_and_duckdb(jobs, kind, query):
    before, after, name = orders(3000), orders(3000, first=3000), fresh()
    topic = jobs.topic(before, 3)
    jobs(f"CREATE {kind} {name} AS {query.format(topic)}")
    jobs.caught_up(name)
    # The following records are processed with restored state.
    jobs(f"PAUSE {name}")
    jobs.until(name, state="paused")
    jobs.write(topic, after)
    assert jobs.job(name)["lag"] == len(after)
    jobs(f"RESUME {name}")
    jobs.caught_up(name)
    expected = Reference().load("orders", before + after)(query.format("orders"))
    assert_same((jobs.values if kind == "STREAM" else jobs.latest)(name), expected, "the topic")
    assert_same(jobs(query.format(topic)), expected, "the SELECT")
    assert_same(jobs(f"SELECT {', '.join(expected[0])} FROM {name}"), expected, "the job's name")


def test_the_latest_value_of_each_key(jobs, shop):
    (topic, reference), name = shop, fresh()
    columns = "last_value(amount ORDER BY _timestamp, id) AS a, first_value(id ORDER BY price DESC, id) AS b"
    jobs(f"CREATE TABLE {name} AS SELECT _key, {columns} FROM {topic} GROUP BY _key")
    jobs.caught_up(name)
    assert_same(
        jobs(f"SELECT _key, a, b FROM {name}"),
        reference(f"SELECT _key, {columns.replace('_value', '')} FROM orders GROUP BY _key"),
    )


def test_a_star_copies_records_as_they_are(jobs):
    odd = Record(b'{ "n":1, "x": [1.50] }', "k", time=BEGIN, headers=[("h", b"\xff"), ("h", None), ("i", b"")])
    topic, name = jobs.topic([odd, Record({"n": 2})]), fresh()
    jobs(f"CREATE STREAM {name} AS SELECT * FROM {topic} WHERE n = 1")
    jobs.caught_up(name)
    (copy,) = jobs.read(name)
    assert (copy.value(), copy.key(), copy.timestamp()[1], copy.headers()) == (odd.value, b"k", BEGIN, odd.headers)


def test_a_key_goes_where_javas_producer_puts_it(jobs, shop):
    name = fresh()
    jobs(f"CREATE STREAM {name} WITH (key = 'id', partitions = 5) AS SELECT id FROM {shop[0]} WHERE id < 40")
    theirs = jobs.topic([Record(b"", str(n)) for n in range(40)], 5, partitioner="murmur2")
    jobs.caught_up(name)
    assert {it.key(): it.partition() for it in jobs.read(name)} == {it.key(): it.partition() for it in jobs.read(theirs)}


@pytest.mark.parametrize("join", ["JOIN", "LEFT JOIN"])
def test_a_record_joins_the_table_as_of_its_write(jobs, join):
    people = jobs.topic([Record({"level": 1}, "ann"), Record({"level": 2}, "bob"), Record({"level": 3}, "ann")], 2)
    records, name = orders(500), fresh()
    topic = jobs.topic(records, 3)
    jobs(f"CREATE TABLE {people}")
    query = f"SELECT o.id, p.level FROM {topic} o {join} {people} p ON o.customer = p._key WHERE o.paid"
    jobs(f"CREATE STREAM {name} AS {query}")
    jobs.caught_up(name)
    table = "(VALUES ('ann', 3), ('bob', 2)) AS p(_key, level)"
    expected = Reference().load("orders", records)(query.replace(topic, "orders").replace(f"{people} p", table))
    assert_same(jobs.values(name), expected)
    assert_same(jobs(query), expected)
    jobs.write(people, [Record({"level": 9}, "ann"), Record(None, "bob")])
    jobs.write(topic, [Record({"id": -1, "customer": "ann", "paid": True}), Record({"id": -2, "customer": "bob", "paid": True})])
    jobs.caught_up(name)
    assert {it["id"]: it["level"] for it in jobs.values(name) if it["id"] < 0} == {-1: 9} | ({} if join == "JOIN" else {-2: None})


def test_a_window_is_written_once_when_it_closes_and_late_records_are_counted(jobs):
    # The fourth partition never has a record, and the third none that passes.
    records, name = orders(3000), fresh()
    topic = jobs.topic(records, 4)
    windows = f"TUMBLE({topic}, at_ms, INTERVAL '1 minute')"
    query = f"SELECT window_end, status, count(*) AS n FROM {windows} WHERE _partition <> 2 GROUP BY window_end, status"
    jobs(f"CREATE STREAM {name} WITH (delay = '3 seconds', idle_timeout = '1 second') AS {query} EMIT FINAL")
    waiting = jobs.until(name, lag=0, waits_for="all partitions are idle")
    assert "2023-11-14T22:19:03Z" in waiting["waits_for"] and waiting["late"] == 0
    closed = jobs(f"{query} HAVING window_end < TIMESTAMP '2023-11-14 22:19:00'")
    assert_same(jobs.values(name), closed)
    everything = jobs(query)
    jobs(f"PAUSE {name}")
    jobs.until(name, state="paused")
    jobs.write(topic, [Record({"at_ms": BEGIN}, partition=0), Record({"at_ms": BEGIN + 3_600_000}, partition=1)])
    jobs(f"RESUME {name}")
    assert jobs.until(name, lag=0, waits_for="2023-11-14T23:14:03Z")["late"] == 1
    assert_same(jobs.values(name), everything)


def test_a_bad_record_stops_a_job_right_before_it_until_a_user_intervenes(jobs):
    topic, name = jobs.topic(numbers(1, 2)), fresh()
    jobs(f"CREATE STREAM {topic} (n BIGINT)")
    jobs(f"CREATE STREAM {name} AS SELECT 12 / n AS m FROM {topic}")
    jobs.write(topic, numbers(3, "x", 4, 0, 6))
    jobs.until(name, state="failed", lag=4, waits_for=f"{topic}-0@3: its field n is not of type BIGINT")
    assert [it["m"] for it in jobs.values(name)] == [12, 6, 4]
    jobs(f"CREATE OR REPLACE STREAM {name} WITH (on_error = 'topic') AS SELECT 12 / n AS m FROM {topic}")
    assert jobs.caught_up(name)["bad"] == 2
    assert [it["m"] for it in jobs.values(name)] == [12, 6, 4, 3, 2]
    unfit, undivided = jobs.read(f"{name}-errors")
    assert (unfit.value(), undivided.value()) == (b'{"n": "x"}', b'{"n": 0}') and b"Divide by zero" in dict(undivided.headers())[
        "error"
    ]


@pytest.mark.parametrize(("choice", "written"), [("skip", [1, 3]), ("null", [1, None, 3])])
def test_bad_records_are_skipped_or_null_and_counted(jobs, choice, written):
    topic, name = jobs.topic(numbers(1, "x", 3)), fresh()
    jobs(f"CREATE STREAM {topic} (n BIGINT)")
    jobs(f"CREATE STREAM {name} WITH (on_error = '{choice}') AS SELECT n FROM {topic}")
    assert jobs.caught_up(name)["bad"] == 1 and [it["n"] for it in jobs.values(name)] == written


def test_a_znode_written_by_any_client_is_a_job(jobs):
    topic, name = jobs.topic(numbers(1, 2)), fresh()
    path = f"/streams/jobs/{name}"
    wait_until(lambda: jobs.run("create", path, "SELECT nonsense").returncode == 0, TIMEOUT, "the worker's znodes")
    jobs.until(name, state="failed", waits_for=f"a job is CREATE STREAM {name} AS")
    assert jobs.run("set", path, f"CREATE STREAM {name} AS SELECT n + 1 AS m FROM {topic}").returncode == 0
    jobs.caught_up(name)
    job = json.loads(jobs.run("get", path).stdout)
    assert job["tables"][topic]["fields"] == [{"name": "n", "type": "bigint"}] and jobs.values(name) == [{"m": 2}, {"m": 3}]
    assert jobs.run("set", path, json.dumps(job | {"state": "paused"})).returncode == 0
    jobs.until(name, state="paused")


def test_kafkas_own_tool_shows_the_lag_and_the_worker(jobs, node):
    topic, name = jobs.topic(numbers(1)), fresh()
    jobs(f"CREATE STREAM {name} AS SELECT 1 / n AS m FROM {topic}")
    jobs.write(topic, numbers(0, 1, 1))
    jobs.until(name, state="failed", lag=3)
    tool = "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand"
    output = java.run("kafka-4.3.1", tool, "--bootstrap-server", node.kafka, "--describe", "--group", f"_sql-{name}").stdout
    (line,) = [line.split() for line in output.splitlines() if topic in line]
    assert line[:6] == [f"_sql-{name}", topic, "0", "1", "4", "3"] and line[-1] == "zoolog-sql"


def test_new_partitions_are_consumed(jobs):
    topic, name = jobs.topic(numbers(1)), fresh()
    jobs(f"CREATE TABLE {name} AS SELECT sum(n) AS s FROM {topic}")
    jobs.caught_up(name)
    jobs.admin.create_partitions([NewPartitions(topic, 2)])[topic].result(TIMEOUT)
    jobs.write(topic, [Record({"n": 2}, partition=1)])
    jobs.caught_up(name)
    assert jobs.latest(name) == [{"s": 3}]


def test_a_recreated_job_inherits_nothing_and_a_replaced_one_keeps_its_groups(jobs):
    topic, name = jobs.topic(numbers(1, 2)), fresh()
    jobs(f"CREATE TABLE {name} AS SELECT sum(n) AS s FROM {topic}")
    jobs.caught_up(name)
    assert "DROP and recreate it" in jobs.refused(f"CREATE OR REPLACE TABLE {name} AS SELECT max(n) AS s FROM {topic}")
    assert jobs.run("rm", f"/streams/jobs/{name}", "--yes").returncode == 0
    jobs(f"CREATE TABLE {name} WITH (append = true) AS SELECT max(n) AS s FROM {topic}")
    jobs.caught_up(name)
    assert jobs.latest(name) == [{"s": 2}]
    jobs(f"DROP TABLE {name}")
    topics = [row["topic"] for row in jobs("SHOW TOPICS")]
    assert (
        name in topics
        and f"_sql-{name}-state" not in topics
        and not jobs(f"SELECT 1 FROM __groups WHERE group_id = '_sql-{name}'")
    )


@pytest.mark.parametrize("lost", ["offsets", "records"])
def test_a_job_does_not_ignore_data_loss(jobs, lost):
    topic, name = jobs.topic(numbers(1)), fresh()
    jobs(f"CREATE STREAM {name} AS SELECT n FROM {topic}")
    jobs.caught_up(name)
    jobs(f"PAUSE {name}")
    jobs.until(name, state="paused")
    jobs.write(topic, numbers(2, 3))
    if lost == "offsets":
        jobs.admin.delete_consumer_groups([f"_sql-{name}"])[f"_sql-{name}"].result(TIMEOUT)
    else:
        (deleting,) = jobs.admin.delete_records([TopicPartition(topic, 0, 2)]).values()
        deleting.result(TIMEOUT)
    jobs(f"RESUME {name}")
    jobs.until(name, state="failed", waits_for="are missing" if lost == "offsets" else "was deleted before the job read it")
    assert jobs.values(name) == [{"n": 1}]


def test_a_job_that_takes_too_much_memory_harms_no_other(jobs, node):
    topic, greedy, modest = jobs.topic(numbers(1)), fresh(), fresh()
    jobs(f"CREATE STREAM {modest} AS SELECT n FROM {topic}")
    jobs.caught_up(modest)
    worker = child(node.process.pid, "--attached")
    before = child(worker, f"--job={modest}")
    jobs(f"CREATE STREAM {greedy} AS SELECT length(repeat('x', n * 2000000000)) AS m FROM {topic}")
    jobs.until(greedy, state="failed", waits_for="needs more than 1024 MiB")
    assert before and child(worker, f"--job={modest}") == before


@pytest.mark.parametrize(
    ("statement", "reason"),
    [
        ("STREAM j AS SELECT id FROM {0} ORDER BY id", "does not support ORDER BY; use Flink"),
        ("STREAM j AS SELECT id FROM {0} EXCEPT SELECT amount FROM {0}", "INTERSECT, EXCEPT"),
        ("STREAM j AS SELECT id FROM {0} WHERE _timestamp > now()", "now(), which is not deterministic"),
        ("STREAM j AS SELECT id FROM {0} WHERE id IN (SELECT amount FROM {0})", "subquer"),
        ("STREAM j AS SELECT a.id FROM {0} a JOIN {0} b ON a.id = b.id", "two streams without a bound"),
        ("STREAM j AS SELECT status, count(*) FROM {0} GROUP BY status", "use CREATE TABLE"),
        ("STREAM j AS SELECT status, count(*) FROM {0} GROUP BY status EMIT FINAL", "needs FROM TUMBLE"),
        ("STREAM j AS SELECT sum(id) OVER (ORDER BY id) FROM {0}", "does not support OVER"),
        ("STREAM j AS SELECT lag(id) OVER (ORDER BY id DESC) AS m FROM {0}", "lag needs an ascending order"),
        ("STREAM j AS SELECT lag(id, 5000) OVER (ORDER BY id) AS m FROM {0}", "a constant from 0 to 1000"),
        ("STREAM j AS SELECT id FROM {0} a WHERE NOT EXISTS (SELECT 1 FROM {0} b WHERE a.id = b.amount)", "without a bound"),
        ("STREAM j AS SELECT id FROM {0} QUALIFY row_number() OVER (ORDER BY id DESC) = 1", "keeping the last"),
        ("STREAM j AS SELECT max(n) FROM (SELECT count(*) AS n FROM {0} GROUP BY id)", "use CREATE TABLE"),
        ("STREAM j AS SELECT window_end FROM SESSION({0}, at_ms, INTERVAL '1 hour')", "SESSION needs GROUP BY"),
        ("STREAM j WITH (on_idle = 'close') AS SELECT id FROM {0}", "on_idle is for windows"),
        ("TABLE j AS SELECT median(id) FROM {0}", "the aggregate median"),
        ("TABLE j AS SELECT id FROM {0}", "needs aggregates"),
        ("STREAM j AS SELECT id, _offset FROM {0}", "rename"),
        ("STREAM j WITH (topic = '{0}') AS SELECT id FROM {0}", "would read what it writes"),
        ("STREAM j WITH (key = 'nope') AS SELECT id FROM {0}", "not a selected column"),
    ],
)
def test_a_job_that_cannot_run_is_rejected(jobs, shop, statement, reason):
    assert reason in jobs.refused(f"CREATE {statement.format(shop[0])}")
    assert jobs("SHOW JOBS") == []
