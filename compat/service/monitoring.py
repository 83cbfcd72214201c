"""Reads a node's HTTP port, and creates the certificate for tests of its metrics."""

import http.client
import re
import subprocess
from pathlib import Path

from harness.node import Node

HTTP = {"admin.enableServer": None, "admin.serverPort": "0", "admin.serverAddress": "127.0.0.1"}


def get(node: Node, path: str, **headers: str) -> tuple[int, str]:
    """The status and body of a response."""
    connection = http.client.HTTPConnection(str(node.http), timeout=30)
    try:
        connection.request("GET", path, headers=headers)
        response = connection.getresponse()
        return response.status, response.read().decode()
    finally:
        connection.close()


def scrape(node: Node) -> dict[str, float]:
    """The value of each series, by its name and labels as written."""
    return {series: float(value) for series, value in re.findall(r"^(\w.*) (\S+)$", get(node, "/metrics")[1], re.MULTILINE)}


def key_store(path: Path, days: int) -> Path:
    """Writes a key and a self-signed certificate for CN=node."""
    key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", "-"]
    command = ["openssl", "req", "-x509", *key, "-subj", "/CN=node", "-days", str(days)]
    path.write_bytes(subprocess.run(command, check=True, capture_output=True).stdout)
    return path
