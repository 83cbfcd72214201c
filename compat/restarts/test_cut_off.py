"""A node is cut off from the other nodes while clients still reach it."""

import contextlib

from harness import topics
from harness.waiting import wait_until
from restarts import wire
from restarts.nodes import TOPIC, addresses, create_topic
from restarts.wire import Error

GROUP = "readers"


def test_a_cut_off_node_stops_acting_as_leader_and_coordinator(proxied_cluster):
    cluster = proxied_cluster
    at = {number: cluster.address(number, "kafka") for number in cluster.ids}
    cluster.wait_in_sync()
    cut_off = wait_until(lambda: max(wire.coordinator(at[1], GROUP), 0), what="a group coordinator")
    others = [number for number in cluster.ids if number != cut_off]
    create_topic(cluster, leader=cut_off)
    cluster.wait_in_sync()
    topics.produce(cluster.kafka, TOPIC, [(None, b"before")] * 10, acks="all")
    wait_until(lambda: wire.commit(at[cut_off], GROUP, TOPIC, 10) == Error.NONE, what="an offset commit")

    cluster.isolate(cut_off, clients=False)

    def successor(lookup, key):
        named = lookup(at[others[0]], key)
        return named if named in others else None

    wait_until(lambda: successor(wire.leader, TOPIC), 60, "another leader", every=0.1)
    coordinator = wait_until(lambda: successor(wire.coordinator, GROUP), 60, "another coordinator", every=0.1)
    assert topics.produce(addresses(cluster, others), TOPIC, [(None, b"after")] * 10, acks="all")[-1] == 19
    wait_until(lambda: wire.commit(at[coordinator], GROUP, TOPIC, 15) == Error.NONE, what="an offset commit")

    # No waiting here: offset 15 is acknowledged, so any stale response from now on would mislead a consumer.
    assert wire.fetch_error(at[cut_off], TOPIC, 15) == Error.NOT_LEADER_OR_FOLLOWER
    assert wire.latest_offset(at[cut_off], TOPIC)[0] == Error.NOT_LEADER_OR_FOLLOWER
    assert wire.committed_offset(at[cut_off], GROUP, TOPIC)[0] == Error.NOT_COORDINATOR
    # A closed connection also sends a client to another broker.
    with contextlib.suppress(ConnectionError):
        assert wire.leader(at[cut_off], TOPIC) != cut_off
    with contextlib.suppress(ConnectionError):
        assert wire.coordinator(at[cut_off], GROUP) != cut_off

    cluster.heal()

    def has_rejoined():
        with contextlib.suppress(ConnectionError):
            assert wire.fetch_error(at[cut_off], TOPIC, 15) != Error.OFFSET_OUT_OF_RANGE
            return wire.leader(at[cut_off], TOPIC) in others
        return False

    wait_until(has_rejoined, 60, "the node to learn of the new leader")
    cluster.wait_in_sync([TOPIC])
    assert len(topics.read_all(cluster.kafka, TOPIC)) == 20
