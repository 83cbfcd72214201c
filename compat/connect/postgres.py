"""A PostgreSQL server on a free loopback port, with logical replication and the account of the manual."""

import os
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path

from harness import ports
from harness.paths import TOOLS
from harness.waiting import wait_until

# PostgreSQL does not run as root.
UNPRIVILEGED_ID = 65534


def binaries() -> Path:
    """The directory of the server's binaries, in the places that xtask/src/programs.rs checks."""
    candidates = [shutil.which("initdb"), *Path("/usr/lib/postgresql").glob("*/bin/initdb"), TOOLS / "postgresql/bin/initdb"]
    for candidate in candidates:
        if candidate and Path(candidate).exists():
            return Path(candidate).resolve().parent
    raise FileNotFoundError("PostgreSQL is missing: run the suite with `cargo xtask compat connect`")


class Postgres:
    """A running server with an empty database."""

    def __init__(self) -> None:
        self.port = ports.block(1)
        self.url = f"postgresql://postgres:secret@127.0.0.1:{self.port}/postgres"
        self.directory = Path(tempfile.mkdtemp(prefix="zoolog-postgres-"))
        user = UNPRIVILEGED_ID if os.geteuid() == 0 else None
        if user:
            os.chown(self.directory, user, user)
        initdb = [str(binaries() / "initdb"), "data", "--no-sync", "--auth=scram-sha-256", "-U", "postgres", "--pwfile=password"]
        (self.directory / "password").write_text("secret")
        (self.directory / "password").chmod(0o644)
        subprocess.run(initdb, cwd=self.directory, user=user, group=user, check=True)
        options = ["-h", "127.0.0.1", "-p", str(self.port), "-k", "", "-c", "wal_level=logical", "-c", "fsync=off"]
        self.process = subprocess.Popen(
            [binaries() / "postgres", "-D", "data", *options], cwd=self.directory, user=user, group=user)

    def wait_ready(self) -> None:
        """Waits until the server accepts connections."""
        probe = [str(binaries() / "pg_isready"), "--quiet", "--dbname", self.url]
        wait_until(lambda: subprocess.run(probe, check=False).returncode == 0, 60, "PostgreSQL", every=0.2)

    def execute(self, *statements: str) -> None:
        """Runs each statement in its own transaction."""
        script = "".join(f"{statement};\n" for statement in statements)
        subprocess.run([binaries() / "psql", "-qX", "-v", "ON_ERROR_STOP=1", self.url], input=script, text=True, check=True)

    def close(self) -> None:
        """Stops the server without a checkpoint, and deletes its data."""
        self.process.send_signal(signal.SIGQUIT)
        self.process.wait()
        shutil.rmtree(self.directory)
