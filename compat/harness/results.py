"""Writes each test's time, and the reason for each skip and failure, to the file ZOOLOG_RESULTS, for `cargo xtask e2e`."""

import json
import os
from collections import defaultdict

import pytest

FAILURE_LENGTH_MAX = 400

# The time of a test includes its fixtures.
_seconds: defaultdict[str, float] = defaultdict(float)
_skipped: set[str] = set()


def _write(result: dict[str, str | float]) -> None:
    if path := os.environ.get("ZOOLOG_RESULTS"):
        with open(path, "a", encoding="utf-8") as results:
            results.write(json.dumps(result) + "\n")


def record_skip(test: str, reason: str) -> None:
    """Records that a test does not run."""
    _write({"test": test, "skipped": reason})


def _reason(report: pytest.TestReport | pytest.CollectReport) -> str:
    reason = report.longrepr[2] if isinstance(report.longrepr, tuple) else str(report.longrepr)
    return reason.removeprefix("Skipped: ")


def _failure(report: pytest.TestReport) -> str:
    """The exception's first line, and the lines of the test's own file that led to it."""
    lines = report.longreprtext.splitlines()
    message = next((line[1:].strip() for line in lines if line.startswith("E ")), "no exception")
    places = [line.split(": ")[0] for line in lines if line.startswith(f"{report.location[0]}:")]
    return f"{message[:FAILURE_LENGTH_MAX]} ({', '.join(places)})"


def pytest_collectreport(report: pytest.CollectReport) -> None:
    """Records a file that is skipped as a whole."""
    if report.skipped:
        record_skip(report.nodeid, _reason(report))


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    """Records a test after its last phase."""
    # The main process of pytest-xdist gets every report too.
    if "PYTEST_XDIST_WORKER" in os.environ:
        return
    _seconds[report.nodeid] += report.duration
    if report.failed:
        _write({"test": report.nodeid, "failed": _failure(report)})
    if report.skipped:
        _skipped.add(report.nodeid)
        record_skip(report.nodeid, _reason(report))
    if report.when == "teardown" and report.nodeid not in _skipped:
        _write({"test": report.nodeid, "seconds": _seconds[report.nodeid]})
