"""What `cargo xtask test` leaves out: it sets ZOOLOG_SLICE, and then tests marked `long` wait for `cargo xtask soak`."""

import math
import os
from collections.abc import Iterable

import pytest

# At most so many tests of a ledger are part of the slice: at even distances in the sorted list, so that each file has its share.
LEDGER_SLICE = 30


def is_slice() -> bool:
    """Whether only the slice runs."""
    return bool(os.environ.get("ZOOLOG_SLICE"))


def of_ledger(listed: Iterable[str]) -> set[str]:
    """The listed tests that run. A cluster gets those that lie between the ones of a single node."""
    tests = sorted(set(listed))
    distance = max(math.ceil(len(tests) / LEDGER_SLICE), 1) if is_slice() else 1
    is_clustered = os.environ.get("ZOOLOG_NODES", "1") != "1"
    return set(tests[distance // 2 if is_clustered else 0 :: distance])


def pytest_configure(config: pytest.Config) -> None:
    """Makes the mark known."""
    config.addinivalue_line("markers", "long: left to `cargo xtask soak`, because it takes long")


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Leaves out what is long."""
    if is_slice():
        left_out = [item for item in items if item.get_closest_marker("long")]
        config.hook.pytest_deselected(items=left_out)
        items[:] = [item for item in items if item not in left_out]


@pytest.hookimpl(trylast=True)
def pytest_sessionfinish(session: pytest.Session, exitstatus: int) -> None:
    """A suite whose tests are all long has nothing to fail in the slice."""
    if is_slice() and exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
        session.exitstatus = pytest.ExitCode.OK
