"""After a restore of older znodes, records can have a leader epoch that the partition has not reached."""

import json

from kazoo.client import KazooClient

from harness import topics
from harness.waiting import wait_until
from restarts import power
from restarts.nodes import TOPIC, addresses, create_topic, kill_all, start

STATE = f"/brokers/topics/{TOPIC}/partitions/0/state"


def set_leader_epoch(cluster, epoch):
    zk = KazooClient(cluster.address(1, "zk"))
    zk.start(30)
    zk.set(STATE, json.dumps(json.loads(zk.get(STATE)[0]) | {"leader_epoch": epoch}).encode())
    zk.stop()
    zk.close()


def test_a_follower_names_the_remedy_and_catches_up_after_it(cluster):
    create_topic(cluster, leader=1)
    set_leader_epoch(cluster, 50)
    assert cluster.terminate(3) == 0
    topics.produce(addresses(cluster, [1, 2]), TOPIC, [(None, b"before")], acks="all")
    set_leader_epoch(cluster, 2)
    kill_all(cluster)
    start(cluster, cluster.ids)
    wait_until(lambda: "raise leader_epoch" in cluster.nodes[3].said(), 20, "the follower's warning")
    set_leader_epoch(cluster, 100)
    cluster.wait_in_sync([TOPIC])
    topics.produce(cluster.kafka, TOPIC, [(None, b"after")], acks="all")
    assert [message.value() for message in topics.read_all(cluster.kafka, TOPIC)] == [b"before", b"after"]
    assert [power.log_end(node, TOPIC) for node in cluster.nodes.values()] == [2] * 3
