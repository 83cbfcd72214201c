"""The quorum is lost while Kafka clients are running."""

import contextlib

from confluent_kafka import Consumer, KafkaException, TopicPartition

from harness import topics
from harness.cluster import Cluster
from harness.command import Zoolog
from harness.waiting import wait_until
from restarts import wire
from restarts.load import SECONDS, Load
from restarts.nodes import SETTINGS, TOPIC, addresses, assign, create_topic, kill_all, start, state, status
from restarts.wire import Error

LEASE_LOST = "the broker has lost contact with the quorum"


def log_of(node):
    return (node.folder / "stderr.txt").read_text(errors="replace")


def test_brokers_keep_serving_while_all_voters_are_down():
    cluster = Cluster(5, SETTINGS | {"default.replication.factor": "2", "offsets.topic.replication.factor": "2"})
    voters = [1, 2, 3]
    quorum = ",".join(f"{voter}@{cluster.address(voter, 'kafka')}" for voter in voters)
    with contextlib.closing(cluster), contextlib.ExitStack() as stack:
        stack.callback(lambda: print(cluster.said()))
        for number, node in cluster.nodes.items():
            node.settings |= {"controller.quorum.voters": quorum}
            node.settings |= {"listeners": "", "advertised.listeners": None} if number in voters else {}
        start(cluster, cluster.ids)
        brokers, at = addresses(cluster, [4, 5]), {number: cluster.address(number, "kafka") for number in (4, 5)}
        assign(brokers, {TOPIC: [4, 5]})
        coordinator = wait_until(lambda: max(wire.coordinator(at[4], "readers"), 0), SECONDS, "a group coordinator")
        load = stack.enter_context(Load(brokers, [TOPIC]))

        losses = {number: log_of(cluster.nodes[number]).count(LEASE_LOST) for number in at}
        for voter in voters:
            cluster.kill(voter)
        wait_until(lambda: all(log_of(cluster.nodes[n]).count(LEASE_LOST) > losses[n] for n in at), SECONDS, "the leases to end")
        load.advances()
        for address in at.values():
            wait_until(lambda address=address: wire.leader(address, TOPIC) == 4, SECONDS, "the leader in Metadata")
        wait_until(lambda: wire.fetch_error(at[4], TOPIC, 10**9) == Error.OFFSET_OUT_OF_RANGE, SECONDS, "a confirmed error")

        # A new client that knows only the follower joins a group, reads, and commits.
        consumer = Consumer({"bootstrap.servers": at[5], "group.id": "readers", "auto.offset.reset": "earliest",
                             "enable.auto.commit": False, "log_level": 0})
        with contextlib.closing(consumer):
            consumer.subscribe([TOPIC])
            message = wait_until(lambda: [it for it in consumer.consume(1, 0.2) if not it.error()], SECONDS, "a record")[0]
            consumer.commit(message, asynchronous=False)
        wait_until(lambda: wire.committed_offset(at[coordinator], "readers", TOPIC) == (Error.NONE, 1), SECONDS, "the offset")

        # Without its follower the leader cannot know that it still leads.
        cluster.nodes[5].pause()
        wait_until(lambda: wire.latest_offset(at[4], TOPIC)[0] == Error.NOT_LEADER_OR_FOLLOWER, SECONDS, "the leader to stop")
        cluster.nodes[5].resume()
        load.advances()
        start(cluster, voters)
        load.verify()


def test_a_librdkafka_consumer_survives_a_broker_that_knows_only_stopped_peers(cluster):
    """With node 2 unregistered and node 3 dead, node 1 is the only live broker that its Metadata response can list."""
    create_topic(cluster, leader=3)
    topics.produce(cluster.kafka, TOPIC, [(None, b"before")])
    consumer = Consumer({"bootstrap.servers": cluster.kafka, "group.id": "reader", "enable.auto.commit": False, "log_level": 0})
    with contextlib.closing(consumer):
        consumer.assign([TopicPartition(TOPIC, 0, 0)])

        def receives(value):
            wait_until(lambda: any(it.value() == value for it in consumer.consume(100, 0.2)), 60, f"the record {value}")

        def refresh():
            with contextlib.suppress(KafkaException):
                return consumer.list_topics(TOPIC, timeout=2)

        receives(b"before")
        assert cluster.terminate(2) == 0
        wait_until(lambda: (known := refresh()) and sorted(known.brokers) == [1, 3], SECONDS, "node 2 to leave")
        losses = log_of(cluster.nodes[1]).count(LEASE_LOST)
        cluster.kill(3)
        wait_until(lambda: log_of(cluster.nodes[1]).count(LEASE_LOST) > losses, SECONDS, "the lease to end")
        assert 1 in wait_until(refresh, SECONDS, "metadata").brokers
        cluster.start_node(2)
        topics.produce(addresses(cluster, [1, 2]), TOPIC, [(None, b"after")], enable_idempotence=True)
        receives(b"after")


def test_status_names_the_commands_that_end_the_wait_for_a_crashed_replica(cluster):
    create_topic(cluster, leader=3)
    running = addresses(cluster, [1, 2])
    with Load(running, [TOPIC]) as load:
        kill_all(cluster)
        start(cluster, [1, 2])
        commands = ("brokers [3] are down", "`zoolog node remove 3`", "`zoolog partition elect --unclean`")
        wait_until(lambda: all(text in status(running) for text in commands), SECONDS, "the advice in status", every=0.5)
        wait_until(lambda: any(all(text in log_of(cluster.nodes[n]) for text in commands) for n in (1, 2)), SECONDS, "the log")
        assert state(running, TOPIC)[0] == -1
        Zoolog(ZOOLOG_KAFKA=running)("partition", "elect", "--unclean", "--yes")
        wait_until(lambda: commands[0] not in status(running), SECONDS, "the problem to end", every=0.5)
        load.verify()
