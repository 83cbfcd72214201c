"""Evaluates the unmodified alert rules with promtool, over scrapes of real nodes."""

import json
import re
import shutil
import subprocess
import tempfile
import time
from collections.abc import Collection, Mapping
from pathlib import Path

from service.monitoring import scrape

from harness.node import Node
from harness.paths import ROOT, TOOLS

RULES = ROOT / "packaging" / "alerts.yml"


def promtool(*arguments: str | Path, stdin: str = "") -> subprocess.CompletedProcess[str]:
    """Runs the tool, whatever its exit code."""
    program = shutil.which("promtool") or TOOLS / "prometheus" / "usr" / "bin" / "promtool"
    return subprocess.run([program, *arguments], input=stdin, capture_output=True, text=True, check=False)


def snapshot(*nodes: Node, frozen: Collection[Node] = ()) -> dict[str, int]:
    """The series that the rules use, with the labels that prometheus.yml adds."""
    used, series = set(re.findall(r'(\w+)\{job="([a-z-]+)"', RULES.read_text())), {}
    for instance, node in enumerate(nodes):
        values = scrape(node) | {"up": 1.0} if node.alive() and node not in frozen else {"up": 0.0}
        for written, value in values.items():
            name, _, labels = written.removesuffix("}").partition("{")
            for job in (job for other, job in used if other == name):
                # promtool's clock starts at 0.
                origin = time.time() if name.endswith("_timestamp_seconds") else 0
                series[f'{name}{{job="{job}",instance="{instance}",{labels}}}'] = int(value - origin)
    return series


def assert_firing(before: Mapping[str, object], after: Mapping[str, object], by: str, matcher: str, expected: list[str]) -> None:
    """Checks the labels `by` of the matching alerts that fire if `before` holds for 20 minutes and `after` for the next 20."""
    def values(state: Mapping[str, object], name: str) -> str:
        return f"{state[name]}x20" if name in state else "stale _x20"

    series = [{"series": name, "values": f"{values(before, name)} {values(after, name)}"} for name in {*before, *after}]
    query = {
        "expr": f'group by ({by}) (last_over_time(ALERTS{{alertstate="firing",{matcher}}}[20m]))',
        "eval_time": "41m",
        "exp_samples": [{"labels": f"{{{labels}}}", "value": 1} for labels in expected],
    }
    test = {"interval": "1m", "input_series": series, "promql_expr_test": [query]}
    with tempfile.TemporaryDirectory() as directory:
        path = Path(directory, "test.yml")
        path.write_text(json.dumps({"rule_files": [str(RULES)], "tests": [test]}))
        result = promtool("test", "rules", path)
    assert result.returncode == 0, result.stdout + result.stderr
