"""`POST /sql`, the console's editor, authorization, and a node without `zoolog-sql`."""

import base64
import contextlib
import http.client
import json
import os
import select
import shutil
import signal
import subprocess
import sys

import pytest
from confluent_kafka.admin import AclBinding, AclOperation, AclPermissionType, ResourcePatternType, ResourceType
from playwright.sync_api import expect, sync_playwright
from querying import EAGER, HTTP, SMALL, TIMEOUT, QueryResult, Record, User, child, children, fresh, installed
from reference import assert_same, orders

from console.conftest import QUIET
from harness.cluster import Cluster
from harness.command import Person, Zoolog
from harness.node import Node
from harness.paths import ROOT
from harness.waiting import wait_until
from security.authority import PASSWORD, Authority

ELSEWHERE = {"X-Forwarded-For": "192.0.2.1"}
LOGINS = {
    "listeners": "SASL_PLAINTEXT://127.0.0.1:0",
    "security.inter.broker.protocol": "SASL_PLAINTEXT",
    "sasl.enabled.mechanisms": "PLAIN",
    "sasl.jaas.config": 'org.apache.kafka.common.security.plain.PlainLoginModule required user_ann="a" user_root="r";',
    "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
    "super.users": "User:root",
}


@contextlib.contextmanager
def posted(node, statement, headers=None):
    with contextlib.closing(http.client.HTTPConnection(node.http, timeout=TIMEOUT)) as connection:
        connection.request(
            "POST", "/sql", json.dumps({"sql": statement}), {"Content-Type": "application/json", **(headers or {})}
        )
        with connection.getresponse() as response:
            yield response


def post(node, statement, headers=None):
    with posted(node, statement, headers) as response:
        return QueryResult.of(response, response.status)


def queries(node):
    return [pid for pid, arguments in children(node.process.pid).items() if "--relayed" in arguments]


def test_http_returns_the_same_as_the_command_line(sql, node, shop):
    for query in [f"SELECT * FROM {shop[0]}", f"DESCRIBE {shop[0]}", "SELECT _key FROM __znodes WHERE _key = '/brokers'"]:
        reply = post(node, query)
        assert (reply.code, reply.error) == (200, None)
        assert_same(reply.rows, sql(query))
    assert "there is no topic nope" in post(node, "SELECT * FROM nope").error
    assert "needs more than 1024 MiB" in post(node, "SELECT length(repeat('x', 2000000000))").error
    assert "10000 rows" in post(node, "SELECT * FROM generate_series(1, 20000)").end["incomplete"]


def test_one_node_serves_queries_for_the_whole_cluster(program):
    with Cluster(settings=SMALL | HTTP, binary=program) as cluster:
        sql, name, node = User(program, cluster.kafka, cluster.zk), fresh(), cluster.nodes[2]
        topic = sql.topic(orders(300), 3)
        assert post(node, f"SELECT count(*) AS n FROM {topic}").rows == [{"n": 300}]
        assert post(node, "SELECT count(*) > 9 AS some FROM __znodes").rows == [{"some": True}]
        assert post(node, f"CREATE STREAM {name} WITH (replicas = 3) AS SELECT id FROM {topic}").end["warnings"] == []
        wait_until(lambda: [it["lag"] for it in post(node, "SHOW JOBS").rows] == [0], TIMEOUT, every=0.3)
        for statement in [f"PAUSE {name}", f"DROP STREAM {name}"]:
            assert post(node, statement).error is None
        assert post(node, "SHOW JOBS").rows == [] and len(sql.read(name)) == 300


def test_few_queries_run_at_once_and_each_ends_with_its_connection(node, shop):
    with contextlib.ExitStack() as stack:
        running = [stack.enter_context(posted(node, f"SELECT id FROM {shop[0]} EMIT CHANGES")) for _ in range(4)]
        assert [it.status for it in running] == [200] * 4 and post(node, "SELECT 1").code == 429
    wait_until(lambda: not queries(node), 25, "the processes to end before their own limit")
    assert post(node, "SELECT 1 AS n").rows == [{"n": 1}]


def test_a_query_that_crashes_returns_an_error(node, shop):
    with posted(node, f"SELECT id FROM {shop[0]} EMIT CHANGES") as response:
        (pid,) = wait_until(lambda: queries(node))
        os.kill(pid, signal.SIGKILL)
        assert "SIGKILL" in QueryResult.of(response).error


def test_other_origins_and_unreachable_ports_are_rejected(node):
    assert post(node, "SELECT 1", {"Origin": "http://elsewhere.example"}).code == 403
    assert post(node, "SELECT 1", {"Content-Type": "text/plain"}).code == 415
    assert post(node, "SELECT 1", ELSEWHERE).code == 403


def test_a_client_on_another_host_is_read_only(program):
    everywhere = {
        "listeners": "PLAINTEXT://0.0.0.0:0",
        "advertised.listeners": "PLAINTEXT://127.0.0.1:0",
        "clientPortAddress": "0.0.0.0",
    }
    with Node(SMALL | HTTP | everywhere, binary=program) as node:
        sql = User(program, *(f"127.0.0.1:{address.rpartition(':')[2]}" for address in [node.kafka, node.zk]))
        topic = sql.topic([Record({"n": 1})])
        sql(f"CREATE STREAM kept AS SELECT n FROM {topic}")
        assert post(node, f"SELECT n FROM {topic}", ELSEWHERE).rows == [{"n": 1}]
        changes = [
            f"CREATE STREAM new AS SELECT n FROM {topic}",
            f"CREATE TABLE new WITH (topic = '{topic}')",
            "PAUSE kept",
            "DROP STREAM kept",
        ]
        for change in changes:
            assert "Changes require a login" in post(node, change, ELSEWHERE).error
        assert sql.query("DESCRIBE new").code == 3 and sql.caught_up("kept")


@pytest.fixture(scope="module")
def guarded(program):
    with Node(SMALL | HTTP | LOGINS, binary=program) as node:
        login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "root", "sasl.password": "r"}
        root = User(program, node.kafka, node.zk, login, ZOOLOG_USER="root", ZOOLOG_PASSWORD="r")
        hers, secret = root.topic([Record({"n": 1})]), root.topic([Record({"n": 2})])
        right = AclBinding(
            ResourceType.TOPIC, hers, ResourcePatternType.LITERAL, "User:ann", "*", AclOperation.READ, AclPermissionType.ALLOW
        )
        root.admin.create_acls([right])[right].result(TIMEOUT)
        yield node, root, hers, secret


def test_a_query_runs_as_its_user(program, guarded):
    node, _, hers, secret = guarded
    ann = User(program, node.kafka, node.zk, ZOOLOG_USER="ann", ZOOLOG_PASSWORD="a")
    assert ann(f"SELECT n FROM {hers}", "--mechanism", "PLAIN,digest") == [{"n": 1}]
    right, wrong = ({"Authorization": "Basic " + base64.b64encode(it).decode()} for it in [b"ann:a", b"ann:b"])
    assert post(node, f"SELECT n FROM {hers}", right).rows == [{"n": 1}]
    for topic in [secret, "__znodes"]:
        assert "TOPIC_AUTHORIZATION_FAILED" in ann.refused(f"SELECT * FROM {topic}", "--mechanism", "PLAIN,digest")
        assert "TOPIC_AUTHORIZATION_FAILED" in post(node, f"SELECT * FROM {topic}", right).error
    assert (post(node, "SELECT 1").code, post(node, "SELECT 1", wrong).code) == (401, 403)


def test_the_flags_for_tls_are_those_of_the_other_commands(program, tmp_path):
    authority = Authority(tmp_path / "authority")
    secured = {
        "listeners": "SSL://127.0.0.1:0",
        "security.inter.broker.protocol": "SSL",
        "ssl.keystore.location": authority.sign("node"),
        "ssl.keystore.password": PASSWORD,
        "ssl.truststore.location": authority.file,
    }
    with Node(secured, binary=program) as node:
        assert User(program, node.kafka, None)("SELECT count(*) > 0 AS some FROM __znodes", "--ca", authority.file) == [
            {"some": True}
        ]
        assert not children(node.process.pid)


def test_the_prompt_survives_an_error_and_ctrl_c(program, node, shop, monkeypatch):
    monkeypatch.setenv("ZOOLOG_BIN", str(program))
    with Person(Zoolog(**EAGER, ZOOLOG_KAFKA=node.kafka, ZOOLOG_ZK=node.zk), "sql") as person:
        for keys, shown in [
            ("", "sql> "),
            ("SELECT nope;\n", "sql> "),
            (f'SELECT id AS "a""b" FROM {shop[0]} EMIT CHANGES;\n', '\na"b'),
            ("\x03", "sql> "),
            ("SELECT 6 *\n", "...> "),
            ("7 AS n;\n", "42"),
            ("", "sql> "),
        ]:
            person.types(keys)
            person.sees(shown)
        person.types("\x04")
        assert person.code() == 0


def test_an_authenticated_worker_runs_no_world_writable_job(guarded):
    node, root, _, secret = guarded
    assert child(node.process.pid, "--attached") is None and "not starting an SQL worker" in node.said()
    flags = ("--mechanism", "PLAIN,digest")

    def status():
        return [(it["state"], it["lag"], it["waits_for"].split(",")[0]) for it in root("SHOW JOBS", *flags)]

    with root.start("sql", "--worker", "w", *flags) as worker:
        try:
            root(f"CREATE STREAM copied AS SELECT n FROM {secret}", *flags)
            wait_until(lambda: status() == [("failed", 1, "/streams is world-writable")], TIMEOUT, every=0.3)
            for path in ["/streams", "/streams/jobs", "/streams/jobs/copied"]:
                done = root.run("set", path, "--acl", "auth::cdrwa,world:anyone:r")
                assert done.returncode == 0, done.stderr
            wait_until(lambda: status()[0][:2] == ("running", 0), TIMEOUT, every=0.3)
        finally:
            worker.terminate()
    assert [message.value() for message in root.read("copied")] == [b'{"n":2}']


def test_without_the_binary_a_node_works_and_reports_what_to_install():
    with installed(with_sql=False) as program, Node(HTTP, binary=program) as node:
        user, refused = User(program, node.kafka, node.zk), post(node, "SELECT 1")
        assert refused.code == 501 and "zoolog-sql" in refused.error
        assert "cargo xtask build" in user.refused("SELECT 1")
        assert user.run("get", "/streams").returncode == 3 and not children(node.process.pid) and "SQL" not in node.said()


def test_a_running_node_detects_the_binary(program):
    with installed(with_sql=False) as alone, Node(SMALL | HTTP, binary=alone) as node:
        assert post(node, "SELECT 1").code == 501
        os.link(program.with_name("zoolog-sql"), alone.with_name("zoolog-sql"))
        wait_until(lambda: child(node.process.pid, "--attached"))
        assert post(node, "SELECT 1").code == 200


def test_a_worker_ends_with_its_node(program):
    with Node(SMALL, binary=program) as node:
        worker = os.pidfd_open(wait_until(lambda: child(node.process.pid, "--attached")))
        node.kill()
        assert select.select([worker], [], [], TIMEOUT)[0]
        os.close(worker)


def test_the_console_has_an_editor(sql, node):
    topic = sql.topic([Record({"n": 2**62 + 1, "text": "<img src=x>"})])
    chromium = next(filter(None, map(shutil.which, ["chromium", "chromium-browser", "google-chrome"])))
    expect.set_options(timeout=TIMEOUT * 1000)
    with sync_playwright() as playwright:
        page, troubles = playwright.chromium.launch(executable_path=chromium, args=QUIET).new_page(), []
        page.set_default_timeout(TIMEOUT * 1000)
        page.on("pageerror", troubles.append)
        page.goto(f"http://{node.http}/console/#/topics?name={topic}")
        page.get_by_role("button", name="Query with SQL").click()
        page.get_by_role("button", name="Run").click()
        expect(page.locator("tbody td")).to_contain_text([str(2**62 + 1), "<img src=x>"])
        expect(page.get_by_role("status").first).to_contain_text(f"read up to {topic}-0@0")
        page.get_by_label("Statement").fill("SELECT nope")
        page.keyboard.press("Control+Enter")
        expect(page.get_by_role("alert")).to_contain_text("nope")
        page.get_by_label("Statement").fill(f"SELECT text FROM {topic} EMIT CHANGES")
        page.keyboard.press("Control+Enter")

        def is_followed():
            sql.write(topic, [Record({"text": "fresh"})])
            return page.get_by_role("cell", name="fresh").count()

        wait_until(is_followed, TIMEOUT, every=0.3)
        page.get_by_role("button", name="Stop").click()
        expect(page.get_by_text("Stopped.")).to_be_visible()
    assert not troubles


@pytest.mark.parametrize("pages", [("sql", "sql-jobs"), ("sql-postgresql",)], ids="+".join)
def test_every_command_in_the_manual_works_as_documented(program, pages):
    # The page uses the default ports, so it runs in a private network where they are free.
    done = subprocess.run(
        ["unshare", "--map-root-user", "--net", sys.executable, "-m", "manual", *(f"docs/using/{it}.md" for it in pages)],
        cwd=ROOT / "compat",
        env=os.environ | {"ZOOLOG_BIN": str(program)},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout[-5000:]
