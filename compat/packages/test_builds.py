"""What takes a release build of its own."""

from pathlib import Path

import pytest
from packages.tools import run

from harness.node import Node
from harness.paths import ROOT

pytestmark = [pytest.mark.long, pytest.mark.timeout(3600)]


def check_serves(binary):
    with Node(binary=binary) as node:
        # By name, which a static program has to look up by itself.
        run(binary, "status", "--zk", node.zk.replace("127.0.0.1", "localhost"), "--kafka", node.kafka)


def test_the_static_binary_needs_no_library(tmp_path):
    binary = Path(run("cargo", "xtask", "package", "binary", "--no-sql", "--into", tmp_path).splitlines()[-1])
    assert "NEEDED" not in run("objdump", "--private-headers", binary)
    assert "zoolog::main" in run("nm", "--demangle", f"{binary}.debug")
    check_serves(binary)


def test_cargo_installs_it_from_git(tmp_path):
    run("cargo", "install", "--locked", "--git", ROOT.as_uri(), "--root", tmp_path, "zoolog")
    check_serves(tmp_path / "bin/zoolog")
