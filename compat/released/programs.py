"""Runs the table of `program_table.py` against a binary, and compares the results of two binaries.

`python -m released.programs BINARY` records the results of the previous release.
"""

import json
import re
import sys
import tempfile
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path
from typing import Any

from harness.node import NodeError
from harness.waiting import wait_until
from released.program_steps import Compare, Outcome, Scenario, Setup, Step
from released.program_table import SCENARIOS
from released.releases import PREVIOUS, RELEASES

RECORDING = Path(__file__).parent / RELEASES[PREVIOUS].directory / "programs.json"
# How long a step or a log message may wait for background work.
WAIT_SECONDS = 50.0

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


def _execute(step: Step, setup: Setup) -> Outcome:
    outcomes = []

    def is_final() -> bool:
        outcomes.append(setup.run(step))
        return not step.repeats or outcomes[-1].code == 0

    with suppress(AssertionError):
        wait_until(is_final, WAIT_SECONDS, every=0.1)
    return outcomes[-1]


def _matching(pattern: str, text: str) -> list[str]:
    return [line for line in text.splitlines() if re.search(pattern, line)]


def _notices(step: Step, outcome: Outcome, setup: Setup) -> dict[str, list[str]]:
    """The lines that match the notice or the log message that a step expects."""
    if step.notice:
        return {"notices": _matching(step.notice, outcome.stderr.decode(errors="replace"))}
    if pattern := step.logged:
        with suppress(AssertionError):
            wait_until(lambda: _matching(pattern, setup.log()), WAIT_SECONDS)
        return {"notices": _matching(pattern, setup.log())}
    return {}


def run_scenario(scenario: Scenario, binary: Path, is_released: bool) -> Results:
    """Starts a node and runs the steps. A node that does not start runs none. The results of a release have no notices."""
    with (
        tempfile.TemporaryDirectory(prefix="zoolog-programs-") as directory,
        closing(Setup(scenario, binary, Path(directory))) as setup,
    ):
        try:
            setup.node.start()
        except NodeError:
            return {f"{scenario.name}: start": {"code": 1, "facts": []}}
        results: Results = {f"{scenario.name}: start": {"code": 0, "facts": []}}
        for step in scenario.steps:
            outcome = _execute(step, setup)
            notices = {} if is_released else _notices(step, outcome, setup)
            results[f"{scenario.name}: {step.text}"] = {
                "code": outcome.code, "facts": facts(outcome.output, step.compare), **notices}
        results[f"{scenario.name}: stop"] = {"code": setup.node.stop(), "facts": []}
    return results


def run(binary: Path, is_released: bool = False) -> Results:
    """The results of the whole table, for a released binary or else for the one under test."""
    return {name: result for scenario in SCENARIOS for name, result in run_scenario(scenario, binary, is_released).items()}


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


def main() -> None:
    """Records a release, one step in each line."""
    (binary,) = sys.argv[1:]
    results = run(Path(binary).resolve(), is_released=True)
    lines = (f"{json.dumps(name)}: {json.dumps(result)}" for name, result in results.items())
    RECORDING.parent.mkdir(exist_ok=True)
    RECORDING.write_text("{\n" + ",\n".join(lines) + "\n}\n", encoding="utf-8")


if __name__ == "__main__":
    main()
