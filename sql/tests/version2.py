"""Jobs as Zoolog 0.2.0 stored them. With ZOOLOG_SQL_BIN set to a build of that version, this script writes version2.json."""

import json
from pathlib import Path

from confluent_kafka.admin import NewTopic
from querying import TIMEOUT, Record, User
from version1 import START, record

FIXTURE = Path(__file__).with_suffix(".json")
DAY = {"type": "int", "connect.name": "io.debezium.time.Date"}
AVRO = {"type": "record", "name": "r", "fields": [{"name": "day", "type": DAY}]}
FIRST = "QUALIFY row_number() OVER (PARTITION BY id ORDER BY ts) = 1"
JOBS = {
    "v2_first": f"STREAM v2_first AS SELECT id, ts FROM v2_json {FIRST}",
    "v2_sums": "TABLE v2_sums AS SELECT id, sum(ts) AS s, count(DISTINCT ts) AS n FROM v2_json GROUP BY id",
    "v2_windows": f"STREAM v2_windows AS WITH f AS (SELECT ts FROM v2_json {FIRST}) "
    "SELECT window_start, count(*) AS n FROM TUMBLE(f, ts, INTERVAL '1 minute') GROUP BY window_start EMIT FINAL",
    "v2_days": "STREAM v2_days AS SELECT day FROM v2_avro",
}


def write(sql: User, is_first: bool) -> None:
    """One record in each new input topic, or the records that follow the upgrade."""
    rows = [(1, 5)] if is_first else [(1, 6), (2, 9), (2, 8), (3, 100)]
    if is_first:
        topics = [NewTopic(name, 1, 1, config={"retention.ms": "-1"}) for name in ["v2_json", "v2_avro"]]
        for creating in sql.admin.create_topics(topics).values():
            creating.result(TIMEOUT)
    sql.write("v2_json", [Record({"id": key, "ts": START + 1000 * second}, "k", time=START) for key, second in rows])
    sql.write("v2_avro", [Record(b"\0\0\0\0\1\x02", time=START)])


if __name__ == "__main__":
    record(FIXTURE, JOBS, write, f"CREATE STREAM v2_avro WITH (avro_schema = '{json.dumps(AVRO)}')")
