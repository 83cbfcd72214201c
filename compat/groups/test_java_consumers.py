"""Apache's consumer and its tool for groups, with the consumer protocol."""

import json
import re

import pytest

from groups.members import wait_for_shares
from harness import java, topics

TOOLS = "org.apache.kafka.tools"


def tool(address, main, *arguments):
    return java.run("kafka-4.3.1", f"{TOOLS}.{main}", "--bootstrap-server", address, *arguments).stdout


def test_the_verifiable_consumer_shares_a_group_with_librdkafka(address, name, member):
    topics.create(address, name, partitions=2)
    other = member(address, group_remote_assignor="range", group_instance_id="first", enable_auto_commit=False)
    wait_for_shares([other], [2])
    topics.produce(address, name, [(None, b"x")] * 50, partition=1)
    output = tool(
        address, "VerifiableConsumer", "--topic", name, "--group-id", name, "--group-protocol", "consumer",
        "--group-remote-assignor", "range", "--max-messages", 50, "--reset-policy", "earliest",
    )
    events = [json.loads(line) for line in output.splitlines() if line.startswith("{")]
    assigned = [it["partition"] for event in events if event["name"] == "partitions_assigned" for it in event["partitions"]]
    commits = [event for event in events if event["name"] == "offsets_committed"]
    assert assigned == [1]
    assert (commits[-1]["success"], commits[-1]["offsets"][0]["offset"]) == (True, 50)
    wait_for_shares([other], [2])


@pytest.mark.long
def test_the_tool_lists_describes_resets_and_deletes_a_consumer_group(address, name, member):
    def groups(*arguments):
        return tool(address, "consumer.group.ConsumerGroupCommand", *arguments)

    topics.create(address, name, partitions=2)
    topics.produce(address, name, [(None, b"x")] * 10)
    one = member(address, client_id="reader")
    wait_for_shares([one], [2])
    assert re.search(rf"{name}\s+Consumer\s+Stable", groups("--list", "--type", "consumer", "--state"))
    assert re.search(r"uniform\s+Stable\s+2\s+2\s+1", groups("--describe", "--group", name, "--state", "--verbose"))
    members = groups("--describe", "--group", name, "--members", "--verbose")
    assert re.search(rf"reader\s+2\s+2\s+{name}:0,1\s+2\s+{name}:0,1", members), members
    one.close()
    groups("--group", name, "--topic", f"{name}:0", "--reset-offsets", "--to-offset", 3, "--execute")
    assert re.search(rf"{name}\s+0\s+3\s+10\s+7", groups("--describe", "--group", name))
    assert "successful" in groups("--delete", "--group", name)
    assert name not in groups("--list")
