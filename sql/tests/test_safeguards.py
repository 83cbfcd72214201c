"""A job never continues with a wrong result, and never stops unnoticed."""

import json
import os
import signal

import pytest
from confluent_kafka.admin import NewTopic
from querying import HTTP, SMALL, TIMEOUT, Record, User, child, fresh
from reference import BEGIN
from service.alerts import assert_firing, snapshot
from service.monitoring import scrape
from test_failures import worker_of

from harness.node import Node
from harness.waiting import wait_until

NEAR = "AND r._timestamp BETWEEN l._timestamp AND l._timestamp + INTERVAL '1 hour'"
# The kinds of the job, of its left input and of its right input, and its query.
OPERATORS = {
    "lookup": ("STREAM", "STREAM", "TABLE", "SELECT l.n, r.n AS m FROM {0} l JOIN {1} r ON l.k = r.k"),
    "streams": ("STREAM", "STREAM", "STREAM", f"SELECT l.n, r.n AS m FROM {{0}} l JOIN {{1}} r ON l.k = r.k {NEAR}"),
    "tables": ("TABLE", "TABLE", "TABLE", "SELECT l.n, r.n AS m FROM {0} l JOIN {1} r ON l.k = r.k"),
    "union": ("STREAM", "STREAM", "STREAM", "SELECT n FROM {0} UNION ALL SELECT n FROM {1}"),
}


def compacted_topic(sql, **settings):
    name, config = fresh(), {"cleanup.policy": "compact"} | {key.replace("_", "."): it for key, it in settings.items()}
    sql.admin.create_topics([NewTopic(name, 1, 1, config=config)])[name].result(TIMEOUT)
    return name


@pytest.mark.parametrize("operator", OPERATORS)
def test_an_undecodable_record_in_any_input_stops_the_job(jobs, operator):
    kind, *inputs, query = OPERATORS[operator]
    names = {}
    for side in range(2):
        topics = [jobs.topic([Record({"k": 1, "n": 1}, "a", time=BEGIN)]) for _ in inputs]
        jobs.write(topics[side], [Record(b"not JSON", "b", time=BEGIN)])
        for topic, keeps in zip(topics, inputs, strict=True):
            jobs(f"CREATE {keeps} {topic} (k BIGINT, n BIGINT)")
        name = fresh()
        names[name] = topics[side], query.format(*topics)
        jobs(f"CREATE {kind} {name} AS {names[name][1]}")
    for name, (topic, select) in names.items():
        jobs.until(name, state="failed", waits_for=topic)
        jobs(f"CREATE OR REPLACE {kind} {name} WITH (on_error = 'skip') AS {select}")
        jobs.caught_up(name)
        assert jobs.values(name) == ([{"n": 1}] * 2 if operator == "union" else [{"n": 1, "m": 1}])


def test_a_join_with_an_undeclared_compacted_topic_is_rejected(jobs):
    orders, customers = jobs.topic([Record({"customer": "ann"})]), compacted_topic(jobs)
    jobs.write(customers, [Record({"city": city}, "ann") for city in ["Bergen", "Oslo"]])
    query = f"SELECT c.city FROM {orders} o JOIN {customers} c ON o.customer = c._key"
    for statement in [query, f"CREATE STREAM {fresh()} AS {query}"]:
        error = jobs.refused(statement)
        assert f'CREATE TABLE "{customers}"' in error and f'CREATE STREAM "{customers}"' in error
    assert len(jobs(f"SELECT city FROM {customers}")) == 2
    jobs(f"CREATE STREAM {customers}")
    assert len(jobs(query)) == 2
    jobs(f"CREATE OR REPLACE TABLE {customers}")
    assert jobs(query) == [{"city": "Oslo"}]


def test_a_job_stops_if_compaction_has_removed_tombstones_before_it_read_them(program):
    with Node(SMALL | {"log.cleaner.backoff.ms": "100"}, binary=program) as node:
        sql = User(program, node.kafka, node.zk)
        eager = {"delete_retention_ms": "1000", "segment_ms": "100", "min_cleanable_dirty_ratio": "0.01"}
        cleaned, intact = compacted_topic(sql, **eager), compacted_topic(sql, delete_retention_ms="1000")
        for name, topic in [("missed", cleaned), ("complete", intact)]:
            sql.write(topic, [Record({"n": 1}, "a"), Record({"n": 2}, "b")])
            sql(f"CREATE TABLE {topic}")
            sql(f"CREATE TABLE {name} AS SELECT sum(n) AS s FROM {topic}")
            sql.caught_up(name)
            sql(f"PAUSE {name}")
            sql.until(name, state="paused")
            wait_until(lambda name=name: not child(worker_of(node), f"--job={name}"), TIMEOUT)
            sql.write(topic, [Record(None, "a")])

        def is_tombstone_removed():
            sql.write(cleaned, [Record({"n": 2}, "b")])
            return all(message.key() != b"a" for message in sql.read(cleaned))

        wait_until(is_tombstone_removed, TIMEOUT, every=0.3)
        sql("RESUME missed")
        sql("RESUME complete")
        sql.until("missed", state="failed", waits_for="may have missed tombstones")
        sql.caught_up("complete")
        assert (sql.latest("missed"), sql.latest("complete")) == ([{"s": 3}], [{"s": 2}])


def test_failed_and_lagging_jobs_appear_in_the_status_the_metrics_and_the_alerts(program):
    with Node(SMALL | HTTP, binary=program) as node:
        sql = User(program, node.kafka, node.zk)

        def findings():
            found = json.loads(sql.run("status", "-o", "json").stdout)["findings"]
            return {it["cause"] for it in found if it["cause"].startswith("sql_")}

        good, bad = sql.topic([Record({"n": 1})]), sql.topic([Record({"n": 1})])
        sql(f"CREATE STREAM slow WITH (max_lag = '5 seconds') AS SELECT n FROM {good}")
        sql(f"CREATE STREAM broken AS SELECT n + 1 AS m FROM {bad}")
        sql.caught_up("slow")
        healthy, frozen = snapshot(node), child(worker_of(node), "--job=slow")
        sql.write(bad, [Record({"n": "confidential"})])
        os.kill(frozen, signal.SIGSTOP)
        try:
            wait_until(lambda: findings() == {"sql_job_failed", "sql_job_lagging"}, TIMEOUT, every=0.5)
            status = sql.run("status")
            assert status.returncode and b"broken" in status.stderr and b"slow" in status.stderr
            assert b"confidential" not in status.stdout + status.stderr and "max_lag" in sql.job("slow")["warnings"]
            series = [f'zoolog_health_finding{{cause="sql_job_{it}",node_id="0"}}' for it in ["failed", "lagging"]]
            wait_until(lambda: all(map(scrape(node).get, series)), TIMEOUT, "the metrics", every=0.5)
            failing = snapshot(node)
        finally:
            os.kill(frozen, signal.SIGCONT)
        alerts = ['alertname="ZoologSqlJobFailed"', 'alertname="ZoologSqlJobLagging"']
        assert_firing(healthy, failing, "alertname", 'cause=~"sql.*"', alerts)
        sql("PAUSE broken")
        wait_until(lambda: not findings(), TIMEOUT, every=0.5)
