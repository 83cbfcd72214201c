"""What the tests of packages share."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from harness.paths import ROOT, server_binary

XTASK = [os.environ["ZOOLOG_XTASK"]] if "ZOOLOG_XTASK" in os.environ else ["cargo", "xtask"]


def needs(*tools: str, root: bool = False) -> None:
    """Skips a test on a host that cannot run it."""
    missing = [tool for tool in tools if not shutil.which(tool)] + (["root"] if root and os.geteuid() != 0 else [])
    if missing:
        pytest.skip(f"needs {', '.join(missing)}")


def run(*words: object) -> str:
    """The output of a command that must succeed."""
    done = subprocess.run(list(map(str, words)), cwd=ROOT, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    assert done.returncode == 0, (words, done.stdout[-3000:], done.stderr[-3000:])
    return done.stdout


def package(kind: str, into: Path, binary: Path | None = None) -> Path:
    """Packages a binary, by default the one under test."""
    return Path(run(*XTASK, "package", kind, "--binary", binary or server_binary(), "--into", into).splitlines()[-1])
