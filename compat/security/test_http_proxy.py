"""Requests to an identity provider follow the proxy and CA variables, and requests to the cluster use no proxy."""

import contextlib
import json
import os
import select
import socket
import socketserver
import threading
import urllib.request
from urllib.parse import urlsplit

import pytest

from harness import ports
from harness.command import Zoolog
from security.authority import Authority
from security.oauth import Service
from security.test_oauth import SETTINGS, list_topics

# This address is not a loopback address, but a connection to it reaches the servers of the test.
REMOTE = "0.0.0.0"
HTTP = {"admin.enableServer": "true", "admin.serverPort": 0, "admin.serverAddress": "127.0.0.1"}


class Forwarder(socketserver.StreamRequestHandler):
    """Records the method of a request, and forwards the connection to the requested port on this host."""

    def handle(self):
        head = b"".join(iter(self.rfile.readline, b"\r\n"))
        method, target, _ = head.decode().split(" ", 2)
        self.server.methods.append(method)
        assert method == "CONNECT"
        with socket.create_connection(("127.0.0.1", urlsplit(f"//{target}").port)) as upstream:
            self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
            peers = {upstream: self.connection, self.connection: upstream}
            while data := (ready := select.select(peers, [], [])[0][0]).recv(65536):
                peers[ready].sendall(data)


@pytest.fixture
def proxied(monkeypatch):
    """Runs a proxy for all processes that the test starts, and returns the methods of its requests."""
    for name in [it for it in os.environ if it.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Forwarder) as proxy:
        proxy.methods, proxy.daemon_threads = [], True
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        for name in ("HTTP_PROXY", "HTTPS_PROXY"):
            monkeypatch.setenv(name, f"http://127.0.0.1:{proxy.server_address[1]}")
        yield proxy.methods
        proxy.shutdown()


@pytest.fixture
def service(tmp_path, monkeypatch):
    """A provider whose CA only `SSL_CERT_FILE` names."""
    authority = Authority(tmp_path)
    (tmp_path / "names").write_text(f"subjectAltName=IP:{REMOTE},IP:127.0.0.1\n")
    monkeypatch.setenv("SSL_CERT_FILE", str(authority.file))
    monkeypatch.delenv("SSL_CERT_DIR", raising=False)
    with contextlib.closing(Service(pem=authority.sign("provider").with_suffix(".pem"))) as one:
        yield one


@pytest.mark.parametrize(("host", "excluded", "count"), [(REMOTE, "", 1), (REMOTE, REMOTE, 0), ("127.0.0.1", "", 0)])
def test_keys_tokens_and_single_sign_on_use_the_proxy(new_node, service, proxied, monkeypatch, tmp_path, host, excluded, count):
    service.url = service.url.replace("127.0.0.1", host)
    monkeypatch.setenv("NO_PROXY", excluded)
    oidc = {"admin.console.oidc.issuer": service.url, "admin.console.oidc.client.id": "console"}
    node = new_node(SETTINGS | HTTP | service.settings() | oidc).start()
    list_topics(node, service.client(), tmp_path)
    assert proxied == ["CONNECT"] * 2 * count
    body = json.dumps({"redirect_uri": f"http://{node.http}/console/"}).encode()
    request = urllib.request.Request(f"http://{node.http}/console/api/oidc/start", body, {"Content-Type": "application/json"})
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60) as response:
        assert json.load(response)["url"].startswith(service.url)
    assert proxied == ["CONNECT"] * 3 * count


def test_ssl_cert_file_replaces_the_cas_of_the_system(new_node, service, monkeypatch, tmp_path):
    node = new_node(SETTINGS | service.settings()).start()
    monkeypatch.setenv("SSL_CERT_FILE", str(Authority(tmp_path / "other", "other").file))
    assert b"not signed by a trusted CA" in list_topics(node, service.client(), tmp_path, code=1).stderr
    error = Zoolog(SSL_CERT_FILE=str(tmp_path / "missing")).fails(2, "topic", "list", "--tls", "--kafka", node.kafka)
    assert "the system has no CA certificate" in error


def test_the_http_ports_of_a_node_are_reached_directly(new_node, proxied, tmp_path):
    port = ports.block(1)
    node = new_node(HTTP | {"schema.registry.listeners": f"http://127.0.0.1:{port}"}).start()
    admin = node.http.replace("127.0.0.1", REMOTE)
    zoolog = Zoolog(ZOOLOG_KAFKA=node.kafka, ZOOLOG_ZK=node.zk, ZOOLOG_ADMIN=admin)
    zoolog("schema", "list", "--schema-registry", f"http://{REMOTE}:{port}")
    zoolog("debug", "bundle", tmp_path / "bundle.json")
    assert f"metrics/http://{admin}" in json.loads((tmp_path / "bundle.json").read_text()) and not proxied
