"""The AdminServer's keys for TLS, and the port of the Prometheus provider."""

import http.client
import json
import socket
import ssl
import subprocess

import pytest

from harness.node import NodeError

HTTP = {"admin.enableServer": None, "admin.serverPort": "0", "admin.serverAddress": "127.0.0.1"}


@pytest.fixture(scope="module")
def keys(tmp_path_factory):
    """One file with a key and a CA-signed certificate for this host, and one with the CA's certificate."""
    directory = tmp_path_factory.mktemp("keys")
    new = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    leaf = ["-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE", "-CA", "ca.pem", "-CAkey", "ca.key"]
    for name, more in [("ca", []), ("node", leaf)]:
        files = ["-subj", f"/CN={name}", "-keyout", f"{name}.key", "-out", f"{name}.pem"]
        subprocess.run([*new, *files, *more], cwd=directory, check=True, capture_output=True)
    (directory / "both.pem").write_text((directory / "node.key").read_text() + (directory / "node.pem").read_text())
    return directory / "both.pem", directory / "ca.pem"


def trusting(keys, shows_certificate=False):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(keys[1])
    if shows_certificate:
        context.load_cert_chain(keys[0])
    return context


def get(address, path, context=None, headers=None):
    """Status and body; None if the connection ends without them."""
    secure = context and http.client.HTTPSConnection(address, context=context, timeout=30)
    connection = secure or http.client.HTTPConnection(address, timeout=30)
    try:
        connection.request("GET", path, headers=headers or {})
        response = connection.getresponse()
        return response.status, response.read()
    except (OSError, http.client.HTTPException):
        return None
    finally:
        connection.close()


def test_https_alone_for_those_with_certificates(new_node, keys):
    stores = {"ssl.quorum.keyStore.location": keys[0], "ssl.quorum.trustStore.location": keys[1]}
    node = new_node({**HTTP, **stores, "admin.forceHttps": "true", "admin.needClientAuth": "true"}).start()
    status, text = get(node.http, "/metrics", trusting(keys, shows_certificate=True))
    assert status == 200 and b"\nprocess_max_fds " in text
    assert get(node.http, "/livez", trusting(keys)) is None
    assert get(node.http, "/livez") is None


def test_one_port_takes_both_and_lists_clients_with_tls_apart(new_node, keys):
    listener = {"client.portUnification": "true", "ssl.keyStore.location": keys[0], "ssl.clientAuth": "none"}
    node = new_node({**HTTP, **listener, "ssl.quorum.keyStore.location": keys[0], "admin.portUnification": "true"}).start()
    assert get(node.http, "/livez") == get(node.http, "/livez", trusting(keys)) == (200, b"ok\n")
    host, port = node.zk.split(":")
    # A request for a session of 30 seconds.
    connect = (44).to_bytes(4) + bytes(12) + (30_000).to_bytes(4) + bytes(8) + (16).to_bytes(4) + bytes(16)
    plain = socket.create_connection((host, port))
    secure = trusting(keys).wrap_socket(socket.create_connection((host, port)), server_hostname=host)
    with plain, secure:
        for client in (plain, secure):
            client.sendall(connect)
            assert client.recv(4)
        listed = json.loads(get(node.http, "/commands/connections")[1])
        for field, client in [("connections", plain), ("secure_connections", secure)]:
            assert [one["remote_socket_address"] for one in listed[field]] == [f"{host}:{client.getsockname()[1]}"]


def test_a_node_that_requires_certificates_reveals_no_paths_to_other_hosts(new_node, keys):
    listener = {"secureClientPort": "0", "secureClientPortAddress": "127.0.0.1"}
    stores = {"ssl.keyStore.location": keys[0], "ssl.trustStore.location": keys[1]}
    node = new_node({**HTTP, **listener, **stores, "admin.localhost.trusted": "true"}).start()
    assert get(node.http, "/commands/dump")[0] == 200
    assert get(node.http, "/commands/dump", headers={"X-Forwarded-For": "10.0.0.9"})[0] == 401


def test_https_without_a_key_stops_the_start(new_node):
    with pytest.raises(NodeError, match="ssl.quorum.keyStore.location"):
        new_node({**HTTP, "admin.forceHttps": "true"}).start()


def test_the_port_of_the_prometheus_provider_has_metrics_and_no_console(new_node):
    provider = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"
    place = {"metricsProvider.httpHost": "127.0.0.1", "metricsProvider.httpPort": "0"}
    node = new_node({"metricsProvider.className": provider, **place}).start()
    assert b"\nznode_count " in get(node.http, "/metrics")[1]
    assert get(node.http, "/console/")[0] == 404
