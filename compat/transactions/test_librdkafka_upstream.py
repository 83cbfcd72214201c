"""librdkafka's own tests of transactions."""

import pytest

from harness.cluster import Cluster
from harness.librdkafka import Runner

pytestmark = pytest.mark.timeout(900)
# Nodes that share a host with the tests need more time than librdkafka's tests allow.
PATIENT = {"test.timeout.multiplier": "3"}


@pytest.fixture(scope="module")
def runner():
    return Runner("transactions", ["0103", "0129", "0177"])


def test_aborted_records_are_passed_over(runner, new_node, tmp_path):
    runner.run("0129", {**PATIENT, "bootstrap.servers": new_node().start().kafka}, tmp_path, {})


@pytest.mark.long
@pytest.mark.parametrize(("number", "protocol"), [("0103", "classic"), ("0103", "consumer"), ("0177", "classic")])
def test_with_three_nodes(runner, tmp_path, number, protocol):
    with Cluster(settings={"num.partitions": "4"}) as cluster:
        runner.run(number, {**PATIENT, "bootstrap.servers": cluster.kafka}, tmp_path, {"TEST_CONSUMER_GROUP_PROTOCOL": protocol})
