"""A partition leader keeps its session, but its followers cannot reach it."""

import json
import time

from kazoo.client import KazooClient

from harness import topics
from harness.waiting import wait_until
from restarts.nodes import TOPIC, addresses, create_topic, new_cluster


def test_followers_that_do_not_fetch_stay_out_of_the_isr():
    with new_cluster(proxied=True, settings={"replica.lag.time.max.ms": "1000"}) as cluster:
        quorum_leader = wait_until(cluster.leader)
        leader = quorum_leader % 3 + 1
        create_topic(cluster, leader)
        topics.produce(cluster.kafka, TOPIC, [(None, b"committed")], acks="all")
        zk = KazooClient(cluster.address(quorum_leader, "zk"))
        zk.start(30)
        state = f"/brokers/topics/{TOPIC}/partitions/0/state"
        cluster.isolate(leader, outgoing=False, clients=False)
        topics.produce(addresses(cluster, [leader]), TOPIC, [(None, b"not replicated")], acks="1")
        wait_until(lambda: json.loads(zk.get(state)[0])["isr"] == [leader], 15, "the ISR to shrink")
        shrunk = zk.get(state)
        time.sleep(1.5)
        assert zk.get(state) == shrunk
        zk.stop()
        zk.close()
        cluster.heal()
        cluster.wait_in_sync([TOPIC])
