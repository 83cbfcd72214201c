"""Many sessions, and many watches that fire at once."""

import itertools
import multiprocessing
import socket
import struct
import time
from collections.abc import Iterator
from multiprocessing.connection import Connection

from harness import raw
from harness.cluster import Cluster
from harness.node import Node
from scale.pipe import CLOSE, CREATE, EXISTS, GET_DATA, SESSION_MS, SET_DATA, SETTINGS, Pipe
from scale.step import ROOM, TIMEOUT, Meter, Step

FULL = 100_000
# Fewer than a node lets wait to be accepted.
AT_A_TIME = 50
OF_ONE_ADDRESS = 2_000
# Python has a name for it from 3.12 on.
IP_BIND_ADDRESS_NO_PORT = 24
EVENT = struct.pack(">i", -1)
PATH = "/watched"
EMPTIED = raw.text(PATH) + struct.pack(">ii", 0, -1)
LONE_WRITES = 2_000
# Longer than a node takes to move an idle connection to its idle poller, or to close the socket of a closed session.
UNTIL_IDLE_SECONDS, UNTIL_CLOSED_SECONDS = 2.5, 0.7


class Share:
    """The sessions of one process at one node."""

    def __init__(self, address: str, count: int) -> None:
        self.address, self.count = address, count
        self.sockets: list[socket.socket] = []

    def _request(self, sockets: list[socket.socket], opcode: int, body: bytes = b"") -> None:
        request = raw.frame(struct.pack(">ii", 1, opcode) + body)
        for one in sockets:
            one.sendall(request)
        assert all(raw.receive_frame(one)[12:16] == bytes(4) for one in sockets)

    def _connect(self) -> socket.socket:
        """From several addresses: once half the ports of one are taken, the system searches long for the next."""
        host, port = self.address.rsplit(":", 1)
        one = socket.socket()
        one.settimeout(TIMEOUT)
        one.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        one.setsockopt(socket.IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, 1)
        one.bind((f"127.0.0.{1 + len(self.sockets) // OF_ONE_ADDRESS}", 0))
        one.connect((host, int(port)))
        return one

    def open(self) -> None:
        """Connects them all."""
        request = raw.frame(struct.pack(">iqiqi16x", 0, 0, SESSION_MS, 0, 16))
        while left := self.count - len(self.sockets):
            lot = [self._connect() for _ in range(min(left, AT_A_TIME))]
            for one in lot:
                one.sendall(request)
            assert all(raw.receive_frame(one)[8:16] != bytes(8) for one in lot)
            self.sockets += lot

    def work(self) -> None:
        """A tenth of them reads nine times and writes once."""
        for _ in range(9):
            self._request(self.sockets[::10], GET_DATA, raw.get_body(PATH))
        self._request(self.sockets[::10], CREATE, raw.create_body("/own-", flags=3))

    def watch(self) -> None:
        """Half of them watch one znode."""
        self._request(self.sockets[::2], GET_DATA, raw.get_body(PATH, watch=True))

    def hear(self) -> None:
        """Those get their events."""
        assert all(raw.receive_frame(one)[:4] == EVENT for one in self.sockets[::2])

    def close(self) -> None:
        """Ends the sessions."""
        self._request(self.sockets, CLOSE)


def obey(share: Share, orders: Connection) -> None:
    """Calls the methods whose names it receives, and reports when each has returned."""
    while True:
        orders.send(getattr(share, orders.recv())())


def crowd(size: int) -> Iterator[Step]:
    """Uses as many nodes and client processes as the limit of open files requires at the full size."""
    count = max(3, -(-FULL // ROOM))
    ends: list[Connection] = []
    processes = []

    def all_clients(method: str) -> None:
        for end in ends:
            end.send(method)
        for end in ends:
            end.recv()

    def write_alone() -> None:
        for _ in range(LONE_WRITES):
            pipe.one(SET_DATA, EMPTIED)

    def fire() -> None:
        pipe.one(SET_DATA, EMPTIED)
        all_clients("hear")

    def close() -> None:
        all_clients("close")
        time.sleep(UNTIL_CLOSED_SECONDS)

    with Cluster(count, SETTINGS) as cluster:
        follower = min(set(cluster.ids) - {cluster.wait_leader()})
        meter, pipe = Meter(cluster.nodes.values()), Pipe(cluster.address(follower, "zk"))
        pipe.one(CREATE, raw.create_body(PATH))
        try:
            for number, node in enumerate(cluster.ids):
                ours, theirs = multiprocessing.Pipe()
                share = Share(cluster.address(node, "zk"), len(range(number, size, count)))
                processes.append(multiprocessing.Process(target=obey, args=(share, theirs)))
                processes[-1].start()
                theirs.close()
                ends.append(ours)
            yield meter.step(f"opened, at {count} nodes", lambda: all_clients("open"))
            yield meter.idle()
            yield meter.step(f"one more writes {LONE_WRITES:,} times through a follower (ideal ratio: 1)", write_alone)
            yield meter.step("a tenth of them send ten requests each", lambda: all_clients("work"))
            yield meter.step("half of them watch one znode", lambda: all_clients("watch"))
            yield meter.step("those watches fire", fire)
            all_clients("watch")
            # Without both pauses, only the longer run would include reactivating connections and closing sockets.
            time.sleep(UNTIL_IDLE_SECONDS)
            yield meter.step("closed, half of them with that watch", close)
        finally:
            for process in processes:
                process.kill()
                process.join()


def ephemerals(size: int) -> Iterator[Step]:
    """The end of their session is one transaction."""
    paths = [f"/ephemeral-{number}" for number in range(size)]

    def fire() -> None:
        owner.one(CLOSE)
        with watcher.socket.makefile("rb") as events:
            frames = (events.read(int.from_bytes(events.read(4))) for _ in itertools.repeat(None, size))
            assert all(frame[:4] == EVENT for frame in frames)

    with Node(SETTINGS) as node:
        meter, owner, watcher = Meter([node]), Pipe(node.zk), Pipe(node.zk)
        yield meter.step("created", lambda: owner.each(CREATE, (raw.create_body(path, flags=1) for path in paths)))
        yield meter.step("watched", lambda: watcher.each(EXISTS, (raw.get_body(path, watch=True) for path in paths)))
        yield meter.step("the session ends, and all watches fire", fire)
