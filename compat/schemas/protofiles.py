"""Generates Protobuf files with options. One seed chooses the declarations and the values, and another how they are spelled."""

import itertools
import math
import random
import subprocess
import sys
from pathlib import Path
from typing import Any

from google.protobuf import descriptor_pb2

TARGETS = ["File", "Message", "Field", "Oneof", "Enum", "EnumValue", "Service", "Method", "ExtensionRange"]
RULES = """syntax = "proto2";
package lib.v1;
import "google/protobuf/descriptor.proto";
enum Level { LOW = 0; HIGH = 5; }
message Rule {
  optional sint64 number = 9;
  optional uint64 large = 2;
  optional double ratio = 3;
  optional float weight = 4;
  optional string text = 5;
  optional bytes data = 6;
  optional bool flag = 7;
  optional Level level = 8;
  optional Rule inner = 1;
  repeated int32 numbers = 10 [packed = true];
  repeated Rule rules = 11;
  map<string, int32> limits = 12;
  optional string note = 13 [retention = RETENTION_SOURCE];
  extensions 100 to 199;
}
extend Rule { optional int32 extra = 100; }
""" + "".join(
    f"extend google.protobuf.{it}Options {{ optional Rule {it.lower()}_rule = 5001; "
    f"repeated double {it.lower()}_ratios = 5000; }}\n"
    for it in TARGETS)

VALUES: dict[str, list[Any]] = {
    "number": [0, 1, -7, 255, -(2**63)], "large": [8, 2**64 - 1],
    "ratio": [0.0, 2.0, -0.1, 1e-9, 1e30, math.inf, -math.inf, math.nan], "weight": [0.1, 3.0, -2.5e10],
    "text": ["", "a b", "it's \"é\"\n", "{[<;//"], "data": [b"\0\xff", b"x"], "flag": [True, False],
    "level": ["LOW", "HIGH"], "note": ["source only"], "extra": [3],
}
STANDARD = {
    "File": {"java_package": '"a.b"', "optimize_for": "CODE_SIZE", "deprecated": "false"}, "Message": {"deprecated": "true"},
    "Field": {"deprecated": "true", "debug_redact": "true"}, "Enum": {"deprecated": "true"}, "EnumValue": {"deprecated": "true"},
    "Service": {"deprecated": "true"}, "Method": {"idempotency_level": "IDEMPOTENT", "deprecated": "true"},
}


class Generator:
    """Writes one file. `content` and `spelling` must not depend on each other."""

    def __init__(self, seed: int, spelling: int) -> None:
        self.content, self.spelling = random.Random(seed), random.Random(f"{seed}/{spelling}")
        self.syntax = ["proto2", "proto3", "2023", "2024"][seed % 4]
        self.package = f"{self.content.choice(['lib', 'shop'])}.p{seed}"
        self.numbers = itertools.count(1)

    def _shuffled(self, items: list[Any]) -> list[Any]:
        return self.spelling.sample(items, len(items))

    def _rule(self, depth: int) -> dict[str, Any]:
        names = self.content.sample(sorted(VALUES), self.content.randrange(4))
        rule = {name: self.content.choice(VALUES[name]) for name in names}
        for name in self.content.sample(["inner", "numbers", "rules", "limits"], self.content.randrange(3) if depth else 0):
            size = self.content.randint(1, 3)
            rule[name] = {
                "inner": self._rule(depth - 1), "numbers": self.content.choices(range(-3, 9), k=size),
                "rules": [self._rule(depth - 1) for _ in range(size)],
                "limits": [{"key": f"k{it}", "value": it} for it in range(size)],
            }[name]
        return rule

    def _literal(self, name: str, value: Any, is_nested: bool) -> str:
        choice = self.spelling.choice
        if isinstance(value, dict):
            opening, closing = choice([("{", "}"), ("<", ">")]) if is_nested else ("{", "}")
            return f"{opening} {' '.join(self._member(*it) for it in self._shuffled(list(value.items())))} {closing}"
        if isinstance(value, bool):
            return choice([str(value).lower(), str(value), str(value).lower()[0]] if is_nested else [str(value).lower()])
        if isinstance(value, int):
            return choice([str(value), f"{value:#x}", f"{value:#o}".replace("o", "")])
        if isinstance(value, float):
            return choice([repr(value), f"{value:.17e}", *([str(int(value))] if value in (2.0, 3.0) else [])])
        if name == "level":
            return choice([value, {"LOW": "0", "HIGH": "5"}[value]]) if is_nested else value
        data, quote = value if isinstance(value, bytes) else value.encode(), choice("'\"")
        plain = set(range(32, 127)) - {ord(quote)}
        pieces = [choice([f"\\{it:03o}", f"\\x{it:02x}", *([chr(it)] * 4 if it in plain else [])]) for it in data]
        cut = self.spelling.randint(0, len(pieces))
        return quote + "".join(pieces[:cut]) + choice(["", f"{quote} {quote}"]) + "".join(pieces[cut:]) + quote

    def _member(self, name: str, value: Any) -> str:
        key, end = "[lib.v1.extra]" if name == "extra" else name, self.spelling.choice(["", ",", ";"])
        if not isinstance(value, list):
            colon = self.spelling.choice([":", ""]) if isinstance(value, dict) else ":"
            return f"{key}{colon} {self._literal(name, value, True)}{end}"
        items = self._shuffled(value) if name == "limits" else value
        if self.spelling.random() < 0.5:
            return f"{key}: [{', '.join(self._literal(name, it, True) for it in items)}]{end}"
        return " ".join(self._member(name, it) for it in items)

    def _extension(self, name: str) -> str:
        prefixes = ["lib.v1.", ".lib.v1.", *(["v1."] if self.package.startswith("lib") else [])]
        return f"({self.spelling.choice(prefixes)}{name})"

    def _assignments(self, path: str, name: str, value: Any) -> list[str]:
        """The options that set a value. The assignments to one repeated field stay in order."""
        if isinstance(value, list):
            return [f"{path} = {self._literal(name, it, False)}" for it in value]
        if not isinstance(value, dict) or not value or self.spelling.random() < 0.4:
            return [f"{path} = {self._literal(name, value, False)}"]
        options = []
        for key, inner in self._shuffled(list(value.items())):
            options += self._assignments(f"{path}.{self._extension(key) if key == 'extra' else key}", key, inner)
        return options

    def _options(self, target: str, *more: str) -> list[str]:
        groups = [[it] for it in more]
        groups += [[f"{name} = {value}"] for name, value in STANDARD.get(target, {}).items() if self.content.random() < 0.3]
        if self.content.random() < 0.6:
            groups.append(self._assignments(self._extension(f"{target.lower()}_rule"), "", self._rule(2)))
        if self.content.random() < 0.2:
            ratios = self.content.sample(VALUES["ratio"], 2)
            groups.append(self._assignments(self._extension(f"{target.lower()}_ratios"), "", ratios))
        return [it for group in self._shuffled(groups) for it in group]

    def _statements(self, target: str, *more: str) -> str:
        return "".join(f"option {it};\n" for it in self._options(target, *more))

    def _bracketed(self, target: str, *more: str) -> str:
        options = self._options(target, *more)
        return f" [{', '.join(options)}]" if options else ""

    def _feature(self, name: str, value: str) -> list[str]:
        if self.syntax.startswith("proto") or self.content.random() < 0.5:
            return []
        return [self.spelling.choice([f"features.{name} = {value}", f"features = {{ {name}: {value} }}"])]

    def _field(self, in_oneof: bool) -> str:
        kind = self.content.choice(["int32", "float", "string", "Kind", "Item", *([] if in_oneof else ["map<string, Item>"])])
        singular = {"proto2": ["optional ", "required "], "proto3": ["", "optional "]}.get(self.syntax, [""])
        label = "" if in_oneof or "<" in kind else self.content.choice([*singular, "repeated "])
        more = []
        if kind == "Item":
            more = self._feature("message_encoding", "DELIMITED")
        elif label == "repeated " and kind != "string":
            more = self._feature("repeated_field_encoding", "EXPANDED") if self.syntax[0] == "2" else ["packed = false"]
        elif kind == "float" and self.syntax != "proto3":
            more = [f"default = {self.spelling.choice(['0.1', '1e-1', '0.100000001'])}"]
        elif kind in ("int32", "string") and not label and not in_oneof:
            more = self._feature("field_presence", self.content.choice(["IMPLICIT", "LEGACY_REQUIRED"]))
        if kind in ("Kind", "Item"):
            kind = self.spelling.choice(["", f"{self.package}.", f".{self.package}."]) + kind
        number = next(self.numbers)
        return f"{label}{kind} field_{chr(96 + number)} = {number}{self._bracketed('Field', *more)};\n"

    def file(self) -> str:
        """The text, which imports RULES as lib/rules.proto."""
        head = f'syntax = "{self.syntax}";' if self.syntax[0] == "p" else f'edition = "{self.syntax}";'
        reserved = '"old"' if self.syntax[0] == "p" else "old"
        ranges = "" if self.syntax == "proto3" else f"extensions 100 to 199{self._bracketed('ExtensionRange')};"
        return f"""// {self.spelling.random()}
{head}
package {self.package};
import "lib/rules.proto";
{self._statements("File", *self._feature("enum_type", "CLOSED"))}
message Item {{
  {self._statements("Message")} {"".join(self._field(False) for _ in range(self.content.randint(1, 4)))}
  oneof choice {{ {self._statements("Oneof")} {self._field(True)} {self._field(True)} }}
  reserved 50; reserved {reserved}; {ranges}
}}
enum Kind {{ {self._statements("Enum")} FIRST = 0{self._bracketed("EnumValue")}; }}
service Shop {{ {self._statements("Service")} rpc Get (Item) returns (stream Item) {{ {self._statements("Method")} }} }}
"""


def compile_files(directory: Path, texts: dict[str, str]) -> dict[str, descriptor_pb2.FileDescriptorProto]:
    """The descriptors that protoc embeds in generated code, by file name."""
    for name, text in texts.items():
        (directory / name).parent.mkdir(exist_ok=True)
        (directory / name).write_text(text)
    command = [sys.executable, "-m", "grpc_tools.protoc", "-I.", "--include_imports", "-oall.bin", *texts]
    subprocess.run(command, cwd=directory, check=True)
    return {it.name: it for it in descriptor_pb2.FileDescriptorSet.FromString((directory / "all.bin").read_bytes()).file}
