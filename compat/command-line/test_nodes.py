"""The command line while nodes start and stop, and with TLS and authentication."""

import json
import socket
import subprocess

from confluent_kafka.admin import AdminClient, ScramCredentialInfo, ScramMechanism, UserScramCredentialUpsertion

from harness import ports
from harness.cluster import Cluster
from harness.command import Zoolog
from harness.voters import wait_directories_recorded
from harness.waiting import wait_until


def at(server):
    return Zoolog(ZOOLOG_ZK=server.zk, ZOOLOG_KAFKA=server.kafka)


def test_the_tree_is_read_and_written_as_a_topic_and_followed_through_a_restart(node):
    zoolog = at(node)
    with zoolog.start("read", "__znodes", "-f", "--grep", "^/a$") as reader, zoolog.start("watch", "/a") as watch:
        assert watch.line() == "missing\t/a"
        zoolog("write", "__znodes", "-k", "/a", "one")
        assert (reader.line(), watch.line()) == ("/a\tone", "created\t/a\tone")
        node.restart()
        assert watch.line() == "exists\t/a\tone"
        zoolog("set", "/a", "two")
        assert (reader.line(), watch.line()) == ("/a\ttwo", "changed\t/a\ttwo")
    assert "/b/c" in zoolog.fails(1, "write", "__znodes", "-k", "/b/c", "no parent")
    assert zoolog("group", "list") == "" and "__consumer_offsets" not in zoolog("topic", "list", "--all")


def test_a_server_that_is_away_or_another_one_is_named(node):
    zoolog = at(node)
    assert node.zk in zoolog.fails(1, "topic", "list", "--kafka", node.zk, "--timeout", 5)
    assert node.kafka in zoolog.fails(1, "ls", "--zk", node.kafka, "--timeout", 5)
    node.stop()
    for words in (["ls"], ["topic", "list"], ["status"], ["status", "--wait", 1]):
        assert "connection refused" in zoolog.fails(1, *words)
    with zoolog.start("status", "--wait") as status:
        node.start()
        assert status.line().split() == ["status", "healthy"]


def test_node_add_moves_the_vote_to_a_replaced_disk():
    with Cluster(3, {"broker.session.timeout.ms": 4000, "controller.quorum.auto.join.enable": "false"}) as cluster:
        zoolog = at(cluster)
        zoolog("status", "--wait")
        wait_directories_recorded(cluster)
        node = cluster.nodes[3]
        node.stop()
        node.wipe()
        node.start()
        wait_until(lambda: "should be a voter" in zoolog.fails(1, "status"), what="an observer", every=0.2)
        zoolog("node", "add", 3)
        zoolog("status", "--wait")


def test_nothing_is_lost_or_doubled_when_a_node_is_and_votes_are_given_and_taken(new_node):
    with Cluster(3, {"broker.session.timeout.ms": 4000, "controller.quorum.auto.join.enable": "false"}) as cluster:
        zoolog = at(cluster)
        zoolog("topic", "create", "t", "-p", 3)
        lines = [f"k{number}\t{number}" for number in range(60)]
        with zoolog.start("write", "t", "--keyed") as writer, zoolog.start("read", "t", "-f") as reader:
            writer.write_line("\n".join(lines[:30]))
            assert sorted(reader.line() for _ in range(30)) == sorted(lines[:30])
            cluster.nodes[3].stop()
            writer.write_line("\n".join(lines[30:]))
            assert sorted(reader.line() for _ in range(30)) == sorted(lines[30:])
        assert sorted(zoolog("read", "t").splitlines()) == sorted(lines)
        wait_until(lambda: [row["node"] for row in zoolog.json("node", "list") if row["kafka"]] == [1, 2], what="two brokers")
        status = json.loads(zoolog.run("status", "-o", "json", code=1).stdout)
        assert (status["status"], status["healthy"], status["brokers"]) == ("unwell", False, [1, 2])
        assert status["under_replicated"] >= 3
        version = zoolog("--version").split()[1]
        assert [(node["version"], node["registered"]) for node in status["nodes"]] == [(version, n < 3) for n in (1, 2, 3)]
        assert {node["level"] for node in status["nodes"]} == {status["cluster_level"]}
        wait_until(lambda: "do not stop another voter" in zoolog.fails(1, "status"), what="a missing voter", every=0.2)
        leader = cluster.address(cluster.wait_leader(), "zk")
        assert "only 2 of 3" in Zoolog().fails(1, "status", "--zk", leader)

        def roles():
            return {row["node"]: row["role"] for row in zoolog.json("node", "list")}

        assert "--join" in zoolog.fails(3, "node", "add", 4)
        joined = new_node({"node.id": 4}, files=["--join", cluster.address(1, "kafka")])
        joined.start()
        wait_until(lambda: roles().get(4) == "observer", what="node 4 to follow")
        zoolog("node", "add", 4)
        assert roles()[4] == "voter"
        zoolog.fails(2, "node", "remove", 3)
        assert zoolog.json("node", "remove", 3, "-y")["removed"]
        assert not zoolog.json("node", "remove", 4, "-y")["removed"]
        wait_until(lambda: [one for one, role in roles().items() if role in ("leader", "voter")] == [1, 2], what="two voters")
        assert "node 4 is still running" in zoolog.fails(1, "node", "remove", 4, "-y")
        # Its registration outlives the process.
        joined.kill()
        assert zoolog.json("node", "remove", 4, "-y")["removed"]


def test_both_protocols_work_with_tls_and_authentication(new_node, tmp_path):
    key, certificate, both, jaas = (tmp_path / name for name in ("key.pem", "certificate.pem", "both.pem", "jaas.conf"))
    subprocess.run(
        ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes",
         "-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost", "-keyout", key, "-out", certificate],
        capture_output=True, check=True)
    both.write_text(key.read_text() + certificate.read_text())
    jaas.write_text('Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_ann="secret"; };\n'
                    'Client { org.apache.zookeeper.server.auth.DigestLoginModule required username="ann" password="secret"; };')
    plain = ports.block(3)
    kafka, zk = f"localhost:{plain + 1}", f"localhost:{plain + 2}"
    new_node({
        "listeners": f"PLAINTEXT://127.0.0.1:{plain},SASL_SSL://{kafka}", "sasl.enabled.mechanisms": "SCRAM-SHA-256",
        "ssl.keystore.type": "PEM", "ssl.keystore.location": both, "secureClientPort": plain + 2,
        "secureClientPortAddress": "127.0.0.1", "ssl.keyStore.location": both, "ssl.trustStore.location": certificate,
        "java.security.auth.login.config": jaas, "authProvider.1": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
    }).start()
    admin = AdminClient({"bootstrap.servers": f"127.0.0.1:{plain}"})
    upsert = UserScramCredentialUpsertion("ann", ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096), b"secret")
    admin.alter_user_scram_credentials([upsert])["ann"].result(30)

    ann = Zoolog(ZOOLOG_KAFKA=kafka, ZOOLOG_ZK=zk, ZOOLOG_USER="ann", ZOOLOG_PASSWORD="secret")
    sasl = ["--ca", certificate, "--cert", both, "--mechanism", "DIGEST-MD5"]
    ann("write", "t", "hers", "--ca", certificate)
    ann("create", "/a", "hers", "--acl", "sasl:ann:r", *sasl)
    assert ann.json("status", *sasl)["status"] == "well"
    assert "tls" in ann.fails(1, "read", "t").lower()
    assert "TLS handshake" in ann.fails(1, "read", "t", "--ca", certificate, "--kafka", f"127.0.0.1:{plain + 1}")
    assert "offers SCRAM-SHA-256" in ann.fails(1, "read", "t", "--ca", certificate, "--mechanism", "PLAIN")
    assert "DIGEST-MD5" in ann.fails(2, "get", "/a", "--ca", certificate, "--mechanism", "SCRAM-SHA-256")
    ann.variables["ZOOLOG_PASSWORD"] = "wrong"
    assert "authentication failed for ann" in ann.fails(1, "read", "t", "--ca", certificate)
    assert "authentication failed for ann" in ann.fails(1, "get", "/a", *sasl)

    properties = tmp_path / "client.properties"
    properties.write_text(
        f"bootstrap.servers={kafka}\nsecurity.protocol=SASL_SSL\nssl.truststore.location={certificate}\n"
        "sasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required "
        f'username="ann" password="secret";\nzookeeper.connect={zk}\nzookeeper.client.secure=true\n'
        f"zookeeper.ssl.trustStore.location={certificate}\nzookeeper.ssl.keyStore.location={both}\n"
        f"java.security.auth.login.config={jaas}\n")
    by_file = Zoolog(ZOOLOG_COMMAND_CONFIG=str(properties))
    assert by_file("read", "t") == by_file("get", "/a") == "hers\n"

    properties.write_text(
        f"metadata.broker.list={kafka}\r\nsecurity.protocol=sasl_ssl\r\nssl.ca.location={certificate}\r\n"
        "sasl.mechanisms=SCRAM-SHA-256\r\nsasl.username=ann\r\nsasl.password=secret\r\nssl.crl.location=x\r\nlinger.ms=5\r\n",
        encoding="utf-16")
    done = by_file.run("read", "t")
    assert done.stdout == b"hers\n" and b"ssl.crl.location" in done.stderr and b"linger" not in done.stderr
    anonymous = Zoolog(ZOOLOG_ZK=zk)
    assert "a" in anonymous("ls", "--cacert", certificate, "--cert", certificate, "--key", key).split()
    assert "--cert-key" in anonymous.fails(2, "ls", "--ca", certificate, "--cert", certificate)
    assert "--ca" in anonymous.fails(1, "ls", "--tls")


def test_a_frozen_first_address_is_skipped(server):
    # The kernel accepts connections that are never served. The harness gives up long before this --timeout.
    with socket.create_server(("127.0.0.1", 0)) as frozen:
        first = f"127.0.0.1:{frozen.getsockname()[1]}"
        Zoolog()("topic", "list", "--kafka", f"{first},{server.kafka}", "--timeout", 3600)
        assert "brokers" in Zoolog()("ls", "--zk", f"{first},{server.zk}", "--timeout", 3600)
