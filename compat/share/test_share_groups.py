"""Share groups with librdkafka and with Apache's tools, through kills of their nodes."""

import re

import pytest
from confluent_kafka import AcknowledgeType, KafkaException, Producer, ShareConsumer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, ResourceType

from harness import java, topics
from harness.cluster import Cluster
from harness.node import from_environment
from harness.waiting import wait_until

TOOLS = "org.apache.kafka.tools.consumer"
SETTINGS = {
    "offsets.topic.num.partitions": 3,
    "share.coordinator.state.topic.num.partitions": 3,
    "transaction.state.log.num.partitions": 1,
    "group.share.min.heartbeat.interval.ms": 200,
    "group.share.heartbeat.interval.ms": 200,
    "group.share.min.record.lock.duration.ms": 1000,
}


def configure(address, group, **settings):
    """Lets a group read from the first record on; further keys have underscores for dots and lack `share.`."""
    entries = [
        ConfigEntry("share." + key.replace("_", "."), str(value), incremental_operation=AlterConfigOpType.SET)
        for key, value in {"auto_offset_reset": "earliest", **settings}.items()
    ]
    admin = AdminClient({"bootstrap.servers": address})
    resource = ConfigResource(ResourceType.GROUP, group, incremental_configs=entries)
    admin.incremental_alter_configs([resource])[resource].result(30)


def member(address, name):
    """A member of the group `name` that reads the topic `name` and acknowledges each record itself."""
    consumer = ShareConsumer({
        "bootstrap.servers": address, "group.id": name, "share.acknowledgement.mode": "explicit", "max.poll.records": 10,
        "fetch.wait.max.ms": 100, "reconnect.backoff.max.ms": 200,
    })
    consumer.subscribe([name])
    return consumer


def work(consumer, verdict=lambda _: AcknowledgeType.ACCEPT):
    """Polls once and acknowledges every record. Returns the records, each with whether the broker has confirmed that."""
    messages = [message for message in consumer.poll(0.1) if not message.error()]
    for message in messages:
        consumer.acknowledge(message, verdict(message))
    confirmed = {partition.partition for partition, error in consumer.commit_sync(20).items() if error is None}
    return [(message, message.partition() in confirmed) for message in messages]


def numbers(count, start=0):
    """Records whose values are numbers."""
    return [(None, str(number).encode()) for number in range(start, start + count)]


def test_members_accept_release_and_reject(new_node, name):
    address = new_node(SETTINGS).start().kafka
    topics.create(address, name)
    configure(address, name, delivery_count_limit=3)
    topics.produce(address, name, numbers(60), batch_num_messages=5, compression_type="zstd")
    verdicts = {7: AcknowledgeType.RELEASE, 8: AcknowledgeType.REJECT}
    deliveries = []

    def have_all(count, *consumers):
        for consumer in consumers:
            done = work(consumer, lambda message: verdicts.get(int(message.value()), AcknowledgeType.ACCEPT))
            assert all(is_confirmed for _, is_confirmed in done)
            deliveries.extend((int(message.value()), message.delivery_count()) for message, _ in done)
        return len(deliveries) >= count

    with member(address, name) as one, member(address, name) as other:
        wait_until(lambda: have_all(62, one, other), what="every delivery")
        # Whatever else there were to come would come before this one.
        topics.produce(address, name, numbers(1, 60))
        wait_until(lambda: have_all(63, one, other), what="the last record")
    assert sorted(deliveries) == sorted([(number, 1) for number in range(61)] + [(7, 2), (7, 3)])


def test_read_committed_shows_no_aborted_record(new_node, name):
    address = new_node(SETTINGS).start().kafka
    topics.create(address, name)
    configure(address, name, isolation_level="read_committed")
    one, other = (Producer({"bootstrap.servers": address, "transactional.id": f"{name}-{n}"}) for n in range(2))

    def send(producer, value, begins=False):
        if begins:
            producer.begin_transaction()
        producer.produce(name, value)
        assert producer.flush(30) == 0

    one.init_transactions(30)
    other.init_transactions(30)
    send(one, b"aborted", begins=True)
    send(other, b"first", begins=True)
    send(one, b"aborted too")
    other.commit_transaction(30)
    one.abort_transaction(30)
    send(one, b"second", begins=True)
    one.commit_transaction(30)
    values = []
    with member(address, name) as consumer:
        wait_until(lambda: values.extend(message.value() for message, _ in work(consumer)) or b"second" in values, what="all")
    assert values == [b"first", b"second"]


def test_apaches_tools_through_a_kill(new_node, name):
    node = new_node(SETTINGS).start()

    def tool(main, *arguments):
        return java.run("kafka-4.3.1", f"{TOOLS}.{main}", "--bootstrap-server", node.kafka, *arguments).stdout

    def consume(count):
        output = tool("ConsoleShareConsumer", "--topic", name, "--group", name, "--max-messages", count, "--timeout-ms", 60000)
        return [int(line) for line in output.splitlines() if line.isdigit()]

    def groups(*arguments):
        return tool("group.ShareGroupCommand", "--group", name, *arguments)

    topics.create(node.kafka, name)
    configure(node.kafka, name)
    topics.produce(node.kafka, name, numbers(20))
    assert consume(20) == list(range(20))
    topics.produce(node.kafka, name, numbers(10, 20))
    node.kill()
    node.start()
    assert re.search(rf"{name}\s+{name}\s+0\s+20\s+10\b", groups("--describe"))
    assert consume(10) == list(range(20, 30))


@pytest.mark.long
def test_apaches_tools_administer_a_group(new_node, name):
    node = new_node(SETTINGS).start()

    def groups(*arguments):
        line = ["--bootstrap-server", node.kafka, *arguments]
        return java.run("kafka-4.3.1", f"{TOOLS}.group.ShareGroupCommand", *line, check=False, merge=True).stdout

    def first_values():
        with member(node.kafka, name) as consumer:
            return [int(message.value()) for message, _ in wait_until(lambda: work(consumer), what="records")]

    topics.create(node.kafka, name)
    configure(node.kafka, name)
    topics.produce(node.kafka, name, numbers(5))
    with member(node.kafka, name) as consumer:
        wait_until(lambda: work(consumer), what="records")
        assert re.search(rf"{name}\s+Stable", groups("--list", "--state"))
        assert f"{name}:0" in groups("--group", name, "--describe", "--members")
        assert "not EMPTY" in groups("--group", name, "--delete")
    reset = groups("--group", name, "--reset-offsets", "--topic", name, "--to-earliest", "--execute")
    assert re.search(rf"{name}\s+{name}\s+0\s+0", reset), reset
    assert first_values()[0] == 0
    assert "Successful" in groups("--group", name, "--delete-offsets", "--topic", name)
    assert first_values()[0] == 0
    state = java.run(
        "kafka-4.3.1", f"{TOOLS}.ConsoleConsumer", "--bootstrap-server", node.kafka, "--topic", "__share_group_state",
        "--from-beginning", "--max-messages", 3, "--formatter", f"{TOOLS}.group.share.ShareGroupStateMessageFormatter",
    ).stdout
    assert f'"groupId":"{name}"' in state and '"startOffset":0' in state, state
    assert "successful" in groups("--group", name, "--delete")
    assert name not in groups("--list")


@pytest.mark.long
def test_nothing_is_lost_or_delivered_after_its_accept_while_nodes_are_killed(name):
    if from_environment():
        pytest.skip("needs nodes of its own")
    partitions, each = 3, 200
    with Cluster(settings=SETTINGS) as cluster:
        topics.create(cluster.kafka, name, partitions=partitions, copies=3)
        configure(cluster.kafka, name, record_lock_duration_ms=3000, delivery_count_limit=10)
        for partition in range(partitions):
            topics.produce(cluster.kafka, name, numbers(each, partition * each), partition=partition, batch_num_messages=5)
        seen, accepted = set(), set()

        def have_seen(count, *consumers):
            for consumer in consumers:
                try:
                    done = work(consumer)
                except KafkaException:
                    # The leader has gone; what was not confirmed may come again.
                    continue
                values = {int(message.value()) for message, _ in done}
                assert not values & accepted
                seen.update(values)
                accepted.update(int(message.value()) for message, is_confirmed in done if is_confirmed)
            return len(seen) >= count

        with member(cluster.kafka, name) as one, member(cluster.kafka, name) as other:
            for number in cluster.ids:
                wait_until(lambda number=number: have_seen(number * 150 - 75, one, other), 90, "records")
                cluster.kill(number)
                wait_until(lambda number=number: have_seen(number * 150, one, other), 90, "records without a node")
                cluster.start_node(number)
                cluster.wait_in_sync()
            wait_until(lambda: have_seen(partitions * each, one, other), 90, "all records")
        assert seen == set(range(partitions * each))
