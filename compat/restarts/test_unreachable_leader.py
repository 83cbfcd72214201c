"""A partition leader keeps its session, but its follower cannot reach it."""

import json
import time

from confluent_kafka.admin import AdminClient, NewTopic
from kazoo.client import KazooClient

from harness import topics
from harness.waiting import wait_until
from restarts.nodes import TOPIC, addresses, new_cluster


def test_followers_that_do_not_fetch_stay_out_of_the_isr():
    with new_cluster(proxied=True, settings={"replica.lag.time.max.ms": "1000"}) as cluster:
        quorum_leader = wait_until(cluster.leader)
        leader = quorum_leader % 3 + 1
        follower = leader % 3 + 1
        cluster.wait_in_sync()
        admin = AdminClient({"bootstrap.servers": cluster.kafka, "log_level": 0})
        admin.create_topics([NewTopic(TOPIC, 1, replica_assignment=[[leader, follower]])])[TOPIC].result(30)
        cluster.wait_in_sync([TOPIC])
        topics.produce(cluster.kafka, TOPIC, [(None, b"committed")], acks="all")
        zk = KazooClient(cluster.address(quorum_leader, "zk"))
        zk.start(30)
        state = f"/brokers/topics/{TOPIC}/partitions/0/state"
        cluster.cut((follower, leader))
        topics.produce(addresses(cluster, [leader]), TOPIC, [(None, b"not replicated")], acks="1")
        wait_until(lambda: json.loads(zk.get(state)[0])["isr"] == [leader], 15, "the ISR to shrink")
        shrunk = zk.get(state)
        time.sleep(1.5)
        assert zk.get(state) == shrunk
        zk.stop()
        zk.close()
        cluster.heal()
        cluster.wait_in_sync([TOPIC])
