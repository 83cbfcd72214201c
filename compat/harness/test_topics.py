"""Reading a partition that has no leader yet."""

import pytest
from confluent_kafka import Consumer, KafkaException
from confluent_kafka.admin import AdminClient, NewTopic

from harness import topics
from harness.cluster import Cluster
from harness.node import from_environment
from harness.waiting import wait_until


def test_end_offset_waits_for_a_leader_but_not_for_a_partition_that_does_not_exist():
    if from_environment():
        pytest.skip("the test starts its own nodes")
    with Cluster(3) as cluster:
        address = cluster.address(1, "kafka")
        cluster.wait_in_sync()
        admin = AdminClient({"bootstrap.servers": address})
        admin.create_topics([NewTopic("alone", 1, replica_assignment=[[3]])])["alone"].result(30)
        topics.produce(address, "alone", [(None, b"a")])
        assert cluster.terminate(3) == 0
        consumer = Consumer({"bootstrap.servers": address, "group.id": "reader"})
        try:
            wait_until(lambda: consumer.list_topics("alone", timeout=10).topics["alone"].partitions[0].leader == -1)
            with pytest.raises(KafkaException, match="Unknown partition"):
                topics.end_offset(consumer, "alone", 1)
            cluster.launch(3)
            assert topics.end_offset(consumer, "alone") == 1
        finally:
            consumer.close()
