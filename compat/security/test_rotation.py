"""The procedures of docs/operating/security-changes.md, on three nodes with a transactional producer."""

from pathlib import Path

import pytest
from confluent_kafka.admin import AclBinding

from security.authority import Authority
from security.rolling import AUTHORIZER, IDS, WAIT, RollingCluster, mutual_tls, plain

pytestmark = pytest.mark.timeout(600)


def test_add_sasl_between_brokers(rolling: RollingCluster) -> None:
    rolling.begin(rolling.listeners(brokers="OLD", quorum="CONTROLLER"))
    with rolling.transactions():
        rolling.roll(rolling.listeners("SASL", brokers="OLD", quorum="CONTROLLER") | plain("SASL", "broker", "broker"))
        rolling.roll({"inter.broker.listener.name": "SASL"})
        rolling.roll(rolling.listeners(brokers="SASL", quorum="CONTROLLER"))


@pytest.mark.long
def test_add_tls_for_brokers_and_the_quorum(rolling: RollingCluster, authority: Authority) -> None:
    rolling.begin(rolling.listeners(brokers="OLD", quorum="CONTROLLER"))
    with rolling.transactions():
        rolling.roll(rolling.listeners("TLS", "CONTROLLER_TLS", brokers="OLD", quorum="CONTROLLER") | mutual_tls(authority))
        rolling.roll(rolling.listeners("OLD", "CONTROLLER", brokers="TLS", quorum="CONTROLLER_TLS"))
        rolling.roll(rolling.listeners(brokers="TLS", quorum="CONTROLLER_TLS"))


@pytest.mark.long
def test_change_an_inter_broker_listener_that_also_carries_the_quorum(rolling: RollingCluster, authority: Authority) -> None:
    rolling.begin(rolling.listeners(brokers="OLD", quorum="OLD"))
    with rolling.transactions():
        rolling.roll(rolling.listeners("TLS", brokers="OLD", quorum="OLD") | mutual_tls(authority))
        rolling.roll({"inter.broker.listener.name": "TLS"})
        rolling.roll(rolling.listeners("OLD", brokers="TLS", quorum="TLS") | {"controller.listener.names": "OLD"})
        rolling.roll(rolling.listeners(brokers="TLS", quorum="TLS"))


@pytest.mark.long
@pytest.mark.parametrize("quorum", ["CONTROLLER_SASL", "SASL"])
def test_change_the_account(rolling: RollingCluster, quorum: str) -> None:
    def accounts(own: str, *accepted: str) -> dict[str, object]:
        if quorum == "SASL":
            return plain("SASL", own, *accepted) | {"super.users": "User:old;User:new" if len(accepted) > 1 else None}
        return plain("SASL", own, *accepted) | plain(quorum, f"{own}-voter", *(f"{name}-voter" for name in accepted))

    rolling.begin(rolling.listeners(brokers="SASL", quorum=quorum) | accounts("old", "old"))
    with rolling.transactions():
        rolling.roll(accounts("old", "old", "new"))
        rolling.roll(accounts("new", "old", "new"))
        rolling.roll(accounts("new", "new"))


@pytest.mark.long
def test_replace_the_ca(rolling: RollingCluster, authority: Authority, tmp_path: Path) -> None:
    new, both = Authority(tmp_path / "new", "new"), tmp_path / "both.pem"
    both.write_text(authority.file.read_text() + new.file.read_text())
    rolling.begin(rolling.listeners(brokers="TLS", quorum="CONTROLLER_TLS") | mutual_tls(authority))
    with rolling.transactions():
        rolling.roll({"ssl.truststore.location": both})
        rolling.roll(mutual_tls(new, both))
        rolling.roll({"ssl.truststore.location": new.file})


@pytest.mark.long
def test_enable_the_authorizer_for_brokers_that_are_no_super_users(rolling: RollingCluster, authority: Authority) -> None:
    rolling.begin(rolling.listeners(brokers="TLS", quorum="CONTROLLER") | mutual_tls(authority))
    with rolling.transactions():
        rolling.roll({**AUTHORIZER, "super.users": "User:ANONYMOUS", "allow.everyone.if.no.acl.found": "true"})
        brokers = [f"User:CN=node{number}" for number in IDS]
        acls = [AclBinding("BROKER", "kafka-cluster", "LITERAL", it, "*", "CLUSTER_ACTION", "ALLOW") for it in brokers]
        admin = rolling.admin()
        for created in admin.create_acls(acls).values():
            created.result(WAIT)
        rolling.roll({"allow.everyone.if.no.acl.found": None})
