"""Runs the table of `program_table.py` against a binary, and compares the results of two binaries.

`python -m released.programs BINARY COMMIT` records the results of a release.
"""

import json
import os
import re
import socket
import subprocess
import sys
import tempfile
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from harness import ports
from harness.command import SECONDS, environment
from harness.node import Node, NodeError
from released.program_table import SCENARIOS, Compare, Scenario, Step
from released.releases import RELEASES, Release

# The exit code or HTTP status of each step, and the facts of its output.
Results = dict[str, dict[str, Any]]


def _fields(value: Any, path: str, with_values: bool) -> Iterator[str]:
    """One fact for each JSON field, with its value or only its type."""
    if isinstance(value, dict):
        for key, field in value.items():
            yield from _fields(field, f"{path}.{key}", with_values)
    elif isinstance(value, list):
        for index, element in enumerate(value):
            yield from _fields(element, f"{path}[{index if with_values else ''}]", with_values)
    elif with_values:
        yield f"{path} = {json.dumps(value)}"
    else:
        # A field that is sometimes null has the same meaning in both cases.
        yield path
        if value is not None:
            yield f"{path}: {'number' if type(value) in (int, float) else type(value).__name__}"


def facts(output: bytes, compare: Compare) -> list[str]:
    """What a program may rely on in an output. A later version may add facts, but must keep these."""
    lines = output.decode(errors="replace").splitlines()
    match compare:
        case Compare.CODE:
            found = []
        case Compare.BYTES:
            found = [repr(output)]
        case Compare.FIELDS:
            found = [fact for line in _documents(output) for fact in _fields(line, "", with_values=False)]
        case Compare.VALUES:
            found = list(_fields(_documents(output), "", with_values=True))
        case Compare.COLUMNS:
            found = [f"{row}.{at}: {cell}" for row, line in enumerate(lines) for at, cell in enumerate(line.split())]
        case Compare.NAMES:
            found = [re.split(r"[:={\t]| (?=\S+$)", line)[0] for line in lines if line and not line.startswith("#")]
    return sorted(set(found))


def _documents(output: bytes) -> list[Any]:
    """One JSON document, or one in each line. Other output counts as one string."""
    for parts in ([output], output.splitlines()):
        try:
            return [json.loads(part) for part in parts]
        except ValueError:
            continue
    return [output.decode(errors="replace")]


def _http(address: str, method: str, path: str, body: str) -> tuple[int, bytes]:
    headers = {"Content-Type": "application/json"}
    request = urllib.request.Request(f"http://{address}{path}", body.encode() or None, headers, method=method)
    try:
        with urllib.request.urlopen(request, timeout=SECONDS) as response:
            return response.status, response.read()
    except urllib.error.HTTPError as error:
        return error.code, error.read()


def _four_letters(address: str, command: str) -> bytes:
    host, port = address.rsplit(":", 1)
    with socket.create_connection((host, int(port)), SECONDS) as connection:
        connection.sendall(command.encode())
        return connection.makefile("rb").read()


def _run_step(step: Step, node: Node, registry: str) -> tuple[int, bytes]:
    zookeeper, kafka, admin = str(node.zk), str(node.kafka), str(node.http)
    first, _, rest = step.text.partition(" ")
    if first in ("GET", "POST", "PUT", "DELETE"):
        target, _, body = rest.partition(" ")
        port, _, path = target.partition(":")
        return _http({"admin": admin, "registry": registry}[port], first, path, body)
    if first == "4lw":
        return 0, _four_letters(zookeeper, rest)
    variables = environment({"ZOOLOG_ZK": zookeeper, "ZOOLOG_KAFKA": kafka, "PATH": f"{node.folder}:{os.environ['PATH']}"})
    done = subprocess.run(
        ["bash", "-e", "-o", "pipefail", "-c", step.text], cwd=node.folder, env=variables, stdin=subprocess.DEVNULL,
        capture_output=True, timeout=SECONDS, check=False)
    return done.returncode, done.stdout


def run_scenario(scenario: Scenario, binary: Path, level: int) -> Results:
    """Starts a node and runs the steps that exist at a cluster level. A node that does not start runs none."""
    if scenario.since > level:
        return {}
    registry = f"127.0.0.1:{ports.block(1)}"
    with tempfile.TemporaryDirectory(prefix="zoolog-programs-") as directory:
        Path(directory, "zoolog").symlink_to(binary)
        settings = {key: value.replace("REGISTRY", registry) for key, value in scenario.settings.items()}
        node = Node(settings, folder=directory, binary=binary)
        try:
            node.start()
        except NodeError:
            return {f"{scenario.name}: start": {"code": 1, "facts": []}}
        results: Results = {f"{scenario.name}: start": {"code": 0, "facts": []}}
        try:
            for step in (step for step in scenario.steps if step.since <= level):
                code, output = _run_step(step, node, registry)
                results[f"{scenario.name}: {step.text}"] = {"code": code, "facts": facts(output, step.compare)}
            results[f"{scenario.name}: stop"] = {"code": node.stop(), "facts": []}
        finally:
            node.close()
    return results


def run(binary: Path, level: int) -> Results:
    """The results of the whole table."""
    return {name: result for scenario in SCENARIOS for name, result in run_scenario(scenario, binary, level).items()}


def differences(released: Results, current: Results) -> dict[str, str]:
    """Describes each step whose code has changed or whose output has lost a fact."""
    found = {}
    for name, old in released.items():
        new = current.get(name)
        if new is None:
            # The failed start of a node is reported instead of each of its steps.
            if f"{name.partition(': ')[0]}: start" not in found:
                found[name] = "the step did not run"
        elif new["code"] != old["code"]:
            found[name] = f"the code was {old['code']} and is {new['code']}"
        elif lost := sorted(set(old["facts"]) - set(new["facts"])):
            found[name] = f"the output lacks {lost[:10]}; new are {sorted(set(new['facts']) - set(old['facts']))[:10]}"
    return found


def recording(release: Release) -> Path:
    """The file with the recorded results of a release."""
    return Path(__file__).parent / release.directory / "programs.json"


def main() -> None:
    """Records a release, one step in each line."""
    binary, commit = sys.argv[1:]
    release = RELEASES[commit]
    results = run(Path(binary).resolve(), release.level)
    lines = (f"{json.dumps(name)}: {json.dumps(result)}" for name, result in results.items())
    recording(release).parent.mkdir(exist_ok=True)
    recording(release).write_text("{\n" + ",\n".join(lines) + "\n}\n", encoding="utf-8")


if __name__ == "__main__":
    main()
