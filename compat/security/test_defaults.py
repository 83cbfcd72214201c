"""The access matrix of the default configurations in docs/operating/security.md."""

import json
import subprocess
import sys

import pytest
from packages.helm import pod_properties, render

from harness.paths import ROOT
from security.rolling import plain

TABLE = (ROOT / "docs/operating/security.md").read_text().split("### Default configurations")[1].split("\n### ")[0]
HEAD, _, *ROWS = ([cell.strip() for cell in line.strip("|").split("|")] for line in TABLE.splitlines() if line.startswith("|"))
SASL = plain("SASL_PLAINTEXT", "admin", "admin") | {
    "clientPort": 2181, "listeners": "SASL_PLAINTEXT://:9092", "inter.broker.listener.name": "SASL_PLAINTEXT",
}


def overrides(settings):
    return [f"--override={key}={value}" for key, value in settings.items()]


def observe(directory, arguments):
    """The rows that hold for `zoolog serve` with these arguments. It needs the default ports, so it gets a network of its own."""
    command = ["unshare", "--map-root-user", "--net", sys.executable, "-m", "security.exposure", directory, *arguments]
    done = subprocess.run(command, cwd=ROOT / "compat", capture_output=True, text=True, timeout=200, check=False)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def zoo_cfg(directory):
    (directory / "zoo.cfg").write_text(f"tickTime=2000\ndataDir={directory / 'data'}\nclientPort=2181\n")
    return [directory / "zoo.cfg"]


def chart(directory):
    file = pod_properties(render(replicas=1), directory, POD_NAME="shop-zoolog-0")
    return [file, *overrides({"log.dirs": directory / "data", "controller.quorum.voters": "0@localhost:9093"})]


COLUMNS = {
    "No settings": lambda _: [],
    "One unrelated setting": lambda _: overrides({"num.partitions": 3}),
    "Plain zoo.cfg": zoo_cfg,
    "SASL without an authorizer": lambda _: overrides(SASL),
    "Chart's defaults": chart,
}


@pytest.mark.parametrize("column", HEAD[1:])
def test_a_column_of_the_matrix(column, tmp_path):
    expected = {row[0]: {"yes": True, "no": False}[row[HEAD.index(column)]] for row in ROWS}
    assert observe(tmp_path, COLUMNS[column](tmp_path)) == expected


def test_every_probe_succeeds_where_the_configuration_allows_it(tmp_path):
    settings = {
        "clientPort": 2181, "listeners": "PLAINTEXT://:9092", "admin.serverPort": 8080, "skipACL": "yes",
        "node.id": 1, "controller.quorum.voters": "1@localhost:9092",
    }
    assert observe(tmp_path, overrides(settings)) == {row[0]: True for row in ROWS}
