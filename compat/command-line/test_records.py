"""The input formats of `write`, and the templates, positions and consumer groups of `read`."""

import json
import time

import pytest
from confluent_kafka import Consumer, Producer

from harness import topics
from harness.waiting import wait_until


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be"])
def test_a_file_from_windows_gives_the_same_records(zoolog, name, encoding):
    saved = "\ufeffa\tKöln\r\nb\t2\r\n\r\n".encode(encoding)
    assert b"was created" in zoolog.run("write", name, "--keyed", "-p", 0, stdin=saved).stderr
    (notice,) = zoolog.run("write", name, "-p", 0, stdin=saved).stderr.splitlines()
    assert b"--input raw" in notice
    zoolog("write", name, "-p", 0, "--input", "raw", stdin=b"c\r\n\n")
    script = f"\ufeffread {name} -K =\r\n".encode(encoding)
    assert zoolog("shell", stdin=script) == "a=Köln\nb=2\na\tKöln\nb\t2\nc\r\n\n"


@pytest.mark.parametrize("data", [b"a\r\n", b"a\n\n", b"\xef\xbb\xbfa\n", b"a\n\x1a"])
def test_only_a_conversion_causes_a_notice(zoolog, name, data):
    zoolog("topic", "create", name, "-p", 1)
    assert zoolog.run("write", name, stdin=b"a\n\nb").stderr == b""
    assert zoolog.run("write", name, stdin=data).stderr.count(b"--input raw") == 1
    assert zoolog("read", name) == "a\n\nb\na\n"


def test_invalid_input_is_named_and_not_written(zoolog, name):
    for line, cause in [
        ('{"vaule": "x"}', "vaule"), ('{"key": "k"}', "tombstone"), ('{"value": 1}', "string"), ("[", "invalid JSON"),
        ('{"value_base64": "?"}', "base64"), ('{"value": "", "timestamp": "noon"}', "milliseconds"),
    ]:
        error = zoolog.fails(1, "write", name, "--input", "json", stdin=f'{{"value": "valid"}}\n{line}\n'.encode())
        assert "line 2" in error and cause in error
    assert "UTF-16" in zoolog.fails(1, "write", name, "--input", "text", stdin="ab\n".encode("utf-16-le"))
    assert zoolog("read", name) == ""
    assert b"not as a tombstone" in zoolog.run("write", name, "--keyed", stdin=b"k\tnull\n").stderr


def test_json_copies_a_topic_losslessly(zoolog, servers, name):
    for topic, count in ((name, 2), (f"{name}-same", 2), (f"{name}-fewer", 1)):
        zoolog("topic", "create", topic, "retention.ms=-1", "-p", count)
    producer = Producer({"bootstrap.servers": servers.kafka})
    for number, (key, value) in enumerate([("a", "two\r\nlines"), ("a", None), (b"\xff", b"\xfe\0"), (None, "null"), ("", "")]):
        producer.produce(name, value, key, number % 2, timestamp=1000 + number, headers=[("h", None), ("h", b"\xff"), ("e", "")])
    assert producer.flush(60) == 0
    dump = zoolog.run("read", name, "-o", "json").stdout
    for edited in (b"// exported\n" + dump, json.dumps([json.loads(it) for it in dump.splitlines()], indent=2).encode()):
        assert b"one JSON object per line" in zoolog.run("write", f"{name}-values", "-p", 0, stdin=edited).stderr
        assert zoolog.run("read", f"{name}-values").stdout.endswith(edited.rstrip() + b"\n")
    zoolog("write", f"{name}-fewer", stdin=dump)
    zoolog("write", f"{name}-same", "--keep-partitions", stdin=dump)

    def content(topic, partitions):
        records = [it for partition in partitions for it in topics.read_all(servers.kafka, topic, partition)]
        return sorted((it.timestamp(), it.key(), it.value(), it.headers(), it.partition()) for it in records)

    source, same, fewer = content(name, [0, 1]), content(f"{name}-same", [0, 1]), content(f"{name}-fewer", [0])
    assert len(source) == 5 and same == source and fewer == [(*record[:-1], 0) for record in source]
    assert b"spans several lines" in zoolog.run("read", name).stderr


def test_json_records_are_recognized_in_any_key_order_and_never_mixed_with_text(zoolog, name):
    zoolog("write", name, "-k", "Köln", "a")
    line = json.dumps(zoolog.json("read", name), sort_keys=True).encode() + b"\n"
    zoolog("write", f"{name}-copy", stdin=line)
    assert zoolog("read", f"{name}-copy") == "Köln\ta\n"
    assert "line 2: invalid JSON" in zoolog.fails(1, "write", f"{name}-copy", stdin=line + b"text\n")


def test_unix_seconds_do_not_rewind_a_group(zoolog, name):
    zoolog("topic", "create", name, "-p", 1)
    zoolog("write", name, "a", "b")
    assert zoolog.json("group", "seek", name, f"@{int(time.time()) + 60}", name)[0]["to"] == 2
    assert "10 digits" in zoolog.fails(2, "group", "seek", name, "@20260301")
    for position, date in ("@1", b"1970-01-01"), ("@946684800000", b"2000-01-01"):
        done = zoolog.run("read", name, "-o", position)
        assert done.stdout == b"a\nb\n" and date in done.stderr
    assert b"a time starts with @" in zoolog.run("group", "seek", name, int(time.time())).stderr


def test_templates_and_spellings_of_other_tools(zoolog, servers, name):
    zoolog("-b", servers.kafka, "topic", "create", name, "-p", 1, "--config", "segment.ms=3600000")
    zoolog("produce", "--brokers", servers.kafka, "--topic", name, "-K:", "-D;", "-H", "h=v", stdin=b'a:{"n":1};b:{"n":2}\n')
    assert zoolog("consume", "--from-beginning", f"--topic={name}", "--max-messages", 1) == 'a\t{"n":1}\n'
    assert zoolog("read", name, "--template", r"{key}\t{value.n}{headers.h}", "-D", r"\0") == "a\t1v\0b\t2v\0"
    assert zoolog("topic", "show", name, "--template", "{settings.segment.ms}") == "3600000\n"
    assert int(zoolog("topic", "list", f"^{name}$", "--template", "{size_bytes}")) > 60
    assert "size_bytes" in zoolog.fails(2, "topic", "list", "--template", "{size}")
    assert zoolog("version") == zoolog("--version")
    zoolog("create", "-p", f"/{name}/a/b")
    zoolog("delete", f"/{name}/a/b", "-y")
    assert json.loads(zoolog("-o", "json", "deleteall", f"/{name}", "-y"))["deleted"] == 2


def test_a_group_continues_after_the_last_printed_record(zoolog, name):
    zoolog("topic", "create", name, "-p", 1)
    zoolog("write", name, *"abcde")
    assert zoolog("read", name, "-g", name, "-o", 1, "-n", 2) == "b\nc\n"
    assert [(it["state"], it["lag"]) for it in zoolog.json("group", "list") if it["group"] == name] == [("Empty", 2)]
    assert zoolog("read", name, "-g", name, "--from-beginning") == "d\ne\n"
    assert zoolog("read", name, "-g", name) == ""
    assert f"1 committed offset in {name}" in zoolog.fails(2, "group", "delete", name)


def test_a_group_is_shared_with_another_client(zoolog, servers, name):
    zoolog("topic", "create", name, "-p", 2)
    zoolog("write", name, "before")
    with zoolog.start("read", name, "-f", "-g", name) as reader:
        assert reader.line() == "before"
        other = Consumer({"bootstrap.servers": servers.kafka, "group.id": name, "auto.offset.reset": "earliest"})
        other.subscribe([name])
        (theirs,) = wait_until(lambda: other.poll(0.1) or other.assignment(), 60, "an assignment")
        zoolog("write", name, "theirs", "-p", theirs.partition)
        zoolog("write", name, "ours", "-p", 1 - theirs.partition)
        assert (reader.line(), other.poll(60).value()) == ("ours", b"theirs")
        other.close()
        zoolog("write", name, "after", "-p", theirs.partition)
        assert (reader.line(), reader.interrupt()) == ("after", 0)
    group = zoolog.json("group", "show", name)
    assert (group["members"], group["lag"]) == ([], 0)
