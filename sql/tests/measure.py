"""Measures SQL on one node, and writes bench/results/sql.md. `cargo xtask sql --measure` runs it."""

import os
import random
import resource
import signal
import statistics
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from pathlib import Path

import psycopg
from kazoo.client import KazooClient
from querying import EAGER, POSTGRESQL, SEED, SMALL, TIMEOUT, Record, User, child, installed, postgresql_port

from harness import host
from harness.node import Node
from harness.paths import ROOT
from harness.waiting import wait_until

BIDS = 2_000_000
PARTITIONS = 4
BEGIN = 1_700_000_000_000
RUNS = 3
LOOKUPS = 20_000
RESULTS = ROOT / "bench" / "results" / "sql.md"
METHOD = f"""# SQL benchmarks

Written by `cargo xtask sql --measure`: release builds of one node and of `zoolog-sql`, on one machine with their clients.

The topic has {BIDS:,} JSON bids of about 230 bytes in {PARTITIONS} partitions. They have the shape of Nexmark's, and don't come
from its generator. A rate is records per CPU-second of the whole `zoolog-sql` process. The goal for jobs
is twice what Flink publishes for q0. Latencies are measured one request at a time, alternating between a paused scan and
a running one.
"""

# What was measured, the result, and the goal.
Figure = tuple[str, str, str]

# Nexmark's queries without state, in this dialect. Its q14 calls a function of its own that counts a letter.
NEXMARK = {
    "q0": "SELECT auction, bidder, price, dateTime, extra FROM {}",
    "q1": "SELECT auction, bidder, 0.908 * price AS price, dateTime, extra FROM {}",
    "q2": "SELECT auction, price FROM {} WHERE auction % 123 = 0",
    "q14": """SELECT auction, bidder, 0.908 * price AS price,
        CASE WHEN date_part('hour', dateTime) BETWEEN 8 AND 18 THEN 'dayTime'
             WHEN date_part('hour', dateTime) <= 6 OR date_part('hour', dateTime) >= 20 THEN 'nightTime'
             ELSE 'otherTime' END AS bidTimeType,
        dateTime, extra, length(extra) - length(replace(extra, 'c', '')) AS c_counts
        FROM {} WHERE 0.908 * price > 1000000 AND 0.908 * price < 50000000""",
    "q21": """SELECT auction, bidder, price, channel,
        CASE lower(channel) WHEN 'apple' THEN '0' WHEN 'google' THEN '1' WHEN 'facebook' THEN '2' WHEN 'baidu' THEN '3'
             ELSE regexp_match(url, '(&|^)channel_id=([^&]*)')[2] END AS channel_id
        FROM {} WHERE lower(channel) IN ('apple', 'google', 'facebook', 'baidu') OR url ~ '(&|^)channel_id=([^&]*)'""",
    "q22": """SELECT auction, bidder, price, channel,
        split_part(url, '/', 4) AS dir1, split_part(url, '/', 5) AS dir2, split_part(url, '/', 6) AS dir3 FROM {}""",
}
SCANS = {
    "count(*)": "SELECT count(*) FROM {}",
    "a filter on two fields": "SELECT count(*) FROM {} WHERE price > 5000 AND channel = 'Apple'",
    "text in the whole value": "SELECT count(*) FROM {} WHERE _value LIKE '%needle%'",
    "GROUP BY of 10,000 groups": "SELECT bidder, sum(price) FROM {} GROUP BY bidder",
}


def bids() -> Iterator[Record]:
    """Bids shaped like Nexmark's, one a millisecond: half from four hot channels, with prices over six powers of ten."""
    dice = random.Random(SEED)
    words = ["".join(dice.choices("abcdefghijklmnopqrstuvwxyz", k=5)) for _ in range(1000)]
    for number in range(BIDS):
        cold, (one, two, three) = dice.randrange(10_000), dice.choices(words, k=3)
        channel, query = (
            (dice.choice(["Google", "Facebook", "Baidu", "Apple"]), "")
            if number % 2
            else (f"channel-{cold}", f"&channel_id={cold}")
        )
        value = (
            f'{{"auction":{1000 + number // 15},"bidder":{1000 + cold},"price":{round(100 * 10 ** (6 * dice.random()))},'
            f'"channel":"{channel}","url":"https://www.nexmark.com/{one}/{two}/{three}/item.htm?query=1{query}",'
            f'"dateTime":{BEGIN + number},"extra":"{(one + two + three) * 3}"}}'
        )
        yield Record(value.encode(), partition=number % PARTITIONS, time=BEGIN + number)


def children_seconds() -> float:
    """The CPU time of the processes that have exited."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def scans(sql: User, topic: str) -> Iterator[Figure]:
    """Records per CPU-second of the whole process."""
    for name, query in SCANS.items():
        rates = []
        for _ in range(RUNS):
            before = children_seconds()
            reply = sql.query(query.format(topic), "--max-seconds", 0)
            assert reply.code == 0 and reply.end["records"] == BIDS, reply.end
            rates.append(BIDS / (children_seconds() - before))
        yield f"scan: {name}", f"{round(statistics.median(rates), -4):,.0f}", "1,000,000"


def first_rows(sql: User, topic: str, label: str) -> Iterator[Figure]:
    """From the start of `zoolog sql` to its first row."""
    middle = datetime.fromtimestamp((BEGIN + BIDS // 2) / 1000, UTC).isoformat()
    for name, where in [("offset", f"_partition = 1 AND _offset = {BIDS // 8}"), ("time", f"_timestamp >= '{middle}'")]:
        took = []
        for _ in range(21):
            begun = time.perf_counter()
            with sql.start("sql", "-o", "events", f"SELECT * FROM {topic} WHERE {where} LIMIT 1") as process:
                assert any(line.startswith(b'{"row"') for line in process.stdout or ())
                took.append(time.perf_counter() - begun)
                process.communicate()
        yield f"first row by {name}, {label}: median from the start", f"{1000 * statistics.median(took):.0f} ms", "50 ms"


def job_seconds(node: Node, name: str) -> float:
    """The CPU time of a job's process."""
    worker = child(node.process.pid if node.process else None, "--attached")
    return process_seconds(child(worker, f"--job={name}"))


def stateful(sql: User, node: Node, topic: str) -> Iterator[Figure]:
    """The CPU time of a windowed count, and of a join with a large table that keeps changing."""
    for size in ["1 minute", "10 seconds"]:
        windows = f"TUMBLE({topic}, dateTime, INTERVAL '{size}')"
        sql(f"CREATE STREAM counts AS SELECT window_start, bidder, count(*) AS n FROM {windows} GROUP BY 1, 2 EMIT FINAL")
        sql.caught_up("counts")
        yield (
            f"job: count of 10,000 keys in windows of {size}",
            f"{round(BIDS / job_seconds(node, 'counts'), -4):,.0f}",
            "710,000",
        )
        sql("DROP STREAM counts DELETE TOPIC")
    table, stream = sql.topic(Record({"n": n}, str(n)) for n in range(200_000)), sql.topic([Record({"id": "0"})])
    sql(f"CREATE TABLE {table}")
    sql(f"CREATE STREAM joined AS SELECT t.n FROM {stream} s JOIN {table} t ON s.id = t._key")
    sql.caught_up("joined")
    producer, before, begun = sql.producer(), job_seconds(node, "joined"), time.monotonic()
    for number in range(50):
        sql.write(table, [Record({"n": -number}, str(number))], producer)
        sql.write(stream, [Record({"id": str(number)})], producer)
        time.sleep(0.2)
    share = (job_seconds(node, "joined") - before) / (time.monotonic() - begun)
    yield "job: join with a table of 200,000 keys that changes five times a second", f"{share:.1%} of a core", "5%"
    sql("DROP STREAM joined DELETE TOPIC")


def nexmark(sql: User, node: Node, topic: str) -> Iterator[Figure]:
    """Bids per CPU-second of the job's process, from its start until everything is committed."""
    for name, query in NEXMARK.items():
        before = node.cpu_seconds()
        sql(f"CREATE STREAM {name} AS {query.format(topic)}")
        sql.caught_up(name)
        own, of_node = job_seconds(node, name), node.cpu_seconds() - before
        (written,) = sql(f"SELECT count(*) AS n FROM {name}")
        assert [written] == sql(f"SELECT count(*) AS n FROM ({query.format(topic)})")
        rates = f"{round(BIDS / own, -4):,.0f}; including the node's CPU time {round(BIDS / (own + of_node), -4):,.0f}"
        yield f"job: Nexmark's {name}, {written['n']:,} rows", rates, "310,000"
        sql(f"DROP STREAM {name}")
        sql.admin.delete_topics([name])[name].result(TIMEOUT)


def latencies(sql: User, node: Node, topic: str) -> Iterator[Figure]:
    """One request at a time, alternating between short periods with a stopped scan and a running one."""
    zookeeper, producer, target = KazooClient(node.zk), sql.producer(linger_ms=0), sql.topic()
    zookeeper.start()
    zookeeper.create("/probe", ephemeral=True)
    probes: dict[str, Callable[[], object]] = {
        "produce": lambda: sql.write(target, [Record(b"x" * 100)], producer),
        "znode set": lambda: zookeeper.set("/probe", b"x" * 100),
        "znode get": lambda: zookeeper.get("/probe"),
    }
    took: dict[tuple[str, bool], list[float]] = {(name, scans): [] for name in probes for scans in (False, True)}
    endless = " UNION ALL ".join([SCANS["a filter on two fields"].format(topic)] * 100)
    with sql.start("sql", "--nice", 10, "--max-seconds", 0, "--max-read", 0, "-o", "events", endless) as scan:
        lines = iter(scan.stdout or ())
        assert any(b"columns" in line for line in lines)
        threading.Thread(target=list, args=(lines,), daemon=True).start()
        for turn in range(40):
            scan.send_signal(signal.SIGCONT if turn % 2 else signal.SIGSTOP)
            for name, probe in probes.items():
                for _ in range(150):
                    time.sleep(0.001)
                    begun = time.perf_counter()
                    probe()
                    took[name, bool(turn % 2)].append(time.perf_counter() - begun)
        assert scan.poll() is None, "the scan has ended too soon"
        scan.kill()
    zookeeper.stop()
    for name in probes:
        alone, beside = (statistics.quantiles(took[name, scans], n=100) for scans in (False, True))
        pairs = {at: (1000 * alone[at - 1], 1000 * beside[at - 1]) for at in (50, 99)}
        parts = [f"p{at} {one:.2f} to {other:.2f} ms ({other / one - 1:+.0%})" for at, (one, other) in pairs.items()]
        yield f"{name} during a scan", ", ".join(parts), "+10%"


def process_seconds(pid: int | None) -> float:
    """The CPU time of a running process."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def lookups(sql: User, node: Node, keys: int) -> Iterator[Figure]:
    """One connection looks up random keys of a job's table, one at a time."""
    topic, dice = sql.topic(Record({"k": key, "n": key}) for key in range(keys)), random.Random(SEED)
    sql(f"CREATE TABLE totals AS SELECT k, sum(n) AS total FROM {topic} GROUP BY k")
    sql.caught_up("totals")
    sql("PAUSE totals")
    with psycopg.connect(host="127.0.0.1", port=postgresql_port(node), user="me", autocommit=True) as db:

        def look_up() -> float:
            key, begun = dice.randrange(keys), time.perf_counter()
            assert db.execute("SELECT total FROM totals WHERE k = %s", [key]).fetchall() == [(key,)]
            return time.perf_counter() - begun

        yield f"first lookup in {keys:,} keys, which loads the table", f"{look_up():.1f} s", ""
        listener = child(node.process.pid if node.process else None, "--listen=127.0.0.1:0")
        before, took = process_seconds(listener), [look_up() for _ in range(LOOKUPS)]
        rate = LOOKUPS / (process_seconds(listener) - before)
    yield f"lookups in {keys:,} keys per CPU-second of the listener", f"{round(rate, -2):,.0f}", "10,000"
    yield f"lookup in {keys:,} keys: median with psycopg", f"{1000 * statistics.median(took):.2f} ms", "1 ms"
    sql("DROP TABLE totals DELETE TOPIC")


def interfaces(sql: User, node: Node, topic: str, count: int) -> Iterator[Figure]:
    """The time to fetch some bids, and ten times as many, through each interface."""
    url = f"postgresql://me@127.0.0.1:{postgresql_port(node)}/zoolog"

    def with_psycopg(query: str) -> None:
        with psycopg.connect(url, autocommit=True) as db:
            db.execute(query).fetchall()

    def with_flag(output: str) -> Callable[[str], object]:
        return lambda query: sql.run("sql", "-o", output, "--max-rows", 0, "--max-seconds", 0, query).check_returncode()

    clients: dict[str, Callable[[str], object]] = {f"-o {it}": with_flag(it) for it in ["json", "csv", "parquet"]}
    clients["psql"] = lambda query: subprocess.run(["psql", "-XAt", url, "-c", query], stdout=subprocess.DEVNULL, check=True)
    clients["psycopg"] = with_psycopg
    for name, fetch in clients.items():
        took = []
        for rows in [count, 10 * count]:
            begun = time.perf_counter()
            fetch(f"{NEXMARK['q0'].format(topic)} LIMIT {rows}")
            took.append(f"{time.perf_counter() - begun:.2f} s")
        yield f"{name}: {count:,} and {10 * count:,} rows", " and ".join(took), ""


def figures() -> Iterator[Figure]:
    """Runs all measurements."""
    os.environ.update(EAGER)
    with installed() as program, Node(SMALL | POSTGRESQL, binary=program) as node:
        sql = User(program, node.kafka, node.zk)
        # Batches as large as those of Java's producer.
        topic = sql.topic(bids(), PARTITIONS, batch_size=16384)
        wait_until(lambda: child(node.process.pid, "--attached"))
        yield from first_rows(sql, topic, "columns inferred")
        sql(
            f"CREATE STREAM {topic} (auction BIGINT, bidder BIGINT, price BIGINT, channel TEXT, url TEXT, "
            "dateTime TIMESTAMP, extra TEXT)"
        )
        yield from first_rows(sql, topic, "columns declared")
        yield from scans(sql, topic)
        yield from nexmark(sql, node, topic)
        yield from stateful(sql, node, topic)
        yield from latencies(sql, node, topic)
        yield from interfaces(sql, node, topic, BIDS // 20)
        for keys in [100_000, 1_000_000]:
            yield from lookups(sql, node, keys)


def main() -> None:
    """Prints the rows as they come, and writes the page."""
    lines = [METHOD, f"Measured with {host.describe()}.\n", "| Workload | Result | Goal |", "|---|---|---|"]
    for figure in figures():
        lines.append(f"| {' | '.join(figure)} |")
        print(lines[-1], flush=True)
    RESULTS.write_text("\n".join([*lines, ""]))


if __name__ == "__main__":
    main()
