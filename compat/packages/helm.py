"""Renders the Helm chart."""

import json
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

from harness.paths import ROOT, TOOLS


class RenderError(Exception):
    """Helm rejected the values."""


def program() -> str:
    """The path of Helm. Skips the test if it is missing."""
    return shutil.which("helm") or shutil.which(str(TOOLS / "helm" / "bin" / "helm")) or pytest.skip("needs helm")


def render(*flags: str, **values: Any) -> dict[str, Any]:
    """The objects of the release `shop` in the namespace `data`, by kind and name suffix, such as `Service-nodes`."""
    command = [program(), "template", "shop", str(ROOT / "packaging" / "chart"), "--namespace", "data", "--values", "-", *flags]
    result = subprocess.run(command, input=json.dumps(values), capture_output=True, text=True, check=False)
    if result.returncode != 0:
        raise RenderError(result.stderr)
    objects = filter(None, yaml.safe_load_all(result.stdout))
    return {item["kind"] + item["metadata"]["name"].removeprefix("shop-zoolog"): item for item in objects}


def pod_properties(objects: dict[str, Any], directory: Path, **variables: str) -> Path:
    """Runs the command of a pod up to the start of the node, and returns one file with all its settings."""
    (directory / "zoolog.properties").write_text(objects["ConfigMap"]["data"]["zoolog.properties"])
    script = objects["StatefulSet"]["spec"]["template"]["spec"]["containers"][0]["command"][2].replace("exec zoolog serve", "cat")
    script = script.replace("/tmp/", "./").replace("/etc/zoolog/chart/", "./").replace("/etc/zoolog/", "./")
    variables = {"POD_NAME": "shop-zoolog-2", "HOST": "localhost", "QUORUM_PASSWORD": "password"} | variables
    file = directory / "all.properties"
    file.write_text(subprocess.check_output(["sh", "-c", script], cwd=directory, env=variables, text=True))
    return file
