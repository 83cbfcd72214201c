"""The files of `zoolog init`, and the runbooks on the cluster that they describe. test_pages.py runs the page itself."""

import subprocess
import sys

import pytest

from harness.command import Zoolog
from harness.node import from_environment

HOSTS = ["zoo1.example", "192.0.2.2", "2001:db8::3"]


@pytest.fixture
def zoolog(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return Zoolog(XDG_CONFIG_HOME=str(tmp_path / "profiles"))


def contents(directory):
    return {str(path.relative_to(directory)): path.read_bytes() for path in directory.rglob("*") if path.is_file()}


def verify(node, *flags):
    command = ["openssl", "verify", "-x509_strict", "-CAfile", "prod/ca.pem", *flags, f"prod/{node}/node.pem"]
    return subprocess.run(command, check=False).returncode == 0


def test_the_files_for_real_hosts_are_valid_and_keep_their_secrets(zoolog, tmp_path):
    directory = tmp_path / "prod"
    zoolog("init", "prod", *HOSTS, "--config-dir", directory / "node1", "--data-dir", tmp_path / "data")
    assert "valid" in zoolog("config", "check", "prod/node1/zoolog.properties")
    assert verify("node1", "-verify_hostname", HOSTS[0]) and not verify("node2", "-verify_hostname", HOSTS[0])
    assert verify("node2", "-verify_ip", HOSTS[1]) and verify("node3", "-verify_ip", HOSTS[2])
    assert zoolog.json("profile", "show", "prod")["kafka"] == "zoo1.example:9092,192.0.2.2:9092,[2001:db8::3]:9092"
    password = (directory / "admin.password").read_bytes().strip()
    for name, content in contents(tmp_path).items():
        if password in content or b"PRIVATE KEY" in content:
            assert name.startswith("prod/") and (tmp_path / name).stat().st_mode & 0o077 == 0, name


def test_a_second_run_adds_a_node_or_a_certificate_and_changes_nothing_else(zoolog, tmp_path):
    zoolog("init", "prod", *HOSTS)
    before = contents(tmp_path)
    assert "were kept" in zoolog("init", "prod", *HOSTS)
    assert "the same hosts in the same order" in zoolog.fails(1, "init", "prod", *reversed(HOSTS))
    assert contents(tmp_path) == before
    (tmp_path / "prod/node2/node.pem").unlink()
    assert "Wrote 5 files" in zoolog("init", "prod", *HOSTS, "zoo4.example")
    after = contents(tmp_path)
    assert [name for name in before if after[name] != before[name]] == ["prod/node2/node.pem"]
    assert verify("node2") and verify("node4") and after["prod/node4/jaas.conf"] == before["prod/node1/jaas.conf"]
    (tmp_path / "prod/ca.key").unlink()
    assert "ca.key is missing" in zoolog.fails(1, "init", "prod", *HOSTS)


@pytest.mark.parametrize(("words", "code", "message"), [
    ("zoo1.example zoo2.example zoo3.example", 2, "a name for the cluster"),
    ("zoo1 zoo2 zoo3", 2, "a name for the cluster"),
    ("prod a b localhost", 2, "cannot reach localhost"),
    ("prod a b a", 2, "listed twice"),
    ("prod a:9092", 2, "without a port"),
    ("prod 0.0.0.0", 2, "one host"),
    ("taken a", 1, "the profile taken exists"),
])
def test_a_mistake_writes_nothing(zoolog, tmp_path, words, code, message):
    zoolog("profile", "set", "taken", "--kafka", "localhost:1")
    before = contents(tmp_path)
    assert message in zoolog.fails(code, "init", *words.split())
    assert contents(tmp_path) == before


@pytest.mark.long
@pytest.mark.timeout(900)
def test_each_runbook_works_on_three_secured_nodes_under_load():
    if from_environment():
        pytest.skip("starts its own nodes")
    done = subprocess.run(
        ["unshare", "--map-root-user", "--net", "--mount", sys.executable, "-m", "manual.runbooks"],
        stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=880, check=False)
    assert done.returncode == 0, done.stdout[-10_000:]
