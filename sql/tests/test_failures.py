"""Exactly once: regardless of what is killed or stopped, and when, jobs write what the same SELECT returns afterwards."""

import contextlib
import json
import os
import random
import signal
import threading
import time

import pytest
from querying import SEED, SMALL, TIMEOUT, Record, User, child, fresh
from reference import BEGIN, Reference, assert_same, orders

from harness import peers
from harness.cluster import Cluster
from harness.node import Node
from harness.waiting import wait_until

QUERIES = {
    "copies": ("STREAM", "SELECT id, customer FROM {} WHERE id % 7 <> 0", ""),
    "sums": ("TABLE", "SELECT id % 500 AS k, count(*) AS n, sum(id) AS s FROM {} WHERE id >= 0 GROUP BY id % 500", ""),
    "windows": (
        "STREAM",
        "SELECT window_start, status, count(*) AS n, sum(id) AS s FROM TUMBLE({}, _timestamp, INTERVAL '10 seconds') "
        "GROUP BY window_start, status HAVING min(id) >= 0",
        "EMIT FINAL",
    ),
    "lags": (
        "STREAM",
        "SELECT id, lag(id) OVER (PARTITION BY customer ORDER BY _timestamp, id) AS before FROM {} QUALIFY before >= 0",
        "",
    ),
}
BURST = 100


class Load:
    """Jobs over a continuous stream of orders."""

    def __init__(self, sql, copies):
        self.sql, self.records, self.failure = sql, orders(BURST, 6), []
        self.topic = sql.topic(self.records, 6, copies)
        for name, (kind, query, emit) in QUERIES.items():
            sql(f"CREATE {kind} {name} AS {query.format(self.topic)} {emit}")
        self.ending, self.writer = threading.Event(), threading.Thread(target=self._write, daemon=True)
        self.writer.start()

    def _write(self):
        producer = self.sql.producer()
        try:
            while not self.ending.wait(0.1):
                burst = orders(BURST, 6, first=len(self.records))
                # A burst spans ten seconds, more than the delay. Each record waits for those that are much older.
                for start in range(0, BURST, 10):
                    self.sql.write(self.topic, burst[start : start + 10], producer)
                self.records += burst
        except BaseException as error:
            self.failure.append(error)

    def advances(self, name):
        """Waits until a job has committed once more."""

        def committed():
            return self.sql.query(f"SELECT sum(committed) AS n FROM __groups WHERE group_id = '_sql-{name}'").rows

        before = wait_until(committed, TIMEOUT, "the offsets")
        wait_until(lambda: committed() not in (before, []), TIMEOUT, f"{name} to make progress", every=0.3)

    def reference(self):
        self.ending.set()
        self.writer.join(TIMEOUT)
        assert not self.failure and not self.writer.is_alive()
        # These close every other window, and are in no result.
        self.sql.write(self.topic, [Record({"id": -7}, partition=it, time=BEGIN + 10**9) for it in range(6)])
        duckdb = Reference().load("orders", self.records)
        for name, (kind, query, emit) in QUERIES.items():
            row = self.sql.caught_up(name)
            assert (row["bad"], row["late"]) == (0, 0)
            messages = self.sql.read(name)
            if kind == "TABLE":
                messages = {message.key(): message for message in messages}.values()
            written = [json.loads(message.value()) for message in messages]
            assert_same(written, self.sql(query.format(self.topic)), name)
            windows = "(SELECT *, time_bucket(INTERVAL 10 SECONDS, _timestamp) AS window_start FROM orders)"
            theirs = query.replace("TUMBLE({}, _timestamp, INTERVAL '10 seconds')", windows) if emit else query.format("orders")
            assert_same(written, duckdb(theirs), name)


def worker_of(node):
    return child(node.process.pid, "--attached")


def strike(pid, number):
    """The process is one that a node of this test has started; it may have ended by itself meanwhile."""
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, number)


def test_jobs_and_their_worker_are_killed_at_random_moments(program):
    dice = random.Random(SEED)
    with Node(SMALL, binary=program) as node:
        load = Load(User(program, node.kafka, node.zk), 1)
        for turn in range(24):
            name = list(QUERIES)[turn % len(QUERIES)]
            load.advances(name)
            # This sleep waits for nothing: it picks a random moment within the rounds.
            time.sleep(dice.random() / 4)
            worker = wait_until(lambda: worker_of(node))
            victim = worker if turn % 9 == 7 else child(worker, f"--job={name}")
            strike(victim, signal.SIGKILL)
        load.reference()


@pytest.mark.timeout(900)
def test_jobs_move_when_nodes_are_killed_and_a_zombie_writes_nothing(program):
    dice = random.Random(SEED)
    with Cluster(settings=SMALL | {"transaction.state.log.replication.factor": "3"}, binary=program) as cluster:
        sql = User(program, cluster.kafka, cluster.zk)
        load = Load(sql, 3)
        sql.until("copies", workers="1,2,3")
        for name in ["sums", "copies"]:
            load.advances(name)
            owner = sql.until(name, state="running")["workers"].split(",")[0]
            zombie = child(worker_of(cluster.nodes[int(owner)]), f"--job={name}")
            time.sleep(dice.random() / 4)
            strike(zombie, signal.SIGSTOP)
            try:
                wait_until(lambda name=name: len(group(sql, name).members) == 2, TIMEOUT, "its session to end", every=0.5)
                load.advances(name)
            finally:
                strike(zombie, signal.SIGCONT)
        # Among the three are the leaders and the coordinators of everything.
        for number in dice.sample(cluster.ids, 3):
            cluster.wait_in_sync(timeout=TIMEOUT)
            time.sleep(dice.random())
            cluster.kill(number)
            for name in QUERIES:
                load.advances(name)
            cluster.start_node(number)
        load.reference()


def group(sql, name):
    return sql.admin.describe_consumer_groups([f"_sql-{name}"])[f"_sql-{name}"].result(TIMEOUT)


def test_workers_read_on_the_leader_nodes_and_hand_over_at_shutdown(program):
    with Cluster(settings=SMALL, binary=program) as cluster:
        sql, name = User(program, cluster.kafka, cluster.zk), fresh()
        topic = sql.topic(orders(60, 6), 6, 3)
        sql(f"CREATE STREAM {name} AS SELECT id FROM {topic}")
        leaders = {
            number: str(it.leader) for number, it in sql.admin.list_topics(topic, TIMEOUT).topics[topic].partitions.items()
        }

        def readers():
            return {
                it.partition: member.group_instance_id
                for member in group(sql, name).members
                for it in member.assignment.topic_partitions
            }

        sql.until(name, workers="1,2,3", lag=0)
        wait_until(lambda: readers() == leaders, TIMEOUT, "each partition to be read at its leader")
        # A new coordinator would know the members of the last generation, and wait for their sessions to end.
        leaving = next(number for number in cluster.ids if number != group(sql, name).coordinator.id)
        staying = [str(number) for number in cluster.ids if number != leaving]
        assert cluster.terminate(leaving) == 0
        assert sorted(member.group_instance_id for member in group(sql, name).members) == staying
        sql.write(topic, orders(60, 6, first=60))
        assert sql.until(name, lag=0)["workers"] == ",".join(staying) and len(sql.read(name)) == 120


@pytest.mark.long
def test_the_same_against_apache_kafka(program):
    with contextlib.closing(peers.Kafka()) as kafka, contextlib.closing(peers.Zookeeper()) as zookeeper:
        alone = User(program, kafka.kafka, None)
        assert alone(f"SELECT count(*) AS n FROM {alone.topic(orders(50), 3)}") == [{"n": 50}]
        assert "specify both" in alone.refused("SHOW JOBS")
        sql = User(program, kafka.kafka, zookeeper.zk)
        load = Load(sql, 1)
        sql.until("sums", state="waiting", waits_for="zoolog sql --worker")
        with sql.start("sql", "--worker", "w") as worker:
            try:
                for name in QUERIES:
                    load.advances(name)
                    strike(child(worker.pid, f"--job={name}"), signal.SIGKILL)
                load.reference()
            finally:
                worker.terminate()
        assert worker.returncode == 0
