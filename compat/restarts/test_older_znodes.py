"""After a restore of older znodes, records can have a leader epoch that the partition has not reached."""

import json

from kazoo.client import KazooClient

from harness import topics
from restarts import power
from restarts.nodes import TOPIC, addresses, create_topic, kill_all, start

STATE = f"/brokers/topics/{TOPIC}/partitions/0/state"


def set_leader_epoch(cluster, epoch):
    zk = KazooClient(cluster.address(1, "zk"))
    zk.start(30)
    zk.set(STATE, json.dumps(json.loads(zk.get(STATE)[0]) | {"leader_epoch": epoch}).encode())
    zk.stop()
    zk.close()


def test_the_brokers_raise_the_epoch_and_the_follower_catches_up(cluster):
    create_topic(cluster, leader=1)
    set_leader_epoch(cluster, 50)
    assert cluster.terminate(3) == 0
    topics.produce(addresses(cluster, [1, 2]), TOPIC, [(None, b"before")], acks="all")
    set_leader_epoch(cluster, 2)
    kill_all(cluster)
    start(cluster, cluster.ids)
    cluster.wait_in_sync([TOPIC])
    topics.produce(cluster.kafka, TOPIC, [(None, b"after")], acks="all")
    assert [message.value() for message in topics.read_all(cluster.kafka, TOPIC)] == [b"before", b"after"]
    assert [power.log_end(node, TOPIC) for node in cluster.nodes.values()] == [2] * 3
