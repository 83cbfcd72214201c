"""An ensemble whose zoo.cfg secures the ports of its lines, with Kafka's listeners as they are by default."""

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from harness import ports
from harness.waiting import wait_until
from security.authority import PASSWORD, Authority

WAIT = 60
MODULE = "org.apache.zookeeper.server.auth.DigestLoginModule required"


@pytest.fixture
def member(new_node, authority, tmp_path):
    """Makes a node of an ensemble of three; from number 4 on they observe, without a line."""
    first = ports.block(6)

    def make(number, signer=authority, password="quorum-secret"):
        jaas = tmp_path / f"jaas{number}.conf"
        jaas.write_text(
            f'QuorumServer {{ {MODULE} user_zk="{password}"; }};'
            f'QuorumLearner {{ {MODULE} username="zk" password="{password}"; }};')
        return new_node({
            **{f"server.{one + 1}": f"127.0.0.1:{first + one}:{first + 3 + one}" for one in range(3)},
            "node.id": number,
            "peerType": "observer" if number > 3 else None,
            "sslQuorum": "true",
            "ssl.quorum.keyStore.location": signer.sign(f"node{number}"),
            "ssl.quorum.keyStore.password": PASSWORD,
            "ssl.quorum.trustStore.location": authority.file,
            "quorum.auth.enableSasl": "true",
            "quorum.auth.learnerRequireSasl": "true",
            "quorum.auth.serverRequireSasl": "true",
            "java.security.auth.login.config": jaas,
        })

    return make


def test_servers_vote_and_replicate_over_tls_and_reject_unknown_peers(member, zk_client, tmp_path, name):
    nodes = [member(number).launch() for number in (1, 2, 3, 4)]
    for node in nodes:
        node.wait_ready(WAIT)
    zk_client(hosts=nodes[3].zk).create(f"/{name}", b"through an observer")
    elsewhere = zk_client(hosts=nodes[0].zk)
    elsewhere.sync("/")
    assert elsewhere.get(f"/{name}")[0] == b"through an observer"

    # Each leads one partition: the voters are called at their lines with TLS, the observer at its plain listener.
    settings = {"bootstrap.servers": nodes[0].kafka}
    admin = AdminClient(settings)
    wait_until(lambda: len(admin.list_topics(timeout=WAIT).brokers) == 4, WAIT)
    replicas = [[(leader + step) % 4 + 1 for step in range(4)] for leader in range(4)]
    admin.create_topics([NewTopic(name, 4, replica_assignment=replicas, config={"min.insync.replicas": "4"})])[name].result(WAIT)
    producer, delivered = Producer(settings), []
    for partition in range(4):
        producer.produce(name, b"value", partition=partition, on_delivery=lambda error, _: delivered.append(error))
    assert producer.flush(WAIT) == 0 and delivered == [None] * 4

    unknown = member(5, signer=Authority(tmp_path / "other", "other")).launch()
    guessing = member(6, password="guessed").launch()
    for reason in ("a TLS handshake failed", "invalid credentials"):
        wait_until(lambda reason=reason: any(reason in (node.folder / "stderr.txt").read_text() for node in nodes), WAIT, reason)
    assert "ready" not in unknown.lines + guessing.lines
    assert sorted(elsewhere.get_children("/brokers/ids")) == ["1", "2", "3", "4"]


def test_an_ensemble_changes_to_tls_one_server_at_a_time(member, zk_client, name):
    logins = [f"quorum.auth.{key}" for key in ("enableSasl", "learnerRequireSasl", "serverRequireSasl")]
    plain = dict.fromkeys(["sslQuorum", *logins])
    nodes = [member(number) for number in (1, 2, 3)]
    for node in nodes:
        node.settings |= plain
        node.launch()
    for node in nodes:
        node.wait_ready(WAIT)
    for step, changes in enumerate([{"portUnification": "true"}, {"sslQuorum": "true"}, {"portUnification": None}]):
        for number, node in enumerate(nodes):
            assert node.stop() == 0
            node.settings |= changes
            zk_client(hosts=node.start(WAIT).zk).create(f"/{name}/{step}-{number}", makepath=True)
    assert len(zk_client(hosts=nodes[-1].zk).get_children(f"/{name}")) == 9
    without = member(4)
    without.settings |= plain
    without.launch()
    wait_until(lambda: any("a TLS handshake failed" in (node.folder / "stderr.txt").read_text() for node in nodes), WAIT)
    assert "ready" not in without.lines


def test_an_ensemble_without_tls_enables_sasl_one_server_at_a_time(member, zk_client, name):
    steps = [f"quorum.auth.{key}" for key in ("enableSasl", "learnerRequireSasl", "serverRequireSasl")]
    nodes = [member(number) for number in (1, 2, 3)]
    for node in nodes:
        node.settings |= dict.fromkeys(["sslQuorum", *steps])
        node.launch()
    for node in nodes:
        node.wait_ready(WAIT)
    for key in steps:
        for number, node in enumerate(nodes):
            assert node.stop() == 0
            node.settings[key] = "true"
            zk_client(hosts=node.start(WAIT).zk).create(f"/{name}/{key}-{number}", makepath=True)
    wrong, without = member(4, password="wrong"), member(5)
    wrong.settings["sslQuorum"] = None
    without.settings |= dict.fromkeys(["sslQuorum", *steps])
    without.launch()
    wait_until(lambda: any("rejected a connection" in (node.folder / "stderr.txt").read_text() for node in nodes), WAIT)
    wrong.launch()
    # The failure names the mechanism, which shows that the password was not sent.
    wait_until(lambda: "SCRAM-SHA-256" in wrong.said(), WAIT)
    assert "ready" not in wrong.lines + without.lines
