"""Jobs as version 1 stored them. With ZOOLOG_SQL_BIN set to a build of that version, this script writes version1.json."""

import json
import os
import struct
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from confluent_kafka.admin import NewTopic
from querying import EAGER, SMALL, TIMEOUT, Record, User, installed

from harness.node import Node

FIXTURE = Path(__file__).with_suffix(".json")
START = 1_700_000_040_000
AVRO_TYPES = {"f": "float", "d": {"type": "int", "logicalType": "date"}, "t": {"type": "long", "logicalType": "timestamp-micros"}}
AVRO = {"type": "record", "name": "r", "fields": [{"name": name, "type": kind} for name, kind in AVRO_TYPES.items()]}
JOBS = {
    "v1_copy": "STREAM v1_copy AS SELECT n, o, later, x / 0 AS nan, to_char(_timestamp, 'YYYY') AS y, n + 1 FROM v1_json",
    "v1_sums": "TABLE v1_sums AS SELECT x, _timestamp::DATE AS d, sum(n) AS s, avg(n) AS a, max(to_timestamp(n)) AS t, "
    "first_value(n ORDER BY x) AS f FROM v1_json GROUP BY 1, 2",
    "v1_windows": "STREAM v1_windows AS SELECT window_start, count(*) AS n FROM TUMBLE(v1_json, _timestamp, INTERVAL '1 minute') "
    "WHERE n > 0 GROUP BY window_start EMIT FINAL",
    "v1_decoded": "STREAM v1_decoded AS SELECT f, d, t FROM v1_avro",
}


def write(sql: User, is_first: bool) -> None:
    """One record in each new input topic, or the records that follow the upgrade."""
    values: list[Any] = [{"n": 2, "x": 0.5, "o": {"a": 1, "b": 2}, "later": 5}, None, {"n": 0}]
    if is_first:
        values = [{"n": 1, "x": 0.5, "o": {"a": 1}, "later": None}]
        topics = [NewTopic(name, 1, 1, config={"retention.ms": "-1"}) for name in ["v1_json", "v1_avro"]]
        for creating in sql.admin.create_topics(topics).values():
            creating.result(TIMEOUT)
    sql.write("v1_json", [Record(it, "k", time=START + 40_000 * at, headers=[("h", b"")]) for at, it in enumerate(values)])
    sql.write("v1_avro", [Record(b"\0\0\0\0\1" + struct.pack("<f", 21.3) + b"\x02\xfe\x7f")])


def output(sql: User, job: str, skipped: int = 0) -> list[str]:
    """The records of a job; of a table, the latest for each key."""
    records = sql.read(job)[skipped:]
    if job.endswith("_sums"):
        records = list({it.key(): it for it in records}.values())
    return sorted(f"{it.key()} {it.value()} {it.headers()} {it.timestamp()[1] > START + 10**9}" for it in records)


def record(fixture: Path, jobs: Mapping[str, str], write: Callable[[User, bool], None], declaration: str) -> None:
    """Records the stored jobs, and what they write next."""
    os.environ.update(EAGER)
    with installed() as program, Node(SMALL, binary=program) as node:
        sql, written = User(program, node.kafka, node.zk), {}
        stored: dict[str, dict[str, Any]] = {}
        write(sql, True)
        sql(declaration)
        for job, statement in jobs.items():
            sql(f"CREATE {statement}")
            sql.caught_up(job)
            state = {key.decode(): value.decode() for key, value in sql.state(job).items()}
            stored[job] = {"znode": sql.run("get", f"/streams/jobs/{job}").stdout.decode().strip(), "state": state}
            written[job] = len(sql.read(job))
        write(sql, False)
        for job in jobs:
            sql.caught_up(job)
            stored[job]["output"] = output(sql, job, written[job])
    fixture.write_text(json.dumps(stored, indent=1) + "\n")


if __name__ == "__main__":
    record(FIXTURE, JOBS, write, f"CREATE STREAM v1_avro WITH (avro_schema = '{json.dumps(AVRO)}')")
