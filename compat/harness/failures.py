"""Notes which tests failed, so that `cargo xtask e2e` can list them, and rerun those of upstream suites.

ZOOLOG_FAILURES names the file for the notes, one test a line; ZOOLOG_AGAIN the notes of the run before. Tests of an upstream
suite, which run below one test of ours (see `ledger.py`), are noted with the word `ledger` before them.
"""

import os
from pathlib import Path

import pytest

LEDGER = "ledger "


def note(line: str) -> None:
    """Adds a line to the notes, if any are taken."""
    path = os.environ.get("ZOOLOG_FAILURES")
    if path:
        with open(path, "a", encoding="utf-8") as notes:
            notes.write(f"{line}\n")


def listed_before() -> set[str] | None:
    """The tests of ledgers that failed in the run before; None if this is the first run."""
    path = os.environ.get("ZOOLOG_AGAIN")
    if not path:
        return None
    lines = Path(path).read_text(encoding="utf-8").splitlines()
    return {line.removeprefix(LEDGER) for line in lines if line.startswith(LEDGER)}


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    """Notes a test of ours that failed, also in its setup or teardown."""
    if report.failed:
        note(report.nodeid)
