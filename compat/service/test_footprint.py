"""What a node takes that nobody uses. `-s` shows how long its start is."""

import statistics
import time

import pytest

HTTP = {"admin.enableServer": None, "admin.serverPort": "0", "admin.serverAddress": "127.0.0.1"}


# How much of the program is resident depends on what the system has read ahead.
@pytest.mark.long
def test_an_idle_node_is_small(new_node):
    took, sizes = [], []
    for _ in range(5):
        node, begun = new_node(HTTP), time.monotonic()
        node.start()
        took.append(1000 * (time.monotonic() - begun))
        sizes.append(node.resident_bytes() / 2**20)
        node.kill()
    print(f"\nfirst start {statistics.median(took):.0f} ms, {max(sizes):.1f} MiB")
    assert max(sizes) < 15
