"""The commands of the release workflow work with only the programs of its container, and install the others themselves.

The PATH has the programs of that image and a substitute for `apt-get`, which adds this host's programs for each package to it.
"""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from packages.test_release import VERSION
from packages.tools import XTASK, needs, run

from harness.paths import ROOT, server_binary

JOBS = yaml.safe_load((ROOT / ".github/workflows/release.yml").read_text())["jobs"]
# The programs of that image that the commands use. Its `python3` cannot create a virtual environment.
IMAGE = "rust:1.95-bookworm"
IN_IMAGE = """
    sh bash id env cat cp mv rm ls ln mkdir chmod touch find grep sed awk sort tr cut xargs uname dirname basename readlink
    expr sha256sum which timeout tar gzip git openssl cc gcc as ld ldd objcopy strip file dpkg dpkg-deb dpkg-query
    cargo rustc rustup
""".split()  # noqa: SIM905
PROGRAMS = {
    "python3-venv": ["python3"], "default-jdk-headless": ["java", "javac", "keytool"], "maven": ["mvn"],
    "rpm": ["rpm", "rpmbuild"], "buildah": ["buildah"], "busybox-static": ["busybox"], "bash-static": ["bash-static"],
}


class Container:
    def __init__(self, directory):
        self.bin, self.requests = directory / "bin", directory / "apt-get.txt"
        self.bin.mkdir()
        self.add(self.bin, IN_IMAGE)
        for package, programs in PROGRAMS.items():
            (directory / package).mkdir()
            self.add(directory / package, programs)
        apt = self.bin / "apt-get"
        apt.write_text(f'#!/bin/sh\necho "$@" >> {self.requests}\n'
                       f'for it; do [ ! -d "{directory}/$it" ] || cp -P "{directory}/$it"/* {self.bin}; done\n')
        apt.chmod(0o755)

    @staticmethod
    def add(directory, programs):
        for program in programs:
            if found := Path(sys.executable).resolve() if program == "python3" else shutil.which(program):
                (directory / program).symlink_to(found)

    def run(self, job, words, *more, user=0):
        """Runs the job's only `cargo xtask` command that contains `words`, with more arguments."""
        assert IMAGE in str(JOBS[job]["container"])
        [line] = [step["run"] for step in JOBS[job]["steps"] if words in step.get("run", "")]
        line = re.sub(r"^ZOOLOG_BIN=\S+ ", "", line).replace("cargo xtask", " ".join(XTASK))
        line = line.replace(" release ", f" release --files {self.bin.with_name('files')} ")
        variables = {"HOME": os.environ["HOME"], "GITHUB_REF_NAME": f"v{VERSION}", "ZOOLOG_BIN": str(server_binary())}
        variables |= {name: value for name, value in os.environ.items() if name.startswith(("CARGO_HOME", "RUSTUP_"))}
        as_user = [] if os.geteuid() == user else [shutil.which("unshare"), f"--map-user={user}"]
        command = [*as_user, self.bin / "sh", "-c", f'{line} "$@"', "sh", *more]
        return subprocess.run(
            command, cwd=ROOT, env={**variables, "PATH": str(self.bin)}, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
            text=True, check=False)


@pytest.fixture
def container(tmp_path):
    return Container(tmp_path)


def test_the_check_needs_no_other_program(container):
    done = container.run("check", "xtask release")
    assert done.returncode == 0 and not container.requests.exists(), done.stdout


def test_the_suite_installs_its_programs_as_root(container):
    done = container.run("build", "xtask compat", "-k", "test_logins")
    assert done.returncode == 0, done.stdout
    assert {"python3-venv", "default-jdk-headless", "maven"} <= set(container.requests.read_text().split())


def test_another_user_gets_all_missing_packages_in_one_command(container):
    done = container.run("build", "xtask compat", user=1000)
    assert done.returncode == 1 and not container.requests.exists(), done.stdout
    assert "sudo apt-get install default-jdk-headless maven python3 python3-venv\n" in done.stdout


@pytest.mark.long
@pytest.mark.timeout(600)
def test_the_build_installs_its_programs(container, tmp_path):
    needs("rpmbuild", "buildah", "busybox", "bash-static", root=True)
    source, program = tmp_path / "main.c", tmp_path / "main"
    source.write_text("int main(void) { return 0; }")
    run("cc", "-static", source, "-o", program)
    done = container.run("build", "xtask release", "--binary", program, "--sql", program)
    assert done.returncode == 0, done.stdout
    assert "buildah" in container.requests.read_text()


def test_a_release_requires_the_soak():
    assert JOBS["soak"]["uses"].endswith("/soak.yml") and {"test", "soak", "build"} <= set(JOBS["publish"]["needs"])
