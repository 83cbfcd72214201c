"""An archive with one subdirectory for each state of a procedure, and a listing with the same keys."""

import json
import os
import shutil
import signal
import subprocess
import tarfile
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from released import data_dirs


@contextmanager
def frozen(processes: Iterable[subprocess.Popen[Any] | None]) -> Iterator[None]:
    """Stops child processes with SIGSTOP, so that a copy of their directories is the state after a crash."""
    running = [process for process in processes if process and process.poll() is None]
    try:
        for process in running:
            process.send_signal(signal.SIGSTOP)
        for process in running:
            os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
        yield
    finally:
        for process in running:
            process.send_signal(signal.SIGCONT)


class Recorder:
    """Collects the states in `directory`."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.listing: dict[str, Any] = {}

    def add(self, state: str, directories: dict[str, Path], expected: dict[str, Any]) -> None:
        """Copies directories to these paths in the state, and lists what a test must find."""
        for name, directory in directories.items():
            shutil.copytree(directory, self.directory / state / name, ignore=shutil.ignore_patterns(".zoolog_ballast"))
        self.listing[state] = json.loads(json.dumps(expected))

    def save(self, archive: Path) -> None:
        """Writes the archive, and its listing with one state in each line."""
        data_dirs.pack(self.directory, archive)
        lines = (f"{json.dumps(state)}: {json.dumps(expected)}" for state, expected in self.listing.items())
        data_dirs.listing_of(archive).write_text("{\n" + ",\n".join(lines) + "\n}\n", encoding="utf-8")


def listing(archive: Path) -> dict[str, Any]:
    """What a test must find in each state."""
    return json.loads(data_dirs.listing_of(archive).read_text(encoding="utf-8"))


def unpack(archive: Path, state: str, directory: Path) -> dict[str, Any]:
    """Puts one state into `directory`, and returns its listing."""
    with tarfile.open(archive) as tar:
        members = [it.replace(name=it.name.removeprefix(f"{state}/")) for it in tar if it.name.startswith(f"{state}/")]
        tar.extractall(directory, members, filter="data")
    return listing(archive)[state]
