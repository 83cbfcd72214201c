"""A client tries 1,000 wrong passwords a second, and other clients are served as before."""

import statistics
import time
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context

import pytest
from confluent_kafka import Producer

from security import guessing

pytestmark = pytest.mark.long
QUIET_SECONDS = 2


@pytest.fixture
def secured(new_node, tmp_path):
    jaas = tmp_path / "jaas.conf"
    jaas.write_text("""
        Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_ann="ann"; };
        KafkaServer { org.apache.kafka.common.security.plain.PlainLoginModule required user_ann="ann"; };""")
    return new_node({
        "listeners": "SASL_PLAINTEXT://127.0.0.1:0", "security.inter.broker.protocol": "SASL_PLAINTEXT",
        "sasl.enabled.mechanisms": "PLAIN", "java.security.auth.login.config": jaas, "maxClientCnxns": "0",
    }).start()


def latencies(write, is_running):
    """The median and the 99th percentile of a client's writes, in words."""
    took = []
    while is_running():
        begun = time.monotonic()
        write()
        took.append(1000 * (time.monotonic() - begun))
        time.sleep(0.002)
    return f"median {statistics.median(took):.2f} ms, p99 {statistics.quantiles(took, n=100)[-1]:.2f} ms"


@pytest.mark.parametrize("protocol", ["zk", "kafka"])
def test_others_are_served_while_logins_fail(secured, zk_client, protocol):
    zk = zk_client(hosts=secured.zk, sasl_options={"mechanism": "DIGEST-MD5", "username": "ann", "password": "ann"})
    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "ann", "sasl.password": "ann"}
    producer, errors = Producer({"bootstrap.servers": secured.kafka, "linger.ms": 0, **login}), set()

    def write():
        zk.set("/", b"")
        producer.produce("hers", b"value", on_delivery=lambda error, _: errors.add(error))
        assert producer.flush(60) == 0

    write()
    quiet_until = time.monotonic() + QUIET_SECONDS
    before = latencies(write, lambda: time.monotonic() < quiet_until)
    with ProcessPoolExecutor(1, get_context("spawn")) as elsewhere:
        attempts = elsewhere.submit(guessing.guess_passwords, protocol, getattr(secured, protocol))
        meanwhile = latencies(write, lambda: not attempts.done())
    refused, seconds = attempts.result()
    assert (refused, errors) == (guessing.GUESSES, {None})
    print(f"\n{refused / seconds:.0f} failed logins a second; a znode and a record take {before} before, {meanwhile} meanwhile")
