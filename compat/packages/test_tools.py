"""The image's replacements of Kafka's tools, without a container."""

import os
import subprocess

import pytest
from packages import tool_scripts
from packages.tools import needs, run

from harness import ports
from harness.command import SECONDS, Zoolog, environment
from harness.paths import ROOT, server_binary

SCRIPTS = ROOT / "packaging/image/bin"


@pytest.fixture
def variables(tmp_path):
    (tmp_path / "zoolog").symlink_to(server_binary())
    port = ports.block(2)
    path = f"{tmp_path}:{SCRIPTS}:{os.environ['PATH']}"
    return environment({"PATH": path, "B": f"localhost:{port}", "Z": f"localhost:{port + 1}"})


def broker(variables, directory):
    image = Zoolog(KAFKA_LISTENERS=f"PLAINTEXT://{variables['B']}", KAFKA_LOG_DIRS=str(directory / "data"), **tool_scripts.BROKER)
    port = variables["Z"].partition(":")[2]
    return image.start("serve", "--env", "--override", "admin.enableServer=false", "--override", f"clientPort={port}")


def test_shellcheck_accepts_the_scripts():
    needs("shellcheck")
    assert run("shellcheck", "--external-sources", *SCRIPTS.iterdir()) == ""


def test_the_lines_of_init_scripts(variables, tmp_path):
    def shell(line):
        done = subprocess.run(["bash", "-c", line], env=variables, stdin=subprocess.DEVNULL, capture_output=True, text=True,
                              timeout=SECONDS, check=False)
        assert done.returncode == 0, (line, done.stdout, done.stderr)
        return done.stdout

    with broker(variables, tmp_path) as node:
        node.until("ready")
        tool_scripts.check(shell)


def test_a_tool_waits_for_the_broker(variables, tmp_path):
    command = ["bash", "-x", SCRIPTS / "kafka-topics", "--bootstrap-server", variables["B"], "--create", "--topic", "t"]
    with subprocess.Popen(command, env=variables, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as tool:
        assert any("sleep" in line for line in tool.stderr), "it has failed without waiting"
        with broker(variables, tmp_path):
            assert (tool.communicate(timeout=SECONDS)[0], tool.returncode) == ("Created topic t.\n", 0)
