"""`python -m scale`: measures each case at a tenth and at its full size, and writes bench/results/scale.md."""

import argparse
import resource
from collections.abc import Callable, Iterator

from harness import host
from harness.paths import ROOT
from scale import groups, history, partitions, sessions, znodes
from scale.step import OPEN_FILES, Meter, Step

RESULTS = ROOT / "bench" / "results" / "scale.md"
METHOD = """# Scalability benchmarks

Written by `cargo xtask scale`. Each case runs on new nodes at a tenth of its size, and then at its full size. A cell has
both figures. CPU time and memory are summed over all nodes; memory is the increase over
empty nodes. `ratio` divides the second figure by the first: 10 means linear growth. Clients are Python
programs on the same machine, so they often dominate the elapsed time.

Each session uses a file descriptor. If the open file limit is too low, sessions are spread over more nodes.
"""
COLUMNS = ["| step | seconds | CPU-seconds | ratio | MiB | ratio |", "|---|---|---|---|---|---|"]

CASES: dict[str, tuple[str, int, Callable[[int], Iterator[Step]]]] = {
    "sessions": ("sessions", sessions.FULL, sessions.crowd),
    "watches": ("ephemerals of one session, each with a watch", 50_000, sessions.ephemerals),
    "children": ("children of one znode", 1_000_000, znodes.children),
    "znodes": ("znodes of 20 bytes", 10_000_000, znodes.tree),
    "history": ("znodes of 100 bytes, with 1% read as many transactions back", 1_000_000, history.run),
    "groups": ("groups with a member and an offset", 10_000, groups.run),
    "partitions": ("partitions with three replicas on three nodes", 100_000, partitions.run),
}
# The steps that have a performance goal, by case.
GOALS = {
    "znodes": ["restart after kill -9"],
    "sessions": ["closed, half of them with that watch"],
    "partitions": ["created", "a node is killed, until others lead"],
}


def times(tenth: float, full: float, least: float) -> str:
    """Nothing where the smaller figure drowns in noise."""
    return f"{full / tenth:.1f}" if tenth >= least else ""


def row(tenth: Step, full: Step) -> str:
    """One step at both sizes."""
    cells = [
        full.name,
        f"{tenth.seconds:.2f}, {full.seconds:.2f}",
        f"{tenth.processor:.2f}, {full.processor:.2f}",
        times(tenth.processor, full.processor, 0.05),
        f"{tenth.mib:,.0f}, {full.mib:,.0f}",
        times(tenth.mib, full.mib, 3),
    ]
    return f"| {' | '.join(cells)} |"


def measure(case: Callable[[int], Iterator[Step]], size: int, wanted: list[str] | None) -> list[Step]:
    """Prints the steps as they end. With `wanted`, returns only those steps and skips the ones after them."""
    steps = []
    for step in case(size):
        print(f"  {size:,} {step.name}: {step.seconds:.2f} s, {step.processor:.2f} s of CPU, {step.mib:,.0f} MiB", flush=True)
        if not wanted or step.name in wanted:
            steps.append(step)
        if wanted and len(steps) == len(wanted):
            break
    return steps


def main() -> None:
    """The command line."""
    parser = argparse.ArgumentParser(prog="scale", description=__doc__)
    parser.add_argument("--only", action="append", choices=list(CASES), help="just this case; its table replaces the earlier one")
    parser.add_argument("--part", type=int, default=1, help="divides every size, and writes nothing")
    parser.add_argument("--goals", action="store_true", help="only the steps that have a goal, in tables of their own")
    options = parser.parse_args()
    if options.goals:
        Meter.idle_seconds = 0
    resource.setrlimit(resource.RLIMIT_NOFILE, (OPEN_FILES, OPEN_FILES))
    earlier = RESULTS.read_text().split("\n## ")[1:] if RESULTS.exists() else []
    tables = {table.partition("\n")[0]: table for table in earlier}
    for name in options.only or (GOALS if options.goals else CASES):
        what, size, case = CASES[name]
        size //= options.part
        wanted = GOALS.get(name) if options.goals else None
        title = f"{'Goals: ' if wanted else ''}{size:,} {what}"
        print(title, flush=True)
        rows = map(row, measure(case, size // 10, wanted), measure(case, size, wanted))
        tables[title] = "\n".join([title, "", *COLUMNS, *rows, ""])
        if options.part == 1:
            setup = f"Measured with {host.describe()}, {OPEN_FILES:,} open files per process.\n"
            RESULTS.write_text("\n## ".join([f"{METHOD}\n{setup}", *tables.values()]))


if __name__ == "__main__":
    main()
