"""A link between clusters that both use TLS, SASL and an authorizer."""

import pytest

from harness import ports, topics
from harness.command import Zoolog
from links import logs
from links.clusters import ApacheCluster, ZoologCluster
from links.steps import cli, commit, committed, eventually, write
from moving.servers import AUTHORIZER
from security.authority import PASSWORD, Authority
from transactions import clients as transactions

pytestmark = [pytest.mark.timeout(900), pytest.mark.long]
LOGIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"
PROMOTE = ("link", "promote", "--yes", "--quiet-period", "0s")
LISTENER_KEYS = ("listeners", "advertised.listeners")


def secured(settings, plaintext, store):
    """Settings with an additional SASL_SSL listener, and its address. The test administers clusters through the plaintext one."""
    address = f"127.0.0.1:{ports.block(1)}"
    users = " ".join(f'user_{it}="{it}-secret"' for it in ("link", "admin", "ann", "bob"))
    listeners = {it: f"{settings.get(it, 'PLAINTEXT://' + plaintext)},SASL_SSL://{address}" for it in LISTENER_KEYS}
    return address, AUTHORIZER | listeners | {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_SSL:SASL_SSL",
        "super.users": "User:ANONYMOUS;User:admin", "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.sasl_ssl.plain.sasl.jaas.config": f"{LOGIN} {users};",
        "ssl.keystore.location": store, "ssl.keystore.password": PASSWORD, "ssl.keystore.type": "PKCS12",
    }


@pytest.fixture
def secure(owned, tmp_path):
    """One function starts a secured cluster, and the other writes a user's client properties."""
    authority = Authority(tmp_path)
    store = authority.sign("server")

    def start(one):
        if isinstance(one, ApacheCluster):
            address, settings = secured(one.places[1].settings, one.kafka, store)
            one.places[1].configure(settings)
        else:
            for node in one.nodes.values():
                address, settings = secured(node.settings, node.kafka, store)
                node.settings |= settings
        return owned(one).start(), address

    def properties(user, suffix="secret"):
        file = tmp_path / f"{user}.properties"
        file.write_text(
            f"security.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location={authority.file}\n"
            f'sasl.mechanism=PLAIN\nsasl.jaas.config={LOGIN} username="{user}" password="{user}-{suffix}";\n')
        return str(file)

    return start, properties


@pytest.mark.parametrize("kind", ["zoolog", "kafka-4.3.1"])
def test_a_standby_needs_only_the_documented_rights_and_enforces_the_copied_acls(secure, kind):
    start, properties = secure
    source, source_address = start(ZoologCluster() if kind == "zoolog" else ApacheCluster(kind))
    standby, address = start(ZoologCluster(3))
    admin, ann, bob = (Zoolog(ZOOLOG_KAFKA=address, ZOOLOG_COMMAND_CONFIG=properties(it)) for it in ("admin", "ann", "bob"))
    zoolog = cli(source)
    topics.create(source.kafka, "orders")
    write(source, "orders", "apples")
    commit(source, "billing", "orders", 1)
    zoolog("acl", "create", "--allow", "ann", "--operation", "read,write", "--topic", "orders")
    zoolog("acl", "create", "--allow", "link", "--operation", "read,describe-configs", "--topic", "*")
    zoolog("acl", "create", "--allow", "link", "--operation", "describe,describe-configs", "--group", "*", "--cluster")

    line = ["link", "start", "--from", source_address, "--no-tree", "--source-config"]
    assert "link-wrong" not in admin.fails(1, *line, properties("link", "wrong"))
    assert ann.run(*line, properties("link"), code=None).returncode != 0
    assert not standby.status()
    admin(*line, properties("link"))
    logs.wait_equal(source.kafka, standby.kafka, "orders", "__consumer_offsets")
    assert "apples" in ann("read", "orders")
    assert b"AUTHORIZATION_FAILED" in bob.run("read", "orders", code=None).stderr
    eventually(lambda: [standby.status()[it] for it in ("errors", "warnings")], [[], []])

    # A topic that the link may no longer see is not treated as deleted, even by an operator.
    zoolog("acl", "create", "--deny", "link", "--operation", "all", "--topic", "orders")
    eventually(lambda: list(standby.status()["held_topics"]), ["orders"])
    assert "AUTHORIZATION_FAILED" in admin.fails(1, "link", "release", "orders", "--yes")
    zoolog("acl", "delete", "--principal", "link", "--topic", "orders", "--yes")
    write(source, "orders", "pears")
    logs.wait_equal(source.kafka, standby.kafka, "orders")

    source.kill_all()
    assert b"AUTHORIZATION_FAILED" in ann.run("link", "failover", "--yes", code=None).stderr
    admin("link", "failover", "--yes")
    ann("write", "orders", "plums")
    assert committed(standby, "billing", "orders") == 1
    standby.kill_all()
    files = [*standby.folder.rglob("*.log"), *standby.folder.rglob("stderr.txt")]
    assert files and not [file for file in files if b"link-secret" in file.read_bytes()]


@pytest.mark.parametrize("kind", ["zoolog", "kafka-4.3.1"])
def test_forwarding_grants_no_rights_and_the_fence_covers_only_the_linked_topics(secure, kind):
    start, properties = secure
    source, source_address = start(ZoologCluster() if kind == "zoolog" else ApacheCluster(kind))
    target, address = start(ZoologCluster())
    admin, ann, bob = (Zoolog(ZOOLOG_KAFKA=address, ZOOLOG_COMMAND_CONFIG=properties(it)) for it in ("admin", "ann", "bob"))
    direct = Zoolog(ZOOLOG_KAFKA=source_address, ZOOLOG_COMMAND_CONFIG=properties("ann"))
    for name in ("orders", "other"):
        topics.create(source.kafka, name)
    cli(source)("acl", "create", "--allow", "ann", "--operation", "read,write", "--topic", "*")
    cli(source)("acl", "create", "--allow", "bob", "--operation", "read", "--topic", "*")
    acls = cli(source).json("acl", "list")
    admin("link", "start", "--from", source_address, "--foreign", "--topics", "orders", "--source-config", properties("admin"))
    admin("link", "forward")
    ann("write", "orders", "forwarded")
    for words in (("write", "orders", "denied"), ("topic", "delete", "orders", "--yes")):
        assert b"AUTHORIZATION_FAILED" in bob.run(*words, code=None).stderr
    assert admin.json(*PROMOTE)["fence"] == "acls"
    assert b"AUTHORIZATION_FAILED" in direct.run("write", "orders", "stray", code=None).stderr
    direct("write", "other", "unlinked")
    ann("write", "orders", "promoted")
    admin("link", "demote", "--yes")
    direct("write", "orders", "demoted")
    assert direct("read", "orders").split() == ["forwarded", "promoted", "demoted"]
    assert cli(source).json("acl", "list") == cli(target).json("acl", "list") == acls


@pytest.mark.parametrize("kind", ["zoolog", "kafka-4.3.1"])
def test_a_promotion_reports_that_it_may_not_disable_transaction_verification(secure, kind):
    start, properties = secure
    source, source_address = start(ZoologCluster() if kind == "zoolog" else ApacheCluster(kind))
    target, address = start(ZoologCluster())
    admin = Zoolog(ZOOLOG_KAFKA=address, ZOOLOG_COMMAND_CONFIG=properties("admin"))
    topics.create(source.kafka, "orders")
    allow = ("acl", "create", "--allow", "link", "--operation")
    cli(source)(*allow, "all", "--topic", "*", "--group", "*", "--transactional-id", "*")
    cli(source)(*allow, "describe,describe-configs", "--cluster")
    options = ("--from", source_address, "--foreign", "--source-config", properties("link"))
    assert "cannot prepare the source" in " ".join(admin("link", "check", *options).split())
    admin("link", "start", *options)
    assert "transactions cannot be written back" in str(admin.json(*PROMOTE)["warnings"])
    admin("link", "demote", "--yes")
    transactions.producer(source.kafka, "writer")
    assert "--no-write-back" in admin.fails(1, *PROMOTE)
    assert target.status()["state"] == "forwarding"
    admin(*PROMOTE, "--no-write-back")


def test_a_link_that_is_no_super_user_finds_the_records_that_the_source_has_deleted(secure):
    start, properties = secure
    source, source_address = start(ZoologCluster())
    target, address = start(ZoologCluster())
    admin, bob = (Zoolog(ZOOLOG_KAFKA=address, ZOOLOG_COMMAND_CONFIG=properties(it)) for it in ("admin", "bob"))
    topics.create(source.kafka, "orders")
    write(source, "orders", "deleted", "kept")
    allow = ("acl", "create", "--allow", "link", "--operation")
    cli(source)(*allow, "all", "--topic", "*", "--group", "*", "--transactional-id", "*")
    cli(source)(*allow, "describe,describe-configs", "--cluster")
    admin("link", "start", "--from", source_address, "--foreign", "--source-config", properties("link"))
    admin(*PROMOTE)
    cli(source)("topic", "delete-records", "orders", "--before", "1", "--yes")
    expected = "orders-0: offsets 0 to 0 exist only in this cluster"
    eventually(lambda: any(it.endswith(expected) for it in admin.json("link", "status")["warnings"]), True)
    denied = bob.run("link", "status", code=None)
    assert b"AUTHORIZATION_FAILED" in denied.stderr
    assert b"orders" not in denied.stdout
