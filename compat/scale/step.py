"""What a step of a case costs its nodes."""

import resource
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from harness.node import Node

TIMEOUT = 1800.0
IDLE_SECONDS = 10
OPEN_FILES = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
# How many sessions one process has files for.
ROOM = OPEN_FILES - 1000


@dataclass(frozen=True)
class Step:
    """Elapsed seconds, CPU seconds, and the growth of memory since the nodes were empty."""

    name: str
    seconds: float
    processor: float
    mib: float


class Meter:
    """Watches nodes that are empty now."""

    idle_seconds = IDLE_SECONDS

    def __init__(self, nodes: Iterable[Node]) -> None:
        self.nodes = list(nodes)
        self.empty = {node: node.resident_bytes() for node in self.nodes}

    def _processor(self) -> dict[int, float]:
        return {node.process.pid: node.cpu_seconds() for node in self.nodes if node.process}

    def step(self, name: str, *works: Callable[[], object]) -> Step:
        """Does them in turn. A node that they start counts from its start, and one that they end doesn't count."""
        before, begun = self._processor(), time.monotonic()
        for work in works:
            work()
        seconds = time.monotonic() - begun
        processor = sum(now - before.get(process, 0) for process, now in self._processor().items())
        grown = sum(node.resident_bytes() - self.empty[node] for node in self.nodes if node.process)
        return Step(name, seconds, processor, grown / (1 << 20))

    def idle(self) -> Step:
        """An idle period, after the nodes have had time to finish their background work."""
        time.sleep(IDLE_SECONDS / 2)
        return self.step(f"idle for {self.idle_seconds} s", lambda: time.sleep(self.idle_seconds))
