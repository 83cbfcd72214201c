"""Measures a cluster link beside MirrorMaker 2, with one Kafka 4.3.1 broker as the source of both.

`cargo xtask link-bench` prints the figures, and exits with 1 if one misses its target. README.md describes the method.
"""

import argparse
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Any

from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec

from harness import java, ports, topics
from harness.waiting import wait_until
from links.clusters import SECONDS, START_SECONDS, ApacheCluster, ZoologCluster
from links.steps import cli, config
from moving.clients import results

LINK, MIRROR_MAKER = "link", "MirrorMaker 2"
PARTITIONS, RECORD_BYTES, ROUND_TRIP_MS, SAMPLE_SECONDS = 6, 100, 50, 0.02
CPU_RATIO_MAX, LAG_SECONDS_MAX, FORWARDING_MS_MAX, PAUSE_SECONDS_MAX = 0.2, 1.0, 1.0, 2.0
BATCHING = {"batch.size": 262_144, "linger.ms": 5}
# The time, and the end offsets of the source and of the copy.
Sample = tuple[float, list[int], list[int]]


@contextmanager
def running(line: list[str]) -> Iterator[subprocess.Popen[bytes]]:
    """A process that is killed at the end."""
    with subprocess.Popen(line, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            yield process
        finally:
            process.kill()


def cpu_seconds(process: Any) -> float:
    """The user and system time of a process."""
    fields = Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def mirror_maker(source: str, target: ZoologCluster, topic: str) -> list[str]:
    """The command line of a dedicated MirrorMaker 2 with large batches, and without heartbeats and checkpoints."""
    internal = ("", "heartbeats.topic.", "offset-syncs.topic.", "offset.storage.", "status.storage.", "config.storage.")
    settings = {
        "clusters": "a,b", "a.bootstrap.servers": source, "b.bootstrap.servers": target.kafka, "a->b.enabled": "true",
        "a->b.topics": topic, "tasks.max": 2,
        "replication.policy.class": "org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
        "emit.heartbeats.enabled": "false", "emit.checkpoints.enabled": "false", "sync.topic.acls.enabled": "false",
        "b.plugin.discovery": "service_load", "a.consumer.receive.buffer.bytes": -1,
    } | {f"{it}replication.factor": 1 for it in internal} | {f"b.producer.{key}": it for key, it in BATCHING.items()}
    file = target.folder / "mm2.properties"
    file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return java.command("mirror-maker-4.3.1", "org.apache.kafka.connect.mirror.MirrorMaker", file, "--clusters", "b")


def load(source: str, target: str, topic: str, records: int, rate: int = -1) -> list[Sample]:
    """Produces to the source, and samples both clusters from the first record until the copy is complete."""
    admins = [AdminClient({"bootstrap.servers": it}) for it in (source, target)]
    latest = {TopicPartition(topic, index): OffsetSpec.latest() for index in range(PARTITIONS)}

    def sample() -> Sample:
        ends = [[it.offset for it in results(admin.list_offsets(latest))] for admin in admins]
        return time.monotonic(), ends[0], ends[1]

    samples = [sample()]
    start, deadline = sum(samples[0][1]), time.monotonic() + START_SECONDS
    with running(java.command(
        "kafka-4.3.1", "org.apache.kafka.tools.ProducerPerformance", "--topic", topic, "--num-records", records,
        "--record-size", RECORD_BYTES, "--throughput", rate, "--producer-props", f"bootstrap.servers={source}",
        *(f"{key}={value}" for key, value in BATCHING.items()),
    )) as producer:
        while sum(samples[-1][2]) < start + records:
            assert not producer.poll() and time.monotonic() < deadline, f"the load failed at {samples[-1]}"
            time.sleep(SAMPLE_SECONDS)
            samples.append(sample())
    return samples[sum(sum(it[1]) == start for it in samples) - 1:]


def copy_rate(samples: list[Sample]) -> int:
    """The records per second in the second half of a load, when the producer's JVM has warmed up."""
    counts = [(now, sum(copied)) for now, _, copied in samples]
    (_, first), (ended, last) = counts[0], counts[-1]
    started, middle = max(it for it in counts if 2 * it[1] <= first + last)
    return int((last - middle) / (ended - started))


def p99_lag(samples: list[Sample]) -> float:
    """The time until the copy was seen to have all that the source had, weighted by the new records of each sample."""
    lags = []
    for index, (_, ends, _) in enumerate(samples[1:], 1):
        reached = next(then for then, _, copied in samples[index:] if all(map(int.__ge__, copied, ends)))
        # A record may have arrived just after the previous sample, so this is an upper bound.
        lags.append((reached - samples[index - 1][0], sum(ends) - sum(samples[index - 1][1])))
    remaining = sum(count for _, count in lags) / 100
    return next(lag for lag, count in sorted(lags, reverse=True) if (remaining := remaining - count) < 0)


def copying(source: ApacheCluster, addresses: dict[int, str], records: int) -> bool:
    """Prints the rate, the CPU time and the lag of both copiers."""
    print("| Copier | Round trip | Maximum records/s | Measured at records/s | CPU per record | p99 lag |\n" + "|---" * 6 + "|")
    cpu: dict[tuple[str, int], float] = {}
    lag = {}
    for copier in (LINK, MIRROR_MAKER):
        for round_trip, address in addresses.items():
            topic = f"load-{len(cpu)}"
            topics.create(source.kafka, topic, PARTITIONS)
            with ZoologCluster() as target, ExitStack() as stack:
                if copier == LINK:
                    target.link("start", "--from", address, "--topics", topic)
                    process = target.nodes[1].process
                else:
                    process = stack.enter_context(running(mirror_maker(address, target, topic)))
                wait_until(lambda it=target, name=topic: config(it, name), START_SECONDS, f"{copier} to start", every=0.5)
                load(source.kafka, target.kafka, topic, records // 2)
                samples = load(source.kafka, target.kafka, topic, records)
                maximum, before = copy_rate(samples), cpu_seconds(process)
                key = copier, round_trip
                lag[key] = p99_lag(load(source.kafka, target.kafka, topic, records, maximum // 2))
                cpu[key] = (cpu_seconds(process) - before) / records
            cli(source)("topic", "delete", topic, "--yes")
            print(f"| {copier} | {round_trip} ms | {maximum:,} | {maximum // 2:,} | {cpu[key] * 1e6:.2f} µs | {lag[key]:.2f} s |")
    ratio = max(cpu[LINK, it] / cpu[MIRROR_MAKER, it] for it in addresses)
    print(f"\nThe link uses at most {ratio:.3f} of MirrorMaker's CPU time per record.")
    return ratio <= CPU_RATIO_MAX and all(lag[LINK, it] < LAG_SECONDS_MAX for it in addresses)


class TimedProducer:
    """An idempotent producer that records the latency of each acknowledgement."""

    def __init__(self, servers: str, linger_ms: int) -> None:
        self.client = Producer({"bootstrap.servers": servers, "enable.idempotence": True, "linger.ms": linger_ms})
        self.latencies: list[float] = []

    def send(self, topic: str, partition: int) -> None:
        """Queues one record."""
        self.client.produce(topic, bytes(RECORD_BYTES), partition=partition, on_delivery=self._delivered)

    def flush(self) -> None:
        """Waits for all acknowledgements."""
        assert self.client.flush(SECONDS) == 0

    def _delivered(self, error: object, record: Any) -> None:
        assert error is None, error
        self.latencies.append(record.latency())


def forwarding(source: ApacheCluster, round_trip: int, address: str) -> bool:
    """Prints the median latency of single records that take the same network path directly and through the link."""
    topic = f"latency-{round_trip}"
    topics.create(source.kafka, topic)
    with ZoologCluster() as target:
        target.link("start", "--from", address, "--topics", topic)
        target.link("forward")
        producers = [TimedProducer(it, 0) for it in (address, target.kafka)]
        for index in range(200 if round_trip else 2000):
            producers[index % 2].send(topic, 0)
            producers[index % 2].flush()
            time.sleep(0.002)
        direct, forwarded = (statistics.median(it.latencies) * 1000 for it in producers)
        producers.clear()
    print(f"Median produce latency with a {round_trip} ms round trip: {direct:.2f} ms direct, {forwarded:.2f} ms forwarded.")
    return forwarded - direct <= FORWARDING_MS_MAX


def promotion(source: ApacheCluster, partitions: int) -> bool:
    """Prints the highest produce latency before and during the promotion of three nodes."""
    topics.create(source.kafka, "wide", partitions)
    with ZoologCluster(3) as target, ThreadPoolExecutor(1) as pool:
        target.link("start", "--from", source.kafka, "--topics", "wide")
        target.link("forward")
        producer = TimedProducer(target.kafka, 5)

        def highest_latency(*action: Any) -> float:
            producer.latencies.clear()
            started, sent, task = time.monotonic(), 0, pool.submit(*action)
            # Every partition is written once more after the action.
            tail = pool.submit(time.sleep, 2)
            while not tail.done():
                while sent < (time.monotonic() - started) * partitions:
                    producer.send("wide", (sent := sent + 1) % partitions)
                producer.client.poll(0.005)
            task.result()
            producer.flush()
            return max(producer.latencies)

        highest_latency(time.sleep, 3)
        before = highest_latency(time.sleep, 1)
        pause = highest_latency(target.link, "promote", "--quiet-period", "0", "--yes")
        del producer.client
    print(f"Highest produce latency with {partitions:,} partitions: {before:.2f} s before, {pause:.2f} s during the promotion.")
    return pause <= PAUSE_SECONDS_MAX


def main() -> int:
    """Runs the selected parts against one source."""
    parts = ["copying", "forwarding", "promotion"]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=parts, action="append")
    parser.add_argument("--records", type=int, default=2_000_000, help="the records of each load in the copying part")
    parser.add_argument("--partitions", type=int, default=1000, help="the partitions of the promotion part")
    arguments = parser.parse_args()
    parts, port, met = arguments.only or parts, ports.block(2), []
    with closing(ApacheCluster("kafka-4.3.1", 1, {"log.segment.delete.delay.ms": 0})) as source:
        # The harness disables the optimizing compiler, which would be unfair to Apache's programs.
        os.environ["_JAVA_OPTIONS"] = "-XX:TieredStopAtLevel=4 -Xms1g -Xmx1g"
        broker, addresses = source.places[1], {0: source.kafka, ROUND_TRIP_MS: f"127.0.0.1:{port}"}
        broker.configure({
            "listeners": f"{broker.settings['listeners']},DISTANT://127.0.0.1:{port + 1}",
            "advertised.listeners": f"PLAINTEXT://{source.kafka},DISTANT://127.0.0.1:{port}",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,DISTANT:PLAINTEXT",
        })
        with running([sys.executable, "-m", "links.delay", str(port), str(port + 1), str(ROUND_TRIP_MS / 2000)]):
            source.start()
            if "copying" in parts:
                met.append(copying(source, addresses, arguments.records))
            if "forwarding" in parts:
                met += [forwarding(source, *it) for it in addresses.items()]
            if "promotion" in parts:
                met.append(promotion(source, arguments.partitions))
    print("All targets are met." if all(met) else "A target is missed.")
    return 0 if all(met) else 1


if __name__ == "__main__":
    sys.exit(main())
