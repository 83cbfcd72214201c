"""A record that arrives in order is never late."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import KafkaException
from querying import SMALL, TIMEOUT, Record, User, fresh

from harness.cluster import Cluster
from harness.waiting import wait_until

START = 1_700_000_040_000
YEAR = 365 * 86_400


def at(second, partition=0, **fields):
    return Record({"ts": START + 1000 * second, **fields}, partition=partition)


def count_per_minute(sql, topic, options, where="true"):
    name, windows = fresh(), f"TUMBLE({topic}, ts, INTERVAL '1 minute')"
    sql(
        f"CREATE STREAM {name} WITH ({options}) AS SELECT count(*) AS n FROM {windows} WHERE {where} "
        "GROUP BY window_start EMIT FINAL"
    )
    return name


def counts(sql, name):
    return [row["n"] for row in sql.values(name)]


def test_a_partition_with_an_open_transaction_is_not_idle(jobs):
    topic, producer = jobs.topic([at(1)], 2), jobs.producer(transactional_id=fresh())
    producer.init_transactions(TIMEOUT)
    producer.begin_transaction()
    jobs.write(topic, [at(30, 1)], producer)
    jobs.write(topic, [at(70)])
    name = count_per_minute(jobs, topic, "idle_timeout = '100 milliseconds'")
    jobs.until(name, lag=0, waits_for=f"an open transaction or unread records in partition {topic}-1")
    # Several rounds must pass after the idle timeout.
    time.sleep(3)
    producer.commit_transaction(TIMEOUT)
    assert wait_until(lambda: counts(jobs, name), TIMEOUT) == [2] and jobs.job(name)["late"] == 0


def test_a_restarted_job_knows_how_far_each_partition_was(jobs):
    topic = jobs.topic([at(1), at(2, 1), at(70)], 2)
    name = count_per_minute(jobs, topic, "idle_timeout = '1 hour'")
    jobs.caught_up(name)
    jobs(f"PAUSE {name}")
    jobs.until(name, state="paused")
    jobs(f"RESUME {name}")
    jobs.write(topic, [at(70, 1)])
    assert wait_until(lambda: counts(jobs, name), TIMEOUT) == [2]


def test_a_query_warns_that_it_stopped_at_an_open_transaction(sql):
    topic, producer = sql.topic([at(1)]), sql.producer(transactional_id=fresh())
    producer.init_transactions(TIMEOUT)
    producer.begin_transaction()
    sql.write(topic, [at(2)], producer)
    result = sql.query(f"SELECT ts FROM {topic}", "--max-seconds", "5m", "--max-read", "1G")
    producer.abort_transaction(TIMEOUT)
    assert len(result.rows) == 1 and "an open transaction keeps 1 offset" in str(result.end), result


def test_rejected_rows_and_future_times_do_not_advance_the_watermark(jobs):
    topic = jobs.topic([at(1, ok=True), at(3600, ok=False), at(50 * YEAR, ok=True)])
    name = count_per_minute(jobs, topic, "on_late = 'topic'", "ok")
    jobs.until(name, lag=0, warnings="max_clock_skew")
    jobs.write(topic, [at(second, ok=True) for second in (2, 70, 130)])
    assert jobs.caught_up(name)["late"] == 0 and sorted(counts(jobs, name)) == [1, 2]
    jobs.write(topic, [at(3, ok=True)])
    assert jobs.caught_up(name)["late"] == 1 and jobs.values(f"{name}-late") == [at(3, ok=True).value]


def test_a_busy_partition_whose_rows_are_all_rejected_becomes_idle(jobs):
    topic, producer = jobs.topic([at(1, ok=True), at(70, ok=True)], 2), jobs.producer()
    name = count_per_minute(jobs, topic, "idle_timeout = '2 seconds'", "ok")
    assert wait_until(lambda: jobs.write(topic, [at(2, 1, ok=False)], producer) or counts(jobs, name), TIMEOUT) == [1]


def test_the_last_window_of_a_quiet_topic_closes_once_the_wall_clock_has_passed_it(jobs):
    topic = jobs.topic([at(1), at(2), Record({"ts": int(time.time() + 3600) * 1000})])
    name = count_per_minute(jobs, topic, "idle_timeout = '1 second', on_idle = 'close'")
    assert wait_until(lambda: counts(jobs, name), TIMEOUT) == [2]
    jobs.write(topic, [at(61)])
    wait_until(lambda: counts(jobs, name) == [2, 1], TIMEOUT)


def test_a_backlog_is_not_buffered_while_another_partition_holds_the_watermark(jobs):
    topic, name = jobs.topic((at(n // 100, id=n, fill="x" * 150) for n in range(400_000)), 2), fresh()
    query = f"SELECT id FROM TUMBLE({topic}, ts, INTERVAL '1 minute') GROUP BY window_start, id HAVING id % 100000 = 0"
    jobs(f"CREATE STREAM {name} WITH (idle_timeout = '1 hour') AS {query} EMIT FINAL")
    assert jobs.until(name, waits_for=f"in partition {topic}-1")["lag"] > 0
    jobs.write(topic, [at(YEAR, 1, id=1)])
    assert jobs.caught_up(name)["late"] == 0 and len(jobs.read(name)) == 4


def test_deduplication_reports_an_earlier_duplicate_and_expires_its_state(jobs):
    topic, name = jobs.topic([at(5, id=1), at(6, id=1), at(4, id=1)], linger_ms=1000), fresh()
    query = f"SELECT * FROM {topic} QUALIFY row_number() OVER (PARTITION BY id ORDER BY ts) = 1"
    jobs(f"CREATE STREAM {name} WITH (idle_timeout = '1 second') AS {query}")
    assert wait_until(lambda: jobs.values(name), TIMEOUT, every=0.3) == [at(4, id=1).value]
    jobs.write(topic, [at(3, id=1)])
    assert jobs.caught_up(name)["late"] == 1
    jobs(f"CREATE OR REPLACE STREAM {name} WITH (idle_timeout = '1 second', state_ttl = '1 second') AS {query}")
    wait_until(lambda: jobs.state(name).keys() == {b"job", b"clock"}, TIMEOUT)
    jobs.write(topic, [at(7, id=1)])
    wait_until(lambda: jobs.values(name) == [at(4, id=1).value, at(7, id=1).value], TIMEOUT, every=0.3)


def write_transactions(sql, topic, partition, pause, ending):
    """Commits records whose event time runs 20 times as fast as the clock, and returns their number."""
    producer, count = sql.producer(transactional_id=fresh(), transaction_timeout_ms=300_000), 0
    producer.init_transactions(TIMEOUT)
    while not ending.is_set():
        record = at(int((time.monotonic() - ending.start) * 20), partition)
        producer.begin_transaction()
        try:
            sql.write(topic, [record] * 2, producer)
            ending.wait(pause)
            producer.commit_transaction()
            count += 2
        except (KafkaException, AssertionError):
            producer.abort_transaction()
    return count


@pytest.mark.timeout(600)
@pytest.mark.long
def test_no_record_is_late_with_transactional_producers_and_a_frozen_node(program):
    with Cluster(settings=SMALL | {"transaction.state.log.replication.factor": "3"}, binary=program) as cluster:
        sql, ending = User(program, cluster.kafka, cluster.zk), threading.Event()
        topic, ending.start = sql.topic([at(0, partition) for partition in range(3)], 3, 3), time.monotonic()
        name = count_per_minute(sql, topic, "delay = '0 seconds'")
        with ThreadPoolExecutor() as pool:
            writers = [pool.submit(write_transactions, sql, topic, *it, ending) for it in enumerate([0.3, 0.3, 8])]
            try:
                wait_until(lambda: counts(sql, name), TIMEOUT, "the first window", every=1)
                frozen = cluster.nodes[sql.admin.list_topics(topic, TIMEOUT).topics[topic].partitions[1].leader]
                frozen.pause()
                try:
                    time.sleep(35)
                finally:
                    frozen.resume()
                closed = len(counts(sql, name))
                wait_until(lambda: len(counts(sql, name)) > closed, TIMEOUT, "windows after the outage", every=1)
            finally:
                ending.set()
        written = 3 + sum(it.result() for it in writers)
        # The markers of the last transactions must be written before the lag can show them.
        wait_until(lambda: len(sql.read(topic)) == written, TIMEOUT, "the last commits")
        sql.write(topic, [at(YEAR, partition) for partition in range(3)])
        assert sql.caught_up(name)["late"] == 0
        assert sum(counts(sql, name)) == written
