"""Runs the `zoolog` CLI, as a script or as a user at a terminal does."""

import json
import os
import pty
import queue
import select
import signal
import subprocess
import termios
import threading
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from harness.paths import server_binary
from harness.waiting import wait_until

SECONDS = 90.0


def environment(more: Mapping[str, str]) -> dict[str, str]:
    """The inherited environment plus `more`, without the CLI's variables that cargo and the suites have set."""
    own = ("ZOOLOG_", "CARGO_", "KAFKA_", "ZOO", "RUST_LOG", "NO_COLOR", "COLUMNS")
    inherited = {name: value for name, value in os.environ.items() if not name.startswith(own)}
    # The developer's default profile must not apply.
    return inherited | {"TERM": "xterm", "XDG_CONFIG_HOME": os.devnull, **more}


class Zoolog:
    """Runs the CLI with these environment variables."""

    def __init__(self, **variables: str) -> None:
        self.variables = variables

    def run(self, *words: object, stdin: bytes = b"", code: int | None = 0) -> subprocess.CompletedProcess[bytes]:
        """A command that ends with `code`, or with any code if that is None."""
        done = subprocess.run(
            [server_binary(), *map(str, words)], input=stdin, env=environment(self.variables), capture_output=True,
            timeout=SECONDS, check=False)
        assert code in (None, done.returncode), (words, done.returncode, done.stdout[-2000:], done.stderr)
        return done

    def __call__(self, *words: object, stdin: bytes = b"") -> str:
        """The output of a command that must succeed."""
        return self.run(*words, stdin=stdin).stdout.decode()

    def json(self, *words: object) -> Any:
        """The same as JSON."""
        return json.loads(self(*words, "-o", "json"))

    def fails(self, code: int, *words: object, stdin: bytes = b"") -> str:
        """The error output of a command that must exit with `code`."""
        return self.run(*words, stdin=stdin, code=code).stderr.decode()

    def start(self, *words: object) -> "Running":
        """Starts a long-running command."""
        return Running([str(server_binary()), *map(str, words)], environment(self.variables))


class Running:
    """A long-running command, and the lines that it prints."""

    def __init__(self, line: list[str], variables: Mapping[str, str]) -> None:
        self.process = subprocess.Popen(line, env=variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self._lines: queue.Queue[str | None] = queue.Queue()
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self) -> None:
        for line in self.process.stdout or ():
            self._lines.put(line.rstrip("\n"))
        self._lines.put(None)

    def line(self) -> str:
        """The next line."""
        line = self._lines.get(timeout=SECONDS)
        assert line is not None, f"it has ended with {self.process.wait()}"
        return line

    def until(self, wanted: str) -> list[str]:
        """The lines up to this one."""
        return list(iter(self.line, wanted))

    def write_line(self, line: str) -> None:
        """Writes a line to its standard input."""
        print(line, file=self.process.stdin, flush=True)

    def interrupt(self) -> int:
        """Sends SIGINT, and returns the exit code."""
        self.process.send_signal(signal.SIGINT)
        return self.process.wait(SECONDS)

    def __enter__(self) -> "Running":
        """Leaving the block kills the process."""
        return self

    def __exit__(self, *_: object) -> None:
        """Ends it."""
        self.process.kill()
        self.process.wait()


class Person:
    """Types a command at a terminal of its own."""

    def __init__(self, zoolog: Zoolog, *words: object, directory: Path | None = None, before: tuple[str, ...] = ()) -> None:
        self._master, terminal = pty.openpty()
        self.process = subprocess.Popen(
            ["setsid", "--ctty", *before, str(server_binary()), *map(str, words)], env=environment(zoolog.variables),
            cwd=directory, stdin=terminal, stdout=terminal, stderr=terminal)
        os.close(terminal)
        self._unseen = b""

    def sees(self, text: str) -> str:
        """Waits for a text, and returns the output up to it."""
        def is_shown() -> bool:
            while text.encode() not in self._unseen and select.select([self._master], [], [], 0)[0]:
                try:
                    self._unseen += os.read(self._master, 65536)
                except OSError as error:
                    raise AssertionError(f"it has ended without {text!r}: {self._unseen!r}") from error
            return text.encode() in self._unseen

        wait_until(is_shown, SECONDS, repr(text))
        shown, _, self._unseen = self._unseen.partition(text.encode())
        return shown.decode()

    def types(self, keys: str) -> None:
        """Presses keys."""
        os.write(self._master, keys.encode())

    def types_password(self, keys: str) -> None:
        """Presses keys once the terminal's echo is off."""
        wait_until(lambda: not termios.tcgetattr(self._master)[3] & termios.ECHO, SECONDS, "the echo to be off")
        self.types(keys)

    def code(self) -> int:
        """Waits for the end."""
        return self.process.wait(SECONDS)

    def __enter__(self) -> "Person":
        """Leaving the block kills the process."""
        return self

    def __exit__(self, *_: object) -> None:
        """Ends it."""
        self.process.kill()
        self.process.wait()
        os.close(self._master)
