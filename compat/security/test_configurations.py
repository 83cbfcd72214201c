"""Secured configurations of Apache's servers: what starts, and what the checks report before a migration."""

import json
import socket
import ssl
from collections.abc import Callable, Mapping
from pathlib import Path
from urllib.request import urlopen

import pytest

from harness import ports
from harness.node import Node
from harness.waiting import wait_until
from moving.servers import snapshot_of, zoolog
from security.authority import Authority

WAIT = 60
NewNode = Callable[[Mapping[str, object]], Node]


def quorum(authority: Authority) -> dict[str, object]:
    """Three servers that share a certificate for the name of their service."""
    (authority.folder / "names").write_text("subjectAltName=DNS:zookeeper.example\n")
    authority.sign("service")
    first = ports.block(6)
    return {
        **{f"server.{one + 1}": f"127.0.0.1:{first + one}:{first + 3 + one}" for one in range(3)},
        "node.id": 1,
        "sslQuorum": "true",
        "ssl.quorum.keyStore.location": authority.folder / "service.pem",
        "ssl.quorum.trustStore.location": authority.file,
    }


def write(file: Path, settings: Mapping[str, object]) -> Path:
    file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return file


def test_both_checks_report_what_stops_a_start(authority: Authority, tmp_path: Path) -> None:
    data = tmp_path / "data"
    (data / "version-2").mkdir(parents=True)
    (data / "version-2/snapshot.0").write_bytes(snapshot_of({"": None, "/app": "x"}))
    unverified = {"ssl.quorum.hostnameVerification": "false"}
    ensemble, key = quorum(authority) | unverified, authority.folder / "service.pem"
    local = {"dataDir": data, "clientPort": 0, "clientPortAddress": "127.0.0.1", "listeners": "", "admin.enableServer": "false"}
    secure = {"secureClientPort": 0, "secureClientPortAddress": "127.0.0.1", "ssl.keyStore.location": key}
    tls = {"listeners": "SSL://127.0.0.1:0", "inter.broker.listener.name": "SSL"}
    sasl = {"listeners": "SASL_PLAINTEXT://127.0.0.1:0", "inter.broker.listener.name": "SASL_PLAINTEXT"}
    cbc = "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256"
    cases: list[tuple[Mapping[str, object], str]] = [
        (secure, "ssl.trustStore.location: "),
        ({**secure, "ssl.ciphersuites": cbc}, "ssl.ciphersuites: "),
        ({**ensemble, "ssl.quorum.ciphersuites": cbc}, "ssl.quorum.ciphersuites: "),
        ({**ensemble, "ssl.quorum.keyStore.location": tmp_path / "missing"}, "ssl.quorum.keyStore.location: "),
        # CVE-2026-59969: ZooKeeper 3.9.5 starts, and verifies no host names.
        ({key: value for key, value in ensemble.items() if key not in unverified}, "ssl.quorum.hostnameVerification=false"),
        ({**ensemble, "ssl.quorum.hostnameVerification": "true"}, "zookeeper.example"),
        ({**tls, "listener.name.ssl.ssl.cipher.suites": cbc}, "listener.name.ssl.ssl.cipher.suites: "),
        ({**sasl, "sasl.enabled.mechanisms": "OAUTHBEARER"}, "jwks.endpoint.url"),
    ]
    file = write(tmp_path / "zoo.cfg", {**local, **ensemble})
    done = zoolog("import", "--check", file)
    assert done.returncode == 0 and "ZooKeeper's data" in done.stdout, done
    for settings, reason in cases:
        write(file, {**local, **settings})
        for command in (["config", "check"], ["import", "--check"], ["serve"]):
            done = zoolog(*command, file)
            assert done.returncode == 1 and reason in done.stderr, done
    assert [path.name for path in data.iterdir()] == ["version-2"]


def test_config_check_returns_the_warnings_of_a_start(authority: Authority, tmp_path: Path) -> None:
    authority.sign("node")
    keys = tmp_path / "keys.json"
    keys.write_text(json.dumps({"keys": [{"kty": "RSA", "n": "AQAB", "e": "AQAB"}]}))
    file = write(tmp_path / "server.properties", {
        "node.id": 1,
        "controller.quorum.voters": "1@127.0.0.2:9093,2@127.0.0.3:9093",
        "listeners": "SASL_PLAINTEXT://127.0.0.2:9092,SSL://127.0.0.2:9093",
        "inter.broker.listener.name": "SSL",
        "ssl.keystore.location": authority.folder / "node.pem",
        "ssl.truststore.location": Authority(tmp_path / "other", "other").file,
        "sasl.enabled.mechanisms": "OAUTHBEARER",
        "sasl.oauthbearer.jwks.endpoint.url": f"file:{keys}",
    })
    verdict = json.loads(zoolog("config", "check", file, "-o", "json").stdout)
    assert verdict["errors"] == []
    for part in ("expected.audience", "expected.issuer", "trusted CA", "not valid for name"):
        assert any(part in warning for warning in verdict["warnings"]), verdict


def test_an_ensemble_with_a_service_certificate_elects_a_leader(new_node: NewNode, authority: Authority) -> None:
    settings = quorum(authority) | {"admin.enableServer": "true", "admin.serverAddress": "127.0.0.1", "admin.serverPort": 0}
    settings["ssl.quorum.hostnameVerification"] = "false"
    nodes = [new_node(settings | {"node.id": number}).launch() for number in (1, 2, 3)]
    for node in nodes:
        node.wait_ready(WAIT)

    def state(node: Node) -> dict[str, object]:
        with urlopen(f"http://{node.http}/commands/zabstate", timeout=WAIT) as response:
            return dict(json.load(response))

    wait_until(lambda: [state(node).get("is_leader") for node in nodes].count(True) == 1, WAIT)
    wait_until(lambda: [state(node).get("myid") for node in nodes] == [1, 2, 3], WAIT)


@pytest.mark.parametrize(("options", "reason"), [
    ("-newkey rsa:1024 -CA ca.pem -CAkey ca.key", "1024-bit RSA"),
    ("-newkey rsa:2048 -sha1 -CA ca.pem -CAkey ca.key", "SHA-1"),
    ("-newkey rsa:2048 -CA ann.crt -CAkey ann.key", "CA:TRUE"),
], ids=["short-key", "sha1", "signed-by-a-client"])
def test_a_rejected_certificate_is_explained(new_node: NewNode, authority: Authority, options: str, reason: str) -> None:
    directory = authority.folder
    authority.sign("node")
    authority.sign("ann")
    authority.openssl(f"req -x509 {options} -nodes -keyout client.key -out client.crt -subj /CN=admin")
    (directory / "trusted.pem").write_text(authority.file.read_text() + (directory / "ann.crt").read_text())
    stores = {"ssl.keyStore.location": directory / "node.pem", "ssl.trustStore.location": directory / "trusted.pem"}
    node = new_node({"client.portUnification": "true", **stores}).start()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    context.set_ciphers("DEFAULT:@SECLEVEL=0")
    context.load_verify_locations(authority.file)
    context.load_cert_chain(directory / "client.crt", directory / "client.key")
    host, port = node.zk.rsplit(":", 1)
    with socket.create_connection((host, int(port)), WAIT) as plain, pytest.raises((ssl.SSLError, ConnectionError)):
        context.wrap_socket(plain, server_hostname=host).close()
    parts = ("WARN", "ssl.trustStore.location", reason)
    assert any(all(part in line for part in parts) for line in node.said().splitlines()), node.said()
