"""Measures the longest pause in writes during a migration, side by side with a rolling restart of Apache ZooKeeper.

`cargo xtask migration-pause [ZNODES ...]` prints a table, and exits with 1 if the replacement or the rollback pauses more
than twice as long as the restart. One client per server writes continuously; during a pause no write is acknowledged.
"""

import argparse
import contextlib
import itertools
import logging
import socket
import statistics
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException

from harness.waiting import wait_until
from moving.new_hosts import NewHosts, prepare
from moving.rolling import WAIT_SECONDS, Ensemble
from moving.servers import snapshot_of, succeeded

RESTART, REPLACEMENT, WAY_BACK, NEW_HOSTS = "Apache's rolling restart", "replacement", "way back", "new hosts"
RATIO_MAX = 2.0
# ZooKeeper's defaults, which the test harness lowers, and enough time to synchronize a large tree.
SETTINGS = {"snapCount": 100_000, "preAllocSize": 65_536, "initLimit": 60}


class Writers:
    """One client per server, and the times of all acknowledgements."""

    def __init__(self, ensemble: Ensemble):
        self.times: list[float] = []
        self.ending = threading.Event()
        retry = {"max_tries": -1, "delay": 0.02, "max_delay": 0.02, "max_jitter": 0}
        # Apache's server does not respond while it starts. Each copy of the address gets one second of the timeout.
        hosts = [",".join([place.address] * 100) for place in ensemble.places.values()]
        self.clients = [KazooClient(it, timeout=100, connection_retry=retry) for it in hosts]
        for client in self.clients:
            client.start(WAIT_SECONDS)
            threading.Thread(target=self.write, args=(client,), daemon=True).start()

    def write(self, client: KazooClient) -> None:
        """The loop of one client."""
        while not self.ending.wait(0.01):
            with contextlib.suppress(KazooException):
                client.set("/p0", b"x")
                self.times.append(time.monotonic())

    def longest_pause(self, action: Callable[[], object]) -> float:
        """The longest time without a write from before the action until writes succeed after it."""
        self.progress()
        first = len(self.times) - 1
        action()
        self.progress()
        return max(later - earlier for earlier, later in itertools.pairwise(sorted(self.times[first:])))

    def progress(self) -> None:
        """Waits for 100 more writes."""
        due = len(self.times) + 100
        wait_until(lambda: len(self.times) >= due, WAIT_SECONDS, "more writes")

    def close(self) -> None:
        """Ends the clients."""
        self.ending.set()
        for client in self.clients:
            client.stop()
            client.close()


def seed(ensemble: Ensemble, count: int) -> None:
    """Gives every server a snapshot with this many znodes of 100 bytes."""
    paths = ["", "/zookeeper", "/zookeeper/config", "/zookeeper/quota", *(f"/p{parent}" for parent in range(100))]
    znodes = dict.fromkeys(paths, "") | {f"/p{number % 100}/n-{number:010}": "x" * 100 for number in range(count)}
    snapshot = snapshot_of(dict(sorted(znodes.items())))
    for place in ensemble.places.values():
        (place.data / "version-2").mkdir()
        (place.data / "version-2" / "snapshot.1").write_bytes(snapshot)


def restart(ensemble: Ensemble) -> None:
    """Restarts the Apache servers one at a time."""
    for number in ensemble.leader_last():
        ensemble.stop(number)
        ensemble.launch_apache(number)
        ensemble.wait_serving(*ensemble.places)


def replace(ensemble: Ensemble) -> None:
    """Replaces them with prepared nodes."""
    for number in ensemble.places:
        prepare(ensemble, number)
    for number, stage in zip(ensemble.leader_last(), ["waiting", "switched", "replaced"], strict=True):
        ensemble.places[number].end_apache()
        ensemble.wait_stage(stage)


def start_apache(ensemble: Ensemble, number: int) -> float:
    """Starts an Apache server, and returns how long it took to load its tree and open its election port."""
    port = int(str(ensemble.places[number].settings[f"server.{number}"]).split(":")[2])

    def is_open() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    started = time.monotonic()
    ensemble.launch_apache(number)
    wait_until(is_open, WAIT_SECONDS, "the election port", every=0.02)
    return time.monotonic() - started


def go_back(ensemble: Ensemble, writers: Writers, together: bool) -> float:
    """Reverts the nodes, and returns the longest pause without the start time of the first server that restores the majority."""
    first, second, leader = ensemble.leader_last()
    pauses, start_times = [], []

    def revert(numbers: list[int]) -> None:
        for number in numbers:
            ensemble.stop(number)
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda number: succeeded("revert", ensemble.places[number].file), numbers))
            start_times.append(min(pool.map(lambda number: start_apache(ensemble, number), numbers)))

    for numbers in [[first], [leader, second]] if together else [[first], [second], [leader]]:
        pauses.append(writers.longest_pause(lambda it=numbers: revert(it)))  # type: ignore[misc]
    ensemble.wait_serving(*ensemble.places)
    pauses[1] -= start_times[1]
    return max(pauses)


def measure(count: int, together: bool) -> dict[str, float]:
    """Runs all procedures on one ensemble."""
    with contextlib.closing(Ensemble(3, settings=SETTINGS)) as ensemble, contextlib.closing(NewHosts(ensemble)) as new:
        ensemble.java_options = ["-Xmx2g", "-XX:TieredStopAtLevel=4"]
        seed(ensemble, count)
        with contextlib.closing(Writers(ensemble.start())) as writers:
            pauses = {RESTART: writers.longest_pause(lambda: restart(ensemble))}
            pauses[REPLACEMENT] = writers.longest_pause(lambda: replace(ensemble))
            pauses[WAY_BACK] = go_back(ensemble, writers, together)
        new.follow().fence().wait_state("relaying")
        with contextlib.closing(Writers(new)) as writers:
            options = ["--stop-command", new.stop_command()]
            pauses[NEW_HOSTS] = writers.longest_pause(lambda: new.promote(*options).check_returncode())
    return pauses


def main() -> int:
    """Prints the medians."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("znodes", type=int, nargs="*", default=[1_000, 1_000_000])
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--together-from", type=int, default=100_000, help="revert the last two nodes together from this size")
    arguments = parser.parse_args()
    logging.getLogger("kazoo").setLevel(logging.CRITICAL)
    print(f"| Znodes | {RESTART} | {REPLACEMENT} | {WAY_BACK} | {NEW_HOSTS} |\n|---|---|---|---|---|")
    is_met = True
    for count in arguments.znodes:
        runs = [measure(count, count >= arguments.together_from) for _ in range(arguments.runs)]
        pauses = {name: statistics.median(run[name] for run in runs) for name in runs[0]}
        cells = [f"{pause:.2f} s ({pause / pauses[RESTART]:.2f})" for pause in pauses.values()]
        print(f"| {count:,} | {' | '.join(cells)} |", flush=True)
        is_met &= max(pauses[REPLACEMENT], pauses[WAY_BACK]) <= RATIO_MAX * pauses[RESTART]
    return 0 if is_met else 1


if __name__ == "__main__":
    sys.exit(main())
