"""Builds and runs a subset of librdkafka's own tests.

The sources come with Confluent's package for Node.js. The library itself isn't compiled: that of the Python package is used.
"""

import os
import re
import shutil
import subprocess
import tarfile
from collections.abc import Mapping, Sequence
from pathlib import Path

import confluent_kafka

from harness.paths import TOOLS

PACKAGE = "@confluentinc/kafka-javascript@1.10.1"
# What every test is linked with.
SHARED = ["test.c", "rusage.c", "../src/tinycthread.c", "../src/tinycthread_extra.c", "../src/rdlist.c"]
# What librdkafka's configure finds on every Linux.
CONFIG = ["WITH_SSL", "HAVE_STRNDUP", "HAVE_STRLCPY 0", "HAVE_STRERROR_R", "HAVE_RAND_R", "HAVE_STRCASESTR", "HAVE_GETRUSAGE"]


def _run(directory: Path, *line: str) -> str:
    done = subprocess.run(line, cwd=directory, capture_output=True, text=True, check=False)
    assert done.returncode == 0, (done.stdout + done.stderr)[-5000:]
    return done.stdout


class Runner:
    """The program with the tests of these numbers. It is built again when they, this file or the library change."""

    def __init__(self, name: str, numbers: Sequence[str]) -> None:
        [library] = (Path(confluent_kafka.__file__).resolve().parents[1] / "confluent_kafka.libs").glob("librdkafka*")
        directory = TOOLS / f"librdkafka-{name}"
        self.tests = directory / "package/deps/librdkafka/tests"
        stamp, wanted = directory / "built.txt", f"{library}\n{numbers}\n{Path(__file__).read_text()}"
        if stamp.exists() and stamp.read_text() == wanted:
            return
        shutil.rmtree(directory, ignore_errors=True)
        directory.mkdir(parents=True)
        with tarfile.open(directory / _run(directory, "npm", "pack", "--silent", PACKAGE).strip()) as archive:
            archive.extractall(directory, [member for member in archive if member.isfile() and ".." not in member.name])
        self._compile(numbers, library)
        stamp.write_text(wanted)

    def _compile(self, numbers: Sequence[str], library: Path) -> None:
        tests = self.tests
        (tests.parent / "config.h").write_text("".join(f"#define {name if ' ' in name else name + ' 1'}\n" for name in CONFIG))
        sources = [file.name for number in numbers for file in tests.glob(f"{number}-*")] + [*SHARED, "others.c"]
        # The program lists all tests, also those that aren't compiled.
        listed = set(re.findall(r"^_TEST_DECL\((\w+)\)", (tests / "test.c").read_text(), re.MULTILINE))
        others = sorted(name for name in listed if name[:4] not in numbers)
        (tests / "others.c").write_text("".join(f"int main_{name}(int count, char **words) {{ return 1; }}\n" for name in others))
        if any(source.endswith(".cpp") for source in sources):
            # In one piece, so that the headers of C++ are read once.
            parts = sorted(tests.parent.glob("src-cpp/*.cpp"))
            (tests / "wrapper.cpp").write_text("".join(f'#include "{file}"\n' for file in parts))
            sources += ["testcpp.cpp", "wrapper.cpp"]
        _run(tests, "gcc", "-O0", "-w", "-I../src", "-I../src-cpp", "-c", *sources)
        objects = [f"{Path(source).stem}.o" for source in sources]
        _run(tests, "g++", "-o", "runner", *objects, str(library), f"-Wl,-rpath,{library.parent}", "-lm", "-lpthread")

    def run(
        self, number: str, settings: Mapping[str, str], scratch: Path, environment: Mapping[str, str], parts: str | None = None,
    ) -> None:
        """Runs one test, or those parts of it that have `parts` in their names. It fails if that fails or nothing of it runs."""
        program, conf = self.tests / "runner", scratch / "test.conf"
        conf.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        variables = {
            **os.environ, **environment, **({"SUBTESTS": parts} if parts else {}),
            "TESTS": number, "RDKAFKA_TEST_CONF": str(conf), "TEST_KAFKA_VERSION": "4.3.1",
            "TEST_REPORT": str(scratch / "report"),
        }
        done = subprocess.run(
            [program, "-p1"], cwd=program.parent, env=variables, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT, text=True, errors="replace", check=False)
        output = re.sub(r"\x1b\[[0-9;]*m", "", done.stdout)
        ends = re.findall(rf"^\| {number}_\w+ +\| +(\w+)", output, re.MULTILINE)
        # The library reports a client's fatal error long before a test fails because of it.
        fatal = "".join(re.findall(r"^.*\|FATAL\|.*\n", output, re.MULTILINE)[-10:])
        assert done.returncode == 0 and set(ends) == {"PASSED"}, fatal + output[-8000:]
        assert parts is None or re.search(rf"{re.escape(parts)}.*: PASS", output), output[-8000:]
