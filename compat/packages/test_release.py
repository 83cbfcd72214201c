"""`cargo xtask release` and the workflows. A script that records its arguments replaces `gh`."""

import json
import os
import platform
import shutil
import subprocess
import tomllib

import pytest
from packages.tools import XTASK, needs, run

from harness.paths import ROOT, TOOLS

VERSION = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
DEBIAN = {"x86_64": "amd64", "aarch64": "arm64"}
MACOS = f"zoolog-{VERSION}-aarch64-macos"


def names(architecture):
    binary = f"zoolog-{VERSION}-{architecture}"
    packages = {f"zoolog_{VERSION}_{DEBIAN[architecture]}.deb", f"zoolog-{VERSION}-1.{architecture}.rpm"}
    sql = f"zoolog-sql-{VERSION}-{architecture}"
    tags = f"py3-none-manylinux_2_17_{architecture}.musllinux_1_1_{architecture}"
    fixtures = {
        f"zoolog-{VERSION}-{tags}.whl", f"zoolog_sql-{VERSION}-{tags}.whl",
        f"zoolog-npm-{VERSION}-{architecture}.tgz", f"zoolog-junit-{VERSION}-{architecture}.jar",
    }
    return {binary + suffix for suffix in ("", ".debug", "-image.tar", ".cdx.json")} | packages | fixtures | {sql}


def release(files, *step, tag=f"v{VERSION}"):
    gh = files.with_name("gh")
    gh.write_text('#!/bin/sh\nprintf "%s\\0" "$@" > "$0.arguments"\n[ "$1" != repo ] || echo https://example.com/r\n')
    gh.chmod(0o755)
    environment = {**os.environ, "PATH": f"{gh.parent}:{os.environ['PATH']}"}
    command = [*XTASK, "release", "--tag", tag, "--files", files, *step]
    return subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, check=False)


@pytest.fixture
def files(tmp_path):
    directory = tmp_path / "files"
    directory.mkdir()
    for name in names("x86_64") | names("aarch64") | {MACOS}:
        (directory / name).write_text(name)
    return directory


def test_actionlint_accepts_the_workflows():
    program = shutil.which("actionlint") or shutil.which(TOOLS / "actionlint/bin/actionlint") or pytest.skip("needs actionlint")
    assert run(program, *(ROOT / ".github/workflows").iterdir()) == ""


def test_publish_uploads_every_file_with_its_checksum_and_can_be_repeated(files):
    for _ in range(2):
        done = release(files, "publish")
        assert done.returncode == 0, done.stderr
    expected = names("x86_64") | names("aarch64") | {MACOS, f"zoolog-{VERSION}.tgz"}
    checked = subprocess.check_output(["sha256sum", "--check", "SHA256SUMS"], cwd=files, text=True)
    assert {line.split(":")[0] for line in checked.splitlines()} == expected
    arguments = files.with_name("gh.arguments").read_text().split("\0")[:-1]
    assert arguments[:4] == ["release", "create", f"v{VERSION}", "--draft"]
    notes, *uploads = arguments[arguments.index("--notes") + 1:]
    assert "](docs/" not in notes
    notes = notes.replace(f"](https://example.com/r/blob/v{VERSION}/", "](")
    assert f"## {VERSION}\n\n{notes}\n\n## " in (ROOT / "CHANGELOG.md").read_text()
    assert set(uploads) == {str(files / name) for name in expected | {"SHA256SUMS"}}


@pytest.mark.parametrize("message", ["are missing", "is empty", "is not a file of release", "needs the tag"])
def test_a_wrong_release_is_not_uploaded(files, message):
    binary = files / f"zoolog-{VERSION}-aarch64"
    if message == "are missing":
        binary.unlink()
    elif message == "is empty":
        binary.write_text("")
    elif message == "is not a file of release":
        (files / "zoolog-0.0.1.tgz").write_text("old")
    done = release(files, "publish", tag="v0.0.1" if message == "needs the tag" else f"v{VERSION}")
    assert done.returncode == 1 and message in done.stderr, done.stderr
    assert not files.with_name("gh.arguments").exists()


@pytest.mark.long
@pytest.mark.timeout(600)
def test_build_writes_the_files_of_this_architecture_from_static_binaries_only(tmp_path):
    # A small program replaces both binaries; test_builds.py tests the static build itself.
    needs("cc", "dpkg-query", root=True)
    files, source, program = tmp_path / "files", tmp_path / "main.c", tmp_path / "main"
    source.write_text("int main(void) { return 0; }")
    run("cc", source, "-o", program)
    assert "is not static" in release(files, "build", "--binary", program, "--sql", program).stderr
    run("cc", "-static", source, "-o", program)
    done = release(files, "build", "--binary", program, "--sql", program)
    assert done.returncode == 0, done.stderr
    assert {path.name for path in files.iterdir()} == names(platform.machine())
    text = next(files.glob("*.cdx.json")).read_text()
    components = {component["name"] for component in json.loads(text)["components"]}
    assert {"tokio", "datafusion", "libc6", "busybox-static"} <= components
    assert not {"proptest", "stateright"} & components and str(ROOT) not in text
