"""librdkafka's own tests of groups, by the protocol of KIP-848."""

import pytest

from harness.cluster import Cluster
from harness.librdkafka import Runner

pytestmark = pytest.mark.timeout(1800)
SLICE = ["0056", "0153"]
# Not 0118: it fails whenever the second of its two consumers happens to join first, because it takes the revocation
# that follows for the one of a consumer that closes.
OTHERS = [
    "0018", "0026", "0029", "0030", "0033", "0050", "0069", "0089", "0091",
    "0102", "0112", "0113", "0120", "0122", "0130",
]
# 0113 runs part by part. Left out: what is not for this protocol or needs Java, and the variation in which librdkafka's own race
# ends a consumer (../librdkafka/FINDINGS.md).
PARTS_OF_0113 = [
    "a_assign_tests", "b_subscribe_with_cb_test", "c_subscribe_no_cb_test", "d_change_subscription", "e_change_subscription",
    "f_assign_call", "h_delete_topic", "i_delete_topic_2", "j_delete_topic", "k_add_partition",
    "l_unsubscribe", "m_unsubscribe_2", "n_wildcard", "s_subscribe_when_rebalancing", "t_max_poll_interval",
    "v_commit_during_rebalance", "x_incremental_rebalances", "use_rebalance_cb: 0, subscription_variation",
    "use_rebalance_cb: 1, subscription_variation: 0", "use_rebalance_cb: 1, subscription_variation: 1",
]
LONG = [(number, parts) for number in OTHERS for parts in (PARTS_OF_0113 if number == "0113" else [None])]
CONSUMER = {"TEST_CONSUMER_GROUP_PROTOCOL": "consumer"}
# Nodes that share a host with the tests need more time than librdkafka's tests allow.
PATIENT = {"test.timeout.multiplier": "3"}
# As in the clusters that librdkafka's authors test with.
SETTINGS = {
    "num.partitions": "4", "group.consumer.min.session.timeout.ms": "1000", "group.consumer.min.heartbeat.interval.ms": "100",
    "group.consumer.heartbeat.interval.ms": "1000",
}


@pytest.fixture(scope="module")
def cluster():
    with Cluster(settings=SETTINGS) as nodes:
        yield nodes


@pytest.mark.parametrize(
    ("number", "parts"), [*((number, None) for number in SLICE), *(pytest.param(*one, marks=pytest.mark.long) for one in LONG)])
def test_by_the_consumer_protocol(cluster, tmp_path, number, parts):
    runner = Runner("groups", SLICE) if number in SLICE else Runner("more-groups", OTHERS)
    runner.run(number, {**PATIENT, "bootstrap.servers": cluster.kafka}, tmp_path, CONSUMER, parts)
