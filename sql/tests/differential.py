"""Runs the same statements as queries, as jobs that are killed halfway, and in DuckDB."""

import os
import re
import signal
from collections.abc import Mapping
from dataclasses import dataclass

from querying import TIMEOUT, Record, User, child, fresh
from reference import Reference, assert_same

from harness.waiting import wait_until

TIMED = ("FINAL", "JOINED", "HELD")


@dataclass(frozen=True)
class Case:
    """`kind` is STREAM or TABLE; FINAL is a stream with EMIT FINAL, and JOINED one that has a watermark without it.

    HELD is a stream whose rows are sorted by the watermark.
    """

    kind: str
    query: str
    duckdb: str | None = None


def windows_for_duckdb(query: str) -> str:
    """Replaces TUMBLE and HOP with subqueries."""

    def subquery(match: re.Match[str]) -> str:
        table, time, slide, size = match[1], match[2], int(match[3]), int(match[4] or match[3])
        start = f"time_bucket(INTERVAL {slide} SECONDS, {time}) - to_seconds(step)"
        bounds = f"{start} AS window_start, {start} + INTERVAL {size} SECONDS AS window_end"
        return f"(SELECT *, {bounds} FROM {table}, range(0, {size}, {slide}) AS steps(step))"

    return re.sub(r"(?:TUMBLE|HOP)\((\S+), (\S+), INTERVAL '(\d+) seconds'(?:, INTERVAL '(\d+) seconds')?\)", subquery, query)


def sessions_for_duckdb(source: str, key: str, time: str, gap: int) -> str:
    """A subquery that adds the bounds of each row's session."""
    order = f"OVER (PARTITION BY {key} ORDER BY {time})"
    starts = f"SELECT *, coalesce({time} > lag({time}) {order} + INTERVAL {gap} SECONDS, true)::INT AS starts FROM {source}"
    bounds = f"min({time}) OVER s AS window_start, max({time}) OVER s + INTERVAL {gap} SECONDS AS window_end"
    return (
        f"(SELECT *, {bounds} FROM (SELECT *, sum(starts) {order} AS nth FROM ({starts})) WINDOW s AS (PARTITION BY {key}, nth))"
    )


class Comparison:
    """One job for each case. `topics` maps the placeholders in the queries to topics."""

    def __init__(self, sql: User, reference: Reference, cases: Mapping[str, Case], topics: Mapping[str, str]) -> None:
        self.sql, self.reference, self.cases, self.topics = sql, reference, cases, topics
        self.jobs = {label: fresh(label) for label in cases}
        self.errors = {label: sql.query(self._statement(label, "idle_timeout = '1 hour'")).error for label in cases}
        self.running = [label for label in cases if not self.errors[label]]

    def _statement(self, label: str, options: str) -> str:
        case = self.cases[label]
        clause = f"WITH ({options})" if case.kind in TIMED else ""
        head = f"CREATE OR REPLACE {'TABLE' if case.kind == 'TABLE' else 'STREAM'} {self.jobs[label]} {clause}"
        return f"{head} AS {case.query.format(**self.topics)} {'EMIT FINAL' if case.kind == 'FINAL' else ''}"

    def _settle(self) -> None:
        def is_settled() -> bool:
            return all(it["lag"] == 0 or it["state"] == "failed" for it in self.sql("SHOW JOBS"))

        wait_until(is_settled, TIMEOUT, "the jobs to catch up", every=1)

    def finish(self, node_pid: int, records: Mapping[str, list[Record]]) -> None:
        """Kills the jobs, writes the remaining records, and lets the last windows close."""
        self._settle()
        for label in self.running:
            if pid := child(child(node_pid, "--attached"), f"--job={self.jobs[label]}"):
                os.kill(pid, signal.SIGKILL)
        for name, rest in records.items():
            self.sql.write(self.topics[name], rest)
        self._settle()
        for label in self.running:
            if self.cases[label].kind in TIMED:
                self.sql(self._statement(label, "idle_timeout = '100 milliseconds', on_idle = 'close'"))

    def check(self, label: str) -> None:
        """The query and the job have DuckDB's rows, and state with a time bound is gone."""
        case, name = self.cases[label], self.jobs[label]
        expected = self.reference(windows_for_duckdb(case.duckdb or case.query).format(**{it: it for it in self.topics}))
        assert_same(self.sql(case.query.format(**self.topics)), expected, "the query")
        assert not self.errors[label]
        status = self.sql.until(name, state="running", lag=0, waits_for="" if case.kind == "TABLE" else "new records")
        assert (status["bad"], status["late"]) == (0, 0)
        assert_same(self.sql.latest(name) if case.kind == "TABLE" else self.sql.values(name), expected, "the job")
        if case.kind in TIMED:
            # Deduplication, lag and moving aggregates remember their keys for `state_ttl`.
            identity = self.sql.state(name)[b"job"]
            remembering = tuple(re.findall(rb"(\d+:) (?:first|lag|moving) ", identity))
            assert {it for it in self.sql.state(name) if not it.startswith(remembering)} == {b"job", b"clock"}

    def close(self) -> None:
        """Drops the jobs."""
        for label in self.running:
            self.sql(f"DROP STREAM {self.jobs[label]} DELETE TOPIC")
