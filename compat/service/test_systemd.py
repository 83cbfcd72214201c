"""A node's notifications to systemd."""

import re
import shlex
import socket
import subprocess

import pytest

from harness.paths import ROOT, server_binary


@pytest.mark.parametrize("is_abstract", [False, True])
def test_a_node_reports_that_it_is_ready_alive_and_stopping(new_node, monkeypatch, tmp_path, name, is_abstract):
    place = f"@{name}" if is_abstract else str(tmp_path / "notify")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(place.replace("@", "\0"))
        systemd.settimeout(60)
        monkeypatch.setenv("NOTIFY_SOCKET", place)
        monkeypatch.setenv("WATCHDOG_USEC", "1000000")
        node = new_node().launch()
        assert systemd.recv(999).startswith(b"STATUS=starting")
        assert [systemd.recv(999) for _ in range(3)] == [b"READY=1\nSTATUS=serving, leader", b"WATCHDOG=1", b"WATCHDOG=1"]
        node.process.terminate()
        while (output := systemd.recv(999)) == b"WATCHDOG=1":
            pass
        assert output == b"STOPPING=1\nSTATUS=stopping"
        assert node.process.wait(60) == 0


def test_the_unit_restarts_after_a_port_conflict_but_not_after_an_invalid_configuration(tmp_path):
    unit = dict(re.findall(r"^(\w+)=(.*)$", (ROOT / "packaging/system/zoolog.service").read_text(), re.MULTILINE))
    command = shlex.split(unit["ExecStart"].replace("/usr/bin/zoolog", str(server_binary())).replace("/etc/zoolog", "."))
    with socket.create_server(("127.0.0.1", 0)) as taken:
        common = "log.dirs=data\nclientPortAddress=127.0.0.1\nlisteners=PLAINTEXT://127.0.0.1:0\nadmin.enableServer=false\n"
        for port, code in [("none", int(unit["RestartPreventExitStatus"])), (taken.getsockname()[1], 1)]:
            (tmp_path / "zoolog.properties").write_text(f"{common}clientPort={port}\n")
            assert subprocess.run(command, cwd=tmp_path, timeout=120, check=False).returncode == code
