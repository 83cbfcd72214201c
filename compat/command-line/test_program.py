"""Interactive use: help, completions, the log, and a start without arguments."""

import json
import re
import socket
import subprocess
import sys

import pytest

from harness import ports
from harness.command import Person, Running, Zoolog, environment
from harness.paths import ROOT, server_binary
from harness.waiting import wait_until

# A node without arguments binds 2181 and 9092, so it gets a private network namespace.
OWN_NETWORK = (
    "unshare", "--map-root-user", "--net", sys.executable, "-c",
    f"import os, sys; sys.path.insert(0, {str(ROOT / 'compat')!r}); from manual.__main__ import raise_loopback; "
    "raise_loopback(); os.execv(sys.argv[1], sys.argv[1:])")


def test_every_help_fits_into_80_columns():
    zoolog, waiting, seen = Zoolog(COLUMNS="80"), [[]], 0
    while waiting:
        words = waiting.pop()
        text = zoolog(*words, "--help")
        # clap never breaks the line of usage.
        lines = [line for line in (text + zoolog(*words, "-h")).splitlines() if not line.startswith("Usage:")]
        assert [line for line in lines if len(line) > 80] == [], words
        first, last = ("Commands:\n", "\n\n") if words else ("Run:\n", "Options:\n")
        listed = text.partition(first)[2].partition(last)[0]
        waiting += [[*words, name] for name in re.findall(r"^  ([\w-]+)", listed, re.MULTILINE) if name != "help"]
        seen += 1
    assert seen > 30


def test_bash_completes_and_the_manual_has_every_command():
    script = Zoolog()("completions", "bash")
    script += "\nCOMP_WORDS=(zoolog topic cr); COMP_CWORD=2; _zoolog zoolog cr topic; echo $COMPREPLY"
    assert subprocess.run(["bash"], input=script, capture_output=True, text=True, check=True).stdout == "create\n"
    manual = Zoolog()("completions", "man")
    assert all(f"zoolog {words}" in manual for words in ("serve", "read", "group seek", "config check"))


def test_a_configuration_is_checked_and_nothing_is_started(tmp_path):
    file = tmp_path / "zoo.cfg"
    file.write_text(f"dataDir={tmp_path / 'data'}\ntickTim=1\n")
    assert "zoo.cfg:2" in Zoolog().json("config", "check", file)["warnings"][0]
    refused = Zoolog().run("config", "check", file, "--override", "clientPort=x", "-o", "json", code=1)
    assert "clientPort" in json.loads(refused.stdout)["errors"][0]
    assert not (tmp_path / "data").exists()


def test_a_mistyped_level_is_rejected(tmp_path):
    assert "debg is neither a log level" in Zoolog().fails(2, "serve", "--log-level", "debg", tmp_path / "never-read")


def test_a_user_is_prompted_before_a_node_starts_in_a_new_directory(tmp_path):
    for response in ("\n", "y\n", None):
        with Person(Zoolog(), directory=tmp_path, before=OWN_NETWORK) as person:
            if response:
                assert "Usage" in person.sees("[y/N]") and not (tmp_path / "zoolog-data").exists()
                person.types(response)
            if response != "\n":
                person.sees("\nready")
                person.types("\x03")
            assert person.code() == (2 if response == "\n" else 0)


def test_cargo_run_and_scripts_start_a_node_without_a_question(tmp_path):
    (tmp_path / "cargo").mkdir()
    with Person(Zoolog(CARGO_PKG_NAME="zoolog"), directory=tmp_path / "cargo", before=OWN_NETWORK) as person:
        assert "kafka listening on 127.0.0.1:9092" in person.sees("\nready")
    with Running(["env", "-C", str(tmp_path), *OWN_NETWORK, str(server_binary())], environment({})) as script:
        assert f"data in {tmp_path / 'zoolog-data'}" in script.until("ready")


@pytest.mark.parametrize(("variables", "has_colour"), [({}, True), ({"NO_COLOR": "1"}, False)])
def test_the_log_is_for_people(new_node, variables, has_colour):
    with Person(Zoolog(**variables), "serve", *new_node().arguments()) as person:
        assert ("\x1b[" in person.sees("\nready")) == has_colour


def test_a_development_cluster_prints_and_logs_readable_output(tmp_path):
    first = ports.block(4)
    words = ["dev", "--nodes", 2, "--dir", tmp_path, "--zookeeper-port", first, "--kafka-port", first + 2]
    with Person(Zoolog(NO_COLOR="1"), *words) as person:
        message = person.sees("\nready")
        person.types("\x03")
        assert person.code() == 0
    assert re.search(r"leader=\d", message) and not re.search(r"Some\(|=None", message), message
    assert f"PLAINTEXT://localhost:{first + 2}\n" in (tmp_path / "node1.properties").read_text()


@pytest.mark.parametrize(("sent", "message"), [
    (b"GET / HTTP/1.1\r\n\r\n", "an HTTP request"), (b"\x16\x03\x01\x02\x00", "a TLS handshake"),
    (b"ruok", "a four-letter command"),
])
def test_another_protocol_at_the_kafka_port_is_named(node, sent, message):
    host, port = node.kafka.split(":")
    with socket.create_connection((host, int(port))) as connection:
        connection.sendall(sent)
        wait_until(lambda: message in node.said(), what=message)
