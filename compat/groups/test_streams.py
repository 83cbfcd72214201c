"""Kafka Streams with exactly_once_v2 under both group protocols, and Apache's tool for streams groups."""

import re

import pytest
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, ResourceType

from groups.members import CLASSIC as CLASSIC_MEMBER
from groups.members import QUICK, wait_for_shares
from groups.word_count import WordCount
from harness import java
from harness.command import Zoolog
from harness.waiting import wait_until

STREAMS = {"group.protocol": "streams"}
CLASSIC = {"group.protocol": "classic", "session.timeout.ms": "6000", "heartbeat.interval.ms": "500"}

pytestmark = pytest.mark.timeout(600)


@pytest.fixture
def application(address, name, classes, tmp_path):
    settings = {"streams.session.timeout.ms": "6000", "streams.num.standby.replicas": "1"}
    entries = [ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET) for key, value in settings.items()]
    resource = ConfigResource(ResourceType.GROUP, name, incremental_configs=entries)
    admin = AdminClient({"bootstrap.servers": address})
    admin.incremental_alter_configs([resource])[resource].result(30)
    made = WordCount(address, name, classes, tmp_path)
    yield made
    made.close()


def kill_at_work(application):
    """Kills an instance when counts of new lines have begun to come."""
    before = application.counted()
    wait_until(lambda: application.feed(100) or application.counted() > before, 150, "new counts", every=0.1)
    application.feed(500)
    application.kill_oldest()


def test_a_killed_instance_leaves_exact_counts_to_the_next(application):
    application.start(STREAMS)
    kill_at_work(application)
    application.start(STREAMS)
    application.expect_exact_counts()


@pytest.mark.long
@pytest.mark.parametrize("settings", [STREAMS, CLASSIC], ids=["streams", "classic"])
def test_counts_are_exact_while_instances_are_killed(application, settings):
    application.start(settings)
    for _ in range(3):
        application.start(settings)
        kill_at_work(application)
        application.expect_exact_counts()
    application.stop_all()


@pytest.mark.long
def test_an_application_changes_its_protocol_while_it_is_down(application, address, name):
    admin = AdminClient({"bootstrap.servers": address})
    for settings in (CLASSIC, STREAMS):
        application.start(settings)
        application.feed(10)
        application.expect_exact_counts()
        application.stop_all()
        if settings is CLASSIC:
            # Kafka Streams doesn't leave a classic group: its members time out.
            wait_until(lambda: not admin.describe_consumer_groups([name])[name].result(30).members, 60, every=0.2)


@pytest.mark.long
def test_the_tool_lists_describes_and_deletes_a_streams_group(application, address, name):
    def groups(*arguments):
        main = "org.apache.kafka.tools.streams.StreamsGroupCommand"
        return java.run("kafka-4.3.1", main, "--bootstrap-server", address, *arguments).stdout

    for port in (1, 2):
        application.start({**STREAMS, "application.server": f"localhost:{port}"})
    application.feed(10)
    application.expect_exact_counts()
    wait_until(lambda: re.search(r"Stable\s+2", groups("--describe", "--group", name, "--state")), 120)
    assert re.search(rf"{name}\s+Stable", groups("--list", "--state"))
    members = groups("--describe", "--group", name, "--members")
    assert len(re.findall(r"ACTIVE: 0:\[\d\]; 1:\[\d\]; STANDBY: 1:\[\d\]", members)) == 2, members
    shown = Zoolog(ZOOLOG_KAFKA=address).json("group", "show", name)
    assert (shown["type"], shown["state"]) == ("streams", "Stable")
    assert sorted(task for it in shown["members"] for task in it["active_tasks"]) == ["0_0", "0_1", "1_0", "1_1"]
    assert sorted(task for it in shown["members"] for task in it["standby_tasks"]) == ["1_0", "1_1"]
    assert [bool(it["member"]) for it in shown["partitions"]] == [True] * 4
    assert len(re.findall(rf"{name}\s+{name}\s+\d\s+0", groups("--describe", "--group", name))) == 2, "no lag"
    application.stop_all()
    wait_until(lambda: "Empty" in groups("--describe", "--group", name, "--state"), 120)
    assert "successful" in groups("--delete", "--group", name, "--delete-all-internal-topics")
    assert name not in groups("--list")
    admin = AdminClient({"bootstrap.servers": address})
    assert {topic for topic in admin.list_topics(timeout=30).topics if name in topic} == {name, f"{name}-counts"}


@pytest.mark.long
def test_apache_kafka_reads_the_records_of_both_kinds(new_node, name, classes, tmp_path, member):
    node = new_node(QUICK).start()
    application = WordCount(node.kafka, f"{name}-app", classes, tmp_path)
    try:
        application.start(STREAMS)
        application.feed(1)
        application.expect_exact_counts()
    finally:
        application.close()
    old = member(node.kafka, f"{name}-app", **CLASSIC_MEMBER)
    wait_for_shares([old], [2])
    wait_for_shares([old, member(node.kafka, f"^{name}-ap+")], [1, 1])
    logs = ",".join(str(file) for file in node.data.glob("__consumer_offsets-*/*.log") if file.stat().st_size)
    output = java.run("kafka-4.3.1", "org.apache.kafka.tools.DumpLogSegments", "--offsets-decoder", "--files", logs).stdout
    assert set(map(int, re.findall(r'key: {"type":"(\d+)"', output))) == {1, 2, 3, 5, 6, 7, 8, 16, 17, 19, 20, 21, 22, 23}
    assert not re.search("error|exception|unknown", output, re.IGNORECASE), output
    assert '"classicMemberMetadata":null' in output
    assert '"classicMemberMetadata":{"sessionTimeoutMs":45000' in output
