"""`status`, `topic`, `read`, `write`, `group`, `node` and `config`."""

import base64
import json
import subprocess

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from kafka.partitioner.default import murmur2

from harness import topics
from harness.command import Person, environment
from harness.paths import server_binary
from harness.waiting import wait_until


def records(zoolog, *words):
    return [json.loads(line) for line in zoolog("read", *words, "-o", "json").splitlines()]


def test_a_cluster_that_serves_is_healthy(zoolog, servers):
    status = zoolog.json("status", "--wait")
    assert (status["status"], status["healthy"], status["problems"], status["offline"]) == ("well", True, [], 0)
    assert [server["server"] for server in status["zookeeper"]] == servers.zk.split(",")
    assert zoolog("status", "--wait").split()[:2] == ["status", "healthy"]
    assert [node["node"] for node in zoolog.json("node", "list") if node["kafka"]] == status["brokers"]


def test_a_topic_from_its_creation_to_its_end(zoolog, name):
    assert zoolog("topic", "create", name, "retention.ms=7200000", "-p", 2) == f"Created topic {name}.\n"
    assert "TOPIC_ALREADY_EXISTS" in zoolog.fails(1, "topic", "create", name)
    assert zoolog.json("topic", "create", name, "--if-not-exists") == {"topic": name, "created": False}
    assert [name, "2"] in [line.split()[:2] for line in zoolog("topic", "list").splitlines()]
    zoolog("topic", "set", name, "segment.ms=3600000", "--unset", "retention.ms", "--partitions", 3)

    def own():
        return {row["key"]: row["value"] for row in zoolog.json("topic", "show", name)["settings"] if row["source"] == "topic"}

    wait_until(lambda: own() == {"segment.ms": "3600000"}, what="the settings")
    assert [row["end"] for row in zoolog.json("topic", "show", name)["partitions"]] == [0, 0, 0]
    assert "retention.ms" in zoolog.fails(1, "topic", "set", name, "retention.ms=soon")
    assert "--yes" in zoolog.fails(2, "topic", "delete", name)
    for reply, code in (("n", 1), ("y", 0)):
        with Person(zoolog, "topic", "delete", name) as person:
            person.sees("[y/N]")
            person.types(f"{reply}\n")
            assert person.code() == code
    for words in (["topic", "show", name], ["read", name], ["topic", "delete", name, "-y"], ["topic", "set", name, "-p", 9]):
        assert zoolog.fails(3, *words) == f"zoolog: there is no topic {name}\n"


@pytest.mark.parametrize("codec", ["none", "gzip", "snappy", "lz4", "zstd"])
def test_another_client_reads_what_is_written_and_the_other_way_round(zoolog, servers, name, codec):
    zoolog("topic", "create", name, "-p", 1)
    assert zoolog("write", name, "-k", "k", "-H", "a=b", "-z", codec, stdin=b"one\n\n\xff\x00") == f"Wrote 3 records to {name}.\n"
    zoolog("write", name, "-k", "k", "--tombstone")
    theirs = topics.read_all(servers.kafka, name)
    assert [(it.key(), it.value()) for it in theirs] == [(b"k", b"one"), (b"k", b""), (b"k", b"\xff\x00"), (b"k", None)]
    assert theirs[0].headers() == [("a", b"b")]
    topics.produce(servers.kafka, name, [(None, b"x" * 500)] * 2, compression_type=codec)
    assert zoolog.run("read", name).stdout == b"k\tone\nk\t\nk\t\xff\x00\nk\tnull\n" + (b"x" * 500 + b"\n") * 2
    ours = records(zoolog, name)
    assert (ours[0]["headers"], ours[0]["timestamp"]) == ([{"key": "a", "value": "b"}], theirs[0].timestamp()[1])
    assert (base64.b64decode(ours[2]["value_base64"]), ours[3]["value"], ours[5]["offset"]) == (b"\xff\x00", None, 5)


def test_much_input_arrives_whole_in_the_partitions_of_its_keys(zoolog, name):
    zoolog("topic", "create", name, "max.message.bytes=20000", "-p", 3)
    lines = [f"k{number % 50}\t{number:060}" for number in range(20_000)]
    zoolog("write", name, "--keyed", stdin="\n".join(lines).encode())
    read = [line.split("\t") for line in zoolog("read", name, "--long").splitlines()]
    for partition in range(3):
        wanted = [line for line in lines[:50] if (murmur2(line.split()[0].encode()) & 0x7FFFFFFF) % 3 == partition]
        keys = {line.split()[0] for line in wanted}
        got = [f"{key}\t{value}" for at, _, _, _, key, value in read if at == str(partition)]
        assert got == [line for line in lines if line.split()[0] in keys]
    assert "MESSAGE_TOO_LARGE" in zoolog.fails(1, "write", name, "x" * 30_000)
    assert "line 2 has no tab" in zoolog.fails(1, "write", name, "--keyed", stdin=b"a\tb\nc\n")
    assert "partition 7" in zoolog.fails(3, "write", name, "-p", 7, "x")
    piped = subprocess.run(
        ["bash", "-o", "pipefail", "-c", '"$0" read "$1" | head -n 1', server_binary(), name],
        env=environment(zoolog.variables), capture_output=True, timeout=90, check=False)
    assert (piped.returncode, piped.stdout.count(b"\n"), piped.stderr) == (0, 1, b"")


def test_reading_begins_and_ends_at_the_given_positions(zoolog, servers, name):
    zoolog("topic", "create", name, "retention.ms=-1", "-p", 1)
    producer = Producer({"bootstrap.servers": servers.kafka, "linger.ms": 1000})
    for number in range(6):
        producer.produce(name, f"v{number}", timestamp=1_700_000_000_000 + number * 1000)
    assert producer.flush(60) == 0
    for words, wanted in [
        (["-o", "-2"], "v4 v5"), (["-o", "-99"], "v0 v1 v2 v3 v4 v5"), (["-o", "2", "-n", "2"], "v2 v3"), (["-o", "end"], ""),
        (["-o", "99"], ""), (["-o", "@2023-11-14T22:13:24Z"], "v4 v5"), (["-o", "@-1h"], ""), (["--grep", "[13]$"], "v1 v3"),
    ]:
        assert zoolog("read", name, *words).split() == wanted.split(), words
    assert [record["offset"] for record in records(zoolog, name, "-o", "-1")] == [5]
    assert "@-15m" in zoolog.fails(2, "read", name, "-o", "noon")


def test_lines_are_followed_as_they_are_written(zoolog, name):
    with zoolog.start("write", name) as writer:
        writer.write_line("first")
        wait_until(lambda: name in zoolog("topic", "list"), what="the topic")
        with zoolog.start("read", name, "-f") as reader:
            assert reader.line() == "first"
            writer.write_line("second")
            assert reader.line() == "second"
            assert reader.interrupt() == 0


def test_only_what_is_committed_is_read(zoolog, servers, name):
    zoolog("topic", "create", name, "-p", 1)
    producer = Producer({"bootstrap.servers": servers.kafka, "transactional.id": name})
    producer.init_transactions(60)
    for value, end in (("kept", producer.commit_transaction), ("aborted", producer.abort_transaction), ("open", None)):
        producer.begin_transaction()
        producer.produce(name, value)
        assert producer.flush(60) == 0
        if end:
            end(60)
            zoolog("write", name, "plain")
    wait_until(lambda: zoolog("read", name).split() == ["kept", "plain", "plain"], what="the markers")
    assert zoolog("read", name, "--uncommitted").split() == ["kept", "plain", "aborted", "plain", "open"]
    producer.abort_transaction(60)


@pytest.mark.parametrize("kind", ["classic", "consumer"])
def test_a_group_is_shown_moved_and_deleted(zoolog, servers, name, kind, request):
    zoolog("topic", "create", name, "-p", 1)
    zoolog("write", name, *"abcde")
    assert zoolog.fails(3, "group", "show", name) == f"zoolog: there is no group {name}\n"
    consumer = Consumer({
        "bootstrap.servers": servers.kafka, "group.id": name, "group.protocol": kind, "client.id": "till",
        "auto.offset.reset": "earliest", "enable.auto.commit": False})
    consumer.subscribe([name])
    assert wait_until(lambda: consumer.poll(0.2), 60, "a record").error() is None
    assert zoolog.json("group", "show", name)["lag"] is None, "the group has not committed yet"
    consumer.commit(offsets=[TopicPartition(name, 0, 2)], asynchronous=False)
    group = zoolog.json("group", "show", name)
    (member,), (partition,) = group["members"], group["partitions"]
    assert (group["type"], group["lag"], member["client"]) == (kind, 3, "till")
    # Apache Kafka does not report this time.
    assert (partition.pop("unchanged_since_ms") is None) == (request.node.callspec.params["servers"] == "apache")
    assert partition == {"topic": name, "partition": 0, "offset": 2, "end": 5, "lag": 3, "member": member["member"]}
    assert [name, kind] in [line.split()[:2] for line in zoolog("group", "list").splitlines()]
    assert "stop its consumers" in zoolog.fails(1, "group", "seek", name, "start")
    assert "NON_EMPTY_GROUP" in zoolog.fails(1, "group", "delete", name, "-y")
    consumer.close()
    wait_until(lambda: not zoolog.json("group", "show", name)["members"], 60, "the consumer to leave")
    zoolog("group", "seek", name, "start", "--dry-run")
    assert zoolog.json("group", "seek", name, "-1") == [{"topic": name, "partition": 0, "from": 2, "to": 4}]
    assert zoolog.json("group", "show", name)["lag"] == 1
    zoolog("group", "delete", name, "--yes")
    zoolog.fails(3, "group", "delete", name, "--yes")


def test_a_group_moves_forward_from_its_committed_offset(zoolog, name):
    zoolog("topic", "create", name, "-p", 2)
    zoolog("write", name, "-p", 0, *"abcde")
    assert "no committed offset" in zoolog.fails(1, "group", "seek", name, "+1", name)
    zoolog("group", "seek", name, 2, name, "-p", 0)
    assert zoolog.json("group", "seek", name, "+1") == [{"topic": name, "partition": 0, "from": 2, "to": 3}]
    assert "no committed offset" in zoolog.fails(1, "group", "seek", name, "+1", name, "-p", "0,1")
    assert zoolog.json("group", "seek", name, "+9", name, "-p", 0) == [{"topic": name, "partition": 0, "from": 3, "to": 5}]
    for words in (("read", name, "-o", "+1"), ("topic", "delete-records", name, "--before", "+1", "-p", 0, "--yes")):
        assert "only `group seek`" in zoolog.fails(2, *words)
    assert "internal topic" in zoolog.fails(1, "topic", "delete", name, "__consumer_offsets", "--yes")
    assert zoolog.json("group", "show", name)["partitions"][0]["end"] == 5


def test_settings_change_while_the_nodes_run(zoolog):
    node = zoolog.json("status", "--wait")["brokers"][0]

    def shown():
        return [(row["source"], row["value"]) for row in zoolog.json("config", "show", "message.max.bytes")]

    zoolog("config", "set", "message.max.bytes=2000000")
    wait_until(lambda: shown() == [("cluster", "2000000")], what="the cluster's value")
    zoolog("config", "set", "message.max.bytes=3000000", "--node", node)
    wait_until(lambda: shown() == [("node", "3000000")], what="the node's value")
    for where in ([], ["--node", node]):
        zoolog("config", "set", "--unset", "message.max.bytes", *where)
    wait_until(lambda: shown()[0][0] == "default", what="the default")
    zoolog.fails(3, "config", "show", "no.such.key")
    zoolog.fails(3, "config", "show", "--node", 77)
