"""Ends a suite whose test hangs where pytest-timeout can't reach it: in a client's own library, or in a fixture after a failure.

The test is noted as failed, and so is every test that did not run.
"""

import faulthandler
import os
import signal
import sys
import threading
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from harness import failures


def children() -> list[int]:
    """The processes that this one has started."""
    return [int(child) for listed in Path("/proc/self/task").glob("*/children") for child in listed.read_text().split()]


def give_up(item: pytest.Item) -> None:
    """Prints the stack of every thread, and ends this process and its servers."""
    for left in item.session.items[item.session.items.index(item):]:
        failures.note(left.nodeid)
    if capture := item.config.pluginmanager.getplugin("capturemanager"):
        capture.suspend_global_capture()
    print(f"\n{item.nodeid} hangs; the suite ends here", file=sys.stderr, flush=True)
    faulthandler.dump_traceback(sys.stderr)
    for child in children():
        with suppress(ProcessLookupError):
            os.kill(child, signal.SIGKILL)
    os._exit(1)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Iterator[None]:
    """Gives a test twice its timeout: once for itself, and once for its fixtures to end."""
    marked = item.get_closest_marker("timeout")
    seconds = float(marked.args[0] if marked else item.config.getoption("timeout"))
    # Zero turns the timeout off, as for a debugger.
    timer = threading.Timer(2 * seconds or threading.TIMEOUT_MAX, give_up, [item])
    timer.daemon = True
    timer.start()
    try:
        return (yield)
    finally:
        timer.cancel()
