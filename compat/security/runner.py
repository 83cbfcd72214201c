"""librdkafka's own program of tests, with those of them that are about security.

The sources come with Confluent's package for Node.js. The library itself isn't compiled: that of the Python package is used.
"""

import os
import re
import shutil
import subprocess
import tarfile
from pathlib import Path

import confluent_kafka

from harness.paths import TOOLS

PACKAGE = "@confluentinc/kafka-javascript@1.10.1"
NUMBERS = ["0097", "0109", "0115", "0119", "0126", "0133", "0135", "0142"]
# What every test is linked with.
SHARED = ["test.c", "rusage.c", "../src/tinycthread.c", "../src/tinycthread_extra.c", "../src/rdlist.c"]
# What librdkafka's configure finds on every Linux.
CONFIG = ["WITH_SSL", "HAVE_STRNDUP", "HAVE_STRLCPY 0", "HAVE_STRERROR_R", "HAVE_RAND_R", "HAVE_STRCASESTR", "HAVE_GETRUSAGE"]


def _run(folder: Path, *line: str) -> str:
    done = subprocess.run(line, cwd=folder, capture_output=True, text=True, check=False)
    assert done.returncode == 0, (done.stdout + done.stderr)[-5000:]
    return done.stdout


def build() -> Path:
    """The program, in the folder where it has to run. It is built again when this file or the library changes."""
    [library] = (Path(confluent_kafka.__file__).resolve().parents[1] / "confluent_kafka.libs").glob("librdkafka*")
    folder = TOOLS / "librdkafka-security"
    tests = folder / "package/deps/librdkafka/tests"
    stamp, wanted = folder / "built.txt", f"{library}\n{Path(__file__).read_text()}"
    if stamp.exists() and stamp.read_text() == wanted:
        return tests / "runner"
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    with tarfile.open(folder / _run(folder, "npm", "pack", "--silent", PACKAGE).strip()) as archive:
        archive.extractall(folder, [member for member in archive if member.isfile() and ".." not in member.name])
    _compile(tests, library)
    stamp.write_text(wanted)
    return tests / "runner"


def _compile(tests: Path, library: Path) -> None:
    (tests.parent / "config.h").write_text("".join(f"#define {name if ' ' in name else name + ' 1'}\n" for name in CONFIG))
    chosen = [file.name for number in NUMBERS for file in tests.glob(f"{number}-*")]
    # The program lists all tests, also those that aren't compiled.
    listed = set(re.findall(r"^_TEST_DECL\((\w+)\)", (tests / "test.c").read_text(), re.MULTILINE))
    others = sorted(name for name in listed if name[:4] not in NUMBERS)
    (tests / "others.c").write_text("".join(f"int main_{name}(int count, char **words) {{ return 1; }}\n" for name in others))
    # In one piece, so that the headers of C++ are read once.
    (tests / "wrapper.cpp").write_text("".join(f'#include "{file}"\n' for file in sorted(tests.parent.glob("src-cpp/*.cpp"))))
    flags = ["-O0", "-w", "-I../src", "-I../src-cpp", "-c"]
    sources = [*chosen, *SHARED, "others.c", "testcpp.cpp", "wrapper.cpp"]
    _run(tests, "gcc", *flags, *sources)
    objects = [f"{Path(source).stem}.o" for source in sources]
    _run(tests, "g++", "-o", "runner", *objects, str(library), f"-Wl,-rpath,{library.parent}", "-lm", "-lpthread")


def run(number: str, settings: dict[str, str], scratch: Path, environment: dict[str, str], parts: str | None = None) -> None:
    """Runs one test, or those parts of it that have `parts` in their names. It fails if that fails or nothing of it runs."""
    program, conf = build(), scratch / "test.conf"
    conf.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    variables = {
        **os.environ, **environment, **({"SUBTESTS": parts} if parts else {}),
        "TESTS": number, "RDKAFKA_TEST_CONF": str(conf), "TEST_KAFKA_VERSION": "4.3.1", "TEST_REPORT": str(scratch / "report"),
    }
    done = subprocess.run(
        [program, "-p1"], cwd=program.parent, env=variables, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT, text=True, errors="replace", check=False)
    said = re.sub(r"\x1b\[[0-9;]*m", "", done.stdout)
    ends = re.findall(rf"^\| {number}_\w+ +\| +(\w+)", said, re.MULTILINE)
    assert done.returncode == 0 and set(ends) == {"PASSED"}, said[-8000:]
    assert parts is None or re.search(rf"{re.escape(parts)}.*: PASS", said), said[-8000:]
