"""librdkafka with group.protocol=consumer."""

import pytest
from confluent_kafka import ConsumerGroupState, ConsumerGroupType, KafkaError, KafkaException
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewPartitions, ResourceType

from groups.members import CLASSIC, QUICK, describe, wait_for_shares
from harness import topics
from harness.waiting import wait_until


def feed(address, topic, members, mark, partitions=6):
    """Writes a record to each partition and waits until the members have read them."""
    values = [f"{mark}-{partition}".encode() for partition in range(partitions)]
    for partition, value in enumerate(values):
        topics.produce(address, topic, [(None, value)], partition=partition)
    wait_until(lambda: set(values) <= {value for one in members for value in one.values}, 60, f"the records {mark}")
    return values


def read_by(members):
    return sorted(value for one in members for value in one.values)


def test_members_come_and_go_and_every_record_is_read_once(address, name, member):
    topics.create(address, name, partitions=6)
    members, sent = [], []
    for sizes in ([6], [3, 3], [2, 2, 2]):
        members.append(member(address))
        wait_for_shares(members, sizes)
        sent += feed(address, name, members, len(members))
    assert [one.given_up for one in members] == [4, 1, 0], "only what has to move is taken away"

    wait_until(lambda: describe(address, name).state == ConsumerGroupState.STABLE, every=0.1)
    group = describe(address, name)
    assert (group.type, group.partition_assignor) == (ConsumerGroupType.CONSUMER, "uniform")
    shown = {frozenset((it.topic, it.partition) for it in one.assignment.topic_partitions) for one in group.members}
    assert shown == {one.assigned for one in members}

    members[0].close()
    wait_for_shares(members[1:], [3, 3])
    sent += feed(address, name, members, "last")
    assert read_by(members) == sorted(sent)

    admin = AdminClient({"bootstrap.servers": address})
    with pytest.raises(KafkaException, match="NON_EMPTY_GROUP"):
        admin.delete_consumer_groups([name])[name].result(30)
    for one in members:
        one.close()
    admin.delete_consumer_groups([name])[name].result(30)
    assert name not in [group.group_id for group in admin.list_consumer_groups().result(30).valid]


def test_range_gives_a_member_the_same_partitions_of_each_topic(address, name, member):
    both = [name, f"{name}-2"]
    for topic in both:
        topics.create(address, topic, partitions=3)
    members = [member(address, *both, group_remote_assignor="range") for _ in range(2)]
    wait_for_shares(members, [4, 2])
    assert sorted(sorted(partition for _, partition in one.assigned) for one in members) == [[0, 0, 1, 1], [2, 2]]


def test_a_pattern_finds_new_topics_and_partitions(address, name, member):
    for topic in (f"{name}-1", f"{name}-other"):
        topics.create(address, topic)
    one = member(address, rf"^{name}-\d+")
    wait_until(lambda: one.assigned == {(f"{name}-1", 0)})
    topics.create(address, f"{name}-22")
    admin = AdminClient({"bootstrap.servers": address})
    admin.create_partitions([NewPartitions(f"{name}-1", 2)])[f"{name}-1"].result(30)
    wait_until(lambda: one.assigned == {(f"{name}-1", 0), (f"{name}-1", 1), (f"{name}-22", 0)}, 60)


def test_a_static_member_comes_back_to_its_share_and_has_no_twin(address, name, member):
    topics.create(address, name, partitions=4)
    first, second = member(address, group_instance_id="one"), member(address, group_instance_id="two")
    wait_for_shares([first, second], [2, 2])
    twin = member(address, group_instance_id="two")
    wait_until(lambda: twin.errors, what="the refusal")
    assert "instance ID is still used" in twin.errors[0].str()
    share, given_up = second.assigned, first.given_up
    second.close()
    again = member(address, group_instance_id="two")
    wait_until(lambda: again.assigned == share, what="the old share")
    assert (first.given_up, len(first.assigned)) == (given_up, 2)


def test_a_group_has_a_session_timeout_of_its_own(address, name, member):
    topics.create(address, name, partitions=2)
    first, second = member(address), member(address, group_instance_id="gone")
    wait_for_shares([first, second], [1, 1])
    entry = ConfigEntry("consumer.session.timeout.ms", "2000", incremental_operation=AlterConfigOpType.SET)
    resource = ConfigResource(ResourceType.GROUP, name, incremental_configs=[entry])
    admin = AdminClient({"bootstrap.servers": address})
    admin.incremental_alter_configs([resource])[resource].result(30)
    second.close()
    # A static member keeps its partitions until its session ends, which the server's default puts beyond this wait.
    successor = member(address, group_instance_id="gone")
    wait_for_shares([first, successor], [1, 1])
    successor.close()
    wait_until(lambda: len(first.assigned) == 2, 40, "the end of the session")


def test_an_unknown_assignor_is_rejected(address, name, member):
    one = member(address, group_remote_assignor="mine")
    wait_until(lambda: one.errors, what="the refusal")
    assert one.errors[0].code() == KafkaError._FATAL
    assert "assignor" in one.errors[0].str()


@pytest.mark.parametrize("strategy", ["range", "cooperative-sticky"])
def test_a_running_group_changes_to_the_consumer_protocol_and_back(address, name, member, strategy):
    topics.create(address, name, partitions=6)
    classic = {**CLASSIC, "partition_assignment_strategy": strategy}
    running = [member(address, **classic), member(address, **classic)]
    members = list(running)
    wait_for_shares(running, [3, 3])
    sent = feed(address, name, members, "before")
    kinds = []
    # One member after the other is started with the other protocol, and then the oldest is stopped.
    for step, settings in enumerate([{}, {}, classic, classic]):
        running.append(member(address, **settings))
        members.append(running[-1])
        wait_for_shares(running, [2, 2, 2])
        running.pop(0).close()
        wait_for_shares(running, [3, 3])
        sent += feed(address, name, members, step)
        kinds.append(describe(address, name).type)
    assert kinds == [ConsumerGroupType.CONSUMER] * 3 + [ConsumerGroupType.CLASSIC]
    assert set(read_by(members)) == set(sent)
    assert [one.errors for one in members] == [[]] * 6


def test_members_keep_their_partitions_when_the_node_is_killed(new_node, name, member):
    node = new_node(QUICK).start()
    topics.create(node.kafka, name, partitions=6)
    members = [member(node.kafka), member(node.kafka)]
    wait_for_shares(members, [3, 3])
    sent = feed(node.kafka, name, members, "before")
    before = [(one.assigned, one.given_up) for one in members]
    ids = {one.member_id for one in describe(node.kafka, name).members}
    node.kill()
    node.start()
    sent += feed(node.kafka, name, members, "after")
    assert [(one.assigned, one.given_up) for one in members] == before
    members.append(member(node.kafka))
    wait_for_shares(members, [2, 2, 2])
    assert ids < {one.member_id for one in describe(node.kafka, name).members}
    assert read_by(members) == sorted(sent)
