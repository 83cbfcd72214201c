"""What a node tells systemd."""

import socket

import pytest


@pytest.mark.parametrize("is_abstract", [False, True])
def test_a_node_says_that_it_is_ready_works_and_stops(new_node, monkeypatch, tmp_path, name, is_abstract):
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
        while (said := systemd.recv(999)) == b"WATCHDOG=1":
            pass
        assert said == b"STOPPING=1\nSTATUS=stopping"
        assert node.process.wait(60) == 0
