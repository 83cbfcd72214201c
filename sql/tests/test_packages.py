"""Packages install `zoolog-sql` where `zoolog` finds it."""

import sys

import pytest
from packages.tools import XTASK, needs, package, run
from querying import User

from harness.paths import server_binary


def check_runs_a_query(binary, node):
    assert User(binary, node.kafka, node.zk)("SELECT count(*) > 0 AS has_changes FROM __znodes") == [{"has_changes": True}]


def test_the_deb_runs_a_query(program, node, tmp_path):
    needs("dpkg-deb", "objcopy")
    run("dpkg-deb", "--extract", package("deb", tmp_path, program), tmp_path / "root")
    check_runs_a_query(tmp_path / "root/usr/bin/zoolog", node)


@pytest.mark.long
def test_the_rpm_runs_a_query(program, node, tmp_path):
    needs("rpm", "rpmbuild", "objcopy", root=True)
    rpm = package("rpm", tmp_path, program)
    run("rpm", "--root", tmp_path / "root", "--dbpath", "/var/lib/rpm", "--install", "--nodeps", "--noscripts", rpm)
    check_runs_a_query(tmp_path / "root/usr/bin/zoolog", node)


@pytest.mark.long
def test_the_extra_of_the_wheel_runs_a_query(program, node, tmp_path):
    needs("objcopy")
    words = ["package", "wheel", "--binary", server_binary(), f"--sql={program.with_name('zoolog-sql')}", "--into", tmp_path]
    wheel, venv = run(*XTASK, *words, "--no-compression").splitlines()[-1], tmp_path / "venv"
    run(sys.executable, "-m", "venv", "--without-pip", venv)
    install = [sys.executable, "-m", "pip", "--python", venv, "install", "--no-index", "--find-links", tmp_path]
    run(*install, wheel)
    assert not (venv / "bin/zoolog-sql").exists()
    run(*install, f"{wheel}[sql]")
    check_runs_a_query(venv / "bin/zoolog", node)
