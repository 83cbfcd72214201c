"""Measures how long writes pause when a partition's leader is cut off from the other nodes or frozen with SIGSTOP.

Two times are printed for each case: until the other brokers name a new leader,
and the longest gap between two acknowledgements of a producer.
"""

import argparse
import statistics
import threading
import time

from confluent_kafka import KafkaError, Message, Producer

from harness.waiting import wait_until
from restarts import wire
from restarts.nodes import TOPIC, create_topic, new_cluster

SESSION_TIMEOUT_MS = 6000
# A frozen broker sends no error, so only the client's own timeout ends a request to it.
CLIENT = {"acks": "all", "linger.ms": 0, "request.timeout.ms": 1000, "socket.timeout.ms": 1000, "log_level": 0,
          "socket.connection.setup.timeout.ms": 1000, "topic.metadata.refresh.interval.ms": 500, "retry.backoff.max.ms": 100}


def produce(address: str, acknowledged: list[float], stop: threading.Event) -> None:
    """Sends one record at a time and notes when each is acknowledged."""
    producer = Producer({"bootstrap.servers": address, **CLIENT})

    def delivered(error: KafkaError | None, _: Message) -> None:
        if error is None:
            acknowledged.append(time.monotonic())

    while not stop.wait(0.02):
        if len(producer) == 0:
            producer.produce(TOPIC, value=b"x", partition=0, on_delivery=delivered)
        producer.poll(0)


def measure(fault: str, leads_quorum: bool) -> tuple[float, float]:
    """Seconds until there is a new leader, and the producer's longest gap."""
    with new_cluster(fault == "cut off", {"broker.session.timeout.ms": str(SESSION_TIMEOUT_MS)}) as cluster:
        quorum_leader = cluster.wait_leader()
        victim = quorum_leader if leads_quorum else quorum_leader % 3 + 1
        others = [number for number in cluster.ids if number != victim]
        create_topic(cluster, leader=victim)
        acknowledged: list[float] = []
        stop = threading.Event()
        thread = threading.Thread(target=produce, args=(cluster.kafka, acknowledged, stop))
        thread.start()
        try:
            wait_until(lambda: len(acknowledged) >= 20, what="acknowledgements")
            begun = time.monotonic()
            if fault == "cut off":
                cluster.isolate(victim, clients=False)
            else:
                cluster.nodes[victim].pause()
            survivor = cluster.nodes[others[0]].kafka
            wait_until(lambda: new_leader(survivor) in others, 90, "a new leader", every=0.05)
            elected = time.monotonic()
            wait_until(lambda: acknowledged[-1] > elected, 90, "an acknowledgement")
        finally:
            stop.set()
            thread.join()
            cluster.heal()
        return elected - begun, max(after - before for before, after in zip(acknowledged, acknowledged[1:], strict=False))


def new_leader(address: str) -> int:
    """The leader that a broker names, or -1 if it does not respond."""
    try:
        return wire.leader(address, TOPIC)
    except OSError:
        return -1


def main() -> None:
    """Prints the median and the maximum of each case."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    rounds = parser.parse_args().rounds
    for fault in ("cut off", "frozen"):
        for leads_quorum in (False, True):
            elections, gaps = zip(*(measure(fault, leads_quorum) for _ in range(rounds)), strict=True)
            role = "quorum leader" if leads_quorum else "quorum follower"
            print(f"{fault}, {role}: new leader after {statistics.median(elections):.1f} s (max {max(elections):.1f}), "
                  f"producer paused {statistics.median(gaps):.1f} s (max {max(gaps):.1f})", flush=True)


if __name__ == "__main__":
    main()
