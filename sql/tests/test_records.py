"""A job keeps what a record means, and a bad record affects only itself."""

import json

import pytest
from confluent_kafka.admin import ConfigResource, NewTopic
from querying import TIMEOUT, Record, fresh
from reference import BEGIN, assert_same


def test_values_that_the_sample_lacked_pass_unchanged(jobs):
    topic = jobs.topic([Record({"id": 1, "labels": {"app": "web"}, "discount": None, "price": 10})])
    listed, starred = fresh(), fresh()
    jobs(f"CREATE STREAM {listed} AS SELECT id, labels, discount, price, coupon FROM {topic} WHERE labels.app IS NULL")
    jobs(f"CREATE STREAM {starred} AS SELECT *, 'eu' AS region FROM {topic} WHERE discount > 1")
    fields = b'{"id":18446744073709551615,"labels":{"zone":"a", "n":null},"discount":5,"price":1.000000000000000001,'
    jobs.write(topic, [Record(fields + b'"coupon":"X"}')])
    for name, end in [(listed, b'"coupon":"X"}'), (starred, b'"region":"eu","coupon":"X"}')]:
        assert jobs.caught_up(name)["bad"] == 0
        assert [it.value() for it in jobs.read(name)] == [fields + end]


def test_a_job_can_be_created_on_an_empty_topic(jobs):
    topic, name = jobs.topic(), fresh()
    jobs(f"CREATE TABLE {name} AS SELECT k, sum(n) AS s FROM {topic} GROUP BY k")
    jobs.write(topic, [Record({"k": k, "n": n}) for k, n in [("a", 1), ("a", 2.5), (1, 4), ("1", 5), (1.0, "x")]])
    jobs.until(name, lag=0, warnings="n is NULL where")
    assert {it.key(): json.loads(it.value())["s"] for it in jobs.read(name)} == {b"a": 3.5, b"1": 4, b'"1"': 5}


@pytest.mark.parametrize(("options", "deleted"), [("", [None]), ("WITH (tombstones = 'skip')", [])])
def test_timestamps_keys_headers_and_tombstones_are_kept(jobs, options, deleted):
    values, headers, name = [{"after": {"id": 1}}, None, {"after": {"id": 2}}], [("h", b"\xff")], fresh()
    topic = jobs.topic([Record(it, key, time=BEGIN, headers=headers) for it in values for key in ["a", "other"]])
    jobs(f"CREATE STREAM {name} {options} AS SELECT after.id AS id FROM {topic} WHERE after.id > 0 AND _key = 'a'")
    jobs.caught_up(name)
    written = [(it.value(), it.key(), it.timestamp()[1], it.headers()) for it in jobs.read(name)]
    assert written == [(it, b"a", BEGIN, headers) for it in [b'{"id":1}', *deleted, b'{"id":2}']]


def test_the_output_topic_has_the_settings_of_the_input(jobs):
    topic, name = fresh(), fresh()
    settings = {"max.message.bytes": "2000000", "cleanup.policy": "compact", "retention.ms": "-1"}
    jobs.admin.create_topics([NewTopic(topic, 1, 1, config=settings)])[topic].result(TIMEOUT)
    jobs.write(topic, [Record({"text": "x" * 1_500_000, "n": n}, "k") for n in (2, 1)], message_max_bytes=2_000_000)
    jobs(f"CREATE STREAM {name} WITH (on_error = 'topic') AS SELECT repeat(text, n) AS t FROM {topic}")
    assert jobs.caught_up(name)["bad"] == len(jobs.read(name)) == len(jobs.read(f"{name}-errors")) == 1
    (described,) = jobs.admin.describe_configs([ConfigResource("topic", name)]).values()
    assert {key: described.result(TIMEOUT)[key].value for key in settings} == settings


def test_csv_output_is_read_back(jobs):
    rows, name = [{"a": 'x,"y"', "b": 1}, {"a": "", "b": None}], fresh()
    jobs(f"CREATE STREAM {name} WITH (format = 'csv') AS SELECT a, b FROM {jobs.topic(map(Record, rows))}")
    jobs.caught_up(name)
    assert [it.value() for it in jobs.read(name)] == [b'"x,""y""",1', b'"",'] and jobs(f"SELECT a, b FROM {name}") == rows


def test_old_and_new_output_are_not_mixed(jobs):
    topic, name = jobs.topic([Record({"city": "Oslo", "land": "NO"})]), fresh()
    by_city, by_land = (f"CREATE TABLE {name} AS SELECT count(*) AS n FROM {topic} GROUP BY {it}" for it in ["city", "land"])
    jobs(by_city)
    jobs.caught_up(name)
    jobs(f"DROP TABLE {name} DELETE TOPIC")
    jobs(by_land)
    jobs.caught_up(name)
    jobs(f"DROP TABLE {name}")
    assert "already has records" in jobs.refused(by_city)
    assert jobs.run("create", f"/streams/jobs/{name}", by_city).returncode == 0
    jobs.until(name, state="failed", waits_for="already has records")
    assert [it.key() for it in jobs.read(name)] == [b"NO"]


def test_a_record_that_where_excludes_never_stops_a_job(jobs):
    topic, name = jobs.topic([Record({"kind": "a", "n": 1})]), fresh()
    jobs(f"CREATE STREAM {name} AS SELECT m FROM (SELECT 12 / n AS m, kind FROM {topic}) WHERE m > 0 AND kind = 'a'")
    jobs.write(topic, map(Record, [{"kind": "b", "n": "x"}, {"kind": "b", "n": 0}, b"text", b"", {"kind": "a", "n": 2}]))
    assert jobs.caught_up(name)["bad"] == 2 and jobs.values(name) == [{"m": 12}, {"m": 6}]
    jobs.write(topic, [Record({"kind": "a", "n": 9.5})])
    jobs.until(name, state="failed", waits_for="declare another type with CREATE STREAM")


def test_a_group_that_fails_is_named_or_skipped(jobs):
    topic, name = jobs.topic([Record({"ad": ad, "clicks": 4, "views": 2}) for ad in "abc"]), fresh()
    query = f"SELECT ad, sum(clicks) / sum(views) AS rate FROM {topic} GROUP BY ad"
    jobs(f"CREATE TABLE {name} AS {query}")
    jobs.caught_up(name)
    jobs.write(topic, [Record({"ad": "b", "views": -2}), Record({"ad": "c", "clicks": 2**63 - 1})])
    jobs.until(name, state="failed", waits_for="the key b: Divide by zero")
    jobs(f"CREATE OR REPLACE TABLE {name} WITH (on_error = 'topic') AS {query}")
    assert jobs.caught_up(name)["bad"] == 2 and jobs.latest(name) == [{"ad": "a", "rate": 2}]
    assert [it.key() for it in jobs.read(f"{name}-errors")] == [b"b", b"c"]


def test_a_stream_joins_configuration_in_a_tree_with_mixed_content(jobs):
    root, table, name, fixed = f"/{fresh()}", fresh(), fresh(), fresh()
    for path, data in [("", ""), ("/ann", '{"limit": 10}'), ("/bob", "not JSON"), ("/cem", '{"limit": "none"}')]:
        assert jobs.run("create", root + path, data).returncode == 0
    topic = jobs.topic([Record({"who": who, "n": n}) for who, n in [("ann", 5), ("ann", 20), ("cem", -1), ("eve", 30)]])
    jobs(f"""CREATE TABLE {table} ("limit" BIGINT) WITH (topic = '__znodes')""")
    query = f"""SELECT n FROM {topic} o JOIN {table} c ON c._key = '{root}/' || o.who WHERE n > c."limit" AND n > 0"""
    jobs(f"CREATE STREAM {name} AS {query}")
    jobs(f"""CREATE STREAM {fixed} AS SELECT n FROM {topic}, {table} c WHERE c._key = '{root}/ann' AND n > c."limit" """)
    assert jobs.caught_up(name)["bad"] == jobs.caught_up(fixed)["bad"] == 0
    assert jobs.values(name) == jobs(query) == [{"n": 20}] and jobs.values(fixed) == [{"n": 20}, {"n": 30}]
    jobs.write(topic, [Record({"who": "bob", "n": 7})])
    jobs.until(name, state="failed", waits_for=f"the table row {root}/bob is invalid")
    assert jobs.run("set", f"{root}/bob", '{"limit": 1}').returncode == 0
    jobs.caught_up(name)
    jobs(f"CREATE OR REPLACE STREAM {name} WITH (on_error = 'skip') AS {query}")
    jobs.write(topic, [Record({"who": "cem", "n": 8})])
    assert jobs.caught_up(name)["bad"] == 1
    assert_same(jobs.values(name), [{"n": 20}, {"n": 7}])


def test_a_joined_table_follows_updates_and_the_recreation_of_its_topic(jobs):
    table, topic, name = jobs.topic([Record({"team": 1}, key) for key in "abx"]), jobs.topic([Record({"n": 1})]), fresh()
    jobs(f"CREATE TABLE {table}")
    condition = "t.team = s.n AND (t._key <> 'x' OR s.n > 5)"
    jobs(f"CREATE STREAM {name} AS SELECT t._key AS who FROM {topic} s LEFT JOIN {table} t ON {condition}")
    jobs.caught_up(name)
    jobs.write(table, [Record({"team": 2}, "a"), Record({"team": 1}, "b"), Record(None, "b")])
    jobs.write(topic, [Record({"n": 1}), Record({"n": 2})])
    jobs.caught_up(name)
    jobs.admin.delete_topics([table])[table].result(TIMEOUT)
    jobs.admin.create_topics([NewTopic(table, 1, 1)])[table].result(TIMEOUT)
    jobs.write(table, [Record({"team": 2}, "c")] * 9)
    jobs.write(topic, [Record({"n": 2})])
    jobs.caught_up(name)
    assert [it["who"] for it in jobs.values(name)] == ["a", "b", None, "a", "c"]
