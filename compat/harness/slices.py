"""What `cargo xtask e2e` leaves out: it sets ZOOLOG_SLICE, and then tests marked `long` or `release` are left to the soak."""

import math
import os
from collections.abc import Iterable

import pytest

from harness import results

# The marks that leave a test out, each with the reason that the summary shows.
LEFT_OUT = {
    "long": "takes long: runs in `cargo xtask soak`",
    "release": "needs an optimized build: runs in `cargo xtask soak`",
}
UPSTREAM_LEFT_OUT = "outside this sample of an upstream suite: runs in `cargo xtask soak`"

# The maximum number of an allow-list's tests in the slice. They are evenly spaced in the sorted list, to cover each file.
LEDGER_SLICE = 30


def is_slice() -> bool:
    """Whether only the slice runs."""
    return bool(os.environ.get("ZOOLOG_SLICE"))


def of_ledger(listed: Iterable[str]) -> set[str]:
    """The listed tests that run. A cluster runs those between the ones that a single node runs."""
    tests = sorted(set(listed))
    distance = max(math.ceil(len(tests) / LEDGER_SLICE), 1) if is_slice() else 1
    is_clustered = os.environ.get("ZOOLOG_NODES", "1") != "1"
    return set(tests[distance // 2 if is_clustered else 0 :: distance])


def pytest_configure(config: pytest.Config) -> None:
    """Registers the marks."""
    for mark, reason in LEFT_OUT.items():
        config.addinivalue_line("markers", f"{mark}: {reason}")


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Deselects the marked tests, and records them as skipped."""
    if not is_slice():
        return
    left_out = {item: reason for item in items for mark, reason in LEFT_OUT.items() if item.get_closest_marker(mark)}
    config.hook.pytest_deselected(items=list(left_out))
    items[:] = [item for item in items if item not in left_out]
    # Every worker of pytest-xdist collects all tests.
    if os.environ.get("PYTEST_XDIST_WORKER", "gw0") == "gw0":
        for item, reason in left_out.items():
            results.record_skip(item.nodeid, reason)


@pytest.hookimpl(trylast=True)
def pytest_sessionfinish(session: pytest.Session, exitstatus: int) -> None:
    """A suite whose tests are all long has nothing to fail in the slice."""
    if is_slice() and exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
        session.exitstatus = pytest.ExitCode.OK
