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
CONSUMER = {"TEST_CONSUMER_GROUP_PROTOCOL": "consumer"}
# Nodes that share a machine with the tests need more time than librdkafka's authors give.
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


@pytest.mark.parametrize("number", [*SLICE, *(pytest.param(number, marks=pytest.mark.long) for number in OTHERS)])
def test_by_the_consumer_protocol(cluster, tmp_path, number):
    runner = Runner("groups", SLICE) if number in SLICE else Runner("more-groups", OTHERS)
    runner.run(number, {**PATIENT, "bootstrap.servers": cluster.kafka}, tmp_path, CONSUMER)
