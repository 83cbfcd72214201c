"""A cluster that takes over from its source allocates none of the source's producer IDs."""

import json
import time

import pytest

from links import logs
from links.steps import write

COUNTER = "/latest_producer_id_block"


@pytest.mark.parametrize("command", [["failover"], ["promote", "--quiet-period", "0s"]], ids=lambda it: it[0])
def test_producer_ids_continue_above_those_of_a_source_whose_clock_is_ahead(cluster, command):
    source, standby = cluster(), cluster()
    ahead = str(int(time.time() + 2 * 86_400) * 1_000_000)
    source.cli("set", COUNTER, json.dumps({"version": 1, "broker": 1, "block_start": ahead, "block_end": ahead}))
    source.cli("topic", "create", "orders", "--partitions", 1)
    write(source, "orders", "before")
    standby.link("start", "--from", source.kafka, "--no-tree")
    logs.wait_equal(source.kafka, standby.kafka, "orders")
    standby.link(*command, "--yes")
    assert write(standby, "orders", "after") == [1]
    old, new = (json.loads(one.cli("get", COUNTER)) for one in (source, standby))
    assert int(new["block_start"]) > int(old["block_end"]) > int(ahead)
