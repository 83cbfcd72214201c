"""Apache's kafka-features.sh shows and changes the feature levels, which are stored in the znode /feature."""

import json
import re

import pytest
from kazoo.client import KazooClient

from harness import java
from harness.waiting import wait_until

HIGHEST = {"group.version": 1, "share.version": 1, "streams.version": 1, "transaction.version": 2}


def tool(node, *arguments):
    main = "org.apache.kafka.tools.FeatureCommand"
    return java.run("kafka-4.3.1", main, "--bootstrap-server", node.kafka, *arguments, check=False, merge=True).stdout


def levels(node):
    found = re.findall(r"Feature: (\S+).*FinalizedVersionLevel: (\S+)", tool(node, "describe"))
    assert ("metadata.version", "4.3-IV0") in found, found
    return {name: int(level) for name, level in found if name != "metadata.version"}


def test_a_new_cluster_has_the_highest_levels(node):
    assert levels(node) == HIGHEST


@pytest.mark.long
def test_levels_are_lowered_and_raised_and_stored_in_the_tree(node):
    assert "was downgraded to 1" in tool(node, "downgrade", "--feature", "transaction.version=1")
    assert "was disabled" in tool(node, "disable", "--feature", "share.version")
    assert "Supported levels are 0 to 2" in tool(node, "upgrade", "--feature", "transaction.version=3")
    assert "was upgraded to 2" in tool(node, "upgrade", "--feature", "transaction.version=2")
    assert levels(node) == {**HIGHEST, "share.version": 0}
    client = KazooClient(hosts=node.zk)
    client.start()
    try:
        assert set(json.loads(client.get("/feature")[0])["features"]) == set(HIGHEST) - {"share.version"}
        # The format of Kafka 3.9.
        client.set("/feature", b'{"features":{},"version":2,"status":1}')
        wait_until(lambda: levels(node) == dict.fromkeys(HIGHEST, 0))
    finally:
        client.stop()
        client.close()
