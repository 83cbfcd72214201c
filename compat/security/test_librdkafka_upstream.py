"""librdkafka's own tests of TLS, authentication and ACLs, against three nodes. FINDINGS.md lists the parts that do not run."""

import contextlib
import shlex

import pytest

from harness import java
from harness.cluster import Cluster
from harness.librdkafka import Runner
from harness.node import KAFKA_LINE, from_environment
from security.authority import PASSWORD, Authority
from security.oauth import Service
from security.relay import distant

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]
PROTOCOLS = ["PLAINTEXT", "SSL", "SASL_SSL"]
# Three nodes that share a host with the tests need more time than librdkafka's tests allow.
PATIENT = {"test.timeout.multiplier": "3"}


@pytest.fixture(scope="module")
def signer(tmp_path_factory):
    authority = Authority(tmp_path_factory.mktemp("authority"))
    authority.sign("client")
    authority.openssl(f"pkey -in client.key -aes256 -passout pass:{PASSWORD} -out locked.key")
    authority.openssl("pkey -in client.key -outform DER -out key.der")
    authority.openssl("x509 -in client.crt -outform DER -out client.der")
    authority.openssl("x509 -in ca.pem -outform DER -out ca.der")
    return authority


@pytest.fixture(scope="module")
def service():
    with contextlib.closing(Service()) as one:
        yield one


@pytest.fixture(scope="module")
def runner():
    return Runner("security", ["0097", "0109", "0115", "0119", "0126", "0133", "0135", "0142"])


@pytest.fixture(scope="module")
def cluster(signer, service, runner):
    if from_environment():
        pytest.skip("needs nodes with settings of their own")
    nodes = Cluster(settings={
        "ssl.keystore.location": signer.sign("node"),
        "ssl.keystore.password": PASSWORD,
        "ssl.truststore.location": signer.file,
        "ssl.client.auth": "requested",
        "sasl.enabled.mechanisms": "PLAIN,OAUTHBEARER",
        "sasl.jaas.config": "org.apache.kafka.common.security.plain.PlainLoginModule required user_ann=secret;",
        "connections.max.reauth.ms": "10000",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found": "true",
        "num.partitions": "4",
        "min.insync.replicas": "1",
        # Reauthentication waits for the requests in flight. On a slow host, those that wait for replicas take too long.
        "default.replication.factor": "1",
        **service.settings(),
    })
    for node in nodes.nodes.values():
        listeners = f"PLAINTEXT://{node.kafka},SSL://127.0.0.1:0,SASL_SSL://127.0.0.1:0"
        node.settings.update({"listeners": listeners, "advertised.listeners": listeners})
    with nodes:
        yield nodes


@pytest.fixture
def upstream(cluster, runner, signer, service, tmp_path):
    """Runs a test through the listener of a protocol."""
    files = {
        "pkcs": "client.p12", "pub_der": "client.der", "pub_pem": "client.crt", "priv_der": "key.der", "priv_pem": "locked.key",
        "ca_der": "ca.der", "all_cas_pem": "ca.pem",
    }
    urls = {"VALID": "token", "EXPIRED_TOKEN": "expired", "INVALID": "forged"}
    environment = {
        **{f"SSL_{name}": str(signer.folder / file) for name, file in files.items()},
        **{f"{name}_OIDC_URL": f"{service.url}/{kind}" for name, kind in urls.items()},
        "SSL_password": PASSWORD, "SSL_client_auth": "requested", "KAFKA_PATH": str(tmp_path),
    }
    script = tmp_path / "bin/kafka-acls.sh"
    script.parent.mkdir()
    script.write_text(f'#!/bin/sh\nexec {shlex.join(java.command("kafka-4.3.1", "org.apache.kafka.tools.AclCommand"))} "$@"\n')
    script.chmod(0o755)

    def run(number, protocol, parts=None, login=None):
        addresses = [line.removeprefix(KAFKA_LINE) for line in cluster.nodes[1].lines if line.startswith(KAFKA_LINE)]
        settings = {**PATIENT, "security.protocol": protocol}
        if protocol != "PLAINTEXT":
            keys = {"ca": "ca.pem", "key": "locked.key", "certificate": "client.crt"}
            settings |= {f"ssl.{key}.location": str(signer.folder / file) for key, file in keys.items()}
            settings["ssl.key.password"] = PASSWORD
        if protocol == "SASL_SSL":
            settings |= login or {"sasl.mechanism": "PLAIN", "sasl.username": "ann", "sasl.password": "secret"}
        # If a server responds before librdkafka first reads, librdkafka reports a rejected certificate as a transport error.
        with distant(addresses[PROTOCOLS.index(protocol)]) as address:
            runner.run(number, {**settings, "bootstrap.servers": address}, tmp_path, environment, parts)

    return run


@pytest.mark.parametrize(("number", "protocol"), [
    ("0097", "SSL"), ("0097", "SASL_SSL"), ("0133", "SSL"), ("0109", "PLAINTEXT"), ("0115", "PLAINTEXT"), ("0119", "PLAINTEXT"),
])
def test_whole(upstream, number, protocol):
    upstream(number, protocol)


@pytest.mark.parametrize(("number", "parts"), [
    ("0135", "do_test:82: set_after_auth_failure"),
    ("0142", "test producer message loss"), ("0142", "test consumer message loss"), ("0142", "test reauth failure with wrong"),
])
def test_parts_with_a_password(upstream, number, parts):
    upstream(number, "SASL_SSL", parts)


# Each part is named in full, because other parts of this test request tokens from cloud services.
@pytest.mark.parametrize("parts", [
    "Test producer and consumer with oidc configuration: client_credentials",
    "Test OAUTHBEARER/OIDC failing with expired JWT",
    "Test OAUTHBEARER/OIDC failing with invalid JWT",
])
def test_parts_with_a_token(upstream, service, parts):
    upstream("0126", "SASL_SSL", parts, service.client())
