"""Protobuf text compared with the descriptors of protoc, and the memory for parsing."""

import base64
import json
import os
import re
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from google.protobuf import descriptor_pool, message_factory

from harness.waiting import wait_until
from schemas.protofiles import RULES, Generator, compile_files
from schemas.support import SECONDS, call, register, settings

REFERENCES = [{"name": "lib/rules.proto", "subject": "rules", "version": 1}]


def submit(node, path, schema, references=REFERENCES):
    if not isinstance(schema, str):
        schema = base64.b64encode(schema.SerializeToString()).decode()
    return call(node, "POST", path, {"schemaType": "PROTOBUF", "schema": schema, "references": references})


def without_source_options(message):
    """protoc omits these, and the registry serves all that the text has. Empty options mean nothing."""
    for field, value in message.ListFields():
        if field.name == "note":
            message.ClearField("note")
        elif field.message_type and not field.message_type.GetOptions().map_entry:
            for inner in value if field.is_repeated else [value]:
                without_source_options(inner)
            if field.name == "options" and not value.ListFields():
                message.ClearField("options")
    return message


def check_seeds(node, directory, seeds):
    texts = {f"f{seed}.proto": Generator(seed, 0).file() for seed in seeds}
    descriptors = compile_files(directory, {"lib/rules.proto": RULES} | texts)
    pool = descriptor_pool.DescriptorPool()
    for name in ("google/protobuf/descriptor.proto", "lib/rules.proto"):
        pool.Add(descriptors[name])
    with_options = message_factory.GetMessageClass(pool.FindMessageTypeByName("google.protobuf.FileDescriptorProto"))
    assert submit(node, "/subjects/rules/versions", RULES, [])[0] == 200
    assert submit(node, "/subjects/rules", descriptors["lib/rules.proto"], [])[1].get("id") == 1
    for seed, (name, text) in zip(seeds, texts.items(), strict=True):
        descriptor, respelled = descriptors[name], Generator(seed, 1).file()
        first, second = (text, descriptor) if seed % 3 else (descriptor, text)
        status, stored = submit(node, f"/subjects/{name}/versions?normalize=true", first)
        assert status == 200, (seed, stored, text)
        for path, schema in [(name, second), (f"{name}/versions", respelled), (f"other-{name}/versions?normalize=true", second)]:
            found = submit(node, f"/subjects/{path}", schema)[1]
            assert found.get("id") == stored["id"], (seed, path, found, stored["schema"], schema)
        changed = text + "option (lib.v1.file_ratios) = 7;"
        assert submit(node, f"/subjects/{name}", changed)[1]["error_code"] == 40403
        served = call(node, "GET", f"/schemas/ids/{stored['id']}?format=serialized")[1]["schema"]
        served, expected = (with_options.FromString(it) for it in (base64.b64decode(served), descriptor.SerializeToString()))
        for it in (served, expected):
            it.name = name
            for item in it.message_type:
                item.field.sort(key=lambda field: field.number)
        assert str(without_source_options(served)) == str(without_source_options(expected)), (seed, text)


def test_text_and_the_descriptor_of_protoc_have_the_same_id(registry, tmp_path):
    check_seeds(registry, tmp_path, range(int(os.environ.get("PROTO_SEEDS", 12))))


@pytest.mark.long
@pytest.mark.timeout(900)
def test_more_generated_files(registry, tmp_path):
    check_seeds(registry, tmp_path, range(1_000, 1_300))


@pytest.mark.long
@pytest.mark.timeout(900)
def test_concurrent_large_schemas_stay_within_the_memory_for_parsing(new_node):
    def peak():
        return int(re.search(r"VmHWM:\s*(\d+) kB", Path(f"/proc/{node.process.pid}/status").read_text())[1]) << 10

    def add(number):
        messages = (f"message M{number}_{it} {{\n{fields}}}\n" for it in range(500))
        return submit(node, f"/subjects/s{number}/versions", 'syntax = "proto3";\n' + "".join(messages), [])

    node = new_node(settings()).start()
    register(node, "small", '"int"')
    fields, before = "".join(f"  string a_long_field_name_{it} = {it};\n" for it in range(1, 101)), peak()
    with ThreadPoolExecutor(16) as pool:
        statuses = [status for status, _ in pool.map(add, range(16))]
    print(f"{statuses}: {before >> 20} MiB before, {peak() >> 20} MiB at the peak, {node.resident_bytes() >> 20} MiB after")
    assert set(statuses) == {200, 503}
    # The stored schemas have a budget of their own. Each takes 1.6 MiB in the registry, and as much in the cache of the log.
    assert peak() - before < (128 + 4 * statuses.count(200)) << 20


def test_a_stored_schema_that_is_too_large_to_compare_is_reported_at_startup(new_node):
    node = new_node(settings()).start()
    text = 'syntax = "proto3"; message M {' + "".join(f"int32 f{it} = {it};" for it in range(1, 13_000)) + "}"
    assert submit(node, "/subjects/wide/versions", text, [])[0] == 200
    node.settings["schema.registry.parser.max.bytes"] = str(32 << 20)
    node.restart()
    wait_until(lambda: re.search("too large to be compared.*wide", node.said()), what="the warning", every=0.1)
    status, response = submit(node, "/subjects/wide/versions", text + "message N {}", [])
    assert status == 413, response


def test_a_large_body_is_accepted_in_chunks(registry):
    body = json.dumps({"schema": json.dumps({"type": "int", "doc": "x" * 100_000})}).encode()
    request = urllib.request.Request(registry + "/subjects/s/versions", iter([body[:50_000], body[50_000:]]))
    with urllib.request.urlopen(request, timeout=SECONDS) as response:
        assert json.load(response)["id"] == 1
