"""Unmodified PostgreSQL clients query a node's `sql.listener`."""

import contextlib
import os
import signal
import subprocess
import sys
import threading
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from pathlib import Path

import pandas
import psycopg
import psycopg2
import pytest
import sqlalchemy
from confluent_kafka.admin import AclBinding, AclBindingFilter, AclOperation, AclPermissionType, ResourcePatternType, ResourceType
from psycopg import errors
from psycopg.rows import dict_row
from querying import POSTGRESQL, SMALL, TIMEOUT, Record, User, child, children, fresh, postgresql_port
from reference import BEGIN, Reference, assert_same, orders
from test_interfaces import LOGINS
from test_writing import NATIVE, NULLS, ROW, typed

from harness import java
from harness.node import Node, NodeError
from harness.waiting import wait_until
from security.authority import PASSWORD, Authority

FIELDS = ", ".join(ROW)
ENDLESS = "SELECT sum(value % 7) FROM generate_series(1, 1000000000000000)"


def connect(port, **options):
    return psycopg.connect(**{"host": "127.0.0.1", "port": port, "user": "me", "dbname": "zoolog", "autocommit": True} | options)


@pytest.fixture(scope="module")
def node(program):
    with Node(SMALL | POSTGRESQL, binary=program) as running:
        yield running


@pytest.fixture(scope="module")
def sql(program, node):
    return User(program, node.kafka, node.zk)


@pytest.fixture(scope="module")
def port(node):
    return postgresql_port(node)


@pytest.fixture
def db(port):
    with connect(port) as connection:
        yield connection


@pytest.fixture(scope="module")
def stream(sql):
    return typed(sql)


def backends(node):
    return list(children(child(node.process.pid, "--listen=127.0.0.1:0")))


def psql(port, *commands):
    words = ["psql", "-XAt", f"postgresql://me@127.0.0.1:{port}/zoolog", *(f"--command={it}" for it in commands)]
    return subprocess.run(words, capture_output=True, text=True, timeout=TIMEOUT, check=False)


def test_psql_queries_and_lists_topics_and_columns(port, sql, stream):
    view = fresh()
    done = psql(port, f"SELECT {FIELDS} FROM {stream} WHERE paid; SELECT ';'", f"CREATE VIEW {view} AS SELECT id FROM {stream}")
    row = f"{2**62 + 1}|dörte|12.50|0.1|t|2024-02-29|2024-02-29 12:00:00.123456+00|{{a,NULL}}"
    assert (done.stdout.splitlines()[:2], done.returncode) == ([row, ";"], 0), done.stderr
    for command, expected in [
        (r"\dt", f"public|{stream}|table"),
        (r"\d", f"public|{view}|view"),
        (rf"\d {stream}", "price|numeric(10,2)"),
        (rf"\d+ {stream}", "seen|timestamp with time zone"),
        (rf"\d {view}", "id|bigint"),
        (r"\dn", "public"),
        (r"\l", "zoolog"),
        ("SHOW TOPICS", stream),
    ]:
        done = psql(port, command)
        assert expected in done.stdout and not done.stderr, (command, done)
    assert "there is no topic nope" in psql(port, "SELECT * FROM nope").stderr


@pytest.mark.parametrize("binary", [False, True])
def test_psycopg_gets_exact_types_and_sends_parameters(db, stream, binary):
    cursor = db.cursor(binary=binary, row_factory=dict_row)
    assert cursor.execute(f"SELECT {FIELDS} FROM {stream}").fetchall() == [NATIVE, NULLS]
    assert [(it.precision, it.scale) for it in cursor.description if it.name == "price"] == [(10, 2)]
    mark = "%b" if binary else "%t"
    condition = " AND ".join(f"{name} = {mark}" for name in ROW if name != "tags")
    query = f"SELECT name FROM {stream} WHERE {condition} AND id = ANY({mark}) LIMIT {mark}"
    assert cursor.execute(query, [*list(NATIVE.values())[:-1], [1, ROW["id"]], 5]).fetchall() == [{"name": "dörte"}]
    values = ["'; DROP VIEW x; --", b"\0\xff", None, Decimal("-1234567890123456789012345678.0123456789"), float("inf")]
    values += [datetime(1969, 12, 31, 23, 59, 59, 999999), timedelta(days=2, microseconds=5), Decimal("0.0001")]  # noqa: DTZ001
    query = "SELECT " + ", ".join(f"{mark} AS c{number}" for number in range(len(values)))
    assert list(cursor.execute(query, values).fetchone().values()) == values
    assert cursor.execute("SELECT named_struct('a', [1]) AS s").fetchone() == {"s": {"a": [1]}}


def test_pandas_reads_through_sqlalchemy_and_matches_duckdb(port, sql):
    records = orders(3000)
    topic, query = sql.topic(records, 3), "SELECT customer, count(*) AS n, max(price) AS hi FROM {} WHERE id >= {} GROUP BY 1"
    for driver in ["psycopg", "psycopg2"]:
        engine = sqlalchemy.create_engine(f"postgresql+{driver}://me@127.0.0.1:{port}/zoolog")
        frame = pandas.read_sql(sqlalchemy.text(query.format(topic, ":first")), engine, params={"first": 7})
        assert_same(frame.to_dict("records"), Reference().load("t", records)(query.format("t", 7)))
        with engine.connect() as connection:
            values = (b"\0\xff", timedelta(days=-1, seconds=5))
            row = connection.exec_driver_sql("SELECT %s AS b, %s AS i", values).one()
            assert (bytes(row.b), row.i) == values
        assert pandas.read_sql_table(topic, engine, columns=["id", "_timestamp"]).shape == (3000, 2)
        engine.dispose()


def test_sqlalchemy_reflects_tables(port, stream):
    engine = sqlalchemy.create_engine(f"postgresql+psycopg://me@127.0.0.1:{port}/zoolog")
    inspector = sqlalchemy.inspect(engine)
    assert stream in inspector.get_table_names() and inspector.has_table(stream) and not inspector.has_table("nope")
    assert "public" in inspector.get_schema_names() and stream not in inspector.get_view_names()
    table = sqlalchemy.Table(stream, sqlalchemy.MetaData(), autoload_with=engine)
    types = [str(table.c[name].type) for name in ROW]
    assert types == ["BIGINT", "TEXT", "NUMERIC(10, 2)", "DOUBLE PRECISION", "BOOLEAN", "DATE", "TIMESTAMP", "ARRAY"]
    select = sqlalchemy.select(*table.c[tuple(ROW)]).where(
        table.c.id > 5, table.c.name.in_(["dörte"]), table.c.seen <= NATIVE["seen"]
    )
    with engine.connect() as connection:
        assert connection.execute(select.limit(1)).mappings().all() == [NATIVE]
        assert connection.execute(sqlalchemy.text(f"SELECT id FROM {stream} OFFSET 1 FETCH FIRST 1 ROWS ONLY")).all() == [(None,)]
    engine.dispose()


def test_jdbc_queries_inserts_and_lists_topics_and_columns(port, sql, stream):
    table = sql.topic()
    sql(f"CREATE TABLE {table} (n BIGINT)")
    url = f"jdbc:postgresql://127.0.0.1:{port}/zoolog?user=me"
    source = str(Path(__file__).with_name("Jdbc.java"))
    lines = java.run("pgjdbc-42.7.15", source, url, stream, table, options=["-Duser.timezone=Europe/Oslo"]).stdout.splitlines()
    assert lines[:3] == ["valid true public 2", "schema public", f"table {stream}"]
    assert {"column id int8 0", "column price numeric 2", "column seen timestamptz 6", "inserted [1, 1]"} <= set(lines)
    assert lines.count(f"row {2**62 + 1} 12.50 0.1 true 2024-02-29T12:00:00.123456Z [a, null]") == 7
    assert lines[-6:] == [*(f"fetched {number}" for number in range(1, 6)), "error 57014"]
    assert sql.compacted(table) == {b"k0": b'{"n":0}', b"k1": b'{"n":1}'}


def test_the_queries_of_grafanas_data_source(db, sql):
    topic = sql.topic([Record({"n": n, "host": "a"}, time=BEGIN + 20_000 * n) for n in range(6)])

    def rows(query):
        return db.execute(query).fetchall()

    assert rows("SELECT current_setting('server_version_num')::int/100 as version") == [(1400,)]
    assert rows("SELECT extversion FROM pg_extension WHERE extname = 'timescaledb'") == []
    visible = """quote_ident(table_schema) IN (
        SELECT CASE WHEN trim(s[i]) = '"$user"' THEN user ELSE trim(s[i]) END
        FROM generate_series(array_lower(string_to_array(current_setting('search_path'), ','), 1),
            array_upper(string_to_array(current_setting('search_path'), ','), 1)) as i,
        string_to_array(current_setting('search_path'), ',') s)"""
    assert (topic,) in rows(f"""SELECT CASE WHEN {visible} THEN quote_ident(table_name)
        ELSE quote_ident(table_schema) || '.' || quote_ident(table_name) END AS "table" FROM information_schema.tables
        WHERE quote_ident(table_schema) NOT IN ('information_schema', 'pg_catalog', '_timescaledb_cache')
        ORDER BY CASE WHEN {visible} THEN 0 ELSE 1 END, 1""")
    columns = rows(f"""SELECT quote_ident(column_name) AS "column", data_type AS "type" FROM information_schema.columns
        WHERE CASE WHEN array_length(parse_ident('{topic}'), 1) = 2
        THEN quote_ident(table_schema) = (parse_ident('{topic}'))[1] AND quote_ident(table_name) = (parse_ident('{topic}'))[2]
        ELSE quote_ident(table_name) = '{topic}' AND {visible} END""")
    assert {("n", "bigint"), ("host", "text")} <= set(columns)
    # The expansions of $__timeGroupAlias, $__timeFilter, $__timeEpoch and $__unixEpochGroup.
    within = "_timestamp BETWEEN '2023-11-14T22:13:30.5Z' AND '2023-11-14T23:00:00Z'"
    series = f"""SELECT floor(extract(epoch from _timestamp)/60)*60 AS "time", host AS metric, avg(n)
        FROM {topic} WHERE {within} GROUP BY 1, 2 ORDER BY 1"""
    assert rows(series) == [(1699999980, "a", 1), (1700000040, "a", 3), (1700000100, "a", 5)]
    query = (
        f"SELECT extract(epoch from _timestamp) as \"time\", floor((n)/2)*2, _timestamp FROM {topic} WHERE host IN ('a') LIMIT 1"
    )
    assert rows(query)[0][:2] == (BEGIN // 1000, 0)
    assert db.execute("-- ping").pgresult.status == psycopg.pq.ExecStatus.EMPTY_QUERY


def test_errors_and_transactions_leave_the_connection_usable(port, sql):
    topic, notices = sql.topic(), []
    with connect(port, autocommit=False) as db:
        db.add_notice_handler(lambda it: notices.append(it.message_primary))
        for statement, error in [
            ("SELECT * FROM nope", errors.UndefinedTable),
            ("SELEC 1", errors.SyntaxError),
            ("SELECT 1 / 0", errors.DataException),
            ("SET TIME ZONE 'Europe/Oslo'", errors.FeatureNotSupported),
            ("SELECT length(repeat('x', 2000000000))", errors.InsufficientResources),
        ]:
            with pytest.raises(error):
                db.execute(statement)
            assert db.execute("SELECT 2").fetchone() == (2,)
        assert db.execute(f"INSERT INTO {topic} (n) VALUES (%s)", [1]).rowcount == 1
        db.rollback()
        assert "ROLLBACK" in notices[-1] and sql.values(topic) == [{"n": 1}]
        db.read_only = True
        with pytest.raises(errors.ReadOnlySqlTransaction):
            db.execute(f"INSERT INTO {topic} (n) VALUES (2)")


def test_results_stream_and_a_query_ends_with_its_client(node, port, sql):
    topic = sql.topic([Record({"n": 0})])
    with connect(port, autocommit=False) as db, db.cursor("series") as cursor:
        cursor.execute("SELECT value FROM generate_series(1, 1000000000000000)")
        assert cursor.fetchmany(2) == [(1,), (2,)] and cursor.fetchone() == (3,)
    with contextlib.closing(psycopg2.connect(host="127.0.0.1", port=port, user="me", async_=True)) as db:
        wait_until(lambda: db.poll() == psycopg2.extensions.POLL_OK and not backends(node), TIMEOUT)
        cursor = db.cursor()
        cursor.execute(ENDLESS)
        wait_until(lambda: backends(node), TIMEOUT)
    wait_until(lambda: not backends(node), TIMEOUT, "the process to end")
    with connect(port) as db:
        rows = db.cursor().stream(f"SELECT n FROM {topic} LIMIT 1 EMIT CHANGES")
        ending = threading.Event()
        writer = threading.Thread(
            target=lambda: [sql.write(topic, [Record({"n": 1})]) for _ in iter(lambda: ending.wait(0.2), True)]
        )
        writer.start()
        try:
            assert list(rows) == [(1,)]
        finally:
            ending.set()
            writer.join()


def test_a_query_can_be_cancelled_time_out_or_crash(node, db):
    def when_running(action):
        wait_until(lambda: not backends(node), TIMEOUT)
        threading.Thread(target=lambda: action(*wait_until(lambda: backends(node), TIMEOUT)), daemon=True).start()

    when_running(lambda _: db.cancel_safe())
    with pytest.raises(errors.QueryCanceled):
        db.execute(ENDLESS)
    when_running(lambda pid: os.kill(pid, signal.SIGKILL))
    with pytest.raises(psycopg.Error, match="SIGKILL"):
        db.execute(ENDLESS)
    db.execute("SET statement_timeout = '200ms'")
    with pytest.raises(errors.QueryCanceled):
        db.execute(ENDLESS)
    db.execute("RESET statement_timeout")
    assert db.execute("SELECT 6 * 7").fetchone() == (42,)


def test_the_command_listens_too_and_limits_connections_and_time(sql):
    with sql.start("sql", "--listen", "127.0.0.1:0", "--max-connections", 2, "--max-seconds", 1) as listener:
        try:
            port = int(listener.stdout.readline().rpartition(b":")[2])
            with connect(port) as db, connect(port):
                with pytest.raises(psycopg.OperationalError, match="too many"):
                    connect(port)
                db.execute("SET statement_timeout = 0")
                with pytest.raises(errors.QueryCanceled):
                    db.execute(ENDLESS)
        finally:
            listener.terminate()


def test_a_lookup_needs_no_process_and_follows_the_job(node, db, sql):
    topic, name = sql.topic([Record({"k": number % 50, "n": number}) for number in range(200)], 3), fresh()
    sql(f"CREATE TABLE {name} AS SELECT k, sum(n) AS total, max(_timestamp) AS last FROM {topic} GROUP BY k HAVING sum(n) < 1000")
    sql.caught_up(name)
    for query in [
        "SELECT * FROM {} WHERE k = 7",
        "SELECT t.total AS s FROM {} t WHERE t._key = '7'",
        "SELECT k FROM {} WHERE k = 77",
    ]:
        scanned = db.execute(f"{query.format(name)} AND true")
        found = db.execute(query.format(name))
        assert (repr(found.description), found.fetchall()) == (repr(scanned.description), scanned.fetchall())

    def total(key):
        return db.execute(f"SELECT total FROM {name} WHERE k = %s", [key]).fetchall()

    # A process that has ended adds its page faults to those of its parent's children.
    stat = Path(f"/proc/{child(node.process.pid, '--listen=127.0.0.1:0')}/stat")
    wait_until(lambda: not backends(node), TIMEOUT)
    before = stat.read_text().split()[10]
    assert [total(key) for key in range(50)] == [[(4 * key + 300,)] for key in range(50)]
    sql.write(topic, [Record({"k": 1, "n": 1}), Record({"k": 2, "n": 1000})])
    wait_until(lambda: (total(1), total(2)) == ([(305,)], []), TIMEOUT)
    assert stat.read_text().split()[10] == before and not backends(node)
    sql(f"DROP TABLE {name} DELETE TOPIC")

    def is_gone():
        with contextlib.suppress(errors.UndefinedTable):
            return not total(1) and False
        return True

    wait_until(is_gone, TIMEOUT, every=0.3)


def test_a_connection_reads_its_own_inserts(db, sql):
    table = sql.topic([], 3)
    db.execute(f"CREATE TABLE {table} (n BIGINT)")
    for number in range(3):
        db.execute(f"INSERT INTO {table} (_key, n) VALUES (%s, %s)", ["a", number])
        assert db.execute(f"SELECT n FROM {table} WHERE _key = %s", ["a"]).fetchall() == [(number,)]


def test_a_node_restarts_its_listener(program):
    with Node(SMALL | POSTGRESQL, binary=program) as node:
        postgresql_port(node)
        os.kill(child(node.process.pid, "--listen=127.0.0.1:0"), signal.SIGKILL)
        wait_until(lambda: node.said().count("postgresql listening") == 2, TIMEOUT)
        with connect(postgresql_port(node)) as db:
            assert db.execute("SELECT now() > %s", [datetime(2020, 1, 1, tzinfo=UTC)]).fetchone() == (True,)


def test_a_login_has_exactly_the_permissions_of_its_user(program, tmp_path):
    authority = Authority(tmp_path / "authority")
    tls = {"listener.name.sql.ssl.keystore.location": authority.sign("node"), "listener.name.sql.ssl.keystore.password": PASSWORD}
    with Node(SMALL | POSTGRESQL | LOGINS | tls, binary=program) as node:
        login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "root", "sasl.password": "r"}
        root, port = User(program, node.kafka, node.zk, login), postgresql_port(node)
        hers, secret = (root.topic([Record({"n": number}, "k")]) for number in [1, 2])
        right = ResourceType.TOPIC, hers, ResourcePatternType.LITERAL, "User:ann", "*", AclOperation.READ, AclPermissionType.ALLOW
        (created,) = root.admin.create_acls([AclBinding(*right)]).values()
        created.result(TIMEOUT)
        for user, password in [("ann", "wrong"), ("root", "a"), ("unknown", "a"), ("ann", "")]:
            with pytest.raises(psycopg.OperationalError, match="password"):
                connect(port, user=user, password=password)
        verified = {"sslmode": "verify-full", "sslrootcert": authority.file}
        with (
            connect(port, user="root", password="r", sslmode="disable") as admin,
            connect(port, user="ann", password="a", **verified) as ann,
        ):
            lookup = "SELECT n FROM {} WHERE _key = 'k'"
            for topic in [hers, secret]:
                admin.execute(f"CREATE TABLE {topic} (n BIGINT)")
                assert admin.execute(lookup.format(topic)).fetchall()
            admin.execute(f"CREATE VIEW exposed AS SELECT n FROM {secret}")
            assert ann.pgconn.ssl_in_use and ann.execute(lookup.format(hers)).fetchall() == [(1,)]
            listed = ann.execute("SELECT table_name FROM information_schema.columns WHERE table_schema = 'public'").fetchall()
            assert (hers,) in listed and (secret,) not in listed
            for statement in [lookup.format(secret), "SELECT * FROM exposed", f"INSERT INTO {hers} (_key, n) VALUES ('k', 3)"]:
                with pytest.raises(errors.InsufficientPrivilege):
                    ann.execute(statement)
            (deleted,) = root.admin.delete_acls([AclBindingFilter(*right)]).values()
            deleted.result(TIMEOUT)

            def is_denied():
                with contextlib.suppress(errors.InsufficientPrivilege):
                    return ann.execute(lookup.format(hers)) is None
                return True

            wait_until(is_denied, TIMEOUT, every=0.3)


def test_a_node_does_not_start_if_it_cannot_check_passwords(program):
    with pytest.raises(NodeError, match="authenticates users by password"):
        Node(POSTGRESQL | {"authorizer.class.name": LOGINS["authorizer.class.name"]}, binary=program).start().close()


def test_a_password_is_not_requested_over_plain_tcp_unless_on_loopback(program, tmp_path):
    words = [
        "unshare",
        "--map-root-user",
        "--net",
        sys.executable,
        Path(__file__).with_name("remote_login.py"),
        program,
        tmp_path,
    ]
    done = subprocess.run(words, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    refusal = "disable this connection requires TLS; connect with sslmode=verify-full (password sent: False)"
    assert done.stdout.splitlines() == [refusal, "require accepted"], done.stderr
