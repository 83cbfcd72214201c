"""The memory of an idle node. `-s` also shows the time of its start."""

import re
import statistics
import time
from pathlib import Path

import pytest

HTTP = {"admin.enableServer": None, "admin.serverPort": "0", "admin.serverAddress": "127.0.0.1"}


def anonymous_mib(node):
    status = Path(f"/proc/{node.process.pid}/status").read_text()
    return int(re.search(r"RssAnon:\s+(\d+) kB", status)[1]) / 1024


@pytest.mark.release
def test_an_idle_node_is_small(new_node):
    took, sizes = [], []
    for _ in range(3):
        node, begun = new_node(HTTP), time.monotonic()
        node.start()
        took.append(1000 * (time.monotonic() - begun))
        # The periodic tasks allocate during their first run.
        time.sleep(1)
        sizes.append(anonymous_mib(node))
        node.kill()
    print(f"\nfirst start {statistics.median(took):.0f} ms, {min(sizes):.1f} to {max(sizes):.1f} MiB")
    assert statistics.median(sizes) < 6
