"""A query has limits, reports when it reaches one, and does not affect the node."""

from pathlib import Path

from querying import Record

ENDLESS = "SELECT sum(a * b) FROM generate_series(1, 1000000) AS x(a), generate_series(1, 1000000) AS y(b)"


def test_rows_are_bounded(sql, shop):
    cut = sql.query(f"SELECT id FROM {shop[0]}", "--max-rows", 7)
    assert (len(cut.rows), cut.code) == (7, 1) and cut.end["text"].startswith("incomplete: the limit of 7 rows")
    whole = sql.query(f"SELECT id FROM {shop[0]} LIMIT 7", "--max-rows", 7)
    assert (len(whole.rows), whole.code, whole.end["incomplete"]) == (7, 0, None)
    assert len(sql.query("SELECT * FROM generate_series(1, 20000)").rows) == 10_000


def test_reads_are_bounded_and_the_result_covers_what_was_read(sql):
    topic = sql.topic([Record({"n": n, "fill": "x" * 10_000}) for n in range(600)], batch_num_messages=10)
    cut = sql.query(f"SELECT count(*) AS n FROM {topic}", "--max-read", 2)
    (read,) = cut.end["read"]
    assert cut.code == 1 and "--max-read" in cut.end["incomplete"]
    assert 0 < cut.rows[0]["n"] == read["next"] < read["end"] == 600


def test_time_is_bounded_even_where_nothing_is_read(sql):
    cut = sql.query(ENDLESS, "--max-seconds", 1)
    assert cut.code == 1 and "--max-seconds" in cut.end["incomplete"]


def test_memory_is_bounded(sql):
    for greedy in [
        "SELECT length(repeat('x', 1000000000))",
        "SELECT array_agg(repeat('x', 9000 + n % 2)) FROM generate_series(1, 100000) AS g(n)",
    ]:
        assert "needs more than 64 MiB" in sql.refused(greedy, "--max-memory", 64)


def test_what_would_overflow_a_stack_is_rejected(sql):
    assert "256 deep" in sql.refused("SELECT 1" + "+1" * 20_000)
    assert "recursion limit" in sql.refused("SELECT " + "(" * 5000 + "1" + ")" * 5000)
    assert "65536 bytes" in sql.refused("SELECT 1" + " " * 70_000)
    assert sql("SELECT 1" + "+1" * 250 + " AS n") == [{"n": 251}]


def test_a_query_has_low_cpu_priority_and_is_the_first_to_be_killed(sql, shop):
    with sql.start("sql", "-o", "events", "--nice", 19, "-f", f"SELECT id FROM {shop[0]}") as process:
        try:
            assert b"columns" in next(line for line in process.stdout if b"progress" not in line)
            own = Path(f"/proc/{process.pid}")
            others = [task for task in (own / "task").iterdir() if task.name != str(process.pid)]
            assert {(task / "stat").read_text().rpartition(")")[2].split()[16] for task in others} == {"19"}
            assert (own / "oom_score_adj").read_text() == "1000\n"
        finally:
            process.kill()
