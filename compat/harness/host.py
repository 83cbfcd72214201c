"""Describes where a benchmark runs, for its published results."""

import os
import re
import subprocess
from pathlib import Path

from harness.paths import ROOT


def describe() -> str:
    """The commit, the CPU and the kernel."""
    commit = subprocess.run(["git", "rev-parse", "--short=8", "HEAD"], cwd=ROOT, capture_output=True, text=True, check=True)
    model = re.search(r"^model name\s*: (.*)$", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    cpu = model[1] if model else os.uname().machine
    return f"commit {commit.stdout.strip()} on {cpu}, {os.cpu_count()} cores, Linux {os.uname().release}"
