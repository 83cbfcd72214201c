"""A test that no signal can interrupt ends its suite all the same."""

import os
import subprocess
import sys
from pathlib import Path

from harness.paths import ROOT
from harness.waiting import wait_until

SUITE = """
import pathlib, signal, subprocess, threading

def test_before(): pass

def test_hangs():
    pathlib.Path("server.txt").write_text(str(subprocess.Popen(["sleep", "600"]).pid))
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGALRM])
    threading.Event().wait()

def test_behind(): pass
"""


def is_gone(process):
    try:
        return "zombie" in Path(f"/proc/{process}/status").read_text()
    except (FileNotFoundError, ProcessLookupError):
        return True


def test_a_test_that_hangs_is_named_and_leaves_no_server(tmp_path):
    (tmp_path / "test_it.py").write_text(SUITE)
    variables = {**os.environ, "PYTHONPATH": str(ROOT / "compat"), "ZOOLOG_FAILURES": str(tmp_path / "notes")}
    line = [sys.executable, "-m", "pytest", "-p", "harness.watchdog", "--timeout=2"]
    done = subprocess.run(line, cwd=tmp_path, env=variables, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 1
    assert "test_it.py::test_hangs hangs" in done.stderr
    assert "in test_hangs" in done.stderr
    assert (tmp_path / "notes").read_text().split() == ["test_it.py::test_hangs", "test_it.py::test_behind"]
    wait_until(lambda: is_gone((tmp_path / "server.txt").read_text()))
