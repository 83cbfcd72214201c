"""A node with 256 MiB survives clients that stop reading or sending, for every kind of large response, and serves the others."""

import contextlib
import socket
import ssl
import struct
import subprocess
import threading

import pytest
from confluent_kafka import TopicCollection
from confluent_kafka.admin import AdminClient, NewTopic

from harness import ports
from harness.node import Node, from_environment
from harness.paths import server_binary
from harness.raw import Session, connect, create_body, frame, get_body, is_closed, receive_frame, text
from harness.topics import create, produce
from harness.waiting import wait_until

MIB = 1 << 20
# What the stalled clients of one test request together.
FLOOD_BYTES = 320 * MIB
TOPICS = [f"configured-{number}" for number in range(300)]
# Many responses repeat the names in their requests.
NAMES = [f"{number:03}".ljust(30_000, "n") for number in range(100)]
long = pytest.mark.long


@pytest.fixture(scope="module")
def server(tmp_path_factory, request):
    """An indirect parameter adds settings."""
    if from_environment():
        pytest.skip("needs a node with a memory limit")
    directory = tmp_path_factory.mktemp("capped")
    wrapper, key, certificate = (directory / name for name in ("zoolog", "key.pem", "certificate.pem"))
    # Thread stacks count against this limit, so their number must not depend on the host.
    wrapper.write_text(f'#!/bin/sh\nulimit -d {256 << 10}\nTOKIO_WORKER_THREADS=2 exec "{server_binary()}" "$@"\n')
    wrapper.chmod(0o755)
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost"
    subprocess.run([*command.split(), "-keyout", key, "-out", certificate], check=True, capture_output=True)
    key.write_text(key.read_text() + certificate.read_text())
    first = ports.block(4)
    settings = {
        "maxClientCnxns": 0, "maxSessionTimeout": 120_000, "socket.listen.backlog.size": 1024,
        "secureClientPort": first, "secureClientPortAddress": "127.0.0.1", "ssl.keyStore.location": key, "ssl.clientAuth": "none",
        "listeners": f"PLAINTEXT://127.0.0.1:{first + 1},SSL://127.0.0.1:{first + 2}",
        "admin.enableServer": "true", "admin.serverAddress": "127.0.0.1", "admin.serverPort": first + 3,
        "admin.portUnification": "true", "ssl.quorum.keyStore.location": key,
        "ssl.keystore.type": "PEM", "ssl.keystore.location": key,
    }
    with Node(settings | getattr(request, "param", {}), binary=wrapper) as node:
        node.kafka = f"127.0.0.1:{first + 1}"
        node.addresses = {
            ("zk", "plaintext"): node.zk, ("zk", "tls"): f"127.0.0.1:{first}",
            ("kafka", "plaintext"): node.kafka, ("kafka", "tls"): f"127.0.0.1:{first + 2}",
            ("http", "plaintext"): f"127.0.0.1:{first + 3}", ("http", "tls"): f"127.0.0.1:{first + 3}",
            ("four letters", "plaintext"): node.zk,
        }
        writer = Session(node.zk)
        node.large_zxid = writer.call(1, 1, create_body("/large", bytes(1_000_000)))[1]
        for path in ["/queue", "/watched", *(f"/queue/{number:04}{'q' * 3000}" for number in range(1100))]:
            assert writer.call(1, 1, create_body(path))[2] == 0
        writer.close()
        yield node


def log_of(node):
    return (node.folder / "stderr.txt").read_text()


def closed_count(node):
    log = log_of(node)
    return log.count("memory budget of 67108864 bytes is exhausted") + log.count("exceed its share of the memory budget")


def open_client(node, protocol, transport):
    """A connection whose kernel buffer takes little, with a session if it is a ZooKeeper client's."""
    if protocol == "keeper":
        client = open_client(node, "zk", transport)
        client.sendall(zk_request(4, get_body("/keeper/api_version")))
        assert receive_frame(client)
        return client
    client = connect(node.addresses[protocol, transport], timeout=120)
    client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65_536)
    if transport == "tls":
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        client = context.wrap_socket(client)
    if protocol == "zk":
        client.sendall(frame(struct.pack(">iqiqi", 0, 0, 120_000, 0, 16) + bytes(16)))
        assert receive_frame(client)
    return client


def response_size(node, protocol, transport, request):
    """Sends a request like a client that reads, and returns the size of the complete response."""
    with open_client(node, protocol, transport) as client, client.makefile("rb") as stream:
        client.sendall(request)
        (size,) = struct.unpack(">i", stream.read(4))
        assert len(stream.read(size)) == size
        return size


@contextlib.contextmanager
def stalled(node, protocol, transport, request, count):
    """Clients that send something and never read. Yields a function that waits until the node has closed a quarter of them."""
    def send(client):
        with contextlib.suppress(OSError):
            client.sendall(request)

    def are_closed():
        assert node.alive(), node.said()
        return closed_count(node) >= before + count // 4

    before = closed_count(node)
    clients = [open_client(node, protocol, transport) for _ in range(count)]
    senders = [threading.Thread(target=send, args=(client,)) for client in clients]
    for sender in senders:
        sender.start()
    try:
        yield lambda: wait_until(are_closed, 120, "the stalled clients to be closed")
    finally:
        for client in clients:
            with contextlib.suppress(OSError):
                socket.socket.shutdown(client, socket.SHUT_RDWR)
        for sender, client in zip(senders, clients, strict=True):
            sender.join()
            client.close()


def survives(node, protocol, transport, request, serve_others):
    size = response_size(node, protocol, transport, request)
    assert size >= 1_000_000
    with stalled(node, protocol, transport, request, FLOOD_BYTES // size) as wait_until_closed:
        serve_others()
        wait_until_closed()
        assert response_size(node, protocol, transport, request) >= 1_000_000
        serve_others()


@pytest.fixture
def serve_others(zookeeper_serves, kafka_serves):
    return lambda: (zookeeper_serves(), kafka_serves())


def cases(names, in_ci):
    """Each request over both transports. CI runs one combination."""
    return [
        pytest.param(name, transport, marks=() if (name, transport) == in_ci else long)
        for name in names for transport in ("plaintext", "tls")
    ]


def zk_request(opcode, body):
    return frame(struct.pack(">ii", 1, opcode) + body)


def multi_read(path, count):
    return zk_request(22, (struct.pack(">i?i", 4, False, -1) + get_body(path)) * count + struct.pack(">i?i", -1, True, -1))


ZK_REQUESTS = {
    "getChildren": zk_request(8, get_body("/queue")),
    "getChildren2": zk_request(12, get_body("/queue")),
    "getData": zk_request(4, get_body("/large")),
    "multiRead": multi_read("/large", 6),
}


@pytest.mark.parametrize(("name_of_request", "transport"), cases(ZK_REQUESTS, ("getChildren", "plaintext")))
def test_sessions_that_do_not_read_responses(server, serve_others, name_of_request, transport):
    survives(server, "zk", transport, ZK_REQUESTS[name_of_request], serve_others)


KEEPER_REQUESTS = {
    "filteredList": zk_request(500, get_body("/queue") + b"\0"),
    "listWithStatsAndData": zk_request(506, get_body("/queue") + b"\0\1\1"),
    "listRecursive": zk_request(507, text("/queue") + struct.pack(">i", 10_000)),
}


@pytest.mark.parametrize(("name_of_request", "transport"), cases(KEEPER_REQUESTS, None))
def test_clickhouse_sessions_that_do_not_read_responses(server, serve_others, name_of_request, transport):
    survives(server, "keeper", transport, KEEPER_REQUESTS[name_of_request], serve_others)


@long
@pytest.mark.parametrize("transport", ["plaintext", "tls"])
def test_reads_that_cannot_wait_because_a_write_follows(server, serve_others, transport):
    write = zk_request(5, text("/watched") + text("x") + struct.pack(">i", -1))
    with stalled(server, "zk", transport, (write + ZK_REQUESTS["getChildren"]) * 4 + write, 50) as wait_until_closed:
        wait_until_closed()
        serve_others()


@pytest.mark.parametrize("transport", ["plaintext", pytest.param("tls", marks=long)])
def test_sessions_that_do_not_read_watch_events(server, serve_others, transport):
    writer, path = Session(server.zk), f"/watched/{transport}{'w' * 30_000}"
    assert writer.call(1, 1, create_body(path))[2] == 0
    with stalled(server, "zk", transport, zk_request(106, text("/watched") + struct.pack(">i", 1)), 50) as wait_until_closed:
        # 12 MB for each session, which is below the limit of one connection.
        for _ in range(400):
            assert writer.call(1, 5, text(path) + text("x") + struct.pack(">i", -1))[2] == 0
        wait_until_closed()
        serve_others()
    writer.close()


@long
@pytest.mark.parametrize("transport", ["plaintext", "tls"])
def test_sessions_that_do_not_finish_their_requests(server, serve_others, transport):
    request = zk_request(5, text("/watched") + text("x" * 1_000_000) + struct.pack(">i", -1))
    with stalled(server, "zk", transport, request[:-1], 320) as wait_until_closed:
        wait_until_closed()
        assert response_size(server, "zk", transport, request) > 16
        serve_others()


def string(value):
    return struct.pack(">h", len(value)) + value.encode()


def array(items):
    return struct.pack(">i", len(items)) + b"".join(items)


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def compact_array(names, after_each=b""):
    return varint(len(names) + 1) + b"".join(varint(len(name) + 1) + name.encode() + after_each for name in names)


def kafka_request(api, version, body, is_flexible=False):
    tags = b"\0" if is_flexible else b""
    return frame(struct.pack(">hhi", api, version, 1) + string("raw") + tags + body + tags)


def fetch(offset, topic="__znodes", min_bytes=1):
    partitions = string(topic) + array([struct.pack(">iqi", 0, offset, 4 * MIB)])
    return kafka_request(1, 4, struct.pack(">iiiib", -1, 100_000, min_bytes, 4 * MIB, 0) + array([partitions]))


KAFKA_REQUESTS = {
    "DescribeConfigs": kafka_request(32, 3, array([b"\2" + string(name) + struct.pack(">i", -1) for name in TOPICS]) + b"\1\1"),
    "Metadata": kafka_request(3, 4, array([string(name) for name in NAMES]) + b"\0"),
    "ListOffsets": kafka_request(2, 1, struct.pack(">i", -1) + array([string(name) + array([bytes(12)]) for name in NAMES])),
    "OffsetFetch": kafka_request(9, 1, string("g") + array([string(name) + array([bytes(4)]) for name in NAMES])),
    "FindCoordinator": kafka_request(10, 4, b"\0" + compact_array(NAMES), True),
    "DescribeGroups": kafka_request(15, 0, array([string(name) for name in NAMES])),
    "DescribeUserScramCredentials": kafka_request(50, 0, compact_array(NAMES, b"\0"), True),
    "DescribeProducers": kafka_request(61, 0, compact_array(NAMES, b"\2" + bytes(5)), True),
    "DescribeTransactions": kafka_request(65, 0, compact_array(NAMES), True),
    "ConsumerGroupDescribe": kafka_request(69, 0, compact_array(NAMES) + b"\0", True),
    "DescribeTopicPartitions": kafka_request(75, 0, compact_array(NAMES, b"\0") + struct.pack(">ib", 2000, -1), True),
    "ShareGroupDescribe": kafka_request(77, 1, compact_array(NAMES) + b"\0", True),
    "StreamsGroupDescribe": kafka_request(89, 0, compact_array(NAMES) + b"\0", True),
}


@pytest.mark.parametrize(("api", "transport"), cases([*KAFKA_REQUESTS, "Fetch"], ("DescribeGroups", "tls")))
def test_kafka_clients_that_do_not_read_responses(server, serve_others, api, transport):
    admin = AdminClient({"bootstrap.servers": server.kafka})
    if api == "DescribeConfigs" and TOPICS[0] not in admin.list_topics(timeout=20).topics:
        for created in admin.create_topics([NewTopic(name, 1) for name in TOPICS], operation_timeout=120).values():
            created.result(120)
    request = fetch(server.large_zxid) if api == "Fetch" else KAFKA_REQUESTS[api]
    survives(server, "kafka", transport, request, serve_others)


@long
@pytest.mark.parametrize("transport", ["plaintext", "tls"])
def test_delayed_fetches_that_complete_together(server, serve_others, transport):
    writer = Session(server.zk)
    write = text("/large") + text("x" * 1_000_000) + struct.pack(">i", -1)
    start = writer.call(1, 5, write)[1] + 1
    with stalled(server, "kafka", transport, fetch(start, min_bytes=2_500_000), 150) as wait_until_closed:
        serve_others()
        for _ in range(3):
            assert writer.call(1, 5, write)[2] == 0
        wait_until_closed()
        serve_others()
    writer.close()


@long
@pytest.mark.parametrize("transport", ["plaintext", "tls"])
def test_consumers_of_a_topic_that_do_not_read(server, serve_others, transport):
    """The node sends from the file where it can, so it need not close any of them."""
    topic = f"records-{transport}"
    create(server.kafka, topic)
    produce(server.kafka, topic, [("key", "x" * 900_000)] * 8)
    with stalled(server, "kafka", transport, fetch(0, topic) * 4, 320):
        serve_others()
        assert response_size(server, "kafka", transport, fetch(0, topic)) > 900_000
        serve_others()


def call(node, request):
    with open_client(node, "kafka", "plaintext") as client:
        client.sendall(request)
        return receive_frame(client)


def add_groups(node):
    """Commits an offset for each name."""
    create(node.kafka, "committed")
    partition = array([string("committed") + array([struct.pack(">iq", 0, 0) + string("")])])
    for name in NAMES:
        commit = kafka_request(8, 2, string(name) + struct.pack(">i", -1) + string("") + struct.pack(">q", -1) + partition)
        call(node, kafka_request(10, 0, string(name)))
        wait_until(lambda commit=commit: call(node, commit).endswith(bytes(2)), what="a commit")


def add_transactions(node):
    for name in NAMES:
        call(node, kafka_request(10, 1, string(name) + b"\1"))
        request = kafka_request(22, 0, string(name) + struct.pack(">i", 60_000))
        wait_until(lambda request=request: call(node, request)[8:10] == bytes(2), what="a producer ID")


def add_quotas(node):
    quota = array([string("producer_byte_rate") + struct.pack(">d?", 1e9, False)])
    for name in NAMES:
        call(node, kafka_request(49, 0, array([array([string("client-id") + string(name)]) + quota]) + b"\0"))


LISTINGS = {
    "ListGroups": (add_groups, kafka_request(16, 0, b"")),
    "ListTransactions": (add_transactions, kafka_request(66, 0, b"\1\1", True)),
    "DescribeClientQuotas": (add_quotas, kafka_request(48, 0, array([]) + b"\0")),
}


@long
@pytest.mark.parametrize("api", LISTINGS)
def test_kafka_clients_that_do_not_read_listings(server, serve_others, api):
    fill, request = LISTINGS[api]
    fill(server)
    for transport in ("plaintext", "tls"):
        survives(server, "kafka", transport, request, serve_others)


@long
@pytest.mark.parametrize("transport", ["plaintext", "tls"])
def test_group_members_that_do_not_read_responses(server, serve_others, transport):
    """A member that repeats its JoinGroup or SyncGroup gets the same response again."""
    group, value = string(f"joined-{transport}"), text("v" * 1_000_000)

    def join(member):
        protocols = string("custom") + array([string("large") + value])
        return kafka_request(11, 0, group + struct.pack(">i", 600_000) + member + protocols)

    call(server, kafka_request(10, 0, group))
    joined = wait_until(lambda: (it := call(server, join(string(""))))[4:6] == bytes(2) and it, what="a member")
    leader = joined[10 + len(string("large")):]
    member = leader[:2 + int.from_bytes(leader[:2], "big")]
    survives(server, "kafka", transport, join(member), serve_others)
    # The group's record holds the metadata and the assignment, so a new generation has no metadata.
    assignment, value = value, text("")
    generation = call(server, join(member))[6:10]
    assert call(server, kafka_request(14, 0, group + generation + member + array([member + assignment])))[4:6] == bytes(2)
    survives(server, "kafka", transport, kafka_request(14, 0, group + generation + member + array([])), serve_others)


@long
@pytest.mark.parametrize("transport", ["plaintext", "tls"])
def test_share_consumers_that_do_not_read(server, serve_others, transport):
    """Each one acquires other records."""
    topic = f"shared-{transport}"
    create(server.kafka, topic)
    described = AdminClient({"bootstrap.servers": server.kafka})
    topic_id = described.describe_topics(TopicCollection([topic]))[topic].result(20).topic_id
    partition = struct.pack(">qq", topic_id.get_most_significant_bits(), topic_id.get_least_significant_bits())
    partition += b"\2" + bytes(4) + b"\1\0\0"

    def share_fetch(member):
        names = compact_array([topic, f"member-{member}"])[1:]
        return kafka_request(78, 1, names + struct.pack(">6i", 0, 500, 1, MIB, 1, 1) + b"\2" + partition + b"\1", True)

    def gets_a_record(member):
        # The first heartbeat that succeeds creates the group's state.
        subscription = compact_array([topic, "subscriber"])[1:] + bytes(5) + compact_array([topic])
        call(server, kafka_request(10, 0, string(topic)))
        call(server, kafka_request(76, 1, subscription, True))
        produce(server.kafka, topic, [("key", "x" * 900_000)])
        return response_size(server, "kafka", transport, share_fetch(member)) > 900_000

    wait_until(lambda: gets_a_record("first"), 60, "the share group's first record")
    for _ in range(32):
        produce(server.kafka, topic, [("key", "x" * 900_000)] * 10)
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(open_client(server, "kafka", transport)) for _ in range(320)]
        for member, client in enumerate(clients):
            client.sendall(share_fetch(member))
        serve_others()
        announced_bytes = 0
        for client in clients:
            with contextlib.suppress(OSError):
                announced_bytes += int.from_bytes(client.recv(4), "big")
        assert announced_bytes > 64 * MIB
        wait_until(lambda: gets_a_record("last"), 60, "a record for a consumer that reads")
        serve_others()


PAGE = b"GET /commands/watches_by_path HTTP/1.1\r\nHost: localhost\r\n\r\n"


@long
@pytest.mark.parametrize(("protocol", "transport", "request_bytes"), [
    ("http", "plaintext", PAGE), ("http", "tls", PAGE), ("four letters", "plaintext", b"wchp"),
], ids=["http", "https", "wchp"])
def test_monitoring_clients_that_do_not_read_responses(server, serve_others, protocol, transport, request_bytes):
    with open_client(server, "zk", "plaintext") as watcher:
        # The response lists the watched paths.
        for name in NAMES:
            watcher.sendall(zk_request(3, get_body("/" + name * 4, watch=True)))
            assert receive_frame(watcher)
        with stalled(server, protocol, transport, request_bytes, 30) as wait_until_closed:
            wait_until_closed()
            serve_others()


def test_a_refusal_at_a_limit_is_logged_with_that_limit(server, serve_others):
    for protocol, size, reason in [
        ("zk", 2 * MIB, "0 to 1048575 (jute.maxbuffer)"),
        ("kafka", 90 * MIB, "exceeds the 33554432 bytes that the node's memory budget allows"),
    ]:
        with open_client(server, protocol, "plaintext") as client:
            client.sendall(struct.pack(">i", size) + bytes(100))
            assert is_closed(client)
        wait_until(lambda reason=reason: reason in log_of(server), what=reason)
    assert response_size(server, "zk", "plaintext", multi_read("/large", 60)) == 16
    wait_until(lambda: "rejected a read of several znodes" in log_of(server), what="the limit of multiRead")
    topics = compact_array([f"{number:05}".ljust(200, "t") for number in range(6000)])
    join = kafka_request(68, 0, b"\2g\1" + struct.pack(">ibbi", 0, 0, 0, 60_000) + topics + b"\0\1", True)
    call(server, kafka_request(10, 0, string("g")))
    wait_until(lambda: call(server, join) and "exceeds max.message.bytes" in log_of(server), what="the limit of a group")
    serve_others()


AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}


@long
@pytest.mark.parametrize("server", [AUTHORIZER], indirect=True, ids=["authorizer"])
def test_kafka_clients_that_do_not_read_acls(server, serve_others):
    for number, name in enumerate(NAMES):
        allow_read = b"\2" + string(f"topic-{number}") + b"\3" + string(f"User:{name}") + string("*") + b"\3\3"
        assert call(server, kafka_request(30, 1, array([allow_read])))[12:14] == bytes(2)
    null = struct.pack(">h", -1)
    for transport in ("plaintext", "tls"):
        survives(server, "kafka", transport, kafka_request(29, 1, b"\1" + null + b"\1" + null + null + b"\1\1"), serve_others)
