"""Servers as an operator has them: each with a zoo.cfg and a server.properties of its own, changed by hand and restarted."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from itertools import islice
from pathlib import Path

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient
from kafka import KafkaAdminClient, TopicPartition
from kafka.errors import KafkaError

from harness import ports, raw
from harness.node import Node
from harness.waiting import wait_until

# A minimum session timeout of 2 s lets the voters detect an unresponsive one within a second.
ZOO_CFG = """tickTime=1000
initLimit=10
syncLimit=5
dataDir={data}
clientPort={client_port}
clientPortAddress={host}
4lw.commands.whitelist=*
"""
LISTENERS = "listeners=PLAINTEXT://{host}:{kafka_port}\n"
SERVER_PROPERTIES = """default.replication.factor={copies}
offsets.topic.replication.factor={copies}
offsets.topic.num.partitions=1
group.initial.rebalance.delay.ms=0
"""
TIMEOUT = 60.0
# Each server takes five ports, and five others when it moves.
PORTS = 100

# Every broker has a replica of it, including one that will not return.
ZNODES = "__znodes"


class Server(Node):
    """One server, configured only by its files. In its own line, `own_host` replaces its address."""

    def __init__(
        self, number: int, directory: Path, free_ports: Iterator[int], host: str, own_host: str | None, binary: Path | None,
    ) -> None:
        super().__init__(folder=directory, files=[directory / "zoo.cfg", directory / "server.properties"], binary=binary)
        self.number = number
        self.free_ports = free_ports
        self.own_host = own_host
        self.move(host)

    def move(self, host: str) -> None:
        """Allocates new ports on an address of this host."""
        self.host = host
        self.client_port, self.kafka_port, self.broker_port, self.peer_port, self.election_port = islice(self.free_ports, 5)

    def swap(self, other: "Server") -> None:
        """Swaps addresses with another server."""
        for name in ("host", "client_port", "kafka_port", "broker_port", "peer_port", "election_port"):
            own, theirs = getattr(self, name), getattr(other, name)
            setattr(self, name, theirs)
            setattr(other, name, own)

    def arguments(self) -> list[str]:
        """The configuration files."""
        return self.files

    @property
    def client_address(self) -> str:
        """Where ZooKeeper clients connect."""
        return f"{self.host}:{self.client_port}"

    @property
    def broker(self) -> str:
        """Where Kafka clients connect."""
        return f"{self.host}:{self.kafka_port}"

    def line(self, reader: int, observes: bool) -> str:
        """Its line in the zoo.cfg of another server, or in its own."""
        host = self.own_host if reader == self.number and self.own_host else self.host
        return f"server.{self.number}={host}:{self.peer_port}:{self.election_port}{':observer' if observes else ''}\n"

    def mode(self) -> str | None:
        """The mode that `srvr` reports."""
        with suppress(OSError):
            for line in raw.four_letters(self.client_address, "srvr", 5).splitlines():
                if line.startswith("Mode: "):
                    return line.split()[1]
        return None


class Ensemble:
    """Servers by ID, and the `server.N` lines of their files."""

    def __init__(self, directory: Path, listeners: str = LISTENERS) -> None:
        self.folder = directory
        self.properties = listeners + SERVER_PROPERTIES
        first = ports.block(PORTS)
        self.free_ports = iter(range(first, first + PORTS))
        self.servers: dict[int, Server] = {}
        # The IDs in the lines, and whether each is an observer.
        self.lines: dict[int, bool] = {}

    def __getitem__(self, number: int) -> Server:
        """A server by its ID."""
        return self.servers[number]

    def add(self, host: str = "127.0.0.1", own_host: str | None = None, binary: Path | None = None) -> int:
        """Adds a host with an empty disk, and returns its ID, which was never used before."""
        number = max(self.servers, default=0) + 1
        directory = self.folder / f"machine{number}"
        self.servers[number] = Server(number, directory, self.free_ports, host, own_host, binary)
        return number

    def name(self, voters: Iterable[int], observers: Iterable[int] = ()) -> None:
        """Sets the members. Each server's files are written at its next start."""
        self.lines = dict.fromkeys(voters, False) | dict.fromkeys(observers, True)

    @property
    def voters(self) -> list[int]:
        """The voters according to the lines."""
        return [number for number, observes in self.lines.items() if not observes]

    @property
    def running(self) -> list[Server]:
        """The servers whose processes run."""
        return [server for server in self.servers.values() if server.alive()]

    @property
    def zk(self) -> str:
        """The connect string for ZooKeeper clients."""
        return ",".join(self[number].client_address for number in self.lines or self.servers)

    @property
    def kafka(self) -> str:
        """The bootstrap servers for Kafka clients."""
        return ",".join(self[number].broker for number in self.lines or self.servers)

    @property
    def copies(self) -> int:
        """How many replicas a partition has."""
        return min(3, len(self.lines or self.servers))

    def write_files(self, server: Server) -> None:
        """Both files of a server, as they are to be now, and its myid if there are lines."""
        server.data.mkdir(parents=True, exist_ok=True)
        if self.lines:
            (server.data / "myid").write_text(f"{server.number}\n", encoding="utf-8")
        lines = [self[number].line(server.number, observes) for number, observes in self.lines.items()]
        if self.lines.get(server.number):
            lines.append("peerType=observer\n")
        zoo_cfg, properties = (Path(file) for file in server.files)
        values = {**vars(server), "copies": self.copies}
        zoo_cfg.write_text(ZOO_CFG.format_map(values) + "".join(lines), encoding="utf-8")
        properties.write_text(self.properties.format_map(values), encoding="utf-8")

    def launch(self, *numbers: int) -> None:
        """Starts servers with their new files, and doesn't wait for them."""
        for number in numbers:
            self.write_files(self[number])
            self[number].launch()

    def start(self, *numbers: int) -> None:
        """Starts servers with their new files, and waits until they serve."""
        self.launch(*numbers)
        for number in numbers:
            self[number].wait_ready(TIMEOUT)

    def restart(self, *numbers: int) -> None:
        """Restarts servers with their new files, each after the previous one is in sync again."""
        for number in numbers:
            self.wait_in_sync()
            code = self[number].stop()
            assert code == 0, f"server {number} ended with {code}\n{self[number].said()}"
            self.start(number)

    def leader(self) -> int:
        """The server that leads."""
        def leads() -> list[int]:
            return [server.number for server in self.running if server.mode() in {"leader", "standalone"}]

        found: list[int] = wait_until(lambda: found if len(found := leads()) == 1 else None, TIMEOUT, "one leader", every=0.1)
        return found[0]

    def wait_voters(self) -> None:
        """Waits until the voters are exactly those in the lines."""
        wanted, seen = sorted(self.voters), [[-1]]

        def agree() -> bool:
            with suppress(KafkaError):
                # What `kafka-metadata-quorum describe` shows.
                quorum = admin.describe_metadata_quorum()["topics"][0]["partitions"][0]
                seen[0] = sorted(replica["replica_id"] for replica in quorum["current_voters"])
            return seen[0] == wanted

        with self.admin() as admin:
            try:
                wait_until(agree, TIMEOUT, every=0.2)
            except AssertionError:
                raise AssertionError(f"the files name {wanted}, but {seen[0]} vote") from None

    @contextmanager
    def admin(self) -> Iterator[KafkaAdminClient]:
        """A client of the brokers' APIs."""
        one = KafkaAdminClient(bootstrap_servers=[server.broker for server in self.running])
        try:
            yield one
        finally:
            one.close()

    def replicas(self) -> dict[tuple[str, int], tuple[list[int], list[int]]]:
        """The replicas of every partition that clients have made, and those that are in sync."""
        brokers = ",".join(server.broker for server in self.running)
        known = AdminClient({"bootstrap.servers": brokers, "socket.timeout.ms": 5000, "log_level": 0}).list_topics(timeout=5)
        return {
            (name, partition.id): (partition.replicas, partition.isrs)
            for name, topic in known.topics.items() if name != ZNODES
            for partition in topic.partitions.values()
        }

    def wait_in_sync(self) -> None:
        """Waits until every replica on a server that runs is in sync."""
        def in_sync() -> bool:
            running = {server.number for server in self.running}
            with suppress(KafkaException):
                return all(running & set(replicas) <= set(isr) for replicas, isr in self.replicas().values())
            return False

        wait_until(in_sync, TIMEOUT, "the replicas to be in sync", every=0.1)

    def wait_out_of_sync(self, number: int) -> None:
        """Waits until no partition has a replica on a server."""
        def is_out() -> bool:
            with suppress(KafkaException):
                return all(number not in isr for _, isr in self.replicas().values())
            return False

        wait_until(is_out, TIMEOUT, f"server {number} to be out of sync", every=0.1)

    def move_partitions(self, brokers: Sequence[int]) -> None:
        """Gives every partition its replicas on these servers, as kafka-reassign-partitions does."""
        wanted = {TopicPartition(*partition): list(brokers) for partition in self.replicas()}
        with self.admin() as admin:
            refused = admin.alter_partition_reassignments(wanted)
        assert not any(refused.values()), refused

        def moved() -> bool:
            return all(sorted(replicas) == sorted(isr) == sorted(brokers) for replicas, isr in self.replicas().values())

        wait_until(moved, TIMEOUT, f"the partitions to be on {brokers}", every=0.1)

    def said(self) -> str:
        """What the servers printed, for messages of failed tests."""
        return "\n\n".join(f"server {number}:\n{server.said()}" for number, server in self.servers.items())

    def close(self) -> None:
        """Ends every server."""
        for server in self.servers.values():
            server.close()
