"""Accounts and certificates between nodes, and what both sides log when one rejects the other."""

from pathlib import Path

import pytest
from confluent_kafka import KafkaException

from harness.waiting import wait_until
from security.authority import Authority
from security.rolling import AUTHORIZER, IDS, WAIT, RollingCluster, mutual_tls, plain


def test_two_accounts_with_scram_for_the_quorum_and_plain_enabled_everywhere(rolling: RollingCluster) -> None:
    rolling.begin({
        **rolling.listeners(brokers="SASL", quorum="CONTROLLER_SASL"),
        **plain("SASL", "broker", "broker"),
        **scram("controller_sasl", "sasl.mechanism.controller.protocol"),
        **AUTHORIZER,
        "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512",
        "super.users": "User:ANONYMOUS",
    })
    with rolling.transactions():
        assert "PLAIN is enabled but has no users" in rolling.log(1)


def test_scram_between_brokers(rolling: RollingCluster) -> None:
    rolling.begin(rolling.listeners(brokers="SASL", quorum="SASL") | scram("sasl", "sasl.mechanism.inter.broker.protocol"))
    with rolling.transactions():
        rolling.restart(rolling.wait_leader(), {}, kill=True)


def scram(listener: str, mechanism_key: str) -> dict[str, object]:
    module = 'org.apache.kafka.common.security.scram.ScramLoginModule required username="node" password="node-secret";'
    return {
        "sasl.enabled.mechanisms": "SCRAM-SHA-512",
        mechanism_key: "SCRAM-SHA-512",
        f"listener.name.{listener}.scram-sha-512.sasl.jaas.config": module,
    }


@pytest.mark.parametrize(("quorum", "account", "callee_says", "caller_says"), [
    ("CONTROLLER", "new", "add User:new to super.users on all nodes, or allow it ClusterAction", "or allow it ClusterAction"),
    ("SASL", "new", "rejected a quorum request; if it came from a node, add User:new", "principal to super.users"),
    ("SASL", "unknown", "rejected a connection on an inter-node listener", "trust each other's certificates and accounts"),
], ids=["broker", "quorum", "authentication"])
def test_both_sides_report_a_rejected_node(
    rolling: RollingCluster, quorum: str, account: str, callee_says: str, caller_says: str,
) -> None:
    secured = {**AUTHORIZER, "super.users": "User:ANONYMOUS;User:old", **plain("SASL", "old", "old", "new")}
    rolling.begin(rolling.listeners(brokers="SASL", quorum=quorum) | secured)
    assert rolling.terminate(1) == 0
    rolling.configure(1, plain("SASL", account, "old", account))
    rolling.launch(1)
    wait_until(lambda: callee_says in rolling.log(2) + rolling.log(3), WAIT, callee_says)
    wait_until(lambda: caller_says in rolling.log(1), WAIT, caller_says)


def test_dynamic_stores_apply_between_brokers(rolling: RollingCluster, authority: Authority, tmp_path: Path) -> None:
    new, both = Authority(tmp_path / "new", "new"), tmp_path / "both.pem"
    both.write_text(authority.file.read_text() + new.file.read_text())
    (new.folder / "names").write_text("subjectAltName=DNS:elsewhere.invalid\n")
    new.sign("node")
    new.openssl("pkcs12 -export -iter 1 -in node.pem -passout pass:of-store -out node.p12")
    new.openssl("pkcs12 -export -iter 1 -in ca.pem -inkey ca.key -passout pass:of-trust -out ca.p12")
    new.openssl("pkcs8 -topk8 -iter 1 -in node.key -passout pass:of-key -out locked.key")
    (new.folder / "locked.pem").write_text((new.folder / "locked.key").read_text() + (new.folder / "node.crt").read_text())
    pkcs12 = {"ssl.keystore.location": new.folder / "node.p12", "ssl.keystore.password": "of-store"}
    pem = {"ssl.keystore.location": new.folder / "locked.pem", "ssl.key.password": "of-key"}
    trusted = {"ssl.truststore.location": new.folder / "ca.p12", "ssl.truststore.password": "of-trust"}

    rolling.begin(rolling.listeners(brokers="TLS", quorum="CONTROLLER") | mutual_tls(authority))
    with rolling.transactions():
        for number in IDS:
            rolling.alter(number, "TLS", {"ssl.truststore.location": both})
        # The new certificate names another host.
        with pytest.raises(KafkaException, match="could no longer connect"):
            rolling.alter(1, "TLS", pkcs12)
        for number in IDS:
            rolling.alter(number, "TLS", {"ssl.endpoint.identification.algorithm": ""})
        for number in IDS:
            rolling.alter(number, "TLS", pem if number == 1 else pkcs12)
        for number in IDS:
            rolling.alter(number, "TLS", trusted)
        # Its file still names the old stores, which the others no longer trust.
        rolling.restart(1, {}, kill=True)
