"""The directory and the shell of a new user with a fresh checkout and Apache's tools on the PATH."""

import contextlib
import os
import pty
import re
import shlex
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path

from harness import java
from harness.paths import ROOT, server_binary
from harness.waiting import wait_until
from manual.pages import Output

START_SECONDS = 60.0
COMMAND_SECONDS = 120.0
STOP_SECONDS = 60.0

# The scripts of Apache's distributions, by the jars and the class that each one runs.
TOOLS = {
    "zkCli.sh": ("zookeeper-3.9.5", "org.apache.zookeeper.ZooKeeperMain"),
    "kafka-acls.sh": ("kafka-4.3.1", "org.apache.kafka.tools.AclCommand"),
    "kafka-configs.sh": ("kafka-4.3.1", "kafka.admin.ConfigCommand"),
    "kafka-console-consumer.sh": ("kafka-4.3.1", "org.apache.kafka.tools.consumer.ConsoleConsumer"),
    "kafka-console-producer.sh": ("kafka-4.3.1", "org.apache.kafka.tools.ConsoleProducer"),
    "kafka-consumer-groups.sh": ("kafka-4.3.1", "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand"),
    "kafka-dump-log.sh": ("kafka-4.3.1", "org.apache.kafka.tools.DumpLogSegments"),
    "kafka-leader-election.sh": ("kafka-4.3.1", "org.apache.kafka.tools.LeaderElectionCommand"),
    "kafka-log-dirs.sh": ("kafka-4.3.1", "org.apache.kafka.tools.LogDirsCommand"),
    "kafka-metadata-quorum.sh": ("kafka-4.3.1", "org.apache.kafka.tools.MetadataQuorumCommand"),
    "kafka-reassign-partitions.sh": ("kafka-4.3.1", "org.apache.kafka.tools.reassign.ReassignPartitionsCommand"),
    "kafka-topics.sh": ("kafka-4.3.1", "org.apache.kafka.tools.TopicCommand"),
}
# These commands print units and other names on a terminal than to a pipe, and the pages show what a reader sees.
ON_TERMINAL = re.compile(
    r"\S*zoolog (status|watch|(node|topic|quota|transaction) list|(topic|config|group|transaction) show)\b[^|>]*")
# Colours, progress lines, and the carriage returns that a terminal adds.
DECORATION = re.compile(r"\x1b\[\d*m|\r[^\r\n]*\x1b\[K|\r")


def read_lines(descriptor: int) -> Iterator[str]:
    """The lines of a pipe or a terminal, which reports its end as an error."""
    with open(descriptor, encoding="utf-8", newline="\n") as stream, contextlib.suppress(OSError):
        for line in stream:
            yield DECORATION.sub("", line)


class Server:
    """A process that runs until it is stopped, and its output."""

    def __init__(self, line: str, directory: Path, environment: dict[str, str]) -> None:
        """Starts it."""
        self.line = line
        self._output, writer = pty.openpty() if ON_TERMINAL.fullmatch(line) else os.pipe()
        self.process = subprocess.Popen(
            ["bash", "-c", f"exec {line}"], cwd=directory, env=environment, stdin=subprocess.DEVNULL, stdout=writer,
            stderr=writer)
        os.close(writer)
        self.printed = ""
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def _read(self) -> None:
        for line in read_lines(self._output):
            self.printed += line
            print(f"  | {line}", end="", flush=True)

    def wait_ready(self) -> None:
        """Waits for the line with which a server reports that it is ready."""
        def is_ready() -> bool:
            assert self.process.poll() is None, f"`{self.line}` ended with {self.process.returncode}"
            return "ready" in self.printed.splitlines()

        wait_until(is_ready, START_SECONDS, f"`{self.line}` to be ready")

    def interrupt(self) -> None:
        """Ctrl-C."""
        self.process.send_signal(signal.SIGINT)

    def end(self) -> int:
        """Waits for the end; returns the exit code."""
        code = self.process.wait(STOP_SECONDS)
        self._reader.join(STOP_SECONDS)
        return code

    def kill(self) -> None:
        """Kills the process after a failure."""
        self.process.kill()
        self.process.wait()


class Terminal:
    """Types commands in a directory that has only the files of a checkout."""

    def __init__(self, directory: Path) -> None:
        """Prepares `directory`."""
        self.folder = directory
        self.servers: list[Server] = []
        self.followers: list[Server] = []
        # The output since the page's last `text` block. A server keeps printing.
        self._printed: list[str | Server] = []
        release = directory / "target" / "release"
        release.mkdir(parents=True)
        (release / "zoolog").symlink_to(server_binary())
        (directory / "examples").symlink_to(ROOT / "examples")
        tools = directory / "target" / "tools"
        tools.mkdir()
        for name, (jars, main) in TOOLS.items():
            script = tools / name
            script.write_text(f"#!/bin/sh\nexec {shlex.join(java.command(jars, main))} \"$@\"\n", encoding="utf-8")
            script.chmod(0o755)
        path = [release, tools, Path(sys.executable).parent, os.environ["PATH"]]
        self.environment = {**os.environ, "PATH": os.pathsep.join(map(str, path)), "XDG_CONFIG_HOME": str(self.folder)}

    def run(self, line: str) -> str:
        """Waits until every server is ready, runs a command to completion, and returns its output."""
        self.wait_ready()
        print(f"$ {line}", flush=True)
        if ON_TERMINAL.fullmatch(line):
            command = Server(line, self.folder, self.environment)
            try:
                command.process.wait(COMMAND_SECONDS)
                assert command.end() == 0, f"`{line}` ended with {command.process.returncode}"
            finally:
                command.kill()
            self._printed.append(command.printed)
            return command.printed
        done = subprocess.run(
            ["bash", "-o", "pipefail", "-c", line], cwd=self.folder, env=self.environment, stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=COMMAND_SECONDS, check=False)
        print(done.stdout, flush=True)
        assert done.returncode == 0, f"`{line}` ended with {done.returncode}"
        self._printed.append(done.stdout)
        return done.stdout

    def start(self, line: str) -> None:
        """Starts a long-running command in a terminal of its own."""
        print(f"$ {line} &", flush=True)
        server = Server(line, self.folder, self.environment)
        self.servers.append(server)
        self._printed.append(server)

    def follow(self, line: str) -> None:
        """Starts a command that prints events, and waits for its first output."""
        self.wait_ready()
        print(f"$ {line} &", flush=True)
        follower = Server(line, self.folder, self.environment)
        self.followers.append(follower)
        wait_until(lambda: follower.printed, START_SECONDS, f"`{line}` to print")

    def wait_ready(self) -> None:
        """Waits until everything that was started serves."""
        for server in self.servers:
            server.wait_ready()

    def expect(self, output: Output) -> None:
        """What a page shows must have been printed by the commands before it."""
        self.wait_ready()
        printed = "".join(part.printed if isinstance(part, Server) else part for part in self._printed)
        self._printed = []

        def find_missing() -> str | None:
            return output.missing_in(printed + "".join(follower.printed for follower in self.followers))

        if self.followers:
            with contextlib.suppress(AssertionError):
                wait_until(lambda: find_missing() is None, START_SECONDS, "what is followed")
        missing = find_missing()
        assert missing is None, f"the page shows a line that was not printed, or not in its turn: {missing}"

    def stop(self) -> None:
        """Ctrl-C for everything that runs; all must end cleanly."""
        self.wait_ready()
        print("^C", flush=True)
        codes: dict[str, int] = {}
        for group in (self.followers, self.servers):
            for one in group:
                one.interrupt()
            codes |= {one.line: one.end() for one in group}
        assert set(codes.values()) <= {0}, f"not every server ended cleanly: {codes}"
        self.servers, self.followers = [], []

    def close(self) -> None:
        """Ends what a failed page leaves."""
        for server in self.followers + self.servers:
            server.kill()
        self.servers, self.followers = [], []
