"""The registry accepts what the reference parsers accept."""

import base64
from importlib.resources import files
from pathlib import Path

from google.protobuf.descriptor_pb2 import FileDescriptorProto

from schemas.protofiles import RULES, compile_files
from schemas.support import call
from schemas.test_protobuf import REFERENCES, submit


def accepted_files() -> dict[str, str]:
    texts = {}
    for number, line in enumerate(Path(__file__).with_name("accepted.txt").read_text().splitlines()[1:], 2):
        version, body = line.replace("$", f"line{number}").split(" ", 1)
        keyword = "syntax" if version.startswith("proto") else "edition"
        texts[f"line{number}.proto"] = f'{keyword} = "{version}"; package line{number}; {body}'
    return texts


def declarations(scope) -> list[object]:
    """What a descriptor says about its types beyond the encoding and the options."""
    messages = scope.message_type if isinstance(scope, FileDescriptorProto) else scope.nested_type
    return [
        *((it.name, it.visibility, list(it.reserved_name)) for it in [*messages, *scope.enum_type]),
        *([oneof.name for oneof in it.oneof_decl] for it in messages),
        *({field.name: field.json_name for field in it.field} for it in messages),
        *(declarations(it) for it in messages),
    ]


def test_files_that_protoc_accepts_are_registered_and_found_by_their_descriptors(registry, tmp_path):
    texts = accepted_files()
    descriptors = compile_files(tmp_path, {"lib/rules.proto": RULES} | texts)
    assert submit(registry, "/subjects/rules/versions", RULES, [])[0] == 200
    failures = []
    for name, text in texts.items():
        references, expected = REFERENCES if "lib/rules" in text else [], descriptors[name]
        status, stored = submit(registry, f"/subjects/{name}/versions", text, references)
        found = submit(registry, f"/subjects/{name}", expected, references)[1]
        if status != 200 or found.get("id") != stored["id"]:
            failures.append((text, stored, found))
            continue
        served = call(registry, "GET", f"/schemas/ids/{stored['id']}?format=serialized")[1]["schema"]
        served = FileDescriptorProto.FromString(base64.b64decode(served))
        assert (served.dependency, served.option_dependency) == (expected.dependency, expected.option_dependency), text
        assert declarations(served) == declarations(expected), text
    assert not failures, "\n".join(map(str, failures))


def test_the_files_that_come_with_protoc_are_accepted(registry):
    for path in Path(str(files("grpc_tools") / "_proto")).rglob("*.proto"):
        status, body = submit(registry, f"/subjects/{path.name}/versions", path.read_text(), [])
        assert status == 200, (path.name, body)
