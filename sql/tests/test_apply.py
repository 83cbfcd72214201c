"""SQL statements in the file of `zoolog apply`."""

import json
import subprocess

from querying import SMALL

from harness.command import environment
from harness.node import Node
from harness.waiting import wait_until


def test_jobs_and_declarations_follow_the_file(program, node, jobs):
    def zoolog(*words, file=None):
        variables = environment({"ZOOLOG_KAFKA": node.kafka, "ZOOLOG_ZK": node.zk})
        done = subprocess.run(
            [program, *words], input=json.dumps(file), env=variables, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def apply(statements, *words):
        file = {"topics": {"applied": {"records": [{"value": {"n": 1}}, {"value": {"n": 2}}]}}, "sql": statements}
        rows = json.loads(zoolog("apply", "-", "--sample-records", "-o", "json", *words, file=file))
        return [f"{it['change']} {it['name']}" for it in rows if it["resource"] == "sql"]

    statements = [
        "CREATE STREAM applied_z (n BIGINT) WITH (topic = 'applied')",
        "CREATE STREAM applied_a AS SELECT n FROM applied_z WHERE n > 1"]
    assert apply(statements) == ["create applied_z", "create applied_a"]
    wait_until(lambda: zoolog("read", "applied_a").strip() == '{"n":2}', what="the job's output")
    assert apply(statements, "--check") == []
    assert [it for it in json.loads(zoolog("dump", "-o", "json"))["sql"] if "applied" in it] == statements
    assert apply([statements[0], statements[1].replace("> 1", "> 0")]) == ["set applied_a"]
    others = [it for it in json.loads(zoolog("dump", "-o", "json"))["sql"] if "applied" not in it]
    zoolog("apply", "-", "--prune", "--yes", file={"sql": others})
    assert not any(row["job"] == "applied_a" for row in jobs("SHOW JOBS"))


def test_a_dump_with_a_job_gives_an_equal_cluster_that_runs_the_job(program):
    def zoolog(node, *words, text=None):
        variables = environment({"ZOOLOG_KAFKA": node.kafka, "ZOOLOG_ZK": node.zk})
        done = subprocess.run([program, *words], input=text, env=variables, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout

    file = {"topics": {"orders": {"partitions": 2}}, "sql": [
        "CREATE STREAM orders (shop TEXT, amount BIGINT)",
        "CREATE VIEW large AS SELECT shop, amount FROM orders WHERE amount > 1",
        "CREATE TABLE totals AS SELECT shop, sum(amount) AS total FROM large GROUP BY shop"]}
    with Node(SMALL, binary=program) as first, Node(SMALL, binary=program) as second:
        zoolog(first, "apply", "-", text=json.dumps(file))
        dump = zoolog(first, "dump")
        assert all(statement in " ".join(dump.split()) for statement in file["sql"])
        zoolog(second, "apply", "-", text=dump)
        zoolog(second, "write", "orders", '{"shop": "north", "amount": 1}', '{"shop": "north", "amount": 5}')
        wait_until(lambda: '"total":5' in zoolog(second, "read", "totals"), what="the job's output")
        assert zoolog(second, "dump") == dump
        zoolog(second, "apply", "-", "--check", "--prune", text=dump)
