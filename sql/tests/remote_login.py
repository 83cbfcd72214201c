"""Logs in through an address that is not loopback. test_postgresql.py runs this in a private network namespace."""

import fcntl
import socket
import struct
import sys
from pathlib import Path

import psycopg
from manual.__main__ import raise_loopback
from querying import SMALL, postgresql_port
from test_interfaces import LOGINS

from harness.node import Node
from security.authority import PASSWORD, Authority

ADDRESS = "192.0.2.1"
SET_ADDRESS = 0x8916


def main(program: Path, directory: Path) -> None:
    """Prints the outcome of a login with each `sslmode`."""
    raise_loopback()
    with socket.socket() as one:
        fcntl.ioctl(one, SET_ADDRESS, struct.pack("16sH2x4s16x", b"lo:1", socket.AF_INET, socket.inet_aton(ADDRESS)))
    tls = {"ssl.keystore.location": Authority(directory).sign("node"), "ssl.keystore.password": PASSWORD}
    with Node(SMALL | LOGINS | tls | {"sql.listener": f"{ADDRESS}:0"}, binary=program) as node:
        for mode in ["disable", "require"]:
            try:
                psycopg.connect(host=ADDRESS, port=postgresql_port(node), user="ann", password="a", sslmode=mode).close()
                print(mode, "accepted")
            except psycopg.OperationalError as error:
                print(
                    mode,
                    str(error).rpartition("FATAL:")[2].strip(),
                    f"(password sent: {error.pgconn and error.pgconn.used_password})",
                )


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
