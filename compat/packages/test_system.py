"""The deb and the rpm, each installed into a root of its own."""

import gzip
import shutil
import subprocess

import pytest
from packages.tools import needs, package, run

from harness.node import Node

CONFIGURATION = "etc/zoolog/zoolog.properties"


@pytest.fixture
def root(tmp_path):
    """An empty system."""
    root = tmp_path / "root"
    for name in ("etc/passwd", "etc/group", "etc/shadow", "etc/gshadow", "var/lib/dpkg/status"):
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).touch()
    return root


def check_installed(root):
    binary = root / "usr/bin/zoolog"
    sections = run("objdump", "--section-headers", binary)
    assert ".gnu_debuglink" in sections and ".debug_info" not in sections and ".debug_line" not in sections
    assert b"zoolog topic create" in gzip.decompress((root / "usr/share/man/man1/zoolog.1.gz").read_bytes())
    run("bash", "-n", root / "usr/share/bash-completion/completions/zoolog")
    report = run(binary, "config", "check", root / CONFIGURATION, "-o", "json")
    assert report.startswith('{"errors":[],"warnings":[],') and report.count("local only") == 3
    with Node(binary=binary, files=[root / CONFIGURATION]) as node:
        run(binary, "status", "--zk", node.zk, "--kafka", node.kafka)


def test_the_deb_is_installed_upgraded_and_purged(root, tmp_path):
    needs("dpkg", "useradd", "objcopy", root=True)
    deb = package("deb", tmp_path)
    dpkg = ["dpkg", f"--root={root}", f"--log={tmp_path / 'log'}", "--force-depends", "--force-script-chrootless"]
    run(*dpkg, "--install", deb)
    check_installed(root)
    user = int((root / "etc/passwd").read_text().split(":")[2])
    data = (root / "var/lib/zoolog").stat()
    assert (data.st_uid, data.st_mode & 0o777) == (user, 0o750) and user != 0
    if shutil.which("systemd-analyze"):
        (root / "bin").mkdir(exist_ok=True)
        shutil.copy("/bin/sh", root / "bin")
        verified = subprocess.run(
            ["systemd-analyze", "verify", f"--root={root}", "--man=no", "--recursive-errors=no",
             root / "usr/lib/systemd/system/zoolog.service"], capture_output=True, text=True, check=False)
        assert (verified.returncode, verified.stderr) == (0, "")
    (root / CONFIGURATION).write_text("node.id=7\n")
    (root / "var/lib/zoolog/data").touch()
    run(*dpkg, "--install", deb)
    assert (root / CONFIGURATION).read_text() == "node.id=7\n"
    run(*dpkg, "--purge", "zoolog")
    assert (root / "var/lib/zoolog/data").exists() and not (root / "usr/bin/zoolog").exists()


@pytest.mark.long
def test_the_rpm_is_installed(root, tmp_path):
    needs("rpm", "rpmbuild", root=True)
    rpm = package("rpm", tmp_path)
    # The root has no shell for the script, which is the deb's.
    run("rpm", "--root", root, "--dbpath", "/var/lib/rpm", "--install", "--nodeps", "--noscripts", rpm)
    check_installed(root)
    assert run("rpm", "--query", "--package", "--configfiles", rpm).split() == [f"/{CONFIGURATION}"]
    assert "useradd" in run("rpm", "--query", "--package", "--scripts", rpm)
