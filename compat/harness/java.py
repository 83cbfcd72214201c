"""Runs Apache's Java programs: servers to compare with, and tools to face ours."""

import subprocess
import tempfile
from pathlib import Path

from harness.paths import jars

# A tool lives for seconds: compile little, and leave the memory to the others. The JVM itself says nothing among the tool's output.
TOOL_OPTIONS = ["-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xshare:auto", "-Xlog:disable"]
# Half of a tool's time goes into loading classes. The first run of one of these leaves its classes in an archive, which every later program
# of the same jars maps.
TYPICAL_TOOLS = {"org.apache.kafka.tools.TopicCommand", "org.apache.zookeeper.ZooKeeperMain"}


def archive(jar_set):
    """Where the loaded classes of a jar set are kept. They go when the jars are copied anew."""
    return Path(jars(jar_set)).with_name("classes.jsa")


def command(jar_set, main_class, *arguments, options=(), class_path=()):
    """The command line of one program."""
    # An archive fits only a class path that begins as its own did.
    path = ":".join([jars(jar_set), *map(str, class_path)])
    is_archiving = any(option.startswith("-XX:ArchiveClassesAtExit") for option in options)
    shared = [f"-XX:SharedArchiveFile={archive(jar_set)}"] if archive(jar_set).exists() and not is_archiving else []
    return ["java", *TOOL_OPTIONS, *shared, *options, "-cp", path, main_class, *map(str, arguments)]


def run(jar_set, main_class, *arguments, stdin="", timeout=120, options=(), class_path=(), check=True, merge=False):
    """Runs a tool to its end; returns the completed process with its output as text, errors among it if `merge`."""
    kept = archive(jar_set)
    with tempfile.TemporaryDirectory(prefix="zoolog-tool-") as folder:
        # Under another name until it is whole, because suites run side by side.
        unfinished = kept.with_suffix(f".{Path(folder).name}")
        if main_class in TYPICAL_TOOLS and not class_path and not kept.exists():
            options = [*options, f"-XX:ArchiveClassesAtExit={unfinished}"]
        line = command(jar_set, main_class, *arguments, options=options, class_path=class_path)
        errors = subprocess.STDOUT if merge else subprocess.PIPE
        done = subprocess.run(
            line, input=stdin, stdout=subprocess.PIPE, stderr=errors, text=True, timeout=timeout, cwd=folder)
    if done.returncode == 0 and unfinished.exists():
        unfinished.replace(kept)
    unfinished.unlink(missing_ok=True)
    if check and done.returncode != 0:
        raise AssertionError(
            f"{main_class} {' '.join(map(str, arguments))} ended with {done.returncode}\n{done.stdout}\n{done.stderr}"
        )
    return done
