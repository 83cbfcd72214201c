"""`transaction abort` by offset, run by an operator from whom ACLs hide the transactional ID."""

from contextlib import closing

import pytest

from harness import ports, topics
from harness.command import Zoolog
from harness.waiting import wait_until
from links.clusters import ApacheCluster, ZoologCluster
from moving.servers import AUTHORIZER
from transactions.clients import TIMEOUT, begin, producer, wait_for


def with_sasl(settings, plaintext, address):
    """Settings with an authorizer and an additional listener for the user ann."""
    keys = ("listeners", "advertised.listeners")
    return AUTHORIZER | {it: f"{settings.get(it, 'PLAINTEXT://' + plaintext)},SASL_PLAINTEXT://{address}" for it in keys} | {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT",
        "super.users": "User:ANONYMOUS", "sasl.enabled.mechanisms": "PLAIN", "transaction.state.log.num.partitions": 1,
        "listener.name.sasl_plaintext.plain.sasl.jaas.config":
            'org.apache.kafka.common.security.plain.PlainLoginModule required user_ann="secret";',
    }


@pytest.mark.parametrize(("kind", "refusal"), [
    ("zoolog", "is not hanging"),
    # Like Apache Kafka, this leader cannot make the check.
    pytest.param("kafka-4.3.1", "may not describe all transactional IDs", marks=pytest.mark.long),
])
@pytest.mark.usefixtures("new_node")
def test_a_live_transaction_is_not_split(kind, refusal, tmp_path):
    address = f"127.0.0.1:{ports.block(1)}"
    file = tmp_path / "ann.properties"
    file.write_text("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=ann\nsasl.password=secret\n")
    with closing(ZoologCluster() if kind == "zoolog" else ApacheCluster(kind)) as cluster:
        if isinstance(cluster, ApacheCluster):
            cluster.places[1].configure(with_sasl(cluster.places[1].settings, cluster.kafka, address))
        else:
            for node in cluster.nodes.values():
                node.settings |= with_sasl(node.settings, node.kafka, address)
        cluster.start()
        admin, ann = Zoolog(ZOOLOG_KAFKA=cluster.kafka), Zoolog(ZOOLOG_KAFKA=address, ZOOLOG_COMMAND_CONFIG=str(file))
        topics.create(cluster.kafka, "debits")
        admin("acl", "create", "--allow", "ann", "--operation", "alter", "--cluster")
        admin("acl", "create", "--allow", "ann", "--operation", "describe", "--transactional-id", "*")
        hidden = ["--transactional-id", "pay", "--pattern", "prefixed"]
        admin("acl", "create", "--deny-principal", "ann", "--operation", "describe", *hidden)
        admin("acl", "create", "--allow", "ann", "--operation", "read", "--topic", "debits")
        writer = producer(cluster.kafka, "payments", timeout_ms=900_000)
        begin(writer, "debits", "live")

        find = ["transaction", "find-hanging", "debits", "--older-than", "0s"]
        wait_until(lambda: b"may not be hanging" in ann.run(*find, code=None).stderr, TIMEOUT)
        assert refusal in ann.fails(1, "transaction", "abort", "--topic", "debits", "-p", 0, "--start-offset", 0, "-y")
        writer.commit_transaction(TIMEOUT)
        assert wait_for(cluster.kafka, "debits", 1) == ["live"]
