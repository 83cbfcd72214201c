"""Three nodes with a 20 ms round trip between them, so that followers pipeline their fetches."""

import itertools
from functools import partial

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from kazoo.client import KazooClient

from harness.cluster import Cluster
from harness.node import from_environment
from harness.waiting import wait_until
from security.authority import PASSWORD, Authority

LOGIN = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="node" password="secret" user_node="secret";'
NUMBERS = itertools.count()


def secure(cluster, directory):
    """Requires TLS, SASL and ACLs, and returns the client settings."""
    authority = Authority(directory)
    store = authority.sign("server")
    for node in cluster.nodes.values():
        node.settings |= {
            "listeners": f"SASL_SSL://{node.kafka}", "inter.broker.listener.name": "SASL_SSL",
            "advertised.listeners": node.settings["advertised.listeners"].replace("PLAINTEXT", "SASL_SSL"),
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "sasl.enabled.mechanisms": "PLAIN", "sasl.mechanism.inter.broker.protocol": "PLAIN",
            "listener.name.sasl_ssl.plain.sasl.jaas.config": LOGIN,
            "ssl.keystore.location": store, "ssl.keystore.password": PASSWORD, "ssl.keystore.type": "PKCS12",
            "ssl.truststore.type": "PEM", "ssl.truststore.location": authority.file,
        }
    return {"security.protocol": "SASL_SSL", "ssl.ca.location": str(authority.file), "sasl.mechanism": "PLAIN",
            "sasl.username": "node", "sasl.password": "secret"}


@pytest.fixture(params=[pytest.param("plaintext", marks=pytest.mark.long), "secured"])
def distant(request, tmp_path):
    if from_environment():
        pytest.skip("needs its own nodes")
    cluster = Cluster(3, {"controller.quorum.fetch.timeout.ms": 8000, "minSessionTimeout": 16000}, proxied=True)
    cluster.proxy.delay = 0.01
    cluster.client = {"bootstrap.servers": cluster.kafka} | (secure(cluster, tmp_path) if request.param == "secured" else {})
    with cluster:
        yield cluster


def stored(cluster, number, topic):
    return b"".join(file.read_bytes() for file in sorted((cluster.nodes[number].data / f"{topic}-0").glob("*.log")))


def flows_unacknowledged(cluster, leader, topic, write, finish):
    """Whether three separate writes reach a follower while the leader receives nothing from any follower."""
    for _ in range(10):
        write(b"a sample of the round trip")
        finish()
    followers = [number for number in cluster.ids if number != leader]
    cluster.cut(*((number, leader) for number in followers))
    try:
        for _ in range(3):
            value = f"<value {next(NUMBERS)}>".encode()
            write(value)
            wait_until(lambda value=value: value in stored(cluster, followers[0], topic), 0.4, every=0.005)
    except AssertionError:
        return False
    finally:
        cluster.heal()
        finish()
    return True


def test_writes_reach_followers_before_earlier_ones_are_acknowledged_and_survive_the_leader(distant):
    leader = distant.wait_leader()
    followers = [number for number in distant.ids if number != leader]
    admin = AdminClient(distant.client)
    admin.create_topics([NewTopic("t", 1, replica_assignment=[[leader, *followers]])])["t"].result(60)
    # Without idempotence, librdkafka keeps requests for one partition in flight on its one connection.
    producer = Producer(distant.client | {"acks": "all", "linger.ms": 0})
    write, finish = partial(producer.produce, "t"), partial(producer.flush, 60)
    wait_until(lambda: flows_unacknowledged(distant, leader, "t", write, finish), 60)

    zk = KazooClient(distant.address(leader, "zk"), timeout=30)
    zk.start(60)
    try:
        zk.create("/a")
        write, finish = partial(zk.set_async, "/a"), partial(zk.get, "/a")
        wait_until(lambda: flows_unacknowledged(distant, leader, "__znodes", write, finish), 60)
        # This is more than the socket buffers hold.
        for result in [zk.set_async("/a", bytes(200_000)) for _ in range(100)]:
            result.get(60)
    finally:
        zk.stop()
        zk.close()

    producer, offsets = Producer(distant.client | {"enable.idempotence": True, "linger.ms": 0}), []
    for number in range(400):
        producer.produce("t", bytes(50_000), on_delivery=lambda error, message: offsets.append(error or message.offset()))
        producer.poll(0.002)
        if number == 300:
            wait_until(lambda: producer.poll(0) or offsets)
            distant.kill(leader)
    assert producer.flush(90) == 0
    assert offsets == list(range(offsets[0], offsets[0] + 400))
    distant.start_node(leader)
    wait_until(lambda: len({stored(distant, number, "t") for number in distant.ids}) == 1, 60, "equal replicas", every=0.5)
